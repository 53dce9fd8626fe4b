"""The rows of core/types/types.def, and the samples of test/types/samples.

A sample is named after its type's prefix. Each line is a section and a command, which must neither fail nor empty the
key:

    create  runs once; optional
    fill    runs as many times as the size
    change  runs during snapshots, in scripts that are rolled back, and so on
    read    compares two values, with DEBUG DIGEST-VALUE; its reply must not vary, and must show what the digest leaves out
    peer    optional; replaces the digest and `read` where a value is compared with Redis's

%k is the key, %s the size, %n a random number from 1 to below it, %c a counter and %t a random text."""

import itertools
import random
import re

from support.pipelines import run_all as run
from support.resp import split_line
from support.server import ROOT

ROW = re.compile(r'^(?:MODULE_)?TYPE\(\w+, (\w+), "([^"]+)", (\w*)', re.MULTILINE)
MODULE_ROW = re.compile(r'^MODULE\((\w+), "([^"]+)"', re.MULTILINE)
TABLE = (ROOT / "core/types/types.def").read_text()
MODULES = [name for module, name in MODULE_ROW.findall(TABLE) if any(row[2] == module for row in ROW.findall(TABLE))]  # those of Redis with a type
MODULES_OF_8_8 = [name for name in MODULES if name != "search"]  # the search module that the tests compare with is older
SIZES = (10, 400)
COMMAND_TABLES = sorted([*ROOT.glob("core/command/table/*.def"), *ROOT.glob("core/types/*/commands.def")])


def has_toy(client):
    return client("COMMAND", "INFO", "toy.get") != [None]


def table_of(client):
    return TABLE + (ROOT / "test/types/types.def").read_text() * has_toy(client)


def module_names(client):
    return [name for _, name in MODULE_ROW.findall(table_of(client))]


def type_names(client):
    """Maps the prefix of each of the server's types to its name."""
    return {prefix: name for prefix, name, _ in ROW.findall(table_of(client))}


def types_of_module(module):
    """Like type_names, for the types of one of MODULES, or with None for those of Redis itself."""
    modules = dict(MODULE_ROW.findall(TABLE))
    return {prefix: name for prefix, name, owner in ROW.findall(TABLE) if modules.get(owner) == module}


class Sample:
    """One key of a type, with about `size` elements."""

    def __init__(self, prefix, name, size, rng, tag=""):
        self.name, self.size, self.rng, self.key = name, size, rng, f"{tag}{prefix}:{size}"
        self.counter, self.lines = itertools.count(1), {"create": []}
        for line in (ROOT / f"test/types/samples/{prefix}.txt").read_text().splitlines():
            section, command = line.split(maxsplit=1)
            self.lines.setdefault(section, []).append(command)

    def commands(self, section, key=None):
        fields = {"k": lambda: key or self.key, "s": lambda: self.size, "n": lambda: self.rng.randrange(1, self.size),
                  "c": lambda: next(self.counter), "t": lambda: f"t{self.rng.randrange(1000):0{self.rng.randrange(5) * 40}}"}
        return [split_line(re.sub("%([ksnct])", lambda match: str(fields[match[1]]()), line)) for line in self.lines[section]]

    def fill(self, client):
        run(client, self.commands("create") + [command for _ in range(self.size) for command in self.commands("fill")])

    def state(self, client, key=None):
        key = key or self.key
        assert client("TYPE", key) == self.name
        return run(client, [("DEBUG", "DIGEST-VALUE", key), ("PEXPIRETIME", key), *self.commands("read", key)])

    def peer_state(self, client, key=None):
        """What must be equal in Basalt and Redis."""
        return run(client, self.commands("peer", key)) if "peer" in self.lines else self.state(client, key)


def filled_samples(client, types, seed, tag=""):
    """Creates a small and a large key of each type in {prefix: name}. Some get a TTL."""
    rng = random.Random(seed)
    samples = [Sample(*row, size, rng, tag) for row in types.items() for size in SIZES]
    for sample in samples:
        sample.fill(client)
    run(client, [("EXPIRE", sample.key, 100000) for sample in samples[::3]])
    return samples


def change(client, samples):
    run(client, [command for sample in samples for _ in range(3) for command in sample.commands("change")])


def unknown_module_file():
    """An RDB file of Redis 8.8 without a checksum, in which the type of a vector set is renamed to 'wectorset'."""
    file = (ROOT / "test/e2e/fixtures/redis-8.8-vectors.rdb").read_bytes()
    return file.replace(b"\x81\xbd\xe7\x2d", b"\x81\xc1\xe7\x2d")[:-8] + bytes(8)
