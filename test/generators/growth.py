"""Compares what a command or a background job costs with few shards and with many.

An accepted form of each command, and each job of growth_jobs.py, runs on 4 shards and on 64. The costs are the messages
between shards, the basic blocks of all shards, and memory. A command may cost a tenth more, and a job half as much
again, plus a small constant. Whatever grows more is in GROWING, with its reason, and still may not grow faster than the
shards. Only `cmake/test.sh long shard-costs` runs the jobs and compares the work.

The client is on shard 0. Of the commands in LEFT_OUT of examples.py, only those that the jobs use and CLUSTER's
reports are compared."""

import binascii
import contextlib
import fnmatch
import re
import statistics
from pathlib import Path
from typing import NamedTuple

from generators.session import LAST_REPLY, is_error, last_scalar, plain
from generators.work_counter import WorkCounter
from support import stall
from support.counts import read_counters
from support.placement import one_key_per_shard
from support.resp import encode, info_dict

FEW, MANY = 4, 64
SETTINGS = {"move-clients": "no", "slowlog-log-slower-than": -1, "client-turn-us": 1000000, "maxmemory": 0}
TAGS = [b"{%s}" % key.encode() for key in one_key_per_shard(FEW)[1:]]  # with either count, on three shards other than shard 0
# Only where work is counted: a tick or a preempted thread only ever adds to it, so the least of several tries counts.
COMMAND_TRIES, JOB_TRIES = 20, 5

NOT_COMPARED = ("quit", "save", "bgsave", "bgrewriteaof")  # the first ends the session, and the others are jobs
# Forms that replace generated ones, which could lock the check out or wait for ever, and forms that are not generated.
WRITTEN_FORMS = {
    "acl|setuser": "ACL SETUSER other on", "acl|deluser": "ACL SETUSER other; ACL DELUSER other", "config|set": "CONFIG SET maxmemory-samples 6; CONFIG SET maxmemory-samples 5",
    "client|kill": "CLIENT KILL ID 99999999", "client|pause": "CLIENT PAUSE 0 WRITE", "debug": "DEBUG SLEEP 0", "replconf": "REPLCONF listening-port 1",
    "wait": "WAIT 0 0", "waitaof": "WAITAOF 0 0 0", "hotkeys|start": "HOTKEYS STOP; HOTKEYS START METRICS 1 CPU", "info": "INFO", "info|all": "INFO all",
    "acl|log": "ACL LOG", "acl|log|reset": "ACL LOG RESET", "blpop|timeout": "BLPOP key0 0.001",
}
CLUSTER_FORMS = {f"cluster|{form.split()[0].lower()}": f"CLUSTER ADDSLOTSRANGE 0 16383; CLUSTER {form}" for form in (
    "INFO", "NODES", "SLOTS", "SHARDS", "MYID", "LINKS", "KEYSLOT a", "COUNTKEYSINSLOT 1", "GETKEYSINSLOT 1 10", "SLOT-STATS SLOTSRANGE 0 100")}

# All that grows with the shards. reason: (the costs that grow, patterns of commands and of jobs)
GROWING = {
    "works on all keys, at one point of the serial order": (
        "messages work", "flushall flushdb swapdb keys scan rm bless|scan debug memory|purge memory|prefixes ts.mget ts.mrange ts.mrevrange ts.queryindex job:lazy-freeing"),
    "reads all shards in its pipeline's multicast; alone, it needs no message (test_polling.py)": ("messages", "dbsize randomkey"),
    "each shard indexes its own documents, with its own copy of the definition": (
        "messages work memory", "ft.create ft.alter ft.alias* ft.drop* ft._list ft.info ft.search ft.aggregate ft.hybrid ft.profile ft.tagvals ft.cursor|del job:indexing"),
    "changes a setting that each shard reads without synchronisation": (
        "messages work", "config|set config|resetstat acl|set* acl|del* client|pause client|unpause hotkeys|* *|reset"),
    "every shard must know of a new channel before it is confirmed": ("messages work", "subscribe psubscribe ssubscribe"),
    "each shard knows only its own clients": ("messages work", "client|kill client|unblock"),
    "reads a published figure of each shard": (
        "work", "info info|all dbsize randomkey scan client|list acl|log acl|stats slowlog|* commandlog|* latency|* pubsub|* memory|stats memory|doctor "
                "function|stats cluster|slot-stats job:metrics job:replicated-writes"),
    "each shard serializes its own keys": ("messages", "job:snapshot job:aof-rewrite job:loading"),
    "each shard has its own stream or region, with a buffer": ("messages memory", "job:full-sync job:spilling"),
    "each shard tries 64 values before it takes its data for incompressible": ("messages work", "job:compressed-snapshot"),
    "goes through the keys of every shard": ("messages", "job:eviction job:defragmentation"),
    "recovery needs each epoch marker in every segment": ("messages work", "job:aof-writes"),
    "checks once a second that the segment of each shard still exists": ("work", "job:idle-aof"),
    "while the server is over its limit, each shard checks once a millisecond whether writes may go on": ("work", "job:spilling"),
    "each shard compiles the scripts that it runs": ("messages work memory", "job:compiling"),
    "follows rules through any shards, to refuse a cycle": ("messages work", "ts.createrule"),
}


class Cost(NamedTuple):
    messages: int
    work: int  # basic blocks; 0 unless the server is the build of work_counter.py
    memory: int  # bytes


# (factor, slack): a cost with many shards may be the factor times that with few, plus the slack.
COMMAND_BOUND = 1.1, Cost(messages=8, work=300, memory=4 << 10)
# BACKUP CLEANUP waits for a background thread. If that is quick, it saves one iteration of the event loop, of 1,100 blocks.
OWN_BOUNDS = {"backup|cleanup": (1.1, COMMAND_BOUND[1]._replace(work=1500))}
JOB_BOUND = 1.5, Cost(messages=8, work=10_000, memory=8 << 20)


def least(costs):
    return Cost(*map(min, zip(*costs)))


def excesses(few, many, factor, slack):
    """The names of the costs that grow by more than `factor` and the Cost `slack`."""
    return {kind for kind, before, after, extra in zip(Cost._fields, few, many, slack) if after > factor * max(before, 0) + extra}


def listed(name):
    return {kind for kinds, patterns in GROWING.values() for kind in kinds.split()
            if any(fnmatch.fnmatchcase(name, pattern) for pattern in patterns.split())}


def compare(name, measure, bound, tries):
    """`measure` returns the Cost for a number of shards. Returns a list with the fault, if there is one.
    What is listed may grow in proportion to the shards, but no faster."""
    linear_bound, pairs = (2 * MANY / FEW, Cost(*(10 * extra for extra in bound[1]))), []
    for _ in range(tries):
        pairs.append((measure(FEW), measure(MANY)))
        few, many = map(least, zip(*pairs))
        kinds = (excesses(few, many, *bound) - listed(name)) | excesses(few, many, *linear_bound)
        if not kinds and (few.work == 0 or len(pairs) > 1):  # one tick on the small server could hide growth
            print(name, few, many)
            return []
    return [f"{name}: " + ", ".join(f"{kind} {getattr(few, kind):,} to {getattr(many, kind):,}" for kind in Cost._fields if kind in kinds)]


def tagged(step):
    """Adds a tag to each key, so that both servers have the same number of owners."""
    def placed(key):
        return key.replace(b"{", b"(") + TAGS[binascii.crc32(key) % len(TAGS)]

    return step._replace(args=tuple(placed(arg) if arg in step.keys and role.kind == "key" else arg for arg, role in zip(step.args, step.roles)) or step.args)


class Meter:
    """A server whose costs are counted, and a session on its shard 0."""

    def __init__(self, lab, shards, args=None):
        self.lab, self.shards = lab, shards
        self.counter = WorkCounter(lab.directory / f"work-{len(lab.servers)}")
        self.server = lab.start(shards, SETTINGS | (args or {}), environment=self.counter.environment, backend="epoll")
        with contextlib.ExitStack() as others:
            while b"io-thread=0 " not in (session := lab.session(self.server)).run([plain("CLIENT", "INFO")])[0].replace(b"\n", b" "):
                others.push(session)
        self.session = session

    def field(self, section, name):
        return info_dict(self.server.admin("INFO", section))[name]

    def work(self):
        if self.counter.total:
            stall.wait_until_idle(self.server)
        return self.counter.total

    def cost_of(self, action, memory):
        """`memory` returns a number of bytes."""
        bytes_before, messages_before, work_before = memory(), read_counters(self.server.admin).messages, self.work()
        action()
        work = self.work() - work_before
        return Cost(read_counters(self.server.admin).messages - messages_before, work, memory() - bytes_before)

    def command_cost(self, steps, waits_for_idle=False):
        """The cost of the last step; its memory is what stays allocated. Also returns whether the server has accepted it."""
        *setup, step = steps
        self.server.do("FLUSHALL SYNC", "FUNCTION FLUSH SYNC")
        self.session.run(setup)
        if waits_for_idle:
            stall.wait_until_idle(self.server)
        step = step._replace(args=tuple(last_scalar(self.session.last_reply) if arg == LAST_REPLY else arg for arg in step.args))
        request, replies = step.encode() + encode("RESET") * (step.via == "alone"), []
        cost = self.cost_of(lambda: replies.append(self.session.send_unread(request)), lambda: int(self.field("memory", "used_memory")))
        return cost, not is_error(replies[0])

    def job_cost(self, run):
        """Its memory is the peak of resident memory."""
        process = Path(f"/proc/{self.server.process.pid}")
        (process / "clear_refs").write_text("5")
        return self.cost_of(run, lambda: int(re.search(r"VmHWM:\s*(\d+)", (process / "status").read_text())[1]) << 10)


def written_cases(forms):
    return {name: [plain(*line.split()) for line in text.split(";")] for name, text in forms.items()}


def compare_commands(lab, cases, args=None, repeats=1):
    """`cases` maps the name of each command to steps that end with it. Returns the faults.
    The work of a command also depends on what earlier ones have left in the heaps, so a fault in that must repeat on new servers."""
    meters, found = {shards: Meter(lab, shards, {"hz": 1} | (args or {})) for shards in (FEW, MANY)}, {}
    counts_work = meters[FEW].counter.total > 0
    for meter in meters.values():
        meter.server.do("DEBUG PAUSE-CRON 1")  # which would free buffers between two commands
    for name, steps in cases.items():
        placed = list(map(tagged, steps))
        steps = placed if meters[FEW].command_cost(placed)[1] else steps  # a script, for example, may name its keys itself
        meters[MANY].command_cost(steps)  # the first use may allocate

        def measure(shards, name=name, steps=steps):
            is_report = listed(name) == {"work"}  # sends a message to each shard that is awake, as for its tick
            return statistics.median(meters[shards].command_cost(steps, is_report)[0] for _ in range(5 if is_report else 1))

        found[name] = compare(name, measure, OWN_BOUNDS.get(name, COMMAND_BOUND), COMMAND_TRIES if counts_work else 1)
    suspects = {name: cases[name] for name in cases if found[name] and counts_work}
    return compare_commands(lab, suspects, args, repeats - 1) if suspects and repeats else sum(found.values(), [])
