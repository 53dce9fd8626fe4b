"""The guides' remedies for a primary that has lost power under min-replicas-to-ack while a replica is away.

Redis 8.8.0, with min-replicas-to-write in place of that setting, keeps every write that follows the remedy.
"""

import signal

import pytest

from support.cluster import create_cluster
from support.sync_election import (STATE_FILE, ask, deploy, force_failover, increment, lose_page_cache, wait_for_membership)
from support.wait import suspend, wait_until


def by_command(node, value):
    assert node("CONFIG", "SET", "min-replicas-to-ack", value) == "OK"


def by_restart(node, value):
    assert node.terminate() == 0
    node.file.write_text(node.file.read_text() + f"min-replicas-to-ack {value}\n")
    node.start()


def crash_without_a_replica(site, loses_state=False, quorum=1):
    """Returns the primary, which is superseded, the running replica and the stopped one."""
    primary, present, away, sentinel = deploy(site, ["appendonly yes", "shutdown-on-sigterm now"], ["save 3600 1"], ["save 3600 1"])
    assert sentinel("SENTINEL", "SET", "m", "down-after-milliseconds", 600000, "quorum", quorum) == "OK"
    assert increment(primary) == 1 and away.terminate() == 0
    wait_until(lambda: present("GET", "a") == b"1")
    primary.kill()
    lose_page_cache(primary)  # or it would vouch, and the group would need no remedy
    if loses_state:
        (primary.data_dir / STATE_FILE).unlink()
    primary.start()
    wait_until(lambda: primary.info()["health_status"] == "superseded")
    return primary, present, away


def assert_whole(primary, *replicas):
    """The group has the two increments so far, and works with acknowledgements again."""
    wait_until(lambda: all(ask(node, "GET", "a") == b"2" for node in replicas))
    wait_for_membership(primary, *replicas)
    assert increment(primary) == 3


@pytest.mark.axes("change", "loses_state")
@pytest.mark.parametrize("change, loses_state", [(by_command, False), (by_command, True), (by_restart, False)])
def test_replicas_follow_a_crashed_primary_whose_group_is_dissolved(site, change, loses_state):
    primary, present, away = crash_without_a_replica(site, loses_state)
    change(primary, 0)
    assert primary("REPLGROUP", "ACCEPT-DATA") == "OK" and increment(primary) == 2
    away.start()
    wait_until(lambda: present("GET", "a") == away("GET", "a") == b"2")
    change(primary, 1)
    assert_whole(primary, present, away)


def test_the_setting_returns_in_a_group_that_has_retired_its_sentinels(site):
    *nodes, sentinel = primary, *replicas, _ = deploy(site, *[["appendonly yes"]] * 3)
    by_command(primary, 0)
    assert increment(primary) == 1 and sentinel.terminate() == 0
    by_restart(primary, 1)
    wait_until(lambda: "until a majority of the sentinels" in primary.log_since_start())
    assert primary("REPLGROUP", "ACCEPT-DATA") == "OK"
    wait_for_membership(*nodes)
    assert increment(primary) == 2
    wait_until(lambda: all(ask(node, "GET", "a") == b"2" for node in replicas))


def test_a_report_from_before_accept_data_causes_no_failover(site):
    """The sentinel hears from the replicas first. Redis 8.8.0 replaces no primary before down-after-milliseconds."""
    primary, present, away = crash_without_a_replica(site, quorum=2)
    [sentinel] = site.sentinels
    assert sentinel("SENTINEL", "DEBUG", "tilt-trigger", 600000) == "OK"
    wait_until(lambda: "s_down" in sentinel.master()["flags"])
    suspend(sentinel.process)
    by_command(primary, 0)
    assert primary("REPLGROUP", "ACCEPT-DATA") == "OK" and increment(primary) == 2
    away.start()
    wait_until(lambda: present("GET", "a") == away("GET", "a") == b"2")
    suspend(primary.process)
    sentinel.process.send_signal(signal.SIGCONT)
    wait_until(lambda: [replica["flags"] for replica in sentinel.members("REPLICAS")] == ["slave"] * 2)
    assert sentinel("SENTINEL", "DEBUG", "ping-period", 600000) == sentinel("SENTINEL", "SET", "m", "quorum", 1) == "OK"
    wait_until(lambda: "+failover-state-select-slave" in sentinel.log_since_start())
    primary.process.send_signal(signal.SIGCONT)
    wait_until(lambda: "-failover-abort-master-is-back" in sentinel.log_since_start())


@pytest.mark.axes("change")
@pytest.mark.parametrize("change", [by_command, by_restart])
def test_the_setting_may_return_before_the_replicas(site, change):
    primary, present, away = crash_without_a_replica(site)
    assert present.terminate() == 0
    change(primary, 0)
    assert primary("REPLGROUP", "ACCEPT-DATA") == "OK" and increment(primary) == 2
    change(primary, 1)
    assert_whole(primary, present.start(), away.start())


@pytest.mark.axes("stop")
@pytest.mark.parametrize("stop", ["kill", "terminate"])
def test_a_restart_does_not_turn_off_a_setting_that_was_never_saved(site, stop):
    """The primary returns empty, and is replaced. Source: REPLICATION.md."""
    old, new, _, _ = deploy(site, ["shutdown-on-sigterm now"], [], ["replica-priority 0"])
    assert increment(old) == 1
    wait_until(lambda: new("GET", "a") == b"1")
    getattr(old, stop)()
    old.file.write_text(old.file.read_text().replace("min-replicas-to-ack 1", ""))
    assert ask(old.start(), "SET", "a", 0) != "OK"
    site.detect_quickly()
    site.wait_for_primary(new)
    assert increment(new) == 2


def test_crashed_replicas_keep_the_setting_too(site):
    """They must vouch for a successor. Source: REPLICATION.md."""
    durable = ["appendonly yes", "appendfsync always"]
    *nodes, _ = deploy(site, durable, durable, durable)
    assert increment(nodes[0]) == 1
    wait_until(lambda: all(node("GET", "a") == b"1" for node in nodes))
    for node in nodes:
        node.kill()
        node.file.write_text(node.file.read_text().replace("min-replicas-to-ack 1", ""))
    for node in nodes:
        assert ask(node.start(), "CONFIG", "GET", "min-replicas-to-ack")[1] == b"1"
    site.detect_quickly()
    wait_until(lambda: any(ask(node, "SET", "b", 1) == "OK" and ask(node, "GET", "a") == b"1" for node in nodes))


def test_the_error_of_a_write_names_the_remedy(site):
    primary, present, away = crash_without_a_replica(site)
    for write in [("SET", "a", 0), ("EVAL", "#!lua\nreturn 1", 0)]:
        assert primary(*write).code == "MASTERDOWN" and "REPLGROUP ACCEPT-DATA" in primary(*write)
    assert primary("REPLGROUP", "ACCEPT-DATA") == "OK" and increment(primary) == 2
    assert_whole(primary, present, away.start())


def test_a_forced_successor_may_serve_without_replicas(site):
    old, new, away = crash_without_a_replica(site)
    old.kill()
    force_failover(site.sentinels[0], new)
    site.wait_for_primary(new)
    assert ask(new, "CONFIG", "SET", "min-replicas-to-ack", 0) == "OK"
    wait_until(lambda: ask(new, "SET", "a", 2) == "OK")
    for node in (old, away):
        assert ask(node.start(), "REPLICAOF", "127.0.0.1", new.port).startswith("OK")
    assert ask(new, "CONFIG", "SET", "min-replicas-to-ack", 1) == "OK"
    assert_whole(new, old, away)


@pytest.mark.axes("restarts")
@pytest.mark.parametrize("restarts", [False, True])
def test_replicas_follow_in_a_cluster(new_server, restarts):
    primary, present, away = create_cluster(new_server, 1, 2, args={"min-replicas-to-ack": 1, "appendonly": "yes",
                                                                    "cluster-replica-no-failover": "yes"})
    wait_for_membership(primary, present, away)
    assert increment(primary) == 1 and away.server.terminate() == 0
    primary.server.kill()
    primary.server.args["min-replicas-to-ack"] = 0 if restarts else 1
    primary.start()
    by_command(primary, 0)
    wait_until(lambda: "health_status:ok" in str(primary("INFO")))
    assert increment(primary) == 2
    away.start()
    assert present("READONLY") == away("READONLY") == "OK"
    wait_until(lambda: present.follows(primary) and away.follows(primary))
    by_command(primary, 1)
    assert_whole(primary, present, away)
