"""A MIGRATE that a partition has interrupted must not take effect later (I5 of migration.h).

Redis 8.8 only closes its socket, so the kernel delivers the RESTORE when the network returns. That can overwrite later writes.
"""

from pathlib import Path

import pytest

from support import network
from support.resp import Client
from support.server import program_under_test
from support.sync_failover import DATA, ClusterGroup, Setup
from support.wait import wait_until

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
