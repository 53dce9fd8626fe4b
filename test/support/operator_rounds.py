"""Rounds on real processes: an operator's procedure (procedures.py) overlaps with a fault while clients write. Requires root.

    for result in play_all(map(plan_of, range(100)), Setup(program, checker), logs, parallel=10): ...

Each round deploys a new group (sync_failover.py). Its seed decides the plan, but not the timing. A round with acks fails if:

* an acknowledged write is lost, the history checker rejects a history, or the nodes end with different data;
* no write is acknowledged within WRITABLE_SECONDS of the fault's end, or of its start if the fault lasts until then (Plan.seconds);
* the procedure cannot be completed, the group does not become whole again, or a server exits;
* a data node's configuration file has changed, except by what CONFIG SET has set.

An outage or a loss is *excused* only if fewer than a majority of the members still had their data. A member keeps its data through a
clean stop with any persistence, through a kill with an AOF, and through a power cut under appendfsync always. One that has lost its data
has it again once it is seen to have caught up. If an excused group stays down, the round forces a failover, and reports what that has lost.
If it goes on by itself and loses writes, it must have logged that.

A round without acks only measures losses and outages. operator_pairs.py compares them with those of Redis.

bench/replication/operator_rounds.py keeps the files of a failed or excused round in build/operator-rounds/SEED. Start
with round.log, which has the times of the steps and of the fault. Those of a pair are in SEED-PLAY-basalt and
SEED-PLAY-redis.
"""

import collections
import contextlib
import dataclasses
import functools
import itertools
import multiprocessing.connection
import os
import random
import shutil
import signal
import subprocess
import tempfile
import threading
import time
import traceback
from concurrent.futures import ThreadPoolExecutor

from support.mounts import Disk
from support.network import LIBC, Network
from support.procedures import PROCEDURES, rescue
from support.resp import Closed
from support.sync_failover import CONFIG_KINDS, DATA, GROUPS, Timeout, Workload, followers, read_from_all, replication_states, working_primary
from support.wait import let_time_pass, suspend

WRITABLE_SECONDS, EXCUSED_SECONDS, STEP_SECONDS = 30, 12, 50
TIMEOUT_MS, RATE, BURST_SECONDS = 1000, 10, 0.01
CLONE_NEWNS = 0x20000
PERSISTENCE = {"always": ["appendonly yes", "appendfsync always"], "everysec": ["appendonly yes"], "snapshots": ["save 3600 1"], "none": []}
SHARDS = (1,) * 12 + (2,) * 8 + (3, 4, 4, 16)
VICTIMS = ("primary",) * 4 + ("subject",) * 2 + ("replica", "elector")  # the subject is the node that the step concerns
LOSS_WARNING = "Acknowledged writes may have been lost"

Loss = collections.namedtuple("Loss", "what at")


@dataclasses.dataclass
class Plan:
    seed: int
    mode: str
    procedure: str
    fault: str
    persistence: str = "none"
    victim: str = "primary"
    step: int = 1  # the fault begins `delay` seconds into this step of the procedure
    delay: float = 0
    seconds: float = None  # how long the fault lasts; None means until another node has acknowledged a write
    has_lag: bool = False  # one replica is cut off from the primary first, so that the two differ
    config_kind: str = "writable"
    has_acks: bool = True
    is_on_peer: bool = False  # Redis plays it, with its own sentinels or cluster
    repetition: int = 0
    timeout_ms: int = TIMEOUT_MS  # after which the sentinels or the cluster suspect a node

    @property
    def name(self):
        """Of the directory for its files."""
        return str(self.seed) if self.has_acks else f"{self.seed}-{self.repetition}-{'redis' if self.is_on_peer else 'basalt'}"


@dataclasses.dataclass
class Result:
    plan: Plan
    acknowledged: int = 0
    lost: int = 0
    lost_seconds: float = 0  # the time in which those were acknowledged, which does not depend on the server's speed
    has_wrong_constants: bool = False  # data is lost that all nodes had before the procedure, or a restore is undone
    anomaly: str = ""
    downtime: float = 0  # the longest time without an acknowledged write, including that of the fault and of the procedure
    excuse: str = ""
    failure: str = ""
    is_stuck: bool = False  # the failure is that the group needs an operator, and nothing worse


class Excused(Exception):
    """The group stays down, and the guide says so. The arguments are the reason and the group's nodes."""


# ---- faults: each is a context in which the fault lasts ----

@contextlib.contextmanager
def crash(r, *nodes):
    """With disks, this is a power cut: unsynced data is lost, and the peers are not told that their connections have ended."""
    with contextlib.ExitStack() as locks:
        for node in nodes:
            locks.enter_context(node.lock)
        running = [node for node in nodes if node.process and node.process.poll() is None]
        if r.group.setup.new_disk:
            for node in running:
                suspend(node.process)
            r.group.network.partition(*([node] for node in nodes), set(r.group.network.hosts) - {node.host for node in nodes})
        disks = [node.disk for node in nodes if node.disk]
        for disk in disks:
            disk.cut(None)
        for node in running:
            node.kill()
            r.note_crash(node)
        with ThreadPoolExecutor(len(nodes)) as threads:
            list(threads.map(lambda disk: (disk.unmount(), disk.mount()), disks))
        yield
        r.group.network.heal()
        rng = random.Random(f"return {r.plan.seed}")
        for node in rng.sample(running, len(running)):
            if node.is_enabled:
                node.start()
            if len(running) > 1 and rng.random() < 0.3:
                let_time_pass(rng.uniform(0, 2 * TIMEOUT_MS / 1000), "machines return at different times")


@contextlib.contextmanager
def disturb(fault, r, node):
    repair = r.group.inject(fault, node)
    yield
    repair()


@contextlib.contextmanager
def split(r, node):
    others = [host for host in r.group.network.hosts if host is not node.host]
    side = [node.host, *random.Random(r.plan.seed).sample(others, len(others) // 2)]
    r.tell(f"one side is {[host.ip for host in side]}")
    r.group.network.isolate(*side)
    yield


@dataclasses.dataclass
class Fault:
    lasting: object
    is_of_one_node: bool = True
    needs_disks: bool = False
    persistence: tuple = tuple(PERSISTENCE)


FAULTS = {
    "kill": Fault(crash),
    "pause": Fault(functools.partial(disturb, "pause")),
    "partition": Fault(functools.partial(disturb, "partition")),
    "partition in halves": Fault(split, is_of_one_node=False),
    "power cut": Fault(crash, needs_disks=True),
    "power cut of all": Fault(lambda r, _: crash(r, *r.group.machines), is_of_one_node=False, needs_disks=True, persistence=("always",)),
}
CASES = [(mode, name, fault) for name, procedure in PROCEDURES.items() for mode in procedure.modes for fault in FAULTS]
random.Random(0).shuffle(CASES)


def plan_of(seed):
    """Consecutive seeds go through all CASES."""
    rng, case = random.Random(seed), CASES[seed % len(CASES)]
    procedure, fault, victim = PROCEDURES[case[1]], FAULTS[case[2]], rng.choice(VICTIMS)
    may_last = procedure.keeps_all_nodes and fault.is_of_one_node and victim != "elector"
    return Plan(seed, *case, rng.choice([name for name in fault.persistence if name != "none" or not procedure.needs_persistence]), victim,
                step=rng.randint(1, procedure.steps), delay=round(0.0005 * 400 ** rng.random(), 4),
                seconds=rng.choice([round(rng.random(), 2), round(rng.uniform(1.5, 4), 2), *[None] * may_last]),
                has_lag=victim == "primary" and rng.random() < 0.5, config_kind=rng.choice(CONFIG_KINDS))


# ---- one round ----

def is_settled(state):
    """Whether INFO replication shows the node as a member, and no member as joining or leaving (acceptor_record.h)."""
    if "acceptor" not in state:
        return True
    own_id, _, _, _, _, _, settled, *members = state["acceptor"].partition(",")[0].split("-")
    return own_id in members and int(settled) == len(members)


class Round:
    """`nodes` are the group's data nodes, and `others` those of a second group or cluster shard."""

    def __init__(self, plan, setup, old_program):
        self.plan, self.procedure, self.rng, self.result = plan, PROCEDURES[plan.procedure], random.Random(f"round {plan.seed}"), Result(plan)
        self.program, self.is_cluster = setup.program, plan.mode == "cluster"
        self.has_aof = "appendonly yes" in PERSISTENCE[plan.persistence]
        setup = dataclasses.replace(setup, program=self.procedure.starts_old and setup.is_basalt and old_program or setup.program,
                                    timeout_ms=plan.timeout_ms, rate=RATE, has_acks=plan.has_acks, config_kind=plan.config_kind,
                                    settings=self.draw_settings, new_disk=Disk if FAULTS[plan.fault].needs_disks else None)
        self.group = GROUPS[plan.mode](setup, Network())
        self.nodes, self.others, self.spare = self.group.nodes, [], self.group.add_node()
        self.primary = self.nodes[0]  # as the operator has last seen it
        self.visitor = None  # a node that `others` may count as a member
        self.losses = {}  # node: Loss, until the node is seen to have caught up
        self.excuse_for_losses = ""  # from the first moment at which too few members had their data
        self.loads, self.constants = [], {}  # the second has keys that are written only once, and their values
        self.steps, self.fault, self.is_fault_due, self.watched_since_ns = 0, None, threading.Event(), 0

    def draw_settings(self):
        return [*PERSISTENCE[self.plan.persistence], f"shards {self.rng.choice(SHARDS)}", "shutdown-timeout 3",
                f"repl-diskless-load {self.rng.choice(['disabled', 'disabled', 'swapdb'])}"]

    def tell(self, text):
        with open(self.group.directory / "round.log", "a", encoding="utf-8") as log:
            log.write(f"{time.strftime('%T', time.localtime(now := time.time()))}.{int(now % 1 * 1000):03} {text}\n")

    def shards(self):
        """The groups that clients write to."""
        return [self.nodes, self.others] if self.is_cluster and self.others else [self.nodes]

    # ---- for procedures ----

    def step(self, text, subject=None):
        self.steps += 1
        self.loads[0].hurry(BURST_SECONDS)
        if self.steps == self.plan.step:
            self.schedule_fault(subject)
        self.tell(text)

    def note_loss(self, node, what):
        self.losses[node] = Loss(what, time.monotonic())
        self.excuse_for_losses = self.excuse_for_losses or next(filter(None, map(self.find_excuse, self.shards())), "")

    def note_crash(self, node):
        if node in self.losses:
            self.note_loss(node, self.losses[node].what)
        elif not (self.plan.persistence == "always" if node.disk else self.has_aof):
            self.note_loss(node, "lost power" if node.disk else "crashed")

    def survey(self, nodes):
        """Returns the working primary and the replicas that follow it, or (None, [])."""
        asked_at, states = time.monotonic(), replication_states(nodes)
        primary = working_primary(states)
        if not primary:
            return None, []
        if nodes is self.nodes:
            self.primary = primary
        replicas = followers(states, primary)
        for node in primary, *replicas:
            if node in self.losses and self.losses[node].at < asked_at and all(is_settled(states[member]) for member in (primary, *replicas)):
                del self.losses[node]
        return primary, replicas

    def wait(self, what, condition):
        return self.group.wait_for(what, lambda: self.watch() or condition(), STEP_SECONDS)

    def order(self, node, *command):
        return self.wait(f"{node} to accept {command[:2]}", lambda: node(*command))

    def attempt(self):
        """A context for commands that are not repeated if they fail."""
        return contextlib.suppress(OSError, Closed)

    def resume_load(self):
        """The time in which the procedure had stopped the clients does not count towards the limits of watch()."""
        self.watched_since_ns = time.monotonic_ns()
        self.loads[0].start()

    def await_writes(self):
        now = time.monotonic_ns()
        self.wait("an acknowledged write", lambda: all(self.served(load, now) for load in self.loads))

    def await_fault(self):
        """Begins the fault at once if it is still to come, and waits for its end."""
        self.is_fault_due.set()
        self.wait("the fault to end", self.fault.done)
        self.fault.result()

    # ---- the fault ----

    def schedule_fault(self, subject):
        replica = self.rng.choice([node for node in self.nodes if node is not self.primary])
        victim = {"primary": self.primary, "subject": subject or self.primary, "replica": replica, "elector": self.group.electors[-1]}[self.plan.victim]
        if self.plan.has_lag:
            self.tell(f"cut {replica} off from {victim}")
            self.group.network.partition([victim], [replica])
        self.fault = ThreadPoolExecutor(1).submit(self.run_fault, victim)

    def run_fault(self, victim):
        """Returns the time at which the fault has ended."""
        self.is_fault_due.wait(max(0, self.plan.delay - BURST_SECONDS))
        self.loads[0].hurry(3 * BURST_SECONDS)
        let_time_pass(min(self.plan.delay, BURST_SECONDS), "writes are in flight when the fault begins")
        self.tell(f"FAULT: {self.plan.fault}, {victim}")
        with FAULTS[self.plan.fault].lasting(self, victim):
            began = time.monotonic_ns()
            if self.plan.seconds is None:
                self.group.wait_for("writes during the fault", lambda: all(any(txn.server is not victim for txn in load.acknowledged(began))
                                                                           for load in self.loads), WRITABLE_SECONDS)
            else:
                let_time_pass(self.plan.seconds, "the fault lasts")
        self.group.network.heal()
        self.tell("the fault has ended")
        return time.monotonic_ns()

    # ---- judging ----

    def find_excuse(self, nodes):
        """What has happened to the members of this group, if fewer than a majority still have their data. Otherwise ""."""
        losses = {node: loss.what for node, loss in list(self.losses.items())}
        if nodes is self.others:
            losses = {node: losses[node] for node in nodes if node in losses} | ({self.visitor: "was repointed"} if self.visitor else {})
        else:  # a retired member is no longer in `nodes`
            losses = {node: what for node, what in losses.items() if node not in (*self.others, *self.group.electors)}
        if not self.plan.has_acks or 2 * len(losses) < len({*nodes, *losses}):
            return ""
        return ", ".join(f"{count} {what}" for what, count in sorted(collections.Counter(losses.values()).items()))

    def served(self, load, sent_after_ns=0):
        """The writes that show the group to be up. Without acks, a primary that is cut off still serves the client on its host."""
        return [txn for txn in load.acknowledged(sent_after_ns) if self.plan.has_acks or txn.host is self.group.outside]

    def watch(self):
        """Ends the procedure if writes have stopped for too long."""
        if self.fault and not self.fault.done():
            return
        since_ns = max(self.watched_since_ns, self.fault.result() if self.fault else 0)
        for load in self.loads:
            last_ns = max((txn.replied_ns for txn in self.served(load)), default=0)
            seconds = (time.monotonic_ns() - max(last_ns, since_ns)) / 1e9
            if seconds > EXCUSED_SECONDS and self.fault and load.writers and not self.result.excuse:
                for nodes in self.shards():
                    if not self.survey(nodes)[0] and (excuse := self.find_excuse(nodes)):
                        raise Excused(excuse, nodes)
            if seconds > WRITABLE_SECONDS:
                raise Timeout(f"not writable for {WRITABLE_SECONDS} s")

    def await_whole(self):
        for nodes in self.shards():
            self.wait("a whole group", lambda: self.group.agreed_primary(nodes))

    def verify(self):
        result = self.result
        for load in self.loads:
            load.stop()

        def from_owner(read):
            return self.group.wait_for("equal data", lambda: next(filter(None, map(read, self.shards())), None), STEP_SECONDS)

        for load in self.loads:
            acknowledged, lost, anomaly = from_owner(load.verify)
            result.acknowledged, result.lost, result.anomaly = result.acknowledged + acknowledged, result.lost + lost, result.anomaly + anomaly
            result.lost_seconds += len({txn.replied_ns * RATE // 10**9 for txn in load.lost}) / RATE
            times = sorted(txn.replied_ns for txn in self.served(load))
            result.downtime = max(result.downtime, *((later - earlier) / 1e9 for earlier, later in itertools.pairwise(times)))
        [values] = from_owner(lambda nodes: read_from_all(nodes, ("MGET", *self.constants)))
        wrong = [key for key, value in zip(self.constants, values) if value != self.constants[key]]
        result.lost += sum(self.constants[key] is not None for key in wrong)
        result.has_wrong_constants = bool(wrong)

    def judge(self):
        result = self.result
        if result.lost and not result.excuse and self.excuse_for_losses:
            assert any(LOSS_WARNING in node.log() for node in self.group.machines), f"{result.lost} acknowledged writes were lost without a warning"
            result.excuse = self.excuse_for_losses
        if not result.excuse:
            assert not result.lost, f"{result.lost} acknowledged writes were lost"
            assert not result.has_wrong_constants, "the restore was undone"
            assert not result.anomaly, f"the history was rejected:\n{result.anomaly}"

    def check_configs(self):
        """The sentinels of Redis and of earlier versions rewrite the whole files. Basalt's save only what CONFIG SET has changed."""
        def settings(lines):
            return [line for line in lines if line and not line.startswith(("#", "replica-priority"))]

        if self.group.setup.is_basalt and self.group.setup.program == self.program:
            for node in self.group.machines:
                if node.port == DATA and (text := node.check_config()):
                    assert settings(text.splitlines()) == settings(node.lines), f"the configuration file of {node} has changed:\n{text}"

    # ---- the course of a round ----

    def deploy_others(self):
        group = self.group
        self.others = [group.electors[0], group.add_node(), group.add_node()] if self.is_cluster else [group.add_node(), group.add_node()]
        for node in self.others:
            if not node.is_enabled:
                group.deploy_data(node)
        for node in self.others[1:]:
            self.wait("a replica", lambda: group.point(node, self.others[0]))
        if not self.is_cluster and self.plan.has_acks:
            self.order(self.others[0], "REPLCONF", "SUPERVISE", "yes")  # as its own sentinels would, so that it becomes a named group

    def start_clients(self):
        """One client stays with each primary, on its host. The other shard of a cluster gets a workload too."""
        group, primaries = self.group, [nodes[0] for nodes in self.shards()]
        staying = [(node.host, lambda node=node: [node]) for node in primaries]
        self.watched_since_ns = time.monotonic_ns()
        self.loads = [Workload(group.setup, f"{group.tag}key", [(group.outside, lambda: sum(self.shards(), [])), *staying])]
        self.loads += [Workload(group.setup, "{c}key", [(group.outside, lambda: self.others)]) for _ in primaries[1:]]  # slot 7365
        self.constants = {self.loads[0].key(f"constant {i}"): self.rng.randbytes(10 if i else 50000) for i in range(20)}
        self.order(self.primary, "MSET", *itertools.chain(*self.constants.items()))
        self.wait("the replicas to have the constants", lambda: read_from_all(self.nodes, ("MGET", *self.constants)))
        if self.plan.persistence == "everysec" and not self.plan.has_acks:
            let_time_pass(1.5, "either server may lose its last second, so the constants are old data only after that")
        for load in self.loads:
            load.start()
            load.hurry(BURST_SECONDS)
        self.await_writes()

    def play(self):
        self.tell(self.plan)
        self.group.deploy()
        if self.procedure.needs_other_group:
            self.deploy_others()
        self.await_whole()
        self.start_clients()
        try:
            self.procedure.run(self)
            self.await_fault()
            self.await_writes()
            self.await_whole()
            self.await_writes()
        except Excused as excused:
            self.result.excuse, self.watched_since_ns = excused.args[0], time.monotonic_ns()
            self.describe_nodes()
            rescue(self, excused.args[1])
            self.await_writes()
        self.verify()
        self.check_configs()
        if self.plan.has_acks:
            self.judge()

    def describe_nodes(self):
        self.tell(f"not seen to have caught up: { {node: loss.what for node, loss in self.losses.items()} }")
        commands = ["INFO replication", "REPLGROUP MEMBERS", "CLUSTER NODES", "CLUSTER INFO", "CLUSTER MIGRATION STATUS ALL", "SENTINEL MASTERS", "SENTINEL REPLICAS m"]
        for node, command in itertools.product(self.group.enabled(), commands):
            with self.attempt(), open(self.group.directory / f"{node}.info", "a", encoding="utf-8") as file:
                reply = node(*command.split(), timeout=0.5)
                print(command, reply.decode() if isinstance(reply, bytes) else reply, sep="\n", file=file)


def play_alone(plan, setup, old_program, logs, scratch, pipe):
    """The main function of a round's process. Its servers are in its process group, and its mounts end with them."""
    os.setpgid(0, 0)
    assert LIBC.unshare(CLONE_NEWNS) == 0, "a mount namespace needs root"
    for words in ["--make-rprivate", "/"], ["-t", "tmpfs", "none", scratch]:
        subprocess.run(["mount", *words], check=True)
    tempfile.tempdir = scratch
    r, kept = Round(plan, setup, old_program), logs / plan.name
    with r.group.network.router.entered():
        try:
            r.play()
        except Exception as error:
            r.result.failure = (str(error) or repr(error)).replace(str(r.group.directory), str(kept))
            r.result.is_stuck = isinstance(error, Timeout)
            r.tell(traceback.format_exc())
            r.describe_nodes()
    for process in filter(None, [node.process for node in r.group.machines]):  # a fault may still hold a node's lock
        process.kill()
        process.wait()
    if r.result.failure or r.result.excuse or not plan.has_acks:
        shutil.rmtree(kept, ignore_errors=True)
        with contextlib.suppress(shutil.Error):  # a fault may have shut a disk down
            shutil.copytree(r.group.directory, kept, ignore=shutil.ignore_patterns("disk", "read-only"))
    pipe.send(r.result)
    os.killpg(0, signal.SIGKILL)


def end(process):
    process.kill()
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.join()


def play_all(plans, setup, logs, parallel=1, old_program=None, peer=None):
    """Yields each round's Result when it ends. `peer` is the Setup of Redis. `plans` may yield None while it waits for a result.
    The files of a round that has failed, is excused or has no acks are kept in `logs`, under Plan.name."""
    plans, running, context = iter(plans), {}, multiprocessing.get_context("fork")
    with tempfile.TemporaryDirectory() as scratch:
        try:
            while (plan := len(running) < parallel and next(plans, None)) or running:
                if plan:
                    receiver, sender = context.Pipe(duplex=False)
                    process = context.Process(target=play_alone, args=(plan, peer if plan.is_on_peer else setup, old_program, logs, scratch, sender))
                    process.start()
                    running[receiver] = plan, process
                    sender.close()
                for receiver in multiprocessing.connection.wait(running, 0.3):  # spreads the starts
                    plan, process = running.pop(receiver)
                    try:
                        yield receiver.recv()
                    except EOFError:
                        yield Result(plan, failure="the round's process has ended without a result")
                    finally:
                        end(process)
        finally:
            for _, process in running.values():
                end(process)
