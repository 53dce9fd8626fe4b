"""The commands for the keys of a shape, and the forms in which they are sent."""

import base64
import functools
import random
from typing import NamedTuple

from generators.shapes import MIB, SIZES, Key
from support.resp import Error, encode

FAR_FUTURE_MS = 4_000_000_000_000
# ARGV holds each command after the number of its words.
SCRIPT = """
local replies, at = {}, 1
while at <= #ARGV do
    local last = at + ARGV[at]
    replies[#replies + 1] = redis.call(unpack(ARGV, at + 1, last))
    at = last + 1
end
return replies"""


class Command(NamedTuple):
    key: Key
    words: tuple
    miss: object = NotImplemented  # the reply if the key does not exist; not set for a command that then creates it
    adds: bool = False  # a full server may refuse it


@functools.cache
def material(is_compressible, is_text):
    """Values are slices of these bytes."""
    noise = random.Random(0).randbytes(SIZES[-1] + MIB)
    noise = base64.b64encode(noise, b"-_") if is_text else noise
    return b"".join(noise[at:at + 16] * 4 for at in range(0, len(noise), 64)) if is_compressible else noise


@functools.cache
def records():
    """Like `material`. Each record repeats one of a few phrases, which a dictionary can learn, and ends with random letters."""
    rng, noise = random.Random(0), material(False, True)
    phrases = [noise[at:at + 32] * 4 for at in range(0, 32 * 500, 32)]
    return b"".join(rng.choice(phrases) + noise[at:at + 3] for at in range(0, 3 * (SIZES[-1] + MIB) // 128, 3))


def element(key, number, version=0):
    """The members of sets and sorted sets always have version 0, so that other commands can name them."""
    source = records() if key.group.has_records else material(key.group.is_compressible, key.group.type == "json")
    size = key.size // key.elements
    at = (int.from_bytes(key.name.encode(), "big") * 7919 + version * 104_729 + number * size) % (len(source) - size)
    return source[at:at + size]


def create(key, rng):
    """Replaces the key. One command writes the whole value, so an eviction cannot leave a part of it."""
    kind, name, version = key.group.type, key.name, rng.randrange(1, 1 << 30)
    items = [element(key, number, 0 if kind in ("set", "zset") else version) for number in range(key.elements)]
    if kind == "string":
        return [Command(key, ("SET", name, *items, *(("PXAT", FAR_FUTURE_MS + version) if key.has_ttl else ())), adds=True)]
    if kind == "json":
        words = "JSON.SET", name, "$", b"{%s}" % b",".join(b'"f%d":"%s"' % pair for pair in enumerate(items))
    elif kind in ("list", "set"):
        words = "RPUSH" if kind == "list" else "SADD", name, *items, version
    else:
        start = {"hash": ("HSET", name), "zset": ("ZADD", name), "stream": ("XADD", name, "1-1")}[kind]
        words = *start, *(word for pair in enumerate(items, version if kind == "zset" else 0) for word in pair)
    expire = Command(key, ("PEXPIREAT", name, FAR_FUTURE_MS + version), 0, adds=True)
    return [delete(key, rng), Command(key, words, adds=True), *[expire] * key.has_ttl]


def by_type(key, rows):
    """`rows` has, for each type, a command's name, its words after the key, and its reply to a miss."""
    name, *words, miss = rows[key.group.type]
    return Command(key, (name, key.name, *words), miss)


WHOLE_READS = {"string": ("GET", None), "hash": ("HGETALL", []), "list": ("LRANGE", 0, -1, []), "set": ("SMEMBERS", []),
               "zset": ("ZRANGE", 0, -1, "WITHSCORES", []), "json": ("JSON.GET", None), "stream": ("XRANGE", "-", "+", [])}


def read_whole(key, _rng=None):
    return by_type(key, WHOLE_READS)


def read_ttl(key, _rng=None):
    return Command(key, ("PEXPIRETIME", key.name), -2)


def read_part(key, rng):
    number, at = rng.randrange(key.elements), rng.randrange(key.size)
    return by_type(key, {"string": ("GETRANGE", at, at + 20, b""), "hash": ("HSTRLEN", number, 0), "list": ("LPOS", "added", None),
                         "set": ("SISMEMBER", "added", 0), "zset": ("ZCOUNT", 1 << 29, "inf", 0), "json": ("JSON.GET", "$.added", None),
                         "stream": ("XLEN", 0)})


def grow(key, rng):
    """Adds a few bytes, or creates the key."""
    number = rng.randrange(1000)
    rows = {"string": rng.choice([("APPEND", number), ("SETRANGE", 0, number)]), "hash": ("HINCRBY", "added", number),
            "list": ("RPUSH", "added"), "set": ("SADD", "added", number), "zset": ("ZINCRBY", number, "added"),
            "json": ("JSON.MERGE", "$", f'{{"added":{number}}}'), "stream": ("XADD", "1-*", "added", number)}
    name, *words = rows[key.group.type]
    return Command(key, (name, key.name, *words), adds=True)


def shrink(key, rng):
    number = rng.randrange(key.elements)
    member = element(key, number) if key.group.type == "set" else None
    return by_type(key, {"string": ("GETDEL", None), "hash": ("HDEL", number, 0), "list": ("LPOP", None), "set": ("SREM", member, 0),
                         "zset": ("ZPOPMIN", []), "json": ("JSON.DEL", f"$.f{number}", 0), "stream": ("XDEL", "1-1", 0)})


def delete(key, rng):
    return Command(key, (rng.choice(["DEL", "UNLINK"]), key.name), 0)


def rename_and_return(key):
    """Takes the value to another name, which is usually on another shard, and back."""
    return [Command(key, ("RENAME", *names)) for names in ((key.name, "renamed"), ("renamed", key.name))]


def in_order(command, reply):
    """Sorts the replies whose order is not defined."""
    if isinstance(reply, list) and command.words[0] in ("HGETALL", "SMEMBERS"):
        return sorted(zip(reply[::2], reply[1::2]) if command.words[0] == "HGETALL" else reply)
    return reply


class Request:
    """Commands for one database. `form` is "plain", "mget", "multi", "script" or "undeclared", which is a script without KEYS.
    A script with `has_shebang` is refused by a full server before it begins, even if its first write is a deletion."""

    def __init__(self, commands, form="plain", has_shebang=False):
        self.commands, self.form, self.database = commands, form, commands[0].key.database
        sizes = {command.key.name: command.key.size for command in commands}
        self.value_bytes = sum(sizes.values())
        lines = [command.words for command in commands]
        if form == "mget":
            lines = [("MGET", *(command.key.name for command in commands))]
        elif form == "multi":
            lines = [("MULTI",), *lines, ("EXEC",)]
        elif form != "plain":
            names = sizes if form == "script" else ()
            lines = [("EVAL", "#!lua" * has_shebang + SCRIPT, len(names), *names, *(word for line in lines for word in (len(line), *line)))]
        self.lines = [encode(*line) for line in lines]

    def read(self, client):
        """Returns a reply for each command. If the request has failed as a whole, that is its first error."""
        replies = [client.read() for _ in self.lines]
        if self.form != "plain":
            errors = [reply for reply in replies if isinstance(reply, Error)]
            replies = errors[:1] * len(self.commands) or replies[-1]
        return [in_order(command, reply) for command, reply in zip(self.commands, replies, strict=True)]


def send(client, requests):
    """Sends one pipeline at once. Returns an iterator that reads the replies of each request."""
    selects = [at == 0 or request.database != requests[at - 1].database for at, request in enumerate(requests)]
    lines = []
    for request, has_select in zip(requests, selects):
        lines += [encode("SELECT", request.database), *request.lines] if has_select else request.lines
    client.send_raw(b"".join(lines))

    def replies():
        for request, has_select in zip(requests, selects):
            assert not has_select or client.read() == "OK"
            yield request.read(client)
    return replies()
