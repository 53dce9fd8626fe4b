"""Runs all command scripts on Basalt and Redis and compares keyspace notifications and the dirty counter.

Events are compared in order per key; a multi-key command may emit the events of different shards in any order. Not
compared: the timing of expiry, duplicate keymiss events from Redis, and the keymiss with which RediSearch 8.8.0 precedes
the deletion of a key that has an index's prefix.
"""

from pathlib import Path

import pytest

from script import SectionRunner, read_script
from support.resp import info_dict

SECTIONS = [section for path in sorted(Path(__file__).parent.glob("scripts/*.txt")) for section in read_script(path)
            if 2 in section.resps and section.has_same_events and path.stem not in ("protocol", "cluster")]
CHANNELS = "__key*@*__:*"
END = b"end of a command"


class EventCollector:
    """Collects the keyspace notifications of each command."""

    def __init__(self, server):
        self.sender = server.client()
        self.sender("CONFIG", "SET", "notify-keyspace-events", "KEAnm")
        self.client = server.client()
        self.client("PSUBSCRIBE", CHANNELS)
        self.client("SUBSCRIBE", END)

    def received(self):
        self.sender("PUBLISH", END, "")
        events = []
        while True:
            message = self.client.read()
            if message[0] == b"message":
                return events
            events.append((bytes(message[2]).decode("latin-1"), bytes(message[3]).decode("latin-1")))

    def changes(self):
        return int(info_dict(self.sender("INFO", "persistence"))["rdb_changes_since_last_save"])

    def close(self):
        self.sender("CONFIG", "SET", "notify-keyspace-events", "")
        self.sender.close()
        self.client.close()


def comparable(events):
    """Filters out the events that are allowed to differ."""
    kept = []
    for channel, text in events:
        where, name = channel.split(":", 1)
        key, event = (text, name) if where.startswith("__keyevent") else (name, text)
        is_duplicate = event == "keymiss" and (key, channel, text) in kept
        if event != "expired" and not is_duplicate:
            kept.append((key, channel, text))
    return "; ".join(" ".join(event[1:]) for event in sorted(kept, key=lambda event: event[0]))


def without_miss_of_deletion(events):
    """Drops the two messages of a keymiss event that comes just before the key's del."""
    is_one_key = len(events) == 4 and events[0][0] == events[2][0]  # the channels in __keyspace
    return events[2:] if is_one_key and (events[0][1], events[2][1]) == ("keymiss", "del") else events


def run_with_events(server, section, expected=None):
    """Returns the events of each line, the total dirty count, and the output of the raw lines. Only Basalt has `expected`."""
    with server.client() as client:
        client("FLUSHALL")
    collector = EventCollector(server)
    runner = SectionRunner(server, 2)
    events, outputs = [], []
    changes = -collector.changes()
    try:
        for line in section.lines:
            if line.args[0] == b"@raw":
                outputs.append(runner.step(line, expected[len(outputs)] if expected else None)[:2])
            else:
                runner.step(line)
            received = collector.received()
            events.append(comparable(without_miss_of_deletion(received) if expected is None else received))
        changes += collector.changes()
    finally:
        runner.close(section)
        collector.close()
    return events, changes, outputs


@pytest.mark.parametrize("server", [(7, "io_uring")], indirect=True, ids=["7-io_uring"])
@pytest.mark.parametrize("section, peer_module", [pytest.param(section, section.module, id=section.name) for section in SECTIONS])
def test_notifications_match_redis(section, server, reference):
    theirs, their_changes, outputs = reference(section.name, section.inputs, lambda redis: run_with_events(redis, section))
    ours, our_changes, _ = run_with_events(server, section, outputs)
    found = [f"{Path(section.path).name}:{line.number}: {line.text}\n    Redis : {b}\n    Basalt: {a}"
             for line, a, b in zip(section.lines, ours, theirs) if a != b]
    assert not found, f"the events of {len(found)} commands differ:\n" + "\n".join(found)
    assert our_changes == their_changes, "the dirty counters differ"
