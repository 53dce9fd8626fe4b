"""A command that runs in slices, in parts or on other threads is recorded once, with its whole execution time.

Redis 8.8.0 runs each of these in one piece, so the slow log, the latency monitor, commandstats and the histograms agree.
Like Valkey 9.1, Basalt also names the client in the entries of a script's commands."""

import time

import pytest

from support.resp import Error, info_dict, pairs, split_line
from support.server import Server
from support.wait import let_time_pass, wait_for_info

KEYS = " ".join(f"k{i}" for i in range(12))


@pytest.fixture(scope="module", params=[1, 4, 16])
def node(request):
    with Server(shards=request.param, args={"slowlog-log-slower-than": 0, "enable-debug-command": "yes"}) as server:
        yield server


@pytest.fixture
def admin(node):
    client = node.client()
    client.pipeline("CONFIG SET save '' latency-monitor-threshold 1", "FLUSHALL", "SADD a 1 2", "SADD b 2 3", "RPUSH list 2 1")
    yield client
    node.close_clients()


def stats_of(admin, name):
    fields = info_dict(admin("INFO", "commandstats"))[f"cmdstat_{name}"]
    return {key: float(value) for key, value in (field.split("=") for field in fields.split(","))}


def new_client(node, admin):
    client = node.client()
    client("CLIENT", "SETNAME", "poller")
    address = dict(field.split(b"=", 1) for field in client("CLIENT", "INFO").split())[b"addr"]
    admin.pipeline("CONFIG RESETSTAT", "SLOWLOG RESET", "LATENCY RESET")
    return client, address


def check_once(admin, name, line, address):
    """Returns the duration in microseconds."""
    words = [word if isinstance(word, bytes) else word.encode() for word in split_line(line)]
    (entry,) = [e for e in admin("SLOWLOG", "GET", -1) if e[5] == b"poller" and e[3][0] == words[0]]
    assert entry[3:5] == [words, address]
    assert entry in admin("COMMANDLOG", "GET", -1, "SLOW")
    stats = stats_of(admin, name)
    assert stats["calls"] == 1 and abs(stats["usec"] - entry[2]) <= 1
    histogram = pairs(pairs(admin("LATENCY", "HISTOGRAM", name))[name.encode()])
    ((limit_us, count),) = pairs(histogram[b"histogram_usec"]).items()
    assert histogram[b"calls"] == count == 1 and limit_us >= min(entry[2], 500000) * 0.9
    return entry[2]


def observe(node, admin, name, line):
    client, address = new_client(node, admin)
    assert not isinstance(client.do(line), Error)
    return check_once(admin, name, line, address)


def cpu_us(admin):
    info = info_dict(admin("INFO", "cpu"))
    return (float(info["used_cpu_user"]) + float(info["used_cpu_sys"])) * 1e6


def latest_ms(admin):
    return {event[0]: event[3] for event in admin("LATENCY", "LATEST")}[b"command"]


@pytest.mark.axes("node")
def test_commands_on_a_large_database(node, admin):
    """Preemption only lengthens a duration, so the server's CPU time bounds it from below."""
    for name, line in [("debug", "DEBUG POPULATE 400000"), ("keys", "KEYS *nothing*"), ("scan", "SCAN 0 MATCH *nothing* COUNT 1000000"),
                       ("save", "SAVE")]:
        client, address = new_client(node, admin)
        before = cpu_us(admin)
        client.do(line)
        spent = cpu_us(admin) - before
        us = check_once(admin, name, line, address)
        assert latest_ms(admin) >= us // 1000 > 0
        is_parallel = name in ("debug", "save")  # the elapsed time of work on all shards
        assert us >= spent / 4 / (node.shards + 1 if is_parallel else 1), line


def test_every_way_of_running_gives_one_entry(node, admin):
    for name, line in [
        ("mset", f"MSET {KEYS}"), ("mget", f"MGET {KEYS}"), ("exists", f"EXISTS {KEYS}"), ("del", f"DEL {KEYS}"),
        ("sunionstore", "SUNIONSTORE c a b"), ("sort", "SORT list BY w_* STORE sorted"), ("dbsize", "DBSIZE"), ("randomkey", "RANDOMKEY"),
        ("eval", "EVAL \"return redis.call('SCARD', ARGV[1]) + redis.call('SCARD', ARGV[2])\" 0 a b"),
        ("subscribe", "SUBSCRIBE news"), ("publish", "PUBLISH news x"), ("replicaof", "REPLICAOF 127.0.0.1 1"),
        ("replicaof", "REPLICAOF NO ONE"), ("debug", "DEBUG RELOAD"), ("debug", "DEBUG SLEEP 0.01"), ("swapdb", "SWAPDB 0 1"),
        ("flushdb", "FLUSHDB"), ("flushall", "FLUSHALL"), ("bgsave", "BGSAVE"),
    ]:
        observe(node, admin, name, line)
    wait_for_info(admin, "persistence", "rdb_bgsave_in_progress", "0")
    admin("CONFIG", "SET", "save", "3600 1")
    observe(node, admin, "flushall", "FLUSHALL")  # waits for its save


@pytest.mark.parametrize("name, line, lines", [
    ("keys", "KEYS *", ["MULTI", "KEYS *", "EXEC"]),
    ("keys", "KEYS *", ["EVAL \"return redis.call('KEYS', '*')\" 0"]),
    ("smembers", "SMEMBERS a", ["EVAL \"redis.call('SMEMBERS', KEYS[1]) return redis.call('DBSIZE')\" 1 a"]),  # rolled back and rerun
])
def test_nested_commands_give_one_entry(node, admin, name, line, lines):
    client, address = new_client(node, admin)
    client.pipeline(*lines)
    check_once(admin, name, line, address)


def test_a_transaction_on_several_shards_is_one_sample(node, admin):
    client, _ = new_client(node, admin)
    client.pipeline("MULTI", *[f"SET {key} v" for key in KEYS.split()], "EXEC")
    assert list(pairs(pairs(admin("LATENCY", "HISTOGRAM", "exec")[1])[b"histogram_usec"]).values()) == [1]
    assert stats_of(admin, "exec")["usec"] >= stats_of(admin, "set")["usec"]
    assert [e[3][0] for e in admin("SLOWLOG", "GET", -1) if e[5] == b"poller"] == [b"SET"] * 12 + [b"MULTI"]


def test_arguments_of_a_split_command_are_truncated(node, admin):
    client, _ = new_client(node, admin)
    client("MSET", "long", "x" * 200, "empty", "", *range(40))
    (args,) = [e[3] for e in admin("SLOWLOG", "GET", -1) if e[5] == b"poller"]
    assert args == [b"MSET", b"long", b"x" * 128 + b"... (72 more bytes)", b"empty", b"", *[b"%d" % i for i in range(26)],
                    b"... (14 more arguments)"]


@pytest.mark.axes("node")
def test_migrate_includes_the_transfer(node, admin, new_server):
    target = new_server()
    other = target.client()
    other("CLIENT", "PAUSE", 60000, "WRITE")
    client, address = new_client(node, admin)
    line = f"MIGRATE 127.0.0.1 {target.port} a 0 60000"
    client.send(*line.split())
    wait_for_info(other, "clients", "blocked_clients", "1")
    let_time_pass(0.05, "the transfer takes this long")
    other("CLIENT", "UNPAUSE")
    assert client.reply() == "OK"
    assert check_once(admin, "migrate", line, address) >= 49000


def test_time_spent_blocked_is_not_counted(node, admin):
    client, address = new_client(node, admin)
    client.send("BLPOP", "x", "y", 0)
    wait_for_info(admin, "clients", "blocked_clients", "1")
    let_time_pass(0.05, "the client is blocked for this long")
    begun = time.monotonic()
    admin("RPUSH", "y", "v")
    assert client.reply() == [b"y", b"v"]
    serving_us = (time.monotonic() - begun) * 1e6
    assert check_once(admin, "blpop", "BLPOP x y 0", address) <= serving_us


def test_a_deferred_error_is_counted_once(node, admin):
    path = node.data_dir / "dump.rdb"
    path.unlink(missing_ok=True)
    path.mkdir()
    try:
        client, _ = new_client(node, admin)
        assert isinstance(client("SAVE"), Error) and isinstance(client("SHUTDOWN", "SAVE"), Error)
    finally:
        path.rmdir()
    for name in ("save", "shutdown"):
        assert (stats_of(admin, name)["calls"], stats_of(admin, name)["failed_calls"]) == (1, 1)
    assert info_dict(admin("INFO", "stats"))["total_error_replies"] == "2"
    assert admin("SAVE") == "OK"
