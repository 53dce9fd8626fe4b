/* lua_strings.h: the string functions of Lua 5.1 that 5.4 changed, except those with patterns (lua_patterns.h). */
#pragma once

#include <lua.h>

/* Installs string.format, char and rep in the table on top of the stack. */
void lua_strings_open(lua_State *L);
