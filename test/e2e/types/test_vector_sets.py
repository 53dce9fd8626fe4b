"""Vector sets: long commands, propagation, limits, and graphs in the RDB form. Replies are compared with Redis in test/compat."""

import random
import socket
import struct

import pytest

from support.cluster import create_cluster
from support.failpoints import failpoint_program
from support.pipelines import run_all as run
from support.replication import DEBUG, RawReplica, start_replica, wait_for_replicas
from support.resp import Error, encode, info_dict
from support.wait import wait_for_info, wait_until

MODULE_ID = bytes.fromhex("81bde72da2bb1eb400")
WIDE_COUNT = 70  # comparing so many wide vectors is more work than a command does in one piece
# Basalt converts 3,300 long numbers for each element, which takes some milliseconds in any build.
SLOW_TERM = "1 in [" + ",".join([f"'1.{'1' * 290}e-300'"] * 33) + "]"
SLOW_SEARCH = ("VSIM", "{v}", "ELE", 0, "TRUTH", "FILTER", " or ".join([SLOW_TERM] * 100))


def floats(rng, count):
    return struct.pack(f"<{count}f", *(rng.gauss(0, 1) for _ in range(count)))


def add_wide(rng, name):
    return ("VADD", "wide", "FP32", floats(rng, 16) * 4096, name, "NOQUANT", "M", 8)


def fill_wide(client, rng):
    assert run(client, [add_wide(rng, name) for name in range(WIDE_COUNT)]) == [1] * WIDE_COUNT


def order_of_completion(client, *commands):
    client("SLOWLOG", "RESET")
    replies = run(client, commands)
    return replies, [entry[3][0].decode() for entry in reversed(client("SLOWLOG", "GET", 100))][1:]


def graph(client, key):
    names = client("VRANGE", key, "-", "+")
    return dict(zip(names, run(client, [("VLINKS", key, name) for name in names])))


@pytest.mark.own_shards("needs its keys or clients on certain shards")
def test_long_commands_let_other_keys_run_and_stay_atomic(new_server, seed):
    rng = random.Random(seed)
    server = new_server(args=DEBUG | {"slowlog-log-slower-than": 0})
    client = server.client()
    fill_wide(client, rng)
    search = ("VSIM", "wide", "ELE", 0, "COUNT", 1000)
    assert order_of_completion(client, search, "VCARD wide", "GET other")[1] == ["VSIM", "VCARD", "GET"]
    for write in add_wide(rng, "new"), add_wide(rng, 1):  # its connection waits for it
        assert order_of_completion(client, search, write, "GET other")[1] == ["VSIM", write[0], "GET"]
    assert order_of_completion(client, "VREM wide 2", "VCARD wide") == ([1, WIDE_COUNT], ["VREM", "VCARD"])
    found = client(*search)
    assert len(found) == WIDE_COUNT and found[0] == b"0"
    assert order_of_completion(client, "MULTI", search, "GET other", "EXEC")[0][3] == [found, None]
    assert client("EVAL", "return redis.call(unpack(ARGV))", 1, "wide", *search) == found
    replies = run(client, [search, search, "RENAME wide moved", "RENAME moved wide", search, "DBSIZE", search, "PEXPIREAT wide 1", search])
    assert replies == [found, found, "OK", "OK", found, 1, found, 1, []]


def begin(server, client, *commands):
    """Sends the commands from a new client, and returns that once they have reached the shard of "{v}"."""
    sender = server.client()
    marker = ("SET", "{v}marker", sender("CLIENT", "ID"))
    sender.send_raw(b"".join(encode(*(marker if command == "marker" else command)) for command in commands))
    wait_until(lambda: client("GET", "{v}marker") == b"%d" % marker[2])
    return sender


def search_count(client):
    """Each start of a search is a hit."""
    return int(info_dict(client("INFO", "stats"))["keyspace_hits"])


def send_slow_search(server, client):
    """Returns a new client once its search has begun."""
    sender, before = server.client(), search_count(client)
    sender.send(*SLOW_SEARCH)
    wait_until(lambda: search_count(client) > before)
    return sender


def restart_search(client):
    before = search_count(client)
    run(client, ["MULTI", "VSETATTR {v} 0 {}", "EXEC"])
    wait_until(lambda: search_count(client) > before)


def begin_slow_search(server, client, elements):
    run(client, [("VADD", "{v}", "VALUES", 1, 1, name, "EF", 1, "SETATTR", "{}") for name in range(elements)])
    return send_slow_search(server, client)


def test_a_long_search_and_those_who_wait_for_it_hold_up_nobody_else(new_server):
    server = new_server(shards=2, args=DEBUG | {"appendonly": "yes"})
    client = server.client()
    replica = start_replica(new_server, server, None)
    wait_for_info(replica, "replication", "master_link_status", "up")
    run(client, [("MSET", *(f"{{v}}{i}" for i in range(4000)))])  # KEYS is long too
    waiting = [begin_slow_search(server, client, 3000)]
    restart_search(client)
    restart_search(client)  # now it keeps its lock
    waiting.append(begin(server, client, ("VCARD", "{v}"), "marker"))
    for write in ("VADD", "{v}", "VALUES", 1, 1, "new"), ("VREM", "{v}", 1), ("VSETATTR", "{v}", 2, ""):
        waiting.append(begin(server, client, "marker", write))
        assert waiting[-1].reply() == "OK"
    assert client.pipeline("SET {v}other 1", "WAIT 1 0", "DBSIZE") == ["OK", 1, 2003]
    assert replica("GET", "{v}other") == b"1"
    assert b"{v}" in client("KEYS", "*") and b"{v}" in client("SCAN", 0, "COUNT", 10000)[1]
    run(client, ["RANDOMKEY", "ROLE", "MEMORY STATS", "BGSAVE"])
    wait_for_info(client, "persistence", "rdb_changes_since_last_save", 0)
    assert all(other.is_silent(0.001) for other in waiting)
    server.kill()


def test_a_long_search_gives_way_and_ends_with_its_client(new_server):
    server = new_server(shards=2, args=DEBUG | {"appendonly": "yes"})
    client = server.client()
    run(client, ["TS.CREATE series LABELS a b"])
    searcher = begin_slow_search(server, client, 3000)
    searches = search_count(client)
    run(client, ["SWAPDB 1 2", "CLIENT PAUSE 1", "ACL SETUSER u", "TS.QUERYINDEX a=b", ("EVAL", "return redis.call('dbsize')", 0),
                 "MULTI", "VADD {v} VALUES 1 1 new EF 1", "EXEC", "EXPIRE {v} 1000"])
    assert client("VCARD", "{v}") == 3001 and searcher.is_silent(0.001)
    assert search_count(client) <= searches + 2, "the search has restarted"
    assert client("FLUSHALL") == "OK" and searcher.reply() == []
    begin_slow_search(server, client, 3000).close()
    assert client("VREM", "{v}", 1) == 1  # it waits for searches
    searcher = send_slow_search(server, client)
    assert client.pipeline("CLIENT KILL TYPE normal", "VREM {v} 2")[1] == 1
    searcher = send_slow_search(server, client)
    assert server.terminate() == 0


def test_a_search_that_restarts_needs_its_permission_again(new_server):
    server = new_server(shards=2)
    client = server.client()
    searcher = begin_slow_search(server, client, 3000)
    run(client, ["ACL SETUSER default -vsim", "DEL {v}"])
    assert searcher.reply().code == "NOPERM"


def test_a_search_does_not_take_the_set_of_a_retried_script_for_its_own(new_server):
    """The search begins between the two runs of the script, which draw the same random numbers."""
    server = new_server(shards=2)
    client = server.client()
    holder = begin_slow_search(server, client, 3000)
    restart_search(client)
    restart_search(client)  # now it keeps its lock
    search = "redis.call('vsim', KEYS[1], 'ele', 0, 'count', 1, 'ef', 1)"
    replace = "redis.call('del', KEYS[1]) redis.call('vadd', KEYS[1], 'values', 1, 1, 0, 'setattr', '{}')"
    script = ("EVAL", f"{search} redis.call('dbsize') {replace} {search}", 1, "{v}")
    writer, scripter, searcher = server.client(), server.client(), server.client()
    run(writer, ["MULTI", "VSETATTR {v} 0 {}"])
    for sender, command in (writer, ("EXEC",)), (scripter, script), (searcher, SLOW_SEARCH):
        field = f"cmd={command[0].lower()} ".encode()
        before = client("CLIENT", "LIST").count(field)
        sender.send(*command)  # not with a marker, which would wait behind the script
        wait_until(lambda: client("CLIENT", "LIST").count(field) > before)
    holder.close()
    assert [scripter.reply(), searcher.reply()] == [None, []]


def test_nothread_answers_a_client_that_has_stopped_sending(new_server):
    """As in Redis 8.8.0, which drops the reply without NOTHREAD."""
    client = new_server().client()
    run(client, [("VADD", "{v}", "VALUES", 1, 1, name, "SETATTR", "{}") for name in range(10)])
    client.send(*SLOW_SEARCH, "NOTHREAD")
    client.sock.shutdown(socket.SHUT_WR)
    assert client.reply() == []


def test_a_long_search_does_not_delay_turning_the_aof_off_and_on(new_server):
    server = new_server(shards=2, args={"appendonly": "yes", "appendfsync": "always"})
    client = server.client()
    searcher = begin_slow_search(server, client, 3000)
    run(client, ["CONFIG SET appendonly no", "CONFIG SET appendonly yes"])
    wait_for_info(client, "persistence", "aof_rewrites", 1)
    wait_for_info(client, "persistence", "aof_rewrite_in_progress", 0)
    assert searcher.is_silent(0.001)
    searcher.sock.shutdown(socket.SHUT_WR)
    assert "cancelled" in searcher.reply()


def test_slots_move_and_are_trimmed_during_a_long_search(new_server):
    source, dest = create_cluster(new_server, 2, shards=1)
    run(source.client, [("SET", f"{{b}}{i}", 1) for i in range(10)])
    searcher = begin_slow_search(source.server, source.client, 3000)
    dest("CLUSTER", "MIGRATION", "IMPORT", 3300, 3300)  # {b}
    wait_until(lambda: info_dict(source("INFO", "keyspace"))["db0"].startswith("keys=1,"))
    assert searcher.is_silent(0.001)
    dest("CLUSTER", "MIGRATION", "IMPORT", 7761, 7761)  # {v}
    assert searcher.reply().code == "MOVED"
    wait_until(lambda: dest("VCARD", "{v}") == 3000)


def test_a_long_search_on_a_replica_does_not_delay_replication(new_server):
    server = new_server(shards=2, args=DEBUG)
    client = server.client()
    replica_server = new_server(shards=2, args=DEBUG)
    replica = replica_server.client()
    run(replica, [("REPLICAOF", "127.0.0.1", server.port)])
    wait_for_info(replica, "replication", "master_link_status", "up")
    run(client, [("VADD", "{v}", "VALUES", 1, 1, name, "EF", 1, "SETATTR", "{}") for name in range(3000)])
    wait_for_replicas(client)
    searcher = send_slow_search(replica_server, replica)
    for write in *(f"VADD {{v}} VALUES 1 1 new{i} EF 1" for i in range(5)), "VREM {v} 1":
        run(client, [write])
        wait_for_replicas(client)
    assert replica("VCARD", "{v}") == 3004 and searcher.is_silent(0.001)
    run(client, ["DEL {v}"])
    assert searcher.reply() == []


def test_writes_do_not_wait_for_the_commit_of_the_one_before(new_server):
    server = new_server(shards=2, args={"repl-diskless-sync-delay": 0, "repl-redis8-version": "8.8", "repl-redis-modules": "vectorset"})
    client = server.client()
    silent_replica = RawReplica(server, options=("capa", "rdb-channel-repl"))
    run(client, ["CONFIG SET min-replicas-to-ack 1"])
    wait_for_info(client, "replication", "repl_acking_replicas", 1)
    writer = server.client()
    writer.send_raw(b"".join(encode("VADD", f"v{i % 8}", "VALUES", 1, 1, i) for i in range(20)))
    wait_until(lambda: b"cmdstat_vadd:calls=20," in client("INFO", "commandstats"))
    assert writer.is_silent(0.001)
    silent_replica.close()
    server.kill()


def test_a_write_that_waits_for_a_search_is_not_lost_in_a_failover(new_server):
    server = new_server(shards=2, args=DEBUG)
    client = server.client()
    replica = start_replica(new_server, server, None)
    wait_for_info(replica, "replication", "master_link_status", "up")
    begin_slow_search(server, client, 30)
    writer = begin(server, client, "marker", ("VADD", "{v}", "VALUES", 1, 1, "new"))
    assert (writer.reply(), client("FAILOVER")) == ("OK", "OK")
    reply = writer.reply()
    wait_for_info(replica, "replication", "role", "master")
    assert reply == 1 or reply.code == "READONLY"
    assert replica("VISMEMBER", "{v}", "new") == client("VISMEMBER", "{v}", "new") == (reply == 1)


def test_a_write_that_waits_for_a_search_is_redirected_in_a_cluster_failover(new_server):
    """Cluster clients follow MOVED, but pass READONLY to the application. Redis 8.8 never sends them that."""
    primary, replica = create_cluster(new_server, 1, 1)
    begin_slow_search(primary.server, primary.client, 3000)
    restart_search(primary.client)
    restart_search(primary.client)  # now it keeps its lock
    writer = begin(primary.server, primary.client, "marker", ("VADD", "{v}", "VALUES", 1, 1, "new"))
    assert (writer.reply(), replica("CLUSTER", "FAILOVER")) == ("OK", "OK")
    reply = writer.reply()
    wait_until(replica.is_primary)
    assert reply == 1 or reply.code == "MOVED"
    assert replica("VISMEMBER", "{v}", "new") == (reply == 1)


@pytest.mark.axes("has_waited")
@pytest.mark.parametrize("has_waited", [False, True])
def test_a_long_write_is_not_acknowledged_if_the_aof_fails(new_server, seed, has_waited):
    rng = random.Random(seed)
    client = new_server(program=failpoint_program(), shards=1, args=DEBUG | {"appendonly": "yes"}).client()
    builder = new_server().client()  # the build with failpoints is several times slower at building the graph
    fill_wide(builder, rng)
    run(client, [("RESTORE", "wide", 0, builder("DUMP", "wide")), "DEBUG FAILPOINT aof_write enospc"])
    search = [("VSIM", "wide", "ELE", 0, "COUNT", 1000)] * has_waited
    reply = client.pipeline(*search, add_wide(rng, "new"))[-1]
    assert isinstance(reply, Error) and reply.code == "MISCONF"
    run(client, ["DEBUG FAILPOINT aof_write off"])


def test_a_long_search_does_not_show_a_write_that_a_demotion_leaves_unconfirmed(new_server):
    server = new_server(shards=2, args={"repl-diskless-sync-delay": 0, "repl-redis8-version": "8.8", "repl-redis-modules": "vectorset"})
    client = server.client()
    run(client, [("VADD", "{v}", "VALUES", 1, 1, name, "EF", 1, "SETATTR", "{}") for name in range(60)])
    silent_replica = RawReplica(server, options=("capa", "rdb-channel-repl"))
    run(client, ["CONFIG SET min-replicas-to-ack 1"])
    wait_for_info(client, "replication", "repl_acking_replicas", 1)
    server.client().send("VREM", "{v}", 1)
    wait_for_info(client, "everything", "held_replies", 1)
    reader = send_slow_search(server, client)
    run(client, ["REPLICAOF 127.0.0.1 1"])
    reply = reader.reply()
    assert isinstance(reply, Error) and reply.code == "UNCONFIRMED"
    silent_replica.close()


def test_a_rule_that_waits_for_a_search_keeps_later_commands_in_order(new_server, seed):
    """The transaction is queued before the rule exists, and then waits for the second search."""
    client = new_server(shards=1).client()
    fill_wide(client, random.Random(seed))
    run(client, ["TS.CREATE source", "TS.CREATE dest"])
    search = ("VSIM", "wide", "ELE", 0, "COUNT", 1000)
    assert run(client, [search, "TS.CREATERULE source dest AGGREGATION sum 10", search,
                        "MULTI", "VCARD wide", "TS.MADD source 1 5 source 11 1", "EXEC", "TS.GET dest"])[-1] == [0, "5"]


def test_a_script_that_waits_for_a_drain_gets_the_permissions_set_meanwhile(new_server):
    """After a write to a series, a script that stops all shards holds the clients first."""
    server = new_server(shards=2)  # ACL SETUSER waits for the search, which is on shard 0
    admin, user = server.client(), server.client()
    script = ("EVAL", "redis.call('dbsize') return redis.pcall('get', 'secret')", 0)
    run(admin, ["ACL SETUSER u on nopass +@all ~* &*"])
    run(user, ["AUTH u x", script, "TS.ADD series 1 1"])
    searcher = begin_slow_search(server, admin, 200)
    restart_search(admin)
    restart_search(admin)  # now it keeps its lock
    server.client().send("ACL", "SETUSER", "u", "resetkeys")
    wait_until(lambda: b"cmd=acl|setuser" in admin("CLIENT", "LIST"))
    assert isinstance(user(*script), Error)
    searcher.close()


def test_a_long_command_outlasts_its_client_and_precedes_what_removes_its_key(new_server, seed):
    rng = random.Random(seed)
    server = new_server(shards=3, args=DEBUG)
    client = server.client()
    fill_wide(client, rng)
    with server.client() as gone:
        gone("PING")  # so that it is counted
        gone.send(*add_wide(rng, "new"))
    wait_for_info(client, "clients", "connected_clients", 1)
    dump, search = client("DUMP", "wide"), ("VSIM", "wide", "ELE", "new", "COUNT", 1000)
    for removal in "CONFIG SET maxmemory-policy allkeys-lru maxmemory 1", "FLUSHALL ASYNC", "SWAPDB 0 1", "MOVE wide 2", "DEL wide a b c":
        replies = run(client, [search, removal, "CONFIG SET maxmemory 0", ("RESTORE", "wide", 0, dump, "REPLACE")])
        assert len(replies[0]) == WIDE_COUNT + 1
    for _ in range(5):
        client.send(*search)
    assert server.terminate() == 0


def test_replicas_and_the_aof_get_updates_and_build_the_same_graph(new_server, seed):
    """Redis 8.8.0 propagates no VADD that updates an element."""
    rng = random.Random(seed)
    server = new_server(shards=2, args=DEBUG | {"appendonly": "yes"})
    client = server.client()
    replica = start_replica(new_server, server, None)
    wait_for_info(replica, "replication", "master_link_status", "up")
    fill_wide(client, rng)
    run(client, [add_wide(rng, 1), "VREM wide 2"])
    run(client, [("VADD", "small", "FP32", floats(rng, 8), rng.randrange(100), "M", 4, "SETATTR", i) if i % 4 else
                 ("VREM", "small", rng.randrange(100)) for i in range(400)])

    def state(side):
        return side("DEBUG", "DIGEST-VALUE", "small"), graph(side, "small"), graph(side, "wide"), side.do("VEMB wide 1 RAW")

    wanted = state(client)
    wait_for_replicas(client)
    assert state(replica) == wanted
    server.kill()
    assert state(server.start(shards=3).client()) == wanted


def test_a_rolled_back_script_leaves_the_graph_as_it_was(new_server, seed):
    rng = random.Random(seed)
    client = new_server(shards=4, args=DEBUG).client()
    changes = """for i = 1, 300 do
        redis.call('VADD', KEYS[1], 'VALUES', 2, i % 17 - 8, i % 13 - 6.5, i * 2, 'M', 4, 'SETATTR', i)
        redis.call('VREM', KEYS[1], i * 3)
    end"""
    for key, rest in ("once", ""), ("rerun", " for i = 1, 30 do redis.call('get', 'other:' .. i) end"):
        rng.seed(seed)
        run(client, [("VADD", key, "FP32", floats(rng, 2), name, "M", 4) for name in range(250)])
        run(client, [("EVAL", changes + rest, 1, key)])
    assert graph(client, "rerun") == graph(client, "once")
    assert len(set(client("DEBUG", "DIGEST-VALUE", "once", "rerun"))) == 1


@pytest.mark.parametrize("peer_module", ["vectorset"])
def test_graphs_work_on_the_other_server(client, live_reference, new_server, seed):
    """Redis searches the links of a payload as they are."""
    rng = random.Random(seed)
    redis = new_server(program=live_reference.program).client(client.resp)
    for source, dest in (client, redis), (redis, client):
        source("DEL", "v")
        run(source, [("VADD", "v", "FP32", floats(rng, 8), name, "M", 6, "EF", 40) for name in range(500)])
        run(source, [("VREM", "v", name) for name in range(0, 500, 3)])
        run(dest, [("RESTORE", "v", 0, source("DUMP", "v"), "REPLACE")])
        assert {name: list(map(sorted, levels)) for name, levels in graph(dest, "v").items()} == {
            name: list(map(sorted, levels)) for name, levels in graph(source, "v").items()}
        run(dest, [("VADD", "v", "FP32", floats(rng, 8), name, "M", 6, "EF", 40) for name in range(450, 550)])
        queries = [("VSIM", "v", "FP32", floats(rng, 8), "EF", 40, "NOTHREAD") for _ in range(20)]
        exact = run(dest, [(*query, "TRUTH") for query in queries])
        assert sum(len(set(a) & set(b)) for a, b in zip(run(dest, queries), exact)) >= 185


def number(value):
    return b"\x02\x81" + struct.pack(">Q", value)


def text(value):
    return b"\x05" + bytes([len(value)]) + value


def node(name, node_id, *levels, data=b"\x7f\x00", version=1, capacity=32, farthest=0):
    numbers = [node_id, len(levels) - 1 | version << 24]
    for links in levels:
        numbers += [len(links), capacity, *links] + [farthest] * (version != 0)
    numbers.append(0x3F800000_3F800000)
    return text(name) + text(data) + b"".join(map(number, [len(numbers), *numbers]))


def restore(client, *nodes, header=None):
    body = b"".join([*map(number, header or (2, len(nodes), 16 << 8 | 1, 0)), *nodes])
    return client("RESTORE", "v", 0, b"\x07" + MODULE_ID + body + b"\x00\x0a\x00" + bytes(8), "REPLACE")


def test_payloads_are_validated(client):
    a, b = node(b"a", 7, [1 << 40]), node(b"b", 1 << 40, [7], [])
    assert restore(client, a, b) == "OK"
    assert graph(client, "v") == {b"a": [[b"b"]], b"b": [[], [b"a"]]}
    damaged = {
        "one way": (node(b"a", 1, [2]), node(b"b", 2, [])),
        "unknown ID": (node(b"a", 1, [3]),),
        "to itself": (node(b"a", 1, [1]),),
        "twice": (node(b"a", 1, [2, 2]), node(b"b", 2, [1, 1])),
        "to a missing level": (node(b"a", 1, [], [2]), node(b"b", 2, [1])),
        "equal IDs": (node(b"a", 1, []), node(b"b", 1, [])),
        "equal names": (node(b"a", 1, []), node(b"a", 2, [])),
        "too high": (node(b"a", 1, *[[]] * 18),),
        "short vector": (node(b"a", 1, [], data=b"x"),),
        "newer node": (node(b"a", 1, [], version=2),),
        "over its capacity": (node(b"a", 7, [1 << 40], capacity=0), b),
        "no such farthest link": (node(b"a", 7, [1 << 40], farthest=1), b),
        "no element": (),
    }
    for why, nodes in damaged.items():
        assert restore(client, *nodes) == Error("ERR Bad data format"), why
    for header in (0, 2, 1, 0), (2, 1 << 30, 1, 0), (2, 2, 3, 0), (2, 2, 3 << 8, 0), (2, 2, 1, 4), (2, 2, 1, 1, 3), (2, 2, 1, 2):
        assert restore(client, a, b, header=header) == Error("ERR Bad data format"), header


def test_unusual_graphs_are_searched_and_changed(client):
    star = [node(b"hub", 100, range(20), version=0), *(node(b"%d" % i, i, [100], data=bytes([128, i]), farthest=0x7FC00000 << 32) for i in range(20))]
    unlinked = [node(b"%d" % i, i, [], [], data=bytes([i, 127])) for i in range(21)]
    for nodes in star, unlinked:
        assert restore(client, *nodes, header=(2, 21, 4 << 8 | 1, 0)) == "OK"
        assert len(client.do("VSIM v ELE 3 COUNT 20 EF 1")) == 20
        run(client, [("VADD", "v", "VALUES", 2, i, 1, i, "M", 4, "EF", 5) for i in range(10, 40)] + ["VREM v hub", "VREM v 0"])
        run(client, [("RESTORE", "again", 0, client("DUMP", "v"), "REPLACE")])


def test_a_payload_cannot_ask_for_much_unused_room(client):
    """With M 4096, each of these elements would take 32 KiB."""
    nodes = [node(b"%d" % i, i, []) for i in range(1200)]
    assert restore(client, *nodes, header=(2, len(nodes), 4096 << 8 | 1, 0)) == "OK"
    assert client("MEMORY", "USAGE", "v") < 20 << 20
    run(client, [("VADD", "v", "VALUES", 2, 1, i, i, "M", 4096) for i in range(1198, 1202)] + ["VREM v 1199"])
    run(client, [("RESTORE", "again", 0, client("DUMP", "v"), "REPLACE")])


def test_a_filter_is_linear_in_the_size_of_an_attribute(client):
    """Converting the text for each item took seconds, in one step."""
    attribute = '{"t":"0.%s","l":[%s0.5],' % ("1" * 5000, "1," * 3000000)
    run(client, [("VADD", "v", "VALUES", 1, 1, "a", "SETATTR", attribute + ",".join(f'"m{i}":{i}' for i in range(500)) + "}")])
    members = " and ".join(f".m{i} == {i}" for i in range(500))
    client.send("VSIM", "v", "ELE", "a", "FILTER", members + " and not (.t in .l) and '0.50' in .l")
    assert client.reply() == [b"a"]


def test_limits_and_deliberate_differences(client):
    invalid = Error("ERR invalid vector specification")
    assert client.pipeline("VADD v VALUES 2 inf 1 a", "VADD v VALUES 2 1e30 1 a", ("VADD", "v", "FP32", b"\xff" * 8, "a")) == [invalid] * 3
    assert "must not exceed" in client("VADD", "v", "REDUCE", 257, "FP32", bytes(4 << 16), "a")
    assert client("EXISTS", "v") == 0
    assert client("VRANDMEMBER", "v", -(1 << 28)) == [] and "out of range" in client("VRANDMEMBER", "v", -(1 << 28) - 1)
    run(client, [("VADD", "v", "REDUCE", 3, "VALUES", 3, 1, 2, 3, "a", "SETATTR", r'{"\u006e": "\u00e9"}')])
    assert client.pipeline("VSIM v VALUES 3 1 2 3 EPSILON 0.001", "VSIM v VALUES 3 inf 2 3") == [[b"a"], invalid]
    for expression in "not not .n == 1", "(.n != null)", ".n == 'é'", "(" * 4000 + "1" + ")" * 4000, "1 in [" + "0," * 100000 + "1]":
        assert client("VSIM", "v", "ELE", "a", "FILTER", expression, "COUNT", 2**63 - 1) == [b"a"]
    for expression in "(" * 5000, "1" + "+1" * 2048, " " * (1 << 20) + "1":
        assert "exceeds" in client("VSIM", "v", "ELE", "a", "FILTER", expression)
