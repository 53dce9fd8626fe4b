/* Scripts and the replies they give, without a server. What stock Redis answers to the same is compared end to end, in
 * test/compat. */
#include "core/script/script_vm.h"

#include "test/unit/core/script/script_fixture.h"

#include <criterion/criterion.h>

struct test_case {
    const char *text;
    const char *reply;
};

static void run_cases(const struct test_case *cases, size_t count, uint8_t proto) {
    struct script_fixture fixture;
    script_fixture_open(&fixture);
    fixture.proto = proto;
    for (size_t i = 0; i < count; i++) {
        script_fixture_run(&fixture, cases[i].text, NULL, NULL);
        cr_expect(bytes_equal(buf_bytes(&fixture.out), bytes_cstr(cases[i].reply)),
                  "%s\n  gives %.*s\n  not   %s", cases[i].text, (int)fixture.out.len, fixture.out.ptr,
                  cases[i].reply);
    }
    script_fixture_close(&fixture);
}

#define RUN_CASES(cases, proto) run_cases(cases, COUNT_OF(cases), proto)

Test(script_vm, values_become_replies) {
    static const struct test_case cases[] = {
        {"return 1", ":1\r\n"},
        {"return 3.99", ":3\r\n"},
        {"return -3.99", ":-3\r\n"},
        {"return 'a'", "$1\r\na\r\n"},
        {"return true", ":1\r\n"},
        {"return false", "$-1\r\n"},
        {"return nil", "$-1\r\n"},
        {"return", "$-1\r\n"},
        {"return {1,2,{3,'x'},nil,4}", "*3\r\n:1\r\n:2\r\n*2\r\n:3\r\n$1\r\nx\r\n"},
        {"return {}", "*0\r\n"},
        {"return {ok='fine'}", "+fine\r\n"},
        {"return {err='ERR no'}", "-ERR no\r\n"},
        {"return {double=1.5}", "$3\r\n1.5\r\n"},
        {"return {big_number='12'}", "$2\r\n12\r\n"},
        {"return {verbatim_string={format='txt',string='x'}}", "$1\r\nx\r\n"},
        {"return {map={a=1}}", "*2\r\n$1\r\na\r\n:1\r\n"},
        {"return {set={a=true}}", "*1\r\n$1\r\na\r\n"},
        {"return 0/0", ":-9223372036854775808\r\n"},
        {"return 1e300", ":-9223372036854775808\r\n"},
    };
    RUN_CASES(cases, 2);
}

Test(script_vm, backslashes_are_those_of_lua_5_1) {
    static const struct test_case cases[] = {
        {"return 'a\\.b\\/\\x41\\65\\\\'", "$9\r\na.b/x41A\\\r\n"},
        {"--[[ '\\. ]] return [[\\.]] .. \"\\.\" -- '\\.", "$3\r\n\\..\r\n"},
        {"return loadstring([[return '\\-']])()", "$1\r\n-\r\n"},
    };
    RUN_CASES(cases, 2);
}

Test(script_vm, values_become_replies_of_resp3) {
    static const struct test_case cases[] = {
        {"return {true,false}", "*2\r\n:1\r\n_\r\n"},
        {"redis.setresp(3) return {true,false}", "*2\r\n#t\r\n#f\r\n"},
        {"return {double=1.5}", ",1.5\r\n"},
        {"return {big_number='1\\r2'}", "(1 2\r\n"},
        {"return {verbatim_string={format='txt',string='x'}}", "=5\r\ntxt:x\r\n"},
        {"return {map={a=1}}", "%1\r\n$1\r\na\r\n:1\r\n"},
        {"return {set={a=true}}", "~1\r\n$1\r\na\r\n"},
    };
    RUN_CASES(cases, 3);
}

/* The order must not differ between shards or restarts. */
Test(script_vm, pairs_has_the_same_order_everywhere) {
    static const char text[] = "local t = {} for i = 1, 40 do t['k' .. i .. ('x'):rep(i * 2)] = i end "
                               "local s = '' for _, v in pairs(t) do s = s .. v .. ' ' end return s";
    struct script_fixture fixtures[2];
    for (int i = 0; i < 2; i++) {
        script_fixture_open(&fixtures[i]);
        script_fixture_run(&fixtures[i], text, NULL, NULL);
    }
    cr_expect(bytes_equal(buf_bytes(&fixtures[0].out), buf_bytes(&fixtures[1].out)));
    script_fixture_close(&fixtures[0]);
    script_fixture_close(&fixtures[1]);
}

Test(script_vm, replies_become_values) {
    static const struct test_case cases[] = {
        {"return type(redis.call('echo', '$-1\\r\\n'))", "$7\r\nboolean\r\n"},
        {"return type(redis.call('echo', '*-1\\r\\n'))", "$7\r\nboolean\r\n"},
        {"return type(redis.call('echo', '_\\r\\n'))", "$3\r\nnil\r\n"},
        {"return redis.call('echo', '+OK\\r\\n').ok", "$2\r\nOK\r\n"},
        {"return redis.call('echo', ':-7\\r\\n') * 2", ":-14\r\n"},
        {"return #redis.call('echo', '*3\\r\\n:1\\r\\n*0\\r\\n$0\\r\\n\\r\\n')", ":3\r\n"},
        {"return redis.call('echo', '%1\\r\\n+a\\r\\n:5\\r\\n').map ~= nil", ":1\r\n"},
        {"return redis.call('echo', '%1\\r\\n$1\\r\\na\\r\\n:5\\r\\n').map.a", ":5\r\n"},
        {"return redis.call('echo', '~1\\r\\n$1\\r\\na\\r\\n').set.a", ":1\r\n"},
        {"return redis.call('echo', ',2.5\\r\\n').double * 2", ":5\r\n"},
        {"return redis.call('echo', '#t\\r\\n')", ":1\r\n"},
        {"return redis.call('echo', '(99\\r\\n').big_number", "$2\r\n99\r\n"},
        {"return redis.call('echo', '=5\\r\\ntxt:x\\r\\n').verbatim_string.string", "$1\r\nx\r\n"},
        {"return redis.call('echo', '|1\\r\\n+a\\r\\n:5\\r\\n:6\\r\\n')", ":6\r\n"},
        {"return redis.pcall('echo', '-WRONG x\\r\\n').err", "$7\r\nWRONG x\r\n"},
        {"return redis.call('echo', '-WRONG x\\r\\n')", "-WRONG x script: sha, on @user_script:1.\r\n"},
        {"return {pcall(redis.call, 'echo', '-WRONG x\\r\\n')}", "*2\r\n$-1\r\n$7\r\nWRONG x\r\n"},
        {"return select(2, pcall(redis.call, 'echo', '-WRONG x\\r\\n'))", "$7\r\nWRONG x\r\n"},
    };
    RUN_CASES(cases, 2);
}

Test(script_vm, numbers_are_those_of_lua_5_1) {
    static const struct test_case cases[] = {
        {"return 10/2 .. ''", "$1\r\n5\r\n"},
        {"return tostring(2^53 + 1)", "$18\r\n9.007199254741e+15\r\n"},
        {"return string.format('%d', 3.7)", "$1\r\n3\r\n"},
        {"return table.concat({1, 2.5, 3}, ',')", "$7\r\n1,2.5,3\r\n"},
        {"return redis.call('echo', '$1\\r\\n' .. 5 .. '\\r\\n')", "$1\r\n5\r\n"},
        {"return 7 % -3", ":-2\r\n"},
        {"return math.pow(2, 3) + math.log10(100) + math.mod(7, 4)", ":13\r\n"},
        {"return table.getn({1, 2}) + table.maxn({1, 2, [9] = 1})", ":11\r\n"},
        {"return type(loadstring('return 1')) .. type(unpack) .. type(string.gfind)",
         "$24\r\nfunctionfunctionfunction\r\n"},
        {"math.randomseed(7) local a = math.random(100) math.randomseed(7) return a == math.random(100)",
         ":1\r\n"},
    };
    RUN_CASES(cases, 2);
}
