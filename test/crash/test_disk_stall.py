"""A file operation that hangs shows in the log and INFO, and writes get MISCONF until it returns (docs/guides/OPERATING.md).

The replies and status fields are those that Redis 8.8 uses for a failed write.
"""

from contextlib import closing

import pytest

from support.no_reply import has_no_reply, send_and_confirm
from support.cluster import Node
from support.failpoints import failpoint_program, hits
from support.replication import RawReplica
from support.resp import Error, persistence_info
from support.wait import wait_until

AOF = ({"appendonly": "yes"}, "AOF", "aof_last_write_status", "aof_pending_io_ms")
RDB = ({"save": "3600 1"}, "Snapshot", "rdb_last_bgsave_status", "rdb_pending_io_ms")
CASES = {
    "aof_fsync": ("SET key 1", *AOF),
    "base_write": ("BGREWRITEAOF", *AOF),
    "snapshot_write": ("BGSAVE", *RDB),
    "snapshot_rename": ("BGSAVE", *RDB),
}


def start_hanging(new_server, point, args, **layout):
    server = new_server(program=failpoint_program(), args={**args, "enable-debug-command": "yes"}, **layout)
    client = server.client()
    assert client("SET", "key", 1) == "OK"
    assert client("DEBUG", "FAILPOINT", point, "hang") == "OK"
    return server, client


def is_misconf(reply):
    return isinstance(reply, Error) and reply.code == "MISCONF"


@pytest.mark.parametrize("backend", ["io_uring", "epoll"])
@pytest.mark.parametrize("shards", [1, 4, 16])
@pytest.mark.parametrize("point", CASES)
def test_a_stall_is_reported_and_ends_with_the_operation(new_server, point, shards, backend):
    trigger, args, name, status, age = CASES[point]
    server, client = start_hanging(new_server, point, args, shards=shards, backend=backend)
    assert not isinstance(client.do(trigger), Error)
    wait_until(lambda: int(persistence_info(client)[age]) > 0)
    assert client("CONFIG", "SET", "disk-stall-timeout", 100) == "OK"
    wait_until(lambda: persistence_info(client)[status] == "err" and is_misconf(client("SET", "other", 1)))
    wait_until(lambda: f"{name} I/O is stalled" in server.log())
    assert client("GET", "key") == b"1"
    assert client("DEBUG", "FAILPOINT", point, "off") == "OK"
    wait_until(lambda: persistence_info(client)[status] == "ok" and client("SET", "other", 1) == "OK")
    wait_until(lambda: f"{name} I/O is no longer stalled" in server.log())


@pytest.mark.parametrize("shards", [1, 4])
def test_a_shard_blocked_in_an_aof_write_is_reported(new_server, shards):
    args = {"appendonly": "yes", "enable-debug-command": "yes", "visiting": "no", "disk-stall-timeout": 1000}
    server = new_server(program=failpoint_program(), shards=shards, args=args)
    writer, *others = [server.client() for _ in range(2 * shards)]
    assert all(client("PING") == "PONG" for client in others)
    assert writer("DEBUG", "FAILPOINT", "aof_write", "hang") == "OK"
    writer.send("SET", "b", 1)  # on shard 0
    wait_until(lambda: "AOF I/O is stalled" in server.log())
    if shards > 1:
        for client in others:
            client.send("SET", "b", 2)
        wait_until(lambda: any(not client.is_silent() and is_misconf(client.reply()) for client in others))
    server.kill()


def test_a_reply_held_by_a_stalled_rewrite_becomes_misconf(new_server):
    _, client = start_hanging(new_server, "manifest_fsync", {"appendonly": "yes", "appendfsync": "no"}, shards=4)
    assert "started" in client("BGREWRITEAOF")
    wait_until(lambda: int(persistence_info(client)["aof_pending_io_ms"]) > 200)
    assert is_misconf(client.pipeline(("CONFIG", "SET", "disk-stall-timeout", 1000), ("SET", "key", 2))[1])
    assert client("GET", "key") in (b"1", b"2")
    assert client("DEBUG", "FAILPOINT", "manifest_fsync", "off") == "OK"


def test_a_write_that_waits_for_the_final_snapshot_gets_misconf(new_server):
    server, client = start_hanging(new_server, "snapshot_write", {"save": "3600 1", "disk-stall-timeout": 0}, shards=4)
    server.process.terminate()
    wait_until(lambda: int(persistence_info(client)["rdb_pending_io_ms"]) > 0)
    writer = server.client()
    send_and_confirm(client, writer, "SET", "key", 2)
    assert has_no_reply(client, writer)
    assert client("CONFIG", "SET", "disk-stall-timeout", 100) == "OK"
    assert is_misconf(writer.reply())
    client.send("DEBUG", "FAILPOINT", "snapshot_write", "off")
    assert server.wait_for_exit() == 0
    assert server.start().client()("GET", "key") == b"1"


def test_shutdown_nosave_ends_a_server_whose_final_snapshot_is_stalled(new_server):
    server, client = start_hanging(new_server, "snapshot_write", {"save": "3600 1"})
    server.process.terminate()
    wait_until(lambda: hits(client, "snapshot_write") > 0)
    assert client("CONFIG", "SET", "disk-stall-timeout", 100) == "OK"
    wait_until(lambda: "Snapshot I/O is stalled" in server.log())
    client.send("SHUTDOWN", "NOSAVE")
    assert server.wait_for_exit() == 1


def test_shutdown_safe_is_refused_if_the_node_gets_slots_while_it_waits(new_server):
    node = Node(new_server, {"shutdown-timeout": 600})
    operator = node.server.client()
    with closing(RawReplica(node.server)):
        assert node("FLUSHALL") == "OK"  # the replica does not acknowledge it
        operator.send("SHUTDOWN", "SAFE")
        wait_until(lambda: "Waiting for replicas" in node.server.log())
        assert node("CLUSTER", "ADDSLOTS", 0) == "OK"
    assert operator.reply() == "ERR Errors trying to SHUTDOWN. Check logs."


def test_the_aof_does_not_wait_behind_a_stalled_snapshot(new_server):
    _, client = start_hanging(new_server, "snapshot_write", {"appendonly": "yes", "appendfsync": "always"})
    assert client("DEBUG", "POPULATE", 100000) == "OK"
    assert "started" in client("BGSAVE")
    wait_until(lambda: int(persistence_info(client)["rdb_pending_io_ms"]) > 200)
    assert client("SET", "key", 2) == "OK"
    assert client("DEBUG", "FAILPOINT", "snapshot_write", "off") == "OK"


def test_shutdown_returns_after_the_last_fsync_of_the_aof(new_server):
    """As in Redis 8.8.0, where only the exit of the process closes the connection."""
    server = new_server(program=failpoint_program(), args={"appendonly": "yes", "appendfsync": "no", "enable-debug-command": "yes"})
    client = server.client()
    assert client.pipeline("SET a 1", "DEBUG FAILPOINT aof_fsync delay=200") == ["OK", "OK"]
    client.send("SHUTDOWN")
    assert client.is_closed() and "ready to exit" in server.log()
    assert server.wait_for_exit() == 0
