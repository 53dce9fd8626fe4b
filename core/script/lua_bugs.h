/* lua_bugs.h: keeps scripts away from the known bugs of the linked Lua library. Thread: the owner of the lua_State. */
#pragma once

#include <lua.h>

struct lua_value;

/* Prepares a new state, before its memory is limited. Aborts if the library's layouts are not the expected ones. */
void lua_bugs_open(lua_State *L);

/* Call before a script replaces or removes the metatable of the table at `index`. May run the collector. */
void lua_bugs_prepare_setmetatable(lua_State *L, int index);

/* Call with each __newindex field that Lua has looked up, or NULL. Returns what Lua must use in its place. */
const struct lua_value *lua_bugs_note_newindex(const struct lua_value *found);
