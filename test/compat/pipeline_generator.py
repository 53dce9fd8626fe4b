"""Seeded generator of episodes: pipelines that a few connections send in turn, from the templates in pipeline_templates.txt.

An episode uses a random subset of the families and of each variable's values (swarm testing), so that the same few features and
keys meet often. Any step may be put inside MULTI, and a data command inside a script or function that declares only some keys.
"""

from dataclasses import dataclass, replace
from pathlib import Path

from random_commands import Expander, read_templates
from support.resp import encode, quote

VARIABLES, FAMILIES = read_templates([Path(__file__).with_name("pipeline_templates.txt")])
KEYS = {key for name in (b"<str>", b"<list>", b"<set>", b"<zset>", b"<key>") for key in VARIABLES[name][0] if key not in VARIABLES}
CONNECTIONS = 3
NEVER_QUEUED = {b"REPLY", b"REPLICAOF", b"resetkeys", b"resetchannels"}
PIPELINES = 8  # in an episode
# Their effects reach beyond the connection, so concurrent connections can collide in them.
ADMIN_FAMILIES = ("config", "acl", "functions", "scripts", "keyspace", "notifications", "passwords", "pause", "info")


@dataclass(frozen=True)
class Command:
    """`cut` is 0, or the fraction of the command's bytes after which the client ends a write."""

    args: tuple
    cut: float = 0

    def starts_with(self, *words):
        return self.args[:len(words)] == words


QUIT = Command((b"QUIT",))


@dataclass(frozen=True)
class Pipeline:
    """A waiting pipeline is one blocking command. It is unblocked after the next pipeline, unless that has served it."""

    connection: int
    commands: tuple
    is_waiting: bool = False

    def has(self, *words):
        return any(command.starts_with(*words) for command in self.commands)


class Generator(Expander):
    def __init__(self, seed, names=None):
        super().__init__(seed, VARIABLES)
        self.names = names or self.choose_families()
        self.steps = [FAMILIES[name].steps for name in self.names if name != "waiting"]
        for name, (common, rare) in VARIABLES.items():
            if len(common) > 2 and self.chance(0.4):
                self.variables[name] = self.random.sample(common, 2) + self.random.sample(rare, self.chance(0.5)), rare
        self.multi_share = self.pick((0, 0.1, 0.3))
        self.script_share = 0.2 if {"scripts", "functions"} & set(self.names) else 0
        self.cut_share = self.pick((0, 0, 0.05, 0.3))
        self.reconnect_share = self.pick((0, 0, 0.3))

    def chance(self, share):
        return self.random.random() < share

    def choose_families(self):
        names, scale = [], self.pick((0.5, 1))
        for name, family in FAMILIES.items():
            is_excluded = any(other.decode() in names for other in family.keys)
            if not is_excluded and (family.weight == 100 or self.chance(scale * family.weight / 100)):
                names.append(name)
        return names

    def arguments(self, template):
        args = self.expand(template.nodes, [])
        if template.is_fixed or not self.chance(self.script_share):
            return args
        declared_share = self.pick((0, 0.5, 1, 1))
        keys = [arg for arg in args if arg in KEYS and self.chance(declared_share)]
        is_function = "functions" in self.names and self.chance(0.5)
        return [*((b"FCALL", b"call") if is_function else (b"EVAL", self.word(b"<call>"))), b"%d" % len(keys), *keys, *args]

    def plain_step(self, is_queued=False):
        while True:
            step = self.pick(self.pick(self.steps + self.steps[:1]))
            if not is_queued or "alone" not in step[0].mode:
                return [self.arguments(template) for template in step]

    def step(self):
        if not self.chance(self.multi_share):
            return self.plain_step()
        queued = [args for _ in range(self.pick((1, 1, 2, 4, 7))) for args in self.plain_step(is_queued=True)]
        if {"tracking", "redirect", "broadcast"} & set(self.names):  # which settings apply to earlier commands is a documented difference
            queued.sort(key=lambda args: args[0] != b"HELLO" and b"TRACKING" not in args)
        return [[b"MULTI"], *queued, [b"DISCARD" if self.chance(0.05) else b"EXEC"]]

    def marked_steps(self, mark):
        """Returns steps with this mark, from most of the families that have some."""
        choices = ([step for step in family if mark in step[0].mode] for family in self.steps)
        return [[self.arguments(template) for template in self.pick(steps)] for steps in choices if steps and self.chance(0.65)]

    def opening(self):
        steps = self.marked_steps("opening") + [[[b"HELLO", b"3"]]] * self.chance(0.7)
        return self.random.sample(steps, len(steps))

    def pipeline(self, connection, is_first):
        steps = (self.opening() if is_first else []) + [self.step() for _ in range(self.pick((1, 3, 6, 12, 20)))]
        return Pipeline(connection, tuple(Command(tuple(args), round(self.random.random(), 2) if self.chance(self.cut_share) else 0)
                                          for step in steps for args in step))

    def episode(self):
        pipelines, opened = [], set()
        if setup := [Command(tuple(args)) for step in self.marked_steps("setup") for args in step]:
            pipelines.append(Pipeline(0, (*setup, QUIT)))
        while len(pipelines) < PIPELINES:
            connection = self.pick((0, *range(CONNECTIONS)))
            if connection in opened and self.chance(self.reconnect_share):
                pipelines.append(Pipeline(connection, (QUIT,)))
                opened.remove(connection)
            if "waiting" in self.names and self.chance(0.4):
                args = self.arguments(self.pick(FAMILIES["waiting"].steps)[0])
                pipelines.append(Pipeline((connection + 1) % CONNECTIONS, (Command(tuple(args)),), is_waiting=True))
            pipelines.append(self.pipeline(connection, connection not in opened))
            opened.add(connection)
        return pipelines


def episode(seed):
    return next(filter(is_valid, iter(Generator(seed).episode, None)))


def concurrent_rounds(seed, connections, rounds):
    """Returns lists of pipelines, one for each connection, to be sent at once. They use few families, most of them administrative."""
    chooser = Expander(seed, {}).random
    others = [name for name in FAMILIES if name not in (*ADMIN_FAMILIES, "role", "waiting")]
    generator = Generator(seed, chooser.sample(ADMIN_FAMILIES, chooser.randint(1, 2)) + chooser.sample(others, chooser.randint(0, 3)))
    generator.multi_share, generator.cut_share = 0.4, 0
    return [[generator.pipeline(connection, number == 0) for connection in range(connections)] for number in range(rounds)]


def is_valid(pipelines):
    """False for what has no single right result, or a documented difference. Removing commands can lead to that too."""
    commands = {command.args for pipeline in pipelines for command in pipeline.commands}
    if any(b"SWAPDB" in args for args in commands) and any(b"TRACKING" in args for args in commands):
        return False  # Redis does not invalidate the caches
    is_full = (b"CONFIG", b"SET", b"maxmemory", b"1") in commands
    if is_full and any(args[0] == b"SMOVE" for args in commands):
        return False  # it gets OOM beyond the overrun, which a replication backlog can fill (core/config/memory_policy.h)
    if (is_full and any(args[:2] == (b"CLIENT", b"PAUSE") for args in commands)
            and any(args[0].endswith(b"SUBSCRIBE") or {b"min-replicas-to-write", b"REPLICAOF"} & set(args) for args in commands)):
        return False  # OOM comes only once the pause has ended; SUBSCRIBE and a write that is refused anyway do not wait for that
    listeners = {pipeline.connection for pipeline in pipelines for command in pipeline.commands
                 if command.args[0].endswith(b"SUBSCRIBE") and any(arg.startswith(b"__key") for arg in command.args)}
    for pipeline, following in zip(pipelines, [*pipelines[1:], None]):
        # The event of a served pop is another client's message, so it follows the outstanding replies of the one that pushed.
        if pipeline.is_waiting and (not following or following.is_waiting or following.connection in (pipeline.connection, *listeners)):
            return False
        is_queuing = is_muted = False
        for args in (command.args for command in pipeline.commands):
            is_alone = NEVER_QUEUED & set(args) or (b"AUTH" in args and args[-2:] != (b"default", b"p"))
            is_alone = is_alone or (len(args) == 1 and args[0].endswith(b"UNSUBSCRIBE"))  # in no fixed order, split between two replies
            if is_queuing and (is_alone or (is_muted and args[0].endswith(b"SUBSCRIBE"))):
                return False
            is_muted |= args == (b"CLIENT", b"REPLY", b"OFF")
            is_queuing = args[0] == b"MULTI" or (is_queuing and args[0] not in (b"EXEC", b"DISCARD"))
        if is_queuing:
            return False
    return True


def smaller_episodes(pipelines):
    """Yields episodes that lack a pipeline, a run of commands or the cuts; those that lack most come first."""
    def changed(at, commands):
        return [*pipelines[:at], *([replace(pipelines[at], commands=tuple(commands))] if commands else []), *pipelines[at + 1:]]

    for at in reversed(range(len(pipelines))):
        yield changed(at, ())
    for size in (16, 8, 4, 2, 1):
        for at, commands in enumerate(pipeline.commands for pipeline in pipelines):
            if size < len(commands):
                yield from (changed(at, commands[:first] + commands[first + size:]) for first in range(0, len(commands), max(size // 2, 1)))
    for at, commands in enumerate(pipeline.commands for pipeline in pipelines):
        for first in (i for i, command in enumerate(commands) if command.starts_with(b"MULTI")):
            last = next(i for i in range(first, len(commands)) if commands[i].args[0] in (b"EXEC", b"DISCARD"))
            yield changed(at, commands[:first] + commands[first + 1:last] + commands[last + 1:])
        if any(command.cut for command in commands):
            yield changed(at, [Command(command.args) for command in commands])


def shrink(pipelines, fails, runs_max):
    """Returns a smaller episode for which fails() is still true."""
    position = fruitless = 0
    for _ in range(runs_max):
        candidates = [candidate for candidate in smaller_episodes(pipelines) if candidate and is_valid(candidate)]
        if fruitless >= len(candidates):
            break
        position %= len(candidates)
        if fails(candidates[position]):
            pipelines, fruitless = candidates[position], 0
        else:
            position, fruitless = position + 1, fruitless + 1
    return pipelines


def describe(pipelines):
    lines = []
    for pipeline in pipelines:
        lines.append(f"connection {pipeline.connection}{', blocked during the next pipeline' * pipeline.is_waiting}:")
        for command in pipeline.commands:
            args = [arg if len(arg) < 200 else b"%c^%d" % (arg[0], len(arg)) for arg in command.args]
            cut = f"    (cut after byte {int(command.cut * len(encode(*command.args)))})" if command.cut else ""
            lines.append("    " + quote(args).replace("\r", "\\r").replace("\n", "\\n") + cut)
    return "\n".join(lines)
