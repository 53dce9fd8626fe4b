"""Waiting for conditions. A time limit here only turns a hang into a failure; it is never the behaviour under test."""

import time

from support.resp import info_dict

WAIT_SECONDS_MAX = 30


def wait_until(condition, seconds=WAIT_SECONDS_MAX):
    """Polls condition() until it returns a true value, and returns that value. Fails the test after `seconds`."""
    deadline = time.monotonic() + seconds
    while not (value := condition()):
        assert time.monotonic() < deadline, f"the condition was still false after {seconds} s"
        time.sleep(0.005)
    return value


def wait_for_info(client, section, field, value):
    """Waits until a field of INFO has the given value."""
    wait_until(lambda: info_dict(client("INFO", section))[field] == str(value))
