"""Recount: the memory that INFO dbstats reports for a database is what the allocator gets back when that database is flushed.

The allocator's count, used_memory, knows neither the keyspace's sum nor the size that a type reports for a value.

Each episode runs twice. First, copies of it fill an empty database, which is recounted at once: that finds a type whose size is wrong.
Then it runs on the aged servers, which keep their data for the whole search and are recounted at its end: that finds a sum that drifts.

A finding on an aged server is not shrunk. Repeat it with the search's first seed and its number of episodes.
Such a repeat can differ, because eviction may choose other keys.
"""

import json
import time

from generators.search import Check, Finding, death_of
from generators.session import LAST_REPLY, NOW_SECONDS, Abandoned, Lab, plain
from support.databases import MIB, dbstats
from support.placement import one_key_per_shard
from support.resp import Closed, info_dict
from support.wait import let_time_pass, wait_until

ERROR_MAX = 0.02
SLACK_BYTES = 3072  # for each shard, whose keyspace has a few structures of fixed size
INDEX_SLACK_BYTES = 8192  # for each shard and search index, whose definition counts only towards maxmemory; a long one gets more
SHARD_COUNTS = (4, 64)
EPISODE_BYTES, COPIES_MAX = 1 << 19, 64
AGED_COPIES_MAX, CLONES_MAX = 8, 40  # COPY makes the clones, which is much faster than repeating the steps
# SWAPDB stays within a group, so that the data of the first is never flushed before the end. Database 0 has the search indexes.
KEPT_DBS, FLUSHED_DBS = (1, 2, 3, 4), (0, 5)
NEVER_LIMITED_DB, EMPTY_DB = 4, 6
POLICIES = ("allkeys-auto", "allkeys-auto", "allkeys-lru", "allkeys-lfu", "allkeys-random", "volatile-lru", "volatile-ttl", "noeviction")
OWN_COMMANDS = ("flushall", "flushdb", "swapdb", "select")  # the check sends these itself
SHARED_FIELDS = ("compression_dictionary_bytes",)  # a flush may free this memory, but it counts only towards maxmemory
QUIET = {"slowlog-log-slower-than": -1, "active-defrag-cycle-max": 0}


def copy_of(steps, suffix):
    """The steps with other keys. Prefixes and hash tags stay."""
    return [step._replace(args=tuple(arg + suffix if role.kind == "key" and arg != LAST_REPLY else arg for arg, role in zip(step.args, step.roles)))
            if step.roles else step for step in steps]


def figures_of(server, db):
    """Returns the bytes that are counted for the database, those of the whole heap without SHARED_FIELDS, and the values yet to be freed."""
    info = info_dict(server.admin("INFO", "memory", "compression"))
    heap_bytes = int(info["used_memory"]) - sum(int(info.get(field, 0)) for field in SHARED_FIELDS)
    return dbstats(server.admin).get(db, {}).get("used_memory", 0), heap_bytes, int(info["lazyfree_pending_objects"])


def settled(server, db, pause_seconds):
    """Waits until expiry, eviction, compression and lazy freeing have changed nothing during a pause."""
    last, deadline = None, time.monotonic() + 120
    while (figures := figures_of(server, db)) != last or figures[2]:
        if time.monotonic() > deadline:
            raise Abandoned("the memory does not settle")
        last = figures
        let_time_pass(pause_seconds, "background work shows no end, except that the figures stay the same")
    return figures[:2]


def await_ticks(server):
    """Only a tick deletes an expired key that nobody reads. After the second round, each shard has run a whole tick."""
    for seconds in (1, 2):
        server.do(("SELECT", EMPTY_DB), *(("SET", key, 1, "PX", 1) for key in one_key_per_shard(server.shards)), "SELECT 0")
        server.set_clock(server.now_seconds + seconds)
        wait_until(lambda: f"db{EMPTY_DB}" not in info_dict(server.admin("INFO", "keyspace")))


def recount(server, db, pause_seconds):
    """Flushes the database. Returns the bytes that were counted for it, those that have been freed, and whether they differ too much."""
    server.do(("SELECT", EMPTY_DB), "FLUSHDB SYNC", "SELECT 0")  # any such command releases spare buffers, which must not look like data
    definitions = [server.admin("FT.INFO", name) for name in server.admin("FT._LIST") if db == 0]
    counted, before = settled(server, db, pause_seconds)
    slack = server.shards * (SLACK_BYTES + sum(INDEX_SLACK_BYTES + 4 * len(repr(definition)) for definition in definitions))
    server.do(("SELECT", db), "FLUSHDB SYNC")
    freed = before - settled(server, db, pause_seconds)[1]
    return counted, freed, abs(counted - freed) > max(ERROR_MAX * freed, slack)


def describe(counted, freed):
    return f"{counted:,} bytes counted, {freed:,} freed ({counted / max(freed, 1) - 1:+.2%})"


class Recount(Check):
    """`limit_mib` is the typical size of a database on the aged servers."""

    shrink_runs_max = 60

    def __init__(self, lab, knowledge, limit_mib=32, length=25):
        super().__init__(lab, knowledge)
        self.limit_bytes, self.length, self.copies = int(limit_mib * MIB), length, 0  # as many copies of the last episode take EPISODE_BYTES
        self.aged_lab, self.now_seconds = Lab(lab.program, 6 * lab.seconds_max), NOW_SECONDS
        limits = [part for db in KEPT_DBS + FLUSHED_DBS if db != NEVER_LIMITED_DB for part in (db, self.limit_bytes // 2, "allkeys-lru")]
        for shards in SHARD_COUNTS:
            self.aged_lab.start(shards, QUIET | {"databases": EMPTY_DB + 1, "maxmemory": 9 * self.limit_bytes, "db-maxmemory": limits,
                                                 "maxmemory-policy": "allkeys-lru", "compression-min-idle-seconds": 1})

    @staticmethod
    def is_focus(command):
        return command.is_data and command.may_write and command.name not in OWN_COMMANDS

    def start(self):
        self.fresh = self.lab.start(2, QUIET | {"databases": EMPTY_DB + 1, "hz": 100})

    def episode(self, generator):
        steps = [step for step in generator.setup if step.command.name not in OWN_COMMANDS] + generator.body(self.length, self.is_focus)
        for _ in range(generator.pick((0, 1, 3))):
            at = int(generator.chance() * len(steps))
            steps[at] = (generator.grow(steps[at], generator.pick((10, 200, 3000))) if generator.chance() < 0.5 else
                         generator.widen(steps[at], generator.pick((20, 200, 1000)), generator.pick((1, 30, 100))))
        return [step for step in steps if step.command.name not in OWN_COMMANDS]

    # ---- one episode in an empty database ----

    def judge(self, steps):
        self.copies, copies = 0, 0
        self.fresh.empty()
        with self.lab.session(self.fresh) as session:
            while copies < COPIES_MAX and (not copies or 0 < figures_of(self.fresh, 0)[0] < EPISODE_BYTES):
                more = min(3 * copies or 1, COPIES_MAX - copies)
                session.run([step for copy in range(copies, copies + more) for step in copy_of(steps, b":%d" % copy)])
                copies += more
        await_ticks(self.fresh)  # they free the field names of deleted hashes, which count for no database
        counted, freed, is_wrong = recount(self.fresh, 0, 0.002)
        self.copies = max(1, copies * EPISODE_BYTES // max(freed, 1))
        if not is_wrong:
            return None
        family = self.focus_of(self.seed).family
        return Finding(f"too {'much' if counted > freed else 'little'} is counted around {family}", f"{copies} copies: {describe(counted, freed)}")

    # ---- the aged servers ----

    def change_of_settings(self, generator):
        db = generator.pick([db for db in KEPT_DBS + FLUSHED_DBS if db != NEVER_LIMITED_DB])
        limit = f"{db} {int(self.limit_bytes * generator.pick((0.5, 1, 1.5)))} {generator.pick(POLICIES)}"
        return generator.pick((("db-maxmemory", limit), ("db-maxmemory", limit), ("db-maxmemory", limit), ("db-maxmemory", f"{db} 0"),
                               ("compression-enabled", generator.pick(("yes", "no")))))

    def aged_steps(self, generator, steps):
        """Copies of the episode in one database, a few compressible values, and commands that carry keys and limits around."""
        pick, dbs = generator.pick, KEPT_DBS + FLUSHED_DBS
        db, first, out = pick(dbs), generator.random.randrange(1000), []  # the keys of different episodes sometimes meet
        copies = min(self.copies, AGED_COPIES_MAX)
        for copy in range(first, first + copies):
            record = json.dumps([{"id": copy + n, "name": f"customer {copy * n}", "state": pick(POLICIES)} for n in range(pick((3, 20)))])
            out += copy_of(steps, suffix := b":%d" % copy) + [plain("SET", b"record" + suffix, record)]
            for _ in range(min(self.copies // copies, CLONES_MAX)):
                key = pick([*generator.keys, b"record"]) + suffix
                out.append(plain("COPY", key, clone := key + b":%d" % generator.random.randrange(1000), "REPLACE"))
                if generator.chance() < 0.3:
                    move = pick((("MOVE", clone, pick(dbs)), ("COPY", key, clone, "DB", pick(dbs), "REPLACE"), ("RENAME", clone, clone + b"'"),
                                 ("EXPIRE", clone, pick((1, 30, 1000))), ("EXPIRE", clone, 100_000), ("UNLINK", clone)))
                    out.append(plain(*move)._replace(via=pick(("", "", "multi", "script"))))
        events = ((0.2, ("CONFIG", "SET", *self.change_of_settings(generator))),
                  (0.05, ("SWAPDB", *generator.random.sample(pick((KEPT_DBS, FLUSHED_DBS)), 2))),
                  (0.2 * (db in FLUSHED_DBS), ("FLUSHDB", pick(("SYNC", "ASYNC")))))
        for share, command in events:
            if generator.chance() < share:
                out.insert(int(generator.chance() * len(out)), plain(*command))
        return [plain("SELECT", db), *out]

    def run(self, generator):
        steps, finding = super().run(generator)
        if self.copies:  # otherwise the episode has been abandoned
            aged, self.now_seconds = self.aged_steps(generator, steps), self.now_seconds + 1
            self.counts.update({"steps on each aged server": len(aged)})
            for server in self.aged_lab.servers:
                server.set_clock(self.now_seconds)
                try:
                    with self.aged_lab.session(server) as session:
                        session.run(aged)
                except (Abandoned, Closed, OSError) as trouble:
                    if death := death_of(server):
                        raise SystemExit(f"seed {self.seed}, {server.shards} shards: {death.detail}\n{server.log()}") from None
                    self.unjudged[f"cut short on an aged server: {trouble}"[:70]].add(self.seed)
        return steps, finding

    def finish(self):
        with self.aged_lab:
            for server in self.aged_lab.servers:
                info = info_dict(server.admin("INFO", "everything"))
                self.counts.update({name: int(info.get(name, 0)) for name in ("evicted_keys", "expired_keys", "compression_values")})
                server.do(("CONFIG", "SET", "db-maxmemory", "", "maxmemory", 0, "compression-min-idle-seconds", 3600))  # or a flush would let the others grow or shrink
                settled(server, 0, 0.5)
                for db in sorted(KEPT_DBS + FLUSHED_DBS):
                    counted, freed, is_wrong = recount(server, db, 0.05)
                    self.summary.append(f"{server.shards} shards, database {db}: {describe(counted, freed)}")
                    if is_wrong:
                        yield Finding("an aged database is counted wrongly", self.summary[-1], [], self.seed)
