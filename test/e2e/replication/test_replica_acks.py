"""min-replicas-to-ack, which Redis and Valkey lack: replies wait until replicas hold what they show."""

import itertools
import random
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

from support.placement import keys_of
from support.replication import DEBUG, WRITES as RANDOM_WRITES, RawReplica, Workload, info, start_replica, wait_for_replicas
from support.resp import Closed
from support.server import program_under_test
from support.wait import wait_for_info, wait_until

SHARD_COUNTS = pytest.mark.parametrize("shards", [1, 4, 16])
ARGS = DEBUG | {"min-replicas-ack-timeout": 600000, "repl-diskless-sync-delay": 0, "hz": 100, "save": ""}


def attach(server, port=7000, options=()):
    return RawReplica(server, announces=("listening-port", port, "capa", "psync2"), options=options)


def start(new_server, shards=4, replicas=1, args=None, options=()):
    """A primary with a key `old`, an idle client, and replicas that acknowledge only when told to."""
    server = new_server(shards=shards, args=ARGS | (args or {}))
    client = server.client()
    client("SET", "old", 1)
    raws = [attach(server, 7000 + i, options) for i in range(replicas)]
    client("CONFIG", "SET", "min-replicas-to-ack", replicas)
    wait_for_info(client, "replication", "repl_acking_replicas", replicas)
    return server, client, *raws


def catch_up(raw, client):
    raw.writes(client)
    raw.ack()


def send_held(server, observer, *lines):
    """Sends the commands on a new connection, and returns it once a reply is held."""
    held = int(info(observer, "held_replies"))
    client = server.client()
    for line in lines:
        client.send(*line.split())
    wait_until(lambda: int(info(observer, "held_replies")) > held)
    return client


def is_unconfirmed(reply):
    return isinstance(reply, str) and reply.startswith("UNCONFIRMED The outcome is unknown")


def release(raw, client):
    """Acknowledges until no reply is held."""
    wait_until(lambda: catch_up(raw, client) or info(client, "held_replies") == "0")


WRITES = {
    "plain": (["SET a 1"], "OK"),
    "split": (["MSET b 1 c 1 a 1"], "OK"),
    "lent": (["COPY old a"], 1),
    "exec": (["MULTI", "INCR a", "INCR b", "EXEC"], [1, 1]),
    "script": (["EVAL return(redis.call('incr',KEYS[1])) 2 a b"], 1),
    "global": (["EVAL redis.call('incr','b')return(redis.call('incr','a')) 0"], 1),
}
READS = {"GET a": b"1", "MGET old a": [b"1", b"1"], "EVAL_RO return(redis.call('get','a')) 0": b"1", "KEYS a": [b"a"]}


@pytest.mark.axes("appendonly")
@SHARD_COUNTS
@pytest.mark.parametrize("appendonly", ["no", "yes"])
def test_a_write_and_the_reads_that_saw_it_wait_for_the_acknowledgement(new_server, shards, appendonly):
    server, client, raw = start(new_server, shards, args={"appendonly": appendonly, "appendfsync": "always"})
    for lines, expected in WRITES.values():
        writer = server.client()
        assert all(writer.do(line) in ("OK", "QUEUED") for line in lines[:-1])
        writer.send(*lines[-1].split())
        wait_until(lambda: info(client, "held_replies") != "0")
        readers = {line: send_held(server, client, line) for line in READS}
        assert client("PUBLISH", "channel", "message") == 0 and client("PING") == "PONG"
        assert all(waiting.is_silent(0.002) for waiting in [writer, *readers.values()]), lines
        release(raw, client)
        assert writer.reply() == expected
        assert {line: reader.reply() for line, reader in readers.items()} == READS
        cleaner = send_held(server, client, "DEL a b c")
        release(raw, client)
        assert cleaner.reply() > 0


@SHARD_COUNTS
def test_an_acknowledgement_releases_only_the_writes_before_its_offset(new_server, shards):
    server, client, raw = start(new_server, shards)
    first = send_held(server, client, "SET a 1")
    raw.until("SET a 1")
    second = send_held(server, client, "SET a 2")
    raw.ack()
    assert first.reply() == "OK"
    assert client("GET", "old") == b"1" and second.is_silent(0.02)
    catch_up(raw, client)
    assert second.reply() == "OK"


@SHARD_COUNTS
def test_commands_that_reply_later_or_have_no_keys_wait_too(new_server, shards):
    server, client, raw = start(new_server, shards, args={"save": "3600 1000000"})
    client("DEBUG", "POPULATE", 10000 * min(shards, 4))
    library = "#!lua name=lib\nredis.register_function('f', function() return 1 end)"
    for words, expected in [(("SET", "a", 1), "OK"), (("FUNCTION", "LOAD", library), b"lib"), (("SWAPDB", 0, 1), "OK"),
                            (("FLUSHALL", "SYNC"), "OK")]:
        writer, reader = server.client(), server.client()
        writer.send(*words)
        wait_until(lambda: info(client, "held_replies") != "0")
        if words[0] == "SET":
            reader = send_held(server, client, "KEYS ?")
        assert writer.is_silent(0.002) and reader.is_silent(0.002)
        release(raw, client)
        assert writer.reply() == expected


def library(result):
    return f"#!lua name=lib\nredis.register_function{{function_name='f', callback=function() return {result} end, flags={{'no-writes'}}}}"


LIBRARY_READS = [*(f"FCALL_RO f 1 {keys_of(shard, 4)[0]}" for shard in range(4)), "FCALL_RO f 2 a b", "FCALL f 0", "FUNCTION LIST WITHCODE",
                 "FUNCTION DUMP"]
INDEX_READS = ["FT._LIST", "FT.INFO idx", "FT.SEARCH idx *", "FT.AGGREGATE alias *", "FT.TAGVALS idx t", "FT.EXPLAIN idx *"]


@pytest.mark.parametrize("shards", [1, 4])
def test_the_reads_of_every_shard_wait_for_a_change_of_what_the_shards_share(new_server, shards):
    server, client, raw = start(new_server, shards, args={"repl-redis-modules": "search"}, options=("capa", "rdb-channel-repl"))
    changes = [(("FUNCTION", "LOAD", library(1)), LIBRARY_READS), (("FUNCTION", "LOAD", "REPLACE", library(2)), LIBRARY_READS),
               (("FUNCTION", "DELETE", "lib"), LIBRARY_READS), (("FT.CREATE", "idx", "SCHEMA", "t", "TAG"), INDEX_READS),
               (("FT.ALIASADD", "alias", "idx"), INDEX_READS), (("FT.DROPINDEX", "idx"), INDEX_READS)]
    for words, reads in changes:
        writer = server.client()
        writer.send(*words)
        wait_until(lambda: info(client, "held_replies") != "0")
        readers = [send_held(server, client, line) for line in reads]
        assert [line for line, reader in zip(reads, readers) if not reader.is_silent(0.001)] == []
        release(raw, client)
        assert writer.reply() in ("OK", b"lib") and not any(is_unconfirmed(reader.reply()) for reader in readers)


def test_redirections_do_not_wait(new_server):
    client = new_server(shards=4, args=ARGS | {"cluster-enabled": "yes", "min-replicas-to-ack": 1}).client()
    assert client("GET", "a").startswith("CLUSTERDOWN")


@SHARD_COUNTS
def test_a_blocked_pop_waits_like_the_push_that_served_it(new_server, shards):
    server, client, raw = start(new_server, shards)
    for line, expected in [("BLPOP a b 0", [b"a", b"x"]), ("BLMOVE a b LEFT LEFT 0", b"x")]:
        popper = server.client()
        popper.send(*line.split())
        wait_for_info(client, "clients", "blocked_clients", 1)
        release(raw, client)
        pusher = send_held(server, client, "RPUSH a x")
        assert popper.is_silent(0.02)
        wait_until(lambda: catch_up(raw, client) or not popper.is_silent(0.002))
        assert (pusher.reply(), popper.reply()) == (1, expected)


@SHARD_COUNTS
def test_after_the_timeout_the_outcome_is_unknown_and_writes_are_refused(new_server, shards):
    server, client, raw = start(new_server, shards)
    writer = send_held(server, client, "SET a 1", "GET old", "MSET b 1 c 1", "GET a")
    wait_until(lambda: int(info(client, "held_replies")) >= 3)
    client("CONFIG", "SET", "min-replicas-ack-timeout", 20)
    replies = [writer.reply() for _ in range(4)]
    assert [is_unconfirmed(reply) for reply in replies] == [True, False, True, True] and replies[1] == b"1"
    assert info(client, "unconfirmed_replies") == "3" and info(client, "repl_ack_mode") == "sync"
    assert (info(client, "errorstat_UNCONFIRMED"), info(client, "total_error_replies")) == ("count=3", "3")
    wait_for_info(client, "replication", "repl_acking_replicas", 0)
    assert client("SET", "refused", 1).startswith("NOREPLICAS")
    assert is_unconfirmed(client("GET", "a"))
    client("CONFIG", "SET", "min-replicas-ack-timeout", 600000)
    catch_up(raw, client)
    assert client("MGET", "a", "refused") == [b"1", None]


@pytest.mark.axes("is_acknowledged")
@pytest.mark.parametrize("is_acknowledged", [True, False])
def test_each_command_of_a_held_pipeline_gets_one_reply(new_server, is_acknowledged):
    server, client, raw = start(new_server, shards=1)
    writer = server.client()
    writer.send_raw(b"INCR a\r\n" * 300)
    wait_for_info(client, "replication", "held_replies", 300)
    if is_acknowledged:
        release(raw, client)
        assert [writer.reply() for _ in range(300)] == [*range(1, 301)]
    else:
        client("CONFIG", "SET", "min-replicas-ack-timeout", 1)
        assert all(is_unconfirmed(writer.reply()) for _ in range(300))
        assert info(client, "unconfirmed_replies") == "300"
    assert writer("PING") == "PONG"


@pytest.mark.axes("appendonly")
@SHARD_COUNTS
@pytest.mark.parametrize("appendonly", ["no", "yes"])
def test_without_replicas_writes_are_refused_and_reads_of_acknowledged_data_continue(new_server, shards, appendonly):
    server, client, raw = start(new_server, shards, args={"appendonly": appendonly})
    client("DEBUG", "SET-ACTIVE-EXPIRE", 0)
    writer = send_held(server, client, "MSETEX 2 lazy 1 active 1 PX 1")
    catch_up(raw, client)
    assert writer.reply() == 1
    raw.close()
    wait_for_info(client, "replication", "repl_acking_replicas", 0)
    assert client("SET", "a", 1).startswith("NOREPLICAS")
    assert "NOREPLICAS" in client("EVAL", "return redis.call('set', 'a', 1)", 0)
    wait_until(lambda: client("GET", "lazy") is None)
    client("DEBUG", "SET-ACTIVE-EXPIRE", 1)
    wait_until(lambda: client("DBSIZE") == 1)
    assert client.pipeline("GET old", "GET active", "PUBLISH channel message") == [b"1", None, 0]
    assert client("EVAL", "return redis.call('get', 'old')", 2, "a", "b") == b"1"


def test_an_eviction_is_a_write_to_its_key(new_server):
    server, client, raw = start(new_server, args={"maxmemory-policy": "volatile-ttl"})
    writer = send_held(server, client, "SET victim 1 EX 1000")
    release(raw, client)
    assert writer.reply() == "OK"
    client("CONFIG", "SET", "maxmemory", 1)
    wait_for_info(client, "stats", "evicted_keys", 1)
    reader = send_held(server, client, "GET victim")
    assert client("GET", "old") == b"1"
    catch_up(raw, client)
    assert reader.reply() is None


def test_only_distinct_servers_count(new_server):
    server, client, first, second = start(new_server, replicas=2)
    again = attach(server, 7000)
    tool = RawReplica(server, announces=("listening-port", 7002))
    nameless = RawReplica(server, announces=("capa", "psync2"))
    writer = send_held(server, client, "SET a 1")
    for raw in (first, again, tool, nameless):
        raw.until("SET a 1")
        raw.ack()
    wait_until(lambda: client("INFO", "replication").count(b",offset=0,") == 1)
    assert writer.is_silent(0.02) and info(client, "repl_acking_replicas") == "2"
    catch_up(second, client)
    assert writer.reply() == "OK"


@pytest.mark.axes("line")
@SHARD_COUNTS
@pytest.mark.parametrize("line", ["REPLICAOF 127.0.0.1 1", "SHUTDOWN NOW"])
def test_held_replies_never_end_as_success_without_an_acknowledgement(new_server, shards, line):
    server, client, _ = start(new_server, shards)
    held = [send_held(server, client, command) for command in ("SET a 1", "MSET b 1 c 1", "COPY old d", "GET a")]
    client.send(*line.split())
    for waiting in held:
        try:
            assert is_unconfirmed(waiting.reply())
        except (Closed, ConnectionError):
            assert line == "SHUTDOWN NOW"
    if line == "SHUTDOWN NOW":
        assert server.terminate() == 0


@SHARD_COUNTS
def test_held_replies_finish_normally_when_the_setting_is_turned_off(new_server, shards):
    server, client, _ = start(new_server, shards)
    held = [send_held(server, client, command) for command in ("SET a 1", "MSET b 1 c 1", "COPY old d", "GET a")]
    assert client("CONFIG", "SET", "min-replicas-to-ack", 0) == "OK"
    assert [waiting.reply() for waiting in held] == ["OK", "OK", 1, b"1"]


@SHARD_COUNTS
def test_replies_stay_held_while_the_aof_is_enabled_rewritten_and_disabled(new_server, shards):
    server, client, raw = start(new_server, shards)
    held = []
    for line in ("CONFIG SET appendonly yes", "BGREWRITEAOF", "CONFIG SET appendonly no"):
        held.append(send_held(server, client, "MSET a 1 b 1 c 1"))
        assert not client.do(line).startswith("ERR")
        wait_until(lambda: info(client, "aof_rewrite_in_progress") == info(client, "aof_rewrite_scheduled") == "0")
    assert all(waiting.is_silent(0.01) for waiting in held)
    release(raw, client)
    assert [waiting.reply() for waiting in held] == ["OK"] * 3


@SHARD_COUNTS
def test_a_new_primary_serves_its_data_once_a_replica_has_it(new_server, shards):
    """It may hold writes that were never acknowledged. The transaction is the one that sentinels send."""
    first = new_server(args=ARGS)
    first.client()("SET", "a", 1)
    server = new_server(shards=shards, args=ARGS | {"replicaof": f"127.0.0.1 {first.port}", "min-replicas-to-ack": 1})
    client = server.client()
    wait_until(lambda: client("GET", "a") == b"1")
    assert client.pipeline("MULTI", "REPLICAOF NO ONE", "CLIENT KILL TYPE pubsub", "EXEC")[-1] == ["OK", 0]
    assert client.pipeline("MULTI", "CONFIG SET hz 100", "EXEC")[-1] == ["OK"]
    reader = send_held(server, client, "GET a")
    start_replica(new_server, server)
    assert reader.reply() == b"1"


def test_a_restarted_primary_serves_its_data_once_a_replica_has_it(new_server):
    server = new_server(shards=4, args=ARGS | {"min-replicas-to-ack": 1})
    reader = send_held(server, server.client(), "GET a")
    start_replica(new_server, server)
    assert reader.reply() is None


@SHARD_COUNTS
def test_failover_and_administration_under_load_leave_no_outcome_unknown(new_server, shards):
    server = new_server(shards=shards, args=ARGS)
    client, writer = server.client(), server.client()
    replica = start_replica(new_server, server, program_under_test(), ARGS)
    wait_for_replicas(client)
    client("CONFIG", "SET", "min-replicas-to-ack", 1)
    keys = [key for shard in range(shards) for key in keys_of(shard, shards)]
    for lines in (["MULTI", "CONFIG SET hz 100", "EXEC"], ["CLIENT PAUSE 5"], ["CLIENT PAUSE 5 WRITE"],
                  ["ACL SETUSER someone"], ["FAILOVER"]):
        for key in keys * 20:
            writer.send("INCR", key)
        assert "OK" in client.pipeline(*lines)
        replies = [writer.reply() for _ in keys * 20]
        assert all(isinstance(reply, int) or reply.startswith("READONLY") for reply in replies), lines
    wait_for_info(replica, "replication", "role", "master")
    assert int(replica("GET", keys[0])) == 80 + sum(isinstance(reply, int) for reply in replies[::len(keys)])


def run_workload(client, seed, pipelines):
    workload = Workload(random.Random(seed), RANDOM_WRITES)
    for _ in range(pipelines):
        workload.run_pipeline(client)


@SHARD_COUNTS
def test_no_reply_to_a_random_workload_waits_for_ever(new_server, shards, seed, long):
    """The replica is Redis 8.8."""
    server = new_server(shards=shards, args=ARGS)
    client = server.client()
    replica = start_replica(new_server, server)
    wait_for_replicas(client)
    client("CONFIG", "SET", "min-replicas-to-ack", 1)
    with ThreadPoolExecutor() as pool:
        runs = [pool.submit(run_workload, server.client(), seed + i, int(15 * long)) for i in range(3)]
        for appendonly in itertools.cycle(("yes", "no")):
            client("CONFIG", "SET", "appendonly", appendonly)
            if not wait(runs, timeout=0.05).not_done:
                break
    assert [run.result() for run in runs] == [None] * 3 and info(client, "unconfirmed_replies") == "0"
    wait_for_replicas(client)
    assert info(replica, "unexpected_error_replies") == "0"
