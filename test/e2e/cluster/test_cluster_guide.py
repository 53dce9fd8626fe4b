"""The procedures of docs/guides/CLUSTER.md."""

import os
import signal
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest

from support import network
from support.cluster import Node, create_cluster, meet, replicate, wait_for_agreement
from support.guides import code_blocks
from support.replication import PEERS, info
from support.resp import Client, Error
from support.server import REDIS, ROOT, program_under_test
from support.wait import wait_until

pytestmark = pytest.mark.slow


def run_beside_local_cluster(directory, commands):
    with subprocess.Popen([ROOT / "cmake/run_cluster.sh", "data/cluster"], cwd=directory, stdout=subprocess.PIPE, process_group=0,
                          env=os.environ | {"BASALT_SERVER": program_under_test()}) as cluster:
        try:
            assert b"Ctrl-C" in cluster.stdout.readline()
            return subprocess.check_output(["sh", "-ec", commands], cwd=directory, timeout=100, process_group=cluster.pid)
        finally:
            os.killpg(cluster.pid, signal.SIGTERM)


def test_the_commands_that_create_grow_and_shrink_a_cluster(tmp_path):
    if not network.is_available():
        pytest.skip("the guide's fixed ports need a network namespace")
    commands = "".join(code_blocks("CLUSTER.md")).replace("build/release/basalt-server", program_under_test())
    with network.Network() as hosts, hosts.router.entered():
        assert run_beside_local_cluster(tmp_path, commands).count(b"world\n") == 2
        assert run_beside_local_cluster(tmp_path, "redis-cli -c -p 7002 GET hello") == b"world\n"


def test_waiting_for_agreement_outlasts_news_that_arrives_between_two_queries():
    """A primary ignores CLUSTER FAILOVER until it knows its new replica, and Redis 7.0 does not broadcast that role."""
    class Learner:
        def __init__(self, stale_replies):
            self.stale_replies = stale_replies

        def __call__(self, *args):
            return 0

        def info(self, field):
            return "ok"

        def nodes(self):
            self.stale_replies -= 1
            return {"new": SimpleNamespace(primary="old" if self.stale_replies < 0 else "-", slots=[])}

    for stale_replies in range(5):
        wait_for_agreement([Learner(stale_replies), old := Learner(6), Learner(0)])
        assert old.nodes()["new"].primary == "old"


def count_up(port, key, counts, done):
    """Follows redirections. Each acknowledged INCR must return the successor of the last one."""
    while not done.is_set():
        with Client(port) as client:
            while not done.wait(0.001) and not isinstance(reply := client("INCR", key), Error):
                counts[key] += 1
                assert reply == counts[key]
        if not done.is_set() and reply.code != "CLUSTERDOWN":
            assert reply.code == "MOVED", reply
            port = int(reply.rpartition(":")[2])


def replace(nodes, index, new, wait_for_writes):
    old = nodes[index]
    meet([*nodes, new])
    replicate(new, old)
    if new.server.program == REDIS:  # Redis 7.0 announces its new role only in heartbeats, which go to random nodes
        meet([*nodes, new])
    wait_for_agreement([*nodes, new])
    assert new("CLUSTER", "FAILOVER") == "OK"
    wait_until(lambda: old.follows(new))
    nodes[index] = new
    wait_for_agreement([*nodes, old])
    wait_for_writes()
    assert info(old, "unexpected_error_replies") == info(new, "unexpected_error_replies") == "0"
    old.server.kill()
    for node in nodes:
        node("CLUSTER", "FORGET", old.id)


@pytest.mark.parametrize("peer", PEERS)
def test_a_stock_cluster_is_replaced_node_by_node_and_back_under_load(new_server, peer, long):
    if long < 2 and peer != PEERS[:2][-1]:
        pytest.skip("runs in the long tier")
    nodes, keys = create_cluster(new_server, [peer] * 3), [b"%d" % i for i in range(3000)]
    for node in nodes:
        node.client.pipeline(*[("SET", key, key) for key in keys])
    counts, done = dict.fromkeys("bca", 0), threading.Event()  # one key on each node

    def wait_for_writes():
        before = dict(counts)
        wait_until(lambda: [w.result() for w in writers if w.done()] or all(counts[key] > before[key] + 2 for key in counts))

    with ThreadPoolExecutor() as threads:
        writers = [threads.submit(count_up, node.port, key, counts, done) for node, key in zip(nodes, counts)]
        try:
            for program in None, peer:
                for index, new in enumerate([Node(new_server, program=program) for _ in nodes]):
                    replace(nodes, index, new, wait_for_writes)
        finally:
            done.set()
    assert [writer.result() for writer in writers]
    assert [int(node("GET", key)) for node, key in zip(nodes, counts)] == list(counts.values())
    replies = [node.client.pipeline(*[("GET", key) for key in keys]) for node in nodes]
    assert [value for row in zip(*replies) for value in row if isinstance(value, bytes)] == keys
