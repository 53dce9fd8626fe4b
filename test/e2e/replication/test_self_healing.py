"""Under min-replicas-to-ack, a group becomes writable by itself, with every acknowledged write, while a majority has its data.

Redis 8.8.0, with min-replicas-to-write in place of that setting, also accepts writes again in each case. Where it loses some, the test says so.
"""

import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from support.cluster import Node, create_cluster, meet, replicate
from support.resp import Client
from support.sentinel import FAST
from support.server import can_listen_on
from support.sync_election import (ALWAYS, STATE_FILE, ask, await_failover, block_state_file, crash, deploy, force_failover,
                                   increment, lose_page_cache, members, saved_record, state, wait_for_aofs,
                                   wait_for_membership, write_to_all)
from support.wait import let_time_pass, suspend, wait_until

EVERYSEC = ["appendonly yes"]
LOSS_WARNING = "Acknowledged writes may have been lost"


def has_warned(site):
    return any(LOSS_WARNING in node.log_since_start() for node in site.data + site.sentinels)


def start_all(site):
    for node in site.data:
        node.start()
    for node in site.sentinels:
        assert node.start()("SENTINEL", "DEBUG", *FAST) == "OK"


@pytest.mark.axes("lines", "crashed")
@pytest.mark.parametrize("lines, crashed", [(ALWAYS, 1), (EVERYSEC, 2)], ids=["always", "everysec"])
def test_crashed_processes_vouch_while_a_member_stays_away(site, lines, crashed):
    *nodes, away, _ = deploy(site, lines, lines, lines)
    wait_for_aofs(nodes[0], 2)
    away.kill()
    assert increment(nodes[0]) == 1
    crash(*nodes[:crashed])
    for node in nodes[:crashed]:
        node.start()
    assert increment(await_failover(site, nodes)) == 2 and not has_warned(site)


def test_a_cache_is_writable_after_all_nodes_have_stopped_and_started(site):
    *nodes, sentinel = deploy(site, [], [], [])
    assert increment(nodes[0]) == 1 and [node.terminate() for node in (sentinel, *nodes)] == [0] * 4
    start_all(site)
    assert increment(await_failover(site, nodes)) == 1


def test_a_group_with_snapshots_can_be_restarted_with_an_aof(site):
    """Redis 8.8.0 ignores the snapshots then, and starts empty."""
    *nodes, sentinel = deploy(site, *[["save 3600 1"]] * 3)
    assert write_to_all(nodes[0], 2) == 1 and [node.terminate() for node in (sentinel, *nodes)] == [0] * 4
    for node in nodes:
        node.flags = ["--appendonly", "yes"]
    start_all(site)
    assert increment(await_failover(site, nodes)) == 2 and not has_warned(site)


def test_the_best_data_wins_with_a_warning_once_all_members_have_answered(site):
    """After a power cut under everysec, no node has a claim. Redis 8.8.0 goes on with the primary's data, and does not warn."""
    *nodes, sentinel = old, behind, best, _ = deploy(site, [], [*EVERYSEC, "replica-priority 1"], EVERYSEC)
    wait_for_aofs(old, 2)
    behind.kill()
    assert increment(old) == 1
    offset = int(state(best)["slave_repl_offset"])
    wait_until(lambda: int(saved_record(best)[4]) >= offset)
    crash(old, best)
    for node in behind, best:
        lose_page_cache(node)
    for node in old, behind:
        node.start()
    wait_until(lambda: "-failover-abort-no-proof" in sentinel.log_since_start())
    assert not has_warned(site) and old("GET", "a").code == "MASTERDOWN"
    best.start()
    assert increment(await_failover(site, nodes)) == 2 and has_warned(site)


def test_a_recent_snapshot_is_better_data_than_an_old_claim(site):
    *nodes, _ = old, other, away, _ = deploy(site, *[["save 3600 1"]] * 3)
    assert write_to_all(old, 2) == 1 and away.terminate() == 0 and increment(old) == 2
    offset = int(state(other)["slave_repl_offset"])
    assert other("SAVE") == "OK"
    wait_until(lambda: int(saved_record(other)[4]) >= offset)
    crash(old, other)
    for node in nodes:
        node.start()
    assert increment(await_failover(site, nodes)) == 3 and has_warned(site)


def test_a_stopping_primary_vouches_while_a_replica_waits_for_its_sync(site):
    """No node has persistence. Redis 8.8.0 returns empty, and empties the replicas."""
    old, new, syncing, sentinel = deploy(site, [], [], [])
    assert write_to_all(old, 2) == 1 and old("CONFIG", "SET", "repl-diskless-sync-delay", 600) == "OK"
    assert syncing.terminate() == 0
    (syncing.data_dir / "dump.rdb").unlink(missing_ok=True)  # from its first sync
    syncing.start()
    assert old.terminate() == 0 and "The handover is complete" in old.log_since_start()
    old.start()
    assert increment(new) == 2 and not has_warned(site)


def test_a_replica_that_connects_during_a_handover_does_not_extend_the_stream(site):
    """The primary would be ahead of a successor that is already fenced, and could not vouch for it."""
    old, _, late, sentinel = deploy(site, [], [], [])
    assert write_to_all(old, 2) == 1 and late.terminate() == 0
    (late.data_dir / "dump.rdb").unlink(missing_ok=True)
    assert old("CONFIG", "SET", "shutdown-timeout", 600) == "OK"
    suspend(sentinel.process)
    try:
        old.process.send_signal(signal.SIGTERM)
        offset = wait_until(lambda: state(old).get("handover_offset"))
        late.start()
        wait_until(lambda: state(old)["connected_slaves"] == "2")
        assert state(old)["master_repl_offset"] == offset
    finally:
        old.kill()
        sentinel.process.send_signal(signal.SIGCONT)


def test_a_replica_stays_a_member_however_long_it_is_away(site):
    old, present, away, _ = deploy(site, [], ALWAYS, ALWAYS)
    assert write_to_all(old, 2) == 1 and away.terminate() == 0
    assert old("CONFIG", "SET", "repl-timeout", 1) == "OK"
    let_time_pass(2, "the replica is away for longer than repl-timeout")
    assert old("CONFIG", "SET", "repl-timeout", 60) == "OK" and increment(old) == 2 and len(members(old)) == 3
    old.kill()
    assert increment(await_failover(site, [present, away.start()])) == 3


def test_a_candidate_fetches_from_a_replica_that_may_not_be_promoted(site):
    """Redis 8.8.0 loses the write that only that replica has."""
    old, new, backup, sentinel = deploy(site, [], EVERYSEC, ["replica-priority 0", "replica-serve-stale-data no"])
    wait_for_aofs(old, 1)
    assert new.terminate() == 0 and increment(old) == 1
    old.kill()
    assert await_failover(site, [new.start(), backup]) is new and increment(new) == 2
    assert "+slave-fetch" in sentinel.log_since_start() and not has_warned(site)


@pytest.mark.slow
def test_an_empty_primary_fetches_if_no_replica_may_be_promoted(site):
    """Redis 8.8.0 empties the replicas."""
    primary, *_ = deploy(site, [], *[["replica-priority 0"]] * 2)
    assert increment(primary) == 1
    primary.kill()
    assert increment(await_failover(site, [primary.start()])) == 2 and not has_warned(site)


def test_a_cluster_replica_fetches_from_one_that_may_not_be_promoted(new_server):
    """Redis 8.8.0 loses the write that only that replica has."""
    old, *voters, new, backup = nodes = create_cluster(new_server, 3, 2, shards=1)
    assert backup.client.pipeline("CONFIG SET cluster-replica-no-failover yes", f"CLUSTER REPLICATE {old.id}") == ["OK", "OK"]
    assert old("CONFIG", "SET", "min-replicas-to-ack", 1) == "OK"
    wait_for_membership(old, new, backup)
    wait_until(lambda: all(node.nodes()[backup.id].primary == old.id for node in nodes))
    assert new.client.pipeline("CONFIG SET masterauth wrong", "CLIENT KILL TYPE master") == ["OK", 1]
    wait_until(lambda: old("SET", "b", "last") == "OK")
    old.server.kill()
    for node in *voters, new, backup:
        assert node("CONFIG", "SET", "masterauth", "", "cluster-node-timeout", 1000, "cluster-replica-validity-factor", 0) == "OK"
    wait_until(lambda: new("SET", "{b}next", 1) == "OK", seconds=90)
    assert new("GET", "b") == b"last" and LOSS_WARNING not in new.server.log()


def test_a_replica_without_the_setting_does_not_enlarge_a_full_group(site):
    """As a fourth member it would have to vouch, although it has gone."""
    old, *replicas, _ = deploy(site, [], [], [])
    extra = site.add_data("replica-priority 0", program=None)
    assert write_to_all(old, 3) == 1 and len(members(old)) == 3
    crash(old, extra)
    assert increment(await_failover(site, replicas)) == 2


def set_acks(value, *nodes):
    assert all(node("CONFIG", "SET", "min-replicas-to-ack", value) == "OK" for node in nodes)


@pytest.mark.axes("is_primary_first")
@pytest.mark.parametrize("is_primary_first", [True, False])
def test_a_connected_replica_joins_a_full_group_when_it_gets_the_setting(site, is_primary_first):
    """The guide lets a replica with the setting join a group of any size, and CONFIG SET may reach the nodes in any order."""
    primary, *replicas = (site.add_data(program=None) for _ in range(5))
    site.add_sentinel(quorum=1)
    site.wait_for_discovery()
    assert write_to_all(primary, 4) == 1
    if is_primary_first:
        set_acks(1, primary)
        wait_until(lambda: state(primary).get("member_replicas") == "2")
    set_acks(1, *replicas, primary)
    wait_until(lambda: state(primary).get("member_replicas") == "4")
    assert write_to_all(primary, 4) == 2
    assert [primary.info()[field] for field in ("sync_full", "sync_partial_ok")] == ["4", "0"]  # nobody has reconnected


def test_a_connected_replica_that_has_lost_the_setting_does_not_enlarge_a_full_group(site):
    primary, *replicas, _ = deploy(site, [], [], [], [], [])
    set_acks(0, *replicas, primary)
    wait_until(lambda: state(primary)["member_replicas"] == "0")
    set_acks(1, primary)
    wait_until(lambda: state(primary)["member_replicas"] == "2")
    assert [write_to_all(primary, 4) for _ in range(3)] == [1, 2, 3] and len(members(primary)) == 3


def test_a_connected_replica_joins_a_full_group_only_once_it_can_save_its_state_file(site):
    """As a member it could not vouch, so the group could not replace its primary."""
    primary, *_ = deploy(site, [], [], [])
    extra = site.add_data(program=None)
    wait_until((extra.data_dir / STATE_FILE).exists)
    extra.kill()
    unblock = block_state_file(extra.data_dir)
    extra.start()
    wait_until(lambda: state(extra)["master_link_status"] == "up" and state(extra)["group_state_save_status"] == "err")
    assert write_to_all(primary, 3) == 1
    set_acks(1, extra)
    let_time_pass(1.5, "the replica acknowledges once per second")
    assert len(members(primary)) == 3
    unblock()
    wait_until(lambda: state(primary)["member_replicas"] == "3")


def test_the_last_node_is_promoted_once_the_setting_is_off(site):
    """As in Redis 8.8.0, although a member was away during the change."""
    old, new, away, _ = deploy(site, [], [], [])
    away.kill()
    set_acks(0, old, new)
    assert write_to_all(old, 1) == 1
    wait_until(lambda: state(new)["acceptor"].split("-")[5] == "0")
    old.kill()
    assert increment(await_failover(site, [new])) == 2


def test_a_primary_without_replicas_survives_a_crash_once_the_setting_is_off(site):
    primary, *others = deploy(site, ALWAYS, [], [])
    crash(*others)
    set_acks(0, primary)
    assert primary("CONFIG", "REWRITE") == "OK" and increment(primary) == 1
    wait_until(lambda: saved_record(primary)[5] == "0")
    primary.kill()
    assert primary.start()("INCR", "a") == 2


def test_no_change_of_the_setting_fails_a_write(site):
    primary, *replicas, _ = deploy(site, [], [], [])
    assert increment(primary) == 1
    is_done, replies = threading.Event(), []

    def write():
        client = Client(primary.port)
        while not is_done.is_set():
            replies.extend(client.pipeline(*(f"INCR k{i}" for i in range(8))))

    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write)
        try:
            for value in 2, 1, 0, 1, 0, 2, 0:
                set_acks(value, primary)
                wait_until(lambda: all(state(node)["member_replicas"] == ("2" if value else "0") for node in replicas))
                count = len(replies)
                wait_until(lambda: len(replies) > count + 16 or writer.done())
        finally:
            is_done.set()
    assert writer.result() is None and [reply for reply in replies if not isinstance(reply, int)] == []


def test_protection_begins_without_waiting_for_a_sentinel_and_the_logs_say_so(site):
    nodes = [site.add_data(program=None) for _ in range(3)]
    sentinel = site.add_sentinel(quorum=1)
    site.wait_for_discovery()
    assert sentinel("SENTINEL", "DEBUG", "info-period", 600000) == "OK"
    wait_until(lambda: int(sentinel.master()["info-refresh"]) > 200)  # no INFO is on its way
    for value, line in (1, "Failover protection begins"), (0, "Failover protection ends: the primary has min-replicas-to-ack 0"):
        set_acks(value, nodes[0])
        wait_until(lambda: all(node.log_since_start().count(line) == 1 for node in nodes))


@pytest.mark.axes("lines", "kept")
@pytest.mark.parametrize("lines, kept", [([], 0), pytest.param(["save 3600 1"], 1, marks=pytest.mark.slow)], ids=["cache", "replica-has-data"])
def test_two_of_three_nodes_serve_after_a_restart_with_the_setting_off(site, lines, kept):
    """Redis 8.8.0 serves too, but empties the replica."""
    *nodes, sentinel = primary, replica, _, _ = deploy(site, [], lines, [])
    assert write_to_all(primary, 2) == 1 and [node.terminate() for node in (sentinel, *nodes)] == [0] * 4
    for node in replica, primary:
        node.flags = ["--min-replicas-to-ack", "0"]
        node.start()
    wait_until(lambda: "Failover protection ends" in primary.log_since_start())
    assert increment(primary) == kept + 1


@pytest.mark.axes("value")
@pytest.mark.parametrize("value", [0, 1])
def test_two_replicas_go_on_without_a_proof_only_with_the_setting_off(site, value):
    *nodes, sentinel = old, best, empty, _ = deploy(site, [], ["save 3600 1"], ["replica-priority 1"])
    assert write_to_all(old, 2) == 1 and [node.terminate() for node in (sentinel, *nodes)] == [0] * 4
    for node in best, empty:
        node.flags = ["--min-replicas-to-ack", str(value)]
        node.start()
    assert sentinel.start()("SENTINEL", "DEBUG", *FAST) == "OK"
    if value == 0:
        assert increment(await_failover(site, [best, empty])) == 2
    else:
        site.detect_quickly()
        wait_until(lambda: "-failover-abort-no-proof" in sentinel.log_since_start())


@pytest.mark.axes("stale_stops", "current_stops")
@pytest.mark.parametrize("stale_stops, current_stops", [("terminate", "kill"), ("kill", "terminate"), ("kill", "kill")])
def test_the_restarted_replica_with_the_latest_aof_is_promoted_without_the_setting(site, stale_stops, current_stops):
    """In Redis 8.8.0 neither has an offset, so the run ID decides."""
    old, current, stale = (site.add_data(*ALWAYS, program=None) for _ in range(3))
    sentinel = site.add_sentinel(quorum=1)
    site.wait_for_discovery()
    wait_for_aofs(old, 2)
    assert write_to_all(old, 2) == 1
    getattr(stale, stale_stops)()
    let_time_pass(0.05, "the times of files are coarse")
    assert write_to_all(old, 1) == 2
    wait_for_aofs(old, 1)
    crash(sentinel, old)
    getattr(current, current_stops)()
    for node in current, stale:
        node.start()
    assert sentinel.start()("SENTINEL", "DEBUG", *FAST) == "OK"
    assert await_failover(site, [current, stale]) is current and increment(current) == 3


def test_a_demoted_primary_is_not_ranked_by_the_aof_of_its_start(site):
    """Its successor dies before it has connected. Redis 8.8.0 promotes it too, because only it has an offset."""
    old, stale = (site.add_data(*ALWAYS, program=None) for _ in range(2))
    wait_for_aofs(old, 1)
    assert write_to_all(old, 1) == 1 and old.terminate() == 0
    assert write_to_all(old.start(), 1) == 2
    wait_for_aofs(old, 1)
    stale.kill()
    assert increment(old) == 3 and old("REPLICAOF", "127.0.0.1", 1) == "OK"
    stale.flags = ["--replicaof", "127.0.0.1", "1"]
    site.add_sentinel(*(f"sentinel known-replica m 127.0.0.1 {node.port}" for node in (old, stale.start())), quorum=1, port=1)
    assert await_failover(site, [old, stale]) is old and increment(old) == 4


def test_a_successor_does_not_take_back_the_setting_that_it_has_lost(site):
    """The primary has died before it was its turn."""
    old, *replicas, sentinel = deploy(site, [], [], [])
    set_acks(0, *replicas)
    assert increment(old) == 1
    old.kill()
    new = await_failover(site, replicas)
    assert increment(new) == 2 and state(new)["repl_ack_mode"] == "async"
    assert "-failover-abort-slave-timeout" not in sentinel.log_since_start()


def test_a_primary_that_dies_before_it_has_founded_its_group_is_replaced(site):
    old, *replicas = (site.add_data("min-replicas-to-ack 1", program=None) for _ in range(3))
    set_acks(0, old)
    sentinel = site.add_sentinel(quorum=1)
    site.wait_for_discovery()
    for node in replicas:
        suspend(node.process)
    set_acks(1, old)
    wait_until(lambda: "provisional" in old.log_since_start())
    old.kill()
    for node in replicas:
        node.process.send_signal(signal.SIGCONT)
    assert increment(await_failover(site, replicas)) == 1


@pytest.mark.axes("restarts_with", "loses_state")
@pytest.mark.parametrize("restarts_with, loses_state", [(1, False), (0, False), (0, True)])
def test_a_crash_does_not_empty_a_cache_whose_setting_is_turned_off(site, restarts_with, loses_state):
    old, *replicas, _ = deploy(site, [], [], [])
    set_acks(0, old, *replicas)
    assert write_to_all(old, 2) == 1
    wait_until(lambda: all(state(node)["acceptor"].split("-")[5] == "0" for node in replicas))
    old.kill()
    if loses_state:
        (old.data_dir / STATE_FILE).unlink()
    old.flags = ["--min-replicas-to-ack", str(restarts_with)]
    old.start()
    new = await_failover(site, replicas)
    assert increment(new) == 2 and state(new)["repl_ack_mode"] == "async"


def test_the_setting_of_a_restarted_replica_holds_up_no_failover_without_a_group(site):
    old, new = (site.add_data(f"min-replicas-to-ack {value}", program=None) for value in (0, 1))
    restarted = site.add_data("min-replicas-to-ack 1", "replica-priority 0", program=None)  # it returns without the write
    site.add_sentinel(quorum=1)
    site.wait_for_discovery()
    assert write_to_all(old, 2) == 1
    crash(old, restarted)
    assert increment(await_failover(site, [new, restarted.start()])) == 2


def test_a_new_sentinel_finds_the_members_of_a_primary_without_its_files(site):
    old, *replicas, sentinel = deploy(site, [], [], [])
    assert increment(old) == 1
    crash(sentinel, old)
    (old.data_dir / STATE_FILE).unlink()
    sentinel.file.write_text("".join(line for line in sentinel.file.read_text().splitlines(True) if "known-replica" not in line))
    old.start()
    assert sentinel.start()("SENTINEL", "DEBUG", *FAST) == "OK"
    assert increment(await_failover(site, replicas)) == 2


def test_outdated_records_hold_up_no_failover_after_the_group_is_dissolved(site):
    """Neither the sentinel nor the absent member hears of the change from the primary."""
    old, new, away, sentinel = deploy(site, [], [], [*EVERYSEC, "replica-priority 0"])
    wait_until(lambda: str(sentinel("SENTINEL", "INFO-CACHE", "m")).count("member_replicas:2") == 3)
    assert away.terminate() == 0 and sentinel("SENTINEL", "DEBUG", "info-period", 600000) == "OK"
    assert [node("CONFIG", "SET", "min-replicas-to-ack", 0) for node in (old, new)] == ["OK", "OK"]
    assert old("REPLGROUP", "ACCEPT-DATA") == "OK"
    wait_until(lambda: state(new)["member_replicas"] == "0")
    old.kill()
    assert sentinel("SENTINEL", "DEBUG", *FAST) == "OK" and await_failover(site, [new, away.start()]) is new


def test_a_node_that_has_missed_the_return_of_the_setting_does_not_dissolve_the_group(site):
    """Its term is the latest, because the failover has raised the dissolved group's term and the restart has lowered it."""
    *nodes, sentinel = old, new, away, _ = deploy(site, ALWAYS, [*ALWAYS, "replica-priority 1"], ALWAYS)
    set_acks(0, *nodes)
    wait_until(lambda: all(state(node)["acceptor"].split("-")[5] == "0" for node in nodes))
    assert new("CONFIG", "REWRITE") == "OK" and write_to_all(old, 2) == 1
    assert force_failover(sentinel, new, away) == [new]
    site.wait_for_primary(new)
    assert sentinel("SENTINEL", "DEBUG", *FAST) == "OK" and write_to_all(new, 2) == 2
    assert away.terminate() == 0 and new.terminate() == 0
    set_acks(1, old, new.start())
    wait_for_membership(new, old)
    assert increment(new) == 3
    wait_until(lambda: str(sentinel("SENTINEL", "INFO-CACHE", "m")).count("member_replicas:1") == 2)
    crash(old, new)
    away.start()
    wait_until(lambda: sentinel.log_since_start().count(f"+reboot slave 127.0.0.1:{away.port}"))
    site.detect_quickly()
    wait_until(lambda: "-failover-abort-no-proof" in sentinel.log_since_start() or state(away)["role"] == "master")
    assert state(away)["role"] == "slave"


@pytest.mark.axes("had_group", "restarts_with")
@pytest.mark.parametrize("had_group, restarts_with", [(False, 0), (False, 1), (True, 0), (True, 1)])
def test_members_replace_a_node_that_was_promoted_after_it_had_missed_the_setting(site, had_group, restarts_with):
    """Redis 8.8.0 follows that node, and loses the writes that it has missed."""
    if had_group:
        *nodes, sentinel = deploy(site, ALWAYS, ALWAYS, ALWAYS)
        set_acks(0, *nodes)
        wait_until(lambda: all(state(node)["acceptor"].split("-")[5] == "0" for node in nodes))
    else:
        nodes, sentinel = [site.add_data(*ALWAYS, "shards 2", program=None) for _ in range(3)], site.add_sentinel(quorum=1)
        site.wait_for_discovery()
    old, new, away = nodes
    assert write_to_all(old, 2) == 1 and away.terminate() == 0
    set_acks(1, old, new)
    wait_for_membership(old, new)
    assert increment(old) == 2
    crash(sentinel, old, new)
    away.flags = ["--min-replicas-to-ack", str(restarts_with if had_group else 0)]  # otherwise the sentinel would wait for the primary
    away.start()
    assert sentinel.start()("SENTINEL", "DEBUG", *FAST) == "OK"
    site.detect_quickly()
    site.wait_for_primary(away)
    set_acks(restarts_with, away)
    assert increment(await_failover(site, [old.start(), new.start()])) == 3
    wait_until(lambda: ask(away, "GET", "a") == b"3")


def test_a_replaced_primary_that_returns_with_the_setting_on_does_not_overrule_its_successor(site):
    """It returns with a replica that still follows it, and together they would be enough for a membership."""
    *nodes, sentinel = old, new, other, _ = deploy(site, ALWAYS, ALWAYS, ALWAYS)
    set_acks(0, *nodes)
    wait_until(lambda: all(state(node)["acceptor"].split("-")[5] == "0" for node in nodes))
    crash(old, other)
    site.detect_quickly()
    site.wait_for_primary(new)
    assert increment(new) == 1 and sentinel.terminate() == 0
    for node in old, other:
        node.start()
    wait_until(lambda: "Writes are refused until a majority of the sentinels" in old.log_since_start())
    assert old("SET", "a", "stale").code == "NOREPLICAS"
    assert sentinel.start()("SENTINEL", "DEBUG", *FAST) == "OK"
    wait_until(lambda: ask(old, "GET", "a") == b"1" and state(new)["role"] == "master")


def start_on_same_port(node, monkeypatch, timeout_ms):
    wait_until(lambda: can_listen_on(node.port))
    with monkeypatch.context() as patch:
        patch.setattr("support.server.free_port", lambda _: node.port)
        node.start()
    assert node("CONFIG", "SET", "cluster-node-timeout", timeout_ms) == "OK"


def cluster_with_dissolved_group(new_server):
    """Returns the group's primary, its two replicas, and the other two primaries."""
    old, *voters = create_cluster(new_server, 3, shards=1, args={"appendonly": "yes"})
    new, away = (Node(new_server, shards=1, args={"appendonly": "yes", "cluster-replica-validity-factor": 0}) for _ in range(2))
    meet(nodes := [old, *voters, new, away])
    replicate(new, old)
    replicate(away, old)
    set_acks(1, old, new, away)
    wait_for_membership(old, new, away)
    wait_until(lambda: all(node.nodes()[replica.id].primary == old.id for node in nodes for replica in (new, away)))
    wait_for_aofs(old.server, 2)
    set_acks(0, old, new, away)
    wait_until(lambda: all(saved_record(node.server)[5] == "0" for node in (old, new, away)))
    assert all(node("CLUSTER", "SAVECONFIG") == "OK" for node in nodes)
    return old, new, away, *voters


@pytest.mark.axes("is_replaced")
@pytest.mark.parametrize("is_replaced", [True, pytest.param(False, marks=pytest.mark.slow)])
def test_a_primary_that_returns_before_the_rest_of_its_cluster_waits_with_its_membership(new_server, monkeypatch, is_replaced):
    """As in Redis 8.8.0, it takes the cluster to be up until the node timeout. Its members would overrule a successor."""
    old, new, other, *voters = cluster_with_dissolved_group(new_server)
    crash(old.server, other.server)
    if is_replaced:
        assert new("CLUSTER", "FAILOVER", "FORCE") == "OK"
        wait_until(lambda: new("SET", "b", "successor") == "OK")
    try:
        for node in new, *voters:
            suspend(node.server.process)
        for node in old, other:
            start_on_same_port(node, monkeypatch, 60000)
        wait_until(lambda: state(other)["master_link_status"] == "up" and old.info("cluster_state") == "ok")
        set_acks(1, old, other)
        wait_until(lambda: "Writes are refused until a majority" in old.server.log_since_start())
        assert old("SET", "b", "stale").code == "NOREPLICAS"
    finally:
        for node in new, *voters:
            node.server.process.send_signal(signal.SIGCONT)
    if is_replaced:
        wait_until(lambda: all((state(node).get("master_port"), state(node).get("master_link_status")) == (str(new.port), "up") for node in (old, other)))
        assert new("GET", "b") == b"successor"
    else:
        wait_until(lambda: old("SET", "b", 2) == "OK")


def test_a_cluster_replaces_a_node_that_was_promoted_after_it_had_missed_the_return_of_the_setting(new_server, monkeypatch):
    old, new, away, *voters = cluster_with_dissolved_group(new_server)
    assert away.server.terminate() == 0
    set_acks(1, old, new)
    wait_for_membership(old, new)
    wait_until(lambda: old("SET", "b", "acknowledged") == "OK")
    crash(old.server, new.server)
    assert all(node("CONFIG", "SET", "cluster-node-timeout", 500) == "OK" for node in voters)
    start_on_same_port(away, monkeypatch, 500)
    wait_until(away.is_primary)
    for node in old, new:
        start_on_same_port(node, monkeypatch, 500)
    wait_until(lambda: any(ask(node, "GET", "b") == b"acknowledged" and node.is_primary() for node in (old, new)), seconds=30)


def test_a_member_does_not_take_a_busy_primary_for_one_without_a_group(site):
    primary, replica, *_ = deploy(site, ["busy-reply-threshold 100"], [], [])
    runner = primary.client()
    assert increment(primary) == 1 and runner("ZADD", "z", *[word for i in range(20000) for word in (1, i)]) == 20000
    runner.send("ZUNION", 50000, *["z"] * 50000)
    wait_until(lambda: primary("ECHO", 1) != b"1")
    assert replica("CLIENT", "KILL", "TYPE", "master") == 1
    error = wait_until(lambda: state(replica).get("master_link_error", "").partition("not following this primary")[2])
    assert primary("SCRIPT", "KILL") == "OK" and "killed" in runner.reply()
    assert "busy" in error and "REPLGROUP" not in error and write_to_all(primary, 2) == 2


def test_a_primary_names_the_members_that_a_lower_setting_waits_for(site):
    primary, _, *others, _ = deploy(site, *[["min-replicas-to-ack 2"]] * 5)
    crash(*others)
    wait_until(lambda: state(primary)["connected_slaves"] == "1")
    assert primary("CONFIG", "SET", "min-replicas-to-ack", 1) == "OK"
    start = len(primary.log_since_start())
    wait_until(lambda: "These are away" in primary.log_since_start()[start:])
    assert all(primary("REPLGROUP", "REMOVE", f"127.0.0.1:{node.port}") == "OK" for node in others)
    assert increment(primary) == 1


def test_a_change_of_the_membership_closes_no_link(site):
    """The replica could not connect again, because its password has changed on the primary only."""
    lines = ["user copy on >old +psync +replconf +ping", "masteruser copy", "masterauth old"]
    primary, kept, retired, _ = deploy(site, lines, lines, lines)
    assert primary("ACL", "SETUSER", "copy", "resetpass", ">new") == "OK" and retired.terminate() == 0
    wait_until(lambda: ask(primary, "REPLGROUP", "REMOVE", f"127.0.0.1:{retired.port}") == "OK")
    wait_until(lambda: len(members(primary)) == len(members(kept)) == 2)
    assert increment(primary) == 1


def test_a_crashed_cluster_primary_announces_its_failure_only_once_a_replica_can_win(new_server, monkeypatch):
    """An attempt in vain would take the whole cluster down, and double the wait for the next one."""
    old, first, late = nodes = create_cluster(new_server, 1, 2, args={"min-replicas-to-ack": 1})
    wait_for_membership(*nodes)
    wait_until(lambda: all(node.nodes()[replica.id].primary == old.id for node in nodes for replica in (first, late)))
    assert old("CLUSTER", "SAVECONFIG") == old("SET", "a", 1) == "OK"
    offset = int(state(old)["master_repl_offset"])
    # The bus learns the membership together with the offset. By an earlier one, `first` could win alone.
    wait_until(lambda: all(dict(zip(node[::2], node[1::2]))[b"replication-offset"] >= offset for node in first("CLUSTER", "SHARDS")[0][3]))
    suspend(late.server.process)
    old.server.kill()
    wait_until(lambda: can_listen_on(old.port))
    monkeypatch.setattr("support.server.free_port", lambda _: old.port)
    old.start()
    assert old("CONFIG", "SET", "cluster-node-timeout", 500) == "OK"
    let_time_pass(1.5, "the primary has been unable to serve for more than the node timeout")
    assert "asking the replicas to fail over" not in old.server.log()
    late.server.process.send_signal(signal.SIGCONT)
    wait_until(lambda: first.is_primary() or late.is_primary(), seconds=90)


def test_a_crashed_primary_of_a_cluster_with_two_shards_votes_for_its_successor(new_server, monkeypatch):
    old, _, new = nodes = create_cluster(new_server, 2, 1, args={"min-replicas-to-ack": 1})
    wait_for_membership(old, new)
    wait_until(lambda: old("SET", "b", 1) == "OK")
    wait_until(lambda: all(node.nodes()[new.id].primary == old.id for node in nodes))
    assert old("CLUSTER", "SAVECONFIG") == "OK"
    old.server.kill()
    wait_until(lambda: can_listen_on(old.port))
    monkeypatch.setattr("support.server.free_port", lambda _: old.port)
    old.start()
    wait_until(lambda: all(b"disconnected" not in node("CLUSTER", "NODES") for node in nodes))  # or a vote could be lost
    assert old("CONFIG", "SET", "cluster-node-timeout", 500) == "OK"
    wait_until(lambda: new("GET", "b") == b"1", seconds=90)


def test_a_group_that_has_lost_all_files_heals_although_the_sentinel_names_a_replica(site):
    *nodes, sentinel = old, new, _, _ = deploy(site, [], [], ["replica-priority 0"])
    old.kill()
    await_failover(site, [new])
    crash(sentinel, *nodes[1:])
    for node in nodes:
        (node.data_dir / "group-dump.rdb.state").unlink()
    start_all(site)
    site.detect_quickly()
    wait_until(lambda: any(sentinel.master()["port"] == str(node.port) and ask(node, "SET", "a", 1) == "OK" for node in nodes), seconds=90)


def test_a_crashed_primary_is_replaced_as_soon_as_it_has_loaded(site):
    """No timeout of the sentinel ends during the test."""
    old, *replicas, sentinel = deploy(site, [], [], [])
    assert increment(old) == 1 and old("MSET", *range(20000)) == old("SAVE") == "OK"
    assert sentinel("SENTINEL", "SET", "m", "down-after-milliseconds", 600000) == "OK"
    wait_until(lambda: state(old).get("failover_possible") == "1")  # after a refusal, the sentinel would poll
    assert sentinel("SENTINEL", "DEBUG", "info-period", 600000, "publish-period", 600000) == "OK"
    old.kill()
    old.flags = ["--key-load-delay", "50000"]
    old.start(wait=False)
    wait_until(lambda: "+reboot master" in sentinel.log_since_start())
    wait_until(lambda: int((seen := sentinel.master())["last-ok-ping-reply"]) > 1000 > int(seen["last-ping-reply"]))
    assert old("CONFIG", "SET", "key-load-delay", 0) == "OK"
    wait_until(lambda: any(state(node)["role"] == "master" for node in replicas))


def test_a_member_does_not_copy_a_sibling_that_lacks_its_writes(site):
    """It has the only other copy of them. Redis 8.8.0 syncs from any node that REPLICAOF names."""
    primary, ahead, behind, _ = deploy(site, [], [], [])
    assert site.sentinels.pop().terminate() == 0  # it would repoint the replica
    assert behind("CLIENT", "PAUSE", 600000, "WRITE") == "OK" and increment(primary) == 1
    assert ahead("REPLICAOF", "127.0.0.1", behind.port) == "OK"
    wait_until(lambda: "may lack acknowledged writes" in state(ahead).get("master_link_error", ""))
    assert ahead("GET", "a") == b"1" and behind("CLIENT", "UNPAUSE") == "OK"
    wait_until(lambda: state(ahead)["master_link_status"] == "up")
