"""Under min-replicas-to-ack, a change of the primary leaves no node in its old place."""

import pytest

from support.sentinel import Node
from support.sync_election import SYNC_LINES, ask, deploy, increment, state, wait_for_membership
from support.wait import wait_until


def exchange_roles(site, files):
    old, new, other = nodes = [site.add_data(*SYNC_LINES, "shards 2", files, program=None) for _ in range(3)]
    sentinel = site.add_sentinel("sentinel down-after-milliseconds m 600000", quorum=1)
    site.wait_for_discovery()
    wait_for_membership(*nodes)
    assert increment(old) == 1 and old("FAILOVER", "TO", "127.0.0.1", new.port) == "OK"
    assert increment(new) == 2
    wait_until(lambda: ask(other, "GET", "a") == b"2" and all(node.info()["aof_rewrite_in_progress"] == "0" for node in nodes))
    return old, new, other, sentinel


@pytest.mark.axes("files")
@pytest.mark.parametrize("files", ["appendonly yes", "save 3600 1"])
def test_a_demoted_primary_restarts_as_a_replica_without_config_rewrite(site, files):
    """Redis would serve as a second primary. Here it could neither serve nor take part in the next failover."""
    old, new, other, _ = exchange_roles(site, files)
    assert old.terminate() == 0
    new.kill()
    old.start()
    site.detect_quickly()
    primary = wait_until(lambda: next((node for node in (old, other) if ask(node, "SET", "b", 1) == "OK"), None))
    assert ask(primary, "GET", "a") == b"2"


def test_a_replica_whose_replicaof_line_is_removed_does_not_follow_again(site):
    _, replica, sentinel = deploy(site, [], ["save 3600 1"])
    assert sentinel.terminate() == 0 and replica.terminate() == 0
    replica.file.write_text(replica.file.read_text().replace("replicaof", "#"))
    assert state(replica.start())["role"] == "master"


def test_a_sentinel_finds_a_new_replica_of_the_replaced_primary(site):
    """Redis 8.8 leaves it chained. Here it would never become a member."""
    old, new, other, _ = deploy(site, [], [], ["replica-priority 0"])
    assert old.terminate() == 0
    site.wait_for_primary(new)
    late = Node([*SYNC_LINES, "shards 2", 'save ""', f"replicaof 127.0.0.1 {old.port}"])
    site.data.append(late.start())
    old.start()
    wait_for_membership(new, old, other, late)
