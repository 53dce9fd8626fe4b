"""Runs the steps of random_commands.py on a server, and reduces its replies and events to what must be equal."""

import re
import time

from random_commands import templates_of
from script import reduce, tolerance, unordered
from support.resp import Client, Error, Map, encode, parse

CHUNK_STEPS = 40
END = b"end of a chunk"
EVENT = re.compile(rb"\*4\r\n\$8\r\npmessage\r\n\$3\r\n__\*\r\n\$\d+\r\n__(\w+)@(\d+)__:(.*?)\r\n\$\d+\r\n(.*?)\r\n(?=\*[34]\r\n\$)", re.DOTALL)
# Extracts the key from the rest of the channel and the message, for each kind of channel.
EVENT_KEYS = {
    b"keyspace": lambda rest, message: rest,
    b"keyevent": lambda rest, message: message,
    b"subkeyspace": lambda rest, message: rest,
    b"subkeyevent": lambda rest, message: message.split(b"|")[0].partition(b":")[2],
    b"subkeyspaceitem": lambda rest, message: rest.split(b"\n")[0],
    b"subkeyspaceevent": lambda rest, message: rest.partition(b"|")[2],
}
ABSOLUTE_SECONDS_MIN = 2e10  # the templates' absolute times are later; their TTLs end sooner
CLOCK_MS_MIN = 1e12
IDLE_FIELDS = (b"idle", b"inactive", b"seen-time", b"active-time")


def ttl(reply, args):
    """Rounds a TTL to the 1,000 seconds of which the templates' are multiples. Absolute times stay exact."""
    if isinstance(reply, list):
        return [ttl(item, args) for item in reply]
    if not isinstance(reply, int) or reply < 0:
        return reply
    seconds = reply / 1000 if args[0].lstrip(b"H").startswith(b"P") else reply
    if seconds > ABSOLUTE_SECONDS_MIN:
        return "absolute" if args[0].endswith(b"TTL") else reply
    return round((seconds if args[0].endswith(b"TTL") else seconds - time.time()) / 1000)


def without_idle_times(reply):
    """The third item of a pending or claimed entry is an idle time, unless it is -1."""
    if not isinstance(reply, (list, tuple)):
        return reply
    if len(reply) == 4 and isinstance(reply[2], int):
        return [*reply[:2], min(reply[2], 0), reply[3]]
    return [without_idle_times(item) for item in reply]


def xinfo(reply):
    """Removes times, and the size of Redis's radix tree."""
    if isinstance(reply, Map):
        reply = [item for pair in reply for item in pair]
    if not isinstance(reply, list):
        return "time" if isinstance(reply, int) and CLOCK_MS_MIN < reply < 10 * CLOCK_MS_MIN else reply
    return [min(item, 0) if name in (*IDLE_FIELDS, b"radix-tree-keys", b"radix-tree-nodes") else xinfo(item) for name, item in zip([None, *reply], reply)]


def flat(reply):
    return [leaf for item in reply for leaf in flat(item)] if isinstance(reply, list) else [reply]


# Modes beside those of script.py.
REDUCERS = {
    "exact": lambda reply, args: reply,
    "ttl": ttl,
    "flat": lambda reply, args: sorted(flat(reply), key=repr),
    "pending": lambda reply, args: without_idle_times(reply),
    "claimed": lambda reply, args: unordered(without_idle_times(reply)),  # ordered by the millisecond of delivery
    "xinfo": lambda reply, args: xinfo(reply),
}


def read_until(client, end):
    """Returns all data up to and including `end`, after which the server sends nothing."""
    data = b""
    while not data.endswith(end):
        more = client.sock.recv(1 << 20)
        assert more, "the server closed the connection"
        data += more
    return data


def reduce_reply(reply, mode, args, module, numbers):
    """Appends (value, tolerance) to `numbers` for those that are compared apart."""
    if mode in REDUCERS:
        return REDUCERS[mode](reply, args)
    reduced = reduce(reply, mode, module)
    if not tolerance(mode):
        return reduced
    numbers += [(number, tolerance(mode)) for number in reduced[1]]
    return reduced[0]


def reduce_replies(commands, data, module):
    """Returns a text and a list of inexact numbers for each command."""
    texts, at, queued = [], 0, []
    for mode, args in commands:
        reply, end = parse(data, at)
        numbers = []
        if reply == "QUEUED":
            queued.append((mode, args))
        if args[0] == b"MOVE" and len(args) > 3 and reply == "ERR syntax error":  # Valkey's error; in Redis 8.8, MOVE has no option
            kept = type(data)(b"-ERR wrong number of arguments for 'move' command\r\n")
        elif mode == "exec" and isinstance(reply, list):
            kept = [item if isinstance(item, Error) else reduce_reply(item, *command, module, numbers)
                    for command, item in zip(queued, reply, strict=True)]
        elif mode in ("exact", "exec") or reply == "QUEUED" or isinstance(reply, Error if tolerance(mode) else str):
            kept = data[at:end]
        else:
            kept = reduce_reply(reply, mode, args, module, numbers)
        texts.append((repr(kept), numbers))
        queued = [] if mode == "exec" else queued
        at = end
    return texts


def reduce_events(data, without):
    """Returns the events in order for each key. XREAD of Redis repeats `keymiss`."""
    by_key = {}
    for event in EVENT.findall(data):
        kind, _, rest, message = event
        if (rest if kind == b"keyevent" else message) in without:
            continue
        events = by_key.setdefault(EVENT_KEYS[kind](rest, message), [])
        if b"keymiss" not in event or events[-1:] != [event]:
            events.append(event)
    return [repr((key, [b" ".join(event) for event in events])) for key, events in sorted(by_key.items())]


def run_steps(server, steps, resp, module):
    """Pipelines the steps in chunks. Yields for each its commands, and (text, numbers) of its replies, its events and the data set."""
    digest_command = ("PING",) if "DIGEST" in templates_of(module).without else ("DEBUG", "DIGEST")
    with Client(server.port, resp=resp) as client, Client(server.port) as subscriber:
        client.pipeline(*(args for _, args in steps[0]))
        subscriber.pipeline(("PSUBSCRIBE", "__*"), ("SUBSCRIBE", END))
        for first in range(1, len(steps), CHUNK_STEPS):
            commands = [command for step in steps[first:first + CHUNK_STEPS] for command in step]
            client.send_raw(b"".join(encode(*args) for _, args in commands) + encode("ECHO", END))
            replies = reduce_replies(commands, read_until(client, END + b"\r\n"), module)
            digest, _ = client.pipeline(digest_command, ("PUBLISH", END, "."))
            events = reduce_events(read_until(subscriber, END + b"\r\n$1\r\n.\r\n"), {word.encode() for word in templates_of(module).without})
            yield commands, replies + [(text, []) for text in (*events, f"digest {digest}")]
