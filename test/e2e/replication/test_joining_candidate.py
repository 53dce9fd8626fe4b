"""Elections under min-replicas-to-ack while a replica is joining. Redis and Valkey have no such setting."""

import pytest

from support.cluster import Node, create_cluster, meet, replicate
from support.slot_migration import Gate
from support.sync_election import SYNC_LINES, ask, deploy, state, wait_for_membership
from support.wait import wait_until

STOPS = pytest.mark.parametrize("stop", ["kill", "terminate"])


def counts(node):
    """The settled members and all members in the node's record."""
    numbers = state(node)["acceptor"].split(",")[0].split("-")
    return int(numbers[6]), len(numbers) - 7


def stall_a_removal(primary, kept, leaving):
    """Neither replica can reconnect, so neither learns that one of them is no longer settled."""
    wait_until(lambda: ask(primary, "SET", "{b}old", 1) == "OK")
    for node in kept, leaving:
        assert node("CONFIG", "SET", "masterauth", "wrong") == "OK" and node("CLIENT", "KILL", "TYPE", "master") == 1
    wait_until(lambda: primary("REPLGROUP", "REMOVE", f"127.0.0.1:{leaving.port}") == "OK")
    wait_until(lambda: counts(primary) == (2, 3) and state(primary)["connected_slaves"] == "0")


def expect_settled_winner(settled, joining):
    """The joining replica would accept no write until the old primary is back."""
    for node in settled:
        assert ask(node, "CONFIG", "SET", "masterauth", "") == "OK"
    [winner] = wait_until(lambda: [node for node in (*settled, joining) if state(node)["role"] == "master"], seconds=90)
    assert winner is not joining
    wait_until(lambda: ask(winner, "SET", "b", 1) == "OK")
    assert ask(winner, "GET", "{b}old") == b"1"


@pytest.mark.slow
@pytest.mark.axes("stop")
@STOPS
def test_a_sentinel_prefers_a_settled_replica(site, stop):
    old, *settled, sentinel = deploy(site, [], [], [])
    stall_a_removal(old, *settled)
    joining = site.add_data(*SYNC_LINES, program=None)
    wait_until(lambda: counts(joining) == (2, 4) and int(state(joining)["slave_repl_offset"]) > int(state(settled[0])["slave_repl_offset"]))
    wait_until(lambda: (str(joining.port), "ok") in [(r["port"], r["master-link-status"]) for r in sentinel.members("REPLICAS")])
    getattr(old, stop)()
    site.detect_quickly()
    expect_settled_winner(settled, joining)


@pytest.mark.slow
@pytest.mark.axes("stop")
@STOPS
def test_a_cluster_prefers_a_settled_replica(new_server, stop):
    old, *voters = create_cluster(new_server, 3)
    *settled, joining = replicas = [Node(new_server, args={"min-replicas-to-ack": 1}) for _ in range(3)]
    meet([old, *voters, *replicas])
    assert old("CONFIG", "SET", "min-replicas-to-ack", 1) == "OK"
    for node in settled:
        replicate(node, old)
    wait_for_membership(old, *settled)
    stall_a_removal(old, *settled)
    replicate(joining, old)
    wait_until(lambda: counts(joining) == (2, 4) and int(state(joining)["slave_repl_offset"]) > int(state(settled[0])["slave_repl_offset"]))
    wait_until(lambda: all(node.nodes()[replica.id].primary == old.id for node in (*voters, *replicas) for replica in replicas))
    getattr(old.server, stop)()
    for node in *voters, *replicas:
        assert node("CONFIG", "SET", "cluster-node-timeout", 2000) == "OK"
    expect_settled_winner(settled, joining)


def test_no_failover_is_forecast_until_the_second_replica_is_settled(new_server):
    """A successor could not admit the joining replica without the old primary, and so would accept no write."""
    primary, *voters = create_cluster(new_server, 3)
    settled, joining = replicas = [Node(new_server, args={"min-replicas-to-ack": 1}) for _ in range(2)]
    meet([primary, *voters, *replicas])
    assert primary("CONFIG", "SET", "min-replicas-to-ack", 1) == "OK"
    replicate(settled, primary)
    wait_for_membership(primary, settled)
    gate = Gate(primary, "no marker yet")
    gate.announce_to(settled)
    gate.announce_to(joining)
    wait_until(lambda: settled.follows(gate))
    assert settled.client.pipeline("CONFIG SET masterauth wrong", "CLIENT KILL TYPE master") == ["OK", 1]
    assert joining("CLUSTER", "REPLICATE", primary.id) == "OK"
    wait_until(lambda: counts(joining) == (2, 3))
    gate.marker = b"\r\nACK"  # the primary does not learn that the settled replica knows of the new one
    assert settled("CONFIG", "SET", "masterauth", "") == "OK"
    for node in primary, *replicas:
        wait_until(lambda: state(node).get("failover_refusal", "").endswith(f":{joining.port} is still joining or leaving"))
    gate.opened.set()
    wait_until(lambda: all(state(node)["failover_possible"] == "1" for node in (primary, *replicas)))
