"""Small hashes with the same field names store them once per shard. Only their memory differs from Redis 8.8."""

import functools
import random

import pytest

from support.pipelines import run_all
from support.replication import DEBUG, wait_for_replicas
from support.resp import info_dict
from support.wait import wait_for_info, wait_until

NAMES = [f"a-long-field-name-{i}" for i in range(6)]
PAIRS = [text for name in NAMES for text in (name, "v")]
KEYS = [f"h:{i}" for i in range(400)]
SHARED_BYTES_MAX = 80  # MEMORY USAGE; the names alone take 114


run = functools.partial(run_all, depth=200)


def assert_shared(client):
    """The first hashes of each shard show that the names repeat."""
    sizes = run(client, (("MEMORY", "USAGE", key) for key in KEYS))
    assert sum(size <= SHARED_BYTES_MAX for size in sizes) >= len(KEYS) * 0.8
    assert run(client, (("HGETALL", key) for key in KEYS)) == [[text.encode() for text in PAIRS]] * len(KEYS)
    assert set(run(client, (("OBJECT", "ENCODING", key) for key in KEYS))) == {b"listpack"}


def dataset_bytes(client):
    return int(info_dict(client("INFO", "memory"))["used_memory_dataset"])


WRITES = {
    "one HSET": lambda key, dump: [("HSET", key, *PAIRS)],
    "field by field": lambda key, dump: [("HSET", key, name, "v") for name in NAMES],
    "after HDEL": lambda key, dump: [("HSET", key, key, 1, *PAIRS), ("HDEL", key, key)],
    "RESTORE": lambda key, dump: [("RESTORE", key, 0, dump)],
    "lent keys": lambda key, dump: [("EVAL", "return redis.call('HSET', KEYS[2], unpack(ARGV))", 2, "x", key, *PAIRS)],
    "RENAME": lambda key, dump: [("HSET", f"new:{key}", *PAIRS), ("RENAME", f"new:{key}", key)],
}


@pytest.mark.fails_with_many_shards("each shard learns the shared field names of hashes for itself")
@pytest.mark.not_with("flash", "compress", reason="measures the memory of values")
@pytest.mark.parametrize("shards", [1, 4, 16])
def test_names_are_shared_however_a_hash_is_written(new_server, shards):
    client = new_server(shards=shards, args=DEBUG).client()
    client("HSET", "first", *PAIRS)
    dump, digest = client("DUMP", "first"), client("DEBUG", "DIGEST-VALUE", "first")
    assert client("MEMORY", "USAGE", "first") > SHARED_BYTES_MAX
    for write in WRITES.values():
        client("FLUSHALL")
        run(client, (command for key in KEYS for command in write(key, dump)))
        assert_shared(client)
        assert set(run(client, (("DUMP", key) for key in KEYS))) == {dump}
    assert client("DEBUG", "LISTPACK", KEYS[-1]) == "Listpack structure printed on stderr"
    assert client("DEBUG", "DIGEST-VALUE", KEYS[-1]) == digest


@pytest.mark.fails_with_many_shards("each shard learns the shared field names of hashes for itself")
@pytest.mark.not_with("flash", "compress", reason="measures the memory of values")
@pytest.mark.axes("appendonly")
@pytest.mark.parametrize("appendonly", ["no", "yes"])
def test_names_are_shared_after_a_restart_and_a_full_sync(new_server, appendonly):
    server = new_server(shards=4, args={"appendonly": appendonly})
    run(server.client(), (("HSET", key, *PAIRS) for key in KEYS))
    server.client()("SAVE")
    server.terminate()
    client = server.start(shards=3).client()
    assert_shared(client)
    replica = new_server(shards=2).client()
    replica("REPLICAOF", "127.0.0.1", server.port)
    wait_for_replicas(client)
    wait_for_info(replica, "replication", "master_link_status", "up")
    assert_shared(replica)


@pytest.mark.not_with("flash", "compress", reason="measures the memory of values")
@pytest.mark.parametrize("way", ["snapshot", "aof", "warm", "sync"])
def test_a_load_needs_no_more_memory_than_the_saved_hashes_had(new_server, way):
    """Database 0 has hashes that have lost fields, and database 1 has lists of names that only two hashes still use."""
    args = {"db-maxmemory": "0 8mb noeviction 1 8mb noeviction", "appendonly": "yes" if way == "aof" else "no", "repl-diskless-sync-delay": 0}
    server = new_server(shards=2, args=args | ({"warm-restart": "yes"} if way == "warm" else {}))
    client, rng, names = server.client(), random.Random(0), [f"a-long-field-name-{i}" for i in range(20)]
    run(client, (("HSET", key, *(text for name in names for text in (name, key))) for key in KEYS))
    run(client, (("HDEL", key, *rng.sample(names, rng.randrange(1, 20))) for key in KEYS))
    hashes = run(client, (("HGETALL", key) for key in KEYS))
    client("SELECT", 1)
    run(client, (("HSET", f"{{{n}}}{i}", *(text for name in names for text in (f"{n}{name}", 1))) for n in range(50) for i in range(4)))
    run(client, (("DEL", f"{{{n}}}0", f"{{{n}}}1") for n in range(50)))
    before = [db_bytes(client, db) for db in (0, 1)]
    if way == "sync":
        server = new_server(shards=2, args=args | {"replicaof": f"127.0.0.1 {server.port}"})
        wait_for_info(server.client(), "replication", "master_link_status", "up")
    else:
        run(client, {"snapshot": ["SAVE"], "aof": ["BGREWRITEAOF"], "warm": []}[way])
        wait_for_info(client, "persistence", "aof_rewrite_in_progress", 0)
        assert server.terminate() == 0
        server.start()
    client = server.client()
    assert run(client, (("HGETALL", key) for key in KEYS)) == hashes
    assert all(db_bytes(client, db) <= before[db] for db in (0, 1))


@pytest.mark.not_with("flash", "compress", reason="needs hashes that share their names")
@pytest.mark.parametrize("kept", [["first-name"], ["first-name", "last-name"]], ids=len)
def test_a_snapshot_has_no_name_that_all_hashes_have_lost(new_server, kept):
    server = new_server(shards=1, args={"rdbcompression": "no", "db-maxmemory": "0 8mb noeviction"})
    client, keys = server.client(), range(20)
    run(client, (("HSET", key, "secret", 1, *(text for name in kept for text in (name, key))) for key in keys))
    run(client, [*(("HDEL", key, "secret") for key in keys[:-1]), ("COPY", 9, "copy"), ("MOVE", 8, 1), ("DEL", 7), ("HSET", 6, "more", 1), "SAVE"])
    server.kill()
    client = server.start().client()
    run(client, [("DEL", keys[-1]), "SAVE"])
    before = db_bytes(client, 0)
    server.kill()
    assert b"secret" not in (server.data_dir / "dump.rdb").read_bytes()
    assert db_bytes(client := server.start().client(), 0) <= before and client("HKEYS", "copy") == [name.encode() for name in kept]


@pytest.mark.not_with("flash", "compress", reason="needs hashes that share their names")
def test_a_wrong_name_mark_changes_no_hash(new_server):
    """The marks repeat a name, are cut off, have an unknown item, and have more fields than the hash."""
    server = new_server(shards=1, args={"rdbchecksum": "no"})
    run(server.client(), [*(("HSET", key, "a", 1, "b", 2, "c", 3) for key in range(8)), *(("HDEL", key, "b") for key in range(7)), "SAVE"])
    server.kill()
    data = (path := server.data_dir / "dump.rdb").read_bytes()
    for wrong in b"\0\1\1c", b"\0\1\2b", b"\0\2\1b", b"\0\0\0\0":
        assert b"basalt-names\4\0\1\1b" in data
        data = data.replace(b"basalt-names\4\0\1\1b", b"basalt-names\4" + wrong, 1)
    path.write_bytes(data)
    assert run(server.start().client(), (("HMGET", key, "a", "b", "c") for key in range(7))) == [[b"1", None, b"3"]] * 7


@pytest.mark.fails_with_many_shards("each shard learns the shared field names of hashes for itself")
@pytest.mark.not_with("flash", "compress", reason="measures the memory of values")
def test_invented_names_are_accounted_and_freed(new_server):
    """Each list of names is used by three hashes, of which one is kept."""
    client = new_server(shards=1).client()
    empty = dataset_bytes(client)
    script = """for i = 1, 1500 do
        local pairs = {}
        for f = 1, 40 do pairs[2 * f - 1], pairs[2 * f] = string.rep('n', 50) .. i .. ':' .. f, 'v' end
        for _, key in ipairs({'a', 'b', 'h:' .. i}) do redis.call('HSET', key, unpack(pairs)) end
        redis.call('DEL', 'a', 'b')
    end"""
    assert client("EVAL", script, 0) is None
    own = sum(run(client, (("MEMORY", "USAGE", f"h:{i}") for i in range(1, 1501))))
    assert 1.5 * 2**20 < dataset_bytes(client) - empty - own <= 2 * 2**20
    assert int(info_dict(client("INFO", "memory"))["used_memory"]) > own + 1.5 * 2**20
    client("FLUSHALL")
    wait_until(lambda: dataset_bytes(client) == empty)


class Model:
    """Two databases of hashes, as dicts, whose order is that of a listpack. Methods return commands."""

    def __init__(self, rng):
        self.rng = rng
        self.dbs = [{}, {}]

    def key(self):
        return f"h:{self.rng.randrange(60)}"

    def pairs(self, names):
        return {name: self.rng.choice(["v", "12345", "", "text" * self.rng.randrange(9)]) for name in names}

    def change(self, key):
        rng, db = self.rng, self.dbs[0]
        if key in db and rng.random() < 0.3:
            names = rng.choice([NAMES[-1:], NAMES[-2:], NAMES[1:] * 2])
            db[key] = {name: value for name, value in db[key].items() if name not in names}
            if not db[key]:
                del db[key]
            return ("HDEL", key, *names)
        pairs = self.pairs(rng.choice([NAMES, NAMES[:3], NAMES[-1:]]))
        db.setdefault(key, {}).update(pairs)
        return ("HSET", key, *(text for pair in pairs.items() for text in pair))

    def transfer(self, source, target):
        db = self.dbs[0]
        if source not in db or source == target:
            return self.change(target)
        is_copy = self.rng.random() < 0.5
        db[target] = dict(db[source]) if is_copy else db.pop(source)
        return ("COPY", source, target, "REPLACE") if is_copy else ("RENAME", source, target)

    def step(self):
        rng, (db, other) = self.rng, self.dbs
        key, second, die = self.key(), self.key(), rng.random()
        if die < 0.85:
            command = self.change(key) if die < 0.55 else self.transfer(key, second)
            call = "return redis.call(unpack(ARGV))"
            return rng.choice([[command], [("MULTI",), command, ("SINTER", key + "x", "y"), ("EXEC",)],
                               [("EVAL", call, 3, key, second, "x", *command)], [("EVAL", call, 0, *command)]])
        if die < 0.88:  # rolled back when it needs another shard, then run again
            command = self.change(key)
            return [("EVAL", "redis.call(unpack(ARGV)) return redis.call('EXISTS', 'p', 'q', 'r')", 1, key, *command)]
        if die < 0.93:
            db.pop(key, None)
            return [("UNLINK", key)]
        if die < 0.98:
            if key in db and key not in other:
                other[key] = db.pop(key)
            return [("MOVE", key, 1)]
        if die < 0.997:
            self.dbs.reverse()
            return [("SWAPDB", 0, 1)]
        db.clear()
        return [("FLUSHDB", "ASYNC")]

    def check(self, client):
        for index in (1, 0):
            client("SELECT", index)
            db = self.dbs[index]
            wanted = [[text.encode() for pair in fields.items() for text in pair] for fields in db.values()]
            assert run(client, (("HGETALL", key) for key in db)) == wanted
            assert client("DBSIZE") == len(db)


def test_hashes_that_cross_shards_match_a_model(new_server, long):
    """Lent keys, global transactions and undo logs, during snapshots, defragmentation and replication."""
    server = new_server(shards=4, args=DEBUG | {"appendonly": "yes", "activedefrag": "yes", "hz": 100,
                                                "active-defrag-ignore-bytes": 1, "active-defrag-threshold-lower": 0})
    clients = [server.client() for _ in range(4)]
    replica = new_server(shards=3).client()
    model = Model(random.Random(1))
    for turn in range(max(8, int(20 * long))):
        client = clients[turn % len(clients)]
        if turn == 5:
            replica("REPLICAOF", "127.0.0.1", server.port)
        client("BGSAVE" if turn % 2 else "BGREWRITEAOF")  # may be refused while the last one runs
        run(client, [command for _ in range(150) for command in model.step()])
        model.check(client)
    wait_for_info(replica, "replication", "master_link_status", "up")
    run(client, [model.change("h:0")])
    wait_for_replicas(client)
    model.check(replica)
    server.kill()
    model.check(server.start(shards=2).client())


@pytest.mark.not_with("flash", reason="expects eviction or OOM, but the tier makes room")
@pytest.mark.not_with("compress", reason="expects eviction or OOM, but its values fit when compressed")
def test_eviction_keeps_the_limit_with_invented_names(new_server):
    client = new_server(shards=4, args={"maxmemory-policy": "allkeys-lru"}).client()
    used = lambda: int(info_dict(client("INFO", "memory"))["used_memory"])  # noqa: E731
    limit = used() + 2**20
    client("CONFIG", "SET", "maxmemory", limit)
    run(client, (("HSET", f"{{{i // 3}}}:{i}", *(text for f in range(10) for text in (f"{i // 3}:{f}" * 8, "v")))
                 for i in range(6000)))
    assert int(info_dict(client("INFO", "stats"))["evicted_keys"]) > 0
    assert client("DBSIZE") > 500
    wait_until(lambda: used() <= limit)


@pytest.mark.own_shards("its limit has no room for each of many shards to learn the field names for itself")
@pytest.mark.parametrize("shards", [1, 4])
def test_eviction_frees_names_instead_of_further_keys(new_server, shards):
    """Most of the memory is shared names. Redis 8.8 keeps half of the keys when the limit halves the data."""
    client = new_server(shards=shards, args={"maxmemory-policy": "allkeys-lru", "hz": 1}).client()
    used = lambda: int(info_dict(client("INFO", "memory"))["used_memory"])  # noqa: E731
    script = """for i = 1, 800 do
        local pairs = {}
        for f = 1, 40 do pairs[2 * f - 1], pairs[2 * f] = string.rep('n', 50) .. i .. ':' .. f, 'v' end
        for copy = 1, 3 do redis.call('HSET', '{' .. i .. '}' .. copy, unpack(pairs)) end
        redis.call('DEL', '{' .. i .. '}1', '{' .. i .. '}2')
    end"""
    assert client("EVAL", script, 0) is None
    limit = used() - dataset_bytes(client) // 2
    client("CONFIG", "SET", "maxmemory", limit)
    wait_until(lambda: used() <= limit)
    assert client("DBSIZE") >= 150


# Writes ARGV[2] lists of 100 names, of 6 kB each, so 350 fill a pool. With an ARGV[1] of `a`, the keys {a1}3, {a2}3 and so on use them.
WIDE_HASHES = """for i = 1, tonumber(ARGV[2]) do
    local pairs, key = {}, '{' .. ARGV[1] .. i .. '}'
    for f = 1, 100 do pairs[2 * f - 1], pairs[2 * f] = string.rep('n', 44) .. ARGV[1] .. i .. ':' .. f, 'v' end
    for copy = 1, 3 do redis.call('HSET', key .. copy, unpack(pairs)) end
    redis.call('DEL', key .. 1, key .. 2)
end"""


def db_bytes(client, db):
    return int(info_dict(client("INFO", "dbstats")).get(f"dbstat_db{db}", "used_memory=0").partition("used_memory=")[2].partition(",")[0])


@pytest.mark.own_shards("fills the pool of field names of one shard")
@pytest.mark.parametrize("policy", ["noeviction", "allkeys-lru"])
def test_the_names_of_flushed_hashes_make_room_for_new_keys(new_server, policy):
    """As in Redis 8.8, where the names are freed with their hashes. Four pools take 8 MB."""
    client = new_server(shards=1, args={"maxmemory": "20mb", "maxmemory-policy": policy, "hz": 1}).client()
    script = "for i = 1, 18000 do for copy = 1, 3 do redis.call('HSET', i .. ':' .. copy, ARGV[1] .. i, 1, 'b', 1) end " \
             "redis.call('DEL', i .. ':1', i .. ':2') end"
    run(client, (command for db in range(4) for command in (("SELECT", db), ("EVAL", script, 0, db))))
    assert dataset_bytes(client) > 8e6
    run(client, [("FLUSHALL", "SYNC"), *(("SETRANGE", i, 170_000, "x") for i in range(90))])  # faster than the background can free
    assert client("DBSIZE") == 90


def test_the_names_of_deleted_hashes_are_freed(new_server):
    client = new_server(shards=1).client()
    run(client, [("EVAL", WIDE_HASHES, 0, "h", 300)])
    before = dataset_bytes(client)
    run(client, (("DEL", f"{{h{i}}}3") for i in range(1, 21)))
    wait_until(lambda: dataset_bytes(client) <= before - 20 * 5000)


@pytest.mark.not_with("flash", reason="expects eviction or OOM, but the tier makes room")
@pytest.mark.not_with("compress", reason="expects eviction or OOM, but its values fit when compressed")
def test_unused_names_admit_no_writes_to_a_full_server(new_server):
    """Evictions in database 1 keep leaving names unused. Database 0 has the server's policy, which is noeviction."""
    client = new_server(shards=4, args={"maxmemory": "100mb", "db-maxmemory": "1 1mb allkeys-lru"}).client()
    run(client, (("SET", i, "x" * 10_000) for i in range(500)))
    assert client("CONFIG", "SET", "maxmemory", "3mb") == "OK"
    for turn in range(100):
        hashes = [("HSET", f"{{{turn}:{i // 3}}}{i}", *(text for f in range(20) for text in (f"{turn}:{i // 3}:{f:040}", 1))) for i in range(60)]
        replies = client.pipeline(("SELECT", 1), *hashes, ("SELECT", 0), *(("SET", f"new{i}", 1) for i in range(50)))
        assert "OK" not in replies[-50:]
    assert int(info_dict(client("INFO", "stats"))["evicted_keys"]) > 0


@pytest.mark.not_with("flash", "compress", reason="measures the memory of values")
def test_names_move_into_a_database_whose_pool_is_full(new_server):
    client = new_server(shards=1, args={"db-maxmemory": "1 100mb noeviction"}).client()
    run(client, [("EVAL", WIDE_HASHES, 0, "own", 400), ("SELECT", 1), ("EVAL", WIDE_HASHES, 0, "moved", 300)])
    total = db_bytes(client, 0) + db_bytes(client, 1)
    run(client, (("MOVE", f"{{moved{i}}}3", 0) for i in range(1, 301)))
    wait_until(lambda: db_bytes(client, 1) < 50_000 and db_bytes(client, 0) > total - 100_000)


@pytest.mark.not_with("flash", "compress", reason="measures the memory of values")
def test_names_are_counted_after_a_restart_with_fewer_shards(new_server):
    server = new_server(shards=4, args={"appendonly": "yes"})
    run(server.client(), [("EVAL", WIDE_HASHES, 0, "h", 1000)])
    server.terminate()
    assert dataset_bytes(server.start(shards=1).client()) > 1000 * 100 * 50  # 1,000 lists of 100 names of about 50 bytes; a full pool has only 2 MiB


def test_swapdb_does_not_charge_a_database_for_the_names_of_the_highest_ones(new_server):
    """The databases from 1024 on have one pool together."""
    client = new_server(shards=1, args={"databases": 2000, "db-maxmemory": "1 1mb noeviction"}).client()
    run(client, [("SELECT", 1500), ("EVAL", WIDE_HASHES, 0, "h", 300), ("SWAPDB", 1, 1600), ("SELECT", 1), ("SET", "key", "value")])
    assert db_bytes(client, 1) < 50_000
