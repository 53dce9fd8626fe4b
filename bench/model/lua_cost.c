/* lua_cost.c: charges a core for Lua's instructions, from the count hook that the server installs. */
#include "bench/model/costs.h"
#include "bench/model/machine.h"

#include <lua.h>

void lua_cost_sethook_real(lua_State *L, lua_Hook hook, int mask, int count) __asm__("__real_lua_sethook");
void lua_cost_sethook(lua_State *L, lua_Hook hook, int mask, int count) __asm__("__wrap_lua_sethook");

static lua_Hook server_hook;

static void on_instructions(lua_State *L, lua_Debug *at) {
    if (machine.traced != NULL && at != NULL)
        machine_spend(machine.traced, SPENT_WORK, lua_gethookcount(L) * COST_LUA_INSTRUCTION);
    server_hook(L, at);
}

void lua_cost_sethook(lua_State *L, lua_Hook hook, int mask, int count) {
    server_hook = hook;
    lua_cost_sethook_real(L, on_instructions, mask, count);
}
