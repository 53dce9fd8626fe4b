#!/usr/bin/python3
"""Counts user-space instructions per operation with callgrind.

    bench/compare/instructions.py                       scenario types: Redis, Basalt
    bench/compare/instructions.py one_core --only '50 x 16' --server basalt
    bench/compare/instructions.py hop --requests 2000   16 shards beside one
    bench/compare/instructions.py --keep DIR            keeps the profiles for callgrind_annotate

The counts exclude cache misses and system calls. The server runs about fifty times slower, so its batches are as large
as the clients allow. Basalt uses epoll here because callgrind does not support io_uring, and turns that are fifty times as long."""

import json
import pathlib
import re
import shutil
import statistics
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch, load, report  # noqa: E402

from compare import SCENARIOS, ServerPool, cases_of, variants_of  # noqa: E402

REQUESTS = 20_000
SLOWDOWN = 50
WARM_UP = 2  # warm-up requests, as a multiple of the counted requests


def use_callgrind(program, directory):
    """Makes the program start under callgrind with instrumentation off."""
    program.wrapper = ["valgrind", "--tool=callgrind", "--instr-atstart=no", f"--callgrind-out-file={directory}/out.%p"]
    if program.is_basalt:
        program.extra += ["--io-backend", "epoll"]
        if b"client-turn-us" in pathlib.Path(program.path).read_bytes():  # an older build would refuse it
            program.extra += ["--client-turn-us", str(250 * SLOWDOWN)]


def control(server, *args):
    subprocess.run(["callgrind_control", *args, str(server.pid)], check=True, capture_output=True)


def count_during(server, directory, name, run):
    """Instructions per operation of run(), which returns the number of operations. The profile is renamed to `name`."""
    control(server, "--instr=on")
    control(server, "--zero")
    operations = run()
    before = set(directory.iterdir())
    control(server, "--dump")
    control(server, "--instr=off")
    total = 0
    for path in set(directory.iterdir()) - before:
        total += sum(int(n) for n in re.findall(r"^totals: (\d+)", path.read_text(errors="replace"), re.MULTILINE))
        path.rename(directory / name)
    return total / operations


def count(server, label, directory, settings, case, requests):
    """Instructions per operation of one case, after a warm-up."""
    def run():
        load.run(server, **settings, requests=requests, seed=2)  # other keys, or ZADD would change nothing
        return requests

    for name in ("seconds", "warmup"):
        settings.pop(name, None)
    load.run(server, **settings, requests=WARM_UP * requests, seed=1)
    return count_during(server, directory, f"{label}, {case}", run)


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("scenario", nargs="?", default="types")
    parser.add_argument("--only", default="", help="regular expression that selects cases by name")
    parser.add_argument("--requests", type=int, default=REQUESTS)
    parser.add_argument("--keys", type=int, help="overrides the scenario's key count")
    parser.add_argument("--keep", type=pathlib.Path, help="a directory for the profiles")
    options = parser.parse_args()
    scenario = json.loads((SCENARIOS / f"{options.scenario}.json").read_text(encoding="utf-8"))
    if options.keys:
        scenario["load"]["keys"] = options.keys
        scenario.pop("case_load", None)
        for setup in scenario.get("setup", {}).values():
            setup["requests"] = min(setup["requests"], (WARM_UP + 2) * options.requests)
    directory = (options.keep or pathlib.Path(tempfile.mkdtemp(prefix="bench-instructions-"))).resolve()
    directory.mkdir(exist_ok=True, parents=True)
    programs = launch.parse(options.server or scenario["servers"])
    variants = variants_of(scenario, programs)
    for program in programs.values():
        use_callgrind(program, directory)
    pool = ServerPool(scenario, programs)
    counts = {}
    try:
        for command_name, case, data_bytes, settings in cases_of(scenario):
            if not re.search(options.only, case):
                continue
            row = counts[case] = []
            for label, variant in variants.items():
                server = pool.get(label, *variant, data_bytes)
                pool.prepare(label, server, command_name, data_bytes)
                row.append(count(server, label, directory, dict(settings), case, options.requests))
    finally:
        pool.stop()
        if not options.keep:
            shutil.rmtree(directory)
    if len(counts) > 1:
        counts["geometric mean"] = [statistics.geometric_mean(column) for column in zip(*counts.values())]
    rows = [[case, *(f"{n:,.0f}" for n in row), *(f"{row[-1] / n:.3f}" for n in row[:-1])] for case, row in counts.items()]
    *others, last = variants
    header = ["instructions per operation", *variants, *(f"{last} / {other}" for other in others)]
    report.publish_table(f"instructions_{options.scenario}", header, rows, programs, options)


if __name__ == "__main__":
    main()
