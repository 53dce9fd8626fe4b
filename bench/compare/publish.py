#!/usr/bin/python3
"""Measures server CPU time per PUBLISH with 0, 1 and 100 subscribers.

Fifty clients publish to one channel in a closed loop. The subscribers run in a separate process."""

import argparse
import pathlib
import select
import socket
import statistics
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch, load, report  # noqa: E402

SUBSCRIBERS = (0, 1, 100)
PIPELINES = (1, 16)


def subscribe(port, count):
    """Subscribes `count` connections and discards messages until one is closed."""
    poll = select.epoll()
    sockets = {}
    for _ in range(count):
        client = socket.create_connection(("127.0.0.1", port))
        client.sendall(b"SUBSCRIBE news\r\n")
        client.recv(1024)
        poll.register(client, select.EPOLLIN)
        sockets[client.fileno()] = client
    print("ready", flush=True)
    buffer = bytearray(1 << 20)
    while True:
        for number, _ in poll.poll():
            if not sockets[number].recv_into(buffer):
                return


def measure(server, subscribers, pipeline, seconds):
    """CPU time of the server per PUBLISH, in microseconds."""
    reader = None
    if subscribers:
        reader = subprocess.Popen([sys.executable, __file__, "--subscribe", str(server.port), str(subscribers)],
                                  stdout=subprocess.PIPE, text=True)  # fmt: skip
        reader.stdout.readline()
    try:
        run = load.run(server, cpus=[1], connections=50, pipeline=pipeline, seconds=seconds, warmup=0.3, data_bytes=32,
                       commands=[("PUBLISH news __data__", 1)])  # fmt: skip
    finally:
        if reader:
            reader.kill()
            reader.wait()
    return run["server_cpu_us"]


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--seconds", type=float, default=2)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--subscribe", nargs=2, type=int, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.subscribe:
        subscribe(*options.subscribe)
        return
    programs = launch.parse(options.server)
    servers = {name: launch.Server(name, program, cpus=[0]) for name, program in programs.items()}
    cases = [(subscribers, pipeline) for subscribers in SUBSCRIBERS for pipeline in PIPELINES]
    results = {(name, case): [] for name in servers for case in cases}
    try:
        for server in servers.values():
            server.wait_ready()
            server.call("CONFIG", "SET", "client-output-buffer-limit", "pubsub 0 0 0")
        for _ in range(options.rounds):
            for case in cases:
                for name, server in servers.items():
                    results[name, case].append(measure(server, *case, options.seconds))
    finally:
        for server in servers.values():
            server.stop()
    rows = []
    for subscribers, pipeline in cases:
        stats = [statistics.median(results[name, (subscribers, pipeline)]) for name in servers]
        rows.append([f"{subscribers} subscribers, 50 x {pipeline}", *(f"{value:.2f}" for value in stats),
                     f"{stats[-1] / stats[0]:.2f} x"])  # fmt: skip
    header = ["server CPU, µs per PUBLISH", *servers, f"{list(servers)[-1]} / {list(servers)[0]}"]
    report.publish_table("publish", header, rows, programs, options)


if __name__ == "__main__":
    main()
