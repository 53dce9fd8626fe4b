"""A script with undeclared keys borrows them one by one, stops no shard, and normally runs once.
Replies and data are those of Redis 8.8."""

import hashlib
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from support import flash, slot_migration, stall
from support.cluster import create_cluster
from support.counts import counting
from support.placement import client_on, keys_of, owner_among
from support.resp import Error, Status, info_dict
from support.server import Server
from support.wait import let_time_pass, wait_for_info, wait_until

# Each takes key names in ARGV and returns their number.
WRITES = "for i = 1, #ARGV do redis.call('incr', ARGV[i]) end return #ARGV"
READS = "local n = 0 for i = 1, #ARGV do n = n + (redis.call('incr', ARGV[i]) > 0 and 1 or 0) end return n"
CHAIN = "local key, n = ARGV[1], 0 while key ~= 'end' do key, n = redis.call('getset', key, 'seen'), n + 1 end return n"
SHAPES = {"writes": WRITES, "reads": READS, "chain": CHAIN}
REVEAL = "for i, word in ipairs(ARGV) do ARGV[i] = word:sub(2) end "
KEYS_MAX = 4096  # TXN_BORROW_KEYS_MAX
ACTIVE_MAX = 32  # TXN_BORROW_ACTIVE_MAX
CREDIT = 32  # BORROW_HINTS_CREDIT


@pytest.fixture(scope="module")
def many_shards():
    with Server(shards=64, backend="epoll", args={"move-clients": "no"}) as server:
        yield server


@pytest.fixture
def wide(many_shards):
    client = many_shards.client()
    client("FLUSHALL")
    yield client
    many_shards.close_clients()


def keys_on(shards, shard_count=64):
    return [keys_of(shard, shard_count)[0] for shard in shards]


def prepare(client, shape, keys):
    client("DEL", *keys)
    if shape == "chain":
        client("MSET", *[word for pair in zip(keys, [*keys[1:], "end"]) for word in pair])


def hidden(*keys):
    """Arguments that are keys would be predicted after two calls. REVEAL restores these."""
    return [f"_{key}" for key in keys]


def unique(script):
    """An escalation of an earlier test does not apply to it."""
    return f"{script} -- {time.monotonic_ns()}"


@pytest.mark.parametrize("form", ["eval", "declared", "multi", "watch", "fcall"])
@pytest.mark.parametrize("shape", SHAPES)
def test_three_of_64_shards(wide, shape, form, seed):
    """Every call uses other shards. `declared` has a key on a fourth, and `watch` watches two of the three."""
    rng = random.Random(seed)
    wide("FUNCTION", "LOAD", "REPLACE", f"#!lua name=lib\nredis.register_function('f', function(KEYS, ARGV) {SHAPES[shape]} end)")
    for call_number in range(3):
        shards = rng.sample(range(64), 4 if form == "declared" else 3)
        keys, declared = keys_on(shards[:3]), keys_on(shards[3:])
        prepare(wide, shape, keys)
        call = (*(("FCALL", "f") if form == "fcall" else ("EVAL", SHAPES[shape])), len(declared), *declared, *keys)
        if form == "watch":
            wide("WATCH", *keys[:2])
        with counting(wide) as counted:
            reply = wide.pipeline("MULTI", call, "EXEC")[-1][0] if form in ("multi", "watch") else wide(*call)
        assert reply == 3 and wide("MGET", *keys) == [b"seen" if shape == "chain" else b"1"] * 3
        assert counted.stopped == set() and counted.rollbacks <= (call_number == 0)
        assert counted.messages <= 30


@pytest.mark.parametrize("shape", SHAPES)
def test_keys_of_many_shards_take_one_run(wide, shape):
    keys, script = keys_on(range(1, 61)), unique(SHAPES[shape])
    for rollbacks in (1, 0, 0):
        prepare(wide, shape, keys)
        with counting(wide) as counted:
            assert wide("EVAL", script, 0, *keys) == 60
        assert (counted.stopped, counted.rollbacks) == (set(), rollbacks)


# What job queues and tagged caches do: the script, its arguments for call number i, and the reply.
PATTERNS = {
    "same keys": ("local n = 0 for _, x in ipairs{'a', 'b', 'c', 'd'} do n = n + redis.call('incr', KEYS[1] .. ':' .. x) end return n % 4", lambda i: (1, "q"), 0),
    "named after a counter": ("local id = redis.call('incr', KEYS[1]) redis.call('hset', 'job:' .. id, 'f', id) return redis.call('lpush', KEYS[2], id) - id",
                              lambda i: (2, "ids", "waiting"), 0),
    "words in KEYS": ("return redis.call('incr', '{' .. KEYS[1] .. '}n')", lambda i: (2, f"k{i}", 60), 1),
    "no declared key": ("return redis.call('incr', ARGV[1])", lambda i: (0, f"k{i}"), 1),
    "tags": ("redis.call('set', KEYS[1], 1) local n = 0 for t = 1, 8 do n = n + redis.call('sadd', 'tag:' .. (t + ARGV[1]) % 50, KEYS[1]) end return n",
             lambda i: (1, f"k{i}", i), 8),
}  # fmt: skip


@pytest.mark.axes("pattern")
@pytest.mark.parametrize("shards", [16, 64])
@pytest.mark.parametrize("pattern", PATTERNS)
def test_concurrent_calls_are_atomic(new_server, shards, pattern):
    server, (script, arguments, reply) = new_server(shards=shards), PATTERNS[pattern]
    clients = [server.client() for _ in range(8)]
    for first, client in enumerate(clients):
        for i in range(first, 800, 8):
            client.send("EVAL", script, *arguments(i))
    assert [client.reply() for client in clients for _ in range(100)] == [reply] * 800


def test_a_script_that_no_longer_needs_other_shards_stops_borrowing(wide):
    home, other = keys_on([3, 4])
    script = unique(WRITES)
    assert wide("EVAL", script, 1, home, other) == 1
    with counting(wide) as counted:
        assert [wide("EVAL", script, 1, home, home) for _ in range(3 * CREDIT)] == [1] * 3 * CREDIT
    assert (counted.borrowers, counted.rollbacks) == (CREDIT, 0)


@pytest.mark.not_with("flash", reason="counts borrowers or rollbacks, but a script borrows each undeclared key that is cold")
def test_a_script_without_declared_keys_runs_on_the_owner_of_its_argument(wide):
    script, keys = unique("return redis.call('incr', ARGV[2])"), keys_on(range(64))
    assert [wide("EVAL", script, 0, "word", key) for key in keys] == [1] * 64
    with counting(wide) as counted:
        assert [wide("EVAL", script, 0, "word", key) for key in keys] == [2] * 64
    assert (counted.borrowers, counted.rollbacks) == (0, 0)
    assert wide("EVAL", script, 0, "word").startswith("ERR")


def test_keys_with_a_hash_tag_are_not_borrowed_for_the_sake_of_others(wide):
    script = unique(WRITES)
    assert wide("EVAL", script, 1, *keys_on([3, 4])) == 1
    with counting(wide) as counted:
        assert wide("EVAL", script, 1, "{queue}ids", "{queue}7") == 1
    assert (counted.borrowers, counted.rollbacks) == (0, 0)


@pytest.mark.parametrize("pattern, messages", [("same keys", 13), ("words in KEYS", 2)])
def test_predicted_keys_take_the_messages_of_declared_ones(new_server, pattern, messages):
    client, (script, arguments, reply) = new_server(shards=16).client(), PATTERNS[pattern]
    for i in range(2 * CREDIT):
        client("EVAL", script, *arguments(i))
    with counting(client) as counted:
        assert [client("EVAL", script, *arguments(i)) for i in range(100, 120)] == [reply] * 20
    assert (counted.borrowers, counted.rollbacks) == (0, 0) and counted.messages <= 20 * (messages + 1)


@pytest.mark.not_with("flash", reason="counts borrowers or rollbacks, but a script borrows each undeclared key that is cold")
def test_a_wrong_prediction_is_corrected(new_server):
    """The script stops using a predicted key, and later uses a declared key for the first time."""
    client, (first, second, declared) = new_server(shards=4, args={"move-clients": "no"}).client(), keys_on([1, 2, 3], 4)
    script = f"if ARGV[1] == 'both' then redis.call('incr', '{second}') end return redis.call('incr', ARGV[1] == 'new' and KEYS[1] or '{first}')"
    for word in ["both"] * 50 + ["one"] * 300:
        client("EVAL", script, 1, declared, word)
    with counting(client) as counted:
        assert client("EVAL", script, 1, declared, "one") == 351
    assert counted.txns == 0 and client("EVAL", script, 1, declared, "new") == 1
    assert client("MGET", first, second, declared) == [b"351", b"50", b"1"]


def test_thousands_of_keys_stop_all_shards(wide):
    script = unique("for i = 1, ARGV[1] do redis.call('incr', 'n' .. i) end")
    with counting(wide) as counted:
        wide("EVAL", script, 0, KEYS_MAX)
    assert counted.global_stops == 0
    with counting(wide) as counted:
        wide("EVAL", script, 0, KEYS_MAX + 1)
    assert counted.global_stops == 1
    assert wide("MGET", "n1", f"n{KEYS_MAX}", f"n{KEYS_MAX + 1}") == [b"2", b"2", b"1"]


@pytest.mark.parametrize("call, large", [("'del', 'n' .. i", KEYS_MAX + 1), ("'publish', 'news', ('x'):rep(2^20)", 10)], ids=["keys", "messages"])
def test_a_small_call_does_not_pay_for_a_large_one(wide, many_shards, call, large):
    many_shards.client()("SUBSCRIBE", "news")
    script = unique(f"redis.call('get', 'a') for i = 1, ARGV[1] do redis.call({call}) end")
    with counting(wide) as counted:
        assert [wide("EVAL", script, 0, count) for count in (large, 2, 2)] == [None] * 3
    assert counted.global_stops == 1


CALLERS = {
    "pcall": "return select(2, pcall(redis.call, 'get', ARGV[1]))",
    "error handler": "local v xpcall(function() error('x') end, function() v = redis.call('get', ARGV[1]) end) return v",
    "coroutine": "local get = coroutine.wrap(function() coroutine.yield(redis.call('get', ARGV[1])) end) return get()",
    "gsub": "return (string.gsub('x', 'x', function() return redis.call('get', ARGV[1]) end))",
    "sort": "local v table.sort({2, 1}, function(a, b) v = redis.call('get', ARGV[1]) return a < b end) return v",
    "index": "return setmetatable({}, {__index = function(_, key) return redis.call('get', key) end})[ARGV[1]]",
    "arithmetic": "return setmetatable({}, {__mod = function() return redis.call('get', ARGV[1]) end}) % 2",
    "comparison": "local v local t = {__lt = function() v = redis.call('get', ARGV[1]) end} local _ = setmetatable({}, t) < setmetatable({}, t) return v",
    "main thread": "return coroutine.running() == nil and redis.call('get', ARGV[1])",
}


@pytest.mark.parametrize("caller", CALLERS)
def test_a_key_is_borrowed_from_anywhere_in_a_script(wide, caller):
    keys = keys_on(range(1, 4))
    wide("MSET", *[word for key in keys for word in (key, key)])
    with counting(wide) as counted:
        assert [wide("EVAL", CALLERS[caller], 0, key) for key in keys] == [key.encode() for key in keys]
    assert counted.global_stops == 0


@pytest.mark.parametrize("command", ["PING", "ECHO x", "TIME", "SELECT 1", "UNWATCH", "SCRIPT LOAD return", "SCRIPT EXISTS none"])
def test_a_transaction_with_a_command_of_the_connection_stops_nothing(wide, command):
    keys = keys_on([1, 2, 3])
    call = ("EVAL", unique(WRITES), 1, keys[0], *keys)
    with counting(wide) as counted:
        count, reply, n = wide.pipeline("MULTI", call, command, ("INCR", keys[1]), "EXEC")[-1]
    assert (count, n, counted.global_stops) == (3, 1 if command == "SELECT 1" else 2, 0) and not isinstance(reply, Error)
    assert wide("GET", keys[2]) == (None if command == "SELECT 1" else b"1")


@pytest.mark.parametrize("command, reply", [("SCRIPT EXISTS {}", "[0]"), ("EVALSHA {} 0", "NOSCRIPT")])
def test_a_transaction_does_not_find_a_script_that_it_loads_later(wide, command, reply):
    script = unique(WRITES)
    sha = hashlib.sha1(script.encode()).hexdigest()
    first, _, last = wide.pipeline("MULTI", command.format(sha), ("SCRIPT", "LOAD", script), ("EVALSHA", sha, 0, *keys_on([1, 2])), "EXEC")[-1]
    assert reply in str(first) and last == 2


@pytest.mark.parametrize("subscribe, count", [("SUBSCRIBE", "NUMSUB"), ("SSUBSCRIBE", "SHARDNUMSUB")])
def test_counting_subscribers_stops_nothing(wide, many_shards, subscribe, count):
    subscribers = [many_shards.client() for _ in range(3)]
    for subscriber, command in zip(subscribers, [subscribe, subscribe, "PSUBSCRIBE"]):
        subscriber(command, count)
    with counting(wide) as counted:
        assert wide("EVAL", "return redis.call('pubsub', ARGV[1], ARGV[1], 'none')", 0, count) == [count.encode(), 2, b"none", 0]
    assert counted.global_stops == 0 and [subscriber("PING")[0] for subscriber in subscribers] == [b"pong"] * 3


def test_names_in_two_databases(wide):
    keys = keys_on([5, 6, 7])
    script = unique("for _, key in ipairs(ARGV) do redis.call('set', key, 1) redis.call('move', key, 1) end redis.call('select', 1) return redis.call('del', unpack(ARGV))")
    with counting(wide) as counted:
        assert [wide("EVAL", script, 0, *keys) for _ in range(3)] == [3] * 3
    assert (counted.global_stops, counted.rollbacks) == (0, 1)


@pytest.mark.axes("tier")
@pytest.mark.parametrize("tier", [{}, flash.SPILL_ALL], ids=["ram", "flash"])
def test_names_in_three_databases_under_contention(new_server, tier):
    """Plain commands recall the loans, also while a value of another database is being read."""
    server, keys = new_server(shards=4, args={"appendonly": "yes"}, tier=tier), keys_on(range(4), 4)
    script = REVEAL + "for _, key in ipairs(ARGV) do for db = 0, 2 do redis.call('select', db) redis.call('append', key, ('x'):rep(100)) end end"

    def work(number):
        client, rng = server.client(), random.Random(number)
        client("SELECT", number % 3)
        if number < 3:
            return [client("EVAL", script, 0, *hidden(*rng.sample(keys, 4))) for _ in range(30)] == [None] * 30
        return all(len(set(client("MGET", *rng.sample(keys, 2)))) == 1 for _ in range(100))

    with ThreadPoolExecutor(5) as pool:
        assert all(pool.map(work, range(5)))
    server.kill()
    client = server.start().client()
    assert {client.pipeline(("SELECT", db), ("STRLEN", key))[1] for db in range(3) for key in keys} == {9000}


@pytest.mark.parametrize("form", ["plain", "multi", "script"])
def test_sort_borrows_the_keys_of_its_patterns(wide, form):
    wide("RPUSH", "ids", *range(300))
    wide("MSET", *[word for i in range(300) for word in (f"weight:{i}", -i, f"name:{i}", f"n{i}")])
    sort = ("SORT", "ids", "BY", "weight:*", "GET", "name:*", "LIMIT", 0, 3)
    commands = {"plain": [sort, (*sort, "STORE", "out")], "multi": ["MULTI", sort, (*sort, "STORE", "out"), "EXEC"],
                "script": [("EVAL", "return redis.call(unpack(ARGV))", 0, *sort, *more) for more in ((), ("STORE", "out"))]}[form]  # fmt: skip
    names = [b"n299", b"n298", b"n297"]
    with counting(wide) as counted:
        replies = wide.pipeline(*commands)
    assert (replies[-1] if form == "multi" else replies) == [names, 3] and wide("LRANGE", "out", 0, -1) == names
    assert counted.global_stops == 0 and counted.rollbacks <= 1


def test_random_key_names_are_written_once(wide):
    script = unique("local key = 'r' .. math.random(1e9) return {key, redis.call('incr', key)}")
    with counting(wide) as counted:
        replies = [wide("EVAL", f"math.randomseed(redis.call('time')[2]) {script}", 1, f"{i}") for i in range(10)]
    assert counted.global_stops == 0
    assert sorted(wide("KEYS", "*")) == sorted({key for key, _ in replies})
    assert sum(map(int, wide("MGET", *{key for key, _ in replies}))) == 10


@pytest.mark.parametrize("pick", ["ARGV[math.random(#ARGV)]", "redis.call('srandmember', KEYS[1])", "redis.call('spop', KEYS[1])"])
def test_a_retry_makes_the_same_random_choice(wide, pick):
    """Otherwise it would favour the keys of its own shard. Different calls draw different numbers."""
    keys = keys_on(range(1, 64))
    wide("SADD", *keys_on([0]), *keys)
    script = f"local key = {pick} return {{redis.call('incr', key), math.random(2^31 - 1), math.random(2^31 - 1)}}"
    with counting(wide) as counted:
        replies = [wide("EVAL", unique(script) if call % 2 else script, 1, *keys_on([0]), *keys) for call in range(20)]
        replies += [wide("EVAL", "return {1, math.random(2^31 - 1), math.random(2^31 - 1)}", 1, *keys_on([0])) for _ in range(20)]
    assert counted.rollbacks >= 10 and counted.global_stops == 0 and len(wide("KEYS", "*")) > 6
    assert len({number for reply in replies for number in reply[1:]}) == 80


class Suspended:
    """Keeps a script waiting for a key of a stalled shard, while it holds `held`. It runs on shard 0."""

    def __init__(self, server):
        self.server = server
        self.runner, self.beside, self.other = client_on(server, 0), client_on(server, 0), client_on(server, 2)
        self.held, self.late, self.free = keys_on([1, 3, 2], 4)

    def __call__(self, *call):
        """The call has run once before, with keys that are then deleted."""
        self.runner(*call)
        self.other.pipeline(("DEL", self.held, self.late), "CONFIG RESETSTAT")
        return self.waiting(*call)

    @contextmanager
    def waiting(self, *call):
        with stall.stalled(self.server, 3):
            self.runner.send(*call)
            for _ in range(3):
                stall.settle(self.beside, self.other)
                self.beside("GET", keys_of(1, 4, 2)[1])
            yield

    def script(self, before="", after="nil"):
        return self("EVAL", f"{REVEAL} {before} local n = redis.call('incr', ARGV[1]) redis.call('set', ARGV[2], n) return {{n, {after}}}", 0, *hidden(self.held, self.late))

    def rollbacks(self):
        return int(info_dict(self.other("INFO", "stats"))["script_rollbacks"])


@pytest.fixture
def suspended(new_server):
    return Suspended(new_server(shards=4, args={"move-clients": "no", **stall.ARGS}))


def test_other_commands_and_scripts_run_while_a_script_waits(suspended):
    s = suspended
    with s.script("math.randomseed(7) local x = math.random(1e9)", "ARGV[1], #KEYS, x + math.random(1e9)"):
        assert s.beside("SET", keys_of(1, 4, 2)[1], 1) == "OK"  # a neighbour of the held key
        seeded = s.beside("EVAL", "math.randomseed(7) redis.call('incr', ARGV[1]) return math.random(1e9) + math.random(1e9)", 1, s.free, keys_of(1, 4, 2)[1])
    assert s.runner.reply() == [1, s.held.encode(), 0, seeded]
    stats = info_dict(s.other("INFO", "commandstats"))
    assert stats["cmdstat_incr"].startswith("calls=2,") and stats["cmdstat_eval"].startswith("calls=2,")


KEEPERS = {
    "values": "local kept = ('x'):rep(1000):rep(1000)",
    "values beyond the budget": "local kept = ('x'):rep(1000):rep(5000)",
    "messages": "for i = 1, 100 do redis.call('publish', 'news', ARGV[3]) end",
    "old values": "for i = 1, 300 do redis.call('append', ARGV[2] .. i, 'x') end",
}


@pytest.mark.parametrize("kept", KEEPERS)
def test_waiting_scripts_share_one_budget(new_server, kept):
    """Each keeps about 1 MB or more, the budget is 4 MiB, and each reports the size of its shard's Lua heap."""
    server = new_server(shards=3, args={"maxmemory": "64mb", "move-clients": "no", **stall.ARGS})
    client, runners = server.client(), [client_on(server, i % 2) for i in range(12)]
    besides, late = [client_on(server, shard) for shard in (0, 1)], keys_of(2, 3, 12)
    tags = [f"{{{keys_of(i % 2, 3)[0]}}}{i}:" for i in range(12)]
    if kept == "old values":
        client.pipeline(*(("SETRANGE", f"{tag}{n}", 3000, "x") for tag in tags for n in range(1, 301)))
    client_on(server, 0)("SUBSCRIBE", "news")
    script = REVEAL + KEEPERS[kept] + " redis.call('incr', ARGV[1]) return collectgarbage('count') * 1024"
    waits = []
    for _ in range(2):  # the second time, they are known to need much, and wait before they begin
        with counting(client) as counted:
            with stall.stalled(server, 2):
                for runner, key, tag in zip(runners, late, tags):
                    runner.send("EVAL", script, 0, *hidden(key, tag, "x" * 10000))
                stall.settle(*besides * 5)
            assert max(runner.reply() for runner in runners) < (12 if "beyond" in kept else 5) << 20
        assert counted.global_stops == 0
        waits.append(int(info_dict(client("INFO", "stats"))["borrower_memory_waits"]))
    assert waits[0] == waits[1] > 0 and client("MGET", *late) == [b"2"] * 12


def test_a_waiting_script_leaves_others_their_memory_limit(new_server):
    server = new_server(shards=3, args={"script-memory-limit": "16mb", "move-clients": "no", **stall.ARGS})
    runner, other = client_on(server, 0), client_on(server, 0)
    keep = "local t = {} for i = 1, %d do t[i] = ('x'):rep(100000) .. i end "
    with stall.stalled(server, 2):
        runner.send("EVAL", REVEAL + keep % 50 + "return redis.call('incr', ARGV[1])", 0, *hidden(keys_of(2, 3)[0]))
        stall.settle(other, other)
        assert other("EVAL", keep % 120 + "return #t", 1, keys_of(0, 3)[0]) == 120
        assert "not enough memory" in other("EVAL", keep % 200, 1, keys_of(0, 3)[0])
    assert runner.reply() == 1


def test_a_command_that_needs_a_held_key_goes_first(suspended):
    s = suspended
    with s.script():
        assert s.other("INCRBY", s.held, 10) == 10
    assert s.runner.reply() == [11] and s.other("MGET", s.held, s.late) == [b"11"] * 2
    assert s.rollbacks() == 1


def test_a_blocking_command_waits_for_a_held_key(suspended):
    s = suspended
    with s("EVAL", REVEAL + "redis.call('rpush', ARGV[1], 'job') return redis.call('incr', ARGV[2])", 0, *hidden(s.held, s.late)):
        s.other.send("BLPOP", s.held, 0)
        stall.settle(s.beside)
    assert s.runner.reply() == 1 and s.other.reply() == [s.held.encode(), b"job"]


def test_a_client_that_disconnects_leaves_no_key_locked(suspended):
    s = suspended
    with s.script():
        s.runner.close()
    wait_until(lambda: s.other("MGET", s.held, s.late) == [b"1"] * 2)


def test_a_waiting_script_survives_script_flush(suspended):
    s = suspended
    with s.script(after="ARGV[2]"):
        assert s.beside("SCRIPT", "FLUSH") == "OK"
        assert s.beside("EVAL", "return ARGV[2]", 0, "a", "b") == b"b"
    assert s.runner.reply() == [1, s.late.encode()]


def test_a_transaction_that_is_aborted_in_its_retry_selects_no_database(suspended):
    s = suspended
    s.runner.pipeline(("WATCH", s.held), "MULTI", "SELECT 1", ("EVAL", WRITES, 0, s.late))
    with s.waiting("EXEC"):
        s.other("SET", s.held, "changed")
    assert s.runner.reply() is None and s.runner("GET", s.held) == b"changed"


def test_a_waiting_transaction_keeps_the_script_that_it_has_loaded(suspended):
    s = suspended
    s.runner.pipeline(("WATCH", s.held), "MULTI", ("SCRIPT", "LOAD", "return 7"), ("EVAL", WRITES, 0, s.late), ("EVALSHA", hashlib.sha1(b"return 7").hexdigest(), 0))
    with s.waiting("EXEC"):
        s.beside("SCRIPT", "FLUSH")
    assert s.runner.reply()[1:] == [1, 7]


def test_a_waiting_script_does_not_count_a_subscriber_that_has_left(suspended):
    s = suspended
    subscriber = client_on(s.server, 2)
    subscriber("SUBSCRIBE", "news")
    with s.script("local count = redis.call('pubsub', 'numsub', 'news')[2]", "count"):
        subscriber("UNSUBSCRIBE")
    assert s.runner.reply() == [1, 0]


@pytest.mark.parametrize("setter, own, usual", [("encode_number_precision", 3, 14), ("decode_array_with_array_mt", "true", "false")])
def test_other_scripts_do_not_see_the_cjson_settings_of_a_waiting_one(suspended, setter, own, usual):
    s = suspended
    s.runner("EVAL", "return 1", 0)
    with s.script(f"local get = cjson.{setter} get({own})", f"get() == {own}, get({usual}) == {usual}"):
        assert s.beside("EVAL", f"return cjson.{setter}() == {usual}", 0) == 1
    assert s.runner.reply() == [1, 1, 1] and s.rollbacks() == 0


def test_a_waiting_function_is_not_older_than_the_data_that_it_reads(suspended):
    """As in Redis 8.8, a call that sees a write runs the code that was loaded before that write."""
    s = suspended
    library = "#!lua name=lib\nredis.register_function('f', function(_, names) redis.call('get', names[1]:sub(2)) return {%d, redis.call('get', names[2]:sub(2))} end)"
    s.other("FUNCTION", "LOAD", library % 1)
    with s("FCALL", "f", 0, *hidden(s.late, s.free)):
        s.other.pipeline(("FUNCTION", "LOAD", "REPLACE", library % 2), ("SET", s.free, "new"))
    assert s.runner.reply() == [2, b"new"]


def test_a_sort_that_waits_to_begin_reads_no_key_that_its_user_has_lost_meanwhile(suspended):
    """As in Redis 8.8, a pattern needs access to all keys. The user is restricted both before and after the change."""
    s, script = suspended, unique(REVEAL + WRITES)
    tenant, admin, *runners = (client_on(s.server, 0) for _ in range(2 + ACTIVE_MAX))
    own = keys_of(0, 4)[0]
    sort = ("SORT", own, "BY", "nosort", "GET", "*")
    s.other.pipeline("ACL SETUSER app on nopass ~* &* +@all -@admin", ("RPUSH", own, s.free), ("SET", s.free, "secret"))
    assert tenant.pipeline("AUTH app any", sort) == ["OK", [b"secret"]]
    s.runner("EVAL", script, 0, *hidden(s.late))
    with stall.stalled(s.server, 3):
        for runner in runners:
            runner.send("EVAL", script, 0, *hidden(s.late))
        stall.settle(s.beside)
        tenant.send(*sort)
        stall.settle(s.beside)
        admin.send("ACL", "SETUSER", "app", "resetkeys", f"~{own}")
        stall.settle(s.beside)
    assert admin.reply() == "OK" and "GET option of SORT denied" in str(tenant.reply())


def test_a_script_without_keys_publishes_once_although_it_is_retried_twice(suspended):
    """Its first attempt misses a subscriber, and its second a change of the configuration."""
    s, admin = suspended, client_on(suspended.server, 0)
    subscribers = [client_on(s.server, shard) for shard in (0, 3)]
    for subscriber in subscribers:
        subscriber("SUBSCRIBE", "news")
    stall.spare_publishers(s.server, s.beside)
    with s.waiting("EVAL", unique("return redis.call('publish', ARGV[1], 'hello')"), 0, "news"):
        admin.send("CONFIG", "SET", "slowlog-max-len", 9)
        stall.settle(s.beside)
    assert s.runner.reply() == 2 and admin.reply() == "OK" and s.rollbacks() == 2
    s.other("PUBLISH", "news", "end")
    assert [subscriber.reply()[2] for subscriber in subscribers * 2] == [b"hello"] * 2 + [b"end"] * 2


def test_a_waiting_transaction_writes_nothing_after_its_client_is_killed(suspended):
    s, admin = suspended, client_on(suspended.server, 0)
    runner_id = s.runner.pipeline("CLIENT ID", ("WATCH", s.held), "MULTI", ("EVAL", WRITES, 0, s.late))[0]
    with s.waiting("EXEC"):
        admin.send("CLIENT", "KILL", "ID", runner_id)
        assert s.runner.is_closed()
    assert admin.reply() == 1
    stall.wait_until_idle(s.server)
    assert s.other("EXISTS", s.late) == 0


def test_a_script_does_not_see_a_key_that_has_expired_before_a_later_one(suspended):
    """Both keys expire at the same time, while the script waits for the second."""
    s = suspended
    script = REVEAL + "return {redis.call('exists', ARGV[1]), redis.call('exists', ARGV[2])}"
    s.runner("EVAL_RO", script, 0, *hidden(s.held, s.late))
    s.other("MSETEX", 2, s.held, 1, s.late, 1, "PX", 300)
    with stall.stalled(s.server, 3):
        s.runner.send("EVAL_RO", script, 0, *hidden(s.held, s.late))
        let_time_pass(0.4, "the keys expire")
    assert s.runner.reply() == [0, 0]


def test_a_cold_key_expires_while_a_script_waits_for_it(new_server, set_clock):
    """Its owner lends it without its value, although the script's time is earlier."""
    s = Suspended(new_server(shards=4, args={"move-clients": "no", "enable-debug-command": "yes", **stall.ARGS}, tier=flash.SPILL_ALL))
    script = REVEAL + "redis.call('incr', ARGV[1]) return redis.call('get', ARGV[2])"
    s.runner("EVAL", script, 0, *hidden(s.held, s.late))
    s.other.pipeline("DEBUG SET-ACTIVE-EXPIRE 0", ("DEL", s.held), ("SET", s.late, "x" * 300, "EX", 1000))
    wait_until(lambda: int(info_dict(s.other("INFO", "flash"))["flash_keys"]) == s.other("DBSIZE"))
    with s.waiting("EVAL", script, 0, *hidden(s.held, s.late)):
        set_clock(1001)
    assert s.runner.reply() is None and s.other("GET", s.held) == b"1"


def test_time_never_goes_back_for_the_users_of_a_key(new_server):
    server = new_server(shards=8)
    script = REVEAL + "local t = redis.call('time') t = t[1] * 1e6 + t[2] return tonumber(redis.call('getset', ARGV[1], t) or 0) <= t"
    clients = [server.client() for _ in range(8)]
    for client in clients:
        client("EVAL", script, 0, "_a"), client("EVAL", script, 0, "_b")
    with ThreadPoolExecutor(8) as pool:
        replies = list(pool.map(lambda client: client.pipeline(*[("EVAL", script, 0, key) for key in ["_clock", "_watch", "_timer"] * 10]), clients))
    assert replies == [[1] * 30] * 8


def test_the_wait_for_a_key_is_not_slow(suspended):
    s = suspended
    s.other("CONFIG", "SET", "slowlog-log-slower-than", 250000)
    with s.script():
        let_time_pass(0.3, "longer than the threshold of the slow log")
    assert s.runner.reply() == [1]
    assert [entry for entry in s.other("SLOWLOG", "GET") if entry[3][0] == b"EVAL" and s.held.encode() in entry[3]] == []


@pytest.mark.axes("rival")
@pytest.mark.parametrize("rival", ["none", "reads", "writes"])
def test_scripts_that_take_keys_in_opposite_orders_all_end(new_server, rival):
    """They move units between accounts, beside plain commands on the same keys."""
    server = new_server(shards=8, args={"appendonly": "yes"})
    keys = keys_on(range(4), 8)
    script = REVEAL + "for i, key in ipairs(ARGV) do redis.call('incrby', key, i % 2 * 2 - 1) end"
    plain = {"none": "PING", "reads": ("MGET", *keys), "writes": ("INCRBY", keys[0], 0)}[rival]

    def work(number):
        client, rng = server.client(), random.Random(number)
        if number < 6:
            return client.pipeline(*[("EVAL", script, 0, *hidden(*rng.sample(keys, 4))) for _ in range(100)])
        return [client(*plain) if rival != "none" else None for _ in range(300)]

    with ThreadPoolExecutor(8) as pool:
        replies = list(pool.map(work, range(8)))
    assert replies[:6] == [[None] * 100] * 6
    assert rival != "reads" or {sum(int(value or 0) for value in values) for values in replies[6] + replies[7]} == {0}
    totals = server.client()("MGET", *keys)
    server.kill()
    assert sum(map(int, totals)) == 0 and server.start().client()("MGET", *keys) == totals


@contextmanager
def always_borrowed(server, key, others=range(200)):
    """A context in which scripts queue for one key, so that some script always holds it."""
    script = "redis.call('incr', KEYS[1]) for key in ('%s'):gmatch('%%S+') do redis.call('get', key) end" % " ".join(map(str, others))
    clients, done = [server.client() for _ in range(16)], threading.Event()

    def send(client):
        for _ in range(20):
            client.send("EVAL", script, 1, key)
        while not done.is_set():
            assert client.reply() is None
            client.send("EVAL", script, 1, key)

    with ThreadPoolExecutor(16) as pool:
        senders = [pool.submit(send, client) for client in clients]
        try:
            observer = server.client()
            wait_until(lambda: int(info_dict(observer("INFO", "stats"))["total_commands_processed"]) > 20000)
            yield
        finally:
            done.set()
    assert [sender.result() for sender in senders]


def test_the_aof_is_turned_off_and_on_while_a_key_is_always_borrowed(new_server):
    server = new_server(shards=4, args={"appendonly": "yes"})
    client = server.client()
    with always_borrowed(server, "hot"):
        rewrites = int(info_dict(client("INFO", "persistence"))["aof_rewrites"])
        client.pipeline("CONFIG SET appendonly no", "CONFIG SET appendonly yes")
        wait_for_info(client, "persistence", "aof_rewrites", rewrites + 1)


def test_a_lost_slot_is_trimmed_while_a_key_is_always_borrowed(new_server):
    source, dest = create_cluster(new_server, 2, shards=4)
    assert set(source.client.pipeline(*[("SET", key, 1) for key in map("k{}".format, range(100000)) if 3300 <= owner_among(key, 16384) <= 7000])) == {"OK"}
    staying = [key for key in map("k{}".format, range(1500)) if 7000 < owner_among(key, 16384) < 8192]
    with always_borrowed(source.server, "{c}hot", staying):
        slot_migration.start(dest)
        wait_until(lambda: slot_migration.stored_keys(source) <= 1)


def test_a_large_value_reaches_a_replica(new_server):
    """The replication log refers to such a value instead of copying it."""
    server = new_server(shards=4)
    replica = new_server(args={"replicaof": f"127.0.0.1 {server.port}"}).client()
    wait_for_info(replica, "replication", "master_link_status", "up")
    client, keys, value = server.client(), keys_on(range(4), 4), b"x" * 100000
    client("EVAL", "for i = 2, #ARGV do redis.call('set', ARGV[i], ARGV[1]) end", 0, value, *keys)
    assert client("WAIT", 1, 0) == 1 and replica("MGET", *keys) == [value] * 4


def test_a_document_that_is_borrowed_before_it_is_indexed_is_found(new_server):
    client = new_server(shards=4).client()
    client("FT.CREATE", "index", "SCHEMA", "f", "TEXT")
    script = "redis.call('hget', ARGV[1], 'f') for i = 1, 8 do redis.call('get', ARGV[1] .. ':' .. i) end"
    client.pipeline(*[call for i in range(300) for call in (("HSET", f"doc{i}", "f", "x"), ("EVAL", script, 0, f"doc{i}"))])
    assert client("FT.SEARCH", "index", "*", "LIMIT", 0, 0) == [300]


def test_a_line_is_logged_once(wide, many_shards):
    assert wide("EVAL", unique(f"redis.log(redis.LOG_WARNING, 'the script ' .. 'begins') {READS}"), 0, *keys_on(range(10))) == 10
    assert many_shards.log().count("the script begins") == 1


def test_an_endless_attempt_writes_its_lines(new_server):
    server = new_server(shards=4, args={"busy-reply-threshold": 10})
    server.client().send("EVAL", "redis.call('get', ARGV[1]) redis.log(redis.LOG_WARNING, 'a ' .. 'loop') while true do end", 0, "a")
    wait_until(lambda: "a loop" in server.log())
    assert server.client()("SCRIPT", "KILL") == Status("OK")


def test_an_error_keeps_the_earlier_writes_and_unlocks_the_keys(wide):
    first, second, third = keys_on([1, 2, 3])
    wide("LPUSH", second, "x")
    assert wide("EVAL", WRITES, 0, first, second, third).startswith("WRONGTYPE")
    assert wide("MGET", first, third) == [b"1", None]


@pytest.mark.parametrize("shards", [1, 4, 16])
def test_observers_see_only_the_last_attempt(new_server, shards):
    """Events, messages, invalidations, blocked clients, statistics, the AOF and a replica. The list has an undo buffer."""
    server = new_server(shards=shards, args={"appendonly": "yes", "notify-keyspace-events": "Kl$"})
    replica = new_server(shards=2, args={"replicaof": f"127.0.0.1 {server.port}"}).client()
    client, subscriber, blocked, tracking = server.client(), server.client(), server.client(), server.client(resp=3)
    large, queue, counter = keys_on([5, 6, 11], 16)
    client("RPUSH", large, *[f"{i:0100}" for i in range(500)])
    wait_for_info(replica, "replication", "master_link_status", "up")
    subscriber("PSUBSCRIBE", "*")
    tracking.pipeline("CLIENT TRACKING ON", ("GET", counter))
    blocked.send("BLPOP", queue, 0)
    wait_for_info(client, "clients", "blocked_clients", 1)
    script = """local moved = redis.call('rpush', ARGV[2], redis.call('lpop', ARGV[1]))
        return {moved, redis.call('publish', 'news', 'x'), redis.call('incr', ARGV[3])}"""
    assert client("EVAL", script, 0, large, queue, counter) == [1, 1, 1]
    assert blocked.reply() == [queue.encode(), b"0" * 100]
    assert [subscriber.reply()[-1] for _ in range(5)] == [b"lpop", b"rpush", b"x", b"incrby", b"lpop"]
    assert list(tracking.read()) == [b"invalidate", [counter.encode()]]
    assert info_dict(client("INFO", "commandstats"))["cmdstat_lpop"].startswith("calls=1,")
    assert client("WAIT", 1, 0) == 1
    server.kill()
    for reader in (replica, server.start().client()):
        assert reader.pipeline(("LLEN", large), ("LLEN", queue), ("GET", counter)) == [499, 0, b"1"]


def test_a_change_between_two_attempts_aborts_exec(new_server):
    """Optimistic increments by concurrent clients lose no update."""
    server = new_server(shards=16)
    keys = keys_on([1, 2, 3, 4], 16)

    def increment(client):
        for _ in range(15):
            while True:
                value = int(client.pipeline(("WATCH", keys[0]), ("GET", keys[0]))[1] or 0)
                if client.pipeline("MULTI", ("SET", keys[0], value + 1), ("EVAL", READS, 0, *keys[1:]), "EXEC")[-1]:
                    break

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(increment, [server.client() for _ in range(4)]))
    assert server.client()("MGET", *keys) == [b"60"] * 4


def test_coordinators_that_borrow_from_each_other_make_progress(new_server):
    server = new_server(shards=4, args={"move-clients": "no"})
    clients = [client_on(server, shard) for shard in range(4)]
    keys = keys_on([1, 2, 3, 0], 4)
    with ThreadPoolExecutor(4) as pool:
        replies = list(pool.map(lambda client, key: client.pipeline(*[("EVAL", WRITES, 0, key)] * 300), clients, keys))
    assert replies == [[1] * 300] * 4 and clients[0]("MGET", *keys) == [b"300"] * 4


def test_a_script_does_not_wait_for_a_shard_that_it_does_not_use(new_server):
    server = new_server(shards=8, args=stall.ARGS)
    client = client_on(server, 0)
    with stall.stalled(server, 7):
        assert client("EVAL", READS, 0, *keys_on([1, 2, 3], 8)) == 3


def test_a_busy_attempt_is_rolled_back(new_server):
    """A busy script cannot wait for a key. Its shard has flushed the AOF meanwhile."""
    server = new_server(shards=8, args={"busy-reply-threshold": 10, "appendonly": "yes"})
    runner, other = client_on(server, 1), client_on(server, 2)
    keys = keys_on([1, 2, 3], 8)
    script = """local n = redis.call('incr', ARGV[1]) + redis.call('incr', ARGV[2])
        for _ = 1, 3 do -- each round has a time check, which comes after at most 100,000 instructions
            local begun = os.clock() while os.clock() < begun + 0.05 do end
            for _ = 1, 100000 do end
        end
        return n + redis.call('incr', ARGV[3])"""
    runner.send("EVAL", script, 0, *keys)
    assert all(isinstance(reply, Error) or reply in (None, b"1") for reply in other.pipeline(*[("GET", keys[1])] * 100))
    assert runner.reply() == 3 and "Slow script" in server.log()
    server.kill()
    assert server.start().client()("MGET", *keys) == [b"1"] * 3


@pytest.mark.parametrize("killer_shard", [0, 1, 2])
def test_a_busy_script_that_holds_keys_can_be_killed(new_server, killer_shard):
    server = new_server(shards=8, args={"busy-reply-threshold": 20})
    busy, killer = client_on(server, 0), client_on(server, killer_shard)
    keys = keys_on([1, 2], 8)
    busy.send("EVAL", "redis.call('mget', ARGV[1], ARGV[2]) while true do end", 0, *keys)
    wait_until(lambda: "Slow script" in server.log())
    assert killer("GET", keys[0]).startswith("BUSY")
    assert killer("SCRIPT", "KILL") == Status("OK")
    assert "Script killed" in busy.reply()
    assert killer("MSET", keys[0], 1, keys[1], 1) == "OK"


def test_a_killed_script_is_not_retried(new_server):
    """The first borrower that calls TIME always fails at its end."""
    server = new_server(shards=8, args={"busy-reply-threshold": 20})
    busy, killer = client_on(server, 0), client_on(server, 3)
    busy.send("EVAL", "redis.call('mget', ARGV[1], ARGV[2]) redis.call('time') while true do end", 0, *keys_on([1, 2], 8))
    wait_until(lambda: "Slow script" in server.log())
    assert killer("SCRIPT", "KILL") == Status("OK")
    assert "Script killed" in busy.reply()


def test_a_script_that_is_killed_in_a_transaction_does_not_run_in_its_retry(new_server):
    server = new_server(shards=8, args={"busy-reply-threshold": 20})
    busy, killer = client_on(server, 0), client_on(server, 3)
    home, other = keys_on([1, 2], 8)
    for command in "MULTI", ("EVAL", "redis.call('get', ARGV[1]) while true do end", 1, home, home), ("EVAL", WRITES, 0, other), "EXEC":
        busy.send(*([command] if isinstance(command, str) else command))
    wait_until(lambda: "Slow script" in server.log())
    assert killer("SCRIPT", "KILL") == Status("OK")
    killed, written = [busy.reply() for _ in range(4)][-1]
    assert "Script killed" in killed and written == 1
