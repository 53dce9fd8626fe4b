"""Fixtures and helpers for the tests of a replica, with a real or a fake primary."""

from contextlib import closing

import pytest

from support.fake_primary import FakePrimary
from support.replication import DEBUG, info
from support.resp import info_dict
from support.wait import wait_until

ARGS = DEBUG | {"repl-diskless-sync-delay": 0, "shutdown-timeout": 0, "repl-ping-replica-period": 3600, "repl-backlog-size": "16mb",
                "repl-diskless-sync": "no", "hz": 100}
NEW, CROSSED = ["LPUSH front", "RPUSH back"], ["LPUSH back", "RPUSH front"]


@pytest.fixture
def node(new_server):
    """Starts a server, by default Basalt, and returns a connection with the attribute `server`."""
    def start(program=None, shards=3, backend="io_uring", **args):
        args = ARGS | {name.replace("_", "-"): value for name, value in args.items()}
        return connect(new_server(program=program, shards=shards, backend=backend, args=args))
    return start


@pytest.fixture
def fake():
    with closing(FakePrimary()) as primary:
        yield primary


def connect(server):
    client = server.client()
    client.server = server
    return client


def wait_for_link(replica, status="up"):
    wait_until(lambda: info_dict(replica("INFO", "replication")).get("master_link_status") == status)


def follow(replica, primary):
    assert replica("REPLICAOF", "127.0.0.1", primary.server.port) == "OK"
    wait_for_link(replica)
    return replica


def follow_fake(replica, fake):
    assert replica("REPLICAOF", "127.0.0.1", fake.port) == "OK"
    fake.accept()
    fake.send_rdb()
    fake.apply()
    return replica


def catch_up(primary, *replicas, may_fail=False):
    for replica in replicas:
        def has_caught_up(replica=replica):
            state = info_dict(replica("INFO", "replication"))
            assert "cannot apply" not in state.get("master_link_error", "") or may_fail, state["master_link_error"]
            return state["master_link_status"] == "up" and state["slave_repl_offset"] == info(primary, "master_repl_offset")
        wait_until(has_caught_up)


def files(replica):
    return sorted(path.name for path in replica.server.data_dir.glob("*.rdb*"))


def restart(replica, **args):
    replica.server.kill()
    return connect(replica.server.start(args=args))


def offer(replica, fake, rdb):
    assert replica("REPLICAOF", "127.0.0.1", fake.port) == "OK"
    fake.accept()
    fake.send_rdb(rdb)


def wait_for_failures(replica, count):
    wait_until(lambda: int(info_dict(replica("INFO")).get("master_link_failures", 0)) >= count)


def renames(*lines):
    """Server arguments for lines such as "DEL remove"; a single word is disabled."""
    words = [word for line in lines for word in ["--rename-command", *(line.split() + [""])[:2]]]
    return {"rename-command": words[1:]}
