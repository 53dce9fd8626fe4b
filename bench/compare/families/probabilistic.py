"""The probabilistic types. Sizes are per key."""

MODULE = "bf"
COUNT = 1_000_000


def keys(one_in, *lines):
    """Runs the lines, in which k is the key, for one key in so many."""
    def shape(rng, count):
        names = [f"k{i}" for i in range(max(1, count // one_in))]
        return len(names), [(line.split()[0], name, *line.split()[2:]) for name in names for line in lines]
    return shape


def once(line):
    return lambda rng, count: [tuple(line.format(count=count, twice=2 * count).split())]


def skewed(rng, count):
    while True:
        yield "TOPK.ADD", "k", int(rng.paretovariate(0.5))


TEN = " 1 2 3 4 5 6 7 8 9 10"
SHAPES = {
    "Bloom filter, defaults": keys(100, "BF.ADD k a"),
    "Bloom filter for a million at 1%": keys(50_000, "BF.RESERVE k 0.01 1000000"),
    "cuckoo filter, defaults": keys(100, "CF.ADD k a"),
    "cuckoo filter for a million": keys(50_000, "CF.RESERVE k 1000000"),
    "count-min sketch, 2000 x 5": keys(2000, "CMS.INITBYDIM k 2000 5"),
    "top 10, defaults": keys(200, "TOPK.RESERVE k 10", "TOPK.ADD k" + TEN),
    "t-digest, 10 observations": keys(1000, "TDIGEST.CREATE k", "TDIGEST.ADD k" + TEN),
    "t-digest, 1,000 observations": keys(1000, "TDIGEST.CREATE k", "TDIGEST.ADD k" + TEN * 100),
}
WORKLOADS = {
    "Bloom filter": ([once("BF.RESERVE k 0.01 {twice}"), "BF.ADD k __key__"], {
        "BF.EXISTS, present": "BF.EXISTS k __key__",
        "BF.EXISTS, absent": "BF.EXISTS k x__key__",
        "BF.MEXISTS of 10": "BF.MEXISTS k" + " __key__" * 10,
        "BF.ADD": "BF.ADD k y__key__",
    }),
    "cuckoo filter": ([once("CF.RESERVE k {twice} BUCKETSIZE 4"), "CF.ADD k __key__"], {
        "CF.EXISTS": "CF.EXISTS k __key__",
        "CF.ADDNX": "CF.ADDNX k y__key__",
    }),
    "count-min sketch": (once("CMS.INITBYDIM k 2000 5"), {"CMS.INCRBY": "CMS.INCRBY k __key__ 1", "CMS.QUERY": "CMS.QUERY k __key__"}),
    "top-k": (once("TOPK.RESERVE k 50 2000 7 0.925"), {"TOPK.ADD, uniform": "TOPK.ADD k __key__", "TOPK.ADD, skewed": skewed}),
    "t-digest": ([once("TDIGEST.CREATE k"), "TDIGEST.ADD k __key__"], {
        "TDIGEST.ADD": "TDIGEST.ADD k __key__",
        "TDIGEST.QUANTILE": "TDIGEST.QUANTILE k 0.99",
    }),
}  # fmt: skip
