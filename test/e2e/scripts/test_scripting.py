"""Lua scripts across shards: the shared script cache and access to undeclared keys."""

import hashlib
import re
import time
from pathlib import Path

import pytest

from support.data_types import COMMAND_TABLES
from support.resp import Error, Status, info_dict

ROOT = Path(__file__).resolve().parents[3]


def sha(text):
    return hashlib.sha1(text.encode()).hexdigest()


def test_a_loaded_script_is_visible_on_all_shards(server):
    """This holds regardless of the shards of the connection and the key."""
    loader = server.client()
    others = [server.client() for _ in range(4)]
    for round_ in range(5):
        text = f"return redis.call('incrby', KEYS[1], {round_})"
        assert loader("SCRIPT", "LOAD", text) == sha(text).encode()
        for i, client in enumerate(others):
            assert client("EVALSHA", sha(text), 1, f"{round_}:{i}") == round_
        loader("SCRIPT", "FLUSH")
        for i, client in enumerate(others):
            assert str(client("EVALSHA", sha(text), 1, f"{round_}:{i}")).startswith("NOSCRIPT")


@pytest.mark.parametrize("shards", (1, 4))
def test_eval_scripts_are_evicted_lru(new_server, shards):
    """The cache keeps 500 EVAL scripts; those from SCRIPT LOAD do not count."""
    server = new_server(shards=shards)
    clients = [server.client() for _ in range(shards)]

    def is_cached(i):
        return clients[0]("SCRIPT", "EXISTS", sha(f"return {i}")) == [1]

    for i in range(500):
        assert clients[i % shards]("EVAL", f"return {i}", 0) == i
        assert clients[0]("SCRIPT", "LOAD", f"return 'loaded {i}'") == sha(f"return 'loaded {i}'").encode()
    for i in (0, 1):
        assert clients[-1]("EVAL", f"return {i}", 0) == i
    assert clients[0]("EVALSHA", sha("return 3"), 0) == 3
    for i in range(500, 510):
        clients[0]("EVAL", f"return {i}", 0)
    assert [i for i in range(20) if not is_cached(i)] == [2, 4, 5, 6, 7, 8, 9, 10, 11, 12]
    info = info_dict(clients[0]("INFO"))
    assert (info["number_of_cached_scripts"], info["evicted_scripts"]) == ("1000", "10")


def test_a_pipeline_sees_its_own_scripts(server):
    """EVALSHA finds the script of a preceding EVAL, and SCRIPT FLUSH does not overtake earlier commands."""
    client = server.client()
    text = "return redis.call('incr', KEYS[1])"
    commands = []
    for i in range(20):
        commands += [["EVAL", text, 1, f"a{i}"], ["EVALSHA", sha(text), 1, f"b{i}"], ["SCRIPT", "EXISTS", sha(text)],
                     ["SCRIPT", "FLUSH"], ["SCRIPT", "EXISTS", sha(text)]]
    assert client.pipeline(*commands) == [1, 1, [1], Status("OK"), [0]] * 20


def test_script_source_text(server):
    client = server.client()
    client("SCRIPT", "LOAD", "return 1")
    assert client("SCRIPT", "SHOW", sha("return 1")) == b"return 1"
    assert str(client("SCRIPT", "SHOW", sha("return 2"))).startswith("NOSCRIPT")


def test_undeclared_keys_are_accessible(server):
    """This also holds after a write and inside pcall; no effect is applied twice."""
    client = server.client()
    for i in range(16):
        client("SET", f"k{i}", i)
    text = """
        redis.call('incr', KEYS[1])
        local sum = 0
        for i = 0, 15 do
            local ok, value = pcall(redis.call, 'get', 'k' .. i)
            sum = sum + value
            redis.call('append', 'seen', i .. ',')
        end
        return sum"""
    for run in range(1, 4):
        assert client("EVAL", text, 1, "count") == 120
        assert client("GET", "count") == str(run).encode()
        assert client("STRLEN", "seen") == 38 * run


def test_a_retried_transaction_counts_a_returned_error_once(new_server):
    """The second script needs another shard's key, so the first runs twice. Redis 8.8 counts one failed call."""
    client = new_server(shards=4).client()
    client.pipeline("MULTI", ("EVAL", "return redis.error_reply('STOP')", 1, "a"),
                    ("EVAL", "for i = 1, 9 do redis.call('SET', i, i) end", 1, "a"), "EXEC")
    assert re.search(rb"cmdstat_eval:calls=2,.*,failed_calls=1\b", client("INFO", "commandstats"))


def test_a_retried_script_is_counted_once(server):
    client = server.client()
    client("MSET", *[word for i in range(16) for word in (f"k{i}", i)])
    client("CONFIG", "RESETSTAT")
    client("EVAL", "redis.call('incr', KEYS[1]) redis.pcall('lpush', KEYS[1], 1) redis.pcall('subscribe', 'x') "
                   "for i = 0, 15 do redis.call('get', 'k' .. i) end return 1", 1, "count")
    found = {**info_dict(client("INFO", "stats", "commandstats", "errorstats"))}
    counts = {name: re.sub("usec.*?,(?=r)", "", text) for name, text in found.items() if name.startswith("cmdstat")}
    failed = "rejected_calls=0,failed_calls"
    assert counts == {"cmdstat_eval": f"calls=1,{failed}=0", "cmdstat_incr": f"calls=1,{failed}=0", "cmdstat_get": f"calls=16,{failed}=0",
                      "cmdstat_lpush": f"calls=1,{failed}=1", "cmdstat_subscribe": "calls=0,rejected_calls=1,failed_calls=0",
                      "cmdstat_config|resetstat": f"calls=1,{failed}=0"}
    assert (found["errorstat_WRONGTYPE"], found["errorstat_ERR"], found["total_error_replies"]) == ("count=1", "count=1", "2")
    assert (found["keyspace_hits"], found["total_commands_processed"]) == ("16", "20")


def test_a_script_modifies_a_large_value_then_accesses_another_shard(server):
    client = server.client()
    client("RPUSH", "big", *["x" * 1000] * 200)
    text = "redis.call('rpush', KEYS[1], 'y') return redis.call('llen', KEYS[1]) + redis.call('incr', 'n' .. ARGV[1])"
    for i in range(8):
        assert client("EVAL", text, 1, "big", i) == 202 + i


def test_no_clock_runs_ahead_after_a_long_transaction(new_server):
    """Other event loop iterations run while the transaction sleeps."""
    client = new_server(shards=4, args={"enable-debug-command": "yes"}).client()
    for _ in range(10):
        client.pipeline(["MULTI"], ["DBSIZE"], ["DEBUG", "SLEEP", "0.01"], ["EXEC"])
        for i in range(8):
            seconds, microseconds = client("EVAL", "return redis.call('time')", 1, f"k{i}")
            assert int(seconds) + int(microseconds) / 1e6 <= time.time()


def test_script_flush_releases_the_interpreters(server):
    client = server.client()
    for i in range(20):
        client("EVAL", f"return {i}", 1, f"k{i}")
    assert int(info_dict(client("INFO", "memory"))["used_memory_lua"]) > 0
    client("SCRIPT", "FLUSH")
    while int(info_dict(client("INFO", "memory"))["used_memory_lua"]) > 0:
        pass
    assert client("EVAL", "return 5", 1, "k") == 5


def test_help(server):
    client = server.client()
    assert client("SCRIPT", "HELP")[0].startswith("SCRIPT")
    assert client("FUNCTION", "HELP")[0].startswith("FUNCTION")
    assert client("ACL", "HELP")[0].startswith("ACL")


def test_blocking_commands_do_not_block(server):
    client = server.client()
    for call in ("'blpop', KEYS[1], 0", "'bzpopmin', KEYS[1], 0", "'blmove', KEYS[1], KEYS[1], 'left', 'left', 0",
                 "'xread', 'block', 0, 'streams', KEYS[1], '$'"):
        assert client("EVAL", f"return redis.call({call})", 1, "nothing") is None


def command_words():
    """The names of all commands, with their subcommands, from the table."""
    for path in COMMAND_TABLES:
        for name in re.findall(r'COMMAND\((?:\w+, )?\w+, "([^"]+)"', path.read_text()):
            yield name.split("|")


@pytest.mark.parametrize("count", [0, 1, 2, 4])
def test_no_command_crashes_the_server_from_a_script(server, count):
    """A script has no connection, so a handler that needs one must declare that in the command table."""
    client = server.client()
    containers = [words[:1] for words in command_words() if len(words) == 2 and words[0] != "debug"]
    for words in command_words():
        if words[0] in ("shutdown", "failover", "sentinel") or (count and words in containers):  # SENTINEL exists only in Sentinel mode
            continue
        args = ", ".join(f"'{word}'" for word in words + ["1"] * count)
        reply = client("EVAL", f"return redis.pcall({args})", 0)
        assert not (isinstance(reply, Error) and "Unknown Redis command" in str(reply)), words
    assert client("PING") == Status("PONG")


COUNTED = ["return redis.call('select', 99)", "return redis.pcall('select', 99)", "redis.pcall('select', 99) return 1",
           "return redis.call('nosuch')", "return redis.call('get')", "return redis.call('subscribe', 'a')",
           "redis.pcall('subscribe', 'a') return 1", "return redis.error_reply('OWN words')", "error('x')",
           "return {redis.pcall('select', 99)}", "return {redis.pcall('select', 99), {redis.pcall('incr', KEYS[1])}, redis.pcall('nosuch')}",
           "return {redis.error_reply('OWN words'), {redis.error_reply('MY words')}, redis.pcall('incr', KEYS[1])}",
           "return {{err='NOSPACE'}, 1}", "return {map={a=redis.pcall('incr', KEYS[1])}}"]


def test_an_error_of_a_script_is_counted_once(server, reference):
    def counted(client, text):
        client("SET", "k", "v")
        client("CONFIG", "RESETSTAT")
        client("EVAL", text, 1, "k")
        found = {**info_dict(client("INFO", "errorstats")), **info_dict(client("INFO", "stats"))}
        calls = info_dict(client("INFO", "commandstats"))
        errors = [(name, value) for name, value in found.items() if name.startswith("errorstat") or name == "total_error_replies"]
        failures = [(name, value.split("rejected_calls")[1].split(",")[:2]) for name, value in calls.items() if "config" not in name]
        return repr([text, sorted(errors), sorted(failures)])

    def run(target):
        return [counted(target.client(), text) for text in COUNTED]

    assert run(server) == reference("errors", COUNTED, run)


def test_script_sort_is_deterministic_and_big_numbers_are_sanitized(server):
    client = server.client()
    client("SADD", "s", "b", "a", "aa", "c", "azz")
    assert client("EVAL", "return redis.call('sort', KEYS[1], 'by', '_')", 1, "s") == [b"a", b"aa", b"azz", b"b", b"c"]
    assert client("EVAL", r"return {big_number='12\r\n3'}", 0) == b"12  3"


def test_a_script_never_runs_another(new_server):
    client = new_server(args={"enable-debug-command": "yes"}).client()
    assert client("DEBUG", "SET-DISABLE-DENY-SCRIPTS", 1) == "OK"
    assert "not allowed from script" in client("EVAL", "return redis.call('EVAL', 'return 1', 0)", 0)


@pytest.mark.parametrize("fields", ["", "format = 'txt'", "string = 'x'", "format = 1, string = 'x'"])
def test_an_incomplete_verbatim_string_is_ignored(client, fields):
    """As in Redis 8.8, the rest of its table is the reply."""
    client("HELLO", 2)
    field = "verbatim_string = {%s}" % fields
    for table, reply in [("{7, %s}", [7]), ("{{%s}, 2}", [[], 2]), ("{set = {a = 1}, %s}", [b"a"]), ("{map = {a = {%s}}}", [b"a", []])]:
        assert client("EVAL", "return " + table % field, 0) == reply
