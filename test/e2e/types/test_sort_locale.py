"""SORT ALPHA and Lua's comparisons follow locale-collate. The expected orders are those of Redis 8.12."""

import subprocess

import pytest
from support.resp import Error

WORDS = [b"apple", b"Banana", b"cherry"]
BYTEWISE = [b"Banana", b"apple", b"cherry"]
LUA_SORT = "local t = {'cherry', 'Banana', 'apple'} table.sort(t) return t"


@pytest.fixture
def mixed_locale(tmp_path, monkeypatch):
    """Gives the servers of the test a locale `mixed`, in which case does not matter."""
    letters = "".join(f"<U{code:04X}>\n<U{code - 32:04X}> <U{code:04X}>\n" for code in range(ord("a"), ord("z") + 1))
    characters = "".join(f"<U{code:04X}> \\x{code:02x}\n" for code in range(128))
    (tmp_path / "source").write_text(f"LC_COLLATE\norder_start forward\n{letters}UNDEFINED\norder_end\nEND LC_COLLATE\n")
    (tmp_path / "charmap").write_text(f"<code_set_name> ANSI_X3.4-1968\nCHARMAP\n{characters}END CHARMAP\n")
    # The exit status is 1, because the other categories are missing.
    subprocess.run(["localedef", "-c", "-f", tmp_path / "charmap", "-i", tmp_path / "source", tmp_path / "mixed"],
                   capture_output=True, check=False)
    assert (tmp_path / "mixed" / "LC_COLLATE").exists()
    monkeypatch.setenv("LOCPATH", str(tmp_path))
    monkeypatch.setenv("LSAN_OPTIONS", "detect_leaks=0")  # newlocale does not free its copy of LOCPATH
    monkeypatch.delenv("LC_ALL", raising=False)
    monkeypatch.setenv("LC_COLLATE", "mixed")


@pytest.mark.usefixtures("mixed_locale")
def test_the_locale_orders_replies_but_not_stored_lists(new_server):
    client = new_server(shards=2).client()
    client("RPUSH", "l", *reversed(WORDS))
    client.pipeline("RPUSH ids 1 2 3 4 5", "MSET w1 cherry w2 Banana w3 apple w5 APPLE")
    assert client.do("SORT l ALPHA") == client("EVAL", LUA_SORT, 0) == WORDS
    assert client.do("SORT_RO l ALPHA DESC LIMIT 0 2") == [b"cherry", b"Banana"]
    assert client.do("SORT ids BY w* ALPHA") == [b"4", b"3", b"5", b"2", b"1"]
    assert client.pipeline("SORT l ALPHA STORE out", "LRANGE out 0 -1")[1] == BYTEWISE
    assert client.do("CONFIG SET locale-collate C") == "OK"
    assert client.do("SORT l ALPHA") == client("EVAL", LUA_SORT, 0) == BYTEWISE
    refusal = client.do("CONFIG SET locale-collate missing")
    assert isinstance(refusal, Error) and "Invalid locale name" in refusal
    assert client.pipeline("CONFIG SET locale-collate mixed", "SORT l ALPHA")[1] == WORDS


def test_only_store_compares_beyond_a_zero_byte(client):
    client("RPUSH", "l", b"b", b"a\0z", b"a\0a")
    assert client.do("SORT l ALPHA") == [b"a\0z", b"a\0a", b"b"]
    assert client.pipeline("SORT l ALPHA STORE out", "LRANGE out 0 -1")[1] == [b"a\0a", b"a\0z", b"b"]


def test_a_start_reports_a_locale_that_is_not_installed(new_server):
    server = new_server(args={"locale-collate": "missing"})
    assert "'locale-collate' is not installed" in server.log()
    assert server.client()("EVAL", LUA_SORT, 0) == BYTEWISE
