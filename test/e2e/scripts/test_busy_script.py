"""Long-running scripts and functions: BUSY replies, SCRIPT KILL, FUNCTION KILL and shutdown."""

import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from support import stall
from support.metrics import start_with_metrics
from support.placement import client_on, keys_of, one_key_per_shard, owner
from support.replication import replicate_from
from support.resp import Closed, Error, Status, encode
from support.wait import let_time_pass, suspended, wait_until

BUSY = "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE."
BUSY_FUNCTION = BUSY.replace("SCRIPT KILL", "FUNCTION KILL")
THRESHOLD = {"busy-reply-threshold": "50"}
LIBRARY = "#!lua name=lib\nredis.register_function('forever', function(keys, args) while true do end end)"
FOREVER = "while true do end"


@pytest.fixture(params=[(shards, backend) for shards in (1, 2, 7) for backend in ("io_uring", "epoll")],
                ids=lambda pair: f"{pair[0]}-{pair[1]}")
def kind(request):
    return {"shards": request.param[0], "backend": request.param[1], "args": THRESHOLD}


def await_busy(client, *command):
    """Polls until the server replies BUSY."""
    return wait_until(lambda: isinstance(reply := client(*command), Error) and reply.startswith("BUSY") and reply)


def await_log(server, words):
    wait_until(lambda: words in server.log())


@pytest.mark.parametrize("text, keys", [
    (FOREVER, ["key"]),
    (FOREVER, ["key", *"abcdefgh"]),  # cross-shard keys: commands that arrive before the busy threshold wait for them
    ("while true do pcall(redis.call, 'get', KEYS[1]) end", ["key"]),
    ("while true do redis.pcall('get', 'k' .. math.random(100)) end", ["key"]),  # global transaction
], ids=["key", "keys", "get", "everywhere"])
def test_every_client_gets_busy_and_can_kill_the_script(new_server, kind, text, keys):
    server = new_server(**kind)
    runner, *others = [server.client() for _ in range(9)]
    assert others[0]("SCRIPT", "KILL") == "NOTBUSY No scripts in execution right now."
    runner.send("EVAL", text, len(keys), *keys)
    reader = server.client()
    assert await_busy(reader, "MGET", *keys) == BUSY
    for client in others:
        client.send("GET", "key")
    for client in others:
        assert client.reply() in (BUSY, None)
        assert await_busy(client, "GET", "key") == BUSY
        assert client("PING") == BUSY
    new_client = server.client()
    assert new_client("GET", "key") == BUSY
    assert new_client("SCRIPT", "KILL") == Status("OK")
    assert "Script killed by user with SCRIPT KILL..." in runner.reply()
    for client in [runner, new_client, *others]:
        assert client("GET", "key") is None
    assert new_client("SCRIPT", "KILL") == "NOTBUSY No scripts in execution right now."


def test_a_busy_function_requires_function_kill(new_server, kind):
    server = new_server(**kind)
    runner, other = server.client(), server.client()
    other("FUNCTION", "LOAD", LIBRARY)
    runner.send("FCALL", "forever", 1, "key", "word")
    assert await_busy(other, "GET", "key") == BUSY_FUNCTION
    assert other("SCRIPT", "KILL") == BUSY_FUNCTION
    running = other("FUNCTION", "STATS")[1]
    assert running[:4] == [b"name", b"forever", b"command", [b"FCALL", b"forever", b"1", b"key", b"word"]]
    assert running[4] == b"duration_ms" and running[5] >= 50
    assert other("FUNCTION", "KILL") == Status("OK")
    assert "Script killed by user" in runner.reply()
    assert other("FUNCTION", "STATS")[1] is None


LINES = [
    "PING", "GET key", "GET", "NOSUCH a b", "INFO", "CLIENT ID", "SUBSCRIBE a", "FUNCTION STATS", "FUNCTION KILL", "SHUTDOWN",
    "SHUTDOWN SAVE", "SHUTDOWN NOSAVE SAVE", "SHUTDOWN ABORT", "AUTH user secret", "HELLO 9", "MULTI", "SET key v", "EXEC",
    "MULTI", "DISCARD", "DISCARD", "MULTI", "UNWATCH", "SCRIPT KILL", "MULTI", "EXEC", "EXEC", "UNWATCH", "RESET", "EVAL x 0",
]


def replies_while_busy(server, runner_line, lines, is_pipelined=False):
    runner, client = server.client(), server.client()
    client("FUNCTION", "LOAD", LIBRARY)
    runner.send(*runner_line)
    await_busy(client, "GET", "key")
    replies = [client(*line.split()) for line in lines]
    pipeline = server.client()
    replies += pipeline.pipeline(*lines) if is_pipelined else [pipeline.do(line) for line in lines]
    replies.append(client("QUIT"))
    with pytest.raises((Closed, OSError)):
        client("PING")
    replies.append(pipeline(runner_line[0] == "EVAL" and "SCRIPT" or "FUNCTION", "KILL"))
    replies.append(runner.reply())
    return [repr(reply) for reply in replies]


@pytest.mark.own_shards("needs its keys or clients on certain shards")
@pytest.mark.parametrize("backend", ["io_uring", "epoll"])
@pytest.mark.parametrize("line", [("EVAL", FOREVER, 1, "key"), ("FCALL", "forever", 1, "key")], ids=["script", "function"])
def test_busy_replies_match_redis(new_server, reference, backend, line):
    lines = [text for text in LINES if line[0] == "EVAL" or text != "FUNCTION STATS" and text != "FUNCTION KILL"]
    expected = reference(line[0], [line, lines], lambda redis: replies_while_busy(redis, line, lines), args=THRESHOLD)
    assert replies_while_busy(new_server(shards=1, backend=backend, args=THRESHOLD), line, lines, is_pipelined=True) == expected


def test_input_that_the_busy_shard_reads_from_the_caller_runs_after_the_script(new_server):
    server = new_server(shards=1, args=THRESHOLD)
    runner, killer = server.client(), server.client()
    runner.send("EVAL", FOREVER, 1, "key")
    await_busy(killer, "GET", "key")
    runner.send("INCR", "key")
    assert killer("GET", "key") == BUSY  # the shard has polled its sockets again
    assert killer("SCRIPT", "KILL") == Status("OK")
    assert "Script killed" in runner.reply()
    assert runner.reply() == 1


def test_input_received_while_busy_stays_in_order(new_server, kind):
    """Covers partial commands, the caller's pipeline, connects and disconnects, and input that exceeds the buffers."""
    server = new_server(**kind)
    runner, half, gone, killer = [server.client() for _ in range(4)]
    words = b"x" * 300_000
    runner.send("EVAL", "while true do end", 1, "key", words)
    await_busy(killer, "GET", "key")
    runner.send("SET", "key", "1")
    half.send_raw(b"*3\r\n$3\r\nSET\r\n$3\r\nkey\r\n$600000\r\n" + words)
    gone.send("SCRIPT", "KILL", "too", "many")
    gone.close()
    for i in range(40):
        with server.client() as short_lived:
            assert short_lived("SET", "key", words) == BUSY
            assert short_lived("AUTH", "nobody", "nothing").startswith("WRONGPASS")
    runner.send("APPEND", "key", "2")
    assert killer("SCRIPT", "KILL") == Status("OK")
    assert "Script killed" in runner.reply()
    assert runner.reply() == Status("OK")
    assert runner.reply() == 2
    half.send_raw(words + b"\r\n")
    assert half.reply() == Status("OK")
    assert runner("STRLEN", "key") == 600_000


def test_a_busy_script_in_a_transaction(new_server, kind):
    server = new_server(**kind)
    runner, killer = server.client(), server.client()
    for line in (("MULTI",), ("SET", "a", "1"), ("SELECT", "0"), ("EVAL", FOREVER, 0), ("SET", "b", "2"), ("EXEC",)):
        runner.send(*line)
    assert await_busy(killer, "GET", "a") == BUSY
    assert killer("SCRIPT", "KILL") == Status("OK")
    assert [runner.reply() for _ in range(5)] == [Status("OK")] + [Status("QUEUED")] * 4
    first, _, error, last = runner.reply()
    assert (first, last) == (Status("OK"), Status("OK")) and "Script killed" in error
    assert killer("MGET", "a", "b") == [b"1", b"2"]


def test_only_shutdown_stops_a_script_that_has_written(new_server, kind):
    """Recovery restores all earlier acknowledged writes and none of the script's."""
    server = new_server(**{**kind, "args": {**THRESHOLD, "appendonly": "yes", "appendfsync": "always"}})
    runner, other = server.client(), server.client()
    assert other("SET", "before", "1") == Status("OK")
    runner.send("EVAL", "redis.call('set', KEYS[1], 1) while true do end", 1, "key")
    await_busy(other, "GET", "key")
    assert other("SCRIPT", "KILL").startswith("UNKILLABLE Sorry the script already executed write commands against the dataset.")
    assert other("GET", "key") == BUSY
    assert other("SHUTDOWN") == BUSY
    other.send("SHUTDOWN", "NOSAVE")
    assert server.wait_for_exit() == 0
    client = server.start().client()
    assert client("MGET", "before", "key") == [b"1", None]


def test_a_script_that_has_written_runs_to_completion(new_server, set_clock, kind):
    server = new_server(**kind)
    runner, other = server.client(timeout=30), server.client(timeout=30)
    text = "redis.call('set', KEYS[1], 1) while os.clock() < 1000 do end return 'end'"
    runner.send("EVAL", text, 1, "key")
    await_log(server, "Slow script detected")
    assert other("GET", "key") == BUSY
    set_clock(cpu_seconds=1000)
    assert runner.reply() == b"end" and other("GET", "key") == b"1"


def test_shutdown_stops_a_script_that_has_not_written(new_server, kind):
    server = new_server(**kind)
    runner, other = server.client(), server.client()
    runner.send("EVAL", FOREVER, 1, "key")
    await_busy(other, "GET", "key")
    other.send("SHUTDOWN", "NOSAVE")
    assert server.wait_for_exit() == 0


BEGIN = "redis.log(redis.LOG_WARNING, 'it has begun') "
BUSY_ARGS = {"busy-reply-threshold": "200"}


def start_endless_script(server, text=FOREVER):
    """Starts an endless script that has not yet reached the busy threshold."""
    runner = server.client()
    runner.send("EVAL", BEGIN + text, 1, "key")
    await_log(server, "it has begun")
    return runner


@pytest.mark.parametrize("text, save", [(FOREVER, ""), (FOREVER, "900 1"), ("redis.call('set', KEYS[1], 1) " + FOREVER, "900 1")],
                         ids=["reads", "reads-saved", "writes"])
def test_a_signal_waits_for_the_script_but_a_following_sigint_does_not(new_server, reference, text, save):
    def end(server, tolerated=()):
        """Returns the reply that clients get after the signal, and the exit status."""
        start_endless_script(server, text)
        server.process.send_signal(signal.SIGTERM)
        other = server.client()
        received = [await_busy(other, "GET", "key"), await_busy(server.client(), "PING")]
        server.process.send_signal(signal.SIGTERM)
        try:
            received.append(other("SCRIPT", "KILL"))
        except tolerated:  # once the script is killed, Redis 8.8 may exit before it has sent the reply
            received.append("OK")
        if received[-1].startswith("UNKILLABLE"):
            received.append(other("GET", "key"))
            server.process.send_signal(signal.SIGINT)
        return [received, server.wait_for_exit()]

    args = {**BUSY_ARGS, "save": save}
    expected = reference(f"signal {text} {save}", args, lambda redis: end(redis, Closed), args=args)
    assert end(new_server(shards=2, args=args)) == expected


def test_shutdown_by_signal_can_be_aborted(new_server):
    server = new_server(shards=1, args=THRESHOLD)
    runner, other = start_endless_script(server), server.client()
    await_busy(other, "PING")
    server.process.send_signal(signal.SIGTERM)
    await_log(server, "Received SIGTERM")
    assert other("SHUTDOWN", "ABORT") == Status("OK")
    assert other("SHUTDOWN", "ABORT") == "ERR No shutdown in progress."
    assert other("SCRIPT", "KILL") == Status("OK")
    assert "Script killed" in runner.reply()
    assert other("PING") == Status("PONG")


def test_shutdown_sent_before_the_busy_threshold(new_server):
    server = new_server(shards=2, args=BUSY_ARGS)
    clients = [server.client() for _ in range(2)]
    start_endless_script(server)
    for client in clients:
        client.send("SHUTDOWN")
    assert [client.reply() for client in clients] == [BUSY] * 2
    clients[0].send("SHUTDOWN", "NOSAVE")
    assert server.wait_for_exit() == 0


@pytest.mark.parametrize("fsync", ["everysec", "always"])
def test_an_earlier_reply_is_not_delayed_by_a_writing_script(new_server, fsync):
    """One event loop iteration replies to a reader and runs the script. The kernel may report the sockets in either direction."""
    server = new_server(shards=1, args={**THRESHOLD, "appendonly": "yes", "appendfsync": fsync})
    first, writer, last = clients = [server.client() for _ in range(3)]
    stall.settle(*clients)
    stall.wait_until_idle(server)
    with suspended(server):
        first.send("GET", "key")
        writer.send("EVAL", "redis.call('set', KEYS[1], 1) " + FOREVER, 1, "key")
        last.send("GET", "key")
    assert {first.reply(), last.reply()} == {None, BUSY}
    last.send("SHUTDOWN", "NOSAVE")
    server.wait_for_exit()


def assert_writes_continue(client, key):
    until = time.monotonic() + 1.5
    while time.monotonic() < until:  # a stalled AOF would be detected after one second
        wait_until(lambda: client("SET", key, "1") == Status("OK"))  # BUSY while a shard is starved of CPU


@pytest.mark.not_with("flash", reason="reads beside a busy script, when a request that would wait gets BUSY")
@pytest.mark.axes("before", "fsync", "text")
@pytest.mark.parametrize("fsync", ["everysec", "always"])
@pytest.mark.parametrize("text", ["", "redis.call('set', KEYS[1], 1) "], ids=["reads", "writes"])
@pytest.mark.parametrize("before", [0, 100], ids=["new", "known"])  # another shard's thread runs a script only if it was fast before
def test_writes_concurrent_with_a_busy_script_survive_a_crash(new_server, fsync, text, before):
    """Includes a write that directly precedes the script on its shard.

    The runner first collects its replies from the other shards. Another shard's thread may run the script, and if that
    shard still has commands of the runner queued, it cannot take epoch markers and all writes get BUSY."""
    text += "while ARGV[1] == 'forever' do end"
    server = new_server(shards=3, args={**THRESHOLD, "appendonly": "yes", "appendfsync": fsync})
    keys = [f"k{i}" for i in range(30)]
    runner, *others = [server.client() for _ in range(7)]
    runner.pipeline(*[("EVAL", text, 1, "other", "once")] * before, ("DEL", "other"))
    assert runner.pipeline(*[("SET", key, "0") for key in keys]) == [Status("OK")] * len(keys)
    runner.send_raw(encode("SET", "{key}last", "0") + encode("EVAL", text, 1, "key", "forever"))
    await_busy(others[0], "GET", "key")
    other = next(client for client in others if b"0" in [client("GET", key) for key in ("k0", "k2")])  # its thread is not running the script
    written = [key for key in keys if other("SET", key, "1") == Status("OK")]
    assert len(written) > 5
    if fsync == "everysec":
        assert_writes_continue(other, written[0])
    runner.close()
    server.kill()
    client = server.start().client()
    for key in keys:
        assert client("GET", key) == (b"1" if key in written else b"0"), key
    assert client("GET", "{key}last") in ({b"0"} if fsync == "everysec" else {b"0", None})  # it was not acknowledged
    assert client("GET", "key") is None


@pytest.mark.axes("cause")
@pytest.mark.parametrize("cause", ["metrics", "BGREWRITEAOF"])
def test_background_messages_do_not_hold_back_markers_during_a_busy_script(new_server, cause):
    """Their messages, a latency probe or the completion of a file operation, wait for the script. Epoch markers do not."""
    options = {"shards": 2, "args": {**THRESHOLD, "appendonly": "yes"}}
    server = start_with_metrics(new_server, **options) if cause == "metrics" else new_server(**options)
    runner, other = client_on(server, 0), client_on(server, 1)
    [busy_key], [key] = keys_of(0, 2), keys_of(1, 2)
    with stall.thread_stalled(server, "basalt-files"):
        assert cause == "metrics" or isinstance(runner(cause), Status)
        runner.send("EVAL", FOREVER, 1, busy_key)
        await_busy(other, "GET", busy_key)
    assert_writes_continue(other, key)
    assert other("SCRIPT", "KILL") == Status("OK")
    assert isinstance(runner.reply(), Error)
    wait_until(lambda: b"_in_progress:1" not in other("INFO", "persistence"))
    assert b"_status:err" not in other("INFO", "persistence")
    server.kill()
    assert server.start(args={"metrics-port": 0}).client()("GET", key) == b"1"


def test_a_crash_loses_at_most_one_second_of_acknowledged_writes(new_server):
    """A script below the busy threshold blocks epoch markers on its shard, so writes on other shards stall after one
    second.
    """
    server = new_server(shards=2, args={"appendonly": "yes", "appendfsync": "everysec", "busy-reply-threshold": "30000"})
    client = client_on(server, owner("k2", 2))  # the script runs on the other shard
    start_endless_script(server)
    answered = [time.monotonic()]
    client.send("SET", "k2", 0)
    while not client.is_silent(0.4):
        assert client.reply() == Status("OK")
        answered.append(time.monotonic())
        assert answered[-1] < answered[0] + 30, "writes did not stall"
        client.send("SET", "k2", len(answered) - 1)
    server.kill()
    known = int(server.start().client()("GET", "k2") or -1)
    lost = answered[known + 2:-1]  # from the reply to the first lost write until the last one was sent
    assert not lost or lost[-1] - lost[0] < 2


@pytest.mark.parametrize("earlier", [["MULTI", "DBSIZE", "EXEC"], ["RPOPLPUSH a b"]], ids=["global", "lent"])
def test_a_script_that_waited_for_a_transaction_becomes_busy(new_server, earlier):
    """It runs from the message that unlocks its key, which has been freed by then. ASan detects a use of it."""
    server = new_server(shards=2, args=THRESHOLD)
    runner, other = server.client(), server.client()
    for key in "ab":  # one of each shard
        runner.send_raw(b"".join(encode(*line.split()) for line in earlier) + encode("EVAL", FOREVER, 1, key))
        assert await_busy(other, "GET", key) == BUSY
        assert other("SCRIPT", "KILL") == Status("OK")
        assert "Script killed by user" in [runner.reply() for _ in range(len(earlier) + 1)][-1]


def test_a_script_with_few_slow_commands_becomes_busy(new_server):
    server = new_server(shards=2, args=THRESHOLD)
    runner, other = server.client(), server.client()
    runner("SETRANGE", "big", 64_000_000, "x")
    runner.send("EVAL", "while true do redis.call('bitcount', KEYS[1]) end", 1, "big")
    assert await_busy(other, "STRLEN", "big") == BUSY
    assert other("SCRIPT", "KILL") == Status("OK")
    assert "Script killed by user with SCRIPT KILL..." in runner.reply()


@pytest.mark.own_shards("needs its keys or clients on certain shards")
def test_earlier_pipeline_replies_are_sent_while_a_script_runs(new_server):
    """The script runs on the connection's own shard, and then on the other."""
    server = new_server(shards=2, args=THRESHOLD)
    client, other, keys = client_on(server, 0), client_on(server, 1), one_key_per_shard(2)
    for here, there, early in ((*keys, 2), (*keys[::-1], 1)):
        client.send_raw(b"".join(encode(*words) for words in (("GET", there), ("GET", here), ("EVAL", FOREVER, 1, here))))
        assert [client.reply() for _ in range(early)] == [None] * early
        assert await_busy(other, "GET", here) == BUSY and other("SCRIPT", "KILL") == Status("OK")
        assert [client.reply() for _ in range(2 - early)] == [None] * (2 - early)
        assert "Script killed by user" in client.reply()


# ---- before the threshold: the replies are those of Redis 8.8.0 ----

LATE = {"busy-reply-threshold": "400"}
# The log line tells the test that the script has run for a while, but not up to the threshold.
ANNOUNCED = "for i = 1, 1e7 do end redis.log(redis.LOG_WARNING, 'is running') "


def start_forever(new_server, is_function=False, keys=("key",)):
    """Returns the script's client and twelve others, the first of them on shard 2."""
    server = new_server(shards=4, args=LATE)
    runner, *others = [server.client() for _ in range(12)]
    others.insert(0, client_on(server, 2))
    runner("FUNCTION", "LOAD", LIBRARY.replace("while", ANNOUNCED + "while"))
    runner.send(*(("FCALL", "forever") if is_function else ("EVAL", ANNOUNCED + FOREVER)), len(keys), *keys)
    await_log(server, "is running")
    return runner, others


@pytest.mark.axes("family")
@pytest.mark.parametrize("family", ["SCRIPT", "FUNCTION"])
def test_an_early_kill_waits_for_the_threshold_on_another_shard(new_server, family):
    runner, (killer, *_) = start_forever(new_server, family == "FUNCTION", keys_of(1, 4)[:1])
    assert killer(family, "KILL") == "OK"
    assert "Script killed by user" in runner.reply()


def test_an_early_function_stats_shows_the_function(new_server):
    _, others = start_forever(new_server, True)
    for client in others[:4]:
        client.send("FUNCTION", "STATS")
    assert [client.reply()[1][:2] for client in others[:4]] == [[b"name", b"forever"]] * 4


@pytest.mark.parametrize("keys", [["a"], ["a", "b"]], ids=["one shard", "lent keys"])
def test_early_commands_for_several_shards_get_busy_and_change_nothing(new_server, keys):
    runner, (killer, *others) = start_forever(new_server, keys=keys)
    lines = ["FLUSHDB", "FLUSHALL", "SWAPDB 0 1", "MSET a 1 b 1 c 1", "DEL a b", "RENAME b a", "INFO", "CONFIG SET maxmemory 1gb", "CLIENT LIST"]
    for client, line in zip(others, lines):
        client.send(*line.split())
    others[-1].send_raw(b"MULTI\r\nSET a 1\r\nSET b 1\r\nEXEC\r\n")
    others[-2].send_raw(b"EXISTS c\r\nMSET a 1 b 1 c 1\r\n")
    assert [client.reply() for client, _ in zip(others, lines)] == [BUSY] * len(lines)
    assert [others[-2].reply() for _ in range(2)][-1] == BUSY
    assert [others[-1].reply() for _ in range(4)][-1].code == "EXECABORT"
    assert killer("SCRIPT", "KILL") == "OK" and "killed" in runner.reply()
    wait_until(lambda: killer("DBSIZE") == 0)


@pytest.mark.parametrize("has_replica", [False, True], ids=["alone", "writes wait"])
def test_a_pipeline_that_must_wait_for_a_script_does_not_begin(new_server, has_replica):
    """Otherwise other clients would get in between its commands."""
    server = new_server(shards=3, args=stall.ARGS | {"busy-reply-threshold": 600000, "move-clients": "no", "repl-diskless-sync-delay": 0})
    (slow,), (free,) = keys_of(1, 3), keys_of(2, 3)
    read = [("GET", free)]
    waiting = [[("PING",)], [("COPY", free, slow)], [("MGET", free, slow)], [("MULTI",), ("GET", slow), ("EXEC",)]]
    if has_replica:
        replica = new_server(shards=1).client()
        replicate_from(replica, server.port)
        waiting = [[("EVAL_RO", "return 1", 1, free)], [("DEL", free)]]
    pipelines = [before + commands + read for commands in waiting for before in (read, read * 40)]
    runner, observer, probe, *clients = [client_on(server, shard) for shard in [1] + [0] * (2 + len(pipelines))]
    for client in clients:
        client.pipeline(*read * 300)  # an old connection

    def is_waiting(client, commands):
        client.send_raw(b"".join(encode(*command) for command in commands))
        for _ in range(4):
            observer("GET", free)
        return client.is_silent(0.001)

    runner.send("EVAL", FOREVER, 1, slow)
    wait_until(lambda: is_waiting(probe, waiting[0]) or not probe.reply())
    assert [commands for client, commands in zip(clients, pipelines) if not is_waiting(client, commands)] == []
    assert observer.pipeline(*read, ("MGET", free, *keys_of(0, 3)))[-1] == [None, None]
    server.kill()


@pytest.mark.parametrize("line", ["INFO", "MEMORY STATS", "CLIENT LIST", "SLOWLOG LEN", "PUBSUB CHANNELS"])
def test_a_report_in_the_first_milliseconds_of_a_script_does_not_wait_for_its_end(new_server, line):
    """The report may also come before the script, or find it slow already, so there are several rounds."""
    server = new_server(shards=4, args=THRESHOLD)
    runner, other, killer = client_on(server, 1), client_on(server, 2), client_on(server, 3)
    key = keys_of(1, 4)[0]
    for _ in range(5):
        runner.send("EVAL", FOREVER, 1, key)
        let_time_pass(0.001, "the script has begun, but does not count as slow yet")
        other.send(*line.split())
        reply = other.reply()
        assert reply == BUSY or not isinstance(reply, Error)
        await_busy(killer, "GET", key)
        assert killer("SCRIPT", "KILL") == "OK" and "killed" in runner.reply()


def test_a_report_behind_its_own_clients_busy_script_waits(new_server):
    server = new_server(shards=4, args=THRESHOLD)
    runner, killer, key = client_on(server, 2), client_on(server, 3), keys_of(1, 4)[0]
    runner.send_raw(encode("EVAL", FOREVER, 1, key) + encode("INFO", "errorstats"))
    await_busy(killer, "GET", key)
    assert killer("SCRIPT", "KILL") == "OK" and "killed" in runner.reply()
    assert b"errorstat_ERR" in runner.reply()


def test_an_early_kill_spares_a_script_that_ends_before_the_threshold(new_server):
    server = new_server(shards=4, args={"busy-reply-threshold": 600000})
    runner, *others = [server.client() for _ in range(5)]
    runner.send("EVAL", ANNOUNCED + "for i = 1, 2e7 do end return 7", 1, "key")
    await_log(server, "is running")
    assert [client("SCRIPT", "KILL").code for client in others] == ["NOTBUSY"] * 4
    assert runner.reply() == 7


def test_a_stream_of_scripts_does_not_starve_script_kill(new_server):
    server = new_server(shards=4, args={"busy-reply-threshold": 600000})
    killer, is_done = server.client(), threading.Event()

    def keep_busy(client, key):
        while not is_done.is_set():
            client("EVAL", ANNOUNCED.replace("1e7", "2e6"), 1, key)

    with ThreadPoolExecutor(9) as threads:
        try:
            for key in "abc" * 3:
                threads.submit(keep_busy, server.client(), key)
            wait_until(lambda: server.log().count("is running") > 9)
            assert killer("SCRIPT", "KILL").code == "NOTBUSY"
        finally:
            is_done.set()


def test_a_pipeline_that_was_waiting_for_a_reply_can_kill_a_script_on_its_shard(new_server):
    """Redis 8.8 keeps serving every connection but the script's own."""
    server = new_server(shards=2, args=THRESHOLD | stall.ARGS)
    watchdog, script, other = (client_on(server, 0) for _ in range(3))
    with stall.stalled(server, 1):
        watchdog.send_raw(encode("GET", keys_of(1, 2)[0]) + encode("SCRIPT", "KILL"))
        stall.settle(other)
        script.send("EVAL", FOREVER, 0)
        await_busy(other, "GET", keys_of(0, 2)[0])
    assert (watchdog.reply(), watchdog.reply()) == (None, "OK")
    assert "killed" in script.reply()


@pytest.mark.own_shards("needs its keys or clients on certain shards")
def test_an_info_that_has_waited_for_another_shard_gets_busy(new_server):
    """Its own shard has begun the script meanwhile. Redis 8.8 also refuses INFO during a script."""
    server = new_server(shards=2, args=THRESHOLD | stall.ARGS)
    writer, monitor, caller, admin = (client_on(server, 0) for _ in range(4))
    with stall.stalled(server, 1):
        writer.send("SET", *keys_of(1, 2), 1)
        stall.settle(admin)
        monitor.send("INFO")
        stall.settle(admin)
        caller.send("EVAL", FOREVER, 1, *keys_of(0, 2))
        await_busy(admin, "PING")
    assert monitor.read() == BUSY
    assert admin("SCRIPT", "KILL") == "OK" and "killed" in caller.read()
