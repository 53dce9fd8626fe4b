"""No other client gets into a short pipeline, even if one of its commands has to wait. Redis runs all that one read delivers.

The server is suspended while all clients send. A neighbour on the pipeline's shard then has its command routed directly after the
pipeline's first, which is where it would run if the pipeline were divided."""

import contextlib
import signal

import pytest
from support import stall
from support.failpoints import failpoint_program
from support.placement import client_on, keys_of
from support.resp import encode, info_dict
from support.shard_ports import port_client
from support.wait import let_time_pass, suspend, wait_for_info, wait_until

SHARDS = 4
NOTHING_IS_SLOW = {"client-turn-us": 100_000, "move-clients": "no"}
LIBRARY = """#!lua name=pipelines
redis.register_function('call', function(keys, args) return redis.call(unpack(args)) end)
redis.register_function('loop', function() while true do end end)
redis.register_function('spin', function() local stop = os.clock() + 0.002 while os.clock() < stop do end end)
redis.register_function('count', function(keys, args) redis.call('SINTERCARD', 2, keys[1], keys[1]) return redis.call('INCR', keys[2]) end)"""
COUNTING_LIBRARY = """#!lua name=counting
local calls = 0
redis.register_function('number', function() calls = calls + 1 return calls end)"""
KEY, OTHER, LIST = (keys_of(shard, SHARDS)[0] for shard in (1, 2, 3))
VECTORS = keys_of(2, SHARDS, 2)[1]
INCR = ("INCR", KEY)
NUMBER = ("FCALL", "number", 0)
PUBLISH = ("FCALL", "call", 0, "PUBLISH", "channel", "message")
TRANSACTIONS = {
    "function": [("FCALL", "call", 1, KEY, "GET", KEY)],
    "function on another shard": [("FCALL", "call", 1, OTHER, "INCR", OTHER)],
    "undeclared key": [("FCALL", "call", 0, "INCR", OTHER)],
    "script": [("EVAL", "return redis.call('GET', ARGV[1])", 0, OTHER)],
    "missing script": [("EVALSHA", "0" * 40, 0)],
    "patterns": [("SORT", LIST, "GET", OTHER[:-1] + "*")],
    "time": [("EXPIRE", OTHER, 100), ("TIME",)],
    "later window": [("HGETALL", "nothing")] * 40 + [("FCALL", "call", 0, "GET", OTHER)],
}
SOLOS = {
    "info": [("INFO", "server")],
    "config": [("CONFIG", "GET", "hz")],
    "client": [("CLIENT", "SETNAME", "name")],
    "pubsub": [("PUBSUB", "CHANNELS")],
    "keys": [("KEYS", "*")],
    "scan": [("SCAN", 0)],
    "randomkey": [("RANDOMKEY",)],
    "query": [("TS.MGET", "FILTER", "a=b")],
    "pop that finds data": [("BLPOP", LIST, 0)],
    "wait for no replica": [("WAIT", 0, 100)],
    "wait for no fsync": [("WAITAOF", 0, 0, 0)],
    "unwatch": [("WATCH", OTHER), ("UNWATCH",)],
    "function in multi": [("MULTI",), ("FCALL", "call", 0, "GET", OTHER), ("EXEC",)],
    "function on all keys": [("FCALL", "call", 0, "DBSIZE")],
    "function with a variable": [("RENAME", OTHER, OTHER), ("FCALL", "number", 0)],
    "vector after a wait": [("INFO", "server"), ("VADD", VECTORS, "VALUES", 1, 1, "element")],
    "later window": [("HGETALL", "nothing")] * 40 + [("INFO", "server")],
}


@contextlib.contextmanager
def suspended(server):
    suspend(server.process)
    try:
        yield
    finally:
        server.process.send_signal(signal.SIGCONT)


def start(new_server, args=None, shards=SHARDS):
    server = new_server(shards=shards, args=NOTHING_IS_SLOW | (args or {}))
    client, neighbour = client_on(server, 0), client_on(server, 0)
    client("FUNCTION", "LOAD", LIBRARY)
    client("RPUSH", LIST, *range(10))
    return server, client, neighbour


def counts(client):
    stats = info_dict(client("INFO", "stats"))
    return int(stats["pipeline_transactions"]), int(stats["solo_pipelines"])


def race(server, client, neighbour, commands):
    """Sends a pipeline, and increments KEY on the other connection. Returns the pipeline's replies."""
    with suspended(server):
        client.send_raw(b"".join(encode(*command) for command in commands))
        neighbour.send(*INCR)
    replies = [client.reply() for _ in commands]
    neighbour.reply()
    return replies


@pytest.mark.parametrize(("cases", "cost"), [(TRANSACTIONS, (1, 0)), (SOLOS, (0, 1))], ids=["transaction", "solo"])
@pytest.mark.parametrize("args", [{}, {"appendonly": "yes"}], ids=["plain", "aof"])
def test_no_client_gets_in_at_a_command_that_waits(new_server, cases, cost, args):
    server, client, neighbour = start(new_server, args)
    client("FUNCTION", "LOAD", COUNTING_LIBRARY)
    client("FCALL", "number", 0)
    client.pipeline(*[("GET", OTHER)] * 300)  # an old connection
    for name, commands in cases.items():
        transactions, solos = counts(client)
        replies = race(server, client, neighbour, [INCR, *commands, INCR])
        assert replies[-1] == replies[0] + 1, name
        assert counts(client) == (transactions + cost[0], solos + cost[1]), name


@pytest.mark.parametrize("kind", ["several shards", "monitored", "one shard", "shard port"])
@pytest.mark.parametrize("args", [{}, {"appendonly": "yes"}], ids=["plain", "aof"])
def test_no_client_gets_in_at_the_first_wait_of_an_old_connection(new_server, args, kind):
    has_port = kind == "shard port"
    server, _, _ = start(new_server, args | {"shard-ports": "yes" if has_port else "no"}, 1 if kind == "one shard" else SHARDS)

    def connect():
        return port_client(server, 1) if has_port else client_on(server, 0)

    neighbour = connect()
    if kind == "monitored":
        server.client()("MONITOR")
    for waiting in ("INFO", "server"), ("SLOWLOG", "LEN"), ("FCALL", "call", 0, "GET", KEY):
        for writes in 32, 70:
            client = connect()
            for _ in range(10):
                client.pipeline(*[("GET", KEY)] * 30)
            before = int(client("GET", KEY) or 0)
            keys = [f"{{{KEY}}}{waiting[0]}{writes}:{i}" for i in range(writes - 1)]
            first, *old, _, last = race(server, client, neighbour, [INCR, *[("SETNX", key, 1) for key in keys], waiting, INCR])
            assert (last, old) == (first + 1, [1] * len(keys)) and int(client("GET", KEY)) == before + 3


def test_commands_that_were_taken_back_get_one_reply_beside_a_busy_script(new_server):
    server, client, _ = start(new_server, stall.ARGS | {"busy-reply-threshold": 10})
    caller, idler, observer = (client_on(server, shard) for shard in (3, 3, 0))
    for _ in range(10):
        client.pipeline(*[("GET", KEY)] * 32)
    with stall.stalled(server, 1):
        caller.send("EVAL", "while true do end", 1, KEY)
        stall.settle(idler)
        client.send_raw(encode("GET", KEY) * 32 + encode("INFO", "server") + encode(*INCR))
        stall.settle(observer)
    assert {client.reply().code for _ in range(34)} == {"BUSY"}
    assert observer("SCRIPT", "KILL") == "OK"
    caller.reply()
    assert client("ECHO", "next") == b"next"


def test_no_client_gets_in_at_a_command_on_a_vector_set(new_server):
    server, client, neighbour = start(new_server)
    vector = ("VALUES", 2, 1, 2)
    for command in [("VADD", VECTORS, *vector, "a"), ("VSIM", VECTORS, *vector, "NOTHREAD"), ("VSETATTR", VECTORS, "a", "{}"), ("VREM", VECTORS, "a")]:
        first, reply, last = race(server, client, neighbour, [INCR, command, INCR])
        assert last == first + 1 and reply in (1, [b"a"]), command
    assert counts(client) == (0, 0)


def test_a_solo_waits_for_a_last_command_that_its_own_function_has_delayed(new_server):
    """A function that stops all shards may link time series, so a RENAME behind it must drain."""
    server, client, neighbour = start(new_server)
    client.pipeline(("FUNCTION", "LOAD", COUNTING_LIBRARY), NUMBER)
    with suspended(server):
        client.send_raw(encode(*INCR) + encode(*NUMBER) * 2 + encode("RENAME", KEY, OTHER))
        neighbour.send_raw(encode("GET", KEY) + encode("SCAN", 0) + encode("GET", KEY))
    assert [client.reply() for _ in range(4)] == [1, 2, 3, "OK"]
    assert [neighbour.reply() for _ in range(3)][::2] == [None, None]


@pytest.mark.parametrize("is_held", [False, True], ids=["at once", "after a drain"])
@pytest.mark.parametrize("command", [("RENAME", LIST, LIST), ("TS.ADD", OTHER, 1, 1), ("EVAL", "return redis.call('RENAME', KEYS[1], KEYS[1])", 1, LIST)],
                         ids=lambda command: command[0])
def test_no_client_gets_in_behind_a_function_that_may_link_keys(new_server, command, is_held):
    server, client, neighbour = start(new_server, stall.ARGS)
    callers = [client_on(server, 0) for _ in range(2)]
    client.pipeline(("FUNCTION", "LOAD", COUNTING_LIBRARY), NUMBER, command, *([] if is_held else [NUMBER]))
    client("DEL", OTHER)
    with stall.stalled(server, 3):
        for sender, commands in (callers[0], [NUMBER]), (callers[1], [NUMBER]), (client, [INCR, command, INCR]), (neighbour, [INCR]):
            sender.send_raw(b"".join(encode(*words) for words in commands))
            stall.wait_until_idle(server)
    first, reply, last = (client.reply() for _ in range(3))
    assert last == first + 1 and reply in ("OK", 1)


def test_an_exec_that_only_checks_its_watches_is_held_by_a_solo(new_server):
    server, client, soloist = start(new_server, stall.ARGS)
    observer = client_on(server, 0)
    client.pipeline(("WATCH", KEY), ("MULTI",))
    with stall.stalled(server, 3):
        soloist.send_raw(encode(*INCR) + encode("SCAN", 0) + encode(*INCR))
        stall.settle(observer)
        client.send_raw(encode("EXEC") + encode("GET", KEY))
        stall.settle(observer)
    assert [client.reply(), client.reply()] == [None, b"2"]


def test_a_single_shard_lets_no_client_in_while_a_reply_waits_for_the_aof(new_server):
    server, client, neighbour = start(new_server, {"appendonly": "yes"}, shards=1)
    first, _, last = race(server, client, neighbour, [INCR, ("INFO", "server"), INCR])
    assert last == first + 1


def test_no_client_gets_in_while_memory_is_full(new_server):
    server, client, _ = start(new_server)
    neighbour = client_on(server, 0)
    client("CONFIG", "SET", "maxmemory", 1)
    with suspended(server):
        client.send_raw(encode("LPOP", LIST) + encode("SET", OTHER, 1) + encode("LPOP", LIST))
        neighbour.send("LPOP", LIST)
    first, refusal, last = (client.reply() for _ in range(3))
    assert refusal.startswith("OOM") and int(last) == int(first) + 1
    transactions, solos = counts(client)
    replies = client.pipeline(("LLEN", LIST), ("SET", OTHER, 1), ("LLEN", LIST))
    assert replies[1].code == "OOM" and replies[0] == replies[2] and counts(client) == (transactions + 1, solos)


@pytest.mark.parametrize("commands", [
    [("HELLO", 2), ("AUTH", "default", "any"), ("CLIENT", "SETNAME", "name"), ("SELECT", 1), INCR, ("INCR", OTHER)],
    [("INFO",), ("CONFIG", "GET", "hz"), ("CLIENT", "LIST"), ("PUBSUB", "CHANNELS"), ("SLOWLOG", "LEN"), ("DBSIZE",)],
    [INCR, ("INCR", OTHER), ("INFO", "server"), ("TIME",)],
    [("WATCH", KEY, OTHER), ("GET", KEY), ("GET", OTHER), ("UNWATCH",)],
    [INCR, ("BLPOP", LIST, 0)],
    [INCR, ("WAIT", 1, 1), INCR, ("WAITAOF", 0, 1, 1), INCR],
], ids=["greeting", "monitoring", "data first", "watch", "pop at the end", "wait"])
def test_a_pipeline_that_no_wait_divides_runs_as_usual(new_server, commands):
    _, client, _ = start(new_server)
    client.pipeline(*commands)
    assert counts(client) == (0, 0)


def test_no_client_gets_in_after_watch(new_server):
    server, client, neighbour = start(new_server)
    first, *_, last = race(server, client, neighbour, [INCR, ("WATCH", KEY, OTHER), ("MULTI",), INCR, ("EXEC",)])
    assert last == [first + 1] and counts(client) == (0, 0)


@pytest.mark.parametrize("keys", [[KEY], [KEY, OTHER], [keys_of(0, SHARDS)[0]]], ids=["one owner", "two owners", "own shard"])
def test_no_solo_gets_in_after_a_leading_watch(new_server, keys):
    server, client, soloist = start(new_server, stall.ARGS)
    observer = client_on(server, 0)
    increment = ("INCR", keys[0])
    commands = [("WATCH", *keys), ("GET", keys[0]), ("MULTI",), increment, ("EXEC",)]
    with stall.stalled(server, 3):  # the solo closes the gate of shard 0, but cannot begin
        soloist.send_raw(encode(*increment) + encode("SCAN", 0) + encode(*increment))
        stall.settle(observer)
        client.send_raw(b"".join(encode(*command) for command in commands))
        stall.settle(observer)
    assert [client.reply() for _ in commands] == ["OK", b"2", "OK", "QUEUED", [3]]
    assert counts(client) == (0, 1)


@pytest.mark.parametrize("ending", [[("UNWATCH",)], [("MULTI",), ("DISCARD",)], [("MULTI",), ("NOTHING",), ("EXEC",)], [("MULTI",), ("EXEC", "x")]],
                         ids=["unwatch", "discard", "aborted", "rejected"])
def test_no_watch_outlasts_the_command_that_ends_it(new_server, ending):
    _, client, _ = start(new_server)
    client.pipeline(("WATCH", KEY, OTHER), *ending)
    assert info_dict(client("INFO", "clients"))["total_watched_keys"] == "0"


def test_the_commands_of_a_transaction_are_answered_and_counted_one_by_one(new_server):
    _, client, _ = start(new_server)
    client("ACL", "SETUSER", "default", "-exec", "-multi")
    client("CONFIG", "RESETSTAT")
    time, increment = ("FCALL", "call", 0, "TIME"), ("FCALL", "call", 0, "INCR", OTHER)
    before, first, error, second, after = client.pipeline(time, increment, ("INCR", LIST), increment, time)
    assert (first, second) == (1, 2) and error.startswith("WRONGTYPE")
    assert [int(part) for part in before] < [int(part) for part in after]
    stats = info_dict(client("INFO", "commandstats"))
    assert "cmdstat_exec" not in stats and stats["cmdstat_fcall"].startswith("calls=4,")
    assert counts(client) == (1, 0) and client("ACL", "LOG") == []


@pytest.mark.parametrize("option", ["GET", "BY"])
def test_the_patterns_of_sort_need_permission_in_a_transaction(new_server, option):
    _, client, _ = start(new_server)
    client("MSET", *[word for i in range(10) for word in (f"secret{i}", -i)])
    client("ACL", "SETUSER", "user", "on", "nopass", "+@all", f"~{LIST}")
    client("AUTH", "user", "any")
    denial = f"ERR {option} option of SORT denied due to insufficient ACL permissions."
    assert client.pipeline(("LLEN", LIST), ("SORT", LIST, option, "secret*"), ("LLEN", LIST)) == [10, denial, 10]


def test_a_client_that_has_not_logged_in_gets_no_solo(new_server):
    server, client, _ = start(new_server)
    client("CONFIG", "SET", "requirepass", "password")
    stranger = server.client()
    assert [reply.code for reply in stranger.pipeline(INCR, ("AUTH", "wrong"), INCR)] == ["NOAUTH", "WRONGPASS", "NOAUTH"]
    assert counts(client) == (0, 0)
    assert stranger.pipeline(INCR, ("AUTH", "password"), INCR, ("INFO", "nothing"), INCR)[2::2] == [1, 2]
    assert counts(client) == (0, 1)


@pytest.mark.parametrize("keys", [[LIST], [LIST, OTHER], []], ids=["one owner", "lent", "borrowed"])
def test_a_blocked_client_is_served_between_two_commands(new_server, keys):
    _, client, waiter = start(new_server)
    client("DEL", LIST)
    waiter.send("BLPOP", LIST, 0)
    wait_until(lambda: info_dict(client("INFO", "clients"))["blocked_clients"] == "1")
    call = ("FCALL", "call", len(keys), *keys)
    assert client.pipeline((*call, "RPUSH", LIST, "job"), (*call, "LLEN", LIST)) == [1, 0]
    assert waiter.reply()[1] == b"job"


def test_a_command_that_blocks_lets_the_others_run(new_server):
    _, client, neighbour = start(new_server)
    client.send_raw(encode(*INCR) + encode("BLPOP", OTHER, 0) + encode(*INCR))
    assert client.reply() == 1
    assert neighbour(*INCR) == 2 and neighbour("RPUSH", OTHER, "job") == 1
    assert (client.reply()[1], client.reply()) == (b"job", 3)


def test_a_client_that_leaves_lets_the_others_run(new_server):
    server, client, neighbour = start(new_server, stall.ARGS)
    client_id = client("CLIENT", "ID")
    with stall.stalled(server, 3):
        client.send_raw(encode(*INCR) + encode("SCAN", 0) + encode(*INCR))
        stall.settle(neighbour)  # commands without data go on
        neighbour.send("CLIENT", "KILL", "ID", client_id)
        assert client.is_closed()
    assert neighbour.reply() == 1 and neighbour("GET", KEY) is None


@pytest.mark.parametrize("divider", [(), ("CLIENT", "GETREDIR")], ids=["transaction", "solo"])
def test_a_slow_pipeline_is_cut(new_server, divider):
    _, client, neighbour = start(new_server, {"client-turn-us": 20})
    members = "{" + KEY + "}set"
    client("SADD", members, *range(10**6, 10**6 + 3000))
    commands = [("FCALL", "count", 2, members, KEY), *([divider] if divider else [])] * 40
    client.send_raw(b"".join(encode(*command) for command in commands))
    assert [client.reply() for _ in commands][::2 if divider else 1] == list(range(1, 41))
    assert counts(client) == ((0, 1) if divider else (1, 0))
    assert int(info_dict(neighbour("INFO", "stats"))["interrupted_pipelines"]) > 0


@pytest.mark.parametrize(("shard_count", "divider"), [(1, []), (2, []), (2, [("CLIENT", "GETREDIR")])], ids=["turn", "transaction", "solo"])
def test_a_pipeline_of_a_few_slices_is_not_cut(new_server, shard_count, divider):
    _, client, _ = start(new_server, {"client-turn-us": 10_000}, shard_count)
    client.pipeline(*[("FCALL", "spin", 0)] * 20, *divider, *[("FCALL", "spin", 0)] * 20)
    assert info_dict(client("INFO", "stats"))["interrupted_pipelines"] == "0"


@pytest.mark.parametrize(("extra", "cost"), [([], (1, 0)), ([("DBSIZE",)], (0, 1))], ids=["transaction", "solo"])
@pytest.mark.parametrize("reads", [0, 32], ids=["at once", "later window"])
def test_a_first_pipeline_of_commands_that_are_often_slow_is_not_cut_if_they_are_quick(new_server, extra, cost, reads):
    server, client, neighbour = start(new_server)
    for _ in range(10):
        client.pipeline(*[("GET", KEY)] * 30)
    commands = [INCR, *[("GET", KEY)] * reads, *extra, *[("SINTER", OTHER, VECTORS), ("SINTER", OTHER, keys_of(0, SHARDS)[0])] * 20, INCR]
    for _ in range(2):  # only the first is a trial
        first, *_, last = race(server, client, neighbour, commands)
        assert last == first + 1 and info_dict(client("INFO", "stats"))["interrupted_pipelines"] == "0"
        assert counts(client) == cost


@pytest.mark.parametrize("extra", [[], [("DBSIZE",)]], ids=["transaction", "solo"])
def test_a_first_pipeline_of_slow_commands_is_cut(new_server, extra):
    server, client, neighbour = start(new_server, {"client-turn-us": 20})
    members = "{" + KEY + "}set"
    neighbour("SADD", members, *range(10**6, 10**6 + 10_000))
    replies = race(server, client, neighbour, [INCR, *extra, *[("SINTERCARD", 2, members, members), INCR] * 30])
    assert replies[-1] == 32 and counts(client) == ((0, 1) if extra else (1, 0))
    assert int(info_dict(client("INFO", "stats"))["interrupted_pipelines"]) > 0


def test_a_pipeline_is_not_cut_for_time_in_which_its_thread_does_not_run(new_server):
    _, client, _ = start(new_server, {"client-turn-us": 5000, "enable-debug-command": "yes"}, shards=2)
    client.pipeline(INCR, *[("MULTI",), ("DEBUG", "SLEEP", 0.04), ("EXEC",)] * 5, *[("PING",)] * 32, INCR)
    assert counts(client) == (0, 1) and info_dict(client("INFO", "stats"))["interrupted_pipelines"] == "0"


def test_a_publish_does_not_wait_for_one_solo_per_earlier_subscription(new_server):
    server, publisher, subscriber = start(new_server, stall.ARGS | {"enable-debug-command": "yes"})
    soloists = [client_on(server, 0) for _ in range(20)]
    observer = client_on(server, 0)
    with stall.stalled(server, 3):
        for soloist in soloists:
            soloist.send_raw(encode(*INCR) + encode("DEBUG", "SLEEP", 0.2) + encode("GET", KEY))
        stall.settle(observer)
        subscriber.send_raw(b"".join(encode("SUBSCRIBE", i) for i in range(len(soloists))))
        stall.settle(observer)
        publisher.send_raw(encode("PUBLISH", len(soloists) - 1, "message") + encode("GET", KEY))
    assert publisher.reply() == 1 and int(publisher.reply()) < len(soloists) // 2


def test_a_killed_script_does_not_run_again_in_a_solo(new_server):
    server, client, neighbour = start(new_server, {"busy-reply-threshold": 20})
    server.client().send("BLPOP", OTHER, 0)
    wait_until(lambda: info_dict(client("INFO", "clients"))["blocked_clients"] == "1")
    client.send_raw(encode("RPUSH", OTHER, "job") + encode("FCALL", "loop", 0) + encode("LLEN", OTHER))
    wait_until(lambda: neighbour("FUNCTION", "KILL") == "OK")
    pushed, error, left = (client.reply() for _ in range(3))
    assert (pushed, left) == (1, 0) and error.startswith("ERR Script killed by user")
    assert counts(client) == (0, 1)


@pytest.mark.parametrize("commands", [[PUBLISH], [("MULTI",), PUBLISH, ("EXEC",)]], ids=["alone", "in multi"])
def test_the_message_of_a_function_follows_the_events_of_its_pipeline(new_server, commands):
    _, client, subscriber = start(new_server, {"notify-keyspace-events": "K$"})
    subscriber("PSUBSCRIBE", "*")
    client.pipeline(("GET", KEY), ("INFO", "nothing"), INCR, *commands)
    assert [subscriber.reply()[-1] for _ in range(2)] == [b"incrby", b"message"]


def test_a_pipeline_of_keyspace_subscriptions_takes_one_solo(new_server):
    _, client, subscriber = start(new_server, {"notify-keyspace-events": "K$"})
    replies = subscriber.pipeline(("SUBSCRIBE", "__keyspace@0__:a"), ("PSUBSCRIBE", "__keyevent@*"), ("SUBSCRIBE", "channel"))
    assert [reply[-1] for reply in replies] == [1, 2, 3] and counts(client) == (0, 1)


@pytest.mark.parametrize("way", ["close", "QUIT", "RESET", "blocked"])
def test_a_subscriber_leaves_after_a_solo(new_server, way):
    server, client, neighbour = start(new_server, stall.ARGS | {"enable-debug-command": "yes"})
    subscriber = client_on(server, 3)
    subscriber("HELLO", 3)
    subscriber.send("SUBSCRIBE", "channel")
    subscriber.read()
    if way == "blocked":
        subscriber.send("BLPOP", OTHER, 0)
        wait_for_info(client, "clients", "blocked_clients", "1")
    count = ("PUBSUB", "NUMSUB", "channel")
    commands = [count, INCR, ("MULTI",), ("DEBUG", "SLEEP", 0.05), ("EXEC",), count]
    client.send_raw(b"".join(encode(*command) for command in commands))
    assert client.reply() == [b"channel", 1]
    subscriber(way) if way.isupper() else subscriber.close()
    neighbour.send(*count)
    assert [client.reply() for _ in commands[1:]][-1] == [b"channel", 1] and neighbour.reply() == [b"channel", 0]


def test_a_subscriber_leaves_after_a_transaction_that_publishes(new_server):
    server, client, _ = start(new_server, stall.ARGS)
    neighbour, subscriber = client_on(server, 2), client_on(server, 3)
    subscriber("SUBSCRIBE", "channel")
    client.pipeline(("SETRANGE", KEY, 2000, "x"), "MULTI", "PUBLISH channel 1", ("LCS", KEY, KEY, "LEN"), ("COPY", KEY, OTHER), "PUBLISH channel 2")
    client.send("EXEC")
    let_time_pass(0.01, "no command can show that EXEC is between its messages")
    subscriber.close()
    assert neighbour("PUBLISH", "channel", 3) == 0 and client.reply()[::3] in ([1, 1], [0, 0])


def test_a_subscriber_that_quits_leaves_while_transactions_keep_publishing(new_server):
    server, client, _ = start(new_server, stall.ARGS)
    writers, leaver, stayer = [client_on(server, i % 3) for i in range(6)], client_on(server, 3), client_on(server, 3)
    client("SETRANGE", OTHER, 300, "x")
    leaver("SUBSCRIBE", "left")
    stayer("SUBSCRIBE", "channel")
    commands = [("MULTI",), ("PUBLISH", "channel", 1), ("LCS", OTHER, OTHER, "LEN"), ("COPY", KEY, OTHER), ("PUBLISH", "left", 1), ("EXEC",)] * 20

    def send_more():
        for writer in writers:
            writer.send_raw(b"".join(encode(*command) for command in commands))

    send_more()
    stayer.read()
    leaver.send("QUIT")
    while leaver.read() != "OK":
        pass
    send_more()
    assert [[writer.reply() for _ in commands * 2][-1][-1] for writer in writers] == [0] * len(writers)
    assert leaver.is_closed()


def test_a_pipeline_that_causes_backpressure_finishes_and_an_administrator_can_end_that(new_server):
    args = {"snapshot-buffer-limit": "1mb", "rdbcompression": "no", "enable-debug-command": "yes"}
    server = new_server(program=failpoint_program(), shards=1, args=NOTHING_IS_SLOW | args)
    client, neighbour = server.client(), server.client()
    client.pipeline("DEBUG POPULATE 200 large 50000", "DEBUG FAILPOINT snapshot_write hang", "CONFIG SET rdb-key-save-delay 100000000", "BGSAVE")
    wait_until(lambda: info_dict(client("INFO", "persistence"))["current_save_keys_processed"] != "0")
    assert client.pipeline(*[("SET", f"large:{i}", 1) for i in range(200)], INCR)[-1] == 1
    neighbour.send(*INCR)
    stall.settle(client)
    assert neighbour.is_silent(0.001)
    assert client.pipeline("MULTI", "CONFIG SET snapshot-buffer-limit 1gb", "EXEC", INCR)[-1] + neighbour.reply() == 5
    server.kill()


def test_no_write_of_the_primary_gets_into_a_solo(new_server):
    server, writer, _ = start(new_server, {"repl-diskless-sync-delay": 0})
    reader = new_server(shards=SHARDS, args=NOTHING_IS_SLOW | {"replicaof": ["127.0.0.1", server.port]}).client()
    assert writer("WAIT", 1, 25_000) == 1
    for _ in range(200):
        writer.send_raw(encode(*INCR) + encode("INCR", OTHER) + encode("RPUSH", LIST, 0))
        reader.send_raw(encode("GET", KEY) + encode("SCAN", 0) * 3 + encode("GET", KEY))
        first, *_, last = (reader.reply() for _ in range(5))
        assert first == last


def test_only_a_wait_that_blocks_in_redis_divides_a_pipeline_beside_a_replica(new_server):
    server, client, neighbour = start(new_server, {"repl-diskless-sync-delay": 0})
    replica = new_server(shards=1, args={"replicaof": ["127.0.0.1", server.port]})
    get, wait = ("GET", KEY), ("WAIT", 1, 0)
    assert client("WAIT", 1, 25_000) == 1
    assert client.pipeline(INCR, wait, INCR, wait) == [1, 1, 2, 1] and counts(client) == (0, 0)
    for commands in [get, wait], [INCR, ("WAIT", 0, 0)], [INCR, ("WAITAOF", 0, 0, 0)]:
        first, _, last = race(server, client, neighbour, [*commands, get])  # the replica may lack the neighbour's last write
        assert int(first) == int(last), commands
    assert counts(client) == (0, 3)
    client("CONFIG", "SET", "client-turn-us", 100)
    client.pipeline(*[INCR, ("WAIT", 0, 0)] * 250)  # so many rounds are slow
    assert info_dict(client("INFO", "stats"))["interrupted_pipelines"] != "0"
    client("CONFIG", "SET", "client-turn-us", 1000)
    with suspended(replica):
        value = neighbour(*INCR)
        client.send_raw(encode(*get) + encode(*wait) + encode(*get))
        assert int(client.reply()) == value and neighbour(*INCR) == value + 1
    assert (client.reply(), int(client.reply())) == (1, value + 1)


def test_functions_on_several_slots_of_a_cluster_need_no_solo(new_server):
    server = new_server(shards=SHARDS, args=NOTHING_IS_SLOW | {"cluster-enabled": "yes"})
    client = server.client()
    client("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
    wait_until(lambda: b"cluster_state:ok" in client("CLUSTER", "INFO"))
    client("FUNCTION", "LOAD", LIBRARY)
    assert client.pipeline(*[("FCALL", "call", 1, key, "INCR", key) for key in "abcdabcd"]) == [1] * 4 + [2] * 4
    assert counts(client) == (1, 0)
    assert client.pipeline(INCR, ("WAIT", 0, 0), INCR) == [1, 0, 2] and counts(client) == (1, 1)
