"""Scripts, libraries and transactions that reach the limits on their memory."""

from support.resp import info_dict
from support.wait import wait_until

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


def refuses_a_library(client):
    loaded, refused = [client("FUNCTION", "LOAD", "REPLACE", described(*size)[-1]) for size in ((1, MB), (2, 1200_000))]
    client("FUNCTION", "DELETE", "l2")
    return loaded == b"l1" and "too large" in str(refused)


def stops_a_transaction(client):
    copies = [("COPY", "{b}source", f"{{b}}copy{i}", "REPLACE") for i in range(3)]
    return "Nothing was changed" in client.pipeline("MULTI", *copies, "SETBIT {b}bits 4000000000 1", "DEL {b}source", "EXEC")[-1]


def stops_a_script(client):
    script = "redis.call('INCR', KEYS[1]) redis.pcall('SETBIT', KEYS[1], 4e9, 1)"
    return "Nothing was changed" in client("EVAL", script, 1, "{b}script") and client("EXISTS", "{b}script") == 0


def reach_maxmemory(client, free, is_stopped):
    """used_memory follows the buffers of replication only at the next tick, so the room can be megabytes more or less than
    `free`. An attempt that this has spoiled is repeated without its keys."""
    def attempt():
        client.pipeline("CONFIG SET maxmemory 0", ("SETRANGE", "{b}source", 300_000, "x"))
        before = set(client("KEYS", "{b}*"))
        leave_free(client, free)
        if is_stopped(client):
            return True
        client("DEL", "{b}source", *set(client("KEYS", "{b}*")) - before)
        return False

    wait_until(attempt)


def exceed_each_limit(client):
    """Each transaction and script is stopped after some of its writes. All keys have one slot."""
    assert client("CONFIG", "SET", "script-memory-limit", "2mb") == "OK"
    assert "written too much" in client("EVAL", TEXT + "for i = 1, 20 do redis.call('SET', KEYS[1], s .. i) end", 1, "{b}effects")
    assert "not enough memory" in client("EVAL", "redis.call('INCR', KEYS[1]) redis.call('SET', KEYS[1], ('x'):rep(1e7))", 1, "{b}heap")
    assert client("CONFIG", "SET", "script-memory-limit", 0) == "OK"
    reach_maxmemory(client, 4 * MB, refuses_a_library)
    leave_free(client, 32 * MB)
    assert stops_a_transaction(client) and stops_a_script(client)
    assert client("CONFIG", "SET", "maxmemory", 0) == "OK"
