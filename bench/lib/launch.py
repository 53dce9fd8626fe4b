"""Selects, starts and stops the servers under test. Each runs in its own directory, pinned to the given CPUs."""

import argparse
import binascii
import contextlib
import ctypes
import getpass
import os
import pathlib
import re
import shlex
import shutil
import socket
import subprocess
import time

from lib import host
from lib.client import Client
from support import server as support_server

# Automatic rewrites are off: Redis runs them in a child process, whose CPU time would not be counted.
AOF = ["--appendonly", "yes", "--auto-aof-rewrite-percentage", "0"]
PERSISTENCE = {
    "none": ["--appendonly", "no"],
    "everysec": [*AOF, "--appendfsync", "everysec"],
    "always": [*AOF, "--appendfsync", "always"],
}


def built(name):
    """Returns the path of a program in the build directory: BENCH_BUILD, or build/release."""
    return str(pathlib.Path(os.environ.get("BENCH_BUILD", host.ROOT / "build" / "release"), name))


KNOWN = {"ceiling": built("basalt-ceiling"), "redis": "redis-server", "memcached": "memcached", "basalt": built("basalt-server")}


class Program:
    """A server executable and extra arguments. Unless its file name is memcached or one of Basalt's, it takes Redis's options."""

    def __init__(self, path, *extra):
        if not shutil.which(path):
            raise SystemExit(f"{path} not found: build or install it, or select other servers with --server")
        self.path = os.path.abspath(shutil.which(path))
        self.extra = list(extra)
        self.wrapper = []  # a command that runs the server, such as valgrind
        self.is_basalt = os.path.basename(path).startswith("basalt-server")
        self.is_ceiling = os.path.basename(path) == "basalt-ceiling"
        self.is_memcached = os.path.basename(path) == "memcached"

    def argv(self, port, directory, shards, cpus, persistence, value_bytes):
        if self.is_memcached:  # its default limits are 64 MB in all, and 1 MB for an item with its header
            args = ["--listen", "127.0.0.1", "--user", getpass.getuser(), "--memory-limit", 16384, "--max-item-size", "2m"]
            args += ["--threads", shards] if shards is not None else []
        elif self.is_ceiling:
            args = ["--cpu", cpus[0], "--value-bytes", value_bytes]
        else:
            args = ["--bind", "127.0.0.1", "--dir", directory, "--save", "", *PERSISTENCE[persistence]]
        if self.is_basalt and shards is not None:
            args += ["--shards", shards, "--cpu-list", ",".join(map(str, cpus))]
        return [*self.wrapper, self.path, "--port", str(port), *map(str, args), *self.extra]

    def cache_options(self, megabytes):
        """The options of an LRU cache of that many MiB."""
        if self.is_memcached:
            return ["--memory-limit", str(megabytes)]
        return ["--maxmemory", f"{megabytes}mb", "--maxmemory-policy", "allkeys-lru"]

    def version(self):
        match = re.search(r"\d+\.\d+\.\d+", host.output(self.path, "--version").split("basalt_version=")[-1])
        return match[0] if match else "unversioned"


def argument_parser(description):
    """Returns a parser with the options that all scripts share."""
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--server", action="append", help=f"{', '.join(KNOWN)} or 'NAME=PATH [ARGS]'; may be repeated")
    parser.add_argument("--write", action="store_true", help="save the results in docs/perf")
    return parser


def pattern(text):
    """An argument type: a regular expression, as text."""
    try:
        return re.compile(text).pattern
    except re.error as error:
        raise argparse.ArgumentTypeError(f"not a regular expression: {error}") from None


def count(text):
    """An argument type: a positive integer."""
    if int(text) <= 0:
        raise argparse.ArgumentTypeError("must be positive")
    return int(text)


def parse(specs):
    """Converts --server values (default: Redis and Basalt) to a dict from name to Program."""
    programs = {}
    for spec in specs or ["redis", "basalt"]:
        name, _, command = spec.partition("=")
        command = command.strip()
        if name in programs:
            raise SystemExit(f"two servers are called {name}: give each its own name")
        if not command and name not in KNOWN:
            raise SystemExit(f"unknown server {name}: use {', '.join(KNOWN)} or NAME=PATH")
        programs[name] = Program(*shlex.split(command)) if command else Program(KNOWN[name])
    return programs


def by_shards(programs, counts):
    """Returns `programs` with one entry of each Basalt for each shard count. Basalt's entries come last."""
    expanded = {name: program for name, program in programs.items() if not program.is_basalt}
    for name, program in programs.items():
        for shards in counts if program.is_basalt else ():
            expanded[f"{name}, {shards} shard{'s' * (shards > 1)}"] = Program(program.path, *program.extra, "--shards", str(shards))
    return expanded


def wait_until(condition):
    deadline = time.monotonic() + 120
    while not condition():
        if time.monotonic() > deadline:
            raise SystemExit("the servers made no progress")
        time.sleep(0.05)


def is_loading(client):
    """Returns whether INFO reports loading; False for a server without INFO."""
    try:
        return client.info("persistence").get("loading", "0") != "0"
    except Client.Error:
        return False


class Server(support_server.Server):
    """A server that starts at once, pinned to `cpus`. Its directory is deleted when it stops, unless it was passed in.
    With shards=None, Basalt chooses their number and CPUs."""

    def __init__(self, name, program, *, cpus, shards=1, persistence="none", value_bytes=32, directory=None, options=()):
        super().__init__(program.path, shards, data_dir=directory and os.path.abspath(directory), tier={})
        self.name, self.program, self.cpus = name, program, cpus
        self.persistence, self.value_bytes, self.extra = persistence, value_bytes, list(options)
        self.started = time.monotonic()
        self.start(wait=False)
        self.pid = self.process.pid

    def command(self):
        """Unlike a test's server, this one keeps the program's defaults."""
        argv = self.program.argv(self.port, self.data_dir, self.shards, self.cpus, self.persistence, self.value_bytes)
        return ["taskset", "-c", ",".join(map(str, self.cpus)), *argv, *self.extra]

    def memcached_stats(self, group=""):
        with socket.create_connection(("127.0.0.1", self.port)) as connection, connection.makefile() as reply:
            connection.sendall(f"stats {group}\r\nquit\r\n".encode())
            return dict(line.split(maxsplit=2)[1:] for line in reply if line.startswith("STAT "))

    def is_ready(self, timeout):
        if self.program.is_memcached:
            return bool(self.memcached_stats())
        with Client(self.port, timeout) as client:
            return client("PING") == "PONG" and not is_loading(client)

    def key_count(self):
        return int(self.memcached_stats()["curr_items"]) if self.program.is_memcached else self.call("DBSIZE")

    def wait_ready(self, timeout=120.0):
        """Seconds from start to the first PONG of a loaded server."""
        deadline = time.monotonic() + timeout
        while time.monotonic() < deadline:
            if self.process.poll() is not None:
                raise SystemExit(f"{self.name} exited with {self.process.returncode}:\n{self.log()}")
            try:
                if self.is_ready(timeout):
                    return time.monotonic() - self.started
            except (OSError, Client.Error):
                pass
            time.sleep(0.002)
        raise SystemExit(f"{self.name} was not ready after {timeout:.0f} s:\n{self.log()}")

    def call(self, *args):
        with Client(self.port) as client:
            return client(*args)

    def info(self, section):
        with Client(self.port) as client:
            return client.info(section)

    def cpu_seconds(self):
        """Returns the user and system time of all threads, including those that have exited."""
        clock = ctypes.c_int()
        if ctypes.CDLL(None).clock_getcpuclockid(self.pid, ctypes.byref(clock)) != 0:
            raise SystemExit(f"{self.name} has exited:\n{self.log()}")
        return time.clock_gettime(clock.value)

    def cpu_ticks(self):
        """Returns the user time and the system time of all threads, in clock ticks. The kernel samples their ratio."""
        fields = host.read(f"/proc/{self.pid}/stat").rpartition(")")[2].split()
        return int(fields[11]), int(fields[12])

    def rss_bytes(self):
        for line in host.read(f"/proc/{self.pid}/status").splitlines():
            if line.startswith("VmRSS:"):
                return int(line.split()[1]) * 1024
        return 0

    def stop(self):
        if self.is_alive():
            self.process.terminate()
            try:
                self.process.wait(10)
            except subprocess.TimeoutExpired:
                self.kill()
        super().stop()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop()


SLOTS = 16384


def owner(key, node_count):
    """Returns the index of the node of a Cluster that has a key without a hash tag."""
    return binascii.crc_hqx(key.encode(), 0) % SLOTS * node_count // SLOTS


class Cluster(contextlib.ExitStack):
    """Primaries with equal ranges of slots, which all share `cpus`. It is ready once created, and can be measured like a Server."""

    def __init__(self, name, program, node_count, *, cpus):
        super().__init__()
        self.name, self.program, self.nodes, bus_ports = name, program, [], []
        with contextlib.ExitStack() as stack:
            for nth in range(node_count):
                bus_ports.append(support_server.free_port())
                node = stack.enter_context(Server(name, program, cpus=cpus, options=["--cluster-enabled", "yes", "--cluster-port", str(bus_ports[-1])]))
                node.wait_ready()
                node.call("CLUSTER", "SET-CONFIG-EPOCH", nth + 1)
                node.call("CLUSTER", "ADDSLOTS", *(slot for slot in range(SLOTS) if slot * node_count // SLOTS == nth))
                for other, bus_port in zip(self.nodes, bus_ports):
                    node.call("CLUSTER", "MEET", "127.0.0.1", other.port, bus_port)
                self.nodes.append(node)
            wait_until(lambda: all("cluster_state:ok" in node.call("CLUSTER", "INFO") for node in self.nodes))
            self.push(stack.pop_all())
        self.port = self.nodes[0].port

    def cpu_seconds(self):
        return sum(node.cpu_seconds() for node in self.nodes)
