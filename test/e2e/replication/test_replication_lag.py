"""A primary does not get far ahead of the merged stream, and a slow replica does not stall it."""

import signal
import subprocess
import time

import pytest

from support.placement import client_on, keys_of, shard_of
from support.replication import DEBUG, RawReplica, info, wait_for_replicas
from support.server import REDIS
from support.wait import let_time_pass, suspend, wait_for_info, wait_until

ARGS = DEBUG | {"repl-diskless-sync-delay": 0, "save": ""}
WINDOW_SECONDS = 0.005  # twice this is the promised bound
SCRIPT = "redis.call('incr', KEYS[1]) while true do end"


def start_pair(new_server, shards):
    server = new_server(shards=shards, args=ARGS)
    replica = new_server(program=REDIS, args={"replicaof": f"127.0.0.1 {server.port}", "save": ""})
    wait_for_replicas(server.client())
    return server, replica


def replica_shard(client):
    return int(client("CLIENT", "LIST", "TYPE", "replica").split(b"io-thread=")[1].split()[0])


def count_acknowledged(writers, keys):
    """Increments each key every WINDOW_SECONDS, until its reply stays away or is an error."""
    counts, active = [0] * len(keys), set(range(len(keys)))
    for _ in range(20):
        for i in active:
            writers[i].send("INCR", keys[i])
        let_time_pass(WINDOW_SECONDS, "the lag is measured in time")
        deadline = time.monotonic() + 0.05
        for i in list(active):
            if writers[i].is_silent(max(0.001, deadline - time.monotonic())) or not isinstance(reply := writers[i].reply(), int):
                active.remove(i)
            else:
                counts[i] = reply
    return counts


@pytest.mark.parametrize("shards, where", [(1, "first"), (4, "first"), (4, "replica"), (16, "replica"), (16, "last")])
@pytest.mark.parametrize("how", ["script", "busy script", "command"])
def test_a_stuck_shard_loses_only_the_first_milliseconds_of_writes(new_server, shards, where, how):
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
    counts = count_acknowledged(writers, keys)
    server.kill()
    survivor = replica.client()
    wait_for_info(survivor, "replication", "master_link_status", "down")
    lost = [count - int(value or 0) for count, value in zip(counts, survivor("MGET", *keys))]
    assert max(lost) <= 2, lost


@pytest.mark.parametrize("shards", [1, 4, 16])
def test_a_replica_that_does_not_read_stalls_no_writes(new_server, shards):
    server, replica = start_pair(new_server, shards)
    client = server.client()
    client("CONFIG", "SET", "client-output-buffer-limit", "replica 0 0 0")
    suspend(replica.process)
    try:
        for i in range(48):
            assert client("SET", f"key{i % 8}", b"x" * (1 << 20)) == "OK"
        assert [client("INCR", "count") for _ in range(200)][-1] == 200
    finally:
        replica.process.send_signal(signal.SIGCONT)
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
        let_time_pass(WINDOW_SECONDS, "the lag is measured in time")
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
