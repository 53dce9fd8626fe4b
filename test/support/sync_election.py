"""Helpers for the tests of elections and restarts in a group with min-replicas-to-ack."""

import contextlib
import re
import signal

from support.resp import Closed, info_dict
from support.sentinel import fields
from support.wait import wait_until

STATE_FILE = "group-dump.rdb.state"
SLOT_BYTES = 8192  # of the state file: two durable slots, and the mirror
SYNC = {"min-replicas-to-ack": 1, "min-replicas-ack-timeout": 60000}
SYNC_LINES = [f"{name} {value}" for name, value in SYNC.items()]
ALWAYS = ["appendonly yes", "appendfsync always"]


def ask(node, *command):
    """Repeats a harmless command if a sentinel disconnects the client."""
    while True:
        with contextlib.suppress(Closed, ConnectionResetError):
            return node(*command)


def state(node):
    return info_dict(ask(node, "INFO", "replication"))


def term_of(node):
    return int(state(node)["acceptor"].split("-")[2])


def saved_record(node):
    """The numbers in the latest durable slot of the state file: ID, promise, term, version, offset and so on."""
    data = (node.data_dir / STATE_FILE).read_bytes()
    slot = max(data[:SLOT_BYTES], data[SLOT_BYTES:2 * SLOT_BYTES], key=lambda slot: int.from_bytes(slot[8:16], "little"))
    return re.search(rb"\d{19}(-\d+){6}", slot)[0].decode().split("-")


def block_state_file(directory):
    """Puts a directory in its place, and returns the function that removes that."""
    def replace():
        (directory / STATE_FILE).unlink()
        with contextlib.suppress(FileExistsError):  # the node has written it again
            (directory / STATE_FILE).mkdir()
            return True

    wait_until(replace)
    return (directory / STATE_FILE).rmdir


def increment(primary):
    """Waits until the primary has the replicas to accept a write."""
    wait_until(lambda: ask(primary, "SET", "b", 1) == "OK")
    return primary("INCR", "a")


def wait_for_membership(*nodes, replicas=None):
    wait_until(lambda: all(state(node).get("member_replicas") == str(replicas or len(nodes) - 1) for node in nodes))


def deploy(site, *lines_of_each):
    """Returns the data nodes and the sentinel."""
    nodes = [site.add_data(*SYNC_LINES, "shards 2", *lines, program=None) for lines in lines_of_each]
    sentinel = site.add_sentinel(quorum=1)
    site.wait_for_discovery()
    wait_for_membership(*nodes)
    return *nodes, sentinel


def force_failover(sentinel, *replicas):
    """Returns those that are promoted."""
    assert sentinel("SENTINEL", "DEBUG", "ping-period", 10000, "info-period", 10000) == "OK"  # so that a stall excludes no replica
    wait_until(lambda: sentinel("SENTINEL", "FAILOVER", "m", "FORCE") == "OK")
    return wait_until(lambda: [node for node in replicas if state(node)["role"] == "master"])


def members(node):
    return sorted((member["address"], member["state"], member["link"]) for member in map(fields, node("REPLGROUP", "MEMBERS")))


def lose_page_cache(node):
    """Like a restart of the machine, this invalidates the slot of the state file that is never fsynced."""
    with open(node.data_dir / STATE_FILE, "r+b") as file:
        file.seek(2 * SLOT_BYTES)
        file.write(bytes(SLOT_BYTES))


def write_to_all(primary, replicas):
    value = increment(primary)
    with primary.client() as client:
        wait_until(lambda: client.pipeline("SET b 1", f"WAIT {replicas} 0") == ["OK", replicas])
    return value


def wait_for_aofs(primary, replicas):
    """A replica writes its AOF anew after a full sync."""
    wait_until(lambda: primary.client().pipeline("SET b 1", f"WAITAOF 0 {replicas} 2000")[1][1] == replicas)


def crash(*nodes):
    for node in nodes:
        node.process.send_signal(signal.SIGSTOP)
    for node in nodes:
        node.kill()


def await_failover(site, nodes):
    """Returns the node that accepts writes."""
    site.detect_quickly()
    primary = wait_until(lambda: next((node for node in nodes if ask(node, "SET", "b", 1) == "OK"), None), seconds=90)
    site.wait_for_primary(primary)
    return primary
