"""Builds Redis Clusters on loopback from Basalt, Redis and Valkey nodes.

    a, b, c, replica_of_a = create_cluster(new_server, primaries=3, replicas=1)
    assert a("CLUSTER", "MYID").decode() == a.id
"""

from types import SimpleNamespace

from support.resp import Error, info_dict
from support.server import NEWER_PEERS, REDIS, can_listen_on, free_port
from support.wait import wait_until

SLOT_COUNT = 16384
# The node timeout stays long, so a loaded machine causes no failover; tests of failure detection lower it.
NODE_ARGS = {"cluster-enabled": "yes", "enable-debug-command": "yes", "repl-diskless-sync-delay": 0, "cluster-ping-interval": 100}


class Node:
    """A running cluster node. Calling it sends a command. `options` are those of support.server.Server."""

    def __init__(self, new_server, args=None, shards=2, **options):
        self.bus_port = free_port()
        self.server = new_server(start=False, shards=shards, args=NODE_ARGS | {"cluster-port": self.bus_port} | (args or {}), **options)
        if self.server.program == REDIS:
            del self.server.args["cluster-ping-interval"]  # new in Redis 7.2
        self.start()

    def start(self):
        """Also restarts a stopped node, on a new client port."""
        wait_until(lambda: can_listen_on(self.bus_port))
        self.client = self.server.start().client()
        self.port = self.server.tls_port or self.server.port
        self.address = f"127.0.0.1:{self.port}"
        self.id = self("CLUSTER", "MYID").decode()

    def __call__(self, *args):
        return self.client(*args)

    def info(self, field):
        return info_dict(self("CLUSTER", "INFO"))[field]

    def nodes(self):
        """CLUSTER NODES, by ID."""
        lines = [line.split() for line in self("CLUSTER", "NODES").decode().splitlines()]
        return {f[0]: SimpleNamespace(address=f[1], flags=set(f[2].split(",")), primary=f[3], epoch=int(f[6]), slots=f[8:]) for f in lines}

    def is_primary(self):
        return self("ROLE")[0] == b"master"

    def follows(self, primary):
        return self("ROLE")[2:4] == [primary.port, b"connected"]


def meet(nodes):
    """Joins the nodes, and waits until they all know each other."""
    for i, node in enumerate(nodes):
        for other in nodes[:i]:
            assert node("CLUSTER", "MEET", "127.0.0.1", other.port, other.bus_port) == "OK"
    wait_until(lambda: all(set(node.nodes()) == {other.id for other in nodes} for node in nodes))
    # A vote needs the voter's own bus link, and a handover counts only the voters whose links it has seen.
    wait_until(lambda: all(len(node("CLUSTER", "LINKS")) == 2 * (len(nodes) - 1) for node in nodes if node.server.program not in (REDIS, *NEWER_PEERS)))
    wait_until(lambda: all(b"disconnected" not in node("CLUSTER", "NODES") for node in nodes))


def wait_for_agreement(nodes):
    """Waits until the cluster is up and the nodes agree on roles, epochs, slots and, if they have one, the internal secret."""
    def layout(node):
        return {key: (n.primary, n.slots and n.epoch, [s for s in n.slots if s[0] != "["]) for key, n in node.nodes().items()}

    def all_have(expected):  # read once per round, or some nodes could match it before a change and the rest after
        return all(node.info("cluster_state") == "ok" and layout(node) == expected for node in nodes)

    try:
        wait_until(lambda: all_have(layout(nodes[0])))
    except AssertionError:
        for node in nodes:
            print(node.info("cluster_state"), node("CLUSTER", "NODES").decode(), sep="\n")
        raise
    # As in Redis 8.8, the secret may need one more heartbeat. Until then an atomic slot migration fails with WRONGPASS.
    wait_until(lambda: len({int(reply) for node in nodes if not isinstance(reply := node("DEBUG", "INTERNAL_SECRET"), Error)}) <= 1)


def replicate(replica, primary):
    assert replica("CLUSTER", "REPLICATE", primary.id) == "OK"
    wait_until(lambda: replica.follows(primary))


def create_cluster(new_server, primaries=3, replicas=0, **options):
    """Returns the primaries, which split the slots evenly and in order, then the replicas, which are dealt out to them in order.
    Each argument is a number of Basalt nodes or a list of programs, in which None is Basalt."""
    primaries, replicas = ([Node(new_server, program=program, **options) for program in ([None] * group if isinstance(group, int) else group)]
                           for group in (primaries, replicas))
    nodes, count = primaries + replicas, len(primaries)
    for i, node in enumerate(nodes):
        assert node("CLUSTER", "SET-CONFIG-EPOCH", i + 1) == "OK"
    for i, node in enumerate(primaries):
        assert node("CLUSTER", "ADDSLOTSRANGE", i * SLOT_COUNT // count, (i + 1) * SLOT_COUNT // count - 1) == "OK"
    meet(nodes)
    for i, node in enumerate(replicas):
        replicate(node, primaries[i % count])
    wait_for_agreement(nodes)
    return nodes
