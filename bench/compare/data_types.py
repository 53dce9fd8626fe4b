#!/usr/bin/python3
"""Measures bytes and server CPU time per command for a family of data types. The first server should be Redis 8.8.

    BASALT_PEER_MODULES=redisbloom.so bench/compare/data_types.py probabilistic --server redis=PATH --server basalt

The rows are in families/. Servers other than Basalt load the family's module from BASALT_PEER_MODULES: files with their usual names,
separated by colons.
Memory is the growth of used_memory, so it includes the keys. In each round the servers take turns.

A file in families/ defines:

    MODULE     optional: the module that Redis needs, as MODULE LIST names it
    COUNT      the default of --count
    SHAPES     the memory table: maps a title to f(rng, count), which returns the number of units and their commands.
               Without it, the table shows the data of the workloads, divided by count.
    WORKLOADS  the CPU table: maps a title to the commands that fill the server, and a dict of those to measure
    FIGURES    optional: maps a workload's title to a dict of f(client, count), which returns a figure

Commands are a template of basalt-load, which 50 connections send in pipelines of 16, or a function f(rng, count) that
yields tuples of arguments for one connection. To fill, they may also be a list of these.

A template has no spaces in its arguments. Its __key__ is one of `count` numbers from 1000000 on, and its __data__
has 32 bytes. To fill, it runs once for each number. A function gives every server the same commands, and other ones
in each round. It must end when it fills, and is cut after --requests commands when it is measured. The published
figures are against modules built with other compilers and Rust libraries than those of Redis's own packages."""

import contextlib
import importlib
import itertools
import os
import pathlib
import random
import re
import statistics
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch, load, report  # noqa: E402
from lib.client import Client  # noqa: E402

import instructions  # noqa: E402

FAMILIES = sorted(path.stem for path in pathlib.Path(__file__).with_name("families").glob("*.py"))
FIRST = 1_000_000  # the numbers of basalt-load have seven digits from here on
PIPELINE = 16
TIMEOUT_SECONDS = 600  # callgrind is slow


def send(server, commands):
    """Returns the number of commands."""
    commands, count = iter(commands), 0
    with Client(server.port, TIMEOUT_SECONDS) as client:
        while batch := list(itertools.islice(commands, 50 * PIPELINE)):
            client.pipeline(*batch)
            count += len(batch)
    return count


def run_template(server, template, options, **settings):
    return load.run(server, commands=[(template, 1)], cpus=[1], keys=options.count, key_min=FIRST, key_bytes=7, key_prefix="",
                    data_bytes=32, **settings)  # fmt: skip


def run(server, commands, seed, options):
    """Sends up to --requests commands of either form, and returns their number."""
    if callable(commands):
        return send(server, itertools.islice(commands(random.Random(seed), options.count), options.requests))
    run_template(server, commands, options, connections=50, pipeline=PIPELINE, requests=options.requests, seed=seed)
    return options.requests


def used_bytes(server):
    return int(server.info("memory")["used_memory"])


def flush(server):
    """Returns the bytes that remain. Basalt frees the keys after its reply."""
    server.call("FLUSHALL", "SYNC")
    while int(server.info("memory").get("lazyfree_pending_bytes", 0)):
        time.sleep(0.01)
    return used_bytes(server)


def fill(server, steps, options):
    """Returns the bytes for each of --count units."""
    before = flush(server)
    for step in steps if isinstance(steps, list) else [steps]:
        if callable(step):
            send(server, step(random.Random(0), options.count))
        else:
            run_template(server, step, options, requests=options.count, key_dist="sequential", connections=1, pipeline=64)
    return (used_bytes(server) - before) / options.count


def cpu_us(server, commands, seed, options):
    if not callable(commands):
        return run_template(server, commands, options, connections=50, pipeline=PIPELINE, seconds=options.seconds, warmup=0.1,
                            seed=seed)["server_cpu_us"]  # fmt: skip
    before = server.cpu_seconds()
    count = run(server, commands, seed, options)
    return (server.cpu_seconds() - before) / count * 1e6


def instruction_count(server, commands, seed, options):
    return instructions.count_during(server, options.profiles, server.name, lambda: run(server, commands, seed, options))


def programs_with_module(specs, module):
    """Only that module is loaded: others would add their keyspace hooks to its cost."""
    part_of_name = {"bf": "bloom", "ReJSON": "json"}.get(module, module)
    programs = launch.parse(specs)
    for program in programs.values():
        for path in filter(None, os.environ.get("BASALT_PEER_MODULES", "").split(":")):
            if module and not program.is_basalt and part_of_name in os.path.basename(path):
                program.extra += ["--loadmodule", os.path.abspath(path)]
    return programs


@contextlib.contextmanager
def started(name, program, module):
    with launch.Server(name, program, cpus=[0]) as server:
        server.wait_ready()
        if module and module not in [entry[1] for entry in server.call("MODULE", "LIST")]:
            raise SystemExit(f"{name} lacks the module {module}: name its file in BASALT_PEER_MODULES")
        yield server


def row(title, figures, show=lambda figure: f"{figure:,.2f}"):
    return [title, *map(show, figures), f"{figures[-1] / figures[0]:.2f} x" if figures[0] else ""]


def memory_rows(family, programs, options):
    for title, make in family.SHAPES.items():
        if not re.search(options.rows, title):
            continue
        units, commands = make(random.Random(1), options.count)
        commands, sizes = list(commands), []
        for name, program in programs.items():
            with started(name, program, getattr(family, "MODULE", None)) as server:
                send(server, commands[:1])  # whatever the first use allocates
                before = flush(server)
                send(server, commands)
                sizes.append((used_bytes(server) - before) / units)
        yield row(title, sizes)


def workload_rows(family, servers, measure, options):
    """Returns the rows of the sizes, the other figures and the costs. Without `measure`, only the sizes."""
    sizes, figures, costs, seeds = [], [], [], itertools.count(1)
    for data, (steps, measured) in family.WORKLOADS.items():
        selected = {title: commands for name, commands in measured.items() if re.search(options.rows, title := f"{name}; {data}")}
        if not selected:
            continue
        sizes.append(row(data, [fill(server, steps, options) for server in servers]))
        if not measure:
            continue
        for name, figure in getattr(family, "FIGURES", {}).get(data, {}).items():
            with contextlib.ExitStack() as stack:
                clients = [stack.enter_context(Client(server.port, TIMEOUT_SECONDS)) for server in servers]
                figures.append(row(f"{name}; {data}", [figure(client, options.count) for client in clients], "{:.4g}".format))
        for title, commands in selected.items():
            rounds = [[measure(server, commands, seed, options) for server in servers] for seed in itertools.islice(seeds, options.rounds)]
            costs.append(row(title, [statistics.median(column) for column in zip(*rounds)]))
    return sizes, figures, costs


def parse_options():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("family", choices=FAMILIES)
    parser.add_argument("--only", choices=("memory", "cpu", "instructions"), help="default: memory and cpu; instructions requires valgrind")
    parser.add_argument("--rows", type=launch.pattern, default="", help="regular expression that selects rows by title")
    parser.add_argument("--count", type=launch.count, help="of keys or elements, at most 9 million; default: the family's")
    parser.add_argument("--seconds", type=float, default=1, help="of a round with a template")
    parser.add_argument("--requests", type=launch.count, default=instructions.REQUESTS, help="of other rounds, and to count instructions")
    parser.add_argument("--rounds", type=launch.count, help="default: 3, or 1 to count instructions")
    return parser.parse_args()


def main():
    options = parse_options()
    family = importlib.import_module(f"families.{options.family}")
    is_counting = options.only == "instructions"
    options.count, options.rounds = options.count or family.COUNT, options.rounds or (1 if is_counting else 3)
    programs = programs_with_module(options.server, getattr(family, "MODULE", None))
    columns = [*programs, f"{list(programs)[-1]} / {list(programs)[0]}"]

    def publish(name, title, rows):
        report.publish_table(f"{options.family}_{name}", [title, *columns], rows, programs, options)

    wants_sizes = options.only in (None, "memory")
    if wants_sizes and hasattr(family, "SHAPES"):
        publish("memory", "bytes", list(memory_rows(family, programs, options)))
        if options.only:
            return
    with contextlib.ExitStack() as stack:
        if is_counting:
            options.profiles = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="bench-instructions-")))
            for program in programs.values():
                instructions.use_callgrind(program, options.profiles)
        servers = [stack.enter_context(started(name, program, getattr(family, "MODULE", None))) for name, program in programs.items()]
        measure = {"memory": None, "instructions": instruction_count}.get(options.only, cpu_us)
        sizes, figures, costs = workload_rows(family, servers, measure, options)
    if wants_sizes and not hasattr(family, "SHAPES"):
        publish("memory", "bytes", sizes)
    if figures:
        publish("figures", "figure", figures)
    if measure:
        publish(*(("instructions", "instructions per command") if is_counting else ("cpu", "server CPU, µs per command")), costs)


if __name__ == "__main__":
    main()
