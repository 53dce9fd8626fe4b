"""Runs the episodes of pipeline_generator.py on Redis and on Basalt in a given configuration, and explains a failure.

Only one connection sends at a time, so there is one right result. A pipeline ends with a marker: an unknown command, which gets an
error in every state of a connection. Then the other connections send one, to collect the messages that the pipeline caused.
"""

import contextlib
import ctypes
import itertools
import time
import traceback
from dataclasses import dataclass

from pipeline_generator import CONNECTIONS, Command, concurrent_rounds, describe, shrink
from pipeline_replies import CLOSED, invalidated_keys, is_invalidation, reduce_replies
from support.placement import client_on, keys_of
from support.resp import Closed, Error, ProtocolError, encode, info_dict
from support.server import Server
from support.wait import let_time_pass, wait_until

REDIS_ARGS = {"hz": 500}  # Redis checks timeouts that often
ADMIN = ("admin", "secret")  # the runner's own user, which no template touches
MARKER = (b"end-of-pipeline",)
CUT_SECONDS = 0.0002
SHRINK_RUNS_MAX = 600
SHRINK_SECONDS_MAX = 60
CONCURRENT_CONNECTIONS = 6
CONCURRENT_ROUNDS = 12
SLOW_SCRIPT = "for i = 1, 100000 do end"
# Redis updates its out-of-memory state only while there is a limit.
DEFAULTS = """CLIENT UNPAUSE; REPLICAOF NO ONE
CONFIG SET maxmemory 100gb; CONFIG SET maxmemory 0 maxmemory-policy noeviction min-replicas-to-write 0 notify-keyspace-events "" requirepass ""
CONFIG SET slowlog-max-len 9 maxmemory-samples 9 lfu-log-factor 9 hash-max-listpack-entries 9
ACL DELUSER u v w; ACL LOG RESET; FLUSHALL; SCRIPT FLUSH; FUNCTION FLUSH""".replace("\n", "; ").split("; ")
# Every shard has a copy of what these read.
SHARED_STATE = ("CONFIG GET slowlog-max-len maxmemory* lfu-log-factor hash-max-listpack-entries notify-keyspace-events requirepass",
                "ACL LIST", "FUNCTION LIST WITHCODE", "SCRIPT EXISTS d3c21d0c2b9ca22f82737626a27bcaf5d288f99f")
GAUGES = ("blocked_clients", "tracking_clients", "pubsub_clients", "watching_clients", "pubsub_channels", "pubsub_patterns")
# Invalidations have no fixed position with BCAST, where Redis sends them when it next waits for input, and with REDIRECT, where
# Basalt passes them through up to three shards. Only their keys are compared, and not even those around commands that affect delivery.
LATE_MODES = {b"BCAST", b"REDIRECT"}
LATE_HOPS = 3
AFFECT_DELIVERY = ((b"CLIENT", b"TRACKING"), (b"CLIENT", b"KILL"), (b"CLIENT", b"REPLY"), (b"RESET",), (b"HELLO",), (b"QUIT",), (b"ACL",),
                    (b"SUBSCRIBE",), (b"UNSUBSCRIBE",), (b"PSUBSCRIBE",), (b"PUNSUBSCRIBE",), (b"SSUBSCRIBE",), (b"SUNSUBSCRIBE",))
FAILURES = (AssertionError, OSError, Closed, ProtocolError)


@dataclass(frozen=True)
class Configuration:
    shards: int
    backend: str = "io_uring"
    aof: bool = False
    replica: bool = False
    tls: bool = False
    slow_shard: bool = False

    def __str__(self):
        return "-".join([str(self.shards), self.backend, *(name for name, value in vars(self).items() if value is True)])


CONFIGURATIONS = [Configuration(shards, backend, *switches) for switches in itertools.product((False, True), repeat=4)
                  for backend in ("io_uring", "epoll") for shards in (1, 4, 16)]


def clear_openssl_errors():
    """Python 3.13 leaves a socket error in OpenSSL's queue and raises it again on the thread's other connections."""
    ctypes.CDLL("libcrypto.so.3").ERR_clear_error()


class Connection:
    """A connection of an episode, in the state of a new one."""

    def __init__(self, server, timeout):
        self.client = server.client(timeout=timeout)
        _, self.id, _ = self.client.pipeline(("AUTH", *ADMIN), "CLIENT ID", "RESET")
        self.sent_bytes = sum(len(encode(*args)) for args in (("AUTH", *ADMIN), ("CLIENT", "ID"), ("RESET",)))
        self.can_send, self.is_closed = True, False

    def send(self, data):
        self.sent_bytes += len(data)
        try:
            if self.can_send:
                self.client.send_raw(data)
        except OSError:  # after another attempt, OpenSSL would also refuse to read the last replies
            self.can_send = False
            clear_openssl_errors()

    def receive(self):
        """Returns the replies up to the marker's."""
        replies = []
        try:
            while not (isinstance(reply := self.client.read(), Error) and MARKER[0].decode() in reply):
                replies.append(reply)
        except TimeoutError:
            raise AssertionError(f"no reply after {replies[-3:]}") from None
        except (Closed, OSError):
            clear_openssl_errors()
            self.is_closed = True
            replies.append(CLOSED)
        return replies


class Runner:
    """Runs episodes on a started server."""

    def __init__(self, server, timeout=30):
        self.server, self.timeout = server, timeout
        server.client()("ACL", "SETUSER", ADMIN[0], "on", f">{ADMIN[1]}", "~*", "&*", "+@all")
        self.control = self.admin(server.client(timeout=timeout))
        self.connections = []

    @staticmethod
    def admin(client):
        assert client("AUTH", *ADMIN) == "OK"
        return client

    def restore_defaults(self):
        replies = self.control.pipeline(*DEFAULTS)
        assert not any(isinstance(reply, Error) for reply in replies), replies

    def begin(self, count):
        self.restore_defaults()
        self.connections = [Connection(self.server, self.timeout) for _ in range(count)]
        self.control("CONFIG", "RESETSTAT")

    def end(self):
        """Closes the connections. None of their state may remain."""
        for connection in self.connections:
            connection.client.close()
            self.server.clients.remove(connection.client)
        deadline = time.monotonic() + self.timeout
        while left := [name for name, value in info_dict(self.control("INFO", "clients", "stats")).items() if name in GAUGES and value != "0"]:
            assert time.monotonic() < deadline, f"{left} did not return to 0"

    def client_fields(self, connection):
        line = self.control("CLIENT", "LIST", "ID", connection.id).decode()
        return dict(field.split("=", 1) for field in line.split())

    def encoded(self, pipeline):
        """Yields each command with its bytes. RESET ends CLIENT REPLY OFF in every state."""
        ids = {b"<id%d>" % number: connection.id for number, connection in enumerate(self.connections)}
        tail = [] if pipeline.is_waiting else [Command((b"RESET",))] * pipeline.has(b"CLIENT", b"REPLY") + [Command(MARKER)]
        for command in (*pipeline.commands, *tail):
            yield command, encode(*(ids.get(arg, arg) for arg in command.args))

    def send(self, pipeline):
        connection, unsent = self.connections[pipeline.connection], b""
        for command, data in self.encoded(pipeline):
            if at := int(command.cut * len(data)):
                connection.send(unsent + data[:at])
                unsent = b""
                let_time_pass(CUT_SECONDS, "the rest of the command arrives later")
            unsent += data[at:]
        connection.send(unsent)

    def collect(self, sender, waiter, hops):
        """Returns what each connection has received because of the sender's pipeline, in up to `hops` messages between shards."""
        received = {sender: sender.receive()}
        if waiter:
            self.control("CLIENT", "UNBLOCK", waiter.id)
        for _ in range(hops):
            still_open = [connection for connection in self.connections if not connection.is_closed]
            for connection in still_open:
                connection.send(encode(*MARKER))
            for connection in still_open:
                replies = connection.receive()
                # A connection that another one closes loses its unsent output.
                received[connection] = received.get(connection, []) + ([CLOSED] if connection.is_closed else replies)
        return [received[connection] for connection in self.connections]

    def reconnect(self):
        for number, connection in enumerate(self.connections):
            if connection.is_closed:
                connection.client.close()
                self.server.clients.remove(connection.client)
                self.connections[number] = Connection(self.server, self.timeout)

    def run(self, pipelines):
        """Returns a line for each reply and message, and one for the final data."""
        self.begin(CONNECTIONS)
        lines, waiter, are_late = [], None, False
        for position, pipeline in enumerate(pipelines):
            sender = self.connections[pipeline.connection]
            if pipeline.is_waiting:
                self.control("CLIENT", "UNPAUSE")  # a paused connection would look blocked
            self.send(pipeline)
            if pipeline.is_waiting:
                waiter = sender
                wait_until(lambda: "b" in self.client_fields(waiter)["flags"] or not waiter.client.is_silent(0.001), self.timeout)
                continue
            are_late |= any(LATE_MODES & set(command.args) for command in pipeline.commands)
            for number, replies in enumerate(self.collect(sender, waiter, LATE_HOPS if are_late else 1)):
                texts = reduce_replies([r for r in replies if not (are_late and is_invalidation(r))], number == pipeline.connection)
                if are_late and not any(pipeline.has(*words) for words in AFFECT_DELIVERY):
                    texts.append(f"invalidated {invalidated_keys(replies)}")
                lines += [f"pipeline {position}, connection {number}: {text}" for text in texts]
            waiter = None
            self.reconnect()
        self.end()
        return [*lines, f"digest {self.control('DEBUG', 'DIGEST')}"]


class RedisRunner(Runner):
    """In an episode with certain words, Redis gets one command at a time, because its results depend on how it reads. While replies
    are unsent, it omits the error of a failed AUTH and may close an unauthenticated connection. It frees the connections that an ACL
    change closes only when it next waits for input."""

    PACED_WORDS = {b"AUTH", b"ACL", b"requirepass", b"REPLY"}

    def run(self, pipelines):
        self.is_paced = any(self.PACED_WORDS & set(command.args) for pipeline in pipelines for command in pipeline.commands)
        return super().run(pipelines)

    def is_idle(self, connection):
        fields = self.client_fields(connection)
        if fields and "c" in fields["flags"] and fields["obl"] == fields["oll"] == "0":  # it would close after a reply, but replies are off
            self.control("CLIENT", "KILL", "ID", connection.id)
        if not fields:  # more input would cause a TCP reset, which discards replies on their way
            connection.can_send = False
        return not fields or (int(fields["tot-net-in"]) == connection.sent_bytes and fields["qbuf"] == "0" and "b" not in fields["flags"])

    def send(self, pipeline):
        connection, pieces = self.connections[pipeline.connection], [data for _, data in self.encoded(pipeline)]
        while self.is_paced and len(pieces) > 1:
            connection.send(pieces.pop(0))
            wait_until(lambda: self.is_idle(connection))
        connection.send(b"".join(pieces))


class BasaltRunner(Runner):
    """Starts the servers of a configuration. After each episode, the replica and the AOF must have the primary's data."""

    def __init__(self, configuration, timeout=30, tier=None, args=None):
        self.configuration, self.timeout, self.tier, self.args = configuration, timeout, tier, args or {}
        self.servers = []

    def start_server(self, shards, args, tls=False):
        args = {"enable-debug-command": "yes", "hz": 500, **self.args, **args}
        self.servers.append(Server(shards=shards, backend=self.configuration.backend, args=args, tls=tls, tier=self.tier))
        return self.servers[-1].start()

    def __enter__(self):
        c = self.configuration
        super().__init__(self.start_server(c.shards, {"appendonly": "yes" if c.aof else "no"}, c.tls), self.timeout)
        self.slow_client = self.admin(self.server.client()) if c.slow_shard else None
        self.slow_replies = 0
        self.on_each_shard = []
        if c.replica:
            args = {"replicaof": ["127.0.0.1", self.server.port], "masteruser": ADMIN[0], "masterauth": ADMIN[1]}
            self.replica = self.start_server(3, args).client(timeout=self.timeout)
            self.check_replica()
        return self

    def __exit__(self, *_):
        with contextlib.ExitStack() as stack:
            while self.servers:
                stack.callback(self.servers.pop().stop)

    def send(self, pipeline):
        """A slow script holds up one shard while the pipeline arrives."""
        if self.slow_client and not pipeline.is_waiting:
            shards = self.configuration.shards
            self.slow_client.send("EVAL_RO", SLOW_SCRIPT, 1, keys_of(len(pipeline.commands) % shards, shards)[0])
            self.slow_replies += 1
        super().send(pipeline)

    def end(self):
        for _ in range(self.slow_replies):
            self.slow_client.reply()
        self.slow_replies = 0
        super().end()

    @staticmethod
    def data(client):
        return client("DEBUG", "DIGEST"), client("FUNCTION", "LIST", "WITHCODE")

    def check_replica(self):
        def is_current():
            ours, theirs = (info_dict(client("INFO", "replication")) for client in (self.control, self.replica))
            return theirs["master_link_status"] == "up" and all(ours[name] == theirs[name] for name in ("master_replid", "master_repl_offset"))

        wait_until(is_current, self.timeout)
        assert self.data(self.replica) == self.data(self.control), "the replica has other data"

    def check_copies(self):
        self.control("REPLICAOF", "NO", "ONE")
        if self.configuration.replica:
            self.check_replica()
        elif self.configuration.aof:  # loading would make a replica start again
            before = self.data(self.control)
            assert self.control("DEBUG", "LOADAOF") == "OK"
            assert self.data(self.control) == before, "the AOF has other data"

    def run(self, pipelines):
        lines = super().run(pipelines)
        self.check_copies()
        return lines

    def run_concurrently(self, seed):
        """Several connections send pipelines at once. Any replies are right, but all must come, and all shards must agree afterwards.
        Returns the number of pipelines."""
        if not self.on_each_shard:
            self.restore_defaults()
            self.on_each_shard = [self.admin(client_on(self.server, shard)) for shard in range(min(self.configuration.shards, 4))]
        self.begin(CONCURRENT_CONNECTIONS)
        for pipelines in concurrent_rounds(seed, CONCURRENT_CONNECTIONS, CONCURRENT_ROUNDS):
            for pipeline in pipelines:
                self.send(pipeline)
            for connection in self.connections:
                connection.receive()
            self.reconnect()
            states = [client.pipeline(*SHARED_STATE) for client in self.on_each_shard]
            assert all(state == states[0] for state in states), f"the shards disagree: {states}"
        self.end()
        self.check_copies()
        return CONCURRENT_CONNECTIONS * CONCURRENT_ROUNDS

    def attempt(self, action, *args):
        """Returns (action's result, None), or (None, what went wrong) after restarting the servers."""
        try:
            result = action(*args)
            assert all(server.is_alive() for server in self.servers), "a server has exited"
            return result, None
        except FAILURES as error:
            problem = f"{type(error).__name__}: {error}\n{''.join(traceback.format_tb(error.__traceback__, -4))}"
        let_time_pass(0.2, "a crashing server may still be writing its report")
        for server in self.servers:
            if not server.is_alive() or server.error_reports():
                problem = f"the server crashed: {server.error_reports()}\n{server.log(25)}"
            server.kill()
        self.__exit__()
        self.__enter__()
        return None, problem

    def check(self):
        for server in self.servers:
            server.check()


def difference(ours, theirs):
    """Describes where two results of Runner.run() begin to differ; None if they are equal."""
    for at, (got, right) in enumerate(itertools.zip_longest(ours, theirs)):
        if got != right:
            return "\n".join(f"{name}\n" + "\n".join(f"    {line[:1500]}" for line in lines[max(at - 1, 0):at + 3])
                             for name, lines in (("Redis:", theirs), ("Basalt:", ours)))
    return None


def compare(basalt, redis, pipelines, tries=1):
    """Returns what is wrong with Basalt's result in one of the tries, or None."""
    try:
        right = redis.run(pipelines)
    except FAILURES as error:
        raise RuntimeError(f"this episode does not run on Redis:\n{describe(pipelines)}") from error
    for _ in range(tries):
        lines, problem = basalt.attempt(basalt.run, pipelines)
        if problem := problem or difference(lines, right):
            return problem
    return None


def explain(basalt, redis, seed, pipelines, problem):
    """Shrinks a failing episode, and returns the report. A crash is only shrunk to a crash."""
    deadline = time.monotonic() + SHRINK_SECONDS_MAX
    kind = problem.partition(":")[0]

    def fails(candidate):
        nonlocal problem
        found = time.monotonic() < deadline and compare(basalt, redis, candidate, tries)
        if found and found.startswith(kind):
            problem = found
            return True
        return False

    tries = 1
    tries = 1 if all(fails(pipelines) for _ in range(3)) else 8
    pipelines = shrink(pipelines, fails, SHRINK_RUNS_MAX)
    return f"seed {seed}, configuration {basalt.configuration}\n{describe(pipelines)}\n{problem}"
