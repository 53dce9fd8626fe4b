"""Runs random Lua scripts on Basalt and on the newest Redis that is installed, and compares the results."""

import re

import pytest

from random_lua import LuaGenerator
from support.resp import encode
from support.server import NEWER_PEERS, REDIS

SCRIPTS = 2500
CHUNK = 50
# Addresses, and the type names in one message, where Lua 5.1 confuses strings and threads.
IGNORED = re.compile(r"0x[0-9a-f]{6,}|\(nil\)|two (string|thread) values|string with thread|thread with string")
NEWEST_REDIS = next((peer for peer in NEWER_PEERS if "valkey" not in peer), REDIS)


def results(client, scripts):
    client.sock.sendall(b"".join(encode("EVAL", script, 0, 4) for script, _ in scripts))
    return [IGNORED.sub("...", str(client.read())) for _ in scripts]


def test_random_scripts_give_the_results_of_redis(server, new_server, seed, resp, long):
    is_redis_8 = NEWEST_REDIS != REDIS
    generator = LuaGenerator(seed, has_arrays=is_redis_8)
    ours, theirs = server.client(resp), new_server(program=NEWEST_REDIS).client(resp)
    differences = []
    for _ in range(int(SCRIPTS * long) // CHUNK):
        # Redis 7.0 gives commands numbers with 17 digits.
        scripts = [script for script in (next(generator) for _ in range(CHUNK)) if is_redis_8 or "ECHO" not in script[1]]
        differences += [f"{body}\n  Redis:  {right}\n  Basalt: {got}"
                        for (_, body), got, right in zip(scripts, results(ours, scripts), results(theirs, scripts)) if got != right]
        ours("SCRIPT", "FLUSH"), theirs("SCRIPT", "FLUSH")
    if differences:
        pytest.fail(f"{len(differences)} scripts differ:\n" + "\n".join(sorted(differences, key=len)[:60]), pytrace=False)
