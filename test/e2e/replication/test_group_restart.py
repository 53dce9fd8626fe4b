"""Under min-replicas-to-ack, what a group does when its nodes restart from their files."""

import concurrent.futures
import contextlib
import os
import shutil
import subprocess

import pytest

from support.cluster import create_cluster
from support.failpoints import failpoint_program
from support.mounts import mounted
from support.resp import Closed, Error
from support.sentinel import FAST
from support.server import ServerDied, free_port
from support.sync_election import (ALWAYS, STATE_FILE, SYNC_LINES, ask, await_failover, block_state_file, crash, deploy,
                                   force_failover, increment, lose_page_cache, state, term_of, wait_for_aofs,
                                   wait_for_membership, write_to_all)
from support.wait import wait_for_info, wait_until

KEYS = [f"key{i}" for i in range(8)]
SCRIPT = "for _, key in ipairs(KEYS) do redis.call('INCR', key) end return tonumber(redis.call('GET', KEYS[1]))"


def aof_of(node):
    return node.data_dir / "appendonlydir"


def crash_during_writes(primary, nodes):
    """Increments all KEYS together, and returns the last value that was acknowledged."""
    values = []

    def write():
        with contextlib.suppress(Closed, OSError), primary.client() as client:
            while True:
                script, *_, transaction = client.pipeline(("EVAL", SCRIPT, len(KEYS), *KEYS), "MULTI", *(("INCR", key) for key in KEYS), "EXEC")
                if not isinstance(script, Error) and not isinstance(transaction, Error):
                    values.append(transaction[0])

    with concurrent.futures.ThreadPoolExecutor() as pool:
        pool.submit(write)
        try:
            wait_until(lambda: len(values) > 10)
        finally:
            crash(*nodes)
    return values[-1]


@pytest.mark.parametrize("shards", [2, pytest.param(16, marks=pytest.mark.slow)])
def test_a_group_returns_by_itself_after_all_nodes_have_crashed(site, shards, tiered):
    """A later crash comes as soon as writes work, when the former primary may not have synced yet."""
    *nodes, _ = deploy(site, *[[*ALWAYS, f"shards {shards}"]] * 3)
    primary = nodes[0]
    write_to_all(primary, 2)
    for _ in range(tiered(2, 10)):
        acknowledged = crash_during_writes(primary, nodes)
        for node in nodes:
            node.start()
        primary = await_failover(site, nodes)
        (value,) = set(ask(primary, "MGET", *KEYS))
        assert int(value) >= acknowledged


def test_the_replica_with_the_writes_replaces_a_primary_that_does_not_return(site):
    """That replica starts last, with another number of shards, and after the sentinel has given up."""
    old, behind, current, sentinel = deploy(site, ALWAYS, [*ALWAYS, "replica-priority 1"], ALWAYS)
    assert write_to_all(old, 2) == 1
    behind.kill()
    assert increment(old) == 2
    rewrites = current.info()["aof_rewrites"]
    assert not isinstance(current("BGREWRITEAOF"), Error)
    wait_until(lambda: current.info()["aof_rewrites"] != rewrites)
    crash(old, current)
    behind.start()
    assert sentinel("SENTINEL", "SET", "m", "failover-timeout", 600000) == "OK"
    site.detect_quickly()
    wait_until(lambda: "-failover-abort-no-proof" in sentinel.log_since_start())
    current.flags = ["--shards", "3"]
    current.start()
    site.wait_for_primary(current)
    assert increment(current) == 3


def test_no_replica_is_chosen_without_a_proof_while_it_loads_its_data(site):
    """After a power cut, a sentinel can learn only from the nodes that they have min-replicas-to-ack."""
    old, behind, current, sentinel = deploy(site, ALWAYS, ALWAYS, ALWAYS)
    assert increment(old) == 1 and old("MSET", *range(20000)) == "OK"
    wait_for_aofs(old, 2)
    rewrites = behind.info()["aof_rewrites"]
    wait_until(lambda: not isinstance(behind("BGREWRITEAOF"), Error))
    wait_until(lambda: (info := behind.info())["aof_rewrites"] != rewrites and info["aof_rewrite_in_progress"] == "0")
    behind.kill()
    assert increment(old) == 2
    crash(old, current, sentinel)
    behind.flags = ["--key-load-delay", "20000"]
    behind.start(wait=False)
    assert sentinel.start()("SENTINEL", "DEBUG", *FAST) == "OK"
    wait_until(lambda: any(replica["runid"] for replica in sentinel.members("REPLICAS")))
    site.detect_quickly()
    wait_until(lambda: any(words in sentinel.log_since_start() for words in ("+selected-slave", "is still loading")))
    assert "+selected-slave" not in sentinel.log_since_start()
    assert behind("CONFIG", "SET", "key-load-delay", 0) == "OK"
    site.wait_for_primary(current.start())
    assert increment(current) == 3


def test_a_crashed_primary_is_replaced_while_it_loads_its_data(site):
    """With a password, a replica gets past PING, and must not advise ACCEPT-DATA or LEAVE for a primary that only loads."""
    lines = [*SYNC_LINES, "shards 1", "requirepass secret", "masterauth secret"]
    old, *replicas = (site.add_data(*lines, login=["secret"], program=None) for _ in range(3))
    site.add_sentinel("sentinel auth-pass m secret", quorum=1)
    site.wait_for_discovery()
    wait_for_membership(old, *replicas)
    assert increment(old) == 1 and old("MSET", *range(20000)) == "OK" and old("SAVE") == "OK"
    old.kill()
    old.flags = ["--key-load-delay", "50000"]
    old.start(wait=False)
    wait_until(lambda: "is still loading" in state(replicas[0]).get("master_link_error", ""))
    assert increment(await_failover(site, replicas)) == 2 and ask(old, "PING").code == "LOADING"


def test_a_replica_that_returns_after_a_forced_failover_does_not_wait_for_the_failover_timeout(site):
    old, new, absent, sentinel = deploy(site, [], [], [])
    assert write_to_all(old, 2) == 1 and sentinel("SENTINEL", "SET", "m", "failover-timeout", 600000) == "OK"
    crash(old, absent)
    site.detect_quickly()
    wait_until(lambda: sentinel("SENTINEL", "FAILOVER", "m", "FORCE") and state(new)["role"] == "master")
    site.wait_for_primary(new)
    absent.start()
    assert increment(new) == 2


def test_a_replica_does_not_take_a_loading_primary_for_one_without_the_setting(new_server):
    """The empty replica would tell the electors that it needs no proof. With a password, its PING does not get -LOADING."""
    primary = new_server(shards=1)
    assert primary.client().pipeline(("MSET", *range(20000)), "SAVE") == ["OK", "OK"]
    primary.kill()
    primary.start(wait=False, args={"min-replicas-to-ack": 1, "requirepass": "secret", "key-load-delay": 20000})
    replica = new_server(shards=1, args={"min-replicas-to-ack": 1, "masterauth": "secret", "replicaof": ["127.0.0.1", primary.port]}).client()
    wait_until(lambda: "loading" in state(replica).get("master_link_error", ""))
    primary.kill()
    assert state(replica)["acceptor"].split("-")[5] == "1"


def test_a_forced_failover_prefers_a_crashed_replica_to_one_that_is_behind_its_claim(site):
    old, behind, current, sentinel = deploy(site, [], [], ALWAYS)
    assert write_to_all(old, 2) == 1 and behind("CONFIG", "SET", "masterauth", "wrong") == "OK"
    wait_until(lambda: behind("CLIENT", "KILL", "TYPE", "master") == 0 and state(old)["connected_slaves"] == "1")
    assert increment(old) == 2
    crash(current, old)
    run_id = current.start().info()["run_id"]
    wait_until(lambda: (run_id, "slave") in [(replica["runid"], replica["flags"]) for replica in sentinel.members("REPLICAS")])
    assert force_failover(sentinel, behind, current) == [current]


def test_a_cluster_returns_by_itself_after_all_nodes_have_crashed(new_server, monkeypatch):
    nodes = create_cluster(new_server, 1, 2, args={"min-replicas-to-ack": 1, "appendonly": "yes", "appendfsync": "always"})
    wait_for_membership(*nodes)
    wait_until(lambda: nodes[0].client.pipeline("SET a 1", "WAIT 2 0") == ["OK", 2])
    crash(*(node.server for node in nodes))
    for node in nodes:
        monkeypatch.setattr("support.server.free_port", lambda _: node.port)
        node.server.args["cluster-node-timeout"] = 1000
        node.start()
    wait_until(lambda: any(node("GET", "a") == b"1" for node in nodes), seconds=90)


def test_a_replica_that_has_moved_to_another_shard_proves_nothing_there_after_a_crash(new_server, monkeypatch):
    """It was an only replica, so its claim would be a whole proof."""
    args = {"min-replicas-to-ack": 1, "appendonly": "yes", "appendfsync": "always"}
    home, target, voter, moved, own = create_cluster(new_server, 3, 2, args=args)
    for primary, replica, key in (home, moved, "b"), (target, own, "c"):
        wait_for_membership(primary, replica)
        wait_until(lambda: primary("SET", key, 1) == "OK")
    assert own("CONFIG", "SET", "cluster-replica-no-failover", "yes") == "OK"  # or it might win the race
    crash(target.server)
    assert moved("CLUSTER", "REPLICATE", target.id) == "OK"
    crash(moved.server)
    monkeypatch.setattr("support.server.free_port", lambda _: moved.port)
    moved.start()
    for node in home, voter, moved, own:
        assert node("CONFIG", "SET", "cluster-node-timeout", 500) == "OK"
    wait_until(lambda: moved.is_primary() or "Not replacing the failed primary" in moved.server.log())
    assert not moved.is_primary() and term_of(moved) == 0
    assert own("CONFIG", "SET", "cluster-replica-no-failover", "no") == "OK"
    wait_until(lambda: moved.follows(own))


def test_a_moved_replica_keeps_its_claim_in_the_new_shard_through_a_crash(new_server):
    """Otherwise it could not vouch for the writes that it has acknowledged there, and the shard would stay down."""
    home, target, moved, own = create_cluster(new_server, 2, 2, args={"min-replicas-to-ack": 1, "appendonly": "yes", "appendfsync": "always"})
    for primary, replica in (home, moved), (target, own):
        wait_for_membership(primary, replica)
    assert moved("CLUSTER", "REPLICATE", target.id) == "OK"
    wait_for_membership(target, moved, own)
    assert target.client.pipeline("SET a 1", "WAIT 2 0") == ["OK", 2]
    term = term_of(target)
    crash(target.server, moved.server)
    moved.start()
    assert term_of(moved) == term


def save_as_primary(winner, old):
    """Changes the nodes.conf of a stopped replica, as its election does before it takes the role."""
    path = winner.server.data_dir / "nodes.conf"
    lines = {line.split()[0]: line.split() for line in path.read_text().splitlines()}
    lines[winner.id][2:4], lines[winner.id][6], lines["vars"][2] = ["myself,master", "-"], "9", "9"
    lines[winner.id].append(lines[old.id].pop())
    path.write_text("".join(" ".join(line) + "\n" for line in lines.values()))


@pytest.mark.parametrize("stop, is_behind", [("crash", False), ("crash", True), ("clean", False), ("copy", False)])
def test_the_winner_of_an_election_counts_if_it_was_stopped_before_it_took_the_role(new_server, monkeypatch, stop, is_behind):
    """The old primary does not return. A winner that is behind vouches for the other replica. Copied files do not count."""
    args = {"min-replicas-to-ack": 1, "appendonly": "yes", "appendfsync": "everysec" if stop == "clean" else "always",
            "repl-ping-replica-period": 3600}
    nodes = old, winner, other = create_cluster(new_server, 1, 2, args=args)
    wait_for_membership(*nodes)
    wait_until(lambda: old.client.pipeline("SET a 1", "WAIT 2 0") == ["OK", 2])
    wait_until(lambda: all("aof_rewrite_in_progress:0" in node("INFO").decode() for node in nodes))
    term = term_of(winner) + (1 << 32)
    assert winner("REPLCONF", "fence", term) == "OK"
    wait_until(lambda: f"-{term}-" in state(winner)["acceptor"])
    if stop in ("clean", "copy"):
        assert winner.server.terminate() == 0
    else:
        crash(winner.server)
    assert not is_behind or old("SET", "a", 2) == "OK"
    crash(old.server)
    if stop == "clean":
        assert other.server.terminate() == 0
    else:
        crash(other.server)
    save_as_primary(winner, old)
    if stop == "copy":
        path = winner.server.data_dir / STATE_FILE
        os.replace(shutil.copy(path, f"{path}.copy"), path)
    for node in winner, other:
        monkeypatch.setattr("support.server.free_port", lambda _: node.port)
        node.server.args["cluster-node-timeout"] = 500
        node.start()
    if stop == "copy":
        wait_until(lambda: other.nodes()[other.id].primary == winner.id and "fail" in winner.nodes()[old.id].flags)
        assert "Fencing" not in winner.server.log() + other.server.log() and "health_status:superseded" in winner("INFO").decode()
        return
    if is_behind:
        wait_until(lambda: other("GET", "a") == b"2" and other("SET", "b", 1) == "OK")
    else:  # group_sim also waits for a write, which takes five more seconds
        wait_until(lambda: term_of(winner) > term and "health_status:superseded" not in winner("INFO").decode())


@pytest.mark.parametrize("changes, is_power_cut, has_claim", [
    (["appendfsync everysec"], False, True), (["appendfsync no"], False, True), (["appendfsync everysec"], True, False),
    (["appendfsync everysec", "appendfsync always"], True, True), (["appendonly no"], False, False), (["appendonly no", "appendonly yes"], True, True)],
    ids=["everysec", "no", "everysec-power-cut", "always-again", "aof-off", "aof-again"])
def test_a_claim_survives_only_a_crash_that_its_writes_survive(site, changes, is_power_cut, has_claim):
    primary, replica, _ = deploy(site, [], ALWAYS)
    last = increment(primary)
    for change in changes:
        assert replica("CONFIG", "SET", *change.split()) == "OK"
        wait_until(lambda: (info := replica.info())["aof_rewrite_in_progress"] == info["aof_rewrite_scheduled"] == "0")
        last = increment(primary)
    crash(primary, replica)
    if is_power_cut:
        lose_page_cache(replica)
    assert (term_of(replica.start()) != 0) == has_claim
    assert not has_claim or replica("GET", "a") == b"%d" % last


@pytest.mark.parametrize("failpoint", ["dir_fsync", "aof_write"])
def test_a_crash_during_the_first_start_with_appendfsync_always_keeps_the_evidence_of_the_clean_stop(site, monkeypatch, failpoint):
    """The stop was under everysec. The start also changes the number of shards."""
    primary, replica, _ = deploy(site, ["repl-ping-replica-period 3600"], ["appendonly yes"])
    assert write_to_all(primary, 1) == 1
    wait_for_aofs(primary, 1)
    primary.kill()
    wait_until(lambda: state(replica)["master_link_status"] == "down")
    term = term_of(replica)
    assert replica.terminate() == 0
    replica.program, replica.flags = failpoint_program(), ["--appendfsync", "always", "--shards", "3"]
    for skip in range(3):
        monkeypatch.setenv("BASALT_FAILPOINT", f"{failpoint} exit 1 {skip}")
        with contextlib.suppress(ServerDied):
            replica.start().kill()
    monkeypatch.delenv("BASALT_FAILPOINT")
    assert term_of(replica.start()) == term != 0
    site.detect_quickly()
    site.wait_for_primary(replica)


def truncate(directory):
    (segment,) = directory.glob("*.seg")
    data = segment.read_bytes()
    segment.write_bytes(data[:data.lower().index(b"incr")])


def replace_by_copy(directory):
    shutil.copytree(directory.rename(directory.with_name("original")), directory)


def damage_state_file(directory):
    file = directory.with_name(STATE_FILE)
    file.write_bytes(file.read_bytes().replace(b"127.0.0.1", b"127.0.0.2"))


@pytest.mark.parametrize("change, reason", [(truncate, "has lost writes"), (replace_by_copy, "are copies"), (damage_state_file, "is unreadable")])
def test_a_crashed_replica_proves_nothing_with_changed_files(site, change, reason):
    primary, replica, _ = deploy(site, [], [*ALWAYS, "shards 1"])
    assert write_to_all(primary, 1) == 1
    crash(primary, replica)
    change(aof_of(replica))
    assert term_of(replica.start()) == 0
    wait_until(lambda: reason in replica.log_since_start())


def test_a_proof_from_before_a_crash_promotes_nobody(site):
    primary, replica, _ = deploy(site, [], ALWAYS)
    assert increment(primary) == 1
    primary.kill()
    term = 7 << 32
    assert replica("REPLCONF", "FENCE", term) == "OK"
    wait_until(lambda: state(replica)["acceptor"].split("-")[1] == str(term))
    replica.kill()
    assert term_of(replica.start()) != 0 and replica("REPLCONF", "LEAD", term).code == "ERR"


def test_a_replica_with_a_full_disk_vouches_after_a_crash(site, tmp_path):
    with mounted("-t", "tmpfs", "-o", "size=16m", "tmpfs", tmp_path):
        *nodes, _ = old, new, full, _ = deploy(site, ALWAYS, ALWAYS, [*ALWAYS, f"dir {tmp_path}", "replica-priority 0"])
        assert write_to_all(old, 2) == 1
        with pytest.raises(OSError):
            (tmp_path / "filler").write_bytes(bytes(16 << 20))
        assert old("SET", "large", bytes(2 << 20)) == "OK" and increment(old) == 2
        wait_until(lambda: full.info()["health_status"] == "replica-aof-error")
        crash(*nodes)
        for node in nodes:
            node.start()
        assert await_failover(site, nodes) is new and increment(new) == 3


def test_a_replica_joins_only_once_it_could_vouch_after_a_power_cut(site):
    """While it replaces a lost member, an election would otherwise need three claims and find two."""
    primary, *_ = deploy(site, ALWAYS, ALWAYS)
    assert primary("MSET", *range(2000)) == "OK"
    new = site.add_data("shards 1", *SYNC_LINES, *ALWAYS, "rdb-key-save-delay 200000", "repl-diskless-load swapdb", program=None)
    assert primary.client().pipeline("SET a 1", "WAIT 2 300") == ["OK", 1]
    assert new.info()["aof_rewrite_in_progress"] == "1" and state(primary)["member_replicas"] == "1"
    assert new("CONFIG", "SET", "rdb-key-save-delay", 0) == "OK"
    wait_until(lambda: state(primary)["member_replicas"] == "2")


def test_a_write_waits_while_a_replica_cannot_save_its_claim(site):
    """The replica could not vouch for it after a crash."""
    primary, replica, _ = deploy(site, [], ALWAYS)
    assert increment(primary) == 1
    unblock = block_state_file(replica.data_dir)
    wait_until(lambda: state(replica)["group_state_save_status"] == "err")
    assert primary("CONFIG", "SET", "min-replicas-ack-timeout", 300) == "OK" and primary("INCR", "a").code == "UNCONFIRMED"
    unblock()
    assert primary("CONFIG", "SET", "min-replicas-ack-timeout", 60000) == "OK" and increment(primary) == 3


def test_a_primary_that_stops_during_writes_keeps_its_term(site):
    """The last writes reach the stream after the state file has been saved."""
    primary, _, sentinel = deploy(site, ["appendonly yes", "shards 4", "shutdown-timeout 0"], [])
    assert sentinel.terminate() == 0

    def write(key):
        with contextlib.suppress(Closed, OSError), primary.client() as client:
            while True:
                client.pipeline(*[("INCR", key), ("PUBLISH", key, 1)] * 500)

    for value in range(1, 4):
        assert increment(primary) == value
        before = primary("GET", KEYS[-1])
        with concurrent.futures.ThreadPoolExecutor(len(KEYS)) as pool:
            pool.map(write, KEYS)
            try:
                wait_until(lambda: primary("GET", KEYS[-1]) != before)
            finally:
                assert primary.terminate() == 0
        assert term_of(primary.start()) != 0


# ---- a whole directory goes back in time ----


def copy_files(node, pattern="**/*"):
    """Returns the function that copies them back over the current files, like cp.
    A running node may write meanwhile, so the files are read until they are of one moment."""
    def read():
        return {file: file.read_bytes() for file in node.data_dir.glob(pattern) if file.is_file() and file != node.log_path}

    contents = wait_until(lambda: (first := read()) == read() and first)
    return lambda: [file.write_bytes(content) for file, content in contents.items()]


def snapshot_volume(node):
    """Returns the function that restores it. The files keep their inodes, so the server cannot tell."""
    copy_back, link = copy_files(node), node.data_dir / "link"
    link.hardlink_to(node.data_dir / STATE_FILE)
    return lambda: (link.replace(node.data_dir / STATE_FILE), copy_back())


def stop_and_snapshot(primary, sentinel, back_up=snapshot_volume):
    """The counter is 1 in the snapshot. Afterwards it is 2, and the primary and the sentinel are stopped."""
    assert sentinel.terminate() == primary.terminate() == 0
    restore = back_up(primary)
    assert increment(primary.start()) == 2 and primary.terminate() == 0
    return restore


def wait_for_refusal(replica):
    wait_until(lambda: "ACCEPT-DATA" in state(replica).get("master_link_error", "") or replica("GET", "a") == b"1")
    assert replica("GET", "a") == b"2"


@pytest.mark.parametrize("line, has_crashed", [("save 3600 1", False), ("appendonly yes", True)])
def test_a_primary_with_the_directory_of_an_earlier_stop_erases_nothing(site, line, has_crashed):
    primary, replica, sentinel = deploy(site, [line], [line])
    assert increment(primary) == 1
    stop_and_snapshot(primary, sentinel)()
    if has_crashed:
        replica.kill()
        replica.start()
    primary.start()
    wait_for_refusal(replica)
    wait_until(lambda: primary.info()["health_status"] == "superseded")
    assert primary("REPLGROUP", "ACCEPT-DATA") == "OK"
    wait_until(lambda: replica("GET", "a") == b"1")


@pytest.mark.slow
@pytest.mark.parametrize("is_running", [True, False], ids=["as-after-a-crash", "as-after-a-stop"])
def test_a_primary_that_no_sentinel_replaces_fetches_what_it_lacks(site, is_running):
    """Its volume has gone back in time, and its own claim would be a proof. Redis 8.8.0 overwrites the replica."""
    primary, replica, sentinel = deploy(site, ALWAYS, [])
    assert increment(primary) == 1 and sentinel.terminate() == 0
    assert is_running or primary.terminate() == 0
    restore = snapshot_volume(primary)
    assert increment(primary if is_running else primary.start()) == 2
    primary.kill()
    restore()
    assert increment(primary.start()) == 3
    assert state(replica)["role"] == "slave" and "Fetching the writes" in primary.log_since_start()


def test_a_replica_keeps_its_writes_if_another_has_followed_the_restored_primary(site):
    """The replica's term is later than the one that the restored primary begins."""
    primary, behind, current, sentinel = deploy(site, *[["appendonly yes"]] * 3)
    assert write_to_all(primary, 2) == 1 and behind.terminate() == 0
    restore = stop_and_snapshot(primary, sentinel)
    primary.start()
    wait_until(lambda: primary("SET", "b", 2) == "OK")
    assert primary.terminate() == current.terminate() == 0
    restore()
    for node in primary, behind:
        node.start()
    wait_until(lambda: primary("SET", "large", "x" * 10000) == "OK")
    wait_for_refusal(current.start())
    wait_until(lambda: "it claims a later term" in primary.log_since_start())


def test_a_primary_with_copied_files_waits_for_the_replica_with_later_writes(site):
    """Copied files may be old, so such a primary waits for all its replicas."""
    primary, behind, current, sentinel = deploy(site, *[["save 3600 1"]] * 3)
    assert write_to_all(primary, 2) == 1 and behind.terminate() == 0
    stop_and_snapshot(primary, sentinel, copy_files)()
    assert current.terminate() == 0
    for node in primary, behind:
        node.start()
    wait_until(lambda: "may lack acknowledged writes" in state(behind).get("master_link_error", "") or state(behind)["master_link_status"] == "up")
    assert state(behind)["master_link_status"] == "down" and primary("GET", "a").code == "MASTERDOWN"
    for node in current, sentinel:
        node.start()
    assert increment(await_failover(site, [behind, current])) == 3


def test_a_group_whose_files_are_all_copied_continues(site):
    *nodes, sentinel = deploy(site, *[["appendonly yes"]] * 3)
    assert write_to_all(nodes[0], 2) == 1
    wait_for_aofs(nodes[0], 2)
    assert [node.terminate() for node in (sentinel, *nodes)] == [0] * 4
    for node in nodes:
        replace_by_copy(node.data_dir / "appendonlydir")
        node.start()
    assert increment(nodes[0]) == 2


@pytest.mark.parametrize("lines, pattern", [(["save 3600 1"], "**/*"), (ALWAYS, "**/*"), (ALWAYS, "appendonlydir/*")], ids=["rdb", "aof", "only-aof"])
def test_a_replica_whose_files_are_overwritten_by_a_backup_proves_nothing(site, lines, pattern):
    primary, replica, _ = deploy(site, [], lines)
    assert increment(primary) == 1 and replica.terminate() == 0
    copy_back = copy_files(replica, pattern)
    replica.start()
    assert increment(primary) == 2 and replica.terminate() == 0
    primary.kill()
    copy_back()
    assert replica.start()("GET", "a") == b"1" and term_of(replica) == 0


@pytest.mark.parametrize("restored", [0, 1], ids=["primary", "replica"])
def test_a_node_that_is_restored_after_a_crash_of_all_erases_nothing(site, restored):
    *nodes, _ = deploy(site, ALWAYS, [*ALWAYS, "replica-priority 1"], ALWAYS)
    assert write_to_all(nodes[0], 2) == 1
    restore = snapshot_volume(nodes[restored])
    assert write_to_all(nodes[0], 2) == 2
    crash(*nodes)
    restore()
    for node in nodes:
        node.start()
    assert increment(await_failover(site, nodes)) == 3


def test_an_aof_that_was_displaced_proves_nothing_when_it_returns(site):
    """The same happens if a file system is mounted over it, and is not mounted again after a power cut."""
    primary, replica, _ = deploy(site, [], ALWAYS)
    assert increment(primary) == 1
    directory = aof_of(replica)
    displaced = directory.rename(directory.with_name("displaced"))
    wait_until((directory / "appendonly.aof.manifest").exists)
    assert increment(primary) == 2
    crash(primary, replica)
    shutil.rmtree(directory)
    displaced.rename(directory)
    assert replica.start()("GET", "a") == b"1" and term_of(replica) == 0


@pytest.mark.parametrize("end", ["terminate", "kill"])
def test_an_aof_proves_nothing_once_the_node_has_run_without_it(site, end):
    """The same happens if it is moved aside for one run, or its file system is not mounted."""
    primary, replica, _ = deploy(site, [], ALWAYS)
    assert increment(primary) == 1
    getattr(replica, end)()
    replica.flags = ["--appenddirname", "other"]
    replica.start()
    assert increment(primary) == 2
    crash(primary, replica)
    replica.flags = []
    assert replica.start()("GET", "a") == b"1" and term_of(replica) == 0


def test_a_copy_of_a_stopped_replicas_aof_proves_nothing(site):
    primary, replica, _ = deploy(site, [], ALWAYS)
    assert increment(primary) == 1 and replica.terminate() == 0
    primary.kill()
    replace_by_copy(aof_of(replica))
    assert term_of(replica.start()) == 0


# ---- the name of the state file ----


def identity(server):
    """The ID and the promise, which a node shows once it has saved it."""
    with server.client() as client:
        return wait_until(lambda: (numbers := state(client)["acceptor"].split("-"))[1] != "0" and numbers[:2])


def test_a_node_keeps_its_identity_on_another_port(site):
    """Its file first has the name for a shared directory. An offline tool, which runs without the setting, leaves the file alone."""
    primary, replica, _ = deploy(site, [], ["appendonly yes"])
    assert increment(primary) == 1
    before = identity(replica)
    replica.kill()
    (replica.data_dir / STATE_FILE).rename(replica.data_dir / f"witness-{replica.port}.state")
    assert identity(replica.start()) == before
    replica.kill()
    subprocess.run([replica.program, "--check-aof", "appendonlydir"], cwd=replica.data_dir, check=True)
    replica.port = free_port()
    replica.flags = ["--port", str(replica.port)]
    assert identity(replica.start()) == before and increment(primary) == 2


def test_the_state_file_follows_config_set_dir(site, tmp_path):
    """The old directory keeps an AOF, which lacks the later writes."""
    primary, replica, _ = deploy(site, [], [*ALWAYS, "enable-protected-configs yes"])
    assert increment(primary) == 1 and replica("CONFIG", "SET", "dir", str(tmp_path)) == "OK"
    wait_until((tmp_path / "appendonlydir/appendonly.aof.manifest").exists)
    with replica.client() as client:  # the manifest appears before the rewrite ends; after a crash in between, the replica has no term
        wait_for_info(client, "persistence", "aof_rewrite_in_progress", 0)
    wait_until((tmp_path / STATE_FILE).exists)
    assert increment(primary) == 2
    crash(primary, replica)
    assert replica.start()("GET", "a") == b"1" and term_of(replica) == 0
    replica.kill()
    replica.flags = ["--dir", str(tmp_path)]
    assert replica.start()("GET", "a") == b"2" and term_of(replica) != 0


def test_nodes_that_share_a_directory_keep_their_own_identities(site, new_server, tmp_path):
    primary, *replicas, _ = deploy(site, [], *[[f"dir {tmp_path}"]] * 2)
    assert write_to_all(primary, 2) == 1
    before = [identity(node) for node in replicas]
    new_server(data_dir=tmp_path)  # it is in no group, and leaves their files alone
    crash(*replicas)
    assert [identity(node.start()) for node in reversed(replicas)] == before[::-1]


def test_after_failover_a_chained_replica_still_vouches_when_it_has_restarted(site):
    old, new, chained, _ = deploy(site, [], [], ["appendonly yes"])
    assert increment(old) == 1 and old("FAILOVER", "TO", "127.0.0.1", new.port) == "OK"
    assert increment(new) == 2
    wait_until(lambda: state(chained)["master_link_status"] == "up")
    assert increment(new) == 3
    wait_until(lambda: ask(chained, "GET", "a") == b"3")
    old.kill()
    term = term_of(chained)
    assert chained.terminate() == 0
    chained.start()
    assert term_of(chained) == term != 0
    assert increment(await_failover(site, [new, chained])) == 4
