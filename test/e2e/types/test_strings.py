"""String cases beyond test/compat."""

import pytest


pytestmark = pytest.mark.smoke


@pytest.mark.parametrize("command, error", [
    ("BITCOUNT missing a b", "ERR value is not an integer or out of range"),
    ("BITCOUNT missing 0", 0),
    ("BITCOUNT missing 0 1 BITS", "ERR syntax error"),
    ("BITPOS missing 0 a", "ERR value is not an integer or out of range"),
    ("BITPOS missing 1 0 1 BITS", "ERR syntax error"),
])
def test_invalid_bit_ranges_fail_for_a_missing_key(client, command, error):
    assert client(*command.split()) == error


def test_delete_if_equal(client):
    client("SET", "k", "v")
    assert client("DELIFEQ", "k", "w") == 0
    assert client("GET", "k") == b"v"
    assert client("DELIFEQ", "k", "v") == 1
    assert client("DELIFEQ", "k", "v") == 0
    assert client("EXISTS", "k") == 0
    assert client("DELIFEQ", "k").code == "ERR"


def test_msetex_sets_all_with_one_ttl(client):
    keys = [f"m{i}" for i in range(6)]
    words = [word for key in keys for word in (key, f"v-{key}")]
    assert client("MSETEX", 6, *words, "EX", 100) == 1
    assert client("MGET", *keys) == [f"v-{key}".encode() for key in keys]
    deadlines = {client("PEXPIRETIME", key) for key in keys}
    assert len(deadlines) == 1, "all keys must get the same deadline"
    assert 0 < client("TTL", keys[0]) <= 100
