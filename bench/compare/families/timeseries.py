"""Time series. Sizes are per sample, or per series where the title says so."""

import itertools

MODULE = "timeseries"
COUNT = 1_000_000
SERIES = 100
BATCH = 100
START_MS = 1_700_000_000_000


def samples(value):
    def shape(rng, count):
        words = [word for i in range(count) for word in (f"s{i % 10}", START_MS + i // 10 * 1000, value(rng, i))]
        return count, [*(("TS.CREATE", f"s{i}") for i in range(10)), *(("TS.MADD", *words[at:at + 3 * BATCH]) for at in range(0, len(words), 3 * BATCH))]
    return shape


def labelled(rng, count):
    return count // 100, [("TS.ADD", f"s{i}", START_MS, 1, "LABELS", "host", f"h{i // 10}", "metric", f"m{i % 10}") for i in range(count // 100)]


def created(*more):
    return lambda rng, count: (command for i in range(SERIES) for command in (("TS.CREATE", f"{{s{i}}}", "LABELS", "group", i % 10), *(f(i) for f in more)))


def readings(rng, count, clock=itertools.count()):
    for _ in itertools.count():
        tick = next(clock)
        yield "TS.ADD", f"{{s{tick % SERIES}}}", START_MS + tick // SERIES * 1000, f"{rng.gauss(20, 2):.2f}"


def history(rng, count):
    return (("TS.ADD", f"s{i % SERIES}", i // SERIES * 1000, f"{rng.gauss(20, 2):.2f}", "LABELS", "group", i % 10) for i in range(SERIES * 1000))


SHAPES = {
    "regular, small integers": samples(lambda rng, i: i // 100 % 50 + rng.randrange(2)),
    "regular, two decimals": samples(lambda rng, i: f"{rng.gauss(20, 2):.2f}"),
    "per series: one sample, two labels": labelled,
}
WORKLOADS = {
    "100 series": (created(), {"TS.ADD": readings}),
    "100 series with a rule": (created(lambda i: ("TS.CREATE", f"{{s{i}}}:avg"),
                                       lambda i: ("TS.CREATERULE", f"{{s{i}}}", f"{{s{i}}}:avg", "AGGREGATION", "avg", 60000)), {"TS.ADD": readings}),
    "100 series of 1,000 samples": (history, {
        "TS.GET": "TS.GET s1",
        "TS.RANGE of 100": "TS.RANGE s1 0 99000",
        "TS.RANGE avg over 1,000": "TS.RANGE s1 - + AGGREGATION avg 100000",
        "TS.MGET of 10": "TS.MGET FILTER group=1",
    }),
}  # fmt: skip
