"""What scripts leave behind in Lua behaves as on one server, and an attempt that is rolled back leaves nothing."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from support import stall
from support.cluster import create_cluster
from support.counts import counting
from support.placement import client_on, keys_of
from support.replication import replicate_from
from support.resp import Error
from support.server import Server

SHARDS = 4
KEYS = [keys_of(shard, SHARDS)[0] for shard in range(SHARDS)]

# What the library declares, and the body of a function that returns 1, 2, 3 and so on.
COUNTERS = {
    "upvalue": ("local n = 0", "n = n + 1 return n"),
    "string": ("local s = ''", "s = s .. 'x' return #s"),
    "field": ("local t = {inner = {n = 0}}", "local alias = t.inner alias.n = alias.n + 1 return alias.n"),
    "key": ("local t = {[{0}] = true}", "local cell = next(t) cell[1] = cell[1] + 1 return cell[1]"),
    "insert": ("local t = {}", "table.insert(t, true) return #t"),
    "remove": ("local t = {} for i = 1, 99 do t[i] = 100 - i end", "return table.remove(t)"),
    "rawset": ("local t = {}", "rawset(t, 'n', (t.n or 0) + 1) return t.n"),
    "metatable": ("local t = {}", "setmetatable(t, {__index = {n = (t.n or 0) + 1}}) return t.n"),
    "newindex": ("local t = {}", "setmetatable({}, {__newindex = t}).n = (t.n or 0) + 1 return t.n"),
    "sort": ("local t = {} for i = 1, 16 do t[i] = i end",
             "local n = t[1] table.sort(t, function(a, b) return (a - n - 1) % 16 < (b - n - 1) % 16 end) return n"),
    "direct": ("local t = {n = 0}", "t.n = t.n < 0 and 0 or t.n + 1 return t.n"),
    "multiple": ("local t, u = {n = 0}, {0}", "local own = {} t.n, own.n, u[1] = unpack{t.n + 1, 0, 0} return t.n"),
    "loadstring": ("local t = {0}", "loadstring('local t = ... t[1] = t[1] + 1')(t) return t[1]"),
    "factory": ("local count = (function(n) return function() n = n + 1 return n end end)(0)", "return count()"),
    "iterator": ("local each = ('x'):rep(99):gmatch('()x')", "return each()"),
    "coroutine": ("local co", "co = co or coroutine.wrap(function() for i = 1, 99 do coroutine.yield(i) end end) return co()"),
    "error": ("local n = 0", "pcall(function() n = n + 1 error('no') end) return n"),
    "large": ("local t = {} for i = 1, 300000 do t[i] = 0 end", "t[299999] = t[299999] + 1 return t[299999]"),
}


@pytest.fixture(scope="module")
def shared():
    with Server(shards=SHARDS, backend="epoll", args={"move-clients": "no"}) as server:
        yield server


@pytest.fixture
def sharded(shared):
    shared.client().pipeline("FLUSHALL", "FUNCTION FLUSH", "SCRIPT FLUSH")
    yield shared
    shared.close_clients()


def load(client, variables, body, name="f"):
    code = f"""#!lua name={name}
        {variables}
        local function body(keys, args) {body} end
        redis.register_function('{name}', body)
        redis.register_function{{function_name = '{name}_ro', callback = body, flags = {{'no-writes'}}}}"""
    assert client("FUNCTION", "LOAD", "REPLACE", code) == name.encode()


def call_on_each_shard(client, name="f"):
    return [client("FCALL", name, 1, key) for key in KEYS]


@pytest.mark.parametrize("kind", COUNTERS)
def test_a_library_counts_across_shards(sharded, kind):
    client = sharded.client()
    load(client, *COUNTERS[kind])
    calls = [("FCALL", "f", 1, key) for key in KEYS]
    numbers = call_on_each_shard(client) + client.pipeline(*calls) + client.pipeline("MULTI", *calls, "EXEC")[-1]
    numbers += [client_on(sharded, shard)("FCALL_RO", "f_ro", 0) for shard in range(SHARDS)]
    assert numbers == list(range(1, 17))


@pytest.mark.parametrize("others", [[], ["DBSIZE"]])
@pytest.mark.parametrize("order", ["{count} {write}", "{write} {count}"])
def test_the_first_change_happens_once(sharded, order, others):
    """It comes before or after the call waits for undeclared keys, or with DBSIZE in a call that cannot be rolled back."""
    client = sharded.client()
    write = "for _, key in ipairs(args) do redis.call('incr', key) end"
    load(client, "local n = 0", order.format(count="n = n + 1", write=write) + " return n")
    assert client.pipeline("MULTI", ("FCALL", "f", 0, *KEYS), *others, "EXEC")[-1][0] == 1
    assert call_on_each_shard(client) == [2, 3, 4, 5]
    assert client("MGET", *KEYS) == [b"1"] * SHARDS


def test_concurrent_calls_count_in_the_order_of_their_writes(sharded):
    clients = [client_on(sharded, shard) for shard in range(SHARDS)]
    load(clients[0], "local n = 0", "n = n + 1 return n - redis.call('incr', args[1])")
    with ThreadPoolExecutor(SHARDS) as pool:
        replies = pool.map(lambda client, key: client.pipeline(*[("FCALL", "f", 1, key, "total")] * 25), clients, KEYS)
    assert list(replies) == [[0] * 25] * SHARDS


def test_a_library_with_helpers_and_constants_stops_no_shard(sharded):
    client = sharded.client()
    constants = """local LIMITS, PREFIX, SQUARES = {low = {1, 2}, high = {30, 4}}, 'p', {}
        for i = 1, 1000 do SQUARES[i] = i * i end
        local function copy(from) local to = {} for k, v in pairs(from) do to[k] = v end return to end"""
    load(client, constants, """local own = setmetatable(copy(LIMITS.high), LIMITS)
        table.insert(own, #SQUARES) table.sort(own) collectgarbage()
        for _, key in ipairs(args) do redis.call('incr', key) end
        return PREFIX .. cjson.encode(own)""")
    with counting(client) as counted:
        assert {client("FCALL", "f", 1, key, *KEYS) for key in KEYS * 2} == {b"p[4,30,1000]"}
    assert counted.global_stops == 0


@pytest.mark.parametrize("write", ["", "SMALL.n = SMALL.n or 0"])
def test_large_constants_and_a_write_that_changes_nothing_stop_no_shard(sharded, write):
    client = sharded.client()
    load(client, "local LARGE, SMALL = {}, {n = 1} for i = 1, 300000 do LARGE[i] = i end", write + " return LARGE[7]")
    with counting(client) as counted:
        assert call_on_each_shard(client) + call_on_each_shard(client) == [7] * 2 * SHARDS
    assert counted.global_stops == 0


def test_a_table_is_still_watched_after_a_write_that_changed_nothing(sharded):
    client = sharded.client()
    load(client, "local t = {} t[1] = false", "t[1] = t[1] or #args > 0 return t[1]")
    assert call_on_each_shard(client) == [None] * SHARDS
    client("FCALL", "f", 1, KEYS[0], "set")
    assert call_on_each_shard(client) == [1] * SHARDS


def test_an_uncaught_error_leaves_its_line_in_the_table(sharded):
    client = sharded.client()
    load(client, "local failure = {err = 'no'}", "if args[1] then error(failure) end return failure.line")
    assert isinstance(client.pipeline(("FCALL", "f", 1, KEYS[0], "fail"))[0], Error)
    assert call_on_each_shard(client) == [3] * SHARDS


def test_variables_start_again_only_with_their_library(new_server):
    server = new_server(shards=SHARDS, args={"appendonly": "yes"})
    client = server.client()
    load(client, *COUNTERS["upvalue"])
    assert call_on_each_shard(client) == [1, 2, 3, 4]
    load(client, *COUNTERS["insert"], name="other")
    client.pipeline("SCRIPT FLUSH", "FLUSHALL", "FUNCTION DELETE other")
    assert call_on_each_shard(client) == [5, 6, 7, 8]
    load(client, *COUNTERS["upvalue"])
    assert call_on_each_shard(client) == [1, 2, 3, 4]
    client("FUNCTION", "RESTORE", client("FUNCTION", "DUMP"), "REPLACE")
    assert call_on_each_shard(client) == [1, 2, 3, 4]
    server.terminate()
    server.start()
    assert call_on_each_shard(server.client()) == [1, 2, 3, 4]
    replica = new_server(shards=SHARDS).client()
    replicate_from(replica, server.port)
    assert call_on_each_shard(replica, "f_ro") == [1, 2, 3, 4]


def test_a_cluster_node_has_one_copy(new_server):
    client = create_cluster(new_server, 1, shards=SHARDS)[0]
    load(client, *COUNTERS["upvalue"])
    assert [client("FCALL", "f", 1, key) for key in range(12)] == list(range(1, 13))


@pytest.mark.parametrize("shards", [1, SHARDS])
def test_variables_outlast_a_full_interpreter(new_server, shards):
    client = new_server(shards=shards, args={"script-memory-limit": "4mb"}).client()
    load(client, "local t = {}", "t[#t + 1] = ('x'):rep(300000) return #t")
    load(client, "local s = ('x'):rep(1200000)", "return #s", name="big")
    for number in range(1, 11):
        assert client.pipeline(("FCALL", "f", 1, KEYS[0]), ("FCALL", "big", 1, KEYS[0])) == [number, 1200000]


def test_the_settings_of_cjson_hold_on_all_shards_until_a_flush(sharded):
    client = sharded.client()
    body = "if args[1] then cjson.encode_number_precision(args[1]) end return cjson.encode(math.pi)"
    script = body.replace("args", "ARGV")
    load(client, "", body)

    def encoded():
        scripts = {client("EVAL", "return cjson.encode(math.pi)", 1, key) for key in KEYS}
        return scripts, set(call_on_each_shard(client))

    client.pipeline(("EVAL", script, 1, KEYS[1], 3), ("FCALL", "f", 1, KEYS[2], 5))
    assert encoded() == ({b"3.14"}, {b"3.1416"})
    with counting(client) as counted:
        assert client("EVAL", script, 1, KEYS[3], 3) == b"3.14"
    assert counted.global_stops == 0
    client("SCRIPT", "FLUSH")
    assert encoded() == ({b"3.1415926535898"}, {b"3.1416"})
    client("FUNCTION", "FLUSH")
    load(client, "", body)
    assert encoded() == ({b"3.1415926535898"},) * 2


def test_scripts_and_functions_continue_one_random_sequence(sharded):
    client = sharded.client()
    draw = "local n = math.random(1e9) for _, key in ipairs(args) do redis.call('incr', key) end return n"
    load(client, "", draw)
    calls = [call for key in KEYS for call in (
        ("EVAL", "return math.random(1e9)", 1, key), ("FCALL", "f", 1, key), ("FCALL", "f", 1, key, *KEYS))]
    expected = client("EVAL", "math.randomseed(7) local t = {} for i = 1, 24 do t[i] = math.random(1e9) end return t", 0)
    numbers = client.pipeline(("EVAL", "math.randomseed(7)", 1, KEYS[3]), *calls)[1:]
    assert numbers + client.pipeline("MULTI", *calls, "EXEC")[-1] == expected


def test_time_rises_through_a_pipeline(sharded):
    client = sharded.client()
    script = "local t = redis.call('time') redis.call('incr', KEYS[1]) return t[1] * 1e6 + t[2]"
    times = client.pipeline(*[("EVAL", script, 1, key) for key in KEYS * 10])
    assert times == sorted(times)


def test_a_write_that_is_rolled_back_aborts_no_watch(new_server):
    server = new_server(shards=SHARDS, args=stall.ARGS)
    runner, watcher, setter = (client_on(server, 0) for _ in range(3))
    watched, flag = keys_of(0, SHARDS, 2)
    script = "if redis.call('exists', KEYS[2]) == 0 then redis.call('set', KEYS[1], 1) end return redis.call('incr', ARGV[1])"
    watcher("WATCH", watched)
    with stall.stalled(server, 3):
        runner.send("EVAL", script, 2, watched, flag, KEYS[3])
        stall.settle(watcher)
        setter.send("SET", flag, 1)  # recalls the key, so the last run finds it
        stall.settle(watcher)
    assert runner.reply() == 1 and setter.reply() == "OK"
    assert watcher.pipeline("MULTI", ("GET", watched), "EXEC")[-1] == [None]
    watcher.pipeline(("DEL", flag), ("WATCH", watched))
    runner("EVAL", script + " -- kept", 2, watched, flag, flag)
    assert watcher.pipeline("MULTI", ("GET", watched), "EXEC")[-1] is None
