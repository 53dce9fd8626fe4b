/* lua_compat51.h: Lua 5.1 functions that Lua 5.4 removed or changed. Thread: the owner of the lua_State. */
#pragma once

#include "core/base/bytes.h"

#include <lua.h>

/* Installs them in the globals table on top of the stack, without popping it. */
void lua_compat51_open(lua_State *L);

/* Compiles source with 5.1 string escapes. Pushes the function or a message and returns a Lua status; never
 * raises. */
int lua_compat51_compile(lua_State *L, struct bytes text, const char *name);

/* Runs the count hook, which may raise an error to abort the script. Long-running C functions call this
 * periodically, because Lua counts no instructions in them. */
void lua_compat51_run_hook(lua_State *L);
