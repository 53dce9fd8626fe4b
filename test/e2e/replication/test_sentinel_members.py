"""Nodes that a sentinel knows only from a membership of min-replicas-to-ack. Redis and Valkey have no such setting."""

from support.sentinel import FAST, Deployment
from support.sync_election import ask, deploy, increment, state
from support.wait import wait_until


def promote_without_a_member(site, take_away):
    """The sentinel knows the third node only from the membership. Returns the new primary, that node and the sentinel."""
    old, new, away, sentinel = deploy(site, [], [], [])
    assert increment(old) == 1 and sentinel.terminate() == 0
    site.sentinels.clear()
    old.kill()
    take_away(away)
    sentinel = site.add_sentinel(f"sentinel known-replica m 127.0.0.1 {new.port}", quorum=1)
    site.detect_quickly()
    wait_until(lambda: len(sentinel.members("REPLICAS")) == 2)
    wait_until(lambda: sentinel("SENTINEL", "FAILOVER", "m", "FORCE") == "OK")
    site.wait_for_primary(new)
    return new, away, sentinel


def test_a_restarted_sentinel_repoints_a_member_that_was_down_during_the_failover(site):
    new, away, sentinel = promote_without_a_member(site, lambda node: node.terminate())
    assert sentinel.terminate() == 0
    assert sentinel.start()("SENTINEL", "DEBUG", *FAST) == "OK"
    away.start()
    wait_until(lambda: ask(new, "SET", "b", 1) == "OK")


def test_a_member_that_has_become_standalone_is_not_offered_as_a_replica(site):
    def leave(node):
        assert node("REPLGROUP", "LEAVE") == node("REPLICAOF", "NO", "ONE") == "OK"

    _, away, sentinel = promote_without_a_member(site, leave)
    wait_until(lambda: str(away.port) not in [r["port"] for r in sentinel.members("REPLICAS")])
    assert state(away)["role"] == "master"


def test_a_member_of_another_group_does_not_stop_a_primary_without_replicas(site):
    """Redis 8.8 keeps serving, whoever asks to be its replica. The restart ends the time in which an empty primary makes way."""
    primary, _, moved, sentinel = deploy(site, [], [], [])
    assert increment(primary) == 1 and sentinel.terminate() == 0
    other = Deployment()
    try:
        target = other.add_data("save 3600 1", program=None)
        assert target("SET", "a", "other") == "OK" and target.terminate() == 0
        target.start()
        other.add_sentinel(quorum=1)
        wait_until(lambda: "failover_possible" in state(target))
        assert moved("REPLICAOF", "127.0.0.1", target.port) == "OK"
        wait_until(lambda: "REPLGROUP LEAVE" in state(moved).get("master_link_error", ""))
        assert target("SET", "a", "later") == moved("REPLGROUP", "LEAVE") == "OK"
        wait_until(lambda: ask(moved, "GET", "a") == b"later")
        assert "may lack acknowledged writes" not in target.log_since_start()
    finally:
        other.stop()
