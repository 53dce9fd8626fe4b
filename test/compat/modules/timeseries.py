"""Removes the differences that core/types/timeseries lists."""

from support.resp import Map

LAYOUT_FIELDS = ("memoryUsage", "chunkCount")


def info(reply, hidden=LAYOUT_FIELDS):
    if not isinstance(reply, list):
        return reply
    pairs = reply if isinstance(reply, Map) else zip(reply[::2], reply[1::2])
    return [type(reply).__name__, [repr(pair) for pair in pairs if pair[0] not in hidden]]


MODES = {
    "info": info,
    "chunks": lambda reply: info(reply, ("memoryUsage",)),
    "links": lambda reply: info(reply, (*LAYOUT_FIELDS, "lastTimestamp")),  # Redis does not advance it for a late bucket
    "default_info": lambda reply: info(reply, (*LAYOUT_FIELDS, "duplicatePolicy")),
}

# Redis 8.8 also counts the samples at 154 and 156, which have fallen behind the retention.
RECORDED_DIFFERENCES = {("TS.DEL n0 150 254", repr(b":7\r\n")): repr(b":9\r\n")}


def adjust_metadata(name, info, doc):
    """Redis checks permissions in its handlers and not by the flags of keys, and nests the arguments differently."""
    for spec in info[7]:
        spec["flags"] = []
    info[1] = sorted(set(info[1]) - {"fast"})
    doc.pop("arguments", None)


def times(start, end):
    return lambda g: b"%d" % g.random.randrange(start, end)


COMPUTED = {b"<any_time>": times(0, 300), b"<early>": times(0, 100), b"<middle>": times(100, 200)}
