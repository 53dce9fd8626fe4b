"""How queries run: ordering, slices, transactions, durability, permissions, cursors and cluster mode."""

import socket

import pytest

from support.cluster import create_cluster
from support.memory import growth_below
from support.pipelines import run_all as run
from support.placement import shard_of
from support.replication import DEBUG, RawReplica, info, start_replica
from support.resp import Error, encode, info_dict, used_memory
from support.server import program_under_test
from support.shard_ports import start_with_shard_ports
from support.wait import wait_for_info, wait_until

pytestmark = pytest.mark.axes("node")

ARGS = DEBUG | {"search-timeout": 0, "hz": 100, "repl-diskless-sync-delay": 0, "save": ""}
CREATE = "FT.CREATE i PREFIX 3 a: b: slow: SCHEMA n NUMERIC SORTABLE tag TAG text TEXT"
COUNT = ("FT.SEARCH", "i", "*", "LIMIT", 0, 0)
CURSOR = ("FT.AGGREGATE", "i", "*", "LOAD", 1, "@n", "SORTBY", 1, "@n", "MAX", 100, "WITHCURSOR", "COUNT", 2)
SLOW_KEYS = [f"slow:{i}" for i in range(3000)]
# Takes some milliseconds for each of SLOW_KEYS, and leaves them out. Deleting them ends it.
SLOW = ("FT.AGGREGATE", "i", "*", "FILTER", "@n >= 0 || " + " || ".join([f"strlen(upper(format('%s{'é' * 20000}', @n))) == 0"] * 15),
        "GROUPBY", 0, "REDUCE", "COUNT", 0, "AS", "count")


def fill(client):
    """Creates the index, and the documents a:0 to a:4 and b:5 to b:9."""
    run(client, [CREATE] + [("HSET", f"{'ab'[n // 5]}:{n}", "n", n, "tag", "ab"[n // 5], "text", "word") for n in range(10)])
    return client


@pytest.fixture(params=[1, 4])
def node(request, new_server):
    return new_server(shards=request.param, args=ARGS)


@pytest.fixture
def admin(node):
    return fill(node.client())


def add_slow_keys(client):
    client("EVAL", "for i = 0, ARGV[1] - 1 do redis.call('HSET', 'slow:' .. i, 'n', -1) end", 0, len(SLOW_KEYS))


def start_slow(admin, client):
    """Returns the client once its query is running."""
    if not admin("EXISTS", SLOW_KEYS[0]):
        add_slow_keys(admin)
    client_id = client("CLIENT", "ID")
    client.send(*SLOW)
    wait_until(lambda: b"cmd=ft.aggregate" in admin("CLIENT", "LIST", "ID", client_id))
    return client


def finish_slow(admin, client):
    """Returns the query's count, or its error."""
    admin("DEL", *SLOW_KEYS)
    reply = client.reply()
    return reply if isinstance(reply, Error) else int(reply[1][1])


def log_in(node, admin, name, *rules):
    assert admin("ACL", "SETUSER", name, "on", "nopass", *rules) == "OK"
    client = node.client()
    assert client("AUTH", name, "any") == "OK"
    return client


def command_stats(client, name):
    return info_dict(client("INFO", "commandstats")).get(f"cmdstat_{name}", "")


def is_missing_index(reply):
    return isinstance(reply, Error) and ("not found" in reply or "no such index" in reply.lower())


def test_a_query_sees_the_earlier_writes_of_its_pipeline_and_no_later_ones(admin):
    find = "FT.SEARCH i fresh NOCONTENT"
    commands = [line for i in range(30) for line in (f"HSET a:x{i} text fresh", find, f"RENAME a:x{i} b:y{i}", find, f"DEL b:y{i}", find)]
    assert admin.pipeline(*commands)[1::2] == [reply for i in range(30) for reply in ([1, b"a:x%d" % i], [1, b"b:y%d" % i], [0])]


@pytest.mark.smoke
def test_transactions_and_retried_scripts_see_their_own_writes_once(admin):
    assert admin.pipeline("MULTI", "HSET a:new n 1", COUNT, "DEL a:new a:0", COUNT, "EXEC")[-1] == [1, [11], 2, [9]]
    assert admin.pipeline("MULTI", "FT.CREATE j SCHEMA text TEXT", "FT.SEARCH j word LIMIT 0 0", "FT.DROPINDEX j", "EXEC")[-1][1] == [9]
    script = """local n = redis.call('HINCRBY', KEYS[1], 'n', 100)
                return {n, redis.call('FT.SEARCH', 'i', '@n:[' .. n .. ' inf]', 'NOCONTENT')}"""
    assert [admin("EVAL", script, 1, "a:1") for _ in range(3)] == [[n, [1, b"a:1"]] for n in (101, 201, 301)]
    assert is_missing_index(admin("EVAL_RO", "return redis.pcall('FT.TAGVALS', 'j', 'tag')", 0))
    read = "local rows = redis.call('FT.CURSOR', 'READ', 'i', ARGV[1])[1] redis.call('DBSIZE') return rows"
    assert admin("EVAL", read, 0, admin(*CURSOR)[1])[1:] == [[b"n", b"4"], [b"n", b"5"]]


def test_a_hash_leaves_the_results_with_its_last_field(admin):
    run(admin, ["DEBUG SET-ACTIVE-EXPIRE 0", "HSETEX a:new PX 5 FIELDS 1 unindexed 1", "HPEXPIRE a:0 5 FIELDS 3 n tag text"])
    wait_until(lambda: admin(*COUNT) == [9])


def test_long_queries_do_not_keep_a_short_one_from_beginning(new_server):
    """Each of 64 shards coordinates two short queries at a time. Long ones do not count."""
    node = new_server(shards=64, args=ARGS)
    admin, keys = fill(node.client()), [f"slow:{{one shard}}{i}" for i in range(20000)]
    admin.pipeline(*[("HSET", key, "n", -1) for key in keys])
    assert admin(*COUNT) == [10 + len(keys)]
    neighbours = (client for client in iter(node.client, None) if shard_of(client) == shard_of(admin))
    slow = [next(neighbours) for _ in range(2)]
    for client in slow:
        client.send(*SLOW)
    wait_until(lambda: admin("CLIENT", "LIST").count(b"cmd=ft.aggregate") == len(slow))
    assert admin(*COUNT) == [10 + len(keys)]
    assert command_stats(admin, "ft.aggregate") == ""
    admin("DEL", *keys)
    assert [client.reply()[1] for client in slow] == [[b"count", b"10"]] * len(slow)


@pytest.mark.own_shards("its data makes a long task only on few shards")
def test_a_long_query_holds_up_nothing(new_server, node, admin):
    slow = start_slow(admin, node.client())
    slow.send("DEL", "a:0")
    run(admin, ["SET x 1", "RENAME x y", "MULTI", "DBSIZE", "CONFIG SET hz 99", "EXEC", "CLIENT PAUSE 1 WRITE", "ACL SETUSER other", "SAVE"])
    replica = start_replica(new_server, node, program_under_test(), ARGS)
    wait_for_info(replica, "replication", "master_link_status", "up")
    assert admin(*COUNT) == replica(*COUNT) == [10 + len(SLOW_KEYS)]
    assert admin("FAILOVER") == "OK"
    wait_for_info(replica, "replication", "role", "master")
    assert slow.is_silent(0.001)
    assert finish_slow(replica, slow) == 10 and slow.reply().code == "READONLY"


def test_a_query_ends_with_its_timeout_its_client_or_the_server(node, admin):
    start_slow(admin, node.client()).close()
    wait_until(lambda: "failed_calls=1" in command_stats(admin, "ft.aggregate"))
    assert admin(*SLOW, "TIMEOUT", 1) == "SEARCH_TIMEOUT Timeout limit was reached"
    start_slow(admin, node.client())
    admin("CONFIG", "SET", "search-timeout", 1)
    assert admin(*SLOW).code == admin.pipeline("MULTI", SLOW, "EXEC")[-1][0].code == "SEARCH_TIMEOUT"
    assert node.terminate() == 0


def test_a_client_that_has_stopped_sending_gets_a_short_result(node, admin):
    def ask():
        with socket.create_connection(("127.0.0.1", node.port)) as raw:
            raw.sendall(encode(*COUNT))
            raw.shutdown(socket.SHUT_WR)
            return raw.recv(100)
    wait_until(lambda: ask() == b"*1\r\n:10\r\n")


@pytest.mark.smoke
def test_a_query_outlives_a_new_schema_but_not_its_index(node, admin):
    slow = start_slow(admin, node.client())
    run(admin, ["FT.ALTER i SCHEMA ADD more TAG", "MULTI", "SWAPDB 0 1", "SWAPDB 0 1", "EXEC"])
    assert finish_slow(admin, slow) == 10
    for line in "FT.DROPINDEX i", "FLUSHALL":
        start_slow(admin, slow)
        assert admin.do(line) == "OK" and is_missing_index(slow.reply())
        fill(admin)


def test_a_query_gives_no_part_of_data_that_is_being_loaded(new_server, node, admin):
    primary = new_server(shards=2, args=ARGS)
    fill(primary.client())
    admin("SAVE")
    slow = node.client()
    for line in "DEBUG RELOAD NOSAVE", f"REPLICAOF 127.0.0.1 {primary.port}":
        start_slow(admin, slow)
        assert admin.do(line) == "OK"
        reply = slow.reply()
        assert reply == [1, [b"count", b"10"]] or reply.code == "LOADING"
        wait_until(lambda: admin(*COUNT) == [10])


def test_a_query_continues_after_a_busy_script(node, admin):
    slow, script = start_slow(admin, node.client()), node.client()
    admin("CONFIG", "SET", "busy-reply-threshold", 1)
    script.send("EVAL", "while true do redis.call(unpack(ARGV)) end", 0, *COUNT)
    wait_until(lambda: "BUSY" in admin("PING"))  # a query could begin before the script, and would then wait for it
    assert "BUSY" in admin(*COUNT)
    assert admin("SCRIPT", "KILL") == "OK" and isinstance(script.reply(), Error)
    assert finish_slow(admin, slow) == 10


def test_a_query_waits_for_the_existing_keys_or_fails(admin):
    add_slow_keys(admin)
    assert admin.pipeline("FT.DROPINDEX i", CREATE, COUNT)[-1] == [10 + len(SLOW_KEYS)]
    admin("CONFIG", "SET", "search-indexing-wait", 0)
    error = admin.pipeline("MULTI", "FT.DROPINDEX i", CREATE, COUNT, "EXEC")[-1][-1]
    assert error.code == "LOADING" and "% done" in error


def test_a_query_is_counted_logged_and_monitored_once(node, admin):
    monitor = node.client()
    run(admin, ["CONFIG SET slowlog-log-slower-than 0", "CONFIG RESETSTAT"])
    monitor("MONITOR")
    admin.pipeline("FT.SEARCH i word", "FT.SEARCH i (", "MULTI", "FT.SEARCH i (", "EXEC", "ECHO end")
    lines = []
    while "ECHO" not in (line := monitor.reply()):
        lines.append(line)
    assert sum("FT.SEARCH" in line for line in lines) == 3
    assert sum(entry[3][0] == b"FT.SEARCH" for entry in admin("SLOWLOG", "GET", 100)) == 3
    stats = command_stats(admin, "ft.search")
    assert stats.startswith("calls=3,") and "failed_calls=2" in stats
    assert info_dict(admin("INFO", "stats"))["total_error_replies"] == "2"


def test_a_reply_waits_until_the_writes_that_it_shows_are_acknowledged(node, admin):
    admin("CONFIG", "SET", "repl-redis-modules", "search")
    raw = RawReplica(node, options=("capa", "rdb-channel-repl"))
    admin("CONFIG", "SET", "min-replicas-to-ack", 1, "min-replicas-ack-timeout", 600000)
    wait_for_info(admin, "replication", "repl_acking_replicas", 1)

    def send_held(*command):
        held, client = int(info(admin, "held_replies")), node.client()
        client.send(*command)
        wait_until(lambda: int(info(admin, "held_replies")) > held)
        return client
    send_held("DEL", "a:0")
    readers = [send_held(*COUNT) for _ in range(4)] + [send_held("EVAL_RO", "return redis.call(unpack(ARGV))", 0, *COUNT)]
    assert all(reader.is_silent(0.001) for reader in readers)
    wait_until(lambda: (raw.writes(admin), raw.ack()) and info(admin, "held_replies") == "0")
    assert [reader.reply() for reader in readers] == [[9]] * 5
    send_held("DEL", "a:1")
    reader = send_held(*COUNT)
    admin("REPLICAOF", "127.0.0.1", 1)
    assert reader.reply().code == "UNCONFIRMED"


@pytest.mark.smoke
def test_key_patterns_filter_every_kind_of_result(node, admin):
    user = log_in(node, admin, "u", "+@all", "%R~a:*", "%W~b:*", "(+get ~*)", "(+ft.tagvals ~b:5)")
    assert user.do("FT.SEARCH i word NOCONTENT SORTBY n DESC LIMIT 0 1") == [5, b"a:4"]
    assert user.do("FT.SEARCH i * INKEYS 1 b:5") == [0]
    assert user.do("FT.AGGREGATE i * GROUPBY 0 REDUCE SUM 1 @n AS sum")[1] == [b"sum", b"10"]
    assert user("EVAL", "return redis.call(unpack(ARGV))", 0, *COUNT) == user.pipeline("MULTI", COUNT, "EXEC")[-1][0] == [5]
    assert sorted(user("FT.TAGVALS", "i", "tag")) == [b"a", b"b"]
    admin("ACL", "SETUSER", "u", "clearselectors")
    assert user("FT.TAGVALS", "i", "tag") == [b"a"]
    admin("ACL", "SETUSER", "u", "resetkeys")
    assert user(*COUNT) == [0]
    assert isinstance(admin.pipeline("SELECT 1", COUNT)[1], Error)


def test_a_running_query_follows_the_changes_of_its_user(node, admin):
    user = start_slow(admin, log_in(node, admin, "u", "+@all", "~*", "&*"))
    admin("ACL", "SETUSER", "u", "resetkeys", "~a:*", "~slow:*")
    assert finish_slow(admin, user) == 5
    start_slow(admin, user)
    admin("ACL", "SETUSER", "u", "-ft.aggregate")
    assert finish_slow(admin, user).code == "NOPERM"
    admin("ACL", "SETUSER", "u", "+ft.aggregate")
    start_slow(admin, user)
    assert admin("ACL", "DELUSER", "u") == 1 and user.is_closed()
    wait_until(lambda: "failed_calls=2" in command_stats(admin, "ft.aggregate"))


@pytest.mark.smoke
def test_a_cursor_can_be_read_from_any_connection(node, admin):
    rows, cursor = admin(*CURSOR)
    assert 0 < cursor < 2 ** 53
    run(admin, ["FT.ALTER i SCHEMA ADD more TAG", "FT.ALIASADD alias i", "DEL b:9"])
    replies = [node.client()("FT.CURSOR", "READ", "alias", cursor, *more) for more in ([], ["COUNT", 1], [], ["COUNT", 9])]
    assert [[int(row[1]) for row in rows[1:]] for rows, _ in replies] == [[2, 3], [4], [5], [6, 7, 8, 9]]
    assert [reply[1] for reply in replies] == [cursor] * 3 + [0]
    assert admin("FT.CURSOR", "READ", "i", cursor) == f"Cursor not found, id: {cursor}"
    assert admin("FT.CURSOR", "READ", "i", admin(*CURSOR[:-1], 9)[1]) == [[0], 0]  # a full reply is never the last
    cursor = admin(*CURSOR)[1]
    assert admin.pipeline("FT.CURSOR READ i x", f"FT.CURSOR READ i {cursor} COUNT x", f"FT.CURSOR READ i {cursor} x 1") == [
        "Bad cursor ID", "Bad value for COUNT: `x`", "Unknown argument `x`"]
    assert is_missing_index(admin("FT.CURSOR", "DEL", "j", cursor))
    assert [admin("FT.CURSOR", "DEL", "i", cursor) for _ in range(2)] == ["OK", "Cursor does not exist"]


def test_a_cursor_belongs_to_one_version_of_a_user_and_to_one_index(node, admin):
    user, twin = (log_in(node, admin, name, "+@all", "~*", "&*") for name in ("u", "twin"))
    read = ("FT.CURSOR", "READ", "i", user(*CURSOR)[1])
    assert "not found" in twin(*read) and "not exist" in twin("FT.CURSOR", "DEL", *read[2:]) and user(*read)[1] != 0
    admin("ACL", "SETUSER", "u", "resetkeys", "~a:*")
    assert "not found" in user(*read)
    read = ("FT.CURSOR", "READ", "i", admin(*CURSOR)[1])
    assert "Cursor not found" in admin.pipeline("FLUSHALL", CREATE, read)[-1]


def test_cursors_are_limited_and_expire(admin):
    admin("CONFIG", "SET", "search-index-cursor-limit", 1)
    assert admin(*CURSOR, "MAXIDLE", 1)[1] != 0
    wait_until(lambda: not isinstance(admin(*CURSOR), Error))
    assert "INDEX_CURSOR_LIMIT of 1" in admin(*CURSOR)
    fields = admin("FT.INFO", "i")
    assert fields[fields.index("cursor_stats") + 1][-2:] == ["index_total", 1]


def test_the_memory_of_queries_and_cursors_is_limited_and_counted(admin):
    run(admin, [("HSET", f"a:large{i}", "data", "x" * 10000) for i in range(100)])
    load = ("FT.AGGREGATE", "i", "*", "LOAD", 1, "@data", "WITHCURSOR", "COUNT", 1)
    before = used_memory(admin)
    admin("CONFIG", "SET", "search-max-query-memory", "4mb")
    replies = admin.pipeline(*[load] * 20)
    assert replies[3][1] != 0 and "Open cursors use too much memory" in replies[-1]
    wait_until(lambda: used_memory(admin) > before + (10 << 20))
    admin("CONFIG", "SET", "search-max-query-memory", "100kb")
    assert "memory" in admin(*load[:6])
    admin("FT.DROPINDEX", "i")
    wait_until(lambda: used_memory(admin) < before + (3 << 20))


def test_the_memory_of_all_running_queries_is_limited(new_server):
    """The part of each shard is within the limit, and their sum is over four times that."""
    client = fill(new_server(shards=8, args=ARGS | {"search-max-query-memory": "4mb"}).client())
    client("EVAL", "local data = ('x'):rep(5000) for i = 1, 4000 do redis.call('HSET', 'a:' .. i, 'n', i, 'data', data) end", 0)
    assert "Running queries use too much memory" in client("FT.AGGREGATE", "i", "*", "LOAD", 1, "@data")
    wait_until(lambda: client("FT.AGGREGATE", "i", "@n:[101 300]", "LOAD", 1, "@data")[0] == 200)


def test_a_shard_port_gives_the_whole_result(new_server):
    server, ports = start_with_shard_ports(new_server, args=ARGS)
    fill(server.client())
    assert [port(*COUNT) for port in ports] == [[10]] * 3


def test_a_cluster_node_gives_the_whole_result_or_none(new_server):
    primary, replica = create_cluster(new_server, primaries=1, replicas=1)
    fill(primary.server.client())
    assert primary(*COUNT) == [10]
    wait_until(lambda: replica(*COUNT) == [10])
    slot = primary("CLUSTER", "KEYSLOT", "a:0")
    assert primary("CLUSTER", "DELSLOTS", slot) == "OK"
    wait_until(lambda: "CLUSTERDOWN" in primary(*COUNT))
    primary("CONFIG", "SET", "cluster-allow-reads-when-down", "yes")
    assert primary(*COUNT).startswith(f"CLUSTERDOWN Hash slot {slot} is not served")


def test_all_matches_of_a_path_are_written_only_up_to_the_memory_limit(new_server):
    server = new_server(shards=1, args=ARGS | {"search-max-query-memory": "1mb"})
    client = server.client()
    run(client, ["FT.CREATE j ON JSON SCHEMA $.n NUMERIC", ("JSON.SET", "k", "$", f'["{"x" * 4_000_000}"]')])
    with growth_below(server, 50 << 20):
        assert client.do(f"FT.SEARCH j * DIALECT 3 RETURN 1 $[0{',0' * 14}]").code == "SEARCH_OOM"
