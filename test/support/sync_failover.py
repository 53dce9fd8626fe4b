"""Fails over a primary with two replicas under min-replicas-to-ack 1, between network namespaces, while clients write on both sides.

    with Network() as network, network.router.entered(), SentinelGroup(Setup(program, checker), network) as group:
        outcome = group.fail_over("partition")

Each process has its own host. The *electors* are three sentinels, or the two other primaries of a cluster. No node has persistence.
One client stays with the old primary, on its host; another, outside, writes to whichever node accepts. A transaction swaps two
registers for its own number and adds that to a set. The set shows lost writes, and test/history checks the registers.
"""

import contextlib
import dataclasses
import itertools
import random
import shutil
import signal
import subprocess
import tempfile
import threading
import time
from pathlib import Path

from support.resp import Client, Closed, Error, info_dict
from support.sentinel import FAST, fields
from support.wait import WAIT_SECONDS_MAX, let_time_pass, suspend

DATA, SENTINEL = 6379, 26379
REGISTERS, UNANSWERED, WAIT_SECONDS_MAX = 4, 2**63 - 1, 180
FAULTS = ("kill", "pause", "partition", "partition from the electors", "restart")
STOP = "planned stop"  # SIGTERM, while all links are up


@dataclasses.dataclass
class Setup:
    program: str
    checker: str  # test/history
    is_basalt: bool = True
    extra: tuple = ()  # arguments of the data nodes
    uses_wait: bool = False  # a write is acknowledged only if the WAIT 1 after it confirms it
    timeout_ms: int = 1500  # down-after-milliseconds or cluster-node-timeout
    rate: int = 20  # transactions per second and client


@dataclasses.dataclass
class Transaction:
    number: int
    connection: int
    keys: list
    sent_ns: int
    replied_ns: int = UNANSWERED
    seen: tuple = ()
    server: object = None


@dataclasses.dataclass
class Outcome:
    downtime: float
    acknowledged: int
    lost: int
    anomaly: str  # from the history checker; empty if it accepts


def call(host, port, *args):
    with Client(port, host=host.ip, timeout=5) as client:
        reply = client(*args)
    if isinstance(reply, Error):
        raise ConnectionError(reply)
    return reply


class Writer(threading.Thread):
    """After an error or a timeout, whose outcome it treats as unknown, it connects to the next server."""

    def __init__(self, group, host, servers):
        super().__init__(daemon=True)
        self.group, self.host, self.servers, self.stopping = group, host, itertools.cycle(servers), threading.Event()
        self.start()

    def run(self):
        with self.host.entered():
            while not self.stopping.wait(1 / self.group.setup.rate):
                server, connection = next(self.servers), next(self.group.numbers)
                with contextlib.suppress(OSError, Closed), Client(DATA, host=server.ip, timeout=0.5) as client:
                    while self.write(client, server, connection) and not self.stopping.wait(1 / self.group.setup.rate):
                        pass

    def write(self, client, server, connection):
        group = self.group
        txn = Transaction(next(group.numbers), connection, random.sample(range(REGISTERS), 2), time.monotonic_ns())
        group.history.append(txn)
        swaps = [("SET", group.key(key), txn.number, "GET") for key in txn.keys]
        replies = client.pipeline("MULTI", *swaps, ("SADD", group.key("all"), txn.number), "EXEC", *["WAIT 1 400"] * group.setup.uses_wait)
        if not isinstance(replies[4], list) or replies[5:] not in ([], [1], [2]):
            return False
        txn.seen, txn.server, txn.replied_ns = [int(value or 0) for value in replies[4][:2]], server, time.monotonic_ns()
        return True


class Group:
    elector_count, tag = 0, ""

    def __init__(self, setup, network):
        self.setup, self.network, self.processes = setup, network, {}
        self.directory = Path(tempfile.mkdtemp(prefix="sync-failover-"))
        self.nodes, self.electors = ([network.add_host() for _ in range(count)] for count in (3, self.elector_count))
        self.outside, self.numbers, self.round, self.history = network.add_host(), itertools.count(1), 0, []

    def __enter__(self):
        with contextlib.ExitStack() as failure:
            failure.push(self)
            self.deploy()
            failure.pop_all()
        return self

    def __exit__(self, kind, *_):
        for host in list(self.processes):
            self.kill(host)
        if kind is None:
            shutil.rmtree(self.directory)

    def deploy(self):
        raise NotImplementedError

    def electors_name(self, primary):
        """Whether they all take this node for the primary, and see no failure."""
        raise NotImplementedError

    def key(self, name):
        return f"{self.tag}{self.round}:{name}"

    def start(self, host, *lines):
        """Without `lines`, restarts the process on its files."""
        directory = self.directory / host.ip
        if lines:
            directory.mkdir()
            (directory / "node.conf").write_text("\n".join([f"bind {host.ip}", "protected-mode no", *lines, ""]))
        (directory / "dump.rdb").unlink(missing_ok=True)
        is_sentinel = "sentinel monitor" in (directory / "node.conf").read_text()
        argv = [self.setup.program, str(directory / "node.conf"), *(["--sentinel"] if is_sentinel else self.setup.extra)]
        with host.entered(), open(directory / "log", "ab") as log:
            self.processes[host] = subprocess.Popen(argv, cwd=directory, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def start_data(self, host, *lines):
        own = ["shards 2", "min-replicas-to-ack 1"] * self.setup.is_basalt
        self.start(host, 'save ""', "repl-diskless-sync-delay 0", *own, *lines)
        self.wait_for("a node to start", lambda: call(host, DATA, "PING"))

    def kill(self, host):
        process = self.processes.pop(host)
        process.kill()
        process.wait()

    def wait_for(self, what, condition):
        deadline = time.monotonic() + WAIT_SECONDS_MAX
        while time.monotonic() < deadline and all(process.poll() is None for process in self.processes.values()):
            with contextlib.suppress(OSError, Closed):
                if value := condition():
                    return value
            let_time_pass(0.2, "each attempt opens connections, so poll less often")
        raise AssertionError(f"timed out, or a server exited, while waiting for {what}; the logs are in {self.directory}")

    def agreed_primary(self):
        states = {host: info_dict(call(host, DATA, "INFO", "replication")) for host in self.nodes}
        primary = next((host for host, state in states.items() if state["role"] == "master"), None)
        links = [(state.get("master_host"), state.get("master_link_status")) for host, state in states.items() if host is not primary]
        has_membership = not self.setup.is_basalt or all(state.get("member_replicas") == "2" for state in states.values())
        return primary and links == [(primary.ip, "up")] * 2 and has_membership and self.electors_name(primary) and primary

    def inject(self, fault, host):
        """Returns the function that ends the fault."""
        if fault == STOP:
            process = self.processes.pop(host)
            process.terminate()
            return lambda: (process.wait(), self.start(host))
        if fault in ("kill", "restart"):
            self.kill(host)
            if fault == "kill":
                return lambda: self.start(host)
            self.start(host)
        elif fault == "pause":
            suspend(self.processes[host])
            return lambda: self.processes[host].send_signal(signal.SIGCONT)
        elif fault == "partition":
            self.network.isolate(host)
        else:
            self.network.partition([host], [*self.electors, self.outside])
        return self.network.heal

    def final_state(self):
        """The set and the registers, if all nodes have the same."""
        commands = ["READONLY", ("SMEMBERS", self.key("all")), ("MGET", *map(self.key, range(REGISTERS)))]
        states = []
        for host in self.nodes:
            with Client(DATA, host=host.ip, timeout=5) as client:
                replies = client.pipeline(*commands)[1:]
            states.append(all(isinstance(reply, list) for reply in replies) and (set(map(int, replies[0])), [int(v or 0) for v in replies[1]]))
        return states.count(states[0]) == len(states) and states[0]

    def check(self, kept, registers):
        """Transactions without a reply that have left no trace are omitted."""
        traces = kept.union(registers, *(txn.seen for txn in self.history))
        txns = [txn for txn in self.history if txn.seen or txn.number in traces]
        line_of = {0: 0} | {txn.number: line for line, txn in enumerate(txns, 1)}
        lines = [[txn.connection, txn.sent_ns, txn.replied_ns, len(txn.seen), *(n for key, value in zip(txn.keys, txn.seen) for n in (key, line_of[value])),
                  len(txn.keys), *txn.keys] for txn in txns]
        now = time.monotonic_ns()
        lines.append([next(self.numbers), now, now, REGISTERS, *(n for key, value in enumerate(registers) for n in (key, line_of[value])), 0])
        text = "".join(" ".join(map(str, line)) + "\n" for line in lines)
        result = subprocess.run([self.setup.checker, "--recorded"], input=text, text=True, capture_output=True, check=False)
        assert result.returncode in (0, 1), result.stdout + result.stderr
        return result.stdout if result.returncode else ""

    def fail_over(self, fault):
        """One replica is cut off from the primary shortly before any fault but STOP, so that the two differ."""
        old = self.wait_for("one primary", self.agreed_primary)
        self.round, self.history = self.round + 1, []
        writers = [Writer(self, self.outside, self.nodes), Writer(self, old, [old])]
        try:
            self.wait_for("an acknowledged write", lambda: any(txn.seen for txn in self.history))
            let_time_pass(random.random() / 2, "the partition comes at a random moment")
            if fault != STOP:
                self.network.partition([old], [random.choice([host for host in self.nodes if host is not old])])
            let_time_pass(0.1 + random.random() / 4, "the fault comes at a random moment")
            signaled = time.monotonic_ns()
            repair = self.inject(fault, old)
            began = signaled if fault == STOP else time.monotonic_ns()
            if fault == "restart":
                self.network.heal()
            resumed = self.wait_for("a successor", lambda: [txn.replied_ns for txn in self.history if txn.seen and txn.sent_ns > began
                                                            and (txn.server is not old or fault == "restart")])[0]
            repair()
            self.network.heal()
            self.wait_for("one primary", self.agreed_primary)
        finally:
            for writer in writers:
                writer.stopping.set()
                writer.join()
        kept, registers = self.wait_for("equal data", self.final_state)
        acknowledged = {txn.number for txn in self.history if txn.seen}
        return Outcome((resumed - began) / 1e9, len(acknowledged), len(acknowledged - kept), self.check(kept, registers))


class SentinelGroup(Group):
    elector_count = 3

    def deploy(self):
        first = self.nodes[0]
        for host in self.nodes:
            self.start_data(host, *[f"replicaof {first.ip} {DATA}"] * (host is not first))
        for host in self.electors:
            self.start(host, f"port {SENTINEL}", f"sentinel monitor m {first.ip} {DATA} 2", "sentinel failover-timeout m 3000",
                       f"sentinel down-after-milliseconds m {self.setup.timeout_ms}")
            self.wait_for("a sentinel to start", lambda: call(host, SENTINEL, "SENTINEL", "DEBUG", *FAST, "info-period", 1000,
                                                              "ping-period", 500, "publish-period", 500))

    def electors_name(self, primary):
        for host in self.electors:
            seen = [fields(member) for kind in (["MASTERS"], ["REPLICAS", "m"], ["SENTINELS", "m"])
                    for member in call(host, SENTINEL, "SENTINEL", *kind)]
            if seen[0]["ip"] != primary.ip or [member["flags"] for member in seen] != ["master"] + ["slave"] * 2 + ["sentinel"] * 2:
                return False
        return True


class ClusterGroup(Group):
    elector_count, tag = 2, "{b}"  # slot 3300

    def deploy(self):
        first = self.nodes[0]
        for host in self.nodes + self.electors:
            self.start_data(host, "cluster-enabled yes", f"cluster-node-timeout {self.setup.timeout_ms}", "cluster-allow-replica-migration no")
        for i, host in enumerate([first, *self.electors]):
            call(host, DATA, "CLUSTER", "SET-CONFIG-EPOCH", i + 1)
            call(host, DATA, "CLUSTER", "ADDSLOTSRANGE", i * 16384 // 3, (i + 1) * 16384 // 3 - 1)
        for host in self.nodes[1:] + self.electors:
            call(first, DATA, "CLUSTER", "MEET", host.ip, DATA)
        for host in self.nodes[1:]:
            self.wait_for("a replica", lambda: call(host, DATA, "CLUSTER", "REPLICATE", call(first, DATA, "CLUSTER", "MYID")))

    def electors_name(self, primary):
        name = call(primary, DATA, "CLUSTER", "MYID")
        for host in self.nodes + self.electors:
            nodes = call(host, DATA, "CLUSTER", "NODES")
            if nodes.count(b"slave " + name) != 2 or b"fail" in nodes or b"cluster_state:ok" not in call(host, DATA, "CLUSTER", "INFO"):
                return False
        return True


GROUPS = {"Sentinel": SentinelGroup, "cluster": ClusterGroup}
