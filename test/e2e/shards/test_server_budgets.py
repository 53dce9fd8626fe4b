"""Budgets belong to the server: their sum does not grow with the shards, and one hash tag can use a whole one."""

import functools
from collections import Counter
from pathlib import Path

import pytest

from support import stall
from support.failpoints import failpoint_program, hits
from support.memory import counts_coverage
from support.pipelines import run_all
from support.placement import client_on, keys_of
from support.resp import encode, info_number as number
from support.wait import wait_until

MB = 1 << 20


run = functools.partial(run_all, depth=200)


def load_scripts(client, count):
    body = "".join(f"if ARGV[1] == 'x{i}' then redis.call('SET', KEYS[1], {i}) end " for i in range(20))
    return client.pipeline(*[("SCRIPT", "LOAD", f"{body} return {i}") for i in range(count)])


@pytest.mark.not_with("compress", reason="measures the memory of values")
def test_the_shards_share_their_file_threads_and_snapshot_buffers(new_server):
    server = new_server(shards=64, args={"rdbcompression": "no", "enable-debug-command": "yes"})
    names = Counter(path.read_text().strip() for path in Path(f"/proc/{server.process.pid}/task").glob("*/comm"))
    assert (names["basalt-aof"], names["basalt-snapshot"]) == (16, 8)
    client = server.client()
    client("DEBUG", "POPULATE", 20000, "key", 1900)
    run(client, [("SETRANGE", f"large{i}", 1000 * i, i) for i in range(200)])
    digest = client("DEBUG", "DIGEST")
    client("BGSAVE")
    wait_until(lambda: number(client, "rdb_bgsave_in_progress") == 0)
    assert 0 < number(client, "rdb_last_cow_size") < 10 * MB
    server.kill()
    assert server.start().client()("DEBUG", "DIGEST") == digest


@pytest.mark.slow
def test_the_fsyncs_of_all_segments_overlap(new_server):
    args = {"appendonly": "yes", "enable-debug-command": "yes", "disk-stall-timeout": 0}
    client = new_server(program=failpoint_program(), shards=64, args=args).client()
    before = hits(client, "aof_fsync")
    client("DEBUG", "FAILPOINT", "aof_fsync", "hang")
    client("SET", "key", 1)
    try:
        wait_until(lambda: hits(client, "aof_fsync") >= before + 64)
    finally:
        client("DEBUG", "FAILPOINT", "aof_fsync", "off")
    assert client("WAITAOF", 1, 0, 0) == [1, 0]


@pytest.mark.axes("tag")
@pytest.mark.parametrize("tag", ["", "{one}"])
def test_writes_wait_at_one_limit_for_unwritten_aof_data(new_server, tag):
    args = {"appendonly": "yes", "appendfsync": "always", "enable-debug-command": "yes", "disk-stall-timeout": 0}
    server = new_server(program=failpoint_program(), shards=64, args=args)
    client, writers = server.client(), [server.client() for _ in range(40)]
    client("DEBUG", "FAILPOINT", "aof_fsync", "hang")
    for i, writer in enumerate(writers[:33]):
        writer.send_raw(encode("SET", f"{tag}{i}", b"x" * 2 * MB))
        wait_until(lambda: number(client, "aof_buffer_length") > 2 * MB * (i + 1))
    for i, writer in enumerate(writers[33:]):
        writer.send_raw(encode("SETRANGE", f"{tag}late{i}", 0, b"x" * (MB // 4)))
    assert writers[-1].is_silent(0.1) and number(client, "aof_buffer_length") < 67 * MB
    client("DEBUG", "FAILPOINT", "aof_fsync", "off")
    assert [writer.reply() for writer in writers] == ["OK"] * 33 + [MB // 4] * 7


@pytest.mark.own_shards("needs its keys or clients on certain shards")
@pytest.mark.axes("owners")
@pytest.mark.parametrize("owners", [1, 11])
def test_writes_wait_at_one_limit_for_the_replication_logs(new_server, owners):
    """The logs grow while shard 0 sends no markers. The replica has left, so that no reply waits for it."""
    server, replica = new_server(shards=16, args=stall.ARGS | {"repl-diskless-sync-delay": 0}), new_server(shards=1)
    writer, reader = client_on(server, 1), client_on(server, 1)
    replica.client()("REPLICAOF", "127.0.0.1", server.port)
    wait_until(lambda: b"state=online" in writer("INFO", "replication"))
    replica.kill()
    wait_until(lambda: number(writer, "connected_slaves") == 0)
    keys = [keys_of(1 + i % owners, 16)[0] for i in range(22)]
    stall.wait_until_idle(server)
    with stall.stalled(server, 0):
        assert {writer("SET", key, bytes(3 * MB)) for key in keys} == {"OK"}
        stall.wait_until_idle(server)
        writer.send_raw(encode("DEL", keys[0]))
        stall.wait_until_idle(server)
        assert reader("EXISTS", keys[0]) == 1
    assert writer.reply() == 1


def test_the_slow_log_keeps_its_length_for_the_server(new_server):
    server = new_server(shards=16, args={"slowlog-log-slower-than": 0})
    clients = [server.client() for _ in range(16)]
    before = number(clients[0], "used_memory")
    for client in clients * 16:
        client.pipeline(*[("EXISTS", *["k" * 120] * 30)] * 8)
    assert clients[0]("SLOWLOG", "LEN") == 128
    wait_until(lambda: number(clients[0], "used_memory") - before < 3 * MB)


def test_scripts_that_run_once_are_not_kept_on_every_shard(new_server):
    client = new_server(shards=4).client()
    shas, keys = load_scripts(client, 2000), [keys_of(shard, 4)[0] for shard in range(4)]
    run(client, [("EVALSHA", sha, 1, key) for sha in shas for key in keys])
    wait_until(lambda: number(client, "used_memory_lua") < 7 * MB)
    assert client.pipeline(*[("EVALSHA", sha, 1, keys[1]) for sha in shas[::50]]) == list(range(0, 2000, 50))


def test_scripts_in_use_have_one_limit_which_one_shard_can_fill(new_server):
    """The limit is 64 MiB here, and a compiled script counts as twice its source."""
    client = new_server(shards=4, args={"maxmemory": "1gb"}).client()
    shas = [client("SCRIPT", "LOAD", f"return {i} + #[[{'x' * (MB // 2)}]] * 0") for i in range(56)]

    def run_twice_on(shard):
        for i, sha in enumerate(shas):
            assert client.pipeline(*[("EVALSHA", sha, 1, keys_of(shard, 4)[0])] * 2) == [i, i]

    run_twice_on(0)
    assert number(client, "used_memory_lua") > 28 * MB
    for shard in (1, 2, 3):
        run_twice_on(shard)
    assert number(client, "used_memory_lua") < 84 * MB  # with garbage; 112 MB if all stayed compiled


@pytest.mark.slow
def test_scripts_stay_compiled_while_they_are_in_use(new_server):
    client = new_server(shards=4).client()
    shas, keys = load_scripts(client, 2000), [keys_of(shard, 4)[0] for shard in range(4)]
    calls = [("EVALSHA", sha, 1, key) for sha in shas for key in keys * 2]
    # A script is dropped ten seconds after its last use. A server that counts coverage may need longer for these calls.
    wait_until(lambda: run(client, calls) or number(client, "used_memory_lua") > 10 * MB or counts_coverage())
    wait_until(lambda: number(client, "used_memory_lua") < 5 * MB, 60)
    assert client.pipeline(*[("EVALSHA", sha, 1, keys[1]) for sha in shas]) == list(range(2000))
