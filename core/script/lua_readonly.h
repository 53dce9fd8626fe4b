/* lua_readonly.h: read-only views of the tables that scripts share.
 *
 * A view is an empty proxy table: reads go to the real table and writes raise "Attempt to modify a readonly
 * table". Functions that bypass metatables (rawset, next ...) are replaced, so scripts never obtain the real
 * table. Thread: the owner of the lua_State. */
#pragma once

#include <lua.h>

/* Replaces the table on top of the stack with its view, recursively. Each table has exactly one view. */
void lua_readonly_wrap(lua_State *L);

/* If the value at `index` is a view, pushes its real table and returns true. */
bool lua_readonly_unwrap(lua_State *L, int index);

/* Raises the error that a write to a view raises. */
int lua_readonly_raise(lua_State *L);

/* Makes next, rawget, rawset, getmetatable and setmetatable aware of views, in the table on top of the stack. */
void lua_readonly_open(lua_State *L);

/* Address of a table's hash part, for comparison only. All empty hash parts have the same address. */
const void *lua_readonly_hash_part(lua_State *L, int index);

/* Aborts the process if the linked Lua has an unexpected table layout. */
void lua_readonly_check(lua_State *L);
