#!/usr/bin/python3
"""Measures the flash tier beside memcached's extstore and fio. Requires those, memtier_benchmark and valgrind.

    bench/compare/flash.py --trace web.trace.xz --write
    bench/compare/flash.py --server basalt --only reads --shards 1 --scale 0.2 --rounds 1
    bench/compare/flash.py --server basalt --only mixed --scale 0.2

Unless a part says otherwise, keys have 16 bytes, and values 1,024 random bytes.
The page cache is excluded, and misses are counted at the client.
The client has the last CPU. A server has one of the others for each shard or worker thread, as far as there are any.
The files take up to 7 GiB in TMPDIR, which must be on the disk to be measured. Each part is saved on its own."""

import inspect
import os
import pathlib
import sys
import textwrap
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch, report, tiered, traces  # noqa: E402

import flash_shapes  # noqa: E402
from flash_costs import instructions, misses, restart  # noqa: E402
from flash_peers import fill, memory, overwrites, reads  # noqa: E402

BASALT_ONLY = restart, misses, instructions, *flash_shapes.PARTS
PARTS = {part.__name__: part for part in (memory, reads, fill, overwrites, *BASALT_ONLY)}


def cell(figure):
    return "" if figure is None else f"{figure:,}" if isinstance(figure, int) else report.number(figure)


def tabulate(results):
    """Returns the header and the rows. The ratio divides the last server by the first. Shares that only describe a run have none."""
    columns = list(dict.fromkeys(name for figures in results.values() for name in figures))
    servers = [name for name in columns if name != "fio"]
    rows = []
    for title, figures in results.items():
        first, last = figures.get(servers[0]), figures.get(servers[-1])
        has_ratio = len(servers) > 1 and first and last is not None and not title.endswith(", %")
        rows.append([title, *(cell(figures.get(name)) for name in columns), f"{last / first:.3f}" if has_ratio else ""])
    return ["Measurement", *columns, "Ratio"], rows


def parse_options():
    parts = (f"{name}\n{textwrap.indent(inspect.getdoc(part), '    ')}" for name, part in PARTS.items())
    parser = launch.argument_parser("\n".join([__doc__, "", *parts]))
    parser.add_argument("--only", action="append", choices=PARTS, help="run only this part; may be repeated")
    parser.add_argument("--scale", type=float, default=1.0, help="multiplies the sizes of RAM, file and data, in the parts up to `mixed`")
    parser.add_argument("--shards", type=launch.count, nargs="+", help="`reads` (1 4) and the parts from `mixed` on (1 16) use each count, the others the first")
    parser.add_argument("--seconds", type=launch.count, default=1, help="duration of each run of `reads`")
    parser.add_argument("--rounds", type=launch.count, default=3, help="of `reads`")
    parser.add_argument("--policy", help="maxmemory-policy (allkeys-auto for `misses`, noeviction for `readers`, otherwise allkeys-lru)")
    parser.add_argument("--trace", nargs="+", help="files or generators, as for miss_ratio.py (zipf and recency)")
    options = parser.parse_args()
    if options.write and (options.scale < 1 or (options.shards or [1])[0] != 1):
        parser.error("--write is for runs at full scale whose first shard count is 1")
    for source in options.trace or ():
        if source not in traces.GENERATORS and not pathlib.Path(source).is_file():
            parser.error(f"{source} is no file, nor one of: {', '.join(traces.GENERATORS)}")
    return options


def main():
    options = parse_options()
    programs = launch.parse(options.server or ["memcached", "basalt"])
    if not all(program.is_basalt or program.is_memcached for program in programs.values()):
        raise SystemExit("a server's file name must be memcached, or begin with basalt-server")
    os.sched_setaffinity(0, [tiered.CLIENT_CPU])
    shards = options.shards
    for name in options.only or PARTS:
        part, started = PARTS[name], time.monotonic()
        options.shards = shards or (flash_shapes.SHARDS if part in flash_shapes.PARTS else [1, 4])
        selected = {label: program for label, program in programs.items() if program.is_basalt or part not in BASALT_ONLY}
        if not selected:
            print(f"# {name} is skipped: it needs Basalt", file=sys.stderr)
            continue
        report.publish_table(f"flash_{name}", *tabulate(part(selected, options)), selected, options)
        print(f"# {name} took {time.monotonic() - started:.0f} s", file=sys.stderr)


if __name__ == "__main__":
    main()
