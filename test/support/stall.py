"""Stops the thread of one shard, so that a test can order events on the others without relying on time."""

import contextlib
import ctypes
import os
from pathlib import Path

import pytest

from support.wait import wait_until

PTRACE_DETACH, PTRACE_SEIZE, PTRACE_INTERRUPT = 17, 0x4206, 0x4207
WAIT_ALL = 0x40000000  # __WALL
LIBC = ctypes.CDLL(None, use_errno=True)
ARGS = {"visiting": "no"}  # the server needs these, or another thread does the stopped one's work


def stalled(server, shard):
    """A context in which the shard does nothing. Open connections first: shard 0 accepts them for all shards."""
    return thread_stalled(server, f"shard-{shard}")


def threads_named(server, name):
    """Their directories in /proc."""
    return [task for task in Path(f"/proc/{server.process.pid}/task").iterdir() if (task / "comm").read_text().strip() == name]


def thread_stalled(server, name):
    """A context in which the thread of that name does nothing."""
    return task_stalled(threads_named(server, name)[0])


@contextlib.contextmanager
def task_stalled(task):
    """A context in which one of `threads_named` does nothing."""
    thread = int(task.name)
    wait_until(lambda: (task / "stat").read_text().split()[2] == "S")  # asleep, so it holds nothing that others need
    if LIBC.ptrace(PTRACE_SEIZE, thread, None, None) != 0:
        pytest.skip("ptrace is not permitted: " + os.strerror(ctypes.get_errno()))
    try:
        LIBC.ptrace(PTRACE_INTERRUPT, thread, None, None)
        os.waitpid(thread, WAIT_ALL)
        yield
    finally:
        if LIBC.ptrace(PTRACE_DETACH, thread, None, None) != 0:  # the process exits, and cannot end before its tracer has waited
            with contextlib.suppress(ChildProcessError):
                os.waitpid(thread, WAIT_ALL)


def wait_until_idle(server):
    """Returns once each thread is asleep or stalled."""
    tasks = Path(f"/proc/{server.process.pid}/task")

    def is_idle():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # a thread has ended
            return all((task / "stat").read_text().split()[2] in "St" for task in tasks.iterdir())
    wait_until(is_idle)


def spare_publishers(server, client):
    """After this, PUBLISH or a push waits for a stalled shard only if that has input. Call it when all clients are connected."""
    client("PUBLISH", "nobody", "")
    wait_until_idle(server)


def settle(*clients):
    """Returns once the shards of these idle clients have read all earlier input and processed their inboxes."""
    for client in clients * 3:
        client("PING")
