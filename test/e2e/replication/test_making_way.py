"""A primary that has started empty makes way only for the data that it had before its start.

Redis 8.12.2 never makes way, so it keeps the primary's keys in each of these tests."""


import pytest
from support.cluster import create_cluster
from support.replication import DEBUG
from support.sentinel import Deployment
from support.sentinel_handover import deploy_watched, state
from support.sync_election import ask, deploy
from support.wait import suspended, wait_until

KEYS = [f"{{b}}{i}" for i in range(100)]
SUPERSEDED = "may lack acknowledged writes"


def change_the_id(primary):
    assert ask(primary, "DEBUG", "CHANGE-REPL-ID") == "OK"


def free_the_backlog(primary):
    assert ask(primary, "CONFIG", "SET", "repl-backlog-ttl", 1) == "OK"
    wait_until(lambda: b"repl_backlog_active:0" in primary("INFO", "replication"))
    assert ask(primary, "CONFIG", "SET", "repl-backlog-ttl", 3600) == "OK"
    # The next backlog, which any reader starts, has a new ID.
    with primary.client() as reader:
        reader.send("SYNC")
        wait_until(lambda: b"repl_backlog_active:1" in primary("INFO", "replication"))


def write_while_the_replica_is_away(primary, replica, forget_history):
    """The replica has copied the primary and its one key, and asks to continue a history that the primary no longer knows."""
    with suspended(replica):
        assert primary("CLIENT", "KILL", "TYPE", "replica") >= 1
        forget_history(primary)
        assert primary("MSET", *(word for key in KEYS for word in (key, 1))) == "OK"
    wait_until(lambda: SUPERSEDED in primary.log() or ask(replica, "DBSIZE") == 1 + len(KEYS))
    assert SUPERSEDED not in primary.log()
    assert primary("DBSIZE") == 1 + len(KEYS) and primary("ROLE")[0] == b"master"


class Callable:
    """Lets a support.server.Server be called like a node of support.sentinel."""

    def __init__(self, server):
        self.process, self.log, self.client = server.process, server.log, server.client

    def __call__(self, *args):
        with self.client() as client:
            return client(*args)


@pytest.mark.axes("forget_history")
@pytest.mark.parametrize("forget_history", [change_the_id, free_the_backlog])
def test_a_cluster_s_primary_keeps_its_keys(new_server, forget_history):
    primary, replica = create_cluster(new_server, 1, 1, shards=1, args={"cluster-node-timeout": 600000, "repl-timeout": 600})
    assert primary.client.pipeline("SET b 1", "WAIT 1 0") == ["OK", 1]
    write_while_the_replica_is_away(Callable(primary.server), Callable(replica.server), forget_history)


def test_a_sentinel_s_primary_keeps_its_keys(site):
    primary, replica = deploy_watched(site, ["enable-debug-command yes"], [])
    write_while_the_replica_is_away(primary, replica, change_the_id)


def test_a_primary_without_a_supervisor_keeps_its_keys(new_server):
    """The replica takes itself for one that could be promoted, because a sentinel has last told it so."""
    primary = new_server(args=DEBUG | {"repl-timeout": 600})
    replica = new_server(args={"replicaof": ["127.0.0.1", primary.port]})
    assert primary.client().pipeline("SET b 1", "WAIT 1 0") == ["OK", 1]
    assert replica.client()("REPLCONF", "FORECAST", "") == "OK"
    write_while_the_replica_is_away(Callable(primary), Callable(replica), change_the_id)


def test_a_replica_s_own_id_does_not_date_its_data(new_server):
    primary, replica = create_cluster(new_server, 1, 1, shards=1, args={"cluster-node-timeout": 600000, "repl-timeout": 600})
    assert primary.client.pipeline("SET b 1", "WAIT 1 0") == ["OK", 1]
    assert replica("DEBUG", "CHANGE-REPL-ID") == "OK"
    write_while_the_replica_is_away(Callable(primary.server), Callable(replica.server), lambda _: None)


def test_a_replica_that_has_changed_its_id_is_not_emptied(site):
    """A replica also changes its ID after a malformed stream, which leaves its data intact. Redis would empty it."""
    primary, replica = deploy_watched(site, [], ["enable-debug-command yes"])
    change_the_id(replica)
    primary.kill()
    primary.start()
    wait_until(lambda: SUPERSEDED in primary.log() or ask(replica, "DBSIZE") == 0)
    assert ask(replica, "GET", "a") == b"1"


def test_a_member_of_another_group_does_not_stop_a_new_primary(site):
    _, _, moved, sentinel = deploy(site, [], [], [])
    assert sentinel.terminate() == 0
    other = Deployment()
    try:
        target = other.add_data("repl-timeout 600", program=None)
        assert target("SET", "a", "first") == moved("REPLICAOF", "127.0.0.1", target.port) == "OK"
        wait_until(lambda: "REPLGROUP LEAVE" in state(moved).get("master_link_error", ""))
        assert state(target)["health_status"] != "superseded"
        assert target("SET", "a", "later") == moved("REPLGROUP", "LEAVE") == "OK"
        wait_until(lambda: ask(moved, "GET", "a") == b"later")
        assert SUPERSEDED not in target.log()
    finally:
        other.stop()
