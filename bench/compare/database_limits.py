#!/usr/bin/python3
"""Measures how well db-maxmemory keeps applications apart, and what it costs. Requires valgrind, and the applications of `cmake/setup.sh long`.

    bench/compare/database_limits.py --server basalt --write
    bench/compare/database_limits.py --server basalt --only flood --shards 4 --control

The clients have the last CPU, and the server the others. Each part is saved on its own.

Instructions are counted in a database that is not full. Under valgrind the server is dozens of times slower, so its
periodic work weighs that much more. With 64 shards, that is most of the difference."""

import concurrent.futures
import contextlib
import copy
import inspect
import os
import pathlib
import statistics
import sys
import tempfile
import textwrap
import time
from typing import NamedTuple

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "bench"), str(ROOT / "test")]

from applications.harness import APPLICATIONS, running  # noqa: E402
from lib import launch, load, report  # noqa: E402
from lib.tiered import CLIENT_CPU, MIB, SERVER_CPUS  # noqa: E402
from support import resp  # noqa: E402
from support.databases import dbstats  # noqa: E402

from instructions import REQUESTS, count_during, use_callgrind  # noqa: E402


class Tenant(NamedTuple):
    db: int
    policy: str
    step: str  # of its driver; it prints how many of its operations have missed or failed
    count: int  # operations in one turn


QUEUE = "Sidekiq"
TENANTS = {
    "django-cacheops": Tenant(1, "allkeys-auto", "browse", 1000),
    "Symfony Cache": Tenant(2, "volatile-lru", "browse", 5000),
    QUEUE: Tenant(3, "noeviction", "postpone", 100),
}
CACHES = [name for name in TENANTS if name != QUEUE]
LIMIT_BYTES, MAXMEMORY = 64 * MIB, 288 * MIB
TURNS, TURNOVERS_MIN = 20, 3
FLOOD_DB, FLOOD_VALUE_BYTES, FLOOD_TIMES = 0, 4096, 10
SAMPLE_SECONDS, UNUSED_DB = 0.005, 15
COLUMNS = ["Measurement", "Reference", "basalt", "Ratio"]


@contextlib.contextmanager
def start(program, shards, options):
    with launch.Server("basalt", program, cpus=SERVER_CPUS or [CLIENT_CPU], shards=shards, options=list(map(str, options))) as server:
        server.wait_ready()
        yield server


def row(title, reference, figure):
    """A row of the table. Integers are exact counts."""
    cells = ["" if value is None else f"{value:,}" if isinstance(value, int) else report.number(value) for value in (reference, figure)]
    return [title, *cells, f"{figure / reference:.3f}" if reference else ""]


# ---- applications beside a flood ----


def take_turns(name, step):
    """Returns the sum of what the steps print."""
    return sum(int(step(TENANTS[name].step, TENANTS[name].count)) for _ in range(TURNS))


def misses_alone(program, shards, name):
    with (start(program, shards, ["--maxmemory", LIMIT_BYTES, "--maxmemory-policy", TENANTS[name].policy]) as server,
          running(APPLICATIONS[name], server.port) as step):
        misses = take_turns(name, step)
        if (turnovers := int(server.info("stats")["evicted_keys"]) / server.key_count()) < TURNOVERS_MIN:
            raise SystemExit(f"{name} has replaced its keys only {turnovers:.1f} times")
        print(f"# {name} alone: {misses / TURNS / TENANTS[name].count:.1%} misses, {turnovers:.1f} turnovers", file=sys.stderr)
        return misses


def write_flood(server, is_over):
    """Returns the bytes of the values that have been written, and the error replies."""
    keys, written, errors = MAXMEMORY // FLOOD_VALUE_BYTES, 0, 0
    while written < FLOOD_TIMES * keys or not is_over():
        errors += load.run(server, strict=False, cpus=[CLIENT_CPU], commands=[("SET __key__ __data__", 1)], requests=keys, keys=keys, key_min=written,
                           key_dist="sequential", data_bytes=FLOOD_VALUE_BYTES, connections=4, pipeline=16)["errors"]  # fmt: skip
        written += keys
    return (written - errors) * FLOOD_VALUE_BYTES, errors


def watch_usage(server, is_over):
    """Returns the highest used_memory of each database."""
    peaks, samples, started = {}, 0, time.monotonic()
    with resp.Client(server.port) as client:
        client("SELECT", UNUSED_DB)  # in a full database, INFO would wait for the eviction
        while not is_over():
            peaks |= {db: max(stats["used_memory"], peaks.get(db, 0)) for db, stats in dbstats(client).items()}
            samples += 1
            time.sleep(SAMPLE_SECONDS)
    print(f"# {samples} samples in {time.monotonic() - started:.0f} s", file=sys.stderr)
    return peaks


def share(program, shards, limits):
    """Runs all applications and the flood on one server. `limits` maps databases to policies."""
    options = ["--maxmemory", MAXMEMORY, "--maxmemory-policy", "allkeys-lru"]
    options += [word for db, policy in limits.items() for word in ("--db-maxmemory", db, LIMIT_BYTES, policy)]
    with start(program, shards, options) as server, contextlib.ExitStack() as stack, concurrent.futures.ThreadPoolExecutor(len(TENANTS) + 2) as pool:
        steps = {}
        for name, tenant in TENANTS.items():
            user = f"tenant{tenant.db}"
            server.call("ACL", "SETUSER", user, "on", ">secret", f"db={tenant.db}", *"~* &* +@all -@admin -@dangerous +info".split())
            steps[name] = stack.enter_context(running(APPLICATIONS[name], server.port, login=f"{user}:secret", db=tenant.db))
            steps[name](tenant.step, 0)  # waits until it has started
        turns = {name: pool.submit(take_turns, name, step) for name, step in steps.items()}
        writer = pool.submit(write_flood, server, lambda: all(turn.done() for turn in turns.values()))
        peaks = pool.submit(watch_usage, server, writer.done).result()
        results, (flood_bytes, flood_errors) = {name: turn.result() for name, turn in turns.items()}, writer.result()
        results[QUEUE] += int(steps[QUEUE]("audit"))
        refusals = int(server.info("errorstats").get("errorstat_OOM", "count=0").removeprefix("count=")) - flood_errors
    return results, refusals, peaks, flood_bytes


def flood(program, options):
    """Sidekiq (noeviction), django-cacheops (allkeys-auto) and Symfony Cache (volatile-lru) each have a user and a database of 64 MiB,
    on a server of 288 MiB with allkeys-lru. For as long as they work, a fourth client writes new keys of 4 KiB at full speed, and at least
    ten times maxmemory. Its database has no limit in one run, and 64 MiB in another.
    The caches read by Zipf and write after a miss. Their reference is the same requests on a server of 64 MiB that they have alone,
    where they must replace all keys at least three times. Half of the queue's jobs run at once, and the others wait until the end.
    The usage of the databases is read with pauses of 5 ms."""
    limits, rows = {tenant.db: tenant.policy for tenant in TENANTS.values()}, []
    runs = {"unlimited flood": limits, "limited flood": limits | {FLOOD_DB: "allkeys-lru"}}
    if options.control:  # Symfony refuses to work under an allkeys policy, so it keeps its limit
        runs = {"control": {db: policy for db, policy in limits.items() if policy.startswith("volatile")}}
    names = {FLOOD_DB: "the flood"} | {tenant.db: name for name, tenant in TENANTS.items()}
    for shards in options.shards:
        alone = {name: misses_alone(program, shards, name) for name in CACHES}
        for title, policies in runs.items():
            results, refusals, peaks, flood_bytes = share(program, shards, policies)
            case = f"{shards} shards, {title}"
            rows += [row(f"{case}: written, in multiples of `maxmemory`", None, flood_bytes / MAXMEMORY),
                     row(f"{case}: jobs lost, of {2 * TURNS * TENANTS[QUEUE].count:,}", None, results[QUEUE]),
                     row(f"{case}: OOM errors of the applications", None, refusals),
                     *(row(f"{case}: misses of {name}, against alone", alone[name], results[name]) for name in CACHES),
                     *(row(f"{case}: peak MiB of {names[db]}, against its limit", LIMIT_BYTES / MIB, peaks[db] / MIB) for db in policies)]  # fmt: skip
    return rows


# ---- the cost of a limit ----


def count_instructions(original, shards, options):
    """Returns the instructions per command, by its name."""
    counts = {}
    with tempfile.TemporaryDirectory(prefix="bench-") as profiles:
        use_callgrind(program := copy.deepcopy(original), profiles)
        with start(program, shards, ["--active-defrag-cycle-max", 0, *options]) as server:
            for command in "SET __key__ __data__", "GET __key__":
                def run(command=command):
                    load.run(server, cpus=[CLIENT_CPU], commands=[(command, 1)], requests=REQUESTS, keys=10_000, key_dist="sequential", connections=4, pipeline=16)
                    return REQUESTS

                run()
                counts[command[:3]] = statistics.median(count_during(server, pathlib.Path(profiles), f"{command} {turn}", run) for turn in range(3))
    return counts


def instructions(program, options):
    """Instructions per SET and GET of 10,000 keys with 32 B, as in instructions.py, 4 x 16; the median of three counts. The client's database
    has a limit that it does not reach. The reference is the same server without that limit: once with maxmemory and the same policy, once without either."""
    rows = []
    for shards in options.shards:
        for title, common in ("`maxmemory`", ["--maxmemory", MAXMEMORY, "--maxmemory-policy", "allkeys-lru"]), ("no limit at all", []):
            without, limited = (count_instructions(program, shards, common + more) for more in ([], ["--db-maxmemory", 0, LIMIT_BYTES, "allkeys-lru"]))
            rows += [row(f"{shards} shards: instructions per {name}, against {title}", without[name], limited[name]) for name in without]
    return rows


PARTS = {part.__name__: part for part in (flood, instructions)}


def main():
    parts = (f"{name}\n{textwrap.indent(inspect.getdoc(part), '    ')}" for name, part in PARTS.items())
    parser = launch.argument_parser("\n".join([__doc__, "", *parts]))
    parser.add_argument("--only", action="append", choices=PARTS, help="run only this part; may be repeated")
    parser.add_argument("--shards", type=launch.count, nargs="+", default=(4, 64))
    parser.add_argument("--control", action="store_true", help="take the limits from the queue and one cache, which tests the benchmark itself")
    options = parser.parse_args()
    program, *others = (programs := launch.parse(options.server or ["basalt"])).values()
    if others or not program.is_basalt:
        parser.error("give one server, which must be Basalt")
    if "flood" in (options.only or PARTS) and (missing := [APPLICATIONS[name].package for name in TENANTS if not APPLICATIONS[name].version()]):
        parser.error(f"needs {', '.join(missing)}: run `cmake/setup.sh test` and `cmake/setup.sh long`")
    os.sched_setaffinity(0, [CLIENT_CPU])
    for name in options.only or PARTS:
        started = time.monotonic()
        report.publish_table(f"database_limits_{name}", COLUMNS, PARTS[name](program, options), programs, options)
        print(f"# {name} took {time.monotonic() - started:.0f} s", file=sys.stderr)


if __name__ == "__main__":
    main()
