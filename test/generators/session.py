"""Steps, and the servers and connections that run them.

The servers' wall clocks stand still. So keys do not expire while they are compared, and generated IDs and timestamps are the same in each
run. There is one exception: after a slow command, a shard adds its duration to the time. The generators therefore
cover neither expiry by the passing of time nor real blocking.
"""

import re
import select
import socket
import struct
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

from support.preload import build_library
from support.resp import Closed, Error, encode, parse
from support.server import ROOT, Server

NOW_SECONDS = 1_800_000_000
DATABASES = 3
SETTINGS = {"enable-debug-command": "yes", "databases": DATABASES, "maxmemory": "64mb", "proto-max-bulk-len": "4mb",
            "client-output-buffer-limit": "normal 16mb 0 0"}
LAST_REPLY = b"<reply>"  # as an argument, stands for the last string or number in the reply to the step before
CALL_SCRIPT = b"return redis.pcall(unpack(ARGV))"
SEPARATOR = b"end-of-step-7f3a"
SEPARATOR_REQUEST, SEPARATOR_REPLY = encode("ECHO", SEPARATOR), b"$%d\r\n%s\r\n" % (len(SEPARATOR), SEPARATOR)
MULTI, EXEC, EXEC_HEAD = encode("MULTI"), encode("EXEC"), b"+OK\r\n+QUEUED\r\n*1\r\n"


class Step(NamedTuple):
    """One command. `roles` has the grammar's node for each argument.

    `via` is "" for a plain command, "multi" or "script" to wrap it, or "alone" for a connection of its own.
    `who` tells a check which of its clients sends it."""

    args: tuple
    roles: tuple = ()
    command: object = None
    via: str = ""
    who: str = ""

    @property
    def keys(self):
        return [arg for arg, role in zip(self.args, self.roles) if role.kind == "key"]

    def encode(self):
        if self.via == "script":
            return encode("EVAL", CALL_SCRIPT, len(self.keys), *self.keys, *self.args)
        return MULTI + encode(*self.args) + EXEC if self.via == "multi" else encode(*self.args)


def plain(*args, who=""):
    return Step(tuple(arg if isinstance(arg, bytes) else str(arg).encode() for arg in args), who=who)


def is_error(reply):
    return reply.startswith((b"-", b"+OK\r\n-"))


def last_scalar(reply):
    value = parse(reply)[0] if reply else b""
    while isinstance(value, (list, tuple)) and value:
        value = value[-1]
    return value if isinstance(value, bytes) else str(value).encode()


def without_details(text):
    """Removes the numbers and quotations from a message, so that it can name a group of findings."""
    return re.sub(r"'[^']*'|\"[^\"]*\"|\d+", "_", text.strip())[:125]


class Abandoned(Exception):
    """An episode cannot be judged: it took too long, or its reply was over the output limit."""


class Session:
    """A connection that returns each step's reply as unparsed bytes. `watch` is called while it waits, and may raise."""

    def __init__(self, server, seconds_max, login=(), watch=lambda: None):
        self.server, self.seconds_max, self.login, self.watch = server, seconds_max, login, watch
        self.sock, self.last_reply = self.connect(), b""
        if login:
            self.run([plain(*login)])

    def connect(self):
        sock = socket.create_connection(("127.0.0.1", self.server.port))
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))  # leaves no port in TIME_WAIT
        sock.setblocking(False)
        return sock

    def exchange(self, sock, request, separators):
        """Sends and receives until that many separators have arrived, or with None until the server closes the connection."""
        unsent, received, deadline = memoryview(request), bytearray(), time.monotonic() + self.seconds_max
        while not (received.endswith(SEPARATOR_REPLY) and received.count(SEPARATOR_REPLY) == separators):
            readable, writable, _ = select.select([sock], [sock] if unsent else [], [], 0.01)
            if not readable and not writable:
                self.watch()
            if time.monotonic() > deadline:
                with self.server.client() as other:  # not `admin`, which would take the PONG for the reply to its next command
                    other.send("PING")
                    raise Abandoned("no reply, nor to another client" if other.is_silent(2) else "no reply, but other clients are served")
            try:
                if writable:
                    unsent = unsent[sock.send(unsent):]
                more = sock.recv(1 << 18) if readable else None
            except ConnectionError:
                more = b""
            if more == b"":
                if separators is None:
                    break
                raise Closed("the server closed the connection")
            received += more or b""
        return bytes(received)

    def run_alone(self, step):
        with self.connect() as sock:
            reply = self.exchange(sock, (encode(*self.login) if self.login else b"") + step.encode() + encode("QUIT"), None)
        return reply.removeprefix(b"+OK\r\n" if self.login else b"")

    def send_unread(self, request):
        """Runs encoded commands, and returns their replies as one piece."""
        return self.exchange(self.sock, request + SEPARATOR_REQUEST, 1)

    def run(self, steps):
        """Sends the steps in as few pipelines as possible."""
        replies, pending = [], []

        def flush():
            if pending:
                received = self.exchange(self.sock, SEPARATOR_REQUEST.join([*pending, b""]), len(pending))
                replies.extend(reply.removeprefix(EXEC_HEAD) for reply in received.split(SEPARATOR_REPLY)[:-1])
                pending.clear()

        for step in steps:
            if LAST_REPLY in step.args:
                flush()
                value = last_scalar(replies[-1] if replies else self.last_reply)
                step = step._replace(args=tuple(value if arg == LAST_REPLY else arg for arg in step.args))
            if step.via == "alone":
                flush()
                replies.append(self.run_alone(step))
            else:
                pending.append(step.encode())
        flush()
        self.last_reply = replies[-1] if replies else self.last_reply
        return replies

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.sock.close()


class StoppedClockServer(Server):
    """A server whose wall clock always shows `now_seconds`. `admin` is a RESP2 client."""

    def __init__(self, lab, shards, args, now_seconds, environment, backend):
        super().__init__(lab.program, shards, backend, SETTINGS | args)
        self.clock, self.now_seconds = self.data_dir / "clock", now_seconds
        self.clock.touch()
        self.set_clock(now_seconds)
        self.more_environment = environment | {"LD_PRELOAD": str(lab.clock_library), "SHIFTED_CLOCK": str(self.clock)}
        self.start()
        self.admin = self.client(timeout=lab.seconds_max)

    def environment(self):
        return super().environment() | self.more_environment

    def do(self, *commands):
        """Runs commands that must succeed, and returns their replies."""
        replies = self.admin.pipeline(*commands)
        assert not any(isinstance(reply, Error) for reply in replies), (commands, replies)
        return replies

    def last_warnings(self):
        return " / ".join(line.partition(" # ")[2] for line in self.log(6).splitlines() if " # " in line)

    def set_clock(self, seconds):
        with open(self.clock, "r+b") as file:
            file.write(struct.pack("qq", 0, seconds))

    def empty(self):
        """Deletes all data, and puts the shards' clocks back. They follow the wall clock backwards only if it makes a large step."""
        self.set_clock(self.now_seconds + 100)
        self.do("SELECT 0", "FLUSHALL SYNC", "FUNCTION FLUSH")
        self.set_clock(self.now_seconds)
        self.do("SCRIPT FLUSH", "DBSIZE")


class Lab:
    """Starts the servers of one binary. An episode is abandoned if a reply takes longer than `seconds_max`."""

    def __init__(self, program, seconds_max):
        self.program, self.seconds_max, self.servers = program, seconds_max, []
        self.temporary = tempfile.TemporaryDirectory(prefix="basalt-generators-")
        self.directory = Path(self.temporary.name)
        self.clock_library = build_library(ROOT / "test/crash/shifted_clock.c", self.directory)

    def start(self, shards=1, args=None, now_seconds=NOW_SECONDS, environment=None, backend="io_uring"):
        self.servers.append(StoppedClockServer(self, shards, args or {}, now_seconds, environment or {}, backend))
        return self.servers[-1]

    def session(self, server, **options):
        return Session(server, self.seconds_max, **options)

    def stop_servers(self):
        while self.servers:
            self.servers.pop().stop()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop_servers()
        self.temporary.cleanup()
