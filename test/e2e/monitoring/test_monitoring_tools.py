"""Prometheus and redis_exporter against the server. `cmake/setup.sh long` installs them."""

import contextlib
import json
import re
import shutil
import subprocess
import urllib.parse

import pytest

from support.metrics import fetch, metrics_text, scrape, start_with_metrics
from support.server import ROOT, free_port
from support.wait import wait_until

pytestmark = pytest.mark.long_tools
ALERTS = ROOT / "cmake/package/alerts.yml"


def program(name):
    return shutil.which(name) or pytest.skip(f"needs {name}: cmake/setup.sh long")


@contextlib.contextmanager
def running(*command):
    with subprocess.Popen(list(map(str, command)), stdin=subprocess.DEVNULL) as process:
        try:
            yield process
        finally:
            process.kill()


def try_fetch(port, path):
    with contextlib.suppress(ConnectionError):
        status, body = fetch(port, path)
        return status == 200 and body
    return None


@pytest.fixture
def primary(new_server):
    """A server with keys, errors, an AOF and a replica, which is its attribute `replica`."""
    server = start_with_metrics(new_server, {"appendonly": "yes", "maxmemory": "100mb"}, shards=4)
    server.replica = start_with_metrics(new_server, {"replicaof": ["127.0.0.1", server.port]})
    client = server.client()
    for command in (("SET", "a", 1, "EX", 1000), ("SET", "b", 2), ("GET", "a"), ("GET", "c"), ("LPUSH", "a", 1)):
        client(*command)
    assert client("WAIT", 1, 25000) == 1
    return server


def test_promtool_finds_nothing(primary, new_server):
    node = start_with_metrics(new_server, {"cluster-enabled": "yes", "cluster-port": free_port()})
    node.client()("CLUSTER", "ADDSLOTS", 1)
    for server in (primary, primary.replica, node):
        done = subprocess.run([program("promtool"), "check", "metrics"], input=metrics_text(server), capture_output=True, text=True, check=False)
        assert (done.returncode, done.stdout + done.stderr) == (0, "")
    subprocess.run([program("promtool"), "check", "rules", ALERTS], check=True)
    names = {series.split("{")[0] for server in (primary, primary.replica, node) for series in scrape(server)}
    assert set(re.findall(r"(?:redis|basalt)_\w+", ALERTS.read_text())) <= names


def test_prometheus_scrapes_the_server(primary, tmp_path):
    port, config = free_port(), tmp_path / "prometheus.yml"
    config.write_text(json.dumps({
        "global": {"scrape_interval": "1s"}, "rule_files": [str(ALERTS)],
        "scrape_configs": [{"job_name": "basalt", "static_configs": [{"targets": [f"127.0.0.1:{primary.args['metrics-port']}"]}]}]}))

    def query(expression):
        body = try_fetch(port, "/api/v1/query?query=" + urllib.parse.quote(expression))
        return body and [float(sample["value"][1]) for sample in json.loads(body)["data"]["result"]]

    with running(program("prometheus"), "--config.file", config, "--storage.tsdb.path", tmp_path / "data", f"--web.listen-address=127.0.0.1:{port}"):
        wait_until(lambda: query('up{job="basalt"}') == [1], seconds=120)
        assert query("sum(redis_db_keys)") == query("sum(basalt_shard_keys)") == [2]
        assert query('histogram_quantile(0.99, basalt_command_duration_seconds_bucket{cmd="set"})')[0] > 0


def test_redis_exporter_works_and_uses_the_same_names(primary):
    port, theirs, ours = free_port(), {}, {}
    with running(program("prometheus-redis-exporter"), "-web.listen-address", f"127.0.0.1:{port}"):
        for server in (primary.replica, primary):
            text = wait_until(lambda server=server: try_fetch(port, f"/scrape?target=127.0.0.1:{server.port}"))
            theirs |= {series: float(value) for series, value in re.findall(r"^(redis_.*) (\S+)$", text, re.MULTILINE)}
            ours |= scrape(server)
    assert theirs["redis_up"] == 1 and theirs['redis_exporter_last_scrape_error{err=""}'] == 0
    for series in ('redis_db_keys{db="db0"}', 'redis_commands_total{cmd="set"}', 'redis_errors_total{err="WRONGTYPE"}', "redis_keyspace_hits_total",
                   "redis_memory_max_bytes", "redis_connected_slaves", "redis_aof_last_write_status"):
        assert theirs[series] == ours[series] > 0, series
    their_names = {series.split("{")[0] + suffix for series in theirs for suffix in ("", "onds")}  # _sec is _seconds here
    assert {series.split("{")[0] for series in ours if series.startswith("redis_")} <= their_names
