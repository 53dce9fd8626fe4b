"""`redis-cli --cluster` (7.0.15, 8.8.0) and `valkey-cli --cluster` (9.1.0) manage Basalt nodes."""

import subprocess

import pytest

from support.cluster import Node, create_cluster, wait_for_agreement
from support.replication import PEERS
from support.wait import wait_until

TOOLS = [peer.removesuffix("-server") + "-cli" for peer in PEERS]
SLOT, KEYS = 3300, [f"{{b}}{i}" for i in range(25)]


def run(tool, *words):
    done = subprocess.run([tool, "--cluster", *map(str, words), "--cluster-yes"], input="yes\n", capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stdout[-2000:] + done.stderr


def values(nodes, keys):
    """Each key's value from every node that serves it."""
    replies = [node.client.pipeline(*[("GET", key) for key in keys]) for node in nodes]
    return [value for row in zip(*replies) for value in row if isinstance(value, bytes)]


@pytest.mark.parametrize("tool", TOOLS)
def test_create_grow_and_shrink(new_server, tool, long):
    if long < 2 and tool != TOOLS[0]:
        pytest.skip("runs in the long tier")
    nodes = a, b, c, added = [Node(new_server) for _ in range(4)]
    run(tool, "create", a.address, b.address, c.address)
    wait_for_agreement(nodes[:3])
    keys = [b"%d" % i for i in range(5000)]
    for node in a, b, c:
        node.client.pipeline(*[("SET", key, key) for key in keys])
    run(tool, "add-node", added.address, a.address)
    wait_for_agreement(nodes)
    run(tool, "reshard", a.address, "--cluster-from", "all", "--cluster-to", added.id, "--cluster-slots", 12)
    wait_for_agreement(nodes)
    assert added("DBSIZE") > 0 and values(nodes, keys) == keys
    run(tool, "rebalance", a.address, "--cluster-weight", f"{added.id}=0")
    wait_for_agreement(nodes)
    run(tool, "del-node", a.address, added.id)
    run(tool, "check", a.address)
    assert len(a.nodes()) == 3 and added("DBSIZE") == 0 and values([a, b, c], keys) == keys


@pytest.mark.parametrize("victim", [0, 1], ids=["source", "dest"])
@pytest.mark.parametrize("steps_done", range(1, 7))
def test_fix_repairs_a_move_that_a_crash_interrupted(new_server, steps_done, victim, long):
    if long < 2 and (steps_done, victim) != (4, 1):
        pytest.skip("runs in the long tier")
    nodes = source, dest = create_cluster(new_server, 2, args={"appendonly": "yes"})
    source.client.pipeline(*[("SET", key, key) for key in KEYS])
    migrate = ("MIGRATE", "127.0.0.1", dest.port, "", 0, 30000)
    steps = [
        (dest, "CLUSTER", "SETSLOT", SLOT, "IMPORTING", source.id),
        (source, "CLUSTER", "SETSLOT", SLOT, "MIGRATING", dest.id),
        (source, *migrate, "KEYS", *KEYS[:10]),
        (source, *migrate, "COPY", "KEYS", *KEYS[:14]),  # what a crash in the middle of MIGRATE leaves
        (source, *migrate, "REPLACE", "KEYS", *KEYS),
        (dest, "CLUSTER", "SETSLOT", SLOT, "NODE", dest.id),
    ]
    for node, *command in steps[:steps_done]:
        assert node(*command) == "OK"
    nodes[victim].server.kill()
    nodes[victim].start()
    wait_for_agreement(nodes)
    wait_until(lambda: all(f"{other.address}@" in node.nodes()[other.id].address and b"disconnected" not in node("CLUSTER", "NODES")
                           for node, other in (nodes, nodes[::-1])))
    run(TOOLS[0], "fix", source.address)
    wait_for_agreement(nodes)
    run(TOOLS[0], "check", source.address)
    assert values(nodes, KEYS) == [key.encode() for key in KEYS]
    assert source("DBSIZE") + dest("DBSIZE") == len(KEYS)
