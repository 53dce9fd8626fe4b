/* lua_math.h: the math library of Lua 5.1, with Redis's math.random. Thread: the owner of the VM. */
#pragma once

#include <lua.h>

/* Pushes the library table and returns 1. */
int lua_math_open(lua_State *L);
