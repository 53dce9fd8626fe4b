"""Starts atomic slot migrations, holds them at a chosen point, and reads their state."""

import contextlib
import socket
import threading

import pytest

from support.resp import info_dict
from support.sample_data import pairs
from support.wait import wait_until

# The first of two nodes owns slots 0-8191. {b} is slot 3300, {f} is 3168 and {c}, which stays, is 7365.
SLOTS = (0, 3200, 3300, 7000)
KEYS = [f"{{{tag}}}{i}" for tag in "bf" for i in range(150)]


def status(node):
    tasks = node("CLUSTER", "MIGRATION", "STATUS", "ALL")
    return {name.decode(): value.decode() if isinstance(value, bytes) else value for name, value in pairs(tasks[0] if tasks else []).items()}


def start(node, slots=SLOTS):
    assert isinstance(reply := node("CLUSTER", "MIGRATION", "IMPORT", *slots), bytes), reply
    return reply.decode()


def wait_for_state(node, state):
    wait_until(lambda: status(node).get("state") == state)


def stored_keys(node):
    """Includes hidden keys."""
    return int(info_dict(node("INFO", "keyspace")).get("db0", "keys=0").split(",")[0][5:])


class Gate:
    """A proxy before a node's client port. It holds each connection's data from `marker` on, or from a | in it, until opened."""

    def __init__(self, node, marker):
        self.node, self.reached, self.opened = node, threading.Event(), threading.Event()
        self.marker, self.held_from = marker.replace("|", "").encode(), max(0, marker.find("|"))
        self.edit = bytes  # gets the data that is held or follows, and returns what to forward
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self.accept, daemon=True).start()

    def announce_to(self, other):
        self.node("CONFIG", "SET", "cluster-announce-port", self.port)
        wait_until(lambda: f":{self.port}@" in other.nodes()[self.node.id].address)

    def accept(self):
        with contextlib.suppress(OSError), self.listener:
            while True:
                ends = self.listener.accept()[0], socket.socket()
                ends[1].connect_ex(("127.0.0.1", self.node.port))
                for pair in (ends, ends[::-1]):
                    threading.Thread(target=self.copy, args=pair, daemon=True).start()

    def copy(self, source, sink):
        tail = b""
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                if (at := (tail + data).find(self.marker)) >= 0:
                    passed = max(0, at + self.held_from - len(tail))
                    sink.sendall(data[:passed])
                    data = data[passed:]
                    self.reached.set()
                    self.opened.wait()
                sink.sendall(self.edit(data))
                tail = (tail + data)[-len(self.marker):]
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)


@pytest.fixture
def start_until():
    """Writes KEYS, starts their migration, and returns its Gate once the marker has been reached.

    The source's replicas also reconnect through the Gate. Pass them as `replicas` if the source needs their acknowledgements."""
    gates = []

    def run(source, dest, marker, slots=SLOTS, replicas=()):
        gates.append(gate := Gate(source, marker))
        assert set(source.client.pipeline(*[("SET", key, 1) for key in KEYS])) == {"OK"}
        gate.announce_to(dest)
        for replica in replicas:
            wait_until(lambda: replica.follows(gate))
        start(dest, slots)
        wait_until(gate.reached.is_set)
        return gate

    yield run
    for gate in gates:
        gate.opened.set()
        gate.listener.shutdown(socket.SHUT_RDWR)


def move_keys(source, dest, slot):
    assert dest("CLUSTER", "SETSLOT", slot, "IMPORTING", source.id) == source("CLUSTER", "SETSLOT", slot, "MIGRATING", dest.id) == "OK"
    while keys := source("CLUSTER", "GETKEYSINSLOT", slot, 3):
        assert source("MIGRATE", "127.0.0.1", dest.port, "", 0, 30000, "KEYS", *keys) in ("OK", "NOKEY")
    assert [node("CLUSTER", "SETSLOT", slot, "NODE", dest.id) for node in (dest, source)] == ["OK", "OK"]


def move_atomically(source, dest, slot):
    task = start(dest, (slot, slot))
    wait_until(lambda: all((status(node).get("id"), status(node).get("state")) == (task, "completed") for node in (source, dest)))
