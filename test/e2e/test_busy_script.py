"""Scripts and functions that run for long: what other clients hear meanwhile, and how such a script is ended."""

import signal
import time

import pytest

from support.resp import Closed, Error, Status, encode
from support.server import redis_server
from support.wait import wait_until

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
    """Asks until the answer is that a script is busy."""
    deadline = time.monotonic() + 30
    while time.monotonic() < deadline:
        reply = client(*command)
        if isinstance(reply, Error) and reply.startswith("BUSY"):
            return reply
    raise AssertionError("nobody is busy")


def await_log(server, words):
    deadline = time.monotonic() + 30
    while words not in server.log():
        assert time.monotonic() < deadline, f"the log does not say: {words}"
        time.sleep(0.01)


@pytest.mark.parametrize("text, keys", [
    (FOREVER, ["key"]),
    (FOREVER, ["key", *"abcdefgh"]),  # lent by several shards: who asks before the script is known to be long waits for them
    ("while true do pcall(redis.call, 'get', KEYS[1]) end", ["key"]),
    ("while true do redis.pcall('get', 'k' .. math.random(100)) end", ["key"]),  # as all shards
], ids=["key", "keys", "get", "everywhere"])
def test_every_client_hears_of_a_busy_script_and_can_end_it(new_server, kind, text, keys):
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
    newcomer = server.client(timeout=8)
    assert newcomer("GET", "key") == BUSY
    assert newcomer("SCRIPT", "KILL") == Status("OK")
    assert "Script killed by user with SCRIPT KILL..." in runner.reply()
    for client in [runner, newcomer, *others]:
        assert client("GET", "key") is None
    assert newcomer("SCRIPT", "KILL") == "NOTBUSY No scripts in execution right now."


def test_a_busy_function_is_ended_by_its_own_command(new_server, kind):
    server = new_server(**kind)
    runner, other = server.client(timeout=8), server.client(timeout=8)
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


def answers_while_busy(server, runner_line, lines):
    runner, client = server.client(timeout=8), server.client(timeout=8)
    client("FUNCTION", "LOAD", LIBRARY)
    runner.send(*runner_line)
    await_busy(client, "GET", "key")
    answers = [client(*line.split()) for line in lines]
    pipeline = server.client(timeout=8)
    for line in lines:
        pipeline.send(*line.split())
    answers += [pipeline.reply() for _ in lines]
    answers.append(client("QUIT"))
    with pytest.raises((Closed, OSError)):
        client("PING")
    answers.append(pipeline(runner_line[0] == "EVAL" and "SCRIPT" or "FUNCTION", "KILL"))
    answers.append(runner.reply())
    return answers


@pytest.mark.parametrize("backend", ["io_uring", "epoll"])
@pytest.mark.parametrize("line", [("EVAL", FOREVER, 1, "key"), ("FCALL", "forever", 1, "key")], ids=["script", "function"])
def test_answers_while_busy_are_those_of_redis(new_server, backend, line):
    lines = [text for text in LINES if line[0] == "EVAL" or text != "FUNCTION STATS" and text != "FUNCTION KILL"]
    with redis_server(args=THRESHOLD) as redis:
        expected = answers_while_busy(redis, line, lines)
    assert answers_while_busy(new_server(shards=1, backend=backend, args=THRESHOLD), line, lines) == expected


def test_what_comes_meanwhile_keeps_its_place(new_server, kind):
    """Halves of commands, the own pipeline of the script's client, clients that come and go, and more bytes than buffers hold."""
    server = new_server(**kind)
    runner, half, gone, killer = [server.client(timeout=8) for _ in range(4)]
    words = b"x" * 300_000
    runner.send("EVAL", "while true do end", 1, "key", words)
    await_busy(killer, "GET", "key")
    runner.send("SET", "key", "1")
    half.send_raw(b"*3\r\n$3\r\nSET\r\n$3\r\nkey\r\n$600000\r\n" + words)
    gone.send("SCRIPT", "KILL", "too", "many")
    gone.close()
    for i in range(40):
        with server.client(timeout=8) as guest:
            assert guest("SET", "key", words) == BUSY
            assert guest("AUTH", "nobody", "nothing").startswith("WRONGPASS")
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
    runner, killer = server.client(timeout=8), server.client(timeout=8)
    for line in (("MULTI",), ("SET", "a", "1"), ("SELECT", "0"), ("EVAL", FOREVER, 0), ("SET", "b", "2"), ("EXEC",)):
        runner.send(*line)
    assert await_busy(killer, "GET", "a") == BUSY
    assert killer("SCRIPT", "KILL") == Status("OK")
    assert [runner.reply() for _ in range(5)] == [Status("OK")] + [Status("QUEUED")] * 4
    first, _, error, last = runner.reply()
    assert (first, last) == (Status("OK"), Status("OK")) and "Script killed" in error
    assert killer("MGET", "a", "b") == [b"1", b"2"]


def test_a_script_that_has_written_is_not_ended_but_the_server_is(new_server, kind):
    """Nothing of the script comes back, and everything that was answered before."""
    server = new_server(**{**kind, "args": {**THRESHOLD, "appendonly": "yes", "appendfsync": "always"}})
    runner, other = server.client(timeout=8), server.client(timeout=8)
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


def test_a_script_that_has_written_comes_to_its_end(new_server, kind):
    server = new_server(**kind)
    runner, other = server.client(timeout=30), server.client(timeout=30)
    text = "redis.call('set', KEYS[1], 1) local t = os.clock() while os.clock() < t + 0.5 do end return 'end'"
    runner.send("EVAL", text, 1, "key")
    await_log(server, "Slow script detected")
    other.send("GET", "key")
    assert runner.reply() == b"end"
    assert other.reply() in (BUSY, b"1")  # the second if this test was too slow to see it
    assert other("GET", "key") == b"1"


def test_shutdown_ends_a_script_that_has_not_written(new_server, kind):
    server = new_server(**kind)
    runner, other = server.client(timeout=8), server.client(timeout=8)
    runner.send("EVAL", FOREVER, 1, "key")
    await_busy(other, "GET", "key")
    other.send("SHUTDOWN", "NOSAVE")
    assert server.wait_for_exit() == 0


BEGIN = "redis.log(redis.LOG_WARNING, 'it has begun') "
PATIENT = {"busy-reply-threshold": "200"}


def begin_forever(server, text=FOREVER):
    """Runs a script that nobody takes for a long one yet."""
    runner = server.client(timeout=8)
    runner.send("EVAL", BEGIN + text, 1, "key")
    await_log(server, "it has begun")
    return runner


@pytest.mark.parametrize("text, save", [(FOREVER, ""), (FOREVER, "900 1"), ("redis.call('set', KEYS[1], 1) " + FOREVER, "900 1")],
                         ids=["reads", "reads-saved", "writes"])
def test_a_signal_waits_for_the_script_and_sigint_behind_it_does_not(new_server, text, save):
    def end(server):
        """What clients hear behind the signal, and the exit status."""
        begin_forever(server, text)
        server.process.send_signal(signal.SIGTERM)
        other = server.client(timeout=8)
        heard = [await_busy(other, "GET", "key"), await_busy(server.client(timeout=8), "PING")]
        server.process.send_signal(signal.SIGTERM)
        heard.append(other("SCRIPT", "KILL"))
        if heard[-1].startswith("UNKILLABLE"):
            heard.append(other("GET", "key"))
            server.process.send_signal(signal.SIGINT)
        return heard, server.wait_for_exit()

    args = {**PATIENT, "save": save}
    with redis_server(args=args) as redis:
        expected = end(redis)
    assert end(new_server(shards=2, args=args)) == expected


def test_a_signal_can_be_taken_back(new_server):
    server = new_server(shards=1, args=THRESHOLD)
    runner, other = begin_forever(server), server.client(timeout=8)
    await_busy(other, "PING")
    server.process.send_signal(signal.SIGTERM)
    await_log(server, "Received SIGTERM")
    assert other("SHUTDOWN", "ABORT") == Status("OK")
    assert other("SHUTDOWN", "ABORT") == "ERR No shutdown in progress."
    assert other("SCRIPT", "KILL") == Status("OK")
    assert "Script killed" in runner.reply()
    assert other("PING") == Status("PONG")


def test_a_shutdown_that_came_before_a_script_was_long(new_server):
    server = new_server(shards=2, args=PATIENT)
    clients = [server.client(timeout=8) for _ in range(2)]
    begin_forever(server)
    for client in clients:
        client.send("SHUTDOWN")
    assert [client.reply() for client in clients] == [BUSY] * 2
    clients[0].send("SHUTDOWN", "NOSAVE")
    assert server.wait_for_exit() == 0


@pytest.mark.parametrize("fsync", ["everysec", "always"])
def test_a_reply_of_before_does_not_wait_for_a_script_that_writes(new_server, fsync):
    """The turn of the event loop that answers the one client runs the other one's script."""
    server = new_server(shards=1, args={**THRESHOLD, "appendonly": "yes", "appendfsync": fsync})
    reader, writer, other = [server.client(timeout=8) for _ in range(3)]
    pause = begin_forever(server, "local t = os.clock() while os.clock() < t + 0.03 do end")
    reader.send("GET", "key")
    writer.send("EVAL", "redis.call('set', KEYS[1], 1) " + FOREVER, 1, "key")
    assert reader.reply() is None
    assert pause.reply() is None
    assert await_busy(other, "PING") == BUSY
    other.send("SHUTDOWN", "NOSAVE")
    server.wait_for_exit()


def awake_client(server, key):
    """One whose own thread is not the one that runs the script."""
    for client in [server.client(timeout=8) for _ in range(4)]:
        client.send("GET", key)
        if not client.is_silent(0.3):
            client.reply()
            return client
    raise AssertionError("nobody is served")


@pytest.mark.parametrize("fsync", ["everysec", "always"])
@pytest.mark.parametrize("text", ["", "redis.call('set', KEYS[1], 1) "], ids=["reads", "writes"])
@pytest.mark.parametrize("before", [0, 100], ids=["new", "known"])  # a visitor runs only scripts that have been quick before
def test_what_others_write_beside_a_busy_script_survives_a_crash(new_server, fsync, text, before):
    """Includes a write that directly precedes the script on its shard.

    The runner first collects its replies from the other shards. Another shard's thread may run the script, and if that
    shard still has commands of the runner queued, it cannot take epoch markers and all writes get BUSY (ADR 24)."""
    text += "while ARGV[1] == 'forever' do end"
    server = new_server(shards=3, args={**THRESHOLD, "appendonly": "yes", "appendfsync": fsync})
    keys = [f"k{i}" for i in range(30)]
    runner, *others = [server.client(timeout=8) for _ in range(7)]
    runner.pipeline(*[("EVAL", text, 1, "other", "once")] * before, ("DEL", "other"))
    assert runner.pipeline(*[("SET", key, "0") for key in keys]) == [Status("OK")] * len(keys)
    runner.send_raw(encode("SET", "{key}last", "0") + encode("EVAL", text, 1, "key", "forever"))
    await_busy(others[0], "GET", "key")
    other = next(client for client in others if b"0" in [client("GET", key) for key in ("k0", "k2")])  # one whose thread is free
    written = [key for key in keys if other("SET", key, "1") == Status("OK")]
    assert len(written) > 5
    until = time.monotonic() + (1.5 if fsync == "everysec" else 0)
    while time.monotonic() < until:  # a log that stands still would be noticed after a second
        wait_until(lambda: other("SET", written[0], "1") == Status("OK"))  # BUSY while a shard is starved of CPU
    runner.close()
    server.kill()
    client = server.start().client()
    for key in keys:
        assert client("GET", key) == (b"1" if key in written else b"0"), key
    assert client("GET", "{key}last") in ({b"0"} if fsync == "everysec" else {b"0", None})  # it was not acknowledged
    assert client("GET", "key") is None


def test_a_crash_takes_back_what_was_answered_in_a_second_and_no_more(new_server):
    """A script that is not busy yet keeps its shard's log from taking marks. So writes elsewhere wait after a second, however long it goes on."""
    server = new_server(shards=2, args={"appendonly": "yes", "appendfsync": "everysec", "busy-reply-threshold": "30000"})
    begin_forever(server)
    client = awake_client(server, "k2")  # of the other shard
    answered = [time.monotonic()]
    client.send("SET", "k2", 0)
    while not client.is_silent(0.4):
        assert client.reply() == Status("OK")
        answered.append(time.monotonic())
        assert answered[-1] < answered[0] + 5, "writes do not wait"
        client.send("SET", "k2", len(answered) - 1)
    server.kill()
    known = int(server.start().client()("GET", "k2") or -1)
    lost = answered[known + 2:]
    assert not lost or lost[-1] - lost[0] < 2


def test_a_script_of_few_long_commands_is_noticed_too(new_server):
    server = new_server(shards=2, args=THRESHOLD)
    runner, other = server.client(), server.client()
    runner("SETRANGE", "big", 64_000_000, "x")
    runner.send("EVAL", "while true do redis.call('bitcount', KEYS[1]) end", 1, "big")
    assert await_busy(other, "STRLEN", "big") == BUSY
    assert other("SCRIPT", "KILL") == Status("OK")
    assert "Script killed by user with SCRIPT KILL..." in runner.reply()


def test_what_a_pipeline_has_asked_before_its_script_is_answered_while_that_runs(new_server):
    """Where the script runs on the connection's own shard, which is for one of the two keys."""
    server = new_server(shards=2, args=THRESHOLD)
    client, other = server.client(), server.client()
    for _ in range(10):
        for here, there in (("{foo}", "{bar}"), ("{bar}", "{foo}")):
            client.send_raw(b"".join(encode(*words) for words in (("GET", there), ("GET", here), ("EVAL", FOREVER, 1, here))))
            assert client.reply() is None
            is_early = bool(client.buffer) or not client.is_silent(0.3)
            assert await_busy(other, "GET", here) == BUSY
            assert other("SCRIPT", "KILL") == Status("OK")
            assert client.reply() is None
            assert "Script killed by user" in client.reply()
            if is_early:
                return
    raise AssertionError("no reply came before its script was over")
