/* script_sandbox.c: builds the sandboxed global environment.
 *
 * Scripts get an allowlist of Lua 5.1 names. Absent are print, dofile, loadfile, io, debug, package, all of os
 * but clock, and, as in current Redis, getfenv, setfenv and newproxy.
 *
 * Replaced functions:
 *
 *   pcall            returns errors of redis.call as strings, as in Redis
 *   xpcall           skips the error handler of an aborted script
 *   next, pairs ...  understand read-only views (lua_readonly.h)
 *   table.getn ...   removed or changed since Lua 5.1 (lua_compat51.h)
 *   string.find ...  can be interrupted (lua_patterns.h)
 *   collectgarbage   ignores changes to GC settings
 *   math             works on doubles only (lua_math.h)
 *
 * Every shared table and metatable is read-only. Reading an undefined global raises an error. */
#include "core/io/io_system.h"
#include "core/script/lua_compat51.h"
#include "core/script/lua_math.h"
#include "core/script/lua_patterns.h"
#include "core/script/lua_readonly.h"
#include "core/script/lua_strings.h"
#include "core/script/script_lua.h"

#include <limits.h>
#include <lualib.h>

/* ---- replacement functions ---- */

/* Calls the function at index 2 with the values above it. Index 1 holds the message handler or nil, and receives the
 * status, so the stack is then the results of pcall or xpcall. Unlike in Lua 5.4, the callee cannot yield. */
static bool call_protected(lua_State *L) {
    bool is_ok = lua_pcall(L, lua_gettop(L) - 2, LUA_MULTRET, lua_isnil(L, 1) ? 0 : 1) == LUA_OK;
    lua_pushboolean(L, is_ok);
    lua_replace(L, 1);
    return is_ok;
}

/* The `err` field of an error table follows the table in the results, as in Redis. If it is a string, the table is
 * dropped. */
static int base_pcall(lua_State *L) {
    enum { ERROR = 2, FIELD };
    if (lua_gettop(L) == 0)
        lua_pushboolean(L, 1); /* without arguments, Redis reports an attempt to call a boolean */
    lua_pushnil(L);
    lua_insert(L, 1);
    if (call_protected(L) || !lua_istable(L, ERROR))
        return lua_gettop(L);
    lua_getfield(L, ERROR, "err");
    if (lua_isstring(L, FIELD))
        lua_remove(L, ERROR);
    return lua_gettop(L);
}

/* The message handler of xpcall. It calls the script's handler (the first upvalue), unless the script is being
 * aborted. */
static int base_handle(lua_State *L) {
    struct script_vm *vm = script_lua_vm(L);
    if (vm->run && vm->run->stop != SCRIPT_RUNNING)
        return 1;
    if (!lua_isfunction(L, lua_upvalueindex(1))) {
        lua_pushliteral(L, "error in error handling");
        return 1;
    }
    lua_settop(L, 1);
    lua_pushvalue(L, lua_upvalueindex(1));
    lua_insert(L, 1);
    lua_call(L, 1, 1);
    return 1;
}

static int base_xpcall(lua_State *L) {
    luaL_checkany(L, 2);
    lua_settop(L, 2);
    lua_pushcclosure(L, base_handle, 1);
    lua_insert(L, 1);
    call_protected(L);
    return lua_gettop(L);
}

static int base_collectgarbage(lua_State *L) {
    enum { STOP, RESTART, COLLECT, COUNT, STEP, SETPAUSE, SETSTEPMUL };
    static const char *const words[] = {"stop", "restart",  "collect",    "count",
                                        "step", "setpause", "setstepmul", NULL};
    enum { DEFAULT_PERCENT = 200 };
    int what = luaL_checkoption(L, 1, "collect", words);
    int argument = (int)luaL_optinteger(L, 2, 0);
    switch (what) {
    case COUNT: lua_pushnumber(L, lua_gc(L, LUA_GCCOUNT, 0) + lua_gc(L, LUA_GCCOUNTB, 0) / 1024.0); return 1;
    case STEP: lua_pushboolean(L, lua_gc(L, LUA_GCSTEP, argument)); return 1;
    case COLLECT: lua_pushnumber(L, lua_gc(L, LUA_GCCOLLECT, 0)); return 1;
    case SETPAUSE:
    case SETSTEPMUL: lua_pushnumber(L, DEFAULT_PERCENT); return 1;
    default: lua_pushnumber(L, 0); return 1;
    }
}

static int os_clock(lua_State *L) {
    int64_t us = io_clock_ns(CLOCK_PROCESS_CPUTIME_ID) / NS_PER_US;
    lua_pushnumber(L, (lua_Number)us / US_PER_S);
    return 1;
}

/* ---- building the environment ---- */

/* Lua's libraries and the names that scripts may use. */
static const struct {
    const char *name; /* "" for globals */
    lua_CFunction open;
    const char *names;
} open_libraries[] = {
    {"", luaopen_base,
     " assert error getmetatable next rawequal rawget rawset select setmetatable tonumber type "},
    {LUA_TABLIBNAME, luaopen_table, " concat sort "},
    {LUA_STRLIBNAME, luaopen_string, " byte char dump len lower reverse sub upper "},
    {LUA_COLIBNAME, luaopen_coroutine, " create resume running status wrap yield "},
};

static const luaL_Reg open_functions[] = {
    {"pcall", base_pcall},
    {"xpcall", base_xpcall},
    {"collectgarbage", base_collectgarbage},
    {NULL, NULL},
};

static int absent_global(lua_State *L) {
    const char *name = lua_tostring(L, 2);
    if (!name)
        return luaL_error(L, "Second argument to luaProtectedTableError must be a string or number");
    return luaL_error(L, "Script attempted to access nonexistent global variable '%s'", name);
}

/* Copies the fields that `names` lists from the table at `from` to the one at the top. */
static void open_copy(lua_State *L, int from, const char *names) {
    for (const char *at = names + 1; *at; at = strchr(at, ' ') + 1) {
        lua_pushlstring(L, at, (size_t)(strchr(at, ' ') - at));
        lua_pushvalue(L, -1);
        lua_rawget(L, from);
        must(!lua_isnil(L, -1));
        lua_rawset(L, -3);
    }
}

/* Fills the empty table at the top with libraries that have what Lua 5.1 had. */
static void open_lua(lua_State *L) {
    int globals = lua_gettop(L);
    for (size_t i = 0; i < COUNT_OF(open_libraries); i++) {
        lua_pushcfunction(L, open_libraries[i].open);
        lua_call(L, 0, 1);
        if (open_libraries[i].name[0])
            lua_newtable(L);
        else
            lua_pushvalue(L, globals);
        open_copy(L, globals + 1, open_libraries[i].names);
        if (open_libraries[i].name[0])
            lua_setfield(L, globals, open_libraries[i].name);
        lua_settop(L, globals);
    }
}

/* Adds the replacement functions. */
static void open_replacements(lua_State *L) {
    int globals = lua_gettop(L);
    lua_readonly_open(L);
    lua_compat51_open(L);
    lua_getfield(L, globals, LUA_STRLIBNAME);
    lua_patterns_open(L);
    lua_strings_open(L);
    lua_pop(L, 1);
    luaL_setfuncs(L, open_functions, 0);
    lua_newtable(L);
    lua_pushcfunction(L, os_clock);
    lua_setfield(L, -2, "clock");
    lua_setfield(L, globals, "os");
}

/* Gives strings a metatable with the sandbox's `string` table and without arithmetic (lua_operators.h). */
static void open_strings(lua_State *L) {
    int globals = lua_gettop(L);
    lua_pushliteral(L, "");
    lua_createtable(L, 0, 1);
    lua_getfield(L, globals, LUA_STRLIBNAME);
    lua_setfield(L, -2, "__index");
    lua_setmetatable(L, -2);
    lua_settop(L, globals);
}

void script_lua_open(struct script_vm *vm, const char *version) {
    lua_State *L = vm->L;
    lua_newtable(L);
    int globals = lua_gettop(L);
    open_lua(L);
    open_replacements(L);
#define X(name, opener)                                                                                      \
    lua_pushcfunction(L, opener);                                                                            \
    lua_call(L, 0, 1);                                                                                       \
    lua_setfield(L, globals, name);
    SCRIPT_LIBS(X)
#undef X
    script_lua_open_redis(L, version);
    lua_pushvalue(L, -1);
    lua_setfield(L, globals, "redis");
    lua_setfield(L, globals, "server");
    lua_pushvalue(L, globals);
    lua_setfield(L, globals, "_G");
    lua_createtable(L, 0, 1);
    lua_pushcfunction(L, absent_global);
    lua_setfield(L, -2, "__index");
    lua_setmetatable(L, globals);

    lua_pushvalue(L, globals);
    vm->globals = luaL_ref(L, LUA_REGISTRYINDEX);
    lua_readonly_wrap(L); /* this also replaces `string` with its view, which open_strings then uses */
    open_strings(L);
    lua_rawseti(L, LUA_REGISTRYINDEX, LUA_RIDX_GLOBALS);
}
