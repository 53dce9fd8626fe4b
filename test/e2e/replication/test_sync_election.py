"""Elections under min-replicas-to-ack promote only a node that has every acknowledged write. Redis and Valkey have no such setting."""

import contextlib
import itertools
import os

import pytest

from support import network, operator_rounds
from support.cluster import Node, create_cluster, meet, replicate
from support.mounts import mounted
from support.rdb_bytes import crc64
from support.resp import Error
from support.sentinel import FAST, PEER, Deployment
from support.server import program_under_test
from support.sync_election import (STATE_FILE, SYNC, SYNC_LINES, ask, deploy, force_failover, increment, members,
                                   saved_record, state, term_of, wait_for_membership)
from support.sync_failover import GROUPS, Setup
from support.wait import suspend, suspended, wait_until


def refusal(sentinel):
    """Waits until an attempt has been refused, and returns the current reason."""
    wait_until(lambda: "-failover-abort-no-proof" in sentinel.log_since_start())
    return wait_until(lambda: sentinel.master().get("failover-refusal"))


@pytest.mark.slow
@pytest.mark.parametrize("mode", GROUPS)
def test_failovers_between_namespaces_lose_nothing(mode, long, history_program):
    if not network.is_available():
        pytest.skip("needs network namespaces")
    setup = Setup(program_under_test(), str(history_program), timeout_ms=1000)
    with network.Network() as hosts, hosts.router.entered(), GROUPS[mode](setup, hosts) as group:
        for fault in ["partition from the electors", "restart", "pause", "partition", "kill"][:int(long)]:
            outcome = group.fail_over(fault)
            assert outcome.acknowledged > 0 and (outcome.lost, outcome.anomaly) == (0, "")


@pytest.fixture
def play_round(history_program, tmp_path):
    if os.geteuid() != 0 or not network.is_available():
        pytest.skip("needs root and network namespaces")
    with mounted("-t", "tmpfs", "none", tmp_path):  # skips the test where mounts are denied
        pass

    def play(plan, *extra):
        [result] = operator_rounds.play_all([plan], Setup(program_under_test(), str(history_program), extra=extra), tmp_path)
        return result
    return play


@pytest.mark.slow
def test_a_crash_during_resharding_loses_nothing(play_round):
    result = play_round(operator_rounds.Plan(1, "cluster", "reshard key by key", "kill", step=3))
    assert result.acknowledged > 0 and (result.failure, result.excuse) == ("", "")


@pytest.mark.slow
def test_a_round_reports_the_losses_of_asynchronous_replication(play_round):
    result = play_round(operator_rounds.Plan(1, "Sentinel", "add a replica", "partition"), "--min-replicas-to-ack", "0")
    assert result.lost > 0 and result.anomaly and "lost" in result.failure


def test_the_preferred_replica_is_not_promoted_without_the_writes(site):
    old, preferred, current, _ = deploy(site, [], ["replica-priority 1"], [])
    assert preferred("CONFIG", "SET", "masterauth", "wrong") == "OK" and preferred("CLIENT", "KILL", "TYPE", "master") == 1
    wait_until(lambda: state(old)["connected_slaves"] == "1")
    assert increment(old) == 1
    old.kill()
    site.detect_quickly()
    site.wait_for_primary(current)
    assert preferred("CONFIG", "SET", "masterauth", "") == "OK"
    assert increment(current) == 2


def test_a_sentinel_refuses_while_a_replica_is_missing_and_can_be_forced(site):
    """The sentinel forgets the missing replica, but the other one knows of it."""
    old, missing, left, sentinel = deploy(site, [], [], [])
    missing.kill()
    wait_until(lambda: state(old)["connected_slaves"] == "1")
    assert sentinel("SENTINEL", "RESET", "m") == 1
    wait_until(lambda: [(r["flags"], r["master-link-status"]) for r in sentinel.members("REPLICAS")] == [("slave", "ok")])
    assert sentinel("SENTINEL", "FAILOVER", "m") == "OK"
    assert "2 of the 3 members must vouch for the candidate but only 1 can" in refusal(sentinel)
    assert f"127.0.0.1:{missing.port}" in refusal(sentinel)
    assert increment(old) == 1  # nothing was fenced
    assert sentinel("SENTINEL", "FAILOVER", "m", "now").code == "ERR"
    assert sentinel("SENTINEL", "FAILOVER", "m", "FORCE") == "OK"
    site.wait_for_primary(left)


def test_a_forced_failover_prefers_a_crashed_replica_with_data_to_an_empty_one(site):
    """Neither knows an offset. The empty one has the lower run ID, which breaks other ties."""
    old, full, empty, sentinel = deploy(site, [], ["appendonly yes"], [])
    assert increment(old) == 1
    assert old.client().pipeline("INCR a", "WAITAOF 0 1 0") == [2, [0, 1]]
    old.kill()
    while True:
        for node in full, empty:
            node.kill()
            for path in [*node.data_dir.glob("*.rdb"), *node.data_dir.rglob(".*.replication")]:
                path.unlink()
            node.start()
        ids = [node.info()["run_id"] for node in (empty, full)]
        if ids == sorted(ids):
            break
    wait_until(lambda: sorted(r["runid"] for r in sentinel.members("REPLICAS") if r["flags"] == "slave") == ids)
    assert force_failover(sentinel, full, empty) == [full]


def test_a_forced_failover_does_not_promote_a_replica_that_has_joined_another_group(site):
    """Its data would replace this group's, and the other group's primary would become its replica."""
    old, loyal, strayed, sentinel = deploy(site, [], [], ["replica-priority 1"])
    wait_until(lambda: state(old).get("failover_possible") == "1")
    with contextlib.ExitStack() as stack:
        stack.callback((other_site := Deployment()).stop)
        *others, _ = deploy(other_site, [], [])
        assert sentinel("SENTINEL", "SET", "m", "failover-timeout", 600000) == "OK"  # so that it does not point the replica back
        old.kill()
        assert strayed("REPLICAOF", "127.0.0.1", others[0].port) == "OK"
        wait_for_membership(*others, strayed)
        wait_until(lambda: (str(others[0].port), "ok") in [(r["master-port"], r["master-link-status"]) for r in sentinel.members("REPLICAS")])
        assert force_failover(sentinel, loyal, strayed) == [loyal]


def test_a_new_replica_replaces_the_member_at_its_address_whose_connection_is_half_open(site):
    """The frozen process stands for a machine that has lost power. While both counted, a failover would wait for the old one for ever."""
    primary, lost, _, _ = deploy(site, ["repl-timeout 3600"], [], [])
    lost_id = state(lost)["acceptor"].split("-")[0]
    wait_until(lambda: primary.client().pipeline("SET a 1", "WAIT 2 1000") == ["OK", 2])
    suspend(lost.process)
    site.add_data(*SYNC_LINES, f"replica-announce-port {lost.port}", program=None)
    wait_until(lambda: lost_id not in state(primary)["acceptor"] and state(primary)["member_replicas"] == "2")
    assert "members that count for min-replicas-to-ack: 4" not in primary.log_since_start()


def test_a_sentinel_that_knows_no_replica_replaces_a_crashed_primary(site):
    old, replica, sentinel = deploy(site, [], [])
    assert increment(old) == 1
    old.kill()
    assert sentinel("SENTINEL", "RESET", "m") == 1
    old.start()
    site.detect_quickly()
    site.wait_for_primary(replica)


def test_force_replaces_a_failover_that_is_waiting_for_a_proof(site):
    """Attempts repeat while the primary is down, so the remedy must not depend on arriving between two of them."""
    old, missing, left, sentinel = deploy(site, [], [], [])
    missing.kill()
    old.kill()
    orders = [["SENTINEL", "FAILOVER", "m", *option] for option in ([], [], ["FORCE"])]
    wait_until(lambda: sum("disconnected" in replica["flags"] for replica in sentinel.members("REPLICAS")) == 1)
    with sentinel.client() as client:
        assert client.pipeline(*orders) == ["OK", "INPROG Failover already in progress", "OK"]
    site.wait_for_primary(left)


@pytest.mark.axes("settings")
@pytest.mark.parametrize("settings", [(), (0, 1)], ids=["untouched", "switched-off-and-on"])
def test_a_replica_that_was_detached_returns_without_harming_its_primary(site, settings):
    primary, other, detached, sentinel = deploy(site, [], [], [])
    assert sentinel.terminate() == 0  # or it might bring the replica back before the write
    term = term_of(primary)
    assert detached("REPLICAOF", "NO", "ONE") == "OK"
    for value in settings:
        assert detached("CONFIG", "SET", "min-replicas-to-ack", value) == "OK" and state(detached)["role"] == "master"
    assert increment(primary) == 1
    assert detached("REPLICAOF", "127.0.0.1", primary.port) == "OK"
    wait_until(lambda: detached("GET", "a") == b"1" or primary.info()["health_status"] != "ok")
    assert primary("PING") == "PONG" and increment(primary) == 2
    wait_for_membership(primary, other, detached)
    assert term_of(primary) == term_of(detached) == term


def test_a_detached_replica_vouches_for_the_replica_with_the_writes(site):
    old, current, detached, sentinel = deploy(site, [], [], ["replica-priority 1"])
    assert sentinel("SENTINEL", "DEBUG", "publish-period", 600000) == "OK"  # it then tolerates a second primary
    assert detached("REPLICAOF", "NO", "ONE") == "OK"
    assert increment(old) == 1
    old.kill()
    site.detect_quickly()
    site.wait_for_primary(current)
    assert increment(current) == 2


@pytest.mark.axes("restarts")
@pytest.mark.parametrize("restarts", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_a_write_after_a_forced_promotion_survives_the_next_failover(site, restarts):
    """The old primary has the greater offset and the better priority. If the forced one restarts before any replica follows it,
    it has to elect itself."""
    old, follower, forced, sentinel = deploy(site, ["replica-priority 1"], [], ["save 3600 1"])
    assert sentinel.terminate() == 0
    site.sentinels.clear()
    assert forced("REPLICAOF", "NO", "ONE") == forced("CONFIG", "REWRITE") == "OK"
    assert not restarts or forced.terminate() == 0
    wait_until(lambda: old("SET", "given-up", "x" * 10000) == "OK")
    assert (forced.start() if restarts else forced)("PING") == "PONG" and follower("REPLICAOF", "127.0.0.1", forced.port) == "OK"
    assert increment(forced) == 1
    assert old("CONFIG", "SET", "masterauth", "wrong") == old("REPLICAOF", "127.0.0.1", forced.port) == "OK"
    sentinel = site.add_sentinel(f"sentinel known-replica m 127.0.0.1 {old.port}", quorum=1, port=forced.port)
    wait_until(lambda: [replica["flags"] for replica in sentinel.members("REPLICAS")] == ["slave"] * 2)
    forced.kill()
    site.detect_quickly()
    site.wait_for_primary(follower)
    assert old("CONFIG", "SET", "masterauth", "") == "OK"
    assert increment(follower) == 2


def test_a_sentinel_names_the_permission_that_it_lacks(site):
    """The ACL user that is enough for a Redis 8.8 sentinel has no REPLCONF."""
    user = ("user watch on >w allchannels +multi +slaveof +ping +exec +subscribe +config|rewrite +role +publish +info "
            "+client|setname +client|kill +script|kill")
    nodes = [site.add_data(*SYNC_LINES, user, program=None) for _ in range(2)]
    sentinel = site.add_sentinel("sentinel auth-user m watch", "sentinel auth-pass m w", quorum=1)
    site.wait_for_discovery()
    wait_until(lambda: "-replconf-denied" in sentinel.log_since_start())
    assert sentinel("SENTINEL", "FAILOVER", "m") == "OK"
    assert "needs +replconf" in refusal(sentinel)
    for node in nodes:
        assert node("ACL", "SETUSER", "watch", "+replconf") == "OK"
    wait_for_membership(*nodes)
    assert sentinel.log_since_start().count("-replconf-denied") == len(nodes)
    assert sentinel("SENTINEL", "FAILOVER", "m") == "OK"
    site.wait_for_primary(nodes[1])


def test_the_user_of_a_replica_cannot_give_the_orders_of_a_sentinel(site):
    """As in Redis 8.8, +replconf does not let a user change a node's role."""
    node = site.add_data(*SYNC_LINES, "user copy on >c +psync +replconf +ping", program=None)
    with node.client() as client:
        assert client("AUTH", "copy", "c") == "OK"
        for order in ("supervise", "yes"), ("fence", 9), ("lead", 9):
            assert "needs the permission to run REPLICAOF" in client("REPLCONF", *order)


@pytest.mark.axes("permissions")
@pytest.mark.parametrize("permissions", ["+replconf", "+psync +replconf +ping"])
def test_a_forged_record_changes_nothing(site, permissions):
    primary, member, _, sentinel = deploy(site, [f"user copy on >c {permissions}"], [], [])
    assert increment(primary) == 1
    saved, term = saved_record(primary)[:2], term_of(primary)
    own_id, member_id = (state(node)["acceptor"].split("-")[0] for node in (primary, member))
    with primary.client() as client:
        assert client("AUTH", "copy", "c") == "OK"
        for caller, later in itertools.product((2, own_id, member_id), (term + (1 << 32), 2**64 - 1)):
            for record in (f"{caller}-{later}-0-0-0-1-0,0", f"{caller}-{later}-{later}-1-0-1-1-{own_id},0,"):
                reply = client("REPLCONF", "acceptor", record)
                assert reply.startswith(f"primary {own_id}-{term}-{term}-" if "+psync" in permissions else "NOPERM")
    assert increment(primary) == 2 and primary("PING") == "PONG"
    assert saved_record(primary)[:2] == saved and term_of(primary) == term
    wait_until(lambda: "Ignoring REPLCONF acceptor from 127.0.0.1:" in primary.log_since_start())
    assert "change the password" in primary.log_since_start()
    assert member("REPLCONF", "fence", 2**64 - 1) == "ERR That term is implausibly far ahead of this node's"
    primary.kill()
    site.detect_quickly()
    wait_until(lambda: sentinel.master()["port"] != str(primary.port), seconds=90)
    new = next(node for node in site.data if str(node.port) == sentinel.master()["port"])
    site.wait_for_primary(new)
    assert increment(new) == 3


def test_a_member_whose_user_may_not_sync_names_the_permission(site):
    primary, replica, _ = deploy(site, [], [])
    assert primary("ACL", "SETUSER", "default", "-psync") == "OK" and primary("CLIENT", "KILL", "TYPE", "replica") == 1
    wait_until(lambda: "masteruser needs +psync" in state(replica).get("master_link_error", ""))


def test_a_replica_with_a_damaged_promise_does_not_use_up_the_terms(site, new_server):
    """The sentinel reads the promise of every node that it takes for a replica."""
    _, new, sentinel = deploy(site, [], [])
    assert sentinel.terminate() == 0
    site.sentinels.clear()
    damaged = new_server(start=False, args=SYNC | {"replica-priority": 0, "replicaof": ["127.0.0.1", 1]})
    text = b"4-%d-0-0-0-0-0,%d\n\n0 0 0 0\n0\n" % (2**64 - 1, int(state(new)["group_name"]))  # the format of version 0.2
    (damaged.data_dir / STATE_FILE).write_bytes(b"%s%d\n" % (text, crc64(text)))
    client = damaged.start().client()
    wait_until(lambda: state(client)["acceptor"].startswith(f"4-{2**64 - 1}-"))
    sentinel = site.add_sentinel(f"sentinel known-replica m 127.0.0.1 {damaged.port}", "sentinel failover-timeout m 600000", quorum=1)
    wait_until(lambda: [replica["runid"] and replica["flags"] for replica in sentinel.members("REPLICAS")] == ["slave"] * 2)
    assert sentinel("SENTINEL", "FAILOVER", "m") == "OK"
    wait_until(lambda: state(new)["role"] == "master")
    assert term_of(new) >> 32 == 1


@pytest.mark.axes("order")
@pytest.mark.parametrize("order", [(1, 2, 0), (0, 1, 2)], ids=["replicas-first", "primary-first"])
def test_the_setting_can_be_turned_on_in_any_order(site, order):
    nodes = [site.add_data("shards 2", program=None) for _ in range(3)]
    site.add_sentinel(quorum=1)
    for index in order:
        assert nodes[index]("CONFIG", "SET", "min-replicas-to-ack", 1) == "OK"
        if index == 0:
            wait_for_membership(*nodes)
    assert increment(nodes[0]) == 1
    assert (nodes[0].info()["sync_full"], nodes[0].info()["sync_partial_ok"]) == ("2", "0")


def test_writes_do_not_fail_while_a_replica_joins(site, new_server):
    primary, replica, _ = deploy(site, [], [])
    added = new_server(args=SYNC).client()
    assert increment(primary) == 1 and added("REPLICAOF", "127.0.0.1", primary.port) == "OK"
    with primary.client() as client:
        wait_until(lambda: int(client("INCR", "a")) and state(added)["member_replicas"] == "2")
    wait_for_membership(primary, replica, added)


def test_a_change_of_the_membership_causes_no_full_sync_however_small_the_backlog(site):
    primary, _, slow, _ = deploy(site, ["repl-backlog-size 16kb"], [], [])
    with primary.client() as client:
        wait_until(lambda: client("SET", "a", 1) == "OK")
        assert client("WAIT", 2, 0) == 2
    with suspended(slow):
        wait_for_membership(primary, site.add_data(*SYNC_LINES, program=None), replicas=3)
        for _ in range(8):
            wait_until(lambda: primary("SET", "large", "x" * 500000) == "OK")
    wait_for_membership(*site.data)
    assert (primary.info()["sync_full"], primary.info()["sync_partial_ok"]) == ("3", "0")


def test_a_crashed_replica_proves_nothing_even_if_its_file_was_read_only_at_the_start(site):
    """Its RDB file is still that of the clean stop, and lacks a write that it has acknowledged since."""
    primary, replica, _ = deploy(site, [], ["save 3600 1"])
    assert increment(primary) == 1 and replica.terminate() == 0
    file = replica.data_dir / STATE_FILE
    with mounted("--bind", "-o", "ro", file, file):
        replica.start()
        wait_until(lambda: state(replica)["master_link_status"] == "up")
    assert increment(primary) == 2
    for node in (primary, replica):
        node.kill()
    assert replica.start()("GET", "a") == b"1" and state(replica)["member_replicas"] == "0"


def test_a_stock_replica_neither_counts_nor_prevents_a_failover(site):
    """It could not vouch for a write that only it had acknowledged."""
    old, new = (site.add_data(*SYNC_LINES, program=None) for _ in range(2))
    stock = site.add_data("replica-priority 1", program=PEER)
    sentinel = site.add_sentinel(quorum=1)
    site.wait_for_discovery()
    wait_for_membership(old, new)
    assert sentinel("SENTINEL", "FAILOVER", "m") == "OK"
    site.wait_for_primary(new)
    assert increment(new) == 1
    wait_until(lambda: ask(stock, "GET", "a") == b"1" and state(stock)["master_port"] == str(new.port))
    old.kill()
    assert ask(new, "CONFIG", "SET", "min-replicas-ack-timeout", 300) == "OK"
    assert ask(new, "INCR", "a").code in ("NOREPLICAS", "UNCONFIRMED")


@pytest.mark.axes("keeps_files")
@pytest.mark.parametrize("keeps_files", [True, False], ids=["own-directory", "new-directory"])
def test_a_primary_that_restarts_empty_is_replaced_and_empties_no_replica(site, keeps_files):
    old, new, _, sentinel = deploy(site, [], [], ["replica-priority 200"])
    assert increment(old) == 1 and sentinel.terminate() == 0  # or it would fail over at once
    wait_until(lambda: new("GET", "a") == b"1")
    old.kill()
    if not keeps_files:
        (old.data_dir / STATE_FILE).unlink()
    old.start()
    wait_until(lambda: "it may lack acknowledged writes" in state(new).get("master_link_error", ""))
    wait_until(lambda: isinstance(old("PING"), Error))
    assert old("GET", "a").code == "MASTERDOWN" and new("GET", "a") == b"1"
    assert sentinel.start()("SENTINEL", "DEBUG", *FAST) == "OK"
    wait_until(lambda: ask(old, "GET", "a") == b"1" and state(old)["role"] == "slave", seconds=90)


def test_a_group_continues_after_a_clean_restart_of_all_nodes(site):
    *nodes, sentinel = deploy(site, *[["appendonly yes"]] * 2)
    assert increment(nodes[0]) == 1
    for node in sentinel, *nodes:
        assert node.terminate() == 0
    for node in *nodes, sentinel:
        node.start()
    assert increment(nodes[0]) == 2


@pytest.mark.slow
def test_a_fence_survives_a_crash_and_the_primary_recovers_from_an_abandoned_election(site):
    primary, replica, _ = deploy(site, [], [])
    term = 7 << 32
    assert replica("REPLCONF", "FENCE", term) == "OK"
    wait_until(lambda: state(replica)["acceptor"].split("-")[1] == str(term))
    assert replica("REPLCONF", "LEAD", term + 1).code == "ERR"
    replica.kill()
    replica.start()
    assert increment(primary) == 1
    assert term_of(primary) > term


def test_accepting_the_primarys_data_releases_a_group_that_has_no_proof(site):
    """The member that stays away may have writes that the others have lost."""
    *nodes, away, _ = deploy(site, [], [], [])
    for node in *nodes, away:
        node.kill()
    for node in nodes:
        node.start()
    wait_until(lambda: isinstance(nodes[0]("PING"), Error))
    assert "REPLGROUP ACCEPT-DATA" in nodes[0]("GET", "a")
    assert nodes[1]("REPLGROUP", "ACCEPT-DATA") == "ERR This node is a replica. Send the command to the primary"
    assert nodes[0]("REPLGROUP", "ACCEPT-DATA") == "OK"
    wait_for_membership(*nodes)
    assert increment(nodes[0]) == 1


def test_an_attempt_that_waits_for_a_proof_ends_when_the_primarys_data_is_accepted(site):
    primary, replica, sentinel = deploy(site, [], [])
    assert increment(primary) == 1
    for node in replica, primary:
        node.kill()
    primary.start()
    assert sentinel("SENTINEL", "DEBUG", "ping-period", 30000) == "OK"  # the attempt waits twice as long
    site.detect_quickly()
    wait_until(lambda: all(event in sentinel.log_since_start() for event in ("+failover-state-select-slave", "+sdown slave")))
    assert primary("REPLGROUP", "ACCEPT-DATA") == "OK"
    wait_until(lambda: "-sdown master" in sentinel.log_since_start())
    replica.start()
    wait_until(lambda: "failover_in_progress" not in sentinel.master()["flags"])
    assert "+failover-state-fence-slaves" not in sentinel.log_since_start()


def test_a_group_recovers_from_a_restart_without_the_setting(site):
    *nodes, _ = deploy(site, [], [])
    for node in nodes:
        node.kill()
    for node in nodes:
        node.file.write_text(node.file.read_text() + "min-replicas-to-ack 0\n")
        node.start()
    for node in nodes:
        assert node("CONFIG", "SET", "min-replicas-to-ack", 1) == "OK"
    wait_until(lambda: any(ask(node, "SET", "a", 1) == "OK" for node in nodes))


def test_a_chained_replica_is_no_member_and_follows_through_a_failover(site, new_server):
    old, new, sentinel = deploy(site, [], [])
    server = new_server(args=SYNC | {"replicaof": ["127.0.0.1", new.port], "replica-priority": 0})

    def chained(*command):
        """Uses a new connection, because the sentinel may find this node and disconnect its clients."""
        with server.client() as client:
            return client(*command)

    assert increment(old) == 1
    wait_until(lambda: chained("GET", "a") == b"1")
    assert (state(old)["member_replicas"], state(chained)["member_replicas"]) == ("1", "0")
    assert sentinel("SENTINEL", "FAILOVER", "m") == "OK"
    site.wait_for_primary(new)
    wait_for_membership(old, new, chained)
    assert increment(new) == 2
    wait_until(lambda: ask(chained, "GET", "a") == b"2")


def test_stock_sentinels_and_failover_still_work(site):
    old, new, ours = deploy(site, [], [])
    assert ours.terminate() == 0
    site.sentinels.clear()
    stock = site.add_sentinel(quorum=1, program=PEER)
    site.wait_for_discovery()
    assert stock("SENTINEL", "FAILOVER", "m") == "OK"
    site.wait_for_primary(new)
    wait_until(lambda: state(old)["role"] == "slave")
    assert increment(new) == 1
    ours.stop()
    assert stock.terminate() == 0
    assert new("FAILOVER") == "OK"
    wait_until(lambda: state(old)["role"] == "master")
    assert increment(old) == 2


@pytest.mark.parametrize("argument", ["acceptor 1-2,0", "acceptor 2-0-0-0-0-0-0", "acceptor 2-0-0-0-0-0-1,0", "acceptor 2-0-0-0-0-0-1-4-4,0,,",
                                      "fence 0", "lead x", "supervise no"])
def test_malformed_election_commands_are_refused(client, argument):
    assert client("REPLCONF", *argument.split()) == "ERR syntax error"


@pytest.mark.slow
def test_a_cluster_replica_refuses_without_a_proof_beside_stock_voters(new_server):
    old, *voters = create_cluster(new_server, primaries=[None, PEER, PEER])
    first, second = Node(new_server), Node(new_server)
    meet([old, *voters, first, second])
    for node in (old, first, second):
        assert node("CONFIG", "SET", *(word for pair in SYNC.items() for word in pair)) == "OK"
    for node in (first, second):
        replicate(node, old)
    wait_for_membership(old, first, second)
    wait_until(lambda: all(node.nodes()[first.id].primary == old.id for node in (*voters, old, second)))
    wait_until(lambda: old("SET", "b", 1) == "OK")
    assert first("CLUSTER", "FAILOVER") == "OK"
    wait_until(lambda: old.follows(first) and second.follows(first))
    wait_until(lambda: first("GET", "b") == b"1")

    for node in (first, second):
        node.server.kill()
    for node in (*voters, old):
        assert node("CONFIG", "SET", "cluster-node-timeout", 1000) == "OK"
    wait_until(lambda: b"2 of the 3 members" in old("CLUSTER", "INFO"))
    assert old("CLUSTER", "FAILOVER", "FORCE") == "OK"
    wait_until(old.is_primary)
    assert not any("extension" in node.server.log() for node in voters)


def test_a_superseded_primary_counts_no_keys_but_delivers_messages(new_server):
    """The primary has crashed, and its replica may not replace it."""
    old, replica = create_cluster(new_server, 1, 1, args={"min-replicas-to-ack": 1, "min-replicas-ack-timeout": 600000,
                                                          "cluster-replica-no-failover": "yes"})
    wait_for_membership(old, replica)
    old.server.kill()
    client = old.server.start().client()
    wait_until(lambda: isinstance(client("PING"), Error) and b"cluster_state:ok" in client("CLUSTER", "INFO"))
    assert [client.do(line).code for line in ("CLUSTER COUNTKEYSINSLOT 1", "CLUSTER GETKEYSINSLOT 1 1")] == ["MASTERDOWN"] * 2
    assert client.pipeline("SPUBLISH channel hello", "PUBLISH channel hello") == [0, 0]


def test_a_takeover_counts_once_a_replica_follows_it(new_server):
    old, new = create_cluster(new_server, 1, 1, args={"min-replicas-to-ack": 1})
    wait_for_membership(old, new)
    term = term_of(new)
    with suspended(old.server):
        assert new("CLUSTER", "FAILOVER", "TAKEOVER") == "OK"
        wait_until(lambda: state(new)["role"] == "master")
        assert term_of(new) == term
    assert increment(new) == 1
    assert term_of(old) == term_of(new) > term


def test_a_cluster_replica_stays_a_member_under_a_successor_that_it_has_never_seen(new_server):
    """It cannot tell that the successor is of its own shard. With both replicas needed, a new ID would never be admitted."""
    args = {"min-replicas-to-ack": 1, "cluster-node-timeout": 60000}
    old, deaf = create_cluster(new_server, 1, 1, args=args)
    wait_for_membership(old, deaf)
    assert deaf("DEBUG", "DROP-CLUSTER-PACKET-FILTER", -2) == "OK"
    new = Node(new_server, args=args)
    assert new("CLUSTER", "MEET", "127.0.0.1", old.port, old.bus_port) == "OK"
    wait_until(lambda: old.id in new.nodes() and new.id in old.nodes())
    replicate(new, old)
    wait_until(lambda: old.nodes()[new.id].primary == old.id)
    nodes = old, deaf, new
    wait_for_membership(*nodes)
    for node in nodes:
        assert node("CONFIG", "SET", "min-replicas-to-ack", 2) == "OK"
    wait_until(lambda: all(state(node)["acceptor"].split("-")[5:7] == ["2", "3"] for node in nodes))  # needed, settled
    assert new("CLUSTER", "FAILOVER") == "OK"
    wait_until(lambda: old.follows(new))

    assert deaf("DEBUG", "DROP-CLUSTER-PACKET-FILTER", -1) == "OK"
    for node in nodes:  # the dropped pings would be awaited for half the node timeout
        assert node("DEBUG", "CLUSTERLINK", "KILL", "ALL", "ALL") == "OK"
    wait_until(lambda: deaf.follows(new))
    wait_until(lambda: new("SET", "a", 1) == "OK")


def test_the_only_replica_counts_again_after_a_stay_in_another_shard(new_server):
    """It returns with a new ID, so its former self must be removed, like a replica that has lost its files."""
    home, other, traveller, resident = create_cluster(new_server, 2, 2, args={"min-replicas-to-ack": 1})
    wait_for_membership(home, traveller)
    replicate(traveller, other)
    wait_for_membership(other, traveller, resident)
    replicate(traveller, home)
    wait_until(lambda: f"These are away: {traveller.address}." in home.server.log())
    assert home("REPLGROUP", "REMOVE", traveller.address) == "OK"
    wait_until(lambda: home("SET", "b", 1) == "OK")


def test_a_reset_replica_returns_without_its_promise_from_a_failed_election(new_server):
    """It would make the primary renew its term, for which too few nodes can vouch."""
    primary, healthy, reset, dead = nodes = create_cluster(new_server, 1, 3, args={"min-replicas-to-ack": 1})
    wait_for_membership(*nodes)
    dead.server.kill()
    promised = int(state(reset)["acceptor"].split("-")[1])
    assert reset("REPLCONF", "fence", promised + (1 << 32)) == reset("CLUSTER", "RESET") == "OK"
    assert reset("CLUSTER", "MEET", "127.0.0.1", primary.port, primary.bus_port) == "OK"
    wait_until(lambda: primary.id in reset.nodes())
    replicate(reset, primary)
    wait_until(lambda: healthy.follows(primary) and primary("SET", "b", 1) == "OK")


# ---- groups, addresses and REPLGROUP ----


def restore_snapshot(primary):
    assert primary("SAVE") == "OK"
    backup = (primary.data_dir / "dump.rdb").read_bytes()
    return lambda: (primary.data_dir / "dump.rdb").write_bytes(backup)


def restore_empty_directory(primary):
    restore = restore_snapshot(primary)
    return lambda: ((primary.data_dir / STATE_FILE).unlink(), restore())


def restore_aof(primary):
    """Leaves the files of the later clean stop in place, as a point-in-time recovery does."""
    contents = {file: file.read_bytes() for file in (primary.data_dir / "appendonlydir").iterdir()}
    return lambda: [file.write_bytes(content) for file, content in contents.items()]


@pytest.mark.axes("prepare", "lines")
@pytest.mark.parametrize("prepare, lines", [(restore_snapshot, ["save 3600 1"]), (restore_empty_directory, ["save 3600 1"]),
                                            (restore_aof, ["appendonly yes", "appendfsync always"])],
                         ids=["snapshot", "without-state-file", "point-in-time"])
def test_the_restore_of_the_guide_lasts(site, prepare, lines):
    primary, replica, sentinel = deploy(site, lines, [])
    assert increment(primary) == 1
    restore = prepare(primary)
    assert increment(primary) == 2
    assert sentinel.terminate() == primary.terminate() == 0
    restore()
    primary.start()
    wait_until(lambda: primary("REPLGROUP", "ACCEPT-DATA") == "OK")  # it may still be loading
    wait_until(lambda: replica("GET", "a") == b"1" and term_of(replica) == term_of(primary) != 0)
    assert sentinel.start()("SENTINEL", "DEBUG", *FAST) == "OK"
    site.wait_for_discovery()
    assert increment(primary) == 2
    wait_until(lambda: sentinel("SENTINEL", "FAILOVER", "m") == "OK")
    site.wait_for_primary(replica)
    assert increment(replica) == 3


def test_an_empty_replacement_of_the_only_replica_counts_once_the_old_one_is_removed(site):
    primary, replica, _ = deploy(site, [], [])
    own, address = (f"127.0.0.1:{node.port}" for node in (primary, replica))
    assert increment(primary) == 1
    assert members(primary) == sorted([(own, "settled", "self"), (address, "settled", "up")])
    assert "still connected" in primary("REPLGROUP", "REMOVE", address) and "Fail over first" in primary("REPLGROUP", "LEAVE")
    replica.kill()
    (replica.data_dir / STATE_FILE).write_text("damaged")
    replica.start()
    wait_until(lambda: "is unreadable or damaged" in replica.log_since_start())
    wait_until(lambda: f"These are away: {address}." in primary.log_since_start())
    assert primary("SET", "b", 1).code == "NOREPLICAS"
    assert primary("REPLGROUP", "REMOVE", address) == "OK"
    assert increment(primary) == 2
    assert members(primary) == sorted([(own, "settled", "self"), (address, "settled", "up")])


def test_a_primary_names_two_replicas_that_share_a_state_file(site, new_server):
    primary, original, _ = deploy(site, [], [])
    assert increment(primary) == 1  # so the file has the replica's ID
    copy = new_server(start=False, args=SYNC | {"replicaof": ["127.0.0.1", primary.port]})
    (copy.data_dir / STATE_FILE).write_bytes((original.data_dir / STATE_FILE).read_bytes())
    copy.start()
    line = wait_until(lambda: next((line for line in primary.log_since_start().splitlines() if "have the same ID" in line), None))
    assert f":{original.port} " in line and f":{copy.port} " in line and "REPLGROUP LEAVE" in line
    assert copy.client()("REPLGROUP", "LEAVE") == "OK"
    wait_for_membership(primary, original, replicas=2)


def test_replgroup_is_for_administrators_and_needs_no_setting(client):
    assert client.pipeline("REPLGROUP ACCEPT-DATA", "REPLGROUP LEAVE", "REPLGROUP MEMBERS") == ["OK", "OK", []]
    assert "has no current term" in client("REPLGROUP", "REMOVE", "h:1")
    for name, category in itertools.product(("accept-data", "leave", "members", "remove"), ("admin", "dangerous")):
        assert f"replgroup|{name}".encode() in client("ACL", "CAT", category)
    assert "ACCEPT-DATA" in client("REPLGROUP", "HELP")


def test_a_replica_in_another_group_is_not_promoted_and_returns(site):
    """There it has a later term, and a membership of two in which it needs nobody to vouch."""
    other_site = Deployment()
    try:
        other, resident, other_sentinel = deploy(other_site, [], [])
        assert other_sentinel.terminate() == resident.terminate() == 0 and other("REPLGROUP", "ACCEPT-DATA") == "OK"
        primary, visitor, sentinel = deploy(site, [], [])
        assert increment(primary) == 1 and sentinel("SENTINEL", "SET", "m", "failover-timeout", 600000) == "OK"
        assert sentinel("SENTINEL", "DEBUG", "publish-period", 600000) == "OK"  # or it soon points the visitor back
        term = term_of(primary)
        assert visitor("REPLICAOF", "127.0.0.1", other.port) == "OK"
        wait_until(lambda: other("SET", "a", 100) == "OK")
        wait_until(lambda: [(r["master-port"], r["master-link-status"]) for r in sentinel.members("REPLICAS")] == [(str(other.port), "ok")])
        assert sentinel("SENTINEL", "FAILOVER", "m") == "OK"
        assert "not known to be of this primary's group" in refusal(sentinel)
        assert visitor("REPLICAOF", "127.0.0.1", primary.port) == "OK"
        wait_until(lambda: len(members(primary)) == 3)  # it has a new ID
        wait_until(lambda: primary("REPLGROUP", "REMOVE", f"127.0.0.1:{visitor.port}") == "OK")
        assert increment(primary) == 2 and term_of(primary) == term
    finally:
        other_site.stop()


def test_a_failover_does_not_take_back_a_forgotten_member_from_another_group(site):
    """The membership still has its address. Both groups are named m, so a hello through it would also mix up their sentinels."""
    old, loyal, moved, sentinel = deploy(site, [], [], [])
    with contextlib.ExitStack() as stack:
        stack.callback((other_site := Deployment()).stop)
        *others, other_sentinel = deploy(other_site, [], [])
        assert sentinel.terminate() == 0
        site.sentinels.clear()
        old.kill()
        assert moved("REPLICAOF", "127.0.0.1", others[0].port) == "OK"
        wait_for_membership(*others, moved)
        sentinel = site.add_sentinel(f"sentinel known-replica m 127.0.0.1 {loyal.port}", quorum=1)
        site.detect_quickly()
        wait_until(lambda: str(others[0].port) in [r["master-port"] for r in sentinel.members("REPLICAS")])
        assert force_failover(sentinel, loyal, moved) == [loyal]
        wait_until(lambda: [r["port"] for r in sentinel.members("REPLICAS")] == [str(old.port)])
        assert state(moved)["master_port"] == str(others[0].port)
        assert sentinel.members("SENTINELS") == other_sentinel.members("SENTINELS") == []


def test_a_sentinel_finds_a_member_that_the_primary_has_never_reported(site):
    """The sentinel starts after the primary has died, and knows only one replica."""
    old, known, added, sentinel = deploy(site, [], [], [])
    assert increment(old) == 1 and sentinel.terminate() == 0
    site.sentinels.clear()
    old.kill()
    sentinel = site.add_sentinel(f"sentinel known-replica m 127.0.0.1 {known.port}", quorum=1)
    site.detect_quickly()
    wait_until(lambda: sentinel.master()["port"] != str(old.port), seconds=90)
    assert sentinel("SENTINEL", "SET", "m", "down-after-milliseconds", 600000) == "OK"
    wait_until(lambda: any(ask(node, "SET", "b", 1) == "OK" and ask(node, "GET", "a") == b"1" for node in (known, added)), seconds=90)
