"""Seeded generator of commands from the templates in random_*.txt; random_commands.txt describes their syntax.

An episode starts on an empty server with random encoding limits, and draws its steps from a few families, so that
their keys reach deep states. Some commands are damaged to compare the checks of arguments and their order. Some steps
run inside MULTI or a script.
"""

import functools
import random
import re
from dataclasses import dataclass, field, replace
from pathlib import Path

from extension import extension
from support.resp import split_line

TOKEN = re.compile(r"#\(|[][(){}|]|\.\.\.|(?:(?!\.\.\.)[^][(){}|\s])+")
CLOSERS = {"(": ")", "#(": ")", "[": "]", "{": "}"}
RARE_SHARE = 0.04
OTHER_KEY_SHARE = 0.04
DAMAGED_SHARE = 0.08
SCRIPT_SHARE = 0.02
MULTI_SHARE = 0.02
# Never a number: that could become a short TTL, a timeout or a huge count.
JUNK = (b"x", b"", b"nosuch")
SCRIPT = b"return redis.pcall(unpack(ARGV))"


@dataclass
class Command:
    """A template. Its nodes are words, or (bracket, alternatives), where each alternative is a list of nodes."""

    mode: str
    is_fixed: bool
    nodes: list
    words: set


@dataclass
class Family:
    weight: int
    keys: list
    is_isolated: bool
    steps: list = field(default_factory=list)


def parse_nodes(tokens, closer=None):
    """Consumes the reversed list `tokens` up to `closer`; returns the alternatives."""
    alternatives = [[]]
    while tokens and (token := tokens.pop()) != closer:
        if token == "|":
            alternatives.append([])
        elif token == "...":
            alternatives[-1][-1] = ("...", [[alternatives[-1][-1]]])
        else:
            alternatives[-1].append((token, parse_nodes(tokens, CLOSERS[token])) if token in CLOSERS else token.encode())
    return alternatives


def parse_command(text):
    mode, fixed, rest = re.fullmatch(r"(?:~(\S+) )?(!?)(.*)", text.strip()).groups()
    return Command(mode or "exact", bool(fixed), parse_nodes(TOKEN.findall(rest)[::-1])[0], set(TOKEN.findall(rest)))


def parse_values(text):
    values = split_line(text)
    return [match[1] * int(match[2]) if (match := re.fullmatch(rb"(.+)\^(\d+)", value)) else value for value in values]


def read_templates(paths):
    """Returns {variable: (common values, rare values)} and {name: Family}."""
    variables, families, family = {}, {}, None
    for line in "".join(path.read_text() for path in paths).replace("\\\n", "").splitlines():
        if match := re.fullmatch(r"(<\w+>) = (.*?)(?: \?\? (.*))?", line):
            variables[match[1].encode()] = parse_values(match[2]), parse_values(match[3] or match[2])
        elif match := re.fullmatch(r"== (\w+) (\d+)( isolated)?(.*)", line):
            family = families[match[1]] = Family(int(match[2]), split_line(match[4]), bool(match[3]))
        elif line and not line.startswith(("#", "@")):
            weight, text = re.fullmatch(r"(?:(\d+)x )?(.*)", line).groups()
            family.steps += [[parse_command(part) for part in text.split(" ; ")]] * int(weight or 1)
    return variables, families


def directive(paths, name):
    return [word for path in paths for line in re.findall(rf"^@{name} (.*)", path.read_text(), re.MULTILINE) for word in line.split()]


# The files of each module; None has those of Redis itself.
PATHS = {}
for template_path in sorted(Path(__file__).parent.glob("random_*.txt")):
    PATHS.setdefault(next(iter(directive([template_path], "module")), None), []).append(template_path)


class Templates:
    """The templates of Redis itself or of a module. A module extends the variables, `setup` and `generic` of the former."""

    def __init__(self, module):
        self.module, self.without = module, set(directive(PATHS[module], "without"))
        self.variables, self.families = read_templates(PATHS[module])
        self.setup, self.generic = (self.families.pop(name, None) for name in ("setup", "generic"))
        if module:
            base = templates_of(None)
            self.variables = base.variables | self.variables
            self.setup, self.generic = self.extend(base.setup, self.setup), self.extend(base.generic, self.generic)

    def extend(self, base, own):
        kept = [step for step in base.steps if all(self.without.isdisjoint(command.words) for command in step)]
        return replace(own or base, steps=kept + (own.steps if own else []))


templates_of = functools.cache(Templates)
FAMILIES = templates_of(None).families


class Expander:
    """Turns templates into arguments. COMPUTED maps a variable to the method that gives its value."""

    COMPUTED = {}

    def __init__(self, seed, variables):
        self.random = random.Random(seed)
        self.variables = dict(variables)

    def pick(self, items):
        return items[int(self.random.random() * len(items))]

    def word(self, word):
        while word in self.variables:
            word = self.pick(self.variables[word][self.random.random() < RARE_SHARE])
        return self.COMPUTED[word](self) if word in self.COMPUTED else word

    def expand(self, nodes, out):
        for node in nodes:
            if isinstance(node, bytes):
                out.append(self.word(node))
                continue
            bracket, alternatives = node
            if bracket == "{":
                chosen = self.random.sample(alternatives, self.random.randint(0, min(len(alternatives), 4)))
                chosen += chosen[:self.random.random() < RARE_SHARE]
            else:
                count = self.pick((1, 1, 2, 2, 3, 5)) if bracket in ("...", "#(") else bracket == "(" or self.random.random() < 0.5
                chosen = [self.pick(alternatives) for _ in range(count)]
            if bracket == "#(":
                out.append(b"%d" % len(chosen))
            for alternative in chosen:
                self.expand(alternative, out)
        return out


class Generator(Expander):
    """Makes the steps of one episode. A step is a list of (comparison mode, arguments)."""

    def __init__(self, seed, families=None, module=None):
        self.templates = templates_of(module)
        super().__init__(seed, self.templates.variables)
        self.COMPUTED = self.COMPUTED | extension(module, "COMPUTED", {})
        known = list(self.templates.families.values())
        self.families = families or self.random.choices(known, [family.weight for family in known], k=self.random.randint(1, 3))
        self.any_keys = [key for family in self.families if not family.is_isolated for key in family.keys] + self.templates.generic.keys
        self.family = None
        self.step_key = None
        self.ttls = set()

    def key(self):
        is_other = not self.family.is_isolated and self.random.random() < OTHER_KEY_SHARE
        return self.pick(self.any_keys if is_other else self.family.keys)

    def seconds(self):
        """Returns a TTL far from all earlier ones, so that comparing two deadlines does not depend on timing."""
        while (seconds := self.random.randrange(1, 1000000) * 1000) in self.ttls:
            pass
        self.ttls.add(seconds)
        return b"%d" % seconds

    COMPUTED = {
        b"<key>": key,
        b"<same>": lambda self: self.step_key,
        b"<long_s>": seconds,
        b"<long_ms>": lambda self: self.seconds() + b"000",
        b"<any_int>": lambda self: b"%d" % self.random.randrange(-40000, 40000),
        b"<any_float>": lambda self: b"%.*g" % (self.random.randint(1, 17), self.random.uniform(-1, 1) * 10 ** self.random.randint(-9, 22)),
        b"<any_id>": lambda self: b"%d-%d" % (self.random.randrange(1, 12), self.random.randrange(2)),
        b"<any_degrees>": lambda self: b"%.*f" % (self.random.randint(0, 6), self.random.uniform(-3, 3)),
    }

    def damage(self, args):
        """Drops, repeats, swaps or replaces arguments after the first."""
        if len(args) < 3:
            return self.pick([args[:1], args + [self.pick(JUNK)]])
        at = self.random.randrange(2, len(args))
        head, tail = args[:at], args[at + 1:]
        return self.pick([head, head + tail, args[:at + 1] + args[at:], head + tail[:1] + [args[at]] + tail[1:],
                          head + [self.pick(JUNK)] + tail, args + [self.pick(JUNK)]])

    def command(self, template):
        args = self.expand(template.nodes, [])
        if not template.is_fixed and self.random.random() < DAMAGED_SHARE:
            args = self.damage(args)
        if not template.is_fixed and template.mode == "exact" and self.random.random() < SCRIPT_SHARE:
            keys = [key for key in args[1:2] if key in self.family.keys]
            args = [b"EVAL", SCRIPT, b"%d" % len(keys), *keys, *without_newer_options(args)]
        return template.mode, args

    def plain_step(self):
        self.family = self.pick(self.families)
        self.step_key = self.key()
        is_generic = self.random.random() * 100 < self.templates.generic.weight
        return [self.command(template) for template in self.pick((self.templates.generic if is_generic else self.family).steps)]

    def step(self):
        if self.random.random() >= MULTI_SHARE:
            return self.plain_step()
        before = self.plain_step()
        watch = [("exact", [b"WATCH", self.key()]), *before] if self.random.random() < 0.3 and "WATCH" not in self.templates.without else []
        queued = [(mode, without_newer_options(args)) for _ in range(self.random.randint(1, 5)) for mode, args in self.plain_step()]
        return [*watch, ("exact", [b"MULTI"]), *queued, ("exec", [b"EXEC"])]

    def setup(self):
        return [self.command(template) for step in self.templates.setup.steps for template in step]


def without_newer_options(args):
    """MOVE has Valkey 9.2's arity, so MULTI and scripts do not refuse an extra argument before it runs, as in Redis 8.8."""
    return args[:3] if args[0] == b"MOVE" else args


def episode(seed, count, module=None):
    """Returns steps with at least `count` commands. The first step sets the server up."""
    generator = Generator(seed, module=module)
    steps = [generator.setup()]
    while count > 0:
        steps.append(generator.step())
        count -= len(steps[-1])
    return steps
