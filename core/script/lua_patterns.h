/* lua_patterns.h: string.find, match, gmatch and gsub with Lua 5.1 semantics, interruptible by SCRIPT KILL. */
#pragma once

#include <lua.h>

/* Installs string.find, match, gmatch, gfind and gsub in the table on top of the stack. */
void lua_patterns_open(lua_State *L);
