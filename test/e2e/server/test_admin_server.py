"""DEBUG, SHUTDOWN, TIME, LOLWUT and crash reports."""

import re
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from support.data_types import module_names
from support.resp import Closed, Error, Status, info_dict
from support.wait import let_time_pass, wait_until


# ---- DEBUG ----

DATA = [
    ("SET", "a", "1"), ("SET", "b", "hello"), ("SET", "c", "x" * 1000), ("SET", "e", "soon", "EX", "1000"),
    ("MSET", "m1", "1", "m2", "2", "m3", "three"), ("SELECT", "5"), ("SET", "a", "other"), ("SELECT", "0"),
]


def test_digest_matches_redis(server, reference):
    digest = ("DEBUG", "DIGEST")
    commands = [("FLUSHALL",), digest, *DATA, digest, ("DEBUG", "DIGEST-VALUE", "a", "b", "c", "e", "m2", "absent"), ("SET", "b", "hellp"), digest]

    def digests(target):
        client = target.client()
        return [client(*command) for command in commands]

    assert digests(server) == reference("digests", commands, digests)


def test_populate_makes_keys_on_all_shards(client):
    assert client("DEBUG", "POPULATE", "1000") == "OK"
    assert client("DBSIZE") == 1000
    assert client("GET", "key:0") == b"value:0" and client("GET", "key:999") == b"value:999"
    client("SET", "key:7", "mine")
    assert client("DEBUG", "POPULATE", "10", "key") == "OK"
    assert client("GET", "key:7") == b"mine"
    assert client("DEBUG", "POPULATE", "3", "p", "10") == "OK"
    assert client("GET", "p:1") == b"value:1\0\0\0"
    assert client("DEBUG", "POPULATE", "3", "q", "3") == "OK"
    assert client("GET", "q:1") == b"val"


def test_sleep_stops_every_shard(server):
    """A key on any shard cannot be read while DEBUG SLEEP runs, so each reader sees a gap of that length."""
    def longest_gap(client, key):
        times = [started]
        while not should_stop.wait(0.005):
            before = time.monotonic()
            client("GET", key)
            times.append(before)
        times.append(time.monotonic())
        return max(later - earlier for earlier, later in zip(times, times[2:] + times[-1:]))

    should_stop = threading.Event()
    started = time.monotonic()
    with ThreadPoolExecutor(2 * server.shards) as threads:
        gaps = [threads.submit(longest_gap, server.client(), f"k{i}") for i in range(2 * server.shards)]
        try:
            assert server.client()("DEBUG", "SLEEP", "0.3") == "OK"
        finally:
            should_stop.set()
    assert min(gap.result() for gap in gaps) > 0.25


def test_active_expiry_can_be_turned_off(client):
    assert client("DEBUG", "SET-ACTIVE-EXPIRE", "0") == "OK"
    for i in range(20):
        client("SET", f"k{i}", "v", "PX", "1")
    let_time_pass(0.4, "several cycles of active expiry are due")
    assert client("DBSIZE") == 20
    assert client("DEBUG", "SET-ACTIVE-EXPIRE", "1") == "OK"
    wait_until(lambda: client("DBSIZE") == 0)


@pytest.mark.smoke
def test_object_describes_a_value(client):
    client("SET", "k", "hello")
    assert re.fullmatch(r"Value at:0x[0-9a-f]+ refcount:1 encoding:embstr serializedlength:6 lru:\d+ lru_seconds_idle:\d+",
                        client("DEBUG", "OBJECT", "k"))
    assert client("DEBUG", "OBJECT", "absent") == Error("ERR no such key")


def test_debug_protocol_returns_each_reply_type(server, resp, reference):
    kinds = "string integer double bignum null array set map verbatim true false nonsense".split()

    def replies(target):
        client = target.client(resp)
        return [repr(client("DEBUG", "PROTOCOL", kind)) for kind in kinds]

    assert replies(server) == reference(f"protocol {resp}", kinds, replies)


def test_debug_error_and_debug_log(server, client):
    assert client("DEBUG", "ERROR", "CODE some text") == Error("CODE some text")
    assert client("DEBUG", "LOG", "a remarkable line") == "OK"
    assert "a remarkable line" in server.log()


@pytest.mark.parametrize("args", [("NOPE",), ("SLEEP",), ("POPULATE",), ("DIGEST", "x"), ("POPULATE", "1", "a", "2", "x")])
def test_unknown_debug_subcommand_error(client, args):
    assert client("DEBUG", *args) == Error(
        f"ERR unknown subcommand or wrong number of arguments for '{args[0]}'. Try DEBUG HELP.")


@pytest.mark.parametrize("shards", (1, 2, 7))
def test_debug_must_be_enabled(new_server, shards):
    client = new_server(shards=shards).client()
    for command in (("DEBUG", "SLEEP", "0"), ("DEBUG", "OBJECT", "k"), ("DEBUG", "SET-ACTIVE-EXPIRE", "1")):
        assert client(*command).startswith("ERR DEBUG command not allowed.")
    local = new_server(shards=shards, args={"enable-debug-command": "local"}).client()
    assert local("DEBUG", "SLEEP", "0") == "OK"


# ---- TIME, LOLWUT ----

def test_time_has_microsecond_resolution(client):
    before = time.time()
    samples = []
    for _ in range(20):
        s, us = client("TIME")
        samples.append(int(s) + int(us) / 1e6)
        assert 0 <= int(us) < 1_000_000
    assert before - 0.001 <= samples[0] and samples[-1] <= time.time() + 0.001
    assert samples == sorted(samples) and len(set(samples)) == 20


@pytest.mark.smoke
def test_lolwut_ends_with_the_version(client):
    assert re.search(rb"Basalt ver\. \d+\.\d+\.\d+, .*\n$", client("LOLWUT"))
    assert client("LOLWUT", "VERSION", "5") != b""
    assert client("LOLWUT", "VERSION", "x") == Error("ERR value is not an integer or out of range")


# ---- SHUTDOWN ----

@pytest.mark.parametrize("backend", ("io_uring", "epoll"))
@pytest.mark.parametrize("shards", (1, 2, 7))
@pytest.mark.parametrize("args", ((), ("NOSAVE", "NOW"), ("NOW", "FORCE"), ("SAVE", "FORCE")))
def test_shutdown_exits_without_a_reply(new_server, shards, backend, args):
    server = new_server(shards=shards, backend=backend)
    others = [server.client() for _ in range(5)]
    for other in others:
        other("SET", "k", "v")
    client = server.client()
    with pytest.raises((Closed, ConnectionError)):
        client("SHUTDOWN", *args)
    assert server.wait_for_exit() == 0
    assert "User requested shutdown" in server.log()


@pytest.mark.parametrize("args, error", [
    (("NOPE",), "ERR syntax error"),
    (("SAVE", "NOSAVE"), "ERR syntax error"),
    (("ABORT", "NOW"), "ERR syntax error"),
    (("ABORT",), "ERR No shutdown in progress."),
])
def test_shutdown_errors(client, args, error):
    assert client("SHUTDOWN", *args) == Error(error)
    assert client("PING") == Status("PONG")


# ---- crash reports ----

@pytest.mark.parametrize("shards", (1, 2))
@pytest.mark.parametrize("word, number", (("SEGFAULT", signal.SIGSEGV), ("ASSERT", signal.SIGABRT), ("PANIC", signal.SIGABRT)))
def test_a_crash_leaves_a_report(new_server, shards, word, number):
    server = new_server(shards=shards, args={"enable-debug-command": "yes"})
    with pytest.raises((Closed, ConnectionError)):
        server.client()("DEBUG", word)
    assert server.wait_for_exit() == -number
    log = server.log(200)
    assert "=== BASALT CRASH REPORT ===" in log
    assert f"crashed by signal: {int(number)} ({number.name})" in log
    assert "it was running 'debug'" in log
    assert "=== END OF THE REPORT" in log
    server.log_path.write_text("")


def test_crash_report_can_be_disabled(new_server):
    server = new_server(args={"enable-debug-command": "yes", "crash-log-enabled": "no"})
    with pytest.raises((Closed, ConnectionError)):
        server.client()("DEBUG", "SEGFAULT")
    assert server.wait_for_exit() == -signal.SIGSEGV
    assert "CRASH REPORT" not in server.log()


@pytest.mark.parametrize("first, then", [("yes", "no"), ("no", "yes")])
def test_crash_report_can_be_switched_at_run_time(new_server, first, then):
    server = new_server(args={"enable-debug-command": "yes", "crash-log-enabled": first})
    assert server.client()("CONFIG", "SET", "crash-log-enabled", then) == "OK"
    with pytest.raises((Closed, ConnectionError)):
        server.client()("DEBUG", "PANIC")
    assert server.wait_for_exit() == -signal.SIGABRT
    assert ("CRASH REPORT" in server.log(200)) == (then == "yes")
    server.log_path.write_text("")


def test_lastsave_is_initially_the_start_time(server):
    client = server.client()
    info = info_dict(client("INFO", "persistence"))
    assert client("LASTSAVE") == int(info["rdb_last_save_time"])
    assert abs(client("LASTSAVE") - time.time()) < 100_000


def test_modules_are_those_of_the_types_and_none_can_be_loaded(client, server):
    """The replies are those of Redis 8.8.0 and Valkey 9.1.0 for a missing file."""
    assert [entry[1].decode() for entry in server.client()("MODULE", "LIST")] == module_names(server.client())
    for reply in client.do("MODULE LOAD /no/such.so"), client.do("MODULE LOADEX /no/such.so ARGS a"):
        assert reply == "ERR Error loading the extension. Please check the server logs."
    assert "does not support modules" in server.log()
    assert client("MODULE", "UNLOAD", "nosuch") == "ERR Error unloading module: no such module with that name"
    assert "LIST" in client("MODULE", "HELP")


def test_the_version_is_that_of_redis_8_8(server):
    client = server.client()
    assert client("HELLO", 2)[3] == b"8.8.0"
    assert client("EVAL", "return {redis.REDIS_VERSION, redis.REDIS_VERSION_NUM}", 0) == [b"8.8.0", 0x080800]
    assert b"Redis ver. 8.8.0" in client("LOLWUT")
