"""Compares random documents, changes and queries with RediSearch. Needs the module; nothing is recorded.

The generator avoids documented differences: stems as suffixes or in NOSTEM fields, phrases with a field or a repeated word, attributes
next to another clause, and the scores of patterns, optional clauses and nested unions.

Replies are compared with RediSearch 8.0.2 and 8.8.0 only on hashes. Indexes on JSON, and the features added after 8.0, follow the tests of
RediSearch 8.8.0, and have not been compared with a server.
"""

import random
import struct

import pytest

from modules.search import hits
from script import is_close, split_numbers

CREATE = ("FT.CREATE i SCHEMA title TEXT WEIGHT 2 body TEXT code TEXT NOSTEM tag TAG INDEXMISSING kind TAG SORTABLE n NUMERIC "
          "rank NUMERIC SORTABLE place GEO v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2").split()
PLAIN_WORDS = "red green black wolf fox salt milk".split()
WORDS = PLAIN_WORDS + "run runs running jump jumped Jumping city cities Über".split()
TAGS = ["red", "Ready", "blue", "dark blue", "x1"]
REDUCERS = ["COUNT 0", "SUM 1 @n", "AVG 1 @rank", "MIN 1 @n", "MAX 1 @n", "STDDEV 1 @n", "COUNT_DISTINCT 1 @tag", "TOLIST 1 @n",
            "FIRST_VALUE 4 @n BY @rank DESC", "QUANTILE 2 @rank 0.5"]


class Generator(random.Random):
    def some(self, items, count_max):
        return self.sample(items, self.randint(1, count_max))

    def vector(self):
        return struct.pack("<2f", self.random(), self.random())

    def write(self, key):
        """Every document has a rank, and no two have the same."""
        fields = {name: " ".join(self.choices([*words, "the", ","], k=self.randint(1, 6)))
                  for name, words in [("title", WORDS), ("body", WORDS), ("code", [*PLAIN_WORDS, "running", "cities"])]}
        fields |= {"tag": ", ".join(self.some(TAGS, 3)), "kind": self.choice(TAGS), "n": str(self.randint(-10, 10) / 2),
                   "place": f"{self.random():.4f},{self.random():.4f}", "v": self.vector()}
        return ["HSET", key, "rank", str(self.random()), *(item for pair in fields.items() if self.random() < 0.8 for item in pair)]

    def change(self):
        key = f"d:{self.randrange(50)}"
        return self.choice([self.write(key), self.write(key), ["DEL", key], ["HDEL", key, self.choice(["title", "tag", "n", "v"])],
                            ["RENAME", key, f"d:{self.randrange(50, 1000000)}"]])

    def text(self):
        word, plain = self.choice(WORDS), self.choice(PLAIN_WORDS)
        return self.choice([word, word, f"{word[:2]}*", f"*{plain[-2:]}", f"({plain}|{word})"])

    def phrase(self):
        words = " ".join(self.sample(PLAIN_WORDS, self.randint(2, 3)))
        return self.choice([f'"{words}"', f"((({words})=>{{$slop:{self.randrange(4)}; $inorder:{self.choice(['true', 'false'])}}})|nothing)"])

    def condition(self):
        low = self.randint(-5, 5)
        return self.choice([self.text(), self.phrase(), f"(@{self.choice(['title', 'body', 'code', 'title|body'])}:{self.text()})",
                            f"@tag:{{{'|'.join(self.some(TAGS, 2))}}}", "@kind:{re*}",
                            f"@n:[{self.choice(['', '('])}{low} {self.choice([low + 3, 'inf'])}]",
                            f"@place:[0.5 0.5 {self.randint(10, 60)} km]"])

    def query(self, depth=2):
        if depth == 0 or self.random() < 0.3:
            return self.condition()
        form = self.choice(["({} {})", "(({})|{})", "({} -{})", "({} ~{})", "(-{})", "(({})=>{{$weight:2}})"])
        return form.format(self.query(depth - 1), self.query(depth - 1))

    def command(self, has_scores):
        query = self.query()
        page = ["LIMIT", self.randrange(3), self.randint(1, 8)]
        direction = self.choice(["ASC", "DESC"])
        keys = self.some(["@kind", "@n", "@tag"], 2)
        reducers = " ".join(f"REDUCE {reducer}" for reducer in self.some(REDUCERS, 4)).split()
        nearest = f"({query})=>[KNN {self.randint(1, 9)} @v $v AS distance]"
        vector = ["PARAMS", 2, "v", self.vector(), "DIALECT", 2]
        scores = ["WITHSCORES"] * has_scores
        everything = ["NOCONTENT", "LIMIT", 0, 1000, "DIALECT", self.randint(1, 2)]
        return self.choice([
            ["FT.SEARCH", "i", query, *everything],
            ["FT.SEARCH", "i", query, *everything, "VERBATIM", *scores * set("*~|").isdisjoint(query)],
            ["FT.SEARCH", "i", "|".join(self.some(WORDS, 3)), *everything, *scores],
            ["FT.SEARCH", "i", f"{query}|ismissing(@tag)", "SORTBY", "rank", direction, *page, "DIALECT", 2],
            ["FT.SEARCH", "i", nearest, "SORTBY", self.choice(["rank", "distance"]), direction, *page, "RETURN", 2, "n", "distance", *vector],
            ["FT.SEARCH", "i", f"{query} @v:[VECTOR_RANGE 0.2 $v]", *everything, *vector],
            ["FT.AGGREGATE", "i", query, "LOAD", 1, "@__key", "SORTBY", 3, keys[0], direction, "@rank", *page, "APPLY", "@rank * 2", "AS", "r"],
            ["FT.AGGREGATE", "i", self.choice([query, nearest]), *vector, "GROUPBY", len(keys), *keys, *reducers],
        ])


def is_same(ours, theirs):
    (our_text, our_numbers), (their_text, their_numbers) = split_numbers(ours), split_numbers(theirs)
    return our_text == their_text and all(is_close(a, b, 1e-5) for a, b in zip(our_numbers, their_numbers))


@pytest.mark.parametrize("peer_module", ["search"])
def test_random_queries_match_redis(server, live_reference, seed, long):
    generator = Generator(seed)
    clients = [server.client(), live_reference.server().client()]
    changes = [["FLUSHALL"], CREATE, *(generator.write(f"d:{i}") for i in range(50))]
    found = []
    for turn in range(10 if long > 1 else 3):
        for change in changes:
            assert clients[0](*change) == clients[1](*change)
        for _ in range(500):
            command = generator.command(has_scores=turn == 0)  # Redis's statistics also count deleted documents
            ours, theirs = (hits(client(*command)) for client in clients)
            if ours != theirs and not is_same(ours, theirs):
                rows = [[row for row in a[1] if not any(is_same(row, other) for other in b[1])] for a, b in ((theirs, ours), (ours, theirs))]
                found.append((len(command[2]), f"{command}\n    Redis : {theirs[0]} {rows[0][:2]}\n    Basalt: {ours[0]} {rows[1][:2]}"))
        changes = [generator.change() for _ in range(30)]
    assert not found, f"{len(found)} replies differ:\n" + "\n".join(text for _, text in sorted(found)[:12])
