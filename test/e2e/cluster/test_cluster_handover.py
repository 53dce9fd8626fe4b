"""A primary that is stopped hands its slots to a replica first. Redis 8.8 only waits for its replicas.

Every timer is far longer than a test may wait, so no failover or exit is caused by a timeout.
"""

import contextlib
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest

from support.cluster import create_cluster
from support.resp import Closed, Error, info_dict
from support.server import REDIS
from support.wait import suspend, wait_until

PATIENT = {"cluster-node-timeout": 600000, "shutdown-timeout": 600}


def create(new_server, primaries, replicas, acks=0, shards=1, **args):
    if not acks:
        args["shutdown-on-sigterm"] = "nosave"  # or a flash tier would keep the data, and the primary its role
    nodes = create_cluster(new_server, primaries, replicas, shards=shards, args=PATIENT | args | (
        {"min-replicas-to-ack": 1, "min-replicas-ack-timeout": 600000} if acks else {}))
    for node in nodes:
        assert node.server.program == REDIS or node("CONFIG", "SET", "cluster-manual-failover-timeout", 600000) == "OK"
        wait_until(lambda: not acks or info_dict(node("INFO")).get("member_replicas") == "2")
    wait_until(lambda: nodes[0]("SET", "b", 0) == "OK")
    return nodes


def count_up(client):
    """Returns the last value that was acknowledged."""
    last = 0
    with contextlib.suppress(Closed, OSError):
        while not isinstance(reply := client("INCR", "b"), Error):
            last = reply
    return last


@pytest.mark.axes("acks")
@pytest.mark.parametrize("acks, shards", [(0, 16), (1, 2)])
def test_sigterm_hands_over_to_the_replica_that_answers(new_server, acks, shards):
    old, frozen, new = create(new_server, 1, 2, acks, shards)
    wait_until(lambda: old.info("cluster_failover_refusal").startswith("1 of the other primaries"))
    suspend(frozen.server.process)
    with ThreadPoolExecutor() as threads:
        writer = threads.submit(count_up, old.server.client())
        wait_until(lambda: int(old("GET", "b")) > 1)
        old.server.process.terminate()
        assert old.server.wait_for_exit() == 0
    frozen.server.process.send_signal(signal.SIGCONT)
    assert "The handover is complete" in old.server.log_since_start()
    old.start()
    wait_until(lambda: old.follows(new))
    assert int(new("GET", "b")) >= writer.result() > 0 and "has failed" not in new.server.log_since_start()


@pytest.mark.axes("obstacle")
@pytest.mark.parametrize("obstacle", ["no-failover", "stock", "majority"])
def test_a_primary_that_cannot_hand_over_does_not_wait(new_server, obstacle):
    old, voter, replica = create(new_server, 2, [REDIS if obstacle == "stock" else None])
    if obstacle == "majority":
        voter.server.kill()
    elif obstacle == "no-failover":
        assert replica("CONFIG", "SET", "cluster-replica-no-failover", "yes") == "OK"
    assert old.server.terminate() == 0 and not replica.is_primary()
    assert f"without a handover: {'too few primaries' if obstacle == 'majority' else 'no Basalt replica'}" in old.server.log_since_start()


@pytest.mark.axes("setting", "options")
@pytest.mark.parametrize("setting, options", [(("save", "3600 1"), ()), (("shutdown-on-sigterm", "save"), ("SAVE",)), (("save", ""), ("SAVE",))],
                         ids=["save-points", "save-on-sigterm", "shutdown-save"])
def test_a_replica_without_persistence_does_not_empty_a_cluster_that_is_restarted(new_server, setting, options):
    nodes = primary, replica = create(new_server, 1, 1, save="")
    wait_until(lambda: primary.info("cluster_failover_refusal").startswith("1 of the other primaries"))
    assert primary("CONFIG", "SET", "shutdown-on-sigterm", "default") == primary("CONFIG", "SET", *setting) == "OK"
    primary.client.send("SHUTDOWN", *options)
    assert primary.server.wait_for_exit() == replica.server.terminate() == 0
    for node in nodes:
        node.start()
    wait_until(lambda: replica.follows(primary) or primary.follows(replica))
    assert primary("DBSIZE") == 1


def test_a_replica_that_has_just_been_allowed_to_take_over_does_so(new_server):
    old, new = create(new_server, 1, 1, **{"cluster-replica-no-failover": "yes"})
    assert new("CONFIG", "SET", "cluster-replica-no-failover", "no") == "OK"
    assert old.server.terminate() == 0 and "The handover is complete" in old.server.log_since_start()


@pytest.mark.axes("files")
@pytest.mark.parametrize("files", [{"appendonly": "yes"}, {"save": "3600 1"}], ids=["aof", "snapshot"])
def test_a_shard_restarts_after_a_handover_that_was_cut_short(new_server, files):
    """The primary is paused and fenced when its successor stops too."""
    nodes = old, *replicas = create(new_server, 1, 2, acks=1, **files)
    assert old("INCR", "b") == 1 and old("DEBUG", "DROP-CLUSTER-PACKET-FILTER", 5) == "OK"  # requests for a vote
    wait_until(lambda: all(info_dict(node("INFO"))["aof_rewrite_in_progress"] == "0" for node in nodes))
    old.server.process.terminate()
    wait_until(lambda: any("Requesting votes" in node.server.log_since_start() for node in replicas))
    assert [node.server.terminate() for node in replicas] == [0, 0] and old.server.wait_for_exit() == 0
    for node in nodes:
        node.start()
    wait_until(lambda: old("INCR", "b") == 2)
