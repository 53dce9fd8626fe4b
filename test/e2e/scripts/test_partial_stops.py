"""A script with undeclared keys stops only the shards that it uses. Replies and data are those of Redis 8.8."""

import random
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from support import stall
from support.counts import counting
from support.placement import client_on, keys_of
from support.resp import Error, Status, info_dict
from support.server import Server
from support.wait import wait_for_info, wait_until

# Each takes key names in ARGV and returns their number.
WRITES = "for i = 1, #ARGV do redis.call('incr', ARGV[i]) end return #ARGV"
READS = "local n = 0 for i = 1, #ARGV do n = n + (redis.call('incr', ARGV[i]) > 0 and 1 or 0) end return n"
CHAIN = "local key, n = ARGV[1], 0 while key ~= 'end' do key, n = redis.call('getset', key, 'seen'), n + 1 end return n"
SHAPES = {"writes": WRITES, "reads": READS, "chain": CHAIN}
RUNS_MAX = 6
STREAK = 13


@pytest.fixture(scope="module")
def many_shards():
    with Server(shards=64, backend="epoll") as server:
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


def unique(script):
    """An escalation of an earlier test does not apply to it."""
    return f"{script} -- {time.monotonic_ns()}"


@pytest.mark.parametrize("form", ["eval", "declared", "multi", "watch", "fcall"])
@pytest.mark.parametrize("shape", SHAPES)
def test_three_of_64_shards(wide, shape, form, seed):
    """Every call uses other shards. `declared` has a key on a fourth, and `watch` watches two of the three."""
    rng = random.Random(seed)
    wide("FUNCTION", "LOAD", "REPLACE", f"#!lua name=lib\nredis.register_function('f', function(KEYS, ARGV) {SHAPES[shape]} end)")
    for _ in range(3):
        shards = rng.sample(range(64), 4 if form == "declared" else 3)
        keys, declared = keys_on(shards[:3]), keys_on(shards[3:])
        prepare(wide, shape, keys)
        call = (*(("FCALL", "f") if form == "fcall" else ("EVAL", SHAPES[shape])), len(declared), *declared, *keys)
        if form == "watch":
            wide("WATCH", *keys[:2])
        with counting(wide) as counted:
            reply = wide.pipeline("MULTI", call, "EXEC")[-1][0] if form in ("multi", "watch") else wide(*call)
        print(f"{shape}, {form}: {counted.messages} messages, {counted.rollbacks} rollbacks")
        assert reply == 3 and wide("MGET", *keys) == [b"seen" if shape == "chain" else b"1"] * 3
        assert counted.stopped == set(shards) and counted.global_stops == 0
        assert counted.messages <= 30


@pytest.mark.parametrize("shape, rollbacks", [("writes", 1), ("reads", 4)])
def test_many_shards_are_found_in_few_runs(wide, shape, rollbacks):
    keys = keys_on(range(1, 41))
    with counting(wide) as counted:
        assert wide("EVAL", SHAPES[shape], 1, keys[0], *keys) == 40
    assert wide("MGET", *keys) == [b"1"] * 40
    assert (counted.stopped, counted.global_stops, counted.rollbacks) == (set(range(1, 41)), 0, rollbacks)


def test_a_long_chain_ends_with_all_shards(wide):
    keys = keys_on(range(40))
    prepare(wide, "chain", keys)
    with counting(wide) as counted:
        assert wide("EVAL", unique(CHAIN), 0, keys[0]) == 40
    assert counted.global_stops == 1 and counted.rollbacks < RUNS_MAX


def test_random_key_names_are_written_once(wide):
    script = unique("local key = 'r' .. math.random(1e9) return {key, redis.call('incr', key)}")
    with counting(wide) as counted:
        replies = [wide("EVAL", f"math.randomseed(redis.call('time')[2]) {script}", 1, f"{i}") for i in range(10)]
    assert counted.rollbacks < 10 * RUNS_MAX
    assert sorted(wide("KEYS", "*")) == sorted({key for key, _ in replies})
    assert sum(map(int, wide("MGET", *{key for key, _ in replies}))) == 10


@pytest.mark.parametrize("pick", ["ARGV[math.random(#ARGV)]", "redis.call('srandmember', KEYS[1])", "redis.call('spop', KEYS[1])"])
def test_a_retry_makes_the_same_random_choice(wide, pick):
    """Otherwise it would favour the keys of the shards that it has stopped. Different calls draw different numbers."""
    keys = keys_on(range(1, 64))
    wide("SADD", *keys_on([0]), *keys)
    script = f"local key = {pick} return {{redis.call('incr', key), math.random(2^31 - 1), math.random(2^31 - 1)}}"
    with counting(wide) as counted:
        replies = [wide("EVAL", script, 1, *keys_on([0]), *keys) for _ in range(20)]
        replies += [wide("EVAL", "return {1, math.random(2^31 - 1), math.random(2^31 - 1)}", 1, *keys_on([0])) for _ in range(20)]
    assert (counted.rollbacks, counted.global_stops) == (20, 0) and len(counted.stopped) > 5
    assert len({number for reply in replies for number in reply[1:]}) == 80


def test_a_call_on_all_shards_does_not_decide_for_later_calls(wide):
    keys, script = keys_on(range(64)), unique(WRITES)
    with counting(wide) as counted:
        wide.pipeline(*[("EVAL", script, 0, *keys[:count]) for count in (64, 3, 3, 3)] * 3)
    assert counted.global_stops == 3


@pytest.mark.parametrize("form", ["eval", "multi", "fcall"])
@pytest.mark.parametrize("shards", [2, 4, 16])
def test_a_streak_of_calls_on_all_shards_skips_most_attempts(new_server, shards, form):
    """Each call declares another key. The streak ends with the first attempt that needs fewer shards."""
    client = new_server(shards=shards).client()
    client("FUNCTION", "LOAD", f"#!lua name=lib\nredis.register_function('Count', function(KEYS, ARGV) {WRITES} end)")
    keys = keys_on(range(shards), shards)

    def run(declared, used):
        call = (*(("FCALL", "COUNT") if form == "fcall" else ("EVAL", WRITES)), 1, declared, *used)
        return client.pipeline("MULTI", call, "EXEC")[-1][0] if form == "multi" else client(*call)

    with counting(client) as counted:
        assert [run(f"user{i}", keys) for i in range(5 * STREAK)] == [shards] * 5 * STREAK
    assert counted.rollbacks == STREAK + 4
    with counting(client) as counted:
        assert [run(keys[0], keys[:1]) for _ in range(3 * STREAK)] == [1] * 3 * STREAK
    assert counted.global_stops == STREAK - 1
    assert client("MGET", *keys) == [b"%d" % (8 * STREAK)] + [b"%d" % (5 * STREAK)] * (shards - 1)


def test_a_guess_leaves_no_trace(many_shards, wide):
    """With the wrong replies the script would write, publish, log and loop for ever."""
    keys = keys_on(range(10))
    wide("MSET", *[word for key in keys for word in (key, 1)])
    watcher, subscriber = many_shards.client(), many_shards.client()
    watcher("WATCH", keys[0])
    subscriber("SUBSCRIBE", "news")
    script = unique("""for i = 1, #ARGV do if not redis.call('get', ARGV[i]) then
        redis.call('del', ARGV[1]) redis.call('publish', 'news', 'wrong') redis.log(redis.LOG_WARNING, 'a wrong ' .. 'guess')
        while true do end
    end end return redis.call('publish', 'news', 'right')""")
    assert wide("EVAL", script, 0, *keys) == 1
    assert subscriber.reply()[-1] == b"right" and "a wrong guess" not in many_shards.log()
    assert watcher.pipeline("MULTI", ("GET", keys[0]), "EXEC")[-1] == [b"1"]


def test_a_guess_is_not_logged_or_counted(wide, many_shards):
    keys = keys_on(range(10))
    wide("MSET", *[word for key in keys for word in (key, 1)])
    wide.pipeline("ACL SETUSER limited on nopass +@all ~key*", "ACL LOG RESET", "CONFIG RESETSTAT")
    limited = many_shards.client()
    limited("AUTH", "limited", "any")
    script = unique("""for i = 1, #ARGV do if not redis.call('get', ARGV[i]) then
        redis.pcall('get', 'secret') redis.call('llen', ARGV[1])
    end end return 1""")
    assert limited("EVAL", script, 0, *keys) == 1
    stats = wide("INFO", "errorstats", "latencystats")
    assert wide("ACL", "LOG") == [] and b"errorstat_" not in stats and b"llen" not in stats


def test_a_line_is_logged_once(wide, many_shards):
    assert wide("EVAL", unique(f"redis.log(redis.LOG_WARNING, 'the script ' .. 'begins') {READS}"), 0, *keys_on(range(10))) == 10
    assert many_shards.log().count("the script begins") == 1


def test_an_endless_attempt_writes_its_lines(new_server):
    server = new_server(shards=4, args={"busy-reply-threshold": 10})
    server.client().send("EVAL", "redis.call('get', ARGV[1]) redis.log(redis.LOG_WARNING, 'a ' .. 'loop') while true do end", 0, "a")
    wait_until(lambda: "a loop" in server.log())
    assert server.client()("SCRIPT", "KILL") == Status("OK")


def test_a_function_never_gets_a_guess(wide):
    keys = keys_on(range(10))
    wide("MSET", *[word for key in keys for word in (key, 1)])
    wide("FUNCTION", "LOAD", "REPLACE", """#!lua name=caching
        local cache = {}
        redis.register_function('cached', function(_, names)
            for i = 1, #names do if cache[i] == nil then cache[i] = redis.call('get', names[i]) end end
            return cache
        end)""")
    assert wide("FCALL", "cached", 0, *keys) == [b"1"] * 10


def test_a_skipped_command_still_raises_its_error(wide):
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


def test_coordinators_that_stop_each_other_make_progress(new_server):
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
    """It has yielded to its shards, which flush their AOFs meanwhile."""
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
    assert runner.reply() == 3 and server.log().count("Slow script") >= 2
    server.kill()
    assert server.start().client()("MGET", *keys) == [b"1"] * 3


@pytest.mark.parametrize("killer_shard", [0, 1, 2])
def test_a_busy_script_on_the_thread_of_a_stopped_shard_can_be_killed(new_server, killer_shard):
    """Shard 2 grants the shard lock, and then runs a script on other keys. Shards 0 and 1 must not wait for it for ever."""
    server = new_server(shards=8, args={"busy-reply-threshold": 20, **stall.ARGS})
    waiting, beside, killer, busy = (client_on(server, shard) for shard in (0, 0, killer_shard, 2))
    keys = keys_on([1, 2, 3], 8)
    waiting.pipeline(("WATCH", *keys), "MULTI", ("EVAL", WRITES, 0, *keys))
    with stall.stalled(server, 3):
        waiting.send("EXEC")
        stall.settle(beside, killer, busy)
        busy.send("EVAL", "while true do end", 2, *keys_on([6, 7], 8))
        wait_until(lambda: "Slow script" in server.log())
    for _ in range(5):
        assert killer("GET", keys[2]).startswith("BUSY")
    assert killer("SCRIPT", "KILL") == Status("OK")
    assert "Script killed" in busy.reply()
    assert waiting.reply() == [3] and killer("MGET", *keys) == [b"1"] * 3
