"""The subcommands of DEBUG that look inside, and those that load the data again."""

import re
import threading
import time

import pytest

from support.resp import Error, info_dict

LOADING = "LOADING Redis is loading the dataset in memory"
DEBUG = {"enable-debug-command": "yes"}
LOGGED = {**DEBUG, "appendonly": "yes"}


@pytest.fixture(params=[(1, "io_uring"), (2, "epoll"), (7, "io_uring")], ids=lambda p: f"{p[0]}-{p[1]}")
def logged(request, new_server):
    shards, backend = request.param
    return new_server(shards=shards, backend=backend, args=LOGGED)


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


def test_reload_changes_nothing_that_clients_can_see(logged):
    client = logged.client()
    fill(client)
    digest = client("DEBUG", "DIGEST")
    ttl = client("PEXPIRETIME", "later")
    assert client("OBJECT", "ENCODING", "raw") == b"raw"
    assert client("DEBUG", "RELOAD") == "OK"
    assert client("DEBUG", "DIGEST") == digest and client("PEXPIRETIME", "later") == ttl
    assert client("OBJECT", "ENCODING", "raw") == b"embstr"  # it has been decoded
    assert client("DEBUG", "RELOAD", "NOFLUSH", "MERGE") == "OK"
    assert client("DEBUG", "DIGEST") == digest
    assert logged.terminate() == 0
    logged.start()
    assert logged.client()("DEBUG", "DIGEST") == digest


@pytest.mark.parametrize("shards", (1, 3))
def test_reload_without_saving_brings_the_last_snapshot_back(new_server, shards):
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


def test_a_damaged_snapshot_ends_the_server_and_stays_as_it_is(new_server):
    server = new_server(shards=2, args={**DEBUG, "save": "900 1"})
    client = server.client()
    client("SET", "k", "needle")
    assert client("SAVE") == "OK"
    file = server.folder / "dump.rdb"
    damaged = file.read_bytes().replace(b"needle", b"noodle")
    file.write_bytes(damaged)
    client.send("DEBUG", "RELOAD", "NOSAVE")
    assert server.wait_for_exit() == 1
    assert file.read_bytes() == damaged


def test_reload_refuses_what_it_cannot_do(new_server, logged):
    client = new_server(shards=2, args=DEBUG).client()
    client("SET", "k", "v")
    no_file = "ERR Error trying to load the RDB dump, check server logs."
    assert client("DEBUG", "RELOAD", "NOSAVE") == no_file
    assert client("DEBUG", "RELOAD", "NOFLUSH") == no_file
    assert client("DEBUG", "RELOAD", "nonsense") == "ERR DEBUG RELOAD only supports the MERGE, NOFLUSH and NOSAVE options."
    assert client("GET", "k") == b"v"
    assert logged.client()("DEBUG", "RELOAD", "NOSAVE") == "ERR The log would not know of what a snapshot brings: appendonly is yes"


def test_no_data_are_loaded_inside_a_transaction(logged):
    inside = "ERR Inside another command no data can be loaded"
    lines = (("MULTI",), ("SET", "k", "v"), ("DEBUG", "LOADAOF"), ("DEBUG", "RELOAD", "NOSAVE"), ("EXEC",))
    assert logged.client().pipeline(*lines)[-1] == ["OK", inside, inside]
    assert logged.client()("GET", "k") == b"v"


@pytest.mark.parametrize("policy", ("always", "everysec", "no"))
def test_loadaof_gives_the_same_data(logged, policy):
    client = logged.client()
    client("CONFIG", "SET", "appendfsync", policy)
    fill(client)
    client("MSET", *[word for i in range(40) for word in (f"m{i}", str(i))])
    digest = client("DEBUG", "DIGEST")
    for _ in range(3):
        assert client("DEBUG", "LOADAOF") == "OK"
        assert client("DEBUG", "DIGEST") == digest
        assert client("INCR", "number") > 12
        digest = client("DEBUG", "DIGEST")
    assert logged.terminate() == 0
    logged.start()
    assert logged.client()("DEBUG", "DIGEST") == digest


def test_loadaof_forgets_what_was_never_logged(logged):
    client = logged.client()
    client("SET", "logged", "1")
    client("DEBUG", "POPULATE", 100)
    assert client("DBSIZE") == 101
    assert client("DEBUG", "LOADAOF") == "OK"
    assert client("DBSIZE") == 1 and client("GET", "logged") == b"1"


def test_clients_that_wait_wait_on_through_loadaof(logged):
    client = logged.client()
    client("XGROUP", "CREATE", "stream", "group", "$", "MKSTREAM")
    waiting = []
    for command in ("BLPOP queue other 0", "XREADGROUP GROUP group bob BLOCK 0 STREAMS stream >", "BLMOVE queue moved LEFT LEFT 0"):
        waiting.append(logged.client())
        waiting[-1].send(*command.split())
        while b"blocked_clients:%d" % len(waiting) not in client("INFO", "clients"):
            pass
    assert client("DEBUG", "LOADAOF") == "OK"
    client("RPUSH", "queue", "a", "b")
    client("XADD", "stream", "1-1", "f", "v")
    assert waiting[0].read() == [b"queue", b"a"] and waiting[2].read() == b"b"
    assert waiting[1].read() == [[b"stream", [[b"1-1", [b"f", b"v"]]]]]


def test_who_waits_does_not_get_what_has_expired_in_a_long_transaction(logged):
    client, waiting = logged.client(), logged.client()
    waiting.send("BLPOP", "queue", 0)
    while b"blocked_clients:1" not in client("INFO", "clients"):
        pass
    client.pipeline(("MULTI",), ("RPUSH", "queue", "old"), ("PEXPIRE", "queue", 5), ("DEBUG", "SLEEP", 0.03), ("EXEC",))
    client("RPUSH", "queue", "new")
    assert waiting.read() == [b"queue", b"new"]


def test_loadaof_finds_a_log_that_was_switched_off_and_on(logged):
    client = logged.client()
    for i in range(10):
        assert client.pipeline(("CONFIG", "SET", "appendonly", "no"), ("SET", "k", i), ("CONFIG", "SET", "appendonly", "yes")) == ["OK"] * 3
        while b"aof_rewrite_in_progress:1" in client("INFO", "persistence"):
            pass
        assert client("DEBUG", "LOADAOF") == "OK"
        assert client("GET", "k") == b"%d" % i


def test_loadaof_without_a_log_is_refused(new_server):
    client = new_server(shards=2, args=DEBUG).client()
    client("SET", "k", "v")
    assert client("DEBUG", "LOADAOF") == "ERR There is no log to load: appendonly is no"
    assert client("GET", "k") == b"v"


def test_loadaof_reads_what_a_rewrite_has_left_without_a_log(new_server):
    """The rewrite is longer than the time between two ticks, and nobody ends it."""
    server = new_server(shards=2, args={**DEBUG, "hz": "500"})
    client = server.client()
    fill(client)
    client("DEBUG", "POPULATE", 2000)
    client("FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('f', function() return 'f' end)")
    digest = client("DEBUG", "DIGEST")
    client("BGREWRITEAOF")
    while b"aof_rewrite_in_progress:1" in client("INFO", "persistence"):
        pass
    for _ in range(2):
        client("SET", "later", "v")
        client("FUNCTION", "FLUSH")
        assert client("DEBUG", "LOADAOF") == "OK"
        assert client("DEBUG", "DIGEST") == digest
        assert client("FCALL", "f", 0) == b"f"
    client("CONFIG", "SET", "appendonly", "yes")
    while b"aof_rewrite_in_progress:1" in client("INFO", "persistence"):
        pass
    client("SET", "later", "v")
    assert client("DEBUG", "LOADAOF") == "OK"
    assert client("GET", "later") == b"v"


def test_loadaof_while_the_log_is_switched_off(logged):
    """There may still be one, but the server's start would not read it."""
    client = logged.client()
    client("SET", "k", "v")
    replies = client.pipeline(("CONFIG", "SET", "appendonly", "no"), ("DEBUG", "LOADAOF"), ("GET", "k"))
    assert replies == ["OK", "ERR There is no log to load: appendonly is no", b"v"]


def test_loadaof_under_load_loses_nothing_that_was_acknowledged(logged):
    """Writers go on all the time: what was answered OK is there, and nothing is torn."""
    stop = threading.Event()
    acknowledged = [0] * 4
    faults = []

    def write(i):
        client = logged.client(timeout=60)
        n = 0
        while not stop.is_set():
            n += 1
            replies = client.pipeline(("SET", f"w{i}", n), ("MSET", f"a{i}", n, f"b{i}", n, f"c{i}", n),
                                      ("MGET", f"a{i}", f"b{i}", f"c{i}"))
            if replies[0] == "OK":
                acknowledged[i] = n
            for reply in replies:
                if isinstance(reply, Error) and reply != LOADING:
                    faults.append(reply)
            if isinstance(replies[2], list) and len(set(replies[2])) != 1:
                faults.append(replies)

    threads = [threading.Thread(target=write, args=(i,)) for i in range(4)]
    for thread in threads:
        thread.start()
    client = logged.client(timeout=60)
    done = 0
    for _ in range(8):
        done += client("DEBUG", "LOADAOF") == "OK"
        time.sleep(0.05)
    stop.set()
    for thread in threads:
        thread.join()
    assert not faults, faults[:5]
    assert done == 8
    for i in range(4):
        assert int(client("GET", f"w{i}")) == acknowledged[i]
        assert len(set(client("MGET", f"a{i}", f"b{i}", f"c{i}"))) == 1


def test_a_stop_during_loadaof_ends_the_server_and_keeps_the_data(logged):
    client = logged.client(timeout=60)
    for first in range(0, 100_000, 10_000):
        client.pipeline(*[("SET", f"k{i % 1000}", i) for i in range(first, first + 10_000)])
    digest = client("DEBUG", "DIGEST")
    client.send("DEBUG", "LOADAOF")
    time.sleep(0.005)
    assert logged.terminate() == 0
    logged.start()
    assert logged.client()("DEBUG", "DIGEST") == digest


def test_shards_and_locks_are_described(logged):
    client = logged.client()
    client("SET", "k", "v")
    shards = client("DEBUG", "SHARDS").decode().splitlines()
    assert len(shards) == logged.shards
    assert all(re.match(rf"shard {i}: (awake|visited), turn \d+, \d+ keys, ", line) for i, line in enumerate(shards))
    locks = client("DEBUG", "LOCKS").decode().splitlines()
    assert [line for line in locks if line.startswith("shard")] == [f"shard {i}:" for i in range(logged.shards)]


def test_a_new_name_for_the_history(new_server):
    client = new_server(shards=2, args=DEBUG).client()
    info = info_dict(client("INFO", "everything"))
    first = info["master_replid"]
    assert first != info["run_id"]
    assert client("DEBUG", "CHANGE-REPL-ID") == "OK"
    second = info_dict(client("INFO", "replication"))["master_replid"]
    assert second != first and re.fullmatch(r"[0-9a-f]{40}", str(second))


def test_paused_periodic_work_leaves_expired_keys_alone(new_server):
    client = new_server(shards=2, args=DEBUG).client()
    assert client("DEBUG", "PAUSE-CRON", 1) == "OK"
    for i in range(10):
        client("SET", f"k{i}", "v", "PX", 1)
    time.sleep(0.4)
    assert info_dict(client("INFO", "keyspace"))["db0"].startswith("keys=10,")
    assert client("DEBUG", "PAUSE-CRON", 0) == "OK"
    deadline = time.monotonic() + 30
    while client("DBSIZE"):
        assert time.monotonic() < deadline
        time.sleep(0.01)


def test_random_patterns_do_not_crash(new_server):
    client = new_server(shards=1, args=DEBUG).client()
    assert client("DEBUG", "STRINGMATCH-TEST") == "Apparently Redis did not crash: test passed"
    assert client("PING") == "PONG"


def test_scripts_may_be_let_use_debug(logged):
    client = logged.client(resp=3)
    text = "redis.setresp(3) return redis.call('debug', 'protocol', ARGV[1])"
    denied = "This Redis command is not allowed from script"
    assert denied in client("EVAL", text, 0, "attrib")
    assert client("DEBUG", "SET-DISABLE-DENY-SCRIPTS", "1") == "OK"
    assert client("EVAL", text, 0, "attrib") == b"Some real reply following the attribute"
    assert client("EVAL", text, 0, "double") == 3.141
    assert denied in client("EVAL", "return redis.call('client', 'id')", 0)
    assert client("DEBUG", "SET-DISABLE-DENY-SCRIPTS", "0") == "OK"
    assert denied in client("EVAL", text, 0, "attrib")


def test_each_kind_of_reply_in_a_transaction(logged):
    client = logged.client()
    kinds = ("attrib", "integer", "string")
    client("MULTI")
    for kind in kinds:
        client("DEBUG", "PROTOCOL", kind)
    assert client("EXEC") == [b"Some real reply following the attribute", 12345, b"Hello World"]


def test_elements_of_lists_can_be_kept_apart(logged):
    client = logged.client()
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
