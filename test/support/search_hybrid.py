"""Random documents and queries for FT.HYBRID, its result as FT.SEARCH predicts it, and the replies of FT.HYBRID and FT.PROFILE."""

import struct

import pytest

from support.search_catalog import as_dict

WORDS = "run runs running walk walks tea team green red blue".split()
VECTOR_SCORES = {"L2": lambda d: 1 / (1 + d), "IP": lambda d: (1 + d) / 2, "COSINE": lambda d: 1 - d / 2}
SCHEMA = "SCHEMA text TEXT tag TAG n NUMERIC " + " ".join(
    f"{metric} VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC {metric}" for metric in VECTOR_SCORES)
TIME_LABELS = ("execution_time", "Time", "Total profile time", "Parsing time", "Pipeline creation time", "Total Coordinator time")


def random_vector(rng):
    """There are few of them, so that distances are often equal."""
    return struct.pack("<2f", rng.randint(1, 6) / 4, rng.randint(-3, 3) / 4)


def random_document(rng, key):
    fields = {"text": " ".join(rng.choices(WORDS, k=rng.randint(1, 4))), **{metric: random_vector(rng) for metric in VECTOR_SCORES}}
    return ("HSET", key, "tag", rng.choice("abc"), "n", rng.randrange(100), *(arg for pair in fields.items() if rng.random() < 0.9 for arg in pair))


def without_times(reply):
    """A RESP2 reply with None in place of each time."""
    if not isinstance(reply, list):
        return reply
    return [None if label in TIME_LABELS else without_times(item) for label, item in zip([None, *reply], reply)]


def steps_of(profile):
    """The (type, rows) of each step of a shard's or the coordinator's profile."""
    return [(step["Type"], step["Results processed"]) for step in map(as_dict, as_dict(profile)["Result processors profile"])]


class RandomHybrid:
    """One query. `args` follow the name of the index, and may be followed by steps."""

    def __init__(self, rng):
        self.text = rng.choice(["*", "running", "tea | red", "te* -blue", "~green ~walk", "nothing", "run @n:[20 70]"])
        self.scorer = rng.choice(["BM25STD", "BM25STD", "TFIDF", "DISMAX"])
        self.metric, self.vector = rng.choice(list(VECTOR_SCORES)), random_vector(rng)
        self.filter = rng.choice([None, "@tag:{a|b}", "@n:[0 15]", "green", "@tag:{none}"])
        self.k, self.window, self.radius = rng.choice([1, 7, 500]), rng.choice([1, 5, 20, 500]), rng.choice([None, None, 0.3])
        self.constant, self.weights = rng.choice([0, 1.5, 60]), rng.choice([None, (rng.random(), rng.random())])
        search = ("RANGE", 2, "RADIUS", self.radius) if self.radius else ("KNN", 2, "K", self.k)
        fusion = ("LINEAR", 6, "ALPHA", self.weights[0], "BETA", self.weights[1]) if self.weights else ("RRF", 4, "CONSTANT", self.constant)
        self.args = ("SEARCH", self.text, "SCORER", self.scorer, "YIELD_SCORE_AS", "t", "VSIM", f"@{self.metric}", "$v", *search,
                     *(("FILTER", self.filter) if self.filter else ()), "YIELD_SCORE_AS", "v",
                     "COMBINE", *fusion, "WINDOW", self.window, "PARAMS", 2, "v", self.vector)

    def lists(self, client, index):
        """The (key, score) of both lists, best first."""
        options = ("NOCONTENT", "LIMIT", 0, self.window, "DIALECT", 2, "PARAMS", 2, "v", self.vector)
        nearest = (f"{self.filter or ''} @{self.metric}:[VECTOR_RANGE {self.radius} $v]=>{{$yield_distance_as:d}}" if self.radius
                   else f"({self.filter or '*'})=>[KNN {self.k} @{self.metric} $v AS d]")
        texts = client("FT.SEARCH", index, self.text, "SCORER", self.scorer, "WITHSCORES", *options)
        vectors = client("FT.SEARCH", index, nearest, "SORTBY", "d", "WITHSORTKEYS", *options)
        return (zip(texts[1::2], map(float, texts[2::2])),
                zip(vectors[1::2], (VECTOR_SCORES[self.metric](float(distance[1:])) for distance in vectors[2::2])))

    def check(self, client, index):
        """Compares FT.HYBRID with the fusion of two FT.SEARCH queries, and returns its reply without times."""
        expected = {}
        for nth, hits in enumerate(self.lists(client, index)):
            for rank, (key, score) in enumerate(hits, 1):
                row = expected.setdefault(key, {b"__score": 0})
                row[(b"t", b"v")[nth]] = score
                row[b"__score"] += self.weights[nth] * score if self.weights else 1 / (self.constant + rank)
        reply = client("FT.HYBRID", index, *self.args, "LIMIT", 0, 1000)
        rows = [(row.pop(b"__key"), {name: float(value) for name, value in row.items()}) for row in map(as_dict, as_dict(reply)["results"])]
        order = sorted(expected, key=lambda key: (-expected[key][b"__score"], key))
        assert rows == [(key, pytest.approx(expected[key], rel=1e-10)) for key in order], self.args
        assert as_dict(reply)["total_results"] == len(expected)
        return without_times(reply)
