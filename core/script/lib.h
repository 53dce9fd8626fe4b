/* lib.h: the script libraries cjson, cmsgpack, struct and bit.
 *
 * Behaviour and error texts follow Redis 7. All input is untrusted: reads, nesting and memory are bounded.
 * Each opener pushes the library table and returns 1. Errors are raised as Lua errors. Thread: the owner of
 * the lua_State. */
#pragma once

#include "core/base/bytes.h"

#include <lauxlib.h>
#include <lua.h>

#include <stdint.h>

struct buf;

int lib_bit_open(lua_State *L);
int lib_cjson_open(lua_State *L);
int lib_cmsgpack_open(lua_State *L);
int lib_struct_open(lua_State *L);

/* Pushes a new table of `count` functions. */
void lib_new(lua_State *L, const luaL_Reg *functions, size_t count);

/* Replaces the function `name` of the table on top of the stack with `wrapper`, which can use lib_call_wrapped. */
void lib_wrap(lua_State *L, const char *name, lua_CFunction wrapper);

/* Calls the function that the running one wraps. It runs in this frame, so that errors name the script's call. */
static inline int lib_call_wrapped(lua_State *L) {
    return lua_tocfunction(L, lua_upvalueindex(1))(L);
}

/* The string or number at `index`, followed by a zero byte. Raises an argument error for other types. */
static inline struct bytes lib_check_bytes(lua_State *L, int index) {
    struct bytes text;
    text.ptr = luaL_checklstring(L, index, &text.len);
    return text;
}

/* Lua stack slots that a library function may use, as in Lua 5.1. This also bounds recursion. */
enum { LIB_SLOTS_MAX = 8000 };

/* Reserves `slots` more stack slots; returns false beyond the limit. */
bool lib_try_reserve_stack(lua_State *L, int slots);

/* Reserves `slots` more stack slots, or raises "stack overflow (<why>)" beyond the limit. */
void lib_reserve_stack(lua_State *L, int slots, const char *why);

/* Pushes the IEEE 754 double in `bits`, or the float in its low half. */
void lib_push_float(lua_State *L, uint64_t bits, bool is_double);

/* lib_cjson_open with a lower limit on the size of encoded JSON. cjson.new() uses the default again. */
int lib_cjson_open_limited(lua_State *L, size_t text_max_bytes);

/* Copy the settings of the first cjson library that was opened in this state to a buffer, or from such a copy. */
void lib_cjson_get_settings(lua_State *L, struct buf *copy_out);
void lib_cjson_set_settings(lua_State *L, const struct buf *copy);

/* True if the settings equal the copy. */
bool lib_cjson_has_settings(lua_State *L, const struct buf *copy);
