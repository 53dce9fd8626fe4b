/* lib_bit.c: the `bit` library: operations on 32-bit integers.
 *
 * A number is rounded to even and reduced to its low 32 bits. Adding 2^52 + 2^51 does both, because it moves
 * the units to the lowest mantissa bit. Beyond 2^51 the result is arbitrary but matches Redis. Results are
 * signed: bit.bnot(0) is -1. */
#include "core/base/attr.h"
#include "core/base/min_max.h"
#include "core/script/lib.h"

#include <stdint.h>
#include <string.h>

static uint32_t bit_argument(lua_State *L, int index) {
    const double shift = 6755399441055744.0; /* 2^52 + 2^51 */
    double number = luaL_checknumber(L, index) + shift;
    uint64_t bits;
    memcpy(&bits, &number, sizeof bits);
    return (uint32_t)bits;
}

static int bit_result(lua_State *L, uint32_t bits) {
    int32_t number;
    memcpy(&number, &bits, sizeof number);
    lua_pushnumber(L, number);
    return 1;
}

static int bit_tobit(lua_State *L) {
    return bit_result(L, bit_argument(L, 1));
}

static int bit_bnot(lua_State *L) {
    return bit_result(L, ~bit_argument(L, 1));
}

/* bit.band, bor and bxor read argument 1 and then the others from last to second. The order decides which wrong
 * argument the error names. */
static int bit_band(lua_State *L) {
    uint32_t bits = bit_argument(L, 1);
    for (int i = lua_gettop(L); i > 1; i--)
        bits &= bit_argument(L, i);
    return bit_result(L, bits);
}

static int bit_bor(lua_State *L) {
    uint32_t bits = bit_argument(L, 1);
    for (int i = lua_gettop(L); i > 1; i--)
        bits |= bit_argument(L, i);
    return bit_result(L, bits);
}

static int bit_bxor(lua_State *L) {
    uint32_t bits = bit_argument(L, 1);
    for (int i = lua_gettop(L); i > 1; i--)
        bits ^= bit_argument(L, i);
    return bit_result(L, bits);
}

/* The shift count: the low five bits of the argument. */
static uint32_t bit_distance(lua_State *L) {
    return bit_argument(L, 2) & 31;
}

static int bit_lshift(lua_State *L) {
    uint32_t bits = bit_argument(L, 1);
    return bit_result(L, bits << bit_distance(L));
}

static int bit_rshift(lua_State *L) {
    uint32_t bits = bit_argument(L, 1);
    return bit_result(L, bits >> bit_distance(L));
}

static int bit_arshift(lua_State *L) {
    uint32_t bits = bit_argument(L, 1);
    uint32_t distance = bit_distance(L);
    uint32_t sign = bits >> 31 ? ~(UINT32_MAX >> distance) : 0;
    return bit_result(L, bits >> distance | sign);
}

static uint32_t bit_rotate(uint32_t bits, uint32_t left) {
    return bits << (left & 31) | bits >> (-left & 31);
}

static int bit_rol(lua_State *L) {
    uint32_t bits = bit_argument(L, 1);
    return bit_result(L, bit_rotate(bits, bit_distance(L)));
}

static int bit_ror(lua_State *L) {
    uint32_t bits = bit_argument(L, 1);
    return bit_result(L, bit_rotate(bits, -bit_distance(L)));
}

static int bit_bswap(lua_State *L) {
    return bit_result(L, __builtin_bswap32(bit_argument(L, 1)));
}

/* bit.tohex(x, n) formats the lowest n hexadecimal digits of x, at most 8. A negative n selects capital letters. */
static int bit_tohex(lua_State *L) {
    enum { DIGITS_MAX = 8 };
    uint32_t bits = bit_argument(L, 1);
    uint32_t count = lua_isnone(L, 2) ? DIGITS_MAX : bit_argument(L, 2);
    const char *digits = "0123456789abcdef";
    if (count >> 31) {
        count = -count; /* unsigned; clamped below */
        digits = "0123456789ABCDEF";
    }
    count = MIN_OF(count, (uint32_t)DIGITS_MAX);
    char text[DIGITS_MAX];
    for (uint32_t i = count; i > 0; i--, bits >>= 4)
        text[i - 1] = digits[bits & 15];
    lua_pushlstring(L, text, count);
    return 1;
}

int lib_bit_open(lua_State *L) {
    static const luaL_Reg functions[] = {
        {"tobit", bit_tobit}, {"bnot", bit_bnot},     {"band", bit_band},     {"bor", bit_bor},
        {"bxor", bit_bxor},   {"lshift", bit_lshift}, {"rshift", bit_rshift}, {"arshift", bit_arshift},
        {"rol", bit_rol},     {"ror", bit_ror},       {"bswap", bit_bswap},   {"tohex", bit_tohex},
    };
    lib_new(L, functions, COUNT_OF(functions));
    return 1;
}
