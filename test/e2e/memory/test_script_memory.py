"""What one script or transaction may take: script-memory-limit, and maxmemory for its writes.
Expected values: docs/reference/LIMITS.md, and Redis 8.8.0 where a test says so."""

import pytest

from support.memory import growth_below
from support.placement import keys_of
from support.replication import DEBUG, assert_equal_data, info, start_replica, wait_for_replicas
from support.resp import Closed, Error
from support.script_limits import MB, TEXT, described, exceed_each_limit, leave_free, library, used
from support.server import NEWER_PEERS
from support.wait import wait_for_info, wait_until

SET = [("SADD", "set", *[f"member{i}" for i in range(at, at + 500)]) for at in range(0, 40000, 500)]


# ---- script-memory-limit ----

COPIES = TEXT + "local t = {} for i = 1, 200 do t[i] = s end "
GREEDY = {
    "a reply after a write": "redis.call('SADD', 's', 'm') return #redis.call('SRANDMEMBER', 's', -20000000)",
    "a string": "return #string.rep('x', 1e8)",
    "a table": "local t = {} for i = 1, 1e7 do t[i] = i end",
    "a coroutine": "coroutine.wrap(function() return string.rep('x', 1e8) end)()",
    "cjson": COPIES + "return #cjson.encode(t)",
    "decoded tables": "return #cjson.decode('[' .. ('[],'):rep(300000) .. '1]')",
    "cmsgpack": COPIES + "return #cmsgpack.pack(t)",
    "struct": COPIES + "return #struct.pack(string.rep('s', 200), unpack(t))",
    "the result": COPIES + "return t",
    "arguments": COPIES + "return redis.call('RPUSH', 'l', unpack(t))",
    "a log line": COPIES + "redis.log(redis.LOG_DEBUG, unpack(t))",
    "effects": TEXT + "for i = 1, 200 do redis.call('SET', 'k', s) end",
}


@pytest.mark.parametrize("shards", [1, 4])
def test_a_script_ends_at_its_memory_limit(new_server, shards):
    server = new_server(shards=shards, args={"script-memory-limit": "4mb", "appendonly": "yes"})
    client = server.client()
    for case, script in GREEDY.items():
        with growth_below(server, 60 * MB):
            reply = client("EVAL", script, 0)
        assert isinstance(reply, Error) and "script-memory-limit" in reply, case
        assert client("EVAL", TEXT + "return #s", 0) == 500000, case
    assert client("SCARD", "s") == 1
    assert client("EVAL", "for i = 1, 9 do pcall(string.rep, 'x', 1e8) end return select(2, pcall(string.rep, 'x', 1e8))", 0) == b"not enough memory"
    assert "script-memory-limit" in client(*library("l", "local s = ('x'):rep(1e7)"))


def test_cjson_gives_up_on_a_table_once_its_text_exceeds_the_limit(new_server):
    """Reading all of this table, 8 GB for each call, would block the shard for minutes."""
    client = new_server(shards=1, args={"script-memory-limit": "2mb"}).client()
    script = TEXT + "local t, failures = {}, 0 for i = 1, 16000 do t[i] = s end "
    script += "for i = 1, 3 do failures = failures + (pcall(cjson.encode, t) and 0 or 1) end return failures"
    assert client("EVAL", script, 0) == 3


def test_a_script_decodes_and_encodes_a_large_job(new_server):
    """Redis 8.8.0 returns each job unchanged. Laravel's worker pops a job and decodes it in one script, so an error loses the job."""
    client = new_server(shards=1, args={"script-memory-limit": "8mb"}).client()
    recode = "return cjson.encode(cjson.decode(redis.call('LPOP', KEYS[1])))"
    for value in (b'"%s"' % (b"1," * 700000), b'"%s"' % (b"\\n" * 700000), b"[%s1]" % (b"7,0.5,true," * 40000)):
        job = b'{"data":%s}' % value
        assert client.pipeline(("RPUSH", "q", job), ("EVAL", recode, 1, "q")) == [1, job]


def test_decoding_may_run_out_of_memory_again_and_again(new_server):
    server = new_server(shards=1, args={"script-memory-limit": "2mb"})
    script = "local failures = 0 for i = 1, 50 do failures = failures + (pcall(cjson.decode, ARGV[1]) and 0 or 1) end return failures"
    assert server.client()("EVAL", script, 0, '["%s",%s1]' % ("x" * 1700000, "[]," * 10000)) == 50


@pytest.mark.parametrize("build", ["s:rep(2)", "table.concat{s, s}", "('%s%s'):format(s, s)", "struct.pack('c0c0', s, s)", "(s .. s):upper()"])
def test_garbage_does_not_count_against_a_new_string(new_server, build):
    """Redis 8.8.0 runs these scripts. They keep 5 MB, so Lua's own collection would begin only beyond the limit."""
    client = new_server(shards=1, args={"script-memory-limit": "8mb"}).client()
    script = "local s, kept, n = ('x'):rep(100000), {}, 0 for i = 1, 50 do kept[i] = s .. i end collectgarbage() "
    script += f"for i = 1, 150 do local garbage = s:sub(i * 600) .. s .. s n = #{build} end return n"
    assert client("EVAL", script, 0) == 200000


def test_the_default_limit_follows_maxmemory(new_server):
    """Redis 8.8.0 has no limit. Laravel ignores the error and loses its job, so the log must tell."""
    server = new_server(shards=1, args={"maxmemory": "64mb"})
    client = server.client()
    script = "local t, s = {}, string.rep(string.rep('x', 1024), 1024) for i = 1, 140 do t[i] = s .. i end return #t"
    assert "script-memory-limit" in client("EVAL", script, 0)
    assert client.pipeline("CONFIG SET maxmemory 170mb", ("EVAL", script, 0)) == ["OK", 140]
    client("SETRANGE", "data", 40 * MB, "x")
    assert "script-memory-limit" in client("EVAL", script, 0)
    wait_until(lambda: "Raise script-memory-limit" in server.log())


def test_what_the_client_sends_does_not_count(new_server):
    client = new_server(shards=1, args={"script-memory-limit": "1mb", "appendonly": "yes"}).client()
    script = "redis.call('SET', KEYS[1], ARGV[1]) return {redis.call('EXPIRE', KEYS[1], 100)}"
    assert client("EVAL", script, 1, "k", bytes(3 * MB)) == [1]


def test_a_library_cannot_keep_the_memory_of_the_others(new_server):
    client = new_server(shards=1, args={"script-memory-limit": "4mb"}).client()
    hoard = "for i = 1, 1000 do t[#t + 1] = string.rep('x', 10000) .. i end"
    client.pipeline(library("greedy", f"local t = {{}} redis.register_function('hoard', function() {hoard} end)"),
                    library("modest", f"redis.register_function('work', function() {TEXT} return #s end)"))
    assert "script-memory-limit" in client.do("FCALL hoard 0")
    assert client.do("FCALL work 0") == 500000


def test_loaded_scripts_may_together_exceed_the_limit(new_server):
    client = new_server(shards=1, args={"script-memory-limit": "1mb"}).client()
    shas = [client("SCRIPT", "LOAD", f"return #'{'x' * (50000 + i)}'") for i in range(40)]
    assert [client("EVALSHA", sha, 0) for sha in shas] == list(range(50000, 50040))


# ---- maxmemory ----

LOW_CEILING = DEBUG | {"memory-ceiling-max": "2mb"}


def script(code):
    return [("EVAL", code, 0)]


def multi(*commands):
    return ["MULTI", *commands, "EXEC"]


@pytest.mark.parametrize("shards", [1, 4])
def test_an_admitted_transaction_or_script_runs_to_its_end(new_server, shards):
    """As in Redis 8.12."""
    client = new_server(shards=shards).client()
    client.pipeline(*SET)
    inboxes = "redis.call('SET', 'sent', 1) for i = 1, 5000 do redis.call('RPUSH', 'inbox' .. i, ('x'):rep(600)) end return 1"
    for request, reply in [(multi("ZUNIONSTORE new 1 set", "SET current new"), [40000, "OK"]), (script(inboxes), 1)]:
        leave_free(client, MB // 4)
        assert client.pipeline(*request)[-1] == reply
    assert client("DBSIZE") == 5004
    for first in "SETRANGE big 900000 x", *script("return redis.call('SETRANGE', 'big', 900000, 'x')"):
        client.pipeline("DEL big", "CONFIG SET maxmemory 0")
        leave_free(client, MB // 4)
        assert client.pipeline(*multi(first, *script("return redis.call('SET', 'pointer', 'big')")))[-1] == [900001, "OK"]


JOB = "redis.call('ZADD', KEYS[2], 0, redis.call('LPOP', KEYS[1])) redis.call('HSET', KEYS[3], 'f', 2) "
CHANGES = ["LPOP {a}jobs", "MOVE set 2", "HSET {a}doc f 2", "PUBLISH c lost"]
COPIES_OF_STRING = [("COPY", "{a}string", f"{{a}}{i}") for i in range(9)]
# Each changes some keys, and then adds more than 6 MB.
TOO_LARGE = {
    "EXEC on one shard": multi("LPOP {a}jobs", *COPIES_OF_STRING, "DEL {a}string"),
    "EXEC with lent keys": multi(*CHANGES, *[("SETRANGE", i, MB, "x") for i in range(9)], "SELECT 1"),
    "EXEC on all shards": multi("DBSIZE", "DEL set", *CHANGES, "SELECT 1", "SETBIT b 900000000 1", "FLUSHALL"),
    "a script in EXEC": multi(*CHANGES, ("EVAL", "for i = 1, 1e9 do redis.call('RPUSH', KEYS[1], ARGV[1]) end", 1, "l", bytes(3000))),
    "declared keys": [("EVAL", JOB + "while true do redis.pcall('APPEND', KEYS[4], ARGV[1]) end", 4, "{a}jobs", "{a}z", "{a}doc", "{a}s", bytes(30000))],
    "computed keys": [("EVAL", JOB + "redis.call('PUBLISH', 'c', 1) for i = 1, 1e9 do redis.call('SET', i, ARGV[1]) end", 3, "{a}jobs", "z", "{a}doc", bytes(300))],
    "a script without loops": [("EVAL", "local s = redis.call('GET', KEYS[4]) " + JOB + "redis.call('APPEND', KEYS[4], s) " * 9, 4, "{a}jobs", "z", "{a}doc", "{a}string")],
    "many short scripts": multi(*CHANGES, *[("EVAL", "redis.call('SET', KEYS[2], redis.call('GET', KEYS[1]))", 2, "{a}string", i) for i in range(9)]),
    "a query": [("EVAL", JOB + "redis.call('FT.SEARCH', 'i', '*') redis.call('INFO') while true do redis.call('APPEND', 's', ARGV[1]) end", 3, "{a}jobs", "z", "{a}doc", bytes(30000))],
    "a late long argument": [("EVAL", JOB + "local s = ARGV[1] " + "s = s .. s " * 10 + "redis.call('SET', KEYS[3], s)", 3, "{a}jobs", "z", "{a}doc", bytes(9000))],
    "a repeated argument": [("EVAL", JOB + "redis.call('APPEND', KEYS[4], ARGV[1]) " * 300, 4, "{a}jobs", "z", "{a}doc", "{a}s", bytes(40000))],
    "an argument repeated in ARGV": [("EVAL", JOB + "ARGV[#ARGV + 1] = ARGV[1] " * 300 + "redis.call('RPUSH', KEYS[1], unpack(ARGV))", 3, "{a}jobs", "z", "{a}doc", bytes(40000))],
    "a long argument": [("EVAL", JOB + "redis.call('SET', KEYS[3], ('x'):rep(1e7))", 3, "{a}jobs", "z", "{a}doc")],
}

ENDLESS = "for i = 1, 1e9 do redis.call('SET', i, ('x'):rep(9999)) end"
WITH_DATABASES = {
    "FLUSHDB": multi("FLUSHDB", "SETBIT b 900000000 1"),
    "FLUSHALL in a loop": script("for i = 1, 3 do redis.call('SADD', 'set', i) redis.call('FLUSHALL') end " + ENDLESS),
    "SWAPDB": multi("SADD set 1", "SWAPDB 0 1", "SET set 1", "SELECT 1", "SADD set 2", "MOVE {a}doc 0", "FLUSHDB ASYNC", "SWAPDB 2 1", "SELECT 0", *script(ENDLESS)),
}


@pytest.mark.parametrize("shards", [1, 4])
@pytest.mark.parametrize("limit", ["maxmemory", "db-maxmemory"])
def test_a_transaction_or_script_that_would_pass_the_ceiling_changes_nothing(new_server, shards, limit):
    limits = {"maxmemory": "8mb"} if limit == "maxmemory" else {"maxmemory": "32mb", "db-maxmemory": "0 5mb noeviction"}
    server = new_server(shards=shards, args=LOW_CEILING | {"appendonly": "yes", "repl-diskless-sync-delay": 0, "repl-backlog-size": "16kb", "busy-reply-threshold": 1})
    client, listener, watcher, replica = server.client(), server.client(), server.client(), start_replica(new_server, server, None)
    wait_for_info(replica, "replication", "master_link_status", "up")
    client.pipeline(*SET[:10], "FT.CREATE i PREFIX 1 {a}doc SCHEMA f NUMERIC", "RPUSH {a}jobs 1 2", "HSET {a}doc f 1", ("SETRANGE", "{a}string", MB, "x"),
                    ("CONFIG", "SET", "notify-keyspace-events", "AEn", *[word for pair in limits.items() for word in pair]))
    digest, changes = client.do("DEBUG DIGEST"), info(client, "rdb_changes_since_last_save")
    listener("PSUBSCRIBE", "*")
    watcher("WATCH", "{a}jobs", "set")
    for case, request in TOO_LARGE.items():
        reply = client.pipeline(*request)[-1]
        assert reply.code == ("OOM" if len(request) == 1 else "EXECABORT") and "Nothing was changed" in reply, case
        assert f"'{limit}'" in reply or case == "EXEC on all shards", case
        assert client.pipeline("DEBUG DIGEST", "LLEN {a}jobs", "FT.SEARCH i @f:[1,1] NOCONTENT") == [digest, 2, [1, b"{a}doc"]], case
    assert info(client, "rdb_changes_since_last_save") == changes
    assert watcher.pipeline(*multi("PUBLISH c first"))[-1] == [1] and listener.read()[-1] == b"first"
    assert client.pipeline("FT.DROPINDEX i", "EXPIRE {a}doc 1000", "SELECT 2", "SET other 1", "SELECT 0")[0] == "OK"
    watcher.pipeline("HELLO 3", "CLIENT TRACKING ON BCAST")
    digest = client.do("DEBUG DIGEST")
    for case, request in WITH_DATABASES.items():
        assert "No key was changed" in client.pipeline(*request)[-1], case
        assert client.pipeline("DEBUG DIGEST", "DBSIZE") == [digest, 4], case
    wait_for_replicas(client)
    assert_equal_data(client, replica)
    assert client.pipeline("DEBUG LOADAOF", "DEBUG DIGEST") == ["OK", digest]


@pytest.mark.parametrize("shards", [1, 4])
def test_a_request_goes_on_after_a_step_that_cannot_be_undone_until_the_ceiling(new_server, shards):
    """Redis 8.12 runs all that stays below it."""
    client = new_server(shards=shards, args=LOW_CEILING | {"maxmemory": "12mb"}).client()
    refill = "redis.call('FLUSHDB') for i = 1, 90 do redis.call('SETRANGE', i, 1e5, 'x') end "
    client(*library("l", f"redis.register_function('refill', function() {refill} end)"))
    for request in script(refill), ["FCALL refill 0"], multi("SWAPDB 0 1", "FLUSHALL", *script(refill)):
        assert client.pipeline(*request, "DBSIZE")[-2:] in ([None, 90], [["OK", "OK", None], 90])
    for request in script(refill + ENDLESS), multi("FT.CREATE i SCHEMA f TAG", "SET 1 1", "SETBIT b 900000000 1"), multi("FLUSHDB", "SET 1 1", *script(ENDLESS)):
        reply = client.pipeline(*request)[-1]
        assert reply.code == "OOM" and "writes cannot be undone, and stay" in reply and used(client) < 15 * MB
        assert client.pipeline("EXISTS 1", ("DEL", *range(1, 2000)))[0] == 1
    client.do("SET a 1")
    client(*library("n", "local n = 0 redis.register_function('f', function() n = n + 1 redis.call('DEL', 'a') redis.call('SETBIT', 'b', 9e8, 1) end)"))
    for request in ["FCALL f 0"], multi("CONFIG SET hz 11", "DEL a", "SETBIT b 900000000 1"), multi(library("m", "redis.register_function('g', function() end)"), "FCALL f 0"):
        assert "No key was changed" in client.pipeline(*request)[-1] and client.do("KEYS *") == [b"a"]


@pytest.mark.parametrize("shards", [1, 4])
def test_a_large_value_is_not_copied_to_undo_writes_on_both_sides_of_a_swap(new_server, shards):
    client = new_server(shards=shards, args=LOW_CEILING).client()
    client.pipeline(*[("HSET", "large", i, bytes(10000)) for i in range(500)], *SET[:2])
    leave_free(client, MB)
    digest = client.do("DEBUG DIGEST")
    changes = ["HSET large 0 a", "SWAPDB 0 1", "SELECT 1", "HSET large 1 b"]
    for more in [], ["RENAME set large"], ["RENAME large set", "SWAPDB 0 1", "SELECT 0", "HDEL set 2", "FLUSHALL"]:
        assert "No key was changed" in client.pipeline(*multi(*changes, *more, "SETBIT b 900000000 1"))[-1]
        assert client.do("DEBUG DIGEST") == digest


def test_a_script_may_fill_and_flush_a_limited_database_again_and_again(new_server):
    client = new_server(shards=2, args=LOW_CEILING | {"db-maxmemory": "0 2mb noeviction"}).client()
    loop = "for i = 1, 50 do redis.call('SETRANGE', 'k', 1e6, 'x') redis.call('FLUSHDB') end "
    assert client("EVAL", loop + "return tonumber(redis.call('INFO', 'memory'):match('used_memory:(%d+)'))", 0) < 10 * MB


@pytest.mark.parametrize("shards", [1, 4])
def test_flushed_keys_are_kept_for_a_request_that_outgrows_the_limit(new_server, shards):
    client = new_server(shards=shards, args={"memory-ceiling-max": "8mb", "maxmemory": "8mb"}).client()
    client("SETRANGE", "old", 5 * MB, "x")
    assert "No key was changed" in client("EVAL", "redis.call('FLUSHDB') " + ENDLESS, 0)
    assert client.pipeline("DBSIZE", "STRLEN old") == [1, 5 * MB + 1]


def test_a_script_may_change_more_keys_than_an_undo_log_can_hold(new_server):
    client = new_server(shards=2, args=LOW_CEILING).client()
    client.do("DEBUG POPULATE 10000 k 500")
    leave_free(client, MB // 4)
    assert client("EVAL", "for i = 0, 9999 do redis.call('EXPIRE', 'k:' .. i, 100) end return redis.call('SET', 'done', 1)", 0) == "OK"


@pytest.mark.parametrize("shards", [1, 4])
def test_scripts_cannot_fill_a_full_server_one_after_another(new_server, shards):
    client = new_server(shards=shards, args=LOW_CEILING | {"maxmemory": "8mb"}).client()
    client("RPUSH", "jobs", *[bytes(100)] * 400)
    take = "redis.call('SET', KEYS[2], redis.call('LPOP', KEYS[1]) .. ARGV[1])"
    client("SETRANGE", "pad", 5 * MB, "x")
    replies = [client("EVAL", take, 2, "jobs", i, bytes(30000)) for i in range(200)]
    assert replies[-1].code == "OOM" and 8 * MB < used(client) < 11 * MB
    assert client("LLEN", "jobs") == 400 - replies.count(None)
    client("WATCH", bytes(MB))  # this takes the server well beyond the ceiling
    wait_until(lambda: used(client) > 10.5 * MB)
    shrink = "redis.call('LPOP', KEYS[1], ARGV[1]) return redis.call('SET', KEYS[2], 1)"
    assert client("EVAL", shrink, 2, "jobs", "count", 0).code == "OOM" and client("EVAL", shrink, 2, "jobs", "count", 100) == "OK"
    add = "redis.call('DEL', 'none') redis.call('SET', 'new', 1) "
    assert {client("EVAL", add + more, 0).code for more in ("", "redis.call('FLUSHALL')")} == {"OOM"} and client("EXISTS", "new", "pad") == 1
    assert client("EVAL", "if redis.call('EXISTS', KEYS[1]) == 1 then return redis.call('DEL', KEYS[1]) end", 1, "pad") == 1


@pytest.mark.parametrize("shards", [1, 4])
def test_scripts_can_drain_a_server_whose_limit_has_been_lowered(new_server, shards):
    """Redis 8.12 runs them all."""
    client = new_server(shards=shards, args=LOW_CEILING).client()
    client.pipeline(("RPUSH", "jobs", *range(100)), ("SETRANGE", "pad", 5 * MB, "x"), "CONFIG SET maxmemory 1mb")
    take = "return redis.call('SET', KEYS[2], redis.call('LPOP', KEYS[1]) .. ARGV[1])"
    replies = [client("EVAL", take, 2, "jobs", i, bytes(30000)) for i in range(100)]
    assert replies[:9] == ["OK"] * 9 and replies[-1].code == "OOM"


@pytest.mark.axes("rebuild")
@pytest.mark.parametrize("shards", [1, 4])
@pytest.mark.parametrize("rebuild", [multi(*["DEL copy", "COPY set copy"] * 9), script("for i = 1, 9 do redis.call('SUNIONSTORE', 'copy', 'set') end")],
                         ids=["multi", "script"])
def test_what_a_transaction_has_made_and_deleted_does_not_count(new_server, shards, rebuild):
    client = new_server(shards=shards, args=LOW_CEILING).client()
    client.pipeline(*SET)
    leave_free(client, 5 * MB)
    assert "OOM" not in str(client.pipeline(*rebuild))
    assert client("SCARD", "copy") == 40000


@pytest.mark.parametrize("shards", [1, 4])
def test_a_transaction_may_add_what_the_client_has_sent(new_server, shards):
    """As in Redis 8.8.0."""
    client = new_server(shards=shards, args={"maxmemory": "8mb"}).client()
    writes = [line for i in range(200) for line in (("SET", i, bytes(20000)), ("EXPIRE", i, 100))]
    assert client.pipeline("MULTI", "CONFIG SET maxmemory 1", *writes, "EXEC")[-1] == ["OK", *["OK", 1] * 200]


def test_a_script_may_add_what_the_client_has_sent(new_server):
    """As in Redis 8.12, and like a single SET, although that passes the ceiling."""
    client = new_server(shards=2, args=LOW_CEILING | {"maxmemory": "10mb"}).client()
    assert client("EVAL", "redis.call('DEL', KEYS[1]) return redis.call('SET', KEYS[1], ARGV[1])", 1, "k", bytes(7 * MB)) == "OK"


@pytest.mark.parametrize("shards", [1, 4])
def test_a_server_far_over_its_limit_runs_a_script_that_moves_data(new_server, shards):
    """As in Redis 8.8.0."""
    client = new_server(shards=shards).client()
    client.pipeline(("RPUSH", "jobs", *[bytes(5000)] * 400), "CONFIG SET maxmemory 1")
    move = "for i = 1, 400 do local job = redis.call('LPOP', 'jobs') redis.call('SET', i, job) redis.call('EXPIRE', i, 100) end"
    assert client.pipeline(*script(move), "DBSIZE") == [None, 400]


@pytest.mark.parametrize("shards", [1, 4])
def test_a_server_far_over_its_limit_runs_a_whole_transaction_that_adds_no_data(new_server, shards):
    """As in Redis 8.8.0."""
    client = new_server(shards=shards).client()
    client.pipeline(("SET", "large", bytes(MB)), "SET {a}current 1", "SET {a} 2", "HSET b f v", "CONFIG SET maxmemory 1")
    assert client.pipeline("MULTI", "DEL {a}current", "RENAME {a} {a}current", "HEXPIRE b 100 FIELDS 1 f", "EXEC")[-1] == [1, "OK", [1]]


def test_a_server_that_starts_far_over_its_limit_runs_scripts(new_server):
    """As in Redis 8.8.0. The delay lets the server notice that it is full while it loads."""
    server = new_server(shards=2)
    server.client().pipeline(*[("SETRANGE", i, 60000, "x") for i in range(400)], "SAVE")
    server.kill()
    server.start(args={"maxmemory": "1mb", "key-load-delay": 1000, "hz": 100})
    assert server.client().pipeline(*script("redis.call('DEL', 1) return redis.call('SET', 1, 1)"), "DBSIZE") == ["OK", 400]


@pytest.mark.parametrize("setting, code", [("maxmemory", "OOM"), ("min-replicas-to-write", "NOREPLICAS")])
def test_a_script_that_declares_writes_is_refused_as_a_write_under_eval_ro(new_server, setting, code):
    """As in Redis 8.8.0."""
    client = new_server(shards=2).client()
    sha = client("SCRIPT", "LOAD", "#!lua\nreturn 1")
    client.pipeline(library("l", "redis.register_function('f', function() end)"), ("CONFIG", "SET", setting, 1))
    for command in [("EVAL_RO", "#!lua\nreturn 1", 0), ("EVALSHA_RO", sha, 0), ("FCALL_RO", "f", 0)]:
        assert [reply.code for reply in client.pipeline(command, "MULTI", command, "EXEC") if reply != "OK"] == [code, code, "EXECABORT"]
    assert client.pipeline(("EVAL_RO", "return 1", 0), ("EVAL_RO", "#!lua flags=no-writes\nreturn 1", 0)) == [1, 1]


# ---- the script cache ----

@pytest.mark.parametrize("shards", [1, 4])
def test_the_sources_of_scripts_cannot_empty_a_cache(new_server, shards):
    """Redis 8.8 keeps 500 scripts of EVAL and all of SCRIPT LOAD, whatever their size."""
    client = new_server(shards=shards, args={"maxmemory-policy": "allkeys-lru"}).client()
    client.pipeline(*[("SET", i, 1) for i in range(1000)])
    leave_free(client, 8 * MB)
    scripts = [f"return {n} --{'x' * 100_000}" for n in range(120)]
    assert [client("EVAL", script, 0) for script in scripts] == list(range(120))
    loaded = [client("SCRIPT", "LOAD", script) for script in reversed(scripts)]
    assert [isinstance(reply, Error) for reply in loaded] == [False] * 20 + [True] * 100
    assert "script cache is full" in loaded[-1] and "too large" in client("EVAL", "--" + "x" * 2 * MB, 0)
    assert client.pipeline(("SCRIPT", "LOAD", scripts[-1]), ("EVAL", scripts[0], 0), ("EVALSHA", loaded[0], 0)) == [loaded[0], 0, 119]
    assert client.pipeline("DBSIZE", "SCRIPT FLUSH") == [1000, "OK"] and len(client("SCRIPT", "LOAD", scripts[0])) == 40


@pytest.mark.parametrize("description", [f"'{'x' * 250_000}'", "('x'):rep(500000)"], ids=["in the source", "computed"])
def test_function_libraries_cannot_empty_a_cache(new_server, description):
    """Redis 8.8 accepts libraries until it has evicted all keys."""
    client = new_server(shards=1, args={"maxmemory-policy": "allkeys-lru"}).client()
    client.pipeline(*[("SET", i, 1) for i in range(1000)])
    leave_free(client, 8 * MB)
    libraries = [library(f"l{n}", f"redis.register_function{{function_name='f{n}', callback=function() end, description={description}}}") for n in range(20)]
    replies = [client(*command) for command in libraries]
    assert [isinstance(reply, Error) for reply in replies] == [False] * 4 + [True] * 16 and "too large" in replies[-1]
    assert client("FUNCTION", "LOAD", "REPLACE", libraries[0][-1]) == b"l0"
    assert client.pipeline("DBSIZE", "FUNCTION DELETE l0", libraries[-1]) == [1000, "OK", b"l19"]


def test_one_string_cannot_describe_any_number_of_functions(new_server):
    server = new_server(shards=1, args={"script-memory-limit": "4mb"})
    code = "local s = ('x'):rep(500000) for i = 1, 200 do redis.register_function{function_name='f' .. i, callback=function() end, description=s} end"
    with growth_below(server, 30 * MB):
        assert "script-memory-limit" in str(server.client()(*library("l", code)))


def test_a_restore_ends_at_the_first_library_that_does_not_fit(new_server):
    source, server = new_server(shards=1).client(), new_server(shards=1, args={"maxmemory": "16mb"})
    source.pipeline(*[described(n, MB) for n in range(50)])
    with growth_below(server, 30 * MB):
        assert "libraries would be too large" in server.client()("FUNCTION", "RESTORE", source("FUNCTION", "DUMP"))


def test_a_library_does_not_count_again_for_each_shard(new_server):
    client = new_server(shards=4).client()
    many = library("many", "local f = function() return 1 end for i = 1, 1000 do redis.register_function('g' .. i, f) end")
    assert client.pipeline(described(0, MB), many) == [b"l0", b"many"]
    before = used(client)
    assert set(client.pipeline(*[("FCALL", name, 1, key) for name in ("f0", "g1") for key in range(40)])) == {1}
    assert used(client) - before < 200_000


def test_each_shard_counts_only_the_table_slots_of_a_loaded_script(new_server):
    client = new_server(shards=4).client()
    shas = client.pipeline(*[("SCRIPT", "LOAD", f"return {n}") for n in range(1000)])
    keys = [keys_of(shard, 4)[0] for shard in range(4)]

    def run_on_each_shard(shas):
        return [client("EVALSHA", sha, 1, key) for key in keys for sha in shas]  # a pipeline would leave buffers of varying sizes

    run_on_each_shard(shas[:1])
    before = used(client)
    assert run_on_each_shard(shas) == list(range(1000)) * 4
    assert used(client) - before < 35 * 1000 * 4


# ---- replicas ----

REDIS_8 = [peer for peer in NEWER_PEERS if peer.endswith("redis-server")][:1]


@pytest.mark.axes("peer")
@pytest.mark.parametrize("peer", [None, *REDIS_8])
def test_a_replica_has_the_writes_that_ran_before_a_limit_was_reached(new_server, peer):
    server = new_server(shards=3, args=DEBUG | {"repl-diskless-sync-delay": 0, "repl-backlog-size": "16kb"})  # the backlog counts only at the next tick
    client, replica = server.client(), start_replica(new_server, server, peer, {"maxmemory": "1mb"} | ({} if peer else {"script-memory-limit": "1mb"}))
    wait_for_info(replica, "replication", "master_link_status", "up")
    assert client.pipeline(described(3, 3 * MB), "FUNCTION DELETE l3") == [b"l3", "OK"]  # above the replica's own limits
    exceed_each_limit(client)
    wait_for_replicas(client)
    assert_equal_data(client, replica)
