"""Removes the differences that core/types/vectorset/cmd_vectorset.c lists, and makes random vectors and filters."""

import struct

from support.resp import Error, Map

GRAPH_FIELDS = ("max-level", "vset-uid", "hnsw-max-node-uid")
OPERANDS = (".n", ".n", ".s", ".q", ".l", ".u", ".b", ".absent", "0", "1", "2", "-3", "2.5", "'abc'", '"b"', "'5'", "''", "null ", "[1, 'abc']", "[]")
OPERATORS = "or || and && == != < <= > >= in + - * / % **".split()


def pairs(reply):
    return list(reply) if isinstance(reply, Map) else list(zip(reply[::2], reply[1::2]))


def for_lists(function):
    """Other replies are compared as they are, but for the case of a command's name."""
    return lambda reply: function(reply) if isinstance(reply, list) else Error(reply.lower()) if isinstance(reply, Error) else reply


def by_name(reply):
    return [type(reply).__name__, sorted((list(pair) for pair in pairs(reply)), key=lambda pair: pair[0])]


def expression(g, depth=2):
    if depth == 0 or g.random.random() < 0.2:
        return g.pick(("", "", "", "not ", "!")) + g.pick(OPERANDS)
    return g.pick(("{} {} {}", "{} {} {}", "({} {} {})", "!({} {} {})")).format(expression(g, depth - 1), g.pick(OPERATORS), expression(g, depth - 1))


def floats(count):
    return lambda g: struct.pack(f"<{count}f", *(g.random.gauss(0, 1) for _ in range(count)))


COMPUTED = {b"<filter>": lambda g: expression(g).encode(), b"<fp32x3>": floats(3), b"<fp32x70>": floats(70)}
MODES = {
    "lower": for_lists(lambda reply: reply),
    "by_name": for_lists(by_name),
    "vinfo": for_lists(lambda reply: [type(reply).__name__, [list(pair) for pair in pairs(reply) if pair[0] not in GRAPH_FIELDS]]),
    "level_0": for_lists(lambda reply: by_name(reply[-1])),
}


def adjust_metadata(name, info, doc):
    """Redis declares that every command changes its key."""
    for spec in info[7] if "readonly" in info[1] else ():
        spec["flags"] = []
    info[1] = sorted(info[1])
