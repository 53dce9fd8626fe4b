"""FT.CONFIG changes what CONFIG does, with the same permission. test/compat compares its replies with RediSearch's."""

from support.cluster import create_cluster
from support.pipelines import run_all as run


def test_every_option_accepts_its_own_value(new_server):
    client = new_server(shards=2).client()
    options = client.do("FT.CONFIG GET *")
    assert len(dict(options)) == len(options) > len(client.do("CONFIG GET search-*")) // 2
    run(client, [("FT.CONFIG", "SET", name, value) for name, value in options if value is not None])
    assert [[row[0], row[4]] for row in client.do("FT.CONFIG HELP *")] == options


def test_a_change_applies_to_the_next_query(new_server):
    client = new_server(shards=3).client()
    run(client, ["FT.CREATE i SCHEMA t TAG"])
    assert "maximum of 5" in client.pipeline("FT.CONFIG SET MAXSEARCHRESULTS 5", "FT.SEARCH i * LIMIT 0 6")[1]
    assert client.pipeline("MULTI", "FT.CONFIG SET MAXSEARCHRESULTS 6", "FT.SEARCH i * LIMIT 0 6", "EXEC")[-1] == ["OK", [0]]
    assert "not allowed from script" in client("EVAL", "return redis.call('FT.CONFIG', 'SET', 'TIMEOUT', 0)", 0)


def test_it_needs_the_permission_for_config_too(new_server):
    """In RediSearch 8.8.0, +@search is enough to lift the limits of every user's queries."""
    server = new_server()
    admin, tenant = server.client(), server.client()
    for rules, may_get, may_set in [("+@search", False, False), ("+@all -config", False, False), ("+config", False, False),
                                    ("+@all -config|set", True, False), ("+ft.config +config|set", False, True), ("+@admin", True, True)]:
        run(admin, [f"ACL SETUSER u reset on nopass {rules}", "CONFIG SET search-timeout 5"])
        assert tenant.do("AUTH u any") == "OK"
        replies = tenant.pipeline("FT.CONFIG GET TIMEOUT", "FT.CONFIG HELP TIMEOUT", "FT.CONFIG SET TIMEOUT 0")
        assert ["NOPERM" not in reply for reply in replies] == [may_get, may_get, may_set], rules
        assert may_set or replies[2].endswith("which also needs 'config|set'")
        assert admin.do("CONFIG GET search-timeout")[1] == (b"0" if may_set else b"5")


def test_the_scorer_and_the_shortest_prefix_of_the_asked_node_apply(new_server):
    a, b = (node.client for node in create_cluster(new_server, 2))
    run(b, ["FT.CREATE i SCHEMA t TEXT g TAG", "HSET {a}1 t tea,tea,milk g tea", "HSET {a}2 t tea,x,y,z,milk", "HSET {a}3 t water"])
    query, replies = "FT.SEARCH i tea|milk WITHSCORES NOCONTENT", set()
    for scorer in "BM25STD", "BM25STD.TANH", "BM25", "TFIDF", "TFIDF.DOCNORM", "DISMAX", "DOCSCORE":
        run(a, [f"FT.CONFIG SET DEFAULT_SCORER {scorer}"])
        assert (reply := a.do(query)) == b.do(f"{query} SCORER {scorer}")
        replies.add(str(reply))
    assert len(replies) == 7
    for shortest, counts in (1, [2, 1, 2]), (3, [0, 0, 0]):
        run(a, [f"FT.CONFIG SET MINPREFIX {shortest}"])
        assert [a.do(f"FT.SEARCH i {text}")[0] for text in ("t*", "@g:{t*}", "*ea")] == counts
