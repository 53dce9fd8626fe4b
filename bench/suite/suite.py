#!/usr/bin/python3
"""Runs the workloads of redis-benchmarks-specification, scaled down, with memtier_benchmark, which must be on PATH.

    bench/suite/suite.py FOLDER --server 'Redis 8.8=PATH' --server 'Valkey 9.1=PATH' --server basalt --write
    bench/suite/suite.py FOLDER --only 'zset|stream' --state /tmp/zset.jsonl

FOLDER holds the suite's YAML files. The ratio is the last server's CPU time per command divided by the best of the others.
Each round is appended to the state file, and the same command continues an interrupted run.

It needs memtier_benchmark 2.3 or later, python3-yaml and two idle cores. Each server runs on CPU 0, Basalt with one
shard, and the clients on CPU 1. All servers run the same commands. The window is short, so it shows the start of a
workload: more new keys and fewer expired ones than in the suite's runs of minutes.

A ratio above --repeat-above gets more rounds, and is reported as their median. The geometric means leave these rounds
out, because repeating only high ratios would lower them. A workload has no ratio if a server replies with an error, if
the numbers of keys or the hit rates differ, or if it needs another topology, another tool or a downloaded data set.

Most JSON workloads fail on Basalt too, because they first read a key that the scaled data lacks. Most workloads have no
pipeline, or a short one, so they spend most of their time in the kernel.

Connections that discard their input stand in for the suite's subscriber and tracking tools. The report names each
workload in which the last server had an error and a peer did not, in any round."""

import contextlib
import hashlib
import json
import os
import pathlib
import re
import resource
import shutil
import signal
import statistics
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import host, launch, report  # noqa: E402

import measure  # noqa: E402
import scale  # noqa: E402
import verdict  # noqa: E402
import workload as workloads  # noqa: E402

MEANS_HEADER = ["Workloads", "Count", "Geometric mean", "Above 1.0"]


class State:
    """The rounds of each workload. The file has a line of JSON with the settings, then one for each round."""

    def __init__(self, path, settings):
        self.path, self.rounds = path, {}
        complete = host.read(path).splitlines()
        if path.is_dir() or (complete and complete[0] != json.dumps(settings)):
            raise SystemExit(f"{path} is not a state file, or is from other servers or settings: choose another with --state")
        if complete and not path.read_bytes().endswith(b"\n"):
            complete.pop()
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text("".join(f"{line}\n" for line in complete or [json.dumps(settings)]), encoding="utf-8")
        for name, results in map(json.loads, complete[1:]):
            self.of(name).append(results)

    def of(self, name):
        return self.rounds.setdefault(name, [])

    def add(self, name, results):
        self.of(name).append(results)
        with self.path.open("a", encoding="utf-8") as file:
            file.write(json.dumps([name, results]) + "\n")


def run_pass(title, pending, targets, state, seconds):
    """Runs one round of each workload. Those with the same data set follow each other."""
    groups = {}
    for workload in pending:
        groups.setdefault(workload.data, []).append(workload)
    start = time.monotonic()
    for done, workload in enumerate((workload for group in groups.values() for workload in group), 1):
        began = time.monotonic()
        results = measure.run_round(targets, workload, seconds)
        state.add(workload.name, results)
        outcome = verdict.objection(workload, results) or f"{verdict.ratio([results]):.2f}"
        now = time.monotonic()
        minutes = (now - start) / done * (len(pending) - done) / 60
        print(f"[{title} {done}/{len(pending)}, {now - began:.1f} s, {minutes:.0f} min left] {workload.name}: {outcome}", file=sys.stderr)


def mean_rows(compared, counted, options):
    """Only the rounds that every workload gets count here: repeating just the high ratios would lower a mean."""
    subsets = {"all": compared, "pipelined": [w for w in compared if w.is_pipelined()],
               "not pipelined": [w for w in compared if not w.is_pipelined()]}  # fmt: skip
    rows = []
    for title, subset in subsets.items():
        if subset:
            mean = statistics.geometric_mean(verdict.ratio(counted[w.name][: options.rounds]) for w in subset)
            rows.append([title, len(subset), f"{mean:.3f}", sum(verdict.ratio(counted[w.name]) > 1 for w in subset)])
    return rows


def highest_table(ratios, counted, names, options):
    rows = []
    for name, ratio in ratios.items():
        if ratio > options.repeat_above:
            rounds = counted[name]
            costs = [report.number(statistics.median(results[server]["cpu_us"] for results in rounds)) for server in names]
            rows.append([name, *costs, f"{ratio:.2f}", " ".join(f"{verdict.ratio([results]):.2f}" for results in rounds)])
    return report.table([f"Above {options.repeat_above}; µs per command", *names, "Ratio", "Rounds"], rows)


def publish(selected, state, programs, options):
    reasons = {w.name: reason for w in selected if (reason := verdict.reason(w, state.of(w.name)[: options.rounds]))}
    counted = {w.name: verdict.counted(w, state.of(w.name)) for w in selected}
    failed = [w.name for w in selected if verdict.has_failed(state.of(w.name))]
    compared = sorted((w for w in selected if w.name not in reasons), key=lambda w: -verdict.ratio(counted[w.name]))
    ratios = {w.name: round(verdict.ratio(counted[w.name]), 3) for w in compared}
    rows = mean_rows(compared, counted, options)
    parts = [report.table(MEANS_HEADER, rows), highest_table(ratios, counted, list(programs), options),
             f"{list(programs)[-1]} failed where a peer did not: {', '.join(failed) or 'nowhere'}",
             f"Not compared: {len(reasons)} of {len(selected)}", "\n".join(f"* {name}: {text}" for name, text in reasons.items())]  # fmt: skip
    settings = {name: getattr(options, name) for name in ("keys", "seconds", "rounds", "repeats", "repeat_above", "only")}
    data = {"settings": settings, "client": host.output("memtier_benchmark", "--version").splitlines()[0], "header": MEANS_HEADER,
            "rows": rows, "ratios": ratios, "failed": failed, "not_compared": reasons}  # fmt: skip
    report.publish("suite", "\n\n".join(parts), data, programs, options.write)
    if compared and (options.write or options.chart):
        from lib import chart

        *peers, last = programs
        points = [(ratios[w.name], "pipelined" if w.is_pipelined() else "not pipelined") for w in compared]
        title = f"Server CPU per command in {len(compared)} workloads of Redis's benchmark suite"
        chart.sorted_ratios("suite", title, f"{last} / best of {', '.join(peers)}", points, options.chart)


def parse_arguments():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("folder", type=pathlib.Path)
    parser.add_argument("--only", type=launch.pattern, default="", help="run only the workloads whose name matches this regular expression")
    parser.add_argument("--keys", type=int, default=100_000, help="the most keys or elements in a data set")
    parser.add_argument("--seconds", type=float, default=0.5, help="length of the first server's window")
    parser.add_argument("--rounds", type=int, default=1, help="rounds of every workload")
    parser.add_argument("--repeats", type=int, default=4, help="further rounds of a workload with a high ratio")
    parser.add_argument("--repeat-above", type=float, default=0.95, metavar="RATIO", help="what counts as high; default: 0.95")
    parser.add_argument("--state", type=pathlib.Path, default=host.ROOT / "build" / "suite.jsonl", help="default: build/suite.jsonl")
    parser.add_argument("--chart", type=pathlib.Path, help="draw the chart into this file")
    options = parser.parse_args()
    if options.server and len(options.server) < 2:
        parser.error("give at least two servers")
    if min(options.rounds, options.keys, options.seconds) <= 0:
        parser.error("--rounds, --keys and --seconds must be positive")
    if not options.folder.is_dir():
        parser.error(f"{options.folder} is not a folder")
    if not shutil.which("memtier_benchmark"):
        parser.error("memtier_benchmark is not on PATH")
    return options


def main():
    options = parse_arguments()
    programs = launch.parse(options.server)
    paths = [path for path in workloads.files(options.folder) if re.search(options.only, workloads.name_of(path))]
    if not paths:
        raise SystemExit(f"no workload selected in {options.folder}")
    selected = [scale.scale(workloads.read(path), options.keys) for path in paths]
    servers = {name: [hashlib.sha256(pathlib.Path(program.path).read_bytes()).hexdigest(), *program.extra] for name, program in programs.items()}
    state = State(options.state, {"servers": servers, "keys": options.keys, "seconds": options.seconds})
    os.sched_setaffinity(0, {measure.CLIENT_CPU})
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with contextlib.ExitStack() as stack:
        targets = [stack.enter_context(contextlib.closing(measure.Target(*item))) for item in programs.items()]
        for number in range(1, options.rounds + options.repeats + 1):
            pending = [w for w in selected if len(state.of(w.name)) < number and verdict.needs_round(w, state.of(w.name), options)]
            run_pass(f"round {number}", pending, targets, state, options.seconds)
    publish(selected, state, programs, options)


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        raise SystemExit("interrupted: run the same command to continue") from None
