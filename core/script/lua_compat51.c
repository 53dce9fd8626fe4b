/* lua_compat51.c: Lua 5.1 versions of base, coroutine and table functions.
 *
 * List functions use raw access and ignore metamethods, and positions are C ints, as in 5.1.
 *
 * base_error and table_maxn follow lbaselib.c and ltablib.c of Lua 5.1.5: Copyright (C) 1994-2012 Lua.org, PUC-Rio,
 * under the MIT license (https://www.lua.org/license.html). */
#include "core/script/lua_compat51.h"

#include "core/base/attr.h"
#include "core/base/min_max.h"
#include "core/script/lua_readonly.h"
#include "core/script/lua_translate.h"

#include <lauxlib.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

void lua_compat51_run_hook(lua_State *L) {
    lua_Hook hook = lua_gethook(L);
    if (hook)
        hook(L, NULL);
}

void lua_compat51_note_call(lua_State *L) {
    lua_Hook hook = lua_gethook(L);
    lua_Debug unused;
    if (hook)
        hook(L, &unused);
}

/* Call once per iteration of a loop over a list, so that SCRIPT KILL can interrupt it. */
static void compat_poll_hook(lua_State *L, lua_Integer iteration) {
    enum { POLL_INTERVAL = 1 << 16 };
    if (UNLIKELY(iteration % POLL_INTERVAL == 0))
        lua_compat51_run_hook(L);
}

/* Calls the Lua 5.4 function in the first upvalue within this frame, so that errors name the script's call. */
static int compat_original(lua_State *L) {
    return lua_tocfunction(L, lua_upvalueindex(1))(L);
}

/* ---- globals ---- */

/* Results of load and loadstring: the function, or nil and a message. */
static int compat_loaded(lua_State *L, int status) {
    if (status == LUA_OK)
        return 1;
    lua_pushnil(L);
    lua_insert(L, -2);
    return 2;
}

static int base_loadstring(lua_State *L) {
    size_t len;
    const char *text = luaL_checklstring(L, 1, &len);
    const char *name = luaL_optstring(L, 2, text);
    return compat_loaded(L, lua_translate_compile(L, bytes_of(text, len), name));
}

/* Calls the reader function of `load` (argument 1) until it has no more pieces, and returns them as one string. */
static int load_read(lua_State *L) {
    luaL_Buffer b;
    luaL_buffinit(L, &b);
    for (;;) {
        lua_compat51_note_call(L);
        lua_pushvalue(L, 1);
        lua_call(L, 0, 1);
        if (!lua_isnil(L, -1) && !lua_isstring(L, -1)) {
            luaL_where(L, 2);
            lua_pushliteral(L, "reader function must return a string");
            lua_concat(L, 2);
            return lua_error(L);
        }
        if (lua_isnil(L, -1) || (lua_type(L, -1) == LUA_TSTRING && lua_rawlen(L, -1) == 0))
            break;
        luaL_addvalue(&b);
    }
    lua_pop(L, 1);
    luaL_pushresult(&b);
    return 1;
}

static int base_load(lua_State *L) {
    const char *name = luaL_optstring(L, 2, "=(load)");
    luaL_checktype(L, 1, LUA_TFUNCTION);
    lua_pushcfunction(L, load_read);
    lua_pushvalue(L, 1);
    int status = lua_pcall(L, 1, 1, 0);
    if (status == LUA_OK)
        status = lua_translate_compile(L, bytes_of(lua_tostring(L, -1), lua_rawlen(L, -1)), name);
    return compat_loaded(L, status);
}

/* A __tostring metamethod may return any type. */
static int base_tostring(lua_State *L) {
    luaL_checkany(L, 1);
    if (luaL_callmeta(L, 1, "__tostring"))
        return 1;
    if (lua_type(L, 1) == LUA_TNUMBER) {
        lua_settop(L, 1);
        lua_tostring(L, 1);
    } else if (lua_istable(L, 1)) {
        lua_pushfstring(L, "table: %p", lua_topointer(L, 1));
    } else {
        luaL_tolstring(L, 1, NULL);
    }
    return 1;
}

static int base_select(lua_State *L) {
    int count = lua_gettop(L) - 1;
    if (lua_type(L, 1) == LUA_TSTRING && *lua_tostring(L, 1) == '#') {
        lua_pushinteger(L, count);
        return 1;
    }
    int first = (int)luaL_checkinteger(L, 1);
    luaL_argcheck(L, first != 0 && first >= -count, 1, "index out of range");
    return first < 0 ? -first : first > count ? 0 : count - first + 1;
}

static int base_assert(lua_State *L) {
    luaL_checkany(L, 1);
    if (lua_toboolean(L, 1))
        return lua_gettop(L);
    return luaL_error(L, "%s", luaL_optstring(L, 2, "assertion failed!"));
}

/* Unlike 5.4, also prefixes a number with the source location. */
static int base_error(lua_State *L) {
    int level = (int)luaL_optinteger(L, 2, 1);
    lua_settop(L, 1);
    if (lua_isstring(L, 1) && level > 0) {
        luaL_where(L, level);
        lua_pushvalue(L, 1);
        lua_concat(L, 2);
    }
    return lua_error(L);
}

static int ipairs_next(lua_State *L) {
    lua_Integer i = luaL_checkinteger(L, 2) + 1;
    luaL_checktype(L, 1, LUA_TTABLE);
    lua_pushinteger(L, i);
    return lua_rawgeti(L, 1, i) == LUA_TNIL ? 0 : 2;
}

static int base_ipairs(lua_State *L) {
    luaL_checktype(L, 1, LUA_TTABLE);
    lua_pushcfunction(L, ipairs_next);
    lua_pushvalue(L, 1);
    lua_pushinteger(L, 0);
    return 3;
}

/* Bases other than ten follow strtoul: a sign and "0x" are accepted. */
static int base_tonumber(lua_State *L) {
    enum { BASE_MIN = 2, BASE_MAX = 36, BASE_USUAL = 10 };
    int base = (int)luaL_optinteger(L, 2, BASE_USUAL);
    if (base == BASE_USUAL) {
        luaL_checkany(L, 1);
        int is_number;
        lua_pushnumber(L, lua_tonumberx(L, 1, &is_number));
        if (!is_number)
            lua_pushnil(L);
        return 1;
    }
    const char *text = luaL_checkstring(L, 1);
    luaL_argcheck(L, base >= BASE_MIN && base <= BASE_MAX, 2, "base out of range");
    char *end;
    unsigned long number = strtoul(text, &end, base);
    if (end != text && end[strspn(end, " \f\n\r\t\v")] == '\0')
        lua_pushnumber(L, (lua_Number)number);
    else
        lua_pushnil(L);
    return 1;
}

static int base_gcinfo(lua_State *L) {
    lua_pushinteger(L, lua_gc(L, LUA_GCCOUNT));
    return 1;
}

static int coroutine_running(lua_State *L) {
    if (lua_pushthread(L))
        lua_pushnil(L); /* 5.1 returns nil for the main thread */
    return 1;
}

/* coroutine.create and coroutine.wrap. Lua 5.1 refuses a C function as the body. Each coroutine counts its own
 * instructions, so the hook might never run in many short ones. */
static int coroutine_new(lua_State *L) {
    lua_compat51_note_call(L);
    luaL_argcheck(L, lua_isfunction(L, 1) && !lua_iscfunction(L, 1), 1, "Lua function expected");
    return compat_original(L);
}

static int coroutine_resume(lua_State *L) {
    lua_State *coroutine = lua_tothread(L, 1);
    lua_Debug frame;
    if (!coroutine || lua_status(coroutine) != LUA_OK || !lua_getstack(coroutine, 0, &frame))
        return compat_original(L);
    lua_pushboolean(L, false);
    lua_pushfstring(L, "cannot resume %s coroutine", coroutine == L ? "running" : "normal");
    return 2;
}

/* ---- table ---- */

static void table_check(lua_State *L) {
    luaL_checktype(L, 1, LUA_TTABLE);
    if (lua_readonly_unwrap(L, 1))
        lua_readonly_raise(L);
}

/* As in 5.1, the position may be outside the list. */
static int table_insert(lua_State *L) {
    table_check(L);
    lua_Integer end = (lua_Integer)lua_rawlen(L, 1) + 1;
    lua_Integer at = end;
    if (lua_gettop(L) == 3) {
        at = (int)luaL_checkinteger(L, 2);
        end = MAX_OF(at, end);
    } else if (lua_gettop(L) != 2) {
        return luaL_error(L, "wrong number of arguments to 'insert'");
    }
    for (; end > at; end--) {
        compat_poll_hook(L, end);
        lua_rawgeti(L, 1, end - 1);
        lua_rawseti(L, 1, end);
    }
    lua_rawseti(L, 1, at);
    return 0;
}

static int table_remove(lua_State *L) {
    table_check(L);
    lua_Integer end = (lua_Integer)lua_rawlen(L, 1);
    lua_Integer at = (int)luaL_optinteger(L, 2, end);
    if (at < 1 || at > end)
        return 0;
    lua_rawgeti(L, 1, at);
    for (; at < end; at++) {
        compat_poll_hook(L, at);
        lua_rawgeti(L, 1, at + 1);
        lua_rawseti(L, 1, at);
    }
    lua_pushnil(L);
    lua_rawseti(L, 1, end);
    return 1;
}

static int table_concat(lua_State *L) {
    size_t between_len;
    const char *between = luaL_optlstring(L, 2, "", &between_len);
    luaL_checktype(L, 1, LUA_TTABLE);
    lua_Integer first = (int)luaL_optinteger(L, 3, 1);
    lua_Integer last = lua_isnoneornil(L, 4) ? (lua_Integer)lua_rawlen(L, 1) : (int)luaL_checkinteger(L, 4);
    luaL_Buffer b;
    luaL_buffinit(L, &b);
    for (lua_Integer i = first; i <= last; i++) {
        int type = lua_rawgeti(L, 1, i);
        if (type != LUA_TSTRING && type != LUA_TNUMBER)
            return luaL_error(L, "invalid value (%s) at index %d in table for 'concat'",
                              lua_typename(L, type), (int)i);
        luaL_addvalue(&b);
        if (i != last)
            luaL_addlstring(&b, between, between_len);
    }
    luaL_pushresult(&b);
    return 1;
}

/* An order function for table.sort that lets the hook run. Its upvalue is the script's own order function, or nil. */
static int sort_compare(lua_State *L) {
    lua_compat51_note_call(L);
    if (lua_isnil(L, lua_upvalueindex(1))) {
        lua_pushboolean(L, lua_compare(L, 1, 2, LUA_OPLT));
        return 1;
    }
    lua_pushvalue(L, lua_upvalueindex(1));
    lua_insert(L, 1);
    lua_call(L, 2, 1);
    return 1;
}

/* True if the list at index 1 is sorted in a few milliseconds with the operator `<`. */
static bool sort_is_short(lua_State *L) {
    enum { ITEM_BYTES = 64, SHORT_BYTES = 1 << 20 };
    size_t count = lua_rawlen(L, 1), bytes = count * ITEM_BYTES;
    for (size_t i = 1; i <= count && bytes <= SHORT_BYTES; i++) {
        int type = lua_rawgeti(L, 1, (lua_Integer)i);
        if (type != LUA_TNUMBER) /* any other value may have a metamethod */
            bytes += type == LUA_TSTRING ? (size_t)lua_rawlen(L, -1) : (size_t)SHORT_BYTES;
        lua_pop(L, 1);
    }
    return bytes <= SHORT_BYTES;
}

/* table.sort calls the function of Lua 5.4. A table with a metatable is sorted as a copy, because 5.4 would use its
 * metamethods and 5.1 does not. */
static int table_sort(lua_State *L) {
    luaL_checktype(L, 1, LUA_TTABLE);
    if (!lua_isnoneornil(L, 2))
        luaL_checktype(L, 2, LUA_TFUNCTION);
    lua_settop(L, 2);
    if (lua_isnil(L, 2) ? !sort_is_short(L) : lua_iscfunction(L, 2))
        lua_pushcclosure(L, sort_compare, 1);
    if (!lua_getmetatable(L, 1))
        return compat_original(L);
    lua_Integer count = (lua_Integer)lua_rawlen(L, 1);
    luaL_argcheck(L, count < INT32_MAX, 1, "array too big");
    lua_createtable(L, (int)count, 0);
    lua_replace(L, 3);
    for (lua_Integer i = 1; i <= count; i++) {
        lua_rawgeti(L, 1, i);
        lua_rawseti(L, 3, i);
    }
    lua_pushvalue(L, lua_upvalueindex(1));
    lua_pushvalue(L, 3);
    lua_pushvalue(L, 2);
    lua_call(L, 2, 0);
    for (lua_Integer i = 1; i <= count; i++) {
        lua_rawgeti(L, 3, i);
        lua_rawseti(L, 1, i);
    }
    return 0;
}

static int table_getn(lua_State *L) {
    luaL_checktype(L, 1, LUA_TTABLE);
    lua_pushinteger(L, (lua_Integer)lua_rawlen(L, 1));
    return 1;
}

static int table_setn(lua_State *L) {
    luaL_checktype(L, 1, LUA_TTABLE);
    return luaL_error(L, "'setn' is obsolete");
}

static int table_maxn(lua_State *L) {
    lua_Number max = 0;
    luaL_checktype(L, 1, LUA_TTABLE);
    lua_pushnil(L);
    while (lua_next(L, 1)) {
        lua_pop(L, 1);
        if (lua_type(L, -1) == LUA_TNUMBER && lua_tonumber(L, -1) > max)
            max = lua_tonumber(L, -1);
    }
    lua_pushnumber(L, max);
    return 1;
}

/* Calls the function at index 2 with key and value; true if the result is not nil. */
static bool table_visit(lua_State *L, int key, int value) {
    lua_compat51_note_call(L);
    lua_pushvalue(L, 2);
    lua_pushvalue(L, key);
    lua_pushvalue(L, value);
    lua_call(L, 2, 1);
    if (!lua_isnil(L, -1))
        return true;
    lua_pop(L, 1);
    return false;
}

static int table_foreach(lua_State *L) {
    luaL_checktype(L, 1, LUA_TTABLE);
    luaL_checktype(L, 2, LUA_TFUNCTION);
    lua_settop(L, 2);
    lua_pushnil(L);
    while (lua_next(L, 1)) {
        if (table_visit(L, 3, 4))
            return 1;
        lua_pop(L, 1);
    }
    return 0;
}

static int table_foreachi(lua_State *L) {
    luaL_checktype(L, 1, LUA_TTABLE);
    luaL_checktype(L, 2, LUA_TFUNCTION);
    lua_settop(L, 2);
    lua_Integer count = (lua_Integer)lua_rawlen(L, 1);
    for (lua_Integer i = 1; i <= count; i++) {
        lua_pushinteger(L, i);
        lua_rawgeti(L, 1, i);
        if (table_visit(L, 3, 4))
            return 1;
        lua_settop(L, 2);
    }
    return 0;
}

/* ---- installation ---- */

static const struct {
    const char *library; /* NULL: a global */
    const char *name;
    lua_CFunction function;
    const char *wraps; /* name of the Lua 5.4 function that `function` gets as its upvalue, or NULL */
} compat_rows[] = {
    {NULL, "assert", base_assert, NULL},
    {NULL, "error", base_error, NULL},
    {NULL, "ipairs", base_ipairs, NULL},
    {NULL, "load", base_load, NULL},
    {NULL, "loadstring", base_loadstring, NULL},
    {NULL, "tonumber", base_tonumber, NULL},
    {NULL, "tostring", base_tostring, NULL},
    {NULL, "select", base_select, NULL},
    {NULL, "gcinfo", base_gcinfo, NULL},
    {"coroutine", "create", coroutine_new, "create"},
    {"coroutine", "wrap", coroutine_new, "wrap"},
    {"coroutine", "resume", coroutine_resume, "resume"},
    {"coroutine", "running", coroutine_running, NULL},
    {"table", "insert", table_insert, NULL},
    {"table", "remove", table_remove, NULL},
    {"table", "concat", table_concat, NULL},
    {"table", "sort", table_sort, "sort"},
    {"table", "getn", table_getn, NULL},
    {"table", "setn", table_setn, NULL},
    {"table", "maxn", table_maxn, NULL},
    {"table", "foreach", table_foreach, NULL},
    {"table", "foreachi", table_foreachi, NULL},
};

void lua_compat51_open(lua_State *L) {
    int globals = lua_gettop(L);
    for (size_t i = 0; i < COUNT_OF(compat_rows); i++) {
        if (compat_rows[i].library)
            lua_getfield(L, globals, compat_rows[i].library);
        else
            lua_pushvalue(L, globals);
        if (compat_rows[i].wraps)
            lua_getfield(L, -1, compat_rows[i].wraps);
        lua_pushcclosure(L, compat_rows[i].function, compat_rows[i].wraps ? 1 : 0);
        lua_setfield(L, -2, compat_rows[i].name);
        lua_settop(L, globals);
    }
    lua_pushliteral(L, "Lua 5.1");
    lua_setfield(L, globals, "_VERSION");
}
