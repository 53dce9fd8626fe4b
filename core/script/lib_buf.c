/* lib_buf.c: grows the buffer by doubling into a new userdata. The old one lives until the next GC step, so a
 * result of n bytes needs up to 3n temporarily. */
#include "core/script/lib_buf.h"

#include <lauxlib.h>
#include <stdckdint.h>

void lib_buf_grow(struct lib_buf *b, size_t more) {
    size_t wanted;
    if (ckd_add(&wanted, b->len, more) || wanted > SIZE_MAX / 4)
        luaL_error(b->L, "not enough memory");
    size_t cap = b->cap * 2;
    if (cap < wanted)
        cap = wanted + wanted / 2;
    char *block = lua_newuserdata(b->L, cap);
    memcpy(block, b->ptr, b->len);
    lua_replace(b->L, b->slot);
    b->ptr = block;
    b->cap = cap;
}
