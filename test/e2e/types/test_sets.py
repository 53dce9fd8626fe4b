"""Set and HyperLogLog cases beyond test/compat: newer commands, randomness and cross-shard operations."""

import random

import pytest

KEYS = [f"key:{i}" for i in range(12)]  # covers every shard


@pytest.mark.smoke
def test_cardinality_of_unions_and_differences(client):
    client("SADD", "a", *range(100))
    client("SADD", "b", *range(50, 150))
    client("SADD", "c", "x")
    assert client("SUNIONCARD", "3", "a", "b", "c") == 151
    assert client("SUNIONCARD", "3", "a", "b", "c", "LIMIT", "120") == 120
    assert abs(client("SUNIONCARD", "3", "a", "b", "c", "APPROX") - 151) <= 5
    assert client("SUNIONCARD", "3", "a", "b", "c", "APPROX", "LIMIT", "7") == 7
    assert client("SDIFFCARD", "2", "a", "b") == 50
    assert client("SDIFFCARD", "2", "a", "b", "LIMIT", "20") == 20
    assert client("SDIFFCARD", "3", "a", "b", "missing") == 50
    assert client("SDIFFCARD", "1", "missing") == 0
    assert client("SUNIONCARD", "1", "missing") == 0
    assert client("SDIFFCARD", "2", "a").code == "ERR"
    assert client("SUNIONCARD", "1", "a", "APPROX", "LIMIT").code == "ERR"


@pytest.mark.parametrize("tag", ["{t}", ""], ids=["one slot", "any slot"])
def test_a_large_set_minus_many_small_ones(client, tag):
    """The small sets, of every encoding, are merged first. "007" is not the number 7, and the empty string is a member."""
    large = {b"", b"007", b"x" * 100, *(b"%d" % i for i in range(600)), *(b"m%d" % i for i in range(600))}
    small = [{b"7", b"8", b"-1"}, {b"m1", b"8", b"other"}, {b"x" * 100, b"9"}, {b"m2"}, {b"599"}]
    keys = [tag + key for key in KEYS[:8]]  # the last two do not exist
    client.pipeline(*(("SADD", key, *members) for key, members in zip(keys, [large, *small])))
    expected = large.difference(*small)
    assert sorted(client("SDIFF", *keys)) == sorted(expected)
    assert client.pipeline(("SDIFFCARD", 8, *keys), ("SDIFFCARD", 8, *keys, "LIMIT", 5)) == [len(expected), 5]
    assert client("SDIFFSTORE", keys[1], *keys) == len(expected)
    assert set(client("SMEMBERS", keys[1])) == expected and set(client("SMEMBERS", keys[2])) == small[1]


def test_pfselftest(client):
    assert client("PFSELFTEST") == "OK"


def test_cross_shard_set_operations_match_python(client, seed):
    rng = random.Random(seed)
    sets = {}
    for key in KEYS:
        kind = rng.choice(("few", "numbers", "many"))
        count = {"few": 30, "numbers": 300, "many": 700}[kind]
        members = {rng.randrange(1000) for _ in range(count)}
        sets[key] = {(f"m{m}" if kind == "few" else str(m)).encode() for m in members}
        client("SADD", key, *sets[key])
    for _ in range(60):
        keys = rng.sample(KEYS, rng.randint(1, 6))
        values = [sets[key] for key in keys]
        wanted = {"SINTER": set.intersection(*values), "SUNION": set.union(*values),
                  "SDIFF": values[0].difference(*values[1:])}
        for command, members in wanted.items():
            assert set(client(command, *keys)) == members
            assert client(command + "CARD", len(keys), *keys) == len(members)
            assert client(command + "STORE", "result", *keys) == len(members)
            assert set(client("SMEMBERS", "result")) == members


def test_cross_shard_smove_loses_nothing(client, seed):
    rng = random.Random(seed)
    client("SADD", KEYS[0], *range(200))
    for member in range(200):
        for _ in range(5):
            source = next(key for key in KEYS if client("SISMEMBER", key, member))
            assert client("SMOVE", source, rng.choice(KEYS), member) == 1
    assert sum(client("SCARD", key) for key in KEYS) == 200
    assert client("SUNIONCARD", len(KEYS), *KEYS) == 200


@pytest.mark.parametrize("count", (5, 400, 900))
def test_spop_returns_each_member_once(client, count):
    everything = {f"member:{i}".encode() for i in range(1000)}
    client("SADD", "s", *everything)
    popped = []
    while client("EXISTS", "s"):
        popped += client("SPOP", "s", count)
        assert client("SCARD", "s") == 1000 - len(popped)
    assert len(popped) == 1000 and set(popped) == everything


def test_random_selection_is_uniform(client):
    """Each of 50 members is selected about equally often, with and without a count."""
    for size in (50, 500):
        client("DEL", "s")
        client("SADD", "s", *(f"member:{i}" for i in range(size)))
        draws = client("SRANDMEMBER", "s", -200 * size)
        groups = [m for _ in range(40) for m in client("SRANDMEMBER", "s", size // 2)]
        for members, expected in ((draws, 200), (groups, 20)):
            counts = {}
            for member in members:
                counts[member] = counts.get(member, 0) + 1
            assert len(counts) == size
            assert max(counts.values()) < expected * 2 and min(counts.values()) > expected / 4


def test_scan_of_a_large_set_while_it_changes(client):
    client("SADD", "s", *(f"stay:{i}" for i in range(5000)))
    seen, cursor, iteration = set(), b"0", 0
    while True:
        cursor, members = client("SSCAN", "s", cursor, "COUNT", "100")
        seen |= set(members)
        client("SADD", "s", *(f"come:{iteration}:{i}" for i in range(200)))
        client("SREM", "s", *(f"come:{iteration - 3}:{i}" for i in range(200)))
        iteration += 1
        if cursor == b"0":
            break
    assert {f"stay:{i}".encode() for i in range(5000)} <= seen
    assert iteration > 40
