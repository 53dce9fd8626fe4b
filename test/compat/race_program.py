"""Small programs for several connections: their vocabulary, their generator, and the orders in which their steps may take effect.

A program is what one client thread does, action by action. It sends on one connection and goes on without the reply, so steps are
concurrent unless the client orders them. A step takes effect before each step that is sent

* after its reply has been read, or
* after it was sent, if applications do not wait for it: a disconnect, a subscription or a blocking command.

Each program draws a few features and one or two data types, so that its steps meet on the same keys. No scenario is built in.
"""

import enum
import itertools
import random
import string
from dataclasses import dataclass, replace

from support.resp import quote, split_line

CONNECTIONS = 5
ORDERS_MAX = 120
BALLAST_KEYS = 30000


class Kind(enum.Enum):
    REQUEST = "sends"
    BLOCK = "sends, and may block in"
    SUBSCRIBE = "changes its subscriptions with"
    SLOW = "sends a slow command,"
    AWAIT = "reads its replies"
    CLOSE = "disconnects"
    LOOK = "looks in its cache for"
    PAUSE = "time passes:"
    FREEZE = "the server gets no CPU until the client next waits"
    COPY = "a copy of the AOF begins, file by file between the following actions"


class Fault(enum.Enum):
    RESTART = "the server is killed, and restarts from its AOF"
    COPY = "a server starts from the copy"
    OWN_REPLICA = "the server is killed, and a replica of its own kind is promoted"
    REDIS_REPLICA = "the server is killed, and a Redis replica is promoted"


SENDS = (Kind.REQUEST, Kind.BLOCK, Kind.SUBSCRIBE, Kind.SLOW)
UNAWAITED = (Kind.BLOCK, Kind.SUBSCRIBE, Kind.CLOSE)
STEPS = (Kind.REQUEST, Kind.LOOK, *UNAWAITED)  # a slow command has no effect, and so needs no place in an order


@dataclass(frozen=True)
class Action:
    """`units` are sent in one write. Each is a tuple of lines that no crash may split: a command, or MULTI to EXEC.
    `key` is the one that a request puts into the client's cache, or that LOOK looks for."""

    kind: Kind
    connection: int | None = None
    units: tuple = ()
    key: str | None = None
    seconds: float = 0

    @property
    def lines(self):
        return [line for unit in self.units for line in unit]


@dataclass(frozen=True)
class Program:
    seed: int
    keys: tuple
    setup: tuple
    actions: tuple
    ballast: int = 0  # keys that no step names, which make a pass over all keys last
    fault: Fault | None = None  # comes after the last action

    def mentions(self, text):
        return any(text in line for action in self.actions for line in action.lines)


@dataclass(frozen=True)
class Vocabulary:
    """Templates, separated by semicolons. {a} and {b} are different keys of the type, {v} is a new number, and {m} one of two."""

    create: str
    adds: str
    dump: str
    reads: str
    writes: str
    blocks: str = ""


TYPES = {
    "string": Vocabulary("SET {a} {v}", "INCRBY {a} {v}", "GET {a}", "MGET {a} {b}",
                         "SET {a} {v}; INCR {a}; GETDEL {a}; SET {a} {v} NX GET; MSET {a} {v} {b} {v}; MSETNX {a} {v} {b} {v}"),
    "list": Vocabulary("RPUSH {a} {v}", "RPUSH {a} {v}", "LRANGE {a} 0 -1", "LLEN {a}",
                       "LPUSH {a} {v}; RPUSH {a} {v} {v}; LPOP {a}; LMOVE {a} {b} LEFT RIGHT; LMPOP 2 {a} {b} LEFT",
                       "BRPOP {a} 0; BLPOP {a} {b} 0; BLMOVE {a} {b} RIGHT LEFT 0"),
    "hash": Vocabulary("HSET {a} 1 {v}", "HINCRBY {a} {m} {v}", "HMGET {a} 1 2", "HLEN {a}",
                       "HSET {a} {m} {v}; HSETNX {a} {m} {v}; HDEL {a} {m}"),
    "set": Vocabulary("SADD {a} 1", "SADD {a} {v}", "SORT_RO {a}", "SCARD {a}; SINTERCARD 2 {a} {b}",
                      "SADD {a} {m}; SREM {a} {m}; SMOVE {a} {b} {m}; SUNIONSTORE {a} {a} {b}"),
    "zset": Vocabulary("ZADD {a} {v} 1", "ZINCRBY {a} {v} {m}", "ZRANGE {a} 0 -1 WITHSCORES", "ZCARD {a}; ZUNION 2 {a} {b}",
                       "ZADD {a} {v} {m}; ZPOPMIN {a}; ZUNIONSTORE {a} 2 {a} {b}",
                       "BZPOPMIN {a} 0; BZPOPMAX {a} {b} 0"),
    "stream": Vocabulary("XGROUP CREATE {a} g 0 MKSTREAM", "XADD {a} 1-* f {v}", "XRANGE {a} - +", "XLEN {a}; XREAD STREAMS {a} {b} 0 0",
                         "XADD {a} MAXLEN 1 1-* f {v}; XREADGROUP GROUP g c{m} COUNT 1 STREAMS {a} >; XTRIM {a} MAXLEN 0",
                         "XREAD BLOCK 0 STREAMS {a} {b} $ $; XREADGROUP GROUP g c{m} BLOCK 0 STREAMS {a} >; "
                         "XREADGROUP GROUP g c{m} BLOCK 0 STREAMS {a} {b} > >"),
}
ANY_TYPE_READS = "EXISTS {a} {b}"
ANY_TYPE_WRITES = "DEL {a}; DEL {a} {b}; RENAME {a} {b}; RENAME {a} {b}; COPY {a} {b} REPLACE"
KEYLESS = "TIME; TIME; PING; ECHO {v}; SELECT 0; CLIENT GETNAME; DBSIZE"
PUBLISHES = "PUBLISH channel{m} {v}; PUBLISH channel1 {v}; SPUBLISH channel1 {v}; PUBSUB NUMSUB channel1"
SUBSCRIPTIONS = "SUBSCRIBE channel{m}; SUBSCRIBE channel1; PSUBSCRIBE channel*; SSUBSCRIBE channel1; UNSUBSCRIBE channel1"
KEY_EVENTS = "__keyspace@0__:"
SLOW = "EVAL 'for i = 1, 400000 do end' 1 {{{a}}}slow"  # on the shard of a key
# Both functions run their arguments as commands. `count` also numbers its calls in a variable of its library.
RUN_LINES = """local replies = {}
    for i, line in ipairs(args) do
        local words = {}
        for word in string.gmatch(line, '%S+') do words[#words + 1] = word end
        replies[i] = redis.pcall(unpack(words))
    end"""
LIBRARIES = {
    "run": f"#!lua name=run\nredis.register_function('run', function(keys, args) {RUN_LINES} return replies end)",
    "count": "#!lua name=count\nlocal calls = 0\n"
             f"redis.register_function('count', function(keys, args) calls = calls + 1 {RUN_LINES} return {{calls, replies}} end)",
}

# The share of the programs that may use each feature. Those with a fault use only the first table.
FAULT_FEATURES = {"pipeline": 0.8, "keyless": 0.15, "multi": 0.25, "function": 0.2, "slow": 0.7, "pause": 0.4, "freeze": 0.3}
FEATURES = {"pipeline": 0.25, "keyless": 0.5, "multi": 0.2, "function": 0.15, "slow": 0.25, "pause": 0.6, "freeze": 0.6, "close": 0.5}
# Each program without a fault has one of these features, or sometimes two. The numbers are weights.
RARE_FEATURES = {"pipeline": 3, "long": 1, "variable": 1, "undeclared": 1, "watch": 1, "keys": 4, "block": 7, "pubsub": 3, "events": 1,
                 "tracking": 2}
FAULT_EVERY = 25  # seeds; a run with a fault starts a process, and costs as much as a hundred others


def type_of(key):
    return key.rstrip(string.digits)


def dump_line(key):
    return TYPES[type_of(key)].dump.format(a=key)


class Generator:
    def __init__(self, seed):
        self.rng = rng = random.Random(seed)
        self.seed, self.numbers = seed, itertools.count(3)
        self.fault = list(Fault)[seed // FAULT_EVERY % len(Fault)] if seed % FAULT_EVERY == 0 else None
        self.features = {feature for feature, share in (FAULT_FEATURES if self.fault else FEATURES).items() if rng.random() < share}
        if not self.fault:
            self.features.update(rng.choices(list(RARE_FEATURES), RARE_FEATURES.values(), k=rng.choice((1, 1, 2))))
        types = [name for name, vocabulary in TYPES.items() if vocabulary.blocks or "block" not in self.features]
        self.keys = {name: [f"{name}{number}" for number in rng.sample(range(100), rng.choice((2, 2, 3)))]
                     for name in rng.sample(types, rng.choice((1, 1, 1, 1, 2)))}
        self.templates = {name: self.some_templates(TYPES[name]) for name in self.keys}
        self.await_share = rng.choice((0.6, 1) if "tracking" in self.features else (0, 0.3, 0.8))
        self.cached = {}  # connection: the key that it has read with tracking
        self.unawaited = []  # connections that have subscribed or blocked
        self.free = list(range(CONNECTIONS))  # for further steps

    def fill(self, templates, keys=("", "")):
        template = self.rng.choice(templates.split("; "))
        while "{v}" in template:
            template = template.replace("{v}", str(next(self.numbers)), 1)
        return template.format(a=keys[0], b=keys[1], m=self.rng.choice((1, 2)))

    def some_keys(self):
        """Two keys of one type, mostly its first ones."""
        keys = self.rng.choice(list(self.keys.values()))
        return keys[:2] if self.rng.random() < 0.4 else self.rng.sample(keys, 2)

    def choose(self, weights):
        """Calls one of the makers whose feature the program has. `weights` holds triples of a feature or None, a weight and a maker."""
        allowed = [(weight, maker) for feature, weight, maker in weights if feature is None or feature in self.features]
        return self.rng.choices([maker for _, maker in allowed], [weight for weight, _ in allowed])[0]()

    def some_templates(self, words):
        """A few writes and one read. If a program had them all, a later write would mostly wipe out the traces of a race."""
        writes = self.rng.choices((words.writes, ANY_TYPE_WRITES), (3, 1), k=self.rng.randint(1, 4))
        reads = self.rng.choices((words.dump, words.reads, ANY_TYPE_READS), (3, 1, 1), k=self.rng.randint(0, len(writes) // 2))
        return "; ".join([words.adds, *(self.rng.choice(templates.split("; ")) for templates in writes + reads)])

    def data_command(self):
        keys = self.some_keys()
        return self.fill(self.templates[type_of(keys[0])], keys)

    def function_call(self, name, declares_keys=True):
        lines = [self.data_command() for _ in range(self.rng.choice((1, 2)))]
        words = " ".join(lines).split()
        keys = [key for keys in self.keys.values() for key in keys if key in words and declares_keys]
        return quote(["FCALL", name, len(keys), *keys, *lines])

    def command(self):
        return self.choose([(None, 4, self.data_command),
                            ("function", 2, lambda: self.function_call("run")),
                            ("variable", 4, lambda: self.function_call("count")),
                            ("undeclared", 2, lambda: self.function_call("run", declares_keys=False)),
                            ("pubsub", 6, lambda: self.fill(PUBLISHES))])

    def unit(self):
        return self.choose([(None, 5, lambda: (self.command(),)),
                            ("multi", 2, lambda: ("MULTI", *(self.command() for _ in range(self.rng.randint(1, 3))), "EXEC")),
                            ("watch", 1, lambda: (self.fill("WATCH {a}; WATCH {a} {b}", self.some_keys()),))])

    def pipeline(self, length):
        return tuple(self.choose([(None, 3, self.unit), ("keyless", 1, lambda: (self.fill(KEYLESS),))]) for _ in range(length))

    def next_connection(self):
        """One of the two that have been idle longest, so that neighbouring steps are on different connections."""
        self.free.append(self.free.pop(self.rng.randrange(min(2, len(self.free)))))
        return self.free[-1]

    def retire(self, connection):
        if connection in self.free and len(self.free) > 1:
            self.free.remove(connection)

    def send(self, kind, units, connection=None, key=None):
        connection = self.next_connection() if connection is None else connection
        sent = [Action(kind, connection, units, key)]
        if kind in UNAWAITED:
            self.unawaited.append(connection)
        if kind is Kind.BLOCK:
            self.retire(connection)
        share = {Kind.REQUEST: self.await_share, Kind.SUBSCRIBE: self.await_share / 2}.get(kind, 0)
        return [*sent, Action(Kind.AWAIT, connection)] if self.rng.random() < share else sent

    def send_line(self, kind, line):
        return self.send(kind, ((line,),))

    def block(self):
        keys = self.some_keys()
        sent = self.send_line(Kind.BLOCK, self.fill(TYPES[type_of(keys[0])].blocks, keys))
        return sent + self.pause() if self.rng.random() < 0.5 else sent

    def fill_cache(self):
        connection, key = self.next_connection(), self.some_keys()[0]
        self.retire(connection)
        self.cached[connection] = key
        mode = "CLIENT TRACKING ON" + " BCAST" * (self.seed % 4 == 0)
        return [Action(Kind.REQUEST, connection, ((mode,), (dump_line(key),)), key), Action(Kind.AWAIT, connection)]

    def disconnect(self):
        self.retire(connection := self.unawaited.pop())
        return [Action(Kind.CLOSE, connection)]

    def pause(self):
        return [Action(Kind.PAUSE, seconds=self.rng.choice((0.0001, 0.001)))]

    def slow_command(self):
        return self.send_line(Kind.SLOW, self.fill(SLOW, self.some_keys()))

    def timing(self):
        """What happens before a step, to spread or to bunch the steps."""
        makers = (("pause", self.pause), ("slow", self.slow_command), ("freeze", lambda: [Action(Kind.FREEZE)]))
        return [action for feature, maker in makers if feature in self.features and self.rng.random() < 0.4 for action in maker()]

    def step(self):
        rng = self.rng
        actions = self.timing() + self.choose([
            (None, 4, lambda: self.send(Kind.REQUEST, (self.unit(),))),
            ("pipeline", 6, lambda: self.send(Kind.REQUEST, self.pipeline(rng.randint(2, 6)))),
            ("long", 2, lambda: self.send(Kind.REQUEST, self.pipeline(rng.randint(33, 60)))),
            ("keys", 3, lambda: self.send_line(Kind.REQUEST, f"KEYS {rng.choice(list(self.keys))}*")),
            ("block", 0 if len(self.free) < 3 else 2 if self.unawaited else 8, self.block),
            ("pubsub", 3, lambda: self.send_line(Kind.SUBSCRIBE, self.fill(SUBSCRIPTIONS))),
            ("events", 2, lambda: self.send_line(Kind.SUBSCRIBE, f"SUBSCRIBE {KEY_EVENTS}{self.some_keys()[0]}")),
            ("tracking", (40, 2, 0)[min(2, len(self.cached))], self.fill_cache),
            ("close", 10 * bool(self.unawaited), self.disconnect),
        ])
        if actions[-1].kind is Kind.AWAIT and actions[-1].connection not in self.cached:
            actions += [Action(Kind.LOOK, connection, key=key) for connection, key in self.cached.items()]
        return actions

    def program(self):
        rng = self.rng
        keys = tuple(key for keys in self.keys.values() for key in keys)
        share = rng.choice((0, 0.3) if "block" in self.features else (0.3, 0.7))  # of the keys that exist at the start
        setup = tuple(self.fill(TYPES[type_of(key)].create, (key, "")) for key in keys if type_of(key) == "stream" or rng.random() < share)
        length = rng.randint(3, 8) if self.fault in (None, Fault.COPY) else rng.randint(2, 4)  # a kill concerns the last steps
        actions = [action for _ in range(length) for action in self.step()]
        if self.fault is Fault.COPY:
            actions.insert(rng.randrange(len(actions) // 2 + 1), Action(Kind.COPY))
        elif self.fault and actions[-1].kind is not Kind.AWAIT:
            actions += self.pause()
        ballast = BALLAST_KEYS if "keys" in self.features and rng.random() < 0.7 else 0
        program = Program(self.seed, keys, setup, possible(actions), ballast, self.fault)
        while len(list(itertools.islice(orders(program), ORDERS_MAX + 1))) > ORDERS_MAX:
            last = max(index for index, action in enumerate(program.actions) if action.kind in STEPS)
            program = replace(program, actions=possible(without(program.actions, last)))
        return program


def generate(seed):
    return Generator(seed).program()


def is_frozen(actions):
    kinds = (action.kind for action in reversed(actions) if action.kind in (Kind.FREEZE, Kind.AWAIT, Kind.PAUSE))
    return next(kinds, None) is Kind.FREEZE


def possible(actions):
    """Makes any list of actions one that a client can follow. A connection reads its replies before it sends again, one that may be
    blocked can only disconnect, and one that has disconnected does nothing."""
    kept, pending = [], {}
    for action in actions:
        if action.kind is Kind.FREEZE and is_frozen(kept):
            continue
        last = pending.get(action.connection)
        if last is Kind.CLOSE or (last is Kind.BLOCK and action.kind is not Kind.CLOSE) or (last is None and action.kind is Kind.AWAIT):
            continue
        is_abandoned = action.kind is Kind.CLOSE and last in UNAWAITED
        if last and action.kind is not Kind.AWAIT and not is_abandoned:
            kept.append(Action(Kind.AWAIT, action.connection))
        kept.append(action)
        pending[action.connection] = action.kind if action.kind in (*SENDS, Kind.CLOSE) else None
    return tuple(kept)


def next_on_connection(program, index):
    """The index and kind of the connection's next action, or the end of the program and None."""
    later = ((after, action.kind) for after, action in enumerate(program.actions)
             if after > index and action.connection == program.actions[index].connection)
    return next(later, (len(program.actions), None))


def is_request(program, index):
    """True for a step whose place only its reply fixes. A blocking command is one if it may find data, and so does not block."""
    action = program.actions[index]
    if action.kind is not Kind.BLOCK:
        return action.kind is Kind.REQUEST
    keys = {word for line in action.lines for word in line.split()} & set(program.keys)
    earlier = [*program.setup, *(line for other in program.actions[:index] if other.kind is not Kind.BLOCK for line in other.lines)]
    return any(key in line for key in keys for line in earlier if not line.startswith("XGROUP"))


def steps(program):
    """Maps each step to the index of the action by which it has taken effect."""
    return {index: next_on_connection(program, index)[0] if is_request(program, index) else index
            for index, action in enumerate(program.actions) if action.kind in STEPS}


def durable_steps(program):
    """The steps that were acknowledged before the fault began."""
    begin = next((index for index, action in enumerate(program.actions) if action.kind is Kind.COPY), len(program.actions))
    return {step for step, end in steps(program).items() if end < begin}


def orders(program):
    """Yields each allowed order of the steps, the order of sending first. A step may be missing if its client left without the reply."""
    ends = steps(program)
    abandoned = [step for step in ends if program.actions[step].kind in SENDS and next_on_connection(program, step)[1] is Kind.CLOSE]

    def may_pass(step, other):
        """Two clients that block at almost the same time may be queued in either order."""
        first, second = program.actions[other], program.actions[step]
        if first.kind is Kind.BLOCK and first.connection == second.connection:
            return other >= step
        return ends[other] >= step or first.kind is second.kind is Kind.BLOCK

    def extend(order, rest):
        if not rest:
            yield order
        for step in rest:
            if all(may_pass(step, other) for other in rest):
                yield from extend((*order, step), [other for other in rest if other != step])

    for count in range(len(abandoned) + 1):
        for missing in itertools.combinations(abandoned, count):
            yield from extend((), [step for step in ends if step not in missing])


def without(items, index, count=1):
    return (*items[:index], *items[index + count:])


def smaller_units(units):
    for count in sorted({len(units) // 2, len(units) // 4, 1} - {0, len(units)}, reverse=True):
        yield from (without(units, index, count) for index in range(0, len(units), count))
    for index, unit in enumerate(units):
        if len(unit) > 1:
            yield from ((*units[:index], (line,), *units[index + 1:]) for line in unit[1:-1])


def smaller_programs(program):
    """Programs with one connection, one action, or a part of one less."""
    actions = program.actions
    for number in sorted({action.connection for action in actions} - {None}):
        yield replace(program, actions=possible(action for action in actions if action.connection != number))
    for index, action in reversed(list(enumerate(actions))):
        if action.kind is not Kind.COPY and len(fewer := possible(without(actions, index))) < len(actions):
            yield replace(program, actions=fewer)
    for index, action in enumerate(actions):
        for units in smaller_units(action.units) if action.key is None else ():
            yield replace(program, actions=(*actions[:index], replace(action, units=units), *actions[index + 1:]))
    yield from (replace(program, setup=without(program.setup, index)) for index in range(len(program.setup)))
    if program.ballast:
        yield replace(program, ballast=0)


def commands(lines):
    return [split_line(line) for line in lines]


def describe(program):
    lines = [f"    before: {line}" for line in program.setup] + [f"    before: {program.ballast} other keys"] * bool(program.ballast)
    for index, action in enumerate(program.actions):
        subject = "" if action.connection is None else f"connection {action.connection} "
        detail = "; ".join(action.lines) or action.key or (f"{action.seconds * 1000:g} ms" if action.seconds else "")
        lines.append(f"{index:6}. {subject}{action.kind.value} {detail}".rstrip())
    return "\n".join(lines + ([f"    then {program.fault.value}"] if program.fault else []))
