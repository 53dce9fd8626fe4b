"""Counts the messages between shards and the global stops that some commands cause."""

import re
from contextlib import contextmanager
from types import SimpleNamespace

from support.resp import info_dict


def read_counters(client):
    info = info_dict(client("INFO", "threads", "stats"))
    messages = sum(int(re.search(r"messages=(\d+)", line)[1]) for name, line in info.items() if re.fullmatch(r"shard_\d+", name))
    return messages, int(info["global_stops"])


@contextmanager
def counting(client):
    """Afterwards the result has `messages` and `global_stops`. The messages of INFO itself are subtracted."""
    result = SimpleNamespace()
    first, before = read_counters(client), read_counters(client)
    yield result
    after = read_counters(client)
    result.messages = after[0] - before[0] - (before[0] - first[0])
    result.global_stops = after[1] - before[1]


def global_stops(client):
    return read_counters(client)[1]
