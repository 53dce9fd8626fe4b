#!/usr/bin/env python3
"""Sentinel failovers: convergence, downtime and lost acknowledgements. Requires root or `unshare -rn`, for network namespaces.

A group is three hosts, each with a data node and a sentinel of the same program. The primary is killed, paused, or partitioned
from the other hosts, and returns once its successor has acknowledged a write. Two clients write throughout: one on the primary's
host and one outside. Downtime lasts from the fault to the outside client's first acknowledgement from the successor.

The run fails unless every failover converges: one primary, named by all sentinels and followed by both replicas, with equal data
that includes every write that WAIT confirmed. Groups are mostly idle, so those of all servers run at the same time."""

import contextlib
import itertools
import pathlib
import random
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "bench"), str(ROOT / "test")]

from lib import launch, report
from support.network import Network
from support.resp import Client, Closed, Error, info_dict

DATA, SENTINEL = 6379, 26379
FAULTS = ("kill", "pause", "partition")
CONVERGE_SECONDS_MAX = 180


def call(host, port, *args, timeout=5):
    with Client(port, host=host.ip, timeout=timeout) as client:
        reply = client(*args)
    if isinstance(reply, Error):
        raise ConnectionError(reply)
    return reply


def primary_ip(host, timeout=5):
    return call(host, SENTINEL, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "m", timeout=timeout)[0].decode()


class Writer(threading.Thread):
    """Adds unique members to a set. After an error or a timeout it asks the next sentinel for the primary."""

    def __init__(self, host, sentinels, rate):
        super().__init__(daemon=True)
        self.host, self.sentinels, self.period = host, itertools.cycle(sentinels), 1 / rate
        self.acknowledged, self.first_reply = set(), {}  # members; monotonic time by server address
        self.stopping = threading.Event()
        self.start()

    def run(self):
        with self.host.entered():
            while not self.stopping.wait(self.period):
                with contextlib.suppress(OSError, Closed):
                    self.write_to(primary_ip(next(self.sentinels), timeout=0.1))

    def write_to(self, ip):
        with Client(DATA, host=ip, timeout=0.2) as client:
            while client("SADD", "writes", member := random.randbytes(12)) == 1:
                self.acknowledged.add(member)
                self.first_reply.setdefault(ip, time.monotonic())
                if self.stopping.wait(self.period):
                    return


class Group:
    def __init__(self, program, network, options):
        self.program, self.network, self.options = program, network, options
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="bench-failover-"))
        self.hosts, self.outside = [network.add_host() for _ in range(3)], network.add_host()
        self.processes = {}

    def deploy(self):
        first = self.hosts[0]
        for host in self.hosts:
            self.start(host, DATA, 'save ""', "repl-diskless-sync-delay 0", *["shards 2"] * self.program.is_basalt,
                       *[f"replicaof {first.ip} {DATA}"] * (host is not first))
            self.start(host, SENTINEL, f"sentinel monitor m {first.ip} {DATA} 2", "sentinel failover-timeout m 5000",
                       f"sentinel down-after-milliseconds m {self.options.down_after}")

    def start(self, host, port, *lines):
        """Without `lines`, restarts the process on the file that it has rewritten."""
        directory = self.directory / f"{host.ip}-{port}"
        if lines:
            directory.mkdir()
            (directory / "node.conf").write_text("\n".join([f"port {port}", f"bind {host.ip}", "protected-mode no", *lines, ""]))
        argv = [self.program.path, str(directory / "node.conf"), *(["--sentinel"] if port == SENTINEL else self.program.extra)]
        with host.entered(), open(directory / "log", "ab") as log:
            self.processes[host, port] = subprocess.Popen(argv, cwd=directory, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def kill(self, host, port):
        process = self.processes.pop((host, port))
        process.kill()
        process.wait()

    def wait_for(self, what, condition):
        deadline = time.monotonic() + CONVERGE_SECONDS_MAX
        while time.monotonic() < deadline and all(process.poll() is None for process in self.processes.values()):
            with contextlib.suppress(OSError, Closed):
                if value := condition():
                    return value
            time.sleep(0.5)
        raise SystemExit(f"timed out, or a server exited, while waiting for {what}; the logs are in {self.directory}")

    def agreed_primary(self):
        """The primary's host, or None unless all six processes agree on it and see each other."""
        named = primary_ip(self.hosts[0])
        primary = next(host for host in self.hosts if host.ip == named)
        state = info_dict(call(primary, DATA, "INFO", "replication"))
        if (state["role"], state["connected_slaves"]) != ("master", "2"):
            return None
        for host in self.hosts:
            seen = [dict(zip(member[::2], member[1::2])) for kind in (["MASTERS"], ["REPLICAS", "m"], ["SENTINELS", "m"])
                    for member in call(host, SENTINEL, "SENTINEL", *kind)]
            if primary_ip(host) != named or [member[b"flags"] for member in seen] != [b"master"] + [b"slave"] * 2 + [b"sentinel"] * 2:
                return None
            if host is not primary and call(host, DATA, "ROLE")[:4] != [b"slave", named.encode(), DATA, b"connected"]:
                return None
        return primary

    def equal_data(self):
        first, *others = [set(call(host, DATA, "SMEMBERS", "writes")) for host in self.hosts]
        return others == [first, first] and first

    def inject(self, fault, host):
        """Returns the function that ends the fault."""
        if fault == "kill":
            self.kill(host, DATA)
            return lambda: self.start(host, DATA)
        if fault == "pause":
            self.processes[host, DATA].send_signal(signal.SIGSTOP)
            return lambda: self.processes[host, DATA].send_signal(signal.SIGCONT)
        self.network.isolate(host)
        return self.network.heal

    def fail_over(self, fault):
        """Returns (seconds of downtime, acknowledged writes, those lost by the outside client, those lost by the other)."""
        old, confirmed = self.wait_for("one primary", self.agreed_primary), random.randbytes(12)
        with Client(DATA, host=old.ip) as client:
            client.pipeline("DEL writes", ("SADD", "writes", confirmed), "WAIT 2 0")
        writers = [Writer(self.outside, self.hosts, self.options.rate), Writer(old, [old], self.options.rate)]
        time.sleep(1 + random.random())  # a random phase of the sentinels' pings
        repair = self.inject(fault, old)
        began = time.monotonic()
        resumed = self.wait_for("a successor", lambda: [at for ip, at in writers[0].first_reply.copy().items() if ip != old.ip])[0]
        repair()
        self.wait_for("one primary", self.agreed_primary)
        for writer in writers:
            writer.stopping.set()
            writer.join()
        kept = self.wait_for("equal data", self.equal_data)
        if confirmed not in kept:
            raise SystemExit(f"a write that both replicas had confirmed is lost; the logs are in {self.directory}")
        return resumed - began, sum(len(w.acknowledged) for w in writers), *(len(w.acknowledged - kept) for w in writers)


def run_group(name, program, faults, options):
    results = []
    with Network() as network, network.router.entered():
        group = Group(program, network, options)
        try:
            group.deploy()
            for fault in faults:
                results.append((name, fault, *group.fail_over(fault)))
                sys.stderr.write(f"{name}, {fault}: {results[-1][2]:.2f} s\n")
        finally:
            for host, port in list(group.processes):
                group.kill(host, port)
    shutil.rmtree(group.directory)
    return results


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--failovers", type=int, default=100, help="per server")
    parser.add_argument("--groups", type=int, default=5, help="per server")
    parser.add_argument("--down-after", type=int, default=2000, help="the sentinels' down-after-milliseconds")
    parser.add_argument("--rate", type=int, default=20, help="writes per second and client")
    options = parser.parse_args()
    programs = launch.parse(options.server)
    faults = list(itertools.islice(itertools.cycle(FAULTS), options.failovers))
    with ThreadPoolExecutor(options.groups * len(programs)) as threads:
        groups = [threads.submit(run_group, name, program, faults[i::options.groups], options)
                  for i in range(options.groups) for name, program in programs.items()]
    results = [result for group in groups for result in group.result()]
    rows = []
    for fault, name in itertools.product(dict.fromkeys(faults), programs):
        downtime, *counts = zip(*[result[2:] for result in results if result[:2] == (name, fault)])
        rows.append([f"{fault}, {name}", len(downtime), *map(report.number, (statistics.median(downtime), max(downtime))), *map(sum, counts)])
    header = ["Fault, server", "Failovers", "Median downtime, s", "Longest, s", "Acknowledged", "Lost, outside", "Lost, primary's host"]
    report.publish_table("failover", header, rows, programs, options)


if __name__ == "__main__":
    main()
