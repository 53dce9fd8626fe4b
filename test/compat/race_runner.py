"""Runs a program of race_program.py once: as it is written, so that its steps race, or one step at a time in a given order.

The *outcome* of a run is what the client has seen: replies, messages, the contents of its caches, and the keys at the end. It is a
set of pairs of a label and a text.
"""

import contextlib
import functools
import itertools
import os
import random
import re
import select
import shutil
import signal

from race_program import (
    CONNECTIONS,
    KEY_EVENTS,
    LIBRARIES,
    SENDS,
    Fault,
    Kind,
    commands,
    dump_line,
    durable_steps,
    next_on_connection,
)
from support.placement import owner, shard_of
from support.resp import Error, Push, encode
from support.server import Server, is_redis
from support.wait import let_time_pass, wait_for_info, wait_until

ARGS = {"enable-debug-command": "yes", "repl-diskless-sync-delay": 0}
AOF = {"appendonly": "yes", "auto-aof-rewrite-percentage": 0}
AOF_DIRECTORY = "appendonlydir"
MESSAGES = (b"message", b"pmessage", b"smessage")
CACHED = "cached"
STATEFUL = ("SUBSCRIBE", "TRACKING", "WATCH")


@functools.lru_cache(maxsize=1024)
def encoded(lines):
    return b"".join(encode(*command) for command in commands(lines))


def show(reply):
    if isinstance(reply, Error):
        return f"({reply.code})"
    if isinstance(reply, (list, tuple)):
        return f"[{' '.join(map(show, reply))}]"
    return reply.decode() if isinstance(reply, bytes) else "nil" if reply is None else str(reply)


def show_reply(line, reply):
    """Leaves out what differs between correct runs."""
    if line == "TIME":
        return "time"
    return show(sorted(reply) if line.startswith("KEYS") else reply)


def call(client, lines):
    client.send_raw(encoded(tuple(lines)))
    return [client.reply() for _ in lines]


def prepare(client, *requests):
    replies = client.pipeline(*requests)
    assert not any(isinstance(reply, Error) for reply in replies), replies


class Connection:
    """A RESP3 connection on a given shard, with the messages that it has received and the keys that it may cache."""

    def __init__(self, server, shard):
        self.client = server.client(resp=3)
        server.clients.remove(self.client)  # there may be millions
        self.id = self.client("CLIENT", "ID")
        if not is_redis(server.program):
            wait_until(lambda: self.client("DEBUG", "MOVE-CLIENT", self.id, shard) == "OK" and shard_of(self.client) == shard)
        self.poller = select.poll()
        self.poller.register(self.client.sock, select.POLLIN)
        self.messages, self.cache = [], set()

    def read_frame(self):
        """Returns a list of the reply, which is empty if the frame was a message or an invalidation."""
        frame = self.client.read()
        if isinstance(frame, Push) and frame[0] == b"invalidate":
            self.cache -= self.cache if frame[1] is None else {key.decode() for key in frame[1]}
        elif isinstance(frame, Push) and frame[0] in MESSAGES:
            self.messages.append(frame)
        else:
            return [frame]
        return []

    def replies(self, count):
        found = []
        while len(found) < count:
            found += self.read_frame()
        return found

    def arrived_replies(self):
        found = []
        while not found and (self.client.buffer or self.poller.poll(0)):
            found += self.read_frame()
        return found

    def catch_up(self):
        self.client.send("PING")
        self.replies(1)

    def take_messages(self):
        """Events of different keys have no order among each other."""
        messages, self.messages = self.messages, []
        return sorted(messages, key=lambda message: message[1] if message[1].startswith(KEY_EVENTS.encode()) else b"")


class Deployment:
    """The servers on which programs with one fault, or with none, run. `redis` is the binary for a Redis replica."""

    def __init__(self, binary, redis, shards, backend, fault):
        self.shards, self.backend, self.fault = shards, backend, fault
        self.primary = self.new_server(binary, AOF if fault in (Fault.RESTART, Fault.COPY) else {})
        replica = {Fault.OWN_REPLICA: binary, Fault.REDIS_REPLICA: redis}.get(fault)
        self.replica = replica and self.new_server(replica, {})
        self.servers = list(filter(None, (self.primary, self.replica)))
        self.connections = {}
        self.admin = self.program = self.placement = None

    def new_server(self, binary, args):
        return Server(binary, self.shards, self.backend, ARGS | args | ({} if is_redis(binary) else {"move-clients": "no"}))

    def stop(self):
        self.close_connections()
        with contextlib.ExitStack() as stack:
            for server in self.servers:
                stack.callback(server.stop)
                stack.callback(server.check)

    def close_connections(self):
        for connection in self.connections.values():
            connection.client.close()
        self.connections.clear()

    def start(self):
        self.admin, self.program = self.primary.start().client(), None
        if self.replica:
            if not self.replica.process:
                self.replica.start()
            with self.replica.client() as replica:
                prepare(replica, ("REPLICAOF", "127.0.0.1", self.primary.port))
                wait_for_info(replica, "replication", "master_link_status", "up")

    def place(self, program):
        """Gives each connection a shard of its own while there are enough. The keys' owners are likelier than the others."""
        rng = random.Random(program.seed)
        count = self.primary.shards
        shards = list(dict.fromkeys([owner(key, count) for key in program.keys] + rng.sample(range(count), count)))[:CONNECTIONS]
        rng.shuffle(shards)
        self.placement = list(itertools.islice(itertools.cycle(shards), CONNECTIONS))

    def load(self, program):
        self.close_connections()
        self.place(program)
        events = "KA" if program.mentions(KEY_EVENTS) else ""
        prepare(self.admin, "FLUSHALL", ("CONFIG", "SET", "notify-keyspace-events", events), ("FUNCTION", "LOAD", "REPLACE", LIBRARIES["run"]))
        if program.ballast:
            prepare(self.admin, ("DEBUG", "POPULATE", program.ballast, "ballast"))
        self.program = program

    def reset(self, program):
        """Gives the keys, the libraries and the connections their initial state."""
        if not self.primary.process:
            self.start()
        if program is not self.program:
            self.load(program)
        if program.mentions("FCALL count"):
            prepare(self.admin, ("FUNCTION", "LOAD", "REPLACE", LIBRARIES["count"]))
        call(self.admin, ("DEL " + " ".join(program.keys), *program.setup))
        if self.replica:
            assert call(self.admin, ("SET mark 1", "DEL mark", "WAIT 1 25000"))[-1] == 1
        for number in {action.connection for action in program.actions} - {None} - self.connections.keys():
            self.connections[number] = Connection(self.primary, self.placement[number])

    def kill(self):
        self.primary.check()
        self.primary.kill()
        self.close_connections()

    def survivor(self):
        """Kills the primary, and returns a connection to the server that takes its place."""
        self.kill()
        if self.fault is Fault.RESTART:
            self.start()
            return self.primary.client()
        replica = self.replica.client()
        wait_for_info(replica, "replication", "master_link_status", "down")
        prepare(replica, "REPLICAOF NO ONE")
        return replica


class LiveCopy:
    """Copies the AOF of a running server as an archiver does: it lists the files, and then reads one after the other."""

    def __init__(self, deployment):
        self.source = deployment.primary.data_dir / AOF_DIRECTORY
        self.server = deployment.new_server(deployment.primary.program, AOF)
        (self.server.data_dir / AOF_DIRECTORY).mkdir()
        self.names = os.listdir(self.source)
        random.shuffle(self.names)

    def advance(self, actions_left):
        for _ in range(-(-len(self.names) // actions_left)):
            name = self.names.pop()
            with contextlib.suppress(FileNotFoundError):  # a temporary file
                shutil.copyfile(self.source / name, self.server.data_dir / AOF_DIRECTORY / name)


class Run:
    def __init__(self, deployment, program):
        deployment.reset(program)
        self.deployment, self.program = deployment, program
        self.connections, self.admin = deployment.connections, deployment.admin
        self.pending = {}  # connection: the index of the action whose replies it has yet to read
        self.closed = []  # the IDs of connections
        self.seen = {}
        self.is_frozen = False
        self.copy = None

    def note_replies(self, index, replies):
        action = self.program.actions[index]
        if action.kind is not Kind.SLOW:
            self.seen[f"reply to {index}"] = "; ".join(map(show_reply, action.lines, replies))
        if action.key:
            self.connections[action.connection].cache.add(action.key)

    def read_replies(self, number):
        index = self.pending.pop(number)
        self.note_replies(index, self.connections[number].replies(len(self.program.actions[index].lines)))

    def has_been_answered(self, number):
        """Whether the blocking command of this connection has got its reply."""
        if replies := self.connections[number].arrived_replies():
            self.note_replies(self.pending.pop(number), replies)
        return bool(replies)

    def listing(self, connection_id):
        return self.admin("CLIENT", "LIST", "ID", connection_id)

    def wait_until_blocked_or_answered(self, number):
        wait_until(lambda: self.has_been_answered(number) or re.search(rb" flags=\w*b", self.listing(self.connections[number].id)))

    def freeze(self):
        pid = self.deployment.primary.process.pid
        os.kill(pid, signal.SIGSTOP)
        os.waitid(os.P_PID, pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
        self.is_frozen = True

    def thaw(self):
        if self.is_frozen:
            os.kill(self.deployment.primary.process.pid, signal.SIGCONT)
        self.is_frozen = False

    def act(self, index):
        action = self.program.actions[index]
        connection = self.connections.get(action.connection)
        match action.kind:
            case kind if kind in SENDS:
                connection.client.send_raw(encoded(tuple(action.lines)))
                self.pending[action.connection] = index
            case Kind.AWAIT:
                self.thaw()
                self.read_replies(action.connection)
            case Kind.CLOSE:
                connection.client.close()
                self.closed.append(self.connections.pop(action.connection).id)
                self.pending.pop(action.connection, None)
            case Kind.LOOK:
                connection.arrived_replies()
                if action.key in connection.cache:
                    self.seen[f"look {index}"] = CACHED
            case Kind.PAUSE:
                self.thaw()
                let_time_pass(action.seconds, "the program says so")
            case Kind.FREEZE:
                self.freeze()
            case Kind.COPY:
                self.copy = LiveCopy(self.deployment)

    def unblock(self, number):
        wait_until(lambda: self.has_been_answered(number) or self.admin("CLIENT", "UNBLOCK", self.connections[number].id) == 1)
        if number in self.pending:
            self.read_replies(number)

    def finish(self):
        """Waits until each step has ended, notes what has reached the connections, and resets them."""
        blocking = [number for number, index in sorted(self.pending.items()) if self.program.actions[index].kind is Kind.BLOCK]
        for number in sorted(self.pending.keys() - blocking):
            self.read_replies(number)
        wait_until(lambda: not any(map(self.listing, self.closed)))
        for number in blocking:
            self.wait_until_blocked_or_answered(number)
        for number in blocking:
            if number in self.pending:
                self.unblock(number)
        for number in stateful_connections(self.program) & self.connections.keys():
            connection = self.connections[number]
            connection.catch_up()
            self.seen |= {f"{key} in connection {number} at the end": CACHED for key in connection.cache}
            if messages := connection.take_messages():
                self.seen[f"messages to connection {number}"] = show(messages)
            connection.client.send_raw(encoded(("RESET", "HELLO 3")))
            connection.replies(2)
            connection.cache.clear()

    def keys(self, client):
        keys = self.program.keys
        return dict(zip(keys, map(show, call(client, [dump_line(key) for key in keys])), strict=True))

    def keys_at_end(self):
        if self.program.fault not in (None, Fault.COPY):
            with self.deployment.survivor() as survivor:
                return self.keys(survivor)
        self.finish()
        return self.keys(self.copy.server.start().client() if self.copy else self.admin)


@functools.lru_cache(maxsize=4)
def stateful_connections(program):
    return {action.connection for action in program.actions if any(word in line for line in action.lines for word in STATEFUL)}


def race(deployment, program):
    """Runs the program as it is written, and returns its outcome."""
    run = Run(deployment, program)
    try:
        for index in range(len(program.actions)):
            run.act(index)
            if run.copy:
                run.copy.advance(len(program.actions) - index)
        run.thaw()
        keys = run.keys_at_end()
        return frozenset((run.seen | keys).items())
    finally:
        if run.copy:
            run.copy.server.stop()


def take_step(run, index):
    """Returns once Redis has run the step."""
    action = run.program.actions[index]
    number = action.connection
    if action.kind is Kind.LOOK:
        run.connections[number].catch_up()
    run.act(index)
    if action.kind is Kind.BLOCK:
        run.wait_until_blocked_or_answered(number)
    elif action.kind is Kind.CLOSE:
        wait_until(lambda: not run.listing(run.closed[-1]))
    elif action.kind in SENDS:
        run.read_replies(number)


def surviving_keys(run, order):
    """Runs the steps unit by unit, and yields the keys after each prefix that has all durable steps."""
    owed = durable_steps(run.program)
    if not owed:
        yield run.keys(run.admin)
    for index in order:
        action, replies = run.program.actions[index], []
        for count, unit in enumerate(action.units, 1):
            replies += call(run.connections[action.connection].client, unit)
            if count == len(action.units):
                owed.discard(index)
            if not owed:
                yield run.keys(run.admin)
        run.note_replies(index, replies)


def serial_outcomes(deployment, program, order):
    """The outcomes that this order of whole steps explains. With a fault, there is one for each prefix that may survive."""
    run = Run(deployment, program)
    if program.fault:
        states = list(surviving_keys(run, order))
    else:
        for index in order:
            take_step(run, index)
        run.finish()
        states = [run.keys(run.admin)]
    unread = (Kind.CLOSE,) if program.fault in (None, Fault.COPY) else (Kind.CLOSE, None)
    for index in order:
        if next_on_connection(program, index)[1] in unread:
            run.seen.pop(f"reply to {index}", None)
    return [frozenset((run.seen | keys).items()) for keys in states]
