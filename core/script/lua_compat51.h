/* lua_compat51.h: Lua 5.1 functions that Lua 5.4 removed or changed. Thread: the owner of the lua_State. */
#pragma once

#include <lua.h>

/* Installs the 5.1 base, coroutine and table functions in the globals table on top of the stack, without popping it.
 * `pairs` returns the function `next` that the table has now. */
void lua_compat51_open(lua_State *L);

/* Runs the count hook, which may raise an error to abort the script. Long-running C functions call this
 * periodically, because Lua counts no instructions in them. */
void lua_compat51_run_hook(lua_State *L);

/* Like lua_compat51_run_hook, but counts as only a few instructions. A C loop calls it before each callback, because
 * the callback may be a slow C function, in which the hook never runs. */
void lua_compat51_note_call(lua_State *L);

/* Makes `thread` look like the main thread to scripts, or undoes that before it is freed. */
void lua_compat51_set_main(lua_State *L, lua_State *thread, bool is_main);
