/* lib.h: libraries that scripts find as globals besides Lua's own: cjson, cmsgpack, struct, bit.
 *
 * Each behaves as the one of the same name in Redis 7, error texts included, but takes nothing for granted about what
 * a script hands it: no read beyond a string, no depth without an end, no memory beyond the interpreter's limit.
 * `cjson` is the library lua-cjson behind a guard, the others are ours. Each opener leaves the library's table on the
 * stack and returns 1. */
#pragma once

#include <lauxlib.h>
#include <lua.h>

#include <stdbool.h>
#include <stdint.h>

int lib_bit_open(lua_State *L);
int lib_cjson_open(lua_State *L);
int lib_cmsgpack_open(lua_State *L);
int lib_struct_open(lua_State *L);

/* Makes a table of the functions, and leaves it on the stack. */
void lib_new(lua_State *L, const luaL_Reg *functions, size_t count);

/* Slots of the Lua stack that a library's function may use. It bounds recursion, too: each level takes at least one.
 * Lua 5.1 has this limit itself; later versions allow a million, more than the C stack bears. */
enum { LIB_SLOTS_MAX = 8000 };

/* Makes room for `slots` more values; false beyond the limit. */
bool lib_has_room(lua_State *L, int slots);

/* The same, or raises "stack overflow (<why>)". */
void lib_need_room(lua_State *L, int slots, const char *why);

/* An argument as an integer, cut towards zero whatever kind of number it is. */
lua_Integer lib_check_integer(lua_State *L, int index);
lua_Integer lib_opt_integer(lua_State *L, int index, lua_Integer absent);

/* Pushes the number whose IEEE 754 bits these are: a double's, or a float's in the lower half. */
void lib_push_float(lua_State *L, uint64_t bits, bool is_double);

/* lib_cjson_open with a lower limit on the size of encoded JSON. cjson.new() uses the default again. */
int lib_cjson_open_limited(lua_State *L, size_t text_max_bytes);
