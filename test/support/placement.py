"""Which shard of a standalone server owns a key or holds a connection."""

import binascii
import itertools
import re

from support import many_shards


def owner(key, shards):
    return binascii.crc_hqx(key.encode(), 0) % 16384 * many_shards.count(shards) // 16384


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
