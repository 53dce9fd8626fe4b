"""What the drivers in Python share. ../harness.py has the protocol."""

import socket
import subprocess
import sys

from support.wait import wait_until


def expect(expected, found):
    assert expected == found, f"expected {expected!r}, found {found!r}"


def spawn(*command, port=None):
    """Starts a worker or a daemon. With `port`, waits until it listens there."""
    process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=sys.stderr)

    def is_listening():
        assert process.poll() is None, f"{command[0]} has exited"
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    if port:
        wait_until(is_listening)


def serve(**steps):
    for name, count in map(str.split, sys.stdin):
        steps[name](int(count))
        print(f"{name}: ok", flush=True)
