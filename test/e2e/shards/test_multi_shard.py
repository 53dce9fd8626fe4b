"""Cross-shard commands behave as they do on a single shard."""

import pytest

pytestmark = pytest.mark.smoke

KEYS = [f"key:{i}" for i in range(40)]


def words(values):
    return [word for pair in values for word in pair]


def test_mset_and_mget_keep_the_order_of_their_arguments(client):
    assert client("MSET", *words((key, i) for i, key in enumerate(KEYS))) == "OK"
    assert client("MGET", *KEYS) == [str(i).encode() for i in range(40)]
    assert client("MGET", *reversed(KEYS)) == [str(i).encode() for i in reversed(range(40))]
    assert client("MGET", KEYS[3], "missing", KEYS[3]) == [b"3", None, b"3"]


def test_counts_are_summed_across_shards(client):
    client("MSET", *words((key, "v") for key in KEYS))
    assert client("EXISTS", *KEYS, "missing") == 40
    assert client("TOUCH", *KEYS) == 40
    assert client("DBSIZE") == 40
    assert client("UNLINK", *KEYS[:10], "missing") == 10
    assert client("DEL", *KEYS) == 30
    assert client("DBSIZE") == 0


def test_keys_scan_and_randomkey_reach_every_shard(client):
    client("MSET", *words((key, "v") for key in KEYS))
    assert sorted(client("KEYS", "*")) == sorted(key.encode() for key in KEYS)
    found, cursor = [], b"0"
    while True:
        cursor, some = client("SCAN", cursor, "COUNT", 7)
        found += some
        if cursor == b"0":
            break
    assert sorted(set(found)) == sorted(key.encode() for key in KEYS)
    seen = {client("RANDOMKEY") for _ in range(400)}
    assert len(seen) > 20


def test_scan_returns_all_stable_keys_while_the_table_grows(client):
    stays = {f"stays:{i}".encode() for i in range(300)}
    client("MSET", *words((key, "v") for key in stays))
    found, cursor, added = set(), b"0", 0
    while True:
        cursor, some = client("SCAN", cursor, "COUNT", 10)
        found.update(some)
        if cursor == b"0":
            break
        client.pipeline(*[("SET", f"new:{added + i}", "v") for i in range(50)])
        added += 50
        assert added < 200000
    assert stays <= found


def test_rename_moves_value_and_ttl_between_shards(client):
    client("SET", KEYS[0], "v", "EX", 1000)
    for here, there in zip(KEYS, KEYS[1:]):
        assert client("RENAME", here, there) == "OK"
    assert client("GET", KEYS[-1]) == b"v"
    assert 990 < client("TTL", KEYS[-1]) <= 1000
    assert client("DBSIZE") == 1


def test_renamenx_and_copy_between_all_pairs(client):
    client("SET", "a", "v")
    for key in KEYS:
        assert client("COPY", "a", key) == 1
        assert client("COPY", "a", key) == 0
        assert client("RENAMENX", "a", key) == 0
    assert client("MGET", *KEYS) == [b"v"] * 40


def test_bitop_over_all_shards(client):
    client("MSET", *words((key, bytes([1 << (i % 8)])) for i, key in enumerate(KEYS)))
    assert client("BITOP", "OR", "out", *KEYS) == 1
    assert client("GET", "out") == b"\xff"
    assert client("BITOP", "XOR", "out", *KEYS[:3]) == 1
    assert client("GET", "out") == b"\x07"


def test_flushall_empties_every_shard_and_database(client):
    for db in (0, 1, 7):
        client("SELECT", db)
        client("MSET", *words((key, "v") for key in KEYS))
    assert client("FLUSHALL") == "OK"
    for db in (0, 1, 7):
        client("SELECT", db)
        assert client("DBSIZE") == 0


def test_swapdb_swaps_on_every_shard(client):
    client("MSET", *words((key, "zero") for key in KEYS))
    client("SELECT", 1)
    client("MSET", *words((key, "one") for key in KEYS))
    assert client("SWAPDB", 0, 1) == "OK"
    assert client("MGET", *KEYS) == [b"zero"] * 40
    client("SELECT", 0)
    assert client("MGET", *KEYS) == [b"one"] * 40


def test_cross_shard_pipeline_replies_in_order(client):
    commands = []
    for key in KEYS:
        commands += [("INCR", key), ("INCR", key), ("GET", key), ("DEL", key), ("GET", key)]
    assert client.pipeline(*commands) == [1, 2, b"2", 1, None] * 40


def test_pipelined_commands_see_earlier_writes(client):
    replies = client.pipeline(("SET", "a", "1"), ("RENAME", "a", "b"), ("RENAME", "b", "c"), ("MGET", "a", "b", "c"),
                              ("COPY", "c", "a"), ("DEL", "c"), ("DBSIZE",), ("FLUSHALL",), ("DBSIZE",),
                              ("MSETNX", "a", "x", "b", "y"), ("MGET", "a", "b"))
    assert replies == ["OK", "OK", "OK", [None, None, b"1"], 1, 1, 1, "OK", 0, 1, [b"x", b"y"]]


MANY = [f"{{tag}}:{i}" for i in range(100)]
LINES = [("MULTI",), *(("SET", key, 1) for key in MANY), ("EXEC",)]


def test_many_keys_queued_behind_a_lock(server):
    """A single-shard transaction and script wait for one key that a cross-shard script holds."""
    slow = "local t = os.clock() while os.clock() < t + 0.01 do end return redis.call('set', KEYS[1], 0)"
    holder, client, other = [server.client() for _ in range(3)]
    for _ in range(5):
        holder.send("EVAL", slow, 21, MANY[99], *KEYS[:20])
        other.send("EVAL", "for i = 1, #KEYS do redis.call('set', KEYS[i], 2) end return #KEYS", 100, *MANY)
        assert client.pipeline(*LINES)[-1] == ["OK"] * 100
        assert other.reply() == 100
        assert holder.reply() == "OK"


def test_a_command_with_very_many_keys(new_server):
    """The keys span all shards. Any cost quadratic in the key count would exceed the client timeout."""
    client = new_server(shards=2).client()
    assert client("MSETNX", *words((f"k{i}", i) for i in range(60000))) == 1
    assert client("DBSIZE") == 60000


def test_aof_preserves_the_order_of_a_transaction_that_yields(new_server):
    """CLIENT LIST runs on every shard's thread in the middle of the transaction."""
    server = new_server(shards=3, args={"appendonly": "yes", "appendfsync": "everysec"})
    client = server.client()
    first, last = [[("SET", key, value) for key in KEYS] for value in ("first", "last")]
    client.pipeline(("MULTI",), *first, ("CLIENT", "LIST"), *last, ("EXEC",))
    assert server.terminate() == 0
    assert server.start().client()("MGET", *KEYS) == [b"last"] * len(KEYS)


def test_select_beyond_32_bits_gets_the_error_of_redis_8_8(client):
    error = "ERR value is out of range, value must between -2147483648 and 2147483647"
    assert client("SELECT", 2**31) == error
    assert client("EVAL", "return redis.pcall('select', ARGV[1])", 0, -2**31 - 1) == error


def test_exec_does_not_undo_a_select_pipelined_after_it(new_server):
    """As in Redis 8.8. EXEC waits for keys of other shards, so the SELECT runs first."""
    client = new_server(shards=4).client()
    client.pipeline("MULTI", "MSET a 1 b 1 c 1", "EXEC", "SELECT 1")
    assert client("DBSIZE") == 0
