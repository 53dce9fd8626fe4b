#!/usr/bin/env python3
"""Network partitions of a six-node cluster. Requires root or `unshare -rn`, for network namespaces.

Each node has its own host. A partition drops all packets between a minority (one primary and another primary's replica) and the
rest. A client that reaches both sides writes to that primary and to its replica. The run fails unless the minority stops accepting
writes, the replica takes over, and after healing the old primary follows it with every write that the successor acknowledged or
WAIT confirmed. The clusters are mostly idle, so those of all servers run at the same time."""

import contextlib
import pathlib
import random
import statistics
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "bench"), str(ROOT / "test")]

from lib import launch, report
from support.network import Network
from support.resp import Client

PORT, SLOT_COUNT = 6379, 16384
KEY = "b"  # slot 3300, on the first primary
POLL_SECONDS, WAIT_SECONDS_MAX = 0.05, 120


def wait_for(what, condition):
    """Returns the seconds that it took."""
    began = time.monotonic()
    while time.monotonic() < began + WAIT_SECONDS_MAX:
        with contextlib.suppress(ConnectionRefusedError):
            if condition():
                return time.monotonic() - began
        time.sleep(POLL_SECONDS)
    raise SystemExit(f"timed out waiting for {what}")


def call(host, *commands):
    """Returns the last reply."""
    with Client(PORT, host=host.ip) as client:
        return client.pipeline(*commands)[-1]


def start(running, program, host, options):
    argv = [program.path, *program.extra, "--bind", host.ip, "--protected-mode", "no", "--save", "", "--cluster-enabled", "yes",
            "--cluster-node-timeout", str(options.node_timeout), "--repl-diskless-sync-delay", "0", *["--shards", "2"] * program.is_basalt]
    directory = running.enter_context(tempfile.TemporaryDirectory(prefix="bench-partition-"))
    with host.entered():
        running.callback(running.enter_context(subprocess.Popen(argv, cwd=directory, stdout=subprocess.DEVNULL)).kill)
    wait_for("a node to start", lambda: call(host, "PING") == "PONG")


def create(hosts):
    for i, host in enumerate(hosts[:3]):
        call(host, f"CLUSTER SET-CONFIG-EPOCH {i + 1}", f"CLUSTER ADDSLOTSRANGE {i * SLOT_COUNT // 3} {(i + 1) * SLOT_COUNT // 3 - 1}")
    call(hosts[0], *[f"CLUSTER MEET {host.ip} {PORT}" for host in hosts[1:]])
    for primary, replica in zip(hosts, hosts[3:]):
        wait_for("a replica", lambda: call(replica, ("CLUSTER", "REPLICATE", call(primary, "CLUSTER MYID"))) == "OK")


def is_healthy(host):
    nodes, role = call(host, "CLUSTER NODES"), call(host, "ROLE")
    return (nodes.count(b"slave") == 3 and b"fail" not in nodes and b"cluster_state:ok" in call(host, "CLUSTER INFO")
            and (role[0] == b"master" or role[3] == b"connected"))


def partition(network, old, new, options):
    """Returns the seconds until the minority stopped, until the majority resumed, and from healing to a healthy cluster."""
    call(old, f"DEL {KEY}", f"SADD {KEY} confirmed", "WAIT 1 0")
    time.sleep(options.node_timeout / 1000 * (2 + random.random()))  # earlier votes expire; a random phase of the pings
    network.isolate(old, network.hosts[4])
    began, changed = time.monotonic(), {}

    def write_to_both():
        if call(old, f"SADD {KEY} minority") in (0, 1):
            changed.pop(old, None)
        else:
            changed.setdefault(old, time.monotonic() - began)
        if call(new, f"SADD {KEY} majority") == 1:
            changed[new] = time.monotonic() - began
        return len(changed) == 2

    wait_for("the failover", write_to_both)
    network.heal()
    healed = wait_for("a healthy cluster", lambda: call(old, "ROLE")[0] == b"slave" and all(map(is_healthy, network.hosts)))
    wait_for("equal data", lambda: all(sorted(call(host, "READONLY", f"SMEMBERS {KEY}")) == [b"confirmed", b"majority"] for host in (old, new)))
    return changed[old], changed[new], healed


def run_cluster(name, program, options):
    with Network() as network, network.router.entered(), contextlib.ExitStack() as running:
        hosts, results = [network.add_host() for _ in range(6)], []
        for host in hosts:
            start(running, program, host, options)
        create(hosts)
        wait_for("a healthy cluster", lambda: all(map(is_healthy, hosts)))
        pair = [hosts[0], hosts[3]]
        for _ in range(options.partitions):
            results.append(partition(network, *pair, options))
            sys.stderr.write(f"{name}: {' '.join(map(report.number, results[-1]))}\n")
            pair.reverse()
    return [name, *(f"{statistics.median(times):.1f} ({max(times):.1f})" for times in zip(*results))]


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--partitions", type=int, default=20, help="per server")
    parser.add_argument("--node-timeout", type=int, default=3000, help="cluster-node-timeout, in milliseconds")
    options = parser.parse_args()
    programs = launch.parse(options.server)
    with ThreadPoolExecutor(len(programs)) as threads:
        rows = list(threads.map(lambda name: run_cluster(name, programs[name], options), programs))
    header = ["Seconds: median (longest)", "Minority stops writing", "Majority resumes", "Healthy after healing"]
    report.publish_table("cluster_partition", header, rows, programs, options)


if __name__ == "__main__":
    main()
