/* lib_cjson_arrays.h: Redis 8's way to tell arrays from objects in cjson, which lua-cjson lacks.
 *
 * A table whose metatable has a true field __is_cjson_array is an array, even if empty. Private to lib_cjson.c. */
#pragma once

#include <lua.h>

/* True if the table at `index` is marked as an array. */
bool lib_cjson_arrays_is_marked(lua_State *L, int index);

/* Encodes the only value on the stack, which has marked tables and no cycle, and returns 1. `encode` is called
 * in the same Lua frame. `control_run_max` is the longest run of the byte 1 in the value's strings. */
int lib_cjson_arrays_encode(lua_State *L, lua_CFunction encode, size_t control_run_max);

/* Decodes the only value on the stack, which is valid JSON, marks all arrays, and returns 1. */
int lib_cjson_arrays_decode(lua_State *L, lua_CFunction decode);
