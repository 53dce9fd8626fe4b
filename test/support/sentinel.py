"""A primary, replicas and sentinels on loopback.

Data nodes and stock sentinels run the reference Redis, or the binary that BASALT_PEER names.
"""

import os
import shlex
import subprocess

from support.resp import Client, Error, Map, info_dict
from support.server import REDIS, Server, ServerDied, can_listen_on, free_port, is_redis
from support.wait import wait_until

PEER = os.environ.get("BASALT_PEER", REDIS)
FAST = "info-period 200 ping-period 200 ask-period 100 publish-period 200 tilt-period 1000".split()


def fields(reply):
    """A RESP2 or RESP3 map of strings as a dict."""
    assert not isinstance(reply, Error), reply
    return {key.decode(): value.decode() for key, value in (reply if isinstance(reply, Map) else zip(reply[::2], reply[1::2]))}


class Node(Server):
    """A process that is configured by a file, and keeps its port across restarts. Without `has_file`, it gets the lines as arguments."""

    def __init__(self, lines, program=None, flags=(), login=(), backend="io_uring", has_file=True):
        super().__init__(program, backend=backend)
        self.port, self.flags, self.login, self.has_file = free_port(), list(flags), login, has_file
        self.file = self.data_dir / "etc/node.conf"
        self.file.parent.mkdir()
        self.file.write_text("\n".join([f"port {self.port}", "bind 127.0.0.1", *lines, ""]))

    def command(self):
        words = [str(self.file)] if self.has_file else [word for line in self.file.read_text().splitlines() for word in shlex.split(f"--{line}")]
        return [self.program, *words, *self.flags] + ([] if is_redis(self.program) else ["--io-backend", self.backend])

    def start(self, wait=True):
        wait_until(lambda: can_listen_on(self.port))
        with open(self.log_path, "ab") as log:
            self.process = subprocess.Popen(self.command(), cwd=self.data_dir, stdin=subprocess.DEVNULL, stdout=log,
                                            stderr=subprocess.STDOUT, env=self.environment())
        if wait and not self._wait_until_ready():
            raise ServerDied(f"did not start, status {self.wait_for_exit()}:\n{self.log()}")
        return self

    def __call__(self, *args):
        """Runs a command on a new connection."""
        with Client(self.port) as client:
            if self.login:
                assert client("AUTH", *self.login) == "OK"
            return client(*args)

    def info(self):
        return info_dict(self("INFO"))

    def master(self):
        return fields(self("SENTINEL", "MASTER", "m"))

    def members(self, kind):
        return [fields(member) for member in self("SENTINEL", kind, "m")]


class Deployment:
    """Owns the processes of one test. The monitored group is called m."""

    def __init__(self):
        self.data, self.sentinels = [], []

    def add_data(self, *lines, program=PEER, **options):
        """The first call starts the primary, later ones its replicas."""
        upstream = [f"replicaof 127.0.0.1 {self.data[0].port}"] if self.data else []
        node = Node(['save ""', "repl-diskless-sync-delay 0", *upstream, *lines], program, **options)
        self.data.append(node)
        node.start()
        wait_until(lambda: not upstream or node.info()["master_link_status"] == "up")
        return node

    def add_sentinel(self, *lines, quorum=2, host="127.0.0.1", port=None, **options):
        """Without data nodes, the sentinel monitors port 1, where nothing listens."""
        monitor = f"sentinel monitor m {host} {port or (self.data[0].port if self.data else 1)} {quorum}"
        node = Node([monitor, "sentinel failover-timeout m 3000", *lines], flags=["--sentinel"], **options)
        self.sentinels.append(node)
        assert node.start()("SENTINEL", "DEBUG", *FAST) == "OK"
        return node

    def wait_for_discovery(self):
        for node in self.sentinels:
            wait_until(lambda: [(r["flags"], r["master-link-status"]) for r in node.members("REPLICAS")]
                       == [("slave", "ok")] * (len(self.data) - 1))
            wait_until(lambda: [peer["flags"] for peer in node.members("SENTINELS")] == ["sentinel"] * (len(self.sentinels) - 1))

    def detect_quickly(self):
        """Call this after the fault, so that a slow machine cannot cause a failover before it. Healthy nodes may be judged down
        too until wait_for_primary, so leave only one replica that can be promoted: a stall then only delays the outcome."""
        for node in self.sentinels:
            assert node("SENTINEL", "SET", "m", "down-after-milliseconds", 1000) == "OK"

    def wait_for_primary(self, primary):
        for node in self.sentinels:
            wait_until(lambda: node.master()["port"] == str(primary.port), seconds=90)
            assert node("SENTINEL", "SET", "m", "down-after-milliseconds", 600000) == "OK"

    def stop(self):
        nodes = self.sentinels + self.data
        try:
            for node in nodes:
                print(f"---- {node.program} on port {node.port}\n{node.log(40)}")
                node.check()
        finally:
            for node in nodes:
                node.stop()
