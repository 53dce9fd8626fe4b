/* lua_readonly.c: read-only views implemented as proxy tables.
 *
 *   view  = {}, with the metatable {__index = real, __newindex = raise, [mark] = real}
 *   I1  registry[views] maps each real table to its view, so cycles (_G._G) terminate and equality holds.
 *   I2  No function available to scripts returns `real`. `pairs` and `next` are replaced, as __pairs would expose it.
 *
 * Redis patches Lua to flag tables as read-only. Basalt links the distribution's unmodified library, at the
 * cost of a second lookup per access to a shared table. */
#include "core/script/lua_readonly.h"

#include "core/base/attr.h"
#include "core/script/lib.h"
#include "core/script/lua_bugs.h"
#include "core/script/lua_internals.h"
#include "core/script/script_variables.h"

#include <lauxlib.h>

static const char readonly_refusal[] = "Attempt to modify a readonly table";
/* Only the addresses of these two constants are used, as keys that no script can form. */
static const char readonly_views = 0; /* in the registry: the map from real tables to views */
static const char readonly_mark = 0;  /* in a view's metatable: the real table */

bool lua_readonly_unwrap(lua_State *L, int index) {
    if (lua_type(L, index) != LUA_TTABLE || !lua_getmetatable(L, index))
        return false;
    lua_rawgetp(L, -1, &readonly_mark);
    lua_remove(L, -2);
    if (!lua_isnil(L, -1))
        return true;
    lua_pop(L, 1);
    return false;
}

/* The __newindex metamethod. The error has a source location only if Lua code made the write. */
static int readonly_refuse(lua_State *L) {
    return luaL_error(L, readonly_refusal);
}

/* Pushes the view of the table on top of the stack, creating the view if necessary. Returns true if it created it. */
static bool readonly_view(lua_State *L) {
    lua_rawgetp(L, LUA_REGISTRYINDEX, &readonly_views); /* stack: real views */
    lua_pushvalue(L, -2);
    lua_rawget(L, -2); /* stack: real views view */
    if (!lua_isnil(L, -1)) {
        lua_remove(L, -2);
        return false;
    }
    lua_pop(L, 1);
    lua_newtable(L); /* stack: real views view */
    lua_createtable(L, 0, 4);
    lua_pushvalue(L, -4);
    lua_setfield(L, -2, "__index");
    lua_pushvalue(L, -4);
    lua_rawsetp(L, -2, &readonly_mark);
    lua_pushcfunction(L, readonly_refuse);
    lua_setfield(L, -2, "__newindex");
    lua_setmetatable(L, -2);
    lua_pushvalue(L, -3);
    lua_pushvalue(L, -2);
    lua_rawset(L, -4); /* I1 */
    lua_remove(L, -2);
    return true;
}

void lua_readonly_wrap(lua_State *L) {
    int real = lua_gettop(L);
    luaL_checkstack(L, 8, "too many nested tables");
    if (lua_rawgetp(L, LUA_REGISTRYINDEX, &readonly_views) == LUA_TNIL) {
        lua_newtable(L);
        lua_rawsetp(L, LUA_REGISTRYINDEX, &readonly_views);
    }
    lua_pop(L, 1);
    if (lua_readonly_unwrap(L, real)) { /* the table already is a view */
        lua_pop(L, 1);
        return;
    }
    if (readonly_view(L)) {
        lua_pushnil(L);
        while (lua_next(L, real) != 0) { /* stack: real view key value */
            if (lua_istable(L, -1)) {
                lua_readonly_wrap(L);
                lua_pushvalue(L, -2);
                lua_insert(L, -2);
                lua_rawset(L, real); /* replacing a value does not disturb lua_next */
            } else {
                lua_pop(L, 1);
            }
        }
    }
    lua_replace(L, real);
}

/* ---- wrappers of Lua's functions that bypass metatables ---- */

/* Replaces a view at `index` with its real table. */
static bool readonly_unwrap_in_place(lua_State *L, int index) {
    if (!lua_readonly_unwrap(L, index))
        return false;
    lua_replace(L, index);
    return true;
}

/* next and rawget. */
static int readonly_read(lua_State *L) {
    readonly_unwrap_in_place(L, 1);
    return lib_call_wrapped(L);
}

int lua_readonly_raise(lua_State *L) {
    lua_pushstring(L, readonly_refusal);
    return lua_error(L);
}

/* A missing argument is reported before a write to a view. */
static int readonly_rawset(lua_State *L) {
    script_variables_note_write(L, 1);
    return lua_gettop(L) >= 3 && lua_readonly_unwrap(L, 1) ? lua_readonly_raise(L) : lib_call_wrapped(L);
}

static int readonly_getmetatable(lua_State *L) {
    bool is_shared = !lua_istable(L, 1) || readonly_unwrap_in_place(L, 1);
    lib_call_wrapped(L);
    if (is_shared && lua_istable(L, -1)) /* shared by all scripts, like the string metatable */
        lua_readonly_wrap(L);            /* I2 */
    return 1;
}

/* Hides __gc while the metatable is set, so that Lua registers no finalizer. Script code must run only during
 * its own call, and Lua 5.1 has no finalizers for tables. */
static int readonly_set_without_finalizer(lua_State *L) {
    lua_settop(L, 2);
    lua_pushliteral(L, "__gc");
    lua_pushvalue(L, -1);
    if (lua_rawget(L, 2) == LUA_TNIL || luaL_getmetafield(L, 1, "__metatable") != LUA_TNIL)
        return lib_call_wrapped(L); /* there is nothing to hide, or the call fails */
    lua_pushvalue(L, 2);
    lua_pushvalue(L, 3);
    lua_pushnil(L);
    lua_rawset(L, 2);
    lua_setmetatable(L, 1); /* stack afterwards: table metatable "__gc" finalizer */
    lua_rawset(L, 2);       /* reuses the existing slot, so it cannot fail */
    lua_settop(L, 1);
    return 1;
}

static int readonly_setmetatable(lua_State *L) {
    bool is_removal = lua_isnil(L, 2);
    if (lua_istable(L, 1) && !is_removal && !lua_istable(L, 2))
        return luaL_argerror(L, 2, "nil or table expected"); /* Lua 5.4 would add the type */
    if (lua_readonly_unwrap(L, 1))
        return lua_readonly_raise(L);
    if (!lua_istable(L, 1))
        return lib_call_wrapped(L);
    script_variables_note_write(L, 1);
    lua_bugs_prepare_setmetatable(L, 1);
    return is_removal ? lib_call_wrapped(L) : readonly_set_without_finalizer(L);
}

void lua_readonly_open(lua_State *L) {
    lib_wrap(L, "next", readonly_read);
    lib_wrap(L, "rawget", readonly_read);
    lib_wrap(L, "rawset", readonly_rawset);
    lib_wrap(L, "getmetatable", readonly_getmetatable);
    lib_wrap(L, "setmetatable", readonly_setmetatable);
}

/* ---- Lua's own structure ---- */

const void *lua_readonly_hash_part(lua_State *L, int index) {
    const struct lua_table_head *t = lua_topointer(L, index);
    return t->nodes;
}

void lua_readonly_check(lua_State *L) {
    lua_newtable(L);
    lua_newtable(L);
    const struct lua_table_head *t = lua_topointer(L, -1);
    must((t->type & 15) == LUA_TTABLE);
    must((t->flags & TABLE_SPARE_FLAG) == 0);
    const void *none = lua_readonly_hash_part(L, -1);
    must(none == lua_readonly_hash_part(L, -2));
    lua_pushboolean(L, 1);
    lua_rawseti(L, -2, 1);
    lua_pushboolean(L, 1);
    lua_setfield(L, -2, "field");
    must(lua_readonly_hash_part(L, -1) != none);
    lua_pushvalue(L, -2);
    lua_setmetatable(L, -2);
    must(t->metatable == lua_topointer(L, -2));
    lua_pop(L, 2);
}
