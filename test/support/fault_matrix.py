"""One fault in one deployment, with any server program: the driver of test_fault_matrix.py and bench/compare/faults.py.

A deployment has a primary, two replicas and three *voters*: sentinels, or in a cluster the primary and two more primaries.
Clients write throughout. A full, read-only or hung disk is a loop-mounted ext4, which needs root.

    victim    what happens
    primary   it gets the fault
    replica   the replica that sentinels prefer gets the fault; later the primary is killed
    voters    two of them get the fault; then the primary is killed
"""

import binascii
import contextlib
import dataclasses
import itertools
import os
import shutil
import subprocess
import tempfile
import threading
import time
from pathlib import Path

from support import cluster, sentinel
from support.placement import keys_of
from support.resp import Client, Closed, Error, info_dict
from support.server import Server, program_under_test
from support.wait import wait_until

DISK_FAULTS = ("full", "read-only", "hung", "deleted")
VOLUME_BYTES = 16 << 20
WRITER_COUNT = 4
WRITE_PERIOD_S = 0.02
TIMEOUT_MS = 1500  # down-after-milliseconds and cluster-node-timeout
STUCK_SCRIPTS = {"primary": "redis.call('set', KEYS[1], 1) while true do end", "replica": "while true do end"}
SENTINEL_DEFAULTS = "info-period 10000 ping-period 1000 ask-period 1000 publish-period 2000 tilt-period 30000".split()


@dataclasses.dataclass(frozen=True)
class Cell:
    mode: str  # sentinel or cluster
    victim: str
    fault: str  # one of DISK_FAULTS, or script
    shards: int = 4  # of a victim that holds data
    program: str = None  # None: the server under test
    others: str = None  # the program of the processes that are not victims, if it differs

    def __str__(self):
        return f"{self.mode}-{self.victim}-{self.fault}-{self.shards}" + "-mixed" * bool(self.others)


CELLS = [Cell(mode, victim, fault) for mode in ("sentinel", "cluster") for victim in ("primary", "replica", "voters")
         for fault in (*DISK_FAULTS, "script") if fault != "script" or victim in STUCK_SCRIPTS]


class NoVolume(Exception):
    """This user or machine cannot mount one."""


class Volume:
    """A small ext4 file system, or a plain directory if the fault needs none. The server's files are in `data`."""

    def __init__(self, fault):
        self.home = Path(tempfile.mkdtemp(prefix="basalt-volume-"))
        self.root, image = self.home / "mounted", self.home / "image"
        self.data = self.root / "data"
        self.root.mkdir()
        try:
            if fault == "read-only" and not os.access("/sys/fs/ext4", os.W_OK):
                raise OSError("/sys is not writable")
            if fault not in ("deleted", "script"):
                self.run("mkfs.ext4", "-q", "-m0", "-b4096", "-O", "^has_journal", image, f"{VOLUME_BYTES >> 10}k")
                self.run("mount", "-o", "loop,errors=remount-ro", image, self.root)
        except (OSError, subprocess.CalledProcessError) as error:
            shutil.rmtree(self.home)
            raise NoVolume(getattr(error, "stderr", None) or error) from None
        self.data.mkdir()

    @staticmethod
    def run(*command, check=True):
        subprocess.run(list(map(str, command)), capture_output=True, text=True, check=check)

    def inject(self, fault):
        if fault == "full":
            with open(self.root / "filler", "wb", buffering=0) as filler:
                for size in (1 << 20, 4096, 4096):  # writeback releases some reserved blocks
                    with contextlib.suppress(OSError):
                        while True:
                            filler.write(bytes(size))
                    os.fsync(filler.fileno())
        elif fault == "read-only":  # as after a disk error; a remount would refuse while files are open
            device = self.root.stat().st_dev
            name = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}").resolve().name
            Path("/sys/fs/ext4", name, "trigger_fs_error").write_text("injected by a test")
        elif fault == "hung":
            self.run("fsfreeze", "--freeze", self.root)
        else:
            self.run("rm", "-rf", self.data, check=False)  # the server may already be creating files again

    def thaw(self):
        if self.root.is_mount():
            self.run("fsfreeze", "--unfreeze", self.root, check=False)

    def remove(self):
        if self.root.is_mount():
            self.run("umount", "--lazy", self.root)
        shutil.rmtree(self.home)


def ask(port, *command, timeout=10):
    """The reply on a new connection; None if there is none."""
    with contextlib.suppress(OSError, Closed), Client(port, timeout=timeout) as client:
        return client(*command)


def info(node, timeout=10):
    return info_dict(ask(node.port, "INFO", timeout=timeout) or b"")


class Writer(threading.Thread):
    """Adds numbers to one set. After an error or a timeout it looks up the primary again."""

    def __init__(self, site, key):
        super().__init__(daemon=True)
        self.site, self.key, self.numbers = site, key, itertools.count()
        self.acks = []  # (monotonic time, port, number)
        self.stopping = threading.Event()
        self.start()

    def run(self):
        while not self.stopping.wait(WRITE_PERIOD_S):
            with contextlib.suppress(OSError, Closed):
                if port := self.site.primary_port():
                    self.write_to(port)

    def write_to(self, port):
        with Client(port, timeout=0.3) as client:
            while client("SADD", self.key, number := next(self.numbers)) == 1:
                self.acks.append((time.monotonic(), port, number))
                if self.stopping.wait(WRITE_PERIOD_S):
                    return


class Site:
    """A context that runs one cell. `primary`, `replicas`, `voters` and `victims` are support.server.Server objects.
    The last replica and the last sentinel are never victims. Without `is_timed`, heartbeats are faster than by default."""

    def __init__(self, cell, is_timed=False):
        self.cell, self.is_timed = cell, is_timed
        self.servers, self.victims, self.volumes, self.writers = [], [], [], []

    def __enter__(self):
        try:
            self.deploy()
            self.writers = [Writer(self, key) for key in self.keys]
            wait_until(lambda: all(writer.acks for writer in self.writers))
            self.replicate()
        except BaseException as error:
            self.__exit__(type(error), error, None)
            raise
        return self

    def __exit__(self, _kind, error, _traceback):
        self.stop_writers()
        for volume in self.volumes:
            volume.thaw()
        for server in self.servers:
            if error:
                error.add_note(f"---- port {server.port}{', a victim' * (server in self.victims)}\n{server.log(15)}")
            server.stop()
        for volume in self.volumes:
            volume.remove()

    def options(self, role):
        """Returns the program, the shard count and the volume, or None, of a new process."""
        program = self.cell.program or program_under_test()
        if role != self.cell.victim:
            return self.cell.others or program, 1, None
        self.volumes.append(Volume(self.cell.fault))
        return program, self.cell.shards, self.volumes[-1]

    def add(self, server, volume):
        self.servers.append(server)
        self.victims += [server] * bool(volume)
        return server

    @staticmethod
    def persistence(volume):
        return {"dir": volume.data, "appendonly": "yes", "auto-aof-rewrite-percentage": 0} if volume else {}

    def stop_writers(self):
        for writer in self.writers:
            writer.stopping.set()
        for writer in self.writers:
            writer.join()

    def acknowledged(self):
        return {(writer.key, number) for writer in self.writers for _, _, number in list(writer.acks)}

    def stored(self, port):
        with Client(port) as client:
            client("READONLY")
            replies = {key: wait_until(lambda: not isinstance(reply := client("SMEMBERS", key), Error) and [reply])[0] for key in self.keys}
        return {(key, int(number)) for key, numbers in replies.items() for number in numbers}

    def replicate(self):
        """Waits until the replicas that are not victims have the writes so far, which become `replicated`."""
        self.replicated = self.acknowledged()
        for replica in set(self.replicas) - set(self.victims):
            wait_until(lambda: self.replicated <= self.stored(replica.port))

    def inject(self):
        """Begins the fault. Failure detection is slow until `finish`, so that a loaded machine causes no failover before."""
        for victim in self.victims:
            self.detect_quickly(victim)
        self.began = time.monotonic()
        if self.cell.fault == "script":
            client = self.victims[0].client()
            if self.cell.victim == "replica":
                client.pipeline("READONLY", "CONFIG SET busy-reply-threshold 600000")  # or a sentinel kills the script
            client.send("EVAL_RO" if self.cell.victim == "replica" else "EVAL", STUCK_SCRIPTS[self.cell.victim], 1, f"{{{self.keys[-1]}}}")
            return
        for volume in self.volumes:
            volume.inject(self.cell.fault)
        if self.cell.fault == "full" and self.cell.victim != "voters":  # use up the space that the AOF has reserved
            for _ in range(VOLUME_BYTES >> 17):
                ask(self.primary.port, "SET", f"{{{self.keys[0]}}}", bytes(1 << 17))
                if ask(self.victims[0].port, "PING") != "PONG":
                    break

    def finish(self):
        """Kills the primary unless it is the victim, and starts failure detection."""
        if self.cell.victim != "primary":
            if self.cell.victim == "replica":
                self.replicate()
            self.primary.kill()
        for server in self.servers:
            if server not in self.victims and server.is_alive():
                self.detect_quickly(server)

    def has_failed_over(self):
        return all(writer.acks[-1][1] != self.primary.port for writer in self.writers)

    def is_writable(self):
        return all(time.monotonic() - writer.acks[-1][0] < 1 for writer in self.writers)

    def downtime(self):
        """The longest time in seconds that a client has waited between two acknowledgements since the fault."""
        return max(after[0] - before[0] for writer in self.writers for before, after in itertools.pairwise(writer.acks) if after[0] > self.began)

    def lost(self):
        """Stops the clients, and returns the acknowledged writes that the server which they used last does not have."""
        self.stop_writers()
        return self.acknowledged() - self.stored(max(writer.acks[-1] for writer in self.writers)[1])


class SentinelSite(Site):
    def deploy(self):
        self.keys = [keys_of(i, WRITER_COUNT)[0] for i in range(WRITER_COUNT)]
        self.primary = self.add_data("primary")
        upstream = {"replicaof": ["127.0.0.1", self.primary.port]}
        self.replicas = [self.add_data("replica", upstream | {"replica-priority": 1}), self.add_data(None, upstream)]
        wait_until(lambda: all(info(replica).get("master_link_status") == "up" for replica in self.replicas))
        self.voters = [self.add_sentinel(role) for role in ("voters", "voters", None)]
        deployment = sentinel.Deployment()
        deployment.data, deployment.sentinels = [self.primary, *self.replicas], self.voters
        deployment.wait_for_discovery()
        for voter in self.voters * self.is_timed:
            assert voter("SENTINEL", "DEBUG", *SENTINEL_DEFAULTS) == "OK"

    def add_data(self, role, args=None):
        program, shards, volume = self.options(role)
        args = {"repl-diskless-sync-delay": 0} | self.persistence(volume) | (args or {})
        return self.add(Server(program, shards=shards, args=args), volume).start()

    def add_sentinel(self, role):
        program, _, volume = self.options(role)
        lines = [f"sentinel monitor m 127.0.0.1 {self.primary.port} 2", "sentinel failover-timeout m 3000"]
        node = self.add(sentinel.Node(lines, program, flags=["--sentinel"]), volume)
        if volume:
            node.file = Path(shutil.move(node.file, volume.data))
        assert node.start()("SENTINEL", "DEBUG", *sentinel.FAST) == "OK"
        return node

    def detect_quickly(self, server):
        if server in self.voters:
            assert server("SENTINEL", "SET", "m", "down-after-milliseconds", TIMEOUT_MS) == "OK"

    def primary_port(self):
        reply = ask(self.voters[-1].port, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "m")
        return reply and int(reply[1])


class ClusterSite(Site):
    def deploy(self):
        slots = {key: binascii.crc_hqx(key.encode(), 0) % cluster.SLOT_COUNT for key in map("key{}".format, range(200))}
        self.keys = [next(key for key, slot in slots.items() if slot < 16000 and slot % WRITER_COUNT == i) for i in range(WRITER_COUNT)]
        nodes = [self.add_node(role) for role in ("primary", "voters", "voters", "replica", None)]
        for i, (node, slot_range) in enumerate(zip(nodes, ((0, 15999), (16000, 16099), (16100, 16383)))):
            assert node("CLUSTER", "SET-CONFIG-EPOCH", i + 1) == node("CLUSTER", "ADDSLOTSRANGE", *slot_range) == "OK"
        for i, node in enumerate(nodes[3:]):
            assert node("CLUSTER", "SET-CONFIG-EPOCH", i + 4) == "OK"
        cluster.meet(nodes)
        for node in nodes[3:]:
            cluster.replicate(node, nodes[0])
        cluster.wait_for_agreement(nodes)
        self.primary, self.voters, self.replicas = self.servers[0], self.servers[1:3], self.servers[3:]
        for node in nodes * self.is_timed:
            assert node("CONFIG", "SET", "cluster-ping-interval", 0) == "OK"

    def add_node(self, role):
        program, shards, volume = self.options(role)
        args = self.persistence(volume) | {"cluster-allow-replica-migration": "no"}
        return cluster.Node(lambda start, **options: self.add(Server(**options), volume), args, 1 if role == "voters" else shards, program=program)

    def detect_quickly(self, server):
        assert ask(server.port, "CONFIG", "SET", "cluster-node-timeout", TIMEOUT_MS) == "OK"

    def primary_port(self):
        ranges = ask(self.replicas[-1].port, "CLUSTER", "SLOTS")
        return next((owner[1] for first, _, owner, *_ in ranges if first == 0), None) if isinstance(ranges, list) else None


def site_of(cell, is_timed=False):
    return (SentinelSite if cell.mode == "sentinel" else ClusterSite)(cell, is_timed)
