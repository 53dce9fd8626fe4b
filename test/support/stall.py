"""Stops the thread of one shard, so that a test can order events on the others without relying on time."""

import contextlib
import ctypes
import os
import platform
import re
from pathlib import Path

import pytest

from support.wait import wait_until

PTRACE_DETACH, PTRACE_SEIZE, PTRACE_INTERRUPT = 17, 0x4206, 0x4207
WAIT_ALL = 0x40000000  # __WALL
LIBC = ctypes.CDLL(None, use_errno=True)
SLEEPS = re.compile(rb"\nState:\t[St].*\nvoluntary_ctxt_switches:\t(\d+)", re.DOTALL)
SAME_CALL = slice(-2, -1) if platform.machine() == "aarch64" else slice(None)  # there a stop keeps only the stack pointer
ARGS = {"visiting": "no"}  # the server needs these, or another thread does the stopped one's work


def stalled(server, shard):
    """A context in which the shard does nothing. Open connections first: shard 0 accepts them for all shards.

    It begins once all shards have settled, because their work can outlast a reply. A subscription to keyspace events is
    confirmed before its solo ends, for example, and a shard that stopped in between would hold back all clients."""
    return task_stalled(threads_named(server, f"shard-{shard}")[0], peers=threads_named(server, r"shard-\d+"))


def threads_named(server, pattern):
    """Their directories in /proc."""
    return [task for task in Path(f"/proc/{server.process.pid}/task").iterdir() if re.fullmatch(pattern, (task / "comm").read_text().strip())]


def thread_stalled(server, name):
    """A context in which the thread of that name does nothing."""
    return task_stalled(threads_named(server, name)[0])


def count_sleeps(tasks):
    """How often each thread has gone to sleep, or None unless all are asleep or stalled."""
    found = [SLEEPS.search((task / "status").read_bytes()) for task in tasks]
    return [match[1] for match in found] if all(found) else None


def resume(thread):
    if LIBC.ptrace(PTRACE_DETACH, thread, None, None) != 0:  # the process exits, and cannot end before its tracer has waited
        with contextlib.suppress(ChildProcessError):
            os.waitpid(thread, WAIT_ALL)


def stop_in_sleep(task, tasks):
    """Stops the thread and returns True, if all of `tasks` sleep at one moment. It then holds nothing that others need."""
    thread, sleeps = int(task.name), count_sleeps(tasks)
    try:
        call = (task / "syscall").read_text()
    except PermissionError as error:
        pytest.skip(f"ptrace is not permitted: {error.strerror}")
    if sleeps is None or sleeps != count_sleeps(tasks):  # one look misses a thread that is woken by one that it sees later
        return False
    if LIBC.ptrace(PTRACE_SEIZE, thread, None, None) != 0:
        pytest.skip("ptrace is not permitted: " + os.strerror(ctypes.get_errno()))
    LIBC.ptrace(PTRACE_INTERRUPT, thread, None, None)
    os.waitpid(thread, WAIT_ALL)
    if (task / "syscall").read_text().split()[SAME_CALL] == call.split()[SAME_CALL]:
        return True
    resume(thread)  # a timer has woken it meanwhile
    return False


@contextlib.contextmanager
def task_stalled(task, peers=()):
    """A context in which one of `threads_named` does nothing. It begins when that thread and its peers have nothing to do."""
    wait_until(lambda: stop_in_sleep(task, {task, *peers}))
    try:
        yield
    finally:
        resume(int(task.name))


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
