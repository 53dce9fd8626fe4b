"""Behaviour of RediSearch 8.8.0 that the recordings of 8.0 lack. Each test names the function or flow test there that it was read from."""

import struct

import pytest

from support.pipelines import run_all as run
from support.replication import DEBUG
from support.resp import Error
from support.wait import wait_until


@pytest.fixture
def ask(client):
    client("HELLO", 2)
    return lambda command, *rest: client(*command.split(), *rest)


def test_sortable_values_of_hashes_are_fully_case_folded(client, ask):
    """testUNF. Matching uses only lower case."""
    run(client, ["FT.CREATE i SCHEMA g TAG SORTABLE", "HSET a g Fußς", "HSET b g FUSSΣ"])
    assert ask("FT.AGGREGATE i * GROUPBY 1 @g REDUCE COUNT 0 AS n") == [1, [b"g", "fussσ".encode(), b"n", b"2"]]
    assert ask("FT.SEARCH i @g:{fußς} NOCONTENT") == [1, b"a"]


@pytest.mark.parametrize("query, count", [("kite @x:{a}", 1), ("@x:[1 2] kite", 1), ("kite @x:[1 2 3 km]", 1), ("@x:{a}", 0), ("-@x:{a}", 0),
                                          ("kite @x:kite", 0)])
def test_dialect_1_leaves_out_a_filter_on_an_unknown_field(client, ask, query, count):
    """The rules for tag_list, numeric_range and geo_filter in v1/parser.y of 8.12.1"""
    run(client, ["FT.CREATE i SCHEMA t TEXT", "HSET a t kite", "HSET b t sail"])
    assert ask("FT.SEARCH i", query, "DIALECT", 1)[0] == count


def test_search_sorts_by_what_it_loads(client, ask):
    """test_query_with_knn_substr"""
    run(client, ["FT.CREATE i SCHEMA t TEXT", "HSET a t kite", "HSET b t kite"])
    assert ask("FT.SEARCH i kite NOCONTENT LOAD 1 @__key SORTBY __key DESC") == [2, b"b", b"a"]


def test_the_content_lacks_the_score_field(client, ask):
    """is_special_key"""
    run(client, ["FT.CREATE i SCORE_FIELD rank SCHEMA t TEXT", "HSET a t kite rank 0.5"])
    assert ask("FT.SEARCH i kite") == [1, b"a", [b"t", b"kite"]]
    assert ask("FT.AGGREGATE i kite LOAD *") == [1, [b"t", b"kite"]]


def test_scores_need_some_text_and_have_double_precision(client, ask):
    """CalculateBM25Std and calculate_idf_bm25"""
    run(client, ["FT.CREATE i SCHEMA g TAG t TEXT", "HSET a g common", "HSET b g common", "HSET c g rare"])
    assert ask("FT.SEARCH i @g:{common|rare} NOCONTENT") == [3, b"a", b"b", b"c"]
    run(client, ["DEL a b", "HSET c t kite"])
    assert ask("FT.SEARCH i kite NOCONTENT WITHSCORES") == [1, b"c", b"0.28768207245178085"]


def test_max_replaces_an_earlier_limit_unless_that_only_counts(client, ask):
    """test_MOD_3540"""
    run(client, ["FT.CREATE i SCHEMA n NUMERIC", *(f"HSET {n} n {n}" for n in range(12))])
    for limit, most, rows in [(1, 0, 10), (1, 3, 3), (0, 1, 0)]:
        assert len(ask(f"FT.AGGREGATE i * LIMIT 0 {limit} SORTBY 1 @n MAX {most}")) == 1 + rows
    assert len(ask("FT.AGGREGATE i * SORTBY 0")) == 1 + 12  # test_aggregate_count.py


def test_with_nofields_a_word_matches_in_any_field(client, ask):
    """testCreationOptions"""
    run(client, ["FT.CREATE i NOFIELDS SCHEMA a TEXT b TEXT", "HSET k a kite"])
    assert ask("FT.SEARCH i @b:kite NOCONTENT") == ask("FT.SEARCH i ki* INFIELDS 1 b NOCONTENT") == [1, b"k"]


def test_a_comparison_has_one_operator(client, ask):
    """testNumericOperators"""
    run(client, ["FT.CREATE i SCHEMA n NUMERIC", "HSET k n 2"])
    for query in ["@n> =1", "@n===1", "@n<>1", "@n>>1"]:
        assert "Syntax error" in ask("FT.SEARCH i", query, "DIALECT", 2)
    assert ask("FT.SEARCH i", "@n >= -$p", *"NOCONTENT PARAMS 2 p 1 DIALECT 2".split()) == [1, b"k"]


def test_an_exponent_has_no_plus_in_dialect_1(client, ask):
    """test_v1_vs_v2"""
    run(client, ["FT.CREATE i SCHEMA n NUMERIC"])
    assert "Syntax error" in ask("FT.SEARCH i", "@n:[0 1e+1]")
    assert ask("FT.SEARCH i", "@n:[0 1e+1]", "DIALECT", 2) == [0]


def test_collecting_cursors_keeps_those_in_use(client, ask):
    """Cursors_CollectIdle"""
    run(client, ["FT.CREATE i SCHEMA n NUMERIC", "HSET a n 1", "HSET b n 2"])
    _, cursor = ask("FT.AGGREGATE i * WITHCURSOR COUNT 1")
    assert ask("FT.CURSOR GC i 0") == 0
    assert not isinstance(ask("FT.CURSOR READ i", cursor), Error)


@pytest.mark.parametrize("definition", ["SCHEMA t TEXT n NUMERIC", "FILTER !exists(@n) SCHEMA t TEXT"])
def test_a_hash_is_found_once_the_field_that_kept_it_out_has_expired(new_server, definition):
    """Basalt's own guarantee. Redis indexes the hash only when it deletes the field."""
    client = new_server(args=DEBUG).client()
    run(client, ["DEBUG SET-ACTIVE-EXPIRE 0", f"FT.CREATE i {definition}", "HSET a t kite n x", "HSET b t kite n x",
                 "HEXPIRE b 1000 FIELDS 1 n", "MULTI", "HPEXPIRE a 50 FIELDS 1 n", "FT.SEARCH i kite", "EXEC"])
    wait_until(lambda: client.do("FT.SEARCH i kite") == [1, b"a", [b"t", b"kite"]])
    run(client, ["FT.DROPINDEX i"])


def test_the_name_of_a_sort_field_hides_no_stored_value(client, ask):
    """get_key_load and RLookup_HGETALL_scan_callback"""
    run(client, ["FT.CREATE i SCHEMA title AS name TEXT SORTABLE", "HSET a title Kite name Ann", "HSET b title Lamp"])
    assert ask("FT.SEARCH i * SORTBY name RETURN 3 title AS name") == [2, b"a", [b"name", b"Kite"], b"b", [b"name", b"Lamp"]]
    assert ask("FT.SEARCH i * SORTBY name") == [2, b"a", [b"name", b"Ann", b"title", b"Kite"], b"b", [b"name", b"lamp", b"title", b"Lamp"]]
    assert ask("FT.AGGREGATE i lamp LOAD * GROUPBY 1 @name") == [1, [b"name", b"lamp"]]  # seen in 8.0.2


def test_only_a_matching_branch_of_a_union_yields_its_distance(client, ask):
    """The union iterator takes the metrics of the children that are at the document."""
    one = struct.pack("<f", 1)
    run(client, ["FT.CREATE i SCHEMA g TAG v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2", *(("HSET", g, "g", g, "v", one) for g in "xy")])
    near, options = "@v:[VECTOR_RANGE 2 $v]=>{$yield_distance_as:d}", [*"RETURN 1 d DIALECT 4 PARAMS 2 v".split(), bytes(4)]
    assert ask("FT.SEARCH i", f"(@g:{{x}} {near})|@g:{{y}}", *options) == [2, b"x", [b"d", b"1"], b"y", []]
    assert ask("FT.SEARCH i", f"-(@g:{{x}} {near})", *options) == [1, b"y", []]
    assert ask("FT.SEARCH i", f"({near})|@g:{{y}}", *options) == [2, b"x", [b"d", b"1"], b"y", [b"d", b"1"]]
    assert ask("FT.AGGREGATE i", f"({near})=>[KNN 1 @v $v AS k]", *options[3:]) == [1, [b"k", b"1", b"d", b"1"]]  # test_multiple_range_queries


def test_a_fuzzy_word_forgives_a_swap_only_at_its_end(client, ask):
    """testStopwords in test_fuzzy.py"""
    run(client, ["FT.CREATE i SCHEMA t TEXT", "HSET a t fomr", "HSET b t ofrm"])
    assert ask("FT.SEARCH i %form% NOCONTENT") == [1, b"a"]


def test_a_fuzzy_word_finds_an_empty_text_from_dialect_2_on(client, ask):
    """iterateExpandedTerms"""
    run(client, ["FT.CREATE i SCHEMA t TEXT INDEXEMPTY", ("HSET", "a", "t", "")])
    assert [ask(f"FT.SEARCH i %{word}% DIALECT {dialect}")[0] for word, dialect in [("x", 1), ("x", 2), ("xy", 2)]] == [0, 1, 0]


@pytest.mark.parametrize("dialect", [3, 4])
def test_later_dialects_show_all_matches_and_compute_with_the_first(new_server, dialect):
    """jsonIterToValue"""
    client = new_server().client()
    run(client, [f"CONFIG SET search-default-dialect {dialect}", "FT.CREATE i ON JSON SCHEMA $.n AS n NUMERIC $.g[*] AS g TAG SORTABLE",
                 ("JSON.SET", "a", "$", '{"n":[10,2],"g":["x","y"],"e":[]}'), ("JSON.SET", "b", "$", '{"n":9,"g":["x"]}')])
    for command, reply in {
        "SEARCH i @n==9": [1, b"b", [b"$", b'[{"n":9,"g":["x"]}]']],
        "SEARCH i * SORTBY n RETURN 3 n g $.e": [2, b"b", [b"n", b"[9]", b"g", b"x"], b"a", [b"n", b"[[10,2]]", b"g", b'["x","y"]']],
        "AGGREGATE i * LOAD 3 $.n AS m LIMIT 0 1 APPLY @m+1 AS p": [2, [b"m", b"[[10,2]]", b"p", b"11"]],
        "AGGREGATE i * GROUPBY 1 @g REDUCE SUM 1 n AS s REDUCE FIRST_VALUE 3 n BY n AS f": [1, [b"g", b'["x","y"]', b"s", b"19", b"f", b"[9]"]],
        "AGGREGATE i * GROUPBY 1 @n GROUPBY 0 REDUCE TOLIST 1 n AS l": [1, [b"l", [b"[9]", b"[[10,2]]"]]],
    }.items():
        assert client(*f"FT.{command}".split()) == reply, command
    run(client, [("JSON.SET", "a", "$.e", '["' + "x" * 50000 + '"]')])
    assert "SEARCH_LIMIT_OVER" in client("FT.SEARCH", "i", "*", "RETURN", 1, "$.e[" + "0," * 200 + "0]")


def test_a_question_mark_is_a_character_of_a_word_and_a_byte_of_a_tag(client, ask):
    """Observed with RediSearch 8.0.2, for "café"."""
    run(client, ["FT.CREATE i SCHEMA t TEXT g TAG", "HSET a t café g café", "HSET b t 日本", f"HSET c t {'я' * 400}xяz"])
    for query, keys in {"w'caf?'": [b"a"], "w'caf??'": [], "@g:{w'caf?'}": [], "@g:{w'caf??'}": [b"a"],
                        "w'??'": [b"b"], "w'*?本'": [b"b"], "w'*??本'": [], "w'*x?z'": [b"c"]}.items():
        assert ask(f"FT.SEARCH i {query} NOCONTENT DIALECT 2")[1:] == keys, query


def test_surplus_stop_words_and_empty_bounds_are_accepted(new_server):
    """As in testMaxStopwordsLimit and testEmptyLegacyFilters of RediSearch 8.8.0."""
    client = new_server().client()
    assert client("FT.CREATE", "i", "STOPWORDS", 1100, *(f"w{n}" for n in range(1100)), *"SCHEMA t TEXT n NUMERIC".split()) == "OK"
    client("HSET", "k", "t", "w1023 w1024", "n", 0)
    assert [client("FT.SEARCH", "i", word, "FILTER", "n", "", "")[0] for word in ("w1023", "w1024")] == [0, 1]
    assert "cannot be empty" in client("FT.SEARCH", "i", "*", "FILTER", "n", "", 1, "DIALECT", 2)


@pytest.mark.parametrize("language, number", [("french", "1990"), ("english", "inf")])
def test_only_dialect_1_finds_other_forms_of_a_number(client, ask, language, number):
    """test_v1_vs_v2. RediSearch 8.0.2 does so too."""
    run(client, [f"FT.CREATE i LANGUAGE {language} SCHEMA t TEXT", f"HSET a t {number}", f"HSET b t {number}s"])
    options = f"LANGUAGE {language} NOCONTENT SORTBY t DIALECT"
    assert ask(f"FT.SEARCH i {number} {options} 1") == [2, b"a", b"b"]
    assert ask(f"FT.SEARCH i {number} {options} 2") == [1, b"a"]
    assert ask(f"FT.SEARCH i $n {options} 2 PARAMS 2 n {number}") == [1, b"a"]
