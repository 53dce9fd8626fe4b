"""Copies values from one server to another by DUMP, replication and an RDB file, and reads each copy back.

The values go from Basalt to each peer, and from each peer through Basalt to another one, with default, raised and
lowered limits of the encodings. Peers run with `sanitize-dump-payload yes`. A failure names the keys, such as
`hash-value:length=64`. Strings above 2 MiB and the types of modules are not swept."""

import contextlib
import shutil

from support.resp import Error, info_dict, pairs
from support.server import Server, is_redis
from support.wait import wait_until

PIPELINE_COMMANDS = 200
REPLY_SECONDS_MAX = 300


def listpack_limits(entries, value):
    return {f"{kind}-max-listpack-{what}": limit for kind in ("hash", "set", "zset") for what, limit in (("entries", entries), ("value", value))}


SETTINGS = {
    "default": {},
    "raised": listpack_limits(2048, 1 << 22) | {"list-max-listpack-size": -5, "set-max-intset-entries": 1 << 16, "rdbcompression": "no",
                                                "stream-node-max-bytes": 0, "stream-node-max-entries": 1024, "hll-sparse-max-bytes": 16000},
    "lowered": listpack_limits(0, 0) | {"list-max-listpack-size": 1, "list-compress-depth": 1, "set-max-intset-entries": 0,
                                        "stream-node-max-entries": 1, "hll-sparse-max-bytes": 0},
}


def scores(reply):
    return reply[::2], [float(score) for score in reply[1::2]]


def stream_facts(reply):
    """Leaves out of XINFO STREAM FULL what depends on the version or the node sizes."""
    stream = pairs(reply)
    groups = [[group[b"name"], group[b"last-delivered-id"], group[b"entries-read"], group[b"pending"],
               [(consumer[b"name"], consumer[b"pending"]) for consumer in map(pairs, group[b"consumers"])]]
              for group in map(pairs, stream[b"groups"])]
    names = (b"length", b"last-generated-id", b"max-deleted-entry-id", b"entries-added", b"entries")
    return [stream[name] for name in names], stream.get(b"iids-tracked", 0), groups


def reads_of(value):
    """Returns (command, function that makes its reply comparable) for reading the value forwards and, where possible, backwards."""
    key, first = value.key, value.commands[0][0]
    stream = [(("XINFO", "STREAM", key, "FULL", "COUNT", 0), stream_facts), (("XREVRANGE", key, "+", "-"), list)]
    array = [(("ARSCAN", key, 0, (1 << 64) - 2), list), (("ARSCAN", key, (1 << 64) - 2, 0), list), (("ARNEXT", key), int)]
    reads = {"SET": [(("GET", key), bytes)],
             "PFADD": [(("GET", key), bytes), (("PFCOUNT", key, key), int)],
             "RPUSH": [(("LRANGE", key, 0, -1), list), (("LPOS", key, "a", "RANK", -1, "COUNT", 0), list)],
             "SADD": [(("SMEMBERS", key), sorted)],
             "ZADD": [((name, key, 0, -1, "WITHSCORES"), scores) for name in ("ZRANGE", "ZREVRANGE")],
             "HSET": [(("HGETALL", key), pairs)],
             "XADD": stream, "XGROUP": stream, "ARSET": array, "ARINSERT": array}[first]
    field_ttls = [(("HPEXPIRETIME", key, *command[3:]), list) for command in value.commands if command[0] == "HPEXPIREAT"]
    return [*reads, *field_ttls, (("PEXPIRETIME", key), int)]


class Node:
    """A running server. A peer validates all that it loads, so that a fault is an error."""

    def __init__(self, stack, program, settings, rdb=None):
        self.is_peer = is_redis(program)
        args = {"sanitize-dump-payload": "yes", "repl-diskless-sync": "no"} if self.is_peer else {}
        self.server = Server(program, shards=2, args=args | {"client-output-buffer-limit": "replica 0 0 0"})
        if rdb:
            shutil.copy(rdb, self.server.data_dir)
        self.client = stack.enter_context(self.server).client(timeout=REPLY_SECONDS_MAX)
        self.settings = settings
        self.configure(settings)
        self.is_valkey = self.info().get("server_name") == "valkey"
        self.version = tuple(map(int, self.info()["valkey_version" if self.is_valkey else "redis_version"].split(".")))
        self.name = f"{'Valkey' if self.is_valkey else 'Redis'} {self.version}" if self.is_peer else "Basalt"

    def configure(self, settings):
        for name, value in settings.items():
            assert not self.client("CONFIG", "GET", name) or self.client("CONFIG", "SET", name, value) == "OK"

    def info(self):
        return info_dict(self.client("INFO"))

    def run(self, commands):
        return [reply for at in range(0, len(commands), PIPELINE_COMMANDS) for reply in self.client.pipeline(*commands[at:at + PIPELINE_COMMANDS])]

    def supported(self, values):
        known = {name.decode().lower() for name in self.client("COMMAND", "LIST")}
        return [value for value in values if value.needs() <= known]

    def fill(self, values):
        commands = [command for value in values for command in value.commands]
        errors = [(command[:2], reply) for command, reply in zip(commands, self.run(commands)) if isinstance(reply, Error)]
        assert not errors, errors[:5]

    def keep_only(self, values):
        self.run([("DEL", key) for key in set(self.client("KEYS", "*")) - {value.key.encode() for value in values}])

    def read(self, values):
        reads = [(value.key, *read) for value in values for read in reads_of(value)]
        found = {value.key: [] for value in values}
        for (key, command, normalize), reply in zip(reads, self.run([command for _, command, _ in reads])):
            assert reply is not None and not isinstance(reply, Error), (self.name, command[:3], reply)
            found[key].append(normalize(reply))
        return found

    def restore_from(self, source, values):
        keys = [value.key for value in values]
        times, payloads = (source.run([(name, key) for key in keys]) for name in ("PEXPIRETIME", "DUMP"))
        replies = self.run([("RESTORE", key, max(ms, 0), payload, "ABSTTL", "REPLACE") for key, ms, payload in zip(keys, times, payloads)])
        refused = {key: reply for key, reply in zip(keys, replies) if reply != "OK"}
        assert not refused, f"{self.name} refuses the DUMP of {source.name}: {refused}"

    def catch_up(self, primary, mark):
        def has_mark():
            assert int(primary.info()["sync_full"]) < 5, f"{self.name} does not sync with {primary.name}:\n{self.server.log()}"
            return self.client("GET", "mark") == mark
        primary.client("SET", "mark", mark)
        wait_until(has_mark, REPLY_SECONDS_MAX)

    def assert_holds(self, values, wanted, path):
        """Also checks that a peer has validated payloads since the last call."""
        info = self.info()
        assert not self.is_peer or int(info["dump_payload_sanitizations"]) > 0, f"{self.name} does not validate {path}"
        assert info["unexpected_error_replies"] == "0", self.server.log()
        found = self.read(values)
        keys = [key for key in found if found[key] != wanted[key]]
        assert not keys, f"after {path}, {self.name} differs in {keys[:20]}: {found[keys[0]]!r:.500} against {wanted[keys[0]]!r:.500}"
        self.client("CONFIG", "RESETSTAT")


def copy_every_way(stack, source, program, values):
    """Checks each path from `source` to a server of `program`. Returns the node that has loaded the RDB file, and its values.

    The source loses the values that this server cannot hold."""
    with contextlib.ExitStack() as inner:
        reader = Node(inner, program, source.settings)
        values = reader.supported(values)
        source.keep_only(values)
        wanted = source.read(values)
        # These two follow docs/guides/MIGRATION.md#going-back. Replication needs neither.
        in_files = [value for value in values if not (reader.is_valkey and "hpexpireat" in value.needs())]
        for_files = {"rdb-stream-format": "current" if reader.version[:2] == ((9, 1) if reader.is_valkey else (8, 8)) else "auto"}

        source.configure(for_files)
        reader.restore_from(source, in_files)
        reader.assert_holds(in_files, wanted, "RESTORE")

        source.configure({"rdb-stream-format": "auto"})
        reader.client.pipeline("FLUSHALL", ("REPLICAOF", "127.0.0.1", source.server.port))
        reader.catch_up(source, b"synced")
        reader.assert_holds(values, wanted, "a full sync")

        source.client("CONFIG", "RESETSTAT")
        source.restore_from(source, values)
        reader.catch_up(source, b"restored")
        reader.assert_holds(values, wanted, "a replicated RESTORE")
        assert source.info()["sync_full"] == "0"

    source.configure(for_files)
    source.keep_only(in_files)
    assert source.client("SAVE") == "OK"
    loaded = Node(stack, program, source.settings, rdb=source.server.data_dir / "dump.rdb")
    loaded.assert_holds(in_files, wanted, "an RDB file")
    return loaded, in_files


def check_route(programs, settings, values):
    """Creates the values on a server of the first program, and passes them on to each of the others in turn."""
    with contextlib.ExitStack() as stack:
        node = Node(stack, programs[0], settings)
        values = node.supported(values)
        node.fill(values)
        for program in programs[1:]:
            node, values = copy_every_way(stack, node, program, values)
