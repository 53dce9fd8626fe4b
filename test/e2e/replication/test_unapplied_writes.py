"""Writes that a replica has received but not applied: on the standard stream, and across a crash (ADR 213)."""

import contextlib
import os
import socket

import pytest
from test_replica_names import SWAP, renames
from test_shard_streams import KEYS, connect, counts_of, follow, node, proxied, syncs  # noqa: F401

from support.replication import info, start_replica
from support.server import REDIS
from support.stream_proxy import LINK
from support.wait import wait_until


def hold_back(primary, replica):
    """Stops the replica's stream as an indexing backlog does, and then writes on the primary. Database 1 is selected before."""
    assert primary.pipeline("SELECT 1", "SET first 1", "WAIT 1 0") == ["OK", "OK", 1]
    assert replica.pipeline("SELECT 1", "CLIENT PAUSE 600000 WRITE") == ["OK", "OK"]
    assert primary.pipeline(*(("INCR", key) for key in KEYS), "MULTI", *(("INCR", key) for key in KEYS), "EXEC")[-1] == [2] * 4


def wait_until_received(replica, primary):
    primary("WAIT", 1, 1)
    offset = int(info(primary, "master_repl_offset"))
    wait_until(lambda: int(info(replica, "slave_read_repl_offset")) >= offset)


def test_a_promotion_receives_what_waits_in_the_socket(node):
    """The replica stops reading at 4 MiB."""
    primary = node(1, repl_shard_streams="no")
    replica = follow(node(1), primary, streams=0)
    hold_back(primary, replica)
    assert primary("SET", "large", b"x" * (4 << 20)) == "OK"
    wait_until(lambda: int(info(replica, "slave_read_repl_offset")) - int(info(replica, "slave_repl_offset")) >= 4 << 20)
    assert primary("SET", "last", 1) == "OK"
    wait_until(lambda: info(primary, "repl_link0").endswith("unsent_bytes=0"))
    assert replica.pipeline("REPLICAOF NO ONE", "CLIENT UNPAUSE", "GET last") == ["OK", "OK", b"1"]


@pytest.mark.parametrize("event", ["promotion", "lost link", "restart"])
def test_a_replica_that_is_behind_on_the_standard_stream_keeps_what_it_has_received(node, event):
    """A Redis 8.8 replica would have applied the writes when they arrived."""
    primary = node(repl_shard_streams="no")
    replica = follow(node(3, save="900 1"), primary, streams=0)
    hold_back(primary, replica)
    wait_until_received(replica, primary)
    if event == "lost link":  # the partial resync brings the writes again
        assert replica("CLIENT", "KILL", "TYPE", "master") == 1
        wait_until(lambda: syncs(primary) == (1, 1) and info(replica, "master_link_status") == "up")
        wait_until_received(replica, primary)
    primary.server.kill()
    if event == "restart":
        assert replica.server.terminate() == 0
        replica = connect(replica.server.start())
    assert replica.pipeline("REPLICAOF NO ONE", "CLIENT UNPAUSE", "SELECT 1") == ["OK"] * 3
    assert counts_of(replica, KEYS) == [2] * 4


@pytest.mark.parametrize("event", ["promotion", "lost link", "resumed"])
def test_the_unapplied_writes_of_a_stock_primary_keep_their_meaning_under_exchanged_names(new_server, event):
    server = new_server(program=REDIS, args=renames(*SWAP) | {"repl-diskless-sync-delay": 0})
    primary, replica = server.client(), start_replica(new_server, server, None, renames(*SWAP))
    hold_back(primary, replica)
    assert primary("LPUSH", "list", 1, 2) == 2
    wait_until_received(replica, primary)
    if event != "promotion":
        assert replica("CLIENT", "KILL", "TYPE", "master") == 1
        wait_until(lambda: syncs(primary) == (1, 1) and info(replica, "master_link_status") == "up")
        wait_until_received(replica, primary)
    if event == "resumed":
        assert replica("CLIENT", "UNPAUSE") == "OK" and primary("WAIT", 1, 0) == 1
    assert replica.pipeline("REPLICAOF NO ONE", "CLIENT UNPAUSE", "LRANGE list 0 -1") == ["OK", "OK", [b"1", b"2"]]


def saved_state(replica):
    with contextlib.suppress(FileNotFoundError):
        return (replica.server.data_dir / "appendonlydir/.appendonly.aof.replication").read_bytes()
    return b""


def hold_unapplied(proxied, node, streams="yes"):
    """Returns a replica with an AOF. Each key of KEYS is 1 there, and 2 in the unapplied writes that it has saved."""
    primary, proxy, _ = proxied
    replica = follow(node(3, appendonly="yes", appendfsync="always", repl_shard_streams=streams), primary, proxy.port, 0 if streams == "no" else None)
    wait_until(lambda: info(replica, "aof_rewrite_in_progress") == info(replica, "aof_rewrite_scheduled") == "0")
    assert primary.pipeline(*(("INCR", key) for key in KEYS), "WAIT 1 0") == [1] * 5
    wait_until(lambda: saved_state(replica) == b"")
    if streams == "yes":
        proxy.edits[LINK] = lambda data: b""
    else:
        assert replica("CLIENT", "PAUSE", 600000, "WRITE") == "OK"
    assert [primary("INCRBY", key, 1) for key in KEYS] == [2] * 4
    wait_until(lambda: saved_state(replica).count(b"INCRBY") == 4)
    return replica


@pytest.mark.parametrize("streams, role", [("yes", "primary"), ("yes", "replica"), ("no", "primary")])
def test_the_unapplied_writes_survive_a_crash_with_the_aof(proxied, node, streams, role):
    """A Redis 8.8 replica would have written them to its AOF when they arrived."""
    replica = hold_unapplied(proxied, node, streams)
    proxied[0].server.kill()
    replica.server.kill()
    if role == "replica":  # it saves them again, also for other segments
        replica = connect(replica.server.start(shards=2, args={"replicaof": ["127.0.0.1", 1]}))
        assert counts_of(replica, KEYS) == [1] * 4
        wait_until(lambda: saved_state(replica))
        replica.server.kill()
    replica = connect(replica.server.start(args={"replicaof": ["no", "one"]}))
    assert counts_of(replica, KEYS) == [2] * 4


def test_saved_writes_that_have_been_applied_since_are_not_applied_again(proxied, node):
    primary, proxy, _ = proxied
    replica = hold_unapplied(proxied, node)
    state = saved_state(replica)
    proxy.edits.clear()
    proxy.cut(LINK)
    wait_until(lambda: counts_of(replica, KEYS) == [2] * 4 and saved_state(replica) == b"")
    replica.server.kill()
    (replica.server.data_dir / "appendonlydir/.appendonly.aof.replication").write_bytes(state)
    assert counts_of(connect(replica.server.start()), KEYS) == [2] * 4 and syncs(primary) == (1, 1)


def test_the_saved_writes_are_not_written_again_for_each_attempt_to_connect(proxied, node):
    replica = hold_unapplied(proxied, node)
    path = replica.server.data_dir / "appendonlydir/.appendonly.aof.replication"
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(60)
        assert replica("REPLICAOF", *listener.getsockname()) == "OK"

        def is_file_kept():
            with path.open() as before:
                for _ in range(2):
                    listener.accept()[0].close()
                return path.stat().st_ino == os.fstat(before.fileno()).st_ino

        wait_until(is_file_kept)  # the end of the link causes one more save


def test_a_start_removes_the_file_of_an_interrupted_save(node):
    server = node(1, appendonly="yes").server
    server.kill()
    leftover = server.data_dir / "appendonlydir/.appendonly.aof.replication.tmp"
    leftover.write_bytes(b"x")
    assert connect(server.start())("DBSIZE") == 0 and not leftover.exists()
