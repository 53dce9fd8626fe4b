#!/usr/bin/env python3
"""Sentinel failovers: convergence, downtime and lost acknowledgements. Requires root or `unshare -rn`, for network namespaces.

A group is that of test/support/sync_failover.py, but with asynchronous replication and Sentinel's default timers. The primary is killed,
paused, or partitioned together with one sentinel, and returns once its successor has acknowledged a write.
Two clients write throughout: one on the primary's host and one outside. Downtime lasts from the fault to the outside client's first
acknowledgement from the successor.

The run fails unless every failover converges: one primary, named by all sentinels and followed by both replicas, with equal data
that includes every write that WAIT confirmed. Groups are mostly idle, so those of all servers run at the same time."""

import contextlib
import itertools
import pathlib
import random
import statistics
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "bench"), str(ROOT / "test")]

from lib import launch, report
from support.network import Network
from support.resp import Client, Closed
from support.sync_failover import DATA, SentinelGroup, Setup, read_from_all

FAULTS = ("kill", "pause", "partition")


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
                    self.write_to(next(self.sentinels)("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "m", timeout=0.1)[0].decode())

    def write_to(self, ip):
        with Client(DATA, host=ip, timeout=0.2) as client:
            while client("SADD", "writes", member := random.randbytes(12)) == 1:
                self.acknowledged.add(member)
                self.first_reply.setdefault(ip, time.monotonic())
                if self.stopping.wait(self.period):
                    return


class AsynchronousGroup(SentinelGroup):
    sentinel_timing, failover_timeout_ms = (), 5000

    def sentinel_beside(self, node):
        """The sentinel that stays on the node's side of a partition."""
        return self.electors[self.nodes.index(node)]

    def inject(self, fault, node):
        if fault == "kill":  # the node keeps its files
            node.kill()
            return node.start
        if fault == "partition":
            self.network.isolate(node.host, self.sentinel_beside(node).host)
            return self.network.heal
        return super().inject(fault, node)

    def measure(self, fault):
        """Returns (seconds of downtime, acknowledged writes, those lost by the outside client, those lost by the other)."""
        old, confirmed = self.wait_for("one primary", self.agreed_primary), random.randbytes(12)
        with Client(DATA, host=old.ip) as client:
            client.pipeline("DEL writes", ("SADD", "writes", confirmed), "WAIT 2 0")
        writers = [Writer(self.outside, self.electors, self.setup.rate), Writer(old.host, [self.sentinel_beside(old)], self.setup.rate)]
        time.sleep(1 + random.random())  # a random phase of the sentinels' pings
        repair = self.inject(fault, old)
        began = time.monotonic()
        resumed = self.wait_for("a successor", lambda: [at for ip, at in writers[0].first_reply.copy().items() if ip != old.ip])[0]
        repair()
        self.wait_for("one primary", self.agreed_primary)
        for writer in writers:
            writer.stopping.set()
            writer.join()
        [kept] = self.wait_for("equal data", lambda: read_from_all(self.nodes, ("SMEMBERS", "writes")))
        if confirmed not in kept:
            raise SystemExit(f"a write that both replicas had confirmed is lost; the logs are in {self.directory}")
        return resumed - began, sum(len(w.acknowledged) for w in writers), *(len(w.acknowledged - kept) for w in writers)


def run_group(name, program, faults, options):
    results = []
    setup = Setup(program.path, None, program.is_basalt, program.extra, has_acks=False, timeout_ms=options.down_after, rate=options.rate)
    with Network() as network, network.router.entered(), AsynchronousGroup(setup, network) as group:
        for fault in faults:
            results.append((name, fault, *group.measure(fault)))
            sys.stderr.write(f"{name}, {fault}: {results[-1][2]:.2f} s\n")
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
