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
