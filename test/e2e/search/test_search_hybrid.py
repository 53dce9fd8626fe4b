"""FT.HYBRID. Syntax, defaults and formulas are those of the source of RediSearch 8.8.0 (src/hybrid)."""

import random
import struct

import pytest

from support.cluster_twin import Twin
from support.pipelines import run
from support.resp import Error
from support.search_catalog import as_dict
from support.search_hybrid import SCHEMA, RandomHybrid, random_document, steps_of, without_times

ARGS = {"search-timeout": 0}
PARAMS = ("PARAMS", 2, "q", struct.pack("<f", 0))


@pytest.fixture
def hybrid(client):
    """Runs FT.HYBRID on 30 documents. Document n is at distance n * n, and only 02 has the word "rare"."""
    client("HELLO", 2)
    run(client, "FT.CREATE i SCHEMA t TEXT g TAG n NUMERIC v VECTOR HNSW 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2",
        *(("HSET", f"{n:02}", "t", "rare" if n == 2 else "common", "g", "ab"[n % 2], "n", n, "v", struct.pack("<f", n)) for n in range(30)))
    return lambda text: client("FT.HYBRID", "i", *text.split(), *PARAMS, "TIMEOUT", 0)


def rows_of(reply):
    return [{name.decode(): value.decode("latin-1") for name, value in as_dict(row).items()} for row in as_dict(reply)["results"]]


def test_it_fuses_what_two_searches_find_on_any_number_of_shards(new_server, seed):
    rng = random.Random(seed)
    clients = [new_server(shards=shards, args=ARGS).client() for shards in (1, 4)]
    changes = [f"FT.CREATE i {SCHEMA}", *(random_document(rng, n) for n in range(120))]
    for _ in range(60):
        query = RandomHybrid(rng)
        for client in clients:
            run(client, *changes)
        assert query.check(clients[0], "i") == query.check(clients[1], "i")
        changes = [random_document(rng, rng.randrange(120)), ("DEL", rng.randrange(120))]


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_results_and_profiles_cover_the_whole_cluster(new_server, seed):
    rng, twin = random.Random(seed), Twin(new_server, shards=2)
    for client in twin.single, twin.nodes[0].client:
        run(client, f"FT.CREATE i {SCHEMA}")
    for n in range(90):
        twin.write(*random_document(rng, f"{'ab'[n % 3 == 0]}:{n}"))
    for client in twin.single, *(node.client for node in twin.nodes):
        run(client, "ACL SETUSER u on nopass ~a:* +@all")
    for user, count in ("default", 90), ("u", 60):
        for node in twin.nodes:
            assert node("AUTH", user, "any") == twin.single("AUTH", user, "any") == "OK"
            for query in [RandomHybrid(rng) for _ in range(5)]:
                *result, _ = node("FT.PROFILE", "i", "HYBRID", "QUERY", *query.args, "LIMIT", 0, 1000)
                assert query.check(node, "i") == query.check(twin.single, "i") == without_times(result)
            for kind, *args in ("SEARCH", "*", "WITHSCORES", "NOCONTENT"), ("AGGREGATE", "@tag:{a|b|c}", "GROUPBY", 1, "@tag"):
                result, (_, (shards,), _, coordinator) = node("FT.PROFILE", "i", kind, "QUERY", *args)
                assert result == twin.single(f"FT.{kind}", "i", *args)
                assert steps_of(shards)[0] == ("Index", count) and as_dict(coordinator)["Number of shards"] == 6
            assert as_dict(as_dict(shards)["Iterators profile"])["Number of reading operations"] == count
            assert node("FT.EXPLAIN", "i", "tea") == twin.single("FT.EXPLAIN", "i", "tea")


def test_the_defaults(hybrid):
    reply = hybrid("SEARCH rare VSIM @v $q")
    assert reply[::2] == ["total_results", "results", "warnings", "execution_time"] and reply[1] == 10 and float(reply[7]) > 0
    assert rows_of(reply)[:2] == [{"__key": "02", "__score": f"{1 / 61 + 1 / 63:.12g}"}, {"__key": "00", "__score": f"{1 / 61:.12g}"}]
    reply = hybrid("2 SEARCH common VSIM @v $q KNN 2 K 30")
    assert (reply[1], len(reply[3])) == (21, 10)
    assert len(rows_of(hybrid("SEARCH common VSIM @v $q NOSORT"))) == 21
    best = rows_of(hybrid("SEARCH rare YIELD_SCORE_AS a VSIM @v $q COMBINE LINEAR 2 YIELD_SCORE_AS c"))[0]
    assert list(best) == ["a", "__key", "c"] and float(best["c"]) == pytest.approx(0.3 * float(best["a"]) + 0.7 / 5)


def test_bm25std_norm_divides_by_the_best_score_of_all_shards(hybrid):
    plain, normalized = ([float(row["a"]) for row in rows_of(hybrid(f"SEARCH rare|common SCORER {scorer} YIELD_SCORE_AS a VSIM @v $q"))]
                         for scorer in ("BM25STD", "BM25STD.NORM"))
    assert normalized == pytest.approx([score / max(plain) for score in plain]) and min(normalized) < 1


def test_tags_add_nothing_to_the_text_score(hybrid):
    scores = [rows_of(hybrid(f"SEARCH {query} YIELD_SCORE_AS a VSIM @v $q"))[0]["a"]
              for query in ("rare", "(rare)(@g:{a})", "(rare)(@g:{a}=>{$weight:5})", "@g:{a|b}")]
    assert scores[0] == scores[1] == scores[2] != scores[3] == "0"


def test_steps_run_on_the_fused_rows(hybrid):
    for steps, total, rows in [
        ("LOAD 1 @n LIMIT 1 2", 4, [{"n": "0"}, {"n": "1"}]),
        ("LOAD 6 @__key AS k @__score AS s LIMIT 1 1", 4, [{"k": "00", "s": f"{1 / 61:.12g}"}]),
        ("LOAD * LIMIT 1 1", 4, [{"t": "common", "g": "a", "n": "0", "v": "\0" * 4}]),
        ("APPLY @x*2 AS y FILTER @y>2 SORTBY 2 @y DESC LOAD 3 @n AS x", 2, [{"x": "3", "y": "6"}, {"x": "2", "y": "4"}]),
        ("GROUPBY 1 @g REDUCE SUM 1 @n AS sum REDUCE FIRST_VALUE 1 @__key AS best", 2,
         [{"g": "a", "sum": "2", "best": "02"}, {"g": "b", "sum": "4", "best": "01"}]),
        ("YIELD_SCORE_AS s LOAD 2 @s @n COMBINE LINEAR 6 ALPHA 0 BETA 1 WINDOW 1", 2, [{"s": "1", "n": "0"}, {"n": "2"}]),
        ("LIMIT 0 0", 4, []),
        ("FILTER 3 @n:[20,30] POLICY ADHOC LOAD 1 @n LIMIT 0 2", 5, [{"n": "2"}, {"n": "20"}]),
    ]:
        reply = hybrid(f"SEARCH rare VSIM @v $q KNN 2 K 4 {steps}")
        assert (rows_of(reply), reply[1]) == (rows, total), steps


def test_resp3_transactions_and_scripts(client, hybrid):
    text = "SEARCH rare VSIM @v $q LOAD 1 @n"
    command, expected = ("FT.HYBRID", "i", *text.split(), *PARAMS), hybrid(text)
    assert without_times(client.pipeline("MULTI", command, "EXEC")[2][0]) == without_times(expected)
    assert without_times(client("EVAL_RO", "return redis.call(unpack(ARGV))", 0, *command)) == without_times(expected)
    client("HELLO", 3)
    assert client(*command).as_dict()["results"] == [[tuple(row)] for row in expected[3]]


def test_mistakes_are_named(client, hybrid):
    after_vsim = {
        "KNN 3 K 1": "positive even number", "KNN 2 K 0": "Invalid K value", "KNN 4 K 1 K 2": "Duplicate K", "KNN 2 EF_RUNTIME 5": "required argument K",
        "KNN 4 K 1": "`PARAMS` in KNN", "RANGE 2 RADIUS -1": "Invalid RADIUS", "RANGE 2 RADIUS 1 FILTER 3 x POLICY ADHOC": "non-hybrid",
        "FILTER 3 x POLICY y": "ADHOC or BATCHES", "FILTER 5 x POLICY ADHOC BATCH_SIZE 1": "irrelevant", "FILTER 0": "Bad arguments for FILTER",
        "FILTER x=>{$weight:2}": "Weight attributes", "FILTER *=>[KNN,1,@v,$q]": "not allowed in FT.HYBRID VSIM FILTER",
        "COMBINE x": "RRF or LINEAR", "COMBINE LINEAR 2 ALPHA 1": "Missing value for BETA", "COMBINE RRF 2 WINDOW 1.5": "Invalid WINDOW",
        "COMBINE RRF 2 CONSTANT nan": "Invalid CONSTANT", "COMBINE RRF 2 WINDOW 1 " * 2: "multiple times",
        "YIELD_SCORE_AS a COMBINE RRF 2 YIELD_SCORE_AS a": "more than once",
        "DIALECT 2": "search-default-dialect", "WITHCURSOR": "not supported", "VERBATIM": "Unknown argument", "LOAD 1 n": "Missing prefix",
        "NOSORT SORTBY 1 @n": "NOSORT is not allowed",
    }
    mistakes = {"3 SEARCH x": "only two", "x": "SEARCH keyword", "SEARCH x VSIM v $q": "Missing @", "SEARCH x VSIM @v q": "starting with $",
                "SEARCH x VSIM @t $q": "Expected a VECTOR", "SEARCH x VSIM @v $r": "Parameter not found", "SEARCH x SCORER y VSIM @v $q": "SCORER y",
                "SEARCH @v:[VECTOR_RANGE,1,$q] VSIM @v $q": "not allowed in FT.HYBRID SEARCH"}
    for text, error in (mistakes | {f"SEARCH x VSIM @v $q {text}": error for text, error in after_vsim.items()}).items():
        assert error in hybrid(text), text
    words = "FT.HYBRID i 2 SEARCH x SCORER BM25 VSIM @v $q KNN 2 K 1 FILTER 3 x BATCH_SIZE 1 YIELD_SCORE_AS a COMBINE RRF 2 WINDOW 1".split()
    assert rows_of(client(*words, *PARAMS)) == []
    assert all(isinstance(client(*words[:end]), Error) for end in range(1, len(words)))


def test_hidden_keys_change_neither_the_result_nor_its_profile(new_server, seed):
    rng, server = random.Random(seed), new_server(shards=3, args=ARGS)
    admin, user = server.client(), server.client()
    run(admin, f"FT.CREATE i {SCHEMA}", "ACL SETUSER u on nopass ~app:* +@read +ft.explain", *(random_document(rng, f"app:{n}") for n in range(40)))
    run(user, "AUTH u any")
    queries = [RandomHybrid(rng).args for _ in range(20)]
    results = [("FT.HYBRID", "i", *args) for args in queries]
    plans = [*(("FT.PROFILE", "i", "HYBRID", "QUERY", *args) for args in queries), "FT.EXPLAIN i te* INKEYS 1 hr:1",
             "FT.PROFILE i SEARCH QUERY * INKEYS 1 hr:1", "FT.PROFILE i AGGREGATE QUERY -tea FILTER @n>50 GROUPBY 1 @tag"]
    before = run(admin, *results) + run(user, *plans)
    run(admin, *(random_document(rng, f"hr:{n}") for n in range(80)))
    assert without_times(run(user, *results, *plans)) == without_times(before)


def test_no_option_returns_more_rows_than_the_directive_allows(new_server):
    client = new_server(args={**ARGS, "search-max-search-results": 3}).client()
    run(client, "FT.CREATE i SCHEMA t TEXT v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2", *(f"HSET {n} t tea" for n in range(5)))
    query = (*"FT.HYBRID i SEARCH tea VSIM @v $q".split(), *PARAMS)
    for options in "", "SORTBY 1 @t":
        assert len(rows_of(client(*query, *options.split()))) == 3
    for options in "NOSORT", "SORTBY 1 @t MAX 4", "LIMIT 0 4":
        assert "exceeds maximum of 3" in client(*query, *options.split())
