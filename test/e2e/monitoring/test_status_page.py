"""The status page: its data in /status.json, and what Chromium makes of it. Redis has no counterpart.

With BASALT_SCREENSHOTS=DIRECTORY, the browser tests save what they see."""

import contextlib
import json
import os
import re
import shutil
import socket
import subprocess
import threading
from pathlib import Path

import pytest

from support.browser import Browser
from support.cluster import Node, create_cluster
from support.failpoints import failpoint_program
from support.databases import client_of, write
from support.metrics import get, start_with_metrics
from support.placement import keys_of
from support.resp import Closed, Error
from support.server import ROOT, ServerDied, free_port
from support.wait import suspend, wait_for_info, wait_until

DEBUG = {"enable-debug-command": "yes"}
SLOW_SCRIPT = "local start = os.clock() repeat for i = 1, 1e5 do end until os.clock() - start > 0.3"


def status(server, after=0):
    code, body = get(server, f"/status.json?after={after}")
    assert code == 200
    return json.loads(body)


def problems(server):
    return [problem["id"] for problem in status(server)["problems"]]


def complete_samples(server):
    return [sample for sample in status(server)["samples"] if "seconds" in sample]


def total(server, read):
    return round(sum(read(sample) * sample["seconds"] for sample in complete_samples(server)))


def start_sampled(new_server, args=None, shards=4, **options):
    """Returns once the first report has arrived, so that all later commands are in some sample."""
    server = start_with_metrics(new_server, DEBUG | (args or {}), shards=shards, **options)
    wait_until(lambda: status(server)["lines"])
    return server


@contextlib.contextmanager
def load(server, *commands):
    """Repeats the commands on a connection of its own, about 50 times a second."""
    client, is_done = server.client(), threading.Event()

    def repeat():
        with contextlib.suppress(OSError, Closed):
            while not is_done.wait(0.02):
                for command in commands:
                    client.send(*command)
                for _ in commands:
                    client.reply()

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        is_done.set()
        thread.join()


# ---- incidents: each returns the server, and a function that ends the incident or None


def out_of_memory(new_server):
    server = start_sampled(new_server)
    client = server.client()
    assert client("DEBUG", "POPULATE", 3000, "key", 1000) == client("CONFIG", "SET", "maxmemory", "2mb") == "OK"
    return server, lambda: client("CONFIG", "SET", "maxmemory", 0)


def database_full(new_server):
    server = start_sampled(new_server)
    client = server.client()
    assert client("DEBUG", "POPULATE", 3000, "key", 1000) == client("CONFIG", "SET", "db-maxmemory", "0 2mb noeviction") == "OK"
    return server, lambda: client("CONFIG", "SET", "db-maxmemory", "")


def aof_error(new_server):
    server = start_sampled(new_server, {"appendonly": "yes"}, program=failpoint_program())
    client = server.client()
    assert client("DEBUG", "FAILPOINT", "aof_write", "enospc") == "OK" and client("SET", "a", 1).code == "MISCONF"
    return server, lambda: client("DEBUG", "FAILPOINT", "aof_write", "off")


def snapshot_error(new_server):
    server = start_sampled(new_server, {"save": "3600 1"})
    client = server.client()
    (server.data_dir / "dump.rdb").mkdir()
    client("BGSAVE")
    wait_for_info(client, "persistence", "rdb_last_bgsave_status", "err")
    return server, lambda: client("CONFIG", "SET", "save", "")


def disk_stuck(new_server):
    server = start_sampled(new_server, {"appendonly": "yes", "appendfsync": "always", "disk-stall-timeout": 0}, program=failpoint_program())
    client = server.client()
    assert client("SET", "a", 0) == client("DEBUG", "FAILPOINT", "aof_fsync", "hang") == "OK"
    server.client().send("SET", "a", 1)
    return server, lambda: client("DEBUG", "FAILPOINT", "aof_fsync", "off")


def loading(new_server):
    server = start_sampled(new_server)
    assert server.client()("DEBUG", "POPULATE", 100000) == server.client()("SAVE") == "OK"
    server.kill()
    server.start(wait=False, args={"key-load-delay": 2000, "metrics-port": free_port()})
    wait_until(lambda: "Serving metrics" in server.log_since_start())
    return server, None


def indexing(new_server):
    server = start_sampled(new_server, {"key-load-delay": 1})
    client = server.client()
    assert client.pipeline("FT.CREATE i SCHEMA t TAG", "SAVE", "DEBUG RELOAD NOSAVE") == ["OK"] * 3
    return server, lambda: client("CONFIG", "SET", "key-load-delay", 0)


def script_stuck(new_server):
    server = start_sampled(new_server, {"busy-reply-threshold": 100})
    client = server.client()
    server.client().send("EVAL", "while true do end", 1, *keys_of(2, 4))
    return server, lambda: client("SCRIPT", "KILL")


def shard_stuck(new_server):
    server = start_sampled(new_server)
    server.client().send("DEBUG", "SLEEP", 1000)
    return server, None


def orphan(new_server, args):
    primary = new_server()
    replica = start_sampled(new_server, {"replicaof": ["127.0.0.1", primary.port]} | args)
    client = replica.client()
    wait_for_info(client, "replication", "master_link_status", "up")
    primary.kill()
    return replica, lambda: client("REPLICAOF", "NO", "ONE")


def syncing(new_server):
    replica = start_sampled(new_server, {"replicaof": ["127.0.0.1", free_port()]})
    return replica, lambda: replica.client()("REPLICAOF", "NO", "ONE")


def lagging_replica(new_server, args=None):
    primary = start_sampled(new_server, {"repl-timeout": 600, **(args or {})})
    client, replica = primary.client(), new_server(args={"replicaof": ["127.0.0.1", primary.port]})
    assert client("SET", "a", 0) == "OK" and client("WAIT", 1, 25000) == 1
    suspend(replica.process)
    assert client("SET", "a", 1) == "OK"
    return primary, client, replica


def failover_waits(new_server):
    primary, client, replica = lagging_replica(new_server)
    assert client("FAILOVER") == "OK"
    return primary, lambda: (client("FAILOVER", "ABORT"), replica.kill())


def cluster_down(new_server):
    node = Node(new_server, {"metrics-port": free_port()})
    node("CLUSTER", "ADDSLOTSRANGE", 0, 9999)
    return node.server, lambda: node("CLUSTER", "ADDSLOTSRANGE", 10000, 16383)


def replica_aof_error(new_server):
    primary = new_server()
    replica = start_sampled(new_server, {"replicaof": ["127.0.0.1", primary.port], "appendonly": "yes"}, program=failpoint_program())
    client, writer = replica.client(), primary.client()
    wait_for_info(client, "replication", "master_link_status", "up")
    wait_for_info(client, "persistence", "aof_rewrite_in_progress", 0)
    assert client("DEBUG", "FAILPOINT", "aof_write", "enospc") == "OK"
    wait_until(lambda: writer("INCR", "a") and problems(replica)[:1] == ["replica-aof-error"])
    return replica, lambda: client("DEBUG", "FAILPOINT", "aof_write", "off")


def diverged(new_server):
    """A key that was written on the replica makes a command of the primary fail."""
    primary = new_server()
    upstream = ["127.0.0.1", primary.port]
    replica = start_sampled(new_server, {"replicaof": upstream, "replica-read-only": "no", "propagation-error-behavior": "stop"})
    client, writer = replica.client(), primary.client()
    wait_for_info(client, "replication", "master_link_status", "up")
    assert client("SET", "a", 1) == client("CONFIG", "SET", "replica-read-only", "yes") == "OK" and writer("LPUSH", "a", 1) == 1
    return replica, lambda: client("REPLICAOF", *upstream)


def superseded(new_server):
    """The only primary of a cluster restarts after a crash, while its replica does not answer."""
    nodes = primary, replica = create_cluster(new_server, 1, 1, args={"min-replicas-to-ack": 1})
    for node in nodes:
        wait_for_info(node, "replication", "member_replicas", 1)
    suspend(replica.server.process)
    primary.server.kill()
    primary.server.args["metrics-port"] = free_port()
    primary.start()
    return primary.server, lambda: (primary("CONFIG", "SET", "min-replicas-to-ack", 0), primary("REPLGROUP", "ACCEPT-DATA"), replica.server.kill())


def config_stuck(new_server):
    node = Node(new_server, {"metrics-port": free_port(), "cluster-node-timeout": 100})
    assert node("CLUSTER", "ADDSLOTSRANGE", 0, 16383) == node("CLUSTER", "SAVECONFIG") == "OK"
    wait_until(lambda: node.info("cluster_state") == "ok")
    os.mkfifo(node.server.data_dir / f"nodes.conf.{node.server.process.pid}.tmp")  # opening it blocks
    node.client.send("CLUSTER", "SAVECONFIG")
    return node.server, None


def start_sentinel(new_server, name, port, quorum=2):
    sentinel = new_server(start=False, args={"metrics-port": free_port()})
    (path := sentinel.data_dir / "etc/sentinel.conf").parent.mkdir()
    path.write_text(f"sentinel monitor {name} 127.0.0.1 {port} {quorum}\n")
    sentinel.command = lambda: [sentinel.program, str(path), "--sentinel", *type(sentinel).command(sentinel)[1:]]
    return sentinel.start()


def config_error(new_server):
    sentinel = start_sentinel(new_server, "cache", 1)
    client, directory = sentinel.client(), sentinel.data_dir / "etc"
    assert client("SENTINEL", "FLUSHCONFIG") == "OK"
    directory.rename(sentinel.data_dir / "away")
    directory.touch()  # a missing directory would be created
    assert client("SENTINEL", "FLUSHCONFIG").code == "ERR"
    return sentinel, directory.unlink


def shutting_down(new_server):
    primary, client, replica = lagging_replica(new_server, {"shutdown-timeout": 600})
    primary.process.terminate()
    return primary, lambda: (client("SHUTDOWN", "ABORT"), replica.kill())


def bad_flash(point, action, key_count=1):
    def incident(new_server):
        args = {"flash-dir": ".", "flash-size": "4mb", "flash-spill-all": "yes", "disk-stall-timeout": 100 if action == "hang" else 0}
        server = start_sampled(new_server, args, shards=1, program=failpoint_program())
        client = server.client()
        assert client("DEBUG", "FAILPOINT", point, action) == "OK"
        client.pipeline(*[("SET", key, "v" * 200) for key in range(key_count)])
        if point == "direct_read":
            wait_until(lambda: all(isinstance(client("GET", key), Error) for key in range(key_count)))
        return server, lambda: client("DEBUG", "FAILPOINT", point, "off")
    return incident


def after(command, remedy):
    def incident(new_server):
        server = start_sampled(new_server)
        client = server.client()
        assert client(*command.split()) == "OK"
        return server, remedy and (lambda: client(*remedy.split()))
    return incident


INCIDENTS = {  # the problem's id: its cause, and a part of the banner
    "out-of-memory": (out_of_memory, "of 2 MiB in use, and maxmemory-policy noeviction"),
    "database-full": (database_full, "of 2 MiB, under noeviction. Raise its db-maxmemory"),
    "aof-error": (aof_error, "The AOF cannot be written\nWrites get MISCONF"),
    "snapshot-error": (snapshot_error, "A snapshot cannot be saved\nWrites get MISCONF"),
    "replica-aof-error": (replica_aof_error, "Replication waits until the AOF can be written\nThis replica serves old data"),
    "config-error": (config_error, "and does not vote\nMake the file and its directory writable"),
    "config-stuck": (config_stuck, "than cluster-node-timeout\nThis node counts as down"),
    "superseded": (superseded, "must be replaced\nIt serves no data"),
    "diverged": (diverged, "from the primary's\nIt needs a full sync"),
    "shutting-down": (shutting_down, "Shutting down\nWrites wait"),
    "disk-stuck": (disk_stuck, "Writes are waiting for the disk"),
    "flash-stalled": (bad_flash("direct_write", "hang"), "is not responding\nCommands that need a cold value"),
    "flash-write-error": (bad_flash("direct_write", "erofs"), "cannot be written\nValues stay in RAM"),
    "flash-read-error": (bad_flash("direct_read", "eio", 100), "are unreadable\nCommands that need them get IOERR"),
    "flash-unreadable": (bad_flash("direct_read", "eio"), "has become unreadable\nThe log names the key"),
    "loading": (loading, "Commands get LOADING"),
    "indexing": (indexing, "Search indexes are being rebuilt\nQueries wait"),
    "script-stuck": (script_stuck, "not responded for"),
    "shard-stuck": (shard_stuck, "not responded for"),
    "syncing": (syncing, "does not have its primary's data yet. The primary is 127.0.0.1:"),
    "stale": (lambda new_server: orphan(new_server, {}), "serves old data\nThe primary is 127.0.0.1:"),
    "link-down": (lambda new_server: orphan(new_server, {"replica-serve-stale-data": "no"}), "Commands get MASTERDOWN"),
    "cluster-down": (cluster_down, "10000 of 16384 slots are served"),
    "too-few-replicas": (after("CONFIG SET min-replicas-to-write 1", "CONFIG SET min-replicas-to-write 0"), "min-replicas-to-write needs 1 replica; answered within 10 s: 0. Connected: 0 replicas"),
    "writes-paused": (after("CLIENT PAUSE 600000 WRITE", "CLIENT UNPAUSE"), "Writes are paused\nCLIENT PAUSE ends in 9 min"),
    "writes-wait": (failover_waits, "Writes are held back"),
    "writes-stuck": (failover_waits, "Writes are stalled, waiting for a failover"),
    "paused": (after("CLIENT PAUSE 600000 ALL", None), "All commands are paused"),
    "refusing-connections": (after("CONFIG SET maxclients 1", "CONFIG SET maxclients 100"), "The limit is reached: 1 client connected; maxclients is 1."),
}


# ---- the data


@pytest.mark.own_shards("its data makes a long task only on few shards")
@pytest.mark.slow
def test_each_incident_is_named_until_it_ends(new_server):
    """The incidents overlap, because each takes a second or two to show. A stuck script keeps a CPU busy, so it is caused
    last and ended first. So is an unreadable value, which shows only for some seconds."""
    brief = ("script-stuck", "flash-unreadable")
    others = [problem for problem in INCIDENTS if problem not in brief]
    remedies = {problem: INCIDENTS[problem][0](new_server) for problem in (*others, *brief)}
    for problem in (*reversed(brief), *others):
        server, remedy = remedies[problem]
        wait_until(lambda: problem in problems(server)[:2 if problem == "writes-wait" else 1])  # that wait becomes a stall
        if problem == "superseded":  # it has no replicas either, but that is a consequence
            wait_until(lambda: complete_samples(server))
            assert "too-few-replicas" not in problems(server)
        remedy() if remedy else server.kill()
    for server, remedy in remedies.values():
        wait_until(lambda: not remedy or problems(server) == [])


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
@pytest.mark.axes("shard_count")
@pytest.mark.slow
@pytest.mark.parametrize("shard_count", [1, 4, 16])
def test_samples_are_kept_without_a_viewer_and_hold_no_data(new_server, shard_count):
    server = start_sampled(new_server, {"requirepass": "secret1", "masterauth": "secret2", "rename-command": ["STRLEN", "secret3"]}, shard_count)
    client = server.client()
    assert client("GET", "a").code == "NOAUTH"
    for command in (("AUTH", "secret1"), ("SET", "secret4", "SECRET"), ("CLIENT", "SETNAME", "secret5"), ("secret6",), ("secret3", "a"),
                    ("LPUSH", "secret4", 1), ("EVAL", "return {err = redis.call('GET', KEYS[1]) .. ' x'}", 1, "secret4"),
                    ("EVAL", "return {err = '\"<secret> x'}", 0)):
        client(*command)
    for _ in range(50):
        client("GET", "secret4")
    client("DEBUG", "SLEEP", 0.35)
    wait_until(lambda: total(server, lambda sample: sample["calls"].get("debug", [0])[0]) == 1)
    found = status(server)
    assert "secret" not in json.dumps(found).lower()
    assert [total(server, lambda sample: sample["codes"].get(code, 0)) for code in ("WRONGTYPE", "ERR", "other")] == [1, 1, 2]
    assert total(server, lambda sample: sample["hits"]) == 51 and total(server, lambda sample: sample["sent"]) > 600
    assert max(sample["calls"].get("debug", [0] * 3)[2] for sample in complete_samples(server)) > 0.3
    wait_until(lambda: max(sample["wait_max"] for sample in status(server)["samples"]) > 0.1)
    assert (found["host"], found["lines"]["tcp_port"], len(found["shards"])) == (socket.gethostname(), str(server.port), shard_count)
    last = found["samples"][-1]["t"]
    assert all(sample["t"] > last for sample in status(server, last)["samples"])
    assert get(server, "/status.json?after=x")[0] == 400


@pytest.mark.slow
def test_resetting_the_statistics_makes_no_spike(new_server):
    server = start_sampled(new_server)
    client = server.client()
    for _ in range(100):
        client("LPOP")
        client("PING")
    wait_until(lambda: total(server, lambda sample: sample["errors"]) == 100)
    client("CONFIG", "RESETSTAT")
    count = len(complete_samples(server))
    wait_until(lambda: len(complete_samples(server)) > count)
    assert total(server, lambda sample: sample["errors"]) == total(server, lambda sample: sum(sample["codes"].values())) == 100


@pytest.mark.axes("shard_count")
@pytest.mark.slow
@pytest.mark.parametrize("shard_count", [1, 4, 16])
def test_invented_error_codes_do_not_crowd_out_the_servers_own(new_server, shard_count):
    """Valkey 9.1 also goes on counting its own codes, and counts the excess as ERRORSTATS_OVERFLOW."""
    server = start_sampled(new_server, shards=shard_count)
    client = server.client()
    for number in range(300):
        assert client("EVAL", "return {err = ARGV[1] .. ' x'}", 1, number, f"E{number}").code == f"E{number}"
    assert client("SET", "a", 1) == "OK" and client("LPOP", "a").code == "WRONGTYPE"
    counts = {code: int(count) for code, count in re.findall(r"errorstat_(\w+):count=(\d+)", client("INFO", "errorstats").decode())}
    assert sum(counts.values()) == 301 and {code for code, count in counts.items() if count > 1} == {"ERRORSTATS_OVERFLOW"}
    wait_until(lambda: total(server, lambda sample: sample["errors"]) == 301)
    assert [total(server, lambda sample: sample["codes"].get(code, 0)) for code in ("WRONGTYPE", "other")] == [1, 300]


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
@pytest.mark.slow
def test_a_late_report_makes_no_spike(new_server):
    """Rates are over the time between the shard's answers, not between the questions, so it is never more than fully busy."""
    server = start_sampled(new_server, shards=1)
    client = server.client()
    assert client("DEBUG", "SLEEP", 1.2) == client("DEBUG", "SLEEP", 1) == "OK"
    wait_until(lambda: total(server, lambda sample: sample["calls"].get("debug", [0])[0]) == 2)
    assert max(rate * mean for sample in complete_samples(server) for rate, mean, _ in sample["calls"].values()) < 1.05


def full_with_replica(new_server):
    """The replica's link and streams use all connections but one, and no client has been refused."""
    primary = start_sampled(new_server)
    client = primary.client()
    replica = new_server(args={"replicaof": ["127.0.0.1", primary.port]})
    wait_until(lambda: "streams=4" in client("INFO", "replication").decode())
    wait_until(lambda: complete_samples(primary) and complete_samples(primary)[-1]["connections"] == 6)
    assert client("CONFIG", "SET", "maxclients", 6) == "OK"
    return primary, replica


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
@pytest.mark.slow
def test_replication_links_count_for_the_limit_of_connections(new_server):
    primary, _ = full_with_replica(new_server)
    wait_until(lambda: problems(primary) == ["refusing-connections"])
    assert complete_samples(primary)[-1]["clients"] == 1


@contextlib.contextmanager
def starved(new_server):
    """Yields a server whose only shard works all the time, but shares its CPU with a process that spins."""
    if Path("/proc/self/schedstat").read_text().split()[0] == "0":
        pytest.skip("the kernel does not keep scheduler statistics")
    cpu = min(os.sched_getaffinity(0))
    server = start_sampled(new_server, {"cpu-list": cpu}, shards=1)
    with subprocess.Popen(["taskset", "-c", str(cpu), "sh", "-c", "while :; do :; done"]) as rival:
        try:
            with load(server, ("EVAL", SLOW_SCRIPT.replace("0.3", "0.05"), 0)):
                yield server
        finally:
            rival.kill()


@pytest.mark.slow
def test_samples_have_the_time_spent_waiting_for_a_cpu(new_server):
    with starved(new_server) as server:
        wait_until(lambda: any(sample["cpu_wait"] > 0.1 for sample in complete_samples(server)))


@pytest.mark.slow
def test_the_errors_of_a_full_database_are_not_blamed_on_maxmemory(new_server):
    server = start_with_metrics(new_server, {"maxmemory": "100mb", "db-maxmemory": [2, "1mb", "noeviction"]})
    queue = client_of(server, 2)
    wait_until(lambda: write(queue, 2) and any(sample["errors"] for sample in status(server)["samples"][-1:]))
    assert problems(server) == ["database-full"]


def test_every_problem_has_an_explanation_and_an_incident():
    rows = (ROOT / "shards/storage/health/health.def").read_text() + (ROOT / "shards/server/metrics/status.def").read_text()
    explained = re.findall(r"^  '([a-z-]+)': ", (ROOT / "shards/server/metrics/status.js").read_text(), re.MULTILINE)
    assert {*re.findall(r'^(?:HEALTH|REFUSAL)\(\w+, "([a-z-]+)"', rows, re.MULTILINE), "shard-stuck"} == set(explained) == set(INCIDENTS)


@pytest.mark.parametrize("args", [{}, {"cluster-enabled": "yes"}], ids=["standalone", "cluster"])
def test_sampling_does_not_disturb_a_failed_start(new_server, args):
    with pytest.raises(ServerDied, match="status 1"):
        new_server(shards=4, args=args | {"metrics-port": free_port(), "cluster-port": free_port(), "unixsocket": "/nonexistent/socket"})


def test_the_page_knows_the_error_codes_of_the_server():
    tables = "".join(path.read_text() for path in [ROOT / "core/resp/reply_err.def", *ROOT.glob("core/types/*/errors.def")])
    known = set(re.findall(r'"([A-Z]+)",', (ROOT / "shards/request/stats/error_codes.c").read_text()) + re.findall(r'_CODE\("(.+)"', tables))
    assert {code.replace(":", "_") for code in re.findall(r'_ROW\(\w+,\s*"([^ "]+) ', tables)} <= known


# ---- the page


@pytest.fixture(scope="module")
def chromium():
    with Browser(shutil.which("chromium") or pytest.skip("needs chromium: cmake/setup.sh long")) as browser:
        yield browser


class Page:
    def __init__(self, browser):
        self.browser, self.text, self.evaluate = browser, browser.text, browser.evaluate

    def open(self, server):
        self.browser.resize(1200)
        self.browser.open(f"http://127.0.0.1:{server.args['metrics-port']}/")
        wait_until(lambda: self.text("#state") not in ("", "connecting"))

    def wait_for(self, selector, pattern):
        return wait_until(lambda: re.search(pattern, self.text(selector)))

    def look(self, name):
        """Checks what must hold for any state, on a phone and on a desktop."""
        for width in (360, 1200):
            self.browser.resize(width)
            wait_until(lambda: self.evaluate("document.documentElement.scrollWidth") <= width)
            assert not re.search("undefined|NaN|null|Infinity|object", self.text("body"))
            if directory := os.environ.get("BASALT_SCREENSHOTS"):
                self.browser.screenshot(Path(directory) / f"{name}-{width}.png")


@pytest.fixture
def page(chromium):
    yield Page(chromium)
    chromium.open("about:blank")
    errors, chromium.errors = chromium.errors, []
    assert errors == []


@pytest.mark.long_tools
@pytest.mark.parametrize("problem", INCIDENTS)
def test_the_banner_gives_the_reason(page, new_server, problem):
    """The page is opened during the incident."""
    cause, words = INCIDENTS[problem]
    server, remedy = cause(new_server)
    first = "writes (wait|stuck)" if problem == "writes-wait" else problem.replace("-", " ")  # that wait becomes a stall
    wait_until(lambda: problem in problems(server)[:2 if problem == "writes-wait" else 1] and len(status(server)["samples"]) > 3)
    page.open(server)
    page.wait_for("#banner", re.escape(words))
    assert re.fullmatch(f"⚠ {first} · .* · Basalt", page.evaluate("document.title"), re.IGNORECASE)
    page.look(problem)
    if remedy:
        remedy()
        page.wait_for("#state", "^ready$")
        assert page.text("#banner").split("Failover")[0] == ""  # a cluster or sentinel of one node keeps that warning
    server.kill()


@pytest.mark.long_tools
def test_a_node_that_is_down_does_not_show_its_cluster_as_up(page, new_server):
    server, _ = config_stuck(new_server)
    page.open(server)
    page.wait_for("#banner", "This node counts as down")
    page.wait_for("#cluster", r"State\s+down")
    server.kill()


@pytest.mark.long_tools
def test_the_first_load_has_history_and_no_empty_cards(page, new_server):
    server = start_sampled(new_server)
    with load(server, ("SET", "a", 1), ("GET", "a"), ("GET", "b")):
        wait_until(lambda: len(complete_samples(server)) >= 5)
        page.open(server)
        assert page.evaluate("Chart.getChart(document.querySelector('#throughput canvas')).data.datasets[0].data.length") >= 5
        assert page.evaluate("document.title") == f"{socket.gethostname()}:{server.port} · Basalt"
        page.wait_for("#server", r"primary · 4 shards · 1 key · up \d+ (s|min)")
        page.wait_for("#connections", "1 client,")
        page.wait_for("#traffic", r"[1-9][\d.]* \w*B/s in")
        page.look("healthy")
    assert page.evaluate("[...document.querySelectorAll('section[hidden]')].map(card => card.id)") == [
        "errors", "databases", "users", "tiers", "flash", "compression", "evictions", "stops", "persistence", "replication", "cluster", "prefixes"]
    assert page.evaluate("[0, 59.6, 64, 3600, 90061].map(duration)") == ["0 s", "1 min", "1 min 4 s", "1 h", "1 d 1 h"]
    assert page.evaluate("[1023, 1024, 2 ** 30].map(bytes)") == ["1020 B", "1 KiB", "1 GiB"]


@pytest.mark.long_tools
def test_compression_shows_its_saving_and_cost(page, new_server):
    server = start_with_metrics(new_server, {"compression-enabled": "yes", "compression-min-idle-seconds": 0})
    assert server.client()("SET", "a", "x" * (1 << 20)) == "OK"
    page.open(server)
    page.wait_for("#compression", r"Memory saved\s+1(020 KiB| MiB)")
    page.wait_for("#compression", r"Expanding\s+[\d.]+% of a CPU")


@pytest.mark.long_tools
def test_a_full_database_is_named(page, new_server):
    server = start_with_metrics(new_server, {"db-maxmemory": [1, "1mb", "allkeys-lru", 2, "1mb", "noeviction"]})
    cache, queue = client_of(server, 1), client_of(server, 2)
    assert write(cache, 2) == 0 and write(queue, 2) and cache.pipeline("GET missing", "SET k v", "GET k")
    page.open(server)
    page.wait_for("#databases", r"db1\s+[\d.]+ [KM]iB of 1 MiB\s+2\d\d\s+50%\s+2\d\d\s+db2\s+1(\.\d+)? MiB of 1 MiB\s+2\d\d\s+0")
    page.wait_for("#banner", r"reached its limit\nDatabase 2 has 1(\.\d+)? MiB of 1 MiB, under noeviction. Raise")
    page.look("databases")
    assert queue("FLUSHDB") == "OK"
    page.wait_for("#state", "^ready$")
    server = start_with_metrics(new_server, {"maxmemory": "64mb", "db-maxmemory": [1, "1mb", "allkeys-lru"], "flash-dir": ".", "flash-size": "32mb"})
    assert write(client_of(server, 1), 2) == 0
    page.open(server)
    page.wait_for("#databases", r"RAM\s+flash[^d]+d\s+db1\s+[\d.]+ [KM]iB of 1 MiB\s+[1-9][\d.]* [KM]iB of [\d.]+ KiB\s+500\s+0")


@pytest.mark.long_tools
def test_users_are_shown_only_if_the_operator_allows_it(page, new_server):
    server = start_sampled(new_server)
    admin = server.client()
    admin("ACL", "SETUSER", "<b>shop", "on", "nopass", "~*", "+@all")
    with load(server, ("AUTH", "<b>shop", "x"), *[("SET", "a", 1)] * 20):
        page.open(server)
        page.wait_for("#connections", "2 clients")
        assert "shop" not in page.text("body")
        admin("CONFIG", "SET", "metrics-users", 5)
        page.wait_for("#users", r"out\s+<b>shop\s+1\s+[1-9][\d.]*k?\s+[\d.]+%\s+[1-9]")
        assert "(others)" not in page.text("#users")
        page.look("users")


@pytest.mark.long_tools
def test_errors_are_shown_by_code(page, new_server):
    server, _ = out_of_memory(new_server)
    with load(server, *[("SET", "a", 1)] * 5, ("LLEN", "key:1"), ("EVAL", "return {err = '<b>SECRET x'}", 0)):
        page.open(server)
        page.wait_for("#errors", r"mostly OOM\s+OOM: [\s\S]*WRONGTYPE: ")
        assert "other: " in page.text("#errors") and "SECRET" not in page.text("body")
        wait_until(lambda: len(complete_samples(server)) >= 5)
        page.look("errors")


@pytest.mark.long_tools
def test_a_slow_script_shows_as_waiting_and_by_name(page, new_server):
    server = start_sampled(new_server, shards=16)
    with load(server, *[("GET", key) for key in range(30)]):
        page.open(server)
        wait_until(lambda: len(complete_samples(server)) >= 5)
        with load(server, ("EVAL", SLOW_SCRIPT, 1, "a")):
            page.wait_for("#latency", r"waits of up to (\d{3} ms|[\d.]+ s)")
            page.wait_for("#slowest tr:nth-child(2)", r"^EVAL\s+(\d{3} ms|[\d.]+ s)")
            wait_until(lambda: len(complete_samples(server)) >= 12)
            page.look("slow-script")


@pytest.mark.long_tools
def test_a_wait_for_the_disk_shows_as_latency(page, new_server):
    server, remedy = disk_stuck(new_server)
    page.open(server)
    page.wait_for("#latency", r"waits of up to [\d.]+ s[\s\S]*writes waiting for the disk")
    remedy()


@pytest.mark.long_tools
def test_old_figures_are_dimmed_while_a_shard_is_stuck(page, new_server):
    server = start_sampled(new_server)
    with load(server, ("GET", "a")):
        wait_until(lambda: len(complete_samples(server)) >= 3)
    server.client().send("DEBUG", "SLEEP", 1000)
    page.open(server)
    page.wait_for("#throughput.stale", "commands/s")
    page.wait_for("#latency:not(.stale)", r"waits of up to [\d.]+ s")
    page.look("dimmed")
    server.kill()


@pytest.mark.long_tools
def test_maxclients_is_not_blamed_when_it_is_not_reached(page, new_server):
    """Protected mode counts as a rejected connection too, as in Redis 8.8."""
    page.open(start_sampled(new_server))
    detail = "DETAILS['refusing-connections']({last: {clients: 2, connections: %d}, lines: {maxclients: '100', maxclients_reserved: '0', connected_priority_clients: '0'}})"
    assert "protected mode" in page.evaluate(detail % 2) and "protected mode" not in page.evaluate(detail % 100)


@pytest.mark.long_tools
def test_a_hot_shard_stands_out_among_64(page, new_server):
    server = start_sampled(new_server, shards=64)
    with load(server, *[("GET", *keys_of(shard, 64)) for shard in [*range(64), 41, 41]]):
        page.open(server)
        page.wait_for("#shards", r"shard 41: (2\.[5-9]|3\.\d)× the mean")
        top, tallest = page.evaluate("(c => [c.scales.y.max, c.data.datasets[0].data[41]])(Chart.getChart(document.querySelector('#shards canvas')))")
        assert tallest >= top / 2
        page.look("64-shards")


@pytest.mark.long_tools
def test_the_page_survives_a_restart(page, new_server):
    server = start_sampled(new_server)
    page.open(server)
    page.wait_for("#server", "4 shards")
    server.kill()
    page.wait_for("#banner", "The server cannot be reached\nIt last answered at")
    page.look("unreachable")
    server.start(shards=1)
    page.wait_for("#server", "1 shard ·")
    assert (page.text("#state"), page.text("#shards")) == ("ready", "")


@pytest.mark.long_tools
def test_replicas_and_sentinels(page, new_server):
    primary = start_sampled(new_server, {"appendonly": "yes", "save": "3600 1"})
    replica = new_server(args={"replicaof": ["127.0.0.1", primary.port]})
    page.open(primary)
    page.wait_for("#replication", f"Replica 127.0.0.1:{replica.port}\\s+lag")
    page.wait_for("#persistence", "Snapshot[\\s\\S]*AOF rewrite")
    page.look("primary")
    page.open(start_sentinel(new_server, "<b>cache", primary.port, quorum=1))
    page.wait_for("#replication", f"<b>cache 127.0.0.1:{primary.port}\\s+ok")
    page.wait_for("#replication", "Failover of <b>cache\\s+possible")
    page.look("sentinel")
    replica.kill()
    page.wait_for("#banner", f"Failover of <b>cache would not succeed\n.*127.0.0.1:{replica.port} does not answer")
    page.open(primary)
    page.wait_for("#banner", f"Failover would not succeed\n.*127.0.0.1:{replica.port} does not answer")


@pytest.mark.long_tools
def test_the_limit_of_connections_is_reached_with_a_replica(page, new_server):
    page.open(full_with_replica(new_server)[0])
    page.wait_for("#banner", "The limit is reached: 1 client and 5 replication links connected; maxclients is 6")


@pytest.mark.long_tools
def test_a_replica_that_does_not_answer_is_named(page, new_server):
    primary = start_sampled(new_server, {"min-replicas-to-write": 1, "min-replicas-max-lag": 2})
    replica = new_server(args={"replicaof": ["127.0.0.1", primary.port]})
    page.open(primary)
    page.wait_for("#replication", "lag")
    suspend(replica.process)
    page.wait_for("#banner", f"min-replicas-to-write needs 1 replica.* 127.0.0.1:{replica.port} has not answered for")
    page.wait_for("#replication .bad", "no answer for")
    page.look("silent-replica")
    replica.kill()


@pytest.mark.long_tools
def test_a_shard_that_waits_for_a_cpu_stands_out(page, new_server):
    with starved(new_server) as server:
        page.open(server)
        page.wait_for("#cpu .bad", r"waits for a CPU \d+% of the time")
        page.look("starved")


@pytest.mark.long_tools
def test_key_prefixes_are_drawn_only_while_that_is_allowed(page, new_server):
    server = start_sampled(new_server)
    client = server.client()
    for prefix, count, size in ("user:profile", 3000, 1000), ("session", 2000, 500), (b'<img src=x onerror="alert(1)">\\\xff\n', 1000, 200):
        assert client("DEBUG", "POPULATE", count, prefix, size) == "OK"
    client.pipeline(("SET", "odd", 1), *(("EXPIRE", f"session:{n}", 1000) for n in range(2000)), "MEMORY PREFIXES")
    page.open(server)
    page.wait_for("#memory", "no limit")
    assert page.text("#prefixes") == ""
    assert client("CONFIG", "SET", "metrics-key-names", "yes") == "OK"
    page.wait_for("#prefixes", "Run MEMORY PREFIXES")
    client("MEMORY", "PREFIXES")
    page.wait_for("#prefixes", r"Database 0, \d+ s ago: 4.\d+ MiB in 6k keys[\s\S]*unused for 1 h")
    rows = page.evaluate("[...document.querySelectorAll('#prefixes tr:has(td)')].map(row => [...row.cells].map(cell => cell.textContent))")
    assert [(row[0], *row[3:]) for row in rows] == [
        ("user:profile:*", "3k", "100%", "0%"), ("session:*", "2k", "0%", "0%"),
        (r'<img src=x onerror=\"alert(1)\">\\\\\xff\n:*', "1k", "100%", "0%"), ("all other keys", "1", "100%", "0%")]  # fmt: skip
    widths = page.evaluate("[...document.querySelectorAll('#prefixes .bar')].map(bar => bar.getBoundingClientRect().width)")
    assert widths[0] / widths[1] == pytest.approx(3, rel=0.2) and page.evaluate("document.images.length") == 0
    page.look("prefixes")
    assert client("CONFIG", "SET", "metrics-key-names", "no") == "OK"
    wait_until(lambda: page.text("#prefixes") == "")
