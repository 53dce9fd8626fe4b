"""Long transactions and commands: after busy-reply-threshold other clients get BUSY, and SCRIPT KILL ends them.

Redis 8.8 has this for scripts only (script.c, scriptInterrupt). The commands here would run for half a minute or much longer."""

import signal

import pytest

from support.resp import Error
from support.wait import wait_until

BUSY = "BUSY Redis is busy running a command. You can only call SCRIPT KILL or SHUTDOWN NOSAVE."
KILLED = "ERR Command killed by user with SCRIPT KILL..."
COPIES = 50000
LONG_READ = ("ZUNION", COPIES, *["z"] * COPIES)
LONG_WRITE = ("ZUNIONSTORE", "result", COPIES, *["z"] * COPIES)
# A command that does not spend its budget, so that only the transaction can notice the time.
SLOW_READ = ("BITCOUNT", "bits")


def start(new_server, shards, **args):
    server = new_server(shards=shards, args={"busy-reply-threshold": "50", "enable-debug-command": "yes", **args})
    runner, other = server.client(), server.client()
    assert runner("ZADD", "z", *[word for i in range(20000) for word in (1, i)]) == 20000
    assert runner("SET", "result", "old") == "OK"
    return server, runner, other


def await_busy(client):
    assert wait_until(lambda: (reply := client("ECHO", 1)) != b"1" and reply) == BUSY


def send_transaction(runner, *commands):
    assert set(runner.pipeline("MULTI", *commands)) == {"OK", "QUEUED"}
    runner.send("EXEC")


@pytest.fixture(params=[1, 4])
def shards(request):
    return request.param


@pytest.mark.axes("command")
@pytest.mark.parametrize("command", [LONG_READ, LONG_WRITE], ids=["read", "write"])
def test_a_long_command_is_killed_without_a_change(new_server, shards, command):
    server, runner, other = start(new_server, shards)
    runner.send(*command)
    await_busy(other)
    late = server.client()
    assert late.pipeline("ZCARD z", "FUNCTION KILL", "SCRIPT KILL") == [BUSY, BUSY, "OK"]
    assert runner.reply() == KILLED
    assert other.pipeline("GET result", "ZINTERCARD 2 z z") == [b"old", 20000]
    assert other("SCRIPT", "KILL").startswith("NOTBUSY")


def test_busy_ends_with_a_command_that_builds_its_reply_in_pieces(new_server):
    client = new_server(shards=1).client()
    fill = "for i = 1, 50000 do redis.call('XADD', 's', '*', 'f', 1) end redis.call('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 's', '>')"
    assert client.pipeline("XGROUP CREATE s g 0 MKSTREAM", ("EVAL", fill, 0), "CONFIG SET busy-reply-threshold 1") == ["OK", None, "OK"]
    for consumer in "ab":
        assert len(client("XAUTOCLAIM", "s", "g", consumer, 0, 0, "COUNT", 50000, "JUSTID")[1]) == 50000
        assert client("ECHO", 1) == b"1"


@pytest.mark.axes("command")
@pytest.mark.parametrize("command", ["CLIENT KILL TYPE pubsub", "CLIENT LIST TYPE pubsub", "ACL SETUSER someone"])
def test_a_busy_transaction_can_run_a_command_that_needs_the_thread_of_every_shard(new_server, command):
    """The transaction can still be killed afterwards."""
    _, runner, other = start(new_server, 4)
    endless = ("EVAL", "while true do end", 0)
    send_transaction(runner, LONG_READ, command, endless, "INCR a")
    await_busy(other)
    assert other("SCRIPT", "KILL") == "OK"
    killed, reply, script, count = runner.reply()
    assert killed == KILLED and not isinstance(reply, Error) and "killed by user" in script and count == 1
    assert other("GET", "a") == b"1"


@pytest.mark.axes("extra")
@pytest.mark.parametrize("extra", ["PING", "DBSIZE", "RENAME a a"], ids=["one phase", "global", "lent"])
def test_a_killed_transaction_loses_its_reads_and_keeps_all_writes(new_server, shards, extra):
    server, runner, other = start(new_server, shards, appendonly="yes")
    send_transaction(runner, "SET a 1", extra, LONG_READ, "GET a", "ZUNIONSTORE copy 2 z z", "SET b 2")
    await_busy(other)
    assert server.client()("SCRIPT", "KILL") == "OK"
    replies = runner.reply()
    assert replies[0] == "OK" and replies[2] == KILLED and replies[4:] == [20000, "OK"]
    assert replies[3] in (KILLED, b"1")  # another shard may have run it
    assert other.pipeline("DEBUG LOADAOF", "MGET a b", "ZCARD copy") == ["OK", [b"1", b"2"], 20000]


@pytest.mark.axes("appendonly", "slow")
@pytest.mark.parametrize("appendonly, slow", [("yes", [SLOW_READ] * 10000), ("no", [SLOW_READ] * 10000),
                                              ("yes", [("EVAL_RO", "while true do end", 1, "bits")])],
                         ids=["short commands", "without the AOF", "script"])
def test_clients_of_a_shard_that_has_ended_its_part_of_a_busy_transaction_get_busy(new_server, appendonly, slow):
    """With the AOF, their replies would wait for the whole transaction. Redis 8.8 shows no write before EXEC has ended."""
    server, runner, other = start(new_server, 4, appendonly=appendonly, appendfsync="no")
    keys = [f"key{i}" for i in range(20)]
    runner("SETRANGE", "bits", 16 << 20, "x")
    send_transaction(runner, *[("SET", key, 1) for key in keys], *slow)  # each command needs one shard
    busy = BUSY if slow[0] == SLOW_READ else BUSY.replace("a command", "a script")
    wait_until(lambda: other("ECHO", 1) == busy)
    assert other.pipeline(*[("GET", key) for key in keys], *[("SET", f"other{key}", 1) for key in keys]) == [busy] * 40
    assert other("SCRIPT", "KILL") == "OK" and "killed by user" in runner.reply()[-1]
    assert other("MGET", *keys) == [b"1"] * 20


@pytest.mark.axes("command")
@pytest.mark.parametrize("command", [SLOW_READ, ("EVAL_RO", "return redis.call('BITCOUNT', KEYS[1])", 1, "bits")],
                         ids=["commands", "scripts"])
def test_the_short_commands_of_a_transaction_add_up(new_server, shards, command):
    _, runner, other = start(new_server, shards)
    runner("SETRANGE", "bits", 16 << 20, "x")
    send_transaction(runner, *[command] * 10000)
    wait_until(lambda: other("SCRIPT", "KILL") == "OK")
    assert runner.reply()[-1] == KILLED


@pytest.mark.axes("command")
@pytest.mark.parametrize("command", [LONG_READ, ("EVAL", "for i = 1, 5e5 do end", 0)], ids=["command", "short scripts"])
def test_ping_is_answered_because_a_busy_command_is_only_load(new_server, shards, command):
    """A sentinel would count BUSY as no reply (Redis 8.8, sentinel.c, sentinelPingReplyCallback)."""
    server, runner, other = start(new_server, shards, **{"busy-reply-threshold": "300"})
    clients = [server.client() for _ in range(shards)]
    send_transaction(runner, *[command] * (1 if command is LONG_READ else 20000))
    await_busy(other)
    for client in clients:
        wait_until(lambda: client.pipeline(*["PING", "ECHO 1"] * 3) == ["PONG", BUSY] * 3)
    server.kill()


@pytest.mark.axes("first")
@pytest.mark.parametrize("first", [LONG_READ, ("EVAL", "while true do end", 0)], ids=["command", "script"])
def test_one_kill_ends_all_endless_scripts_of_a_transaction(new_server, shards, first):
    """Redis 8.8 needs a SCRIPT KILL for each. Short scripts, and those that have written, run to their end."""
    _, runner, other = start(new_server, shards)
    endless = [("EVAL", "while true do end", 0), ("EVAL_RO", "while true do end", 0)] * 5
    writing = ("EVAL", "redis.call('SET', KEYS[1], 1) for i = 1, 1e6 do end return 7", 1, "b")
    send_transaction(runner, first, *endless, ("EVAL", "return redis.call('INCR', KEYS[1])", 1, "a"), writing)
    wait_until(lambda: other("SCRIPT", "KILL") == "OK")
    *killed, short, written = runner.reply()
    assert all("killed by user" in reply for reply in killed) and (short, written) == (1, 7)
    assert runner("EVAL", "for i = 1, 1e6 do end return 1", 0) == 1


def test_a_script_is_killed_inside_a_long_call(new_server, shards):
    _, runner, other = start(new_server, shards)
    runner.send("EVAL", "while true do redis.pcall('ZUNION', #ARGV, unpack(ARGV)) end", 1, "z", *["z"] * 5000)
    assert "running a script" in wait_until(lambda: isinstance(reply := other("PING"), Error) and reply)
    assert other("SCRIPT", "KILL") == "OK"
    assert "Script killed by user" in runner.reply()


def test_a_script_cannot_be_killed_inside_its_first_write(new_server, shards):
    server, runner, other = start(new_server, shards)
    runner.send("EVAL", "redis.call('ZUNIONSTORE', KEYS[2], #ARGV, unpack(ARGV))", 2, "z", "result", *["z"] * 7000)
    wait_until(lambda: isinstance(other("PING"), Error))
    assert other("SCRIPT", "KILL").startswith("UNKILLABLE")
    other.send("SHUTDOWN", "NOSAVE")
    assert server.wait_for_exit() == 0


def test_shutdown_nosave_leaves_no_part_of_a_transaction(new_server, shards):
    server, runner, other = start(new_server, shards, appendonly="yes")
    send_transaction(runner, "SET a 1", "SET b 1", LONG_WRITE, "SET c 1")
    await_busy(other)
    server.client().send("SHUTDOWN", "NOSAVE")
    assert server.wait_for_exit() == 0
    server.start()
    assert server.client()("MGET", "a", "b", "c", "result") == [None, None, None, b"old"]


def test_shutdown_nosave_leaves_no_part_of_a_transaction_whose_script_has_not_written(new_server, shards):
    """Redis 8.8 exits inside the script, before the transaction reaches the AOF."""
    server, runner, other = start(new_server, shards, appendonly="yes")
    send_transaction(runner, "SET a 1", ("EVAL", "for i = 1, 1e15 do end redis.call('SET', KEYS[1], 1)", 1, "b"))
    wait_until(lambda: "running a script" in other("PING"))
    other.send("SHUTDOWN", "NOSAVE")
    assert server.wait_for_exit() == 0
    server.start()
    assert server.client()("MGET", "a", "b") == [None, None]


def test_a_label_query_in_a_transaction_can_be_killed(new_server, shards):
    server, runner, other = start(new_server, shards, **{"command-work-limit": "0"})
    assert runner.pipeline("TS.ADD s 0 1 LABELS kind a", f"TS.ADD s {1 << 40} 1") == [0, 1 << 40]
    send_transaction(runner, "TS.MRANGE - + AGGREGATION sum 1 EMPTY FILTER kind=a", "SET a 1")
    await_busy(other)
    assert server.client()("SCRIPT", "KILL") == "OK"
    assert runner.reply() == [KILLED, "OK"]
    assert other.do("TS.QUERYINDEX kind=a") == [b"s"]


def test_sigterm_kills_a_busy_command(new_server, shards):
    server, runner, other = start(new_server, shards)
    runner.send(*LONG_READ)
    await_busy(other)
    server.process.send_signal(signal.SIGTERM)
    assert server.wait_for_exit() == 0


# ---- queries ----

TIMEOUT = "SEARCH_TIMEOUT Timeout limit was reached"
# One document in 40^6 groups, which are all the same.
LONG_QUERY = ("FT.AGGREGATE", "i", "*", "APPLY", 'split("%s")' % ",".join("a" * 40), "AS", "a",
              *[word for name in "bcdef" for word in ("APPLY", "@a", "AS", name)],
              "GROUPBY", 6, *["@" + name for name in "abcdef"], "TIMEOUT", 0)
DOCUMENTS = 3000
SLOW_FILTER = " && ".join(['strlen(upper("%s")) > 0' % ("x" * 2000)] * 20)
SHORT_QUERY = ("FT.SEARCH", "i", "*", "NOCONTENT")


def start_with_index(new_server, shards, **args):
    server, runner, other = start(new_server, shards, **args)
    assert runner.pipeline("FT.CREATE i SCHEMA t TAG", "HSET k t x", SHORT_QUERY) == ["OK", 1, [1, b"k"]]
    return server, runner, other


def test_search_timeout_holds_for_a_whole_transaction_or_script(new_server, shards):
    _, runner, _ = start_with_index(new_server, shards, **{"busy-reply-threshold": "0"})
    assert runner.pipeline("MULTI", LONG_QUERY, SHORT_QUERY, "SET a 1", "EXEC")[-1] == [TIMEOUT, TIMEOUT, "OK"]
    assert runner.pipeline("MULTI", SHORT_QUERY, "EXEC")[-1] == [[1, b"k"]]
    script = "return {redis.pcall(unpack(ARGV)), redis.pcall('FT.SEARCH', 'i', '*', 'TIMEOUT', 0)}"
    assert runner("EVAL", script, 0, *LONG_QUERY) == [TIMEOUT, TIMEOUT]
    assert runner("EVAL", "return redis.call(unpack(ARGV))", 0, *SHORT_QUERY) == [1, b"k"]


def test_a_query_in_a_transaction_can_be_killed(new_server, shards):
    server, runner, other = start_with_index(new_server, shards, **{"search-timeout": "0"})
    send_transaction(runner, LONG_QUERY, "SET a 1")
    await_busy(other)
    assert server.client()("SCRIPT", "KILL") == "OK"
    assert runner.reply() == [KILLED, "OK"]
    assert other(*SHORT_QUERY) == [1, b"k"]


def fill(count, words):
    text = " ".join(f"w{i}" for i in range(words))
    return ("EVAL", "for i = 1, ARGV[1] do redis.call('HSET', 'doc:' .. i, 't', ARGV[2]) end", 0, count, text)


def test_a_query_in_a_transaction_can_be_killed_while_it_indexes_the_backlog(new_server, shards):
    server, runner, other = start(new_server, shards, **{"search-timeout": "0"})
    assert runner.do("FT.CREATE i SCHEMA t TEXT") == "OK"
    send_transaction(runner, fill(400, 20000), SHORT_QUERY)
    wait_until(lambda: other("ECHO", 1) == BUSY and other("SCRIPT", "KILL") == "OK")
    assert runner.reply() == [None, KILLED]
    server.kill()


def test_deleting_the_documents_of_an_index_in_a_transaction_becomes_busy_and_is_completed(new_server, shards):
    """key-load-delay stops the index's scan, so the deletion evaluates the slow FILTER for each key."""
    server, runner, other = start(new_server, shards, appendonly="yes")
    runner(*fill(DOCUMENTS, 1))
    assert runner.do("CONFIG SET key-load-delay 1 busy-reply-threshold 1") == runner("FT.CREATE", "i", "FILTER", SLOW_FILTER, "SCHEMA", "t", "TAG") == "OK"
    send_transaction(runner, "FT.DROPINDEX i DD")
    while runner.is_silent(0.01):
        other("SCRIPT", "KILL")
    assert runner.reply() == ["OK"] and "Slow command detected" in server.log()
    assert runner.pipeline("CONFIG SET key-load-delay 0", "DEBUG LOADAOF", "DBSIZE") == ["OK", "OK", 2]


# ---- other commands that multiply their arguments by a value ----

def test_a_search_in_a_polygon_can_be_killed(new_server):
    _, runner, other = start(new_server, 1)
    runner("GEOADD", "g", *[word for i in range(50000) for word in (1, 1, i)])
    runner.send("GEOSEARCHSTORE", "result", "g", "BYPOLYGON", 60000, *[0, 0, 0, 3, 3, 0] * 20000)
    await_busy(other)
    assert other("SCRIPT", "KILL") == "OK"
    assert runner.reply() == KILLED
    assert other("GET", "result") == b"old"


@pytest.mark.axes("scan")
@pytest.mark.parametrize("scan", ["SCAN", "HSCAN h", "SSCAN s", "ZSCAN y"])
def test_a_scan_with_a_long_pattern_can_be_killed(new_server, shards, scan):
    _, runner, other = start(new_server, shards)
    add = {"SCAN": "'SET', i, 1", "HSCAN h": "'HSET', 'h', i, 1", "SSCAN s": "'SADD', 's', i", "ZSCAN y": "'ZADD', 'y', 1, i"}[scan]
    runner("CONFIG", "SET", "busy-reply-threshold", 0)
    runner("EVAL", f"for i = 1, 2000 do redis.call({add}) end", 0)
    runner("CONFIG", "SET", "busy-reply-threshold", 1)
    runner.send(*scan.split(), 0, "MATCH", "[%s]" % ("x" * 200000), "COUNT", 2000)
    wait_until(lambda: other("SCRIPT", "KILL") == "OK")
    assert runner.reply() == KILLED
    assert len(runner.do(f"{scan} 0 MATCH 7 COUNT 5000")[1]) == (1 if scan[0] == "S" else 2)


def test_many_late_samples_let_the_server_shut_down(new_server):
    server, runner, other = start(new_server, 1)
    runner.do("TS.CREATE t CHUNK_SIZE 1048576 DUPLICATE_POLICY LAST")
    runner("TS.MADD", *[word for time in range(30000) for word in ("t", time, 1)])
    runner.send("TS.MADD", *[word for value in range(30000) for word in ("t", 0, value)])
    await_busy(other)
    other.send("SHUTDOWN", "NOSAVE")
    assert server.wait_for_exit() == 0


WIDE_ITEMS = [b"%01000d" % i for i in range(1000)]
FULL_NODE = ["CONFIG SET stream-node-max-bytes 0 stream-node-max-entries 1000", *(f"XADD s {i} f v" for i in range(1, 1001)), "XGROUP CREATE s g 0"]
MISSING_IDS = ["999-1"] * 10000
# The setup, and a command that would take many times as long as the server needs to notice it.
MULTIPLYING = {
    "cms.incrby": (["CMS.INITBYDIM s 10 1024"], ("CMS.INCRBY", "s", *[word for item in WIDE_ITEMS for word in (item, 1)])),
    "topk.add": (["TOPK.RESERVE s 1 10 1024 0.9"], ("TOPK.ADD", "s", *WIDE_ITEMS)),
    "topk.count": (["TOPK.RESERVE s 1 10 1024 0.9"], ("TOPK.COUNT", "s", *WIDE_ITEMS)),
    "bf.madd": (["BF.RESERVE s 1e-300 50000"], ("BF.MADD", "s", *range(50000))),
    "cf.insert": (["CF.RESERVE s 4 MAXITERATIONS 65535 EXPANSION 0"], ("CF.INSERT", "s", "ITEMS", *range(1000))),
    "tdigest.merge": (["TDIGEST.CREATE s COMPRESSION 1000", ("TDIGEST.ADD", "s", *range(1000))], ("TDIGEST.MERGE", "s", 20000, *["s"] * 20000)),
    "pfadd": (["CONFIG SET hll-sparse-max-bytes 100000"], ("PFADD", "s", *range(8000), *range(8000), *range(8000))),
    "json.mset": (["JSON.SET s $ [1%s]" % (",0" * 10000)], ("JSON.MSET", *["s", "$[?(@>0)]", 1] * 2000)),
    "json.get": (["JSON.SET s $ [1%s]" % (",0" * 2000)], ("JSON.GET", "s", "$[?count($[*]) < 0]")),
    "json.del": (["JSON.SET s $ [1%s]" % (",0" * 2000)], ("JSON.DEL", "s", "$[?count($[*]) < 0]")),
    "json.type": ([("JSON.SET", "s", "$", "[%s]" % ",".join(['"%s"' % ("w" * 3000)] * 20))], ("JSON.TYPE", "s", '$[?search(@, "w+[0-9]")]')),
    "json.numincrby": (["JSON.SET s $ [1%s]" % (",0" * 50000)], ("JSON.NUMINCRBY", "s", "$[*]", 1)),
    "argrep": ([("ARSET", "s", 0, *["w" * 3000] * 20)], ("ARGREP", "s", "-", "+", "RE", "w+[0-9]")),
    "cms.merge": (["CMS.INITBYDIM s 10000 5"], ("CMS.MERGE", "s", 1000, *["s"] * 1000, "WEIGHTS", *[1, -1] * 500)),
    "command|list": ([], ("COMMAND", "LIST", "FILTERBY", "PATTERN", "[%s]" % ("x" * 200000))),
    "zintercard": ([("SADD", "s", "x" * 1000000), ("ZADD", "z", 1, "x" * 1000000)], ("ZINTERCARD", 20000, *["s", "z"] * 10000)),
    "zdiff": (["ZADD z " + " ".join(f"1 {i}" for i in range(200)), ("SADD", "s", "x" * 1000000)], ("ZDIFF", 20001, "s", *["z"] * 20000)),
    "setrange": (["SET s 1"], ("SETRANGE", "s", 500_000_000, "x")),
    "setbit": (["DEL s"], ("SETBIT", "s", 4_000_000_000, 1)),
    "bitfield": (["DEL s"], ("BITFIELD", "s", "SET", "u8", 4_000_000_000, 1)),
    "xread": ([*FULL_NODE, ("XDEL", "s", *range(2, 1001))], ("XREAD", "STREAMS", *["s"] * 10000, *["1-0"] * 10000)),
    "xdel": (FULL_NODE, ("XDEL", "s", *MISSING_IDS)),
    "xdelex": (FULL_NODE, ("XDELEX", "s", "IDS", len(MISSING_IDS), *MISSING_IDS)),
    "xclaim": (FULL_NODE, ("XCLAIM", "s", "g", "c", 0, *MISSING_IDS)),
    "xnack": (FULL_NODE, ("XNACK", "s", "g", "FAIL", "IDS", len(MISSING_IDS), *MISSING_IDS, "FORCE")),
    "xreadgroup": ([*FULL_NODE, "XREADGROUP GROUP g c STREAMS s >"], ("XREADGROUP", "GROUP", "g", "c", "STREAMS", *["s"] * 50, *[0] * 50)),
}


def send_multiplying(new_server, name):
    server, (setup, command) = new_server(shards=1, args={"busy-reply-threshold": "1", "command-work-limit": "0"}), MULTIPLYING[name]
    runner, other = server.client(), server.client()
    assert not any(isinstance(reply, Error) for reply in runner.pipeline(*setup))
    runner.send(*command)
    wait_until(lambda: f"Command name is: {name}." in server.log_since_start())
    return server, runner, other


@pytest.mark.parametrize("name", MULTIPLYING)
def test_a_command_with_many_costly_arguments_becomes_busy(new_server, name):
    send_multiplying(new_server, name)[0].kill()


@pytest.mark.parametrize("name", ["json.get", "json.del", "json.type", "argrep", "cms.merge"])
def test_one_long_path_or_pattern_or_merge_can_be_killed(new_server, name):
    _, runner, other = start(new_server, 1, **{"busy-reply-threshold": "1", "command-work-limit": "0"})
    setup, command = MULTIPLYING[name]
    before = runner.pipeline(*setup, "DUMP s")[-1]
    wait_until(lambda: runner.send(*command) or kill_while_running(runner, other) == KILLED)
    assert runner("DUMP", "s") == before


def test_long_padding_has_only_zeros(client):
    for key, head in ("new", b""), ("number", b"12"), ("long", b"x" * 5000):
        client.pipeline(("SET", "freed", b"y" * 3_000_000), "DEL freed", *[("SET", key, head)] * bool(head))
        assert client.pipeline(("SETRANGE", key, 3_000_000, "z"), ("GET", key)) == [3_000_001, head.ljust(3_000_000, b"\0") + b"z"]


def kill_while_running(runner, other, replies=None):
    """Returns the runner's reply, and adds those of SCRIPT KILL to `replies`."""
    while runner.is_silent(0.002):
        (replies if replies is not None else set()).add(other("SCRIPT", "KILL").split()[0])
    return runner.reply()


SLOW_WRITE = ("ZUNIONSTORE", "result", 20, *["z"] * 20)


def kill_transaction(runner, other, commands):
    """Repeats the transaction until SCRIPT KILL has found it busy, and returns the replies to that."""
    def attempt():
        send_transaction(runner, *commands)
        assert 20000 in kill_while_running(runner, other, replies := set())
        return replies - {"NOTBUSY"}
    return wait_until(attempt)


@pytest.mark.axes("commands")
@pytest.mark.parametrize("commands", [["GET a", SLOW_WRITE, "SET a 1"], [("EVAL", "return 1", 0), SLOW_WRITE, "PING"],
                                      [("EVAL", "redis.call('SET', 'a', 1) return redis.call(unpack(ARGV))", 0, *SLOW_WRITE)]],
                         ids=["after a read", "after a script", "in a script"])
def test_a_transaction_with_only_writes_left_is_unkillable(new_server, shards, commands):
    _, runner, other = start(new_server, shards, **{"busy-reply-threshold": "1"})
    assert kill_transaction(runner, other, commands) == {"UNKILLABLE"}


def test_an_unkillable_transaction_is_not_called_a_script(new_server):
    server, runner, other = start(new_server, 1)
    send_transaction(runner, "SET a 1", LONG_WRITE)
    await_busy(other)
    reply = other("SCRIPT", "KILL")
    assert reply.code == "UNKILLABLE" and "transaction" in reply and "script" not in reply
    assert "cannot be killed: wait for it" in server.log() and "SCRIPT KILL" not in server.log()
    other.send("SHUTDOWN", "NOSAVE")
    assert server.wait_for_exit() == 0


@pytest.mark.parametrize("work", [[("EVAL", "while true do end", 1, key)] for key in "abcd"] + [[LONG_READ], ["MULTI", "DBSIZE", LONG_READ, ("EXEC",)]],
                         ids=[*"abcd", "command", "global"])
def test_the_log_names_the_client(new_server, work):
    """The scripts run on different shards, so at most one runs on the shard of its connection."""
    server, runner, other = start(new_server, 4)
    user = 'bo"b\x1b'
    assert runner.pipeline(("ACL", "SETUSER", user, "on", ">pw", "~*", "+@all"), ("AUTH", user, "pw"), "CLIENT SETNAME job") == ["OK"] * 3
    client = "id={} addr={}:{}".format(runner("CLIENT", "ID"), *runner.sock.getsockname())
    runner.pipeline(*work[:-1])
    runner.send(*work[-1])
    wait_until(lambda: f'is: {client} name="job" user="bo\\"b\\x1b"' in server.log())
    assert f". Client: {client}\n" in server.log()
    assert other("SCRIPT", "KILL") == "OK"


def test_the_log_can_hide_the_name_and_user_of_the_client(new_server):
    server, runner, other = start(new_server, 1, **{"hide-user-data-from-log": "yes"})
    assert runner.do("CLIENT SETNAME secret") == "OK"
    runner.send(*LONG_READ)
    await_busy(other)
    assert other("SCRIPT", "KILL") == "OK" and runner.reply() == KILLED
    assert "Client: id=" in server.log() and "secret" not in server.log()


def test_a_transaction_can_be_killed_during_a_write_if_a_read_follows(new_server):
    _, runner, other = start(new_server, 1, **{"busy-reply-threshold": "1"})
    assert kill_transaction(runner, other, [SLOW_WRITE, "ZCARD z"]) == {"OK"}


def test_a_write_that_has_begun_is_unkillable(new_server):
    _, runner, other = send_multiplying(new_server, "cms.incrby")
    assert other("SCRIPT", "KILL").split()[0] in ("UNKILLABLE", "NOTBUSY")
    assert len(replies := runner.reply()) == len(WIDE_ITEMS) and all(isinstance(reply, int) for reply in replies)
    assert runner.do("CMS.INFO s")[-1] == len(WIDE_ITEMS)


def test_a_script_whose_few_instructions_are_slow_can_be_killed(new_server):
    """It ends by itself after 60,000 instructions, which is fewer than the longest interval between two checks."""
    server = new_server(shards=1, args={"busy-reply-threshold": "1"})
    runner, other = server.client(), server.client()
    runner.send("EVAL", "local text = string.rep('a', 1000000) for i = 1, 10000 do redis.sha1hex(text) end return 1", 0)
    wait_until(lambda: other("SCRIPT", "KILL") == "OK")
    assert "killed by user" in runner.reply()


def test_a_restore_of_many_slow_libraries_is_killed_without_a_change(new_server):
    source = new_server(shards=1).client()
    code = "#!lua name=l{0}\nfor i = 1, 300000 do end redis.register_function('f{0}', function() end)".format
    source.pipeline(*[("FUNCTION", "LOAD", code(n)) for n in range(5)])
    dump = source("FUNCTION", "DUMP")
    _, runner, other = start(new_server, 2)
    runner.send("FUNCTION", "RESTORE", dump[:-10] * 1000 + dump[-10:-8] + bytes(8))  # the version, and no checksum
    wait_until(lambda: other("SCRIPT", "KILL") == "OK")
    assert runner.reply() == KILLED and other("FUNCTION", "LIST") == []
