#!/usr/bin/python3
"""Measures the longest wait of one client's GET beside another client's load, in the server's CPU time.

    bench/compare/noisy_neighbour.py --server 'Redis 8.8=PATH' --server basalt --alone
    bench/compare/noisy_neighbour.py --server basalt --only vector --shards 1 --rounds 1

Redis runs only beside the streams. With --alone, each load also runs alone on Basalt, with the default turns and with turns of a second. The table
gives the ratios of their throughput and CPU time. Figures are medians over the rounds. It takes about five minutes.
With fewer CPUs than shards, a wait includes the time for which the kernel runs another shard in place of the GET's.

Ten streams keep fewer shards busy than with long turns: each has only a limited amount of work in flight, and all use
the same shard at the same time. The time of one load can vary by half from run to run."""

import concurrent.futures
import os
import pathlib
import random
import re
import socket
import statistics
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch, report  # noqa: E402
from lib.neighbour import Neighbour  # noqa: E402
from support.resp import encode  # noqa: E402

TAGS = ["{b}", "{c}", "{d}", "{a}"]  # one on each of four shards
END = b"end of the stream"
WAIT, THROUGHPUT, CPU = "worst GET, ms", "throughput alone / long turns", "CPU alone / long turns"
CATCH_UP = ["FT.SEARCH", "i", "*", "LIMIT", 0, 0, "TIMEOUT", 0]  # it waits until the index has all earlier writes


def joined(commands):
    return b"".join(encode(*command) for command in commands)


def stream(server, data):
    """Sends `data` without waiting for replies, and reads them meanwhile. Parses nothing, so that the client keeps up."""
    with socket.create_connection(("127.0.0.1", server.port)) as connection, concurrent.futures.ThreadPoolExecutor(1) as pool:
        sending = pool.submit(lambda: [connection.sendall(part) for part in (data, encode("ECHO", END))])
        tail = b"\r\n"
        while not tail.endswith(END + b"\r\n"):
            received = connection.recv(1 << 20)
            tail = tail[-len(END) - 2:] + received
            if not received or b"\r\n-" in tail:
                connection.shutdown(socket.SHUT_RDWR)
                raise SystemExit(f"{server.name} has failed a command: {tail[max(tail.find(b'-'), 0):][:200]!r}")
        sending.result()


# A load prepares a server, and returns a function that runs the part to be measured.


def slow_streams(server, clients):
    """SINTERCARD of 2,000 members takes about 0.1 ms. The stream works on each shard in turn."""
    stream(server, joined(["SADD", tag + "s", *(f"member{n}" for n in range(2000))] for tag in TAGS))
    data = b"".join(joined([["SINTERCARD", 2, tag + "s", tag + "s"], ["INCR", tag + "n"]]) * (3000 // clients) for tag in TAGS)

    def run():
        with concurrent.futures.ThreadPoolExecutor(clients) as pool:
            list(pool.map(stream, [server] * clients, [data] * clients))

    return run


def cheap_stream(server):
    data = joined(["SET", f"key:{n}", "v" * 32] for n in range(20_000)) * 100
    stream(server, data[:len(data) // 100])
    return lambda: stream(server, data)


def vector_load(server):
    rng, dimensions = random.Random(1), 1536
    server.call("FT.CREATE", "i", "SCHEMA", "v", "VECTOR", "HNSW", 6, "TYPE", "FLOAT32", "DIM", dimensions, "DISTANCE_METRIC", "COSINE")
    signs = b"\x3f\xbf" * 128  # the top byte of each float: it is between 0.5 and 2, or the negative of that
    vectors = [bytearray(rng.randbytes(4 * dimensions)) for _ in range(3000)]
    for vector in vectors:
        vector[3::4] = vector[3::4].translate(signs)
    data = joined([*(["HSET", f"d:{n}", "v", bytes(vector)] for n, vector in enumerate(vectors)), CATCH_UP])

    def run():
        """Vectors are linked into the graph after the reply. Each build must have done all of that."""
        stream(server, data)
        while (info := server.call("FT.INFO", "i"))[info.index("unlinked_vectors") + 1] != 0:
            time.sleep(0.005)

    return run


def text_expiry(server):
    """4,000 indexed texts of 500 words are due at once."""
    rng, count = random.Random(1), 4000
    words = ["".join(rng.choices("abcdefghijklmnopqrstuvwxyz", k=7)) for _ in range(20_000)]
    drawn = rng.choices(words, [1 / rank for rank in range(1, len(words) + 1)], k=200 * 500)
    texts = [" ".join(drawn[at:at + 500]) for at in range(0, len(drawn), 500)]
    server.call("DEBUG", "SET-ACTIVE-EXPIRE", 0)
    server.call("FT.CREATE", "i", "SCHEMA", "t", "TEXT")
    due_ms = int(time.time() * 1000) + 2500
    stream(server, joined([*(command for n in range(count) for command in (["HSET", f"d:{n}", "t", texts[n % len(texts)]],
                                                                           ["PEXPIREAT", f"d:{n}", due_ms])), CATCH_UP]))  # fmt: skip
    if (left := due_ms / 1000 - time.time()) < 0:
        raise SystemExit("the texts were due before they were indexed: use an idle machine and a release build")
    time.sleep(left)

    def run():
        server.call("DEBUG", "SET-ACTIVE-EXPIRE", 1)
        while server.call("DBSIZE") > len(TAGS):
            time.sleep(0.005)
        server.call(*CATCH_UP)

    return run


def label_query(server):
    """TS.MRANGE reduces 300 series of 8,640 samples to one."""
    fill = "for t = 1, 8640 do redis.call('TS.ADD', KEYS[1], t * 10000, t % 97 / 4) end"
    stream(server, joined([["TS.CREATE", "t", "LABELS", "l", "a"], ["EVAL", fill, 1, "t"], *(["COPY", "t", f"t{n}"] for n in range(299))]))
    return lambda: stream(server, encode(*"TS.MRANGE - + FILTER l=a GROUPBY l REDUCE sum".split()))


# title: (load, whether Redis runs it)
LOADS = {
    "Stream of 0.1 ms commands": (lambda server: slow_streams(server, 1), True),
    "10 such streams": (lambda server: slow_streams(server, 10), True),
    "Stream of SET": (cheap_stream, True),
    "Load of a vector index": (vector_load, False),
    "Expiry of indexed texts": (text_expiry, False),
    "Label query": (label_query, False),
}


def measure(name, program, shards, load, has_neighbour):
    """Runs the load once on a new server. The client has a CPU of its own if there are more CPUs than shards."""
    cpus = sorted(os.sched_getaffinity(0))
    options = ["--enable-debug-command", "yes", *(["--shards", str(shards)] if program.is_basalt else [])]
    with launch.Server(name, program, cpus=cpus[:shards], shards=None, options=options) as server:
        server.wait_ready()
        os.sched_setaffinity(0, cpus[shards:] or cpus)
        try:
            stream(server, joined(["SET", tag + "n", 0] for tag in TAGS))
            run = load(server)
            if has_neighbour:
                with Neighbour(server, [tag + "n" for tag in TAGS]) as neighbour, concurrent.futures.ThreadPoolExecutor(1) as pool:
                    running = pool.submit(run)
                    waits = neighbour.waits_ms(running.done)
                    running.result()
                return {WAIT: max(waits)}
            begun, cpu_before = time.monotonic(), server.cpu_seconds()
            run()
            return {THROUGHPUT: 1 / (time.monotonic() - begun), CPU: server.cpu_seconds() - cpu_before}
        finally:
            os.sched_setaffinity(0, cpus)


def worst_wait(name, program, shards, load, options):
    waits = [measure(name, program, shards, load, True)[WAIT] for _ in range(options.rounds)]
    print(f"  {name}: " + ", ".join(map(report.number, waits)) + " ms", flush=True)
    return report.number(statistics.median(waits))


def ratios_alone(name, program, shards, load, options):
    """The two settings alternate in being first."""
    builds, ratios = [(name, program), ("baseline", launch.Program(program.path, *program.extra, "--client-turn-us", "1000000"))], []
    for number in range(options.rounds):
        figures = {label: measure(label, build, shards, load, False) for label, build in builds[::-1 if number % 2 else 1]}
        ratios.append({key: figures[name][key] / figures["baseline"][key] for key in (THROUGHPUT, CPU)})
    return [f"{statistics.median(ratio[key] for ratio in ratios):.2f}" for key in (THROUGHPUT, CPU)]


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--alone", action="store_true", help="also measure what short turns cost each load")
    parser.add_argument("--only", type=launch.pattern, default="", help="regular expression that selects loads by title")
    parser.add_argument("--shards", type=launch.count, action="append", help="may be repeated; default: 1 and 4")
    parser.add_argument("--rounds", type=launch.count, default=3)
    options = parser.parse_args()
    programs = launch.parse(options.server)
    *_, last = programs.items()
    if not last[1].is_basalt:
        parser.error("the last --server must be Basalt")
    rows = []
    for title, (load, is_common) in LOADS.items():
        if not re.search(options.only, title, re.IGNORECASE):
            continue
        print(title, flush=True)
        peers = {name: worst_wait(name, program, 1, load, options) if is_common else ""
                 for name, program in programs.items() if not program.is_basalt}  # fmt: skip
        for shards in options.shards or (1, 4):
            waits = [peers[name] if name in peers else worst_wait(name, program, shards, load, options) for name, program in programs.items()]
            rows.append([title, shards, *waits, *(ratios_alone(*last, shards, load, options) if options.alone else [])])
    header = [WAIT, "shards", *programs, *([THROUGHPUT, CPU] if options.alone else [])]
    report.publish_table("noisy_neighbour", header, rows, programs, options)


if __name__ == "__main__":
    main()
