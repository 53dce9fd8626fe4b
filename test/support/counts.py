"""Counts the messages between shards, the stops and the rollbacks that some commands cause."""

import re
import statistics
from contextlib import contextmanager
from types import SimpleNamespace

from support.resp import info_dict
from support.stall import wait_until_idle


def read_counters(client):
    info = info_dict(client("INFO", "threads", "stats"))
    lines = [line for name, line in info.items() if re.fullmatch(r"shard_\d+", name)]
    return SimpleNamespace(messages=sum(int(re.search(r"messages=(\d+)", line)[1]) for line in lines),
                           wakes=sum(int(re.search(r"wakes=(\d+)", line)[1]) for line in lines),
                           txns=sum(int(re.search(r"txns=(\d+)", line)[1]) for line in lines),
                           stops=[int(re.search(r"stops=(\d+)", line)[1]) for line in lines],
                           global_stops=int(info["global_stops"]), rollbacks=int(info["script_rollbacks"]), borrowers=int(info.get("borrowers", 0)))


@contextmanager
def counting(client):
    """Afterwards the result has `messages`, `txns`, `global_stops`, `rollbacks`, `borrowers`, `stopped`, a set of shards, and `shard_stops`,
    which counts a stop once for each of its shards. INFO does not count its own messages.

    Turns the slow log off and leaves it off. Any command is slow if its thread is preempted, and the key's owner then sends
    the entry to the client's shard, which would count as a message."""
    if b"-1" not in client("CONFIG", "GET", "slowlog-log-slower-than"):
        assert client("CONFIG", "SET", "slowlog-log-slower-than", -1) == "OK"
        read_counters(client)  # every shard has now received the messages of CONFIG SET
    result = SimpleNamespace()
    before = read_counters(client)
    yield result
    after = read_counters(client)
    result.messages = after.messages - before.messages
    result.txns = after.txns - before.txns
    result.global_stops = after.global_stops - before.global_stops
    result.rollbacks = after.rollbacks - before.rollbacks
    result.borrowers = after.borrowers - before.borrowers
    result.shard_stops = sum(after.stops) - sum(before.stops)
    result.stopped = {shard for shard, count in enumerate(after.stops) if count != before.stops[shard]}


def at_rest(server, measure):
    """The median of five results of measure(). A shard that is awake gets a message instead of a visit, so each begins when all are
    asleep. Give the server `hz 1`: a tick then disturbs at most one result in a second."""
    return statistics.median(wait_until_idle(server) or measure() for _ in range(5))


def stop_count(client):
    return int(info_dict(client("INFO", "stats"))["global_stops"])


def rollback_count(client):
    return int(info_dict(client("INFO", "stats"))["script_rollbacks"])
