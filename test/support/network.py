"""Hosts in separate network namespaces, joined by a router that can drop the packets between them.

    with Network() as network:
        a, b = network.add_host(), network.add_host()
        with a.entered():
            subprocess.Popen([program, "--bind", a.ip])
        network.partition([a], [b])
        with network.router.entered():          # the router reaches every host, also during a partition
            client = Client(6379, host=a.ip)

The namespaces have no names and no link to the machine's network, so any number of networks can exist at once, every port is
free, and the kernel removes them with their last process. Requires iproute2 and root, or `unshare -rn`; see is_available().
"""

import contextlib
import ctypes
import itertools
import os
import shutil
import subprocess
from pathlib import Path

CLONE_NEWNET = 0x40000000
LIBC = ctypes.CDLL(None, use_errno=True)
IP = shutil.which("ip") or "/usr/sbin/ip"


def _check(result):
    if result != 0:
        raise OSError(ctypes.get_errno(), "network namespace: " + os.strerror(ctypes.get_errno()))


def _open_current():
    return os.open("/proc/thread-self/ns/net", os.O_RDONLY)


@contextlib.contextmanager
def _switched(function, *args):
    previous = _open_current()
    try:
        _check(function(*args, CLONE_NEWNET))
        try:
            yield
        finally:
            _check(LIBC.setns(previous, CLONE_NEWNET))
    finally:
        os.close(previous)


class Host:
    """One namespace, with the address `ip`. It is a new one, or that of the process `pid`."""

    def __init__(self, ip, pid=None):
        self.ip = ip
        if pid:
            self.fd = os.open(f"/proc/{pid}/ns/net", os.O_RDONLY)
            return
        with _switched(LIBC.unshare):
            self.fd = _open_current()

    def entered(self):
        """A context in which the calling thread is on this host. Sockets, threads and processes created there stay on it."""
        return _switched(LIBC.setns, self.fd)

    def configure(self, *commands):
        """Runs commands of ip(8)."""
        with self.entered():
            subprocess.run([IP, "-batch", "-"], input="".join(line + "\n" for line in commands), text=True, check=True)


class Network:
    def __init__(self):
        self.router, self.hosts, self.rules = Host("10.0.0.1"), [], set()
        self.router.configure("link set lo up")
        with self.router.entered():
            Path("/proc/sys/net/ipv4/ip_forward").write_text("1")

    def add_host(self):
        number = len(self.hosts) + 2
        host, link = Host(f"10.0.0.{number}"), f"host{number}"
        self.hosts.append(host)
        self.router.configure(f"link add {link} type veth peer name eth0 netns /proc/{os.getpid()}/fd/{host.fd}",
                              f"address add {self.router.ip} peer {host.ip} dev {link}", f"link set {link} up")
        host.configure("link set lo up", f"address add {host.ip} peer {self.router.ip} dev eth0", "link set eth0 up",
                       f"route add default via {self.router.ip}")
        return host

    def partition(self, *sides):
        """Silently drops packets between hosts on different sides, in addition to earlier partitions. Other hosts reach all sides."""
        rules = {f"from {a.ip} to {b.ip} blackhole" for one, other in itertools.permutations(sides, 2) for a in one for b in other}
        self.router.configure(*[f"rule add {rule}" for rule in rules - self.rules])
        self.rules |= rules

    def isolate(self, *hosts):
        """Separates `hosts` from all others."""
        self.partition(hosts, [host for host in self.hosts if host not in hosts])

    def heal(self):
        self.router.configure(*[f"rule del {rule}" for rule in self.rules])
        self.rules.clear()

    def close(self):
        for host in [self.router, *self.hosts]:
            os.close(host.fd)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()


def is_available():
    """Whether this process may build a Network."""
    try:
        with Network() as network:
            network.partition([network.add_host()], [network.add_host()])
    except (OSError, subprocess.CalledProcessError):
        return False
    return True
