"""Runs a server process for a test: starts it on a random loopback port, monitors, kills and restarts it.

BASALT_SERVER names the binary; the default is the newer one of build/release and build/dev. Redis and Valkey binaries are
started without Basalt's own options, so the tests can also run against them.
"""

import collections
import contextlib
import itertools
import os
import random
import shutil
import signal
import socket
import subprocess
import tempfile
import threading
import time
from pathlib import Path

from support import cold, flash, many_shards, tls as certificates
from support.resp import WAIT_SECONDS_MAX, Client, Closed, Error
from support.wait import let_time_pass

ROOT = Path(__file__).resolve().parent.parent.parent
# The oldest peer is Redis 7.0; cmake/setup.sh unpacks it into build/ where the system has another version.
REDIS = shutil.which(str(ROOT / "build/redis-7.0/usr/bin/redis-server")) or shutil.which("redis-server") or "/usr/bin/redis-server"
# Redis 8.8 and Valkey 9.1: those that BASALT_PEERS lists, separated by colons, or else those that cmake/setup.sh could install.
NEWER_PEERS = [path for path in os.environ.get("BASALT_PEERS", "").split(":") if path] or [
    str(path) for name in ("redis-server", "valkey-server") if (path := ROOT / "build/peers" / name / "bin" / name).exists()]

CLUSTER_PORT_OFFSET = 10000
RESERVATIONS_MAX = 64  # per process; each takes a file descriptor
START_SECONDS_MAX = 4 * WAIT_SECONDS_MAX  # a load can wait for dozens of trainings, which are slow on a busy machine
STOP_SECONDS_MAX = 20

# A log line that contains one of these in any case fails a test: sanitizer reports, failed assertions and crash reports.
FATAL_LOG_TEXTS = ("addresssanitizer", "leaksanitizer", "threadsanitizer", "undefinedbehaviorsanitizer", "runtime error:",
                   "must(", "dcheck(", "assertion", "=== redis bug report", "crash report")


class ServerDied(AssertionError):
    """The process exited unexpectedly, or failed to start or stop."""


def program_under_test():
    named = os.environ.get("BASALT_SERVER")
    if named:
        return str(Path(named).absolute())
    built = [path for preset in ("release", "dev") if (path := ROOT / "build" / preset / "basalt-server").exists()]
    return str(max(built, key=os.path.getmtime)) if built else None


def has_fatal_text(text):
    text = text.lower()
    return any(fatal in text for fatal in FATAL_LOG_TEXTS)


def is_redis(program):
    return Path(program).name in ("redis-server", "valkey-server")


def port_cycle():
    """Each pytest-xdist worker has its own set of ports. All are below Linux's ephemeral range, in which a client that connects
    before the server listens can end up connected to itself."""
    worker = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0")[2:])
    first = 20000 + worker % 8 * 1590
    ports = range(first, first + 1500)  # shard ports follow their server's port, so the rest of the block stays unused
    return itertools.cycle(random.sample(ports, len(ports)))


PORTS = port_cycle()
RESERVATIONS = collections.deque()  # one socket for each port that this process was given recently, oldest first
RESERVATIONS_LOCK = threading.Lock()


def is_unused(port):
    with socket.socket() as probe:
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


def reserve(ports):
    """Returns False if one of the ports is in use, or a test process has reserved it. Otherwise this process now holds them all.

    Several pytest runs may share a range of ports. Without reservations, two of them could pick the same port before either
    server has bound it, and one test would talk to the other's server. A reservation is an abstract Unix socket: like a port,
    it belongs to the network namespace and ends with its process."""
    with contextlib.ExitStack() as undo:
        reservations = [undo.enter_context(socket.socket(socket.AF_UNIX)) for _ in ports]
        try:
            for reservation, port in zip(reservations, ports):
                reservation.bind(f"\0basalt-test-port-{port}")
        except OSError:
            return False
        if not all(map(is_unused, ports)):
            return False
        undo.pop_all()
    with RESERVATIONS_LOCK:
        RESERVATIONS.extend(reservations)
        while len(RESERVATIONS) > RESERVATIONS_MAX:
            RESERVATIONS.popleft().close()
    return True


def free_port(shard_ports=0):
    """Returns a port that is free now. It is not returned again soon, because a test may bind it later or restart a server on
    it. Other test processes avoid it, but an unrelated program may bind it first, so callers must handle that.

    The same holds for the ports that a server derives from it: the next `shard_ports` ones, and the default cluster bus port.
    That one may be in the ephemeral range, which closed connections occupy for a minute."""
    return next(port for port in PORTS if reserve([*range(port, port + 1 + shard_ports), port + CLUSTER_PORT_OFFSET]))


def can_listen_on(port):
    """False while a listener holds the port. io_uring releases a killed server's listener only after the process has gone."""
    try:
        socket.create_server(("127.0.0.1", port)).close()
    except OSError:
        return False
    return True


class Server:
    """One server process and its data directory (`data_dir`). `args` maps option names, without dashes, to values.

    With `tls`, it also listens on `tls_port`, which client() then uses. `tier` holds the directives of a flash tier, for
    which each start gets a new directory. A test that wants to keep the directory puts `flash-dir` in `args` instead.
    With an empty `tier`, neither --flash nor --compress applies."""

    data_parent = None  # of new data directories; by default the temporary directory

    def __init__(self, program=None, shards=1, backend="io_uring", args=None, data_dir=None, unix=False, tls=False,
                 config_file=None, tier=None):
        self.config_file = config_file
        self.program = str(Path(program).absolute()) if program else program_under_test()
        if not self.program:
            raise RuntimeError("no server: build it or set BASALT_SERVER")
        self.shards = many_shards.count(shards)
        self.backend = backend
        self.args = dict(args or {})
        self.tier = flash.default_args if tier is None else tier
        self.flash_dir = None
        self.follows_compress = "compress" in cold.modes and tier != {}
        self.owns_data_dir = data_dir is None
        self.data_dir = Path(data_dir or tempfile.mkdtemp(prefix="basalt-test-", dir=self.data_parent))
        self.unix_path = str(self.data_dir / "sock") if unix else None
        self.has_tls = tls
        self.port = self.tls_port = None
        self.process = None
        self.clients = []
        self.log_path = self.data_dir / "server.log"
        self.log_offset = 0

    def compresses_all(self):
        return self.follows_compress and not is_redis(self.program) and not self.args.keys() & {"sentinel", "compression-enabled"}

    def command(self):
        flags = {"port": self.port, "bind": "127.0.0.1", "dir": self.data_dir, "save": "", "appendonly": "no"}
        if not is_redis(self.program):
            flags.update({"shards": self.shards, "io-backend": self.backend, "repl-diskless-sync-delay": 0})
        if self.unix_path:
            flags["unixsocket"] = self.unix_path
        if self.has_tls:
            flags.update(certificates.server_args() | {"tls-port": self.tls_port})
        if self.flash_dir:
            flags.update(self.tier | {"flash-dir": self.flash_dir})
        if self.compresses_all():
            flags.update(cold.COMPRESS_ALL)
        flags.update(self.args)
        if "flash-size" in flags:
            flags["flash-size"] = many_shards.flash_size(flags["flash-size"])
        command = [self.program, *([str(self.config_file)] if self.config_file else [])]
        for name, value in flags.items():
            command.append(f"--{name}")
            command += [str(v) for v in value] if isinstance(value, (list, tuple)) else [str(value)]
        return command

    def environment(self):
        # pytest adds and removes its variable while other threads start servers.
        env = {name: os.environ[name] for name in os.environ if name != "PYTEST_CURRENT_TEST"}
        for name in ("ASAN_OPTIONS", "UBSAN_OPTIONS", "TSAN_OPTIONS"):
            if "log_path" not in env.get(name, ""):
                kept = env[name] + ":" if env.get(name) else ""
                env[name] = f"{kept}log_path={self.data_dir}/sanitizer"
        return env

    def start(self, wait=True, **changes):
        """Starts the process. The keywords `shards`, `backend` and `args` override the previous settings."""
        assert self.process is None, "already running"
        self.shards = many_shards.count(changes.get("shards", self.shards))
        self.backend = changes.get("backend", self.backend)
        self.args.update(changes.get("args", {}))
        self._remove_flash_dir()
        if self.tier and not is_redis(self.program) and not self.args.keys() & {"sentinel", "flash-dir", "flash-size"}:
            self.flash_dir = flash.new_directory()
        shard_ports = self.shards if self.args.get("shard-ports") == "yes" else 0
        for _ in range(5):
            self.port = free_port(shard_ports)
            self.tls_port = free_port(shard_ports) if self.has_tls else None
            self.log_offset = self.log_path.stat().st_size if self.log_path.exists() else 0
            with open(self.log_path, "ab") as log:
                self.process = subprocess.Popen(self.command(), cwd=self.data_dir, stdin=subprocess.DEVNULL, stdout=log,
                                                stderr=subprocess.STDOUT, env=self.environment())
            if not wait:
                return self
            if self._wait_until_ready():
                return self
            if "already in use" not in self.log().lower() and "bind" not in self.log().lower():
                break
        code = self.process.poll() if self.process else None
        self.process = None
        raise ServerDied(f"did not start, status {code}:\n{' '.join(self.command())}\n{self.log()}")

    def _remove_flash_dir(self):
        if self.flash_dir:
            shutil.rmtree(self.flash_dir, ignore_errors=True)
        self.flash_dir = None

    def _wait_until_ready(self):
        started = time.monotonic()
        while (waited := time.monotonic() - started) < START_SECONDS_MAX:
            let_time_pass(min(0.01 + waited / 8, 0.05), "the interval of polling, which costs CPU time")
            if self.process.poll() is not None:
                return False
            try:
                with Client(self.port, timeout=START_SECONDS_MAX) as client:
                    reply = client("PING")
                    if not (isinstance(reply, Error) and reply.code == "LOADING"):
                        return True
            except (OSError, Closed):
                pass
        self.process.kill()
        self.process.wait()
        return False

    def client(self, resp=2, timeout=WAIT_SECONDS_MAX, unix=False):
        """A new connection, closed with the server."""
        tls = certificates.context() if self.has_tls and not unix else None
        client = Client(self.tls_port or self.port, path=self.unix_path if unix else None, resp=resp, timeout=timeout, tls=tls)
        self.clients.append(client)
        return client

    def is_alive(self):
        return self.process is not None and self.process.poll() is None

    def close_clients(self):
        for client in self.clients:
            client.close()
        self.clients.clear()

    def kill(self):
        """Sends SIGKILL and waits for the process to exit."""
        self.process.send_signal(signal.SIGKILL)
        self.process.wait()
        self.process = None
        self.close_clients()

    def terminate(self):
        """Sends SIGTERM and returns the exit status."""
        self.process.send_signal(signal.SIGTERM)
        try:
            status = self.process.wait(STOP_SECONDS_MAX)
        except subprocess.TimeoutExpired:
            self.process.send_signal(signal.SIGABRT)
            self.process.wait()
            self.process = None
            raise ServerDied(f"did not exit after SIGTERM:\n{self.log()}") from None
        self.process = None
        self.close_clients()
        return status

    def wait_for_exit(self, seconds=STOP_SECONDS_MAX):
        """Waits for the process to exit and returns its status."""
        status = self.process.wait(seconds)
        self.process = None
        self.close_clients()
        return status

    def log(self, lines=60):
        """Returns the last lines of the server log."""
        if not self.log_path.exists():
            return ""
        return "\n".join(self.log_path.read_text(errors="replace").splitlines()[-lines:])

    def log_since_start(self):
        if not self.log_path.exists():
            return ""
        return self.log_path.read_bytes()[self.log_offset:].decode(errors="replace")

    def error_reports(self):
        """Returns sanitizer reports and failed assertions as text; empty if there are none."""
        found = []
        if self.log_path.exists() and has_fatal_text(text := self.log_path.read_text(errors="replace")):
            found += filter(has_fatal_text, text.splitlines())
        for report in self.data_dir.glob("sanitizer.*"):
            found.append(report.read_text(errors="replace")[:4000])
        return "\n".join(found)

    def check(self):
        """Fails if the process has exited or reported an internal error."""
        if self.process is not None and self.process.poll() is not None:
            status = self.process.returncode
            self.process = None
            raise ServerDied(f"the server exited with status {status}:\n{self.log()}\n{self.error_reports()}")
        error_reports = self.error_reports()
        assert not error_reports, f"the server reported an internal error:\n{error_reports}"

    def stop(self):
        """Kills the process and removes its temporary directory. With BASALT_STOP=gentle it sends SIGTERM instead, so that
        LeakSanitizer runs, and fails on any report."""
        self.close_clients()
        try:
            if self.is_alive() and (self.flash_dir or self.compresses_all()):
                cold.add_to_totals(self.port)
            if self.is_alive() and os.environ.get("BASALT_STOP") == "gentle" and not is_redis(self.program):
                self.terminate()
                error_reports = self.error_reports()
                assert not error_reports, f"the server reported an error during shutdown:\n{error_reports}"
        finally:
            if self.process is not None:
                if self.process.poll() is None:
                    self.process.kill()
                self.process.wait()
                self.process = None
            self._remove_flash_dir()
            if self.owns_data_dir:
                shutil.rmtree(self.data_dir, ignore_errors=True)

    def __enter__(self):
        return self.start()

    def __exit__(self, kind, *_):
        try:
            if kind is None:
                self.check()
        finally:
            self.stop()


def redis_server(args=None):
    """Returns a Redis 7.0 server, not yet started."""
    return Server(program=REDIS, args=args)


def tool(*words, code=0):
    """Runs the server binary as an offline tool, checks its exit status and returns its standard output."""
    done = subprocess.run([program_under_test(), *map(str, words)], capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout
