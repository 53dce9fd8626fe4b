#!/usr/bin/python3
"""Counts messages and user-space instructions per SET of a client whose keys share a hash tag (ADR 89).

The server has two shards and runs under callgrind. The client is accepted on the shard that does not own the tag, and is
measured with `move-clients` off and then on. The counts exclude cache misses and system calls; bench/model has those."""

import itertools
import pathlib
import re
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch, report  # noqa: E402
from lib.resp import Client  # noqa: E402

from instructions import control, use_callgrind  # noqa: E402

KEYS = 1024


def counter(client, name):
    """A counter of INFO threads, summed over the shards."""
    return sum(map(int, re.findall(rf"\b{name}=(\d+)", client.call("INFO", "threads"))))


def write(client, tag, count, pipeline):
    for first in range(0, count, pipeline):
        keys = (f"{{{tag}}}:{number % KEYS:010}" for number in range(first, first + pipeline))
        client.socket.sendall("".join(f"*3\r\n$3\r\nSET\r\n${len(key)}\r\n{key}\r\n$32\r\n{'v' * 32}\r\n" for key in keys).encode())
        if client.file.read(5 * pipeline) != b"+OK\r\n" * pipeline:
            raise SystemExit("SET failed")


def remote_tag(client):
    for tag in itertools.count():
        before = counter(client, "hops")
        write(client, tag, 16, 16)
        if counter(client, "hops") - before >= 16:
            return tag
    return None


def measure(server, directory, client, tag, requests, pipeline):
    """(messages, instructions) per SET."""
    write(client, tag, KEYS, pipeline)
    messages = counter(client, "messages")
    control(server, "--instr=on")
    control(server, "--zero")
    write(client, tag, requests, pipeline)
    control(server, "--dump")
    control(server, "--instr=off")
    messages = counter(client, "messages") - messages
    instructions = 0
    for path in directory.iterdir():
        instructions += sum(map(int, re.findall(r"^totals: (\d+)", path.read_text(errors="replace"), re.MULTILINE)))
        path.unlink()
    return f"{messages / requests:.2f}", f"{instructions / requests:,.0f}"


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--requests", type=int, default=16_000)
    options = parser.parse_args()
    programs = launch.parse(options.server or ["basalt"])
    ((name, program),) = programs.items()
    rows = []
    with tempfile.TemporaryDirectory(prefix="bench-moves-") as directory:
        use_callgrind(program, directory)
        with launch.Server(name, program, cpus=[0, 1], shards=2, options=["--move-clients", "no"]) as server:
            server.wait_ready()
            with Client(server.port, timeout=60) as client:
                tag = remote_tag(client)
                for moves in ("no", "yes"):
                    client.call("CONFIG", "SET", "move-clients", moves)
                    while moves == "yes" and counter(client, "moved_clients") == 0:
                        write(client, tag, KEYS, 16)
                    for pipeline in (1, 16):
                        counts = measure(server, pathlib.Path(directory), client, tag, options.requests, pipeline)
                        rows.append([f"move-clients {moves}, pipeline {pipeline}", *counts])
    report.publish_table("moves", ["Per SET", "Messages", "Instructions"], rows, programs, options)


if __name__ == "__main__":
    main()
