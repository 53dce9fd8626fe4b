"""Moves a small and a large key of every row of core/types/types.def to and from Redis 8.8, one module at a time."""

import shutil

import pytest

from support.data_types import MODULES, change, filled_samples, types_of_module
from support.pipelines import run_all as run
from support.replication import DEBUG, info, wait_for_replicas
from support.wait import wait_for_info

pytestmark = [pytest.mark.parametrize("peer_module", [None, *MODULES]),
              pytest.mark.parametrize("is_from_redis", [False, True], ids=["to_redis", "from_redis"])]


@pytest.fixture
def pair(new_server, live_reference, peer_module, is_from_redis):
    """The source and the destination, both running."""
    basalt = new_server(shards=3, args=DEBUG | {"repl-redis8-version": "8.8", "repl-redis-modules": peer_module or ""})
    redis = new_server(program=live_reference.program, args=DEBUG | live_reference.args | {"repl-diskless-sync-delay": 0})
    return (redis, basalt) if is_from_redis else (basalt, redis)


def assert_equal(source, dest, samples):
    assert dest("DBSIZE") == source("DBSIZE")
    for sample in samples:
        assert sample.peer_state(dest) == sample.peer_state(source), sample.key


def test_payloads_and_files(pair, peer_module, seed):
    source, dest = (server.client() for server in pair)
    samples = filled_samples(source, types_of_module(peer_module), seed)
    change(source, samples)
    run(dest, [("RESTORE", key, max(0, source("PEXPIRETIME", key)), source("DUMP", key), "ABSTTL") for key in source("KEYS", "*")])
    assert_equal(source, dest, samples)
    change(dest, samples)
    run(source, ["SAVE"])
    pair[1].kill()
    shutil.copy(pair[0].data_dir / "dump.rdb", pair[1].data_dir)
    dest = pair[1].start().client()
    assert_equal(source, dest, samples)
    change(dest, samples)


def test_full_sync_and_stream(pair, peer_module, seed):
    source, dest = (server.client() for server in pair)
    samples = filled_samples(source, types_of_module(peer_module), seed)
    run(dest, [("REPLICAOF", "127.0.0.1", pair[0].port)])
    wait_for_info(dest, "replication", "master_link_status", "up")  # WAIT at offset 0 also counts a replica that is still loading
    assert_equal(source, dest, samples)
    samples += filled_samples(source, types_of_module(peer_module), seed, tag="streamed:")
    change(source, samples)
    wait_for_replicas(source)
    assert_equal(source, dest, samples)
    assert (info(source, "sync_full"), info(dest, "unexpected_error_replies")) == ("1", "0")
