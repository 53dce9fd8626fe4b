/* The guards of the script sandbox. Every script here is harmless without its guard: loops are finite, sizes are small,
 * and the test lowers the limit. */
#include "core/script/script_vm.h"

#include "test/unit/core/script/script_stage.h"

#include <criterion/criterion.h>

#define STAGE(stage)                                                                                         \
    struct script_stage stage;                                                                               \
    script_stage_open(&stage)

Test(script_open, unsafe_globals_are_absent) {
    STAGE(stage);
    static const char *const scripts[] = {"return package", "return require", "return debug",
                                          "return io",      "return dofile",  "return loadfile",
                                          "return getfenv", "return setfenv", "return newproxy"};
    for (size_t i = 0; i < COUNT_OF(scripts); i++)
        expect_words(&stage, scripts[i], "nonexistent global variable");
    expect_reply(&stage, "local s = '' for name in pairs(os) do s = s .. name end return s",
                 "$5\r\nclock\r\n");
    script_stage_close(&stage);
}

Test(script_open, shared_tables_are_read_only) {
    STAGE(stage);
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
        expect_words(&stage, writes[i], "Attempt to modify a readonly table");
    script_stage_close(&stage);
}

Test(script_open, scripts_share_no_state) {
    STAGE(stage);
    expect_reply(&stage, "KEYS.x = 1 ARGV.x = 1 return 1", ":1\r\n");
    expect_reply(&stage, "return {KEYS.x == nil, ARGV.x == nil}", "*2\r\n:1\r\n:1\r\n");
    expect_reply(&stage, "_ENV = {x = 5} return x", ":5\r\n");
    expect_words(&stage, "return x", "nonexistent global variable");
    script_stage_close(&stage);
}

Test(script_open, garbage_collector_settings_are_ignored) {
    STAGE(stage);
    expect_reply(&stage, "collectgarbage('setpause', 160) return collectgarbage('setpause', 200)",
                 ":200\r\n");
    expect_reply(&stage,
                 "collectgarbage('stop') for i = 1, 50000 do local t = {i} end "
                 "local kb = collectgarbage('count') collectgarbage('restart') return kb < 1024",
                 ":1\r\n");
    script_stage_close(&stage);
}

Test(script_open, only_source_text_is_compiled) {
    STAGE(stage);
    expect_words(&stage, "\33", "attempt to load a binary chunk");
    expect_words(&stage, "return select(2, loadstring('\\27'))", "attempt to load a binary chunk");
    expect_words(&stage, "return select(2, load(('\\27'):gmatch('.')))", "attempt to load a binary chunk");
    script_stage_close(&stage);
}

Test(script_open, result_counts_and_format_widths_are_limited) {
    STAGE(stage);
    expect_reply(&stage, "return select('#', unpack({}, 1, 7999))", ":7999\r\n");
    expect_words(&stage, "return unpack({}, 1, 8000)", "too many results to unpack");
    expect_words(&stage, "return string.format('%100d', 1)", "invalid conversion");
    script_stage_close(&stage);
}

Test(script_open, memory_and_reply_size_are_limited) {
    struct script_stage stage;
    script_stage_open_limited(&stage, 1024 * 1024);
    expect_words(&stage, "return #('x'):rep(2000000)", "not enough memory");
    expect_words(&stage, "local t = {} for i = 1, 20 do t[i] = ('x'):rep(100000) end", "not enough memory");
    expect_words(&stage, "local s, t = ('x'):rep(100000), {} for i = 1, 20 do t[i] = s end return t",
                 "the script's reply is too large");
    expect_words(&stage, "local s, t = ('x'):rep(100000), {} for i = 1, 20 do t[i] = s end return {map = t}",
                 "the script's reply is too large");
    expect_words(&stage, "local t = {} for i = 1, 1000 do t = {t} end return t", "reached lua stack limit");
    expect_reply(&stage, "return 1", ":1\r\n");
    script_stage_close(&stage);
}

/* Runs for a few milliseconds, then calls a command. */
#define WORK "local function work() for i = 1, 500000 do end redis.call('ping') end "
/* Builds a list in fewer than SCRIPT_HOOK_INSTRUCTIONS instructions. */
#define LIST "local t = cjson.decode('[' .. ('1,'):rep(70000) .. '1]') "

Test(script_open, script_kill_interrupts_lua_and_library_code) {
    STAGE(stage);
    static const char *const scripts[] = {
        WORK "work()",
        WORK "pcall(work) work()",
        WORK "xpcall(work, work)",
        WORK "coroutine.wrap(work)()",
        WORK "coroutine.resume(coroutine.create(work)) work()",
        WORK "table.sort({1, 2, 3}, work)",
        WORK "string.gsub('x', 'x', work)",
        WORK "tostring(setmetatable({}, {__tostring = work}))",
        WORK "local x <close> = setmetatable({}, {__close = work}) work()",
        "return ('a'):rep(500000):find('%d')",
        "return ('(' .. ('a'):rep(500000) .. ')'):match('%b()')",
        "return ('a'):rep(500000):gsub('%d', '')",
        "for _ in ('a'):rep(500000):gmatch('%d') do end",
        LIST "table.insert(t, 1, 1)",
        LIST "table.remove(t, 1)",
        LIST "table.foreachi(t, math.randomseed)",
    };
    for (size_t i = 0; i < COUNT_OF(scripts); i++) {
        stage.stop_after = 1;
        expect_words(&stage, scripts[i], "Script killed by user with SCRIPT KILL...");
        cr_expect_eq(stage.run.stop, SCRIPT_KILLED);
        cr_expect_eq(stage.calls, 0, "%s", scripts[i]);
    }
    stage.stop_after = 0;
    expect_reply(&stage, WORK "work() return 1", ":1\r\n");
    script_stage_close(&stage);
}

Test(script_open, finalizers_never_run) {
    STAGE(stage);
    expect_reply(&stage,
                 "local n = 0 local m = {__gc = function() n = n + 1 end} "
                 "setmetatable({}, m) collectgarbage() collectgarbage() return {n, type(m.__gc)}",
                 "*2\r\n:0\r\n$8\r\nfunction\r\n");
    script_stage_close(&stage);
}

Test(script_open, list_functions_ignore_metamethods) {
    STAGE(stage);
    expect_words(&stage, "return table.concat(setmetatable({}, {__index = {'a'}}), '', 1, 1)",
                 "invalid value (nil) at index 1 in table for 'concat'");
    expect_reply(
        &stage,
        "local n = 0 for _ in ipairs(setmetatable({1, 2}, {__index = {1, 2, 3}})) do n = n + 1 end return n",
        ":2\r\n");
    expect_reply(&stage,
                 "local t = setmetatable({3, 1, 2}, {__len = function() return 2 end}) "
                 "table.sort(t) return table.concat(t, ' ')",
                 "$5\r\n1 2 3\r\n");
    script_stage_close(&stage);
}

/* A script aborted for a retry cannot catch the error and continue. */
Test(script_open, a_script_that_was_given_up_does_nothing_more) {
    STAGE(stage);
    static const char *const scripts[] = {
        "redis.call('get', 'x') redis.call('ping')",
        "pcall(redis.call, 'get', 'x') redis.call('ping')",
        "redis.pcall('get', 'x') redis.call('ping')",
        "xpcall(function() redis.call('get', 'x') end, function() redis.call('ping') end)",
        "coroutine.resume(coroutine.create(function() redis.call('get', 'x') end)) redis.call('ping')",
        "for i = 1, 3 do pcall(redis.call, 'get', 'x') end",
    };
    for (size_t i = 0; i < COUNT_OF(scripts); i++) {
        script_stage_play(&stage, scripts[i], NULL, NULL);
        cr_expect_eq(stage.run.stop, SCRIPT_ELSEWHERE, "%s", scripts[i]);
        cr_expect_eq(stage.out.len, 0, "%s", scripts[i]);
        cr_expect_eq(stage.calls, 0, "%s", scripts[i]);
    }
    expect_reply(&stage, "return redis.call('ping')", "+OK\r\n");
    script_stage_close(&stage);
}
