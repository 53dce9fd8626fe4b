"""Cluster nodes with min-replicas-to-ack in network namespaces, between which packets are lost."""

import socket
import struct
from pathlib import Path

import pytest

from support import network
from support.resp import Client
from support.server import program_under_test
from support.sync_failover import DATA, ClusterGroup, Setup
from support.wait import WAIT_SECONDS_MAX, wait_until

SLOT, NEVER_MS = 3300, 600000


def is_sending(node):
    """Whether the node's kernel has undelivered data for another node's client port."""
    with node.host.entered():
        sockets = [line.split() for line in Path("/proc/thread-self/net/tcp").read_text().splitlines()[1:]]
    return [remote for _, _, remote, _, queues, *_ in sockets if remote.endswith(f":{DATA:04X}") and int(queues[:8], 16)] != []


@pytest.fixture
def group():
    if not network.is_available():
        pytest.skip("needs network namespaces")
    with network.Network() as hosts, hosts.router.entered(), ClusterGroup(Setup(program_under_test(), "", timeout_ms=15000), hosts) as deployed:
        yield deployed


@pytest.mark.slow
@pytest.mark.parametrize("ending", ["timeout", "crash", "minority"])
def test_the_values_of_a_failed_migrate_never_arrive(group, ending):
    """Redis 8.8 only closes its socket, so the kernel delivers the RESTORE when the network returns. That can overwrite later writes."""
    source, target = group.wait_for("a primary", group.agreed_primary), group.electors[0]
    target("CONFIG", "SET", "min-replicas-to-ack", 0)
    group.wait_for("a write", lambda: source("MSET", "{b}first", 1, "{b}late", 1))
    target("CLUSTER", "SETSLOT", SLOT, "IMPORTING", source("CLUSTER", "MYID"))
    source("CLUSTER", "SETSLOT", SLOT, "MIGRATING", target("CLUSTER", "MYID"))
    assert source("MIGRATE", target, DATA, "{b}first", 0, NEVER_MS) == "OK"  # leaves an open connection
    group.network.partition([source], group.electors)
    with Client(DATA, host=source.ip) as client:
        if ending == "timeout":
            wait_until(lambda: client("MIGRATE", target, DATA, "{b}late", 0, 100).code == "IOERR")
        else:
            client.send("MIGRATE", target, DATA, "{b}late", 0, NEVER_MS)
            wait_until(lambda: is_sending(source))
        if ending == "crash":
            source.kill()
        if ending == "minority":
            source("CONFIG", "SET", "cluster-node-timeout", 200)
            assert client.read().code in ("IOERR", "CLUSTERDOWN")
    wait_until(lambda: not is_sending(source))
    group.network.heal()
    assert target("CLUSTER", "GETKEYSINSLOT", SLOT, 10) == [b"{b}first"]


@pytest.mark.slow
def test_a_member_that_only_its_dead_primary_knew_takes_part_in_the_election(group):
    """In Redis 8.8, the others would never hear of that node, but would not need it either."""
    primary, new = group.wait_for("a primary", group.agreed_primary), group.add_node()
    others = [*group.nodes[1:], *group.electors]
    group.deploy_data(new)
    group.wait_for("a replica", lambda: group.point(new, primary))
    group.wait_for("a whole group", lambda: group.agreed_primary([*group.nodes, new]))
    name = new("CLUSTER", "MYID")
    for node in primary, *others:
        node.kill()
    for node in others:
        lines = (node.directory / "nodes.conf").read_bytes().splitlines(keepends=True)
        node.change_files(write=[("nodes.conf", b"".join(line for line in lines if not line.startswith(name)))])
        node.add_config("cluster-node-timeout 1000")
        node.start()
    new("CONFIG", "SET", "cluster-node-timeout", 1000)
    group.wait_for("the members to meet", lambda: all(name in node("CLUSTER", "NODES") for node in others), WAIT_SECONDS_MAX)


@pytest.mark.slow
def test_a_handshake_ends_soon_after_its_primary_has_lost_power(group):
    """Redis 8.8 waits for repl-timeout."""
    replica, host = group.add_node(), group.network.add_host()
    with host.entered(), socket.create_server((host.ip, DATA)) as listener:
        listener.settimeout(WAIT_SECONDS_MAX)
        replica.deploy("shards 1", "repl-timeout 600", f"replicaof {host.ip} {DATA}")
        with listener.accept()[0] as link:
            assert b"PING" in link.recv(100)
            wait_until(lambda: not is_sending(replica))
            group.network.isolate(host)
            link.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        group.network.heal()
        listener.accept()[0].close()
