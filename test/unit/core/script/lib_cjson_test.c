/* `cjson`: values, errors and settings. */
#include "test/unit/core/script/lib_fixture.h"

Test(lib_cjson, encoding) {
    static const struct lib_row rows[] = {
        {"cjson.encode({1, 1.5, -0, 1e13, 1e14, 1e15, 2^53, 0.1, 1/3, 1e300})",
         "'[1,1.5,-0,10000000000000,1e+14,1e+15,9.007199254741e+15,0.1,0.33333333333333,1e+300]'"},
        {"cjson.encode({}), cjson.encode({{}, {1, {2}}}), cjson.encode({a = {b = {}}})",
         "'{}' '[{},[1,[2]]]' '{\"a\":{\"b\":{}}}'"},
        {"cjson.encode({1, nil, 3}), cjson.encode({[3] = 1}), cjson.encode({[0] = 1}), cjson.encode({[1.5] = "
         "1}), cjson.encode({[2^40] = 1})",
         "'[1,null,3]' '[null,null,1]' '{\"0\":1}' '{\"1.5\":1}' '{\"1099511627776\":1}'"},
        {"cjson.encode({[11] = 1})", "!row:1: Cannot serialise table: excessively sparse array"},
        {"cjson.encode({true, false, cjson.null}), cjson.encode(nil), cjson.encode('x')",
         "'[true,false,null]' 'null' '\"x\"'"},
        {"cjson.encode('\"\\\\/\\b\\f\\n\\r\\t\\0\\31\\127\\195\\169')",
         "'\"\\\"\\\\\\/\\b\\f\\n\\r\\t\\u0000\\u001f\\u007f<c3><a9>\"'"},
        {"cjson.encode(1/0)", "!row:1: Cannot serialise number: must not be NaN or Inf"},
        {"cjson.encode({0/0})", "!row:1: Cannot serialise number: must not be NaN or Inf"},
        {"cjson.encode(pairs)", "!row:1: Cannot serialise function: type not supported"},
        {"cjson.encode({[true] = 1})",
         "!row:1: Cannot serialise boolean: table key must be a number or string"},
        {"cjson.encode()", "!row:1: bad argument #1 to 'encode' (expected 1 argument)"},
        {"(function() local t = {} t.t = t return cjson.encode(t) end)()",
         "!row:1: Cannot serialise, excessive nesting (1001)"},
    };
    LIB_RUN(rows);
}

Test(lib_cjson, decoding) {
    static const struct lib_row rows[] = {
        {"cjson.decode('[1, -2.5e3, 0x10, -0, 12345678901234567890, 0.1]')",
         "{1=1 2=-2500 3=16 4=-0 5=1.2345678901234567e+19 6=0.10000000000000001 #6}"},
        {"cjson.decode('{\"a\":[true,false,null],\"b\":{}}')",
         "{'a'={1=true 2=false 3=userdata #3} 'b'={#0} #0}"},
        {"cjson.decode('\"\\\\u0041\\\\u00e9\\\\u20ac\\\\ud83d\\\\ude00\\\\u0000\\\\n\\\\/\"')",
         "'A<c3><a9><e2><82><ac><f0><9f><98><80><00><0a>/'"},
        {"cjson.decode('[]'), cjson.decode(' 5 '), cjson.decode('\"x\"'), cjson.decode('null'), "
         "cjson.decode('[1]\\0x')",
         "{#0} 5 'x' userdata {1=1 #1}"},
    };
    LIB_RUN(rows);
}

Test(lib_cjson, errors_give_the_position) {
    static const struct lib_row rows[] = {
        {"cjson.decode('')", "!row:1: Expected value but found T_END at character 1"},
        {"cjson.decode('{')", "!row:1: Expected object key string but found T_END at character 2"},
        {"cjson.decode('[1,]')", "!row:1: Expected value but found T_ARR_END at character 4"},
        {"cjson.decode('{\"a\":1,}')",
         "!row:1: Expected object key string but found T_OBJ_END at character 8"},
        {"cjson.decode('{a:1}')",
         "!row:1: Expected object key string but found invalid token at character 2"},
        {"cjson.decode('{\"a\" 1}')", "!row:1: Expected colon but found T_NUMBER at character 6"},
        {"cjson.decode('[1 2]')", "!row:1: Expected comma or array end but found T_NUMBER at character 4"},
        {"cjson.decode('[1]]')", "!row:1: Expected the end but found T_ARR_END at character 4"},
        {"cjson.decode('\"abc')", "!row:1: Expected value but found unexpected end of string at character 5"},
        {"cjson.decode('\"\\\\x\"')", "!row:1: Expected value but found invalid escape code at character 2"},
        {"cjson.decode('\"\\\\ud83d\"')",
         "!row:1: Expected value but found invalid unicode escape code at character 2"},
        {"cjson.decode('\"\\\\ude00\"')",
         "!row:1: Expected value but found invalid unicode escape code at character 2"},
        {"cjson.decode('[-]')", "!row:1: Expected value but found invalid number at character 2"},
        {"cjson.decode('[tru]')", "!row:1: Expected value but found invalid token at character 2"},
        {"cjson.decode('a\\0')", "!row:1: JSON parser does not support UTF-16 or UTF-32"},
        {"cjson.decode(('['):rep(1000) .. (']'):rep(1000)) ~= nil", "true"},
        {"cjson.decode(('['):rep(1001) .. (']'):rep(1001))",
         "!row:1: Found too many nested data structures (1001) at character 1001"},
    };
    LIB_RUN(rows);
}

Test(lib_cjson, settings) {
    static const struct lib_row rows[] = {
        {"cjson.encode_sparse_array()", "false 2 10"},
        {"cjson.encode_sparse_array(true, 3, 5), cjson.encode({[6] = 1}), cjson.encode({[5] = 1})",
         "true '{\"6\":1}' '[null,null,null,null,1]'"},
        {"cjson.encode_sparse_array(false, 2, 10)", "false 2 10"},
        {"cjson.encode_number_precision(3), cjson.encode(1/3), cjson.encode(1234), "
         "cjson.encode_number_precision(14)",
         "3 '0.333' '1.23e+03' 14"},
        {"cjson.encode_number_precision(15)",
         "!row:1: bad argument #1 to 'encode_number_precision' (expected integer between 1 and 14)"},
        {"cjson.encode_invalid_numbers(true), cjson.encode({0/0, 1/0, -1/0})", "true '[nan,inf,-inf]'"},
        {"cjson.encode_invalid_numbers('null'), cjson.encode({0/0, 1/0, -1/0})", "'null' '[null,null,null]'"},
        {"cjson.encode_invalid_numbers('maybe')",
         "!row:1: bad argument #1 to 'encode_invalid_numbers' (invalid option 'maybe')"},
        {"cjson.encode_invalid_numbers(false)", "false"},
        {"cjson.decode_invalid_numbers(false), pcall(cjson.decode, '[0x10]')",
         "false false 'Expected value but found invalid number at character 2'"},
        {"cjson.decode_invalid_numbers(true), cjson.decode('[+1,01,nan,inf,-infinity]')",
         "true {1=1 2=1 3=nan 4=inf 5=-inf #5}"},
        {"cjson.encode_keep_buffer(), cjson.encode_keep_buffer('off'), cjson.encode_keep_buffer(true)",
         "true false true"},
        {"cjson.encode_max_depth(2), pcall(cjson.encode, {{{1}}}), cjson.encode_max_depth(1000)",
         "2 false 1000"},
        {"cjson.new().encode_max_depth(5), cjson.encode_max_depth()", "5 1000"},
    };
    LIB_RUN(rows);
}

Test(lib_cjson, depth_settings_are_capped) {
    static const struct lib_row rows[] = {
        {"cjson.decode_max_depth(2667), cjson.encode_max_depth('2667')", "2666 2666"},
        {"cjson.encode_max_depth(0)",
         "!row:1: bad argument #1 to 'encode_max_depth' (expected integer between 1 and 2147483647)"},
        {"cjson.new().decode_max_depth(2667)", "2666"},
    };
    LIB_RUN(rows);
}

Test(lib_cjson, results_count_against_the_memory_limit) {
    static const char *const chunks[] = {
        "return cjson.encode(('x'):rep(400000))",
        "return cjson.decode('[' .. ('[],'):rep(30000) .. '1]')",
        "local s = ('x'):rep(300000) return cmsgpack.pack(s, s, s)",
        "local s = ('x'):rep(300000) return cmsgpack.pack({s, {s, s}})",
    };
    for (size_t i = 0; i < COUNT_OF(chunks); i++) {
        struct lib_memory memory = {0, 1024 * 1024};
        lua_State *L = lib_fixture_open(&memory);
        cr_expect_eq(luaL_dostring(L, chunks[i]), 1, "%s", chunks[i]);
        cr_expect_str_eq(lua_tostring(L, -1), "not enough memory");
        lua_close(L);
        cr_expect_eq(memory.used, 0);
    }
}

Test(lib_cjson, encoded_size_is_limited) {
    static const char *const chunks[] = {
        "return cjson.encode(('x'):rep(200))",
        "local t = {} for i = 1, 100 do t[i] = 'abcdefgh' end return cjson.encode(t)",
        "cjson.encode_sparse_array(false, 2, 300) return cjson.encode({[300] = 1})",
    };
    for (size_t i = 0; i < COUNT_OF(chunks); i++) {
        struct lib_memory memory = {0, 1024 * 1024};
        lua_State *L = lib_fixture_open(&memory);
        cr_expect_eq(luaL_dostring(L, chunks[i]), 0, "%s", chunks[i]);
        lib_cjson_open_limited(L, 1000);
        lua_setglobal(L, "cjson");
        cr_expect_eq(luaL_dostring(L, chunks[i]), 1, "%s", chunks[i]);
        cr_expect_str_eq(lua_tostring(L, -1), "not enough memory");
        lua_close(L);
    }
}

/* Runs each chunk under every memory limit from zero upwards.
 * ASan reports a leak if a Lua error interrupts lua-cjson. */
Test(lib_cjson, out_of_memory_leaks_nothing) {
    static const char *const chunks[] = {
        "text = cjson.encode({1, {a = 'b', c = {1.5, true}}, 'a string that is not a short one, by any "
        "means'})",
        "value = cjson.decode('[1,{\"a\":[],\"b\":{}},[[[[\"x\"]]]],\"a string that is not a short one, by "
        "any means\","
        "\"\\\\u0041\",{\"a\":1,\"b\":2,\"c\":3,\"d\":4,\"e\":5},1,2,3,4,5,6,7,8,9]')",
        "library = cjson.new()",
    };
    enum { LIMIT_STEP = 8, LIMIT_STEPS = 2000 };
    for (size_t i = 0; i < COUNT_OF(chunks); i++) {
        struct lib_memory memory = {0, 64 * 1024 * 1024};
        lua_State *L = lib_fixture_open(&memory);
        int refused = 0;
        for (int step = 0; step < LIMIT_STEPS; step++) {
            cr_assert_eq(luaL_loadstring(L, chunks[i]), 0);
            lua_gc(L, LUA_GCCOLLECT, 0);
            memory.max = memory.used + (size_t)step * LIMIT_STEP;
            int status = lua_pcall(L, 0, 0, 0);
            memory.max = 64 * 1024 * 1024;
            refused += status != 0;
            if (status != 0)
                cr_expect_str_eq(lua_tostring(L, -1), "not enough memory");
            lua_settop(L, 0);
        }
        cr_expect(refused > 0 && refused < LIMIT_STEPS, "%s: refused %d times", chunks[i], refused);
        lua_close(L);
        cr_expect_eq(memory.used, 0);
    }
}
