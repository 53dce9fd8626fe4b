"""The differential tests ignore random choices. These check that the choices have no bias, which applications rely on.

Redis 8.8.0 passes them all. Its own choices are only roughly uniform, so the tests compare large groups within a factor of two.
Chance alone exceeds that less than once in a billion runs."""

from collections import Counter

import pytest

from support import stall
from support.resp import info_dict
from support.wait import let_time_pass, wait_until

GROUPS, DRAWS = 4, 1200
ADD = {"set": "SADD k m{0}", "intset": "SADD k {0}", "hash": "HSET k m{0} v", "hash with ttls": "HSETEX k EX 9000 FIELDS 1 m{0} v",
       "zset": "ZADD k {0} m{0}", "vector set": "VADD k VALUES 2 {0} 1 m{0}"}
DRAW = {"set": "SRANDMEMBER", "intset": "SRANDMEMBER", "hash": "HRANDFIELD", "hash with ttls": "HRANDFIELD", "zset": "ZRANDMEMBER"}


def assert_even(groups):
    counts = Counter(groups)
    assert len(counts) == GROUPS and max(counts.values()) < 2 * min(counts.values()), counts


def quarters(members, size):
    """The quarter of the order of insertion that each member lies in."""
    return [int(member.lstrip(b"m")) * GROUPS // size for member in members]


@pytest.mark.parametrize("size", [40, 600], ids=["small", "large"])
@pytest.mark.parametrize("kind", DRAW)
def test_random_members_are_drawn_evenly(client, kind, size):
    client.pipeline(*map(ADD[kind].format, range(size)))
    assert_even(quarters(client.pipeline(*[(DRAW[kind], "k")] * DRAWS), size))
    for count in (3, size // 2, -3, -size):
        replies = client.pipeline(*[(DRAW[kind], "k", count)] * (DRAWS // abs(count)))
        assert all(len(set(reply)) == count for reply in replies if count > 0)
        assert_even(quarters((member for reply in replies for member in reply), size))


def test_random_vectors_are_drawn_evenly(client):
    client.pipeline(*map(ADD["vector set"].format, range(200)))
    assert_even(quarters(client.pipeline(*["VRANDMEMBER k"] * DRAWS), 200))


@pytest.mark.parametrize("size, count", [(40, 1), (40, 30), (600, 20), (600, 550)])
@pytest.mark.parametrize("kind", ["set", "intset"])
def test_spop_takes_and_leaves_members_evenly(client, kind, size, count):
    client.pipeline(*map(ADD[kind].format, range(size)))
    takes_few = count < size / 2
    draw = ["COPY k {k}copy REPLACE", ("SPOP", "{k}copy", count), "PING" if takes_few else "SMEMBERS {k}copy"]
    replies = client.pipeline(*draw * (DRAWS // min(count, size - count)))[1 if takes_few else 2::3]
    assert_even(quarters((member for reply in replies for member in reply), size))


@pytest.mark.parametrize("command", [("RANDOMKEY",), ("EVAL", "return redis.call('randomkey')", 0)], ids=["plain", "script"])
def test_randomkey_does_not_favour_the_keys_of_emptier_shards(client, command):
    """One group has a single hash tag, and the others are spread over all shards."""
    client.pipeline(*(("SET", f"{group}:{i}", 1) for group in ("{tag}", "a", "b", "c") for i in range(200)))
    assert_even(key.split(b":")[0] for key in client.pipeline(*[command] * DRAWS))


def test_shards_do_not_draw_the_same_numbers(new_server):
    """Scripts make IDs of random numbers, and lotteries draw from equal sets."""
    client = new_server(shards=16).client()
    script = "return math.random(1e9) .. '-' .. math.random(1e9)"
    assert len(set(client.pipeline(*(("EVAL", script, 1, key) for key in range(200))))) == 200
    client.pipeline(*(("SADD", key, *range(100)) for key in range(50)))
    assert len({tuple(client("SRANDMEMBER", key, -10)) for key in range(50)}) == 50


@pytest.mark.not_with("flash", reason="expects eviction or OOM, but the tier makes room")
@pytest.mark.not_with("compress", reason="expects eviction or OOM, but its values fit when compressed")
@pytest.mark.parametrize("policy", ["allkeys-random", "volatile-random"])
def test_random_eviction_does_not_favour_a_hash_tag(new_server, policy):
    client = new_server(shards=7, args={"maxmemory-policy": policy}).client()
    keys = [f"{group}:{i}" for i in range(1500) for group in ("{tag}", "a", "b", "c")]
    client.pipeline(*(("SET", key, "x" * 2000, "EX", 9000) for key in keys))
    client("CONFIG", "SET", "maxmemory", int(info_dict(client("INFO", "memory"))["used_memory"]) - 6_000_000)
    wait_until(lambda: client("DBSIZE") < 4000)
    assert_even(key.split(b":")[0] for key in client("KEYS", "*"))


@pytest.mark.own_shards("stalls one of two shards")
@pytest.mark.not_with("flash", reason="expects eviction, but the tier makes room")
@pytest.mark.not_with("compress", reason="expects eviction, but its values fit when compressed")
def test_the_first_shard_to_learn_of_a_limit_does_not_evict_for_all(new_server):
    server = new_server(shards=2, args={"maxmemory-policy": "allkeys-random"} | stall.ARGS)
    client = server.client()
    client.pipeline(*(("SET", f"{{{tag}}}:{i}", "x" * 2000) for i in range(1500) for tag in "abcd"))  # b and c are on shard 0
    limit = int(info_dict(client("INFO", "memory"))["used_memory"]) - 5_000_000
    with stall.stalled(server, 1):
        client.send("CONFIG", "SET", "maxmemory", limit)
        let_time_pass(0.3, "shard 0 would evict at its next tick")
    assert client.reply() == "OK"
    wait_until(lambda: client("DBSIZE") < 4000)
    assert_even(key.split(b":")[0] for key in client("KEYS", "*"))


def test_generated_passwords_differ_between_connections_and_have_no_bias(server):
    passwords = [server.client()("ACL", "GENPASS").decode() for _ in range(20)]
    assert len(set(passwords)) == 20
    assert_even(int(digit, 16) * GROUPS // 16 for digit in "".join(passwords))
