"""HIGHLIGHT and SUMMARIZE: limits, hidden keys, and what differs from RediSearch 8.0.2. test/compat compares the rest."""

import select
import struct

import pytest

from support.cluster import create_cluster
from support.pipelines import run_all as run
from support.replication import info
from support.wait import wait_until

FILLER = " filler" * 9 + " "


@pytest.fixture
def node(new_server):
    server = new_server(shards=3, args={"search-timeout": 0})
    run(server.client(), ["FT.CREATE i SCHEMA body AS t TEXT n NUMERIC v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2"])
    return server


def test_the_marked_words_are_those_that_the_index_has(node):
    client = node.client()
    for text, query, marked in [("road roast rest", "roa*", "[road] [roast] rest"), ("one\ntwo\0three", "two", "one\n[two]\0three"),
                                ("an e\\-mail\\", "e\\-mail", "an [e\\-mail\\]"), ("", "*", "")]:
        client("HSET", "k", "body", text)
        assert client("FT.SEARCH", "i", query, *"HIGHLIGHT TAGS [ ]".split()) == [1, b"k", [b"body", marked.encode()]]
        assert client("FT.SEARCH", "i", query, *"HIGHLIGHT TAGS [ ] RETURN 1 t".split()) == [1, b"k", [b"t", marked.encode()]]


def test_nearest_neighbours_and_transactions_are_highlighted(node):
    client, vector = node.client(), struct.pack("<f", 1)
    client("HSET", "k", "body", "green tea", "v", vector)
    for words, marked in ("tea", b"green <b>tea</b>"), ("*", b"green tea"):
        query = ("FT.SEARCH", "i", f"{words}=>[KNN 1 @v $q AS d]", *"HIGHLIGHT RETURN 2 d t DIALECT 2 PARAMS 2 q".split(), vector)
        assert client(*query) == client.pipeline("MULTI", query, "EXEC")[-1][0] == [1, b"k", [b"d", b"0", b"t", marked]]


def test_the_rarest_word_of_all_visible_documents_decides_the_summary(node):
    admin, tenant = node.client(), node.client()
    run(admin, [("HSET", "own:k", "body", f"tea{FILLER}milk"), *(f"HSET own:{i} body tea" for i in range(5)),
                *(f"HSET other:{i} body milk" for i in range(50)), "ACL SETUSER u on nopass +@read ~own:*"])
    tenant.do("AUTH u any")
    query = ("FT.SEARCH", "i", "tea milk", *"SUMMARIZE FRAGS 1 LEN 0 SORTBY n".split())
    assert (admin(*query)[2], tenant(*query)[2]) == ([b"body", b"tea... "], [b"body", b"milk... "])


def test_large_documents_are_highlighted_over_several_steps(node):
    client, text = node.client(), f"tea{FILLER}" * 300
    run(client, [("HSET", i, "body", text, "n", -i) for i in range(30)])
    reply = client.do("FT.SEARCH i tea HIGHLIGHT SORTBY n LIMIT 0 3 RETURN 1 t")
    assert reply[1::2] == [b"29", b"28", b"27"]
    assert reply[2::2] == [[b"t", text.replace("tea", "<b>tea</b>").encode()]] * 3


def test_tags_and_separators_count_towards_the_memory_limit(node):
    client, long = node.client(), "-" * 100_000
    run(client, [("HSET", "k", "body", f"tea{FILLER}" * 2000), "CONFIG SET search-max-query-memory 2mb"])
    for options in [("HIGHLIGHT", "TAGS", long, ""), ("SUMMARIZE", "FRAGS", 2000, "SEPARATOR", long),
                    ("SUMMARIZE", "FRAGS", 2000, "HIGHLIGHT", "TAGS", "", long, "RETURN", 1, "t")]:
        assert client("FT.SEARCH", "i", "tea", *options).code == "SEARCH_OOM"
    assert client.do("FT.SEARCH i tea HIGHLIGHT")[0] == 1


def test_json_is_refused_as_in_redis_8_8(node):
    replies = node.client().pipeline("FT.CREATE j ON JSON SCHEMA $.t TEXT", "FT.SEARCH j tea SUMMARIZE")
    assert "not supported with JSON indexes" in replies[1]


def test_a_summary_in_a_cluster_uses_the_documents_of_all_nodes(new_server):
    nodes = first, _, last = create_cluster(new_server, args={"search-timeout": 0})
    run(first.client, ["FT.CREATE i SCHEMA t TEXT", ("HSET", "{b}k", "t", f"tea{FILLER}milk"), *(f"HSET {{b}}{i} t milk" for i in range(5))])
    run(last.client, [f"HSET {{a}}{i} t tea" for i in range(50)])
    for asked in nodes:
        assert asked("FT.SEARCH", "i", "tea milk", *"SUMMARIZE FRAGS 1 LEN 0 HIGHLIGHT SORTBY t".split()) == [1, b"{b}k", [b"t", b"<b>milk</b>... "]]


def test_the_timeout_ends_the_work_on_one_document(node):
    client = node.client()
    run(client, [("HSET", "k", "body", "tea " * 20_000)])
    for query in [("tea", "SUMMARIZE", "HIGHLIGHT", "TAGS", " " * 100_000, ""), ("tea", "SUMMARIZE", "RETURN", 1, "t", "HIGHLIGHT", "TAGS", "", " " * 100_000)]:
        assert client("FT.SEARCH", "i", *query, "TIMEOUT", 20).code == "SEARCH_TIMEOUT"


def test_a_document_may_change_while_it_is_highlighted(new_server):
    """The other client sees the query's copy of the text, which it could not if the shard did not pause."""
    server = new_server(shards=1, args={"search-timeout": 0})
    client, other, text = server.client(), server.client(), "roasted green beans " * 60_000
    run(client, ["FT.CREATE i SCHEMA t TEXT"])

    def overtakes():
        run(client, [("HSET", "k", "t", text), "FT.SEARCH i roast NOCONTENT"])
        before, polls = int(info(other, "allocator_allocated")), 0
        client.send("FT.SEARCH", "i", "roast gre*", "SUMMARIZE", "HIGHLIGHT", "TAGS", "[", "]")
        while polls < 5 and not select.select([client.sock], [], [], 0)[0]:
            polls += int(info(other, "allocator_allocated")) > before + len(text)
        run(other, ["HSET k t coffee", "FT.SEARCH i coffee"])
        assert client.reply() == [1, b"k", [b"t", (b"[roasted] [green] beans " * 60_000)[:-7] + b"... "]]
        return polls == 5

    wait_until(overtakes)


def test_the_best_of_thousands_of_fragments_are_kept(node):
    client, many = node.client(), f"tea{FILLER}" * 1200
    client("HSET", "k", "body", f"{many}tea milk{FILLER}{many}milk tea")
    assert client.do("FT.SEARCH i tea|milk SUMMARIZE LEN 0")[2] == [b"body", b"tea... tea milk... milk tea... "]
