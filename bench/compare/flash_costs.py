"""The parts of flash.py that compare Basalt with itself. Each returns a dict from title to a dict from column to figure."""

import contextlib
import copy
import math
import pathlib
import tempfile
import time

from lib import load, tiered, traces
from lib.client import Client

from flash_peers import HOT_KEYS, scaled
from instructions import REQUESTS, count_during, use_callgrind
from miss_ratio import KEY_OVERHEAD_BYTES, replay

REFERENCE = "Reference"


def start(program, options, ram, flash, policy="allkeys-lru", directory=None):
    return tiered.Basalt(program, ram=ram, flash=flash, shards=options.shards[0], policy=options.policy or policy, directory=directory)


def timed_stop(server, *commands):
    """Sends commands, of which the last is a SHUTDOWN, and returns the seconds until the process has exited."""
    started = time.monotonic()
    with Client(server.port, 600) as client, contextlib.suppress(ConnectionError):
        for command in commands:
            client(*command.split())
    if server.process.wait() != 0:
        raise SystemExit(f"{server.name} exited with {server.process.returncode}:\n{server.log()}")
    seconds = time.monotonic() - started
    for path in filter(pathlib.Path.is_file, server.data_dir.iterdir()):
        tiered.drop_from_page_cache(path)
    return seconds


def checked_startup_seconds(server, keys):
    if server.key_count() != len(keys) or server.count_lost(keys[:10000]):
        raise SystemExit(f"keys or values are lost: {server.key_count()} of {len(keys)} keys exist\n{server.log()}")
    return server.startup_seconds


def restart(programs, options):
    """A warm stop and start with the data of `fill`, against saving and loading an RDB with the tier on."""
    ram, rows = scaled(256, options), {}
    keys = range(tiered.keys_in(10 * ram))
    for name, program in programs.items():
        with tempfile.TemporaryDirectory(prefix="bench-") as directory:
            with start(program, options, ram, 16 * ram, directory=directory) as server:
                server.write(keys)
                warm = [timed_stop(server, "SHUTDOWN")]
            with start(program, options, ram, 16 * ram, directory=directory) as server:
                warm.append(checked_startup_seconds(server, keys))
                rdb = [timed_stop(server, "SAVE", "SHUTDOWN NOSAVE")]
            with start(program, options, ram, 16 * ram, directory=directory) as server:
                rdb.append(checked_startup_seconds(server, keys))
        for step, own, reference in zip(("stop", "start", "stop and start"), (*warm, sum(warm)), (*rdb, sum(rdb))):
            rows.setdefault(f"Warm {step} against an RDB, s", {REFERENCE: reference})[name] = own
    return rows


def miss_percent(program, options, keys, total_bytes, flash):
    with start(program, options, 64, flash, "allkeys-auto") as server, Client(server.port, 120) as client:
        client("CONFIG", "SET", "maxmemory", server.allocated_bytes() + total_bytes - flash * tiered.MIB)
        return 100 * replay(client, keys, tiered.VALUE_BYTES)


def misses(programs, options):
    """Miss ratios as in miss_ratio.py, with room for a tenth of the keys. About 90 % of that room is flash, against all in RAM.
    Copies of a small trace, each with its own keys, are interleaved until the room is at least 16 MiB."""
    rows = {}
    for source in options.trace or ["zipf", "recency"]:
        trace = traces.load(source, 400000)
        ids = {key: number for number, key in enumerate(dict.fromkeys(trace))}
        room = math.ceil(len(ids) / 10) * (tiered.VALUE_BYTES + KEY_OVERHEAD_BYTES)
        copies = math.ceil(scaled(16, options, least=2 * options.shards[0]) * tiered.MIB / room)
        keys = [ids[key] * copies + offset for key in trace for offset in range(copies)]
        total = room * copies
        row = {REFERENCE: miss_percent(next(iter(programs.values())), options, keys, total, 0)}
        row |= {name: miss_percent(program, options, keys, total, int(0.9 * total / tiered.MIB)) for name, program in programs.items()}
        rows[f"Misses on {pathlib.Path(source).name.split('.')[0]} against RAM alone, in %"] = row
    return rows


def count_hot(server, directory, command, has_tier):
    def run():
        load.run(server, cpus=[tiered.CLIENT_CPU], commands=[(command, 1)], requests=REQUESTS, keys=HOT_KEYS, key_dist="sequential",
                 data_bytes=tiered.VALUE_BYTES, connections=4, pipeline=16)  # fmt: skip
        return REQUESTS

    def not_hot():
        return int(server.info("stats")["keyspace_misses"]) + (server.counters().flash_hits if has_tier else 0)

    run()
    before = not_hot()
    count = count_during(server, directory, command, run)
    if not_hot() - before > REQUESTS / 1000 or (has_tier and not server.cold_keys()):
        raise SystemExit(f"{server.program.path}: the hot keys are not in RAM, or no key is cold")
    return count


def instructions(programs, options):
    """Instructions per hot SET and GET as in instructions.py, 4 x 16, against the same server without the tier.
    Both are at the same maxmemory: one has evicted what the other has on flash."""
    rows, ram = {}, 24
    for name, original in ({REFERENCE: list(programs.values())[-1]} | programs).items():
        program, flash = copy.deepcopy(original), 0 if name == REFERENCE else 10 * ram
        with tempfile.TemporaryDirectory(prefix="bench-") as profiles:
            use_callgrind(program, profiles)
            with start(program, options, ram, flash) as server:
                server.write(range(tiered.keys_in(48)))
                time.sleep(1)  # LRU's clock counts whole seconds
                for command in "SET __key__ __data__", "GET __key__":
                    title = f"Instructions per hot {command[:3]}, against a full cache without the tier"
                    rows.setdefault(title, {})[name] = count_hot(server, pathlib.Path(profiles), command, bool(flash))
    return rows
