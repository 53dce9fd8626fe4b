"""FT.DROPINDEX DD and the expiry of a TEMPORARY index delete keys in steps, and drop the index last."""

import re

import pytest

from support.pipelines import run
from support.replication import DEBUG, info, replicate_from, wait_for_replicas
from support.resp import encode
from support.search_catalog import DOCUMENTS, FILL, PAUSE, index_info, pause_in_the_middle
from support.server import NEWER_PEERS
from support.wait import wait_for_info, wait_until

ARGS = DEBUG | {"repl-diskless-sync-delay": 0, "hz": 100}
REDIS_8 = [peer for peer in NEWER_PEERS if peer.endswith("redis-server")][:1]


@pytest.fixture(params=[1, 3])
def server(request, new_server):
    return new_server(shards=request.param, args=ARGS | {"appendonly": "yes"})


def fill(client, expires=False):
    """If the index expires, this also pauses writes, so that it cannot expire before pause_in_the_middle is called."""
    create = f"FT.CREATE idx {'TEMPORARY 1' * expires} PREFIX 1 doc: SCHEMA t TAG"
    run(client, (*FILL, DOCUMENTS), create, *[PAUSE] * expires)


def begin_drop(server, name="idx"):
    runner, admin = server.client(), server.client()
    run(admin, PAUSE)
    runner.send("FT.DROPINDEX", name, "DD")
    return runner, admin, pause_in_the_middle(admin)


def count_found(client, name="idx"):
    return client("FT.SEARCH", name, "*", "LIMIT", 0, 0)[0]


@pytest.mark.own_shards("its data makes a long task only on few shards")
@pytest.mark.smoke
@pytest.mark.axes("is_scanned")
@pytest.mark.parametrize("is_scanned", [False, True])
def test_others_are_served_and_the_index_goes_last(server, new_server, is_scanned):
    client, replica = server.client(), new_server(shards=2, args=ARGS).client()
    replicate_from(replica, server.port)
    run(client, f"CONFIG SET key-load-delay {int(not is_scanned)}")  # stops the scans
    fill(client)
    run(client, "FT.CREATE all SCHEMA t TAG")
    assert not is_scanned or index_info(client)
    runner, admin, left = begin_drop(server)
    assert admin.pipeline("FT._LIST", "DBSIZE") == [["idx", "all"], left] and runner.is_silent(0.01)
    run(admin, "CLIENT UNPAUSE", "HSET other t a", "SET doc:string a")
    assert runner.reply() == "OK"
    run(runner, "HSET doc:1 t back", "CONFIG SET key-load-delay 0")
    assert index_info(client, "all") and count_found(client, "all") == 2
    assert "cmdstat_ft.dropindex:calls=1," in client("INFO", "commandstats").decode()
    wait_for_replicas(client)
    run(client, "DEBUG LOADAOF")
    for node in client, replica:
        assert node("FT._LIST") == ["all"] and sorted(node("KEYS", "*")) == [b"doc:1", b"doc:string", b"other"]


def test_the_slow_log_has_the_time_of_all_steps(server):
    client = server.client()
    fill(client)
    run(client, "CONFIG SET slowlog-log-slower-than 0", "FT.DROPINDEX idx DD")
    logged_us = client("SLOWLOG", "GET", 1)[0][2]
    counted_us = int(re.search(rb"ft.dropindex:calls=1,usec=(\d+)", client("INFO", "commandstats"))[1])
    assert logged_us == pytest.approx(counted_us, rel=0.05)


@pytest.mark.own_shards("its data makes a long task only on few shards")
def test_after_a_crash_the_index_covers_the_remaining_keys(server):
    fill(server.client())
    left = begin_drop(server)[2]
    server.kill()
    client = server.start().client()
    assert index_info(client) and count_found(client) == client("DBSIZE") == left
    assert client.pipeline("FT.DROPINDEX idx DD", "DBSIZE") == ["OK", 0]


@pytest.mark.own_shards("its data makes a long task only on few shards")
@pytest.mark.axes("change", "error")
@pytest.mark.parametrize("change, error", [("REPLICAOF 127.0.0.1 1", "READONLY"), ("ACL SETUSER default resetkeys %R~*", "NOPERM")])
def test_the_deletion_ends_when_it_is_no_longer_allowed(server, change, error):
    fill(server.client())
    runner, admin, left = begin_drop(server)
    run(admin, change, "CLIENT UNPAUSE")
    assert runner.reply().code == error
    assert index_info(admin) and count_found(admin) == admin("DBSIZE") == left


@pytest.mark.own_shards("its data makes a long task only on few shards")
def test_an_alias_that_moves_does_not_redirect_the_deletion(server):
    client = server.client()
    fill(client)
    run(client, "FT.ALIASADD alias idx", "FT.CREATE new PREFIX 1 new: SCHEMA t TAG")
    runner, admin, _ = begin_drop(server, "alias")
    run(admin, "CLIENT UNPAUSE", "FT.ALIASUPDATE alias new", "HSET new:1 t a")
    assert runner.reply() == "OK" and client.pipeline("FT._LIST", "KEYS *") == [["new"], [b"new:1"]]


@pytest.mark.own_shards("its data makes a long task only on few shards")
@pytest.mark.axes("expires")
@pytest.mark.parametrize("expires", [False, True])
def test_the_keys_that_swapdb_brings_in_are_kept(new_server, expires):
    server = new_server(shards=2, args=ARGS)
    client = server.client()
    run(client, "SELECT 1", (*FILL, 10), "SELECT 0")
    fill(client, expires)
    if expires:
        pause_in_the_middle(client)
    else:
        runner = begin_drop(server)[0]
    run(client, "CLIENT UNPAUSE", "SWAPDB 0 1")
    wait_until(lambda: client("FT._LIST") == [])
    assert client("DBSIZE") == 10
    assert expires or "SWAPDB" in runner.reply()


@pytest.mark.own_shards("its data makes a long task only on few shards")
def test_the_deletion_ends_although_a_client_keeps_adding_keys(server):
    writer = server.client()
    fill(writer)
    runner, admin, _ = begin_drop(server)
    admin("CLIENT", "UNPAUSE")
    for batch in range(2000):
        if writer.pipeline(*[("HSET", f"doc:{batch}:{i}", "t", "a") for i in range(200)], "FT._LIST")[-1] == []:
            break
    run(writer, "HSET doc:1 t kept")
    assert writer("FT._LIST") == [] and runner.reply() == "OK"
    assert writer("EXISTS", "doc:1", "doc:2") == 1 and writer("DBSIZE") <= 201


@pytest.mark.own_shards("its data makes a long task only on few shards")
@pytest.mark.not_with("flash", reason="counts the slow commands in a client's turn, but one with a cold value runs after the turn")
def test_a_writer_that_outruns_the_indexing_cannot_keep_the_deletion_from_ending(new_server):
    server = new_server(shards=1, args=ARGS)
    writer = server.client()
    run(writer, ("HSET", "long", "t", ",".join(map(str, range(1000)))))
    fill(writer)
    runner = begin_drop(server)[0]
    copies = 10000
    batch = b"".join([*(encode("COPY", "long", f"doc:{i}:copy", "REPLACE") for i in range(copies)), encode("FT._LIST")])
    writer.send_raw(encode("CLIENT", "UNPAUSE") + batch)
    assert writer.reply() == "OK"

    def has_ended():
        writer.send_raw(batch)  # one batch ahead, so that the server never lacks writes
        return [writer.reply() for _ in range(copies + 1)][-1] == []

    assert any(has_ended() for _ in range(100)) and runner.reply() == "OK"


@pytest.mark.own_shards("its data makes a long task only on few shards")
def test_writers_that_outrun_the_scan_cannot_keep_the_deletion_from_ending(new_server):
    server = new_server(shards=1, args=ARGS | {"busy-reply-threshold": 600_000})  # FT._LIST must wait for the last step, however slow
    fill(server.client())
    runner, admin, _ = begin_drop(server)
    add = "for i = 1, 2000 do redis.call('HSET', 'doc:' .. ARGV[1] .. ':' .. i, 't', 'a') end"
    for batch in range(100):
        server.client().send("EVAL", add, 0, batch)  # a new connection, because the last one is held
        if admin.pipeline("CLIENT UNPAUSE", "FT._LIST")[1] == []:
            break
    assert batch < 99 and runner.reply() == "OK"


@pytest.mark.own_shards("its data makes a long task only on few shards")
def test_an_expiry_is_sliced_and_a_query_does_not_cancel_it(server):
    client = server.client()
    fill(client, expires=True)
    left = pause_in_the_middle(client)
    assert index_info(client) and count_found(client) == client("DBSIZE") == left
    client("CLIENT", "UNPAUSE")
    wait_until(lambda: client.pipeline("FT.INFO idx", "FT._LIST")[1] == [])
    assert client("DBSIZE") == 0


@pytest.mark.own_shards("its data makes a long task only on few shards")
def test_an_expiry_stops_deleting_when_its_creator_may_no_longer(new_server):
    server = new_server(shards=2, args=ARGS)
    admin, user = server.client(), server.client()
    run(user, "ACL SETUSER u on nopass ~* +@all", "AUTH u x")
    fill(user, expires=True)
    left = pause_in_the_middle(admin)
    run(admin, "ACL SETUSER u -ft.dropindex", "CLIENT UNPAUSE")
    wait_until(lambda: admin("FT._LIST") == [])
    assert admin("DBSIZE") == left


# ---- replicas ----

def interrupt(server, expires):
    """Begins a deletion and pauses it. Returns the clients, of which the first may wait for FT.DROPINDEX, and the number of keys left."""
    admin = server.client()
    fill(admin, expires)
    return (None, admin, pause_in_the_middle(admin)) if expires else begin_drop(server)


@pytest.mark.own_shards("its data makes a long task only on few shards")
@pytest.mark.axes("peer", "expires")
@pytest.mark.parametrize("peer", REDIS_8)
@pytest.mark.parametrize("expires", [False, True])
def test_a_redis_replica_gets_each_step(new_server, peer, expires):
    """This Redis has no search module, so two commands without an effect take the names of the module's."""
    server = new_server(shards=3, args=ARGS | {"repl-redis-modules": "search"})
    renamed = new_server(program=peer, args={"rename-command": ["TOUCH", "_FT._CREATEIFNX", "--rename-command", "MGET", "_FT._DROPINDEXIFX"]})
    replica = renamed.client()
    run(replica, f"REPLICAOF 127.0.0.1 {server.port}")
    wait_for_info(replica, "replication", "master_link_status", "up")
    _, admin, left = interrupt(server, expires)
    wait_until(lambda: replica("DBSIZE") == left)
    run(admin, "CLIENT UNPAUSE", "SET kept 1")
    wait_until(lambda: replica("KEYS", "*") == [b"kept"])
    assert (admin("KEYS", "*"), info(admin, "sync_full"), info(replica, "unexpected_error_replies")) == ([b"kept"], "1", "0")


@pytest.mark.own_shards("its data makes a long task only on few shards")
@pytest.mark.axes("expires")
@pytest.mark.parametrize("expires", [False, True])
def test_after_a_failover_the_new_primary_can_finish_the_deletion(new_server, expires):
    server = new_server(shards=3, args=ARGS)
    replica = new_server(shards=2, args=ARGS).client()
    run(replica, f"REPLICAOF 127.0.0.1 {server.port}")
    wait_for_info(replica, "replication", "master_link_status", "up")
    runner, admin, left = interrupt(server, expires)
    run(replica, "DEBUG PAUSE-CRON 1")  # or the index would expire a second after the promotion
    run(admin, "FAILOVER")
    wait_until(lambda: info(admin, "role") == "slave" and info(admin, "master_failover_state") == "no-failover")
    run(admin, "CLIENT UNPAUSE")
    assert expires or runner.reply().code == "READONLY"
    assert index_info(replica) and count_found(replica) == replica("DBSIZE") == admin("DBSIZE") == left
    run(replica, "FT.DROPINDEX idx DD", "DEBUG PAUSE-CRON 0")
    wait_for_replicas(replica)
    assert admin.pipeline("FT._LIST", "DBSIZE") == replica.pipeline("FT._LIST", "DBSIZE") == [[], 0]
    assert info(replica, "sync_full") == "0"
