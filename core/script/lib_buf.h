/* lib_buf.h: a growable byte buffer for C functions called from Lua.
 *
 * It needs no cleanup, so it is safe across Lua's longjmp: it starts on the C stack and grows into a userdata,
 * which counts against the VM's memory limit.
 *
 * Owner: the C function that declares it. It occupies one Lua stack slot. Appending may raise "not enough
 * memory". */
#pragma once

#include "core/base/bytes.h"

#include <lua.h>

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

#define LIB_BUF_PUT_LIT(b, text) lib_buf_put((b), (text), sizeof(text) - 1)

/* Pushes the content as a Lua string. */
static inline void lib_buf_push(const struct lib_buf *b) {
    lua_pushlstring(b->L, b->ptr, b->len);
}
