#!/usr/bin/env python3
"""Acknowledged writes that failovers lose, under Sentinel and in a cluster. Requires root or `unshare -rn`, for network namespaces.

Basalt runs with min-replicas-to-ack 1, which other servers lack. test/support/sync_failover.py describes the groups, the faults and the
clients. The run fails if a failover does not converge, or if Basalt loses a write or the history checker rejects its history.
Under Sentinel, the primary is also stopped with SIGTERM; those stops are reported apart from the faults.
Groups are mostly idle, so all run at the same time.

A downtime ends when a client has an acknowledged write from the successor. It consists mostly of timeouts and fsyncs,
but grows if the CPUs are saturated.

All links are up during those stops. No slots move, and nobody changes roles by hand."""

import itertools
import pathlib
import statistics
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "bench"), str(ROOT / "test")]

from lib import launch, report
from support import history
from support.network import Network
from support.sync_failover import FAULTS, GROUPS, STOP, Setup


def run_group(mode, name, setup, faults):
    results = []
    with Network() as network, network.router.entered(), GROUPS[mode](setup, network) as group:
        for fault in faults:
            outcome = group.fail_over(fault)
            results.append((mode, name, fault, outcome))
            sys.stderr.write(f"{mode}, {name}, {fault}: {outcome.downtime:.2f} s, {outcome.lost} of {outcome.acknowledged} lost\n")
            if setup.is_basalt and (outcome.lost or outcome.anomaly):
                raise SystemExit(f"{outcome}; the logs are in {group.directory}")
    return results


def summarize(label, outcomes):
    downtimes = [outcome.downtime for outcome in outcomes]
    return [label, len(outcomes), sum(o.acknowledged for o in outcomes), sum(o.lost for o in outcomes), sum(bool(o.anomaly) for o in outcomes),
            report.number(statistics.median(downtimes)), report.number(max(downtimes))]


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--failovers", type=int, default=300, help="per server and mode")
    parser.add_argument("--stops", type=int, default=30, help="planned stops per server, under Sentinel")
    parser.add_argument("--groups", type=int, default=4, help="per server and mode")
    parser.add_argument("--mode", action="append", choices=GROUPS, help="default: both")
    parser.add_argument("--timeout", type=int, default=1500, help="down-after-milliseconds and cluster-node-timeout")
    parser.add_argument("--wait", action="store_true", help="count a write as acknowledged only if WAIT 1 confirms it")
    options = parser.parse_args()
    programs, modes = launch.parse(options.server), options.mode or list(GROUPS)
    faults = list(itertools.islice(itertools.cycle(FAULTS), options.failovers))

    def share(mode, i):
        """What the i-th group of a server undergoes."""
        stops = [STOP] * options.stops * (mode == "Sentinel")
        return faults[i * len(faults) // options.groups:(i + 1) * len(faults) // options.groups] + stops[i::options.groups]

    with tempfile.TemporaryDirectory() as directory, ThreadPoolExecutor(options.groups * len(programs) * len(modes)) as threads:
        checker = str(history.build(pathlib.Path(directory)))
        groups = [threads.submit(run_group, mode, name, Setup(p.path, checker, p.is_basalt, p.extra, uses_wait=options.wait, timeout_ms=options.timeout),
                                 share(mode, i))
                  for i in range(options.groups) for mode in modes for name, p in programs.items()]
        results = [result for group in groups for result in group.result()]
    header = ["Case, server", "Faults", "Acknowledged", "Lost", "Histories rejected", "Median downtime, s", "Longest, s"]
    cases = {"all faults": FAULTS, **{fault: [fault] for fault in (*FAULTS, STOP)}}
    for mode in modes:
        rows = [summarize(f"{case}, {name}", outcomes) for case, kinds in cases.items() for name in programs
                if (outcomes := [result[3] for result in results if result[:2] == (mode, name) and result[2] in kinds])]
        report.publish_table(f"{mode.lower()}_failover", header, rows, programs, options)


if __name__ == "__main__":
    main()
