"""What module types share, shown with the toy type of debug builds. The replies have the form that Redis 8.8.0 gives for vector sets."""

import functools
import hashlib
import struct

import pytest

from support.cluster import create_cluster
from support.failpoints import failpoint_program
from support.replication import DEBUG, RawReplica, info
from support.resp import Error
from support.server import NEWER_PEERS, REDIS
from support.wait import wait_for_info, wait_until

LETTERS = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
COUNT, TOTAL, UNIT, COUNTERS = b"\x02\x03", b"\x04" + struct.pack("<d", 1), b"\x05\x05count", b"\x05\x03\x00\x01\x00"
REDIS_8 = ("capa", "rdb-channel-repl")


def payload(version, *fields):
    name = sum(LETTERS.index(letter) << 6 * i for i, letter in enumerate(reversed("Toy-type_")))
    return b"\x07\x81" + struct.pack(">Q", name << 10 | version) + b"".join(fields) + b"\x00\x0a\x00" + bytes(8)


def module_digest(*sequences):
    """The digest of a value whose module adds these sequences of strings."""
    def xor(digest, data):
        return bytes(a ^ b for a, b in zip(digest, hashlib.sha1(data).digest()))

    def mix(strings):
        return functools.reduce(lambda digest, text: hashlib.sha1(xor(digest, text)).digest(), strings, bytes(20))

    return xor(mix([struct.pack(">I", 5)]), functools.reduce(xor, map(mix, sequences), bytes(20))).hex()


@pytest.fixture
def toy(new_server):
    server = new_server(program=failpoint_program(), shards=2, args=DEBUG | {"notify-keyspace-events": "Kd"})
    assert server.client().pipeline("TOY.RESIZE t 3", "TOY.INCR t 1") == ["OK", 1]
    return server


def test_introspection_events_directives_and_errors(toy):
    client, subscriber = toy.client(), toy.client()
    assert client.pipeline("TYPE t", "OBJECT ENCODING t", "SCAN 0 TYPE TOY-TYPE_ COUNT 1000") == ["Toy-type_", b"raw", [b"0", [b"t"]]]
    assert "distrib" not in str(client.do("INFO keysizes"))
    modules = client.do("MODULE LIST")
    assert [b"name", b"toys", b"ver", 10203, b"path", b"", b"args", []] in modules and modules in client.do("HELLO 2")
    assert b"module:name=toys,ver=10203," in client.do("INFO modules")
    assert "can't be unloaded" in client.do("MODULE UNLOAD toys")
    assert client.do("COMMAND LIST FILTERBY MODULE TOYS") == client.do("ACL CAT toy") == [b"toy.get", b"toy.incr", b"toy.resize"]
    assert client.do("COMMAND INFO toy.get")[0][2] == ["readonly", "module", "fast"]
    assert client.do("COMMAND DOCS toy.get")[1][4:10] == [b"group", b"module", b"complexity", b"O(1)", b"module", b"toys"]
    subscriber("SUBSCRIBE", "__keyspace@0__:t")
    assert client.pipeline("CONFIG SET toy-resize grow", "TOY.RESIZE t 2", "TOY.RESIZE t 4", "TOY.INCR t 3") == [
        "OK", Error("TOY: invalid number of counters"), "OK", 1]
    assert subscriber.read()[2] == b"toy.incr"
    assert info(client, "errorstat_TOY_") == "count=1"


def test_a_directive_that_holds_a_double(new_server, tmp_path):
    """The errors and the cap are those of bf-error-rate in Redis 8.8.0."""
    path = tmp_path / "toy.conf"
    path.write_text("toy-ratio 1e-3\n")
    client = new_server(program=failpoint_program(), config_file=path).client()
    for text in "0", "1", "-0.1", "inf":
        assert "Value for `toy-ratio` must be in the range (0.000000, 1.000000) (hint: " in client("CONFIG", "SET", "toy-ratio", text)
    for text in "", "nan", " 0.1", "0.1x":
        assert client("CONFIG", "SET", "toy-ratio", text).endswith("Invalid value for `toy-ratio` (hint: use a decimal number; the default is 0.01)")
    assert client.do("CONFIG GET toy-ratio")[1] == b"0.001"
    for text, shown in ("0.9", "0.25"), ("1e-300", "1e-300"), ("0.12345678901234568", "0.12345678901234568"):
        assert client.pipeline(f"CONFIG SET toy-ratio {text}", "CONFIG REWRITE", "CONFIG GET toy-ratio")[2][1] == shown.encode()
        assert f"toy-ratio {shown}\n" in path.read_text()


def test_the_digest_is_composed_as_in_redis(toy):
    """Redis 8.8.0 gives the first for VADD v VALUES 2 1 2 a: the count and dimension, then the quantized vector and its name."""
    assert module_digest([b"1", b"2"], [bytes([63, 127]), b"a"]) == "229d506d913ac982a028e098df4c8948875e38b3"
    assert toy.client().do("DEBUG DIGEST-VALUE t") == [module_digest([b"\0\1\0"])]


def test_payloads_are_validated(toy):
    client, valid = toy.client(), payload(2, COUNT, TOTAL, UNIT, COUNTERS)
    assert client("DUMP", "t")[:-8] == valid[:-8]
    for dump in payload(1, COUNT, UNIT, COUNTERS), valid, payload(3, COUNT, TOTAL, COUNTERS):
        assert client.pipeline(("RESTORE", "r", 0, dump, "REPLACE"), "TOY.GET r 1") == ["OK", 1]
    for version in 0, 4:
        assert f"has encoding {version} of the module type 'Toy-type_'" in client("RESTORE", "x", 0, payload(version, COUNT))
    damaged = [valid[:end] + valid[-10:] for end in range(10, len(valid) - 10)]
    damaged += [payload(2, *fields) for fields in ((TOTAL, COUNT, UNIT, COUNTERS), (b"\x02\x04", TOTAL, UNIT, COUNTERS),
                (b"\x02\x81" + b"\xff" * 8, TOTAL, UNIT, COUNTERS), (COUNT, TOTAL, UNIT, COUNTERS, COUNT))]
    assert set(client.pipeline(*(("RESTORE", "x", 0, dump) for dump in damaged))) == {Error("ERR Bad data format")}


@pytest.mark.parametrize("write", ["TOY.INCR t 0", "COPY t u"])
def test_a_replica_gets_the_type_only_if_its_module_is_listed(toy, write):
    client = toy.client()
    client("CONFIG", "SET", "repl-redis-modules", "other TOYS")
    redis = RawReplica(toy, options=REDIS_8)
    client.do(write)
    assert redis.writes(client)[-1].startswith(("TOY.INCR t 0", "RESTORE u"))
    client.pipeline("DEL u", ("CONFIG", "SET", "repl-redis-modules", "toy"), write)
    wait_for_info(client, "replication", "connected_slaves", 0)
    assert "'toys', add that to repl-redis-modules" in RawReplica(toy, options=REDIS_8).reply


@pytest.mark.parametrize("options", [(), ("version", "9.1.0")])
def test_listing_the_module_does_not_help_redis_7_or_valkey(toy, options):
    toy.client().do("CONFIG SET repl-redis-modules toys")
    assert "only Redis 8 can have" in RawReplica(toy, options=options).reply


def test_the_modules_need_no_quotes_in_a_file(new_server, tmp_path):
    (tmp_path / "modules.conf").write_text("repl-redis-modules vectorset bf ReJSON\n")
    client = new_server(args={"include": tmp_path / "modules.conf"}).client()
    assert client.do("CONFIG GET repl-redis-modules")[1] == b"vectorset bf ReJSON"


@pytest.mark.axes("shard_streams")
@pytest.mark.parametrize("shard_streams", ["yes", "no"])
def test_a_chained_replica_gets_the_type_only_if_its_own_primary_lists_the_module(toy, new_server, shard_streams):
    client = toy.client()
    client.do(f"CONFIG SET repl-redis-modules toys repl-shard-streams {shard_streams}")
    relay = new_server(program=failpoint_program(), shards=2, args={"replicaof": f"127.0.0.1 {toy.port}"})
    middle = relay.client()
    wait_for_info(middle, "replication", "master_link_status", "up")
    middle.do("CONFIG SET repl-redis-modules toys")
    redis = RawReplica(relay, options=REDIS_8)
    client.do("TOY.INCR t 0")
    assert redis.writes(client)[-1] == "TOY.INCR t 0"
    middle.do("CONFIG SET repl-redis-modules other")
    client.do("TOY.INCR t 2")
    assert b"TOY.INCR\r\n" not in redis.file  # reads until it is disconnected
    wait_until(lambda: "repl-redis-modules" in relay.log())
    assert "repl-redis-modules" in RawReplica(relay, options=REDIS_8).reply


@pytest.mark.parametrize("peer", [peer for peer in NEWER_PEERS if peer.endswith("redis-server")])
def test_slots_do_not_move_to_a_redis_without_the_module(new_server, peer):
    source, dest = create_cluster(new_server, [failpoint_program(), peer])
    source("TOY.RESIZE", "{b}t", 3)
    dest("CLUSTER", "MIGRATION", "IMPORT", 3300, 3300)
    wait_until(lambda: "not in repl-redis-modules" in source.server.log())
    assert source("TOY.GET", "{b}t", 0) == 0


def test_migrate_keeps_a_key_that_the_target_cannot_load(toy, new_server):
    client, redis = toy.client(), new_server(program=REDIS)
    assert "Bad data format" in client("MIGRATE", "127.0.0.1", redis.port, "t", 0, 20000)
    assert client.do("TOY.GET t 1") == 1
