"""Random documents, changes and queries. Each result must be that of a scan of the keys, and the same with any number of shards.

The scan reads the keys from the server, so it needs no model of the commands that change them.
"""

import json
import math
import random
import struct
from collections import Counter

import pytest

from support.pipelines import run_all as run
from support.replication import DEBUG, info
from support.resp import Error, info_dict
from support.wait import wait_for_info, wait_until

ARGS = DEBUG | {"search-timeout": 0, "repl-diskless-sync-delay": 0, "hz": 100, "save": ""}
WORDS = ["ant", "antic", "bee", "beet", "cat", "catch", "dog", "elk", "fox", "gnu"]  # no two have the same stem
TAGS = ["red", "green", "grey", "blue", "black"]
KEYS = [f"doc:{i}" for i in range(150)] + [f"other:{i}" for i in range(10)]
FIELDS = {"title": "TEXT WEIGHT 2", "body": "TEXT", "tag": "TAG INDEXMISSING", "n": "NUMERIC SORTABLE", "place": "GEO",
          "v": "VECTOR {} 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2"}
CREATE = ["FT.CREATE hash PREFIX 1 doc: SCHEMA " + " ".join(f"{name} {kind}" for name, kind in FIELDS.items()).format("FLAT"),
          "FT.CREATE json ON JSON PREFIX 1 doc: SCHEMA " + " ".join(f"$.{name} AS {name} {kind}" for name, kind in FIELDS.items()).format("HNSW")]
KM_PER_DEGREE = 111.2
SHORT_TTL_MS = 2
# The replies decide which keys come next, so an attempt on too few shards is rolled back.
SCRIPT = """for _, key in ipairs(ARGV) do
              if redis.call('TYPE', key).ok == 'hash' then redis.call('HINCRBY', key, 'n', 1)
              else redis.pcall('JSON.NUMINCRBY', key, '$.n', 1) end
            end"""


# ---- documents and changes ----

def random_value(rng, field):
    if field in ("title", "body"):
        return " ".join(rng.choices(WORDS, k=rng.randint(1, 5)))
    return {"tag": rng.sample(TAGS, rng.randint(1, 2)), "n": rng.randint(-20, 20), "place": f"{rng.randrange(10)},0",
            "v": [rng.randint(-30, 30), rng.randint(-30, 30)]}[field]


def in_hash(field, value):
    return ",".join(value) if field == "tag" else struct.pack("<2f", *value) if field == "v" else value


def from_hash(field, data):
    return struct.unpack("<2f", data) if field == "v" else int(data) if field == "n" else data.decode().split(",") if field == "tag" else data.decode()


def random_change(rng, dumps):
    """Returns commands, which may fail."""
    key, other, field = rng.choice(KEYS), rng.choice(KEYS), rng.choice(list(FIELDS))
    document = {name: random_value(rng, name) for name in FIELDS if name == field or rng.random() < 0.85}
    if rng.random() < 0.3:
        return [("DEL", key), rng.choice([("JSON.SET", key, "$", json.dumps(document)),
                                          ("HSET", key, *(word for name in document for word in (name, in_hash(name, document[name]))))])]
    if rng.random() < 0.1:
        inner = [command for _ in range(3) for command in random_change(rng, dumps) if command[0] not in ("MULTI", "EXEC")]
        return [("MULTI",), *inner, ("EXEC",)]
    return rng.choice([
        [("HSET", key, field, in_hash(field, document[field])), ("JSON.SET", key, f"$.{field}", json.dumps(document[field]))],
        [("HDEL", key, field), ("JSON.DEL", key, f"$.{field}")],
        [("HGETDEL", key, "FIELDS", 1, field), ("JSON.ARRAPPEND", key, "$.tag", json.dumps(rng.choice(TAGS)))],
        [("JSON.MERGE", key, "$", json.dumps(document))],
        [("JSON.MSET", key, "$", json.dumps(document), other, "$", json.dumps(document))],
        [("RENAME", key, other)], [("COPY", key, other, "REPLACE")],
        [rng.choice([("UNLINK", key, other), ("MSET", key, 1, other, 1), ("SUNIONSTORE", key, "none"), ("PEXPIREAT", key, 1)])],
        [("MOVE", key, 1), ("SELECT", 1), ("MOVE", other, 0), ("SELECT", 0)],
        [("EXPIRE", key, 100000), ("HEXPIRE", other, 100000, "FIELDS", 1, field)],
        [("RESTORE", key, 0, rng.choice(dumps), "REPLACE")],
        [("EVAL", SCRIPT, 1, key, key, *rng.sample(KEYS, 3))],
    ])


def delete_expired_fields(client):
    """As in Redis 8.8, a hash exists until its last field is deleted, and active expiry does that at no fixed time."""
    for db in 1, 0:
        client.pipeline(("SELECT", db), *[("HMGET", key, *FIELDS) for key in KEYS])


def change(rng, clients, count):
    """Makes the same changes on each server, and waits until the short TTLs have passed."""
    if len(clients) > 1:
        for client in clients:
            delete_expired_fields(client)
    dumps = [dump or b"" for dump in clients[0].pipeline(*[("DUMP", key) for key in rng.sample(KEYS, 5)])]
    commands = [command for _ in range(count) for command in random_change(rng, dumps)]
    commands.append(("DEBUG", "SET-ACTIVE-EXPIRE", rng.randrange(2)))
    for key in rng.sample(KEYS, 8):
        commands.append(("PEXPIRE", key, SHORT_TTL_MS) if rng.random() < 0.3 else ("HPEXPIRE", key, SHORT_TTL_MS, "FIELDS", 1, rng.choice(list(FIELDS))))
    for client in clients:
        client.pipeline(*commands)
        client("SET", "timer", 1, "PX", 2 * SHORT_TTL_MS)
    wait_until(lambda: not any(client("EXISTS", "timer") for client in clients))


def scan(client):
    """Returns {index: {key: document}}."""
    keys = sorted(key.encode() for key in KEYS if key.startswith("doc:"))
    hashes, texts = (zip(keys, client.pipeline(*[(name, key) for key in keys])) for name in ("HGETALL", "JSON.GET"))
    return {"hash": {key: {name.decode(): from_hash(name.decode(), data) for name, data in zip(pairs[::2], pairs[1::2])}
                     for key, pairs in hashes if pairs and not isinstance(pairs, Error)},
            "json": {key: json.loads(text) for key, text in texts if isinstance(text, bytes)}}


# ---- queries ----

def random_filter(rng, depth=0):
    """Returns a query and its predicate."""
    if depth < 3 and rng.random() < 0.5:
        (left, is_left), (right, is_right) = random_filter(rng, depth + 1), random_filter(rng, depth + 1)
        return rng.choice([(f"(({left}) ({right}))", lambda d: is_left(d) and is_right(d)),
                           (f"(({left}) | ({right}))", lambda d: is_left(d) or is_right(d)),
                           (f"(({left}) ~({right}))", is_left), (f"-({left})", lambda d: not is_left(d))])
    (word, second), tags, low, centre = rng.sample(WORDS, 2), rng.sample(TAGS, 2), rng.randint(-20, 15), rng.randrange(10)

    def words(d):
        return f"{d.get('title', '')} {d.get('body', '')}".split()
    return rng.choice([
        (word, lambda d: word in words(d)),
        (f"@title:{word}", lambda d: word in d.get("title", "").split()),
        (f"{word[:3]}*", lambda d: any(w.startswith(word[:3]) for w in words(d))),
        (f'@body:"{word} {second}"', lambda d: f" {word} {second} " in f" {d.get('body', '')} "),
        (f"@tag:{{{tags[0]} | {tags[1].upper()}}}", lambda d: any(tag in tags for tag in d.get("tag", []))),
        (f"@tag:{{{tags[0][:2]}*}}", lambda d: any(tag[:2] == tags[0][:2] for tag in d.get("tag", []))),
        ("ismissing(@tag)", lambda d: "tag" not in d),
        (f"@n:[({low} {low + 12}]", lambda d: low < d.get("n", math.nan) <= low + 12),
        (f"@place:[{centre} 0 {2.5 * KM_PER_DEGREE} km]", lambda d: "place" in d and abs(int(d["place"][0]) - centre) <= 2),
    ])


def ranked(rng, index, text):
    def check(reply, matches):
        scores = [float(score) for score in reply[2::2]]
        assert (reply[0], sorted(reply[1::2])) == (len(matches), list(matches)) and scores == sorted(scores, reverse=True)
    return ("FT.SEARCH", index, text, "NOCONTENT", "WITHSCORES", "LIMIT", 0, 1000, "DIALECT", 2), check


def paged(rng, index, text):
    offset, sign = rng.randrange(10), rng.choice([1, -1])

    def check(reply, matches):
        page = sorted(list(matches)[::sign], key=lambda key: sign * matches[key].get("n", sign * math.inf))[offset:offset + 7]
        assert reply[0] == len(matches) and reply[1::2] == page
        assert reply[2::2] == [[b"body", matches[key]["body"].encode()] if "body" in matches[key] else [] for key in reply[1::2]]
    return ("FT.SEARCH", index, text, "RETURN", 1, "body", "SORTBY", "n", "ASC" if sign > 0 else "DESC", "LIMIT", offset, 7, "DIALECT", 2), check


def nearest(rng, index, text):
    x, y = random_value(rng, "v")
    is_range = index == "hash" and rng.random() < 0.4
    query = (f"({text}) @v:[VECTOR_RANGE 400.5 $v]=>{{$YIELD_DISTANCE_AS: d}}" if is_range
             else f"({text})=>[KNN 5 @v $v {'EF_RUNTIME 200' if index == 'json' else ''} AS d]")

    def check(reply, matches):
        found = sorted(((d["v"][0] - x) ** 2 + (d["v"][1] - y) ** 2, key) for key, d in matches.items() if "v" in d)
        wanted = [pair for pair in found if pair[0] <= 400] if is_range else found[:5]
        assert [(float(row[1]), key) for key, row in zip(reply[1::2], reply[2::2])] == wanted
    return ("FT.SEARCH", index, query, "PARAMS", 2, "v", in_hash("v", (x, y)), "RETURN", 1, "d", "SORTBY", "d", "LIMIT", 0, 1000, "DIALECT", 2), check


def grouped(rng, index, text):
    def check(reply, matches):
        counts = Counter(abs(d["n"]) for d in matches.values() if "n" in d)
        sums = {size: sum(d["n"] for d in matches.values() if abs(d.get("n", math.nan)) == size) for size in counts}
        assert sorted([int(value) for value in row[1::2]] for row in reply[1:]) == [[size, counts[size], sums[size]] for size in sorted(counts)]
    stages = "FILTER exists(@n) APPLY abs(@n) AS size GROUPBY 1 @size REDUCE COUNT 0 REDUCE SUM 1 @n DIALECT 2"
    return ("FT.AGGREGATE", index, text, *stages.split()), check


def compare(rng, clients, count=25):
    """The queries come first, because the scan deletes what has expired."""
    cases = []
    for _ in range(count):
        index, (text, accepts) = rng.choice(["hash", "json"]), random_filter(rng)
        cases.append((*rng.choice([ranked, ranked, paged, nearest, grouped])(rng, index, text), accepts))
    replies = [run(client, [case[0] for case in cases]) for client in clients]
    documents = scan(clients[0])
    for (command, check, accepts), first, *others in zip(cases, *replies):
        try:
            check(first, {key: d for key, d in documents[command[1]].items() if accepts(d)})
            assert others == [first] * len(others)
        except AssertionError as error:
            raise AssertionError(command) from error
    for index, found in documents.items():
        tags = sorted({tag.encode() for d in found.values() for tag in d.get("tag", [])})
        assert all(sorted(client("FT.TAGVALS", index, "tag")) == tags for client in clients)


def exercise(rng, clients, rounds):
    for _ in range(math.ceil(rounds)):
        change(rng, clients, 150)
        compare(rng, clients)


def start(rng, servers):
    """Returns a client of each. One index is older than the keys, and one newer."""
    clients = [server.client() for server in servers]
    for line in rng.sample(CREATE, 2):
        assert all(client.do(line) == "OK" for client in clients)
        change(rng, clients, 200)
    return clients


def test_results_are_those_of_a_scan_with_any_number_of_shards(new_server, seed, long):
    rng = random.Random(seed)
    clients = start(rng, [new_server(shards=shards, args=ARGS) for shards in (1, 4, 16)])
    for line in "PING", "SWAPDB 0 1", "FT.ALTER hash SCHEMA ADD more TAG", "DEBUG RELOAD":
        assert not any(isinstance(client.do(line), Error) for client in clients)
        exercise(rng, clients, 2 * long)


@pytest.mark.not_with("flash", reason="expects eviction or OOM, but the tier makes room")
@pytest.mark.parametrize("shards", [1, 4, 16])
def test_evicted_keys_leave_the_results(new_server, seed, long, shards):
    rng = random.Random(seed)
    [client] = start(rng, [new_server(shards=shards, args=ARGS | {"maxmemory-policy": "allkeys-random"})])
    for _ in range(math.ceil(long)):
        run(client, [("SET", f"filler:{i:50000}", "x") for i in range(60)])  # names stay in RAM even with a flash tier
        before = len(client("KEYS", "doc:*"))
        client("CONFIG", "SET", "maxmemory", int(info_dict(client("INFO", "memory"))["used_memory"]))
        wait_until(lambda: client("SET", f"filler:{rng.random():50000}", "x") and len(client("KEYS", "doc:*")) <= 0.8 * before)
        change(rng, [client], 50)
        client("CONFIG", "SET", "maxmemory", 0)
        compare(rng, [client])
        change(rng, [client], 200)


@pytest.mark.axes("appendonly")
@pytest.mark.parametrize("appendonly", ["yes", "no"])
def test_results_survive_restarts_with_other_numbers_of_shards(new_server, seed, long, appendonly):
    rng = random.Random(seed)
    server = new_server(shards=4, args=ARGS | {"appendonly": appendonly})
    steady, client = start(rng, [new_server(shards=1, args=ARGS), server])
    for shards in 4, 16, 1:
        if appendonly == "no" or shards == 16:
            client("SAVE" if appendonly == "no" else "BGREWRITEAOF")
            wait_for_info(client, "persistence", "aof_rewrite_in_progress", 0)
        server.kill()
        server.start(shards=shards)
        client = server.client()
        exercise(rng, [client, steady], long)


@pytest.mark.parametrize("shards", [(4, 16), (1, 4)], ids=str)
def test_a_replica_gives_the_same_results_before_and_after_a_failover(new_server, seed, long, shards):
    rng = random.Random(seed)
    server = new_server(shards=shards[0], args=ARGS)
    [primary] = start(rng, [server])
    replica = new_server(shards=shards[1], args=ARGS).client()
    replica("REPLICAOF", "127.0.0.1", server.port)
    for _ in range(3):
        wait_for_info(replica, "replication", "master_link_status", "up")
        for _ in range(math.ceil(long)):
            change(rng, [primary], 150)
            assert primary("WAIT", 1, 0) == 1
            compare(rng, [replica, primary])
        assert primary("FAILOVER") == "OK"
        wait_until(lambda: info(primary, "master_failover_state") == "no-failover")
        primary, replica = replica, primary
