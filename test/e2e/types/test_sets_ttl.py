"""TTLs of set members, across shards, files and servers.

The behaviour is that of Redis 8.12's t_set.c and its page on sets. RDB types 34 and 35 are built as that file and RedisShake's reader
describe them."""

import contextlib
import random
import struct

import pytest

from support import slot_migration
from support.cluster import create_cluster
from support.fake_primary import FakePrimary
from support.rdb_bytes import dump, length, listpack, rdb_file, record, string
from support.replication import DEBUG, info, start_replica, wait_for_replicas
from support.resp import Error, encode
from support.sample_data import read_set
from support.wait import wait_for_info, wait_until

VERSION, PAST, FAR, NONE = 17, 1000, 4 * 10**12, -1
MEMBERS = [b"", b"0", b"7", b"-300000", *(b"m%d" % i for i in range(8)), b"long" * 50]
KEYS = "abcdef"
# The undeclared keys make the server roll the call back and run it again.
RETRIED = "local reply = redis.call(unpack(ARGV)) for i = 1, 9 do redis.call('GET', 'other' .. i) end return reply"


def small(*items, earliest=FAR):
    return b"\x22" + struct.pack("<q", earliest) + listpack(*items)


def large(members, earliest=PAST):
    """`members` are pairs of a name and an expiry."""
    return b"\x23" + struct.pack("<q", earliest) + length(len(members)) + b"".join(
        length(0 if at == NONE else at - earliest + 1) + string(name) for name, at in members)


def combine(name, sets):
    """The model of SUNIONSTORE, SINTERSTORE and SDIFFSTORE."""
    names = {"SUNION": set.union, "SINTER": set.intersection, "SDIFF": set.difference}[name](*map(set, sets))
    pick = max if name == "SUNION" else min
    return {member: pick((one[member] for one in sets if one.get(member, NONE) != NONE), default=NONE) for member in names}


def change(call, model, rng):
    """Makes one random change. `model` maps each key to its live members and their expiries."""
    key, other = rng.sample(KEYS, 2)
    live, names, at = model[key], rng.sample(MEMBERS, rng.randint(1, 9)), FAR + rng.randrange(3)
    block, before = ("MEMBERS", len(names), *names), dict(live)
    match rng.randrange(10):
        case 0 | 1:
            stored = [(name, rng.choice((PAST, NONE, at))) for name in names]
            assert call("RESTORE", key, 0, dump(large(stored), VERSION), "REPLACE") == "OK"
            model[key] = {name: time for name, time in stored if time != PAST}
        case 2:
            assert call("SADD", key, *names) == len(set(names) - set(live))
            model[key] = dict.fromkeys(names, NONE) | live
        case 3:
            condition, is_met = rng.choice([((), True), (("MNX",), live.keys().isdisjoint(names)), (("MXX",), live.keys() >= set(names))])
            option, kept, time = rng.choice([((), {}, NONE), (("KEEPTTL",), before, NONE), (("PXAT", at), {}, at)])
            live |= dict.fromkeys(names * is_met, time) | kept
            assert call("SADDEX", key, *condition, *option, *block) == (live != before)
        case 4:
            assert call("SPEXPIREAT", key, at, *block) == [1 if name in live else -2 for name in names]
            live |= dict.fromkeys(live.keys() & names, at)
        case 5:
            assert call("SPERSIST", key, *block) == [-2 if name not in live else -1 if live[name] == NONE else 1 for name in names]
            live |= dict.fromkeys(live.keys() & names, NONE)
        case 6:
            assert call("SMOVE", key, other, names[0]) == (names[0] in live)
            model[other] |= {name: live.pop(name) for name in names[:1] if name in live}
        case 7:
            assert len([live.pop(name) for name in call("SPOP", key, 2)]) == min(2, len(before))
        case _:
            name, sources = rng.choice(("SUNION", "SINTER", "SDIFF")), rng.choices(KEYS, k=rng.choice((1, 2, 2, 6)))
            model[key] = combine(name, [model[source] for source in sources])
            assert sorted(call(name, *sources)) == sorted(model[key])
            assert call(name + "STORE", key, *sources) == len(model[key])


def check_a_read(call, model, rng):
    live = model[key := rng.choice(KEYS)]
    match rng.randrange(4):
        case 0:
            assert call("SMISMEMBER", key, *MEMBERS) == [name in live for name in MEMBERS]
        case 1:
            assert len(live.keys() & call("SRANDMEMBER", key, 3)) == min(3, len(live))
        case 2:
            assert sorted(call("SSCAN", key, 0, "COUNT", 100)[1]) == sorted(live)
        case 3:
            assert call("SORT_RO", key, "ALPHA", "LIMIT", 1, 5) == sorted(live)[1:6]


@pytest.mark.parametrize("entries", [128, 2])
def test_a_primary_its_replica_and_its_files_follow_a_model(new_server, entries, seed, long):
    rng, model = random.Random(seed), {key: {} for key in KEYS}
    server = new_server(shards=4, args=DEBUG | {"appendonly": "yes", "set-max-listpack-entries": entries})
    client, replica = server.client(), new_server(shards=2, args=DEBUG | {"replicaof": ["127.0.0.1", server.port]}).client()
    client("DEBUG", "SET-ACTIVE-EXPIRE", 0)
    wait_for_info(replica, "replication", "master_link_status", "up")
    calls = [client, lambda *command: client.pipeline("MULTI", command, "SUNION x y z", "EXEC")[-1][0],
             lambda *command: client("EVAL", RETRIED, 1, command[1], *command)]
    for _ in range(int(40 * long)):
        for _ in range(5):
            change(rng.choice(calls), model, rng)
        check_a_read(rng.choice(calls), model, rng)
        client("SORT", rng.choice(KEYS), "ALPHA", "STORE", "sorted")
        client("INCR", "rounds")
        wait_for_replicas(client)
        check_a_read(replica, model, rng)
        assert client("DEBUG", "DIGEST") == replica("DEBUG", "DIGEST")
        assert [{key: read_set(side, key) for key in KEYS} for side in (client, replica)] == [model, model]
    server.kill()
    client = server.start().client()
    assert client("DEBUG", "RELOAD") == "OK"
    assert {key: read_set(client, key) for key in KEYS} == model
    wait_until(lambda: all(client("SCARD", key) == len(model[key]) for key in KEYS))


def test_active_expiry_is_counted_and_names_the_members(server, client):
    client.pipeline("CONFIG RESETSTAT", "CONFIG SET notify-keyspace-events Ss")
    with server.client() as listener:
        listener("SUBSCRIBE", "__subkeyspace@0__:s")
        client.pipeline("SADDEX s EX 1000 MEMBERS 2 a b", "SPEXPIRE s 1 MEMBERS 1 b", ("SADDEX", "many", "PX", 1, "MEMBERS", 999, *range(999)))
        assert [listener.reply()[2] for _ in range(4)] == [b"sadd|1:a,1:b", b"sexpire|1:a,1:b", b"sexpire|1:b", b"sexpired|1:b"]
    wait_for_info(client, "stats", "expired_subkeys_active", 1000)
    assert (info(client, "expired_subkeys"), info(client, "db0")) == ("1000", "keys=1,expires=0,avg_ttl=0,subexpiry=1")


def test_ttls_are_part_of_the_value(client):
    client("SADD", "plain", *range(1000))
    client.pipeline("COPY plain s", ("SEXPIREAT", "s", FAR // 1000, "MEMBERS", 1000, *range(1000)), "COPY s copy", "RENAME copy moved")
    plain, timed, moved = client("DEBUG", "DIGEST-VALUE", "plain", "s", "moved")
    assert plain != timed == moved and client.do("SEXPIRETIME moved MEMBERS 1 5") == [FAR // 1000]
    assert client.do("STTL plain MEMBERS 1 5") == client.do("SPTTL plain MEMBERS 1 5") == [NONE]
    assert 5000 < client.do("MEMORY USAGE s") - client.do("MEMORY USAGE plain") < 12000


@pytest.mark.parametrize("member, form", [(b"a", small(b"a", FAR)), (b"a" * 9, large([(b"a" * 9, FAR)], FAR))], ids=["34", "35"])
def test_a_dump_needs_the_new_version_only_while_a_member_has_a_ttl(client, member, form):
    client.pipeline("CONFIG SET set-max-listpack-value 8 rdbcompression no", ("SADDEX", "s", "PXAT", FAR, "MEMBERS", 1, member))
    assert client("DUMP", "s")[:-8] == dump(form, VERSION)[:-8]
    client("SPERSIST", "s", "MEMBERS", 1, member)
    assert client("DUMP", "s")[:-8] == dump(b"\2\1" + string(member), 10)[:-8]


def test_damaged_payloads_change_nothing(client):
    valid = [small(b"a", FAR, b"b", 0), large([(b"a", FAR), (b"b", NONE)])]
    damaged = [small(), small(b"a"), small(b"a", FAR, b"b"), small(b"a", b"soon"), small(b"a", -5), small(b"a", 1 << 48), small(b"7", FAR, 7, 0),
               large([]), large([(b"a", FAR), (b"a", NONE)]), large([(b"a", 1 << 48)]), large([(b"a", 1 << 63)]), large([(b"a", 5)], -9),
               large([])[:-1] + length(1 << 40), *(form[:end] for form in valid for end in range(1, len(form)))]
    for form in valid + damaged:
        assert isinstance(client("RESTORE", "s", 0, dump(form, VERSION), "REPLACE"), Error) == (form in damaged), form
        assert read_set(client, "s") == {b"a": FAR, b"b": NONE}


def test_a_replica_of_redis_hides_expired_members_from_clients_but_deletes_none(new_server):
    with contextlib.closing(FakePrimary()) as primary:
        replica = new_server(args={"replicaof": ["127.0.0.1", primary.port]}).client()
        primary.accept()
        primary.send_rdb(rdb_file(VERSION, record(b"s", large([(name, PAST) for name in b"a b c d e".split()]))))
        primary.apply("SREM s a", "SADD s a", f"SADDEX s PXAT {FAR} MEMBERS 1 b", "SPERSIST s MEMBERS 1 c", f"SPEXPIREAT s {FAR} XX MEMBERS 1 d",
                      f"SADDEX s PXAT {PAST} MEMBERS 1 f")
        assert read_set(replica, "s") == {b"a": NONE, b"b": FAR, b"c": NONE, b"d": FAR}
        assert replica.pipeline("SISMEMBER s e", "SCARD s", "REPLICAOF NO ONE") == [0, 6, "OK"]
        wait_until(lambda: replica("SCARD", "s") == 4)


@pytest.mark.parametrize("source", ["primary", "aof"])
@pytest.mark.parametrize("filler", [0, 200], ids=["small", "large"])
def test_a_replayed_command_sees_all_that_its_primary_has_not_deleted(new_server, tmp_path, source, filler):
    """By the replica's clock, the member a, the field f and the keys gone and w_a have expired. On the primary they had not.
    Source: a replica of Redis 8.12.2. It refuses the commands of sorted sets for such a set, so Basalt's rule applies to those."""
    others = [f"m{i}" for i in range(filler)]
    writes = [("SADD", "s", "a", "b", *others), f"SPEXPIREAT s {PAST} MEMBERS 1 a", "SADD t a c", "SADD gone a", f"PEXPIREAT gone {PAST}",
              "HSET h_a f field", f"HPEXPIREAT h_a {PAST} FIELDS 1 f", f"SET w_a key PXAT {PAST}",
              "SDIFFSTORE diff t s", "SINTERSTORE inter s t", "SUNIONSTORE union s t", "SINTERSTORE of_key gone t",
              "SORT s ALPHA LIMIT 0 2 STORE sorted", "SORT s ALPHA LIMIT 0 1 GET h_*->f GET w_* STORE looked_up",
              "ZINTERSTORE zinter 2 t s", "ZDIFFSTORE zdiff 2 t s", "ZUNIONSTORE zunion 1 s",
              "COPY s added", "SADD added a z", "COPY s kept", "SADDEX kept KEEPTTL MEMBERS 2 a z",
              "COPY s from", "SMOVE from moved a",
              *(f"SPERSIST {key} MEMBERS 1 a" for key in ("inter", "union", "moved"))]
    expected = {"SMEMBERS diff": [b"c"], "SMEMBERS inter": [b"a"], "SCARD union": 3 + filler, "SMEMBERS of_key": [b"a"],
                "LRANGE sorted 0 -1": [b"a", b"b"], "LRANGE looked_up 0 -1": [b"field", b"key"],
                "ZRANGE zinter 0 -1": [b"a"], "ZRANGE zdiff 0 -1": [b"c"], "ZCARD zunion": 2 + filler,
                "SMISMEMBER added a z": [0, 1], "SMISMEMBER kept a z": [0, 1], "SMEMBERS moved": [b"a"]}
    if source == "aof":
        (tmp_path / "appendonly.aof").write_bytes(b"".join(encode(*(w.split() if isinstance(w, str) else w)) for w in writes))
        client = new_server(shards=4, data_dir=tmp_path, args={"appendonly": "yes"}).client()
    else:
        with contextlib.closing(FakePrimary()) as primary:
            client = new_server(shards=4, args={"replicaof": ["127.0.0.1", primary.port]}).client()
            primary.accept()
            primary.send_rdb()
            primary.apply(*writes)
    assert {read: client.do(read) for read in expected} == expected


def test_redis_7_gets_a_set_whose_ttls_are_gone_and_prevents_new_ones(new_server):
    server = new_server()
    client = server.client()
    client.pipeline("SADDEX s EX 100 MEMBERS 1 a", "SPERSIST s MEMBERS 1 a")
    replica = start_replica(new_server, server)
    client.pipeline("SADD s b", "SUNIONSTORE t s", "SMOVE s t a")
    wait_for_replicas(client)
    assert all("cannot apply" in reply for reply in client.pipeline("SEXPIRE s 9 MEMBERS 1 b", "SADDEX s EX 9 MEMBERS 1 c"))
    assert [read_set(replica, key) for key in "st"] == [{b"b": NONE}, {b"a": NONE, b"b": NONE}]


def test_a_set_on_flash_returns_for_its_first_ttl(new_server):
    client = new_server(args={"flash-dir": ".", "flash-size": "8mb", "flash-spill-all": "yes", "hz": 100}).client()
    client("SADD", "s", *MEMBERS)
    wait_until(lambda: info(client, "flash_keys") == "1")
    assert client.pipeline("STTL s MEMBERS 1 7", "SPEXPIRE s 1 MEMBERS 1 7") == [[NONE], [1]]
    wait_until(lambda: client("SCARD", "s") == len(MEMBERS) - 1)
    assert info(client, "flash_keys") == "0"


def test_ttls_move_with_a_slot_and_expire_at_the_destination(new_server):
    source, destination = create_cluster(new_server, [None, None])
    source("DEBUG", "SET-ACTIVE-EXPIRE", 0)
    sets = {f"{{b}}{count}": {b"%d" % i: FAR + i for i in range(count)} for count in (3, 3000)}
    for key, members in sets.items():
        assert source("RESTORE", key, 0, dump(large([(b"gone", PAST), *members.items()]), VERSION)) == "OK"
    slot_migration.start(destination)
    slot_migration.wait_for_state(destination, "completed")
    wait_until(lambda: all(destination("SCARD", key) == len(sets[key]) for key in sets))
    assert {key: read_set(destination, key) for key in sets} == sets


def test_expiry_does_not_repeat_a_long_key_name_for_every_few_members(new_server):
    client, key, names = new_server(args=DEBUG | {"appendonly": "yes"}).client(), "k" * 50_000, [b"%d" % i for i in range(1000)]
    payload = dump(large([(b"kept", FAR), *((name, PAST) for name in names)]), VERSION)
    for command in ("SMISMEMBER", key, *names), ("SPERSIST", key, "MEMBERS", 1001, "kept", *names), ("SRANDMEMBER", key), "DEBUG SET-ACTIVE-EXPIRE 1":
        client.pipeline("DEBUG SET-ACTIVE-EXPIRE 0", ("RESTORE", key, 0, payload, "REPLACE"))
        before = int(info(client, "aof_current_size"))
        client.pipeline(command)
        wait_until(lambda: client("SCARD", key) == 1)
        assert int(info(client, "aof_current_size")) - before < 6 * len(key), command[0]
        assert client("DEBUG", "LOADAOF") == "OK" and client("SCARD", key) == 1


def test_a_relative_ttl_counts_from_the_server_clock(client):
    client("SADD", "s", "a")
    before = int(client("TIME")[0])
    assert client("SPEXPIRE", "s", 9_000_000, "MEMBERS", 1, "a") == [1]
    assert before - 1 <= client("SPEXPIRETIME", "s", "MEMBERS", 1, "a")[0] // 1000 - 9000 <= int(client("TIME")[0])


@pytest.mark.parametrize("encode", [lambda rows: small(*(x for row in rows for x in row), earliest=PAST), lambda rows: large(rows)], ids=["rows", "table"])
def test_sorted_set_algebra_reads_the_live_members(new_server, encode):
    """Redis 8.12's page on sets says that it refuses such a set."""
    client = new_server(shards=1, args=DEBUG | {"appendonly": "yes"}).client()
    client.pipeline("DEBUG SET-ACTIVE-EXPIRE 0", ("RESTORE", "s", 0, dump(encode([(b"a", PAST), (b"b", FAR), (b"c", FAR)]), VERSION)), "ZADD z 5 a 5 b")
    assert client.pipeline("SCARD s", "ZUNION 2 s z WITHSCORES", "ZINTER 2 s z", "ZINTERCARD 2 s s", "ZDIFF 2 z s") == [3, b"c 1 a 5 b 6".split(), [b"b"], 2, [b"a"]]
    client.pipeline("ZUNIONSTORE u 1 s", "ZINTERSTORE i 2 s z", "ZDIFFSTORE d 2 z s", "DEBUG LOADAOF")
    assert [client("ZRANGE", key, 0, -1) for key in "uid"] == [[b"b", b"c"], [b"b"], [b"a"]]


def test_a_stored_union_has_no_room_for_expired_members(new_server):
    client = new_server(shards=1, args=DEBUG).client()
    members = [(b"%d" % i, FAR if i < 200 else PAST) for i in range(10_000)]
    client.pipeline("DEBUG SET-ACTIVE-EXPIRE 0", ("RESTORE", "s", 0, dump(large(members), VERSION)))
    assert client.pipeline("SCARD s", "ZUNIONSTORE u 1 s", "ZINTERSTORE i 1 s") == [10_000, 200, 200]
    assert client("MEMORY", "USAGE", "u") < 2 * client("MEMORY", "USAGE", "i")
