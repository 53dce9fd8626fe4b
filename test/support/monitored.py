"""One server of each kind with metrics-port, which together show every series."""

import re
from types import SimpleNamespace

from support import tls
from support.cluster import Node, meet, wait_for_agreement
from support.metrics import metrics_text, start_with_metrics
from support.server import free_port
from support.wait import wait_until


def exercise(client):
    """Sends commands that hit, miss, fail, cross shards, stop all shards and are slow."""
    client.pipeline(*[("SET", i, "v", "EX", 1000) for i in range(20)], *[("GET", i) for i in range(10, 30)],
                    ("MSET", *range(100, 120)), ("LPUSH", 1, "x"), ("SORT", "list", "BY", "weight*"), ("DEBUG", "SLEEP", 0.012))


def start_all_kinds(new_server, directory):
    """Returns `primary` (with TLS and an AOF), `replica` (with flash and compression), `node` and `other_node` (a cluster), and `sentinel`."""
    client_files = tls.identity("client")
    primary = start_with_metrics(new_server, {
        "appendonly": "yes", "maxmemory": "100mb", "db-maxmemory": [0, "50mb", "noeviction"], "enable-debug-command": "yes", "latency-monitor-threshold": 10,
        "metrics-users": 5, "tls-client-cert-file": client_files.cert, "tls-client-key-file": client_files.key}, shards=4, tls=True)
    replica = start_with_metrics(new_server, {"replicaof": ["127.0.0.1", primary.port], "flash-dir": ".", "flash-size": "4mb",
                                              "compression-enabled": "yes"}, shards=2)
    nodes = [Node(new_server, {"metrics-port": free_port()}, shards=1) for _ in range(2)]
    for i, node in enumerate(nodes):
        assert node("CLUSTER", "ADDSLOTSRANGE", i * 8192, i * 8192 + 8191) == "OK"
    meet(nodes)
    wait_for_agreement(nodes)
    exercise(client := primary.client())
    assert client("WAIT", 1, 25000) == 1
    (directory / "sentinel.conf").write_text(f"sentinel monitor cache 127.0.0.1 {primary.port} 1\n")
    sentinel = start_with_metrics(new_server, {"sentinel": []}, config_file=directory / "sentinel.conf")
    wait_until(lambda: re.search(r"^redis_sentinel_master_ok_slaves.* 1$", metrics_text(sentinel), re.MULTILINE))
    return SimpleNamespace(primary=primary, replica=replica, node=nodes[0].server, other_node=nodes[1].server, sentinel=sentinel)


def families(texts):
    """Returns {name: (type, set of label names)} for texts in Prometheus's format."""
    found = {}
    for line in "".join(texts).splitlines():
        if line.startswith("# TYPE "):
            name, kind = line.split()[2:]
            labels = found.setdefault(name, (kind, set()))[1]
        elif not line.startswith("#"):
            labels.update(re.findall(r'[{,](\w+)="', line))
    return found
