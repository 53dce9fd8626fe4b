"""A primary that is stopped has Basalt's sentinels replace it first. Redis and Valkey only wait for their replicas.

Every timer is far longer than a test may wait. A failover or an exit that a test sees is therefore caused by the handover.
The tests of what follows a handover that was cut short lower the timers afterwards.
"""

import contextlib
import signal
import socketserver
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from support.resp import Closed, Error
from support.sentinel import FAST, PEER
from support.sentinel_handover import CHANNEL, NEVER_MS, deploy, named_port, state
from support.sync_election import STATE_FILE, ask
from support.wait import suspend, wait_until

ALWAYS = "shutdown-on-sigterm failover"
SYNC = ["min-replicas-to-ack 1", f"min-replicas-ack-timeout {NEVER_MS}"]


def count_up(client, key):
    """Returns the last value that was acknowledged."""
    last = 0
    with contextlib.suppress(Closed, OSError):
        while not isinstance(reply := client("INCR", key), Error):
            last = reply
    return last


@pytest.mark.axes("common")
@pytest.mark.parametrize("common", [[], SYNC], ids=["asynchronous", "synchronous"])
def test_sigterm_hands_over_without_a_loss_and_the_old_primary_rejoins(site, common):
    """Only the first sentinel can lead, because the quorum of the others is out of reach. It needs a vote of theirs."""
    old, new, other = deploy(site, ["appendonly yes", ALWAYS], ["save 3600 1"], ["replica-priority 0"], common=common,
                             sentinels=[{}, {"quorum": 9}, {"quorum": 9, "program": PEER}])
    wait_until(lambda: old("SET", "ready", 1) == "OK")
    keys = ["a", "b"]
    with ThreadPoolExecutor() as threads:
        writers = [threads.submit(count_up, old.client(), key) for key in keys]
        wait_until(lambda: None not in old("MGET", *keys))
        old.process.terminate()
        assert old.wait_for_exit() == 0
    assert named_port(site.sentinels[0]) == new.port
    wait_until(lambda: ask(new, "SET", "ready", 2) == "OK")
    assert all(int(ask(new, "GET", key)) >= writer.result() > 0 for key, writer in zip(keys, writers))
    assert "The handover is complete" in old.log_since_start() and "+odown" not in site.sentinels[0].log_since_start()
    wait_until(lambda: all(named_port(sentinel) == new.port for sentinel in site.sentinels))
    assert state(old.start())["master_port"] == str(new.port)
    wait_until(lambda: ask(old, "GET", "ready") == ask(other, "GET", "ready") == b"2")


def test_clients_are_sent_away_before_the_final_save_but_not_the_caller(site):
    """The save fails, so the server stays, and only the handover can have closed the connections."""
    old, new = deploy(site, [], [], common=["shutdown-on-sigterm save"])
    (old.data_dir / "dump.rdb").unlink(missing_ok=True)
    (old.data_dir / "dump.rdb").mkdir()
    idle, blocked, subscriber, caller = (old.client() for _ in range(4))
    assert idle("PING") == "PONG" and subscriber("SUBSCRIBE", "news")[2] == 1
    blocked.send("BLPOP", "queue", 0)
    wait_until(lambda: "cmd=blpop" in old("CLIENT", "LIST").decode())
    assert caller("SHUTDOWN", "SAVE", "FAILOVER") == "ERR Errors trying to SHUTDOWN. Check logs."
    assert idle.is_closed() and subscriber.is_closed()
    with pytest.raises((Closed, ConnectionResetError)):
        blocked.read()
    assert ask(new, "SET", "a", 1) == "OK" and ask(old, "SET", "a", 2).code == "READONLY"
    wait_until(lambda: ask(old, "GET", "a") == b"1")

    old.kill()  # without its state file it starts as a primary, and the sentinel makes it a replica
    (old.data_dir / "dump.rdb").rmdir()
    (old.data_dir / STATE_FILE).unlink()
    assert site.sentinels[0]("SENTINEL", "DEBUG", *FAST) == "OK"
    old.start()
    wait_until(lambda: ask(old, "GET", "a") == b"1")


def test_a_persistent_primary_hands_over_only_to_a_persistent_replica(site):
    """A successor without persistence would restart empty, and empty the others. Redis 8.8.0 hands nothing over, and keeps the data."""
    old, volatile, durable = nodes = deploy(site, ["appendonly yes", ALWAYS], ["replica-priority 1"], ["save 3600 1", ALWAYS])
    (sentinel,) = site.sentinels
    assert old.client().pipeline("SET a 1", "WAIT 2 0") == ["OK", 2]
    assert old.terminate() == 0 and named_port(sentinel) == durable.port and sentinel("SENTINEL", "DEBUG", *FAST) == "OK"
    wait_until(lambda: state(volatile).get("master_port") == str(durable.port) and state(volatile)["master_link_status"] == "up")
    wait_until(lambda: ask(durable, "PUBSUB", "NUMSUB", CHANNEL)[1] == 1)
    assert durable.terminate() == 0 and named_port(sentinel) == durable.port
    assert "No sentinel can replace this primary now" in durable.log_since_start()
    assert volatile.terminate() == sentinel.terminate() == 0
    for node in nodes:
        node.start()
    wait_until(lambda: all(state(node)["master_link_status"] == "up" for node in (old, volatile)))
    assert [node("GET", "a") for node in nodes] == [b"1"] * 3


def test_a_warm_cache_keeps_its_role_unless_it_is_told_to_hand_over(site):
    old, new = deploy(site, [], [], common=["warm-restart yes"])
    (sentinel,) = site.sentinels
    assert old.client().pipeline("SET a 1", "WAIT 1 0") == ["OK", 1]
    (caller := old.client()).send("SHUTDOWN", "FAILOVER")
    assert caller.is_closed() and old.wait_for_exit() == 0 and named_port(sentinel) == new.port
    assert ask(new, "SET", "a", 2) == "OK"
    old.start()
    wait_until(lambda: ask(old, "GET", "a") == b"2")
    assert state(new)["sync_full"] == "0"
    assert new.terminate() == 0 and named_port(sentinel) == new.port and ask(new.start(), "GET", "a") == b"2"


def test_a_preferred_replica_that_lacks_a_write_is_neither_promoted_nor_awaited(site):
    old, frozen, cut_off, current = deploy(site, [], ["replica-priority 1"], ["replica-priority 2"], [])
    suspend(frozen.process)
    assert cut_off("CONFIG", "SET", "masterauth", "wrong") == "OK" and cut_off("CLIENT", "KILL", "TYPE", "master") == 1
    wait_until(lambda: state(old)["connected_slaves"] == "2")
    assert old("SET", "a", 1) == "OK"
    old.process.terminate()
    assert old.wait_for_exit() == 0
    frozen.process.send_signal(signal.SIGCONT)
    assert named_port(site.sentinels[0]) == current.port and ask(current, "GET", "a") == b"1"


def test_the_handover_waits_for_the_only_replica_and_can_be_aborted_meanwhile(site):
    """The pause of writes holds up the sentinel's next hello, and with it the sentinel's connection."""
    old, new = deploy(site, [], [])
    suspend(new.process)
    assert old("SET", "a", 1) == "OK"
    old.process.terminate()
    wait_until(lambda: "shutdown_in_milliseconds" in state(old))
    assert old("SHUTDOWN", "ABORT") == "OK" and old("SET", "a", 2) == "OK"
    old.process.terminate()
    wait_until(lambda: int(site.sentinels[0].master()["link-pending-commands"]) > 2)
    new.process.send_signal(signal.SIGCONT)
    assert old.wait_for_exit() == 0
    assert named_port(site.sentinels[0]) == new.port and ask(new, "GET", "a") == b"2"


@pytest.mark.axes("obstacle", "reason")
@pytest.mark.parametrize("obstacle, reason", [("priority", "no eligible replica has"), ("majority", "too few sentinels"),
                                              ("proof", "no eligible replica can prove")])
def test_a_sentinel_that_cannot_fail_over_declines_and_is_ready_again_later(site, obstacle, reason):
    old, _, *others = deploy(site, ["appendonly yes", ALWAYS], [f"replica-priority {int(obstacle != 'priority')}", "save 3600 1"],
                             *[["replica-priority 0"]] * (1 + (obstacle == "proof")),  # the primary vouches too
                             common=SYNC * (obstacle == "proof"), sentinels=[{"quorum": 1}] * (1 + (obstacle == "majority")))
    sentinel = site.sentinels[0]
    for node in others if obstacle == "proof" else site.sentinels[1:]:
        node.kill()
    if obstacle == "majority":
        wait_until(lambda: "disconnected" in sentinel.members("SENTINELS")[0]["flags"])
    old.process.terminate()
    assert old.wait_for_exit() == 0 and "No sentinel can replace this primary now" in old.log_since_start()
    assert f"#{reason}" in sentinel.log_since_start() and "+try-failover" not in sentinel.log_since_start()
    assert sentinel("SENTINEL", "DEBUG", *FAST) == "OK"
    assert state(old.start())["role"] == "master"
    wait_until(lambda: old("PUBSUB", "NUMSUB", CHANNEL)[1] == 1)


@pytest.mark.axes("end")
@pytest.mark.parametrize("end", ["now", "timeout", "sentinel-stops"])
def test_the_wait_for_a_silent_sentinel_can_be_ended_but_not_aborted(site, end):
    old, _ = deploy(site, [], [])
    suspend(site.sentinels[0].process)
    if end == "timeout":
        assert old("CONFIG", "SET", "shutdown-timeout", 1) == "OK"
    old.process.terminate()
    if end != "timeout":
        wait_until(lambda: "handover_offset" in state(old))
        old.process.terminate()
        assert old("SHUTDOWN", "ABORT").startswith("ERR It is too late to abort")
    if end == "now":
        old.client().send("SHUTDOWN", "NOW")
    elif end == "sentinel-stops":
        site.sentinels[0].kill()
    assert old.wait_for_exit() == 0
    assert ("within shutdown-timeout. Shutting down anyway" in old.log_since_start()) == (end == "timeout")
    if end != "sentinel-stops":
        site.sentinels[0].kill()


def test_stock_sentinels_and_pattern_subscribers_are_not_asked(site):
    old, _ = deploy(site, [], [], sentinels=[{"quorum": 1, "program": PEER}])
    assert old.client()("PSUBSCRIBE", "*")[2] == 1
    old.process.terminate()
    assert old.wait_for_exit() == 0 and "Asking the sentinels" not in old.log_since_start()


@pytest.mark.axes("sentinels")
@pytest.mark.parametrize("sentinels", [[], [{"quorum": 9}]], ids=["alone", "beside-a-sentinel-that-declines"])
def test_other_subscribers_do_not_delay_the_stop(site, sentinels):
    old, _ = deploy(site, ["user tenant on >t allchannels allkeys +@all -@admin"], [], sentinels=sentinels)
    tenant, operator = old.client(), old.client()
    assert tenant("AUTH", "tenant", "t") == tenant("CLIENT", "SETNAME", "sentinel-01234567-pubsub") == "OK"
    assert tenant("SUBSCRIBE", CHANNEL)[2] == operator("SUBSCRIBE", CHANNEL)[2] == 1
    old.process.terminate()
    assert old.wait_for_exit() == 0


def test_a_message_from_a_client_is_no_request(site):
    old, _ = deploy(site, [], [])
    assert old("PUBLISH", CHANNEL, "stopping") == 1
    hellos = old.client()
    assert hellos("SUBSCRIBE", "__sentinel__:hello")[2] == 1
    for _ in range(3):  # a sentinel sends no hello while it checks or follows a request
        assert hellos.read()[0] == b"message"
    assert "handover" not in site.sentinels[0].log_since_start() and named_port(site.sentinels[0]) == old.port


def test_a_replica_that_is_stopping_too_is_not_promoted(site):
    """The replica's shutdown waits for a frozen replica of its own."""
    old, middle = deploy(site, [], [])
    leaf = site.add_data("shards 1", f"replicaof 127.0.0.1 {middle.port}", program=None)
    wait_until(lambda: "state=online" in state(middle).get("slave0", ""))
    suspend(leaf.process)
    sentinel = site.sentinels[0]
    assert sentinel("SENTINEL", "DEBUG", "publish-period", NEVER_MS) == "OK"  # a hello would wait for the replica's pause
    wait_until(lambda: all(node["link-pending-commands"] == "0" for node in [sentinel.master(), *sentinel.members("REPLICAS")]))
    assert old.client().pipeline("SET a 1", "WAIT 1 0") == ["OK", 1]
    middle.process.terminate()
    wait_until(lambda: state(middle)["health_status"] == "shutting-down")
    old.process.terminate()
    wait_until(lambda: "#no eligible replica has" in sentinel.log_since_start())
    leaf.kill()
    assert old.wait_for_exit() == 0 and middle.wait_for_exit() == 0


def test_a_split_vote_is_repeated_at_once(site):
    """Each of the other sentinels has already given its vote of epoch 1 to another candidate. No hello spreads that epoch."""
    old, new = deploy(site, [], [], sentinels=[{}, {"quorum": 9}, {"quorum": 9}])
    for voter, candidate in zip(site.sentinels[1:], (b"a" * 40, b"b" * 40)):
        assert voter("SENTINEL", "DEBUG", "publish-period", NEVER_MS) == "OK"
        assert voter("SENTINEL", "IS-MASTER-DOWN-BY-ADDR", "127.0.0.1", old.port, 1, candidate) == [0, candidate, 1]
    old.process.terminate()
    assert old.wait_for_exit() == 0
    assert named_port(site.sentinels[0]) == new.port and site.sentinels[0].master()["config-epoch"] == "2"


@pytest.mark.axes("fault")
@pytest.mark.parametrize("fault", ["killed", "frozen"])
def test_a_split_vote_does_not_wait_for_an_unreachable_sentinel(site, fault):
    """A sentinel ignores a request to vote for itself, so the rival has to be a real candidate. It has given up by the time of the stop."""
    old, new = deploy(site, [], [], sentinels=[{}, {"quorum": 9}, {"quorum": 9}])
    first, rival, absent = site.sentinels
    assert rival("SENTINEL", "DEBUG", "publish-period", NEVER_MS) == "OK"
    assert rival("SENTINEL", "SET", "m", "rename-command", "slaveof", "unknown", "failover-timeout", 1) == "OK"
    wait_until(lambda: rival("SENTINEL", "FAILOVER", "m") == "OK")
    wait_until(lambda: "-failover-abort" in rival.log_since_start())
    suspend(absent.process)
    if fault == "killed":
        absent.kill()
    old.process.terminate()
    assert old.wait_for_exit() == 0
    if fault == "frozen":
        absent.kill()
    assert named_port(first) == new.port and "#split vote" in first.log_since_start()


@contextlib.contextmanager
def scripted_sentinel(vote):
    """Yields its port. vote(candidate, epoch) returns the leader and the epoch to answer with."""
    class Handler(socketserver.StreamRequestHandler):
        def handle(self):
            with contextlib.suppress(OSError, ValueError):
                while header := self.rfile.readline():
                    words = [self.rfile.read(int(self.rfile.readline()[1:]) + 2)[:-2] for _ in range(int(header[1:]))]
                    is_request = words[0].upper() == b"SENTINEL" and words[-1] != b"*"
                    self.wfile.write(b"*3\r\n:0\r\n$40\r\n%s\r\n:%d\r\n" % vote(words[-1], int(words[-2])) if is_request else b"+PONG\r\n")

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as server:
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()


def test_a_repeated_vote_needs_the_rival_that_may_have_won(site):
    """Of five sentinels, the rival has its own vote, a second, and perhaps that of one which only it reaches."""
    old, new = deploy(site, [], [])
    sentinel, rival, has_given_up = site.sentinels[0], b"a" * 40, threading.Event()
    votes = [lambda *asked: asked if has_given_up.is_set() else (rival, 1), lambda *asked: asked if asked[1] > 1 else (rival, 1), lambda *asked: asked]
    with contextlib.ExitStack() as stack:
        for letter, port in zip("abcd", [*(stack.enter_context(scripted_sentinel(vote)) for vote in votes), 1]):
            assert sentinel("PUBLISH", "__sentinel__:hello", f"127.0.0.1,{port},{letter * 40},0,m,127.0.0.1,{old.port},0") == 1
        wait_until(lambda: [peer["flags"] for peer in sentinel.members("SENTINELS")].count("sentinel") == 3)
        old.process.terminate()
        wait_until(lambda: [peer["voted-leader-epoch"] for peer in sentinel.members("SENTINELS")].count("2") == 2 or named_port(sentinel) == new.port)
        assert sentinel.master().get("failover-state") == "wait_start"
        has_given_up.set()
        assert old.wait_for_exit() == 0 and named_port(sentinel) == new.port


def test_a_leader_gives_no_vote_during_its_failover(site):
    old, _ = deploy(site, [], ['rename-command slaveof ""'])
    leader = site.sentinels[0]
    old.process.terminate()
    wait_until(lambda: leader.master().get("failover-state") == "wait_promotion")
    assert leader("SENTINEL", "IS-MASTER-DOWN-BY-ADDR", "127.0.0.1", old.port, 2, "a" * 40)[1:] == [leader("SENTINEL", "MYID"), 1]
    old.kill()


def test_a_vote_for_a_leader_that_has_stopped_too_does_not_delay_the_failover(site):
    """A machine that shuts down stops its primary and its sentinel together."""
    old, _ = deploy(site, [], [], sentinels=[{}, {"quorum": 9}])
    leader, voter = site.sentinels
    assert leader("SENTINEL", "SIMULATE-FAILURE", "crash-after-election") == "OK"
    old.process.terminate()
    assert leader.wait_for_exit() == 99 and old.wait_for_exit() == 0
    assert voter("SENTINEL", "SET", "m", "quorum", 1, "down-after-milliseconds", 100) == "OK"
    wait_until(lambda: "+try-failover" in voter.log_since_start())


def increment_on_named_primary(site, key):
    """Returns the new value, or None if the sentinels disagree or the primary refuses."""
    ports = {named_port(sentinel) for sentinel in site.sentinels}
    reply = next((ask(node, "INCR", key) for node in site.data if {node.port} == ports), None)
    return None if isinstance(reply, Error) else reply


@pytest.mark.axes("common")
@pytest.mark.parametrize("common", [[], SYNC], ids=["asynchronous", "synchronous"])
def test_all_processes_can_be_stopped_at_once(site, common):
    """The handover may get to any of its steps. No process waits for one that has gone, and the group works after its restart."""
    nodes = deploy(site, [], [], [], common=[*common, "appendonly yes", ALWAYS], sentinels=[{}, {}, {}])
    wait_until(lambda: all(state(node)["aof_rewrite_in_progress"] == state(node)["aof_rewrite_scheduled"] == "0" for node in nodes))
    wait_until(lambda: nodes[0]("SET", "before", 1) == "OK")
    wait_until(lambda: all(node("GET", "before") for node in nodes))
    for node in nodes + site.sentinels:
        node.process.terminate()
    assert [node.wait_for_exit() for node in nodes + site.sentinels] == [0] * 6
    for node in nodes:
        node.start()
    for sentinel in site.sentinels:
        assert sentinel.start()("SENTINEL", "DEBUG", *FAST) == "OK"
        assert sentinel("SENTINEL", "SET", "m", "failover-timeout", 5000, "down-after-milliseconds", 5000) == "OK"
    assert wait_until(lambda: increment_on_named_primary(site, "before"), seconds=90) > 1


def test_a_successor_that_restarts_as_a_replica_is_promoted_again(site):
    """Someone has changed its replicaof. The old primary stays away, so the proof needs the successor."""
    old, new, _ = deploy(site, [], [], ["replica-priority 0"], common=[*SYNC, "appendonly yes"])
    sentinel, original = site.sentinels[0], new.file.read_text()
    wait_until(lambda: state(new)["aof_rewrite_in_progress"] == state(new)["aof_rewrite_scheduled"] == "0")
    old.process.terminate()
    assert old.wait_for_exit() == 0
    wait_until(lambda: ask(new, "SET", "a", 1) == "OK")
    sentinel.kill()
    assert new.terminate() == 0
    new.file.write_text(original.replace("replicaof 127.0.0.1", "replicaof localhost"))
    assert state(new.start())["role"] == "slave"
    assert sentinel.start()("SENTINEL", "DEBUG", *FAST) == sentinel("SENTINEL", "SET", "m", "failover-timeout", 3000) == "OK"
    site.detect_quickly()
    wait_until(lambda: state(new)["role"] == "master", seconds=90)
    site.wait_for_primary(new)
    assert wait_until(lambda: increment_on_named_primary(site, "a"), seconds=90) > 1


# ---- the configuration files ----


def test_a_rolling_restart_applies_the_edits_of_every_file(site, tmp_path):
    """So does Redis 8.8.0, where a restart causes no failover. Here the first two nodes each hand over."""
    (tmp_path / "users").write_text("role reader +get\nuser app on >secret role=reader\n")
    nodes = deploy(site, [], ["replica-priority 1"], ["replica-priority 0"],
                   common=["maxmemory 100mb", "user former on >leaked", f"include {tmp_path}/users"])
    for node in nodes:
        node.file.write_text(node.file.read_text().replace("100mb", "200mb").replace("user former on >leaked", "databases 3"))
    edited, sentinel = [node.file.read_text() for node in nodes], site.sentinels[0]
    assert sentinel("SENTINEL", "DEBUG", *FAST) == "OK"
    for node, primary in zip(nodes, [nodes[1], nodes[0], nodes[0]]):
        assert node.terminate() == 0
        assert state(node.start())["master_port"] == str(primary.port)
        assert node("CONFIG", "GET", "databases")[1] == b"3" and node("ACL", "USERS") == [b"app", b"default"]
        wait_until(lambda: sentinel.master()["port"] == str(primary.port) and state(primary)["connected_slaves"] == "2")
        site.wait_for_discovery()
        wait_until(lambda: ask(primary, "PUBSUB", "NUMSUB", CHANNEL)[1] == 1)
    assert [node.file.read_text() for node in nodes] == edited


def test_a_failover_saves_the_changes_by_commands_and_keeps_the_edits(site, tmp_path):
    """Redis 8.8.0 saves them too, except on the node that has stopped. There a restart causes no failover, so edits apply."""
    (tmp_path / "more").write_text("timeout 100\n")
    old, new, other = nodes = deploy(site, [], [], ["replica-priority 0", "user former on >leaked"],
                                     common=["maxmemory 100mb", "maxclients 500", "hz 20", f"include {tmp_path}/more"])
    for node in nodes:
        assert node("CONFIG", "SET", "maxmemory", "200mb", "maxmemory-samples", 7, "maxclients", 600, "timeout", 200) == "OK"
        assert node("ACL", "SETUSER", "app", "on", ">secret") == "OK"
        node.file.write_text(node.file.read_text().replace("maxclients 500", "maxclients 700").replace("hz 20", "hz 30").replace("user former on >leaked", ""))
    (tmp_path / "more").write_text("timeout 300\n")
    assert site.sentinels[0]("SENTINEL", "DEBUG", *FAST) == "OK"
    assert old.terminate() == 0
    wait_until(lambda: all("maxmemory 200mb" in node.file.read_text() for node in (new, other)))
    assert f"replicaof 127.0.0.1 {old.port}" in other.file.read_text()
    site.sentinels[0].kill()
    for process in new, other:
        process.kill()
    for node, maxmemory, samples, users in (old, 100, 5, []), (new, 200, 7, [b"app"]), (other, 200, 7, []):
        node.start()
        values = [int(node("CONFIG", "GET", name)[1]) for name in ("maxmemory", "maxmemory-samples", "maxclients", "hz", "timeout")]
        assert values == [maxmemory << 20, samples, 700, 30, 300] and node("ACL", "USERS") == [*users, b"default"]
    assert state(new)["role"] == "master"


def test_a_stock_sentinel_rewrites_the_file_and_overrides_an_included_role(site, tmp_path):
    """As in Redis 8.8.0, its CONFIG REWRITE saves all settings."""
    old = site.add_data("shards 1", program=None)
    (tmp_path / "role").write_text(f"replicaof 127.0.0.1 {old.port}\n")
    new = site.add_data("shards 1", f"include {tmp_path}/role", program=None)
    sentinel = site.add_sentinel(quorum=1, program=PEER)
    site.wait_for_discovery()
    assert new("CONFIG", "SET", "maxmemory", "200mb") == "OK"
    wait_until(lambda: sentinel("SENTINEL", "FAILOVER", "m") == "OK")
    site.wait_for_primary(new)
    sentinel.kill()
    new.kill()
    assert state(new.start())["role"] == "master" and new("CONFIG", "GET", "maxmemory")[1] == b"%d" % (200 << 20)
