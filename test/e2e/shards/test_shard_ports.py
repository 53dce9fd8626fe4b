"""Shard ports: each shard of a standalone server appears as a cluster node (docs/guides/CLUSTER.md#shard-ports)."""

import re

import pytest

from support.matrix import BACKENDS
from support.replication import assert_equal_data, start_replica, wait_for_replicas
from support.resp import info_dict
from support.server import ServerDied
from support.shard_ports import port_client, start_with_shard_ports

KEYS = (b"b", b"c", b"a")  # in slots 3300, 7365 and 15495: one on each of three shards
LIBRARY = "#!lua name=lib\nredis.register_function('one', function() return 1 end)"


def fill(client):
    assert client("MSET", "a", 1, "b", 1, "c", 1) == "OK"


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
@pytest.mark.parametrize("backend", BACKENDS)
def test_ports_describe_one_node_per_shard_and_the_main_port_stays_standalone(new_server, backend):
    server, ports = start_with_shard_ports(new_server, backend=backend)
    ids = [port("CLUSTER", "MYID") for port in ports]
    assert len(set(ids)) == 3
    ranges = [[0, 5461], [5462, 10922], [10923, 16383]]
    for i, port in enumerate(ports):
        assert port("CLUSTER", "SLOTS") == [[*ranges[k], [b"127.0.0.1", server.port + 1 + k, ids[k], []]] for k in range(3)]
        assert [shard[1] for shard in port("CLUSTER", "SHARDS")] == ranges
        assert re.findall(rb"(\w+) \S+ myself", port("CLUSTER", "NODES")) == [ids[i]]
        assert info_dict(port("CLUSTER", "INFO"))["cluster_state"] == "ok"
        info = info_dict(port("INFO"))
        assert (info["redis_mode"], info["cluster_enabled"], int(info["tcp_port"])) == ("cluster", "1", server.port + 1 + i)
    assert ports[0]("GET", "a") == ports[0]("MGET", "a", "{a}2") == f"MOVED 15495 127.0.0.1:{server.port + 3}"
    assert ports[0].pipeline(["READONLY"], ["MGET", "a", "b"]) == ["OK", [None, None]]
    main = server.client()
    assert main("CLUSTER", "SLOTS") == "ERR This instance has cluster support disabled"
    assert info_dict(main("INFO"))["redis_mode"] == "standalone"


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_commands_for_a_ports_keys_stay_on_its_shard(new_server):
    server, ports = start_with_shard_ports(new_server)
    main = server.client()

    def hops():
        return sum(map(int, re.findall(rb"hops=(\d+)", main("INFO", "threads"))))

    first, second = hops(), hops()
    for port, key in zip(ports, KEYS):
        assert port.pipeline(["SET", key, 1], ["GET", key]) == ["OK", b"1"]
    third = hops()
    assert third - second == second - first
    main.pipeline(*(["GET", key] for key in KEYS))
    assert hops() - third == second - first + 2


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_whole_keyspace_reads_cover_the_ports_keys(new_server):
    server, ports = start_with_shard_ports(new_server)
    fill(server.client())
    reads = (["DBSIZE"], ["KEYS", "*"], ["SCAN", 0], ["RANDOMKEY"], ["EVAL", "return redis.call('dbsize')", 0])
    for port, key in zip(ports, KEYS):
        assert port.pipeline(*reads) == port.pipeline(["MULTI"], *reads, ["EXEC"])[-1] == [1, [key], [b"0", [key]], key, 1]
        assert info_dict(port("INFO", "keyspace"))["db0"].startswith("keys=1,")


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
@pytest.mark.parametrize("shard, flush", [(0, [["FLUSHALL"]]), (1, [["FLUSHDB"]]), (2, [["MULTI"], ["FLUSHALL"], ["EXEC"]])])
def test_a_flush_removes_only_the_ports_keys_from_replicas_caches_and_the_aof(new_server, shard, flush):
    server, ports = start_with_shard_ports(new_server, args={"appendonly": "yes", "enable-debug-command": "yes",
                                                             "repl-diskless-sync-delay": 0})
    main = server.client()
    replica = start_replica(new_server, server)
    wait_for_replicas(main)
    fill(main)
    caches = [server.client(resp=3) for _ in KEYS]
    for cache in caches:
        cache.pipeline(["CLIENT", "TRACKING", "ON"], ["GET", KEYS[shard]])
    ports[shard].pipeline(*flush)
    assert all(cache.read()[0] == b"invalidate" for cache in caches)
    assert ports[shard]("WAIT", 1, 0) == 1
    assert_equal_data(main, replica)
    server.kill()
    assert set(server.start(shards=2).client()("KEYS", "*")) == set(KEYS) - {KEYS[shard]}


@pytest.mark.parametrize("db", [0, 1], ids=["missing key", "other database"])
def test_a_flush_does_not_end_the_tracking_of_keys_that_it_leaves_unchanged(new_server, db):
    server, ports = start_with_shard_ports(new_server)
    main, caches = server.client(), [server.client(resp=3) for _ in KEYS]
    assert main.pipeline("SELECT 1", "SET b 1", ("SELECT", db)) == ["OK"] * 3
    for cache in caches:
        cache.pipeline(("SELECT", db), "CLIENT TRACKING ON", "GET b")
    assert ports[0]("FLUSHDB") == main("SET", "b", 2) == "OK"
    assert all(cache.read() in ([b"invalidate", [b"b"]], [b"invalidate", None]) for cache in caches)


def test_server_wide_commands_succeed_once_on_every_port(new_server):
    _, ports = start_with_shard_ports(new_server, args={"rdb-key-save-delay": 100000})

    def run_everywhere(*command):
        replies = {port(*command) for port in ports}
        assert ports[1](*command).code == "ERR"
        return replies

    assert run_everywhere("FUNCTION", "LOAD", LIBRARY) == {b"lib"}
    dump = ports[0]("FUNCTION", "DUMP")
    assert run_everywhere("FUNCTION", "DELETE", "lib") == {"OK"}
    assert run_everywhere("FUNCTION", "RESTORE", dump) == {"OK"}
    assert ports[2]("FCALL", "one", 0) == 1
    ports[0]("MSET", *range(20000))
    assert run_everywhere("BGSAVE") == {"Background saving started"}


def test_a_late_copy_of_a_command_does_not_replace_a_newer_library(new_server):
    server, ports = start_with_shard_ports(new_server)
    main = server.client()
    ports[0]("FUNCTION", "LOAD", LIBRARY)
    dump = main("FUNCTION", "DUMP")
    main("FUNCTION", "FLUSH")
    assert ports[0]("FUNCTION", "RESTORE", dump) == "OK"
    main("FUNCTION", "LOAD", "REPLACE", LIBRARY.replace("return 1", "return 2"))
    assert "already exists" in ports[1]("FUNCTION", "LOAD", LIBRARY) and "already exists" in ports[1]("FUNCTION", "RESTORE", dump)
    assert main("FCALL", "one", 0) == 2


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_messages_reach_all_ports_and_keyspace_events_only_the_keys_port(new_server):
    server, ports = start_with_shard_ports(new_server, args={"notify-keyspace-events": "E$"})
    channel = b"__keyevent@0__:set"
    subscribers = [port_client(server, shard) for shard in range(3)]
    for subscriber in subscribers:
        subscriber("SUBSCRIBE", channel)
    assert [port("PUBSUB", "NUMSUB", channel)[1] for port in ports] == [1, 1, 1]
    everything = server.client()
    everything("SUBSCRIBE", channel)
    fill(ports[0])
    assert {everything.read()[2] for _ in KEYS} == set(KEYS)
    assert ports[0]("PUBLISH", channel, "end") == 4
    for subscriber, key in zip(subscribers, KEYS):
        assert [subscriber.read()[2] for _ in range(2)] == [key, b"end"]


@pytest.mark.parametrize("args, advice", [({"cluster-enabled": "yes"}, "only on a standalone server"),
                                          ({"shard-port-base": 65535}, "set shard-port-base")])
def test_an_impossible_configuration_stops_the_start(new_server, args, advice):
    with pytest.raises(ServerDied, match=advice):
        start_with_shard_ports(new_server, args=args)


def test_client_list_covers_the_ports_clients(new_server):
    """As on the nodes of a Redis 8.8.0 cluster."""
    server, ports = start_with_shard_ports(new_server)
    assert [port("CLIENT", "SETNAME", "n") for port in ports] == ["OK"] * 3
    assert [port("CLIENT", "LIST").count(b" name=n ") for port in ports] == [1] * 3
    assert server.client()("CLIENT", "LIST").count(b" name=n ") == 3


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_cluster_subcommands_that_only_read_have_a_value(new_server):
    """As on the nodes of a Redis 8.8.0 cluster, except that there is no bus and so no link."""
    server, ports = start_with_shard_ports(new_server)
    server.client()("MSET", "b", 1, "{b}2", 1, "f", 1)
    assert len({port("CLUSTER", name) for port in ports for name in ("MYID", "MYSHARDID")}) == 6
    assert re.fullmatch(rb"[0-9a-f]{40}", ports[0]("CLUSTER", "MYSHARDID")) and ports[0]("CLUSTER", "LINKS") == []
    assert [port("CLUSTER", "COUNTKEYSINSLOT", 3300) for port in ports] == [2, 0, 0]
    assert [sorted(port("CLUSTER", "GETKEYSINSLOT", 3300, 5)) for port in ports] == [[b"b", b"{b}2"], [], []]
    assert len(ports[0]("CLUSTER", "GETKEYSINSLOT", 3300, 1)) == 1
    assert ports[0].pipeline("MULTI", "CLUSTER COUNTKEYSINSLOT 3300", "CLUSTER GETKEYSINSLOT 3168 5", "EXEC")[-1] == [2, [b"f"]]
    assert ports[0]("CLUSTER", "ADDSLOTS", 1) == "ERR Command 'cluster|addslots' is not supported on a shard port"
