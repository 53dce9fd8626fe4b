"""FT.EXPLAIN and FT.PROFILE. The notation and the shapes of the replies are those of RediSearch 8.8.0 (src/query.c, src/profile)."""

import struct

import pytest

from support.pipelines import run
from support.search_catalog import as_dict
from support.search_hybrid import steps_of, without_times

PARAMS = ("PARAMS", 2, "q", struct.pack("<f", 0))


@pytest.fixture
def client(new_server):
    client = new_server(shards=3, args={"search-timeout": 0, "search-default-dialect": 2}).client()
    run(client, "FT.CREATE i SCHEMA t TEXT u TEXT g TAG INDEXMISSING n NUMERIC p GEO v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2",
        *(("HSET", n, "t", "rare" if n < 5 else "common", "g", "ab"[n % 2], "n", n, "v", struct.pack("<f", n)) for n in range(60)))
    return client


def test_explain_shows_the_parsed_query(client):
    for query, text in {
        "*": "<WILDCARD>",
        "the": "<empty>",
        "@t:Bikes": "@t:UNION {\n  @t:bikes\n  @t:+bike(expanded)\n  @t:bike(expanded)\n}",
        '"x y" | -@g:{re*}': "UNION {\n  EXACT {\n    x\n    y\n  }\n  NOT{\n    TAG:@g {\n      PREFIX{re*}\n    }\n  }\n}",
        "(%ab% *cd)=>{$slop:1;$weight:2}": "INTERSECT {\n  FUZZY{ab}\n  SUFFIX{*cd}\n  => { $weight: 2; $slop: 1; $inorder: false; }\n}",
        "@n:[1e-8 1]": "NUMERIC {0.00000001 <= @n <= 1.000000}",
        "@n:[(1 +inf]": "NUMERIC {1.000000 < @n <= inf}",
        "@n:[-0.0078125 (0]": "NUMERIC {-0.0078125 <= @n < 0.000000}",
        "~@p:[1 2 3 km]": "OPTIONAL{\n  GEO p:{1.000000,2.000000 --> 3000.000000 m}\n}",
        "@v:[VECTOR_RANGE 2 $q]": "VECTOR {Vectors that are within 2 distance radius from `$q` in vector index associated with field @v}",
        "ismissing(@g)=>[KNN 2 @v $q AS d]":
            "VECTOR {\n  ISMISSING{g}\n} => {K=2 nearest vectors to `$q` in vector index associated with field @v, yields distance as `d`}",
    }.items():
        assert client("FT.EXPLAIN", "i", query, *PARAMS) == f"{text}\n".encode()
        assert client("FT.EXPLAINCLI", "i", query, *PARAMS) == [*text.split("\n"), ""]
    assert client("FT.EXPLAINCLI", "i", "$w", "VERBATIM", "PARAMS", 2, "w", "a\r\nb") == ["a  b", ""]
    assert client.do("FT.EXPLAIN i * SORTBY n RETURN 1 n") == client.do("FT.EXPLAIN i * GROUPBY 1 @g") == b"<WILDCARD>\n"
    assert client.pipeline("MULTI", "FT.CREATE j SCHEMA t TEXT", "FT.EXPLAIN j 1", "EXEC")[3] == ["OK", b"1\n"]


def test_mistakes_and_limits(client):
    for command, error in {"FT.EXPLAIN j *": "index", "FT.EXPLAIN i (": "Syntax error", "FT.EXPLAINCLI i * x": "Unknown argument",
                           "FT.PROFILE i x QUERY *": "No `SEARCH`", "FT.PROFILE i SEARCH x *": "QUERY keyword",
                           "FT.PROFILE i SEARCH LIMITED QUERY": "QUERY keyword", "FT.PROFILE i AGGREGATE QUERY * WITHCURSOR": "cursor"}.items():
        assert error in client.do(command), command
    name = "f" * 60000
    run(client, f"FT.CREATE j SCHEMA {name} TEXT other TEXT")
    assert client("FT.EXPLAIN", "j", f"@{name}:({'x ' * 9000})").code == "SEARCH_LIMIT_OVER"
    deep = ("FT.PROFILE", "i", "SEARCH", "QUERY", "x (y|" * 63 + "z" + ")" * 63)
    assert client(*deep)[0] == client("EVAL_RO", "return redis.call(unpack(ARGV))[1]", 0, *deep) == [0]


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_profile_counts_what_all_shards_have_done(client):
    query = ("rare | @g:{b}", "VERBATIM", "LIMIT", 0, 2)
    result, (_, (shards,), _, coordinator) = client("FT.PROFILE", "i", "SEARCH", "LIMITED", "QUERY", *query)
    assert result == client("FT.SEARCH", "i", *query)
    union = as_dict(as_dict(shards)["Iterators profile"])
    leaves = [as_dict(child) for child in union["Child iterators"]]
    assert [(clause["Type"], clause.get("Term"), clause["Number of reading operations"], clause["Estimated number of matches"])
            for clause in (union, *leaves)] == [("UNION", None, 35, 35), ("TEXT", b"rare", 5, 5), ("TAG", b"b", 30, 30)]
    assert 0 < sum(float(leaf["Time"]) for leaf in leaves) <= float(union["Time"]) < float(as_dict(shards)["Total profile time"])
    assert steps_of(shards) == [("Index", 33), ("Sorter", 6), ("Loader", 6)]
    assert steps_of(coordinator) == [("Merger", 2)] and as_dict(coordinator)["Number of shards"] == 3

    steps = "* APPLY @n*2 AS m FILTER @m<80 GROUPBY 1 @g REDUCE SUM 1 @n AS s FILTER @s>390"
    client("HELLO", 3)
    reply = client(*f"FT.PROFILE i AGGREGATE QUERY {steps}".split()).as_dict()
    assert reply["Results"] == client(*f"FT.AGGREGATE i {steps}".split())
    assert steps_of(as_dict(reply["Profile"])["Shards"][0]) == [("Index", 60), ("Projector", 60), ("Filter", 40), ("Grouper", 6)]
    assert steps_of(as_dict(reply["Profile"])["Coordinator"]) == [("Merger", 2), ("Filter", 1), ("Sorter", 1)]


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_the_profile_of_ft_hybrid_ends_its_reply(client):
    query = (*"SEARCH rare VSIM @v $q KNN 2 K 4 FILTER @g:{a}".split(), *PARAMS)
    *result, (_, (shards,), _, coordinator) = client("FT.PROFILE", "i", "HYBRID", "QUERY", *query)
    assert without_times(result) == without_times(client("FT.HYBRID", "i", *query))
    assert {name: steps_of(profile)[0] for name, profile in as_dict(shards).items()} == {"SEARCH": ("Index", 5), "VSIM": ("Index", 12)}
    knn = as_dict(as_dict(shards[3])["Iterators profile"])
    assert (knn["Type"], as_dict(knn["Child iterator"])["Term"]) == ("VECTOR", b"a")
    assert steps_of(coordinator)[1:] == [("Hybrid Merger", 6), ("Sorter", 6)]
    client("HELLO", 3)
    assert list(client("FT.PROFILE", "i", "HYBRID", "QUERY", *query).as_dict()) == [*result[::2], "Profile"]
