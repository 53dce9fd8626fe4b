"""What test/compat cannot compare: replies for JSON, limits, and results that are more exact than Redis's."""

import json
import math
import random
import statistics
import struct

import pytest
from support.pipelines import run_all as run


FIRST = b'{"name":"Zoe","age":31.5,"tags":["a","B"],"sizes":[3,1],"home":{"city":"Oslo"},"ok":true,"none":null}'
SECOND = b'{"name":"Al","age":7,"tags":["b"],"sizes":[2]}'


@pytest.fixture
def people(client):
    client("HELLO", 2)
    run(client, ["FT.CREATE i ON JSON SCHEMA $.name AS name TEXT SORTABLE $.age AS age NUMERIC $.tags[*] AS tags TAG $.sizes AS sizes NUMERIC",
                 ("JSON.SET", "a", "$", FIRST), ("JSON.SET", "b", "$", SECOND)])
    return lambda command: client(*command.split())


def test_a_json_document_is_the_property_dollar(people):
    assert people("FT.SEARCH i zoe") == people("FT.SEARCH i zoe RETURN 1 $") == [1, b"a", [b"$", FIRST]]
    assert people("FT.SEARCH i * SORTBY age LIMIT 0 1") == [2, b"b", [b"age", b"7", b"$", SECOND]]
    assert people("FT.SEARCH i * SORTBY name LIMIT 0 1") == [2, b"b", [b"name", b"Al", b"$", SECOND]]
    assert people("FT.AGGREGATE i * LOAD *") == [2, [b"$", FIRST], [b"$", SECOND]]
    people("HELLO 3")
    assert people("FT.SEARCH i zoe").as_dict()["results"] == [[("id", b"a"), ("extra_attributes", [(b"$", FIRST)]), ("values", [])]]


def test_a_json_path_gives_its_first_match(people):
    for path, value in {"name": b"Zoe", "age": b"31.5", "tags": b"a", "sizes": b"[3,1]", "$.tags": b'["a","B"]', "$..city": b"Oslo",
                        "$.home": b'{"city":"Oslo"}', "$.ok": b"1", "$.none": None}.items():
        assert people(f"FT.SEARCH i zoe RETURN 1 {path}") == [1, b"a", [path.encode(), value]]
        assert people(f"FT.AGGREGATE i zoe LOAD 3 {path} AS x") == [1, [b"x", value]]
    assert people("FT.SEARCH i zoe RETURN 3 $.other $[ home") == [1, b"a", []]
    assert people("FT.AGGREGATE i * LOAD 3 $.age AS x SORTBY 1 @x") == [2, [b"x", b"7"], [b"x", b"31.5"]]
    assert people("FT.TAGVALS i tags") == [b"a", b"b"]


def test_a_json_path_may_omit_its_first_dot(people):
    assert people("FT.CREATE j ON JSON SCHEMA $tags[*] AS tags TAG") == "OK"
    assert people("FT.SEARCH j @tags:{a} RETURN 1 $home.city") == [1, b"a", [b"$home.city", b"Oslo"]]


def test_an_empty_parameter_is_a_tag_that_matches_nothing(client, people):
    assert client("FT.SEARCH", "i", "@tags:{$p|a}", "NOCONTENT", "PARAMS", 2, "p", "", "DIALECT", 2) == [1, b"a"]


def test_an_alias_keeps_its_meaning_when_it_is_loaded_again(server):
    """That holds whether its value comes from the index, as a number does, or from the hash."""
    client = server.client()
    run(client, ["FT.CREATE i SCHEMA n NUMERIC t TAG", "HSET a n 5 t 5"])
    for field in "tn":
        assert client(*f"FT.AGGREGATE i * LOAD 3 @{field} AS x LOAD 1 @x".split()) == [1, [b"x", b"5"]]
        assert client(*f"FT.SEARCH i * RETURN 4 {field} AS x x".split()) == [1, b"a", [b"x", b"5"]]


def test_unsupported_options_are_named(people):
    for option in ["WITHPAYLOADS", "EXPLAINSCORE", "SCORER HAMMING", "FORMAT EXPAND"]:
        assert people(f"FT.SEARCH i * {option}") == f"SEARCH_UNSUPPORTED {option} is not supported"


def test_an_error_in_any_row_fails_the_query(people):
    for steps in ["", "SORTBY 1 @age"]:
        assert people(f"FT.AGGREGATE i * LOAD 3 $.ok AS ok {steps} FILTER @ok").code == "SEARCH_VALUE_NOT_FOUND"


def test_the_size_of_a_pipeline_is_limited(people):
    for steps in ["FILTER 1 " * 257, "GROUPBY 0" + " REDUCE COUNT 0" * 256, "GROUPBY 65" + " @age" * 65,
                  "LOAD 2048 " + " ".join(map(str, range(2048)))]:
        assert people(f"FT.AGGREGATE i * {steps}").code == "SEARCH_LIMIT_OVER"


@pytest.mark.fails_with_many_shards("each shard has its own copy of search definitions, queries and best rows")
def test_rows_and_memory_are_limited(new_server):
    limits = {"search-max-search-results": 5, "search-max-aggregate-results": 7, "search-max-query-memory": "1mb", "search-timeout": 0}
    client = new_server(shards=2, args=limits).client()
    run(client, ["FT.CREATE i SCHEMA n NUMERIC"] + [("HSET", n, "n", n, "text", f"{n:03}" * 5000) for n in range(300)])
    assert len(client("FT.SEARCH", "i", "*", "NOCONTENT")) == 1 + 5
    assert client("FT.SEARCH", "i", "*", "LIMIT", 0, 6) == "SEARCH_LIMIT_OVER LIMIT exceeds maximum of 5"
    assert client("FT.AGGREGATE", "i", "*") == "SEARCH_LIMIT_OVER The result exceeds maximum of 7 rows"
    for steps in ["LOAD *", "LOAD 1 text GROUPBY 1 @text", "LOAD 1 text GROUPBY 0 REDUCE TOLIST 1 text"]:
        assert client("FT.AGGREGATE", "i", "*", *steps.split()).code == "SEARCH_OOM"
    # Every hit displaces a row.
    assert client(*"FT.AGGREGATE i * LOAD 1 text SORTBY 2 @text DESC MAX 1".split()) == [300, [b"text", b"299" * 5000]]


def test_reducers_are_exact(client, seed):
    client("HELLO", 2)
    generator = random.Random(seed)
    times = [1.7e12 + generator.random() for _ in range(200)]
    amounts = [1e20, -1e20] + [generator.uniform(-1, 1) for _ in times[2:]]
    run(client, ["FT.CREATE i ON JSON SCHEMA $.t AS t NUMERIC $.a AS a NUMERIC"]
        + [("JSON.SET", n, "$", json.dumps({"t": t, "a": a})) for n, (t, a) in enumerate(zip(times, amounts))])
    command = "FT.AGGREGATE i * GROUPBY 0 REDUCE SUM 1 a REDUCE STDDEV 1 t REDUCE QUANTILE 2 a 0.5 REDUCE RANDOM_SAMPLE 2 a 20".split()
    *numbers, sample = client(*command)[1][1::2]
    assert list(map(float, numbers)) == pytest.approx([math.fsum(amounts), statistics.stdev(times), statistics.median_low(amounts)], rel=1e-11)
    assert len(set(sample)) == 20 and sample != client(*command)[1][-1]


def kilometres(a, b):
    lon_a, lat_a, lon_b, lat_b = map(math.radians, (*a, *b))
    haversine = math.sin((lat_b - lat_a) / 2) ** 2 + math.cos(lat_a) * math.cos(lat_b) * math.sin((lon_b - lon_a) / 2) ** 2
    return 2 * 6372.797560856 * math.asin(min(math.sqrt(haversine), 1))


@pytest.mark.parametrize("centre", [(179.99, 0), (180, 0), (-180, 0), (1, 85), (1, 80), (-1, -80), (90, 40)], ids=str)
def test_a_circle_finds_all_its_points(server, centre):
    """That includes points and centres on the edges of the map, and circles that contain a pole."""
    client = server.client()
    points = [(lon, lat) for lon in (-180, -179.99, -90, -1, 1, 90, 179.99, 180) for lat in (-85.05112878, -80, 0, 40, 80, 85.05112878)]
    run(client, ["FT.CREATE i SCHEMA g GEO"] + [("HSET", n, "g", f"{lon},{lat}") for n, (lon, lat) in enumerate(points)])
    for radius in (0.1, 10, 600, 1200, 5000, 30000):
        _, *keys = client("FT.SEARCH", "i", f"@g:[{centre[0]} {centre[1]} {radius} km]", "NOCONTENT", "LIMIT", 0, len(points))
        assert {points[int(key)] for key in keys} == {point for point in points if kilometres(centre, point) <= radius}, radius


def edit_distance(a, b):
    row = range(len(b) + 1)
    for x in a:
        above, row = row, [row[0] + 1]
        for i, y in enumerate(b):
            row.append(min(above[i] + (x != y), above[i + 1] + 1, row[i] + 1))
    return row[-1]


def is_near(query, word, edits):
    """The rule of RediSearch 8.8's Levenshtein automaton, which accepts one more character while it has a live state."""
    return (min(edit_distance(query, word), edit_distance(query, word[:-1])) <= edits
            and any(edit_distance(query[:end], word) <= edits for end in range(len(query) + 1)))


def test_a_fuzzy_word_finds_all_words_within_its_edit_distance(server, seed):
    client, generator = server.client(), random.Random(seed)
    words = ["".join(generator.choices("xyéè語", k=generator.randint(1, 6))) for _ in range(150)]
    run(client, ["FT.CREATE i SCHEMA t TEXT"] + [("HSET", word, "t", word) for word in words[10:]])
    for word, marks in zip(words, ["%", "%%", "%%%"] * 7):
        found = client("FT.SEARCH", "i", marks + word.upper() + marks, "NOCONTENT", "LIMIT", 0, len(words))
        assert set(found[1:]) == {other.encode() for other in words[10:] if is_near(word, other, len(marks))}, word


STEPS = ["LOAD *", "LOAD 2 @? __key", "LOAD 3 @? AS ?", "APPLY @? AS ?", "APPLY split(to_str(@?)) AS ?", "APPLY sqrt(@?) AS ?", "FILTER @?!=1",
         "SORTBY 1 @?", "SORTBY 3 @? DESC @? MAX #", "LIMIT # #", "GROUPBY 0 % %", "GROUPBY 1 @? %", "GROUPBY 2 @? @? %", "ADDSCORES",
         "WITHSCORES", "WITHSORTKEYS", "NOCONTENT"]
REDUCERS = ["COUNT 0", "AVG 1 ?", "MAX 1 ?", "STDDEV 1 ?", "TOLIST 1 ?", "COUNT_DISTINCT 1 ?", "QUANTILE 2 ? 0.7", "FIRST_VALUE 1 ?",
            "FIRST_VALUE 3 ? BY ?"]


def test_any_pipeline_gives_the_same_reply_with_any_number_of_shards(new_server, seed, long):
    generator = random.Random(seed)
    choices = {"?": "abc", "#": "01259", "%": [f"REDUCE {reducer} AS ?" for reducer in REDUCERS]}

    def expand(text):
        return "".join(expand(generator.choice(choices[c])) if c in choices else c for c in text)

    clients = [new_server(shards=shards, args={"search-timeout": 0}).client() for shards in (1, 4)]
    documents = [expand(f"HSET {n} a #.# b x#,# c #").split() for n in range(40)]
    for client in clients:
        run(client, ["FT.CREATE i SCHEMA a NUMERIC b TAG SORTABLE c TEXT", *documents])
    for _ in range(int(500 * long)):
        words = expand(" ".join(generator.choices(STEPS, k=generator.randint(1, 5)))).split()
        if generator.random() < 0.2:
            words.pop(generator.randrange(len(words)))
        assert clients[0]("FT.AGGREGATE", "i", "*", *words) == clients[1]("FT.AGGREGATE", "i", "*", *words), words


def test_knn_with_a_wide_filter_finds_the_nearest_whether_or_not_they_are_near(new_server):
    """Such a filter is first applied to the nearest of all documents. Points on a line make HNSW exact."""
    client = new_server(shards=1, args={"search-timeout": 0}).client()
    vector = "v VECTOR HNSW 10 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2 M 4 EF_CONSTRUCTION 8"
    assert client(*f"FT.CREATE line SCHEMA parity TAG n NUMERIC word TEXT {vector}".split()) == "OK"
    client.pipeline(*(("HSET", n, "parity", n % 2, "n", n, "word", "low" if n < 2500 else "high", "v", struct.pack("<f", n)) for n in range(5000)))
    filters = {"@parity:{1}": lambda n: n % 2 == 1, "@n:[2500 +inf]": lambda n: n >= 2500, "-low": lambda n: n >= 2500,
               "high @parity:{0}": lambda n: n >= 2500 and n % 2 == 0, "high low": lambda n: False}
    for query, accepts in filters.items():
        for point in (0.25, 4000.25, *(2480.25 + n for n in range(20))):  # none, all and some of the nearest pass
            total, *keys = client("FT.SEARCH", "line", f"({query})=>[KNN 10 @v $q AS d]", "SORTBY", "d", "NOCONTENT", "WITHSCORES",
                                  "DIALECT", 2, "PARAMS", 2, "q", struct.pack("<f", point))
            nearest = sorted(filter(accepts, range(5000)), key=lambda n: abs(n - point))[:10]
            assert (total, [int(key) for key in keys[::2]]) == (len(nearest), nearest), (query, point)


def test_knn_does_not_take_a_narrow_filter_for_a_wide_one(new_server, seed):
    """Its few documents are scanned, so a poor graph costs no result, and the other documents are not tested."""
    client, rng = new_server(shards=1, args={"search-timeout": 0}).client(), random.Random(seed)

    def point():
        return struct.pack("<16f", *(rng.random() for _ in range(16)))

    def nearest(query, target, policy=""):
        return run(client, [("FT.SEARCH", "i", f"({query})=>[KNN 1 @v $q {policy}]", "NOCONTENT", "DIALECT", 2, "PARAMS", 2, "q", target)])[0]

    run(client, ["FT.CREATE i SCHEMA g TAG t TEXT v VECTOR HNSW 10 TYPE FLOAT32 DIM 16 DISTANCE_METRIC L2 M 4 EF_CONSTRUCTION 4"])
    run(client, [("HSET", n, "g", "many" if n % 7 else "few", "t", "hello world", "v", point()) for n in range(2800)])
    for target in (point() for _ in range(100)):
        assert nearest("-@g:{many}", target) == nearest("@g:{few}", target, "HYBRID_POLICY ADHOC_BF")
    client("HSET", "long", "g", "few", "t", "hello " * 100_000, "v", target)
    phrases = "|".join(f'"hello {word}"' for word in ["world", *range(6)])
    assert nearest(f"@g:{{many}} ({phrases})", target)[0] == 1


def test_knn_scores_a_pattern_that_it_meets_only_after_post_filtering(new_server):
    """One cache of the scorer then exists before the filter is collected. The names of clients surround it, and would show an overrun."""
    server = new_server(shards=1, args={"search-timeout": 0})
    client = server.client()
    run(client, ["FT.CREATE i SCHEMA t TEXT v VECTOR HNSW 10 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2 M 4 EF_CONSTRUCTION 8"])
    texts = ["near", *["other"] * 99, *(f"far{n % 200}" for n in range(2300))]
    run(client, [("HSET", n, "t", text, "v", struct.pack("<f", n)) for n, text in enumerate(texts)])
    named = [(server.client(), b"x" * size) for size in range(16000, 22000, 50)]
    for other, name in named + [(other, b"") for other, _ in named[::2]]:
        other("CLIENT", "SETNAME", name)
    for first in range(100, 200, 10):
        assert client("FT.SEARCH", "i", "(near|far*)=>[KNN 10 @v $q]", "DIALECT", 2, "PARAMS", 2, "q", bytes(4))[0] == 10
        client("DEL", *range(first, first + 10))
    assert all(other("CLIENT", "GETNAME") == name for other, name in named[1::2])


def test_grouping_values_of_the_index_equals_grouping_after_another_stage(new_server):
    """Only the former runs in batches, from which long values are left out."""
    client = new_server(shards=2).client()
    client.do("FT.CREATE i SCHEMA a TAG SORTABLE b TAG SORTABLE n NUMERIC")
    for i in range(0, 2000, 500):
        client.pipeline(*(("HSET", k, "a" if k % 13 else "x", str(k % 5) * (1, 6, 12, 300)[k % 4], "b" if k % 17 else "y", k % 1300,
                           "n" if k % 19 else "z", k % 7 / 3) for k in range(i, i + 500)))
    reducers = "REDUCE COUNT 0 REDUCE SUM 1 n REDUCE AVG 1 b REDUCE MIN 1 n REDUCE COUNT_DISTINCT 1 a REDUCE COUNT_DISTINCT 1 n"
    for keys, count in ("0", 1), ("1 @a", 21), ("1 @b", 1000), ("2 @n @a", 100):
        batched, single = (client.do(f"FT.AGGREGATE i * {stage} GROUPBY {keys} {reducers} TIMEOUT 0") for stage in ("", "FILTER 1"))
        assert batched == single and batched[0] >= count
