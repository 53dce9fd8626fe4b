"""Scales a workload down to one client core and a data set that loads in about a second.

One factor applies to the key ranges and request counts of the preload and of the clients, and to maxmemory. This keeps the hit
rate, the elements per key, and the share of the data that a run consumes. Commands, values, pipelines and the number of
connections stay as they are."""

import dataclasses
import math
import re
from fractions import Fraction

# What loading may send for each key of the limit. Data sets of large values get fewer keys.
ARGUMENTS_PER_KEY = 20
BYTES_PER_KEY = 1200
RANGE_MIN = 1000  # a key range is not scaled below this; the keys get fewer elements instead
RANGE_ENDLESS = 10**9  # without a preload, such a range means that no key may repeat
MAXMEMORY_MIN = 50 * 2**20  # below this, connection buffers would decide what is evicted
PRELOAD_PIPELINE = 50
# Round factors keep a range divisible among the connections, each of which loads one part of it.
FACTORS = [Fraction(1, step * 10**power) for power in range(9) for step in (1, 2, 5)]
OVERWRITING = {"SET", "SETEX", "SETBIT", "HSET", "HSETEX", "SADD", "ZADD"}
NOT_PASSED = ("test-time", "run-count", "print-percentiles", "thread-conn-start-max-jitter-micros")


def uses_keys(tool):
    return any("__key__" in command for command in tool.commands())


def total_requests(tool):
    """A tool that runs for a time counts as one pass over its keys."""
    return tool.requests() * tool.connections() if tool.requests() else tool.key_count()


def in_one_pass(preload, key_count):
    """Many preloads write each key again and again with the same effect, and a few stop short of the `key_count` that their
    file states. Returns a preload that writes each key once."""
    commands = preload.all("command")
    is_repeatable = all(command.split()[0].upper() in OVERWRITING and command.count("__key__") == 1 for command in commands)
    if not commands or not is_repeatable or preload.all("command-key-pattern") != ["P"] * len(commands) or preload.all("command-ratio"):
        return preload
    one_pass = len(commands) * ((preload.key_count() - 1) // preload.connections() + 1)
    requests = one_pass if key_count == preload.key_count() else min(preload.requests() or one_pass, one_pass)
    return preload.replace({"requests": requests, "test-time": None})


def largest_factor(tool, keys_max):
    """Returns the largest factor with which the data that `tool` writes is within the limits."""
    commands = tool.all("command") or tool.commands()[:1]
    sizes = [int(size) for text in tool.all("data-size-range") for size in text.split("-")] or [tool.number("data-size")]
    arguments = sum(len(command.split()) for command in commands) / len(commands)
    size = sum(len(command) + command.count("__data__") * sum(sizes) / len(sizes) for command in commands) / len(commands)
    requests = total_requests(tool)
    items = min(requests, tool.key_count()) if uses_keys(tool) else requests
    need = max(items, requests * arguments / ARGUMENTS_PER_KEY, requests * size / BYTES_PER_KEY)
    # The margin is for ranges such as 1 to 100,001.
    return next(factor for factor in FACTORS if need * factor <= keys_max * 1.01 or requests * factor <= 1)


def factors(data, client, keys_max):
    """Returns the factors for key ranges and for request counts."""
    preload = data.preload
    writer = preload or client
    if not preload and (data.commands or not uses_keys(writer) or writer.key_count() >= RANGE_ENDLESS):
        return 1, 1
    factor = largest_factor(writer, keys_max)
    if maxmemory := int(dict(data.settings).get("maxmemory", 0)):
        factor = max(factor, min([1, *(f for f in FACTORS if f * maxmemory >= MAXMEMORY_MIN)]))
    if not uses_keys(writer):
        return factor, factor
    if preload and "R" in preload.all("command-key-pattern"):
        return 1, factor  # it sets a sample of the range, such as bits, and the range is the size of the value
    range_factor = max(factor, min([1, *(f for f in FACTORS if f * writer.key_count() >= RANGE_MIN)]))
    passes = max(1, total_requests(writer) // writer.key_count())
    return range_factor, max(factor, range_factor / Fraction(passes))


def scale(workload, keys_max):
    """Returns the workload with a data set of at most about `keys_max` keys or elements."""
    if workload.skipped:
        return workload
    data = dataclasses.replace(workload.data, preload=workload.data.preload and in_one_pass(workload.data.preload, workload.key_count))
    range_factor, request_factor = factors(data, workload.clients[0], keys_max)
    origin = min((tool.number("key-minimum") for tool in (data.preload, *workload.clients) if tool and uses_keys(tool)), default=0)

    def key(number):
        """Ranges shrink towards the start of the lowest one, so they overlap as before."""
        return origin + math.floor((number - origin) * range_factor)

    def scaled(tool, requests):
        values = dict.fromkeys(NOT_PASSED) | {"clients": tool.connections(), "threads": 1}
        if uses_keys(tool) and tool.key_count() > RANGE_MIN:
            first = max(key(tool.number("key-minimum")), min(1, tool.number("key-minimum")))
            values |= {"key-minimum": first or None, "key-maximum": max(first, key(tool.number("key-maximum")))}
        if requests:
            return tool.replace(values | {"requests": math.ceil(requests * request_factor)})
        return tool.replace(values | {"test-time": 3600})  # until it is stopped

    settings = tuple((name, str(int(int(value) * request_factor)) if name == "maxmemory" else value) for name, value in data.settings)
    data = dataclasses.replace(data, settings=settings)
    if original := data.preload:
        # Given more connections than keys, memtier would write outside the range.
        connections = min(original.connections(), original.key_count())
        requests = math.ceil(total_requests(original) / connections)
        preload = scaled(original.replace({"clients": connections, "threads": 1}), requests)
        # Initial scripts loop up to the last key.
        last = re.compile(rf"\b{original.number('key-maximum')}\b")
        commands = [tuple(last.sub(str(preload.number("key-maximum")), word) if command[0].upper() == "EVAL" else word
                          for word in command) for command in data.commands]  # fmt: skip
        data = dataclasses.replace(data, preload=preload.replace({"pipeline": PRELOAD_PIPELINE}), commands=tuple(commands))
    key_count = workload.key_count
    if key_count and key_count > RANGE_MIN:
        key_count = round(key_count * range_factor)
    clients = tuple(scaled(client, client.requests()) for client in workload.clients)
    return dataclasses.replace(workload, data=data, clients=clients, key_count=key_count)
