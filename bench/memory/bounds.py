#!/usr/bin/python3
"""Checks the bounds that depend on the scheduler or the kernel: resident memory, time, and retries under contention.

    bench/memory/bounds.py                 all rows; run it on an idle machine
    bench/memory/bounds.py flash           the rows whose name matches

Each row starts a server, and its workload returns one figure. The exit status is 1 if a figure reaches its bound."""

import argparse
import contextlib
import math
import pathlib
import random
import re
import sys
import threading
import time
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import host, launch, report
from support.cluster import create_cluster
from support.counts import counting
from support.pipelines import run_all
from support.placement import one_key_per_shard
from support.resp import encode, info_number
from support.server import Server
from support.wait import wait_for_info, wait_until

Command = str | Sequence[object]
PROGRAM = launch.built("basalt-server")
MIB = 1 << 20
NOISE = random.Random(0).randbytes(MIB)
VALUE = NOISE[:100_000]
TEXT = b"compressible txt" * (MIB // 16)


def start(shards: int, options: str) -> Any:
    """A context with a server. `options` are pairs of a directive and its value. With flash-size, it has a flash tier."""
    words = f"enable-debug-command yes search-timeout 0 {options}".split()
    args = dict(zip(words[::2], words[1::2], strict=True))
    tier = {"flash-size": args.pop("flash-size")} if "flash-size" in args else {}
    return Server(PROGRAM, shards, args=args, tier=tier)


def send(server: Server, commands: Iterable[Command], depth: int = 10) -> Any:
    with server.client(timeout=120) as client:
        return run_all(client, commands, depth)


# ---- resident memory, in MiB ----

def resident(server: Any, field: str = "VmRSS") -> float:
    return int(host.read(f"/proc/{server.process.pid}/status").partition(f"{field}:")[2].split()[0]) / 1024


def growth(server: Any, work: Callable[[], object]) -> float:
    """The peak during the work, above the size before it."""
    before = resident(server)
    pathlib.Path(f"/proc/{server.process.pid}/clear_refs").write_text("5")  # resets VmHWM
    work()
    return resident(server, "VmHWM") - before


def growth_of(commands: list[Command], server: Server, setup: Iterable[Command] = ()) -> float:
    send(server, setup)
    return growth(server, lambda: send(server, commands))


def kept_after(commands: list[Command], server: Server) -> float:
    """What the server has not returned to the system some seconds later."""
    before = resident(server)
    send(server, commands, 100)
    time.sleep(5)
    return resident(server) - before


def crowd(server: Server, requests: list[list[Sequence[object]]], between: Iterable[Command] = ()) -> float:
    """One client for each list of commands. All send before any reads. `between` is sent after the first has finished."""
    clients = [server.client(timeout=120) for _ in requests]

    def work() -> None:
        for client, commands in zip(clients, requests, strict=True):
            client.send_raw(b"".join(encode(*command) for command in commands))
        with ThreadPoolExecutor(len(clients)) as pool:
            sizes = pool.map(lambda client, commands: sum(len(client.reply() and client.raw) for _ in commands), clients, requests)
            first = next(sizes)
            send(server, between)
            assert all(size == first for size in sizes)
    return growth(server, work)


def wide_reads(server: Server, clients: int, keys: int, size: int, depth: int = 1) -> float:
    send(server, (("SET", i, NOISE[:size]) for i in range(clients * keys)))
    return crowd(server, [[("MGET", *range(keys * i, keys * (i + 1)))] * depth for i in range(clients)])


def queued_scripts(server: Server) -> float:
    send(server, (("SET", i, VALUE) for i in range(900)))
    script, rng = "for _, key in ipairs(KEYS) do redis.call('SETRANGE', key, 0, 'x') end return 1", random.Random(1)
    return crowd(server, [[("EVAL", script, 10, *rng.sample(range(900), 10))] for _ in range(270)])


def task_on_large_hashes(server: Server, command: str, has_ended: Callable[[Any], object]) -> float:
    send(server, (("HSET", f"doc{i}", "n", i, *(word for j in range(20) for word in (j, VALUE))) for i in range(48)), 1)
    client = server.client()
    return growth(server, lambda: (send(server, [command]), wait_until(lambda: has_ended(client))))


def values_of_all_sizes(server: Server) -> float:
    rng = random.Random(1)
    return growth(server, lambda: send(server, (("SET", i, NOISE[i:i + int(2 ** rng.uniform(10, 18.5))]) for i in range(2000))))


def load_of_large_values(server: Server, save: str) -> float:
    """The values take 137 MB."""
    send(server, [*(("RPUSH", key, *[NOISE[:20_000]] * 300) for key in one_key_per_shard(server.shards)), save], 1)
    server.kill()
    assert server.start().client()("DBSIZE") == server.shards
    return resident(server, "VmHWM")


def follow(replica: Server, primary: Server) -> None:
    send(replica, [("REPLICAOF", "127.0.0.1", primary.port)])
    wait_for_info(replica.client(), "replication", "master_link_status", "up")


def replica_of_large_values(server: Server) -> float:
    keys = one_key_per_shard(server.shards)
    with start(1, "") as primary:
        follow(server, primary)
        send(primary, (command for key in keys for command in (("SET", key, random.randbytes(4 * MIB)), "WAIT 1 0")), 2)
        client = server.client()
        limit = client("CONFIG", "GET", "maxmemory")[1]
        client("CONFIG", "SET", "maxmemory", 1)
        wait_until(lambda: info_number(client, "flash_movable_bytes") == 0)
        client("CONFIG", "SET", "maxmemory", limit)
        return growth(server, lambda: send(primary, [*(("SETRANGE", key, 0, "x") for key in keys), "WAIT 1 0"], 100))


def compressed_reads(server: Server, clients: int, keys: int, size: int, between: Iterable[Command] = ()) -> float:
    send(server, (("SET", i, TEXT[:size]) for i in range(clients * keys)), 1)
    wait_for_info(server.client(), "compression", "compression_values", clients * keys)
    send(server, ["CONFIG SET compression-min-idle-seconds 3600"])
    groups = [range(keys * i, keys * (i + 1)) for i in range(clients)]
    return crowd(server, [[("MULTI",), *(("GETRANGE", key, 0, 1) for key in own), ("MGET", *own), ("EXEC",)] for own in groups], between)


def full_cache(server: Server, writes: list[tuple[int, int, float]], saves: bool = True) -> float:
    """Each write is some MiB of values with a log-normal size: its median and sigma."""
    clients, rng = [server.client() for _ in range(64)], random.Random(1)
    for megabytes, median, sigma in writes:
        left = megabytes * MIB
        while left > 0:
            sizes = [min(int(rng.lognormvariate(math.log(median), sigma)), 200_000) for _ in range(100)]
            run_all(rng.choice(clients), (("SET", f"{median}:{left + i}", bytes(size)) for i, size in enumerate(sizes)))
            left -= sum(sizes)
    if saves:
        clients[0]("BGSAVE")
        wait_for_info(clients[0], "persistence", "rdb_bgsave_in_progress", 0)
    return resident(server, "VmHWM")


def uncounted_by_limits(server: Server) -> float:
    client = server.client()
    before = info_number(client, "used_memory")
    limits = " ".join(f"{db} 10mb allkeys-auto" for db in range(200))
    kept = kept_after([("CONFIG", "SET", "db-maxmemory", limits), *(line for db in range(200) for line in (f"SELECT {db}", "SET k v", "GET k"))], server)
    return float(kept - 1.2 * (info_number(client, "used_memory") - before) / MIB)


# ---- time, in seconds ----

def seconds_of(work: Callable[[], object]) -> float:
    began = time.monotonic()
    work()
    return time.monotonic() - began


def changes_of_a_large_document(server: Server) -> float:
    member = b'{"text":"%s","n":1}' % (b"x" * 160)
    send(server, [("JSON.SET", "k", "$", b'{"text":"%s","list":[%s],"map":{%s}}' % (
        b"x" * 20_000_000, b",".join([member] * 50_000), b",".join(b'"m%d":%s' % (i, member) for i in range(50_000))))])
    script = "return redis.call('JSON.NUMINCRBY', KEYS[1], 'map.m49999.n', 1)"
    return seconds_of(lambda: send(server, (command for n in range(3000) for command in (
        ("JSON.ARRAPPEND", "k", "list", n), ("JSON.ARRPOP", "k", "list", 0), ("JSON.SET", "k", f"map.n{n}", n),
        ("JSON.DEL", "k", f"map.m{n}"), ("JSON.STRAPPEND", "k", "text", '"y"'), ("EVAL", script, 1, "k"))), 600))


def cost_of_a_wide_schema(server: Server) -> float:
    send(server, ["FT.CREATE narrow SCHEMA t TEXT", "FT.CREATE wide SCHEMA " + " ".join(f"a{i:05} TAG" for i in range(1000)),
                  "HSET k " + " ".join(f"b{i:05} 1" for i in range(5000))])
    narrow, wide = (min(float(reply[1][1][0][-1][-1][3]) for reply in send(server, [f"FT.PROFILE {index} SEARCH QUERY * HIGHLIGHT"] * 10))
                    for index in ("narrow", "wide"))
    return wide / narrow


def slice_of_expiry(server: Server) -> float:
    fill = "for i = 1, 300000 do redis.call('SET', i, 'v', 'PX', 1) end"
    send(server, ["DEBUG SET-ACTIVE-EXPIRE 0", ("EVAL", fill, 0), "CONFIG RESETSTAT", "DEBUG SET-ACTIVE-EXPIRE 1"])
    client = server.client()
    wait_until(lambda: client("DBSIZE") == 0)
    return float(info_number(client, "expire_cycle_cpu_milliseconds") / info_number(client, "expired_time_cap_reached_count"))


def loading_after_a_small_sync(server: Server) -> float:
    """Closing the AOF must not wait for a tick, which comes once a second here."""
    with start(1, "") as primary:
        send(primary, [("SET", "k", NOISE[:2000])])
        client, seen = server.client(), []
        client("REPLICAOF", "127.0.0.1", primary.port)
        while b"db0:keys=1" not in (text := client("INFO")) or b"\nloading:1" in text:
            seen += [time.monotonic()] * (b"\nloading:1" in text)
    return seen[-1] - seen[0] if seen else 0


def pause_of_a_failed_failover(_: Server) -> float:
    """The replica drops the votes. As in Redis, writes resume after the timeout of 2 s, and not after twice that."""
    with contextlib.ExitStack() as stack:
        def new_node(shards: int, args: dict[str, object], **_: object) -> Server:
            stack.callback((node := Server(PROGRAM, shards, args=args)).stop)
            return node

        primary, replica = create_cluster(new_node, 1, 1, args={"cluster-manual-failover-timeout": 2000})
        assert replica("DEBUG", "DROP-CLUSTER-PACKET-FILTER", 6) == replica("CLUSTER", "FAILOVER") == "OK"
        wait_until(lambda: "granted" in primary.server.log())
        return seconds_of(lambda: primary("SET", "k", 1))


# ---- rollbacks ----

def rollbacks_per_call(server: Server, script: str, arguments: Callable[[int], Sequence[object]]) -> float:
    clients = [server.client() for _ in range(16)]
    script += " return 1"
    for i, client in enumerate(clients * 2):
        client("EVAL", script, *arguments(i))
    with counting(server.client()) as counted:
        crowd(server, [[("EVAL", script, *arguments(i)) for i in range(first, 800, 16)] for first in range(16)])
    assert counted.global_stops <= 8
    return float(counted.rollbacks / 800)


def invalidations_with_many_runs(server: Server) -> float:
    """A script deletes 2,000 keys, one of which another client keeps reading."""
    keys, client, reader, done = [f"entry:{i}" for i in range(2000)], server.client(), server.client(), threading.Event()
    client("RPUSH", "tag", *keys)

    def read() -> None:
        while not done.is_set():
            reader("GET", keys[0])

    with ThreadPoolExecutor(1) as pool, contextlib.ExitStack() as stack:
        stack.callback(done.set)
        pool.submit(read)
        count = 0
        for _ in range(30):
            client("MSET", *[word for key in keys for word in (key, 1)])
            with counting(client) as counted:
                client("EVAL", "for _, key in ipairs(redis.call('lrange', 'tag', 0, -1)) do redis.call('del', key) end", 0)
            count += counted.rollbacks > 2
    return count / 30


LRU = "maxmemory-policy allkeys-lru maxmemory"
FLASH = f"flash-size 520mb {LRU}"
COMPRESSED = f"compression-enabled yes compression-min-idle-seconds 0 {LRU} 16mb"
SKETCH: list[Command] = ["CMS.INITBYDIM k 12000000 1", "CMS.INCRBY k a 3"]
SCRIPTS: dict[str, tuple[str, Callable[[int], Sequence[object]]]] = {
    "the same keys": ("for _, x in ipairs{'a', 'b', 'c', 'd'} do redis.call('incr', KEYS[1] .. ':' .. x) end", lambda _: (1, "q")),
    "keys named after a counter": ("local id = redis.call('incr', KEYS[1]) redis.call('hset', 'job:' .. id, 'f', id) redis.call('lpush', KEYS[2], id)",
                                   lambda _: (2, "ids", "waiting")),
    "tags in any order": ("for i = 1, #ARGV do redis.call('sadd', 'tag:' .. ARGV[i], 1) end", lambda i: (0, *random.Random(i).sample(range(10), 6))),
    "the time": ("local now = redis.call('time')[2] redis.call('set', 'a', now) redis.call('set', 'b', now)", lambda _: (0,)),
}

# Name: shards, options, workload, bound.
ROWS: dict[str, tuple[int, str, Callable[[Server], float], float]] = {
    "empty shards, MiB": (64, f"{LRU} 32mb", resident, 38),
    "peak of a full cache, MiB": (64, f"{LRU} 64mb", partial(full_cache, writes=[(100, 3000, 1.3)], saves=False),
                                  1.1 * 64 + 16 + 64 / 2),  # the rule of docs/guides/CACHE.md
    "peak of 192mb with a snapshot, MiB": (64, f"{LRU} 192mb", partial(full_cache, writes=[(500, 3000, 1.3)]), 1.33 * 192),
    "peak of 768mb with a snapshot, MiB": (64, f"{LRU} 768mb", partial(full_cache, writes=[(1500, 3000, 1.3)]), 1.15 * 768),
    "peak with shifting sizes, MiB": (64, f"{LRU} 96mb", partial(full_cache, writes=[(110, size, 0.5) for size in (500, 8000, 1500, 30000)]), 201),
    "compressed snapshot, MiB more": (64, "", partial(growth_of, ["SAVE"], setup=[("SET", i, NOISE[i * 1000:][:1900]) for i in range(1000)]), 10),
    "limits of 200 databases, MiB uncounted": (64, "databases 200", uncounted_by_limits, 4),
    "flushed data, MiB kept": (4, "", partial(kept_after, [*(("SET", i, VALUE) for i in range(500)), "FLUSHALL ASYNC"]), 2),
    "unused filter, MiB more": (1, "", partial(growth_of, ["CF.RESERVE k 1000000000", "CF.ADD k a"]), 512),
    "copy of an unused sketch, MiB more": (1, "", partial(growth_of, ["COPY k copy", "CMS.MERGE copy 1 k WEIGHTS 2"], setup=SKETCH), 20),
    "failed cjson.decode, MiB more": (1, "script-memory-limit 2mb", partial(growth_of, [
        ("EVAL", "for i = 1, 50 do assert(not pcall(cjson.decode, ARGV[1])) end", 0, f'["{"x" * 1_700_000}",{"[]," * 10000}1]')]), 40),
    "flash: large replies, MiB more": (4, f"{FLASH} 16mb", partial(wide_reads, clients=120, keys=10, size=100_000), 36),
    "flash: small values from all shards, MiB more": (16, f"{FLASH} 16mb", partial(wide_reads, clients=100, keys=100, size=5000, depth=4), 100),
    "flash: queued scripts, MiB more": (4, f"{FLASH} 16mb", queued_scripts, 32),
    "flash: snapshot, MiB more": (16, f"{FLASH} 16mb", partial(
        task_on_large_hashes, command="BGSAVE", has_ended=lambda client: info_number(client, "rdb_changes_since_last_save") == 0), 22),
    "flash: indexing, MiB more": (16, f"{FLASH} 16mb", partial(
        task_on_large_hashes, command="FT.CREATE i SCHEMA n NUMERIC", has_ended=lambda client: client.do("FT.SEARCH i * LIMIT 0 0") == [48]), 30),
    "flash: write buffers, MiB more": (64, f"{FLASH} 32mb", values_of_all_sizes, 32 + 28),
    "flash: peak of loading a snapshot, MiB": (24, f"{FLASH} 24mb", partial(load_of_large_values, save="SAVE"), 100),
    "flash: peak of loading an AOF, MiB": (24, f"{FLASH} 24mb appendonly yes auto-aof-rewrite-percentage 0",
                                           partial(load_of_large_values, save="WAITAOF 1 0 0"), 100),
    "flash: writes on a replica, MiB more": (24, f"{FLASH} 24mb", replica_of_large_values, 70),
    "compression: large replies, MiB more": (3, COMPRESSED, partial(compressed_reads, clients=40, keys=4, size=MIB), 48),
    "compression: transactions behind a lock, MiB more": (3, COMPRESSED, partial(
        compressed_reads, clients=240, keys=8, size=MIB // 8, between=["DBSIZE"]), 64),
    "18,000 changes of a large JSON document, s": (2, "", changes_of_a_large_document, 6),
    "HIGHLIGHT with 1,000 attributes, times one": (3, "", cost_of_a_wide_schema, 8),
    "slice of active expiry, ms": (1, "", slice_of_expiry, 5),
    "LOADING after a small sync, s": (2, "appendonly yes hz 1 loading-process-events-interval-bytes 1024", loading_after_a_small_sync, 0.25),
    "pause of a failed manual failover, s": (1, "", pause_of_a_failed_failover, 3.5),
    **{f"rollbacks per script with {name}": (16, "move-clients no", partial(rollbacks_per_call, script=script, arguments=arguments), 0.2)
       for name, (script, arguments) in SCRIPTS.items()},
    "invalidations with over three runs, share": (4, "", invalidations_with_many_runs, 0.8),
}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("only", nargs="?", default="", type=launch.pattern, help="a regular expression for the rows' names")
    only, has_failed = parser.parse_args().only, False
    for name, (shards, options, workload, bound) in ROWS.items():
        if re.search(only, name):
            with start(shards, options) as server:
                figure = workload(server)
            has_failed |= figure >= bound
            print(f"{name:56} {report.number(figure):>6} of {report.number(bound):>6}  {'ok' if figure < bound else 'EXCEEDED'}", flush=True)
    return int(has_failed)


if __name__ == "__main__":
    sys.exit(main())
