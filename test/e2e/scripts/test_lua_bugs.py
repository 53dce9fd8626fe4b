"""Scripts that meet the bugs of Lua 5.4.4 (core/script/lua_bugs.c), and addresses in scripts. The results are Redis's."""

import pytest
from support.resp import Error


@pytest.fixture
def run(new_server):
    """Runs a script on a server of its own, because a failure can damage the interpreter."""
    client = new_server(shards=1).client(timeout=120)

    def evaluate(script, limit=0):
        assert client("CONFIG", "SET", "script-memory-limit", limit) == "OK"
        return client("EVAL", script, 0)
    return evaluate


def test_a_comparison_indexes_an_upvalue(run):
    for index in ["x > 5", "5 < x", "x == 9", "x ~= 1", "(x >= 5)", "not (x <= 5)", "true and x > 5", "nil or x > 5"]:
        read = f"local t = {{[true]='high', [false]='low'}} local function f(x) return t[{index}] end return {{f(9), f(1)}}"
        assert run(read) == [b"high", b"low"], index
        write = f"local t = {{}} local function f(x) t[{index}] = x end f(9) f(1) return {{t[true], t[false]}}"
        assert run(write) == [9, 1], index


def test_an_error_has_the_line_of_the_call(run):
    for script, line in [("redis\n.call('nosuch')", 2),
                         ("return ('a')\n:upper()\n:rep({})\n:lower()", 3),
                         ("local function f() return error end f(\n\n)('x')", 3),
                         ("local t = {e = error} t\n.e\n'x'", 3),
                         ("local t = {e = string.rep} t\n.e{\n\n}", 2),
                         ("string.rep(\n'a',\n{})", 1)]:
        assert run(script).endswith(f"@user_script:{line}."), script
    assert run("local s = 'ab' local n = #s\n:rep(2)%3(type)(1) n = n + #s\n:rep(2)s = s\n:upper()..1 return {n, s}") == [5, b"AB1"]


def test_the_fourth_value_of_a_loop_is_ignored(run):
    assert run("for k in next, {7}, nil, 5 do return k end") == 1
    assert run("""local closed = 0
        local last = setmetatable({}, {__close = function() closed = closed + 1 end})
        for k in next, {1}, nil, last do local function f() return k end break end
        pcall(coroutine.wrap(function() for k in next, {1}, nil, last do error('x') end end))
        return closed""") == 0


# Makes the collector need several steps to mark all values.
BALLAST = "local ballast = {} for i = 1, 8 do local list = {} for k = 1, 32768 do list[k] = k end ballast[i] = list end"


def test_a_table_that_is_its_own_newindex_keeps_the_new_value(run):
    """The weak table shows whether the collector has taken the value for garbage."""
    assert run(BALLAST + """
        for steps = 0, 8 do
            local seen, meta = setmetatable({}, {__mode = 'v'}), {}
            meta.__newindex = meta
            local object = setmetatable({}, meta)
            collectgarbage()
            for i = 1, steps do collectgarbage('step') end
            local function assign() local value = {} seen[1] = value object.__newindex = value end
            assign()
            local a, b, c, d = 1, 2, 3, 4
            repeat until collectgarbage('step')
            if seen[1] == nil then meta.__newindex = nil return steps end
        end
        return 'kept'""") == b"kept"


def test_a_weak_table_keeps_its_new_metatable(run):
    assert run(BALLAST + """
        for steps = 0, 8 do
            local seen, weak = setmetatable({}, {__mode = 'v'}), setmetatable({}, {__mode = 'kv'})
            collectgarbage()
            for i = 1, steps do collectgarbage('step') end
            local function replace() local meta = {} seen[1] = meta setmetatable(weak, meta) weak[1] = {} end
            replace()
            local a, b, c, d = 1, 2, 3, 4
            repeat until collectgarbage('step')
            if seen[1] == nil or weak[1] == nil then return steps end
        end
        return 'kept'""") == b"kept"


def test_a_weak_newindex_table_outlives_a_write_that_collects(run):
    """The write needs 1 MB, for which the garbage must go. Afterwards, only the weak metatable has the table."""
    assert run("""local meta = setmetatable({}, {__mode = 'v'})
        local object, target = setmetatable({}, meta), {}
        for i = 1, 32768 do target[i] = i end
        local function fill() local list = {} pcall(function() while true do list = {list, 1, 2, 3, 4, 5, 6, 7} end end) end
        local function clear() local a, b, c, d, e, f, g, h = 1, 2, 3, 4, 5, 6, 7, 8 end
        meta.__newindex = target
        fill()
        clear()
        target = nil
        object[32769] = 1
        return meta.__newindex and #meta.__newindex""", limit="4mb") == 32769


# Fills the memory, and then calls attempt() again and again, each time with a few more bytes to spare.
SQUEEZE = """local function squeeze(attempt)
    local small, large = {}, nil
    for i = 1, 600 do small[i] = false end
    for i = 1, 600 do small[i] = 'x' .. i end
    pcall(function() while true do large = {large, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15} end end)
    pcall(function() while true do local inner = large large = function() return inner end end end)
    for i = 1, 600 do attempt() small[i] = false end
end """


def test_buffers_work_after_memory_ran_out_in_the_first(run):
    assert run(SQUEEZE + "squeeze(function() pcall(string.rep, 'x', 2000) end) return #string.rep('x', 2000)", limit="200kb") == 2000


def test_xpcall_catches_a_failing_handler_without_memory(run):
    assert run(SQUEEZE + """local escaped, has_begun, fault = 0, false, {}
        local function fail() error(fault) end
        local function body() has_begun = true error(fault) end
        local function attempt()
            has_begun = false
            if not pcall(xpcall, body, fail) and has_begun then escaped = escaped + 1 end
        end
        local function deep(n, f) if n == 0 then f() else pcall(deep, n - 1, f) end end
        deep(190, function() squeeze(attempt) end)
        return escaped""", limit="300kb") == 0


def test_buffers_are_freed_at_every_depth_of_calls(run):
    """A coroutine that fails leaves its buffer to the collector."""
    assert run("""local text = string.rep('x', 100000) .. 'y'
        local function abandon() coroutine.resume(coroutine.create(function() text:gsub('y', error) end)) end
        local function collect_at(depth) if depth == 0 then collectgarbage() else pcall(collect_at, depth - 1) end end
        collectgarbage()
        for round = 1, 30 do
            for depth = 194, 200 do abandon() collect_at(depth) end
        end
        collectgarbage()
        return #string.rep('x', 200000)""", limit="2mb") == 200000


def test_an_error_names_the_field_after_any_chain_of_lookups(run):
    start = "local a = {_ENV = {}} a.a = a a[a] = a "
    for script, text in [("return a._ENV.x + 1", "arithmetic on field 'x' (a nil value)"),
                         ("return ('_ENV').x + 1", "arithmetic on field 'x' (a nil value)"),
                         ("local b = {} return b._ENV.x", "index field '_ENV' (a nil value)"),
                         ("local n = #'x'a._ENV.x = n;(a)._ENV.x()", "call field 'x' (a number value)"),
                         *[("return a" + ".a" * count + ".b.c", "index field 'b' (a nil value)") for count in (254, 255, 256, 30000)],
                         ("return a[a" + ".a" * 300 + "].b.c", "index field 'b' (a nil value)")]:
        reply = run(start + script)
        assert isinstance(reply, Error) and text in reply, script[:60]
    for script in ["return a" + ".a" * 300000 + ".b.c", "function a" + ".a" * 300000 + ".b.c() end"]:
        assert "Error compiling script" in run(start + script)


def test_no_text_has_an_address(run):
    values = {"{}": "table", "_G": "table", "setmetatable({}, {__name = 'x'})": "table", "function() end": "function",
              "type": "function", "redis.call": "function", "coroutine.create(function() end)": "thread", "cjson.null": "userdata"}
    for value, kind in values.items():
        assert run(f"return tostring({value})") == f"{kind}: <opaque>".encode()
        assert f"string expected, got {kind}" in run(f"return string.format('%s', {value})").replace("got x", "got table")
        assert "invalid option '%p'" in run(f"return string.format('%p', {value})")
        if kind != "table":
            assert run(f"error({value})").startswith(f"ERR {kind}: <opaque> script: ")
    assert run("return {tostring(nil), tostring(true), tostring(false), tostring(1.5), tostring('a', 'b')}") == [
        b"nil", b"true", b"false", b"1.5", b"a"]
