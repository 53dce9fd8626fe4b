"""All shards use the dictionaries of compression while those are trained, swapped, flushed and freed. The long tier runs this with TSan."""

import concurrent.futures
import itertools
import random
import threading

import pytest

from support.resp import info_dict
from support.wait import wait_until

ARGS = {"compression-enabled": "yes", "compress-all-values": "yes", "compression-min-idle-seconds": 0, "hz": 100}
PHRASES = [random.Random(number).randbytes(32).hex().encode() for number in range(100)]
VALUES = [b" ".join(random.Random(number).choices(PHRASES, k=60)) for number in range(500)]


def use_values(client, db, is_done):
    """Writes, moves and reads values. A flush may remove one at any time, but nothing may change it."""
    assert client("SELECT", db) == "OK"
    for first in itertools.cycle(range(0, len(VALUES), 20)):
        if is_done.is_set():
            return
        numbers = range(first, first + 20)
        client.pipeline(*(("SET", f"new:{db}-{number}", VALUES[number]) for number in numbers),
                        *(("RENAME", f"new:{db}-{number}", f"old:{db}-{number}") for number in numbers))
        for number, value in zip(numbers, client("MGET", *(f"old:{db}-{number}" for number in numbers))):
            assert value in (None, VALUES[number])


@pytest.mark.slow
def test_dictionaries_come_and_go_beside_their_users(new_server, tiered):
    server = new_server(shards=4, args=ARGS)
    client, is_done = server.client(), threading.Event()

    def count(name):
        return int(info_dict(client("INFO", "compression")).get(f"compression_{name}", 0))

    with concurrent.futures.ThreadPoolExecutor() as pool:
        users = [pool.submit(use_values, server.client(), db, is_done) for db in (0, 1)]
        try:
            for change in ["FLUSHALL ASYNC", "SWAPDB 0 1", "FLUSHDB SYNC"] * tiered(1, 5):
                before = count("trainings")
                wait_until(lambda: count("trainings") > before and count("dictionaries") > 0 or any(user.done() for user in users))
                assert client(*change.split()) == "OK"
        finally:
            is_done.set()
    for user in users:
        user.result()
    assert client("FLUSHALL", "ASYNC") == "OK"
    wait_until(lambda: count("dictionaries") == count("values") == 0)
