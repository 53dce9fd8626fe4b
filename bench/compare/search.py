#!/usr/bin/python3
"""Measures indexing, queries and index memory on one core. The first server should be Redis with RediSearch.

    BASALT_PEER_MODULES=redisearch.so bench/compare/search.py --server redis=PATH --server basalt

The documents are hashes that describe products. CPU time is that of all threads, until background work has ended; for indexing it
includes the HSET. The servers take turns, and must report the same totals. Index memory is the difference from a server that has
the same keys and no index. Queries return their first ten documents, and KNN its ten keys with their distances.

For KNN, the first server gets the smallest EF_RUNTIME that has a recall of 0.95, and the others the smallest that equals its recall.

The part `groups` aggregates all documents. The part `cluster` needs only Basalt: it compares the CPU time of three primaries
together with that of a standalone server. All four share one core. In both parts the whole replies must be equal.

Each other primary costs one call, or two if the query has scores, so short queries lose the most in a cluster.

RediSearch has its default settings. For the published figures it was built without link-time optimization between
its C and Rust code, so Redis's own build may be faster."""

import contextlib
import itertools
import os
import pathlib
import random
import statistics
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))

from lib import launch, report  # noqa: E402
from lib.client import Client  # noqa: E402

from data_types import PIPELINE, TIMEOUT_SECONDS, flush, programs_with_module, row, send, started, used_bytes  # noqa: E402
from families.vectorset import vector  # noqa: E402

TURNS = 10  # while loading
PRICE_MAX = 1000
SCHEMA = "title TEXT body TEXT category TAG labels TAG price NUMERIC created NUMERIC"
QUERY_OPTIONS = ("TIMEOUT", 0, "DIALECT", 2)
SLOW_QUERY_SECONDS = 0.05
RECALL_MIN = 0.95
RECALL_TOLERANCE = 0.002
BREADTHS = (10, 12, 14, 16, 20, 24, 28, 32, 40, 48, 56, 64, 80, 96, 128, 160, 200, 256, 384, 512, 1024)
SHARES = {"half": 2, "tenth": 10, "hundredth": 100}  # tag fields, and the number of their values
BRANDS = 20_000
SLOW_DIVISOR = 40  # a query that reads all documents is sent this many times less often
PRIMARIES = 3


def vocabulary(size):
    """Returns words, the most frequent first. Some share a stem."""
    rng, words = random.Random(size), {}
    while len(words) < size:
        stem = "".join(rng.choice("bcdfgklmnprstvz") + rng.choice("aeiou") for _ in range(rng.randint(2, 3))) + rng.choice("dkmpt")
        words[stem + rng.choice(["", "", "", "s", "ed", "ing"])] = None
    return list(words)


WORDS, LABELS, CATEGORIES = vocabulary(50_000), vocabulary(1000), vocabulary(50)
ZIPF = {len(words): list(itertools.accumulate(1 / rank for rank in range(1, len(words) + 1))) for words in (WORDS, LABELS, CATEGORIES)}


def zipf(rng, words, count=1, separator=" "):
    return separator.join(rng.choices(words, cum_weights=ZIPF[len(words)], k=count))


def product(rng, number):
    return ("HSET", f"product:{number}", "title", zipf(rng, WORDS, rng.randint(3, 7)), "body", zipf(rng, WORDS, rng.randint(15, 45)),
            "category", zipf(rng, CATEGORIES), "labels", zipf(rng, LABELS, rng.randint(1, 5), ","),
            "price", round(rng.uniform(0, PRICE_MAX), 2), "created", 1_700_000_000 + 60 * number + rng.randrange(60))  # fmt: skip


def prices(rng, share):
    low = rng.uniform(0, PRICE_MAX * (1 - share))
    return f"@price:[{low:.2f} {low + PRICE_MAX * share:.2f}]"


def common_words(rng, count):
    return " ".join(rng.sample(WORDS[10:200], count))


QUERIES = {
    "tag": lambda rng: [f"@category:{{{rng.choice(CATEGORIES)}}}"],
    "rare tag": lambda rng: [f"@labels:{{{rng.choice(LABELS[500:])}}}"],
    "two tags": lambda rng: [f"@category:{{{zipf(rng, CATEGORIES)}}} @labels:{{{zipf(rng, LABELS)}}}"],
    "range": lambda rng: [prices(rng, 0.01)],
    "tag and range, sorted": lambda rng: [f"@category:{{{rng.choice(CATEGORIES)}}} {prices(rng, 0.1)}", "SORTBY", "created", "DESC"],
    "word": lambda rng: [common_words(rng, 1)],
    "rare word": lambda rng: [rng.choice(WORDS[2000:20_000])],
    "two words": lambda rng: [common_words(rng, 2)],
    "phrase": lambda rng: [f'"{common_words(rng, 2)}"'],
    "prefix": lambda rng: [f"{rng.choice(WORDS)[:4]}*"],
}


def idle_cpu_seconds(server):
    """Waits for the end of background work."""
    before = -1
    while (now := server.cpu_seconds()) - before > 0.002:
        before = now
        time.sleep(0.05)
    return now


@contextlib.contextmanager
def loaded(programs, documents, schema):
    """Yields servers, and for each its CPU time in µs, allocated bytes and resident bytes per document."""
    with contextlib.ExitStack() as stack:
        servers = [stack.enter_context(started(name, program, None if program.is_basalt else "search")) for name, program in programs.items()]
        seconds = dict.fromkeys(servers, 0)
        for server in servers if schema else []:
            server.call("FT.CREATE", "products", "PREFIX", 1, "product:", "SCHEMA", *schema.split())
        for turn, server in itertools.product(range(TURNS), servers):
            before = server.cpu_seconds()
            send(server, documents[len(documents) * turn // TURNS : len(documents) * (turn + 1) // TURNS])
            seconds[server] += idle_cpu_seconds(server) - before
        yield servers, [[total / len(documents) for total in (seconds[server] * 1e6, used_bytes(server), server.rss_bytes())] for server in servers]


@contextlib.contextmanager
def indexed(programs, documents, schema):
    """Yields servers, and the rows about their indexes."""
    with loaded(programs, documents, None) as (_, costs):
        plain_cpu, *plain_sizes = zip(*costs)
    with loaded(programs, documents, schema) as (servers, costs):
        cpu, *sizes = zip(*costs)
        rows = [row("HSET without an index, µs", plain_cpu), row("HSET, µs", cpu)]
        for kind, after, before in zip(("allocated", "resident"), sizes, plain_sizes):
            rows.append(row(f"index, {kind} B per document", [a - b for a, b in zip(after, before)]))
        yield servers, rows


def timed(servers, commands):
    """Sends the commands to the first server. Returns the CPU time of all servers per command in µs, and the replies."""
    with Client(servers[0].port, TIMEOUT_SECONDS) as client:
        before = sum(server.cpu_seconds() for server in servers)
        replies = [reply for at in range(0, len(commands), PIPELINE) for reply in client.pipeline(*commands[at : at + PIPELINE])]
        time.sleep(0.002)  # the clock of a running process lags
        return (sum(server.cpu_seconds() for server in servers) - before) / len(commands) * 1e6, replies


def search(query):
    return ("FT.SEARCH", "products", *query, *QUERY_OPTIONS)


def ask(server, queries):
    return timed([server], list(map(search, queries)))


def draw(make, seed, options):
    rng = random.Random(seed)
    return [make(rng) for _ in range(options.requests)]


def query_row(title, makers, options):
    """`makers` has the function that makes a query for each server."""
    rounds = []
    for seed in range(options.rounds):
        queries = [draw(make, seed, options) for make in makers.values()]
        costs, replies = zip(*map(ask, makers, queries))
        for query, *answers in zip(queries[0], *replies):
            if len(set(totals := [answer[0] for answer in answers])) != 1:
                raise SystemExit(f"the totals for {query[0]} differ: {totals}")
        rounds.append(costs)
    return row(f"{title}, µs", [statistics.median(column) for column in zip(*rounds)])


def own_cpu_seconds(client):
    """Unlike Server.cpu_seconds, it is exact while the server runs."""
    fields = client.info("cpu")
    return float(fields["used_cpu_sys"]) + float(fields["used_cpu_user"])


def slow_query(share):
    return ("FT.AGGREGATE", "products", f"@price:[0 {PRICE_MAX * share}]", "LOAD", 3, "category", "price", "body", "APPLY", "strlen(upper(@body))", "AS", "size",
            "GROUPBY", 1, "@category", "REDUCE", "AVG", 1, "@price", "REDUCE", "MAX", 1, "@size", *QUERY_OPTIONS)  # fmt: skip


def waits_ms(server, options):
    """Returns the CPU time of a slow query, and the longest wait of a GET during one: the median of all queries, and the worst.
    A wait is the CPU time between an INFO before the GET and one after it, so it is an upper bound: it covers two round
    trips, and any time in which the query runs while this client is descheduled."""
    share, seconds, longest = 0.05, SLOW_QUERY_SECONDS, []
    with Client(server.port) as client, Client(server.port) as searcher:
        def get():
            client("GET", "plain")
            clocks.append(own_cpu_seconds(client))

        client("SET", "plain", "value")
        for _ in range(5):
            share, before = min(1, share * SLOW_QUERY_SECONDS / seconds), own_cpu_seconds(client)
            client(*slow_query(share))
            seconds = own_cpu_seconds(client) - before
        for _ in range(3 * options.rounds):
            clocks = [own_cpu_seconds(client)]
            searcher.call_and_repeat(slow_query(share), get)
            longest.append(max(b - a for a, b in itertools.pairwise(clocks)))
    return [1000 * figure for figure in (seconds, statistics.median(longest), max(longest))]


def text_rows(programs, options):
    rng = random.Random("documents")
    with indexed(programs, [product(rng, number) for number in range(options.count)], SCHEMA) as (servers, rows):
        yield from rows
        for title, make in QUERIES.items():
            yield query_row(title, dict.fromkeys(servers, make), options)
        titles = ("slow query, ms", "longest wait of a GET, median, ms", "longest wait of a GET, worst, ms")
        yield from map(row, titles, zip(*(waits_ms(server, options) for server in servers)))


def knn(field, attribute, options):
    return lambda rng: [f"@{field}:{{t{rng.randrange(SHARES[field])}}}=>[KNN 10 @embedding $v {attribute} AS distance]",
                        "PARAMS", 2, "v", vector(rng, options.dimension), "SORTBY", "distance", "RETURN", 1, "distance"]  # fmt: skip


def neighbors(server, field, attribute, options):
    _, replies = ask(server, draw(knn(field, attribute, options), "recall", options))
    return {(nth, key) for nth, reply in enumerate(replies) for key in reply[1::2]}


def tune(server, field, exact, recall_min, options):
    """Returns EF_RUNTIME and its recall."""
    for breadth in BREADTHS:
        if (recall := len(neighbors(server, field, f"EF_RUNTIME {breadth}", options) & exact) / len(exact)) >= recall_min:
            return breadth, recall
    raise SystemExit(f"{server.name} does not reach a recall of {recall_min:.3f}: raise --ef-construction")


def knn_rows(programs, options):
    rng = random.Random("documents")
    documents = [("HSET", f"product:{number}", "embedding", vector(rng, options.dimension),
                  *(word for field, values in SHARES.items() for word in (field, f"t{rng.randrange(values)}"))) for number in range(options.count)]  # fmt: skip
    graph = f"TYPE FLOAT32 DIM {options.dimension} DISTANCE_METRIC COSINE M 16 EF_CONSTRUCTION {options.ef_construction}"
    with indexed(programs, documents, f"{' TAG '.join(SHARES)} TAG embedding VECTOR HNSW 10 {graph}") as (servers, rows):
        yield from rows
        for field, values in SHARES.items():
            title, exact = f"KNN among {1 / values:.0%}", neighbors(servers[0], field, "HYBRID_POLICY ADHOC_BF", options)
            first = tune(servers[0], field, exact, RECALL_MIN, options)
            breadths, recalls = zip(first, *(tune(server, field, exact, max(RECALL_MIN, first[1] - RECALL_TOLERANCE), options) for server in servers[1:]))
            yield row(f"{title}, EF_RUNTIME", breadths, str)
            yield row(f"{title}, recall", recalls, "{:.3f}".format)
            yield query_row(title, {server: knn(field, f"EF_RUNTIME {breadth}", options) for server, breadth in zip(servers, breadths)}, options)


def equal_replies_row(title, deployments, make, requests, options):
    """Each deployment is a list of servers, which take turns at receiving the commands of a round."""
    rounds = []
    for seed in range(options.rounds):
        rng = random.Random(seed)
        commands = [make(rng) for _ in range(max(requests, 1))]
        costs, replies = zip(*(timed(servers[seed % len(servers) :] + servers[: seed % len(servers)], commands) for servers in deployments))
        for command, first, *others in zip(commands, *replies):
            if any(other != first for other in others):
                raise SystemExit(f"the replies to {command[:3]} differ: {[first, *others]}")
        rounds.append(costs)
    return row(f"{title}, µs", [statistics.median(column) for column in zip(*rounds)])


def top_groups(field, reducers, load=""):
    """The ten groups with the greatest result of the last reducer."""
    steps = f"{load} GROUPBY 1 @{field} {reducers} AS result SORTBY 4 @result DESC @{field} ASC MAX 10"
    return lambda _: ("FT.AGGREGATE", "products", "*", *steps.split(), *QUERY_OPTIONS)


TOTALS = "REDUCE SUM 1 @stock AS total REDUCE COUNT 0"
GROUPINGS = {
    "GROUPBY, few groups": top_groups("category", TOTALS),
    "GROUPBY, many groups": top_groups("brand", TOTALS),
    "GROUPBY after LOAD": top_groups("shop", TOTALS, "LOAD 1 @shop"),
    "COUNT_DISTINCT": top_groups("category", "REDUCE COUNT_DISTINCT 1 @brand"),
}
GROUPED_SCHEMA = "category TAG SORTABLE brand TAG SORTABLE stock NUMERIC SORTABLE"


def stocked(rng, number):
    return ("HSET", f"product:{number}", "category", zipf(rng, CATEGORIES), "brand", f"brand{rng.randrange(BRANDS)}",
            "stock", rng.randrange(100), "shop", rng.choice(CATEGORIES))  # fmt: skip


def grouping_rows(deployments, options):
    for title, make in GROUPINGS.items():
        yield equal_replies_row(title, deployments, make, options.requests // SLOW_DIVISOR, options)


def groups_rows(programs, options):
    rng = random.Random("documents")
    documents = [stocked(rng, number) for number in range(options.count)]
    with loaded(programs, documents, GROUPED_SCHEMA) as (servers, _):
        yield from grouping_rows([[server] for server in servers], options)


def distribute(servers, documents, schema):
    """Creates the index, and sends each document to the server that has its slot."""
    servers[0].call("FT.CREATE", "products", "PREFIX", 1, "product:", "SCHEMA", *schema.split())
    launch.wait_until(lambda: all(server.call("FT._LIST") for server in servers))
    for nth, server in enumerate(servers):
        send(server, (document for document in documents if launch.owner(document[1], len(servers)) == nth))
        idle_cpu_seconds(server)


def cluster_rows(programs, options):
    def nearest(rng):
        return search(["*=>[KNN 10 @embedding $v AS distance]", "PARAMS", 2, "v", vector(rng, options.dimension), "SORTBY", "distance", "RETURN", 1, "distance"])

    def fill(documents, schema):
        for servers in deployments:
            if servers[0].call("FT._LIST"):
                servers[0].call("FT.DROPINDEX", "products")
            for server in servers:
                flush(server)
            distribute(servers, documents, schema)

    rng, (name, program) = random.Random("documents"), list(programs.items())[-1]
    with contextlib.ExitStack() as stack:
        deployments = [stack.enter_context(started(name, program, None))], stack.enter_context(launch.Cluster(name, program, PRIMARIES, cpus=[0])).nodes
        fill([product(rng, number) for number in range(options.count)], SCHEMA)
        for title in "word", "tag", "range":
            yield equal_replies_row(title, deployments, lambda rng, title=title: search(QUERIES[title](rng)), options.requests, options)
        fill([stocked(rng, number) for number in range(options.count)], GROUPED_SCHEMA)
        yield from grouping_rows(deployments, options)
        fill([("HSET", f"product:{number}", "embedding", vector(rng, options.dimension)) for number in range(options.count)],
             f"embedding VECTOR FLAT 6 TYPE FLOAT32 DIM {options.dimension} DISTANCE_METRIC COSINE")  # fmt: skip
        yield equal_replies_row("exact KNN", deployments, nearest, options.requests // SLOW_DIVISOR, options)


PARTS = {"text": text_rows, "knn": knn_rows, "groups": groups_rows, "cluster": cluster_rows}


def main():
    parser = launch.argument_parser(__doc__)
    parser.add_argument("--only", choices=PARTS, help="default: all; text includes tags and ranges")
    parser.add_argument("--count", type=launch.count, default=200_000, help="of documents")
    parser.add_argument("--requests", type=launch.count, default=200, help="of a round")
    parser.add_argument("--rounds", type=launch.count, default=3)
    parser.add_argument("--dimension", type=launch.count, default=128)
    parser.add_argument("--ef-construction", type=launch.count, default=64)
    options = parser.parse_args()
    programs = programs_with_module(options.server, "search")
    os.sched_setaffinity(0, os.sched_getaffinity(0) - {0} or {0})
    for part in [options.only] if options.only else PARTS:
        rows = []
        for cells in PARTS[part](programs, options):
            print(*cells, sep="  ", file=sys.stderr)
            rows.append(cells)
        columns = ["standalone", f"{PRIMARIES} primaries"] if part == "cluster" else list(programs)
        report.publish_table(f"search_{part}", ["measurement", *columns, f"{columns[-1]} / {columns[0]}"], rows, programs, options)


if __name__ == "__main__":
    main()
