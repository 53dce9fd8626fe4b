"""Repeated kill -9: acknowledged writes survive a restart with any shard count.

BASALT_KILLS=N sets the number of kills per test.
"""

import os
import random
import shutil
import time

import pytest

from crash_check import BACKENDS, EVERYSEC_LOSS_SECONDS, SHARDS, CrashCheck, pick_workloads, restart_randomized
from flash_crashes import BUSY_TIER, crash_repeatedly
from write_model import PipelineWriter, Model, contents, keys_with_prefix, prefix_length
from support.resp import Client, encode
from support.server import ServerDied
from support.wait import let_time_pass, wait_until

# By fsync policy: the workloads, client count and seconds before the kill that best expose the injected bugs.
# Bug 4 needs a read of a write that is not yet durable, hence many clients. Bug 5 needs an epoch marker under load.
TARGETED_KILLS = {"always": (("lists-multi", "lists-script"), 60, (0.02, 0.1)),
                  "everysec": (("lists-multi", "registers", "bank", "causal"), 8, (0.5, 1.2))}
TARGETED_KILLS_MAX = 400  # if one kill in twenty exposes a bug, a miss has a probability of 1e-9


def start(new_server, policy, rng):
    """Starts a server; half of the servers rewrite their AOF continuously."""
    rewriting = {"auto-aof-rewrite-percentage": "1", "auto-aof-rewrite-min-size": "1"}
    return new_server(shards=rng.choice(SHARDS), backend=rng.choice(BACKENDS),
                      args={"appendonly": "yes", "appendfsync": policy, **rng.choice([{}, rewriting])})


def remove_tail_tables(server):
    """Makes recovery truncate at the last common epoch marker, as after a power cut."""
    for path in server.data_dir.glob("appendonlydir/*.tails"):
        path.unlink()


def run_kill_cycle(program, server, load, rng, seconds, loses_cache=False, clients=8):
    """Runs a workload, kills and restarts the server; returns any violation."""
    with CrashCheck(program, server, load, rng.getrandbits(30), clients) as crash_check:
        let_time_pass(seconds, "the kill comes at a random moment")
        killed_at = time.monotonic()
        server.kill()
        if loses_cache:
            remove_tail_tables(server)
        restart_randomized(server, rng)
        return crash_check.verify(killed_at - EVERYSEC_LOSS_SECONDS) if loses_cache else crash_check.verify()


@pytest.mark.slow
@pytest.mark.axes("policy", "kills")
@pytest.mark.parametrize("policy, kills", [("always", 4), ("everysec", 4)], ids=["always", "everysec"])
def test_state_after_a_kill_is_consistent_with_the_history(history_program, new_server, seed, long, tiered, policy, kills):
    """Everything that was acknowledged or read survives, and no transaction is torn."""
    rng = random.Random(seed)
    server = start(new_server, policy, rng)
    for number, load in enumerate(pick_workloads(rng, int(os.environ.get("BASALT_KILLS", kills * long)))):
        violation = run_kill_cycle(history_program, server, load, rng, rng.uniform(0.05, tiered(0.3, 0.7)))
        assert not violation, f"after {number} kills: {violation}"


@pytest.mark.slow
def test_kills_with_a_busy_flash_tier_lose_nothing(new_server, flash_dir, seed, long, tiered):
    server = new_server(shards=2, args=BUSY_TIER | flash_dir())
    crash_repeatedly(server, random.Random(seed), int(os.environ.get("BASALT_KILLS", tiered(1, 3) * long)), server.kill, ("always", "everysec"))


def test_data_loss_is_detected(history_program, new_server, seed):
    """The checker reports acknowledged writes that are missing."""
    server = new_server(shards=2, args={"appendonly": "yes", "appendfsync": "everysec"})
    with CrashCheck(history_program, server, "counters", seed >> 2) as crash_check:
        segment = max(server.data_dir.glob("appendonlydir/*.seg"))
        size = segment.stat().st_size
        wait_until(lambda: segment.stat().st_size >= size + 20000, 60)
        server.kill()
        shutil.rmtree(server.data_dir / "appendonlydir")
        server.start()
        assert "BROKEN" in crash_check.verify()


def run_targeted_kill(history_program, new_server, policy, rng, program=None):
    """Runs one kill cycle of TARGETED_KILLS on a new server; returns any violation."""
    loads, clients, seconds = TARGETED_KILLS[policy]
    server = new_server(program=program, shards=rng.choice((4, 8, 16)), backend=rng.choice(BACKENDS),
                        args={"appendonly": "yes", "appendfsync": policy})
    try:
        violation = run_kill_cycle(history_program, server, rng.choice(loads), rng, rng.uniform(*seconds), policy != "always", clients)
    except ServerDied as rejection:
        return str(rejection)
    assert not violation or "BROKEN" in violation, f"the checker gave no verdict: {violation}"
    server.kill()
    return violation


@pytest.mark.slow
@pytest.mark.axes("policy", "kills")
@pytest.mark.parametrize("policy, kills", [("always", 4), ("everysec", 1)], ids=["always", "everysec"])
def test_a_correct_server_passes_the_targeted_kills(history_program, new_server, seed, long, policy, kills):
    """The control for test_an_injected_bug_is_detected."""
    rng = random.Random(seed)
    for number in range(int(os.environ.get("BASALT_KILLS", kills * long))):
        violation = run_targeted_kill(history_program, new_server, policy, rng)
        assert not violation, f"after {number} kills: {violation}"


@pytest.mark.slow
@pytest.mark.parametrize("bug, policy", [(4, "always"), (5, "everysec")], ids=["reads-wait-for-nothing", "marks-do-not-fit-together"])
def test_an_injected_bug_is_detected(history_program, new_server, buggy_server, seed, bug, policy):
    """Either the checker or startup reports that acknowledged writes are missing."""
    rng = random.Random(seed)
    for number in range(TARGETED_KILLS_MAX):
        if violation := run_targeted_kill(history_program, new_server, policy, rng, buggy_server(bug)):
            print(f"kill {number + 1}: {violation}")
            return
    pytest.fail("the injected bug was not detected")


@pytest.mark.axes("policy", "how")
@pytest.mark.slow
@pytest.mark.parametrize("policy", ["always", "everysec"])
@pytest.mark.parametrize("how", ["sigterm", "shutdown"])
def test_graceful_shutdown_under_load_loses_nothing(new_server, seed, policy, how):
    rng = random.Random(seed)
    server = start(new_server, policy, rng)
    models = {f"t{i}:": {} for i in range(4)}
    for _ in range(2):
        writers = [PipelineWriter(server.port, prefix, rng.random(), model) for prefix, model in models.items()]
        for writer in writers:
            writer.start()
        wait_until(lambda: all(writer.acked >= 300 or not writer.is_alive() for writer in writers))
        if how == "sigterm":
            assert server.terminate() == 0
        else:
            with Client(server.port) as client:
                client.send("SHUTDOWN")
                client.is_closed()
            assert server.wait_for_exit() == 0
        for writer in writers:
            writer.join(20)
        restart_randomized(server, rng)
        found = contents(server.client(timeout=60))
        for writer in writers:
            mine = keys_with_prefix(found, writer.prefix)
            length = prefix_length(writer.begin, writer.sent, mine)
            assert length is not None and length >= writer.acked, f"{writer.acked} acknowledged, {length} recovered"
            models[writer.prefix] = mine


@pytest.mark.axes("policy")
@pytest.mark.parametrize("policy", ["always", "everysec", "no"])
def test_every_kind_of_write_survives_a_restart(new_server, policy):
    """Covers multiple databases, TTLs, moves between shards and databases, and flushes."""
    server = new_server(shards=3, args={"appendonly": "yes", "appendfsync": policy})
    client = server.client()
    commands = """SET keeps v|SET ttl v PXAT 33177117420123|SET gone v PX 1|SET renamed v|RENAME renamed {x}new|
        SETRANGE range 5 x|APPEND text a|APPEND text b|SETBIT bits 100 1|BITFIELD field SET i16 #2 -77|
        INCRBYFLOAT float 3.25|INCR n|DECRBY n 10|MSET a 1 b 2 c 3 d 4|MSETNX e 5 f 6|DEL a|GETDEL b|GETEX c PXAT 33177117420999|
        COPY d copied|BITOP OR both c d|SELECT 2|MSET x 1 y 2|MOVE x 3|SELECT 3|SET z 3|PERSIST z|SWAPDB 3 4|SELECT 5|SET dead v|
        FLUSHDB|SET after v|SELECT 0|EXPIREAT keeps 33177117420|GETSET n 5|MSETEX 2 g 1 h 2 PXAT 33177117421000|DELEX h|
        INCREX limiter BYINT 7|SET e w KEEPTTL""".replace("\n", "").split("|")
    for command in commands:
        reply = client.do(command.strip())
        assert not str(reply).startswith("ERR"), (command, reply)

    def dump_dataset(client):
        state = {}
        for db in range(16):
            client("SELECT", db)
            for key in client("KEYS", "*"):
                state[(db, key)] = (client("GET", key), client("PEXPIRETIME", key))
        return state

    let_time_pass(0.01, "the TTL of `gone` runs out")
    before = dump_dataset(client)
    assert len(before) > 20
    for shards in (1, 7, 3):
        assert server.terminate() == 0
        server.start(shards=shards)
        assert dump_dataset(server.client()) == before


def test_binary_and_large_values_survive_a_restart(new_server):
    server = new_server(shards=2, args={"appendonly": "yes", "appendfsync": "always"})
    client = server.client()
    pairs = {bytes([i, 13, 10, 255 - i]): b"*3\r\n$3\r\nDEL\r\n#E 1 2\r\n" + bytes([i]) for i in range(256)}
    pairs |= {b"": b"", b"large": bytes(range(256)) * 20000}
    for key, value in pairs.items():
        client("SET", key, value)
    server.kill()
    server.start(shards=3)
    client = server.client()
    assert client("MGET", *pairs) == list(pairs.values())
    assert client("DBSIZE") == len(pairs)


def test_aof_replay_does_not_restore_an_expired_key(new_server):
    server = new_server(shards=2, args={"appendonly": "yes", "appendfsync": "always"})
    client = server.client()
    client("SET", "k", "v", "PX", 100)
    client("SET", "k2", "v", "PX", 100)
    server.kill()
    let_time_pass(0.15, "the TTLs run out while the server is down")
    server.start(shards=3)
    assert server.client()("MGET", "k", "k2") == [None, None]
    assert server.client()("DBSIZE") == 0


def test_two_restarts_with_writes_between(new_server):
    """Writes made after one recovery survive the next, even if the first truncated a torn tail."""
    server = new_server(shards=3, args={"appendonly": "yes", "appendfsync": "always"})
    model = Model()
    for crash_check in range(6):
        client = server.client()
        for i in range(50):
            command = ("MSET", f"a{crash_check}.{i}", "x", f"b{i}", f"{crash_check}")
            assert client(*command) == "OK"
            model.apply(command)
        client.send_raw(b"".join(encode("MSET", f"unfinished{i}", "x", f"half{i}", "x") for i in range(200)))
        server.kill()
        server.start(shards=(3, 2, 7, 1, 4, 3)[crash_check])
        found = contents(server.client())
        extra = {key for key in found if key.startswith(("unfinished", "half"))}
        assert {key: value for key, value in found.items() if key not in extra} == model
        for i in range(200):
            assert (f"unfinished{i}" in extra) == (f"half{i}" in extra), "an MSET was partially recovered"
        server.client()("DEL", *extra, "none")


@pytest.mark.not_with("flash", reason="expects eviction or OOM, but the tier makes room")
def test_a_dataset_at_maxmemory_is_fully_recovered(new_server):
    """Loading may exceed maxmemory; new writes are then rejected."""
    server = new_server(shards=2, args={"appendonly": "yes", "appendfsync": "everysec", "maxmemory": "8mb"})
    client = server.client(timeout=60)
    stored = 0
    while (reply := client("SET", f"key{stored}", "v" * 3000)) == "OK":
        stored += 1
    assert reply.code == "OOM" and stored > 100
    assert client("WAITAOF", 1, 0, 0) == [1, 0]
    for shards, limit in ((7, "7mb"), (1, "4mb"), (2, "64mb")):
        server.kill()
        server.start(shards=shards, args={"maxmemory": limit})
        client = server.client(timeout=60)
        assert client("EXISTS", *[f"key{number}" for number in range(stored)]) == client("DBSIZE") == stored
        if limit != "64mb":
            assert client("SET", "more", "v" * 3000).code == "OOM"
            assert client("DEL", "key0") == 1
            client("CONFIG", "SET", "maxmemory", "0")
            assert client("SET", "key0", "v") == "OK"
            assert client("WAITAOF", 1, 0, 0) == [1, 0]
