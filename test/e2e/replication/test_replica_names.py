"""rename-command with replication and the AOF. Redis 8.8.0 propagates the name that the client used. Its replica skips a name
that it does not have, and acknowledges it."""

import random

import pytest

from support.replication import (DEBUG, NEWER_PEERS, PEERS, WRITES, RawReplica, Workload, assert_equal_data, info, start_replica,
                                 wait_for_replicas)
from support.server import REDIS, tool
from support.wait import wait_for_info, wait_until

ARGS = DEBUG | {"shutdown-timeout": 0, "repl-ping-replica-period": 3600}
SWAP = ["LPUSH tmp", "RPUSH LPUSH", "tmp RPUSH"]


def renames(*lines):
    """Server arguments for lines such as "DEL remove"; a single word is disabled."""
    words = [word for line in lines for word in ["--rename-command", *(line.split() + [""])[:2]]]
    return {"rename-command": words[1:]}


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


@pytest.mark.parametrize("program", [None, REDIS], ids=["basalt", "redis"])
def test_a_basalt_replica_understands_exchanged_names(new_server, program):
    server = new_server(program=program, args=ARGS | renames(*SWAP) | {"repl-diskless-sync-delay": 0})
    client, replica = server.client(), start_replica(new_server, server, None, renames(*SWAP))
    wait_for_info(replica, "replication", "master_link_status", "up")
    client.do("LPUSH l 1 2 3")
    wait_for_replicas(client)
    assert replica.do("LRANGE l 0 -1") == [b"1", b"2", b"3"] and info(client, "sync_full") == "1"


@pytest.mark.parametrize("setting, full_syncs", [("unknown", "2"), ("renamed", "1")])
def test_a_chained_basalt_replica_does_not_misread_the_exchanged_names_of_redis(new_server, setting, full_syncs):
    args = ARGS | renames(*SWAP) | {"repl-diskless-sync-delay": 0}
    server = new_server(program=REDIS, args=args)
    args = args | {"repl-command-names": setting}
    middle = new_server(args=args)
    client, relay = server.client(), middle.client()
    relay("REPLICAOF", "127.0.0.1", server.port)
    wait_for_info(relay, "replication", "master_link_status", "up")
    chained = start_replica(new_server, middle, None, args)
    wait_for_info(chained, "replication", "master_link_status", "up")
    client.pipeline("MULTI", "SET a 1", "LPUSH l 1 2 3", "EXEC")
    wait_until(lambda: chained.do("LLEN l") == 3)
    assert chained.do("LRANGE l 0 -1") == [b"1", b"2", b"3"] and info(relay, "sync_full") == full_syncs


def test_a_chained_stock_replica_is_dropped_before_a_renamed_command(new_server):
    server, middle = (new_server(args=ARGS | renames("SADD add")) for _ in range(2))
    client, relay = server.client(), middle.client()
    relay("REPLICAOF", "127.0.0.1", server.port)
    wait_for_info(relay, "replication", "master_link_status", "up")
    chained = RawReplica(middle)
    client.do("SET a 1")
    assert chained.writes(client) == ["SELECT 0", "SET a 1"]
    client.pipeline("MULTI", "add s 1", "SET b 1", "EXEC")
    assert chained.file.read() == b""
    wait_until(lambda: "set repl-command-names" in middle.log())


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
