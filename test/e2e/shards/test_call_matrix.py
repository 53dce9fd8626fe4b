"""Each way of running a command (shards/execute/command/call.c) against everything that observes commands.

A client cannot tell the ways apart: Redis 8.8 has only one. The client is on shard 0 of four."""

from dataclasses import dataclass

import pytest

from support.placement import client_on, keys_of
from support.resp import Error, info_dict, split_line
from support.server import Server
from support.wait import wait_for_info, wait_until

SHARDS = 4
KEYS = {"here": keys_of(0, SHARDS)[0]} | dict(zip(("key", "list", "stream"), keys_of(1, SHARDS, 3))) \
    | dict(zip(("far", "far_list", "far_stream"), keys_of(2, SHARDS, 3))) | {"new": keys_of(3, SHARDS)[0], "empty": keys_of(1, SHARDS, 4)[3]}
DATA = ["MSET {here} hello {key} hello {far} hello", "RPUSH {list} 1 2", "RPUSH {far_list} 1", "XADD {stream} 1-1 a b", "XADD {far_stream} 1-1 a b"]


@dataclass
class Way:
    command: str  # as INFO commandstats names it; it runs exactly once
    lines: list
    reads: str = None  # the key that it reads
    wake: str = None  # sent by another client once it has blocked
    in_cluster: bool = False  # it exists there too, when all keys have one slot


WAYS = {
    "local": Way("get", ["GET {here}"], "here"),
    "batch": Way("get", ["GET {key}"], "key", in_cluster=True),
    "after a key lock": Way("get", ["COPY {far} {key}", "GET {key}"], "key"),
    "fan-out": Way("mget", ["MGET {key} {far}"], "key"),
    "SCAN chain": Way("scan", ["SCAN 0 COUNT 100"]),
    "one-key pop": Way("blpop", ["BLPOP {list} {far_list} 0"]),
    "pop, retried": Way("blpop", ["BLPOP {new} {far_list} 0"]),
    "one-phase": Way("get", ["MULTI", "GET {key}", "STRLEN {far}", "EXEC"], "key", in_cluster=True),
    "publishing": Way("get", ["WATCH {key}", "MULTI", "GET {key}", "PUBLISH news x", "EXEC"], "key", in_cluster=True),
    "lent": Way("lcs", ["LCS {key} {far}"], "key"),
    "lent, in EXEC": Way("lcs", ["MULTI", "LCS {key} {far}", "EXEC"], "key"),
    "global": Way("sort_ro", ["SORT_RO {list} BY w_*"], "list"),
    "global, in EXEC": Way("get", ["MULTI", "GET {key}", "DBSIZE", "EXEC"], "key", in_cluster=True),
    "all shards, in EXEC": Way("keys", ["MULTI", "KEYS *", "EXEC"]),
    "script": Way("get", ["EVAL \"return redis.call('GET', KEYS[1])\" 1 {key}"], "key", in_cluster=True),
    "script, retried": Way("get", ["EVAL \"redis.call('GET', KEYS[1]) return redis.call('STRLEN', ARGV[1]) -- {unique}\" 1 {key} {far}"], "key"),
    "unblocked": Way("xread", ["XREAD BLOCK 0 STREAMS {stream} 1-1"], "stream", "XADD {stream} 2-1 a b", in_cluster=True),
    "unblocked by one key": Way("xread", ["XREAD BLOCK 0 STREAMS {stream} {far_stream} 1-1 1-1"], "stream", "XADD {stream} 2-1 a b"),
    "unblocked, lent": Way("blmove", ["BLMOVE {empty} {far_list} LEFT LEFT 0"], wake="RPUSH {empty} x"),
    "scatter-gather": Way("pubsub|channels", ["PUBSUB CHANNELS"]),
}


def ways(condition=lambda way: True):
    return pytest.mark.parametrize("way", [pytest.param(way, id=name) for name, way in WAYS.items() if condition(way)])


def is_script(way):
    return way.lines[0].startswith("EVAL")


class Stage:
    """A server with DATA, a subscriber on another shard, the `client` that runs a way, and an `admin`."""

    def __init__(self, server, keys):
        self.server, self.keys = server, keys
        self.admin = server.client()
        self.client = client_on(server, 0, resp=3)
        self.admin.pipeline("FLUSHALL", *map(self.fill, DATA), "CONFIG RESETSTAT", "SLOWLOG RESET", "COMMANDLOG RESET LARGE-REPLY")
        client_on(server, 3)("SUBSCRIBE", "news")

    def fill(self, line):
        return split_line(line.format(unique=id(self), **self.keys))

    def run(self, way):
        """Returns the replies."""
        for line in way.lines:
            self.client.send(*self.fill(line))
        if way.wake:
            wait_for_info(self.admin, "clients", "blocked_clients", 1)
            self.admin(*self.fill(way.wake))
        return [self.client.reply() for _ in way.lines]

    def stats(self, command):
        line = info_dict(self.admin("INFO", "commandstats")).get(f"cmdstat_{command}", "calls=0")
        return dict(pair.split("=") for pair in line.split(","))

    def logged(self, *query):
        return [b" ".join(entry[3][:2]).decode().lower() for entry in self.admin(*query)]


def count_of(command, lines):
    return sum((line + " ").startswith(command.replace("|", " ") + " ") for line in lines)


OBSERVED = {"slowlog-log-slower-than": 0, "commandlog-reply-larger-than": 1, "maxmemory-policy": "allkeys-lfu", "lfu-log-factor": 0,
            "lfu-decay-time": 0, "busy-reply-threshold": 60000}


@pytest.fixture(scope="module")
def standalone():
    with Server(shards=SHARDS, args=OBSERVED) as server:
        yield server


@pytest.fixture
def stage(standalone):
    yield Stage(standalone, KEYS)
    standalone.close_clients()
    standalone.check()


@ways(lambda way: way.reads)
def test_a_tracked_read_is_invalidated(stage, way):
    stage.client("CLIENT", "TRACKING", "ON")
    stage.run(way)
    stage.client("PING")
    stage.client.pushes.clear()
    stage.admin("DEL", KEYS[way.reads])
    stage.client("PING")
    assert stage.client.pushes == [[b"invalidate", [KEYS[way.reads].encode()]]]


@ways()
def test_the_call_is_counted_once(stage, way):
    stage.run(way)
    assert stage.stats(way.command) | {"usec": 0, "usec_per_call": 0} \
        == stage.stats(way.command) | {"calls": "1", "usec": 0, "usec_per_call": 0, "rejected_calls": "0", "failed_calls": "0"}


@ways()
def test_the_slow_log_has_the_call(stage, way):
    stage.run(way)
    assert count_of(way.command, stage.logged("SLOWLOG", "GET", -1)) == 1


@ways()
def test_the_command_log_has_the_reply_once(stage, way):
    stage.run(way)
    assert count_of("eval" if is_script(way) else way.command, stage.logged("COMMANDLOG", "GET", -1, "LARGE-REPLY")) == 1


def monitored(monitor, client):
    """The commands up to an ECHO of the client."""
    client("ECHO", "end")
    return list(iter(lambda: monitor.read().split("] ", 1)[1].replace('"', "").lower(), "echo end"))


@ways()
def test_monitor_shows_the_call_once(stage, way):
    monitor = client_on(stage.server, 0)
    monitor("MONITOR")
    stage.run(way)
    assert count_of(way.command, monitored(monitor, stage.client)) == 1


@ways()
def test_a_forbidden_call_does_not_run(stage, way):
    stage.admin("ACL", "SETUSER", "u", "reset", "on", "nopass", "~*", "&*", "+@all", f"-{way.command}")
    stage.client("AUTH", "u", "any")
    replies = stage.client.pipeline(*map(stage.fill, way.lines))
    assert any(isinstance(reply, Error) and "no permissions to run" in reply for reply in replies), replies
    assert (stage.stats(way.command)["calls"], stage.stats(way.command)["rejected_calls"]) == ("0", "1")


@ways(lambda way: way.reads and not way.wake and "WATCH" not in way.lines[0])
def test_no_touch_leaves_the_access_count(stage, way):
    def accesses():
        return stage.admin("OBJECT", "FREQ", KEYS[way.reads])

    before = accesses()
    stage.client("CLIENT", "NO-TOUCH", "ON")
    stage.run(way)
    assert accesses() == before
    stage.client("CLIENT", "NO-TOUCH", "OFF")
    stage.run(way)
    assert accesses() > before


@pytest.fixture(scope="module")
def cluster_node():
    with Server(shards=SHARDS, args={"cluster-enabled": "yes", "cluster-slot-stats-enabled": "yes"}) as server:
        client = server.client()
        client("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        wait_until(lambda: info_dict(client("CLUSTER", "INFO"))["cluster_state"] == "ok")
        yield server


@ways(lambda way: way.in_cluster)
def test_slot_statistics_count_the_request_and_its_reply(cluster_node, way):
    stage = Stage(cluster_node, {name: f"{{t}}{name}" for name in KEYS})
    slot = stage.admin("CLUSTER", "KEYSLOT", "t")
    stage.run(way)
    fields = stage.admin("CLUSTER", "SLOT-STATS", "SLOTSRANGE", slot, slot)[0][1]
    counted = dict(zip(fields[::2], fields[1::2]))
    assert counted[b"network-bytes-out"] >= len(stage.client.raw)
    assert counted[b"network-bytes-in"] >= sum(map(len, stage.fill(max(way.lines, key=len))))
    cluster_node.close_clients()


@pytest.mark.parametrize("shards", [1, SHARDS])
def test_a_command_of_the_busy_loop_is_observed_too(new_server, shards):
    server = new_server(shards=shards, args=OBSERVED | {"busy-reply-threshold": 10})
    monitor, script, client = (client_on(server, 0) for _ in range(3))
    monitor("MONITOR")
    script.send("EVAL", "while true do end", 0)
    wait_until(lambda: isinstance(client("GET", KEYS["here"]), Error))
    assert client("SCRIPT", "KILL") == "OK"
    assert "killed" in script.reply()
    assert info_dict(client("INFO", "commandstats"))["cmdstat_script|kill"].startswith("calls=1,")
    assert [b"SCRIPT", b"KILL"] in [entry[3] for entry in client("SLOWLOG", "GET", -1)]
    assert [b"SCRIPT", b"KILL"] in [entry[3] for entry in client("COMMANDLOG", "GET", -1, "LARGE-REPLY")]
    assert count_of("script|kill", monitored(monitor, client)) == 1
