/* lua_math.h: the math library of Lua 5.1, with Redis's math.random. Thread: the owner of the VM. */
#pragma once

#include <lua.h>

#include <stdint.h>

/* Pushes the library table and returns 1. */
int lua_math_open(lua_State *L);

/* The state of math.random before any math.randomseed. Stream 0 is that of a new Redis server. Streams up to 255
 * are parts of the same cycle, 2^40 numbers apart, and so do not overlap. */
uint64_t lua_math_random_state(unsigned stream);
