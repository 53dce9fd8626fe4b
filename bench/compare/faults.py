#!/usr/bin/env python3
"""Downtime and lost acknowledged writes when a disk is full, read-only, hung or deleted, or a script is stuck. Requires root.

Runs each cell of test/support/fault_matrix.py once per server. Downtime is the longest time that one of four clients, each sending
up to 50 writes per second, waited between two acknowledgements. Deployments are mostly idle, so several run at the same time."""

import dataclasses
import pathlib
import sys
import time
from concurrent.futures import ThreadPoolExecutor

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "bench"), str(ROOT / "test")]

from lib import launch, report
from support import fault_matrix

FAULT_SECONDS = 3  # before the primary is killed


def measure(cell, patience_s):
    """Returns the downtime and the lost writes, as text."""
    with fault_matrix.site_of(cell, is_timed=True) as site:
        site.begin_fault()
        if cell.victim != "primary":
            time.sleep(FAULT_SECONDS)
        site.finish()
        began = time.monotonic()
        while not site.has_failed_over() and time.monotonic() - began < patience_s:
            time.sleep(0.1)
        result = [f"{site.downtime():.1f}", len(site.lost())] if site.is_writable() else ["no recovery", ""]
    sys.stderr.write(f"{cell}, {pathlib.Path(cell.program).name}: {result}\n")
    return result


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--shards", type=int, default=4, help="of a Basalt victim")
    parser.add_argument("--patience", type=int, default=20, help="seconds to wait for a recovery")
    parser.add_argument("--concurrency", type=int, default=4)
    parser.add_argument("--only", default="", help="run the cells whose names contain this text")
    options = parser.parse_args()
    programs = launch.parse(options.server)
    cells = [cell for cell in fault_matrix.CELLS if options.only in str(cell)]
    with ThreadPoolExecutor(options.concurrency) as threads:
        runs = [[threads.submit(measure, dataclasses.replace(cell, shards=options.shards, program=program.path), options.patience)
                 for program in programs.values()] for cell in cells]
    rows = [[f"{cell.mode}, {cell.victim}, {cell.fault}", *(value for run in row for value in run.result())] for cell, row in zip(cells, runs)]
    header = ["Mode, victim, fault", *(f"{name}: {column}" for name in programs for column in ("downtime, s", "lost"))]
    report.publish_table("faults", header, rows, programs, options)


if __name__ == "__main__":
    main()
