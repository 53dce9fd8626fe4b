"""CONFIG: reading, changing and writing the configuration of a running server."""

import time

import pytest

from support.resp import Client, Error, pairs
from support.server import free_port
from support.wait import WAIT_SECONDS_MAX, wait_until


@pytest.mark.smoke
def test_get_matches_patterns(client):
    found = pairs(client("CONFIG", "GET", "maxmemory", "appendf*"))
    assert found[b"maxmemory"] == b"0"
    assert found[b"appendfsync"] == b"everysec"
    assert b"port" not in found


def test_get_supports_the_queries_of_benchmark_tools(client):
    assert pairs(client("CONFIG", "GET", "save")) == {b"save": b""}
    assert pairs(client("CONFIG", "GET", "appendonly")) == {b"appendonly": b"no"}


def test_get_without_a_match_is_empty(client):
    assert pairs(client("CONFIG", "GET", "no-such-directive")) == {}


def test_get_reflects_set(client):
    assert client("CONFIG", "SET", "maxmemory", "100mb", "maxmemory-samples", "7") == "OK"
    assert pairs(client("CONFIG", "GET", "maxmemory")) == {b"maxmemory": b"104857600"}
    assert pairs(client("CONFIG", "GET", "maxmemory-samples")) == {b"maxmemory-samples": b"7"}


@pytest.mark.smoke
def test_set_is_atomic(client):
    reply = client("CONFIG", "SET", "maxmemory", "100mb", "maxmemory-samples", "many")
    assert reply == Error("ERR CONFIG SET failed (possibly related to argument 'maxmemory-samples') - "
                          "argument couldn't be parsed into an integer (hint: use a whole number without a unit; the default is 5)")
    assert pairs(client("CONFIG", "GET", "maxmemory")) == {b"maxmemory": b"0"}


@pytest.mark.parametrize("args, error", [
    (("a", "b", "c"), "ERR syntax error"),
    (("no-such", "1"), "ERR Unknown option or number of arguments for CONFIG SET - 'no-such'"),
    (("databases", "3"), "ERR CONFIG SET failed (possibly related to argument 'databases') - can't set immutable config"),
    (("maxmemory", "1mb", "maxmemory", "2mb"),
     "ERR CONFIG SET failed (possibly related to argument 'maxmemory') - duplicate parameter"),
    (("dir", "/"), "ERR CONFIG SET failed (possibly related to argument 'dir') - can't set protected config"),
    (("a",), "ERR wrong number of arguments for 'config|set' command"),
])
def test_set_errors(client, args, error):
    assert client("CONFIG", "SET", *args) == Error(error)


def test_set_applies_to_all_shards_before_its_reply(client):
    """Keys of every shard are written with the limit that the same client has just set."""
    for limit, answer in (("1mb", "OK"), ("1000000000", "OK"), ("1mb", "OK")):
        assert client("CONFIG", "SET", "proto-max-bulk-len", limit) == answer
    for i in range(50):
        reply = client("SETRANGE", f"k{i}", "1048577", "x")
        assert isinstance(reply, Error) and "exceeds maximum allowed size" in reply


def test_requirepass_applies_to_new_clients_until_cleared(server):
    client = server.client()
    assert client("CONFIG", "SET", "requirepass", "secret") == "OK"
    assert client("PING") == "PONG"
    unauthenticated = server.client()
    assert unauthenticated("PING").code == "NOAUTH"
    assert unauthenticated("AUTH", "secret") == "OK"
    other = server.client()
    assert other("PING").code == "NOAUTH"
    assert client("CONFIG", "SET", "requirepass", "") == "OK"
    assert other("PING") == "PONG"


def test_resetstat_sets_counters_to_zero(client):
    client("GET", "nothing")
    client("NOSUCHCOMMAND")
    assert client("CONFIG", "RESETSTAT") == "OK"
    info = client("INFO", "stats", "errorstats", "commandstats").decode()
    assert "keyspace_misses:0\r\n" in info and "total_commands_processed:1\r\n" in info
    assert "errorstat_" not in info
    assert "cmdstat_get:" not in info


def test_rewrite_needs_a_file(client):
    assert client("CONFIG", "REWRITE") == Error("ERR The server is running without a config file")


@pytest.mark.parametrize("shards", (1, 2, 7))
def test_rewrite_updates_lines_in_place(new_server, tmp_path, shards):
    path = tmp_path / "basalt.conf"
    path.write_text("# mine\nmaxmemory 50mb\nhz 20\n")
    server = new_server(shards=shards, config_file=path)
    client = server.client()
    assert pairs(client("CONFIG", "GET", "maxmemory")) == {b"maxmemory": b"52428800"}
    assert client("CONFIG", "SET", "maxmemory", "60mb", "maxmemory-samples", "8") == "OK"
    assert client("CONFIG", "REWRITE") == "OK"
    lines = path.read_text().splitlines()
    assert lines[0] == "# mine"
    assert "maxmemory 60mb" in lines
    assert "hz 20" in lines
    assert "maxmemory-samples 8" in lines
    assert [p.name for p in tmp_path.iterdir() if p.suffix == ".tmp"] == []


def test_help_and_unknown_subcommands(client):
    lines = client("CONFIG", "HELP")
    assert lines[0] == "CONFIG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"
    assert lines[-2:] == ["HELP", "    Prints this help."]
    assert client("CONFIG", "NOPE") == Error("ERR unknown subcommand 'NOPE'. Try CONFIG HELP.")


def test_a_changed_hz_takes_effect(new_server):
    """Only active expiry deletes the key. At the old hz, each round would take a second, and all of them twice the time limit."""
    client = new_server(shards=1, args={"hz": 1}).client()
    assert client("CONFIG", "SET", "hz", "500") == "OK"
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    for _ in range(2 * WAIT_SECONDS_MAX):
        assert client("SET", "k", "v", "PX", 1) == "OK"
        wait_until(lambda: client("DBSIZE") == 0, deadline - time.monotonic())


# ---- listeners ----

@pytest.mark.parametrize("backend", ("io_uring", "epoll"))
@pytest.mark.parametrize("shards", (1, 2, 7))
def test_the_port_can_be_changed_while_running(new_server, shards, backend):
    server = new_server(shards=shards, backend=backend)
    first = server.client()
    old, new = server.port, free_port()
    assert first("CONFIG", "SET", "port", str(new), "timeout", "60") == "OK"
    server.port = new
    second = server.client()
    assert second("PING") == "PONG"
    assert first("PING") == "PONG"
    assert f"tcp_port:{new}\r\n" in second("INFO", "server").decode()
    with pytest.raises(OSError):
        Client(old, timeout=1)("PING")


@pytest.mark.parametrize("shards", (1, 7))
def test_a_port_in_use_is_refused_and_the_old_one_stays(new_server, shards):
    server = new_server(shards=shards)
    other = new_server()
    client = server.client()
    assert client("CONFIG", "SET", "port", str(other.port), "timeout", "60") == Error(
        "ERR CONFIG SET failed (possibly related to argument 'port') - "
        "Unable to listen on this port. Check server logs.")
    assert pairs(client("CONFIG", "GET", "timeout")) == {b"timeout": b"0"}
    assert server.client()("PING") == "PONG"
    assert pairs(client("CONFIG", "GET", "port")) == {b"port": str(server.port).encode()}


@pytest.mark.parametrize("shards", (1, 7))
def test_bind_can_be_changed_while_running(new_server, shards):
    server = new_server(shards=shards)
    client = server.client()
    assert client("CONFIG", "SET", "bind", "127.0.0.1 -::1") == "OK"
    assert server.client()("PING") == "PONG"
    assert client("CONFIG", "SET", "bind", "192.0.2.1") == Error(
        "ERR CONFIG SET failed (possibly related to argument 'bind') - Failed to bind to specified addresses.")
    assert server.client()("PING") == "PONG"
    assert pairs(client("CONFIG", "GET", "bind")) == {b"bind": b"127.0.0.1 -::1"}


@pytest.mark.parametrize("shards", (1, 2, 7))
def test_oom_score_adj_is_applied(new_server, shards):
    server = new_server(shards=shards, args={"oom-score-adj": "relative", "oom-score-adj-values": ("5", "6", "7")})
    own = int(open("/proc/self/oom_score_adj").read())

    def score():
        with open(f"/proc/{server.process.pid}/oom_score_adj") as file:
            return int(file.read()) - own

    client = server.client()
    assert score() == 5
    assert client("CONFIG", "SET", "oom-score-adj-values", "15 6 7") == "OK"
    assert score() == 15
    assert client("CONFIG", "SET", "oom-score-adj", "no") == "OK"
    assert score() == 0


def test_transparent_huge_pages_are_turned_off(server, client):
    with open(f"/proc/{server.process.pid}/status") as file:
        assert "THP_enabled:\t0" in file.read()
