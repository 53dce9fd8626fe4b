"""Dictionaries of suggestions: results against a model, and the RDB forms. test/compat compares replies with RediSearch's."""

import math
import random
import struct

import pytest
from support.pipelines import run_all as run



def has_one_typo(text, prefix):
    return any(text[:at] == prefix[:at] and text[at + extra:].startswith(prefix[at + missing:])
               for at in range(len(prefix)) for extra, missing in [(1, 1), (1, 0), (0, 1)])


def ranks(scores, prefix, is_fuzzy):
    for text, score in scores.items():
        has_prefix = text.lower().startswith(prefix.lower())
        if has_prefix or (is_fuzzy and has_one_typo(text.lower(), prefix.lower())):
            weight = 2**31 if text == prefix.lower() else score if has_prefix else score * math.exp(-2)
            yield text, weight / math.sqrt(1 + abs(len(text) - len(prefix.encode())))


def test_a_query_gives_the_best_of_all_matches(new_server, seed):
    client, rng, scores = new_server().client(), random.Random(seed), {}

    def word(length_min):
        return "".join(rng.choices("aAbcéÈ😀", k=rng.randint(length_min, 5)))

    for _ in range(150):
        for text, score in [(word(1), rng.choice([-1, 1, 1]) * rng.randint(1, 2 ** rng.randint(0, 12))) for _ in range(3)]:
            scores[text] = scores.get(text, 0) + score
            assert client("FT.SUGADD", "s", text, score, "INCR") == len(scores)
        assert client("FT.SUGDEL", "s", text := word(1)) == (scores.pop(text, None) is not None)
        prefix, is_fuzzy, count = word(0), rng.random() < 0.7, rng.choice([1, 5, 1000])
        reply = client("FT.SUGGET", "s", prefix, "WITHSCORES", "MAX", count, *["FUZZY"] * is_fuzzy)
        found = {text.decode(): float(rank) for text, rank in zip(reply[::2], reply[1::2])}
        expected = dict(ranks(scores, prefix, is_fuzzy))
        assert list(found.values()) == pytest.approx(sorted(expected.values(), reverse=True)[:count]), prefix
        assert found == pytest.approx({text: expected[text] for text in found})


@pytest.mark.parametrize("word, upper_case", [("gruß", "GRUẞ"), ("λόγος", "ΛΌΓΟΣ")])
def test_the_exact_match_is_first_even_if_folding_changes_it(client, word, upper_case):
    """The flow tests of RediSearch 8.8.0 expect this of words that end with a sharp s or a final sigma."""
    scores = {word: 1, word + "e": 1000, upper_case: 50}
    run(client, [("FT.SUGADD", "s", text, score) for text, score in scores.items()])
    for prefix in (word, upper_case):
        assert client("FT.SUGGET", "s", prefix) == [text.encode() for text in scores]
        assert client("FT.SUGGET", "s", prefix, "MAX", 1) == [word.encode()]


def test_another_word_that_folds_alike_is_no_exact_match(server):
    client = server.client()
    run(client, [("FT.SUGADD", "s", "mus", 1), ("FT.SUGADD", "s", "muß", 100)])
    assert client("FT.SUGGET", "s", "Mus", "WITHSCORES") == [b"mus", b"2147483648", "muß".encode(), b"100"]


def test_unusual_dictionaries_survive_a_reload(new_server):
    client = new_server(args={"enable-debug-command": "yes"}).client()
    texts = [b"\xff\xc3", b"\x80" * 255, "Ⱥ".encode() * 255]
    run(client, ["FT.SUGADD empty a 0", "FT.SUGADD s zero inf", "FT.SUGADD s zero -inf INCR",
                 *(("FT.SUGADD", "s", text, 1) for text in [*texts, "a" * 256, "東" * 171]), "DEBUG RELOAD"])
    assert client.pipeline("TYPE empty", "FT.SUGGET s z WITHSCORES") == ["trietype0", [b"zero", b"0"]]
    assert sorted(client("FT.SUGGET", "s", b"\xc3", "FUZZY", "MAX", 9)) == sorted([*texts, b"zero"])
    assert [client("FT.SUGGET", "s", "a" * length) for length in (99, 100, 200)] == [[], "Invalid query", "Invalid query length"]


def test_every_encoding_version_loads(new_server):
    """RediSearch 8.0.2 writes version 1, and the source of 8.8.0 has version 2."""
    client = new_server(args={"enable-debug-command": "yes"}).client()
    run(client, ["DEBUG SET-SKIP-CHECKSUM-VALIDATION 1", "FT.SUGADD s tea 2 PAYLOAD p"])
    dump = client("DUMP", "s")
    fields = [b"\2\1\5\4tea\0\4" + struct.pack("<d", 2), b"\5\2p\0", b"\2\0"]

    def payload(version, body):
        return dump[:9] + bytes([version]) + body + b"\0" + dump[-10:]

    assert dump == payload(1, fields[0] + fields[1])
    for version in range(3):
        body = b"".join(fields[:version + 1])
        assert client("RESTORE", version, 0, payload(version, body)) == "OK"
        assert client("FT.SUGGET", version, "t", "WITHPAYLOADS") == [b"tea", b"p" if version else None]
        for broken in [payload(3, body), payload(version, body.replace(b"\4tea\0", b"\0")), *(payload(version, body[:end]) for end in range(len(body)))]:
            assert client("RESTORE", "broken", 0, broken).code == "ERR"
