/* Static detection of scripts that use only declared keys. */
#include "core/script/script_keys.h"

#include "core/base/attr.h"

#include <criterion/criterion.h>

Test(script_keys, declared_keys_are_recognized) {
    static const char *const texts[] = {
        "return 1",
        "return redis.call('get', KEYS[1])",
        "return redis.call(\"get\", KEYS[1])",
        "return server.call('set', KEYS[1], ARGV[1] .. 'x')",
        "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end",
        "local key = KEYS[1] return redis.call('incrby', key, tonumber(ARGV[1]))",
        "local a, b = KEYS[1], KEYS[2] redis.call('rename', a, b)",
        "local key, n = KEYS[1], tonumber(ARGV[1]) return redis.call('incrby', key, n)",
        "local n local key = KEYS[1] n = 5 redis.call('set', key, n)",
        "for i = 1, #KEYS do redis.call('del', KEYS[i]) end",
        "for _, key in ipairs(KEYS) do redis.call('incr', key) end",
        "return redis.call('mget', unpack(KEYS))",
        "return redis.call('del', KEYS[1], KEYS[2])",
        "redis.call('hset', KEYS[1], unpack(ARGV)) return redis.status_reply('fine')",
        "-- redis.call('get', 'x')\nreturn redis.call('ping')",
        "--[[ redis.call('get', 'x') ]] return redis.call('ping')",
        "return redis.call('hset', KEYS[1], 'f', redis.call('get', KEYS[2]))",
        "return redis.call('object', 'encoding', KEYS[1])",
        "local t = {} t.key = 'x' local key = KEYS[1] redis.call('get', key)",
    };
    for (size_t i = 0; i < COUNT_OF(texts); i++)
        cr_expect(script_keys_are_declared(bytes_cstr(texts[i])), "%s", texts[i]);
}

Test(script_keys, possible_undeclared_keys_are_detected) {
    static const char *const texts[] = {
        "return redis.call('get', 'x')",
        "return redis.call('get', KEYS[1] .. ':x')",
        "return redis.call('get', ARGV[1])",
        "return redis.call(ARGV[1], KEYS[1])",
        "return redis.call('get', (KEYS[1]))",
        "local call = redis.call return call('get', 'x')",
        "local r = redis return r.call('get', 'x')",
        "return redis['call']('get', 'x')",
        "return pcall(redis.call, 'get', 'x')",
        "return _G.redis.call('get', 'x')",
        "return loadstring('return redis.call(\"get\", \"x\")')()",
        "local key = KEYS[1] key = 'x' return redis.call('get', key)",
        "local key = KEYS[1] local key = 'x' return redis.call('get', key)",
        "local key = KEYS[1] .. 'x' return redis.call('get', key)",
        "local a, b = 'x', KEYS[1] return redis.call('get', a)",
        "local key = KEYS[1] local function f(key) return redis.call('get', key) end return f('x')",
        "for key in pairs({x = 1}) do redis.call('get', key) end",
        "KEYS[1] = 'x' return redis.call('get', KEYS[1])",
        "local k = KEYS k[1] = 'x' return redis.call('get', KEYS[1])",
        "return redis.call('mget', unpack(ARGV))",
        "return redis.call('mset', KEYS[1], 1, 'x', 2)",
        "return redis.call('keys', '*')",
        "return redis.call('sort', KEYS[1], 'by', 'x*')",
        "redis.call('select', 1) return redis.call('get', KEYS[1])",
        "return redis.call('flushall')",
        "return redis.call('get', KEYS[1]",
        "return [[redis]] .. redis.call('get', [==[x]==])",
    };
    for (size_t i = 0; i < COUNT_OF(texts); i++)
        cr_expect_not(script_keys_are_declared(bytes_cstr(texts[i])), "%s", texts[i]);
}
