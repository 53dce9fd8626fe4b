"""Draws a shape from a seed: a server's settings, its keys, and the steps of a round. shape_round.py runs it."""

import dataclasses
import itertools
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
COMPRESSED_SHARE_MAX = 0.5  # of the RAM, for all data of a server without a tier
RECORD_RATIO_MAX = 0.32  # what records shrink to, even without a dictionary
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
    has_records: bool = False  # its values shrink to a third on their own, and far more with a dictionary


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

    @property
    def compressed_bytes(self):
        """What a server without a tier needs at most. Only some values are certain to shrink."""
        if self.group.type == "string":
            shrinks = 1000 <= self.size <= MIB
        else:
            shrinks = self.group.type != "stream" and 1000 <= self.size <= 20_000 and self.group.element_bytes >= 1000
        return self.total_bytes - (self.size * (1 - RECORD_RATIO_MAX) if shrinks and self.group.has_records else 0)


class Compression(NamedTuple):
    idle_seconds: int
    starts_late: bool  # it is turned on when the server has some data


@dataclasses.dataclass
class Shape:
    seed: int
    overfills: str  # "nothing", "file" or "ram"
    ram_mb: int
    flash_mb: int  # 0: no tier
    policy: str
    shards: int
    other_shards: int  # of a replica, and after a restart
    restart: str  # "warm", "rdb" or "aof"
    writers: int
    steps: list
    directives: dict
    keys: list  # in the order in which they are first written
    compression: Compression = None

    @property
    def spare_mb(self):
        """The further RAM with which the data would fit without a tier and compression."""
        return self.flash_mb or 4 * self.ram_mb

    def count_fitting(self, keys):
        """How many of the first keys leave the server room."""
        ram = self.ram_mb * MIB
        if not self.flash_mb:
            return sum(total <= COMPRESSED_SHARE_MAX * ram for total in itertools.accumulate(key.compressed_bytes for key in keys))
        sums = zip(itertools.accumulate(key.pinned_bytes for key in keys), itertools.accumulate(key.total_bytes for key in keys))
        return sum(pinned <= RAM_SHARE_MAX * ram and total <= FILE_SHARE_MAX * self.flash_mb * MIB for pinned, total in sums)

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


def draw_flash_shape(seed):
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


def draw_data_without_tier(rng, shape):
    """Some groups of any kind, and records that are certain to shrink. With room, they exceed the RAM only while they are plain."""
    ram, keys = shape.ram_mb * MIB, []
    for prefix in "ab"[:rng.randint(0, 2)]:
        group = draw_group(rng, (*MOVABLE_TYPES, "stream"), [size for size in SIZES if size <= ram / 16], (10, 60, 1000), True)
        keys += draw_keys(rng, group._replace(has_records=rng.random() < 0.7), prefix, ram / 16, elements=ELEMENTS_PER_GROUP_MAX / 2)
    kind = rng.choice(MOVABLE_TYPES)
    group = draw_group(rng, [kind], (1000, 4000, 20_000, *(100_000, 500_000) * (kind == "string")), (1000, 2000), False)
    keys += draw_keys(rng, group._replace(has_records=True), "main", 2 * ram)
    if shape.overfills == "nothing":
        keys = keys[:shape.count_fitting(keys)]
    else:
        keys += draw_keys(rng, draw_group(rng, MOVABLE_TYPES, (4000, 100_000), [2000], False), "noise", 1.5 * ram)
    if rng.random() < 0.6:
        rng.shuffle(keys)
    return keys


def add_compression(shape):
    """Half of these shapes lose their tier. In the others, most groups get records."""
    rng = random.Random(f"{shape.seed} how to compress")
    shape = dataclasses.replace(shape, steps=list(shape.steps), compression=Compression(rng.choice([0, 1, 60, 60]), rng.random() < 0.3))
    for _ in range(rng.choice([0, 1, 2])):
        shape.steps.insert(rng.randint(shape.steps.index("fill") + 1, shape.steps.index("compare_all")), "toggle_compression")
    if rng.random() < 0.5:
        shape.flash_mb, shape.overfills = 0, shape.overfills.replace("file", "ram")
        shape.restart = shape.restart.replace("warm", "rdb")
        shape.keys = draw_data_without_tier(rng, shape)
    elif shape.overfills != "file":
        groups = {group: group._replace(has_records=rng.random() < 0.8) for group in dict.fromkeys(key.group for key in shape.keys)}
        shape.keys = [key._replace(group=groups[key.group]) for key in shape.keys]
    return shape


def draw_shape(seed, has_compression=None):
    """Without `has_compression`, the seed decides. That choice has its own random numbers, and changes no other seed's shape."""
    if has_compression is None:
        has_compression = random.Random(f"{seed} whether to compress").random() < 0.4
    return add_compression(draw_flash_shape(seed)) if has_compression else draw_flash_shape(seed)
