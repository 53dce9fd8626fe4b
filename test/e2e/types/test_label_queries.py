"""Label queries of time series run in slices, and leave out what the user may not read (docs/guides/DATA_TYPES.md)."""

import pytest

from support.cluster import create_cluster
from support.pipelines import run_all as run
from support.resp import Error, encode, info_dict
from support.wait import wait_for_blocked, wait_until

SHARDS = [1, 4]
QUERIES = ["TS.QUERYINDEX kind=a", "TS.MGET WITHLABELS FILTER kind=a", "TS.MRANGE - + FILTER kind=a",
           "TS.MREVRANGE - + AGGREGATION sum 1 EMPTY FILTER kind=a GROUPBY kind REDUCE count"]


def load(client, series, samples):
    run(client, ["TS.CREATE s0 LABELS kind a", ("TS.MADD", *(word for time in range(samples) for word in ("s0", time, time % 7))),
                 *(("COPY", "s0", f"s{i}") for i in range(1, series))])


def in_every_context(client, query):
    replies = client.pipeline(query, "MULTI", query, "EXEC", ("EVAL", "return redis.pcall(unpack(ARGV))", 0, *query.split()))
    return [replies[0], replies[3][0], replies[4]]


@pytest.mark.axes("options")
@pytest.mark.parametrize("shards", SHARDS)
@pytest.mark.parametrize("options", ["FILTER kind=a GROUPBY kind REDUCE sum", "AGGREGATION sum 100000 FILTER kind=a"])
def test_a_later_command_of_another_client_overtakes_a_long_query(new_server, shards, options):
    """The neighbour's commands wait in the server, so they need nothing of this process. The query would take seconds."""
    server = new_server(shards=shards, args={"search-max-query-memory": "1gb"})
    client, neighbour = server.client(), server.client()
    load(client, 2000, 8000)
    one_round = encode("BLPOP", "nothing", 0.001) + encode("MGET", "ended", *range(12))
    neighbour.send_raw(encode("BLPOP", "begun", 0) + one_round * 10)
    wait_for_blocked(server, 1)
    client.send_raw(f"RPUSH begun 1\r\nTS.MRANGE - + {options}\r\nSET ended 1\r\n".encode())
    assert [neighbour.reply() for _ in range(21)] == [[b"begun", b"1"], *[None, [None] * 13] * 10]


def test_label_queries_stop_no_shard(new_server):
    client = new_server(shards=4).client()
    load(client, 10, 10)

    def stops():
        return {name: value for name, value in info_dict(client("INFO", "everything")).items() if "global_stop" in name}

    before = stops()
    assert all(run(client, QUERIES))
    assert before and stops() == before


@pytest.mark.parametrize("shards", SHARDS)
def test_hidden_series_change_no_reply(new_server, shards):
    """RedisTimeSeries 8.8.0 replies NOPERM instead, which tells that a hidden series has the label."""
    server = new_server(shards=shards)
    admin, user = server.client(), server.client()
    run(admin, ["TS.ADD mine 1 1 LABELS kind a", "ACL SETUSER u on nopass +@all ~mine %W~theirs* (+get ~theirs*)"])
    user("AUTH", "u", "x")
    before = [in_every_context(user, query) for query in QUERIES]
    assert all(len(reply) == 1 for replies in before for reply in replies)
    # The gap in these has more empty buckets than a reply may have.
    run(admin, [f"TS.ADD theirs{i} {time} 1 LABELS kind a" for i in range(8) for time in (1, 10**12)])
    assert "too many empty buckets" in admin.do(QUERIES[-1])
    assert [in_every_context(user, query) for query in QUERIES] == before
    assert admin("ACL", "LOG") == []


def test_permissions_are_those_of_the_selected_database(new_server):
    client = new_server(shards=2).client()
    run(client, ["SELECT 1", "TS.CREATE mine LABELS kind a", "TS.CREATE theirs LABELS kind a",
                 "ACL SETUSER u on nopass +@all ~* db=0 (+@all ~mine db=1)", "AUTH u x"])
    assert client.do("TS.QUERYINDEX kind=a") == [b"mine"]


@pytest.mark.parametrize("resp", [2, 3])
@pytest.mark.parametrize("shards", SHARDS)
def test_long_replies_equal_those_of_a_transaction(new_server, shards, resp):
    """Outside a transaction, these replies are built from several blobs."""
    client = new_server(shards=shards).client(resp=resp)
    load(client, 3, 22000)
    run(client, [f"TS.ADD small{i} {i} 0.5 LABELS kind a other {'x' * 1000}" for i in range(300)])
    for query in "TS.MRANGE - + WITHLABELS FILTER kind=a", "TS.MREVRANGE - + FILTER kind=a GROUPBY kind REDUCE avg":
        sliced = client.call_raw(*query.split())[1]
        client.pipeline("MULTI", query)
        client.send("EXEC")
        assert len(sliced) > 300000 and client.skip_reply(b"*1\r\n" + sliced)


def test_reversed_groups_are_aggregated_forwards(new_server):
    """RedisTimeSeries 8.8.0 swaps `first` and `last` only without GROUPBY (replyGroupedMultiRange in its module.c)."""
    client = new_server(shards=2).client()

    def rows(command, options, kind="a"):
        return client.do(f"{command} - + {options} FILTER kind={kind} GROUPBY kind REDUCE sum")[0][-1]

    run(client, ["TS.ADD s 15 1 LABELS kind b", "TS.MADD s 17 4 s 31 3"])
    assert rows("TS.MREVRANGE", "AGGREGATION last 10 EMPTY", "b") == [[30, "3"], [20, "4"], [10, "4"]]
    for key, end in ("x", 30000), ("y", 29900):
        samples = (word for time in range(0, end, 3) if time % 100 < 70 for word in (key, time, time % 11 / 10 or "nan"))
        run(client, [f"TS.CREATE {key} CHUNK_SIZE 48 LABELS kind a", ("TS.MADD", *samples)])
    for aggregation in "first 10", "last 10 EMPTY", "sum 70", "twa 20 EMPTY":
        wanted = rows("TS.MRANGE", f"AGGREGATION {aggregation}")[::-1]
        assert rows("TS.MREVRANGE", f"AGGREGATION {aggregation}") == wanted
        for count in *range(1, 20), 1000:
            assert rows("TS.MREVRANGE", f"COUNT {count} AGGREGATION {aggregation}") == wanted[:count]


def test_latest_reads_sources_on_other_shards(new_server):
    client = new_server(shards=4).client()
    for i in range(12):
        run(client, [f"TS.CREATE source{i}", f"TS.CREATE sum{i:02} LABELS kind a", f"TS.CREATERULE source{i} sum{i:02} AGGREGATION sum 10",
                     f"TS.MADD source{i} 1 1 source{i} 11 {i}"])
    client("DEL", "source5")
    wanted = [[[0, "1"]] + [[10, str(i)]] * (i != 5) for i in range(12)]
    for reply in in_every_context(client, "TS.MRANGE - + LATEST FILTER kind=a"):
        assert [rows for _, _, rows in reply] == wanted
    assert [row for _, _, row in client.do("TS.MGET LATEST FILTER kind=a")] == [rows[-1] for rows in wanted]


@pytest.mark.parametrize("shards", SHARDS)
def test_a_series_that_matches_throughout_appears_once(new_server, shards):
    """Meanwhile other series come and go, and a write that lends its keys takes them out of the index and puts them back."""
    server = new_server(shards=shards)
    client, writer = server.client(), server.client()
    load(client, 3000, 1)
    wanted = sorted(f"s{i}".encode() for i in range(3000))
    for round_ in range(6):
        client.send("TS.QUERYINDEX", "kind=(a,b)")
        run(writer, [command for i in range(round_, 3000, 20) for command in (f"COPY s{i} t{i}", f"TS.ALTER s{i} LABELS kind a", f"DEL t{i}")])
        assert [key for key in client.reply() if key.startswith(b"s")] == wanted


@pytest.mark.own_shards("its data makes a long task only on few shards")
def test_the_copies_of_a_query_count_towards_its_memory_limit(new_server):
    client = new_server(shards=2).client()
    load(client, 100, 8000)
    client("CONFIG", "SET", "search-max-query-memory", "64kb")
    assert client.do("TS.MRANGE - + FILTER kind=a GROUPBY kind REDUCE sum").code == "SEARCH_OOM"
    assert len(client.do("TS.MRANGE - + AGGREGATION avg 1000 FILTER kind=a")) == 100


def test_a_reply_over_the_output_limit_closes_its_client(new_server):
    server = new_server(shards=2)
    admin, client = server.client(), server.client()
    load(admin, 40, 8000)
    admin("CONFIG", "SET", "client-output-buffer-limit", "normal 1mb 0 0")
    client.send("TS.MRANGE", "-", "+", "FILTER", "kind=a")
    assert client.is_closed() and admin("PING") == "PONG"


def test_a_query_whose_user_changes_replies_with_the_old_or_the_new_permissions(new_server):
    server = new_server(shards=2)
    admin, client, leaving = server.client(), server.client(), server.client()
    load(admin, 100, 8000)
    admin("ACL", "SETUSER", "u", "on", "nopass", "+@all", "~*")
    client("AUTH", "u", "x")
    for sender in client, leaving:
        sender.send(*"TS.MRANGE - + FILTER kind=a GROUPBY kind REDUCE count".split())
    leaving.close()
    admin("ACL", "SETUSER", "u", "resetkeys", "~s1?")
    assert {count for _, count in client.reply()[0][-1]} in ({"10"}, {"100"})


def test_label_queries_fail_while_a_slot_has_no_owner(new_server):
    node, = create_cluster(new_server, primaries=1)
    client = node.server.client()
    load(client, 1, 10)
    before = run(client, QUERIES)
    assert node("CLUSTER", "DELSLOTS", 0) == "OK"
    wait_until(lambda: isinstance(client.do(QUERIES[0]), Error))
    for allows_reads in "no", "yes":
        assert node("CONFIG", "SET", "cluster-allow-reads-when-down", allows_reads) == "OK"
        assert {reply.code for reply in client.pipeline(*QUERIES)} == {"CLUSTERDOWN"}
    assert node("CLUSTER", "ADDSLOTS", 0) == "OK"
    wait_until(lambda: not isinstance(client.do(QUERIES[0]), Error))
    assert run(client, QUERIES) == before


@pytest.mark.parametrize("keys", [("{b}source", "{b}sum"), ("{b}sum", "{b}source")], ids=["source_first", "destination_first"])
def test_latest_is_refused_while_migrate_has_separated_the_keys_of_a_rule(new_server, keys):
    """The destination alone would give a reply without the open bucket."""
    nodes = old, new = create_cluster(new_server, primaries=2)
    slot = old("CLUSTER", "KEYSLOT", "{b}")
    run(old.client, ["TS.CREATE {b}source", "TS.CREATE {b}sum LABELS kind a", "TS.CREATERULE {b}source {b}sum AGGREGATION sum 10",
                     "TS.MADD {b}source 1 1 {b}source 11 2"])
    assert new("CLUSTER", "SETSLOT", slot, "IMPORTING", old.id) == old("CLUSTER", "SETSLOT", slot, "MIGRATING", new.id) == "OK"
    assert old("MIGRATE", "127.0.0.1", new.port, keys[0], 0, 10000) == "OK"
    for node in nodes:
        assert node.client.do("TS.MGET FILTER kind=a") == [[b"{b}sum", [], [0, "1"]]]
        for query in "TS.MGET LATEST FILTER kind=a", "TS.MRANGE - + LATEST FILTER kind=a":
            assert "TRYAGAIN The other key of a compaction rule" in node.client.do(query)
    holder = new if keys[0] == "{b}sum" else old
    for read in "TS.GET {b}sum LATEST", "TS.RANGE {b}sum - + LATEST", "TS.INFO {b}sum":
        assert holder.client.pipeline("ASKING", read)[1].code == "TRYAGAIN"
    assert old("MIGRATE", "127.0.0.1", new.port, keys[1], 0, 10000) == "OK"
    assert [node.client.do("TS.MGET LATEST FILTER kind=a") for node in nodes] == [[[b"{b}sum", [], [10, "2"]]]] * 2
