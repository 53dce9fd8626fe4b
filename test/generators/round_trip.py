"""Round trip: whatever the server writes, it can load, and the copy is equal.

A primary with an AOF runs the writes. Its values are compared with those of a replica, with what RESTORE makes of their DUMP on a third
server, and at the end with what it loads from its own AOF. The replica has another shard count, and its clock is a second behind, so
an effect that depends on the time gives another value there.

The replica must never drop its link. Some episodes also take a BACKUP, and compare a server that restores it.
Comparing after many writes is much faster than after each. Of search indexes, only the names are compared.
"""

import random
import re

from generators.search import Check, Finding, first_difference
from generators.session import DATABASES, NOW_SECONDS, Abandoned, plain, without_details
from support.data_types import Sample, type_names
from support.resp import Error
from support.sample_data import READERS
from support.wait import wait_for_info, wait_until

# Equal values of any other type must have equal DUMP payloads.
PAYLOAD_MAY_DIFFER = {
    "set": "the order in a hash table depends on the process",
    "hash": "likewise",
    "zset": "the encoding depends on the configuration, and on the sizes that the value has had",
    "list": "likewise",
    "string": "likewise",
    "stream": "as in Redis, each server notes when it last saw a consumer",
    "vectorset": "the order of the links of a node is not kept",
}
LIST_KEYS = b"""local all = {}
for db = 0, ARGV[1] - 1 do
    redis.call('SELECT', db)
    for _, key in ipairs(redis.call('KEYS', '*')) do
        all[#all + 1] = {db, key, redis.call('TYPE', key).ok, redis.call('DUMP', key)}
    end
end
return all"""
BLESS_ALL = "for _, key in ipairs(redis.call('KEYS', '*')) do redis.call('BLESS', 'SET', key, 'NO-EVICT') end"
BACKUP_PERIOD = 16  # a restore starts a server, so only about one in this many episodes has a backup
LINK_DOWN = re.compile(r"The link to primary \S+ is down: (.*)")
LARGE_REPLIES = {"client-output-buffer-limit": "normal 256mb 0 0"}  # the DUMP of all keys
ENCODING_LIMIT = rb".*-(max-listpack-entries|max-intset-entries|node-max-entries)"


def read_keys(server):
    """Maps (database, key) to (type, expiry time, DUMP payload)."""
    rows = server.do(("EVAL_RO", LIST_KEYS, 0, DATABASES))[0]
    expiries = server.do(*(command for db, key, _, _ in rows for command in (("SELECT", db), ("PEXPIRETIME", key))))[1::2]  # Lua would round them
    return {(db, key): (kind.decode(), expiry, payload) for (db, key, kind, payload), expiry in zip(rows, expiries)}


def read_definitions(server):
    """What is saved apart from the values: functions, search indexes, and the marks of BLESS in database 0."""
    _, libraries, indexes, (_, blessed) = server.do("SELECT 0", "FUNCTION LIST WITHCODE", "FT._LIST", "BLESS SCAN 0 NO-EVICT COUNT 1000000")
    return sorted(library[-1] for library in libraries), sorted(indexes, key=repr), sorted(blessed)


class RoundTrip(Check):
    """`batch` is the number of steps between two comparisons."""

    def __init__(self, lab, knowledge, batch=70, length=160):
        super().__init__(lab, knowledge)
        self.batch, self.length = batch, length
        self.limits = {name: value for name, value in knowledge.settings.items() if re.fullmatch(ENCODING_LIMIT, name)}
        # A command with both keywords and free text has more ways to be misread, and gets more episodes.
        ambiguous = [command for command in self.focuses if command.keywords and any(node.kind == "string" for node in command.all_nodes)]
        self.focuses += ambiguous * 2

    @staticmethod
    def is_focus(command):
        return command.is_data and command.may_write

    def start(self):
        self.primary = self.lab.start(2, LARGE_REPLIES | {"appendonly": "yes", "appendfsync": "no", "auto-aof-rewrite-percentage": 0})
        self.replica = self.lab.start(3, LARGE_REPLIES | {"replicaof": ["127.0.0.1", self.primary.port]}, NOW_SECONDS - 1)
        self.spare = self.lab.start(1, LARGE_REPLIES | {"maxmemory": 0, "proto-max-bulk-len": "512mb"})
        self.samples = {name: Sample(prefix, name, 10, random.Random(0)) for prefix, name in type_names(self.primary.admin).items()}
        wait_for_info(self.replica.admin, "replication", "master_link_status", "up")

    def episode(self, generator):
        if has_keywords_as_names := generator.chance() < 0.5:  # a name can be taken for a keyword if it stands alone, next to options
            generator.name_share, generator.option_share = generator.pick((0.3, 0.7)), generator.pick((0.5, 0.8))
        steps = [generator.mutate(step) if generator.chance() < 0.3 else step for step in generator.setup]
        steps += generator.body(self.length, self.is_focus)
        if generator.chance() < 0.2:
            at = int(generator.chance() * len(steps))
            steps[at] = generator.grow(steps[at], generator.pick((10, 200, 3000)))
        if has_keywords_as_names:
            steps = generator.with_keywords_as_names(steps)
        if generator.chance() < 0.3:
            steps.insert(len(steps) // 3, plain("EVAL", BLESS_ALL, 0))
        small_encodings = plain("CONFIG", "SET", *(word for name in self.limits for word in (name, 4)))
        return [plain("HELLO", 3)] * (generator.chance() < 0.6) + [small_encodings] * (generator.chance() < 0.3) + steps

    def judge(self, steps):
        self.begin()
        if has_backup := len(steps) % BACKUP_PERIOD == 0:
            self.primary.admin.pipeline("BACKUP ABORT", "BACKUP CLEANUP", "BACKUP START")
        with self.lab.session(self.primary) as session:
            for start in range(0, len(steps) or 1, self.batch):
                session.run(steps[start:start + self.batch])
                keys = read_keys(self.primary)
                if finding := self.check_replica(keys) or self.check_restore(keys):
                    self.abandon_if_expired(keys)
                    return finding
        return (has_backup and self.check_backup(keys)) or self.check_aof(keys)

    def abandon_if_expired(self, keys):
        """A slow command advances a shard's clock (session.py), so a key with a short TTL can expire while it is being compared."""
        if not self.lab.servers:
            return
        now = read_keys(self.primary)
        if any(expiry != -1 and (expiry == -2 or name not in now) for name, (_, expiry, _) in keys.items()):
            raise Abandoned("a key expired")

    def begin(self):
        """Empties the primary and its AOF."""
        self.primary.empty()
        self.primary.do(("CONFIG", "SET", *(word for pair in self.limits.items() for word in pair)), "BGREWRITEAOF")
        wait_until(lambda: re.search(rb"aof_rewrite_in_progress:0\r\naof_rewrite_scheduled:0", self.primary.admin("INFO", "persistence")))

    def has_replica_kept_its_link(self):
        """Waits until the replica has applied everything, or has given up."""
        self.primary.admin("PUBLISH", "wait", "")  # WAIT covers what precedes the connection's last effect
        self.primary.admin.send("WAIT", 1, 0)
        wait_until(lambda: not self.primary.admin.is_silent(0.02) or LINK_DOWN.search(self.replica.log_since_start()), self.lab.seconds_max)
        return not LINK_DOWN.search(self.replica.log_since_start()) and self.primary.admin.reply() == 1

    def check_replica(self, keys):
        if not self.has_replica_kept_its_link():
            complaint = LINK_DOWN.search(self.replica.log_since_start())[1]
            self.lab.stop_servers()
            return Finding(f"the replica dropped its link: {without_details(complaint)}", complaint)
        if (ours := read_definitions(self.primary)) != (theirs := read_definitions(self.replica)):
            return Finding("the replica has other definitions", f"{ours} became {theirs}")
        return self.compare("the replica", keys, read_keys(self.replica), lambda name: self.read(self.primary, name, keys), self.replica)

    def check_restore(self, keys):
        commands = [command for (db, key), (_, expiry, payload) in keys.items()
                    for command in (("SELECT", db), ("RESTORE", key, max(expiry, 0), payload, "ABSTTL"))]
        for name, reply in zip(keys, self.spare.admin.pipeline("FLUSHALL SYNC", *commands)[2::2]):
            if isinstance(reply, Error):
                return Finding(f"RESTORE refuses the DUMP of a {keys[name][0]}", f"{name}: {reply}")
        for name, ours, theirs in zip(keys, *(self.read_samples(server, keys) for server in (self.primary, self.spare))):
            if ours != theirs and keys[name][0] == "zset":  # as in Redis, the compact encoding stores a score of -0 as 0
                ours, theirs = (self.read(server, name, keys) for server in (self.primary, self.spare))
            if ours != theirs:
                return Finding(f"RESTORE gives another {keys[name][0]}", f"{name}: {first_difference(ours, theirs)}")
        return self.compare("RESTORE", keys, read_keys(self.spare), lambda name: self.read(self.primary, name, keys), self.spare)

    def check_backup(self, keys):
        wait_until(lambda: self.primary.admin("BACKUP", "STATUS")[1] in (b"incrementing", b"failed"))
        if isinstance(self.primary.admin("BACKUP", "SEAL"), Error):
            return Finding("the backup failed", str(self.primary.admin("BACKUP", "STATUS")))
        restored = self.lab.start(1, LARGE_REPLIES | {"preload-file": "aof:" + self.primary.admin("BACKUP", "LIST")[-1].decode()})
        try:
            if (definitions := read_definitions(self.primary)) != read_definitions(restored):
                return Finding("the backup gives other definitions", str(definitions))
            return self.compare("the backup", keys, read_keys(restored), lambda name: self.read(self.primary, name, keys), restored)
        finally:
            self.lab.servers.pop().stop()

    def check_aof(self, keys):
        definitions = read_definitions(self.primary)
        values = {name: self.read(self.primary, name, keys) for name in keys if keys[name][0] in PAYLOAD_MAY_DIFFER}
        if isinstance(self.primary.admin("DEBUG", "LOADAOF"), Error):
            reason = self.primary.last_warnings()
            self.lab.stop_servers()
            return Finding(f"DEBUG LOADAOF failed: {without_details(reason)}", reason)
        if definitions != read_definitions(self.primary):
            return Finding("the AOF gives other definitions", str(definitions))
        return self.compare("the AOF", keys, read_keys(self.primary), values.get, self.primary)

    def read_samples(self, server, keys):
        """For each key, its digest and the replies to the `read` lines of its type's sample."""
        groups = [[("SELECT", db), ("DEBUG", "DIGEST-VALUE", key), *([key if arg == b"%k" else arg for arg in args]
                                                                      for args in self.samples[kind].commands("read", "%k"))]
                  for (db, key), (kind, _, _) in keys.items()]
        replies = iter(server.admin.pipeline(*(command for group in groups for command in group)))
        return [[next(replies) for _ in group] for group in groups]

    def read(self, server, name, keys):
        """The whole value, for a type in PAYLOAD_MAY_DIFFER."""
        if keys[name][0] not in READERS:
            return self.read_samples(server, {name: keys[name]})
        server.admin("SELECT", name[0])
        value = READERS[keys[name][0]](server.admin, name[1])
        if keys[name][0] == "stream":  # each server drops the IDMP records of old entries in the background
            del value[0][b"pids-tracked"], value[0][b"iids-tracked"]
        return value

    def compare(self, copy_name, keys, copied, read_original, copy):
        """`keys` and `copied` are results of read_keys. The latter is from the server `copy`."""
        for name in sorted(keys.keys() | copied.keys()):
            ours, theirs = keys.get(name), copied.get(name)
            if ours == theirs:
                continue
            if not ours or not theirs or ours[:2] != theirs[:2]:
                return Finding(f"{copy_name} gives other keys or expiry times ({(ours or theirs)[0]})", f"{name}: {ours!s:.200} became {theirs!s:.200}")
            kind = ours[0]
            if kind in PAYLOAD_MAY_DIFFER:
                ours, theirs = read_original(name), self.read(copy, name, copied)
            if ours != theirs:
                return Finding(f"{copy_name} gives another {kind}", f"{name}: {first_difference(ours, theirs)}")
        return None
