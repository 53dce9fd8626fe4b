/* lib_bit.c: the `bit` library: operations on 32-bit integers.
 *
 * A number is rounded to even and reduced to its low 32 bits. Adding 2^52 + 2^51 does both, because it moves
 * the units to the lowest mantissa bit. Beyond 2^51 the result is arbitrary but matches Redis. Results are
 * signed: bit.bnot(0) is -1. */
#include "core/base/attr.h"
#include "core/base/min_max.h"
#include "core/script/lib.h"

#include <inttypes.h>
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

/* The bits that are set in all arguments, in any of them, and in an odd number of them. */
struct bit_tally {
    uint32_t all, any, odd;
};

/* Reads argument 1 and then the others from last to second. The order decides which wrong argument the error names. */
static inline struct bit_tally bit_tally(lua_State *L) {
    struct bit_tally tally = {.all = UINT32_MAX};
    int index = 1, unread = lua_gettop(L);
    do {
        uint32_t bits = bit_argument(L, index);
        tally = (struct bit_tally){tally.all & bits, tally.any | bits, tally.odd ^ bits};
        index = unread--;
    } while (index > 1);
    return tally;
}

static int bit_band(lua_State *L) {
    return bit_result(L, bit_tally(L).all);
}

static int bit_bor(lua_State *L) {
    return bit_result(L, bit_tally(L).any);
}

static int bit_bxor(lua_State *L) {
    return bit_result(L, bit_tally(L).odd);
}

/* What a shift moves into the vacated bits. */
enum bit_fill { FILL_ZEROS, FILL_SIGN, FILL_SELF };

/* Every shift and rotation is a funnel shift: 32 bits out of the 64 that the value and its fill form. The distance
 * is taken modulo 32. */
static inline int bit_funnel(lua_State *L, bool is_left, enum bit_fill kind) {
    uint64_t value = bit_argument(L, 1);
    uint32_t distance = bit_argument(L, 2) % 32;
    uint64_t fill = kind == FILL_SELF ? value : kind == FILL_SIGN && value > INT32_MAX ? UINT32_MAX : 0;
    uint64_t window = is_left ? (value << 32 | fill) >> (32 - distance) : (fill << 32 | value) >> distance;
    return bit_result(L, (uint32_t)window);
}

static int bit_lshift(lua_State *L) {
    return bit_funnel(L, true, FILL_ZEROS);
}

static int bit_rshift(lua_State *L) {
    return bit_funnel(L, false, FILL_ZEROS);
}

static int bit_arshift(lua_State *L) {
    return bit_funnel(L, false, FILL_SIGN);
}

static int bit_rol(lua_State *L) {
    return bit_funnel(L, true, FILL_SELF);
}

static int bit_ror(lua_State *L) {
    return bit_funnel(L, false, FILL_SELF);
}

static int bit_bswap(lua_State *L) {
    return bit_result(L, __builtin_bswap32(bit_argument(L, 1)));
}

/* bit.tohex(x, n) formats the lowest n hexadecimal digits of x, at most 8. A negative n selects capital letters. */
static int bit_tohex(lua_State *L) {
    enum { DIGITS_MAX = 8 };
    uint32_t bits = bit_argument(L, 1);
    int64_t wanted = lua_isnone(L, 2) ? DIGITS_MAX : (int32_t)bit_argument(L, 2);
    size_t count = (size_t)MIN_OF(imaxabs(wanted), DIGITS_MAX);
    int ten = wanted < 0 ? 'A' : 'a';
    char all[DIGITS_MAX];
    for (int i = 0; i < DIGITS_MAX; i++) {
        int digit = (int)(bits << 4 * i >> 28);
        all[i] = (char)(digit < 10 ? '0' + digit : ten + digit - 10);
    }
    lua_pushlstring(L, all + DIGITS_MAX - count, count);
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
