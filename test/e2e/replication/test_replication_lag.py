"""A primary sends each write on the standard stream before a reply shows it, and a slow replica does not stall it."""

import subprocess

import pytest

from support import stall
from support.placement import client_on, keys_of, shard_of
from support.replication import DEBUG, RawReplica, increment_until_held, info, wait_for_replicas
from support.resp import Error
from support.server import REDIS
from support.wait import suspended, wait_for_info, wait_until

ARGS = DEBUG | {"repl-diskless-sync-delay": 0, "save": ""}
SCRIPT = "redis.call('incr', KEYS[1]) while true do end"


def start_pair(new_server, shards):
    server = new_server(shards=shards, args=ARGS)
    replica = new_server(program=REDIS, args={"replicaof": f"127.0.0.1 {server.port}", "save": ""})
    wait_for_replicas(server.client())
    return server, replica


def replica_shard(client):
    return int(client("CLIENT", "LIST", "TYPE", "replica").split(b"io-thread=")[1].split()[0])


@pytest.mark.axes("tls")
@pytest.mark.parametrize("shards, tls", [(1, False), (4, False), (4, True)])
def test_a_promoted_redis_replica_has_the_last_acknowledged_write(new_server, shards, tls):
    links = {"tls-replication": "yes"} if tls else {}
    server = new_server(shards=shards, tls=tls, args=ARGS | links)
    address = f"127.0.0.1 {server.tls_port if tls else server.port}"
    survivor = new_server(program=REDIS, tls=tls, args={"replicaof": address, "save": ""} | links).client()
    client = server.client()
    wait_for_info(survivor, "replication", "master_link_status", "up")
    client("SET", "count", 0)
    wait_for_replicas(client)
    assert [client("INCR", "count") for _ in range(50)][-1] == 50
    server.kill()
    wait_for_info(survivor, "replication", "master_link_status", "down")
    assert survivor.pipeline("REPLICAOF NO ONE", "GET count") == ["OK", b"50"]


@pytest.mark.axes("write", "read")
@pytest.mark.parametrize("write, read", [
    ("RPUSH {key} job", "LLEN {key}"), ("RPUSH {key} job", "BLPOP {key} 0"), ("MSET {key} 1 {other} 1", "MGET {other} missing"),
    ("EVAL \"redis.call('set', KEYS[1], 1)\" 1 {key}", "EVAL_RO \"return redis.call('get', KEYS[1])\" 1 {key}")])
def test_only_the_replies_that_show_a_write_wait_until_it_is_sent(new_server, write, read):
    """The shard of the link is stopped, so nothing can be sent."""
    server = new_server(shards=4, args=ARGS | stall.ARGS)
    admin = server.client()
    replica = RawReplica(server)
    admin("SET", "online", 1)
    assert replica.writes(admin)[-1] == "SET online 1"
    link = replica_shard(admin)
    own, other = [shard for shard in (1, 2, 3) if shard != link][:2]
    key, untouched = keys_of(own, 4, 2)
    names = {"key": key, "other": keys_of(other, 4)[0]}
    writer, reader, bystander = (client_on(server, own) for _ in range(3))
    with stall.stalled(server, link):
        for client, line in ((writer, write), (reader, read.replace("missing", untouched))):
            client.send_raw(line.format_map(names).encode() + b"\r\n")
            stall.settle(bystander)
            stall.wait_until_idle(server)
        assert bystander("GET", untouched) is None
        assert writer.is_silent(0.001) and reader.is_silent(0.001)
    assert not isinstance(writer.reply(), Error) and reader.reply()


@pytest.mark.axes("where", "how")
@pytest.mark.parametrize("shards, where", [(1, "first"), (4, "first"), (4, "replica"), (16, "replica"), (16, "last")])
@pytest.mark.parametrize("how", ["script", "busy script", "command"])
def test_a_stuck_shard_loses_no_acknowledged_write(new_server, shards, where, how):
    """The replica is Redis 8.8. A Redis primary acknowledges nothing while it is stuck."""
    server, replica = start_pair(new_server, shards)
    client = server.client()
    shard = {"first": 0, "last": shards - 1, "replica": replica_shard(client)}[where]
    stuck = client_on(server, shard)
    writers = [server.client() for _ in range(8)]
    keys = [keys_of(shard_of(writer), shards, 8)[i] for i, writer in enumerate(writers)]
    client("CONFIG", "SET", "busy-reply-threshold", 10 if how == "busy script" else 60000)
    if how == "command":
        names = [f"{{{keys_of(shard, shards)[0]}}}{i}" for i in range(2)]
        assert stuck("MSET", names[0], "a" * 6000, names[1], "b" * 6000) == "OK"
        stuck.send("LCS", *names, "LEN")
    else:
        stuck.send("EVAL", SCRIPT, 1, keys_of(shard, shards, 9)[8])
    counts = increment_until_held(writers, keys)
    server.kill()
    survivor = replica.client()
    wait_for_info(survivor, "replication", "master_link_status", "down")
    lost = [count - int(value or 0) for count, value in zip(counts, survivor("MGET", *keys))]
    assert max(lost) <= 0, lost


@pytest.mark.parametrize("shards", [1, 4, 16])
def test_a_replica_that_does_not_read_stalls_no_writes(new_server, shards):
    server, replica = start_pair(new_server, shards)
    client = server.client()
    client("CONFIG", "SET", "client-output-buffer-limit", "replica 0 0 0")
    with suspended(replica):
        for i in range(48):
            assert client("SET", f"key{i % 8}", b"x" * (1 << 20)) == "OK"
        assert [client("INCR", "count") for _ in range(200)][-1] == 200
    wait_for_replicas(client)
    assert info(client, "sync_full") == "1"


def test_a_replica_in_a_full_sync_holds_no_reply(new_server):
    server = new_server(shards=4, args=ARGS | {"busy-reply-threshold": 60000, "rdb-key-save-delay": 100000000})
    stuck, client = client_on(server, 1), client_on(server, 2)
    key = keys_of(2, 4)[0]
    client("SET", key, 0)
    syncing = RawReplica(server, wait=False)
    wait_until(lambda: "Starting a snapshot" in server.log())
    stuck.send("EVAL", SCRIPT, 1, keys_of(1, 4)[0])
    for count in range(1, 10):
        assert client("INCR", key) == count
    syncing.close()
    server.kill()


@pytest.mark.parametrize("shards", [4, 16])
def test_a_healthy_replica_is_not_dropped_under_large_writes(new_server, shards, long):
    """As with a Redis 8.8 primary, under the default limits."""
    server, _ = start_pair(new_server, shards)
    subprocess.run(["redis-benchmark", "-p", str(server.port), "-q", "-t", "set", "-c", "32", "-P", "16", "-d", "65536",
                    "-r", "100", "-n", str(int(8192 * long))], check=True, capture_output=True)
    client = server.client()
    wait_for_replicas(client)
    assert info(client, "sync_full") == "1" and "Disconnecting replica" not in server.log()
