"""Scripts, libraries and transactions that reach the limits on their memory."""

from support.resp import info_dict

MB = 1 << 20
TEXT = "local s = string.rep('x', 500000) "


def used(client):
    return int(info_dict(client("INFO", "memory"))["used_memory"])


def leave_free(client, extra):
    assert client("CONFIG", "SET", "maxmemory", used(client) + extra) == "OK"


def library(name, code):
    return "FUNCTION", "LOAD", f"#!lua name={name}\n{code}"


def described(n, size):
    """A short library whose function has a description of about `size` bytes."""
    return library(f"l{n}", f"redis.register_function{{function_name='f{n}', callback=function() return 1 end, description=('x'):rep(1000):rep({size // 1000})}}")


def exceed_each_limit(client):
    """Each transaction and script is stopped after some of its writes. All keys have one slot."""
    client.pipeline("CONFIG SET script-memory-limit 2mb", ("SETRANGE", "{b}source", 300_000, "x"))
    assert "written too much" in client("EVAL", TEXT + "for i = 1, 20 do redis.call('SET', KEYS[1], s .. i) end", 1, "{b}effects")
    assert "not enough memory" in client("EVAL", "redis.call('INCR', KEYS[1]) redis.call('SET', KEYS[1], ('x'):rep(1e7))", 1, "{b}heap")
    assert client("CONFIG", "SET", "script-memory-limit", 0) == "OK"
    leave_free(client, 4 * MB)
    assert client(*described(1, MB)) == b"l1" and "too large" in client(*described(2, 1200_000))
    leave_free(client, MB)
    replies = client.pipeline("MULTI", *[("COPY", "{b}source", f"{{b}}copy{i}") for i in range(20)], "DEL {b}source", "INCR {b}heap", "EXEC")[-1]
    assert replies[0] == 1 and replies[19].code == "OOM" and "an earlier write" in replies[20], replies
    leave_free(client, MB)
    script = "for i = 1, 100 do redis.pcall('SETRANGE', KEYS[1] .. i, 60000, 'x') end redis.call('DEL', KEYS[1] .. 1)"
    assert "an earlier write" in client("EVAL", script, 1, "{b}script")
    assert client("CONFIG", "SET", "maxmemory", 0) == "OK"
