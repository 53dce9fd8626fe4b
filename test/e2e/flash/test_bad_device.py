"""The flash tier on a device that damages data, fails or hangs (docs/guides/FLASH.md, "Errors"). Redis has no counterpart."""

import hashlib
import re

import pytest

from support.failpoints import failpoint_program
from support.matrix import BACKENDS
from support.metrics import get
from support.placement import keys_of
from support.replication import info, wait_for_replicas
from support.resp import Error
from support.restricted import restrict
from support.server import ServerDied, free_port
from support.wait import wait_for_info, wait_until

pytestmark = pytest.mark.parametrize("backend", BACKENDS)

FLASH = {"flash-dir": ".", "flash-size": "8mb", "flash-spill-all": "yes", "enable-debug-command": "yes", "hz": 100}
LIMITED = {"flash-spill-all": "no", "maxmemory": "4mb", "flash-size": "32mb"}
BLOCK_BYTES_MIN = 4096
BAD, NEAR = keys_of(0, 2, 2)
FAR, FAR_BAD = keys_of(1, 2, 2)
UNDECLARED = "return redis.call('GET', ARGV[1])"


def value(key, size=300):
    """Incompressible, so it can be found in the file."""
    return hashlib.shake_128(str(key).encode()).digest(size)


def is_ioerr(reply):
    return isinstance(reply, Error) and reply.code == "IOERR" and "flash" in reply


def wait_until_cold(client):
    wait_until(lambda: int(info(client, "flash_keys")) == client("DBSIZE") and int(info(client, "flash_buffer_bytes")) < BLOCK_BYTES_MIN)


def store(client, *keys):
    assert set(client.pipeline(*[("SET", key, value(key)) for key in keys])) == {"OK"}
    wait_until_cold(client)


def damage(server, *keys):
    """Flips one bit in every copy of each value. A second call undoes that."""
    with open(server.data_dir / "basalt.flash", "r+b") as file:
        data = file.read()
        for key in keys:
            assert (places := [match.end() for match in re.finditer(re.escape(value(key)[100:120]), data)])
            for place in places:
                file.seek(place)
                file.write(bytes([data[place] ^ 1]))


def fail(client, point, *action):
    assert client("DEBUG", "FAILPOINT", f"direct_{point}", *action) == "OK"


def wait_for_health(client, status):
    wait_for_info(client, "server", "health_status", status)


def run_in_background(client, command):
    """Returns the status of BGSAVE or BGREWRITEAOF."""
    assert not isinstance(client(command), Error)
    wait_until(lambda: info(client, "rdb_bgsave_in_progress") == info(client, "aof_rewrite_in_progress") == "0")
    return info(client, "rdb_last_bgsave_status" if command == "BGSAVE" else "aof_last_bgrewrite_status")


@pytest.fixture
def start(new_server, backend):
    def start_one(args=None, failpoints=False, shards=2):
        server = new_server(shards=shards, backend=backend, args=FLASH | (args or {}), program=failpoint_program() if failpoints else None)
        return server, server.client()
    return start_one


# ---- unreadable values


def test_commands_fail_and_change_nothing(start, new_server):
    server, client = start()
    client.pipeline(("RPUSH", "list", value("list")), ("RPUSH", "names", BAD, NEAR), ("HSET", "hash", "f", value("hash")))
    store(client, BAD, NEAR, FAR)
    digest, target = client("DEBUG", "DIGEST"), new_server()
    damage(server, BAD, "list", "hash")
    for command in (
            f"GET {BAD}", f"GETDEL {BAD}", f"APPEND {BAD} x", f"SET {BAD} x GET", f"DUMP {BAD}", "HSET hash g 1", "LPOP list", "BLPOP none list 0",
            *[f"{verb} {BAD} {other}" for verb in ("MGET", "LCS", "RENAME", "BITOP OR new") for other in (NEAR, FAR)],
            f"MGET {FAR} {BAD}", f"COPY {BAD} {FAR} REPLACE", f"MOVE {BAD} 1", "LMPOP 2 list names LEFT",
            f"SORT names BY * ALPHA STORE {FAR}", f"SORT names BY nosort GET * STORE {FAR}", "SORT names BY nosort GET *",
            "BLMOVE names list LEFT LEFT 0", "BLMOVE list names LEFT LEFT 0", f"MIGRATE 127.0.0.1 {target.port} {BAD} 0 20000",
            *[("EVAL", UNDECLARED, len(keys), *keys, BAD) for keys in ([], [BAD], [FAR], [BAD, FAR])]):
        assert is_ioerr(reply := client.pipeline(command)[0]), (command, reply)
    for other in (NEAR, FAR):
        bad, good = client.pipeline("MULTI", f"APPEND {BAD} x", f"GET {other}", "EXEC")[-1]
        assert is_ioerr(bad) and good == value(other)
    assert client.pipeline(f"EXISTS {BAD}", f"TTL {BAD}", "TYPE list") == [1, -1, "list"] and target.client()("DBSIZE") == 0
    damage(server, BAD, "list", "hash")
    assert client("DEBUG", "DIGEST") == digest


@pytest.mark.parametrize("source", [NEAR, FAR])
def test_a_blocked_move_keeps_its_element(start, source):
    server, client = start()
    client("RPUSH", BAD, value(BAD))
    (blocked := server.client()).send("BLMOVE", source, BAD, "LEFT", "LEFT", 0)
    wait_for_info(client, "clients", "blocked_clients", 1)
    wait_until_cold(client)
    damage(server, BAD)
    assert client("RPUSH", source, "x") == 1
    assert is_ioerr(blocked.reply()) and client("LRANGE", source, 0, -1) == [b"x"]


def test_an_index_reports_an_unreadable_document(start):
    server, client = start()
    client.pipeline(*[("HSET", key, "n", 1, "f", value(key)) for key in (BAD, NEAR)])
    wait_until_cold(client)
    damage(server, BAD)
    assert client.do("FT.CREATE index SCHEMA n NUMERIC") == "OK"
    wait_until(lambda: "cannot be read from the flash file" in str(client("FT.INFO", "index")))
    wait_until(lambda: client.do("FT.SEARCH index * NOCONTENT") == [1, NEAR.encode()])
    assert client.pipeline(f"DEL {BAD}", f"HSET {BAD} n 2", "FT.SEARCH index * LIMIT 0 0") == [1, 1, [2]]


@pytest.mark.parametrize("policy", ["noeviction", "allkeys-lru"])
def test_a_query_fails_if_it_needs_an_unreadable_document(start, policy):
    server, client = start({"maxmemory-policy": policy})
    client.pipeline("FT.CREATE index SCHEMA n NUMERIC", *[("HSET", key, "n", 1, "f", value(key)) for key in (BAD, NEAR)])
    assert client.do("FT.SEARCH index * LIMIT 0 0") == [2]
    wait_until_cold(client)
    damage(server, BAD)
    assert is_ioerr(client.do("FT.SEARCH index *"))
    if policy == "noeviction":
        assert is_ioerr(client.do("FT.AGGREGATE index * LOAD 1 @f")) and client("DEL", BAD) == 1
    wait_until(lambda: client.do("FT.SEARCH index * RETURN 1 f") == [1, NEAR.encode(), [b"f", value(NEAR)]])


@pytest.mark.own_shards("needs a flash file that is too small for 64 shards")
@pytest.mark.parametrize("harm", ["zeroed", "swapped", "truncated"])
def test_a_ruined_file_fails_the_server_until_it_is_readable_again(start, harm):
    server, client = start()
    store(client, *(keys := range(100, 400)))
    with open(server.data_dir / "basalt.flash", "r+b", buffering=0) as file:
        data = file.read(1 << 20)
        file.seek(0)
        if harm == "truncated":
            file.truncate(4096 + 100)
        elif harm == "zeroed":
            file.write(bytes(len(data)))
        else:  # each record is whole, but in the place of another
            places, mixed = [data.index(b"%d" % key, data.index(value(key)) - 8) - 24 for key in keys], bytearray(data)
            for place, other in zip(places, reversed(places)):
                mixed[place:place + 336] = data[other:other + 336]
            file.write(mixed)
        assert all(map(is_ioerr, client.pipeline(*[("GET", key) for key in keys])))
        wait_for_health(client, "flash-read-error")
        assert client("PING") == "MISCONF many values in the flash file are unreadable"
        file.seek(0)
        file.write(data)
    if harm == "zeroed":  # without any request for the keys
        wait_for_health(client, "ok")
    assert client("MGET", *keys) == list(map(value, keys))


def test_a_read_is_tried_three_times(start):
    _, client = start(failpoints=True)
    store(client, BAD)
    for command in (("GET", BAD), ("EVAL", UNDECLARED, 0, BAD)):
        fail(client, "read", "eio", 2)
        assert client(*command) == value(BAD)
    wait_until_cold(client)  # a script may write, so its key has moved to RAM
    fail(client, "read", "eio", 3)
    assert is_ioerr(client("GET", BAD)) and info(client, "flash_read_errors") == "1"


def test_one_bad_record_does_not_fail_the_server(start, tiered):
    server, client = start()
    store(client, BAD)
    damage(server, BAD)
    assert all(map(is_ioerr, client.pipeline(*[("GET", BAD)] * 150)))
    wait_for_health(client, "flash-unreadable")
    assert client("PING") == "PONG" and server.log().count("cannot be read") == 1
    if tiered(False, True):
        wait_until(lambda: is_ioerr(client("GET", BAD)) and info(client, "health_status") == "ok")
    assert info(client, "flash_status") == "unreadable" and client("FLUSHALL") == "OK"
    wait_for_info(client, "flash", "flash_status", "ok")


def test_snapshots_fail_until_the_keys_are_repaired_as_the_guide_says(start, new_server):
    server, client = start({"save": "86400 1", "appendonly": "yes"})
    store(client, BAD, FAR_BAD, *[f"{{{FAR}}}{i}" for i in range(2000)])  # the first shard finishes long before the second
    damage(server, BAD, FAR_BAD)
    assert run_in_background(client, "BGSAVE") == "err" and not (server.data_dir / "dump.rdb").exists()
    assert sorted(re.findall(r"key '(\w+)' cannot be read", server.log())) == sorted([BAD, FAR_BAD])
    assert run_in_background(client, "BGREWRITEAOF") == "err"
    replica = new_server(args={"replicaof": ["127.0.0.1", server.port]})
    wait_until(lambda: all(f"{what}: values cannot be read from the flash file" in server.log() for what in ("saved", "rewritten", "refused")))
    replica.kill()
    assert client("DEL", BAD).code == "MISCONF" and client.do("CONFIG SET stop-writes-on-bgsave-error no") == "OK"
    assert client.pipeline(f"DEL {BAD}", f"SET {FAR_BAD} new", f"MGET {BAD} {FAR_BAD}") == [1, "OK", [None, b"new"]]
    assert run_in_background(client, "BGSAVE") == "ok" and client.do("CONFIG SET stop-writes-on-bgsave-error yes") == "OK"
    wait_for_info(client, "flash", "flash_unreadable_keys", 0)
    assert info(client, "health_status") == "ok"


def test_a_policy_evicts_unreadable_keys_everywhere(start, new_server):
    server, client = start({"maxmemory-policy": "allkeys-lru", "appendonly": "yes", "notify-keyspace-events": "Exe", "save": "86400 1"})
    replica, events = new_server(args={"replicaof": ["127.0.0.1", server.port]}).client(), server.client()
    wait_for_info(replica, "replication", "master_link_status", "up")
    events("PSUBSCRIBE", "*")
    store(client, FAR, *(keys := ["read", "written", "undeclared", BAD, "saved"]))
    damage(server, *keys)
    assert client.pipeline("GET read", "APPEND written x", ("EVAL", UNDECLARED, 0, "undeclared"), f"LCS {BAD} {FAR}") == [None, 1, None, b""]
    assert run_in_background(client, "BGSAVE") == "err" and client("PING") == "PONG"
    assert sorted(events.read()[2:] for _ in keys) == [[b"__keyevent@0__:evicted", key.encode()] for key in sorted(keys)]
    assert run_in_background(client, "BGSAVE") == "ok" and (info(client, "evicted_keys"), info(client, "health_status")) == ("5", "ok")
    assert client("SET", FAR, "last") == "OK"
    wait_for_replicas(client)
    server.kill()
    for other in (replica, server.start().client()):
        assert other("MGET", *keys, FAR) == [None, b"x", None, None, None, b"last"]


@pytest.mark.parametrize("reader", ["GET", "BGSAVE"])
def test_a_cache_stops_evicting_when_every_read_fails(start, reader):
    _, client = start({"maxmemory-policy": "allkeys-lru"}, failpoints=True)
    store(client, *(keys := range(120)))
    fail(client, "read", "eio")
    if reader == "GET":
        assert sum(map(is_ioerr, client.pipeline(*[("GET", key) for key in keys]))) == 20
    else:
        assert run_in_background(client, reader) == "err"
    wait_for_health(client, "flash-read-error")
    assert client("PING").code == "MISCONF"
    fail(client, "read", "off")
    wait_for_health(client, "ok")  # without any request for the keys
    assert len(kept := [key for key in keys if client("GET", key) == value(key)]) == 20
    fail(client, "read", "eio")
    assert client("GET", kept[0]) is None


def test_a_volatile_policy_evicts_only_keys_with_a_ttl(start):
    server, client = start({"maxmemory-policy": "volatile-lru"})
    store(client, BAD)
    damage(server, BAD)
    assert is_ioerr(client("GET", BAD)) and client("EXPIRE", BAD, 1000) == 1 and client("GET", BAD) is None


@pytest.mark.slow
def test_a_replica_resynchronizes(start, new_server):
    """The replicas run side by side, because each pauses for a second before its full sync."""
    writer = (primary := new_server(shards=2)).client()
    cases = {"read": {}, "saved": {"maxmemory-policy": "allkeys-lru"}, "ignore": {"propagation-error-behavior": "ignore"},
             "stop": {"propagation-error-behavior": "stop", "repl-shard-streams": "no"}, "panic": {"propagation-error-behavior": "panic"}}
    replicas = {key: start(args | {"replicaof": ["127.0.0.1", primary.port]}) for key, args in cases.items()}
    for _, client in replicas.values():
        wait_for_info(client, "replication", "master_link_status", "up")
    writer.pipeline(*[("SET", key, value(key)) for key in cases])
    wait_for_replicas(writer, len(cases))
    for key, (server, client) in replicas.items():
        wait_until_cold(client)
        damage(server, key)
    assert is_ioerr(replicas["read"][1]("GET", "read")) and isinstance(replicas["saved"][1]("SAVE"), Error)
    writer.pipeline("APPEND ignore x", "MULTI", "APPEND stop x", "APPEND panic x", "EXEC")
    wait_for_info(writer, "stats", "sync_full", 2 * len(cases))
    for _, client in replicas.values():
        wait_for_health(client, "ok")
        assert client("MGET", *cases) == writer("MGET", *cases) and info(client, "master_link_status") == "up"


def test_an_unreadable_value_fails_the_replay_of_the_aof(start, monkeypatch):
    server, client = start(LIMITED | {"appendonly": "yes", "appendfsync": "no", "load-error-behavior": "skip", "maxmemory": 0}, failpoints=True)
    client.pipeline(*[("SET", key, value(key, 8000)) for key in range(1500)], *[("APPEND", key, "x") for key in range(1500)])
    server.kill()
    with monkeypatch.context() as patch, pytest.raises(ServerDied, match="IOERR the value cannot be read"):
        patch.setenv("BASALT_FAILPOINT", "direct_read eio")
        server.start(args={"maxmemory": "4mb"})
    assert server.start(args={"maxmemory": 0}).client()("GET", 0) == value(0, 8000) + b"x"


# ---- failed writes and stalls


@pytest.mark.own_shards("needs a flash file that is too small for 64 shards")
@pytest.mark.axes("action")
@pytest.mark.parametrize("action", ["enospc", "erofs", "eio", "hang"])
def test_failed_writes_lose_nothing(start, action):
    _, client = start(LIMITED | {"disk-stall-timeout": 100 if action == "hang" else 0}, failpoints=True)
    fail(client, "write", action)
    replies = [client("SET", key, value(key, 8000)) for key in range(700)]
    kept = [key for key, reply in enumerate(replies) if reply == "OK"]
    assert replies[-1].code == "OOM" and int(info(client, "flash_keys")) > 0
    wait_for_health(client, "flash-stalled" if action == "hang" else "flash-write-error")
    assert client("PING").startswith("MISCONF the flash") and all(client("GET", key) == value(key, 8000) for key in kept)
    fail(client, "write", "off")
    assert client("CONFIG", "SET", "disk-stall-timeout", 0) == "OK"
    wait_for_health(client, "ok")
    assert all(client("SET", key, value(key, 8000)) == "OK" for key in range(700, 900))
    assert all(client("GET", key) == value(key, 8000) for key in kept)


def test_pops_cannot_bring_all_values_into_ram_while_none_can_leave(start):
    _, client = start(LIMITED, failpoints=True)
    assert all(client("RPUSH", key, value(key, 50_000), "last") == 2 for key in range(300))
    fail(client, "write", "erofs")
    replies = [client("RPOP", key) for key in range(300)]
    refused = [key for key, reply in enumerate(replies) if reply != b"last"]
    assert int(info(client, "used_memory")) < 9 << 20 and {replies[key].code for key in refused} == {"OOM"}
    assert client("DEL", refused.pop()) == 1
    fail(client, "write", "off")
    wait_for_health(client, "ok")
    assert all(client("RPOP", key) == b"last" for key in refused)


@pytest.mark.parametrize("shards", [1, 2])
def test_a_request_that_could_not_change_its_cold_values_changes_nothing(start, shards):
    _, client = start(LIMITED, failpoints=True, shards=shards)
    keys = keys_of(0, shards, 300)
    hot_keys = [keys_of(shard, shards, 301)[-1] for shard in range(shards)]
    assert all(client("RPUSH", key, "a", "b") == 2 for key in hot_keys)
    assert all(client("RPUSH", key, value(key, 50_000), "last") == 2 for key in keys)
    fail(client, "write", "erofs")
    assert client("CONFIG", "SET", "maxmemory", "2mb") == "OK"
    wait_for_health(client, "flash-write-error")
    cold = [key for key in keys if client("RPOP", key) != b"last"][-1]
    pops = "return {redis.call('RPOP', args[1]), redis.call('RPOP', args[2])}"
    for hot in hot_keys:
        replies = [client("EVAL", f"local args = KEYS {pops}", 2, hot, cold),
                   client("EVAL", f"local args = KEYS redis.call('DBSIZE') {pops}", 2, hot, cold),
                   client("EVAL", f"local args = {{ARGV[1]:sub(1), ARGV[2]:sub(1)}} {pops}", 0, hot, cold)]
        assert [reply.code for reply in replies] == ["OOM"] * 3 and client("LLEN", hot) == 2
    hot = hot_keys[0]
    replies = client.pipeline("MULTI", ("RPOP", hot), ("RPOP", cold), "EXEC")[-1]
    assert [reply.code for reply in replies] == ["OOM"] * 2 and client("LLEN", hot) == 2
    assert client("EVAL", "return redis.call('LLEN', KEYS[1])", 1, cold) == 2
    assert client.pipeline("MULTI", ("RPOP", hot), ("DEL", cold), "EXEC")[-1] == [b"b", 1]


def test_a_cache_goes_on_without_its_device(start):
    _, client = start(LIMITED | {"maxmemory-policy": "allkeys-lru"}, failpoints=True)
    fail(client, "write", "erofs")
    assert all(client("SET", key, value(key, 8000)) == "OK" for key in range(700))
    assert int(info(client, "flash_dropped")) > 0 and int(info(client, "used_memory")) < 5 << 20
    fail(client, "write", "off")
    wait_for_health(client, "ok")


def test_reads_that_wait_for_the_budget_end_although_maxmemory_is_lowered(start):
    server, client = start({"maxmemory": "4mb", "flash-size": "32mb"}, failpoints=True, shards=4)
    assert all(client("SET", key, value(key, 12_000)) == "OK" for key in range(60))
    wait_until_cold(client)
    fail(client, "read", "hang")
    readers = [server.client() for _ in range(60)]
    for key, reader in enumerate(readers):
        reader.send("GET", key)
    wait_until(lambda: int(info(client, "flash_budget_waits")) > 0)
    assert client("CONFIG", "SET", "maxmemory", 1) == "OK"
    fail(client, "read", "off")
    assert all(reader.read() == value(key, 12_000) for key, reader in enumerate(readers))


def test_a_hung_read_fails_but_evicts_nothing(start):
    _, client = start({"disk-stall-timeout": 100, "maxmemory-policy": "allkeys-lru"}, failpoints=True)
    store(client, BAD)
    fail(client, "read", "hang")
    assert client("GET", BAD) == "IOERR the flash device is not responding"
    assert info(client, "health_status") == "flash-stalled" and client("SHUTDOWN", "SAVE").code == "ERR"
    assert client("CONFIG", "SET", "maxmemory-policy", "noeviction") == "OK" and client("SHUTDOWN").code == "ERR"  # a cache would exit
    assert client("CONFIG", "SET", "maxmemory-policy", "allkeys-lru") == "OK"
    fail(client, "read", "off")
    wait_until(lambda: client("PING") == "PONG" and client("GET", BAD) == value(BAD))


@pytest.mark.axes("point")
@pytest.mark.parametrize("point", ["read", "write"])
def test_a_shutdown_closes_the_aof_and_leaves_a_hung_device(start, point):
    server, client = start({"appendonly": "yes", "appendfsync": "no"}, failpoints=True)
    store(client, BAD)
    fail(client, point, "hang")
    assert client("SET", FAR, value(FAR)) == "OK"
    server.client().send("GET", BAD)
    wait_until(lambda: int(info(client, "flash_buffer_bytes")) >= BLOCK_BYTES_MIN and (point == "write" or b"locked_key_count=1" in client("INFO", "all")))
    assert client("CONFIG", "SET", "disk-stall-timeout", 200) == "OK"
    client.send("SHUTDOWN", "NOSAVE") if point == "read" else server.process.terminate()
    assert server.wait_for_exit() == 1 and "without waiting for the stalled flash device" in server.log()
    assert server.start().client()("MGET", BAD, FAR) == [value(BAD), value(FAR)]


@pytest.mark.slow
@pytest.mark.parametrize("shards", [1, 2])
@pytest.mark.parametrize("command", [("EVAL", UNDECLARED, 0, BAD), ("SORT", "names", "BY", "nosort", "GET", "*")])
def test_an_undeclared_cold_key_does_not_stall_its_shard(start, shards, command):
    server, client = start(failpoints=True, shards=shards)
    others = [server.client() for _ in range(shards)]
    store(client, BAD)
    client("RPUSH", "names", BAD)
    wait_until_cold(client)
    fail(client, "read", "hang", 0, int(command[0] == "SORT"))  # which first reads its declared key
    client.send(*command)
    wait_until(lambda: info(others[0], "borrowers") == "1")
    assert [other("INCR", f"{{{BAD}}}new{i}") for i, other in enumerate(others)] == [1] * shards
    fail(others[0], "read", "off")
    assert client.reply() in (value(BAD), [value(BAD)])
    assert info(client, "flash_blocking_reads") == "0"


@pytest.mark.own_shards("needs its keys or clients on certain shards")
def test_a_hung_blocking_read_shows_in_health_and_allows_a_shutdown(start):
    servers = []
    for action in (["delay=1500", 1], ["hang"], ["hang"]):
        server, client = start({"disk-stall-timeout": 100, "busy-reply-threshold": 100, "metrics-port": free_port()}, failpoints=True)
        store(client, BAD)
        fail(client, "read", *action)
        client.send("EVAL", f"redis.call('DBSIZE') {UNDECLARED}", 0, BAD)  # only a script that stops all shards reads in this way
        servers.append(server)
    slow, signaled, commanded = servers
    wait_until(lambda: "flash-stalled" in get(signaled, "/status.json")[1])
    signaled.terminate()
    wait_until(lambda: "Shard 0 is stuck" in commanded.log())
    commanded.client().send("SHUTDOWN", "NOSAVE")
    commanded.wait_for_exit()
    assert slow.clients[0].reply() == value(BAD) and "The shard waits until" in slow.log()
    wait_for_health(slow.client(), "ok")


def test_a_kernel_that_does_not_report_the_sector_size(new_server, backend):
    """statx(2) has STATX_DIOALIGN since Linux 6.1."""
    client = restrict(new_server(start=False, backend=backend, args=FLASH), missing=["statx"]).start().client()
    store(client, *range(200))
    assert client("MGET", *range(200)) == [value(n) for n in range(200)] and int(info(client, "flash_reads")) > 0
