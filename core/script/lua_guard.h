/* lua_guard.h: read-only views of the tables that scripts share.
 *
 * A view is an empty proxy table: reads go to the real table and writes raise "Attempt to modify a readonly
 * table". Functions that bypass metatables (rawset, next ...) are replaced, so scripts never obtain the real
 * table. Thread: the owner of the lua_State. */
#pragma once

#include <lua.h>

#include <stdbool.h>

/* Replaces the table on top of the stack with its view, recursively. Each table has exactly one view. */
void lua_guard_seal(lua_State *L);

/* If the value at `index` is a view, pushes its real table and returns true. */
bool lua_guard_open(lua_State *L, int index);

/* Raises the error that a write to a view raises. */
int lua_guard_refuse(lua_State *L);

/* View-aware replacements of next, pairs, rawget, rawset, getmetatable and setmetatable. */
extern const struct lua_guard_function {
    const char *name;
    lua_CFunction function;
} lua_guard_functions[];
extern const unsigned lua_guard_function_count;

/* Address of a table's hash part, for comparison only. All empty hash parts have the same address. */
const void *lua_guard_fields(lua_State *L, int index);

/* Aborts the process if the linked Lua has an unexpected table layout. */
void lua_guard_check(lua_State *L);
