#!/usr/bin/python3
"""An operator's procedures under min-replicas-to-ack 1, each overlapped with a fault, on real processes. Requires root and loop devices.

test/support/operator_rounds.py says when a round fails and when it is excused. The run goes on after a failure, and then exits with 1.
After Ctrl-C or SIGTERM, it reports the rounds that have ended. To repeat one round, pass its --seed and --rounds 1."""

import collections
import contextlib
import itertools
import os
import pathlib
import re
import signal
import statistics
import sys
import tempfile
import time

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "bench"), str(ROOT / "test")]

from lib import launch, report
from support import history
from support.operator_rounds import CASES, FAULTS, plan_of, play_all
from support.procedures import PROCEDURES
from support.sync_failover import GROUPS, Setup


def case_of(plan):
    return plan.mode, plan.procedure, plan.fault


def summarize(label, results):
    judged = [result for result in results if not result.excuse]
    downtimes = [result.downtime for result in judged if result.downtime]
    return [label, f"{len(results):,}", sum(bool(r.failure) for r in results), len(results) - len(judged), f"{sum(r.acknowledged for r in judged):,}",
            sum(r.lost for r in judged), sum(bool(r.anomaly) for r in judged),
            *(report.number(figure(downtimes)) if downtimes else "" for figure in (statistics.median, max))]


def tables(results):
    rows = [summarize(label, some) for label in (*GROUPS, *PROCEDURES, *FAULTS) if (some := [r for r in results if label in case_of(r.plan)])]
    yield {"header": ["Case", "Rounds", "Failed", "Excused", "Acknowledged", "Lost", "Histories rejected", "Median downtime, s", "Longest, s"],
           "rows": [summarize("**all**", results), *rows]}
    excused = collections.defaultdict(list)
    for result in results:
        if result.excuse:
            excused[result.excuse].append(result)
    if excused:
        yield {"header": ["Excused: members that failed together", "Rounds", "Acknowledged", "Lost by the forced failover"],
               "rows": [[excuse, len(some), f"{sum(r.acknowledged for r in some):,}", sum(r.lost for r in some)] for excuse, some in sorted(excused.items())]}


def describe(result):
    verdict = f"FAILED: {result.failure.splitlines()[0]}" if result.failure else f"{result.lost} of {result.acknowledged} lost, down for {result.downtime:.1f} s"
    return f"seed {result.plan.seed} ({', '.join(case_of(result.plan))}, {result.plan.persistence}): {verdict}" + f"; excused: {result.excuse}" * bool(result.excuse)


def parse_options():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--rounds", type=launch.count, default=1000)
    parser.add_argument("--seed", type=int, default=1, help="of the first round")
    parser.add_argument("--groups", type=launch.count, default=8 * len(os.sched_getaffinity(0)), help="rounds at the same time; default: 8 per CPU")
    parser.add_argument("--only", type=launch.pattern, default="", help="a pattern that 'MODE, PROCEDURE, FAULT' must match")
    parser.add_argument("--old", type=launch.Program, help="an older basalt-server, from which 'upgrade all at once' starts")
    parser.add_argument("--logs", type=pathlib.Path, default=ROOT / "build" / "operator-rounds", help="keeps the files of failed and excused rounds")
    options = parser.parse_args()
    options.cases = [case for case in CASES if re.search(options.only, ", ".join(case))]
    if not options.cases:
        parser.error("--only matches no case")
    if len(options.server or []) > 1:
        parser.error("name only one server")
    if os.geteuid() != 0:
        parser.error("namespaces and mounts need root")
    return options


def main():
    options, results, started = parse_options(), [], time.monotonic()
    programs = launch.parse(options.server or ["basalt"])
    [program] = programs.values()
    plans = itertools.islice((plan for plan in map(plan_of, itertools.count(options.seed)) if case_of(plan) in options.cases), options.rounds)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory() as directory, contextlib.suppress(KeyboardInterrupt):
        setup = Setup(program.path, str(history.build(pathlib.Path(directory))), extra=program.extra)
        for result in play_all(plans, setup, options.logs, options.groups, options.old and options.old.path):
            results.append(result)
            print(f"[{len(results)}/{options.rounds}, {sum(bool(r.failure) for r in results)} failed, {time.monotonic() - started:.0f} s]",
                  describe(result), file=sys.stderr)
    data = {"settings": {name: getattr(options, name) for name in ("rounds", "seed", "groups", "only")}, "tables": list(tables(results)),
            "failed": [describe(r) for r in results if r.failure], "excused": [describe(r) for r in results if r.excuse]}
    text = [report.table(**table) for table in data["tables"]] + data["failed"] + [f"The files of failed and excused rounds are in {options.logs}."]
    report.publish("operator_rounds", "\n\n".join(text), data, programs | ({"upgraded from": options.old} if options.old else {}), options.write and results)
    return int(bool(data["failed"]) or len(results) < options.rounds)


if __name__ == "__main__":
    sys.exit(main())
