#!/usr/bin/python3
"""Runs a full cache under a shifting workload, and reports RSS relative to maxmemory.

    bench/memory/soak.py --server basalt                              30 minutes, 1 GiB
    bench/memory/soak.py --seconds 60 --maxmemory-mb 256 --shards 16

Each phase writes half of maxmemory with a new range of value sizes, new TTLs and a new hash tag that takes up to 90 % of
the writes. A tenth of the writes go to hashes and lists. Reads keep some keys of earlier phases alive, and slow clients
always have replies outstanding. The load is limited in bytes and in commands per second.

RSS is that of the whole process, and the peak is the kernel's high-water mark. The exit status is 1 if Basalt's peak
exceeds --limit times maxmemory."""

import itertools
import os
import pathlib
import random
import socket
import statistics
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch, report  # noqa: E402

from memory import peak_bytes  # noqa: E402

MB = 1 << 20
SIZES = [(2000, 8000), (100, 2000), (16000, 64000), (1000, 1000), (100, 300000), (3000, 3000), (MB // 4, 2 * MB), (300, 600)]
TTL_SECONDS = [(3600, 7200), (2, 60), (10, 600)]
TAG_SHARES = [0, 0.9, 0.3, 0, 0.6]
WRITERS, SLOW_READERS = 8, 8
BATCH_COMMANDS, BATCH_BYTES = 200, MB // 2
HOT_KEYS = 2000
SLOW_VALUE_BYTES, SLOW_GETS, SLOW_READ_BYTES = 100000, 50, 65536
DATA = memoryview(random.Random(0).randbytes(2 * MB))


def connect(server):
    connection = socket.create_connection(("127.0.0.1", server.port), 60)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection


def execute(connection, commands):
    """Sends commands whose replies are one line each."""
    connection.sendall(b"".join(commands))
    replies = b"\n"
    while replies.count(b"\n") <= len(commands):
        data = connection.recv(65536)
        replies += data
        if not data or b"\n-" in replies:
            raise SystemExit(f"a command failed: {replies.partition(b'-')[2][:200]}")


class SlowReader:
    """Requests megabytes of replies at a time, and reads a little on each call."""

    def __init__(self, server):
        self.connection = connect(server)
        self.connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, SLOW_READ_BYTES)
        self.tail = b"+PONG\r\n"

    def read(self):
        if self.tail == b"+PONG\r\n":
            self.connection.sendall(b"SETRANGE slow %d x\r\n" % SLOW_VALUE_BYTES + b"GET slow\r\n" * SLOW_GETS + b"PING\r\n")
        self.tail = (self.tail + self.connection.recv(SLOW_READ_BYTES))[-7:]


def batches(phase_bytes):
    """Yields (phase, commands, value bytes) for ever."""
    rng = random.Random(1)
    hot = [b"none"] * HOT_KEYS
    numbers = itertools.count()
    for phase in itertools.count():
        (low, high), ttls, share = (table[phase % len(table)] for table in (SIZES, TTL_SECONDS, TAG_SHARES))
        written = 0
        while written < phase_bytes:
            commands, total = [], 0
            while len(commands) < BATCH_COMMANDS and total < BATCH_BYTES:
                n, size = next(numbers), int(low * (high / low) ** rng.random())
                tag = b"{t%d}" % phase if rng.random() < share else b""
                if n % 10:
                    key = b"%bs%d" % (tag, n)
                    ttl = b"%d" % rng.uniform(*ttls)
                    head = b"*4\r\n$5\r\nSETEX\r\n$%d\r\n%b\r\n$%d\r\n%b" % (len(key), key, len(ttl), ttl)
                elif n % 20:
                    key = b"%bl%d" % (tag, n // 100)
                    head = b"*3\r\n$5\r\nRPUSH\r\n$%d\r\n%b" % (len(key), key)
                else:
                    key = b"%bh%d" % (tag, n // 100)
                    head = b"*4\r\n$4\r\nHSET\r\n$%d\r\n%b\r\n$2\r\n%02d" % (len(key), key, n % 100)
                commands.append(b"%b\r\n$%d\r\n%b\r\n" % (head, size, DATA[:size]))
                total += size
            if size < 10000:
                hot[rng.randrange(HOT_KEYS)] = key
            written += total
            yield phase, [*commands, b"TOUCH %b\r\n" % b" ".join(rng.sample(hot, 10))], total


def soak(server, options):
    """Returns the bytes written and the RSS samples."""
    limit = options.maxmemory_mb * MB
    writers = [connect(server) for _ in range(WRITERS)]
    readers = [SlowReader(server) for _ in range(SLOW_READERS)]
    begun = due = next_sample = time.monotonic()
    written, samples, shown = 0, [], 0
    for count, (phase, commands, total) in enumerate(batches(limit // 2)):
        execute(writers[(phase + count % 2) % WRITERS], commands)
        written += total
        now = time.monotonic()
        if now >= next_sample:
            next_sample = now + 0.1
            samples.append(server.rss_bytes())
            for reader in readers:
                reader.read()
        if phase != shown:
            shown, info = phase, server.info("memory")
            fields = ("used_memory", "allocator_allocated", "allocator_active", "allocator_resident", "used_memory_rss")
            ratios = "  ".join(f"{name} {int(info[name]) / limit:.3f}" for name in fields if name in info)
            print(f"{server.name} {now - begun:5.0f} s  {ratios}  peak {peak_bytes(server) / limit:.3f}", flush=True)
        if now - begun >= options.seconds:
            return written, samples
        due = max(due, now - 0.1) + max(total / MB / options.mb_per_second, len(commands) / options.commands_per_second)
        time.sleep(max(0, due - now))


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--seconds", type=int, default=1800)
    parser.add_argument("--maxmemory-mb", type=int, default=1024)
    parser.add_argument("--shards", type=int, default=4)
    parser.add_argument("--policy", default="allkeys-lru")
    parser.add_argument("--mb-per-second", type=float, default=50)
    parser.add_argument("--commands-per-second", type=int, default=20000)
    parser.add_argument("--limit", type=float, default=1.15)
    options = parser.parse_args()
    programs = launch.parse(options.server)
    limit = options.maxmemory_mb * MB
    settings = ["--maxmemory", str(limit), "--maxmemory-policy", options.policy]
    cpus = sorted(os.sched_getaffinity(0))
    rows, is_over = [], False
    for name, program in programs.items():
        unpinned = ["--cpu-list", ""] if program.is_basalt else []
        with launch.Server(name, program, cpus=cpus, shards=options.shards, options=settings + unpinned) as server:
            server.wait_ready()
            written, samples = soak(server, options)
            peak = peak_bytes(server) / limit
            is_over |= program.is_basalt and peak > options.limit
            rows.append([name, f"{peak:.3f}", f"{statistics.median(samples) / limit:.3f}", f"{written / limit:.1f}",
                         f"{server.cpu_seconds() / options.seconds:.2f}"])
    header = ["server", "peak RSS / maxmemory", "median", "bytes written / maxmemory", "server CPUs"]
    report.publish_table("memory_soak", header, rows, programs, options)
    return int(is_over)


if __name__ == "__main__":
    sys.exit(main())
