"""Waiting for conditions, and the only place where tests sleep (.ruff.toml bans it elsewhere).

A time limit here only turns a hang into a failure; it is never the behaviour under test.
"""

import contextlib
import signal
import time
from pathlib import Path

from support.resp import WAIT_SECONDS_MAX, info_dict


def let_time_pass(seconds, reason):
    """Sleeps where time is an input of the test: a TTL or a timeout runs out, a load is paced, a fault comes at a random moment.

    `reason` tells the reader which. The test must also pass if the sleep takes much longer, or if the server makes no progress
    during it. To establish an order, use wait_until, stall.py or a failpoint instead."""
    assert reason
    time.sleep(seconds)


def wait_until(condition, seconds=WAIT_SECONDS_MAX):
    """Polls condition() until it returns a true value, and returns that value. Fails the test after `seconds`."""
    started = time.monotonic()
    while not (value := condition()):
        waited = time.monotonic() - started
        assert waited < seconds, f"the condition was still false after {seconds} s"
        time.sleep(min(0.002 + waited / 4, 0.05))  # polling costs both sides CPU time
    return value


def wait_for_info(client, section, field, value):
    """Waits until a field of INFO has the given value. Some fields are absent until then."""
    wait_until(lambda: info_dict(client("INFO", section)).get(field) == str(value))


def wait_for_blocked(server, count):
    """Waits until exactly `count` clients are blocked or paused."""
    with server.client() as watcher:
        wait_for_info(watcher, "clients", "blocked_clients", count)


def count_blocked(server):
    with server.client() as watcher:
        return int(info_dict(watcher("INFO", "clients"))["blocked_clients"])


def start_blocked(server, *command, resp=2):
    """Returns a client that is blocked in the given command."""
    client, before = server.client(resp), count_blocked(server)
    client.send(*command)
    wait_for_blocked(server, before + 1)
    return client


def is_stopped(thread):
    """Whether a thread, given by its directory in /proc, runs no more user code. io_uring's workers never run any."""
    try:
        name, _, fields = (thread / "stat").read_text().rpartition(")")
    except (FileNotFoundError, ProcessLookupError):
        return True
    return "(iou-" in name or fields.split()[0] in "TtZX"


def threads_of(process):
    """The directories in /proc of a process's threads. There are none once it has been reaped, which another thread may do at any time."""
    try:
        return list(Path(f"/proc/{process.pid}/task").iterdir())
    except (FileNotFoundError, ProcessLookupError):
        return []


def suspend(process):
    """Sends SIGSTOP and waits until every thread has stopped. SIGCONT resumes the process.

    Linux delivers the signal to one thread, and the others keep serving until that one is scheduled.
    Polls without sleeping, so that a simulated power cut can still interrupt an fsync in progress."""
    process.send_signal(signal.SIGSTOP)
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while process.poll() is None and not all(map(is_stopped, threads_of(process))):
        assert time.monotonic() < deadline, "a thread still runs after SIGSTOP"


@contextlib.contextmanager
def suspended(server):
    """What is sent in this context arrives in one iteration of the event loop."""
    suspend(server.process)
    try:
        yield
    finally:
        server.process.send_signal(signal.SIGCONT)
