"""Reads the YAML files of redis-benchmarks-specification. A workload that cannot run here keeps the reason in `skipped`."""

import dataclasses
import random
import shlex

try:
    import yaml
except ImportError:
    raise SystemExit("PyYAML is missing: apt-get install python3-yaml") from None

SHORT_OPTIONS = {"c": "clients", "t": "threads", "n": "requests", "d": "data-size", "R": "random-data", "x": "run-count"}
FLAGS = {"random-data", "randomize", "distinct-client-seed", "hide-histogram", "scan-incremental-iteration"}
DEFAULTS = {"clients": 50, "threads": 4, "pipeline": 1, "key-minimum": 0, "key-maximum": 10_000_000, "data-size": 32}


class Unsupported(Exception):
    """The workload cannot be run or compared; the text says why."""


def parse_options(text):
    """Returns the (long name, value) pairs of a command line, in order. A flag's value is None."""
    pairs, words = [], iter(shlex.split(text))
    for word in words:
        if not word.startswith("-"):
            continue  # like getopt, the tools ignore other words
        name, equals, value = word.lstrip("-").partition("=")
        name = SHORT_OPTIONS.get(name, name)
        pairs.append((name, None if name in FLAGS else value if equals else next(words, "")))
    return pairs


@dataclasses.dataclass(frozen=True)
class Memtier:
    """The options of one memtier_benchmark process. Their order matters: --command-ratio follows its --command."""

    pairs: tuple

    def all(self, name):
        return [value for key, value in self.pairs if key == name]

    def number(self, name):
        return int([DEFAULTS.get(name), *self.all(name)][-1])

    def replace(self, values):
        """Returns a copy with the options in the dict `values`; None removes an option."""
        kept = [pair for pair in self.pairs if pair[0] not in values]
        return Memtier((*kept, *((name, str(value)) for name, value in values.items() if value is not None)))

    def argv(self):
        return [f"--{name}" if value is None else f"--{name}={value}" for name, value in self.pairs]

    def connections(self):
        return self.number("clients") * self.number("threads")

    def key_count(self):
        return self.number("key-maximum") - self.number("key-minimum") + 1

    def commands(self):
        return self.all("command") or ["SET __key__ __data__", "GET __key__"]

    def requests(self):
        """Returns memtier's number of requests per connection, or None if it runs for a time."""
        if self.all("test-time"):
            return None
        if self.all("requests") != ["allkeys"]:
            return int([10_000, *self.all("requests")][-1])
        span = self.key_count() - 1
        return span // self.connections() + 1 if self.all("key-pattern") == ["P:P"] else span


@dataclasses.dataclass(frozen=True)
class DataSet:
    """What a new server is given, in this order. Workloads with equal data sets can share a server."""

    settings: tuple = ()  # (name, value)
    preload: Memtier | None = None
    commands: tuple = ()  # of tuples of arguments


@dataclasses.dataclass(frozen=True)
class Workload:
    name: str
    data: DataSet = DataSet()
    key_count: int | None = None  # of the data set, if the file states it
    clients: tuple = ()  # of Memtier
    listeners: tuple = ()  # for each connection that only receives, the commands that it sends first
    skipped: str = ""

    def is_pipelined(self):
        return any(client.number("pipeline") > 1 for client in self.clients)

    def command_names(self):
        return {command.split()[0].strip('"').lower() for client in self.clients for command in client.commands()}


def subscribers(options):
    """Stands in for pubsub-sub-bench: each connection subscribes to channels drawn at random."""
    draw = random.Random(0)
    numbers = range(int(options["channel-minimum"]), int(options["channel-maximum"]) + 1)
    channels = [f"{options['subscriber-prefix']}{number}" for number in numbers]
    counts = [int(options.get(f"{bound}-number-channels-per-subscriber", 1)) for bound in ("min", "max")]
    command = options["mode"].upper()
    return [((command, *draw.sample(channels, draw.randint(*counts))),) for _ in range(int(options["clients"]))]


def trackers(options):
    """Stands in for bcast-listener: each connection receives the invalidations of a prefix."""
    if "acl-user-patterns" in options:
        raise Unsupported("needs the ACL users of the tool bcast-listener")
    commands = (("HELLO", "3"), ("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", options["tracking-prefix"]))
    return [commands] * int(options["listener-count"])


LISTENER_TOOLS = {"pubsub-sub-bench": subscribers, "bcast-listener": trackers}


def memtier_of(config):
    if config["tool"] != "memtier_benchmark":
        raise Unsupported(f"needs the tool {config['tool']}")
    return Memtier(tuple(parse_options(config["arguments"])))


def as_list(value):
    return [value] if isinstance(value, str) else value or []


def command_words(command):
    """An initial command is a list, or a string that has shell quoting only if it contains a double quote."""
    if isinstance(command, list):
        return tuple(map(str, command))
    return tuple(shlex.split(command) if '"' in command else command.split())


def data_set_of(config):
    if "dataset" in config:
        raise Unsupported("needs an RDB file from the network")
    settings = [(name, str(value).strip('"')) for name, value in config.get("configuration-parameters", {}).items()]
    commands = [command_words(command) for command in as_list(config.get("init_commands"))]
    commands += [("EVAL", script, "0") for script in as_list(config.get("init_lua"))]
    preload = memtier_of(config["preload_tool"]) if "preload_tool" in config else None
    return DataSet(tuple(sorted(settings)), preload, tuple(commands))


def from_spec(name, spec):
    if "oss-standalone" not in spec["redis-topologies"]:
        raise Unsupported(f"needs the topology {spec['redis-topologies'][0]}")
    clients, listeners = [], []
    for config in spec.get("clientconfigs") or [spec["clientconfig"]]:
        if config["tool"] in LISTENER_TOOLS:
            listeners += LISTENER_TOOLS[config["tool"]](dict(parse_options(config["arguments"])))
        else:
            clients.append(memtier_of(config))
    database = spec.get("dbconfig", {})
    key_count = database.get("check", {}).get("keyspacelen")
    return Workload(name, data_set_of(database), key_count, tuple(clients), tuple(listeners))


def name_of(path):
    return path.stem.removeprefix("memtier_benchmark-")


def files(folder):
    """Returns the workload files. The suite's defaults.yml only configures its exporter."""
    return sorted(path for path in folder.glob("*.yml") if path.name != "defaults.yml")


def read(path):
    try:
        return from_spec(name_of(path), yaml.load(path.read_bytes(), getattr(yaml, "CSafeLoader", yaml.SafeLoader)))
    except Unsupported as reason:
        return Workload(name_of(path), skipped=str(reason))
    except (yaml.YAMLError, AttributeError, KeyError, TypeError, ValueError) as error:
        return Workload(name_of(path), skipped=f"the file is not understood: {type(error).__name__}: {' '.join(str(error).split()):.200}")
