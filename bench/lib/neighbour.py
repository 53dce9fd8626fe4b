"""A client that repeats GET beside a load, and measures how long it waits in the server's CPU time.

The wait of one GET is the lesser of two upper bounds, so neither a preempted server nor a preempted client raises it:
the time between the kernel's timestamps of request and reply, and the CPU time of all server threads meanwhile.
That comes from perf_event_open, because the CPU clock of another process advances only at scheduler ticks."""

import ctypes
import itertools
import os
import platform
import socket
import struct
import time

from support.resp import encode

PERF_EVENT_OPEN = {"x86_64": 298, "aarch64": 241}
TASK_CLOCK = struct.pack("IIQ24xQ16x", 1, 64, 1, 1 << 5)  # struct perf_event_attr: software, its size, task clock, exclude_kernel
SO_TIMESTAMPING = 37
TIMESTAMPING = 1 << 1 | 1 << 3 | 1 << 4 | 1 << 11  # TX_SOFTWARE, RX_SOFTWARE, SOFTWARE, OPT_TSONLY
PAUSE_SECONDS = 0.0001  # between two requests


def open_task_clock(thread):
    """Returns a descriptor from which the thread's CPU time can be read. It includes the time in the kernel."""
    libc = ctypes.CDLL(None, use_errno=True)
    descriptor = libc.syscall(PERF_EVENT_OPEN[platform.machine()], ctypes.create_string_buffer(TASK_CLOCK), thread, -1, -1, 0)
    if descriptor < 0:
        raise SystemExit(f"perf_event_open: {os.strerror(ctypes.get_errno())}. Run as root, or set kernel.perf_event_paranoid to 2")
    return descriptor


def timestamp_ns(ancillary):
    """The software timestamp among the control messages of recvmsg, or None."""
    for level, kind, data in ancillary:
        if (level, kind) == (socket.SOL_SOCKET, SO_TIMESTAMPING):
            seconds, nanoseconds = struct.unpack_from("qq", data)
            return seconds * 10**9 + nanoseconds
    return None


class Neighbour:
    """A connection to a launch.Server that reads `keys` in turn. Their values must be short."""

    def __init__(self, server, keys):
        self.clocks = [open_task_clock(int(thread)) for thread in os.listdir(f"/proc/{server.pid}/task")]
        self.requests = itertools.cycle([encode("GET", key) for key in keys])
        self.socket = socket.create_connection(("127.0.0.1", server.port))
        self.socket.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPING, TIMESTAMPING)
        while self.wait_ns() is None:  # the kernel turns timestamps on a little later
            time.sleep(0.001)

    def cpu_ns(self):
        return sum(struct.unpack("Q", os.read(clock, 8))[0] for clock in self.clocks)

    def wait_ns(self):
        """Runs one GET. Returns None if a timestamp is missing."""
        before = self.cpu_ns()
        self.socket.sendall(next(self.requests))
        reply, ancillary, _, _ = self.socket.recvmsg(256, 256)
        used = self.cpu_ns() - before
        if not reply.startswith(b"$"):
            raise SystemExit(f"GET has failed: {reply!r}")
        sent, received = timestamp_ns(self.socket.recvmsg(0, 256, socket.MSG_ERRQUEUE)[1]), timestamp_ns(ancillary)
        return min(used, received - sent) if sent and received else None

    def waits_ms(self, is_done):
        """The waits of all GETs until is_done() is true."""
        waits = []
        while not waits or not is_done():
            if (wait := self.wait_ns()) is None:
                raise SystemExit("the kernel has stopped giving timestamps")
            waits.append(wait / 1e6)
            time.sleep(PAUSE_SECONDS)
        return waits

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.socket.close()
        for clock in self.clocks:
            os.close(clock)
