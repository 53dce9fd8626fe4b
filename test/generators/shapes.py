"""Draws a shape from a seed: a server's settings, its keys, and the steps of a round. shape_round.py runs it."""

import dataclasses
import random
from typing import NamedTuple

KIB, MIB = 1 << 10, 1 << 20
SHARDS = (1, 1, 2, 2, 3, 4, 8, 16, 64)
POLICIES = (*["noeviction"] * 4, *["allkeys-lru", "allkeys-auto"] * 2, "allkeys-lfu", "allkeys-lrm", "allkeys-random",
            "volatile-lru", "volatile-lfu", "volatile-lrm", "volatile-random", "volatile-ttl")
MOVABLE_TYPES = (*["string"] * 5, "hash", "list", "set", "zset", "json")
SIZES = (10, 50, 120, 300, 1000, 4000, 20_000, 100_000, 500_000, 3_000_000, 10_000_000)
STEPS = ("traffic", "traffic", "slow_reader", "many_readers", "wide_request", "overwrite", "expire", "attach_replica", "restart")
# Settings that change no reply. Each is drawn on its own, so a new one leaves the rest of every seed's shape as it is.
DIRECTIVES = {"io-backend": ("io_uring", "io_uring", "epoll"), "maxmemory-samples": (5, 5, 10)}

# Generous estimates of what the server needs beside the bytes of a value.
KEY_BYTES, ELEMENT_BYTES, STREAM_BYTES = 100, 64, 1000
MOVABLE_BYTES_MIN = 256  # twice flash-min-value-size
# A server has room while what cannot move, and all data, take at most these shares. Later writes add a little to both.
RAM_SHARE_MAX, FILE_SHARE_MAX = 0.25, 0.5
ELEMENTS_PER_KEY_MAX, ELEMENTS_PER_GROUP_MAX = 2000, 30_000  # these bound the time of a round


class Group(NamedTuple):
    """Keys of one kind. Their sizes are uniform on a logarithmic scale."""

    type: str
    databases: range
    smallest: int
    largest: int
    element_bytes: int
    is_compressible: bool
    ttl_share: float
    has_one_tag: bool


class Key(NamedTuple):
    name: str
    database: int
    size: int
    has_ttl: bool
    group: Group

    @property
    def elements(self):
        return 1 if self.group.type == "string" else max(1, min(self.size // self.group.element_bytes, ELEMENTS_PER_KEY_MAX))

    @property
    def total_bytes(self):
        return KEY_BYTES + self.size + (STREAM_BYTES if self.group.type == "stream" else ELEMENT_BYTES * (self.elements - 1))

    @property
    def pinned_bytes(self):
        """What must stay in RAM."""
        return self.total_bytes if self.group.type == "stream" or self.size < MOVABLE_BYTES_MIN else KEY_BYTES


@dataclasses.dataclass
class Shape:
    seed: int
    overfills: str  # "nothing", "file" or "ram"
    ram_mb: int
    flash_mb: int
    policy: str
    shards: int
    other_shards: int  # of a replica, and after a restart
    restart: str  # "warm", "rdb" or "aof"
    writers: int
    steps: list
    directives: dict
    keys: list  # in the order in which they are first written

    def __str__(self):
        lines = [", ".join(f"{name}={value}" for name, value in vars(self).items() if name != "keys")]
        for group in dict.fromkeys(key.group for key in self.keys):
            keys = [key for key in self.keys if key.group == group]
            lines.append(f"{len(keys)} keys like {keys[0].name}, {sum(key.size for key in keys) / MIB:.1f} MiB: {group}")
        return "\n".join(f"    {line}" for line in lines)


def draw_group(rng, types, sizes, element_sizes, may_compress):
    smallest = rng.choice(sizes)
    largest = rng.choice([smallest, rng.choice([size for size in sizes if size >= smallest])])
    first, count = rng.choice([(0, 1), (0, 1), (rng.randrange(16), 1), (rng.randrange(14), 3), (0, 16)])
    return Group(rng.choice(types), range(first, first + count), smallest, largest, rng.choice(element_sizes),
                 may_compress and rng.random() < 0.3, rng.choice([0, 0, 0.5, 1]), rng.random() < 0.1)


def draw_keys(rng, group, prefix, total_bytes, pinned_bytes=float("inf"), elements=float("inf")):
    """Returns as many keys as stay within all three limits."""
    keys = []
    while True:
        size = round(group.smallest * (group.largest / group.smallest) ** rng.random())
        name = f"{{{prefix}}}:{len(keys)}" if group.has_one_tag else f"{prefix}:{len(keys)}"
        key = Key(name, rng.choice(group.databases), size, rng.random() < group.ttl_share, group)
        total_bytes, pinned_bytes, elements = total_bytes - key.total_bytes, pinned_bytes - key.pinned_bytes, elements - key.elements
        if min(total_bytes, pinned_bytes, elements) < 0:
            return keys
        keys.append(key)


def draw_data(rng, ram, total_bytes, overfills):
    """Up to three groups of any kind, and one of movable values that supplies the rest of the bytes. No value exceeds a quarter of RAM."""
    size_max = rng.choice([20_000, ram / 4, ram / 4])
    sizes, may_compress = [size for size in SIZES if size <= size_max], overfills != "file"
    parts, count = [], rng.randint(0, 3)
    for prefix in "abc"[:count]:
        group = draw_group(rng, (*MOVABLE_TYPES, "stream"), sizes, (10, 60, 1000, 20_000), may_compress)
        parts.append(draw_keys(rng, group, prefix, total_bytes * rng.uniform(0.2, 0.9) / count,
                               0.6 * RAM_SHARE_MAX * ram / count, ELEMENTS_PER_GROUP_MAX / count))
    rest = total_bytes - sum(key.total_bytes for part in parts for key in part)
    large_enough = [size for size in sizes if rest / size <= min(ELEMENTS_PER_GROUP_MAX, 0.4 * RAM_SHARE_MAX * ram / KEY_BYTES)]
    parts.append(draw_keys(rng, draw_group(rng, MOVABLE_TYPES, large_enough, (2000, 20_000), may_compress), "main", rest))
    if overfills == "ram":
        parts.append(draw_keys(rng, draw_group(rng, ["stream"], (4000, 100_000), [2000], False), "pinned", 1.5 * ram))
    rng.shuffle(parts)
    keys = [key for part in parts for key in part]
    if rng.random() < 0.6:
        rng.shuffle(keys)
    return keys


def draw_shape(seed):
    rng = random.Random(seed)
    overfills = rng.choice([*["nothing"] * 7, "file", "file", "ram"])
    shards, other_shards = rng.choice(SHARDS), rng.choice(SHARDS)
    most_shards = max(shards, other_shards)
    ram_mb = max(rng.choice([16, 16, 24, 32, 48]), most_shards * 3 // 4)
    if overfills == "file":
        flash_mb = max(ram_mb * rng.randint(2, 3), 2 * most_shards)
        data_mb = 1.3 * (ram_mb + flash_mb)
    else:
        data_mb = rng.uniform(2 * ram_mb, min(8 * ram_mb, 170))
        flash_mb = max(int(data_mb / rng.choice([0.1, 0.3, FILE_SHARE_MAX])) + 1, 4 * most_shards)
    directives = {name: random.Random(f"{seed} {name}").choice(values) for name, values in DIRECTIVES.items()}
    steps = rng.sample(STEPS, rng.randint(2, 4))
    steps.insert(1 if steps[0] == "attach_replica" else 0, "fill")
    return Shape(seed, overfills, ram_mb, flash_mb, rng.choice(POLICIES), shards, other_shards, rng.choice(["warm", "rdb", "aof"]),
                 rng.choice([1, 1, 4, 16]), [*steps, "compare_all", "drain"], directives, draw_data(rng, ram_mb * MIB, data_mb * MIB, overfills))
