"""TLS between servers: replication, the cluster bus, migration and Sentinel, mixed with Redis and Valkey."""

from pathlib import Path

import pytest

from support import tls
from support.cluster import create_cluster
from support.replication import DEBUG, PEERS, info, wait_for_replicas
from support.resp import Client, info_dict
from support.sentinel import Deployment
from support.server import NEWER_PEERS, REDIS, free_port
from support.wait import wait_until

LINKS = {"tls-replication": "yes", "tls-cluster": "yes"}
REDIS_8 = [peer for peer in NEWER_PEERS if peer.endswith("redis-server")]


def program_id(path):
    return {None: "basalt", REDIS: "redis-7"}.get(path) or Path(path).name


@pytest.mark.parametrize("peer", [pytest.param(None, marks=pytest.mark.smoke), *PEERS], ids=program_id)
def test_replication_in_both_directions(new_server, peer):
    args = DEBUG | {"tls-replication": "yes", "repl-diskless-sync-delay": 0}
    servers = [new_server(shards=3, tls=True, args=args), new_server(program=peer, backend="epoll", tls=True, args=args)]
    for upstream, downstream in (servers, servers[::-1]):
        primary, replica = upstream.client(), downstream.client()
        assert primary("REPLICAOF", "NO", "ONE") == primary("FLUSHALL") == "OK"
        assert primary.pipeline(*[("SET", i, f"{i}" * 500) for i in range(2000)]) == ["OK"] * 2000
        assert replica("REPLICAOF", "127.0.0.1", upstream.tls_port) == "OK"
        wait_until(lambda: info(replica, "master_link_status") == "up")
        assert primary("SET", "large", "v" * (5 << 20)) == "OK"
        wait_for_replicas(primary)
        assert primary("DEBUG", "DIGEST") == replica("DEBUG", "DIGEST")
        assert f"port={downstream.tls_port}," in info(primary, "slave0")


def test_a_plain_replica_of_a_tls_port_does_not_blame_the_network(new_server):
    primary = new_server(tls=True)
    replica = new_server().client()
    for port, reason in ((primary.tls_port, "tls-replication"), (free_port(), "cannot connect")):
        assert replica("REPLICAOF", "127.0.0.1", port) == "OK"
        wait_until(lambda: reason in info_dict(replica("INFO")).get("master_link_error", ""))


def test_a_replica_checks_the_primary_and_presents_its_client_certificate(new_server):
    primary = new_server(tls=True, args={"tls-auth-clients-user": "CN"})
    assert primary.client().do("ACL SETUSER alice on +@all") == "OK"
    alice = tls.identity("alice")
    server = new_server(tls=True, args={"tls-replication": "yes", "tls-client-cert-file": alice.cert, "tls-client-key-file": alice.key,
                                        "tls-ca-cert-file": tls.authority_file("other-ca"), "replicaof": ["127.0.0.1", primary.tls_port]})
    wait_until(lambda: f"TLS connection with 127.0.0.1:{primary.tls_port} failed: unable to get local issuer" in server.log())
    replica = Client(server.port)
    assert info(replica, "master_link_status") == "down"
    assert replica("CONFIG", "SET", "tls-ca-cert-file", tls.authority_file()) == "OK"
    wait_until(lambda: info(replica, "master_link_status") == "up")
    assert b" user=alice " in primary.client()("CLIENT", "LIST", "TYPE", "replica")


@pytest.mark.slow
@pytest.mark.parametrize("peer", [pytest.param(None, marks=pytest.mark.smoke), *PEERS], ids=program_id)
def test_cluster_redirects_migrates_and_fails_over(new_server, peer):
    ours, theirs, their_replica, our_replica = create_cluster(new_server, [None, peer], [peer, None], tls=True, args=LINKS)
    for node, other, key, slot in ((ours, theirs, "foo", 12182), (theirs, ours, "bar", 5061)):
        with Client(node.server.port) as plain:
            for client, port in ((node, other.port), (plain, other.server.port)):
                assert client("GET", key) == f"MOVED {slot} 127.0.0.1:{port}"
                assert port in [owner[2][1] for owner in client("CLUSTER", "SLOTS")]
                assert b":%d@" % port in client("CLUSTER", "NODES")
    assert ours("SET", "bar", "v" * 100000) == "OK"
    assert theirs("CLUSTER", "SETSLOT", 5061, "IMPORTING", ours.id) == ours("CLUSTER", "SETSLOT", 5061, "MIGRATING", theirs.id) == "OK"
    assert ours("MIGRATE", "127.0.0.1", theirs.port, "bar", 0, 30000) == "OK"
    assert ours("GET", "bar") == f"ASK 5061 127.0.0.1:{theirs.port}"
    assert theirs("CLUSTER", "SETSLOT", 5061, "NODE", theirs.id) == ours("CLUSTER", "SETSLOT", 5061, "NODE", theirs.id) == "OK"
    assert theirs("SET", "{bar}2", 1) == "OK"  # WAIT covers only this connection's writes
    wait_for_replicas(theirs)
    wait_until(lambda: "5061" in our_replica.nodes()[theirs.id].slots)
    assert our_replica("CLUSTER", "FAILOVER", "TAKEOVER") == "OK"
    wait_until(lambda: theirs.follows(our_replica))
    assert our_replica("STRLEN", "bar") == 100000
    assert their_replica("CONFIG", "SET", "cluster-replica-no-failover", "yes") == "OK"
    ours.server.terminate()
    ours.start()
    wait_until(lambda: ours("GET", "bar") == f"MOVED 5061 127.0.0.1:{our_replica.port}" and their_replica.follows(ours))


@pytest.mark.axes("peer")
@pytest.mark.parametrize("peer", [None, *REDIS_8], ids=program_id)
def test_atomic_slot_migration(new_server, peer):
    nodes = create_cluster(new_server, [None, peer], tls=True, args=LINKS)
    assert nodes[0]("SET", "bar", "v" * 100000) == "OK"
    for source, target in (nodes, nodes[::-1]):
        wait_until(lambda: isinstance(target("CLUSTER", "MIGRATION", "IMPORT", 5061, 5061), bytes))
        wait_until(lambda: target("STRLEN", "bar") == 100000 and source("GET", "bar") == f"MOVED 5061 127.0.0.1:{target.port}")


def test_sentinel_fails_over():
    """One sentinel is Basalt and one is Redis. The plain ports are only for this test's own commands."""
    site = Deployment()
    data_ports, sentinel_ports = [free_port(), free_port()], [free_port(), free_port()]

    def lines(port):
        return [f"{name} {value}" for name, value in (tls.server_args() | {"tls-port": port, "tls-replication": "yes"}).items()]

    try:
        site.add_data(*lines(data_ports[0]), program=None)
        replica = site.add_data(*lines(data_ports[1]), f"replicaof 127.0.0.1 {data_ports[0]}")
        ours, theirs = (site.add_sentinel(*lines(port), port=data_ports[0], program=program) for port, program in zip(sentinel_ports, (None, REDIS)))
        site.wait_for_discovery()
        assert theirs.members("SENTINELS")[0]["port"] == str(sentinel_ports[0])
        wait_until(lambda: ours("SENTINEL", "FAILOVER", "m") == "OK")
        wait_until(lambda: ours.master()["port"] == theirs.master()["port"] == str(data_ports[1]))
        assert info_dict(replica("INFO"))["role"] == "master"
    finally:
        site.stop()
