"""Values that resemble each other, and helpers for the tests of compression in RAM."""

import functools
import random
import string

from support.resp import info_dict
from support.wait import wait_until

MIB = 1 << 20
LIMIT = 12 * MIB
ON = {"compression-enabled": "yes", "compression-min-idle-seconds": 3600, "enable-debug-command": "yes"}
AT_ONCE = ON | {"compression-min-idle-seconds": 0}
FULL = ON | {"maxmemory": LIMIT}
TRAINED = 4000  # records that are enough for a dictionary
OVERFULL = 30000  # records that take 2.5 times LIMIT while they are plain
WITH_DICTIONARY = 0.3  # a ratio that records reach only with a dictionary


@functools.cache
def phrases(family):
    rng = random.Random(family)
    return [b'"%s":"%s"' % tuple("".join(rng.choices(string.ascii_letters, k=k)).encode() for k in (12, 32)) for _ in range(300)]


@functools.cache
def records(count, family=0):
    """JSON objects of about 1,000 bytes. Each repeats nothing, but those of a family draw their members from one small set."""
    rng, pool = random.Random(family), phrases(family)
    return [b'{"id":%d,%s}' % (i, b",".join(rng.sample(pool, 20))) for i in range(count)]


def noise(count):
    rng = random.Random(0)
    return [rng.randbytes(1000) for _ in range(count)]


def batches(values, prefix):
    for at in range(0, len(values), 100):
        part = values[at:at + 100]
        yield [f"{prefix}{at + i}" for i in range(len(part))], part


def write(client, values, prefix="k:"):
    for keys, part in batches(values, prefix):
        assert client("MSET", *(word for pair in zip(keys, part, strict=True) for word in pair)) == "OK"


def has(client, values, prefix="k:"):
    return all(client("MGET", *keys) == part for keys, part in batches(values, prefix))


def stat(client, field):
    """A number from INFO. The fields of compression are absent while it is unused, and then count as 0."""
    fields = info_dict(client("INFO"))
    return float(fields.get(field, 0) if field.startswith("compression_") else fields[field])


def wait_for_stat(client, field, value):
    wait_until(lambda: stat(client, field) == value)


def wait_for_dictionary(client, count):
    """Waits until `count` values are compressed, and nearly all of them with a dictionary."""
    wait_until(lambda: stat(client, "compression_values") == count and stat(client, "compression_ratio") < WITH_DICTIONARY)


def overfill(client, count=OVERFULL, prefix="k:"):
    """Writes records. A write does not wait for a training, so a client that outran the first one would cause evictions."""
    write(client, records(OVERFULL)[:TRAINED], prefix)
    wait_until(lambda: stat(client, "compression_dictionaries"))
    write(client, records(OVERFULL)[:count], prefix)


def wait_until_it_fits(client):
    wait_until(lambda: stat(client, "used_memory") - stat(client, "mem_not_counted_for_evict") <= stat(client, "maxmemory"))


def start_compressed(new_server, args=None, shards=2, **options):
    """Returns a server and a client. It has TRAINED records, all compressed with one dictionary."""
    server = new_server(shards=shards, args=AT_ONCE | (args or {}), **options)
    client = server.client()
    write(client, records(TRAINED))
    wait_for_dictionary(client, TRAINED)
    return server, client
