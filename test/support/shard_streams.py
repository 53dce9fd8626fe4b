"""Fixtures and helpers for the tests of replication with one stream for each shard."""

import contextlib
import random

import pytest

from support.matrix import BACKENDS
from support.placement import one_key_per_shard
from support.replica import connect
from support.replication import (
    DEBUG,
    FIELD_TTL_WRITES,
    WRITES,
    Workload,
    assert_equal_data,
    info,
)
from support.server import program_under_test
from support.stream_proxy import StreamProxy
from support.wait import wait_for_info, wait_until

ARGS = DEBUG | {"repl-diskless-sync-delay": 0, "repl-ping-replica-period": 3600, "repl-backlog-size": "16mb", "hz": 100}
KEYS = one_key_per_shard(4)


@pytest.fixture
def node(new_server, seed):
    """Starts a server, by default Basalt, and returns a connection with the attribute `server`. The backends vary with the seed."""
    rng = random.Random(seed)

    def start(shards=4, program=None, tls=False, **args):
        args = ARGS | {name.replace("_", "-"): value for name, value in args.items()}
        return connect(new_server(program=program, shards=shards, backend=rng.choice(BACKENDS), tls=tls, args=args))
    return start


@pytest.fixture
def proxied(node):
    """A primary with 4 shards, a proxy in front of it, and a server that does not replicate yet."""
    primary = node()
    with contextlib.closing(StreamProxy(primary.server.port)) as proxy:
        yield primary, proxy, node(3)


def follow(replica, primary, port=None, streams=None):
    """Returns once the streams, if any, carry the writes."""
    assert replica("REPLICAOF", "127.0.0.1", port or primary.server.tls_port or primary.server.port) == "OK"
    wait_for_streams(replica, primary, streams)
    return replica


def wait_for_streams(replica, primary, streams=None):
    wait_for_info(replica, "replication", "master_link_status", "up")
    if replica.server.program == program_under_test():
        assert int(info(replica, "master_streams")) == (primary.server.shards if streams is None else streams)
    if primary("ROLE")[0] == b"master":
        primary("PUBLISH", "streams", "started")
    catch_up(replica, primary)


def catch_up(replica, primary):
    wait_until(lambda: info(primary, "master_repl_offset") == info(replica, "master_repl_offset") and info(replica, "master_link_status") == "up")


def assert_same(primary, *replicas):
    primary("SELECT", 0)
    for replica in replicas:
        catch_up(replica, primary)
        if replica.server.program == program_under_test():
            assert replica("DEBUG", "DIGEST") == primary("DEBUG", "DIGEST") and info(replica, "unexpected_error_replies") == "0"
        else:
            assert_equal_data(primary, replica)


def promote(replica):
    wait_for_info(replica, "replication", "master_link_status", "down")
    assert replica("REPLICAOF", "NO", "ONE") == "OK"


def counts_of(client, keys):
    return [int(client("GET", key) or 0) for key in keys]


def write(primary, seed, pipelines=10):
    """Random commands on several shards and databases, without short TTLs."""
    workload = Workload(random.Random(seed), [line for line in WRITES + FIELD_TTL_WRITES if not line.startswith("PEXPIRE")])
    for _ in range(pipelines):
        workload.run_pipeline(primary)


def syncs(primary):
    return int(info(primary, "sync_full")), int(info(primary, "sync_partial_ok"))
