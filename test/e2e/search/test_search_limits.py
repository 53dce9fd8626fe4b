"""Short commands that ask for much work or memory on a single document get an error, and never a part of the result."""

import json
import random

import pytest

from support.memory import growth_below
from support.pipelines import run_all as run
from support.search_catalog import index_info

DEEP = "[" + "[" * 40 + "]" * 40 + ',[[[[[[{"z":"x"}]]]]]]]'
COSTLY_PATH = "$..*..*..*..*..*..z"
AFFORDABLE_PATH = "$..*..*..z"


@pytest.fixture
def small_server(new_server):
    return new_server(shards=1, args={"search-timeout": 0, "search-max-query-memory": "16mb"})


@pytest.fixture
def patient(small_server):
    return small_server.client()


def repeat(text, count):
    return " ".join(text.format(n) for n in range(count))


def test_paths_of_a_query_share_a_limit(patient):
    run(patient, ["FT.CREATE i ON JSON SCHEMA $.t TAG", *(("JSON.SET", n, "$", DEEP) for n in range(40))])
    assert patient(*f"FT.AGGREGATE i * LOAD 3 {AFFORDABLE_PATH} AS z".split())[1:] == [[b"z", b"x"]] * 40
    for command in [f"FT.SEARCH i * RETURN 1 {COSTLY_PATH}", f"FT.AGGREGATE i * LOAD 3 {COSTLY_PATH} AS z FILTER @z",
                    "FT.SEARCH i * RETURN 300 " + repeat(AFFORDABLE_PATH + " AS z{}", 100)]:
        assert patient(*command.split()).code == "SEARCH_LIMIT_OVER"


@pytest.mark.parametrize("definition, document", [
    ("SCHEMA " + repeat(AFFORDABLE_PATH + " AS z{} TAG", 100), DEEP),
    (f"FILTER @z SCHEMA {COSTLY_PATH} AS z TAG", DEEP),
    (f"SCORE_FIELD {COSTLY_PATH} SCHEMA $.t TAG", DEEP),
    (f"SCHEMA $[{'0,' * 100}0] TEXT", json.dumps(["x " * 5000])),
], ids=["fields", "filter", "score", "repeated"])
def test_paths_of_a_schema_share_a_limit(patient, definition, document):
    run(patient, [f"FT.CREATE i ON JSON {definition}", ("JSON.SET", "a", "$", document)])
    assert patient("FT.SEARCH", "i", "*", "NOCONTENT") == [0]
    assert int(index_info(patient, "i")["hash_indexing_failures"]) > 0


@pytest.mark.parametrize("steps", [repeat("APPLY @t AS t{}", 250), "GROUPBY 0 " + repeat("REDUCE TOLIST 1 t AS t{}", 250)], ids=["apply", "reduce"])
def test_copies_of_a_value_stop_at_the_memory_limit(small_server, patient, steps):
    run(patient, ["FT.CREATE i SCHEMA n NUMERIC", ("HSET", "a", "t", "x" * (2 << 20))])
    with growth_below(small_server, 200 << 20):
        assert patient(*f"FT.AGGREGATE i * LOAD 1 t {steps}".split()).code == "SEARCH_OOM"


LONG_PATHS = [f"$.p{n}" + ".a" * 4000 for n in range(300)]
PATTERN_PATHS = ["$[?" + "||".join(f'@=~"{n}?x."' for n in range(32)) + f"].p{path}" for path in range(100)]
LARGE_PLANS = {
    "return": ("FT.SEARCH", "i", "*", "RETURN", 300, *LONG_PATHS),
    "load": ("FT.AGGREGATE", "i", "*", "LOAD", 300, *LONG_PATHS),
    "invalid paths": ("FT.SEARCH", "i", "*", "RETURN", 300, *(path + "[" for path in LONG_PATHS)),
    "expressions": ("FT.AGGREGATE", "i", "*", *["FILTER", "+".join(["(" + "+".join("1" * 40) + ")"] * 40)] * 250),
    "regular expressions": ("FT.SEARCH", "i", "*", "RETURN", 100, *PATTERN_PATHS),
}


@pytest.mark.parametrize("plan", LARGE_PLANS)
def test_the_parsed_command_counts_as_memory_of_the_query(new_server, plan):
    """Each shard has a copy of it, and all queries together may take four times the limit (docs/reference/LIMITS.md)."""
    server = new_server(shards=16, args={"search-timeout": 0, "search-max-query-memory": "8mb"})
    client = server.client()
    run(client, ["FT.CREATE i ON JSON SCHEMA $.t TAG", ("JSON.SET", "a", "$", json.dumps({"t": "aaax", "n": [0] * 50000}))])
    with growth_below(server, 80 << 20):
        assert "SEARCH_OOM" in str(client(*LARGE_PLANS[plan]))
    assert client("FT.SEARCH", "i", "*", "RETURN", 3, LONG_PATHS[0], PATTERN_PATHS[0], "$.t") == [1, b"a", [b"$.t", b"aaax"]]


def test_many_names_for_one_value_are_refused_before_they_are_copied(new_server):
    """Each shard used to copy search-max-query-memory without a pause."""
    server = new_server(shards=2, args={"search-timeout": 0})
    client, aliases = server.client(), repeat("t AS t{}", 1000)
    run(client, ["FT.CREATE i SCHEMA n NUMERIC", *(("HSET", key, "t", "x" * (1 << 20)) for key in "ab")])
    for command in [f"FT.SEARCH i * RETURN 3000 {aliases}", f"FT.AGGREGATE i * LOAD 3000 {aliases}", f"FT.AGGREGATE i * LOAD 3000 {aliases} FILTER " + repeat("@t{}", 200).replace(" ", "&&"),
                    "FT.AGGREGATE i * LOAD 1 t " + repeat("APPLY @t AS t{}", 250)]:
        with growth_below(server, 150 << 20):
            assert "repeats large values" in client(*command.split())
    client("HSET", "wide", *(part for n in range(100) for part in (f"f{n}", "x" * 100_000)))
    assert len(client(*f"FT.SEARCH i * INKEYS 1 wide RETURN 100 {repeat('f{}', 100)}".split())[2]) == 200


def test_a_phrase_cannot_multiply_the_words_of_a_document(patient):
    run(patient, ["FT.CREATE i SCHEMA t TEXT", ("HSET", "a", "t", "x " * 100000)])
    assert patient("FT.SEARCH", "i", '"x x"', "NOCONTENT") == [1, b"a"]
    assert patient("FT.SEARCH", "i", f'"{"x " * 300}"', "NOCONTENT").code == "SEARCH_LIMIT_OVER"


@pytest.mark.parametrize("term, count", [pytest.param("xx*", 1000, id="prefix"), pytest.param(
    "x" * 8000 + "b", 480, id="word", marks=pytest.mark.fails_with_many_shards("each shard has its own copy of search definitions, queries and best rows"))])
def test_comparing_long_words_counts_as_work(patient, term, count):
    """Each term of the query is compared at each occurrence, and a document cannot pause."""
    run(patient, ["FT.CREATE i SCHEMA t TEXT NOSTEM", ("HSET", "a", "t", " ".join("x" * 8000 + end for end in "a" + "b" * 250))])
    assert patient("FT.SEARCH", "i", "|".join([term] * 10), "NOCONTENT") == [1, b"a"]
    assert patient("FT.SEARCH", "i", "|".join([term] * count), "NOCONTENT").code == "SEARCH_LIMIT_OVER"


@pytest.mark.fails_with_many_shards("each shard has its own copy of search definitions, queries and best rows")
def test_parsing_long_numbers_counts_as_work(patient):
    run(patient, ["FT.CREATE i SCHEMA t TEXT", ("HSET", "a", "n", "1." + "3" * 5000)])
    assert patient("FT.AGGREGATE", "i", "*", "LOAD", 1, "n", *["FILTER", "@n" + "+@n" * 2000] * 8).code == "SEARCH_LIMIT_OVER"


def test_each_of_many_properties_keeps_its_value(patient, seed):
    """LOAD * adds the other fields, and none twice."""
    names = [f"p{n}" for n in random.Random(seed).sample(range(3000), 2000)]
    run(patient, ["FT.CREATE i SCHEMA t TEXT", ("HSET", "a", *repeat("p{0} {0}", 3000).split())])
    _, row = patient("FT.AGGREGATE", "i", "*", "LOAD", 4000, *names * 2, "LOAD", "*", "FILTER", "&&".join(f"@{name}=={name[1:]}" for name in names[::20]))
    assert sorted(zip(row[::2], row[1::2])) == sorted((b"p%d" % n, b"%d" % n) for n in range(3000))
