"""Which shard of a standalone server owns a key or holds a connection."""

import binascii
import itertools
import re

from support import many_shards


def owner_among(key, shards):
    return binascii.crc_hqx(key.encode(), 0) % 16384 * shards // 16384


def owner(key, shards):
    return owner_among(key, many_shards.count(shards))


def one_key_per_shard(shards):
    """Ignores --shards, so that a constant also suits the tests that keep their own counts."""
    return [next(key for i in itertools.count() if owner_among(key := f"key{i}", shards) == shard) for shard in range(shards)]


def keys_of(shard, shards, count=1):
    keys = (f"key{i}" for i in itertools.count())
    return list(itertools.islice((key for key in keys if owner(key, shards) == shard), count))


def shard_of(client):
    return int(re.search(rb"io-thread=(\d+)", bytes(client("CLIENT", "INFO")))[1])


def client_on(server, shard, **options):
    """Connects until a connection lands on `shard`, and closes the others."""
    others = []
    while shard_of(client := server.client(**options)) != shard:
        others.append(client)
    for other in others:
        other.close()
    return client
