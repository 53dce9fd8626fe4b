"""Arrays. Sizes are per element."""

COUNT = 1_000_000
BATCH = 100


def written(elements):
    """Sets each (key, index, value)."""
    pairs = {}
    for key, index, value in elements:
        pairs.setdefault(key, []).extend((index, value))
    commands = [("ARMSET", key, *words[at:at + 2 * BATCH]) for key, words in pairs.items() for at in range(0, len(words), 2 * BATCH)]
    return sum(map(len, pairs.values())) // 2, commands


def dense(value):
    return lambda rng, count: written(("a", i, value(rng)) for i in range(count))


def scattered(span):
    return lambda rng, count: written(("a", i, rng.randrange(10**6)) for i in rng.sample(range(int(span * count)), count))


def small(size):
    return lambda rng, count: written((f"a{i // size}", i % size, rng.randrange(10**6)) for i in range(count // 5))


SHAPES = {
    "dense, integers below a million": dense(lambda rng: rng.randrange(10**6)),
    "dense, 61-bit integers": dense(lambda rng: rng.getrandbits(61)),
    "dense, prices such as 19.99": dense(lambda rng: f"{rng.uniform(0, 1000):.2f}"),
    "dense, doubles of up to 17 digits": dense(lambda rng: rng.uniform(0, 1000)),
    "dense, 7-byte strings": dense(lambda rng: "v" * 7),
    "dense, 30-byte strings": dense(lambda rng: "v" * 30),
    "dense, 200-byte strings": dense(lambda rng: "v" * 200),
    "dense, written in random order": scattered(1),
    "sparse, 1 index in 10": scattered(10),
    "sparse, 1 index in 1,000": scattered(1000),
    "sparse, 1 index in 10 million": lambda rng, count: scattered(10**7)(rng, count // 50),
    "small, 1 element per key": small(1),
    "small, 10 elements per key": small(10),
}
WORKLOADS = {
    "dense integers": ("ARSET a __key__ __key__", {
        "ARGET": "ARGET a __key__",
        "ARSET": "ARSET a __key__ __key__",
        "ARMGET of 10": "ARMGET a" + " __key__" * 10,
        "ARMSET of 10": "ARMSET a" + " __key__ __key__" * 10,
        "ARGETRANGE of 100": "ARGETRANGE a 1000000 1000099",
        "ARSCAN of 100": "ARSCAN a __key__ 9999999 LIMIT 100",
        "AROP SUM of 1,000": "AROP a 1000000 1000999 SUM",
        "ARGREP MATCH over 1,000": "ARGREP a 1000000 1000999 MATCH 777",
        "ARGREP RE over 1,000": "ARGREP a 1000000 1000999 RE 7[0-9]7$",
        "ARINSERT": "ARINSERT log __key__",
        "ARRING": "ARRING ring 1000 __key__",
    }),
    "dense 32-byte strings": ("ARSET a __key__ __data__", {"ARGET": "ARGET a __key__", "ARSET": "ARSET a __key__ __data__"}),
    "sparse, 1 index in 1,000": ("ARSET a __key__000 1", {"ARGET": "ARGET a __key__000", "ARSET": "ARSET a __key__000 2"}),
    "small, 3 elements per key": ("ARSET __key__ 0 a b c", {"ARGET": "ARGET __key__ 1", "ARSET": "ARSET __key__ 1 d"}),
}  # fmt: skip
