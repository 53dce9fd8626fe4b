"""Rewriting, enabling and disabling the AOF under write load."""

import random

import pytest

from random_data import data_commands
from support.resp import info_dict, persistence_info
from support.rounds import Writer, check_rounds
from support.wait import let_time_pass, wait_until


def wait_for_rewrite(client, seconds=30):
    wait_until(lambda: (info := persistence_info(client))["aof_rewrite_in_progress"] == info["aof_rewrite_scheduled"] == "0", seconds)
    info = persistence_info(client)
    assert info["aof_last_bgrewrite_status"] == "ok"
    return info


def files(server):
    return sorted(path.name for path in (server.data_dir / "appendonlydir").iterdir())


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_a_rewritten_aof_restores_the_same_data(new_server, seed):
    server = new_server(shards=3, args={"appendonly": "yes", "enable-debug-command": "yes"})
    client = server.client()
    generator = data_commands(seed)
    for round_number in range(3):
        for _ in range(1000):
            client(*next(generator))
        if round_number < 2:
            assert client("BGREWRITEAOF") == "Background append only file rewriting started"
            client("INCR", "meanwhile")
            wait_for_rewrite(client)
    client("XADD", "stream", "1-1", "a", "1")
    client("XGROUP", "CREATE", "stream", "group", "0")
    client("XREADGROUP", "GROUP", "group", "me", "STREAMS", "stream", ">")
    digest = client("DEBUG", "DIGEST")
    assert files(server) == ["appendonly.aof.3.0-of-3.seg", "appendonly.aof.3.1-of-3.seg", "appendonly.aof.3.2-of-3.seg",
                             "appendonly.aof.3.base.rdb", "appendonly.aof.3.journal", "appendonly.aof.3.tails", "appendonly.aof.manifest"]
    assert server.terminate() == 0
    server.start(shards=2)
    assert server.client()("DEBUG", "DIGEST") == digest


@pytest.mark.axes("policy")
@pytest.mark.parametrize("policy", ["always", "everysec"])
def test_killed_at_any_step_of_a_rewrite(new_server, seed, policy):
    rng = random.Random(seed)
    server = new_server(shards=2, args={"appendonly": "yes", "appendfsync": policy, "enable-debug-command": "yes"})
    client = server.client()
    client("MSET", *[text for i in range(5000) for text in (f"ballast{i}", i)])
    client("BGREWRITEAOF")
    wait_for_rewrite(client)  # these writes are on disk under any fsync policy
    now = 0
    for crash_check in range(5):
        writer = Writer(server, "w", begin=now)
        writer.start()
        writer.wait_for_round(now + 2)
        client("BGREWRITEAOF")
        let_time_pass(rng.uniform(0, 0.08), "the kill comes at a random moment")
        server.kill()
        writer.join(30)
        server.start(shards=rng.choice((1, 2, 3)))
        client = server.client()
        assert client("EXISTS", "ballast0", "ballast4999") == 2, crash_check
        before, now = now, check_rounds(client, "w")
        assert now >= before
        if crash_check == 2:
            client("BGREWRITEAOF")
            wait_for_rewrite(client)
    assert now > 0


def test_a_rewrite_can_follow_an_aborted_one(new_server):
    """The second rewrite runs with appendonly no and lasts longer than a cron tick."""
    server = new_server(shards=2, args={"appendonly": "yes"})
    client = server.client()
    client("MSET", *[text for i in range(30) for text in (f"key{i}", i)])
    client("CONFIG", "SET", "rdb-key-save-delay", 10000)
    started, taken = "Background append only file rewriting started", "ERR Background append only file rewriting already in progress"
    switch_off = ("CONFIG", "SET", "appendonly", "no")
    assert client.pipeline("BGREWRITEAOF", "BGREWRITEAOF", switch_off, "BGREWRITEAOF", "BGREWRITEAOF") == [started, taken, "OK", started, taken]
    client("SET", "key0", "not in it, or in it")
    wait_for_rewrite(client)
    assert info_dict(client("INFO", "persistence"))["aof_rewrites"] == "1"
    server.kill()
    server.start(shards=3)
    client = server.client()
    assert client("DBSIZE") == 30 and client("GET", "key29") == b"29"


def test_aof_is_disabled_and_enabled_under_load(new_server, seed):
    rng = random.Random(seed)
    server = new_server(shards=3, args={"appendonly": "no", "appendfsync": "always"})
    client = server.client()
    client("MSET", *[text for i in range(2000) for text in (f"ballast{i}", i)])
    writers = [Writer(server, f"w{i}") for i in range(3)]
    for writer in writers:
        writer.start()
    for _ in range(5):
        assert client("CONFIG", "SET", "appendonly", "yes") == "OK"
        wait_for_rewrite(client)
        let_time_pass(rng.uniform(0, 0.05), "the AOF is disabled at a random moment")
        assert client("CONFIG", "SET", "appendonly", "no") == "OK"
        let_time_pass(rng.uniform(0, 0.15), "the AOF stays disabled for a random time")
        for writer in writers:  # replies must not wait for a disabled AOF
            writer.wait_for_round(writer.round_number + 2, 10)
    client("CONFIG", "SET", "appendonly", "yes")
    wait_for_rewrite(client)
    floors = [int(client("GET", f"{writer.name}:0") or 0) for writer in writers]
    server.kill()
    for writer in writers:
        writer.join(30)
    server.start(shards=2, args={"appendonly": "yes"})
    client = server.client()
    assert client("EXISTS", "ballast0", "ballast1999") == 2
    for writer, floor in zip(writers, floors):
        assert check_rounds(client, writer.name) >= floor


def test_growth_triggers_an_automatic_rewrite(new_server):
    server = new_server(shards=2, args={"appendonly": "yes", "auto-aof-rewrite-percentage": "100",
                                        "auto-aof-rewrite-min-size": "20000"})
    client = server.client()
    for _ in range(40):
        client("SET", "k", "x" * 1000)
    wait_until(lambda: persistence_info(client)["aof_rewrites"] != "0")
    info = wait_for_rewrite(client)
    assert int(info["aof_current_size"]) < 20000
