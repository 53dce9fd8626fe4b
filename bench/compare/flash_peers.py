"""The parts of flash.py that compare Basalt with extstore. Each returns a dict from title to a dict from server to figure."""

import contextlib
import random
import statistics
import tempfile
import time

from lib import fio, load, tiered

HOT_KEYS = 1000
FULLNESS = 0.58


def scaled(megabytes, options, least=24):
    return max(least, round(megabytes * options.scale))


def start(program, options, ram, flash, shards=None):
    sizes = {"ram": ram, "flash": flash, "shards": shards or options.shards[0]}
    if program.is_memcached:
        return tiered.Extstore(program, **sizes)
    return tiered.Basalt(program, policy=options.policy or "allkeys-lru", **sizes)


def each_server(programs, options, ram, flash, measure):
    """`measure` gets a new server, and returns a dict from title to figure."""
    rows = {}
    for name, program in programs.items():
        with start(program, options, ram, flash) as server:
            for title, figure in measure(server).items():
                rows.setdefault(title, {})[name] = figure
    return rows


def memory(programs, options):
    """Memory per cold key, with its share of the hash table. For Basalt, it is all growth since the start, including
    buffers, less the keys that are still hot. For extstore, it is only the chunks and the table."""
    ram = scaled(128, options)
    keys = range(tiered.keys_in(8 * ram))
    allocated = "RAM per cold key, allocated, B"

    def measure(server):
        if server.program.is_memcached:
            server.write(keys)
            size, _ = max(server.chunks().items(), key=lambda chunks: chunks[1])
            return {allocated: size + server.stats("hash_bytes")[0] / server.key_count()}
        empty, empty_rss, sample = server.allocated_bytes(), server.rss_bytes(), tiered.keys_in(ram / 2)
        server.write(keys[: sample // 2])
        half = server.allocated_bytes()
        server.write(keys[sample // 2 : sample])
        hot_key_bytes = (server.allocated_bytes() - half) / (sample - sample // 2)
        if server.cold_keys():
            raise SystemExit("values left RAM at half of maxmemory, so the size of a hot key is unknown: use a larger --scale")
        server.write(keys[sample:])
        time.sleep(1)
        cold = server.cold_keys()
        hot_bytes = (server.key_count() - cold) * hot_key_bytes
        return {allocated: (server.allocated_bytes() - empty - hot_bytes) / cold,
                "RAM per cold key, resident, B": (server.rss_bytes() - empty_rss - hot_bytes) / cold}  # fmt: skip

    return each_server(programs, options, ram, 16 * ram, measure)


def cold_gets(server, keys, pipeline, seconds):
    """All costs are charged to the GETs that were served from flash, so hits in RAM cannot improve them."""
    before = server.counters()
    if server.memtier(keys, f"--ratio 0:1 -c 50 --pipeline {pipeline} --test-time {seconds}")["Misses/sec"]:
        raise SystemExit(f"{server.name} has lost keys")
    used = server.counters() - before
    if not used.flash_hits:
        raise SystemExit(f"{server.name} has served nothing from flash")
    return {"cpu_us": used.cpu_seconds * 1e6 / used.flash_hits, "rate": used.hits / seconds, "share": 100 * used.flash_hits / used.hits,
            "read": used.device_read_bytes / used.flash_hits, "written": used.device_written_bytes / used.flash_hits}  # fmt: skip


def heat(server, hot):
    server.write(hot)
    for _ in range(10):
        before = server.counters()
        server.count_lost(hot)
        if not (server.counters() - before).flash_hits:
            return
    raise SystemExit(f"{server.name} does not keep the hot keys in RAM")


def hot_p99_us(server, hot, cold, depth, seconds):
    """Each hot GET is sent right after another connection has asked for `depth` cold keys. One thread drives both:
    two load generators would wait for each other's CPU, and longer beside a faster server."""
    waits, deadline = [], time.monotonic() + seconds
    with server.connect() as probe, server.connect() as reader:
        while time.monotonic() < deadline or len(waits) < 100:
            hot_keys, cold_keys = random.choices(hot), random.choices(cold, k=depth)
            reader.sock.sendall(server.get_request(cold_keys))
            started = time.perf_counter()
            probe.sock.sendall(server.get_request(hot_keys))
            hits = server.read_hits(probe, hot_keys)
            waits.append(time.perf_counter() - started)
            if hits + server.read_hits(reader, cold_keys) != 1 + depth:
                raise SystemExit(f"{server.name} has lost keys")
    return statistics.quantiles(waits, n=100)[-1] * 1e6


def hot_gets(server, hot, cold, seconds):
    heat(server, hot)
    return {f"beside_{depth}_us": hot_p99_us(server, hot, cold, depth, seconds) for depth in (1, 16)}


# title: the run and its field. The further shard counts have only the rows of times.
READ_ROWS = {
    "CPU per cold GET, 50 x 1, µs": ("single", "cpu_us"),
    "CPU per cold GET, 50 x 16, µs": ("pipelined", "cpu_us"),
    "Cold, 50 x 1, GET/s": ("single", "rate"),
    "Cold, 50 x 16, GET/s": ("pipelined", "rate"),
    "Of those, served from flash, %": ("pipelined", "share"),
    "Read from the device per cold GET, B": ("single", "read"),
    "Written to the device per cold GET, B": ("single", "written"),
    "p99 of hot GETs beside 1 cold read, µs": ("hot", "beside_1_us"),
    "p99 of hot GETs beside 16 cold reads, µs": ("hot", "beside_16_us"),
}


def reads(programs, options):
    """CPU time and device bytes for uniform GETs of the oldest keys, and the latency of hot GETs beside them.
    The servers and fio take turns. The figures are medians."""
    ram, seconds = scaled(128, options), options.seconds
    count = tiered.keys_in(6 * ram)
    cold, hot = range(count * 3 // 4), range(count, count + HOT_KEYS)
    runs = {"single": lambda server: cold_gets(server, cold, 1, seconds), "pipelined": lambda server: cold_gets(server, cold, 16, seconds),
            "hot": lambda server: hot_gets(server, hot, cold, seconds)}  # fmt: skip
    rows = {}
    for shards in options.shards:
        is_first = shards == options.shards[0]
        results = {run: {} for run in runs}
        with contextlib.ExitStack() as running:
            servers = {}
            for name, program in programs.items():
                server = servers[name] = running.enter_context(start(program, options, ram, 16 * ram, shards))
                server.write(range(count))
                server.keep_new_values_in_ram()
            file = running.enter_context(tempfile.NamedTemporaryFile(prefix="bench-")).name
            fio.create(file, server.cpus[0], 4 * ram)
            for _ in range(options.rounds):
                for run, measure in runs.items():
                    for name, server in servers.items():
                        results[run].setdefault(name, []).append(measure(server))
                results["pipelined"].setdefault("fio", []).append(fio.random_reads(file, server.cpus[0], 1))
        for title, (run, field) in READ_ROWS.items():
            if is_first or field.endswith("_us"):
                figures = {name: load.medians(rounds)[field] for name, rounds in results[run].items() if field in rounds[0]}
                rows[title if is_first else f"{shards} shards or threads: {title}"] = figures
    return rows


def fill(programs, options):
    """Writes ten times as much data as the memory limit of 256 MiB at full speed, then reads every key."""
    ram = scaled(256, options)
    keys = range(tiered.keys_in(10 * ram))

    def measure(server):
        started = time.monotonic()
        server.write(keys, is_paced=False)
        return {f"Fill of 10 times {ram} MiB, MiB/s": 10 * ram / (time.monotonic() - started),
                f"Fill: keys lost, of {len(keys):,}": server.count_lost(keys),
                "Fill: peak resident memory / limit": server.peak_rss_bytes() / (ram * tiered.MIB)}  # fmt: skip

    return each_server(programs, options, ram, 16 * ram, measure)


def overwrites(programs, options):
    """Bytes written per byte that left RAM, under uniform overwrites with 58 % of the file live.
    Twice the file's size is written before the measurement, to reach a steady state."""
    flash = scaled(512, options, least=128)
    file_keys = tiered.keys_in(flash)

    def measure(server):
        keys, rng = range(0), random.Random(1)
        while server.fullness() < FULLNESS:
            if len(keys) > file_keys:
                raise SystemExit(f"{server.name} fills only {server.fullness():.0%} of its file")
            keys = range(len(keys) + tiered.BATCH)
            server.write(keys[-tiered.BATCH :])
        server.write(rng.choices(keys, k=2 * file_keys))
        before = server.counters()
        server.write(rng.choices(keys, k=file_keys))
        used = server.counters() - before
        return {"Overwrites: live share of the file, %": 100 * server.fullness(),
                "Overwrites: write amplification": used.written_bytes / used.spilled_bytes,
                "Overwrites: the same by the kernel's count": used.device_written_bytes / used.spilled_bytes,
                "Overwrites: keys lost": server.count_lost(keys)}  # fmt: skip

    return each_server(programs, options, scaled(64, options), flash, measure)
