#!/usr/bin/python3
"""Times the parts of a search that cannot pause: parsing, planning, and reading one hash. It compares builds of Basalt.

    bench/compare/search_stalls.py --server 'before=PATH' --server basalt

Each request has a simple and a complex form of nearly the same length, which should take a similar time."""

import contextlib
import pathlib
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch, report  # noqa: E402
from lib.resp import Client  # noqa: E402

from data_types import started  # noqa: E402

NAMES = [f"p{n:05}" for n in range(20_000)]
STEPS = {"LOAD": ["LOAD", len(NAMES), *NAMES[:1] * len(NAMES)],
         "FILTER": ["FILTER", "0&&" + "+".join(["@p00000"] * 1000)] * 20,
         "LOAD *": ["LOAD", "*"]}  # fmt: skip
REQUESTS = {
    **{f"syntax error at depth {depth}": ["FT.SEARCH", "i", "-" * depth + "x=>" + "," * 100_000 + "[", "DIALECT", 2] for depth in (0, 120)},
    **{f"{title} after {count} properties": ["FT.AGGREGATE", "i", "*", "LOAD", count, *reversed(NAMES[:count]), *steps, "LIMIT", 1, 1]
       for title, steps in STEPS.items() for count in (200, 2000)},
}  # fmt: skip


def cpu_ms(server, title):
    before = server.cpu_seconds()
    with contextlib.suppress(Client.Error) if "error" in title else contextlib.nullcontext():
        server.call(*REQUESTS[title], "TIMEOUT", 0)
    time.sleep(0.002)  # the clock of a running process lags
    return (server.cpu_seconds() - before) * 1000


def column(name, program):
    with started(name, program, None) as server:
        server.call("FT.CREATE", "i", "SCHEMA", "t", "TEXT")
        server.call("HSET", "a", *(word for field in NAMES for word in (field, 1)))
        return [f"{min(cpu_ms(server, title) for _ in range(3)):.1f}" for title in REQUESTS]


def main():
    options = launch.argument_parser(__doc__).parse_args()
    programs = launch.parse(options.server or ["basalt"])
    rows = zip(REQUESTS, *(column(name, program) for name, program in programs.items()))
    report.publish_table("search_stalls", ["CPU time, ms", *programs], list(map(list, rows)), programs, options)


if __name__ == "__main__":
    main()
