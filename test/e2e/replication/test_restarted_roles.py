"""Without min-replicas-to-ack, which role a restarted node has under Basalt's sentinels or in a cluster."""

import contextlib
import os
import shutil
import socket

import pytest

from support.cluster import create_cluster
from support.mounts import mounted
from support.resp import WAIT_SECONDS_MAX, Closed
from support.sentinel import FAST
from support.sentinel_handover import CHANNEL, deploy, deploy_watched, named_port, state
from support.server import can_listen_on
from support.sync_election import STATE_FILE, ask
from support.wait import wait_until


def wait_for_replicas(primary, *replicas):
    wait_until(lambda: all((info := state(node)).get("master_port") == str(primary.port) and info["master_link_status"] == "up" for node in replicas))


def swap_roles(site):
    """Returns the former primary and its successor, after the sentinel and both nodes have stopped."""
    old, new = deploy(site, [], [])
    assert old.terminate() == 0
    assert site.sentinels.pop().terminate() == new.terminate() == 0
    return old, new


@pytest.mark.axes("persistence")
@pytest.mark.parametrize("persistence", ["appendonly yes", "save 3600 1"])
def test_a_primary_that_keeps_its_data_hands_over_only_on_request(site, persistence):
    """In Redis 8.8.0 it never does, so a group whose machines stop one by one has all its writes on the first."""
    old, new = deploy(site, [], [], common=[persistence])
    [sentinel] = site.sentinels
    assert sentinel("SENTINEL", "DEBUG", *FAST) == "OK"
    assert old.terminate() == 0 and named_port(sentinel) == old.port
    wait_for_replicas(old.start(), new)
    wait_until(lambda: old("PUBSUB", "NUMSUB", CHANNEL)[1] == 1 and "online" in state(old).get("slave0", ""))
    assert sentinel("SENTINEL", "DEBUG", "ping-period", 10000, "info-period", 10000) == "OK"  # so that a stall excludes no replica
    old.client().send("SHUTDOWN", "FAILOVER")
    assert old.wait_for_exit() == 0 and named_port(sentinel) == new.port


@pytest.mark.axes("file")
@pytest.mark.parametrize("file", ["read-only", "absent"])
def test_a_rolling_restart_loses_nothing_if_the_configuration_cannot_be_rewritten(site, file):
    """Nor does Redis 8.8.0, where a restart causes no failover. Here the first two nodes each hand over."""
    nodes = [site.add_data("shards 2", "appendonly yes", "shutdown-on-sigterm failover", f"replica-priority {priority}", program=None,
                           has_file=file != "absent") for priority in (2, 1, 0)]
    sentinel = site.add_sentinel("sentinel down-after-milliseconds m 600000", quorum=1)
    with contextlib.ExitStack() as stack:
        for node in nodes * (file == "read-only"):
            stack.enter_context(mounted("--bind", "-o", "ro", node.file.parent, node.file.parent))
        for value, (node, primary) in enumerate(zip(nodes, [nodes[1], nodes[0], nodes[0]]), 1):
            site.wait_for_discovery()
            wait_until(lambda: all(ask(other, "PUBSUB", "NUMSUB", CHANNEL)[1] == 1 for other in nodes if other.port == named_port(sentinel)))
            assert node.terminate() == 0 and named_port(sentinel) == primary.port
            assert state(node.start())["master_port"] == str(primary.port)
            wait_for_replicas(primary, *(other for other in nodes if other is not primary))
            wait_until(lambda: sentinel.master()["port"] == str(primary.port))
            assert ask(primary, "INCR", "a") == value


@pytest.mark.axes("value", "port")
@pytest.mark.parametrize("value, port", [("127.0.0.1 1", "1"), ("no one", None)])
def test_a_node_keeps_its_role_until_the_operator_edits_replicaof(site, value, port):
    """Redis 8.8.0 keeps it by rewriting the file, so an edit wins there too."""
    old, new = swap_roles(site)
    assert state(old.start())["master_port"] == str(new.port) and state(new.start())["role"] == "master"
    assert "edit replicaof in the configuration" in old.log_since_start()
    for node in old, new:
        node.kill()
    old.file.write_text(old.file.read_text() + f"replicaof {value}\n")
    assert state(old.start()).get("master_port") == port and state(new.start())["role"] == "master"


def damage(path):
    path.write_bytes(path.read_bytes().replace(b"127.0.0.1", b"127.0.0.2"))


def replace_by_copy(path):
    os.replace(shutil.copy(path, f"{path}.copy"), path)


@pytest.mark.axes("change")
@pytest.mark.parametrize("change", [damage, replace_by_copy])
def test_a_damaged_or_copied_state_file_gives_no_role(site, change):
    """As in Redis 8.8.0, a server that starts from a copy of a replica's directory does not connect to that replica's primary."""
    old, _ = swap_roles(site)
    change(old.data_dir / STATE_FILE)
    assert state(old.start())["role"] == "master"
    assert ("has the role of its configuration" in old.log_since_start()) == (change is damage)


def test_a_new_sentinel_that_is_given_a_former_primary_finds_its_successor(site):
    """Its file is generated at each start. Redis 8.8.0 would keep naming the replica."""
    old, new = swap_roles(site)
    wait_for_replicas(new.start(), old.start())
    sentinel = site.add_sentinel(quorum=1)
    site.wait_for_primary(new)
    wait_until(lambda: [replica["port"] for replica in sentinel.members("REPLICAS")] == [str(old.port)])
    assert "+try-failover" not in sentinel.log_since_start()


def test_a_new_sentinel_retraces_several_failovers_of_running_nodes(site):
    first, second, third = (site.add_data("shards 1", program=None) for _ in range(3))
    for node, primary in (third, "NO ONE"), (second, f"127.0.0.1 {third.port}"), (first, f"127.0.0.1 {second.port}"):
        assert node.client().pipeline("CLIENT SETNAME sentinel-basalt-cmd", f"REPLICAOF {primary}") == ["OK"] * 2
    sentinel = site.add_sentinel(quorum=1)
    site.wait_for_primary(third)
    assert sentinel.master()["config-epoch"] == "2"


@pytest.mark.axes("has_restarted")
@pytest.mark.parametrize("has_restarted", [False, True])
def test_a_real_failover_outranks_a_retraced_one_with_its_epoch(site, has_restarted):
    """A new sentinel of Redis 8.8.0 has epoch 0, so it always learns of the failover. One that restarts forgets that it has led."""
    old, new = deploy(site, [], [])
    [sentinel] = site.sentinels
    old.kill()
    site.detect_quickly()
    site.wait_for_primary(new)
    wait_until(lambda: "+switch-master" in sentinel.log_since_start())
    if has_restarted:
        assert sentinel.terminate() == 0
        assert sentinel.start()("SENTINEL", "SET", "m", "quorum", 3) == "OK"  # so that a stall starts no election
        site.detect_quickly()
    hello = f"127.0.0.1,1,{'a' * 40},1,m,127.0.0.1,{old.port},1"
    assert sentinel.master()["config-epoch"] == "1"
    wait_until(lambda: sentinel("PUBLISH", "__sentinel__:hello", hello) == 1 and sentinel.master()["config-epoch"] == "2")
    assert named_port(sentinel) == new.port


def test_a_new_sentinel_stays_with_a_primary_that_imports_from_another_server(site):
    """So does Redis 8.8.0. Otherwise the sentinel would undo the REPLICAOF NO ONE that ends the import."""
    primary = site.add_data("shards 1", program=None)
    assert primary("REPLICAOF", "127.0.0.1", 1) == "OK"
    sentinel = site.add_sentinel("sentinel down-after-milliseconds m 600000", quorum=1)
    wait_until(lambda: sentinel.master()["role-reported"] == "slave" or named_port(sentinel) != primary.port)
    assert primary("REPLICAOF", "NO", "ONE") == "OK"
    wait_until(lambda: sentinel.master()["role-reported"] == "master")
    assert named_port(sentinel) == primary.port


def test_a_new_sentinel_promotes_a_former_primary_whose_successor_never_answers(site):
    """All addresses may have changed. With generated files, Redis 8.8.0 starts in the configured roles."""
    old, _ = swap_roles(site)
    old.start()
    site.add_sentinel(quorum=1)
    site.detect_quickly()
    wait_until(lambda: ask(old, "SET", "a", 1) == "OK", seconds=90)


@pytest.mark.slow
def test_a_node_that_new_sentinels_cannot_find_introduces_itself_if_its_file_is_generated(site):
    """Redis 8.8.0 then starts in the configured role. A file that stays no longer names the first node, which may be of another group now."""
    old, new, generated = deploy(site, [], [], ["replica-priority 0"])
    assert old.terminate() == 0
    wait_for_replicas(new, generated)
    assert site.sentinels.pop().terminate() == generated.terminate() == new.terminate() == 0
    old.file.write_text(old.file.read_text() + "replicaof no one\n")
    assert old.start()("SET", "a", 1) == new.start()("SET", "a", 2) == "OK"
    sentinel = site.add_sentinel(quorum=1)
    generated.file.touch()
    wait_for_replicas(old, generated.start())
    assert [replica["port"] for replica in sentinel.members("REPLICAS")] == [str(generated.port)]
    assert [ask(node, "GET", "a") for node in (generated, new)] == [b"1", b"2"]


@pytest.mark.slow
def test_an_introduction_is_repeated_after_its_connection_has_ended(site):
    old, new, generated = deploy(site, [], [], ["replica-priority 0"])
    assert old.terminate() == 0
    wait_for_replicas(new, generated)
    assert site.sentinels.pop().terminate() == generated.terminate() == 0
    generated.file.touch()
    generated.start()
    with socket.create_server(("127.0.0.1", old.port)) as listener:
        listener.settimeout(WAIT_SECONDS_MAX)
        for _ in range(2):
            with listener.accept()[0] as connection:
                assert b"INTRODUCE" in connection.recv(1000)


def test_only_a_replica_s_user_may_introduce_a_node_and_cannot_forge_a_hello(new_server):
    client = new_server().client()
    assert client("REPLCONF", "INTRODUCE", "127.0.0.1:1") == "OK"
    assert client("REPLCONF", "INTRODUCE", "127.0.0.1,1,a:1").code == "ERR"
    assert client("ACL", "SETUSER", "default", "-psync") == "OK"
    assert client("REPLCONF", "INTRODUCE", "127.0.0.1:1").code == "NOPERM"


def test_a_former_primary_that_has_lost_its_state_file_is_made_a_replica_at_once(site):
    """Redis 8.8.0 has the role in its configuration file, and so accepts no write that would be lost."""
    old, new = deploy(site, [], [])
    [sentinel] = site.sentinels
    assert old.terminate() == 0
    wait_until(lambda: (primary := sentinel.master())["port"] == str(new.port) and int(primary["info-refresh"]) > 0)
    assert sentinel("SENTINEL", "DEBUG", "ping-period", 100, "publish-period", 600000) == "OK"
    (old.data_dir / STATE_FILE).unlink()
    wait_for_replicas(new, old.start())


@pytest.mark.axes("appendonly")
@pytest.mark.parametrize("appendonly", ["no", "yes"])
def test_a_cache_primary_that_crashes_is_replaced_and_empties_no_replica(site, appendonly):
    """It is back long before down-after-milliseconds. Redis 8.8.0 then empties all nodes."""
    old, *_ = nodes = deploy_watched(site, [f"appendonly {appendonly}"], [], [])
    old.kill()
    shutil.rmtree(old.data_dir / "appendonlydir", ignore_errors=True)
    old.start()
    wait_until(lambda: all(ask(node, "GET", "a") == b"1" for node in nodes) and state(old)["role"] == "slave")


@pytest.mark.axes("appendonly")
@pytest.mark.parametrize("appendonly", ["no", "yes"])
def test_a_primary_that_had_no_keys_keeps_the_writes_after_its_crash(site, appendonly):
    """So does Redis 8.8.0."""
    primary, replica = deploy_watched(site, [f"appendonly {appendonly}"], [])
    assert primary.client().pipeline("DEL a", "WAIT 1 0") == [1, 1]
    primary.kill()
    assert primary.start()("SET", "b", 1) == "OK"
    wait_until(lambda: ask(replica, "GET", "b") == b"1")


@pytest.mark.axes("lines")
@pytest.mark.parametrize("lines", [[], ["warm-restart yes", "shutdown-on-sigterm failover"]], ids=["cold", "warm"])
def test_a_cache_primary_that_returns_with_the_snapshot_of_its_last_sync_is_replaced(site, lines):
    """Redis 8.8.0 takes all nodes back to that snapshot."""
    first, second = nodes = deploy_watched(site, lines, lines)
    second.kill()
    (second.data_dir / "dump.rdb").unlink()
    wait_for_replicas(first, second.start())
    site.wait_for_discovery()
    assert first.terminate() == 0
    site.wait_for_primary(second)
    wait_for_replicas(second, first.start())
    assert ask(second, "SET", "a", 2) == "OK"
    wait_until(lambda: ask(first, "GET", "a") == b"2" and "failover_possible" in state(first))
    second.kill()
    second.start()
    wait_until(lambda: all(ask(node, "GET", "a") == b"2" for node in nodes))


def test_a_preferred_replica_that_has_crashed_with_the_primary_is_not_promoted(site):
    """Redis 8.8.0 empties all nodes."""
    old, preferred, _ = nodes = deploy_watched(site, [], ["replica-priority 1"], [])
    for node in old, preferred:
        node.kill()
    preferred.start()
    wait_until(lambda: "+reboot slave" in site.sentinels[0].log_since_start())
    old.start()
    wait_until(lambda: all(ask(node, "GET", "a") == b"1" for node in nodes))


def test_an_operator_can_accept_the_empty_primary(site):
    """No sentinel is left to replace it. The result is that of Redis 8.8.0."""
    primary, replica = deploy_watched(site, [], [])
    for node in site.sentinels[0], primary:
        node.kill()
    primary.start()
    wait_until(lambda: state(primary)["health_status"] == "superseded")
    for lines in ["BRPOP queue 1"], ["MULTI", "SET a 2", "EXEC", "GET a"]:
        with pytest.raises((Closed, ConnectionResetError)):
            primary.client().pipeline(*lines)
    assert replica("GET", "a") == b"1" and primary("REPLGROUP", "ACCEPT-DATA") == "OK"
    wait_until(lambda: replica("GET", "a") is None and primary("SET", "b", 1) == "OK")


def announced_offset(observer, node):
    entries = [dict(zip(entry[::2], entry[1::2])) for shard in observer("CLUSTER", "SHARDS") for entry in shard[3]]
    return next(entry[b"replication-offset"] for entry in entries if entry[b"id"] == node.id.encode())


@pytest.mark.axes("address")
@pytest.mark.parametrize("address", ["same", "new"])
def test_a_cache_primary_that_crashes_in_a_cluster_is_replaced(new_server, monkeypatch, address):
    """It is back long before cluster-node-timeout. Redis 8.8.0 then empties the replica."""
    old, _, _, new = create_cluster(new_server, 3, 1, shards=1, args={"cluster-node-timeout": 600000})
    assert old.client.pipeline("SET b 1", "WAIT 1 0", "CLUSTER SAVECONFIG") == ["OK", 1, "OK"]
    if address == "new":  # a change of address within 100 ms of the first sync hides that sync from the replica's bus thread
        wait_until(lambda: announced_offset(old, new) > 0)
    old.server.kill()
    if address == "same":
        wait_until(lambda: can_listen_on(old.port))
        monkeypatch.setattr("support.server.free_port", lambda _: old.port)
    old.start()
    wait_until(lambda: old.follows(new) and new("GET", "b") == b"1")


def test_a_cluster_does_not_prefer_a_replica_that_has_copied_the_empty_primary(new_server, monkeypatch):
    """That replica has the greater offset."""
    old, _, _, new, emptied = nodes = create_cluster(new_server, 3, 2, shards=1, args={"cluster-node-timeout": 600000})
    assert emptied("CLUSTER", "REPLICATE", old.id) == "OK"
    wait_until(lambda: emptied.follows(old) and all(node.nodes()[emptied.id].primary == old.id for node in nodes))
    assert old.client.pipeline("SET b 1", "WAIT 2 0", "CLUSTER SAVECONFIG") == ["OK", 2, "OK"]
    assert new("CONFIG", "SET", "masterauth", "wrong") == emptied("CONFIG", "SET", "cluster-replica-no-failover", "yes") == "OK"
    old.server.kill()
    wait_until(lambda: can_listen_on(old.port))
    monkeypatch.setattr("support.server.free_port", lambda _: old.port)
    old.start()
    wait_until(lambda: old("SET", "{b}large", "x" * 100000) == "OK" and emptied.follows(old) and old("WAIT", 1, 100) == 1)
    assert emptied("CONFIG", "SET", "cluster-replica-no-failover", "no") == new("CONFIG", "SET", "masterauth", "") == "OK"
    wait_until(lambda: new.is_primary() or emptied.is_primary(), seconds=90)
    assert new.is_primary()
    wait_until(lambda: new("GET", "b") == b"1")
