"""What one script or transaction may take: script-memory-limit, and maxmemory for its writes.
Expected values: docs/reference/LIMITS.md, and Redis 8.8.0 where a test says so."""

import pytest

from support.memory import growth_below
from support.placement import keys_of
from support.replication import DEBUG, assert_equal_data, start_replica, wait_for_replicas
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

def script(code):
    return [("EVAL", code, 0)]


ADDING = {
    "copies": ["MULTI", *[("COPY", "string", i) for i in range(60)], "EXEC"],
    "copies on all shards": ["MULTI", *[("COPY", "string", i) for i in range(60)], "DBSIZE", "EXEC"],
    "small commands": ["MULTI", *[("SETRANGE", f"{{a}}{i}", 60000, "x") for i in range(500)], "EXEC"],
    "a script of copies": script("for i = 1, 60 do redis.call('COPY', 'string', i) end"),
    "a script of small commands": script("for i = 1, 500 do redis.call('SETRANGE', i, 60000, 'x') end"),
    "a script of SETs": script("local s = ('x'):rep(2000) for i = 1, 15000 do redis.call('SET', i, s) end"),
    "a script with allow-oom": script("#!lua flags=allow-oom\nfor i = 1, 500 do redis.call('SETRANGE', i, 60000, 'x') end"),
    "a script's long argument": script("return redis.call('SET', 'k', ('x'):rep(1e7))"),
}


@pytest.mark.parametrize("shards", [1, 4])
@pytest.mark.parametrize("case", ADDING)
def test_a_transaction_or_script_ends_near_maxmemory(new_server, shards, case):
    client = new_server(shards=shards, args={"maxmemory": "8mb"}).client()
    client("SETRANGE", "string", MB // 2, "x")
    assert "OOM" in str(client.pipeline(*ADDING[case])[-1])
    assert 0 < used(client) < 9.5 * MB


def test_scripts_cannot_fill_a_full_server_one_after_another(new_server):
    client = new_server(shards=2, args={"maxmemory": "8mb"}).client()
    add = "redis.call('DEL', KEYS[1]) redis.call('SETRANGE', KEYS[1], 60000, 'x')"
    for name, code in ("add", add), ("delete", "return redis.call('DEL', KEYS[1])"):
        client(*library(name, f"redis.register_function{{function_name='{name}', flags={{'allow-oom'}}, callback=function(KEYS) {code} end}}"))
    assert [client("EVAL", add, 1, i) for i in range(500)][-1].code == "OOM"
    assert used(client) < 14 * MB
    assert client("EVAL", add, 1, 0).code == "OOM" and client("EXISTS", 0) == 1  # it is refused before its first write
    assert client("EVAL", "redis.call('DEL', 'none') redis.call('S' .. 'ET', 'k', 1)", 0).code == "OOM"
    assert client("EVAL", "if redis.call('EXISTS', KEYS[1]) == 1 then return redis.call('DEL', KEYS[1]) end", 1, 1) == 1
    assert client.pipeline("FCALL add 1 2", "FCALL delete 1 2")[1] == 1
    assert client("DEL", *range(500)) > 100
    assert client("EVAL", add, 1, 0) is None


@pytest.mark.parametrize("shards", [1, 4])
@pytest.mark.parametrize("move", [["MULTI", "SUNIONSTORE new set", "DEL set", "EXEC"],
                                  ["MULTI", "SET a 1", "COPY set new", "SUNIONSTORE all new other", "DEL other", "FLUSHALL", "EXEC"],
                                  ["MULTI", "COPY set new", *script("redis.call('DEL', 'set')"), "EXEC"],
                                  script("redis.call('SET', 'a', 1) redis.pcall('COPY', 'set', 'new') redis.call('DEL', 'set', 'other')")],
                         ids=["multi", "indirect", "script in multi", "script"])
def test_the_sources_of_a_refused_copy_are_not_deleted(new_server, shards, move):
    client = new_server(shards=shards).client()
    client.pipeline(*SET, "SADD other x")
    leave_free(client, MB // 4)
    assert "an earlier write" in str(client.pipeline(*move)[-1])
    assert client.pipeline("SCARD set", "SCARD other", "EXISTS new") == [40000, 1, 0]


def test_the_source_of_a_refused_copy_stays_if_the_reply_is_dropped(new_server):
    server = new_server(shards=1, args={"maxmemory": "8mb", "client-output-buffer-limit": "normal 64kb 0 0"})
    client = server.client()
    client.pipeline(("SETRANGE", "source", 5 * MB, "x"), ("SET", "v", bytes(1000)))
    for count in range(0, 300, 8):  # one of these lengths leaves the reply's buffer no room for the OOM error
        with pytest.raises(Closed):
            server.client().pipeline("MULTI", *["GETEX v"] * 140, *["PERSIST v"] * count, "COPY source copy", "DEL source", "EXEC")
        assert client.pipeline("EXISTS source", "EXISTS copy") == [1, 0]


@pytest.mark.parametrize("shards", [1, 4])
def test_a_refusal_does_not_affect_the_other_keys_of_a_transaction(new_server, shards):
    client = new_server(shards=shards, args={"maxmemory": "8mb"}).client()
    replies = client.pipeline("SET a 1", "MULTI", "DEL a", "SETBIT b 900000000 1", "SET a 2", "EXEC")[-1]
    assert (replies[0], replies[1].code, replies[2]) == (1, "OOM", "OK")


@pytest.mark.axes("rebuild")
@pytest.mark.parametrize("shards", [1, 4])
@pytest.mark.parametrize("rebuild", [["MULTI", "DEL copy", "COPY set copy", "EXEC"],
                                     script("local t = redis.call('SMEMBERS', 'copy') redis.call('DEL', 'copy') "
                                            "for _, m in ipairs(t) do redis.call('SADD', 'copy', m) end")], ids=["multi", "script"])
def test_what_a_transaction_deletes_makes_room_for_it(new_server, shards, rebuild):
    client = new_server(shards=shards).client()
    client.pipeline(*SET, "COPY set copy")
    leave_free(client, MB // 8)
    assert "OOM" not in str(client.pipeline(*rebuild))
    assert client("SCARD", "copy") == 40000


@pytest.mark.parametrize("shards", [1, 4])
def test_a_transaction_may_add_what_the_client_has_sent(new_server, shards):
    """As in Redis 8.8.0."""
    client = new_server(shards=shards, args={"maxmemory": "8mb"}).client()
    writes = [line for i in range(200) for line in (("SET", i, bytes(20000)), ("EXPIRE", i, 100))]
    assert client.pipeline("MULTI", "CONFIG SET maxmemory 1", *writes, "EXEC")[-1] == ["OK", *["OK", 1] * 200]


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


def test_transactions_cannot_fill_a_full_server_one_after_another(new_server):
    client = new_server(shards=2).client()
    client.pipeline(*[("SET", i, 1) for i in range(200)], "CONFIG SET maxmemory 1")
    replies = [client.pipeline("MULTI", ("RENAME", i, f"{i:060000}"), "EXEC")[-1] for i in range(200)]
    assert replies[-1][0].code == "OOM" and used(client) < 6 * MB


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
