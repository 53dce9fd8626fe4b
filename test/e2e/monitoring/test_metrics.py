"""metrics-port: /metrics, /healthz and /readyz. test_prometheus.py adds Prometheus."""

import contextlib
import http.client
import shutil
import socket
import ssl
import subprocess
import threading
import time
from pathlib import Path

import pytest

from support import stall, tls
from support.cluster import Node, create_cluster
from support.matrix import BACKENDS
from support.metrics import get, metrics_text, scrape, start_with_metrics
from support.monitored import exercise, families, start_all_kinds
from support.resp import info_dict
from support.server import ROOT, ServerDied, free_port
from support.wait import let_time_pass, suspended, wait_until


def wait_for_readiness(server, status, text):
    wait_until(lambda: get(server, "/readyz") == (status, text + "\n"))


def values(samples, prefix):
    return [value for series, value in samples.items() if series.startswith(prefix)]


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
@pytest.mark.smoke
@pytest.mark.parametrize("backend", BACKENDS)
def test_the_series_agree_with_the_commands_sent(new_server, backend):
    server = start_with_metrics(new_server, {"maxmemory": "100mb"}, shards=16, backend=backend)
    client = server.client()
    assert scrape(server)['redis_db_keys{db="db0"}'] == 0
    for i in range(50):
        client("SET", i, "v", "EX", 1000)
    for i in range(40, 70):
        client("GET", i)
    client("LPUSH", 1, "x")
    client.pipeline("MULTI", "DBSIZE", "EXEC")
    found = scrape(server)
    assert found['redis_commands_total{cmd="set"}'] == found['redis_db_keys_expiring{db="db0"}'] == 50
    assert (found["redis_keyspace_hits_total"], found["redis_memory_max_bytes"]) == (10, 100 << 20)
    assert found['redis_commands_failed_calls_total{cmd="lpush"}'] == found['redis_errors_total{err="WRONGTYPE"}'] == 1
    assert found["redis_aof_last_write_status"] == found["basalt_ready"] == found["basalt_global_stops_total"] == 1
    assert len(keys := values(found, "basalt_shard_keys{")) == 16 and sum(keys) == 50
    assert sum(values(found, "basalt_shard_commands_total{")) == found["redis_commands_processed_total"]
    buckets = values(found, 'basalt_command_duration_seconds_bucket{cmd="get"')
    assert buckets == sorted(buckets) and buckets[-1] == found['basalt_command_duration_seconds_count{cmd="get"}'] == 30
    assert 0 < found["redis_eventloop_duration_sum_usec_total"] <= int(info_dict(client("INFO"))["eventloop_duration_sum"])
    assert 0 < found["basalt_global_stops_seconds_total"] == int(info_dict(client("INFO"))["global_stops_usec"]) / 1e6


def test_names_types_and_labels_are_those_of_redis_exporter(new_server, tmp_path):
    """As in redis_exporter 1.88."""
    lines = (ROOT / "test/e2e/fixtures/redis_exporter-1.88.txt").read_text().splitlines()
    expected = {name: (kind, set(labels)) for name, kind, *labels in (line.split() for line in lines if line[0] != "#")}
    del expected["redis_db_keys_cached"]  # it takes Redis's subexpiry for a field of KeyDB
    expected["redis_instance_info"][1].add("basalt_version")
    for mode in ("sys", "user"):  # the recorded server lacked their fields; the exporter has these names for Redis 8.8.0
        expected[f"redis_cpu_{mode}_main_thread_seconds_total"] = ("counter", set())
    found = families(map(metrics_text, vars(start_all_kinds(new_server, tmp_path)).values()))
    assert {name: found[name] for name in found if name.startswith("redis_")} == expected


@pytest.mark.parametrize("shards", (1, 4, 16))
def test_the_logs_of_all_shards_are_combined(new_server, shards):
    server = start_with_metrics(new_server, {"enable-debug-command": "yes", "latency-monitor-threshold": 10, "slowlog-max-len": 5}, shards=shards)
    for client in [server.client() for _ in range(7)]:
        exercise(client)
    assert client("CONFIG", "SET", "slowlog-log-slower-than", -1, "latency-monitor-threshold", 0) == "OK"
    found, newest = scrape(server), client("SLOWLOG", "GET", 1)[0]
    assert found["redis_slowlog_length"] == client("SLOWLOG", "LEN") == 5
    assert (found["redis_slowlog_last_id"], found["redis_last_slow_execution_duration_seconds"]) == (newest[0], newest[2] / 1e6)
    spike = next(event for event in client("LATENCY", "LATEST") if event[0] == b"command")
    assert [found[f'redis_latency_spike_{part}{{event_name="command"}}'] for part in ("last", "duration_seconds")] == [spike[1], spike[2] / 1e3]
    assert found['redis_latency_percentiles_usec{cmd="debug",quantile="50"}'] > 10000
    assert [found[f'redis_commands_latencies_usec_bucket{{cmd="debug",le="{bound}"}}'] for bound in (8454, "+Inf")] == [0, 7]


def test_certificate_expiry_follows_a_reload(new_server, tmp_path):
    """The fields are those of INFO TLS in Valkey 9.1. They describe the certificates in use, not the files."""
    def expect(**certificates):
        fields, found = info_dict(client("INFO", "tls")), scrape(server)
        assert len(values(found, "basalt_tls_certificate_expiry_timestamp_seconds{")) == len(certificates)
        for kind in ("server", "client", "ca"):
            serial, end = "none", 0
            if kind in certificates:
                text = subprocess.check_output(["openssl", "x509", "-noout", "-serial", "-enddate", "-in", certificates[kind].cert], text=True)
                serial, date = (line.split("=")[1] for line in text.splitlines())
                end = ssl.cert_time_to_seconds(date)
                assert found[f'basalt_tls_certificate_expiry_timestamp_seconds{{certificate="{kind}",serial="{serial}"}}'] == end
            assert fields[f"tls_{kind}_cert_serial"] == serial
            for left in (int(fields[f"tls_{kind}_cert_expires_in_seconds"]), found[f"basalt_tls_{kind}_cert_expires_seconds"]):
                assert left == pytest.approx(max(end - time.time(), 0), abs=3600)

    old, new, ca = tls.identity("server"), tls.identity("server", days=90), tls.identity("ca", None)
    files = {"tls-cert-file": shutil.copy(old.cert, tmp_path / "cert"), "tls-key-file": shutil.copy(old.key, tmp_path / "key")}
    server = start_with_metrics(new_server, files, shards=2, tls=True)
    client = server.client()
    shutil.copy(new.cert, tmp_path / "cert")
    assert client("CONFIG", "SET", "tls-cert-file", str(tmp_path / "cert")) != "OK"  # the key is still the old one
    expect(server=old, ca=ca)
    shutil.copy(new.key, tmp_path / "key")
    assert client("CONFIG", "SET", "tls-auto-reload-interval", 1) == "OK"
    wait_until(lambda: int(info_dict(client("INFO", "tls"))["tls_server_cert_expires_in_seconds"]) > 80 * 86400)
    expect(server=new, ca=ca)

    earlier, earliest = tls.identity("earlier", None, days=5), tls.identity("earliest", None, days=2)
    (tmp_path / "bundle").write_text("".join(Path(each.cert).read_text() for each in (ca, earlier, new)))
    assert client("CONFIG", "SET", "tls-ca-cert-file", str(tmp_path / "bundle"), "tls-client-cert-file", old.cert, "tls-client-key-file", old.key) == "OK"
    expect(server=new, client=old, ca=earlier)
    (tmp_path / "trusted").mkdir()
    tls.openssl("rehash", Path(shutil.copy(earliest.cert, tmp_path / "trusted")).parent)
    assert client("CONFIG", "SET", "tls-ca-cert-dir", str(tmp_path / "trusted")) == "OK"
    expect(server=new, client=old, ca=earliest)
    assert client("CONFIG", "SET", "tls-port", 0) == "OK"
    expect()


def test_a_slow_command_is_in_the_right_bucket(new_server):
    server = start_with_metrics(new_server, {"enable-debug-command": "yes"})
    server.client()("DEBUG", "SLEEP", 0.05)
    found = scrape(server)
    assert found['basalt_command_duration_seconds_bucket{cmd="debug",le="0.025"}'] == 0
    assert found['basalt_command_duration_seconds_sum{cmd="debug"}'] > 0.04


def test_no_key_value_or_secret_is_shown(new_server):
    server = start_with_metrics(new_server, {"requirepass": "secret1", "masterauth": "secret2"})
    client = server.client()
    for command in (("AUTH", "secret1"), ("SET", "secret3", "secret4"), ("CLIENT", "SETNAME", "secret5"), ("secret6",),
                    ("EVAL", "return {err = redis.call('GET', KEYS[1]) .. '\" x'}", 1, "secret3")):
        client(*command)
    assert "secret" not in metrics_text(server)
    assert scrape(server)['redis_errors_total{err="other"}'] == 1


def test_the_port_is_read_only_and_on_loopback(new_server):
    server = start_with_metrics(new_server)
    assert get(server, "/healthz") == (200, "ok\n")
    assert get(server, "/healthz", method="HEAD") == (200, "")
    assert [get(server, "/metrics", method=method)[0] for method in ("POST", "PUT", "DELETE")] == [405] * 3
    assert get(server, "/dump.rdb")[0] == 404
    assert [get(server, path)[0] for path in ("/", "/status.js", "/status.css", "/chart.js")] == [200] * 4
    with pytest.raises(ConnectionRefusedError):
        get(server, "/healthz", host="127.0.0.2")
    other = start_with_metrics(new_server, {"metrics-bind": "127.0.0.2"})
    assert get(other, "/healthz", host="127.0.0.2")[0] == 200
    with socket.create_connection(("127.0.0.1", server.args["metrics-port"])) as idle:
        idle.sendall(b"GET /metr")
        wait_for_readiness(server, 200, "ready")


def connect(stack, server, source, request=b""):
    sock = stack.enter_context(socket.create_connection(("127.0.0.1", server.args["metrics-port"]), 30, (source, 0)))
    sock.sendall(request)
    return sock


@pytest.mark.parametrize("addresses, each", ((1, 200), (2, 32), (100, 1)))
def test_slow_peers_cannot_take_all_connections(new_server, addresses, each):
    server = start_with_metrics(new_server, shards=1)
    with contextlib.ExitStack() as stack:
        started, modest = time.monotonic(), connect(stack, server, "127.0.0.1")
        held = [connect(stack, server, f"127.0.1.{n + 1}", b"GET /") for _ in range(each) for n in range(addresses)]
        assert get(server, "/healthz")[0] == 200
        held[-1].sendall(b"healthz HTTP/1.0\r\n\r\n")  # still open: the probe did not have to wait for a deadline
        assert b" 200 " in held[-1].recv(100)
        if each > 1 and time.monotonic() - started < 5:
            modest.sendall(b"GET /healthz HTTP/1.0\r\n\r\n")
            assert b" 200 " in modest.recv(100)


def test_a_request_has_a_deadline(new_server, long):
    if long < 2:
        pytest.skip("takes ten seconds: runs in the long tier")
    server = start_with_metrics(new_server, shards=1)
    with contextlib.ExitStack() as stack, pytest.raises(ConnectionError):
        sock = connect(stack, server, "127.0.0.1", b"GET /")
        for _ in range(300):
            sock.sendall(b"x")
            let_time_pass(0.1, "the request arrives slowly")


def test_scrapes_share_a_report_and_do_not_delay_a_liveness_probe(new_server):
    server = start_with_metrics(new_server, stall.ARGS, shards=2)
    with contextlib.ExitStack() as stack:
        with stall.stalled(server, 1):
            scrapes = [connect(stack, server, "127.0.0.1", b"GET /metrics HTTP/1.0\r\n\r\n") for _ in range(40)]
            assert get(server, "/healthz")[0] == 200
        replies = [sock.makefile("rb").read() for sock in scrapes]
    assert all(b" 200 " in reply[:20] for reply in replies)  # none had timed out when the probe was answered
    assert len({reply.split(b"\r\n\r\n")[1] for reply in replies}) < 10


def test_a_port_in_use_stops_the_start(new_server):
    with socket.create_server(("127.0.0.1", 0)) as taken, pytest.raises(ServerDied, match="status 1(.|\n)*Cannot listen for metrics"):
        new_server(shards=2, args={"metrics-port": taken.getsockname()[1]})


def test_not_ready_while_loading(new_server):
    server = start_with_metrics(new_server, {"enable-debug-command": "yes"}, shards=2)
    assert server.client()("DEBUG", "POPULATE", 50000) == server.client()("SAVE") == "OK"
    server.kill()
    server.start(wait=False, args={"key-load-delay": 2000, "metrics-port": free_port()})
    wait_until(lambda: "Serving metrics" in server.log_since_start())
    wait_for_readiness(server, 503, "loading")
    assert get(server, "/healthz")[0] == 200 and scrape(server)["redis_loading_dump_file"] == 1
    server.kill()


def test_a_replica_is_ready_once_it_has_synced(new_server):
    primary = start_with_metrics(new_server, {"repl-diskless-sync-delay": 1000}, shards=2)
    replica = start_with_metrics(new_server, {"replicaof": ["127.0.0.1", primary.port]}, shards=2)
    wait_for_readiness(replica, 503, "syncing")
    primary.client()("CONFIG", "SET", "repl-diskless-sync-delay", 0)
    wait_for_readiness(replica, 200, "ready")
    link = f'redis_master_link_up{{master_host="127.0.0.1",master_port="{primary.port}"}}'
    wait_until(lambda: scrape(replica)[link] == 1)
    wait_until(lambda: f'redis_connected_slave_lag_seconds{{slave_ip="127.0.0.1",slave_port="{replica.port}",slave_state="online"}}' in scrape(primary))
    labels = f'{{slave_ip="127.0.0.1",slave_port="{replica.port}"}}'
    assert scrape(primary)["basalt_connected_slave_streams" + labels] == primary.shards
    assert scrape(replica)[link.replace("redis_master_link_up", "basalt_master_streams")] == primary.shards
    wait_until(lambda: scrape(primary)["basalt_connected_slave_lag_bytes" + labels] == 0)
    primary.kill()
    wait_until(lambda: scrape(replica)[link] == 0)
    wait_for_readiness(replica, 200, "ready")
    replica.client()("CONFIG", "SET", "replica-serve-stale-data", "no")
    wait_for_readiness(replica, 503, "the link to the primary is down")


@pytest.mark.parametrize("files, remedy", [({"appendonly": "yes"}, "CONFIG SET masterauth right"), ({"save": "3600 1"}, "REPLICAOF NO ONE")],
                         ids=["aof-then-sync", "snapshot-then-promotion"])
def test_a_replica_is_not_ready_with_only_its_own_files(new_server, files, remedy):
    primary = new_server(shards=2, args={"repl-diskless-sync-delay": 0})
    writer = primary.client()
    replica = start_with_metrics(new_server, {"replicaof": ["127.0.0.1", primary.port]} | files, shards=2)
    wait_for_readiness(replica, 200, "ready")
    assert writer("SET", "a", 1) == "OK" and writer("WAIT", 1, 0) == 1
    assert "appendonly" not in files or writer("WAITAOF", 0, 1, 0) == [0, 1]
    assert replica.terminate() == 0 and writer("CONFIG", "SET", "requirepass", "right") == "OK"
    client = replica.start(args={"masterauth": "wrong", "metrics-port": free_port()}).client()
    wait_until(lambda: "WRONGPASS" in info_dict(client("INFO")).get("master_link_error", ""))
    assert client("GET", "a") == b"1" and client("PING") == "PONG"
    wait_for_readiness(replica, 503, "syncing")
    assert client(*remedy.split()) == "OK"
    wait_for_readiness(replica, 200, "ready")


def test_a_restarted_cluster_replica_is_not_ready_before_its_link_is_up(new_server):
    primary, replica = create_cluster(new_server, 1, 1, args={"save": "3600 1", "cluster-node-timeout": 600000})
    assert primary("SET", "a", 1) == "OK" and primary("WAIT", 1, 0) == 1
    assert replica.server.terminate() == 0
    with suspended(primary.server):
        replica.server.args["metrics-port"] = free_port()
        replica.start()
        assert replica("DBSIZE") == 1
        wait_for_readiness(replica.server, 503, "syncing")
    wait_for_readiness(replica.server, 200, "ready")


@pytest.mark.parametrize("setting", ["min-replicas-to-write", "min-replicas-to-ack"])
def test_a_primary_is_ready_only_with_the_replicas_that_writes_need(new_server, setting):
    """PING succeeds throughout, because a failover would not help."""
    primary = start_with_metrics(new_server, {setting: 1, "repl-diskless-sync-delay": 0}, shards=2)
    client, refused = primary.client(), (503, "writes are refused: too few replicas")
    wait_for_readiness(primary, *refused)
    assert client("SET", "a", 1).code == "NOREPLICAS" and client("PING") == "PONG"
    replica = start_with_metrics(new_server, {setting: 1, "replicaof": ["127.0.0.1", primary.port]}, shards=1)
    for server in (primary, replica):
        wait_for_readiness(server, 200, "ready")
    assert replica.client()("REPLICAOF", "NO", "ONE") == "OK"
    for server in (primary, replica):
        wait_for_readiness(server, *refused)


def test_a_node_is_ready_only_while_its_cluster_is_up(new_server):
    node = Node(new_server, {"metrics-port": free_port()})
    wait_for_readiness(node.server, 503, "the cluster is down")
    assert node("PING") == "PONG" and node("CLUSTER", "ADDSLOTSRANGE", 0, 16383) == "OK"
    wait_for_readiness(node.server, 200, "ready")
    assert node("CLUSTER", "DELSLOTS", 0) == "OK"
    wait_for_readiness(node.server, 503, "the cluster is down")


def test_cluster_slots(new_server):
    node = Node(new_server, {"metrics-port": free_port()})
    node("CLUSTER", "ADDSLOTSRANGE", 0, 99)
    found = scrape(node.server)
    assert (found["redis_cluster_state"], found["redis_cluster_slots_ok"]) == (0, 100)
    assert values(found, "basalt_cluster_node_slots{") == [100]


def test_a_sentinel(new_server, tmp_path):
    primary, path = new_server(), tmp_path / "sentinel.conf"
    path.write_text(f"sentinel monitor cache 127.0.0.1 {primary.port} 1\n")
    sentinel = new_server(start=False, args={"metrics-port": free_port()})
    sentinel.command = lambda: [sentinel.program, str(path), "--sentinel", *type(sentinel).command(sentinel)[1:]]
    assert values(scrape(sentinel.start()), 'redis_sentinel_master_status{master_name="cache"') == [1]
    wait_for_readiness(sentinel, 200, "ready")


@pytest.mark.slow
def test_a_stalled_shard_is_not_ready_but_healthy(new_server):
    server = start_with_metrics(new_server, {"enable-debug-command": "yes"}, shards=2)
    server.client().send("DEBUG", "SLEEP", 1000)
    wait_for_readiness(server, 503, "a shard is not responding")
    assert (get(server, "/metrics")[0], get(server, "/healthz")[0]) == (503, 200)
    server.kill()


@pytest.mark.smoke
@pytest.mark.parametrize("backend", BACKENDS)
def test_shutdown_during_scrapes(new_server, backend):
    server, replies = start_with_metrics(new_server, shards=7, backend=backend), []

    def poll():
        with contextlib.suppress(OSError, http.client.HTTPException):
            while True:
                replies.append(get(server, "/metrics")[0])

    threads = [threading.Thread(target=poll) for _ in range(3)]
    for thread in threads:
        thread.start()
    wait_until(lambda: len(replies) > 10)
    assert server.terminate() == 0
    for thread in threads:
        thread.join()
