"""One fault in one deployment, with any server program: the driver of test_fault_matrix.py and bench/compare/faults.py.

A deployment has a primary, two replicas and three *voters*: sentinels, or in a cluster the primary and two more primaries.
It is a group of sync_failover.py, in network namespaces, but replicates asynchronously. Clients write throughout.
A full, read-only or hung disk is a loop-mounted ext4, which needs root.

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

from support import cluster, many_shards, sentinel
from support.network import Network
from support.placement import keys_of
from support.resp import WAIT_SECONDS_MAX, Client, Closed, Error, info_dict
from support.server import REDIS, is_redis, program_under_test
from support.sync_failover import DATA, ClusterGroup, Group, SentinelGroup, Setup
from support.wait import wait_until

DISK_FAULTS = ("full", "read-only", "hung", "deleted")
VOLUME_BYTES = 16 << 20
WRITER_COUNT = 4
WRITE_PERIOD_S = 0.02
TIMEOUT_MS = 1500  # down-after-milliseconds and cluster-node-timeout
SLOW_TIMEOUT_MS = 30000  # those timeouts before the fault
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


def ask(node, *command, timeout=10):
    """The reply on a new connection; None if there is none."""
    with contextlib.suppress(OSError, Closed), Client(node.port, host=node.ip, timeout=timeout) as client:
        return client(*command)


def info(node, timeout=10):
    return info_dict(ask(node, "INFO", timeout=timeout) or b"")


class Writer(threading.Thread):
    """Adds numbers to one set. After an error or a timeout it looks up the primary again."""

    def __init__(self, site, key):
        super().__init__(daemon=True)
        self.site, self.key, self.numbers = site, key, itertools.count()
        self.acks = []  # (monotonic time, IP address, number)
        self.stopping = threading.Event()
        self.start()

    def run(self):
        while not self.stopping.wait(WRITE_PERIOD_S):
            with contextlib.suppress(OSError, Closed):
                if ip := self.site.primary_ip():
                    self.write_to(ip)

    def write_to(self, ip):
        with Client(DATA, host=ip, timeout=0.3) as client:
            while client("SADD", self.key, number := next(self.numbers)) == 1:
                self.acks.append((time.monotonic(), ip, number))
                if self.stopping.wait(WRITE_PERIOD_S):
                    return


class Site(Group):
    """A context that runs one cell. `primary`, `replicas`, `electors` and `victims` are nodes of the group.
    The last replica and the last sentinel are never victims. Without `is_timed`, heartbeats are faster than by default."""

    def __init__(self, cell, is_timed, network):
        super().__init__(Setup(cell.program or program_under_test(), None, has_acks=False, timeout_ms=SLOW_TIMEOUT_MS, settings=list), network)
        self.cell, self.is_timed, self.volumes, self.writers = cell, is_timed, [], []
        self.primary, *self.replicas = self.nodes
        self.victims = {"primary": [self.primary], "replica": self.replicas[:1], "voters": self.electors[:2]}[cell.victim]
        self.keys, self.cleanup = self.choose_keys(), contextlib.ExitStack()

    def prepare(self, node):
        """Chooses the node's program, directory and settings."""
        is_victim = node in self.victims
        if is_victim:
            self.volumes.append(Volume(self.cell.fault))
            self.cleanup.callback(self.volumes[-1].remove)
            node.directory = self.volumes[-1].data
        elif self.cell.others:
            node.program = self.cell.others
        if node.port == DATA and is_victim:
            node.settings += ["appendonly yes", "auto-aof-rewrite-percentage 0"]
        if node.port == DATA and not is_redis(node.program):
            node.settings.append(f"shards {many_shards.count(self.cell.shards if is_victim and node in self.nodes else 1)}")

    def deploy(self):
        for node in self.machines:
            self.prepare(node)
        super().deploy()
        self.wait_for("one primary", self.agreed_primary)
        for node in self.machines * self.is_timed:
            self.use_default_heartbeats(node)
        self.writers = [Writer(self, key) for key in self.keys]
        wait_until(lambda: all(writer.acks for writer in self.writers))
        self.replicate()

    def __exit__(self, kind, error, _traceback):
        self.stop_writers()
        for volume in self.volumes:
            volume.thaw()
        for node in self.machines * bool(error):
            error.add_note("\n".join([f"---- {node}{', a victim' * (node in self.victims)}", *node.log().splitlines()[-15:]]))
        with self.cleanup:
            super().__exit__(None if kind is NoVolume else kind)

    def stop_writers(self):
        for writer in self.writers:
            writer.stopping.set()
        for writer in self.writers:
            writer.join()

    def acknowledged(self):
        return {(writer.key, number) for writer in self.writers for _, _, number in list(writer.acks)}

    def stored(self, ip):
        with Client(DATA, host=ip) as client:
            client("READONLY")
            replies = {key: wait_until(lambda: not isinstance(reply := client("SMEMBERS", key), Error) and [reply])[0] for key in self.keys}
        return {(key, int(number)) for key, numbers in replies.items() for number in numbers}

    def replicate(self):
        """Waits until the replicas that are not victims have the writes so far, which become `replicated`."""
        self.replicated = self.acknowledged()
        for replica in set(self.replicas) - set(self.victims):
            wait_until(lambda: self.replicated <= self.stored(replica.ip))

    def begin_fault(self):
        """Failure detection is slow until `finish`, so that a loaded machine causes no failover before."""
        for victim in self.victims:
            self.detect_quickly(victim)
        self.began = time.monotonic()
        if self.cell.fault == "script":
            client = self.cleanup.enter_context(Client(DATA, host=self.victims[0].ip))
            if self.cell.victim == "replica":
                client.pipeline("READONLY", "CONFIG SET busy-reply-threshold 600000")  # or a sentinel kills the script
            client.send("EVAL_RO" if self.cell.victim == "replica" else "EVAL", STUCK_SCRIPTS[self.cell.victim], 1, f"{{{self.keys[-1]}}}")
            return
        for volume in self.volumes:
            volume.inject(self.cell.fault)
        if self.cell.fault == "full" and self.cell.victim != "voters":  # use up the space that the AOF has reserved
            for _ in range(VOLUME_BYTES >> 17):
                ask(self.primary, "SET", f"{{{self.keys[0]}}}", bytes(1 << 17))
                if ask(self.victims[0], "PING") != "PONG":
                    break

    def finish(self):
        """Kills the primary unless it is the victim, and starts failure detection."""
        if self.cell.victim != "primary":
            if self.cell.victim == "replica":
                self.replicate()
            self.primary.kill()
        for node in self.machines:
            if node not in self.victims and node.process:
                self.detect_quickly(node)

    def has_failed_over(self):
        return all(writer.acks[-1][1] != self.primary.ip for writer in self.writers)

    def is_writable(self):
        return all(time.monotonic() - writer.acks[-1][0] < 1 for writer in self.writers)

    def downtime(self):
        """The longest time in seconds that a client has waited between two acknowledgements since the fault."""
        return max(after[0] - before[0] for writer in self.writers for before, after in itertools.pairwise(writer.acks) if after[0] > self.began)

    def lost(self):
        """Stops the clients, and returns the acknowledged writes that the server which they used last does not have."""
        self.stop_writers()
        return self.acknowledged() - self.stored(max(writer.acks[-1] for writer in self.writers)[1])


class SentinelSite(Site, SentinelGroup):
    sentinel_timing = sentinel.FAST

    def choose_keys(self):
        return [keys_of(i, WRITER_COUNT)[0] for i in range(WRITER_COUNT)]

    def prepare(self, node):
        super().prepare(node)
        if node is self.replicas[0]:
            node.settings.append("replica-priority 1")

    def use_default_heartbeats(self, node):
        if node in self.electors:
            node("SENTINEL", "DEBUG", *SENTINEL_DEFAULTS)

    def detect_quickly(self, node):
        if node in self.electors:
            node("SENTINEL", "SET", "m", "down-after-milliseconds", TIMEOUT_MS, timeout=WAIT_SECONDS_MAX)

    def primary_ip(self):
        reply = ask(self.electors[-1], "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "m")
        return reply and reply[0].decode()


class ClusterSite(Site, ClusterGroup):
    def choose_keys(self):
        slots = {key: binascii.crc_hqx(key.encode(), 0) % cluster.SLOT_COUNT for key in map("key{}".format, range(200))}
        return [next(key for key, slot in slots.items() if slot < cluster.SLOT_COUNT // 3 and slot % WRITER_COUNT == i) for i in range(WRITER_COUNT)]

    def prepare(self, node):
        super().prepare(node)
        if node.program != REDIS:  # the directive is new in Redis 7.2
            node.settings.append("cluster-ping-interval 100")

    def electors_name(self, primary, replica_count):
        """Also waits for all links: a node with a read-only disk would exit when it meets another."""
        views = [node("CLUSTER", "NODES") for node in self.machines]
        return all(view.count(b" connected") == len(views) and b"handshake" not in view for view in views) and super().electors_name(primary, replica_count)

    def use_default_heartbeats(self, node):
        if node.program != REDIS:
            node("CONFIG", "SET", "cluster-ping-interval", 0)

    def detect_quickly(self, node):
        node("CONFIG", "SET", "cluster-node-timeout", TIMEOUT_MS, timeout=WAIT_SECONDS_MAX)

    def primary_ip(self):
        ranges = ask(self.replicas[-1], "CLUSTER", "SLOTS")
        return next((owner[0].decode() for first, _, owner, *_ in ranges if first == 0), None) if isinstance(ranges, list) else None


@contextlib.contextmanager
def site_of(cell, is_timed=False):
    kind = SentinelSite if cell.mode == "sentinel" else ClusterSite
    with Network() as network, network.router.entered(), kind(cell, is_timed, network) as site:
        yield site
