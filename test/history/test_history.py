"""Runs concurrent clients and checks that a valid serial order explains their replies."""

import subprocess

import pytest

from support.cold import COMPRESS_ALL
from support.flash import SPILL_ALL
from support.resp import info_dict
from support.server import REDIS
from support.wait import wait_for_info, wait_until

LOADS = ("registers", "registers-calls", "registers-multi", "lists-multi", "lists-script", "bank", "bank-flushed", "causal", "counters",
         "ring", "lock", "whole", "queues", "queue-order", "messages", "sort", "watch")
ADMIN_LOADS = ("admin-registers", "admin-sequence", "admin-fences", "admin-census", "admin-saves")
ADMIN_ARGS = {"enable-debug-command": "yes"}


def run_load(program, server, load, seconds, seed, threads=8, more=()):
    return subprocess.run([str(program), "--port", str(server.port), "--load", load, "--seconds", str(seconds),
                           "--seed", str(seed), "--threads", str(threads), *more], text=True, capture_output=True, check=False)


def test_checker_self_test(history_program):
    result = subprocess.run([str(history_program), "--self-test"], text=True, capture_output=True, check=False)
    print(result.stdout)
    assert result.returncode == 0
    assert ", 0 failed" in result.stdout


@pytest.mark.parametrize("load", LOADS)
def test_histories_are_consistent(history_program, server, load, long, tiered, seed):
    result = run_load(history_program, server, load, tiered(0.15, 1.2) * long, seed)
    print(result.stdout, result.stderr)
    assert result.returncode == 0, f"seed {seed}: {result.stdout}{result.stderr}"


@pytest.mark.parametrize("load", ["expiring", "registers-types"])
def test_histories_of_newer_commands_are_consistent(history_program, server, load, long, tiered, seed):
    """Not run against the reference Redis, which lacks MSETEX, JSON and sketches."""
    result = run_load(history_program, server, load, tiered(0.15, 1.2) * long, seed)
    print(result.stdout, result.stderr)
    assert result.returncode == 0, f"seed {seed}: {result.stdout}{result.stderr}"


@pytest.mark.parametrize("store", ["flash", "compression"])
def test_histories_of_cold_values_are_consistent(history_program, new_server, store, long, seed):
    server = new_server(shards=3, tier=SPILL_ALL) if store == "flash" else new_server(shards=3, tier={}, args=COMPRESS_ALL)
    client = server.client()

    def reads_cold_values(load):
        hits = info_dict(client("INFO", store))[f"{store}_hits"]
        result = run_load(history_program, server, load, 0.2 * long, seed)
        assert result.returncode == 0, f"{load}, seed {seed}: {result.stdout}{result.stderr}"
        return info_dict(client("INFO", store))[f"{store}_hits"] != hits

    for load in ("registers-calls", "lists-multi", "lists-script", "queues"):
        wait_until(lambda: reads_cold_values(load))  # noqa: B023


@pytest.mark.parametrize("programs", [(None, None), (None, REDIS), (REDIS, None)], ids=["3-to-7-shards", "to-redis", "from-redis"])
def test_a_replica_shows_a_growing_prefix(history_program, new_server, programs, long, tiered, seed):
    primary = new_server(program=programs[0], shards=3, args={"repl-diskless-sync": "no"})
    replica = new_server(program=programs[1], shards=7, args={"replicaof": ["127.0.0.1", primary.port]})
    wait_for_info(replica.client(), "replication", "master_link_status", "up")
    for load in ("registers", "registers-calls", "registers-multi"):
        result = run_load(history_program, primary, load, tiered(0.15, 0.3) * long, seed, more=["--replica-port", str(replica.port)])
        assert result.returncode == 0, f"{load}, seed {seed}: {result.stdout}{result.stderr}"


@pytest.mark.axes("shard_count")
@pytest.mark.parametrize("shard_count", [1, 4])
@pytest.mark.parametrize("load", ADMIN_LOADS)
def test_administrative_commands_have_a_place_in_the_order(history_program, new_server, load, shard_count, long, tiered, seed):
    """The replica makes the replication offset advance. Redis 8.8.0 passes each workload."""
    primary = new_server(shards=shard_count, args={**ADMIN_ARGS, "repl-diskless-sync": "no"})
    replica = new_server(shards=2, args={"replicaof": ["127.0.0.1", primary.port]})
    wait_for_info(replica.client(), "replication", "master_link_status", "up")
    result = run_load(history_program, primary, load, tiered(0.25, 0.8) * long, seed)
    assert result.returncode == 0, f"seed {seed}: {result.stdout}{result.stderr}"


@pytest.mark.axes("load")
@pytest.mark.parametrize("load", LOADS)
def test_histories_are_consistent_beside_administrative_commands(history_program, new_server, load, long, seed):
    server = new_server(shards=3, args={**ADMIN_ARGS, "appendonly": "yes"})
    result = run_load(history_program, server, load, 0.15 * long, seed, more=["--noise"])
    assert result.returncode == 0, f"seed {seed}: {result.stdout}{result.stderr}"


@pytest.mark.long_tier("tests no code of the server")
def test_administrative_workloads_accept_redis(history_program, new_server, seed):
    """Without admin-fences, which needs Redis 8.8."""
    server = new_server(program=REDIS, args=ADMIN_ARGS)
    for load in ADMIN_LOADS:
        if load != "admin-fences":
            result = run_load(history_program, server, load, 0.1, seed)
            assert result.returncode == 0, f"{load}, seed {seed}: {result.stdout}{result.stderr}"


def test_checker_accepts_redis(history_program, redis_7, seed, long):
    if long < 2:
        pytest.skip("tests no code of the server: runs in the long tier")
    for load in LOADS:
        result = run_load(history_program, redis_7, load, 0.4, seed)
        assert result.returncode == 0, f"{load}, seed {seed}: {result.stdout}{result.stderr}"


@pytest.mark.slow
@pytest.mark.parametrize("bug, loads", [(1, ("registers", "registers-calls", "lists-multi", "ring")), (3, ("queues", "queue-order"))],
                         ids=["no-stamps", "blocked-clients-served-LIFO"])
def test_injected_bug_is_detected(history_program, new_server, buggy_server, bug, loads):
    """Each run gets a new server, because bug 1 can also make it hang."""
    for round_number in range(10):
        for load in loads:
            server = new_server(program=buggy_server(bug), shards=2)
            result = run_load(history_program, server, load, 3, round_number + 1, threads=8)
            server.kill()
            if result.returncode == 1:
                print(f"{load}, round {round_number}: {result.stdout}")
                return
    pytest.fail("the injected bug was not detected")
