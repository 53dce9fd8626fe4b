#!/usr/bin/python3
"""Measures whether the CPU time of a command grows with the number of databases, users and clients.

    bench/compare/tenants.py --server basalt --server redis=build/peers/redis-server/bin/redis-server --shards 1 4

GET and SET go to database 0 from one connection without a pipeline, so each has an event loop iteration of its own.
Every database in use has 16 keys. ACL SETUSER changes the password of one user, and each idle client is logged in as
another. Each figure is the median of several runs, which alternate between the two servers that are compared."""

import contextlib
import os
import pathlib
import resource
import statistics
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch, load, report  # noqa: E402
from lib.client import Client  # noqa: E402

KEYS_PER_DATABASE = 16
CHANGES_PER_RUN = 2000
CACHE = ("--maxmemory", "1gb", "--maxmemory-policy", "allkeys-lru")
SETUPS = {"": ((), ()), ", with TTLs and maxmemory": (CACHE, ("EX", 100000))}  # server options, and options of SET


def start(stack, name, program, shards, options):
    cpus = sorted(os.sched_getaffinity(0))
    server_cpus = [cpus[i % len(cpus)] for i in range(shards)]
    server = stack.enter_context(launch.Server(name, program, cpus=server_cpus, shards=shards, options=map(str, options)))
    server.wait_ready()
    return server


def alternate(servers, measure, runs):
    """The median of `measure` for each server."""
    return [statistics.median(column) for column in zip(*([measure(server) for server in servers] for _ in range(runs)))]


def fill_databases(server, count, expiry):
    with Client(server.port) as client:
        for db in range(count):
            client.pipeline(("SELECT", db), *(("SET", f"k{i}", "value", *expiry) for i in range(KEYS_PER_DATABASE)))


def database_rows(name, program, shards, options):
    for label, (server_options, expiry) in SETUPS.items():
        with contextlib.ExitStack() as stack:
            servers = [start(stack, name, program, shards, ("--databases", options.databases, *server_options)) for _ in range(2)]
            for server, count in zip(servers, (1, options.databases)):
                fill_databases(server, count, expiry)
            for command in "GET k1", " ".join(map(str, ("SET k1 value", *expiry))):

                def measure(server, command=command):
                    return load.run(server, cpus=[max(os.sched_getaffinity(0))], connections=1, seconds=options.seconds, warmup=0.2,
                                    commands=[(command, 1)])["server_cpu_us"]  # fmt: skip

                yield f"{command.split()[0]}{label}", f"{options.databases:,} databases", *alternate(servers, measure, options.runs)


def change_password_us(server):
    with Client(server.port) as client:
        before = server.cpu_seconds()
        for i in range(CHANGES_PER_RUN):
            client("ACL", "SETUSER", "t0", "resetpass", f">password{i}")
        return (server.cpu_seconds() - before) / CHANGES_PER_RUN * 1e6


def user_rows(name, program, shards, options):
    with contextlib.ExitStack() as stack:
        servers = [start(stack, name, program, shards, ("--maxclients", options.clients + 100)) for _ in range(2)]
        for server, count in zip(servers, (1, options.users)):
            with Client(server.port) as client:
                for i in range(count):
                    client("ACL", "SETUSER", f"t{i}", "on", ">password", f"~t{i}:*", "+@all")
        for i in range(options.clients):
            stack.enter_context(Client(servers[1].port))("AUTH", f"t{1 + i % (options.users - 1)}", "password")
        yield "ACL SETUSER", f"{options.users:,} users, {options.clients:,} clients", *alternate(servers, change_password_us, options.runs)


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--shards", type=launch.count, nargs="+", default=[1, 4], help="for Basalt")
    parser.add_argument("--databases", type=launch.count, default=5000)
    parser.add_argument("--users", type=launch.count, default=10000, help="at least 2")
    parser.add_argument("--clients", type=launch.count, default=5000)
    parser.add_argument("--runs", type=launch.count, default=5)
    parser.add_argument("--seconds", type=float, default=0.5, help="of each run of GET or SET")
    options = parser.parse_args()
    programs = launch.parse(options.server)
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    rows = [
        [f"{name}, {shards} shards" if shards > 1 else name, command, tenants, f"{one_us:.1f}", f"{many_us:.1f}", f"{many_us / one_us:.2f}"]
        for name, program in programs.items()
        for shards in (options.shards if program.is_basalt else [1])
        for rows_of in (database_rows, user_rows)
        for command, tenants, one_us, many_us in rows_of(name, program, shards, options)
    ]
    header = ["server", "command", "many tenants", "CPU with one, µs", "CPU with many, µs", "ratio"]
    report.publish_table("tenants", header, rows, programs, options)


if __name__ == "__main__":
    main()
