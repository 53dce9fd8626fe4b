"""The dashboard and the alert rules of cmake/package, with Prometheus, promtool and redis_exporter.

Every query of the dashboard is run, but nothing checks how Grafana draws its panels."""

import contextlib
import json
import math
import re
import shutil
import subprocess
import urllib.parse

import pytest
import yaml

from support.guides import GUIDES, code_blocks
from support.metrics import fetch, metrics_text, scrape
from support.monitored import exercise, families, start_all_kinds
from support.server import ROOT, free_port
from support.wait import wait_until

ALERTS = ROOT / "cmake/package/alerts.yml"
RULES = {rule["alert"]: rule for rule in yaml.safe_load(ALERTS.read_text())["groups"][0]["rules"]}
DASHBOARD = json.loads((ROOT / "cmake/package/dashboard.json").read_text())
QUERIES = [(panel["title"], target) for panel in DASHBOARD["panels"] for target in panel.get("targets", [])]
# The server that a panel needs, if that is not the primary.
SERVER_OF_PANEL = {"Link to the primary": "replica", "Slots by state": "node", "Slots by primary": "node",
                   "Monitored primaries": "sentinel", "Nodes that are up": "sentinel"}
SERVER_OF_PANEL |= {title: "replica" for title, _ in QUERIES if "flash" in title.lower() or "compress" in title.lower()}

OOM = 'redis_errors_total{err="OOM"}'
NO_EVICTION = {'redis_instance_info{maxmemory_policy="noeviction"}': 1}
NEARLY_FULL = {"redis_memory_used_bytes": 95, "redis_mem_not_counted_for_eviction_bytes": 0, "redis_memory_max_bytes": 100}
DB_USED, DB_MAX = 'basalt_db_memory_used_bytes{db="db1"}', 'basalt_db_memory_max_bytes{db="db1",policy="%s"}'
DB_FLASH = DB_USED.replace("memory", "flash")
DB_ON_FLASH = {DB_USED: 95, DB_MAX % "noeviction": 100, DB_FLASH.replace("used", "share"): 100}
FLASH_FULL = {"basalt_flash_live_bytes": 95, "basalt_flash_capacity_bytes": 100}
FLASH_ERRORS = {"basalt_flash_read_errors_total": 1, "basalt_flash_write_errors_total": 1}
CERTIFICATE = 'basalt_tls_certificate_expiry_timestamp_seconds{certificate="server"}'
FORECASTS = ('basalt_sentinel_failover_possible{master_name="m",refusal="%s"}', 'basalt_failover_possible{refusal="%s"}')
# For each alert, inputs with which it fires after 70 minutes, and inputs with which it does not. An input maps series to a
# constant, or to a sample for each minute in promtool's notation.
CASES = {
    "BasaltDown": ([{'up{job="basalt"}': 0}, {'up{job="cache"}': "1x9 0x60", 'basalt_ready{job="cache"}': "1x9"}],
                   [{'up{job="basalt"}': "1x69 0"}, {'up{job="other"}': 0}]),
    "BasaltNotReady": ([{"basalt_ready": 0}], [{"basalt_ready": "1x60 0x9"}]),
    "BasaltUnhealthy": ([{f'basalt_health_info{{status="{status}"}}': 1} for status in ("superseded", "script-stuck")],
                        [{f'basalt_health_info{{status="{status}"}}': 1} for status in ("ok", "loading")]),
    "BasaltRestarting": ([{"redis_start_time_seconds": "1x60 2x2 3x2 4x3"}], [{"redis_start_time_seconds": "1x60 2x9"}]),
    "BasaltPersistenceFailing": ([{f"redis_{name}_status": 0} for name in ("aof_last_write", "aof_last_bgrewrite", "rdb_last_bgsave")],
                                 [{"redis_aof_last_write_status": 1}]),
    "BasaltDiskSlow": ([{"basalt_aof_pending_io_seconds": "0 3 0 " * 24}, {"basalt_rdb_pending_io_seconds": 3}],
                       [{"basalt_aof_pending_io_seconds": "0x66 3 0x2"}]),
    "BasaltOutOfMemory": ([{OOM: "0+1x70"}, {OOM: "_x68 9 9 9", "basalt_ready": 1}],
                          [{OOM: 9, 'redis_errors_total{err="ERR"}': "0+1x70", "basalt_ready": 1}, {OOM: "_x68 9 9 9", "basalt_ready": "_x68 1 1 1"}]),
    "BasaltMemoryNearLimit": ([NEARLY_FULL | NO_EVICTION],
                              [NEARLY_FULL | {'redis_instance_info{maxmemory_policy="allkeys-lru"}': 1},
                               NEARLY_FULL | NO_EVICTION | {"basalt_flash_size_bytes": 1000},
                               NEARLY_FULL | NO_EVICTION | {"redis_memory_max_bytes": 0},
                               NEARLY_FULL | NO_EVICTION | {"redis_mem_not_counted_for_eviction_bytes": 10}]),
    "BasaltDatabaseNearLimit": ([{DB_USED: 95, DB_MAX % "noeviction": 100}, DB_ON_FLASH | {DB_FLASH: 0}, DB_ON_FLASH | {DB_FLASH: 95}],
                                [DB_ON_FLASH | {DB_FLASH: 85}, {DB_USED: 85, DB_MAX % "noeviction": 100}, {DB_USED: 95, DB_MAX % "noeviction": 0}, {DB_USED: 95, DB_MAX % "allkeys-lru": 100}]),
    "BasaltHostMemoryLow": ([{"redis_memory_used_rss_bytes": 95, "redis_total_system_memory_bytes": 100}],
                            [{"redis_memory_used_rss_bytes": 85, "redis_total_system_memory_bytes": 100}]),
    "BasaltResidentMemoryHigh": ([{"redis_memory_used_rss_bytes": 2 << 30, "redis_memory_max_bytes": 1 << 30}],
                                 [{"redis_memory_used_rss_bytes": 2 << 30, "redis_memory_max_bytes": limit} for limit in (0, 2 << 30)]),
    "BasaltFlashFailing": ([{'basalt_flash_info{status="unreadable"}': 1}], [{f'basalt_flash_info{{status="{status}"}}': 1} for status in ("off", "full")]),
    "BasaltFlashErrors": ([FLASH_ERRORS | {series: "0x68 1 1"} for series in FLASH_ERRORS], [FLASH_ERRORS]),
    "BasaltFlashSlow": ([{"basalt_flash_fetch_time_seconds_total": "0+2x70", "basalt_flash_fetches_total": "0+100x70"}],
                        [{"basalt_flash_fetch_time_seconds_total": "0+2x70", "basalt_flash_fetches_total": "0+1000x70"}]),
    "BasaltFlashNearLimit": ([FLASH_FULL | NO_EVICTION], [FLASH_FULL, FLASH_FULL | NO_EVICTION | {"basalt_flash_live_bytes": 85}]),
    "BasaltFlashKeysFillMemory": ([NEARLY_FULL | {"basalt_flash_movable_bytes": 1}], [NEARLY_FULL, NEARLY_FULL | {"basalt_flash_movable_bytes": 50}]),
    "BasaltFlashWear": ([{"basalt_flash_written_bytes_total": "0+100x70", "basalt_flash_size_bytes": 100}],
                        [{"basalt_flash_written_bytes_total": "0+100x70", "basalt_flash_size_bytes": 100000}]),
    "BasaltShardSaturated": ([{'basalt_shard_cpu_seconds_total{shard="1"}': "0+58x70"}],
                             [{f'basalt_shard_cpu_seconds_total{{shard="{shard}"}}': "0+40x70" for shard in (0, 1)}]),
    "BasaltGlobalStops": ([{"basalt_global_stops_seconds_total": "0+4x70"}], [{"basalt_global_stops_seconds_total": "0+2x70"}]),
    "BasaltSlowCommands": ([{"basalt_slowlog_commands_time_seconds_total": "0+7x70"}], [{"basalt_slowlog_commands_time_seconds_total": "0+5x70"}]),
    "BasaltConnectionsNearLimit": ([{"redis_connected_clients": 95, "redis_max_clients": 100}], [{"redis_connected_clients": 85, "redis_max_clients": 100}]),
    "BasaltRejectingConnections": ([{"redis_rejected_connections_total": "0x68 1 1"}], [{"redis_rejected_connections_total": "0x50 1x19"}]),
    "BasaltTooFewReplicas": ([{f'redis_errors_total{{err="{code}"}}': "0+1x70"} for code in ("NOREPLICAS", "UNCONFIRMED")]
                             + [{'redis_errors_total{err="UNCONFIRMED"}': "_x68 9 9 9", "basalt_ready": 1}],
                             [{'redis_errors_total{err="NOREPLICAS"}': 9, "basalt_ready": 1}]),
    "BasaltReplicationBroken": ([{"redis_master_link_up": 0}, {'redis_connected_slave_lag_seconds{slave_state="online"}': 11}],
                                [{"redis_master_link_up": "1x69 0"}, {'redis_connected_slave_lag_seconds{slave_state="online"}': 1}]),
    "BasaltRepeatedFullSyncs": ([{"redis_replica_resyncs_full": "0+1x70", "redis_connected_slaves": 1}],
                                [{"redis_replica_resyncs_full": "0x50 5x19", "redis_connected_slaves": 5}]),
    "BasaltClusterDegraded": ([{"redis_cluster_state": 0}, {"redis_cluster_state": 1, "redis_cluster_slots_ok": 16000}],
                              [{"redis_cluster_state": 1, "redis_cluster_slots_ok": 16384}]),
    "BasaltPrimaryNotReplaced": ([{'redis_sentinel_master_status{master_name="m",master_status="sdown"}': "0x69 stale",
                                   'redis_sentinel_master_status{master_name="m",master_status="odown"}': "_x70 0"}],
                                 [{'redis_sentinel_master_status{master_name="m"}': "1x68 0 1"}]),
    "BasaltFailoverImpossible": ([{series % "a": "0x68 stale", series % "b": "_x69 0 0"} for series in FORECASTS],
                                 [{series % "a": "1x68 0 0"} for series in FORECASTS]),
    "BasaltCertificateExpiresSoon": ([{CERTIFICATE: 13 * 86400}], [{CERTIFICATE: 15 * 86400}, {"basalt_tls_server_cert_expires_seconds": 0}]),
    "BasaltCertificateExpiresNow": ([{CERTIFICATE: 80000}, {CERTIFICATE: 1}], [{CERTIFICATE: 2 * 86400}]),
}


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


def address(server):
    return f"127.0.0.1:{server.args['metrics-port']}"


@pytest.fixture
def servers(new_server, tmp_path):
    return vars(start_all_kinds(new_server, tmp_path))


def test_alerts_and_dashboard_use_only_series_and_labels_that_exist(servers):
    real = families(map(metrics_text, servers.values()))
    expressions = [rule["expr"] for rule in RULES.values()] + [target["expr"] for _, target in QUERIES]
    expressions += [rule["expr"] for rule in yaml.safe_load(*code_blocks("OPERATING.md", "Alerts", "yaml"))["groups"][0]["rules"]]
    inputs = [series for cases in CASES.values() for case in sum(cases, []) for series in case]
    for name, selector in re.findall(r"\b((?:redis|basalt)_\w+)(\{.*?\})?", " ".join(expressions + inputs)):
        assert set(re.findall(r'(\w+)[=!~]+"', selector)) <= real[name.removesuffix("_bucket")][1] | {"job", "instance"}, name
    assert set(CASES) == set(RULES) and all(firing and quiet for firing, quiet in CASES.values())


def test_each_runbook_is_a_section_of_the_guide():
    headings = re.findall(r"^## (.*)", (ROOT / "docs/guides/TROUBLESHOOTING.md").read_text(), re.MULTILINE)
    sections = {"TROUBLESHOOTING.md#" + heading.lower().replace(",", "").replace(" ", "-") for heading in headings}
    assert {rule["annotations"]["runbook"] for rule in RULES.values()} <= sections


def test_the_guides_name_only_alerts_that_exist():
    named = {alert for page in GUIDES.glob("*.md") for alert in re.findall(r"`(Basalt[A-Z]\w+)`", page.read_text())}
    assert named and named <= set(RULES)


def test_the_guide_has_each_reason_of_readyz():
    statuses = re.findall(r'^HEALTH\(\w+, "(.*?)"', (ROOT / "shards/storage/health/health.def").read_text(), re.MULTILINE)
    table = (GUIDES / "OPERATING.md").read_text().split("| `health_status` |")[1].split("\n\n")[0]
    first_column = "".join(re.findall(r"^\| (.*?) \|", table, re.MULTILINE))
    assert sorted(re.findall(r"`(.*?)`", first_column)) == sorted(statuses)


def test_panels_fill_the_grid_without_overlapping():
    boxes = [panel["gridPos"] for panel in DASHBOARD["panels"]]
    cells = sorted((box["y"] + y, box["x"] + x) for box in boxes for y in range(box["h"]) for x in range(box["w"]))
    assert cells == [divmod(cell, 24) for cell in range(len(cells))]
    assert len({panel["id"] for panel in DASHBOARD["panels"]}) == len(boxes)


@pytest.mark.long_tools
def test_promtool_accepts_the_metrics(servers):
    """Its advice on names applies to basalt_ series; the others are named by redis_exporter."""
    for server in servers.values():
        done = subprocess.run([program("promtool"), "check", "metrics"], input=metrics_text(server), capture_output=True, text=True, check=False)
        assert done.returncode == 3 and [line for line in done.stderr.splitlines() if not line.startswith("redis_")] == []


@pytest.mark.long_tools
def test_each_alert_fires_only_when_it_should(tmp_path):
    subprocess.run([program("promtool"), "check", "rules", ALERTS], check=True)
    tests = [{
        "name": f"{alert} with {case}", "interval": "1m",
        "input_series": [{"series": series, "values": values.strip() if isinstance(values, str) else f"{values}x70"} for series, values in case.items()],
        "promql_expr_test": [{"expr": 'count by (alertname) (ALERTS{alertname="%s",alertstate="firing"})' % alert, "eval_time": "70m",
                              "exp_samples": [{"labels": '{alertname="%s"}' % alert, "value": 1}] if fires else []}],
    } for alert, (firing, quiet) in CASES.items() for fires, cases in ((True, firing), (False, quiet)) for case in cases]
    (tmp_path / "tests.yml").write_text(json.dumps({"rule_files": [str(ALERTS)], "tests": tests}))
    subprocess.run([program("promtool"), "test", "rules", tmp_path / "tests.yml"], check=True)


@pytest.mark.long_tools
def test_every_query_of_the_dashboard_returns_data(servers, tmp_path):
    port, config, client = free_port(), tmp_path / "prometheus.yml", servers["primary"].client()
    config.write_text(json.dumps({
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"}, "rule_files": [str(ALERTS)],
        "scrape_configs": [{"job_name": "basalt", "static_configs": [{"targets": [address(server) for server in servers.values()]}]}]}))

    def ask(path, kind="primary", **parameters):
        """Substitutes the variables, as Grafana would."""
        variables = {"job": "basalt", "instance": address(servers[kind]), "__rate_interval": "5m"}
        parameters = {name: re.sub(r"\$(\w+)", lambda match: variables[match[1]], text) for name, text in parameters.items()}
        status, body = fetch(port, f"/api/v1/{path}?{urllib.parse.urlencode(parameters)}")
        assert status == 200, (parameters, body)
        return json.loads(body)["data"]

    def query(expression, kind="primary"):
        return ask("query", kind, query=expression)["result"]

    def active_alerts():
        return {alert["labels"]["alertname"] for alert in ask("alerts")["alerts"]}

    def has_enough_samples():
        exercise(client)
        return len(query("count_over_time(basalt_ready[5m]) >= 3")) == len(servers)

    with running(program("prometheus"), "--config.file", config, "--storage.tsdb.path", tmp_path / "data", f"--web.listen-address=127.0.0.1:{port}"):
        wait_until(lambda: try_fetch(port, "/-/ready"), seconds=120)
        wait_until(has_enough_samples, seconds=120)
        assert query('sum(redis_db_keys{instance="$instance"}) - sum(basalt_shard_keys{instance="$instance"})')[0]["value"][1] == "0"
        choices = {}
        for variable in DASHBOARD["templating"]["list"][1:]:  # the first is the data source
            selector, label = re.fullmatch(r"label_values\((.*), (\w+)\)", variable["query"]).groups()
            choices[variable["name"]] = sorted(ask(f"label/{label}/values", **{"match[]": selector}))
        assert choices == {"job": ["basalt"], "instance": sorted(map(address, servers.values()))}

        for title, target in QUERIES:
            assert (samples := query(target["expr"], SERVER_OF_PANEL.get(title, "primary"))), (title, target)
            assert all(math.isfinite(float(sample["value"][1])) for sample in samples), (title, samples)
            legends = {re.sub(r"\{\{(\w+)\}\}", lambda match, sample=sample: sample["metric"][match[1]], target["legendFormat"]) for sample in samples}
            assert len(legends) == len(samples), (title, samples)

        assert {rule["health"] for rule in ask("rules")["groups"][0]["rules"]} == {"ok"}
        # The load causes the first two. On a busy machine a scrape can time out, or the disk can be slow.
        assert active_alerts() <= {"BasaltSlowCommands", "BasaltGlobalStops", "BasaltDown", "BasaltDiskSlow", "BasaltFailoverImpossible"}
        without_replicas = {address(servers["node"]), address(servers["other_node"])}
        wait_until(lambda: {sample["metric"]["instance"] for sample in query('ALERTS{alertname="BasaltFailoverImpossible"}')} == without_replicas)
        assert client("CONFIG", "SET", "db-maxmemory", "", "maxmemory", 1) == "OK"
        wait_until(lambda: client("SET", "k", "v").code == "OOM" and {"BasaltOutOfMemory", "BasaltMemoryNearLimit"} <= active_alerts(), seconds=120)
        servers["primary"].kill()
        wait_until(lambda: {"BasaltDown", "BasaltReplicationBroken"} <= active_alerts(), seconds=120)
        readiness = next(target["expr"] for title, target in QUERIES if title == "Readiness")
        assert [sample["value"][1] for sample in query(readiness) if sample["metric"]["instance"] == address(servers["primary"])] == ["-1"]


@pytest.mark.long_tools
def test_redis_exporter_works_and_reports_the_same_values(servers):
    """With the version that Debian has; test_metrics.py compares the names with those of a current one."""
    port, primary = free_port(), servers["primary"]
    with running(program("prometheus-redis-exporter"), "-web.listen-address", f"127.0.0.1:{port}"):
        text = wait_until(lambda: try_fetch(port, f"/scrape?target=127.0.0.1:{primary.port}"))
    theirs, ours = {series: float(value) for series, value in re.findall(r"^(redis_.*) (\S+)$", text, re.MULTILINE)}, scrape(primary)
    assert theirs["redis_up"] == 1 and theirs['redis_exporter_last_scrape_error{err=""}'] == 0
    for series in ('redis_db_keys{db="db0"}', 'redis_commands_total{cmd="set"}', 'redis_errors_total{err="WRONGTYPE"}', "redis_keyspace_hits_total",
                   "redis_memory_max_bytes", "redis_connected_slaves", "redis_aof_last_write_status"):
        assert theirs[series] == ours[series] > 0, series
