"""With default settings, memory stays near maxmemory however many shards there are."""

import math
import random
import re
from pathlib import Path

import pytest

from support.memory import has_sanitizer, status_bytes
from support.resp import info_dict
from support.wait import wait_until

MB = 1 << 20


@pytest.fixture
def start(new_server):
    if has_sanitizer():
        pytest.skip("sanitizers have their own allocator")
    return lambda shards, megabytes, policy="allkeys-lru", **args: new_server(
        shards=shards, args={"maxmemory": megabytes * MB, "maxmemory-policy": policy, **args})


def write_log_normal(clients, megabytes, median, sigma):
    rng, left = random.Random(1), megabytes * MB
    while left > 0:
        sizes = [min(int(rng.lognormvariate(math.log(median), sigma)), 200_000) for _ in range(100)]
        assert set(rng.choice(clients).pipeline(*(("SET", f"{median}:{left + i}", bytes(size)) for i, size in enumerate(sizes)))) == {"OK"}
        left -= sum(sizes)


def documented_bytes(shards, megabytes):
    """The rule of docs/guides/MEMORY.md and shard_sizing.c."""
    return (1.1 * megabytes + 16 + shards / 2) * MB


def test_values_of_every_size_stay_within_the_documented_memory(start):
    server = start(64, 64)
    clients = [server.client() for _ in range(64)]
    write_log_normal(clients, 100, 3000, 1.3)
    assert status_bytes(server, "VmHWM") < documented_bytes(64, 64)
    assert "64 shards are too many for the memory" in server.log()
    assert re.search(rb"far more than maxmemory.*Set shards to 4,", clients[0]("MEMORY", "DOCTOR"), re.S)


def test_shifting_sizes_are_defragmented_with_the_configuration_of_redis(start):
    client = start(4, 24, "allkeys-random", activedefrag="no").client()
    write_log_normal([client], 24, 1000, 0.1)
    write_log_normal([client], 24, 30000, 0.5)
    wait_until(lambda: int(info_dict(client("INFO", "memory"))["allocator_active"]) < 1.2 * 24 * MB)


def test_empty_shards_are_small_and_take_no_room_from_the_keys(start):
    """Redis 8.8.0 holds 28,500 of these keys."""
    server = start(64, 32)
    client = server.client()
    assert int(info_dict(client("INFO", "memory"))["used_memory"]) < MB
    assert 64 * MB / 4 < status_bytes(server, "VmRSS") < 38 * MB
    for first in range(0, 32000, 500):
        client("MSET", *(word for i in range(first, first + 500) for word in (f"key:{i}", bytes(1000))))
    wait_until(lambda: int(info_dict(client("INFO", "memory"))["used_memory"]) <= 32 * MB)
    assert client("DBSIZE") >= 28500


def test_a_shard_reuses_the_large_blocks_that_another_has_received(start):
    server = start(16, 0, "noeviction")

    def page_faults_of_writes(client):
        before = int(Path(f"/proc/{server.process.pid}/stat").read_text().split()[9])
        for i in range(16):
            assert client("SET", i, bytes(MB)) == "OK"
        return int(Path(f"/proc/{server.process.pid}/stat").read_text().split()[9]) - before

    first, *later = [page_faults_of_writes(client) for client in [server.client() for _ in range(4)]]
    assert sum(later) < first / 2


def test_the_default_shard_count_respects_maxmemory(new_server):
    assert re.search("The number of shards is 1: one for each (16 MiB of maxmemory|usable CPU)",
                     new_server(shards=0, args={"maxmemory": "31mb"}).log())
    assert "The number of shards is 2: as configured" in new_server(shards=2, args={"maxmemory": "31mb"}).log()
