/* `bit`: operations on 32 bits. */
#include "test/unit/core/script/lib_fixture.h"

Test(lib_bit, numbers_become_32_bits) {
    static const struct lib_row rows[] = {
        {"bit.tobit(0xffffffff)", "-1"},
        {"bit.tobit(0xffffffff + 1)", "0"},
        {"bit.tobit(2^40 + 3)", "3"},
        {"bit.tobit(0.5), bit.tobit(1.5), bit.tobit(2.5), bit.tobit(-1.5)", "0 2 2 -2"},
        {"bit.tobit(1/0), bit.tobit(0/0), bit.tobit(1e300)", "0 0 -2013235812"},
        {"bit.tobit('0x10')", "16"},
        {"bit.tobit()", "!row:1: bad argument #1 to 'tobit' (number expected, got no value)"},
        {"bit.tobit({})", "!row:1: bad argument #1 to 'tobit' (number expected, got table)"},
    };
    LIB_RUN(rows);
}

Test(lib_bit, operations) {
    static const struct lib_row rows[] = {
        {"bit.bnot(0)", "-1"},
        {"bit.band(0x12345678, 0xff), bit.band(7), bit.band(0xff, 0x3f, 0x1c)", "120 7 28"},
        {"bit.bor(1, 2, 4, 8)", "15"},
        {"bit.bxor(0xa5a5f0f0, 0xaa55ff00)", "267390960"},
        {"bit.band(1, {}, 3, 'x', 5)", "!row:1: bad argument #4 to 'band' (number expected, got string)"},
        {"bit.lshift(1, 0), bit.lshift(1, 31), bit.lshift(1, 32), bit.lshift(1, 33), bit.lshift(1, -1)",
         "1 -2147483648 1 2 -2147483648"},
        {"bit.rshift(256, 8), bit.rshift(-256, 8), bit.rshift(-1, 0)", "1 16777215 -1"},
        {"bit.arshift(256, 8), bit.arshift(-256, 8), bit.arshift(-256, 0), bit.arshift(-1, 31)",
         "1 -1 -256 -1"},
        {"bit.rol(0x12345678, 12), bit.rol(0x12345678, 0), bit.rol(0x12345678, 32)",
         "1164411171 305419896 305419896"},
        {"bit.ror(0x12345678, 12), bit.ror(0x12345678, 0)", "1736516421 305419896"},
        {"bit.bswap(0x12345678), bit.bswap(0x78563412)", "2018915346 305419896"},
    };
    LIB_RUN(rows);
}

Test(lib_bit, hexadecimal) {
    static const struct lib_row rows[] = {
        {"bit.tohex(1), bit.tohex(-1), bit.tohex(-1, 4), bit.tohex(-1, -4), bit.tohex(0xabcdef, 0)",
         "'00000001' 'ffffffff' 'ffff' 'FFFF' ''"},
        {"bit.tohex(0x87654321, 4), bit.tohex(0x87654321, 100), bit.tohex(255)",
         "'4321' '87654321' '000000ff'"},
        {"bit.tohex(255, -9)", "'000000FF'"},
    };
    LIB_RUN(rows);
}
