"""Runs random Lua scripts on Basalt and Redis, and compares the results. Seeds are chosen as in test_random.py."""

import re

import pytest

from random_lua import LuaGenerator
from support.resp import encode

SCRIPTS = 2500
CHUNK = 50
# The addresses that Redis 8.8 shows, and the type names in one message, where Lua 5.1 confuses strings and threads.
IGNORED = re.compile(r"0x[0-9a-f]{6,}|<opaque>|\(nil\)|two (string|thread) values|string with thread|thread with string")
# Lua 5.1 and 5.4 shorten the source text in a message at different lengths, all above 40 bytes.
LONG_CHUNK_NAME = re.compile(r'(\[string "(?:(?!"\]).){40}).*?"\]')


def comparable(reply):
    return LONG_CHUNK_NAME.sub(r"\1", IGNORED.sub("...", str(reply)))


def results(server, resp, scripts):
    client, found = server.client(resp), []
    for first in range(0, len(scripts), CHUNK):
        chunk = scripts[first:first + CHUNK]
        client.sock.sendall(b"".join(encode("EVAL", script, 0, 4) for script, _ in chunk))
        found += [comparable(client.read()) for _ in chunk]
        client("SCRIPT", "FLUSH")
    return found


def test_random_scripts_give_the_results_of_redis(random_server, reference, fresh_seed, resp, long):
    generator = LuaGenerator(resp if fresh_seed is None else fresh_seed)
    scripts = [next(generator) for _ in range(SCRIPTS if fresh_seed is None else int(SCRIPTS * long))]
    if fresh_seed is None:
        theirs = reference(str(resp), scripts, lambda redis: results(redis, resp, scripts))
    else:
        theirs = results(reference.server(), resp, scripts)
    differences = [f"{body}\n  Redis:  {right}\n  Basalt: {got}"
                   for (_, body), got, right in zip(scripts, results(random_server, resp, scripts), theirs) if got != right]
    if differences:
        pytest.fail(f"{len(differences)} scripts differ:\n" + "\n".join(sorted(differences, key=len)[:60]), pytrace=False)
