"""Helpers for the tests that provoke a symptom and apply the remedy of docs/guides/TROUBLESHOOTING.md."""

import re

from support.wait import wait_until

MEGABYTE = "x" * (1 << 20)


def shows(text, words):
    """Whether a line of `text` has these words. An ellipsis stands for anything, as in the guide."""
    return re.search(".*".join(map(re.escape, words.split("…"))), str(text))


def logs(server, words):
    return wait_until(lambda: shows(server.log_since_start(), words))


def fails_to_start(server, words, **args):
    before = dict(server.args)
    assert server.start(wait=False, args=args).wait_for_exit() == 1 and shows(server.log_since_start(), words)
    server.args = before


def configure(client, *words):
    assert client("CONFIG", "SET", *words) == "OK"
