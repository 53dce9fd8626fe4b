#!/usr/bin/env python3
"""Acknowledged writes that failovers lose, under Sentinel and in a cluster. Requires root or `unshare -rn`, for network namespaces.

Basalt runs with min-replicas-to-ack 1, which other servers lack. test/support/sync_failover.py describes the groups, the faults and the
clients. The run fails if a failover does not converge, or if Basalt loses a write or the history checker rejects its history.
Groups are mostly idle, so all run at the same time."""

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
from support.sync_failover import FAULTS, GROUPS, Setup


def run_group(mode, name, setup, faults):
    results = []
    with Network() as network, network.router.entered(), GROUPS[mode](setup, network) as group:
        for fault in faults:
            outcome = group.fail_over(fault)
            results.append((mode, name, outcome))
            sys.stderr.write(f"{mode}, {name}, {fault}: {outcome.downtime:.2f} s, {outcome.lost} of {outcome.acknowledged} lost\n")
            if setup.is_basalt and (outcome.lost or outcome.anomaly):
                raise SystemExit(f"{outcome}; the logs are in {group.directory}")
    return results


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--failovers", type=int, default=300, help="per server and mode")
    parser.add_argument("--groups", type=int, default=4, help="per server and mode")
    parser.add_argument("--mode", action="append", choices=GROUPS, help="default: both")
    parser.add_argument("--timeout", type=int, default=1500, help="down-after-milliseconds and cluster-node-timeout")
    parser.add_argument("--wait", action="store_true", help="count a write as acknowledged only if WAIT 1 confirms it")
    options = parser.parse_args()
    programs, modes = launch.parse(options.server), options.mode or list(GROUPS)
    faults = list(itertools.islice(itertools.cycle(FAULTS), options.failovers))
    with tempfile.TemporaryDirectory() as directory, ThreadPoolExecutor(options.groups * len(programs) * len(modes)) as threads:
        checker = str(history.build(pathlib.Path(directory)))
        groups = [threads.submit(run_group, mode, name, Setup(p.path, checker, p.is_basalt, p.extra, options.wait, options.timeout),
                                 faults[i * len(faults) // options.groups:(i + 1) * len(faults) // options.groups])
                  for i in range(options.groups) for mode in modes for name, p in programs.items()]
        results = [result for group in groups for result in group.result()]
    rows = []
    for mode, name in itertools.product(modes, programs):
        outcomes = [result[2] for result in results if result[:2] == (mode, name)]
        rows.append([f"{mode}, {name}", len(outcomes), sum(o.acknowledged for o in outcomes), sum(o.lost for o in outcomes),
                     sum(bool(o.anomaly) for o in outcomes), report.number(statistics.median(o.downtime for o in outcomes))])
    header = ["Mode, server", "Faults", "Acknowledged", "Lost", "Histories rejected", "Median downtime, s"]
    report.publish_table("sync_failover", header, rows, programs, options)


if __name__ == "__main__":
    main()
