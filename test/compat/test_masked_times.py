"""The differential tests ignore times. These check their resolution and order, which applications rely on.

Redis 8.8.0 passes them all. The server and the test read the same clock, so no bound depends on their speed."""

import time

import pytest

from support.resp import info_dict
from support.wait import let_time_pass, wait_for_blocked, wait_until

KEYS = ("a", "b", "c")  # not all on one shard
TIME = "redis.call('incr', KEYS[1]) return redis.call('time')"
LIMITER = """
local now = redis.call('TIME')
if redis.call('ZCARD', KEYS[1]) >= 100 then return 0 end
redis.call('ZADD', KEYS[1], now[1], now[1] .. '.' .. now[2])
return 1
"""
# Commands of which the last replies with a time, one row for each way in which a transaction runs.
CLOCKS = {
    "plain": ["TIME"],
    "script": [("EVAL", TIME, 1, "a")],
    "function": [("FCALL", "now", 1, "a")],
    "lent keys": [("EVAL", TIME, 3, *KEYS)],
    "undeclared keys": [("EVAL", "redis.call('mget', 'b', 'c') " + TIME, 1, "a")],
    "all keys": [("EVAL", "redis.call('dbsize') " + TIME, 1, "a")],
    "exec": ["MULTI", "TIME", "EXEC"],
    "exec with keys": ["MULTI", "INCR a", "INCR b", "TIME", "EXEC"],
    "script in exec": ["MULTI", ("EVAL", TIME, 1, "a"), "EXEC"],
    "script in a split exec": ["MULTI", "INCR b", ("EVAL", TIME, 1, "a"), "EXEC"],
}


def now_us():
    return time.time_ns() // 1000


def microseconds(reply):
    seconds, rest = reply[-1] if isinstance(reply[-1], list) else reply
    return int(seconds) * 10**6 + int(rest)


def test_a_limiter_that_names_requests_by_time_admits_its_limit(client):
    assert sum(client.pipeline(*[("EVAL", LIMITER, 1, "window")] * 3000)) == 100


@pytest.mark.parametrize("way", CLOCKS)
def test_time_lies_between_request_and_reply(client, way):
    client("FUNCTION", "LOAD", f"#!lua name=clock\nredis.register_function('now', function(KEYS) {TIME} end)")
    for _ in range(20):
        assert now_us() <= microseconds(client.pipeline(*CLOCKS[way])[-1]) <= now_us()


def test_time_never_goes_back_on_one_key(client):
    groups = [commands for way, commands in CLOCKS.items() if way != "function"] * 20
    replies = client.pipeline(*(command for commands in groups for command in commands))
    times = [microseconds(reply) for reply in replies if isinstance(reply, list)]
    assert len(times) == len(groups) and times == sorted(times)


@pytest.mark.parametrize("keys", [KEYS[:1], KEYS], ids=["one key", "several keys"])
def test_time_stands_still_in_a_transaction(client, keys):
    scripts = [("EVAL", "for i = 1, 100000 do end " + TIME, 1, key) for key in keys] * 2
    assert len(set(map(microseconds, client.pipeline("MULTI", *scripts, "EXEC")[-1]))) == 1


def test_ttls_and_stream_ids_use_the_time_of_their_script(client):
    script = """redis.call('set', KEYS[1], 1, 'px', 100000)
                return {redis.call('pexpiretime', KEYS[1]), redis.call('xadd', KEYS[2], '*', 'f', 'v'), redis.call('time')}"""
    for deadline, entry, now in client.pipeline(*[("EVAL", script, 2, "a", "b")] * 300):
        assert deadline - 100_000 == int(entry.split(b"-")[0]) == microseconds(now) // 1000


# A write, and a function that reads the Unix time in milliseconds at which it ran.
STAMPS = {
    "key": ("SET {} v PX 100000", lambda client, key: client("PEXPIRETIME", key) - 100_000),
    "field": ("HSETEX {} PX 100000 FIELDS 1 f v", lambda client, key: client("HPEXPIRETIME", key, "FIELDS", 1, "f")[0] - 100_000),
    "entry": ("XADD {} * f v", lambda client, key: int(client("XRANGE", key, "-", "+")[0][0].split(b"-")[0])),
}


@pytest.mark.parametrize("kind", STAMPS)
def test_a_write_runs_at_a_time_between_the_commands_around_it(client, kind):
    write, time_of = STAMPS[kind]
    times = client.pipeline("TIME", *(command for i in range(300) for command in (write.format(i), "TIME")))[::2]
    for i in range(300):
        assert microseconds(times[i]) // 1000 <= time_of(client, i) <= microseconds(times[i + 1]) // 1000


def test_remaining_and_idle_times_count_milliseconds(client):
    begun = now_us() // 1000
    client.pipeline("SET a v PX 100000", "HSETEX b PX 100000 FIELDS 1 f v", "XADD c 1 f v", "XGROUP CREATE c g 0",
                    "XREADGROUP GROUP g reader STREAMS c >")
    let_time_pass(0.02, "the times change")
    key, [field], [pending] = client.pipeline("PTTL a", "HPTTL b FIELDS 1 f", "XPENDING c g - + 1")
    for elapsed in (100_000 - key, 100_000 - field, pending[2]):
        assert 20 <= elapsed <= now_us() // 1000 - begun


@pytest.mark.parametrize("keys", [KEYS[:1], KEYS], ids=["one key", "several keys"])
def test_an_entry_is_not_idle_before_a_blocked_reader_gets_it(server, keys):
    client, reader = server.client(), server.client()
    client("XGROUP", "CREATE", "a", "g", 0, "MKSTREAM")
    reader.send("XREADGROUP", "GROUP", "g", "reader", "BLOCK", 0, "STREAMS", "a", ">")
    wait_for_blocked(server, 1)
    let_time_pass(0.02, "the reader waits")
    begun = now_us() // 1000
    client("EVAL", "redis.call('xadd', KEYS[1], '*', 'f', 'v')", len(keys), *keys)
    reader.reply()
    assert client("XPENDING", "a", "g", "-", "+", 1)[0][2] <= now_us() // 1000 - begun


def test_monitor_and_info_show_microseconds(server):
    client, monitor = server.client(), server.client()
    monitor("MONITOR")
    for _ in range(10):
        begun = now_us()
        reported = int(info_dict(client("INFO", "server"))["server_time_usec"])
        assert begun <= reported <= now_us()
        assert begun <= int(monitor.reply().split()[0].replace(".", "")) <= now_us()


def test_a_command_resets_the_idle_time_of_its_client_but_not_the_age(server):
    """Operators close connections by these two numbers, which are seconds."""
    begun, observer, client = time.time(), server.client(), server.client()
    client_id = client("CLIENT", "ID")

    def seconds(name):
        return int(dict(field.split(b"=") for field in observer("CLIENT", "LIST", "ID", client_id).split())[name])

    wait_until(lambda: seconds(b"idle") >= 1)
    wait_until(lambda: client("INCR", "a") and seconds(b"idle") == 0)
    assert 1 <= seconds(b"age") <= time.time() - begun + 1
