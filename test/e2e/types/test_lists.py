"""LMOVEM and BLMOVEM across shards."""


import pytest

from support.wait import wait_for_blocked

pytestmark = pytest.mark.smoke

PAIRS = [(f"from:{i}", f"to:{i}") for i in range(8)]  # spread over the shards


def test_several_elements_move_at_once(client):
    for source, destination in PAIRS:
        client("RPUSH", source, *"123456789")
        assert client("LMOVEM", source, destination, "LEFT", "RIGHT") == [b"1"]
        assert client("LMOVEM", source, destination, "LEFT", "LEFT", "COUNT", "2", "OBO") == [b"3", b"2"]
        assert client("LMOVEM", source, destination, "LEFT", "LEFT", "COUNT", "2", "BULK") == [b"4", b"5"]
        assert client("LMOVEM", source, destination, "RIGHT", "RIGHT", "EXACTLY", "5", "BULK") is None
        assert client("LRANGE", source, "0", "-1") == [b"6", b"7", b"8", b"9"]
        assert client("LMOVEM", source, destination, "RIGHT", "RIGHT", "COUNT", "100", "OBO") == [b"9", b"8", b"7", b"6"]
        assert client("EXISTS", source) == 0
        assert client("LRANGE", destination, "0", "-1") == [b"4", b"5", b"3", b"2", b"1", b"9", b"8", b"7", b"6"]
        assert client("LMOVEM", source, destination, "LEFT", "LEFT") is None


def test_blmovem_blocks_until_enough_elements_exist(server, client):
    for source, destination in PAIRS:
        blocked_client = server.client()
        blocked_client.send("BLMOVEM", source, destination, "LEFT", "RIGHT", "0", "EXACTLY", "3", "BULK")
        wait_for_blocked(server, 1)
        for element in "ab":
            client("RPUSH", source, element)
            assert client("LLEN", source) >= 1
        assert client("EXISTS", destination) == 0
        client("RPUSH", source, "c", "d")
        assert blocked_client.read() == [b"a", b"b", b"c"]
        assert client("LRANGE", source, "0", "-1") == [b"d"]
        blocked_client.close()
    assert client("BLMOVEM", "none", "x", "LEFT", "RIGHT", "0.01", "COUNT", "3", "OBO") is None


def test_every_command_that_grows_a_list_wakes_blmovem_exactly(server, client):
    """Source: the list tests of Redis's development branch for 8.10, by reading."""
    blocked = server.client()
    insert = "LINSERT a AFTER 1 3"
    for lines in ([insert], ["LINSERT a BEFORE 1 3"], ["MULTI", insert, "LLEN other", "EXEC"],
                  [("EVAL", "redis.call('LINSERT', 'a', 'AFTER', 1, 3)", 1, "other")],
                  ["LPUSH a 3"], ["RPUSH a 3"], ["LPUSHX a 3"], ["RPUSHX a 3"], ["RPOPLPUSH other a"], ["BRPOPLPUSH other a 0"],
                  ["LMOVE other a RIGHT LEFT"], ["BLMOVE other a RIGHT LEFT 0"], ["LMOVEM other a RIGHT LEFT COUNT 1 BULK"],
                  ["RENAME other a"], ["COPY other a REPLACE"], ["SORT other STORE a"],
                  ["SELECT 1", "RPUSH a 1 2 3", "MOVE a 0 REPLACE"], ["SELECT 1", "RPUSH a 1 2 3", "SWAPDB 0 1"]):
        client.pipeline("SELECT 0", "FLUSHALL", "RPUSH a 1 2", "RPUSH other 1 2 3")
        blocked.send("BLMOVEM", "a", "b", "LEFT", "RIGHT", 0, "EXACTLY", 3, "BULK")
        wait_for_blocked(server, 1)
        client.pipeline(*lines)
        assert sorted(blocked.reply()) == [b"1", b"2", b"3"], lines
