"""Basalt as a sentinel for stock and Basalt data nodes. The reference is Redis 8.8.0; docs/guides/COMPATIBILITY.md lists the differences."""

import os
import re
import shutil
import subprocess
import sys
import time
from pathlib import Path

import pytest
import redis.sentinel

from support import network
from support.failpoints import failpoint_program
from support.guides import code_blocks
from support.resp import info_dict
from support.sentinel import PEER, fields
from support.sentinel_handover import state
from support.server import ROOT, ServerDied, can_listen_on, free_port, program_under_test
from support.wait import suspend, wait_until

NODE = Path(__file__).parents[1] / "node"
A, B = b"a" * 40, b"b" * 40


def vote(sentinel, epoch, candidate):
    return sentinel("SENTINEL", "IS-MASTER-DOWN-BY-ADDR", "127.0.0.1", 1, epoch, candidate)[1:]


def hello(sentinel, peer, port, group="m", primary=1, epoch=0):
    text = f"127.0.0.1,{port},{peer.decode()},{epoch},{group},127.0.0.1,{primary},{epoch}"
    assert sentinel("PUBLISH", "__sentinel__:hello", text) == 1


def script(path, body):
    path.write_text(f"#!/bin/sh\n{body}\n")
    path.chmod(0o755)
    return path


# ---- failover


def test_failover_promotes_by_priority(site):
    best = [site.add_data(f"replica-priority {priority}") for priority in (1, 100, 10, 0)][2]
    sentinel = site.add_sentinel()
    site.wait_for_discovery()
    assert sentinel("SENTINEL", "FAILOVER", "m") == "OK"
    site.wait_for_primary(best)


def test_a_primary_that_cannot_write_its_aof_is_replaced(site):
    """As with Redis 8.8 on a full disk."""
    old = site.add_data("appendonly yes", "shards 4", "enable-debug-command yes", program=failpoint_program())
    replica = site.add_data()
    site.add_sentinel(quorum=1)
    site.wait_for_discovery()
    assert old("DEBUG", "FAILPOINT", "aof_write", "enospc") == "OK" and old("SET", "a", 1).code == "MISCONF"
    site.detect_quickly()
    site.wait_for_primary(replica)


@pytest.mark.slow
def test_failover_reconfigures_the_replicas_and_the_old_primary(site):
    old, other, best = site.add_data(), site.add_data("replica-priority 0"), site.add_data()
    sentinels = [site.add_sentinel(backend=backend) for backend in ("io_uring", "epoll", "io_uring")]
    site.wait_for_discovery()
    events = sentinels[0].client()
    events("SUBSCRIBE", "+switch-master")
    old.kill()
    site.detect_quickly()
    assert events.read()[2].decode() == f"m 127.0.0.1 {old.port} 127.0.0.1 {best.port}"
    site.wait_for_primary(best)
    old.start()
    for node in (other, old):
        wait_until(lambda: f"replicaof 127.0.0.1 {best.port}" in node.file.read_text())
    for sentinel in sentinels:
        assert sentinel.terminate() == 0
        assert f"sentinel monitor m 127.0.0.1 {best.port} 2" in sentinel.file.read_text()


@pytest.mark.slow
@pytest.mark.axes("leader", "voter")
@pytest.mark.parametrize("leader, voter", [(None, PEER), (PEER, None)], ids=["basalt-leads", "stock-leads"])
def test_mixed_quorum(site, leader, voter):
    """The voter's quorum is unreachable, so it never stands; the leader needs both its opinion and its vote."""
    old, new = site.add_data(), site.add_data()
    elected = site.add_sentinel(program=leader)
    site.add_sentinel(program=voter, quorum=9)
    site.wait_for_discovery()
    suspend(old.process)
    site.detect_quickly()
    site.wait_for_primary(new)
    assert "+elected-leader" in elected.log_since_start()


@pytest.mark.slow
def test_failover_with_acl_users_hostnames_and_renamed_commands(site):
    for _ in range(2):
        site.add_data("requirepass root", "masterauth root", "user watch on >w &* +@all", "rename-command SLAVEOF follow",
                      "replica-announce-ip localhost", login=["root"])
    common = ["sentinel auth-user m watch", "sentinel auth-pass m w", "sentinel rename-command m slaveof follow",
              "sentinel resolve-hostnames yes", "sentinel announce-hostnames yes", "sentinel announce-ip localhost"]
    first = site.add_sentinel(*common, "requirepass s", "user peer on >p &* +ping +publish +sentinel|is-master-down-by-addr",
                              host="localhost", login=["s"], quorum=9)
    site.add_sentinel(*common, "requirepass s", "sentinel sentinel-user peer", "sentinel sentinel-pass p",
                      host="localhost", login=["s"])
    site.wait_for_discovery()
    assert first.client()("SENTINEL", "MASTERS").code == "NOAUTH"
    site.data[0].kill()
    site.detect_quickly()
    site.wait_for_primary(site.data[1])
    assert b"user=peer" in first("CLIENT", "LIST")
    assert first("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "m")[0] == b"localhost"
    wait_until(lambda: [(p["ip"], p["last-ping-sent"]) for p in first.members("SENTINELS")] == [("localhost", "0")])


@pytest.mark.parametrize("program", [None, PEER], ids=["basalt", "stock"])
def test_basalt_data_nodes_fail_over_and_rejoin(site, program):
    old, other, best = (site.add_data("shards 3", f"replica-priority {priority}", program=None) for priority in (3, 0, 1))
    site.add_sentinel(program=program, quorum=1)
    site.wait_for_discovery()
    assert old.client().pipeline("INCR a", "WAIT 2 0") == [1, 2]
    old.kill()
    site.detect_quickly()
    site.wait_for_primary(best)
    old.start()
    for node in (other, old):
        wait_until(lambda: state(node).get("master_port") == str(best.port))
    assert best.client().pipeline("INCR a", "WAIT 2 0") == [2, 2]
    assert (old("GET", "a"), other("GET", "a")) == (b"2", b"2")
    assert (f"replicaof 127.0.0.1 {old.port}" in best.file.read_text()) == (program is None)  # only a stock sentinel has it rewritten
    assert best("CONFIG", "SET", "shutdown-on-sigterm", "now") == "OK"  # no handover
    assert best.terminate() == 0 and best.start().info()["role"] == "master"
    for node in (other, old):
        node.kill()
        assert state(node.start())["master_port"] == str(best.port)


@pytest.mark.slow
@pytest.mark.parametrize("program", [None, PEER], ids=["basalt", "stock"])
def test_a_replica_that_no_sentinel_has_seen_follows_the_former_primary_until_it_is_repointed(site, program):
    old, new, unseen = (site.add_data(program=program) for _ in range(3))
    assert unseen.terminate() == 0
    wait_until(lambda: int(old.info()["connected_slaves"]) == 1)
    sentinel = site.add_sentinel(quorum=1, program=program)
    wait_until(lambda: sentinel("SENTINEL", "FAILOVER", "m") == "OK")
    site.wait_for_primary(new)
    wait_until(lambda: int(state(new)["connected_slaves"]) == 1)
    unseen.start()
    wait_until(lambda: unseen.info()["master_link_status"] == "up")
    synced_at = time.monotonic()
    wait_until(lambda: int(sentinel.members("REPLICAS")[0]["info-refresh"]) < (time.monotonic() - synced_at) * 1000 - 500)
    assert [replica["port"] for replica in sentinel.members("REPLICAS")] == [str(old.port)]
    assert unseen("REPLICAOF", "127.0.0.1", new.port) == unseen("CONFIG", "REWRITE") == "OK"
    site.wait_for_discovery()


def test_a_rejected_password_counts_as_disconnected_and_is_retried(site):
    primary = site.add_data("requirepass old", login=["old"])
    sentinel = site.add_sentinel("sentinel auth-pass m new", "sentinel down-after-milliseconds m 300")
    wait_until(lambda: sentinel.master()["flags"] == "s_down,master,disconnected")
    assert primary("CONFIG", "SET", "requirepass", "new") == "OK"
    wait_until(lambda: sentinel.master()["flags"] == "master")


def test_a_promotion_survives_a_crash_of_the_leader(site):
    _, new = site.add_data(), site.add_data()
    sentinel = site.add_sentinel()
    site.wait_for_discovery()
    assert sentinel("SENTINEL", "SIMULATE-FAILURE", "crash-after-promotion") == "OK"
    assert sentinel("SENTINEL", "FAILOVER", "m") == "OK"
    assert sentinel.wait_for_exit() == 99
    state = sentinel.start().master()
    assert (state["port"], state["config-epoch"], state["num-slaves"]) == (str(new.port), "1", "1")


def test_tilt_suspends_failure_detection(site):
    sentinel = site.add_sentinel()
    sentinel("SENTINEL", "DEBUG", "tilt-trigger", 1, "tilt-period", 600000)
    wait_until(lambda: sentinel.info()["sentinel_tilt"] == "1")
    sentinel("SENTINEL", "SET", "m", "down-after-milliseconds", 1)
    age = int(sentinel.master()["last-ping-sent"])
    wait_until(lambda: int(sentinel.master()["last-ping-sent"]) > age + 300)
    assert "s_down" not in sentinel.master()["flags"]
    sentinel("SENTINEL", "DEBUG", "tilt-trigger", 600000, "tilt-period", 1)
    wait_until(lambda: "s_down" in sentinel.master()["flags"])


@pytest.mark.slow
@pytest.mark.skipif(not network.is_available(), reason="network namespaces need root")
def test_kills_pauses_and_partitions_converge(long):
    if long < 2:
        pytest.skip("uses the default timers: runs in the long tier")
    subprocess.run([sys.executable, ROOT / "bench/compare/failover.py", "--server", f"basalt={program_under_test()}",
                    "--groups", "3", "--failovers", str(int(3 * long))], check=True)


@pytest.mark.slow
def test_the_commands_of_the_high_availability_guide(tmp_path):
    unused = list({str(free_port()) for _ in range(20)})
    ports = dict(zip("6379 6380 6381 26379 26380 26381".split(), unused))
    blocks = code_blocks("REPLICATION.md")
    commands = re.sub(r"\d{4,5}", lambda port: ports[port[0]], "".join(blocks))
    with subprocess.Popen([ROOT / "cmake/run_ha.sh", "data/ha", *ports.values()], cwd=tmp_path, stdout=subprocess.PIPE,
                          env=os.environ | {"BASALT_SERVER": program_under_test()}) as group:
        try:
            assert b"Ctrl-C" in group.stdout.readline()
            assert subprocess.check_output(["sh", "-ec", commands], cwd=tmp_path, timeout=120).endswith(b"\n11\nhello again\n")
        finally:
            group.terminate()
    assert group.returncode == 0
    wait_until(lambda: all(can_listen_on(int(port)) for port in ports.values()))


# ---- clients


@pytest.mark.slow
def test_redis_py_follows_a_failover(site):
    old, new = (site.add_data("shards 2", program=None) for _ in range(2))
    client = redis.sentinel.Sentinel([("127.0.0.1", site.add_sentinel(quorum=1).port)])
    site.wait_for_discovery()
    assert client.discover_slaves("m") == [("127.0.0.1", new.port)]
    primary = client.master_for("m")
    assert primary.incr("counter") == 1 and primary.wait(1, 0) == 1
    old.kill()
    site.detect_quickly()
    site.wait_for_primary(new)
    assert primary.incr("counter") == 2


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("node") or not (NODE / "node_modules").exists(), reason="run npm ci in test/e2e/node")
def test_ioredis_follows_a_failover(site):
    _, new = (site.add_data("shards 2", program=None) for _ in range(2))
    sentinel = site.add_sentinel(quorum=1)
    site.wait_for_discovery()
    subprocess.run(["node", "ioredis_sentinel.js", str(sentinel.port)], cwd=NODE, timeout=60, check=True)
    assert site.data[0].wait_for_exit() == 0
    assert new("GET", "counter") == b"2"


# ---- persistent state


@pytest.mark.smoke
def test_one_message_cannot_use_up_the_epochs(site):
    """Redis adopts the last epoch, and can then hold no further election."""
    sentinel = site.add_sentinel()
    assert vote(sentinel, 2**63 - 1, A) == [b"*", 0]
    hello(sentinel, A, 2, primary=3, epoch=2**63 - 1)
    assert (sentinel.master()["port"], sentinel.master()["config-epoch"]) == ("1", "0")
    assert vote(sentinel, 4 << 32, A) == [A, 4 << 32]


def test_one_vote_per_epoch_even_across_a_crash(site):
    sentinel = site.add_sentinel()
    assert vote(sentinel, 5, A) == vote(sentinel, 5, B) == vote(sentinel, 4, B) == [A, 5]
    sentinel.kill()
    assert vote(sentinel.start(), 5, B) == [b"*", 5]
    assert vote(sentinel, 6, B) == [B, 6]
    assert vote(sentinel, 7, sentinel("SENTINEL", "MYID")) == [b"*", 0]


def test_renamed_commands_are_set_replaced_removed_and_limited(site):
    """A command that is renamed to itself is no longer renamed."""
    sentinel = site.add_sentinel()

    def rename(*pairs):
        return sentinel("SENTINEL", "SET", "m", *(word for pair in pairs for word in ("rename-command", *pair)))

    def saved():
        return sorted(re.findall(r"^sentinel rename-command m (.*)", sentinel.file.read_text(), re.MULTILINE))

    assert rename(("CONFIG", "a"), ("SLAVEOF", "b"), ("config", "two words")) == "OK"
    assert saved() == ["SLAVEOF b", 'config "two words"']
    assert rename(("slaveof", "SLAVEOF"), ("INFO", "")).startswith("ERR Invalid argument '' for SENTINEL SET")
    assert rename(("INFO",)).code == "ERR" and len(saved()) == 2
    assert rename(("slaveof", "SLAVEOF")) == "OK" and saved() == ['config "two words"']
    assert rename(*((f"c{i}", "x") for i in range(16))).startswith("ERR Too many renamed commands")
    assert rename(*((f"c{i}", "x") for i in range(15))) == "OK"
    before = saved()
    sentinel.kill()
    assert sentinel.start()("SENTINEL", "FLUSHCONFIG") == "OK" and saved() == before and len(before) == 16


def test_no_vote_while_the_file_cannot_be_written(site):
    sentinel = site.add_sentinel()
    assert sentinel("SENTINEL", "SET", "m", "quorum", 1) == "OK"
    sentinel.file.parent.rename(sentinel.data_dir / "away")
    sentinel.file.parent.touch()  # a missing directory would be created
    assert vote(sentinel, 1, A) == [b"*", 0]
    assert sentinel("SENTINEL", "FLUSHCONFIG").startswith("ERR Failed to save")
    assert (sentinel("PING").code, sentinel("SENTINEL", "CKQUORUM", "m").code) == ("MISCONF", "NOQUORUM")
    assert sentinel.info()["health_status"] == "config-error"
    sentinel.file.parent.unlink()
    assert vote(sentinel, 1, B) == [B, 1]
    assert sentinel("PING") == "PONG" and sentinel("SENTINEL", "CKQUORUM", "m").startswith("OK 1 usable")
    assert f"port {sentinel.port}\n" in sentinel.file.read_text()


def test_the_file_moves_between_stock_and_basalt(site):
    sentinel = site.add_sentinel("# a comment", program=PEER)
    identity = sentinel("SENTINEL", "MYID")
    hello(sentinel, A, 2, primary=3, epoch=7)
    for quorum, program in enumerate([program_under_test(), PEER], 3):
        assert sentinel("SENTINEL", "SET", "m", "quorum", quorum, "auth-pass", "secret") == "OK"
        sentinel.kill()
        sentinel.program = program
        state = sentinel.start().master()
        names = ("port", "config-epoch", "num-slaves", "num-other-sentinels", "quorum", "failover-timeout")
        assert [int(state[name]) for name in names] == [3, 7, 1, 1, quorum, 3000]
        assert sentinel("SENTINEL", "MYID") == identity and "# a comment" in sentinel.file.read_text()


def test_saving_keeps_options_next_to_their_comments(site):
    lines = ["# default", "sentinel parallel-syncs m 1", "# changed", "sentinel down-after-milliseconds m 7000", "# end"]
    sentinel = site.add_sentinel(*lines, "user default on nopass ~* &* alldbs +@all")  # as Valkey 9.1 saves it
    assert sentinel("SENTINEL", "SET", "m", "down-after-milliseconds", 8000) == "OK"
    assert "\n".join(lines).replace("7000", "8000") in sentinel.file.read_text()


def test_settings_and_users_survive_a_restart_as_basalt_sentinel(site):
    sentinel = site.add_sentinel()
    settings = {"announce-port": "7", "sentinel-pass": 'a "b"\nport 1', "loglevel": "warning"}
    assert sentinel("ACL", "SETUSER", "reader", "on", ">r", "+sentinel|config") == "OK"
    assert sentinel("SENTINEL", "CONFIG", "SET", *[word for pair in settings.items() for word in pair]) == "OK"
    sentinel.client().send("SHUTDOWN", "SAVE")
    assert sentinel.wait_for_exit() == 0 and not (sentinel.data_dir / "dump.rdb").exists()
    (sentinel.data_dir / "dump.rdb").write_text("another server's file")
    sentinel.program, sentinel.flags = str(Path(sentinel.program).with_name("basalt-sentinel")), []
    sentinel.login = ["reader", "r"]
    assert fields(sentinel.start()("SENTINEL", "CONFIG", "GET", *settings)) == settings
    assert sentinel("SENTINEL", "MASTERS").code == "NOPERM"


@pytest.mark.parametrize("line, reason", [
    ("sentinel nonsense 1", "Unknown sentinel directive"),
    ("sentinel parallel-syncs other 1", "No 'sentinel monitor' line"),
    ("sentinel monitor n localhost 1 1", "resolve-hostnames yes"),
    ("sentinel notification-script m missing.sh", "not executable"),
])
def test_a_bad_line_stops_the_start_and_leaves_the_file_alone(site, line, reason):
    with pytest.raises(ServerDied, match=f"(?s)status 1:.*{reason}"):
        site.add_sentinel(line)
    assert site.sentinels[0].file.read_text().endswith(line + "\n")


# ---- scripts


def test_scripts_receive_events_and_address_changes(site, tmp_path):
    calls = tmp_path / "calls"
    calls.touch()
    path = script(tmp_path / "record", f'echo "$#: $*" >> {calls}')
    sentinel = site.add_sentinel(f"sentinel notification-script m {path}", f"sentinel client-reconfig-script m {path}")
    hello(sentinel, A, 2, primary=3, epoch=1)
    expected = {"2: +switch-master m 127.0.0.1 1 127.0.0.1 3", "7: m observer start 127.0.0.1 1 127.0.0.1 3"}
    wait_until(lambda: expected <= set(calls.read_text().splitlines()))
    wait_until(lambda: sentinel("SENTINEL", "PENDING-SCRIPTS") == [])
    assert "denied" in sentinel("SENTINEL", "SET", "m", "notification-script", path)


@pytest.mark.axes("body")
@pytest.mark.parametrize("body", ["exit 1", "sleep 60"])
def test_a_script_that_fails_or_hangs_is_retried(site, tmp_path, body):
    path = script(tmp_path / "flaky", f"test -e marker && exit 2; touch marker; {body}")
    sentinel = site.add_sentinel("sentinel deny-scripts-reconfig no")
    sentinel("SENTINEL", "DEBUG", "script-max-runtime", 300, "script-retry-delay", 10)
    assert sentinel("SENTINEL", "SET", "m", "notification-script", path) == "OK"
    wait_until(lambda: f"-script-error {path} 0 2" in sentinel.log())


# ---- commands


def test_replies_equal_those_of_a_stock_sentinel(site, resp):
    site.add_data(), site.add_data()
    ours, stock = site.add_sentinel().client(resp), site.add_sentinel(program=PEER).client(resp)
    site.wait_for_discovery()
    varying = ("last-", "link-pending", "info-refresh", "role-reported-time", "slave-repl-offset")
    for command in [("SENTINEL", "MASTERS"), ("SENTINEL", "REPLICAS", "m"), ("SENTINEL", "SLAVES", "m"),
                    ("SENTINEL", "SENTINELS", "m")]:
        skipped = varying + (("name", "port", "runid") if "SENTINELS" in command else ())
        replies = [client(*command)[0] for client in (ours, stock)]
        a, b = [[(key, key.startswith(skipped) or value) for key, value in fields(reply).items()] for reply in replies]
        assert a == b and type(replies[0]) is type(replies[1])
    for line in ["CKQUORUM m", "SET m quorum 5", "CKQUORUM m", "SET m quorum 0", "SET m x 1", "DEBUG x 1",
                 "GET-MASTER-ADDR-BY-NAME m", "GET-MASTER-ADDR-BY-NAME x", "MONITOR m 127.0.0.1 1 1", "MONITOR n localhost 1 1",
                 "MONITOR n ::1 x 1", "MONITOR n ::1 1 0", "MONITOR n ::1 1 1", "FAILOVER n", "INFO-CACHE n", "REMOVE n",
                 "IS-MASTER-DOWN-BY-ADDR ::1 1 0 *", "CONFIG GET announce-*", "SIMULATE-FAILURE x", "RESET *"]:
        assert ours.call_raw("SENTINEL", *line.split()) == stock.call_raw("SENTINEL", *line.split()), line
    for command in [("ROLE",), ("SENTINEL", "MASTER", "x"), ("PUBLISH", "a", "b"), ("GET", "a"), ("CONFIG", "GET", "dir")]:
        assert ours.call_raw(*command) == stock.call_raw(*command)


def test_a_sentinel_describes_itself(site):
    client = site.add_sentinel().client()
    greeting = dict(client("HELLO", 3))
    assert greeting[b"mode"] == b"sentinel" and b"role" not in greeting
    text = client("INFO", "everything")
    assert [line[2:] for line in text.decode().splitlines() if line.startswith("#")] == ["Server", "TLS", "Clients", "Stats", "CPU", "Sentinel"]
    assert info_dict(text)["redis_mode"] == "sentinel"
    assert info_dict(text)["master0"] == "name=m,status=ok,address=127.0.0.1:1,slaves=0,sentinels=1"
    assert sorted(name.decode() for name, _ in client("COMMAND", "DOCS")) == (
        "acl auth client command hello info ping psubscribe publish punsubscribe quit role sentinel shutdown subscribe unsubscribe".split())
    assert "FLUSHCONFIG" in client("SENTINEL", "HELP")
    assert client("SENTINEL", "INFO-CACHE", "m") == [b"m", [[0, None]]]


def test_a_data_node_has_no_sentinel_commands(new_server):
    client = new_server().client()
    assert client("SENTINEL", "MASTERS").startswith("ERR unknown command")
    assert not [name for name in client("COMMAND", "LIST") + client("ACL", "CAT", "admin") if b"sentinel" in name]
    assert b"# Sentinel" not in client("INFO", "everything")


def test_a_refused_change_applies_nothing(site):
    sentinel = site.add_sentinel()
    assert sentinel("SENTINEL", "SET", "m", "quorum", 7, "parallel-syncs", 0).startswith("ERR Invalid argument '0'")
    assert sentinel("SENTINEL", "MONITOR", "a,b", "127.0.0.1", 2, 1).startswith("ERR Invalid master name")
    assert sentinel.master()["quorum"] == "2" and sentinel("ROLE") == [b"sentinel", [b"m"]]


def test_the_hello_of_a_predecessor_does_not_make_a_sentinel_its_own_peer(site):
    sentinel = site.add_sentinel("sentinel announce-ip 127.0.0.1", "sentinel announce-port 2")
    hello(sentinel, A, 2)
    hello(sentinel, B, 3)
    assert [peer["port"] for peer in sentinel.members("SENTINELS")] == ["3"]


def test_a_peer_is_counted_once_and_shares_its_link_between_groups(site):
    sentinel = site.add_sentinel("sentinel monitor n 127.0.0.1 4 1")

    def peers():
        return [(peer["runid"].encode(), peer["port"], peer["link-refcount"]) for peer in sentinel.members("SENTINELS")]

    for peer, port in [(A, "2"), (A, "3"), (B, "3")]:
        hello(sentinel, peer, port)
        assert peers() == [(peer, port, "1")]
    hello(sentinel, B, 3, group="n", primary=4)
    assert peers() == [(B, "3", "2")]
    assert sentinel("SENTINEL", "REMOVE", "n") == "OK" and peers() == [(B, "3", "1")]
    assert sentinel("SENTINEL", "RESET", "m") == 1 and peers() == []
    assert sentinel("SENTINEL", "CKQUORUM", "m").code == "NOQUORUM"
