"""A label query shows the series as they were when it began, although other commands run between its steps."""

import pytest
from support import stall
from support.pipelines import run_all
from support.placement import client_on, keys_of
from support.resp import Error, encode

SHARDS, STALLED, SERIES = 3, 2, 1500
(NEAR,), (FAR,) = keys_of(1, SHARDS), keys_of(STALLED, SHARDS)
KEYS = [f"{{{FAR}}}{n}" for n in range(SERIES)]
QUERIES = [
    "TS.QUERYINDEX kind=a",
    "TS.MGET WITHLABELS FILTER kind=a",
    "TS.MRANGE - + FILTER kind=a",
    "TS.MREVRANGE - + AGGREGATION sum 10 FILTER kind=a GROUPBY kind REDUCE sum",
]


def add_to_all(keys, time):
    return ("TS.MADD", *(word for key in keys for word in (key, time, time)))


CHANGES = {
    "add": [add_to_all(KEYS, 2)],
    "rename": [("RENAME", key, key + "renamed") for key in KEYS[::10]],
    "label": [("TS.ALTER", key, "LABELS", "kind", "b") for key in KEYS[::10]],
    "create": [("COPY", key, key + "copy") for key in KEYS[::10]],
    "swap": [("SWAPDB", 0, 1)],
    "flush": [("FLUSHALL",)],
}


def assert_unaffected(server, queries, changes):
    """The stalled shard finds the changes in its inbox, directly behind the queries."""
    readers = [client_on(server, 0) for _ in queries]
    writer, observers = client_on(server, 0), [client_on(server, 0), client_on(server, 1)]
    expected = [reader.do(query) for reader, query in zip(readers, queries, strict=True)]
    assert all(reply and not isinstance(reply, Error) for reply in expected)
    with stall.stalled(server, STALLED):
        for reader, query in zip(readers, queries, strict=True):
            reader.send(*query.split())
        stall.settle(*observers * 2)
        writer.send_raw(b"".join(encode(*change) for change in changes))
        stall.settle(*observers * 2)
    assert not any(isinstance(writer.reply(), Error) for _ in changes)
    assert [reader.reply() == reply for reader, reply in zip(readers, expected, strict=True)] == [True] * len(queries)


@pytest.mark.own_shards("needs its keys or clients on certain shards")
@pytest.mark.parametrize("change", CHANGES)
def test_a_later_write_changes_no_reply(new_server, change):
    server = new_server(shards=SHARDS, args=stall.ARGS)
    run_all(server.client(), [("TS.ADD", key, 1, 1, "LABELS", "kind", "a") for key in KEYS])
    assert_unaffected(server, QUERIES, CHANGES[change])


@pytest.mark.parametrize("source_tag, destination_tag", [(FAR, FAR), (FAR, NEAR), (NEAR, FAR)])
@pytest.mark.parametrize("change", ["add", "delete"])
def test_latest_shows_the_bucket_that_was_open(new_server, source_tag, destination_tag, change):
    server = new_server(shards=SHARDS, args=stall.ARGS)
    rules = [(f"{{{source_tag}}}source{n}", f"{{{destination_tag}}}sums{n}") for n in range(20)]
    sources = [source for source, _ in rules]
    setup = [("TS.CREATE", key, "LABELS", "kind", "a") for key in KEYS + [key for _, key in rules]]
    for source, destination in rules:
        setup += [("TS.CREATE", source), ("TS.CREATERULE", source, destination, "AGGREGATION", "sum", 10)]
    run_all(server.client(), [*setup, add_to_all(sources, 1), add_to_all(sources, 11)])
    changes = [add_to_all(sources, 12), add_to_all(sources, 21)]
    if change == "delete":
        changes = [("DEL", *(key for rule in rules for key in rule))]
    assert_unaffected(server, ["TS.MGET LATEST FILTER kind=a", "TS.MRANGE - + LATEST FILTER kind=a"], changes)


def test_writes_copy_long_series_that_the_query_has_not_read(new_server):
    """Their samples are more than a query keeps unevaluated."""
    server = new_server(shards=SHARDS, args=stall.ARGS)
    samples = ("TS.MADD", *(word for time in range(1, 8001) for word in (KEYS[0], time, time)))
    create = ("TS.CREATE", KEYS[0], "ENCODING", "UNCOMPRESSED", "LABELS", "kind", "a")
    run_all(server.client(), [create, samples, *(("COPY", KEYS[0], key) for key in KEYS[1:50])])
    query = "TS.MRANGE - + AGGREGATION sum 100000 FILTER kind=a"
    assert_unaffected(server, [query], [add_to_all(KEYS[:50], 9000)])
