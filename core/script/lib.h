/* lib.h: the script libraries cjson, cmsgpack, struct and bit.
 *
 * Behaviour and error texts follow Redis 7. All input is untrusted: reads, nesting and memory are bounded.
 * Each opener pushes the library table and returns 1. Errors are raised as Lua errors. Thread: the owner of
 * the lua_State. */
#pragma once

#include "core/base/attr.h"
#include "core/base/bytes.h"

#include <lauxlib.h>
#include <lua.h>

#include <stdint.h>
#include <string.h>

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

/* ---- buffers ---- */

/* A growable byte buffer for C functions called from Lua.
 *
 * It needs no cleanup, so it is safe across Lua's longjmp: it starts on the C stack and grows into a userdata,
 * which counts against the VM's memory limit.
 *
 * Owner: the C function that declares it. It occupies one Lua stack slot. Appending may raise "not enough
 * memory". */

enum { LIB_BUF_FIRST_BYTES = 2048 };

struct lib_buf {
    lua_State *L;
    int slot; /* stack index of the userdata; nil while `first` suffices */
    char *ptr;
    size_t len;
    size_t cap;
    char first[LIB_BUF_FIRST_BYTES];
};

/* Takes the next slot of the Lua stack. The struct must not be copied or moved. */
static inline void lib_buf_init(struct lib_buf *b, lua_State *L) {
    b->L = L;
    lua_pushnil(L);
    b->slot = lua_gettop(L);
    b->ptr = b->first;
    b->len = 0;
    b->cap = sizeof b->first;
}

/* Slow path of lib_buf_reserve. */
void lib_buf_grow(struct lib_buf *b, size_t more);

/* Reserves `more` bytes at the end. The pointer is valid until the next call; the caller advances len. */
static inline char *lib_buf_reserve(struct lib_buf *b, size_t more) {
    if (UNLIKELY(b->cap - b->len < more))
        lib_buf_grow(b, more);
    return b->ptr + b->len;
}

static inline void lib_buf_put(struct lib_buf *b, const void *data, size_t len) {
    if (len == 0)
        return;
    memcpy(lib_buf_reserve(b, len), data, len);
    b->len += len;
}

static inline void lib_buf_put_char(struct lib_buf *b, char c) {
    *lib_buf_reserve(b, 1) = c;
    b->len++;
}

/* Pushes the content as a Lua string. */
static inline void lib_buf_push(const struct lib_buf *b) {
    lua_pushlstring(b->L, b->ptr, b->len);
}
