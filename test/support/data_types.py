"""The rows of core/types/types.def, and the samples of test/types/samples, whose README has their format."""

import itertools
import re

from support.resp import Error, split_line
from support.server import ROOT

ROW = re.compile(r'^(?:MODULE_)?TYPE\(\w+, (\w+), "([^"]+)"', re.MULTILINE)
COMMAND_TABLES = sorted([*ROOT.glob("core/command/table/*.def"), *ROOT.glob("core/types/*/commands.def")])


def has_toy(client):
    return client("COMMAND", "INFO", "toy.get") != [None]


def type_names(client):
    """Maps the prefix of each of the server's types to its name."""
    tables = ["core/types/types.def"] + ["test/types/types.def"] * has_toy(client)
    return dict(row for table in tables for row in ROW.findall((ROOT / table).read_text()))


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


def run(client, commands):
    replies = client.pipeline(*commands)
    errors = [(command, reply) for command, reply in zip(commands, replies) if isinstance(reply, Error)]
    assert not errors, errors[0]
    return replies
