/* `cmsgpack`: the shortest form of each value, and malformed input. */
#include "test/unit/core/script/lib_fixture.h"

Test(lib_cmsgpack, packing) {
    static const struct lib_row rows[] = {
        {"cmsgpack.pack(0, 127, 128, 255, 256, 65535, 65536, 2^32 - 1, 2^32, 2^53)",
         "'<00><7f><cc><80><cc><ff><cd><01><00><cd><ff><ff><ce><00><01><00><00><ce><ff><ff><ff><ff><cf><00><"
         "00><00><01><00><00><00><00><cf><00> <00><00><00><00><00><00>'"},
        {"cmsgpack.pack(-1, -32, -33, -128, -129, -32768, -32769, -2^31, -2^31 - 1, -2^63)",
         "'<ff><e0><d0><df><d0><80><d1><ff><7f><d1><80><00><d2><ff><ff><7f><ff><d2><80><00><00><00><d3><ff><"
         "ff><ff><ff><7f><ff><ff><ff><d3><80><00><00><00><00><00><00><00>'"},
        {"cmsgpack.pack(1.5, 0.1, 0, 1/0, 0/0 ~= 0/0, 2^63, 2^64)",
         "'<ca>?<c0><00><00><cb>?<b9><99><99><99><99><99><9a><00><ca><7f><80><00><00><c3><ca>_<00><00><00><"
         "ca>_<80><00><00>'"},
        {"cmsgpack.pack(nil, true, false, pairs)", "'<c0><c3><c2><c0>'"},
        {"cmsgpack.pack('', 'abc')", "'<a0><a3>abc'"},
        {"cmsgpack.pack(('x'):rep(31)):sub(1, 2), cmsgpack.pack(('x'):rep(32)):sub(1, 3), "
         "cmsgpack.pack(('x'):rep(256)):sub(1, 4)",
         "'<bf>x' '<d9> x' '<da><01><00>x'"},
        {"cmsgpack.pack(('x'):rep(65536)):sub(1, 6)", "'<db><00><01><00><00>x'"},
        {"cmsgpack.pack({}, {1, 2}, {a = 1}, {1, nil, 3}, {[0] = 1}, {[1.5] = 2})",
         "'<90><92><01><02><81><a1>a<01><82><01><01><03><03><81><00><01><81><ca>?<c0><00><00><02>'"},
        {"cmsgpack.pack({1, 2, {3, {x = 'y'}}})", "'<93><01><02><92><03><81><a1>x<a1>y'"},
        {"(function() local t = {} t[1] = t return cmsgpack.pack(t) end)()",
         "'<91><91><91><91><91><91><91><91><91><91><91><91><91><91><91><91><c0>'"},
        {"(function() local t = {} for i = 1, 16 do t[i] = i end return cmsgpack.pack(t) end)()",
         "'<dc><00><10><01><02><03><04><05><06><07><08><09><0a><0b><0c><0d><0e><0f><10>'"},
        {"cmsgpack.pack()", "!row:1: bad argument #0 to 'pack' (MessagePack pack needs input.)"},
    };
    LIB_RUN(rows);
}

Test(lib_cmsgpack, unpacking) {
    static const struct lib_row rows[] = {
        {"cmsgpack.unpack('\\1\\2\\3')", "1 2 3"},
        {"cmsgpack.unpack('\\204\\255\\205\\255\\255\\206\\255\\255\\255\\255\\207\\0\\0\\0\\1\\0\\0\\0\\0')",
         "255 65535 4294967295 4294967296"},
        {"cmsgpack.unpack('\\208\\128\\209\\128\\0\\210\\128\\0\\0\\0\\211\\128\\0\\0\\0\\0\\0\\0\\0')",
         "-128 -32768 -2147483648 -9.2233720368547758e+18"},
        {"cmsgpack.unpack('\\207' .. ('\\255'):rep(8))", "-1"},
        {"cmsgpack.unpack('\\202\\63\\192\\0\\0\\203\\63\\185\\153\\153\\153\\153\\153\\154')",
         "1.5 0.10000000000000001"},
        {"cmsgpack.unpack('\\192\\194\\195\\162ab\\217\\1c\\218\\0\\1d\\219\\0\\0\\0\\1e')",
         "nil false true 'ab' 'c' 'd' 'e'"},
        {"cmsgpack.unpack('\\147\\1\\192\\3'), cmsgpack.unpack('\\147\\192\\192\\3')",
         "{1=1 3=3 #1} {3=3 #0}"},
        {"cmsgpack.unpack('\\130\\161a\\1\\161b\\144\\222\\0\\1\\1\\2\\223\\0\\0\\0\\1\\1\\2')",
         "{'a'=1 'b'={#0} #0} {1=2 #1} {1=2 #1}"},
        {"cmsgpack.unpack('\\129\\192\\1')", "!table index is nil"},
        {"cmsgpack.unpack('')", ""},
        {"cmsgpack.unpack('\\193')", "!row:1: Bad data format in input."},
        {"cmsgpack.unpack('\\196\\1a')", "!row:1: Bad data format in input."},
    };
    LIB_RUN(rows);
}

Test(lib_cmsgpack, unpacking_in_parts) {
    static const struct lib_row rows[] = {
        {"cmsgpack.unpack_one('\\1\\2\\3'), cmsgpack.unpack_one('\\1\\2\\3', 2), "
         "cmsgpack.unpack_one('\\1\\2\\3', 3)",
         "1 -1 -1"},
        {"cmsgpack.unpack_one('\\1\\2\\3', 4)", "!row:1: Start offset 4 greater than input length 3."},
        {"cmsgpack.unpack_one('\\1\\2\\3', -1)",
         "!row:1: Invalid request to unpack with offset of -1 and limit of 3."},
        {"cmsgpack.unpack_limit('\\1\\2\\3', 2), cmsgpack.unpack_limit('\\1\\2\\3', 2, 1), "
         "cmsgpack.unpack_limit('\\1\\2\\3', 0, 1)",
         "2 -1 1"},
        {"cmsgpack.unpack_limit('\\1\\2\\3', 0, 0)", "1 2 3"},
        {"cmsgpack.unpack_limit('\\1\\2\\3', -1, 1)",
         "!row:1: Invalid request to unpack with offset of 1 and limit of 3."},
    };
    LIB_RUN(rows);
}

Test(lib_cmsgpack, truncated_input_is_rejected) {
    static const struct lib_row rows[] = {
        {"cmsgpack.unpack('\\219\\0\\0\\0\\4abc')", "!row:1: Missing bytes in input."},
        {"cmsgpack.unpack('\\221\\0\\0\\0\\4\\1\\2')", "!row:1: Missing bytes in input."},
        {"cmsgpack.unpack('\\223\\0\\0\\0\\4\\1\\2')", "!row:1: Missing bytes in input."},
        {"cmsgpack.unpack('\\207\\1')", "!row:1: Missing bytes in input."},
        {"cmsgpack.unpack('\\217')", "!row:1: Missing bytes in input."},
    };
    LIB_RUN(rows);
}

/* The check that bounds the nesting depth and the number of results. */
Test(lib_cmsgpack, stack_use_is_limited) {
    struct lib_memory memory = {0, 1024 * 1024};
    lua_State *L = lib_fixture_open(&memory);
    lua_settop(L, 0);
    cr_expect(lib_try_reserve_stack(L, LIB_SLOTS_MAX));
    lua_pushnil(L);
    cr_expect_not(lib_try_reserve_stack(L, LIB_SLOTS_MAX));
    lua_close(L);
}
