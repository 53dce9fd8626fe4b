"""Vector sets. Sizes are per element. Both servers have the default M and EF, so compare the recall too.

Like embeddings, the vectors form overlapping clusters and have fewer degrees of freedom than dimensions."""

import array
import functools
import random

MODULE = "vectorset"
COUNT = 100_000
CLUSTERS = 100
FREEDOM = 32
QUERIES = 200


@functools.cache
def model(dimension):
    """Returns the centres, and for each component the two degrees of freedom that it mixes, with their weights."""
    rng = random.Random(dimension)
    centres = [[rng.gauss(0, 0.7) for _ in range(FREEDOM)] for _ in range(CLUSTERS)]
    return centres, [(*rng.sample(range(FREEDOM), 2), rng.gauss(0, 1), rng.gauss(0, 1)) for _ in range(dimension)]


def vector(rng, dimension):
    centres, components = model(dimension)
    point = [rng.gauss(mean, 1) for mean in rng.choice(centres)]
    return array.array("f", [point[i] * a + point[j] * b for i, j, a, b in components]).tobytes()


def fill(dimension, *options):
    return lambda rng, count: (("VADD", "v", "FP32", vector(rng, dimension), f"item:{i}", *options) for i in range(count))


def additions(dimension, *options):
    """The set grows by at most a fiftieth in each round."""
    return lambda rng, count: (("VADD", "v", "FP32", vector(rng, dimension), f"new:{rng.getrandbits(48)}", *options) for _ in range(count // 50))


def searches(dimension, *options):
    return lambda rng, count: (("VSIM", "v", "FP32", vector(rng, dimension), *options) for _ in range(count // 50))


def recall(dimension, *options):
    def measure(client, count):
        rng, hits = random.Random("queries"), 0
        for query in (("VSIM", "v", "FP32", vector(rng, dimension), "NOTHREAD") for _ in range(QUERIES)):
            found, exact = client.pipeline((*query, *options), (*query, "TRUTH"))
            hits += len(set(found) & set(exact))
        return hits / (10 * QUERIES)

    return measure


SETS = {f"{dimension} dimensions, {kind}": (dimension, kind) for dimension, kind in ((128, "Q8"), (768, "Q8"), (768, "NOQUANT"), (768, "BIN"))}
WORKLOADS = {
    title: (fill(dimension, kind), {"VSIM": searches(dimension), "VSIM NOTHREAD": searches(dimension, "NOTHREAD"), "VADD": additions(dimension, kind)})
    for title, (dimension, kind) in SETS.items()
}
FIGURES = {title: {"recall of 10": recall(dimension), "recall of 10, EF 30": recall(dimension, "EF", 30)} for title, (dimension, _) in SETS.items()}
