"""Directives whose effect can only be seen in what the server then does."""

import signal
import time

from support.resp import Error, info_dict



def stat(client, name):
    return int(info_dict(client("INFO", "everything"))[name])


def wait_for_line(server, text, seconds=10):
    deadline = time.monotonic() + seconds
    while text not in server.log_since_start():
        assert time.monotonic() < deadline, f"no line {text!r} in:\n{server.log()}"
        time.sleep(0.01)


def test_a_signal_shuts_down_with_the_options_it_was_given(new_server):
    server = new_server(shards=2, args={"shutdown-on-sigterm": "save", "dbfilename": "taken.rdb"})
    client = server.client()
    (server.folder / "taken.rdb").mkdir()  # no file can be put there
    server.process.send_signal(signal.SIGTERM)
    wait_for_line(server, "Error trying to save the DB, can't exit.")
    assert client("PING") == "PONG"
    assert client("SHUTDOWN", "SAVE") == Error("ERR Errors trying to SHUTDOWN. Check logs.")
    assert client("CONFIG", "SET", "shutdown-on-sigterm", "save force") == "OK"
    assert server.terminate() == 0


def test_the_other_signal_has_options_of_its_own(new_server):
    server = new_server(shards=1, args={"shutdown-on-sigterm": "save"})
    server.process.send_signal(signal.SIGINT)
    assert server.wait_for_exit() == 0


def test_own_directives_take_the_value_that_they_have(new_server):
    """So that all that CONFIG GET gives can be set again, as far as Redis allows it."""
    client = new_server(shards=2).client()
    assert client("CONFIG", "SET", "io-backend", client("CONFIG", "GET", "io-backend")[1]) == "OK"
    assert client("CONFIG", "SET", "shards", "99") == Error("ERR CONFIG SET failed (possibly related to argument 'shards') - can't set immutable config")


def test_tenacity_says_how_many_keys_one_command_evicts(new_server):
    server = new_server(shards=1, args={"maxmemory-policy": "allkeys-random", "enable-debug-command": "yes"})
    client = server.client()
    evicted_by_one = {}
    for tenacity in (0, 10, 15, 100):
        client("FLUSHALL")
        client("CONFIG", "SET", "maxmemory", "0")
        client("DEBUG", "POPULATE", 3000, "k", 1000)
        client("CONFIG", "SET", "maxmemory-eviction-tenacity", tenacity)
        before = stat(client, "evicted_keys")
        client("CONFIG", "SET", "maxmemory", stat(client, "used_memory") - 2_000_000)
        evicted_by_one[tenacity] = stat(client, "evicted_keys") - before  # this INFO is the one
    assert evicted_by_one[0] == 16
    assert evicted_by_one[10] == 64
    assert 64 * 1.15**5 - 5 <= evicted_by_one[15] <= 64 * 1.15**5
    assert 1500 < evicted_by_one[100] < 2500


def slices_to_expire_many(client, effort):
    client("DEBUG", "SET-ACTIVE-EXPIRE", "0")
    client("CONFIG", "SET", "active-expire-effort", effort)
    for batch in range(10):
        client("EVAL", "for i = 1, 30000 do redis.call('SET', ARGV[1] .. i, 'v', 'PX', 1) end", 0, batch)
    client("CONFIG", "RESETSTAT")
    client("DEBUG", "SET-ACTIVE-EXPIRE", "1")
    deadline = time.monotonic() + 30
    while client("DBSIZE") > 0:
        assert time.monotonic() < deadline
        time.sleep(0.1)
    assert stat(client, "expire_cycle_cpu_milliseconds") > 0
    return stat(client, "expired_time_cap_reached_count")


def test_expiry_that_is_behind_does_not_wait_for_the_next_tick(new_server):
    client = new_server(shards=1, args={"enable-debug-command": "yes", "hz": "1"}).client()
    assert slices_to_expire_many(client, 1) > 0


def test_more_effort_finds_more_expired_keys(new_server):
    client = new_server(shards=1, args={"enable-debug-command": "yes"}).client()
    little, much = slices_to_expire_many(client, 1), slices_to_expire_many(client, 10)
    assert little > 1.4 * much, (little, much)  # ten times as many, where nothing else wants the core


def test_directives_without_effect_are_named_at_the_start(new_server):
    server = new_server(shards=1, args={"io-threads": "4", "aof-disable-auto-gc": "yes"})
    log = server.log_since_start()
    assert "The directive 'io-threads' is accepted but has no effect in this server; set 'shards' instead\n" in log
    assert "The directive 'aof-disable-auto-gc' is accepted but has no effect in this server\n" in log
    assert "'save'" not in log  # save "" is what this server does
