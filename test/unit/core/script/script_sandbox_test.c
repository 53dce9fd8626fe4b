/* The guards of the script sandbox. Every script here is harmless without its guard: loops are finite, sizes are small,
 * and the test lowers the limit. */
#include "core/script/script_vm.h"

#include "test/unit/core/script/script_fixture.h"

#include <criterion/criterion.h>

#define FIXTURE(fixture)                                                                                     \
    struct script_fixture fixture;                                                                           \
    script_fixture_open(&fixture)

Test(script_sandbox, unsafe_globals_are_absent) {
    FIXTURE(fixture);
    static const char *const scripts[] = {"return package", "return require", "return debug",
                                          "return io",      "return dofile",  "return loadfile",
                                          "return getfenv", "return setfenv", "return newproxy"};
    for (size_t i = 0; i < COUNT_OF(scripts); i++)
        expect_contains(&fixture, scripts[i], "nonexistent global variable");
    expect_reply(&fixture, "local s = '' for name in pairs(os) do s = s .. name end return s",
                 "$5\r\nclock\r\n");
    script_fixture_close(&fixture);
}

Test(script_sandbox, shared_tables_are_read_only) {
    FIXTURE(fixture);
    static const char *const writes[] = {
        "x = nil",
        "_G.x = nil",
        "rawset(_G, 'x', nil)",
        "redis.x = nil",
        "rawset(redis, 'x', nil)",
        "math.pi = math.pi",
        "table.insert(string, nil)",
        "getmetatable('').x = nil",
        "getmetatable(_G).x = nil",
        "setmetatable(math, nil)",
    };
    for (size_t i = 0; i < COUNT_OF(writes); i++)
        expect_contains(&fixture, writes[i], "Attempt to modify a readonly table");
    script_fixture_close(&fixture);
}

Test(script_sandbox, scripts_share_no_state) {
    FIXTURE(fixture);
    expect_reply(&fixture, "KEYS.x = 1 ARGV.x = 1 return 1", ":1\r\n");
    expect_reply(&fixture, "return {KEYS.x == nil, ARGV.x == nil}", "*2\r\n:1\r\n:1\r\n");
    expect_contains(&fixture, "_ENV = {x = 5} return x", "readonly table");
    expect_contains(&fixture, "return x", "nonexistent global variable");
    script_fixture_close(&fixture);
}

Test(script_sandbox, garbage_collector_settings_are_ignored) {
    FIXTURE(fixture);
    expect_reply(&fixture, "collectgarbage('setpause', 160) return collectgarbage('setpause', 200)",
                 ":200\r\n");
    expect_reply(&fixture,
                 "collectgarbage('stop') for i = 1, 50000 do local t = {i} end "
                 "local kb = collectgarbage('count') collectgarbage('restart') return kb < 1024",
                 ":1\r\n");
    script_fixture_close(&fixture);
}

Test(script_sandbox, only_source_text_is_compiled) {
    FIXTURE(fixture);
    expect_contains(&fixture, "\33", "unexpected symbol near 'char(27)'");
    expect_contains(&fixture, "return select(2, loadstring('\\27'))", "unexpected symbol near 'char(27)'");
    expect_contains(&fixture, "return select(2, load(('\\27'):gmatch('.')))",
                    "unexpected symbol near 'char(27)'");
    script_fixture_close(&fixture);
}

Test(script_sandbox, result_counts_and_format_widths_are_limited) {
    FIXTURE(fixture);
    expect_reply(&fixture, "return select('#', unpack({}, 1, 7999))", ":7999\r\n");
    expect_contains(&fixture, "return unpack({}, 1, 8000)", "too many results to unpack");
    expect_contains(&fixture, "return string.format('%100d', 1)", "width or precision too long");
    script_fixture_close(&fixture);
}

Test(script_sandbox, memory_and_reply_size_are_limited) {
    struct script_fixture fixture;
    script_fixture_open_limited(&fixture, 1024 * 1024);
    expect_contains(&fixture, "return #('x'):rep(2000000)", "not enough memory");
    expect_contains(&fixture, "local t = {} for i = 1, 20 do t[i] = ('x'):rep(100000) end",
                    "not enough memory");
    expect_contains(&fixture, "local s, t = ('x'):rep(100000), {} for i = 1, 20 do t[i] = s end return t",
                    "the script's reply is too large");
    expect_contains(&fixture,
                    "local s, t = ('x'):rep(100000), {} for i = 1, 20 do t[i] = s end return {map = t}",
                    "the script's reply is too large");
    expect_contains(&fixture, "local t = {} for i = 1, 1000 do t = {t} end return t",
                    "reached lua stack limit");
    expect_reply(&fixture, "return 1", ":1\r\n");
    script_fixture_close(&fixture);
}

Test(script_sandbox, library_functions_need_no_spare_copy_of_their_input) {
    struct script_fixture fixture;
    script_fixture_open_limited(&fixture, 16 * 1024 * 1024);
    expect_reply(&fixture,
                 "local t = setmetatable({}, {__index = table}) for i = 1, 500000 do t[i] = 'a' end "
                 "return #t:concat()",
                 ":500000\r\n");
    expect_reply(&fixture, "return #struct.pack('c0', ('x'):rep(5000000))", ":5000000\r\n");
    script_fixture_close(&fixture);
}

Test(script_sandbox, concat_reports_the_first_invalid_element) {
    FIXTURE(fixture);
    expect_contains(&fixture, "return table.concat(setmetatable({1}, {__index = {1, 2}}), '', 1, 2)",
                    "invalid value (nil) at index 2 in table for 'concat'");
    expect_contains(&fixture, "return table.concat(setmetatable({true}, {}), '', 1, 2)",
                    "invalid value (boolean) at index 1 in table for 'concat'");
    /* The length of this table is 2^40. */
    expect_contains(&fixture,
                    "local t = {} for i = 40, 0, -1 do t[2 ^ i] = 'a' end return table.concat(t, '', 1)",
                    "invalid value (nil) at index 3 in table for 'concat'");
    script_fixture_close(&fixture);
}

/* Runs for a few milliseconds, then calls a command. */
#define WORK "local function work() for i = 1, 500000 do end redis.call('ping') end "
/* Builds a list in fewer than SCRIPT_HOOK_INSTRUCTIONS instructions. */
#define LIST "local t = cjson.decode('[' .. ('1,'):rep(70000) .. '1]') "

Test(script_sandbox, script_kill_interrupts_lua_and_library_code) {
    FIXTURE(fixture);
    static const char *const scripts[] = {
        WORK "work()",
        WORK "pcall(work) work()",
        WORK "xpcall(work, work)",
        WORK "coroutine.wrap(work)()",
        WORK "coroutine.resume(coroutine.create(work)) work()",
        WORK "table.sort({1, 2, 3}, work)",
        WORK "string.gsub('x', 'x', work)",
        WORK "tostring(setmetatable({}, {__tostring = work}))",
        "return ('a'):rep(500000):find('%d')",
        "return ('(' .. ('a'):rep(500000) .. ')'):match('%b()')",
        "return ('a'):rep(500000):gsub('%d', '')",
        "return ('a'):rep(500):gsub('', ('%0'):rep(500))",
        "for _ in ('a'):rep(500000):gmatch('%d') do end",
        LIST "table.insert(t, 1, 1)",
        LIST "table.remove(t, 1)",
        LIST "table.foreachi(t, math.randomseed)",
    };
    for (size_t i = 0; i < COUNT_OF(scripts); i++) {
        fixture.stop_after = 1;
        expect_contains(&fixture, scripts[i], "Script killed by user with SCRIPT KILL...");
        cr_expect_eq(fixture.run.stop, SCRIPT_KILLED);
        cr_expect_eq(fixture.calls, 0, "%s", scripts[i]);
    }
    fixture.stop_after = 0;
    expect_reply(&fixture, WORK "work() return 1", ":1\r\n");
    script_fixture_close(&fixture);
}

/* Each of these runs only a few hundred instructions, or none. With long strings, each step would be slow. */
Test(script_sandbox, a_script_with_few_instructions_is_checked_when_the_host_says_so) {
    static const char *const scripts[] = {
        "for i = 1, 100 do redis.sha1hex('x') end",
        "local a = ('x'):rep(500000) table.sort({a, a .. 'b', a, a})",
        "table.sort({2, 1, 3, 4}, rawequal)",
        "table.foreach({1, 2, 3}, math.randomseed)",
        "string.gsub('xyz', '.', redis.sha1hex)",
        "string.gsub('xyz', '.', setmetatable({}, {__index = rawequal}))",
        "local function f(n) if n > 0 then coroutine.wrap(f)(n - 1) end end f(3)",
    };
    for (size_t i = 0; i < COUNT_OF(scripts); i++) {
        FIXTURE(fixture);
        fixture.is_due = true;
        fixture.stop_after = 2;
        expect_contains(&fixture, scripts[i], "Script killed by user with SCRIPT KILL...");
        script_fixture_close(&fixture);
    }
}

Test(script_sandbox, a_long_list_is_sorted_like_a_short_one) {
    FIXTURE(fixture);
    expect_reply(&fixture,
                 "local t = {} for i = 1, 20000 do t[i] = i * 7 % 20000 end table.sort(t) return t[1234]",
                 ":1233\r\n");
    expect_contains(&fixture, "table.sort({{}, {}})", "attempt to compare two table values");
    script_fixture_close(&fixture);
}

Test(script_sandbox, finalizers_never_run) {
    FIXTURE(fixture);
    expect_reply(&fixture,
                 "local n = 0 local m = {__gc = function() n = n + 1 end} "
                 "setmetatable({}, m) collectgarbage() collectgarbage() return {n, type(m.__gc)}",
                 "*2\r\n:0\r\n$8\r\nfunction\r\n");
    script_fixture_close(&fixture);
}

Test(script_sandbox, list_functions_ignore_metamethods) {
    FIXTURE(fixture);
    expect_contains(&fixture, "return table.concat(setmetatable({}, {__index = {'a'}}), '', 1, 1)",
                    "invalid value (nil) at index 1 in table for 'concat'");
    expect_reply(
        &fixture,
        "local n = 0 for _ in ipairs(setmetatable({1, 2}, {__index = {1, 2, 3}})) do n = n + 1 end return n",
        ":2\r\n");
    expect_reply(&fixture,
                 "local t = setmetatable({3, 1, 2}, {__len = function() return 2 end}) "
                 "table.sort(t) return table.concat(t, ' ')",
                 "$5\r\n1 2 3\r\n");
    script_fixture_close(&fixture);
}

/* A script aborted for a retry cannot catch the error and continue. */
Test(script_sandbox, an_aborted_script_runs_no_more_commands) {
    FIXTURE(fixture);
    static const char *const scripts[] = {
        "redis.call('get', 'x') redis.call('ping')",
        "pcall(redis.call, 'get', 'x') redis.call('ping')",
        "redis.pcall('get', 'x') redis.call('ping')",
        "xpcall(function() redis.call('get', 'x') end, function() redis.call('ping') end)",
        "coroutine.resume(coroutine.create(function() redis.call('get', 'x') end)) redis.call('ping')",
        "for i = 1, 3 do pcall(redis.call, 'get', 'x') end",
    };
    for (size_t i = 0; i < COUNT_OF(scripts); i++) {
        script_fixture_run(&fixture, scripts[i], NULL, NULL);
        cr_expect_eq(fixture.run.stop, SCRIPT_NEEDS_RETRY, "%s", scripts[i]);
        cr_expect_eq(fixture.out.len, 0, "%s", scripts[i]);
        cr_expect_eq(fixture.calls, 0, "%s", scripts[i]);
    }
    expect_reply(&fixture, "return redis.call('ping')", "+OK\r\n");
    script_fixture_close(&fixture);
}
