"""A small command on large values adds as few bytes to the replication stream and the AOF as in Redis 8.8.0."""

import contextlib
import random
import signal

import pytest

from support.cluster import create_cluster
from support.fake_primary import FakePrimary
from support.reference import find_peer
from support.replication import DEBUG, PEERS, RawReplica, assert_equal_data, info, replicate_from, start_replica, wait_for_replicas
from support.resp import Error, encode, split_line
from support.server import NEWER_PEERS
from support.wait import let_time_pass, suspend, wait_until

REDIS_8 = find_peer("Redis server v=8.8.")
ARGS = DEBUG | {"shutdown-timeout": 0, "repl-ping-replica-period": 3600, "repl-diskless-sync-delay": 0}
LARGE = 20_000

# Each row is a command and what the stream carries in its place, if that differs. @ precedes a key.
COMMANDS = """
COPY @set @1; COPY @set @2 DB 1; RENAME @1 @3; RENAMENX @3 @4; MOVE @4 2; SUNIONSTORE @5 @set @none; SINTERSTORE @6 @set @5
SDIFFSTORE @7 @set @none; ZUNIONSTORE @z 1 @set; ZINTERSTORE @8 2 @z @set WEIGHTS 2 3; ZDIFFSTORE @9 2 @z @none
ZRANGESTORE @10 @z 1 -1; ZRANGESTORE @11 @z - + BYLEX; BITOP NOT @12 @str; BITOP XOR @13 @str @12; PFMERGE @14 @hll; PFADD @hll x
SORT @set STORE @15; SORT @set BY nosort STORE @16; SORT @set BY @w* STORE @17; SORT @set BY @w* ALPHA DESC STORE @18
SORT @set GET @w* GET # STORE @19; GEOSEARCHSTORE @20 @geo FROMLONLAT 1 1 BYRADIUS 900 km
GEOSEARCHSTORE @21 @geo FROMLONLAT 1 1 BYBOX 900 900 km COUNT 400 STOREDIST; GEORADIUS @geo 1 1 900 km STORE @22
GEORADIUSBYMEMBER @geo 0 900 km STOREDIST @23; LMOVE @list @24 LEFT RIGHT; RPOPLPUSH @24 @list => LMOVE @24 @list RIGHT LEFT
BLMOVE @list @25 RIGHT LEFT 0 => LMOVE @list @25 RIGHT LEFT; APPEND @str x; SETRANGE @str 9 x; SETBIT @str 900000 1
BITFIELD @str INCRBY u8 0 1; LINSERT @15 BEFORE 7 x; LTRIM @15 1 -2; LPOP @15 100; ZPOPMIN @z 100; ZREMRANGEBYRANK @z 0 100
GETEX @str PXAT 8000000000000 => PEXPIREAT @str 8000000000000; GETDEL @12 => DEL @12; XTRIM @stream MAXLEN = 1
"""
NEWER_COMMANDS = """
BITOP DIFF @30 @str @13; BITOP DIFF1 @31 @str @13; BITOP ANDOR @32 @str @13; BITOP ONE @33 @str @13
ZUNIONSTORE @34 2 @z @set AGGREGATE COUNT; ZINTERSTORE @35 2 @z @set AGGREGATE COUNT
"""


def rows(table, tag):
    for row in table.strip().replace("\n", "; ").replace("@", tag).split("; "):
        line, _, sent = row.partition(" => ")
        yield split_line(line), split_line(sent or line)


def fill(client, tag=""):
    rng, numbers = random.Random(1), range(500)
    client.pipeline(
        ("SADD", f"{tag}set", *numbers), ("MSET", *(x for n in numbers for x in (f"{tag}w{n}", rng.random()))),
        ("SET", f"{tag}str", rng.randbytes(LARGE)), ("RPUSH", f"{tag}list", *(rng.randbytes(LARGE) for _ in range(3))),
        ("PFADD", f"{tag}hll", *range(5000)), ("GEOADD", f"{tag}geo", *(x for n in numbers for x in (rng.random(), rng.random(), n))),
        *(("XADD", f"{tag}stream", n + 1, "f", rng.randbytes(LARGE)) for n in range(3)))


def growth(client, args):
    """The bytes that a command adds to the stream."""
    client.do("SET in-database-0 1")
    before = int(info(client, "master_repl_offset"))
    assert not isinstance(reply := client(*args), Error), (args, reply)
    return int(info(client, "master_repl_offset")) - before


def measure(server, table, padding=0):
    """Returns the rows whose growth is not the size of their command, plus at most `padding`."""
    client = server.client()
    sizes = ((args, growth(client, args), len(encode(*sent))) for args, sent in rows(table, ""))
    return {b" ".join(args).decode(): size - expected for args, size, expected in sizes if not 0 <= size - expected <= padding}


@pytest.mark.skipif(not REDIS_8, reason="needs Redis 8.8")
def test_the_table_has_the_sizes_of_redis(new_server):
    redis = new_server(program=REDIS_8, args=ARGS)
    fill(redis.client())
    _replica = RawReplica(redis)
    extra = measure(redis, COMMANDS + NEWER_COMMANDS.lstrip())
    assert all(abs(size) <= 20 for size in extra.values()), extra  # it keeps RPOPLPUSH, and sends UNLINK for DEL


@pytest.mark.axes("peer")
@pytest.mark.parametrize("shards, peer", [*zip([4, 1, 16], PEERS), (4, None)])
def test_replicas_get_the_command_and_compute_the_same_result(new_server, shards, peer):
    """Only a replica that may lack an option gets the result. With shard streams, the offset allows for a MULTI and a SELECT."""
    padding = 0 if peer else 128
    server = new_server(shards=shards, args=ARGS | {"repl-redis8-version": "8.8"})
    client = server.client()
    fill(client)
    replica = start_replica(new_server, server, peer)
    wait_for_replicas(client)
    assert measure(server, COMMANDS, padding) == {}
    assert len(measure(server, NEWER_COMMANDS, padding)) == (0 if peer in (None, REDIS_8) else 6)
    wait_for_replicas(client)
    assert_equal_data(client, replica)
    assert info(client, "sync_full") == "1"


@pytest.mark.own_shards("needs its keys or clients on certain shards")
@pytest.mark.axes("tag")
@pytest.mark.parametrize("shards, tag", [(1, ""), (4, "{a}"), (16, "{a}")])
def test_the_aof_gets_the_command_if_its_keys_share_a_shard(new_server, shards, tag):
    server = new_server(shards=shards, args=ARGS | {"appendonly": "yes"})
    client = server.client()
    fill(client, tag)
    table = list(rows(COMMANDS + NEWER_COMMANDS.lstrip(), tag))
    client.pipeline(*(args for args, _ in table))
    digest = client.do("DEBUG DIGEST")
    server.kill()
    log = b"".join(path.read_bytes() for path in server.data_dir.rglob("*.seg"))
    assert [sent for _, sent in table if encode(*sent) not in log] == []
    assert server.start(shards=3).client().do("DEBUG DIGEST") == digest


@pytest.mark.parametrize("lines", [
    "SORT set BY none* ALPHA STORE d", "GEOADD geo 1 1 a 1 1 b; GEORADIUS geo 1 1 900 km COUNT 1 STORE d",
    "GEORADIUS geo 1 1 900 km COUNT 9 ANY STORE d", "GEOSEARCHSTORE d geo BYPOLYGON 3 0 0 0 1 1 1",
    "SET w7 0x10; SORT set BY w* STORE d", "SET w7 1e-320; SORT set BY w* STORE d",
    "DEBUG SET-ACTIVE-EXPIRE 0; HSETEX h7 PX 1 FIELDS 1 f 9; DEBUG SLEEP 0.003; SORT set BY h*->f STORE d"])
def test_a_result_that_redis_may_compute_differently_is_sent(new_server, lines):
    server = new_server(shards=4, args=ARGS | {"repl-unidentified-version": "8.8"})
    client, raw = server.client(), RawReplica(server)
    fill(client)
    for line in lines.split("; "):
        client.do(line)
    assert raw.writes(client)[-1].startswith("RESTORE d ")


def test_a_replica_that_could_still_resume_counts_until_the_backlog_has_passed_it(new_server):
    server = new_server(args=ARGS | {"repl-redis8-version": "8.8", "repl-backlog-size": 5 * LARGE})
    client, diff = server.client(), split_line("BITOP DIFF d str none")
    fill(client)
    old, _new = RawReplica(server), RawReplica(server, options=("capa", "rdb-channel-repl"))
    old.close()
    assert growth(client, diff) > LARGE
    assert any(growth(client, diff) == len(encode(*diff)) for _ in range(50))
    old = RawReplica(server)
    assert growth(client, diff) > LARGE and old.writes(client)[-1].startswith("SET d ")


def test_a_stock_replica_at_the_end_of_a_chain_gets_the_result(new_server):
    chain = [new_server(args=ARGS) for _ in range(3)]
    clients = [server.client() for server in chain]
    for primary, replica in zip(chain, clients[1:]):
        replicate_from(replica, primary.port)
    last = RawReplica(chain[-1])
    for primary in (clients[1], clients[0]):  # the news travels with the acknowledgements
        clients[0].do("SET a y")
        offset = int(info(clients[0], "master_repl_offset"))
        wait_until(lambda: int(info(primary, "slave0").split("offset=")[1].split(",")[0]) >= offset)
    clients[0].do("SET a y")
    clients[0].do("INFO")  # its round tells the shards
    clients[0].do("BITOP DIFF d a none")
    assert last.writes(clients[0])[-1] == "SET d y"


@pytest.mark.parametrize("line, header", [("BITOP DIFF d a none", b"REDIS0012"), ("XTRIM s MAXLEN 0 ACKED", b"REDIS0014"),
                                          ("ZUNIONSTORE d 1 z AGGREGATE COUNT", b"REDIS0012")])
def test_a_relayed_store_does_not_check_for_redis_8_8(new_server, line, header):
    """Redis 8.0 to 8.6 delete their data before they reject RDB version 14."""
    middle, options = new_server(args=ARGS), ("capa", "rdb-channel-repl")
    with contextlib.closing(FakePrimary()) as primary:
        middle.client()("REPLICAOF", "127.0.0.1", primary.port)
        primary.accept()
        primary.send_rdb()
        primary.apply("GEOADD g 1 1 one")
        chained = RawReplica(middle, options=options)
        primary.apply("GEOSEARCHSTORE d g FROMMEMBER one BYRADIUS 1 km")
        assert chained.command().startswith("GEOSEARCHSTORE")
        primary.apply("MULTI", line, "EXEC")
        assert b"MULTI" not in chained.file.read()
        assert RawReplica(middle, chained.replid, chained.offset + 1, options).rdb[:9] == header


def test_a_write_that_was_not_propagated_affects_only_the_keys_of_its_slot(new_server):
    server = new_server(shards=4, args=ARGS)
    client, _raw = server.client(), RawReplica(server)
    fill(client)
    client("EVAL", "redis.set_repl(redis.REPL_NONE) redis.call('COPY', KEYS[1], KEYS[2])", 2, "str", "local")
    assert growth(client, ("RENAME", "list", "a")) == len(encode("RENAME", "list", "a"))
    assert growth(client, ("RENAME", "local", "b")) > LARGE


@pytest.mark.axes("peer")
@pytest.mark.parametrize("peer", [None, *NEWER_PEERS])
def test_hpersist_sends_no_value_and_works_on_a_replica_that_is_late(new_server, peer):
    server = new_server(args=ARGS)
    client, replica = server.client(), start_replica(new_server, server, peer)
    client("HSET", "h", "f", "x" * LARGE)
    wait_for_replicas(client)
    process = new_server.made[-1].process
    suspend(process)
    before = int(info(client, "master_repl_offset"))
    assert client.pipeline("MULTI", "HPEXPIRE h 50 FIELDS 1 f", "HPERSIST h FIELDS 1 f", "EXEC")[-1] == [[1], [1]]
    assert int(info(client, "master_repl_offset")) - before < 300
    let_time_pass(0.06, "the former TTL runs out")
    process.send_signal(signal.SIGCONT)
    wait_for_replicas(client)
    assert replica.do("HTTL h FIELDS 1 f") == [-1]


@pytest.mark.axes("peer")
@pytest.mark.parametrize("peer", PEERS[:2])
def test_in_a_cluster_sort_with_by_or_get_needs_a_newer_replica(new_server, peer):
    """A Redis 7.0.15 replica refuses both, even `GET #`."""
    primary, replica = create_cluster(new_server, 1, [peer])
    fill(primary.client, "{a}")
    primary.client.pipeline("SORT {a}set GET # STORE {a}1", "SORT {a}set BY {a}w* STORE {a}2")
    wait_for_replicas(primary.client)
    assert (info(replica, "unexpected_error_replies"), replica("DBSIZE")) == ("0", primary("DBSIZE"))
    assert (b"cmdstat_sort" in replica("INFO", "commandstats")) == (peer == REDIS_8)
