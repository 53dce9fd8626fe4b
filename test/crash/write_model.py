"""Random write commands and a reference model, used to find which prefix of the commands survived a crash.

The command order must be known: either commands are sent one at a time, or each PipelineWriter uses its own keys.
"""

import random
import threading

from support.resp import Client, Closed, Error, encode, parse

KEYS = 40


class Model(dict):
    """Reference model of a database under SET, MSET, MSETNX, DEL, INCR, APPEND, RENAME and COPY."""

    def apply(self, command):
        """Runs one command; returns the keys that it may have changed."""
        name, *args = command
        method = self.delete if name == "DEL" else getattr(self, name.lower())
        return method(*args)

    def set(self, key, value):
        self[key] = value
        return (key,)

    def mset(self, *args):
        for key, value in zip(args[::2], args[1::2]):
            self[key] = value
        return args[::2]

    def msetnx(self, *args):
        if any(key in self for key in args[::2]):
            return ()
        return self.mset(*args)

    def delete(self, *keys):
        for key in keys:
            self.pop(key, None)
        return keys

    def incr(self, key):
        self[key] = str(int(self.get(key, "0")) + 1)
        return (key,)

    def append(self, key, text):
        self[key] = self.get(key, "") + text
        return (key,)

    def rename(self, source, target):
        if source not in self:
            return ()
        value = self.pop(source)
        self[target] = value
        return (source, target)

    def copy(self, source, target, _replace):
        if source not in self:
            return ()
        self[target] = self[source]
        return (target,)

    def flushall(self):
        keys = tuple(self)
        self.clear()
        return keys


def random_command(rng, prefix, number, key_count=KEYS, padding_bytes=0):
    """A command on keys that begin with prefix; `number` makes its values unique."""

    def key():
        return f"{prefix}{rng.randrange(key_count)}"

    def padded(value):
        return value + rng.randbytes(padding_bytes // 2).hex()

    roll = rng.random()
    if roll < 0.40:
        return ("SET", key(), padded(f"v{number}"))
    if roll < 0.62:
        count = rng.randint(2, 5)
        return ("MSET", *[word for i in range(count) for word in (key(), padded(f"m{number}.{i}"))])
    if roll < 0.70:
        return ("DEL", key(), key())
    if roll < 0.80:
        return ("INCR", f"{prefix}counter{rng.randrange(4)}")
    if roll < 0.86:
        return ("APPEND", f"{prefix}text{rng.randrange(4)}", f"<{number}>")
    if roll < 0.93:
        return ("RENAME", key(), key())
    if roll < 0.97:
        return ("COPY", key(), key(), "REPLACE")
    return ("MSETNX", key(), f"n{number}", key(), f"n{number}")


def contents(client):
    """All keys and values of a server, as text."""
    keys = client("KEYS", "*")
    if not keys:
        return {}
    values = client("MGET", *keys)
    return {key.decode(): value.decode() for key, value in zip(keys, values) if value is not None}


def prefix_length(begin, commands, found):
    """Returns the length of the longest prefix of `commands` that turns the state `begin` into `found`, or None."""
    model = Model(begin)
    wrong = {key for key in set(model) | set(found) if model.get(key) != found.get(key)}
    best = 0 if not wrong else None
    for n, command in enumerate(commands, 1):
        for key in model.apply(command):
            if model.get(key) == found.get(key):
                wrong.discard(key)
            else:
                wrong.add(key)
        if not wrong:
            best = n
    return best


class PipelineWriter(threading.Thread):
    """Sends pipelined writes to its own keys until the connection closes. `sizes` are those of random_command."""

    def __init__(self, port, prefix, seed, begin, depth_max=8, **sizes):
        super().__init__(daemon=True)
        self.client = Client(port, timeout=20)
        self.prefix = prefix
        self.rng = random.Random(seed)
        self.begin = Model(begin)
        self.depth_max, self.sizes = depth_max, sizes
        self.sent = []
        self.acked = 0
        self.error_codes = set()
        self.failure = None

    def run(self):
        number = 0
        try:
            while True:
                batch = []
                for _ in range(self.rng.randint(1, self.depth_max)):
                    number += 1
                    batch.append(random_command(self.rng, self.prefix, number, **self.sizes))
                self.sent += batch
                self.client.sock.sendall(b"".join(encode(*command) for command in batch))
                for _ in batch:
                    reply = self.client.reply()
                    if isinstance(reply, Error):
                        self.error_codes.add(reply.code)
                    self.acked += 1
        except (Closed, OSError):
            self.count_leftover()
        except Exception as error:  # noqa: BLE001 - reported by the test
            self.failure = repr(error)

    def count_leftover(self):
        """Counts replies received before the disconnect as acknowledged."""
        at = 0
        while True:
            try:
                _, at = parse(self.client.buffer, at)
            except Exception:  # noqa: BLE001 - incomplete reply
                return
            self.acked += 1


def keys_with_prefix(found, prefix):
    return {key: value for key, value in found.items() if key.startswith(prefix)}
