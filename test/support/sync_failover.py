"""Fails over a primary with two replicas under min-replicas-to-ack 1, between network namespaces, while clients write on both sides.

    with Network() as network, network.router.entered(), SentinelGroup(Setup(program, checker), network) as group:
        outcome = group.fail_over("partition")

Each process has its own host. The *electors* are three sentinels, or the two other primaries of a cluster. No node has persistence.
One client stays with the old primary, on its host; another, outside, writes to whichever node accepts. A transaction swaps two
registers for its own number and adds that to a set. The set shows lost writes, and test/history checks the registers.

operator_rounds.py uses the same groups and clients for an operator's procedures, and fault_matrix.py the same groups for bad disks.
"""

import contextlib
import dataclasses
import itertools
import os
import random
import shlex
import shutil
import signal
import subprocess
import tempfile
import threading
import time
from pathlib import Path

from support.resp import Client, Closed, Error, info_dict
from support.sentinel import FAST, fields
from support.wait import let_time_pass, suspend

DATA, SENTINEL = 6379, 26379
REGISTERS, UNANSWERED, WAIT_SECONDS_MAX = 4, 2**63 - 1, 180
FAULTS = ("kill", "pause", "partition", "partition from the electors", "restart")
SENTINEL_TIMING = (*FAST, "info-period", 1000, "ping-period", 500, "publish-period", 500)
STOP = "planned stop"  # SIGTERM, while all links are up
# Kinds of configuration file. A generated one is written again before each start. In place of an absent one, the node gets arguments.
# A sentinel must be able to write its file, so that is either writable or generated.
CONFIG_KINDS = ("writable", "read-only", "generated", "absent")


class Timeout(AssertionError):
    """The group has not reached a state in time."""


@dataclasses.dataclass
class Setup:
    program: str
    checker: str  # test/history
    is_basalt: bool = True
    extra: tuple = ()  # arguments of the data nodes
    has_acks: bool = True  # Basalt runs with min-replicas-to-ack 1
    config_kind: str = "writable"  # "read-only" needs a mount namespace
    uses_wait: bool = False  # a write is acknowledged only if the WAIT 1 after it confirms it
    timeout_ms: int = 1500  # down-after-milliseconds or cluster-node-timeout
    rate: int = 20  # transactions per second and client
    settings: object = lambda: ["shards 2"]  # returns the lines of configuration for one more data node; only Basalt gets `shards`
    new_disk: object = None  # mounts.Disk, to give each node a file system whose power can be cut


@dataclasses.dataclass
class Transaction:
    number: int
    connection: int
    keys: list
    sent_ns: int
    host: object  # of the client
    replied_ns: int = UNANSWERED
    seen: tuple = ()
    server: object = None


@dataclasses.dataclass
class Outcome:
    downtime: float
    acknowledged: int
    lost: int
    anomaly: str  # from the history checker; empty if it accepts


class Node:
    """A host, its files and its server process. One thread may stop and start it while another injects a fault."""

    def __init__(self, group, port):
        self.group, self.port, self.host, self.program = group, port, group.network.add_host(), group.setup.program
        self.ip, self.process = self.host.ip, None
        self.settings = []  # lines of configuration that only this node has
        self.lines = []  # the whole configuration, as the operator has written it
        self.config_kind = "writable" if port == SENTINEL and group.setup.config_kind != "generated" else group.setup.config_kind
        self.rewritten_config = None  # the file's text, once it has been seen to differ from `lines`
        self.is_enabled = False  # the process should run
        self.lock = threading.RLock()  # held to change the process or the files, and throughout a crash
        self.directory = group.directory / self.ip
        self.directory.mkdir()
        self.disk = group.setup.new_disk and group.setup.new_disk(self.directory)
        if self.disk:
            self.disk.mount()
            self.directory = self.disk.data_dir

    def __repr__(self):
        return self.ip

    def __call__(self, *args, timeout=5):
        """Raises OSError or Closed unless the command succeeds."""
        with Client(self.port, host=self.ip, timeout=timeout) as client:
            reply = client(*args)
        if isinstance(reply, Error):
            raise ConnectionError(f"{self}: {reply}")
        return reply

    def change_files(self, delete=(), write=()):
        """Deletes the files that match some patterns, and writes (name, bytes) pairs. Both survive a power cut."""
        with self.lock:
            for path in [path for pattern in delete for path in self.directory.glob(pattern)]:
                (shutil.rmtree if path.is_dir() else os.unlink)(path)
            for name, data in write:
                (self.directory / name).write_bytes(data)
            if self.disk:
                subprocess.run(["sync", ".", *dict(write)], cwd=self.directory, check=True)

    def deploy(self, *lines):
        """Starts the process with this configuration and no other files."""
        with self.lock:
            self.check_config()
            self.change_files(delete=["*"])
            self.lines = [f"bind {self.ip}", f"port {self.port}", "protected-mode no", *lines, *self.settings]
            self.write_config(self.lines)
        self.start()

    def config_path(self):
        return self.group.directory / "configs" / f"{self}.conf" if self.config_kind == "read-only" else self.directory / "node.conf"

    def write_config(self, lines):
        if self.config_kind != "absent":
            self.change_files(write=[(self.config_path(), "\n".join([*lines, ""]).encode())])

    def add_config(self, line):
        """Adds a line to the configuration of all later starts."""
        with self.lock:
            self.lines.append(line)
            if self.config_kind != "absent":
                self.write_config([*self.config_path().read_text().splitlines(), line])

    def check_config(self):
        """Updates `rewritten_config`, and returns it."""
        with self.lock:
            if self.lines and self.config_kind != "absent" and (text := self.config_path().read_text()).splitlines() != self.lines:
                self.rewritten_config = text
            return self.rewritten_config

    def prepare_config(self):
        """Returns the arguments that give a new process its configuration."""
        if self.config_kind == "absent":
            return [word for line in self.lines for word in shlex.split(f"--{line}")]
        if self.config_kind == "generated":
            self.check_config()
            self.write_config(self.lines)
        return [self.group.read_only_configs / self.config_path().name if self.config_kind == "read-only" else self.config_path()]

    def start(self):
        with self.lock, self.host.entered(), open(self.group.directory / f"{self}.log", "ab") as log:
            argv = [self.program, *self.prepare_config(), *(["--sentinel"] if self.port == SENTINEL else self.group.setup.extra)]
            process = self.process = subprocess.Popen(argv, cwd=self.directory, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
            self.is_enabled = True
        if self.port == SENTINEL:
            self.group.wait_for("a sentinel to start", lambda: process.poll() is not None or self("SENTINEL", "DEBUG", *self.group.sentinel_timing))

    def terminate(self):
        """Does not wait for the exit."""
        with self.lock:
            self.is_enabled = False
            self.process.terminate()

    def kill(self):
        with self.lock:
            process, self.process = self.process, None
            if process:
                process.kill()
                process.wait()

    def log(self):
        path = self.group.directory / f"{self}.log"
        return path.read_text(errors="replace") if path.exists() else ""

    def has_failed(self):
        """Whether the process has exited unasked, or with an error. SIGTERM kills one that has not yet installed its handler."""
        is_enabled, process = self.is_enabled, self.process
        status = process and process.poll()
        return status is not None and process is self.process and (is_enabled and self.is_enabled or status not in (0, -signal.SIGTERM))


class Writer(threading.Thread):
    """After an error or a timeout, whose outcome it treats as unknown, it connects to the next server, or to the one that ASK names."""

    def __init__(self, workload, host, servers):
        super().__init__(daemon=True)
        self.workload, self.host, self.servers = workload, host, servers
        self.wake, self.is_stopping, self.asked = threading.Event(), False, None
        self.start()

    def pace(self):
        """Waits until the next transaction is due. Returns False if there is to be none."""
        if not self.is_stopping and time.monotonic() >= self.workload.hurried_until:
            self.wake.wait(1 / self.workload.setup.rate)
            self.wake.clear()
        return not self.is_stopping

    def run(self):
        turns = itertools.count()
        with self.host.entered():
            while self.pace():
                servers, connection = self.servers(), next(self.workload.numbers)
                asked, self.asked = [server for server in servers if server.ip == self.asked], None
                server = asked[0] if asked else servers[next(turns) % len(servers)]
                with contextlib.suppress(OSError, Closed), Client(DATA, host=server.ip, timeout=0.5) as client:
                    if asked:
                        client("ASKING")
                    while self.write(client, server, connection) and self.pace():
                        pass

    def write(self, client, server, connection):
        load = self.workload
        txn = Transaction(next(load.numbers), connection, random.sample(range(REGISTERS), 2), time.monotonic_ns(), self.host)
        load.history.append(txn)
        swaps = [("SET", load.key(key), txn.number, "GET") for key in txn.keys]
        replies = client.pipeline("MULTI", *swaps, ("SADD", load.key("all"), txn.number), "EXEC", *["WAIT 1 400"] * load.setup.uses_wait)
        if all(isinstance(reply, Error) and reply.code == "ASK" for reply in replies[1:4]):
            self.asked = replies[1].split()[2].partition(":")[0]
        if not isinstance(replies[4], list) or replies[5:] not in ([], [1], [2]):
            return False
        txn.server, txn.replied_ns, txn.seen = server, time.monotonic_ns(), [int(value or 0) for value in replies[4][:2]]
        return True


def read_from_all(nodes, *commands):
    """The replies to commands that return arrays, if all nodes give the same. SMEMBERS gives a set."""
    states = []
    for node in nodes:
        with Client(DATA, host=node.ip, timeout=5) as client:
            replies = client.pipeline("READONLY", *commands)[1:]
        if not all(isinstance(reply, list) for reply in replies):
            return None
        states.append([set(reply) if command[0] == "SMEMBERS" else reply for command, reply in zip(commands, replies)])
    return states.count(states[0]) == len(states) and states[0]


class Workload:
    """The keys with one prefix, their writers and their history. `clients` has each writer's host, and a function that lists its servers."""

    def __init__(self, setup, prefix, clients):
        self.setup, self.prefix, self.clients = setup, prefix, clients
        self.numbers, self.history, self.writers, self.hurried_until = itertools.count(1), [], [], 0
        self.lost = []  # the acknowledged transactions that verify() has not found

    def key(self, name):
        return f"{self.prefix}:{name}"

    def start(self):
        self.writers = self.writers or [Writer(self, *client) for client in self.clients]

    def stop(self):
        writers, self.writers = self.writers, []
        for writer in writers:
            writer.is_stopping = True
            writer.wake.set()
        for writer in writers:
            writer.join()

    def hurry(self, seconds):
        """Makes the writers send without pauses for that long."""
        self.hurried_until = time.monotonic() + seconds
        for writer in self.writers:
            writer.wake.set()

    def acknowledged(self, sent_after_ns=0):
        return [txn for txn in self.history if txn.seen and txn.sent_ns > sent_after_ns]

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

    def verify(self, nodes):
        """Returns the numbers of acknowledged and of lost writes and the anomaly, or None unless these nodes all have the same data."""
        state = read_from_all(nodes, ("SMEMBERS", self.key("all")), ("MGET", *map(self.key, range(REGISTERS))))
        if not state:
            return None
        kept, acknowledged = set(map(int, state[0])), self.acknowledged()
        self.lost = [txn for txn in acknowledged if txn.number not in kept]
        return len(acknowledged), len(self.lost), self.check(kept, [int(value or 0) for value in state[1]])


def replication_states(nodes):
    """INFO replication of each node, or {} if it does not answer."""
    states = {node: {} for node in nodes}
    for node in states:
        with contextlib.suppress(OSError, Closed):
            states[node] = info_dict(node("INFO", "replication", timeout=0.5))
    return states


def followers(states, primary):
    """The replicas whose link to `primary` is up, as both ends say."""
    listed = "".join(line for field, line in states[primary].items() if field.startswith("slave") and "state=online" in line)
    return [node for node, state in states.items()
            if (state.get("master_host"), state.get("master_link_status")) == (primary.ip, "up") and f"ip={node}," in listed]


def working_primary(states):
    """The only primary that has a replica, or None."""
    primaries = [node for node, state in states.items() if state.get("role") == "master" and followers(states, node)]
    return primaries[0] if len(primaries) == 1 else None


class Group:
    elector_ports, tag = (), ""

    def __init__(self, setup, network):
        self.setup, self.network, self.machines = setup, network, []
        self.directory = Path(tempfile.mkdtemp(prefix="sync-failover-"))
        self.read_only_configs = self.directory / "read-only"
        if setup.config_kind == "read-only":  # permissions do not bind root
            for path in self.directory / "configs", self.read_only_configs:
                path.mkdir()
            subprocess.run(["mount", "--bind", "-o", "ro", self.directory / "configs", self.read_only_configs], check=True)
        self.nodes, self.electors = [self.add_node() for _ in range(3)], [self.add_node(port) for port in self.elector_ports]
        self.outside, self.rounds = network.add_host(), itertools.count(1)

    def __enter__(self):
        with contextlib.ExitStack() as failure:
            failure.push(self)
            self.deploy()
            failure.pop_all()
        return self

    def __exit__(self, kind, *_):
        for node in self.machines:
            node.kill()
        if kind is None:
            shutil.rmtree(self.directory)

    def deploy(self):
        raise NotImplementedError

    def deploy_data(self, node, primary=None):
        """Starts an empty data node. It may need point() to become a replica of `primary`."""
        raise NotImplementedError

    def point(self, node, primary):
        """One attempt to make the node a replica of `primary`."""
        raise NotImplementedError

    def electors_name(self, primary, replica_count):
        """Whether they all take this node for the primary, and see no failure."""
        raise NotImplementedError

    def add_node(self, port=DATA):
        self.machines.append(Node(self, port))
        return self.machines[-1]

    def enabled(self):
        return [node for node in self.machines if node.is_enabled]

    def data_settings(self):
        lines = ['save ""', "repl-diskless-sync-delay 0", *["min-replicas-to-ack 1"] * self.setup.has_acks, *self.setup.settings()]
        return [line for line in lines if self.setup.is_basalt or line.split()[0] not in ("min-replicas-to-ack", "shards")]

    def wait_for(self, what, condition, seconds=WAIT_SECONDS_MAX):
        started, last_error = time.monotonic(), None
        while (waited := time.monotonic() - started) < seconds:
            for node in self.machines:
                assert not node.has_failed(), f"{node} has exited; the logs are in {self.directory}"
            try:
                if value := condition():
                    return value
            except (OSError, Closed) as error:
                last_error = error
            let_time_pass(min(0.02 + waited / 2, 0.3), "each attempt opens connections, so poll less often")
        raise Timeout(f"timed out while waiting for {what} (last error: {last_error}); the logs are in {self.directory}")

    def agreed_primary(self, nodes=None):
        """The primary, if all other nodes are its replicas and members, and the electors know that."""
        states = replication_states(nodes or self.nodes)
        primary, count = working_primary(states), len(states) - 1
        members = {state.get("member_replicas", str(count)) for state in states.values()}
        return primary and len(followers(states, primary)) == count and members == {str(count)} and self.electors_name(primary, count) and primary

    def inject(self, fault, node):
        """Returns the function that ends the fault."""
        def start_empty():
            node.change_files(delete=["dump.rdb"])
            node.start()

        if fault == STOP:
            node.terminate()
            return lambda: (node.process.wait(), start_empty())
        if fault in ("kill", "restart"):
            node.kill()
            if fault == "kill":
                return start_empty
            start_empty()
        elif fault == "pause":
            if process := node.process:
                suspend(process)
                return lambda: process.send_signal(signal.SIGCONT)
        elif fault == "partition":
            self.network.isolate(node.host)
        else:
            self.network.partition([node], [other for other in [*self.electors, self.outside] if other is not node])
        return self.network.heal

    def fail_over(self, fault):
        """One replica is cut off from the primary shortly before any fault but STOP, so that the two differ."""
        old = self.wait_for("one primary", self.agreed_primary)
        load = Workload(self.setup, f"{self.tag}{next(self.rounds)}", [(self.outside, lambda: self.nodes), (old.host, lambda: [old])])
        load.start()
        try:
            self.wait_for("an acknowledged write", load.acknowledged)
            let_time_pass(random.random() / 2, "the partition comes at a random moment")
            if fault != STOP:
                self.network.partition([old], [random.choice([node for node in self.nodes if node is not old])])
            let_time_pass(0.1 + random.random() / 4, "the fault comes at a random moment")
            signaled = time.monotonic_ns()
            repair = self.inject(fault, old)
            began = signaled if fault == STOP else time.monotonic_ns()
            if fault == "restart":
                self.network.heal()
            resumed = self.wait_for("a successor", lambda: [txn.replied_ns for txn in load.acknowledged(began)
                                                            if txn.server is not old or fault == "restart"])[0]
            repair()
            self.network.heal()
            self.wait_for("one primary", self.agreed_primary)
        finally:
            load.stop()
        return Outcome((resumed - began) / 1e9, *self.wait_for("equal data", lambda: load.verify(self.nodes)))


class SentinelGroup(Group):
    elector_ports = (SENTINEL,) * 3
    sentinel_timing, failover_timeout_ms = SENTINEL_TIMING, 3000

    def deploy(self):
        first = self.nodes[0]
        for node in self.nodes:
            self.deploy_data(node, None if node is first else first)
            self.wait_for("a node to start", lambda: node("PING"))
        for node in self.electors:
            node.deploy(f"sentinel monitor m {first} {DATA} 2", f"sentinel failover-timeout m {self.failover_timeout_ms}",
                        f"sentinel down-after-milliseconds m {self.setup.timeout_ms}")

    def deploy_data(self, node, primary=None):
        node.deploy(*self.data_settings(), *[f"replicaof {primary} {DATA}"] * bool(primary))

    def point(self, node, primary):
        """Only Redis needs CONFIG REWRITE to keep its role."""
        needs_rewrite = not self.setup.is_basalt and node.config_kind == "writable"
        return node("REPLICAOF", primary, DATA) and (not needs_rewrite or node("CONFIG", "REWRITE"))

    def electors_name(self, primary, replica_count):
        for node in self.electors:
            seen = [fields(member) for kind in (["MASTERS"], ["REPLICAS", "m"], ["SENTINELS", "m"]) for member in node("SENTINEL", *kind)]
            if seen[0]["ip"] != primary.ip or [member["flags"] for member in seen] != ["master"] + ["slave"] * replica_count + ["sentinel"] * 2:
                return False
        return True


class ClusterGroup(Group):
    elector_ports, tag = (DATA,) * 2, "{b}"  # slot 3300

    def deploy(self):
        first = self.nodes[0]
        for node in self.nodes + self.electors:
            self.deploy_data(node)
            self.wait_for("a node to start", lambda: node("PING"))
        for i, node in enumerate([first, *self.electors]):
            node("CLUSTER", "SET-CONFIG-EPOCH", i + 1)
            node("CLUSTER", "ADDSLOTSRANGE", i * 16384 // 3, (i + 1) * 16384 // 3 - 1)
        for node in self.nodes[1:] + self.electors:
            first("CLUSTER", "MEET", node, DATA)
        for node in self.nodes[1:]:
            self.wait_for("a replica", lambda: self.point(node, first))

    def deploy_data(self, node, primary=None):
        node.deploy(*self.data_settings(), "cluster-enabled yes", f"cluster-node-timeout {self.setup.timeout_ms}", "cluster-allow-replica-migration no")

    def point(self, node, primary):
        name = primary("CLUSTER", "MYID")
        if name not in node("CLUSTER", "NODES"):
            node("CLUSTER", "MEET", primary, DATA)
        return node("CLUSTER", "REPLICATE", name)

    def electors_name(self, primary, replica_count):
        name = primary("CLUSTER", "MYID")
        for node in self.enabled():
            view = node("CLUSTER", "NODES").replace(b",nofailover", b"")
            if view.count(b"slave " + name) != replica_count or b"fail" in view or b"cluster_state:ok" not in node("CLUSTER", "INFO"):
                return False
        return True


GROUPS = {"Sentinel": SentinelGroup, "cluster": ClusterGroup}
