"""Unmodified cluster clients and benchmark tools, on shard ports and on a cluster."""

import contextlib
import itertools
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Event

import pytest
from redis.cluster import RedisCluster

from support.cluster import create_cluster, wait_for_agreement
from support.resp import info_dict
from support.shard_ports import start_with_shard_ports
from support.wait import wait_until

NODE = Path(__file__).parents[1] / "node"
SLOT_B = 3300
COUNTERS = ["{b}" + name for name in ("redisPy", "ioredis", "nodeRedis", "glide")]

pytestmark = pytest.mark.slow
needs_node = pytest.mark.skipif(not shutil.which("node") or not (NODE / "node_modules/@valkey").exists(),
                                reason="node or its packages are missing: npm ci in test/e2e/node")


def use_redis_py(client):
    keys = sorted(b"key:%d" % i for i in range(30))
    client.mset_nonatomic({key: key for key in keys})
    pipeline = client.pipeline()
    for key in keys:
        pipeline.get(key)
    assert pipeline.execute() == sorted(client.scan_iter()) == keys
    assert client.dbsize(target_nodes=RedisCluster.PRIMARIES) == len(keys)
    sha = client.script_load("return redis.call('get', KEYS[1])")
    assert [client.evalsha(sha, 1, key) for key in keys] == keys
    client.function_load("#!lua name=lib\nredis.register_function('one', function() return 1 end)")
    client.function_delete("lib")
    client.flushall()


def count_with_redis_py(client, is_over):
    for expected in itertools.count(1):
        is_last = is_over.wait(0.005)
        assert [client.incr(f"{{{tag}}}redisPy") for tag in "abc"] == [expected] * 3
        if is_last:
            return


@contextlib.contextmanager
def libraries(port):
    """Exercises the four libraries. During the block they increment counters, and must see no error and no gap."""
    client, is_over = RedisCluster("127.0.0.1", port), Event()
    client.RedisClusterRequestTTL = 1000  # two nodes redirect to each other until both know of a failover
    use_redis_py(client)
    with subprocess.Popen(["timeout", "120", "node", "cluster_clients.js", str(port)], cwd=NODE, text=True, stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE) as node, ThreadPoolExecutor() as pool:
        assert "ready\n" in node.stdout
        counting = pool.submit(count_with_redis_py, client, is_over)
        try:
            yield
        finally:
            is_over.set()
            output = node.communicate()[0]
            counting.result()
            assert node.returncode == 0 and ": ok\n" in output, output


def wait_for_increments(node):
    """Waits until every library has incremented its counter in slot SLOT_B on this node."""
    def counters():
        return [int(node.client.pipeline(["ASKING"], ["GET", key])[1] or 0) for key in COUNTERS]

    before = counters()
    wait_until(lambda: all(now > then for now, then in zip(counters(), before)))


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
@needs_node
def test_libraries_on_shard_ports(new_server):
    server, ports = start_with_shard_ports(new_server)
    with libraries(server.port + 2):
        wait_until(lambda: [port("DBSIZE") for port in ports] == [len(COUNTERS)] * 3)


@needs_node
def test_libraries_through_a_reshard_and_a_failover(new_server):
    nodes = source, target, _, replica = create_cluster(new_server, primaries=3, replicas=1)
    with libraries(source.port):
        wait_for_increments(source)
        assert replica("CLUSTER", "FAILOVER") == "OK"
        wait_until(lambda: source.follows(replica))
        wait_for_agreement(nodes)
        wait_for_increments(replica)
        assert target("CLUSTER", "SETSLOT", SLOT_B, "IMPORTING", replica.id) == "OK"
        assert replica("CLUSTER", "SETSLOT", SLOT_B, "MIGRATING", target.id) == "OK"
        assert replica("MIGRATE", "127.0.0.1", target.port, "", 0, 30000, "KEYS", *COUNTERS) == "OK"
        wait_for_increments(target)
        assert [node("CLUSTER", "SETSLOT", SLOT_B, "NODE", target.id) for node in (target, replica)] == ["OK"] * 2
        wait_for_increments(target)
        wait_for_agreement(nodes)
        replica("CLUSTER", "MIGRATION", "IMPORT", SLOT_B, SLOT_B)
        wait_until(lambda: b"completed" in replica("CLUSTER", "MIGRATION", "STATUS", "ALL")[0])
        wait_for_increments(replica)


@pytest.mark.parametrize("topology", ["shard ports", "cluster"])
@pytest.mark.parametrize("tool", ["redis-benchmark --cluster -t set,get,mset -n 600 -c 6 -q -h",
                                  "memtier_benchmark --cluster-mode -t 1 -c 2 -n 300 --ratio 1:1 -s"], ids=lambda line: line.split()[0])
def test_benchmark_tools_reach_every_node_directly(new_server, topology, tool):
    if not shutil.which(tool.split()[0]):
        pytest.skip(f"{tool.split()[0]} is not installed")
    nodes = create_cluster(new_server) if topology == "cluster" else start_with_shard_ports(new_server)[1]
    port = info_dict(nodes[0]("INFO", "server"))["tcp_port"]
    subprocess.run([*tool.split(), "127.0.0.1", "-p", port], check=True, capture_output=True, timeout=60)
    for node in nodes:
        assert node("DBSIZE") > 0 and b"MOVED" not in node("INFO", "errorstats")
