"""used_memory comes from the allocator, and no command takes a full server further over its limit.
Expected values: docs/reference/LIMITS.md, and Redis 8.8.0 where a test says so."""

import functools
import json
import random

import pytest

from support.memory import growth_below
from support.pipelines import run_all
from support.placement import client_on, keys_of
from support.resp import Error, encode, info_dict, info_number as info
from support.wait import let_time_pass, wait_until

MB = 1 << 20
NAMES = [f"{i:03}".ljust(60, "f") for i in range(100)]


def send(client, commands):
    commands = list(commands)
    return [reply for at in range(0, len(commands), 200) for reply in client.pipeline(*commands[at:at + 200])]


run = functools.partial(run_all, depth=200)


def limit(client, policy, extra):
    assert client("CONFIG", "SET", "maxmemory-policy", policy, "maxmemory", info(client, "used_memory") + extra) == "OK"


# Each keeps at least 2 MB outside the keys, and is followed by the commands that free it.
FEATURES = {
    "compiled paths": ([("FT.CREATE", "i", "ON", "JSON", "SCHEMA", *[word for i in range(12) for word in ("$" + ".a" * 4000, "AS", i, "TAG")])],
                       ["FT.DROPINDEX i"]),
    "users": ([("ACL", "SETUSER", f"u{i}", "~" + "k" * 100000) for i in range(25)], [("ACL", "DELUSER", *[f"u{i}" for i in range(25)])]),
    "roles": ([("ACL", "SETROLE", f"r{i}", "~" + "k" * 100000) for i in range(25)], [("ACL", "DELROLE", *[f"r{i}" for i in range(25)])]),
    "scripts": ([("SCRIPT", "LOAD", f"return {i} --" + "x" * 100000) for i in range(25)], ["SCRIPT FLUSH"]),
    "watched keys": ([("WATCH", f"{i}" + "k" * 100000) for i in range(25)], ["UNWATCH"]),
    "the slow log": (["CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 1000", *[("EXISTS", *["k" * 120] * 30)] * 700],
                     ["CONFIG SET slowlog-log-slower-than -1", "SLOWLOG RESET"]),
}


@pytest.mark.parametrize("feature", FEATURES)
def test_what_a_feature_keeps_is_counted_until_it_is_freed(new_server, feature):
    client = new_server(shards=2).client()
    before = info(client, "used_memory")
    run(client, FEATURES[feature][0])
    wait_until(lambda: info(client, "used_memory") > before + 2 * MB)
    run(client, FEATURES[feature][1])
    wait_until(lambda: info(client, "used_memory") < before + MB)


def test_memory_that_one_shard_allocates_and_another_frees_leaves_no_trace(new_server):
    client = new_server(shards=4).client()

    def move_values():
        for i in range(40):
            run(client, [("SET", f"s{i}", bytes(200000)), ("RENAME", f"s{i}", f"t{i}"), ("APPEND", f"t{i}", "x"), ("COPY", f"t{i}", f"u{i}"),
                         ("SADD", f"a{i}", *[f"member{k}" for k in range(300)]), ("SUNIONSTORE", f"b{i}", f"a{i}", "none"),
                         ("EVAL", "redis.call('RPUSH', ARGV[1], string.rep('x', 50000))", 0, f"l{i}"),
                         ("DEL", *[f"{name}{i}" for name in "tuabl"])])

    move_values()  # the first use of a command allocates its statistics
    before = info(client, "used_memory")
    move_values()
    wait_until(lambda: abs(info(client, "used_memory") - before) < MB // 4)


def test_an_empty_filter_does_not_empty_the_cache(new_server):
    client = new_server(shards=2, args={"enable-debug-command": "yes"}).client()
    run(client, ["DEBUG POPULATE 8000 k 1000"])
    limit(client, "allkeys-lru", MB // 4)
    assert client.do("BF.RESERVE large 0.01 5000000").code == "OOM"
    assert client("DBSIZE") == 8000
    assert client.do("BF.RESERVE small 0.01 500000") == "OK"


def test_a_projection_matrix_does_not_empty_the_cache(new_server):
    client = new_server(shards=1, args={"maxmemory": "8mb", "maxmemory-policy": "allkeys-lru"}).client()
    assert client("VADD", "large", "REDUCE", 2000, "VALUES", 2000, *[1] * 2000, "e").code == "OOM"
    assert client("VADD", "small", "REDUCE", 100, "VALUES", 2000, *[1] * 2000, "e") == 1


@pytest.mark.parametrize("query", [("FT.SEARCH", "i", "*", "RETURN"), ("FT.AGGREGATE", "i", "*", "LOAD")])
def test_one_row_of_a_query_is_compared_with_maxmemory(new_server, query):
    server = new_server(shards=1, args={"maxmemory": "8mb"})
    client = server.client()
    run(client, ["FT.CREATE i SCHEMA t TAG", ("HSET", "h", "t", "a", "f", "x" * 200000)])
    with growth_below(server, 60 * MB):
        assert client(*query, 2700, *[word for i in range(900) for word in ("f", "AS", f"a{i}")]).code == "SEARCH_OOM"


def sources(size):
    """Keys of about `size` bytes or more. The commands are short, because a shard keeps the buffers of long ones for a while."""
    parts = [[f"member{i}" for i in range(at, at + 500)] for at in range(0, size // 20, 500)]
    return [("SETRANGE", "string", size, "x"), *[("SADD", "set", *part) for part in parts],
            *[("ZADD", "zset", *[word for member in part for word in (1, member)]) for part in parts],
            *[("RPUSH", "list", "e" * 10000)] * (size // 10000)]


# Each adds over 800 kB to the key "new", given sources(MB). Redis 8.8.0 runs them all, whatever the size.
PADDING = [f"SETBIT new {8 * MB} 0", f"SETRANGE new {MB} x", f"BITFIELD new SET u8 #{MB} 1"]
AMPLIFYING = [*PADDING, "BITOP NOT new string", "COPY string new REPLACE", "SUNIONSTORE new set none", "ZUNIONSTORE new 1 zset",
              "ZRANGESTORE new zset 0 -1", "GEOSEARCHSTORE new zset FROMLONLAT 0 0 BYRADIUS 30000 km", "SORT list BY nosort STORE new"]


@pytest.mark.parametrize("shards", [1, 4])
def test_a_short_command_is_refused_if_what_it_adds_does_not_fit(new_server, shards):
    server = new_server(shards=shards, args={"slowlog-log-slower-than": -1})
    client, loader = server.client(), server.client()
    *_, payload = [loader(*command) for command in [*sources(MB), ("DUMP", "string")]]
    loader.close()
    wait_until(lambda: info(client, "connected_clients") == 1 and info(client, "mem_clients_normal") < MB // 8)
    without_new = info(client, "used_memory")
    for command in [*AMPLIFYING, ("RESTORE", "new", 0, payload, "REPLACE")]:
        run(client, ["DEL new"])
        wait_until(lambda: info(client, "lazyfree_pending_objects") == 0 and info(client, "used_memory") < without_new + MB // 4)
        run(client, [("CONFIG", "SET", "maxmemory", without_new + MB // 2)])
        assert (str(client.pipeline(command)[0])[:3], client("EXISTS", "new")) == ("OOM", 0), str(command)[:40]
        run(client, ["CONFIG SET maxmemory 0", command])
        limit(client, "noeviction", MB // 2)
        run(client, [command])  # it replaces a value of the same size


@pytest.mark.parametrize("command", ["SETRANGE {} 8000000 x", "BF.RESERVE {} 0.01 6000000"])
def test_shards_do_not_each_take_the_same_free_memory(new_server, command):
    server = new_server(shards=16)
    client = server.client()
    writers = [client_on(server, shard) for shard in range(16)]
    for _ in range(5):
        run(client, ["FLUSHALL SYNC"])
        limit(client, "noeviction", 20 * MB)
        requests = [command.format(keys_of(shard, 16)[0]).split(", ") for shard in range(16)]
        for writer, request in zip(writers, requests):
            writer.send_raw(b"".join(encode(*line.split()) for line in request))
        for writer, request in zip(writers, requests):
            for _ in request:
                writer.read()
        assert client("DBSIZE") == 2


def test_a_full_cache_takes_a_pipeline_of_large_values_that_each_fit(new_server):
    """As in Redis 8.8.0. Together they need twice what one command may add."""
    client = new_server(shards=16, args={"maxmemory": "64mb", "maxmemory-policy": "allkeys-lru"}).client()
    run(client, [("SETRANGE", f"old{i}", 50000, "x") for i in range(1400)])
    for round_ in range(3):
        assert client.pipeline(*[("SETBIT", f"new{round_}:{i}", 10 * MB, 1) for i in range(24)]) == [0] * 24
        wait_until(lambda: info(client, "used_memory") < 65 * MB)


def test_sort_may_store_a_list_that_takes_most_of_the_free_memory(new_server):
    """As in Redis 8.8.0."""
    client = new_server(shards=1).client()
    run(client, [("SET", "{a}value", "v" * 1000), ("RPUSH", "{a}list", *["value"] * 8000)])
    limit(client, "noeviction", 10 * MB)
    assert client.do("SORT {a}list BY nosort GET {a}* STORE {a}new") == 8000


def test_sort_counts_only_what_it_adds_to_the_list_that_it_replaces(new_server):
    client = new_server(shards=1).client()
    line = "SORT {a}list BY nosort GET {a}* STORE {a}new"
    run(client, [("SET", "{a}value", "v" * 1000), ("RPUSH", "{a}list", *["value"] * 8000), line])
    limit(client, "noeviction", 2 * MB)
    assert client.do(line) == 8000
    assert client.do(line + "2").code == "OOM"


# A document, and a call that keeps less than a megabyte.
UNUSED_MEMORY = {
    "working memory": ([1] * 100000, ("JSON.SET", "$[*]", '"abc"')),
    "replaced values": ([{"a": "x" * 1000, "b": 1}] * 4000, ("JSON.MSET", "$[*].a", f'"{"y" * 1000}"', "{key}", "$[*].b", 2)),
    "numbers": ([0.123456789012] * 30000, ("JSON.NUMINCRBY", ".[*]", "0.12345678901234567")),
}


@pytest.mark.axes("case")
@pytest.mark.parametrize("case", UNUSED_MEMORY)
def test_nothing_is_evicted_for_memory_that_a_command_does_not_keep(new_server, case):
    server = new_server(shards=2)
    writer, reader, (key,) = client_on(server, 1), client_on(server, 0), keys_of(1, 2)
    document, (name, *args) = UNUSED_MEMORY[case]
    run(reader, [("SET", f"filler{i}", bytes(10000), "EX", 9999) for i in range(3000)])
    run(writer, [("JSON.SET", key, "$", json.dumps(document))])
    limit(reader, "volatile-lru", MB)
    script = "redis.pcall(ARGV[1], KEYS[1], unpack(ARGV, 2)) for i = 1, 1e7 do end"
    writer.send("EVAL", script, 1, key, name, *[key if arg == "{key}" else arg for arg in args])
    while writer.is_silent(0.002):
        reader("GET", keys_of(0, 2)[0])
    assert writer.read() is None
    assert info(reader, "evicted_keys") == 0


@pytest.mark.parametrize("policy, maxmemory", [("noeviction", "16mb"), ("allkeys-lru", "12mb")])
def test_restore_may_add_what_the_client_has_sent(new_server, policy, maxmemory):
    """As SET may, and as in Redis 8.8.0. Otherwise MIGRATE could not move a key to a node that has room for it."""
    source = new_server(shards=1, args={"rdbcompression": "no"}).client()
    target = new_server(shards=1, args={"maxmemory": maxmemory, "maxmemory-policy": policy})
    run(source, [("SETRANGE", "large", 8 * MB, "x"), ("MIGRATE", "127.0.0.1", target.port, "large", 0, 60000)])
    assert source("EXISTS", "large") == 0


def test_a_large_value_does_not_empty_the_cache_and_a_modest_one_is_stored(new_server):
    client = new_server(shards=4, args={"enable-debug-command": "yes"}).client()
    run(client, [("SETRANGE", "large", 16 * MB, "x")])
    payload = client("DUMP", "large")
    run(client, ["DEL large", "DEBUG POPULATE 8000 k 1000"])
    wait_until(lambda: info(client, "used_memory") < 12 * MB)
    limit(client, "allkeys-lru", MB)
    for command in ["SETBIT new 900000000 0", f"SETRANGE new {8 * MB} x", ("RESTORE", "new", 0, payload)]:
        assert client.pipeline(command)[0].code == "OOM"
    assert client("DBSIZE") == 8000
    run(client, (command for i in range(100) for command in (("SETRANGE", i, 200000, "x"), ("APPEND", i, "y"))))


def test_a_cache_that_shrinks_to_a_lower_limit_accepts_a_modest_value(new_server):
    client = new_server(shards=1, args={"enable-debug-command": "yes", "maxmemory-eviction-tenacity": 0}).client()
    run(client, ["DEBUG POPULATE 20000 k 1000", "CONFIG SET maxmemory-policy allkeys-lru maxmemory 4mb", "SETRANGE new 200000 x"])


def test_a_replay_stores_values_that_do_not_fit(new_server):
    client = new_server(shards=2, args={"appendonly": "yes", "enable-debug-command": "yes"}).client()
    run(client, [*sources(MB // 8), *[command.replace("new", f"{{{i}}}new") for i, command in enumerate(AMPLIFYING)]])
    digest = client.do("DEBUG DIGEST")
    run(client, ["CONFIG SET maxmemory 1", "DEBUG LOADAOF"])
    assert client.do("DEBUG DIGEST") == digest


def test_the_table_of_lcs_may_not_exceed_maxmemory(new_server):
    client = new_server(shards=1).client()
    run(client, [("SET", "large", bytes(4 * MB)), ("MSET", "long", "x" * 2000, "short", "x" * 500), "CONFIG SET maxmemory 2mb"])
    assert "transient memory for LCS exceeds maxmemory" in client.do("LCS long long LEN")
    assert client.do("LCS short short LEN") == 500


def test_a_ttl_enlarges_a_key_of_a_full_server_only_once(new_server):
    client = new_server(shards=1, args={"slowlog-log-slower-than": -1}).client()

    def used_without_clients():
        """The client's buffers depend on how its pipelines arrive, and stay large while it is active."""
        memory = info_dict(client("INFO", "memory"))
        return int(memory["used_memory"]) - int(memory["mem_clients_normal"])

    run(client, [("EXPIRE", "none", 1), *[("SET", i, "v" * 100) for i in range(5000)]])
    limit(client, "noeviction", -1)
    before = used_without_clients()
    run(client, (("EXPIRE", i, 1000 * turn + i) for turn in range(1, 4) for i in range(5000)))
    wait_until(lambda: used_without_clients() < before + 5000 * 16)


def indexes_with_documents(client, count):
    return [i for i, reply in enumerate(send(client, [f"FT.SEARCH i{i} * NOCONTENT" for i in range(count)])) if reply != [0]]


def aliases(count):
    return [word for i in range(count) for word in ("f", "AS", f"a{i}", "TAG")]


@pytest.mark.axes("policy")
@pytest.mark.parametrize("indexes, fields", [(1, 1024), (100, 1)])
@pytest.mark.parametrize("policy", ["allkeys-lru", "noeviction"])
def test_a_document_that_does_not_fit_into_its_indexes_is_left_out(new_server, policy, indexes, fields):
    client = new_server(shards=2, args={"enable-debug-command": "yes"}).client()
    run(client, [("FT.CREATE", f"i{i}", "PREFIX", 1, "app:", "SCHEMA", *aliases(fields)) for i in range(indexes)])
    run(client, ["DEBUG POPULATE 8000 k 1000"])
    limit(client, policy, 4 * MB)
    run(client, [("HSET", "app:1", "f", ",".join(f"{i:x}" for i in range(2000)))])
    left_out = set(range(indexes)) - set(indexes_with_documents(client, indexes))
    assert len(left_out) > indexes / 2
    described = client("FT.INFO", f"i{min(left_out)}")
    assert int(described[described.index("hash_indexing_failures") + 1]) == 1
    assert client("DBSIZE") > 7000
    wait_until(lambda: info(client, "used_memory") < info(client, "maxmemory"))
    run(client, ["HSET app:1 f small"])
    assert len(indexes_with_documents(client, indexes)) == indexes


@pytest.mark.fails_with_many_shards("each shard has its own copy of search definitions, queries and best rows")
def test_many_indexes_do_not_multiply_what_a_small_document_may_add(new_server):
    client = new_server(shards=1, args={"enable-debug-command": "yes"}).client()
    run(client, [*[f"FT.CREATE i{i} PREFIX 1 app: SCHEMA f TAG" for i in range(300)], "DEBUG POPULATE 8000 k 1000"])
    let_time_pass(1.1, "LRU's clock counts seconds, and the document must be evicted last")
    limit(client, "allkeys-lru", 0)
    run(client, [("HSET", "app:1", "f", ",".join(f"{i:x}" for i in range(80)))])
    assert len(indexes_with_documents(client, 300)) < 150 and client("DBSIZE") > 6000
    run(client, ["HSET app:1 f small"])
    assert len(indexes_with_documents(client, 300)) == 300


@pytest.mark.own_shards("its limit has no room for many copies of search definitions, queries and best rows")
@pytest.mark.parametrize("fields", [("unindexed", bytes(MB // 4), "f", " ".join(f"w{i}" for i in range(1000))), ("f", ("a" * 63 + " ") * 4000)],
                         ids=["unindexed field", "copies of the text"])
def test_many_indexes_do_not_multiply_the_size_of_a_large_document(new_server, fields):
    """A copy of the document for each index would take 25 MB, which is more than the whole cache."""
    client = new_server(shards=1, args={"enable-debug-command": "yes"}).client()
    run(client, [*[f"FT.CREATE i{i} PREFIX 1 app: SCHEMA f TEXT" for i in range(100)], "DEBUG POPULATE 8000 k 1000"])
    limit(client, "allkeys-random", 2 * MB)
    run(client, [("HSET", "app:1", *fields)])
    indexes_with_documents(client, 100)  # waits for the indexing
    assert client("DBSIZE") > 5000


@pytest.mark.parametrize("others", ["FILTER @tenant==2 SCHEMA f TEXT tenant NUMERIC", "ON JSON SCHEMA $.f TEXT", "SCHEMA g TEXT"])
def test_indexes_that_need_little_leave_the_allowance_of_a_document_to_the_others(new_server, others):
    """Hundreds of tenants may have an index each on one prefix, and tell their documents apart by FILTER."""
    client = new_server(shards=1, args={"enable-debug-command": "yes"}).client()
    run(client, [f"FT.CREATE i{i} PREFIX 1 app: {'SCHEMA f TEXT' if i == 150 else others}" for i in range(300)])
    run(client, ["DEBUG POPULATE 8000 k 1000"])
    let_time_pass(1.1, "LRU's clock counts seconds, and the document must be evicted last")
    limit(client, "allkeys-lru", 0)
    run(client, [("HSET", "app:1", "tenant", 1, "f", " ".join(f"word{i}" for i in range(200)))])
    assert client("FT.SEARCH", "i150", "word7", "NOCONTENT") == [1, b"app:1"]


@pytest.mark.fails_with_many_shards("each shard has its own copy of search definitions, queries and best rows")
def test_a_definition_that_does_not_fit_is_refused_on_all_shards(new_server):
    client = new_server(shards=4).client()

    def define(*words, paths, in_transaction=False):
        command = (*words, *[word for i in range(paths) for word in ("$" + ".a" * 4000, "AS", f"a{i}", "TAG")])
        return client.pipeline("MULTI", command, "EXEC")[2][0] if in_transaction else client(*command)

    assert define("FT.CREATE", "i", "ON", "JSON", "SCHEMA", paths=256).code == "SEARCH_LIMIT_OVER"
    limit(client, "noeviction", 8 * MB)
    assert define("FT.CREATE", "i", "ON", "JSON", "SCHEMA", paths=12).code == "OOM"
    assert client.do("FT.CREATE i ON JSON SCHEMA $.b TAG") == "OK"
    assert define("FT.ALTER", "i", "SCHEMA", "ADD", paths=12).code == "OOM"
    assert define("FT.ALTER", "i", "SCHEMA", "ADD", paths=3) == "OK"
    assert client("FT.SEARCH", "i", "@a2:{x}") == [0]
    assert define("FT.CREATE", "j", "ON", "JSON", "SCHEMA", paths=12, in_transaction=True) == "OK"


@pytest.mark.own_shards("its data makes a long task only on few shards")
def test_indexes_are_defragmented(new_server, seed):
    client, rng = new_server(shards=1).client(), random.Random(seed)
    if info_dict(client("INFO", "memory"))["mem_allocator"] == "libc":
        pytest.skip("this allocator has no slabs")
    run(client, ["FT.CREATE i SCHEMA v VECTOR FLAT 6 TYPE INT8 DIM 1000 DISTANCE_METRIC L2"])
    run(client, (("HSET", i, "v", rng.randbytes(1000)) for i in range(6000)))
    run(client, (("DEL", i) for i in range(6000) if i % 10))
    wait_until(lambda: info(client, "allocator_frag_bytes") > 8 * MB)
    run(client, ["CONFIG SET active-defrag-ignore-bytes 100kb active-defrag-cycle-min 25 activedefrag yes"])
    wait_until(lambda: info(client, "allocator_frag_bytes") < MB)
    assert client("FT.SEARCH", "i", "*=>[KNN 1 @v $v]", "PARAMS", 2, "v", client("HGET", 70, "v"), "NOCONTENT", "DIALECT", 2) == [1, b"70"]


@pytest.fixture
def full(new_server):
    """A client of a full server with 1,000 hashes that share their names."""
    client = new_server(shards=1).client()
    run(client, (("HSET", f"h{i}", *[word for name in NAMES for word in (name, 1)]) for i in range(1000)))
    limit(client, "noeviction", -50000)
    return client


@pytest.mark.axes("count", "command")
@pytest.mark.parametrize("command, count", [("HDEL {}", 1), ("HDEL {}", 3), ("HDEL {}", 20), ("HGETDEL {} FIELDS 3", 3),
                                            ("HEXPIRE {} 0 FIELDS 3", 3), ("HGETEX {} PXAT 1 FIELDS 3", 3)])
def test_deleting_fields_does_not_enlarge_shared_hashes(full, seed, command, count):
    rng, before = random.Random(seed), info(full, "used_memory_dataset")
    deleted = [rng.sample(NAMES, count) for _ in range(1000)]
    run(full, ((*command.format(f"h{i}").split(), *deleted[i]) for i in range(1000)))
    assert info(full, "used_memory_dataset") <= before + 50000  # the first few hashes are listpacks, and may begin to share
    assert full("HKEYS", "h999") == [name.encode() for name in NAMES if name not in deleted[999]]
    assert full("HLEN", "h999") == 100 - count


def test_info_evicts_nothing_from_a_cache_with_many_databases(new_server):
    client = new_server(shards=4, args={"databases": 16000, "maxmemory-policy": "allkeys-lru"}).client()
    run(client, [("SET", i, bytes(1000)) for i in range(1000)])
    used = min(info(client, "used_memory") for _ in range(3))
    run(client, [("CONFIG", "SET", "maxmemory", used + 300000)])
    assert not any(int(info_dict(client("INFO"))["evicted_keys"]) for _ in range(50))


def test_keys_are_evicted_from_many_databases_alike(new_server):
    client = new_server(shards=1, args={"databases": 300, "enable-debug-command": "yes"}).client()
    run(client, (command for db in range(1, 300) for command in (("SELECT", db), "DEBUG POPULATE 10 k 1000")))
    run(client, ["SELECT 0", "DEBUG POPULATE 3000 k 1000"])
    limit(client, "allkeys-random", -3 * MB)
    wait_until(lambda: info(client, "used_memory") <= info(client, "maxmemory"))
    assert 0.4 < (3000 - client("DBSIZE")) / info(client, "evicted_keys") < 0.6


def test_the_arguments_of_a_blocked_command_are_counted(new_server):
    """As in Redis 8.8.0."""
    server = new_server(shards=2)
    client, blocked = server.client(), server.client()
    before = info(client, "used_memory")
    blocked.send("BLMOVE", "empty", "k" * 4 * MB, "LEFT", "LEFT", 0)
    wait_until(lambda: info(client, "blocked_clients") == 1 and 4 * MB < info(client, "mem_clients_normal") < 6 * MB)
    wait_until(lambda: before + 3 * MB < info(client, "used_memory") < before + 6 * MB)
    blocked.close()
    wait_until(lambda: info(client, "used_memory") < before + MB)


@pytest.mark.parametrize("shards", [1, 4])
def test_maxmemory_clients_covers_blocked_commands(new_server, shards):
    """As in Redis 8.8.0, which counts them as argv-mem."""
    server = new_server(shards=shards, args={"maxmemory-clients": "8mb"})
    client = server.client()
    for count in range(1, 21):
        server.client().send("BLPOP", "k" * MB, 0)
        wait_until(lambda: info(client, "blocked_clients") + info(client, "evicted_clients") == count)
    wait_until(lambda: info(client, "blocked_clients") < 8)


def test_an_unread_reply_is_counted_once(new_server):
    server = new_server(shards=1)
    client, reader = server.client(), server.client()
    run(client, [("XADD", "s", "*", "f", bytes(10000))] * 2000)
    before = info(client, "used_memory")
    reader.send("XRANGE", "s", "-", "+")
    wait_until(lambda: info(client, "mem_clients_normal") > 4 * MB)
    assert info(client, "used_memory") < before + info(client, "mem_clients_normal") + 8 * MB


@pytest.mark.fails_with_many_shards("each shard has its own copy of search definitions, queries and best rows")
def test_the_documents_of_a_backlog_do_not_each_get_a_margin(new_server):
    client = new_server(shards=1, args={"maxmemory": "8mb", "memory-ceiling-max": "2mb"}).client()
    writes = [("HSET", f"d{d}", "f", ",".join(f"{d:x}x{i:x}" for i in range(16))) for d in range(150)]
    run(client, [("FT.CREATE", "i", "SCHEMA", *aliases(64)), "MULTI", *writes, "EXEC"])
    assert 40 < client("FT.SEARCH", "i", "*", "LIMIT", 0, 0)[0] < 150
    assert info(client, "used_memory") < 11 * MB


@pytest.mark.fails_with_many_shards("each shard has its own copy of search definitions, queries and best rows")
@pytest.mark.axes("has_query")
@pytest.mark.parametrize("has_query", [False, True])
def test_indexing_waits_for_eviction(new_server, has_query):
    server = new_server(shards=1, args={"maxmemory": "8mb", "maxmemory-policy": "allkeys-lru", "enable-debug-command": "yes"})
    client = server.client()
    run(client, ["DEBUG POPULATE 6000 k 1000", ("FT.CREATE", "i", "PREFIX", 1, "d", "SCHEMA", *aliases(64))])
    let_time_pass(1.1, "LRU's clock counts seconds, and the documents must be evicted last")
    writes = [("HSET", f"d{d}", "f", ",".join(f"{d:x}x{i:x}" for i in range(12))) for d in range(190)]
    run(client, [*writes, *["FT.SEARCH i * LIMIT 0 0"] * has_query])
    wait_until(lambda: info(client, "evicted_keys") > 6000)
    assert info(client, "used_memory_peak") < 10 * MB


@pytest.mark.fails_with_many_shards("each shard has its own copy of search definitions, queries and best rows")
def test_a_replica_leaves_out_the_document_that_its_primary_has_left_out(new_server):
    primary, replica = [new_server(shards=2, args={"maxmemory": "8mb", "repl-diskless-sync-delay": 0}) for _ in range(2)]
    writer, reader = primary.client(), replica.client()
    run(reader, [("REPLICAOF", "127.0.0.1", primary.port)])
    wait_until(lambda: b"master_link_status:up" in reader("INFO", "replication"))
    run(writer, [("FT.CREATE", "i", "SCHEMA", *aliases(256)), ("HSET", "large", "f", ",".join(f"{i:x}" for i in range(2000))),
                 ("HSET", "fits", "f", ",".join(f"{i:x}" for i in range(50)))])
    wait_until(lambda: reader("EXISTS", "large", "fits") == 2)
    assert reader.do("FT.SEARCH i * NOCONTENT") == writer.do("FT.SEARCH i * NOCONTENT") == [1, b"fits"]


@pytest.mark.axes("distinct_words", "words")
@pytest.mark.parametrize("distinct_words, words", [(100, 100000), (8000, 8000)])
def test_a_document_is_still_indexed_after_a_full_server_has_loaded_it(new_server, distinct_words, words):
    server = new_server(shards=1, args={"slowlog-log-slower-than": -1})
    client = server.client()
    run(client, ["FT.CREATE i PREFIX 1 d SCHEMA f TEXT", *[("SET", f"k{i}", bytes(10000)) for i in range(1200)],
                 ("HSET", "d", "f", " ".join(f"w{i % distinct_words}" for i in range(words)))])
    assert client.do("FT.SEARCH i * NOCONTENT") == [1, b"d"]
    run(client, ["SAVE"])
    wait_until(lambda: info(client, "mem_clients_normal") < MB // 16)
    used = info(client, "used_memory")
    server.kill()
    server.start(args={"maxmemory": used - MB // 16})
    client = server.client()
    wait_until(lambda: not isinstance(client.do("FT.SEARCH i * NOCONTENT"), Error))
    assert client.do("FT.SEARCH i * NOCONTENT") == [1, b"d"]


SETS = [("SADD", f"s{i}", *range(500)) for i in range(200)]
FIELDS = [f"{i:070}" for i in range(500)]  # too long for a listpack, and so for shared names
HASHES = [("HSET", i, *[word for name in FIELDS for word in (name, 1)]) for i in range(100)]
LONG = "n" * 50000


@pytest.mark.parametrize("limit_of", ["{}", "0 {} noeviction"])
def test_beyond_the_overrun_a_server_runs_only_what_drains_it(new_server, limit_of):
    """Redis 8.12 runs all these commands at any size."""
    client = new_server(shards=2).client()
    directive = "maxmemory" if limit_of == "{}" else "db-maxmemory"
    run(client, [("SETRANGE", "pad", 2 * MB, "x"), "XGROUP CREATE s g 0 MKSTREAM", "SADD a 1 2", "JSON.SET j $ [0,0]", "TS.CREATE t", "TS.CREATE d",
                 ("EVAL", "for i = 1, 10003 do redis.call('XADD', 's', i, 'f', 1) end", 0), "VADD v VALUES 1 1 e",
                 ("CONFIG", "SET", directive, limit_of.format(MB))])
    growing = ["XCFGSET s IDMP-MAXSIZE 5", "JSON.NUMINCRBY j $[*] 0.123", "TS.CREATERULE t d AGGREGATION sum 1", 'VSETATTR v e {"a":1}',
               "XREADGROUP GROUP g lazy COUNT 10000 STREAMS s >"]
    run(client, growing)
    replies = [client("XAUTOCLAIM", "s", "g", f"{i}{LONG}", 0, 0, "COUNT", 1) for i in range(100)]
    assert replies[0][0] and replies[-1].code == "OOM" and f"'{directive}'" in replies[-1]
    run(client, [("CONFIG", "SET", directive, limit_of.format(1)), "XAUTOCLAIM s g lazy 0 0 COUNT 1"])
    growing += [f"RENAME a {LONG}", f"SMOVE a {LONG} 1", f"XCLAIM s g {LONG} 0 1"]
    assert {client.do(command).code for command in growing} == {"OOM"}
    assert client.pipeline("MULTI", "DEL j", growing[-1], "EXEC")[-1].code == "EXECABORT" and client("EXISTS", "j") == 1
    assert len(client.do("XREADGROUP GROUP g new COUNT 2 BLOCK 0 STREAMS s >")[0][1]) == 2
    run(client, ["XREADGROUP GROUP g lazy COUNT 1 STREAMS s 0", "XCLAIM s g d 0 1", "XAUTOCLAIM s g e 0 0", "XNACK s g FAIL IDS 1 1",
                 "SMOVE a b 1", "RENAME b longer", "RENAMENX longer longest", "TS.DEL t 0 1", "XTRIM s MAXLEN 0"])
    assert send(client, [f"XREADGROUP GROUP g c{i} STREAMS s >" for i in range(1000)])[-1].code == "OOM"


def test_a_server_far_over_its_limit_accepts_a_ttl_for_a_key(new_server):
    """As in Redis 8.8.0. Otherwise the counter of a rate limiter would never expire."""
    client = new_server(shards=1).client()
    run(client, [("SET", "large", bytes(MB)), "SET a 1 EX 100", "SET b 1", "SET c 1", "HSETEX h EX 100 FIELDS 1 f v", "HSET h g v", "CONFIG SET maxmemory 1"])
    assert run(client, ["EXPIRE a 200", "HEXPIRE h 200 FIELDS 1 f", "EXPIRE c 0", "PERSIST a"]) == [1, [1], 1, 1]
    assert run(client, ["EXPIRE b 100", "GETEX a EX 100", "HGETEX h EX 100 FIELDS 1 g"]) == [1, b"1", [b"v"]]


FIRST_TTLS = {
    "EXPIRE": ([("MSET", *[word for i in range(at, at + 1000) for word in (i, 1)]) for at in range(0, 40000, 1000)],
               [("EXPIRE", i, 1000) for i in range(40000)]),
    "HEXPIRE": (HASHES, [("HEXPIRE", i, 1000, "FIELDS", 500, *FIELDS) for i in range(100)]),
    "SEXPIRE": (SETS, [("SEXPIRE", f"s{i}", 1000, "MEMBERS", 1, 1) for i in range(200)]),
    "HGETEX with shared names": ([("HSET", i, *[word for name in NAMES for word in (name, 1)]) for i in range(200)],
                                 [("HGETEX", i, "EX", 1000, "FIELDS", 1, NAMES[0]) for i in range(200)]),
}


@pytest.mark.parametrize("case", FIRST_TTLS)
def test_a_full_server_accepts_every_ttl(new_server, case):
    """As in Redis 8.12."""
    client = new_server(shards=2).client()
    run(client, FIRST_TTLS[case][0])
    limit(client, "noeviction", -1)
    run(client, FIRST_TTLS[case][1])


def test_the_buffers_of_another_client_do_not_keep_a_key_from_getting_its_ttl(new_server):
    server = new_server(shards=1)
    client, other = server.client(), server.client()
    keys = ["k" * length for length in range(1, 33)]  # with a TTL, some of them need a larger allocation
    run(client, [("SET", "large", bytes(MB)), "INCR first", *[("INCR", key) for key in keys]])
    limit(client, "noeviction", -1)
    other.pipeline("MULTI", *[("GET", bytes(MB))] * 2)
    assert client("EXPIRE", "first", 100) == 1
    other.pipeline(*[("GET", bytes(MB))] * 4)
    assert client.pipeline(*[("EXPIRE", key, 100) for key in keys]) == [1] * len(keys)
