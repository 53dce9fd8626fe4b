"""Cross-shard SORT is atomic, including the keys of BY and GET patterns, and preserves pipeline order."""


import pytest

from support.resp import Error, encode

pytestmark = pytest.mark.smoke

ELEMENTS = list(range(1, 31))


def weights(generation):
    """Returns weights that alternate between ascending and descending with each generation."""
    return [word for i in ELEMENTS
            for word in (f"weight_{i}", generation * 1000 + (i if generation % 2 else 500 - i))]


def is_consistent(found):
    """Checks that GET returned the values that BY sorted on: ascending and from one generation."""
    values = [int(value) for value in found]
    return values == sorted(values) and len({value // 1000 for value in values}) <= 1


def test_weights_are_read_atomically(server):
    """The simulator's `sort` workload explores the interleavings."""
    client, writer = server.client(), server.client()
    client("RPUSH", "list", *ELEMENTS)
    client("MSET", *weights(0))
    writer.send_raw(b"".join(encode("MSET", *weights(generation)) for generation in range(100)))
    for found in client.pipeline(*["SORT list BY weight_* GET weight_*"] * 100):
        assert len(found) == len(ELEMENTS) and is_consistent(found), found
    assert [writer.reply() for _ in range(100)] == ["OK"] * 100


@pytest.mark.parametrize("shards", [1, 3, 7])
def test_sort_preserves_pipeline_order(new_server, shards):
    client = new_server(shards=shards).client()
    client("RPUSH", "list", 1, 2, 3)
    for round_number in range(50):
        replies = client.pipeline(
            ("MSET", "w_1", 1, "w_2", 2, "w_3", 3), ("SORT", "list", "BY", "w_*", "GET", "w_*"),
            ("SET", "w_1", 9), ("SORT", "list", "BY", "w_*", "GET", "#", "STORE", "to"), ("LRANGE", "to", 0, -1),
            ("SORT", "list", "BY", "w_*", "LIMIT", "x", 1), ("SORT_RO", "w_1", "BY", "w_*"), ("DEL", "w_1"),
            ("SORT", "list", "BY", "w_*", "GET", "w_*", "DESC"))
        assert replies[1] == [b"1", b"2", b"3"]
        assert replies[3:5] == [3, [b"2", b"3", b"1"]]
        assert isinstance(replies[5], Error) and isinstance(replies[6], Error)
        assert str(replies[6]).startswith("WRONGTYPE")
        assert replies[8] == [b"3", b"2", None]
