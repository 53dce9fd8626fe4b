"""Directives whose effect is visible only in the server's behaviour."""

import signal
from pathlib import Path

import pytest

from support.resp import Error, info_number as stat
from support.wait import wait_until



def wait_for_line(server, text, seconds=30):
    wait_until(lambda: text in server.log_since_start(), seconds)


def test_a_signal_uses_its_configured_shutdown_options(new_server):
    server = new_server(shards=2, args={"shutdown-on-sigterm": "save", "dbfilename": "taken.rdb"})
    client = server.client()
    (server.data_dir / "taken.rdb").mkdir()  # makes the save fail
    server.process.send_signal(signal.SIGTERM)
    wait_for_line(server, "Error trying to save the DB, can't exit.")
    assert client("PING") == "PONG"
    assert client("SHUTDOWN", "SAVE") == Error("ERR Errors trying to SHUTDOWN. Check logs.")
    assert client("CONFIG", "SET", "shutdown-on-sigterm", "save force") == "OK"
    assert server.terminate() == 0


def test_sigint_and_sigterm_have_separate_options(new_server):
    server = new_server(shards=1, args={"shutdown-on-sigterm": "save"})
    server.process.send_signal(signal.SIGINT)
    assert server.wait_for_exit() == 0


def test_immutable_basalt_directives_accept_their_current_value(new_server):
    """The output of CONFIG GET can be passed back to CONFIG SET wherever Redis allows that."""
    client = new_server(shards=2).client()
    assert client("CONFIG", "SET", "io-backend", client("CONFIG", "GET", "io-backend")[1]) == "OK"
    assert client("CONFIG", "SET", "shards", "99") == Error("ERR CONFIG SET failed (possibly related to argument 'shards') - can't set immutable config")


@pytest.mark.own_shards("needs its keys or clients on certain shards")
def test_tenacity_limits_evictions_per_command(new_server):
    server = new_server(shards=1, args={"maxmemory-policy": "allkeys-random", "enable-debug-command": "yes"})
    client = server.client()
    client("DEBUG", "PAUSE-CRON", 1)
    evicted_by_one = {}
    for tenacity in (0, 10, 15, 100):
        client("CONFIG", "SET", "maxmemory", "0")
        client("DEBUG", "POPULATE", 3000, "k", 1000)
        client("CONFIG", "SET", "maxmemory-eviction-tenacity", tenacity)
        before = stat(client, "evicted_keys")
        client("CONFIG", "SET", "maxmemory", stat(client, "used_memory") - 2_000_000)
        evicted_by_one[tenacity] = stat(client, "evicted_keys") - before  # this INFO triggers the eviction
    assert evicted_by_one[0] == 16
    assert evicted_by_one[10] == 256
    assert 256 * 1.15**5 - 5 <= evicted_by_one[15] <= 256 * 1.15**5
    assert 1500 < evicted_by_one[100] < 2500


def slices_to_expire_many(client, effort):
    client("DEBUG", "SET-ACTIVE-EXPIRE", "0")
    client("CONFIG", "SET", "active-expire-effort", effort)
    for batch in range(10):
        client("EVAL", "for i = 1, 30000 do redis.call('SET', ARGV[1] .. i, 'v', 'PX', 1) end", 0, batch)
    client("CONFIG", "RESETSTAT")
    client("DEBUG", "SET-ACTIVE-EXPIRE", "1")
    wait_until(lambda: client("DBSIZE") == 0)
    assert stat(client, "expire_cycle_cpu_milliseconds") > 0
    return stat(client, "expired_time_cap_reached_count")


def test_an_expiry_backlog_does_not_wait_for_the_next_tick(new_server):
    client = new_server(shards=1, args={"enable-debug-command": "yes", "hz": "1"}).client()
    assert slices_to_expire_many(client, 1) > 0


@pytest.mark.own_shards("its data makes a long task only on few shards")
def test_more_effort_lengthens_each_slice_of_expiry(new_server):
    """The unit is 0.5 ms. Preemption only lengthens a slice."""
    client = new_server(shards=1, args={"enable-debug-command": "yes"}).client()
    full_slices = slices_to_expire_many(client, 10)
    assert stat(client, "expire_cycle_cpu_milliseconds") >= 5 * full_slices > 0


def test_ignored_directives_are_logged_at_startup(new_server):
    server = new_server(shards=1, args={"io-threads": "4", "key-memory-histograms": "yes"})
    log = server.log_since_start()
    assert "The directive 'io-threads' is accepted but has no effect in this server; set 'shards' instead\n" in log
    assert "The directive 'key-memory-histograms' is accepted but has no effect in this server\n" in log
    assert "'save'" not in log  # save "" is honoured


def test_a_backlog_above_the_kernels_limit_gets_a_warning(new_server):
    """Redis 8.8.0 warns above somaxconn, and not at it."""
    limit = int(Path("/proc/sys/net/core/somaxconn").read_text())
    for backlog in limit, limit + 1:
        log = new_server(args={"tcp-backlog": backlog}).log()
        assert (f"WARNING: The TCP backlog setting of {backlog} cannot be enforced" in log) == (backlog > limit)
