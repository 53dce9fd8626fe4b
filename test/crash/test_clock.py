"""Steps the wall clock forward and backward by a day while the server runs.

No data may be lost and no timer may stall. As in Redis, keys that expired stay deleted. The preloaded library
shifted_clock.c applies the offset.
"""

import re
import time

import pytest

from support.placement import client_on, keys_of
from support.resp import encode, info_dict, persistence_info
from support.resting import wait_for_rest
from support.server import tool
from support.wait import wait_for_info, wait_until

DAY = 86400


@pytest.mark.parametrize("shards", [1, 4])
def test_the_next_command_sees_a_clock_step(new_server, set_clock, shards):
    """As in Redis 8.8, which reads the clock for each command."""
    client = new_server(shards=shards).client()
    for day in range(1, 21):
        assert client("SET", day, 0, "EX", 3600) == "OK"
        set_clock(day * DAY)
        assert client("GET", day) is None


def test_a_command_that_waited_for_a_busy_shard_runs_at_the_current_time(new_server, set_clock):
    """The step stands for any time that passes between a shard's poll and its inbox, such as a wait for a CPU."""
    server = new_server(shards=2, args={"busy-reply-threshold": 600000})
    reader, sleeper = client_on(server, 0), client_on(server, 1)
    (key,) = keys_of(1, 2)
    for day in (1, 2, 3):
        assert reader("SET", key, 0, "EX", 3600) == "OK"
        sleeper.send("EVAL", f"redis.log(redis.LOG_WARNING, 'running on day {day}') for i = 1, 3e7 do end", 1, key)
        wait_until(lambda: f"running on day {day}" in server.log())
        set_clock(day * DAY)
        assert reader("GET", key) is None
        assert sleeper.read() is None


@pytest.mark.parametrize("command, reply", [("BLPOP a b 0.2", None), ("XREAD BLOCK 200 STREAMS a $", None), ("WAIT 1 200", 0)])
def test_a_blocking_command_times_out_after_a_backward_clock_step(new_server, set_clock, command, reply):
    client = new_server(shards=2).client()
    set_clock(-DAY)
    assert client.pipeline(command) == [reply]


def test_a_clock_step_between_two_shards_loses_no_timeout(new_server, set_clock):
    """The key's shard blocks the client, and the client's shard sets the timer later."""
    server = new_server(shards=2, args={"visiting": "no"})
    clients, (key,) = [client_on(server, 0) for _ in range(20)], keys_of(1, 2)
    for client in clients:
        client.send_raw(encode("BLPOP", key, "0.001") * 200)
    for day in range(200):
        for number, client in enumerate(clients):
            set_clock(-day * DAY - number * 3600)
            assert client.read() is None


def test_a_pause_ends_after_a_backward_clock_step(new_server, set_clock):
    """Otherwise it would last a day, because CLIENT UNPAUSE waits too."""
    client = new_server(shards=2).client()
    assert client("CLIENT", "PAUSE", 500, "ALL") == "OK"
    set_clock(-DAY)
    assert client("SET", "a", 1) == "OK"


def test_a_forward_clock_step_ends_neither_a_pause_nor_a_blocking_command(new_server, set_clock):
    server = new_server(shards=1)
    client, blocked, writer = server.client(), server.client(), server.client()
    blocked.send("BLPOP", "list", 3600)
    wait_for_info(client, "clients", "blocked_clients", 1)
    assert client("CLIENT", "PAUSE", 3600_000, "WRITE") == "OK"
    set_clock(DAY)
    writer.send("RPUSH", "list", "a", "b")
    wait_for_info(client, "clients", "blocked_clients", 2)
    assert client.pipeline("LLEN list", "CLIENT UNPAUSE") == [0, "OK"]
    assert blocked.read() == [b"list", b"a"]


def lagging_subscriber(server, client):
    subscriber = server.client()
    subscriber("SUBSCRIBE", "channel")
    while client("PUBLISH", "channel", "x" * 1_000_000) and not re.search(rb"omem=[2-9]\d{6}", client("CLIENT", "LIST")):
        pass
    return subscriber


def test_a_forward_clock_step_closes_no_client_and_adds_to_no_duration(new_server, set_clock):
    """Only time that has passed counts. This goes beyond Redis, which measures these on the wall clock."""
    server = new_server(shards=2, args={"timeout": 3600, "client-output-buffer-limit": ["pubsub", 0, "100kb", 3600]})
    client, idle = server.client(), server.client()
    lagging_subscriber(server, client)
    assert idle("AUTH", "nobody", "x").code == "WRONGPASS"
    assert client.do("HOTKEYS START METRICS 1 CPU DURATION 3600") == "OK"
    set_clock(DAY)
    assert client("BLPOP", "nothing", 0.25) is None  # the shards check their clients meanwhile
    assert client("PUBLISH", "channel", "x") == 1 and idle("PING") == "PONG"
    assert client("CLIENT", "KILL", "MAXAGE", 3600) == 0
    assert info_dict(client("INFO"))["uptime_in_days"] == "0"
    (denial,) = client("ACL", "LOG")
    assert float(denial[denial.index(b"age-seconds") + 1]) < 3600
    assert client("HOTKEYS", "STOP") == "OK"


@pytest.mark.parametrize("limit", [("timeout", 1), ("client-output-buffer-limit", "pubsub 0 100kb 1")], ids=lambda limit: limit[0])
def test_a_client_is_closed_in_time_after_a_backward_clock_step(new_server, set_clock, limit):
    """Otherwise it would stay for a day."""
    server = new_server(args={"client-output-buffer-limit": ["pubsub", 0, "100kb", 3600]})
    client = server.client()
    if limit[0] == "timeout":
        assert server.client()("PING") == "PONG"
    else:
        lagging_subscriber(server, client)
    set_clock(-DAY)
    assert client("CONFIG", "SET", *limit) == "OK"
    client.close()

    def is_alone():
        with server.client() as observer:
            return info_dict(observer("INFO", "clients"))["connected_clients"] == "1"
    wait_until(is_alone)


@pytest.mark.axes("policy")
@pytest.mark.parametrize("policy", ["always", "everysec"])
def test_aof_is_unaffected_by_clock_steps(new_server, set_clock, policy):
    server = new_server(shards=2, args={"appendonly": "yes", "appendfsync": policy})
    client = server.client()
    assert client("MSET", "forever", 0, "n", 0) == "OK"
    assert client("SET", "hour", 0, "EX", 3600) == client("SET", "month", 0, "EX", 30 * DAY) == "OK"
    ends = client("EXPIRETIME", "month")
    for number, days in enumerate((1, -1, 2, 0), 1):
        set_clock(days * DAY)
        assert client("INCR", "n") == number
        assert client("WAITAOF", 1, 0, 0) == [1, 0]
        assert client("MGET", "forever", "hour", "month") == [b"0", None, b"0"]
        if number % 2:
            assert "started" in client("BGREWRITEAOF")
            wait_until(lambda: persistence_info(client)["aof_rewrite_in_progress"] == "0")
            assert persistence_info(client)["aof_last_bgrewrite_status"] == "ok"
        server.kill()
        server.start(shards=(3, 1, 7, 2)[number - 1])
        client = server.client()
        assert client("MGET", "n", "forever", "hour", "month") == [b"%d" % number, b"0", None, b"0"]
        assert client("EXPIRETIME", "month") == ends


def test_save_points_trigger_after_a_backward_clock_step(new_server, set_clock):
    server = new_server(shards=2, args={"save": "1 1"})
    client = server.client()
    set_clock(-DAY)
    assert client("SET", "a", 1) == "OK"
    wait_until(lambda: persistence_info(client)["rdb_changes_since_last_save"] == "0")
    server.kill()
    server.start()
    assert server.client()("GET", "a") == b"1"


def test_aof_can_be_truncated_to_a_timestamp(new_server, set_clock):
    """Writes once on each of four days, then truncates day by day. A shard count change after day two starts a new
    AOF generation.
    """
    now = int(time.time())
    server = new_server(start=False, args={"appendonly": "yes", "aof-timestamp-enabled": "yes"})
    for day, shards in enumerate((2, 2, 3, 3)):
        set_clock(day * DAY)
        server.start(shards=shards)
        assert server.client()("MSET", "day", day, "other", day) == "OK"
        assert server.terminate() == 0
    data_dir = server.data_dir / "appendonlydir"
    assert "no later timestamp" in tool("--cut-aof", now + 4 * DAY, data_dir)
    for day in (2, 1, 0):
        assert ".whole" in tool("--cut-aof", now + day * DAY + 3600, data_dir)
        assert "No errors found" in tool("--check-aof", data_dir)
        set_clock(day * DAY)
        server.start()
        assert server.client()("MGET", "day", "other") == [b"%d" % day] * 2
        assert server.terminate() == 0
    assert "begins after that time" in tool("--cut-aof", now - DAY, data_dir, code=1)
    assert "Unix time" in tool("--cut-aof", "yesterday", data_dir, code=2)
    assert "in seconds" in tool("--cut-aof", now * 1000, data_dir, code=2)


def end_with_one_marker(data_dir):
    last_lines = [path.read_bytes().splitlines()[-1].split() for path in data_dir.glob("*.seg")]
    return all(words[:1] == [b"#m"] for words in last_lines) and len({tuple(words[4:5]) for words in last_lines}) == 1


@pytest.mark.axes("shard_count")
@pytest.mark.parametrize("shard_count", [1, 3])
def test_a_cut_drops_later_writes_that_no_marker_follows(new_server, set_clock, shard_count):
    """As after a crash. Redis 8.8 puts a timestamp before the writes, and so drops them too."""
    set_clock(-DAY)
    server = new_server(shards=shard_count, args={"appendonly": "yes", "aof-timestamp-enabled": "yes"})
    client, data_dir = server.client(), server.data_dir / "appendonlydir"
    assert client("MSET", "a", 1, "b", 2) == "OK"
    wait_until(lambda: end_with_one_marker(data_dir))
    set_clock(0)
    assert client("FLUSHALL") == "OK"
    server.kill()
    assert "no later timestamp" in tool("--cut-aof", int(time.time()) + 60, data_dir)
    assert ".whole" in tool("--cut-aof", int(time.time()) - 3600, data_dir)
    assert server.start().client()("MGET", "a", "b") == [b"1", b"2"]


def test_a_cut_fails_if_the_last_writes_have_no_timestamps(new_server):
    server = new_server(shards=2, args={"appendonly": "yes", "aof-timestamp-enabled": "yes"})
    assert server.client().pipeline("SET a 1", "CONFIG SET aof-timestamp-enabled no", "FLUSHALL") == ["OK"] * 3
    assert server.terminate() == 0
    assert "was off are kept" in tool("--cut-aof", int(time.time()), server.data_dir / "appendonlydir", code=1)


def test_a_cut_between_generations_reports_writes_without_timestamps(new_server, set_clock):
    """A new shard count begins a generation, which is dropped whole."""
    server = new_server(shards=1, args={"appendonly": "yes"})
    assert server.client()("SET", "a", 1) == "OK" and server.terminate() == 0
    set_clock(DAY)
    server.start(shards=2, args={"aof-timestamp-enabled": "yes"})
    assert server.client()("SET", "a", 2) == "OK" and server.terminate() == 0
    output = tool("--cut-aof", int(time.time()) - 3600, server.data_dir / "appendonlydir")
    assert "was off are kept" in output


@pytest.mark.not_with("flash", reason="waits for shards that never wake, but with a tier each ticks once a second")
@pytest.mark.slow
@pytest.mark.axes("policy")
@pytest.mark.parametrize("policy", ["allkeys-lfu", "allkeys-auto"])
def test_the_keys_of_sleeping_shards_age_for_eviction(new_server, set_clock, policy):
    server = new_server(shards=32, args={"hz": 2, "maxmemory": "1gb", "maxmemory-policy": policy})
    client, value = server.client(), "x" * 8000
    for i in range(2000):
        client.pipeline(("SET", i, value), ("TOUCH", i))
    client("CONFIG", "SET", "maxmemory", int(info_dict(client("INFO", "memory"))["used_memory"]) + 300000)
    wait_for_rest(server, awake=[server], hz=2)
    set_clock(DAY)
    keys = [f"{{tag}}{i}" for i in range(600)]
    assert all(client("SET", key, value) == "OK" for key in keys)
    assert client("EXISTS", *keys) > 500
