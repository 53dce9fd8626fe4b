"""The values of keys that a user may not read decide none of its replies (SECURITY.md)."""

import random
import struct

import pytest

from support.pipelines import run_all as run
from support.replication import DEBUG, start_replica
from support.resp import Error
from support.server import program_under_test
from support.wait import wait_for_info, wait_until

ARGS = DEBUG | {"search-timeout": 0, "hz": 100, "repl-diskless-sync-delay": 0, "save": ""}


def log_in(server, rules, name="u"):
    assert server.client().do(f"ACL SETUSER {name} reset on nopass {rules}") == "OK"
    client = server.client()
    assert client("AUTH", name, "any") == "OK"
    return client


# ---- search ----


@pytest.mark.parametrize("shards", [1, 4])
def test_the_work_on_a_hidden_document_cannot_fail_a_query(new_server, shards):
    server = new_server(shards=shards, args=ARGS)
    admin, user = server.client(), log_in(server, "~app:* +ft.search")
    run(admin, ["FT.CREATE i SCHEMA note TEXT salary NUMERIC", "HSET hr:1 note review salary 73519"])
    costly = "(" + "w'*' " * 6000 + ")=>{$slop:1}"
    within, beyond = (("FT.SEARCH", "i", f"@salary:[0 {bound}] {costly}", "INKEYS", 1, "hr:1", "DIALECT", 2) for bound in (99999, 1))
    assert "too much work" in admin(*within) and admin(*beyond) == [0]
    assert user(*within) == user(*beyond) == [0]


@pytest.mark.parametrize("shards", [1, 3])
def test_a_query_replies_as_if_hidden_documents_did_not_exist(new_server, shards, seed):
    """Including the scores and their order. The reference is an index of only the visible keys."""
    rng, server = random.Random(seed), new_server(shards=shards, args=ARGS)
    admin, user = server.client(), log_in(server, "%R~app:* %W~hr:* +@read")
    words = "run runs running runner walk walks walked tea team green".split()
    text = lambda: " ".join(rng.choices(words, k=rng.randint(1, 6)))
    vector = lambda: struct.pack("<2f", rng.random(), rng.random())
    schema = "SCHEMA a TEXT b TEXT NOSTEM t TAG n NUMERIC v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2"
    run(admin, [f"FT.CREATE mixed {schema}", f"FT.CREATE visible PREFIX 1 app: {schema}"])
    run(admin, [("HSET", f"{rng.choice(['app', 'hr'])}:{n}", "a", text(), "b", text(), "t", text().replace(" ", ","), "n", n, "v", vector())
                for n in range(80)])
    for query in ("*", "running", "run* -tea", '"green tea"', "@b:walks | @t:{te*}", "%teas% ~green", "@t:{run} @n:[20 60]", "*alk*",
                  "*=>[KNN 5 @v $q]", "(tea)=>[KNN 5 @v $q]", "@v:[VECTOR_RANGE 0.1 $q] walk"):
        for scorer in "BM25STD", "BM25", "TFIDF", "DISMAX":
            options = (query, "WITHSCORES", "NOCONTENT", "SCORER", scorer, "LIMIT", 0, 80, "DIALECT", 2, "PARAMS", 2, "q", vector())
            expected = admin("FT.SEARCH", "visible", *options)
            assert isinstance(expected, list) and user("FT.SEARCH", "mixed", *options) == expected, (query, scorer)


def test_ft_info_needs_read_access_to_the_whole_index(new_server):
    """Its counts show which words and values the keys have. Redis 8.8 refuses it too."""
    server = new_server(shards=2)
    run(server.client(), ["FT.CREATE mixed SCHEMA t TAG", "FT.CREATE own PREFIX 1 app: SCHEMA t TAG"])
    user = log_in(server, "~app:* +@search")
    assert user.do("FT.INFO mixed").code == "NOPERM" and isinstance(user.do("FT.INFO own"), list)


def test_search_categories_grant_no_more_than_in_redis(new_server):
    """The members are those that RediSearch 8 registers. `-@write` denies more, so that `+@all -@write` changes nothing."""
    client = new_server().client()
    reads = {"FT.INFO i", "FT._LIST", "FT.EXPLAIN i *", "FT.EXPLAINCLI i *"}
    writes = {"FT.CREATE i SCHEMA t TAG", "FT.ALTER i SCHEMA ADD f TAG", "FT.ALIASADD a i", "FT.ALIASUPDATE a i", "FT.ALIASDEL a",
              "FT.SYNUPDATE i g w", "FT._RESTOREIFNX SCHEMA 24 x"}
    queries, drops = {"FT.SEARCH i *", "FT.AGGREGATE i *", "FT.CURSOR READ i 1", "FT.TAGVALS i t"}, {"FT.DROPINDEX i", "FT.DROP i"}
    queries |= {"FT.HYBRID i SEARCH * VSIM @v $q", "FT.PROFILE i SEARCH QUERY *"}
    every = reads | writes | queries | drops

    def allowed(rules):
        assert client("ACL", "SETUSER", "u", "reset", "~*", *rules.split()) == "OK"
        return {command for command in every if client("ACL", "DRYRUN", "u", *command.split()) == "OK"}

    for rules, expected in {"+@read": queries, "+@write": drops, "+@slow": drops | {"FT._LIST", "FT.TAGVALS i t"}, "+@fast": set(),
                            "+@search": every, "+@all -@write": reads | queries, "+@all -@read": writes | drops,
                            "+@all -@write +@write": every, "+@all -@search": set()}.items():
        assert allowed(rules) == expected, rules
        user = client("ACL", "GETUSER", "u")
        assert allowed(user[user.index(b"commands") + 1].decode()) == expected, f"{rules}, as saved"


# ---- write-only access ----


def test_a_json_write_whose_path_is_a_query_needs_read_access(new_server):
    server = new_server(shards=2)
    admin, user = server.client(), log_in(server, "%W~vault +@json")
    admin("JSON.SET", "vault", "$", '{"token":"k9f3q7","list":[1,2],"a:*":[]}')
    writes = {"ARRAPPEND": [0], "ARRINSERT": [0, 0], "ARRTRIM": [0, 0], "CLEAR": [], "DEL": [], "FORGET": [], "MERGE": [1], "SET": [1],
              "STRAPPEND": ['"x"'], "MSET": [1]}
    for name, arguments in writes.items():
        for path in '$[?(@=~"^k9")]', '.list[?(@>1)]', "$.*", "$..token", "..token", "$.list[0:1]", "$['a','b']", "$['\\'',*]":
            assert user(f"JSON.{name}", "vault", path, *arguments).code == "NOPERM", (name, path)
    assert user.do("JSON.MSET vault $.a 1 vault $.* 1").code == "NOPERM"
    assert "ACL failure" in log_in(server, "%W~vault +@all", "script")("EVAL", "return redis.call('JSON.DEL', 'vault', '$.*')", 0)
    assert user("JSON.ARRAPPEND", "vault", "$['a:*']", 1) == [1]
    assert user("JSON.SET", "vault", "$.list[-1]", '"?"') == user("JSON.SET", "vault", "$.b:c", 1) == "OK"
    assert log_in(server, "~vault +@json")("JSON.ARRAPPEND", "vault", "$[?(@=='k9f3q7')]", 0) == [None]


def test_the_ignore_option_needs_read_access(new_server):
    """The reply of TS.ADD tells whether the newest sample is within that threshold."""
    user = log_in(new_server(), "%W~t +@timeseries")
    for command in "TS.CREATE t", "TS.ADD t 1 5", "TS.ALTER t", "TS.INCRBY t 1", "TS.DECRBY t 1":
        assert user.do(f"{command} IGNORE 100 3").code == "NOPERM" and not isinstance(user.do(command), Error), command


def test_a_write_that_returns_stored_values_needs_read_access(new_server):
    """The key does not exist: only the permission is checked."""
    user = log_in(new_server(), "%W~k +@all")
    for command in "XCLAIM k g justid 0 1-1", "XAUTOCLAIM k g c 0 0", "ZADD k XX INCR 1 m":
        assert user.do(command).code == "NOPERM", command
    assert user.do("XCLAIM k g c 0 1-1 JUSTID").code == user.do("XAUTOCLAIM k g c 0 0 JUSTID").code == "NOGROUP"
    assert user.do("ZADD k XX 1 incr 2 m") == 0


def test_describing_a_probabilistic_value_needs_read_access(new_server):
    user = log_in(new_server(), "%W~k +@all")
    for command in "BF.CARD", "BF.INFO", "BF.DEBUG", "CF.INFO", "CF.DEBUG", "CMS.INFO", "TDIGEST.INFO", "TOPK.INFO":
        assert user(command, "k").code == "NOPERM", command


# ---- TEMPORARY indexes ----


def wait_for_expiry(client):
    wait_until(lambda: client("FT._LIST") == [])
    return sorted(client("KEYS", "*"))


def create_temporary(client, name, seconds=1):
    return client("FT.CREATE", name, "TEMPORARY", seconds, "PREFIX", 1, name, "SCHEMA", "t", "TAG")


@pytest.mark.parametrize("shards", [1, 3])
def test_a_temporary_index_needs_permission_to_drop_it(new_server, shards):
    server = new_server(shards=shards)
    admin, user = server.client(), log_in(server, "~* +@search -@dangerous")
    assert "FT.DROPINDEX, as TEMPORARY does" in create_temporary(user, "i")
    assert admin.do("ACL LOG")[0][3:8:4] == [b"command", b"ft.dropindex"]
    assert create_temporary(admin, "i", 9000) == "OK" and user.do("FT.ALTER i SCHEMA ADD x TAG").code == "NOPERM"
    assert "PAYLOAD_FIELD is not supported" in admin.do("FT.CREATE j TEMPORARY 1 PAYLOAD_FIELD basalt-creator:u SCHEMA t TAG")


@pytest.mark.parametrize("shards", [1, 3])
def test_an_expiry_deletes_keys_only_if_the_creator_still_may(new_server, shards):
    server = new_server(shards=shards, args=ARGS)
    admin = server.client()
    run(admin, ["DEBUG PAUSE-CRON 1"])
    changes = {"allowed": "SETUSER {} >new", "deleted": "DELUSER {}", "off": "SETUSER {} off", "command": "SETUSER {} -ft.dropindex",
               "pattern": "SETUSER {} resetkeys %R~*", "nested": "DELUSER {}"}
    for name, change in changes.items():
        user = log_in(server, "~* &* +@all", name)
        create = f"FT.CREATE {name} TEMPORARY 1 PREFIX 1 {name} SCHEMA t TAG"
        run(user, ["MULTI", create, "EXEC"] if name == "nested" else [create])
        run(admin, ["ACL " + change.format(name), f"HSET {name} t a"])
    user = log_in(server, "~* &* +@all")
    run(user, ["HSET own t a", ("EVAL", "return redis.call(unpack(ARGV))", 0, *"FT.CREATE own TEMPORARY 1 PREFIX 1 own SCHEMA t TAG".split())])
    run(admin, ["DEBUG PAUSE-CRON 0"])
    assert wait_for_expiry(admin) == sorted(name.encode() for name in changes if name != "allowed")
    wait_until(lambda: "its keys are kept: its creator 'deleted'" in server.log())


def test_a_promoted_replica_checks_the_creator(new_server):
    """It gets two indexes with the full sync, and two in the stream. It has only one of the two users."""
    primary = new_server(shards=2, args=ARGS)
    run(primary.client(), ["DEBUG PAUSE-CRON 1"])
    users = {name: log_in(primary, "~* +@all", name) for name in ("known", "unknown")}

    def create_all(suffix):
        for name, user in users.items():
            run(user, [f"HSET {name}{suffix} t a"])
            assert create_temporary(user, name + suffix) == "OK"

    create_all(":saved")
    replica = start_replica(new_server, primary, program_under_test(), ARGS)
    wait_for_info(replica, "replication", "master_link_status", "up")
    create_all(":streamed")
    wait_until(lambda: b"unknown:streamed" in [name.encode() for name in replica("FT._LIST")])
    run(replica, ["ACL SETUSER known on ~* +@all", "REPLICAOF NO ONE"])
    assert wait_for_expiry(replica) == [b"unknown:saved", b"unknown:streamed"]
