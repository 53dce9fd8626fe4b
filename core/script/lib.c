/* lib.c: helpers shared by the script libraries. */
#include "core/script/lib.h"

#include <stdint.h>
#include <string.h>

void lib_new(lua_State *L, const luaL_Reg *functions, size_t count) {
    lua_createtable(L, 0, (int)count);
    for (size_t i = 0; i < count; i++) {
        lua_pushcfunction(L, functions[i].func);
        lua_setfield(L, -2, functions[i].name);
    }
}

bool lib_try_reserve_stack(lua_State *L, int slots) {
    return lua_gettop(L) + slots <= LIB_SLOTS_MAX && lua_checkstack(L, slots);
}

void lib_reserve_stack(lua_State *L, int slots, const char *why) {
    if (!lib_try_reserve_stack(L, slots))
        luaL_error(L, "stack overflow (%s)", why);
}

lua_Integer lib_check_integer(lua_State *L, int index) {
    const double limit = 9223372036854775808.0; /* 2^63 */
    double number = luaL_checknumber(L, index);
    return number >= -limit && number < limit ? (lua_Integer)number
                                              : (lua_Integer)INT64_MIN; /* as x86-64 converts */
}

lua_Integer lib_opt_integer(lua_State *L, int index, lua_Integer absent) {
    return lua_isnoneornil(L, index) ? absent : lib_check_integer(L, index);
}

void lib_push_float(lua_State *L, uint64_t bits, bool is_double) {
    if (is_double) {
        double number;
        memcpy(&number, &bits, sizeof number);
        lua_pushnumber(L, number);
    } else {
        uint32_t low = (uint32_t)bits;
        float number;
        memcpy(&number, &low, sizeof number);
        lua_pushnumber(L, number);
    }
}
