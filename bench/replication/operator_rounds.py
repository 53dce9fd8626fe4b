#!/usr/bin/python3
"""An operator's procedures, each overlapped with a fault, on real processes. Requires root and loop devices.

By default, the groups have min-replicas-to-ack 1. test/support/operator_rounds.py says when a round fails and when it is excused.
With --beside, they have no acks, and Redis plays each plan too. test/support/operator_pairs.py says when Basalt is worse.
The run goes on after a failure, and then exits with 1.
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
from support import history, operator_pairs
from support.operator_rounds import CASES, FAULTS, plan_of, play_all
from support.procedures import PROCEDURES
from support.sync_failover import CONFIG_KINDS, GROUPS, Setup


def case_of(plan):
    return plan.mode, plan.procedure, plan.fault


def labels_of(plan):
    return *case_of(plan), f"{plan.config_kind} file"


def by_label(outcomes):
    """Yields the label of each row, and its results or pairs."""
    yield "**all**", outcomes
    for label in *GROUPS, *PROCEDURES, *FAULTS, *(f"{kind} file" for kind in CONFIG_KINDS):
        if some := [outcome for outcome in outcomes if label in labels_of(outcome.plan)]:
            yield label, some


def title(plan):
    return f"seed {plan.seed} ({', '.join(labels_of(plan))}, {plan.persistence})"


def measurements(result):
    if result.failure:
        return result.failure.splitlines()[0].partition("; the logs are in")[0]
    return f"{result.lost} of {result.acknowledged} lost, down for {result.downtime:.1f} s"


# ---- with acks ----

def summarize(label, results):
    judged = [result for result in results if not result.excuse]
    downtimes = [result.downtime for result in judged if result.downtime]
    return [label, f"{len(results):,}", sum(bool(r.failure) for r in results), len(results) - len(judged), f"{sum(r.acknowledged for r in judged):,}",
            sum(r.lost for r in judged), sum(bool(r.anomaly) for r in judged),
            *(report.number(figure(downtimes)) if downtimes else "" for figure in (statistics.median, max))]


def tables(results):
    yield {"header": ["Case", "Rounds", "Failed", "Excused", "Acknowledged", "Lost", "Histories rejected", "Median downtime, s", "Longest, s"],
           "rows": [summarize(*row) for row in by_label(results)]}
    excused = collections.defaultdict(list)
    for result in results:
        if result.excuse:
            excused[result.excuse].append(result)
    if excused:
        yield {"header": ["Excused: members without their data", "Rounds", "Acknowledged", "Lost"],
               "rows": [[excuse, len(some), f"{sum(r.acknowledged for r in some):,}", sum(r.lost for r in some)] for excuse, some in sorted(excused.items())]}


def describe(result):
    return f"{title(result.plan)}: {'FAILED: ' * bool(result.failure)}{measurements(result)}" + f"; excused: {result.excuse}" * bool(result.excuse)


def report_rounds(results):
    return {"tables": list(tables(results)), "failed": [describe(r) for r in results if r.failure], "excused": [describe(r) for r in results if r.excuse]}


# ---- without acks, beside Redis ----

def summarize_pairs(label, pairs):
    plays = [pair.plays[0] for pair in pairs]
    finished = [play for play in plays if play.is_finished]

    def both(figure, some):
        return " / ".join(figure(results) for results in zip(*some))

    return [label, f"{len(pairs):,}", sum(bool(pair.failure) for pair in pairs), sum(bool(pair.explanation) for pair in pairs),
            both(lambda results: str(sum(bool(r.failure) for r in results)), plays),
            both(lambda results: f"{sum(r.lost for r in results):,}", finished), both(lambda results: str(sum(r.has_wrong_constants for r in results)), finished),
            *(both(lambda results: report.number(figure([r.downtime for r in results])), finished) for figure in (statistics.median, statistics.mean, max))]


def describe_pair(pair):
    plays = "; again: ".join(f"Basalt: {measurements(play.basalt)}; Redis: {measurements(play.redis)}" for play in pair.plays)
    shifted = "".join(f"; Redis with {name}: {measurements(result)}" for name, result in pair.shifted.items())
    return f"{title(pair.plan)}: " + f"FAILED: {pair.failure}; " * bool(pair.failure) + "explained; " * bool(pair.explanation) + plays + shifted


def report_pairs(pairs):
    header = ["Without acks: Basalt / Redis", "Pairs", "Failed", "Explained", "Needed an operator", "Lost", "Rounds that lost old data", "Median downtime, s", "Mean", "Longest"]
    trends = [f"{label}: FAILED: {trend}" for label, some in by_label(pairs) if label in PROCEDURES and (trend := operator_pairs.find_trend(some))]
    return {"tables": [{"header": header, "rows": [summarize_pairs(*row) for row in by_label(pairs)]}],
            "failed": [describe_pair(pair) for pair in pairs if pair.failure] + trends,
            "repeated": [describe_pair(pair) for pair in pairs if len(pair.plays) > 1 and not pair.failure]}


# ---- the run ----


def parse_options():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--beside", type=launch.Program, metavar="REDIS", help="play without acks, on Basalt and on this redis-server")
    parser.add_argument("--rounds", type=launch.count, help="default: 1,000, or 300 pairs with --beside")
    parser.add_argument("--seed", type=int, default=1, help="of the first round")
    parser.add_argument("--groups", type=launch.count, default=8 * len(os.sched_getaffinity(0)), help="rounds at the same time; default: 8 per CPU")
    parser.add_argument("--only", type=launch.pattern, default="", help="a pattern that 'MODE, PROCEDURE, FAULT' must match")
    parser.add_argument("--old", type=launch.Program, help="an older basalt-server, from which 'upgrade all at once' starts")
    parser.add_argument("--logs", type=pathlib.Path, default=ROOT / "build" / "operator-rounds", help="keeps the files of failed, excused and repeated rounds")
    options = parser.parse_args()
    options.rounds = options.rounds or (300 if options.beside else 1000)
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
    name, play, describe_one, report_all = (("operator_pairs", operator_pairs.play_all, describe_pair, report_pairs) if options.beside else
                                            ("operator_rounds", play_all, describe, report_rounds))
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory() as directory, contextlib.suppress(KeyboardInterrupt):
        setup = Setup(program.path, str(history.build(pathlib.Path(directory))), extra=program.extra)
        peer = options.beside and Setup(options.beside.path, setup.checker, is_basalt=False)
        for result in play(plans, setup, options.logs, options.groups, options.old and options.old.path, peer):
            results.append(result)
            print(f"[{len(results)}/{options.rounds}, {sum(bool(r.failure) for r in results)} failed, {time.monotonic() - started:.0f} s]",
                  describe_one(result), file=sys.stderr)
    data = {"settings": {key: getattr(options, key) for key in ("rounds", "seed", "groups", "only")}, **report_all(results)}
    text = [report.table(**table) for table in data["tables"]] + data["failed"] + [f"The files of failed, excused and repeated rounds are in {options.logs}."]
    others = {label: other for label, other in [("upgraded from", options.old), ("Redis", options.beside)] if other}
    report.publish(name, "\n\n".join(text), data, programs | others, options.write and results)
    return int(bool(data["failed"]) or len(results) < options.rounds)


if __name__ == "__main__":
    sys.exit(main())
