"""Lua expressions with the results that Redis 8.8.0 gives, in places where Lua 5.1 and 5.4 differ."""

import pytest

from support.resp import Error

ERRORS = [
    ("return 7//2", "user_script:1: unexpected symbol near '/'"),
    ("return 1%2 end, function()", "user_script:1: '<eof>' expected near 'end'"),
    ("local t={}\n\nreturn 1%t.n", "user_script:3: attempt to perform arithmetic on field 'n' (a nil value)"),
    ("local s='x' return s+1", "attempt to perform arithmetic on local 's' (a string value)"),
    ("return " + "(" * 300 + "1" + ")" * 300, "too many syntax levels"),
]


def test_errors_are_those_of_lua_5_1(client):
    for script, text in ERRORS:
        reply = client("EVAL", script, 0)
        assert isinstance(reply, Error) and text in reply, script


def test_the_rewrite_of_a_script_is_limited(new_server):
    client = new_server(shards=1).client(timeout=300)  # instrumented builds need seconds of CPU time
    reply = client("EVAL", "return select(2, loadstring(('x=#x '):rep(2^19+1)))", 0)
    assert b"too many operators" in reply


@pytest.mark.parametrize("shards", [1, 4, 16])
def test_random_numbers_repeat_neither_across_shards_nor_after_a_flush(new_server, shards):
    client = new_server(shards=shards).client()
    client("FUNCTION", "LOAD", "#!lua name=r\nredis.register_function('draw', function() return math.random(1e9) end)")
    numbers = []
    for _ in range(2):
        numbers += client.pipeline(*[("EVAL", "return math.random(1e9)", 1, key) for key in range(250)])
        numbers += client.pipeline(*[("FCALL", "draw", 1, key) for key in range(250)])
        client("SCRIPT", "FLUSH")
    assert len(set(numbers)) == len(numbers)
    assert len({client("EVAL", "math.randomseed(7) return math.random(1e9)", 1, key) for key in range(50)}) == 1


CROWDED_LOOPS = [  # the local variables that the code needs in Lua 5.1, the code, and its result
    (5, "for k,v in pairs(ARGV) do end return 1", 1),
    (5, "for _,_ in ipairs{5,6} do if _ == 6 then return _ end end", 6),
    (5, "for _ENV,_ENVat in ipairs{5,6}do(type)(1)if _ENV%2==0 then return _ENVat end end", 6),
    (6, "local t = {} for i,v in ipairs{5,6,7} do t[i] = function() return v end i = 9 if v == 6 then break end end return {t[1](), t[2](), #t}", [5, 6, 2]),
    (11, "local n = 0 for _,t in ipairs{{1,2},{3}} do for i in ipairs(t) do local v = t[i] n = n + v end end return n", 6),
    (5, "for k, -- key\nv\nin pairs{1} do return select(2, pcall(function() error('x') end)) end", b"user_script:3: x"),
    (4, "for i = 2, 3 do return i end", 2),
]


def test_a_function_with_loops_may_have_200_local_variables(client):
    """Redis 8.8.0 gives these results, and refuses one more variable."""
    for needed, code, result in CROWDED_LOOPS:
        script = "".join(f"local function f{i}() end " for i in range(200 - needed)) + code
        assert client("EVAL", script, 0) == result, code
        assert "main function has more than 200 local variables" in client("EVAL", "local x " + script, 0), code
