/* lua_math.c: the math library of Lua 5.1. Every function takes and returns doubles, and accepts numeric strings.
 *
 * math.random is the generator of POSIX lrand48: 48 bits of state, of which the upper 31 are the result. */
#include "core/script/lua_math.h"

#include "core/script/script_lua.h"

#include <math.h>

static double degrees(double angle) {
    return angle / (M_PI / 180);
}

static double radians(double angle) {
    return angle * (M_PI / 180);
}

/* clang-format off */
#define MATH_UNARY(X) \
    X(abs, fabs) X(acos, acos) X(asin, asin) X(atan, atan) X(ceil, ceil) X(cos, cos) X(cosh, cosh) \
    X(deg, degrees) X(exp, exp) X(floor, floor) X(log, log) X(log10, log10) X(rad, radians) X(sin, sin) \
    X(sinh, sinh) X(sqrt, sqrt) X(tan, tan) X(tanh, tanh)
/* clang-format on */
#define MATH_BINARY(X) X(atan2, atan2) X(fmod, fmod) X(mod, fmod) X(pow, pow)

#define X(name, function)                                                                                    \
    static int math_##name(lua_State *L) {                                                                   \
        lua_pushnumber(L, function(luaL_checknumber(L, 1)));                                                 \
        return 1;                                                                                            \
    }
MATH_UNARY(X)
#undef X

/* The second argument is checked first, as in Redis. */
#define X(name, function)                                                                                    \
    static int math_##name(lua_State *L) {                                                                   \
        lua_Number second = luaL_checknumber(L, 2);                                                          \
        lua_pushnumber(L, function(luaL_checknumber(L, 1), second));                                         \
        return 1;                                                                                            \
    }
MATH_BINARY(X)
#undef X

static int math_modf(lua_State *L) {
    double whole;
    double fraction = modf(luaL_checknumber(L, 1), &whole);
    lua_pushnumber(L, whole);
    lua_pushnumber(L, fraction);
    return 2;
}

static int math_frexp(lua_State *L) {
    int exponent;
    lua_pushnumber(L, frexp(luaL_checknumber(L, 1), &exponent));
    lua_pushinteger(L, exponent);
    return 2;
}

static int math_ldexp(lua_State *L) {
    int exponent = (int)luaL_checkinteger(L, 2);
    lua_pushnumber(L, ldexp(luaL_checknumber(L, 1), exponent));
    return 1;
}

static int push_extreme(lua_State *L, bool is_max) {
    lua_Number best = luaL_checknumber(L, 1);
    for (int i = 2; i <= lua_gettop(L); i++) {
        lua_Number number = luaL_checknumber(L, i);
        if (is_max ? number > best : number < best)
            best = number;
    }
    lua_pushnumber(L, best);
    return 1;
}

static int math_min(lua_State *L) {
    return push_extreme(L, false);
}

static int math_max(lua_State *L) {
    return push_extreme(L, true);
}

/* ---- random numbers ---- */

static const uint64_t RANDOM_FACTOR = 0x5DEECE66D;
static const uint64_t RANDOM_ADDEND = 0xB;

static int math_random(lua_State *L) {
    const struct script_host *host = &script_lua_vm(L)->host;
    uint64_t state = *host->random != 0 ? *host->random : host->take_random(host->ctx);
    uint64_t bits = (state * RANDOM_FACTOR + RANDOM_ADDEND) & SCRIPT_RANDOM_BITS;
    *host->random = (state & ~SCRIPT_RANDOM_BITS) | bits;
    double unit = (double)((bits >> 17) % INT32_MAX) / INT32_MAX;
    int count = lua_gettop(L);
    if (count > 2)
        return luaL_error(L, "wrong number of arguments");
    if (count == 0) {
        lua_pushnumber(L, unit);
        return 1;
    }
    int first = count == 2 ? (int)luaL_checkinteger(L, 1) : 1;
    int last = (int)luaL_checkinteger(L, count);
    luaL_argcheck(L, first <= last, count, "interval is empty");
    lua_pushnumber(L, floor(unit * ((double)last - first + 1)) + first);
    return 1;
}

static int math_randomseed(lua_State *L) {
    uint64_t seed = (uint32_t)luaL_checkinteger(L, 1);
    *script_lua_vm(L)->host.random = SCRIPT_RANDOM_IS_SET | SCRIPT_RANDOM_IS_SEEDED | seed << 16 | 0x330E;
    return 0;
}

int lua_math_open(lua_State *L) {
#define X(name, function) {#name, math_##name},
    static const luaL_Reg functions[] = {{"modf", math_modf},
                                         {"frexp", math_frexp},
                                         {"ldexp", math_ldexp},
                                         {"min", math_min},
                                         {"max", math_max},
                                         {"random", math_random},
                                         {"randomseed", math_randomseed},
                                         MATH_UNARY(X) MATH_BINARY(X)};
#undef X
    lib_new(L, functions, COUNT_OF(functions));
    lua_pushnumber(L, M_PI);
    lua_setfield(L, -2, "pi");
    lua_pushnumber(L, HUGE_VAL);
    lua_setfield(L, -2, "huge");
    return 1;
}
