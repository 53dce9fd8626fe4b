"""rename-command with replication and the AOF. Redis 8.8.0 propagates the name that the client used. Its replica skips a name
that it does not have, and acknowledges it."""

import random

import pytest

from support.replica import CROSSED, NEW, renames
from support.replication import (DEBUG, NEWER_PEERS, PEERS, WRITES, RawReplica, Workload, assert_equal_data, info, start_replica,
                                 wait_for_replicas)
from support.replication import replicate_from
from support.server import REDIS, tool
from support.wait import wait_until

ARGS = DEBUG | {"shutdown-timeout": 0, "repl-ping-replica-period": 3600, "repl-diskless-sync-delay": 0}
SWAP = ["LPUSH tmp", "RPUSH LPUSH", "tmp RPUSH"]


@pytest.mark.axes("theirs")
@pytest.mark.parametrize("shards, theirs", [(1, True), (4, False), (16, True)])
def test_by_default_a_stock_replica_gets_a_full_sync_in_place_of_a_renamed_command(new_server, shards, theirs):
    names = renames("FLUSHDB wipe")
    server = new_server(shards=shards, args=ARGS | names)
    client, replica = server.client(), start_replica(new_server, server, PEERS[-1], names if theirs else None)
    client.do("SET a 1")
    wait_for_replicas(client)
    client.pipeline("wipe", "SET b 1")
    wait_for_replicas(client)
    assert_equal_data(client, replica)
    assert info(client, "sync_full") == "2" and "set repl-command-names" in server.log()


@pytest.mark.own_shards("needs its keys or clients on certain shards")
@pytest.mark.parametrize("setting, names, line, sent", [
    ("original", "SADD add", "add s 1", "sadd s 1"),
    ("original", "SET", "MSET a 1", "SET a 1"),
    ("renamed", "SADD add", "add s 1", "add s 1"),
    ("renamed", "SET put", "MSET a 1", "put a 1"),
    ("renamed", "FUNCTION f", "f FLUSH", "f FLUSH"),
    ("renamed", "SET", "MSET a 1", None),
    ("renamed", "SELECT use", "use 1; INCR a", None),
    ("unknown", "SET put", "MSET a 1", None),
    ("unknown", "SELECT", "MSET a 1 b 2", "MULTI; SET a 1; SET b 2; EXEC"),
    ("unknown", "KEYS", "GEOADD g 0 0 m", "ZADD g 3377699720527872 m"),
])
def test_the_name_in_the_stream(new_server, setting, names, line, sent):
    """None: a stock replica is disconnected instead."""
    server = new_server(args=ARGS | renames(names) | {"repl-command-names": setting})
    client, raw = server.client(), RawReplica(server)
    client.pipeline(*line.split("; "))
    if sent is None:
        assert raw.file.read() == b""
    else:
        assert raw.writes(client) == ["SELECT 0", *sent.split("; ")]


@pytest.mark.axes("peer")
@pytest.mark.parametrize("shards, peer", zip([4, 1, 16], PEERS))
def test_replicas_with_the_same_lines_follow_when_every_write_is_renamed(new_server, shards, peer, seed, tiered):
    server = new_server(shards=shards, args=ARGS)
    stock = new_server(program=peer).client()
    renamed = {name.decode() for name in set(stock("ACL", "CAT", "write")) & set(server.client()("ACL", "CAT", "write"))
               if b"|" not in name} - {"swapdb", "flushdb"}
    names = renames(*(f"{name} my{name}" for name in renamed))
    server.kill()
    client = server.start(args=names | {"repl-command-names": "renamed", "appendonly": "yes"}).client()
    replicas = [start_replica(new_server, server, program, names) for program in (peer, None)]
    wait_for_replicas(client, 2)
    workload = Workload(random.Random(seed), ["my" + line if line.split()[0].lower() in renamed else line
                                              for line in WRITES if not line.startswith(("EVAL", "PEXPIRE"))])
    for _ in range(tiered(30, 60)):
        workload.run_pipeline(client)
    wait_for_replicas(client, 2)
    for replica in replicas:
        assert_equal_data(client, replica)
    assert info(client, "sync_full") == "2"
    server.kill()
    assert_equal_data(server.start().client(), replicas[0])


def follow(new_server, primary, args, **options):
    """Returns a new Basalt replica and its client, once it is in sync."""
    server = new_server(args=ARGS | args, **options)
    client = server.client()
    replicate_from(client, primary.port)
    return server, client


def wait_for_refusal(replica, remedy):
    wait_until(lambda: remedy in replica("INFO", "replication").decode())


@pytest.mark.axes("lines")
@pytest.mark.parametrize("lines", [SWAP, ["KEYS", "RPUSH KEYS"], ["RPUSH", "KEYS RPUSH"]], ids=["two writes", "to a write", "from a write"])
def test_a_server_with_exchanged_names_is_neither_primary_nor_replica(new_server, lines):
    exchanged, plain = new_server(args=ARGS | renames(*lines)), new_server(args=ARGS)
    for primary, replica in (exchanged, plain.client()), (plain, exchanged.client()):
        assert replica.pipeline("SET own 1", f"REPLICAOF 127.0.0.1 {primary.port}") == ["OK", "OK"]
        wait_for_refusal(replica, "the name of another; choose a name that no command has")
        assert replica.pipeline("REPLICAOF NO ONE", "GETDEL own") == ["OK", b"1"] and info(primary.client(), "sync_full") == "0"
    assert "the name of another" in RawReplica(exchanged).reply
    assert RawReplica(exchanged, announces=("rdb-only", 1)).rdb


def test_names_that_no_stream_has_may_be_exchanged(new_server):
    names = renames("KEYS", "SCAN KEYS", "DEL DEL", "FLUSHALL")
    server = new_server(args=ARGS | names)
    client, (_, replica) = server.client(), follow(new_server, server, names)
    assert client.pipeline("SET a 1", "WAIT 1 0") == ["OK", 1] and replica.do("GET a") == b"1"


@pytest.mark.parametrize("shards", [1, 4])
def test_a_replica_with_other_new_names_is_refused_while_the_stream_has_them(new_server, shards):
    server = new_server(shards=shards, args=ARGS | renames(*NEW))
    client, (_, replica) = server.client(), follow(new_server, server, renames(*CROSSED), shards=shards)
    client.pipeline("back l 1 2", "WAIT 1 0", "CONFIG SET repl-command-names renamed", "back l 3")
    wait_for_refusal(replica, "its primary's rename-command lines")
    assert replica.do("LRANGE l 0 -1") == [b"1", b"2"] and info(client, "sync_full") == "1"
    client.do("CONFIG SET repl-command-names unknown")
    wait_until(lambda: replica.do("LRANGE l 0 -1") == [b"1", b"2", b"3"])


@pytest.mark.parametrize("program", [REDIS, None], ids=["redis", "basalt"])
def test_a_chained_replica_that_cannot_read_a_name_is_refused_until_a_promotion(new_server, program):
    """The promoted node's backlog still has the command."""
    setting = {"repl-command-names": "renamed"} if program is None else {}
    server = new_server(program=program, args=ARGS | renames(*NEW) | setting)
    middle, relay = follow(new_server, server, renames(*NEW))
    _, chained = follow(new_server, middle, renames(*CROSSED))
    server.client().pipeline("MULTI", "SET a 1", "back l 1 2 3", "EXEC")
    wait_for_refusal(chained, "its primary's rename-command lines")
    assert chained.do("EXISTS a l") == 0 and info(relay, "sync_full") == "1"
    relay.do("REPLICAOF NO ONE")
    wait_until(lambda: chained.do("LLEN l") == 3)
    assert chained.do("LRANGE l 0 -1") == [b"1", b"2", b"3"]


def test_a_flush_under_a_secret_name_reaches_a_chained_replica_without_that_name(new_server):
    server = new_server(program=REDIS, args=ARGS | renames("FLUSHALL secret"))
    middle, _ = follow(new_server, server, renames("FLUSHALL secret"))
    _, chained = follow(new_server, middle, {})
    server.client().pipeline("SET a 1", "secret", "SET b 1")
    wait_until(lambda: chained.do("KEYS *") == [b"b"])


@pytest.mark.axes("lines", "is_kept")
@pytest.mark.parametrize("lines, is_kept", [(NEW, True), (CROSSED, False)])
def test_a_restart_with_other_new_names_drops_the_backlog(new_server, lines, is_kept):
    args = ARGS | {"repl-command-names": "renamed", "appendonly": "yes"}
    server = new_server(args=args | renames(*NEW))
    client, raw = server.client(), RawReplica(server)
    client.do("back l 1")
    assert server.terminate() == 0
    server.start(args=args | renames(*lines))
    assert RawReplica(server, raw.replid, raw.offset + 1).reply.startswith("+CONTINUE" if is_kept else "+FULLRESYNC")


def test_a_stock_replica_is_refused_after_a_renamed_write_until_the_setting_is_made(new_server):
    server = new_server(args=ARGS | renames("SADD add"))
    client, raw = server.client(), RawReplica(server)
    client.do("add s 1")
    assert raw.file.read() == b"" and "set repl-command-names" in RawReplica(server).reply
    client.do("CONFIG SET repl-command-names renamed")
    assert RawReplica(server).reply.startswith("+FULLRESYNC")


def test_one_write_does_not_lock_a_stock_replica_out_for_good(new_server):
    """The client runs no disabled command, so Redis would replicate this. No repl-command-names helps."""
    names = renames("SET")
    server = new_server(args=ARGS | names | {"repl-command-names": "renamed"})
    client, raw = server.client(), RawReplica(server)
    client.do("MSET a 1")
    assert raw.file.read() == b"" and "give it a secret name" in RawReplica(server).reply
    client.do("CONFIG SET repl-timeout 1")
    wait_until(lambda: RawReplica(server).reply.startswith("+FULLRESYNC"))


def test_a_chained_stock_replica_is_dropped_before_a_renamed_command(new_server):
    server, middle = (new_server(args=ARGS | renames("SADD add")) for _ in range(2))
    client, relay = server.client(), middle.client()
    replicate_from(relay, server.port)
    chained = RawReplica(middle)
    client.do("SET a 1")
    assert chained.writes(client) == ["SELECT 0", "SET a 1"]
    client.pipeline("MULTI", "add s 1", "SET b 1", "EXEC")
    assert chained.file.read() == b""
    wait_until(lambda: "set repl-command-names" in middle.log())
    assert "set repl-command-names" in RawReplica(middle).reply


@pytest.mark.axes("peer")
@pytest.mark.parametrize("peer", [REDIS, *NEWER_PEERS[:1]])
def test_the_aof_of_redis_loads_with_the_same_lines(new_server, peer, tmp_path):
    args = renames("SADD add", "PEXPIREAT", *SWAP) | {"appendonly": "yes"}
    redis = new_server(program=peer, args=args)
    redis.client().pipeline("add s 1", "EXPIRE s 5000", "LPUSH l 1 2")
    assert redis.terminate() == 0
    tool("--export-rdb", tmp_path / "dump.rdb", "--dir", redis.data_dir, "--appendonly", "yes",
         "--rename-command", *args["rename-command"])
    for server in (new_server(shards=4, data_dir=redis.data_dir, args=args), new_server(data_dir=tmp_path)):
        client = server.client()
        assert client.pipeline("SMEMBERS s", "LRANGE l 0 -1") == [[b"1"], [b"1", b"2"]] and client.do("TTL s") > 0
