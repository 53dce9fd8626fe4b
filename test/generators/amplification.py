"""Amplification: a few bytes do not buy much work in one step, or much memory.

A step is what a shard does between two polls of its event loop; other clients wait that long. Each episode makes a short sequence
larger, one mutation at a time, and keeps the mutations that bring it closer to a bound (hill climbing). There are three bounds:

work         A step may take WORK_FLOOR, plus work that is linear in the request and in the stored data. Longer work must be sliced,
             or must serve other clients after `busy-reply-threshold`. Both poll, and so end the step. This needs work_counter.py's build.
memory       The heaps may grow by `maxmemory`, the output limit and MEMORY_FLOOR, plus memory that is linear in the request.
             With work_counter.py's build, that also bounds resident memory.
full server  The commands that a full server allows may not take it much further over `maxmemory`.

The server's limits are low, which makes faults cheap to find. So a command passes if it polls after
`busy-reply-threshold`, if `command-work-limit` refuses it, or if its reply ends at the output limit, whatever it would
cost with the defaults. Code in shared libraries is not counted, apart from copying and filling memory. The search does
not multiply keys, indexes or connections. Only the long tier checks the bound on work.
"""

import collections
import random
import re
from pathlib import Path

from generators.search import Check, Finding
from generators.session import LAST_REPLY, Abandoned, is_error
from generators.work_counter import WorkCounter
from support.resp import Closed, info_number, used_memory

MB = 1 << 20
MAXMEMORY, OUTPUT_LIMIT = 16 * MB, 2 * MB
LIMITS = {"maxmemory": MAXMEMORY, "client-output-buffer-limit": f"normal {OUTPUT_LIMIT} 0 0",
          "busy-reply-threshold": 1, "command-work-limit": 1, "hz": 1}
WORK_FLOOR, WORK_PER_SENT_BYTE, WORK_PER_STORED_BYTE = 20_000_000, 1000, 200  # in basic blocks
MEMORY_FLOOR, MEMORY_PER_SENT_BYTE = 48 * MB, 200
RUNAWAY_BYTES = 1024 * MB  # of resident memory; protects the machine, because a busy server cannot report its heaps
FULL_GROWTH_FLOOR, FULL_GROWTH_SHARE = MB, 0.25
TOTAL_WORK_MAX = 150_000_000  # a sliced command that needs more is abandoned
SETUP_STEPS_MAX = 6
GAIN_MIN = 1.2  # a change is kept if it multiplies the score by this
NEAR_SCORE, NEAR_PATIENCE_FACTOR = 0.1, 3
HALF_SCORE_BYTES = 16_000  # a long request is slow to try, and its linear work is no progress
CHANGE_TRIES_MAX = 10  # to find a change that gives another sequence
COPIES, COPIES_BYTES_MAX = 600, 8 * MB
FILL, WHEN_FULL = "for many keys", "for each key of the full server"  # values of Step.who


class OverBound(Exception):
    """Ends the wait for a command that has exceeded a bound already."""


def stored_bytes(server, empty, keys):
    """The growth of used_memory includes indexes, but is too low if memory of an earlier episode has been freed meanwhile."""
    sizes = server.admin.pipeline(*(("MEMORY", "USAGE", key, "SAMPLES", 0) for key in list(keys)[:20]))
    return max(used_memory(server.admin) - empty, sum(size for size in sizes if isinstance(size, int)))


def sent_bytes(step):
    return sum(map(len, step.args)) + 6 * len(step.args)


def changed_step(generator, step):
    share = generator.chance()
    if share < 0.8:
        return generator.grow(step, generator.pick((4, 30, 30, 1000, 1000, 100000)))
    if share < 0.87:
        return generator.mutate(step, 1)
    if share < 0.95:
        return generator.with_option(step)
    return step._replace(via="multi")  # where nothing can be sliced


class Meter:
    """Measures one step. `scores` maps each bound to the share of it that the step has used."""

    def __init__(self, server, counter):
        self.counter, self.admin, self.proc, self.scores = counter, server.admin, Path(f"/proc/{server.process.pid}"), None

    def resident(self, field):
        found = re.search(rf"{field}:\s*(\d+)", (self.proc / "status").read_text())
        return int(found[1]) << 10 if found else 0

    def begin(self, step, stored):
        self.heaps_before = self.admin("CONFIG", "RESETSTAT") and info_number(self.admin, "allocator_active")
        (self.proc / "clear_refs").write_text("5")  # resets VmHWM
        self.resident_before, self.total_before = self.resident("VmRSS"), self.counter.total
        self.work_bound = WORK_FLOOR + WORK_PER_SENT_BYTE * sent_bytes(step) + WORK_PER_STORED_BYTE * stored
        self.memory_bound = MAXMEMORY + OUTPUT_LIMIT + MEMORY_FLOOR + MEMORY_PER_SENT_BYTE * sent_bytes(step)
        self.counter.clear_step_max()
        self.scores = {}

    def read(self, created_bytes, heaps_peak=0):
        resident = self.resident("VmHWM") - self.resident_before
        self.work = self.counter.step_max
        self.memory = resident if self.counter.total or resident > RUNAWAY_BYTES else heaps_peak - self.heaps_before
        self.scores = {"work": self.work / (self.work_bound + WORK_PER_STORED_BYTE * created_bytes), "memory": self.memory / self.memory_bound}

    def watch(self):
        """While a command runs, it is not known yet how much it creates. The most that it may create is assumed."""
        if self.scores is None:
            return
        self.read(min(MAXMEMORY, max(0, self.resident("VmHWM") - self.resident_before)))
        if max(self.scores.values()) > 1:
            raise OverBound
        if self.counter.total - self.total_before > TOTAL_WORK_MAX:
            raise Abandoned("long, but sliced")


class Amplification(Check):
    """An episode ends after `patience` changes in a row that bring it no closer to a bound."""

    shrink_runs_max = 12  # each run is expensive, and the sequences are short

    def __init__(self, lab, knowledge, patience=10, full_server_tries=6):
        super().__init__(lab, knowledge)
        self.patience, self.full_server_tries = patience, full_server_tries
        self.score, self.counter = 0, WorkCounter(lab.directory / "work")

    @staticmethod
    def is_focus(command):
        """A script may loop for as long as it likes, and an administrator is trusted."""
        return command.is_data and command.family != "scripting" and "admin" not in command.categories

    def start(self):
        limits = {name: value for name, value in LIMITS.items() if name.encode() in self.knowledge.settings}  # an older commit may lack one
        self.server = self.lab.start(1, limits, environment=self.counter.environment, backend="epoll")
        self.used_at_start = used_memory(self.server.admin)

    def run(self, generator):
        generator.mutation_share /= 3
        steps = self.attempt(self.accepted_sequence, generator)
        if not isinstance(steps, list):
            return generator.setup, steps
        command = generator.focus
        if command.may_write and "denyoom" not in command.flags and steps[-1].keys:
            for filling in dict.fromkeys(tuple(self.full_server_episode(generator, steps)) for _ in range(self.full_server_tries)):
                if finding := self.attempt(self.judge, filling):
                    return list(filling), finding
        return self.climb(generator, steps)

    def accepted_sequence(self, generator):
        """A few writes, and then a form of the focus that the server accepts after them."""
        self.server.empty()
        setup = [step for step in generator.setup if self.is_focus(step.command) and LAST_REPLY not in step.args]
        first_of_each = list({(step.command.name, *step.keys[:1]): step for step in reversed(setup)}.values())
        setup = [step for step in setup if any(step is other for other in first_of_each[-SETUP_STEPS_MAX:])]
        with self.lab.session(self.server) as session:
            setup = [step for step, reply in zip(setup, session.run(setup)) if not is_error(reply)]
            for _ in range(30):
                last = generator.unmutated(generator.focus)
                if not is_error(session.run(last)[-1]):
                    break
        return setup + last

    # ---- work and memory of one step ----

    def climb(self, generator, steps):
        """A change that has paid is tried again. The search is more patient with a sequence that has come near a bound."""
        best, misses, seed, candidate = 0, 0, generator.chance(), steps
        while misses < self.patience * (NEAR_PATIENCE_FACTOR if best > NEAR_SCORE else 1):
            self.score = 0
            self.counts.update(steps=len(candidate))
            if finding := self.attempt(self.judge, candidate):
                return candidate, finding
            if self.score > best * GAIN_MIN:
                steps, best, misses = candidate, self.score, 0
            else:
                seed, misses = generator.chance(), misses + 1
            for _ in range(CHANGE_TRIES_MAX):
                if (candidate := self.changed(generator.fork(seed), steps)) != steps:
                    break
                seed = generator.chance()
        return steps, None

    @staticmethod
    def changed(generator, steps):
        """Changes the last step, an earlier one, or both: a large value costs nothing until a command repeats its work on it.

        Often all steps of one command get the same change, because values that are combined may need equal sizes."""
        steps = list(steps)
        earlier = int(generator.chance() * (len(steps) - 1))
        for chosen in generator.pick(([-1], [-1], [earlier], [earlier], [earlier, -1], [-1, -1])):
            alike = [at for at, step in enumerate(steps) if step.command is steps[chosen].command]
            seed = generator.chance()
            for at in alike if generator.chance() < 0.5 else [chosen]:
                steps[at] = changed_step(generator.fork(seed), steps[at])
        return steps

    @staticmethod
    def send(session, step):
        """Returns whether the step was accepted, and its reply was within the output limit."""
        try:
            return not is_error(session.run([step])[0])
        except Closed:
            return False

    def judge(self, steps):
        """Also sets `score`, which grows as the last step comes closer to a bound."""
        self.server.empty()
        if any(step.who for step in steps):
            return self.judge_full_server(steps)
        meter, empty = Meter(self.server, self.counter), used_memory(self.server.admin)
        stored, keys = 0, dict.fromkeys(key for step in steps for key in step.keys)
        with self.lab.session(self.server, watch=meter.watch) as session:
            for step in steps:
                meter.begin(step, stored)
                try:
                    is_accepted = self.send(session, step)
                    before, stored = stored, stored_bytes(self.server, empty, keys)
                    meter.read(max(0, stored - before), info_number(self.server.admin, "allocator_active_peak"))
                except OverBound:
                    self.lab.stop_servers()
                if meter.scores["work"] > 1:
                    return Finding(f"{step.command.name} does too much work in one step",
                                   f"{meter.work:,} blocks or more for {sent_bytes(step):,} bytes sent and {stored:,} stored")
                if meter.scores["memory"] > 1:
                    self.lab.stop_servers()  # this server keeps the pages, so a repetition would not make it grow
                    return Finding(f"{step.command.name} takes too much memory",
                                   f"{meter.memory // MB} MB or more for {sent_bytes(step):,} bytes sent, with a maxmemory of {MAXMEMORY // MB} MB")
                if not is_accepted:
                    return None
        closeness = meter.scores["work"] + max(0, meter.memory - MB) / meter.memory_bound
        self.score = closeness / (1 + sent_bytes(steps[-1]) / HALF_SCORE_BYTES)
        return None

    # ---- a full server ----

    @staticmethod
    def full_server_episode(generator, steps):
        """The writes that make one key, with long lists and long names, and the focus."""
        length, width, key = generator.pick((30, 100, 100, 100)), generator.pick((0, 50, 50, 50)), steps[-1].keys[0]
        setup = [step for step in steps[:-1] if key in step.keys and "denyoom" in step.command.flags]
        with_lists = [step for step in generator.scene if "denyoom" in step.command.flags and any(role.repeat_width for role in step.roles)]
        if with_lists and generator.chance() < 0.7:  # the most regular value, which is likely to have the most compact encoding
            step = generator.pick(with_lists)
            setup = [step._replace(args=tuple(key if role.kind == "key" else arg for arg, role in zip(step.args, step.roles)))]
        setup = [generator.widen(step, length, width) for step in setup]
        last = generator.widen(steps[-1], generator.pick((1, 3, 3, 10)), 0)
        return [*(step._replace(who=FILL) for step in setup), last._replace(who=WHEN_FULL)]

    def judge_full_server(self, steps):
        """Fills the server with equal keys. Then the last step runs on each, with its own choice among the names that the keys have."""
        *setup, last = steps
        if last.who != WHEN_FULL or not setup:
            return None
        names, rng = collections.defaultdict(list), random.Random(0)
        for step in setup:
            for arg, role in zip(step.args, step.roles):
                names[role.name] += [arg] * (role.kind == "string")

        def on_copy(step, number, choices):
            return step._replace(args=tuple(b"%s:%04d" % (arg, number) if role.kind == "key" else rng.choice(choices.get(role.name) or [arg])
                                            for arg, role in zip(step.args, step.roles)))

        request = b"".join(on_copy(step, 0, {}).encode() for step in setup)
        copies = range(min(COPIES, COPIES_BYTES_MAX // len(request)))
        with self.lab.session(self.server) as session:
            session.send_unread(b"".join(request.replace(b":0000\r\n", b":%04d\r\n" % number) for number in copies))
            full = used_memory(self.server.admin)
            self.server.do(("CONFIG", "SET", "maxmemory", full - 1))
            session.run([on_copy(last, number, names) for number in copies])
        growth = used_memory(self.server.admin) - full
        self.server.do(("CONFIG", "SET", "maxmemory", MAXMEMORY))
        if growth <= FULL_GROWTH_FLOOR + FULL_GROWTH_SHARE * (full - self.used_at_start):
            return None
        return Finding(f"{last.command.name} grows a full server", f"{len(copies)} keys took {full - self.used_at_start:,} bytes, and then {growth:,} more")
