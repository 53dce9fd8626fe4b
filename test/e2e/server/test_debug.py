"""DEBUG subcommands for introspection and for reloading data."""

import re
import threading

import pytest

from support import stall
from support.placement import client_on, keys_of
from support.resp import Error, info_dict
from support.wait import let_time_pass, wait_until

LOADING = "LOADING Redis is loading the dataset in memory"
DEBUG = {"enable-debug-command": "yes"}
AOF_ARGS = {**DEBUG, "appendonly": "yes"}


@pytest.fixture(params=[(1, "io_uring"), (2, "epoll"), (7, "io_uring")], ids=lambda p: f"{p[0]}-{p[1]}")
def aof_server(request, new_server):
    shards, backend = request.param
    return new_server(shards=shards, backend=backend, args=AOF_ARGS)


def fill(client):
    for i in range(300):
        client("SET", f"k{i}", f"v{i}")
    client("SET", "number", 12)
    client("SET", "raw", "s")
    client("APPEND", "raw", "hort")
    client("SET", "long", "x" * 5000)
    client("SET", "later", "v", "PX", 3_000_000)
    client("SELECT", 3)
    client("SET", "elsewhere", "y")
    client("SELECT", 0)


def test_reload_preserves_visible_state(aof_server):
    client = aof_server.client()
    fill(client)
    digest = client("DEBUG", "DIGEST")
    ttl = client("PEXPIRETIME", "later")
    assert client("OBJECT", "ENCODING", "raw") == b"raw"
    assert client("DEBUG", "RELOAD") == "OK"
    assert client("DEBUG", "DIGEST") == digest and client("PEXPIRETIME", "later") == ttl
    assert client("OBJECT", "ENCODING", "raw") == b"embstr"  # it has been decoded
    assert client("DEBUG", "RELOAD", "NOFLUSH", "MERGE") == "OK"
    assert client("DEBUG", "DIGEST") == digest
    assert aof_server.terminate() == 0
    aof_server.start()
    assert aof_server.client()("DEBUG", "DIGEST") == digest


@pytest.mark.parametrize("shards", (1, 3))
def test_reload_nosave_restores_the_last_snapshot(new_server, shards):
    server = new_server(shards=shards, args=DEBUG)
    for client in [server.client() for _ in range(shards)]:
        client("FLUSHALL")
        fill(client)
        client("FUNCTION", "FLUSH")
        client("FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('f', function() return 'f' end)")
        digest = client("DEBUG", "DIGEST")
        assert client("SAVE") == "OK"
        client("SET", "later", "v")
        client("FUNCTION", "LOAD", "#!lua name=later\nredis.register_function('later', function() return 1 end)")
        assert client("DEBUG", "RELOAD", "NOSAVE") == "OK"
        assert client("DEBUG", "DIGEST") == digest
        assert client("FCALL", "f", 0) == b"f"
        assert client("FCALL", "later", 0) == "ERR Function not found"


def test_reloading_a_corrupt_snapshot_exits_and_keeps_the_file(new_server):
    server = new_server(shards=2, args={**DEBUG, "save": "900 1"})
    client = server.client()
    client("SET", "k", "needle")
    assert client("SAVE") == "OK"
    file = server.data_dir / "dump.rdb"
    damaged = file.read_bytes().replace(b"needle", b"noodle")
    file.write_bytes(damaged)
    client.send("DEBUG", "RELOAD", "NOSAVE")
    assert server.wait_for_exit() == 1
    assert file.read_bytes() == damaged


def test_reload_errors(new_server, aof_server):
    client = new_server(shards=2, args=DEBUG).client()
    client("SET", "k", "v")
    no_file = "ERR Error trying to load the RDB dump, check server logs."
    assert client("DEBUG", "RELOAD", "NOSAVE") == no_file
    assert client("DEBUG", "RELOAD", "NOFLUSH") == no_file
    assert client("DEBUG", "RELOAD", "nonsense") == "ERR DEBUG RELOAD only supports the MERGE, NOFLUSH and NOSAVE options."
    assert client("GET", "k") == b"v"
    assert aof_server.client()("DEBUG", "RELOAD", "NOSAVE") == "ERR Cannot load an RDB file while appendonly is yes"


def test_reload_is_rejected_inside_a_transaction(aof_server):
    inside = "ERR Cannot reload data inside a transaction or script"
    lines = (("MULTI",), ("SET", "k", "v"), ("DEBUG", "LOADAOF"), ("DEBUG", "RELOAD", "NOSAVE"), ("EXEC",))
    assert aof_server.client().pipeline(*lines)[-1] == ["OK", inside, inside]
    assert aof_server.client()("GET", "k") == b"v"


@pytest.mark.axes("policy")
@pytest.mark.parametrize("policy", ("always", "everysec", "no"))
def test_loadaof_restores_the_same_data(aof_server, policy):
    client = aof_server.client()
    client("CONFIG", "SET", "appendfsync", policy)
    fill(client)
    client("MSET", *[word for i in range(40) for word in (f"m{i}", str(i))])
    digest = client("DEBUG", "DIGEST")
    for _ in range(3):
        assert client("DEBUG", "LOADAOF") == "OK"
        assert client("DEBUG", "DIGEST") == digest
        assert client("INCR", "number") > 12
        digest = client("DEBUG", "DIGEST")
    assert aof_server.terminate() == 0
    aof_server.start()
    assert aof_server.client()("DEBUG", "DIGEST") == digest


def test_loadaof_drops_data_that_is_not_in_the_aof(aof_server):
    client = aof_server.client()
    client("SET", "logged", "1")
    client("DEBUG", "POPULATE", 100)
    assert client("DBSIZE") == 101
    assert client("DEBUG", "LOADAOF") == "OK"
    assert client("DBSIZE") == 1 and client("GET", "logged") == b"1"


def test_loadaof_begins_without_functions(aof_server):
    """The AOF gives a function's name first to one library and then to another. Redis 8.8 also drops the functions before it loads."""
    client = aof_server.client()
    old, new = (("FUNCTION", "LOAD", f"#!lua name={name}\nredis.register_function('f', function() return 1 end)") for name in ("old", "new"))
    assert client.pipeline(old, "FUNCTION DELETE old", new) == [b"old", "OK", b"new"]
    assert client("DEBUG", "LOADAOF") == "OK"
    assert client("FCALL", "f", 0) == 1


def test_clients_stay_blocked_across_loadaof(aof_server):
    client = aof_server.client()
    client("XGROUP", "CREATE", "stream", "group", "$", "MKSTREAM")
    blocked = []
    for command in ("BLPOP queue other 0", "XREADGROUP GROUP group bob BLOCK 0 STREAMS stream >", "BLMOVE queue moved LEFT LEFT 0"):
        blocked.append(aof_server.client())
        blocked[-1].send(*command.split())
        wait_until(lambda: b"blocked_clients:%d" % len(blocked) in client("INFO", "clients"))
    assert client("DEBUG", "LOADAOF") == "OK"
    client("RPUSH", "queue", "a", "b")
    client("XADD", "stream", "1-1", "f", "v")
    assert blocked[0].read() == [b"queue", b"a"] and blocked[2].read() == b"b"
    assert blocked[1].read() == [[b"stream", [[b"1-1", [b"f", b"v"]]]]]


def test_a_blocked_client_is_not_served_a_key_that_expired_during_exec(aof_server):
    client, blocked = aof_server.client(), aof_server.client()
    blocked.send("BLPOP", "queue", 0)
    wait_until(lambda: b"blocked_clients:1" in client("INFO", "clients"))
    client.pipeline(("MULTI",), ("RPUSH", "queue", "old"), ("PEXPIRE", "queue", 5), ("DEBUG", "SLEEP", 0.03), ("EXEC",))
    client("RPUSH", "queue", "new")
    assert blocked.read() == [b"queue", b"new"]


def test_loadaof_after_disabling_and_enabling_the_aof(aof_server):
    client = aof_server.client()
    for i in range(10):
        assert client.pipeline(("CONFIG", "SET", "appendonly", "no"), ("SET", "k", i), ("CONFIG", "SET", "appendonly", "yes")) == ["OK"] * 3
        wait_until(lambda: b"aof_rewrite_in_progress:1" not in client("INFO", "persistence"))
        assert client("DEBUG", "LOADAOF") == "OK"
        assert client("GET", "k") == b"%d" % i


def test_loadaof_without_an_aof_is_rejected(new_server):
    client = new_server(shards=2, args=DEBUG).client()
    client("SET", "k", "v")
    assert client("DEBUG", "LOADAOF") == "ERR There is no AOF to load: appendonly is no"
    assert client("GET", "k") == b"v"


def test_loadaof_reads_a_rewrite_made_with_appendonly_no(new_server):
    """The rewrite spans several cron ticks and must not be cancelled."""
    server = new_server(shards=2, args={**DEBUG, "hz": "500"})
    client = server.client()
    fill(client)
    client("DEBUG", "POPULATE", 2000)
    client("FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('f', function() return 'f' end)")
    digest = client("DEBUG", "DIGEST")
    client("BGREWRITEAOF")
    wait_until(lambda: b"aof_rewrite_in_progress:1" not in client("INFO", "persistence"))
    for _ in range(2):
        client("SET", "later", "v")
        client("FUNCTION", "FLUSH")
        assert client("DEBUG", "LOADAOF") == "OK"
        assert client("DEBUG", "DIGEST") == digest
        assert client("FCALL", "f", 0) == b"f"
    client("CONFIG", "SET", "appendonly", "yes")
    wait_until(lambda: b"aof_rewrite_in_progress:1" not in client("INFO", "persistence"))
    client("SET", "later", "v")
    assert client("DEBUG", "LOADAOF") == "OK"
    assert client("GET", "later") == b"v"


def test_loadaof_while_the_aof_is_disabled(aof_server):
    """An AOF may still exist, but startup would not load it."""
    client = aof_server.client()
    client("SET", "k", "v")
    replies = client.pipeline(("CONFIG", "SET", "appendonly", "no"), ("DEBUG", "LOADAOF"), ("GET", "k"))
    assert replies == ["OK", "ERR There is no AOF to load: appendonly is no", b"v"]


def test_loadaof_under_load_loses_nothing_that_was_acknowledged(aof_server):
    """With concurrent writers, acknowledged writes survive and none is partially applied."""
    stop = threading.Event()
    acknowledged = [0] * 4
    errors = []

    def write(i):
        client = aof_server.client(timeout=60)
        n = 0
        while not stop.is_set():
            n += 1
            replies = client.pipeline(("SET", f"w{i}", n), ("MSET", f"a{i}", n, f"b{i}", n, f"c{i}", n),
                                      ("MGET", f"a{i}", f"b{i}", f"c{i}"))
            if replies[0] == "OK":
                acknowledged[i] = n
            for reply in replies:
                if isinstance(reply, Error) and reply != LOADING:
                    errors.append(reply)
            if isinstance(replies[2], list) and len(set(replies[2])) != 1:
                errors.append(replies)

    threads = [threading.Thread(target=write, args=(i,)) for i in range(4)]
    for thread in threads:
        thread.start()
    client = aof_server.client(timeout=60)
    done = 0
    for _ in range(8):
        done += client("DEBUG", "LOADAOF") == "OK"
        before = list(acknowledged)
        wait_until(lambda: all(now > then for now, then in zip(acknowledged, before)))
    stop.set()
    for thread in threads:
        thread.join()
    assert not errors, errors[:5]
    assert done == 8
    for i in range(4):
        assert int(client("GET", f"w{i}")) == acknowledged[i]
        assert len(set(client("MGET", f"a{i}", f"b{i}", f"c{i}"))) == 1


def test_shutdown_during_loadaof_keeps_the_data(aof_server):
    client = aof_server.client(timeout=60)
    for first in range(0, 100_000, 10_000):
        client.pipeline(*[("SET", f"k{i % 1000}", i) for i in range(first, first + 10_000)])
    digest = client("DEBUG", "DIGEST")
    observer = aof_server.client(timeout=60)
    client.send("DEBUG", "LOADAOF")
    wait_until(lambda: observer("PING") == LOADING or not client.is_silent(0.001))
    assert aof_server.terminate() == 0
    aof_server.start()
    assert aof_server.client()("DEBUG", "DIGEST") == digest


def test_shards_and_locks_are_described(aof_server):
    client = aof_server.client()
    client("SET", "k", "v")
    shards = client("DEBUG", "SHARDS").decode().splitlines()
    assert len(shards) == aof_server.shards
    assert all(re.match(rf"shard {i}: (awake|visited), iteration \d+, \d+ keys, ", line) for i, line in enumerate(shards))
    locks = client("DEBUG", "LOCKS").decode().splitlines()
    assert [line for line in locks if line.startswith("shard")] == [f"shard {i}:" for i in range(aof_server.shards)]


@pytest.mark.own_shards("expects a certain number of shards, streams, ports or segments")
def test_locks_shows_the_queue_of_a_key(new_server):
    """RENAME holds its source while the owner of the target is stopped."""
    server = new_server(shards=3, args=DEBUG | stall.ARGS)
    (source,), (target,) = keys_of(0, 3), keys_of(2, 3)
    renamer, reader, observer, idle = [client_on(server, 0) for _ in range(4)]
    renamer("SET", source, "v")
    with stall.stalled(server, 2):
        for client, command in ((renamer, ("RENAME", source, target)), (reader, ("GET", source)), (observer, ("DEBUG", "LOCKS"))):
            client.send(*command)
            stall.settle(idle)
    assert re.match(r"shard 0:\n  key [0-9a-f]{16}: 2 in its queue, the first for \d+ ms\n", observer.reply().decode())
    assert (renamer.reply(), reader.reply()) == ("OK", None)
    wait_until(lambda: observer("DEBUG", "LOCKS") == b"shard 0:\nshard 1:\nshard 2:\n")


def test_locks_shows_a_waiting_shard_lock(new_server):
    """FLUSHALL waits for the source of a RENAME whose other shard is stopped."""
    server = new_server(shards=3, args=DEBUG | stall.ARGS)
    (source,), (target,) = keys_of(0, 3), keys_of(2, 3)
    renamer, flusher, observer, idle = [client_on(server, 0) for _ in range(4)]
    renamer("SET", source, "v")
    with stall.stalled(server, 2):
        for client, command in ((renamer, ("RENAME", source, target)), (flusher, ("FLUSHALL",)), (observer, ("DEBUG", "LOCKS"))):
            client.send(*command)
            stall.settle(idle)
    assert "  a shard lock waits, and 0 behind it\n" in observer.reply().decode()


def test_help_names_the_subcommands(client):
    lines = client("DEBUG", "HELP")
    assert lines[0] == "DEBUG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"
    assert {"HELP", "LOCKS", "OBJECT", "RELOAD", "SLEEP"} <= {line.split(" ")[0] for line in lines}
    assert client("DEBUG", "NOSUCH") == "ERR unknown subcommand or wrong number of arguments for 'NOSUCH'. Try DEBUG HELP."


def test_an_attribute_precedes_the_reply_in_resp3_only(server):
    """The bytes of Redis 8.8.0."""
    attribute = b"|1\r\n$14\r\nkey-popularity\r\n*2\r\n$7\r\nkey:123\r\n:90\r\n"
    reply = b"$39\r\nSome real reply following the attribute\r\n"
    assert [server.client(resp).call_raw("DEBUG", "PROTOCOL", "attrib")[1] for resp in (2, 3)] == [reply, attribute + reply]


def test_replybuffer_resizing_decides_whether_an_idle_client_keeps_its_buffers(new_server):
    server = new_server(shards=2, args=DEBUG)
    client, idle = client_on(server, 0), client_on(server, 1)

    def idle_field(name):
        return int(re.search(rb" %s=(\d+)" % name, bytes(client("CLIENT", "LIST", "ID", number)))[1])

    assert client.pipeline("DEBUG REPLYBUFFER RESIZING 0", "DEBUG REPLYBUFFER OTHER 1") == ["OK", "ERR syntax error"]
    number, _ = idle.pipeline("CLIENT ID", ("ECHO", "x" * 8000))
    let_time_pass(2.3, "buffers are freed after two seconds")
    kept = idle_field(b"tot-mem")
    assert client.do("DEBUG REPLYBUFFER RESIZING 1") == "OK"
    wait_until(lambda: idle_field(b"tot-mem") <= kept - 8000)


def test_a_file_with_every_directive_starts_the_same_server(new_server, tmp_path):
    path = tmp_path / "basalt.conf"
    path.write_text("# kept\nhz 20\n")
    server = new_server(shards=2, config_file=path, args=DEBUG)

    def settings():
        words = server.client()("CONFIG", "GET", "*")
        return {name: value for name, value in zip(words[::2], words[1::2]) if name != b"port"}

    before = settings()
    assert server.client()("DEBUG", "CONFIG-REWRITE-FORCE-ALL") == "OK"
    assert {"# kept", "hz 20", "maxmemory-policy noeviction"} <= set(path.read_text().splitlines())
    server.kill()
    server.start()
    assert settings() == before


def test_change_repl_id(new_server):
    client = new_server(shards=2, args=DEBUG).client()
    info = info_dict(client("INFO", "everything"))
    first = info["master_replid"]
    assert first != info["run_id"]
    assert client("DEBUG", "CHANGE-REPL-ID") == "OK"
    second = info_dict(client("INFO", "replication"))["master_replid"]
    assert second != first and re.fullmatch(r"[0-9a-f]{40}", str(second))


def test_pause_cron_stops_active_expiry(new_server):
    client = new_server(shards=2, args=DEBUG).client()
    assert client("DEBUG", "PAUSE-CRON", 1) == "OK"
    for i in range(10):
        client("SET", f"k{i}", "v", "PX", 1)
    let_time_pass(0.4, "several cycles of active expiry are due")
    assert info_dict(client("INFO", "keyspace"))["db0"].startswith("keys=10,")
    assert client("DEBUG", "PAUSE-CRON", 0) == "OK"
    wait_until(lambda: client("DBSIZE") == 0)


def test_random_patterns_do_not_crash(new_server):
    client = new_server(shards=1, args=DEBUG).client()
    assert client("DEBUG", "STRINGMATCH-TEST") == "Apparently Redis did not crash: test passed"
    assert client("PING") == "PONG"


def test_debug_can_be_allowed_in_scripts(aof_server):
    client = aof_server.client(resp=3)
    text = "redis.setresp(3) return redis.call('debug', 'protocol', ARGV[1])"
    denied = "This Redis command is not allowed from script"
    assert denied in client("EVAL", text, 0, "attrib")
    assert client("DEBUG", "SET-DISABLE-DENY-SCRIPTS", "1") == "OK"
    assert client("EVAL", text, 0, "attrib") == b"Some real reply following the attribute"
    assert client("EVAL", text, 0, "double") == 3.141
    assert denied in client("EVAL", "return redis.call('client', 'id')", 0)
    assert client("DEBUG", "SET-DISABLE-DENY-SCRIPTS", "0") == "OK"
    assert denied in client("EVAL", text, 0, "attrib")


def test_each_reply_type_in_a_transaction(aof_server):
    client = aof_server.client()
    kinds = ("attrib", "integer", "string")
    client("MULTI")
    for kind in kinds:
        client("DEBUG", "PROTOCOL", kind)
    assert client("EXEC") == [b"Some real reply following the attribute", 12345, b"Hello World"]


def test_quicklist_packed_threshold(aof_server):
    client = aof_server.client()
    client("CONFIG", "SET", "list-max-listpack-size", 2)
    assert client("DEBUG", "QUICKLIST-PACKED-THRESHOLD", "5b") == "OK"
    client("RPUSH", "l", "a", "b", "longer than that", "c")
    assert b"ql_nodes:3 " in client("DEBUG", "OBJECT", "l").encode()
    assert client("LRANGE", "l", 0, -1) == [b"a", b"b", b"longer than that", b"c"]
    assert client("DEBUG", "QUICKLIST-PACKED-THRESHOLD", 0) == "OK"


def test_the_elements_of_a_listpack_are_printed(new_server):
    server = new_server(shards=2, args={"enable-debug-command": "yes"})
    client = server.client()
    client("HSET", "h", "field", "kept apart")
    client("HEXPIRE", "h", 1000, "FIELDS", 1, "field")
    client("SET", "s", "text")
    assert client("DEBUG", "LISTPACK", "h") == "Listpack structure printed on stderr"
    assert "string: kept apart" in server.log()
    assert client("DEBUG", "LISTPACK", "s") == "ERR Not a listpack encoded object."
    assert client("DEBUG", "LISTPACK", "nosuch") == "ERR no such key"
