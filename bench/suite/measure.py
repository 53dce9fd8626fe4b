"""Runs one workload on one server and measures the server's CPU time per command.

A sample stops the memtier processes, lets the server execute what it has received and write what the sockets take, and then reads
its command count and its CPU clock. The two therefore match even if one batch of commands takes longer than the window. The
first sample is taken when all connections are open.

The first server of a round runs for a time; the others run the same numbers of commands, so that a workload that changes its data
is measured at the same stage on each. A workload with a small fixed number of requests is measured whole, with its connection setup."""

import contextlib
import os
import select
import signal
import subprocess
import tempfile
import threading
import time
from typing import NamedTuple

from lib import host, launch
from lib.client import Client

from workload import Unsupported

SERVER_CPU, CLIENT_CPU = 0, 1
TIMEOUT_SECONDS = 120
WARM_UP_SHARE = 0.2  # of the window
WINDOW_STRETCH_MAX = 4  # a slower server stops after this many windows, with fewer commands
RATE_LIMITED_SECONDS_MIN = 2
WHOLE_ROUND_TRIPS_MAX = 50_000
CPU_SECONDS_MIN = 0.005
CHANGE_COUNTERS = ("rdb_changes_since_last_save", "expired_keys", "expired_subkeys", "expired_fields")


class Sample(NamedTuple):
    commands: int
    hits: int
    misses: int
    reply_bytes: int
    connections: int
    cpu_seconds: float


def wait_until(condition, what):
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise Unsupported(f"timed out waiting for {what}")
        time.sleep(0.005)


def is_short(client):
    return client.requests() and client.requests() * client.connections() <= WHOLE_ROUND_TRIPS_MAX * client.number("pipeline")


class Process:
    """A running memtier_benchmark, on the CPU of this script."""

    def __init__(self, tool, port):
        self.log = tempfile.TemporaryFile()
        argv = ["memtier_benchmark", "--server=127.0.0.1", f"--port={port}", *tool.argv()]
        # In its own process group, which cannot be orphaned and hung up while it is stopped.
        self.process = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=self.log, process_group=0)

    def check(self):
        """Returns its messages so far. Raises Unsupported after an error reply, a lost connection or a failure."""
        status = self.process.poll()
        text = os.pread(self.log.fileno(), 65536, 0).decode(errors="replace")
        for line in text.splitlines():
            if "error" in line.lower() or "connection dropped" in line:
                raise Unsupported(line.split("error response: -")[-1].strip())
        if status:
            raise Unsupported(f"memtier_benchmark exited with {status}: {text[:100].strip()}")
        return text

    def is_done(self):
        """memtier looks only once a second whether its worker thread has ended, so this does not wait for the exit."""
        if "Launching threads" not in self.check():
            return False
        status = host.read(f"/proc/{self.process.pid}/status")
        return self.process.poll() is not None or ("Threads:\t1\n" in status and "State:\tS" in status)

    @contextlib.contextmanager
    def stopped(self):
        self.process.send_signal(signal.SIGSTOP)
        if self.process.returncode is None:
            os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
        yield
        self.process.send_signal(signal.SIGCONT)

    def close(self):
        self.process.kill()
        self.process.wait()
        self.log.close()


@contextlib.contextmanager
def listening(listeners, port):
    """Opens the connections that only receive. A thread discards what they get."""
    with contextlib.ExitStack() as stack:
        poller, sockets, done = stack.enter_context(select.epoll()), {}, threading.Event()
        for commands in listeners:
            client = stack.enter_context(Client(port, TIMEOUT_SECONDS))
            for command in commands:
                client(*command)
            client.sock.setblocking(False)
            sockets[client.sock.fileno()] = client.sock
            poller.register(client.sock, select.EPOLLIN)

        def discard():
            buffer = bytearray(1 << 20)
            while sockets and not done.is_set():
                for descriptor, _ in poller.poll(0.02):
                    with contextlib.suppress(OSError):
                        if sockets[descriptor].recv_into(buffer):
                            continue
                    poller.unregister(descriptor)

        thread = threading.Thread(target=discard)
        thread.start()
        stack.callback(thread.join)
        stack.callback(done.set)
        yield


class Target:
    """One of the compared servers. Its process is kept for the next workload while its data set is unchanged."""

    def __init__(self, name, program):
        self.name, self.program = name, program
        self.server = self.client = self.data = self.loaded_state = None
        self.key_count = self.info_calls = self.info_bytes = 0

    def close(self):
        if self.client:
            self.client.close()
        if self.server:
            self.server.process.kill()
            self.server.stop()
        self.server = self.client = self.data = None

    def info(self, *sections):
        self.info_calls += 1
        fields = self.client.info(*sections)
        self.info_bytes = len(repr(fields))  # a little more than the reply
        return fields

    def state(self):
        fields = self.info("persistence", "stats")
        return [fields.get(name) for name in CHANGE_COUNTERS]

    def load(self, data):
        if data == self.data and self.state() == self.loaded_state:
            return
        self.close()
        self.server = launch.Server(self.name, self.program, cpus=[SERVER_CPU], options=["--tcp-backlog", "4096"])
        self.server.wait_ready()
        self.client = Client(self.server.port, TIMEOUT_SECONDS)
        for setting in data.settings:
            self.client("CONFIG", "SET", *setting)
        if data.preload:
            with contextlib.closing(Process(data.preload, self.server.port)) as process:
                wait_until(process.is_done, "the preload")
                process.check()
        for command in data.commands:
            self.client.call_and_discard(*command)
        self.data, self.key_count, self.loaded_state = data, self.client("DBSIZE"), self.state()

    def read(self, names):
        """Counts only the commands in `names`: not those that scripts call, nor this script's INFO."""
        fields = self.info("commandstats", "stats", "clients")
        calls = sum(int(value.split(",")[0].removeprefix("calls=")) for name, value in fields.items()
                    if name.startswith("cmdstat_") and name.removeprefix("cmdstat_").split("|")[0] in names)  # fmt: skip
        counters = ("keyspace_hits", "keyspace_misses", "total_net_output_bytes", "connected_clients")
        return Sample(calls - self.info_calls * ("info" in names), *(int(fields[name]) for name in counters), self.server.cpu_seconds())

    def sample(self, names, processes):
        with contextlib.ExitStack() as stack:
            for process in processes:
                stack.enter_context(process.stopped())
            previous, sample = self.read(names), self.read(names)
            while sample.commands != previous.commands or sample.reply_bytes - previous.reply_bytes > self.info_bytes:
                previous, sample = sample, self.read(names)
        for process in processes:
            process.check()
        return sample

    def run_until(self, names, goal, seconds):
        """Returns when the command count has reached `goal`, or after `seconds` if that is None. Each INFO costs the
        server time, so it asks rarely."""
        if goal is None:
            time.sleep(seconds)
            return
        start, first = time.monotonic(), self.read(names).commands
        pause, count = seconds / 8, first
        while count < goal and time.monotonic() < start + seconds * WINDOW_STRETCH_MAX:
            time.sleep(pause)
            count = self.read(names).commands
            remaining = (goal - count) * (time.monotonic() - start) / max(1, count - first)
            pause = min(max(0.005, 0.8 * remaining), seconds / 2)

    def window(self, workload, processes, seconds, goals):
        """Returns the samples before and after the measured part of a run."""
        names = workload.command_names()
        expected = 1 + len(workload.listeners)
        expected += sum(client.connections() for client in workload.clients if not client.all("reconnect-interval"))

        def is_connected():
            launched = all("Launching threads" in process.check() for process in processes)
            return launched and self.read(names).connections >= expected

        wait_until(is_connected, "the connections")
        self.run_until(names, goals[0], seconds * WARM_UP_SHARE)
        before = self.sample(names, processes)
        goal = goals[1] and before.commands + goals[1]
        if any(client.all("rate-limiting") for client in workload.clients):
            goal, seconds = None, max(round(seconds), RATE_LIMITED_SECONDS_MIN)
        for _ in range(WINDOW_STRETCH_MAX):  # until each connection could have had a turn
            self.run_until(names, goal, seconds)
            after = self.sample(names, processes)
            if after.commands - before.commands >= sum(client.connections() for client in workload.clients):
                break
        if after.connections < expected and not any(client.requests() for client in workload.clients):
            raise Unsupported("closed connections")
        return before, after

    def run(self, workload, seconds, reference):
        names = workload.command_names()
        wait_until(lambda: self.read(names).connections == 1, "earlier connections to close")
        with listening(workload.listeners, self.server.port), contextlib.ExitStack() as stack:
            before = start = self.read(names)
            processes = [stack.enter_context(contextlib.closing(Process(client, self.server.port))) for client in workload.clients]
            if all(map(is_short, workload.clients)):
                wait_until(lambda: all(process.is_done() for process in processes), "the requests")
                after = self.sample(names, processes)
            else:
                goals = (start.commands + reference["warm_up"], reference["commands"]) if reference else (None, None)
                before, after = self.window(workload, processes, seconds, goals)
        used = Sample(*(end - begin for begin, end in zip(before, after)))
        if used.commands <= 0 or used.cpu_seconds < CPU_SECONDS_MIN:
            raise Unsupported(f"too short to measure: {used.commands} commands")
        return {"cpu_us": used.cpu_seconds * 1e6 / used.commands, "commands": used.commands, "warm_up": before.commands - start.commands,
                "keys": self.key_count, "hit_rate": used.hits / (used.hits + used.misses) if used.hits + used.misses else None,
                "reply_bytes": round(used.reply_bytes / used.commands)}  # fmt: skip

    def measure(self, workload, seconds, reference):
        """Returns a dict of results, or {"error": text}. `reference` is the result of the round's first server, or None."""
        try:
            self.load(workload.data)
            result = self.run(workload, seconds, reference)
            if self.state() != self.loaded_state:
                self.close()  # or its expiry and lazy freeing would disturb the next server
            return result
        except (Unsupported, Client.Error, OSError, SystemExit) as error:
            status = self.server and self.server.process.poll()
            self.close()
            return {"error": f"exited with {status}" if status else str(error).split(", with args")[0][:100]}


def run_round(targets, workload, seconds):
    """Returns a dict from server name to results."""
    results = {}
    for target in targets:
        reference = next((result for result in results.values() if "error" not in result), None)
        results[target.name] = target.measure(workload, seconds, reference)
    return results
