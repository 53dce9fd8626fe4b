"""Waiting for conditions. A time limit here only turns a hang into a failure; it is never the behaviour under test."""

import time

from support.resp import info_dict

WAIT_SECONDS_MAX = 30


def wait_until(condition, seconds=WAIT_SECONDS_MAX):
    """Polls condition() until it returns a true value, and returns that value. Fails the test after `seconds`."""
    started = time.monotonic()
    while not (value := condition()):
        waited = time.monotonic() - started
        assert waited < seconds, f"the condition was still false after {seconds} s"
        time.sleep(min(0.005 + waited / 20, 0.025))  # polling costs both sides CPU time
    return value


def wait_for_info(client, section, field, value):
    """Waits until a field of INFO has the given value."""
    wait_until(lambda: info_dict(client("INFO", section))[field] == str(value))
