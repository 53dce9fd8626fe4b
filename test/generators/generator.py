"""The generator of commands that all checks share.

An episode concentrates on one command, its focus. It takes its keys and its first writes from a scene, and continues with steps
that are built from the syntax or copied from examples, and then mutated. Each episode draws its own rates and a few extreme
values, so that the same odd value meets several commands (swarm testing). Nothing here names a command or a type.

A test fails if the server accepts no generated form of some command. Complete its syntax in core/command/docs, or add a
line to examples.txt; LEFT_OUT in examples.py lists the exceptions. A seed gives other commands once a command or an
example is added, so a regression test holds the shrunk sequence. The templates of test/compat would not do as the source,
because they avoid on purpose what Redis does differently.
"""

import collections
import copy
import dataclasses
import random
import re

from generators.examples import default_via
from generators.grammar import KEYWORD, NUMBER
from generators.session import LAST_REPLY, Step

INTEGERS = [b"%d" % n for n in (0, 1, -1, 48, 255, 1000, 65536, 1048576, 2**31 - 1, -2**31, 2**32, 2**53 + 1, 2**62, 2**63 - 1, -2**63, 2**64 - 1)]
DOUBLES = b"nan -nan inf -inf -0 1e300 -1e300 1.7976931348623157e308 -1.7976931348623157e308 5e-324 1e-300 3.5e38 0.1 9007199254740993".split()
STRINGS = [b"", b" ", b"\x00", b"\xff\xfe", b"a\r\nb", b"\"", b"\\", b"*", b"$", b"-", b"+", b"-0", b"01", b"nan", b"x" * 65, b"y" * 300, b"z" * 9000]
DEFAULTS = {"integer": [b"0", b"1", b"2", b"3", b"10", b"100"], "double": [b"0", b"1", b"0.5", b"2.5"], "string": [b"a", b"b", b"1"]}
NAME = re.compile(rb"(?<![\w\\])[A-Za-z]\w*")
NUMBER_IN_TEXT = re.compile(rb"\d+(?:\.\d+)?")
PIECE = re.compile(rb"\w+|.", re.DOTALL)
SETUP_STEPS_MAX = 40
STEP_BYTES_MAX = 1 << 18


def replaced(step, start, end, args, roles=None):
    """The step with other arguments in place of args[start:end]."""
    roles = step.roles if roles is None else step.roles[:start] + tuple(roles) + step.roles[end:]
    return step._replace(args=step.args[:start] + tuple(args) + step.args[end:], roles=roles)


def value_positions(step):
    """The positions of the arguments that are neither keywords nor the length of a list."""
    return [at for at, role in enumerate(step.roles) if role is not KEYWORD and not role.is_count and step.args[at] != LAST_REPLY]


def spelling(keyword, number):
    """The keyword in the number-th mix of lower and upper case."""
    return bytes(char ^ 32 if number >> at & 1 else char for at, char in enumerate(keyword.lower()))


def writes_before(scene, start, end):
    """The earlier writes on which scene[start:end] may depend: those to its keys, and to the keys that these writes name."""
    keys, setup = {key for step in scene[start:end] for key in step.keys}, []
    wants_all = not keys
    for step in reversed(scene[:start]):
        is_related = wants_all or not step.keys or not keys.isdisjoint(step.keys)
        if (is_related and "readonly" not in step.command.flags) or (setup and LAST_REPLY in setup[-1].args):
            setup.append(step)
            keys.update(step.keys)
    return (setup if len(setup) <= SETUP_STEPS_MAX else setup[:SETUP_STEPS_MAX // 2] + setup[-SETUP_STEPS_MAX // 2:])[::-1]


class Generator:
    """Makes the steps of one episode. `setup` builds the state; draw() gives one more command."""

    def __init__(self, knowledge, seed, focus):
        self.knowledge, self.focus, self.random = knowledge, focus, random.Random(seed)
        self.chance = self.random.random
        self.option_share = self.pick((0.2, 0.5, 0.8))
        self.mutation_share = self.pick((0, 0.1, 0.3, 0.6))
        self.extremes = {kind: self.random.sample(values, 3) for kind, values in (("integer", INTEGERS), ("double", DOUBLES), ("string", STRINGS))}
        self.extreme_kind = self.pick((None, None, "double", "double", "integer"))
        self.name_share = 0  # of the strings, which draw() reduces to a bare name
        self.choose_scene()

    def pick(self, items):
        return items[int(self.chance() * len(items))]

    def fork(self, seed):
        """A generator for the same episode. Forks with equal seeds make the same choices, so a change can be repeated with another factor."""
        fork = copy.copy(self)
        fork.random = random.Random(seed)
        fork.chance = fork.random.random
        return fork

    def choose_scene(self):
        """Takes the part of a scene that leads up to the focus."""
        own, related = self.knowledge.scenes[self.focus.name], self.knowledge.scenes["@" + self.focus.family]
        scene = self.pick((own if self.chance() < 0.7 else None) or related or self.knowledge.all_scenes)
        end = self.pick([at for at, step in enumerate(scene) if step.command is self.focus] or range(len(scene))) + 1
        start = end - 1 - (LAST_REPLY in scene[end - 1].args)
        self.scene, self.anchor, self.setup = scene, scene[start:end], writes_before(scene, start, end)
        self.keys = list(dict.fromkeys([*(key for step in self.anchor + self.setup[::-1] for key in step.keys), b"key"]))[:4]
        self.local_values, self.names = collections.defaultdict(list), []
        for step in self.setup + self.anchor:
            self.remember(step)

    def remember(self, step):
        """Makes the step's values likely in later steps, so that they refer to what exists."""
        for at in value_positions(step):
            self.local_values[step.roles[at].name].append(step.args[at])
            if step.roles[at].kind == "string":
                self.names += NAME.findall(step.args[at])[:8]

    # ---- steps from the syntax and from examples ----

    def value(self, command, node):
        if node.kind == "key":
            return self.keys[0] if self.chance() < 0.4 else self.pick(self.keys) if self.chance() < 0.95 else b"new"
        known = self.knowledge.values
        sources = (self.local_values.get(node.name), known.get((command.name, node.name)), known.get((command.family, node.name)))
        for source in sources:
            if source and self.chance() < 0.7:
                return self.pick(source)
        return self.pick(sources[2] or DEFAULTS[node.kind])

    def expand(self, command, nodes, out, list_length):
        """Appends (argument, role) pairs to `out`. Lists of one command mostly have the same length, as keys and weights must."""
        count_at = None
        for node in nodes:
            start, times = len(out), 0
            if not node.is_optional or self.chance() < self.option_share:
                times = 1 if not node.is_multiple else list_length if self.chance() < 0.8 else self.pick((1, 2, 3))
            for turn in range(times):
                if node.token is not None and (turn == 0 or node.repeats_token):
                    out.append((node.token, KEYWORD))
                if node.children:
                    self.expand(command, [self.pick(node.children)] if node.kind == "oneof" else node.children, out, list_length)
                elif node.kind != "pure-token":
                    out.append((self.value(command, node), node))
            if count_at is not None:  # some commands count the words, others the repetitions
                out[count_at] = (b"%d" % self.pick((times, len(out) - start)), out[count_at][1])
            count_at = start if node.is_count and times else None

    def from_syntax(self, command):
        out = [(word, KEYWORD) for word in command.words]
        self.expand(command, command.nodes, out, self.pick((1, 1, 2, 3)))
        return Step(*zip(*out), command, default_via(command))

    def with_option(self, step):
        """Appends one of the command's options."""
        options, out = [node for node in step.command.nodes if node.is_optional and node.first_tokens()], []
        if options:
            self.expand(step.command, [dataclasses.replace(self.pick(options), is_optional=False)], out, 1)
        return replaced(step, len(step.args), len(step.args), *zip(*out)) if out else step

    def with_own_keys(self, step):
        args = (self.value(step.command, role) if role.kind == "key" and arg not in self.keys else arg for arg, role in zip(step.args, step.roles))
        return step._replace(args=tuple(args))

    def unmutated(self, command):
        """Returns a list of steps that ends with the command. An earlier step is one whose reply it needs."""
        examples, share = self.knowledge.examples[command.name], self.chance()
        if share < 0.15 and self.anchor[-1].command is command:
            return list(self.anchor)
        if share < 0.4 and examples:
            return [self.with_own_keys(step) for step in self.pick(examples)]
        return [self.from_syntax(command)]

    def draw(self, command):
        """Like unmutated(), with mutations, and sometimes inside MULTI or a script."""
        *before, step = self.unmutated(command)
        step = self.mutate(step)
        for at in value_positions(step) if self.name_share and self.names else ():
            if step.roles[at].kind == "string" and self.chance() < self.name_share:
                step = replaced(step, at, at + 1, [self.pick(NAME.findall(step.args[at]) or self.names)])
        if not step.via and self.chance() < 0.06:
            step = step._replace(via="multi" if "noscript" in command.flags or self.chance() < 0.5 else "script")
        return [*before, step]

    def body(self, count, is_wanted):
        """About `count` steps: the focus, the rest of the scene and of its family, and commands for any type of key."""
        family = self.pick(self.setup or self.anchor).command.family
        related, generic = ([command for command in self.knowledge.families[name] if is_wanted(command)] for name in (family, "generic"))
        again = [step for step in self.scene if is_wanted(step.command) and LAST_REPLY not in step.args]
        steps = []
        while len(steps) < count:
            share = self.chance()
            if share < 0.01:
                steps += self.setup
            elif share < 0.3 and again:
                steps.append(self.mutate(self.pick(again)))
            else:
                steps += self.draw(self.pick((related if share < 0.4 else generic if share < 0.42 else None) or [self.focus]))
        return steps

    # ---- mutations ----

    def odd_value(self, arg, kind):
        """An extreme value, a name from elsewhere in the episode, or a part of the argument."""
        if kind != "string":
            return self.pick(self.extremes[kind])
        share, names, numbers = self.chance(), NAME.findall(arg), list(NUMBER_IN_TEXT.finditer(arg))
        if share < 0.3 and numbers:
            number = self.pick(numbers)
            return arg[:number.start()] + self.pick(self.extremes[self.pick(("integer", "double"))]) + arg[number.end():]
        if share < 0.8 and (names or self.names):
            return self.pick(names if names and share < 0.55 else self.names or names)
        return self.pick(self.extremes["string"])

    def mutate(self, step, share=None):
        """Gives one argument an odd value with probability `share`, a second one with half of that, and so on."""
        positions = [at for at in value_positions(step) if step.roles[at].kind != "key"]
        for at in positions:  # overflow needs extreme values in several commands
            if step.roles[at].kind == self.extreme_kind and self.chance() < (0.5 if self.extreme_kind == "double" else 0.1):
                step = replaced(step, at, at + 1, [self.pick(self.extremes[self.extreme_kind])])
        share = share or self.mutation_share
        while positions and self.chance() < share:
            at, share = self.pick(positions), share / 2
            step = replaced(step, at, at + 1, [self.odd_value(step.args[at], step.roles[at].kind)])
        return step

    def with_keywords_as_names(self, steps):
        """Renames the episode's names, also inside paths and documents, to spellings of one keyword of the focus."""
        keywords = self.focus.keywords or [word for command in self.knowledge.families[self.focus.family] for word in command.keywords]
        if not keywords:
            return steps
        keyword, new_names = self.pick(keywords[:1] if self.chance() < 0.3 else keywords), {}

        def rename(match):
            if match[0] not in new_names:  # a longer word may belong to a language, as "true" and "avg" do
                is_name = self.chance() < (0.9 if len(match[0]) <= 2 else 0.3)
                new_names[match[0]] = spelling(keyword, len(new_names)) if is_name else match[0]
            return new_names[match[0]]

        new_args = {LAST_REPLY: LAST_REPLY}

        def renamed(arg):
            return new_args[arg] if arg in new_args else new_args.setdefault(arg, NAME.sub(rename, arg))

        return [step._replace(args=tuple(renamed(arg) if role.kind in ("key", "string") else arg for arg, role in zip(step.args, step.roles)))
                for step in steps]

    # ---- growth ----

    def grow(self, step, times):
        """Makes one thing in the step about `times` as large: a number, a list of arguments, or a piece of a string."""
        if not (positions := value_positions(step)):
            return step
        weights = {role: self.knowledge.variety(step.command, role) for role in set(step.roles)}
        at = self.random.choices(positions, [weights[step.roles[at]] for at in positions])[0]
        arg, role = step.args[at], step.roles[at]
        if role.repeat_width and (role.kind == "key" or self.chance() < 0.5):
            grown = self.repeat_arguments(step, at, times, is_distinct=role.kind != "key" and self.chance() < 0.5)
        elif role.kind == "key":
            return step
        elif NUMBER["integer"].fullmatch(arg.lstrip(b"#")) and len(arg) < 20:
            grown = replaced(step, at, at + 1, [b"%d" % ((int(arg.lstrip(b"#")) or 1) * times * (-1 if self.chance() < 0.1 else 1))])
        elif role.kind == "double":
            grown = replaced(step, at, at + 1, [b"%r" % self.pick((1 / times, times, times ** -3.0))])
        else:
            grown = replaced(step, at, at + 1, [self.repeat_piece(arg, times)])
        return grown if sum(map(len, grown.args)) + 6 * len(grown.args) < STEP_BYTES_MAX else step

    def widen(self, step, length, width):
        """Gives the step's list `length` distinct items, and pads one kind of its strings to `width` bytes."""
        listed = [at for at in value_positions(step) if step.roles[at].repeat_width and step.roles[at].kind != "key"]
        if not listed:
            return step
        at = self.pick(listed)
        if step.roles[at].kind == "string":
            step = replaced(step, at, at + 1, [step.args[at].ljust(width, b"_")])
        return self.repeat_arguments(step, at, length, is_distinct=True)

    def repeat_arguments(self, step, at, times, is_distinct):
        """Repeats the item of a list that includes the argument at `at`, and adjusts the list's count."""
        width = step.roles[at].repeat_width
        while at > 1 and step.roles[at - 1].repeat_width == width > 1 and step.roles[at] is not self.first_role(step, at):
            at -= 1
        args, roles = step.args[at:at + width], step.roles[at:at + width]
        times = min(times, 1 + STEP_BYTES_MAX // 2 // sum(len(arg) + 6 for arg in args))
        copies = [self.numbered(arg, role, turn) if is_distinct else arg for turn in range(1, times) for arg, role in zip(args, roles)]
        grown = replaced(step, at, at, copies, roles * (times - 1))
        counts = [before for before in range(at) if step.roles[before].is_count and step.args[before].isdigit()]
        if counts and KEYWORD not in step.roles[counts[-1]:at]:
            count = int(step.args[counts[-1]]) + (times - 1) * self.pick((1, len(args)))
            grown = replaced(grown, counts[-1], counts[-1] + 1, [b"%d" % count])
        return grown

    @staticmethod
    def first_role(step, at):
        """The role of the first argument of the list in which the one at `at` is."""
        while step.roles[at - 1].repeat_width == step.roles[at].repeat_width:
            at -= 1
        return step.roles[at]

    @staticmethod
    def numbered(arg, role, number):
        if role is KEYWORD or role.kind == "key":
            return arg
        return b"%d" % (int(arg) + number) if arg.isdigit() and len(arg) < 20 else arg + b"%d" % number

    def repeat_piece(self, arg, times):
        """Repeats a few adjacent words and signs, with or without a separator."""
        pieces = PIECE.findall(arg[:400]) or [b"a"]
        start = int(self.chance() * len(pieces))
        start, end = (0, len(pieces)) if self.chance() < 0.3 else (start, start + self.pick((1, 1, 2, 3, 5)))
        head, piece = b"".join(pieces[:start]), b"".join(pieces[start:end]) + self.pick((b"", b"", b" ", b" ", b",", b"|"))
        return head + piece * min(times - 1, STEP_BYTES_MAX // 2 // len(piece)) + arg[len(head):]
