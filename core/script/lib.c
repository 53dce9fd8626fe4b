/* lib.c: helpers shared by the script libraries. */
#include "core/script/lib.h"

#include "core/base/attr.h"
#include "core/script/lua_internals.h"

#include <stdckdint.h>
#include <stdint.h>
#include <string.h>

static void *allocate_or_collect(void *L, void *block, size_t old_bytes, size_t bytes) {
    void *ctx;
    lua_Alloc allocate = lib_get_allocator_real(L, &ctx);
    void *resized = allocate(ctx, block, old_bytes, bytes);
    if (resized != NULL || bytes == 0)
        return resized;
    lua_gc(L, LUA_GCCOLLECT, 0);
    return allocate(ctx, block, old_bytes, bytes);
}

ATTR_USED lua_Alloc lib_get_allocator(lua_State *L, void **ctx_out) {
    *ctx_out = L;
    return allocate_or_collect;
}

void lib_new(lua_State *L, const luaL_Reg *functions, size_t count) {
    lua_createtable(L, 0, (int)count);
    for (size_t i = 0; i < count; i++) {
        lua_pushcfunction(L, functions[i].func);
        lua_setfield(L, -2, functions[i].name);
    }
}

void lib_wrap(lua_State *L, const char *name, lua_CFunction wrapper) {
    lua_getfield(L, -1, name);
    must(lua_iscfunction(L, -1));
    lua_pushcclosure(L, wrapper, 1);
    lua_setfield(L, -2, name);
}

bool lib_try_reserve_stack(lua_State *L, int slots) {
    return lua_gettop(L) + slots <= LIB_SLOTS_MAX && lua_checkstack(L, slots);
}

void lib_reserve_stack(lua_State *L, int slots, const char *why) {
    if (!lib_try_reserve_stack(L, slots))
        luaL_error(L, "stack overflow (%s)", why);
}

void lib_push_float(lua_State *L, uint64_t bits, bool is_double) {
    if (is_double) {
        double number;
        memcpy(&number, &bits, sizeof number);
        lua_pushnumber(L, number);
    } else {
        uint32_t low = (uint32_t)bits;
        float number;
        memcpy(&number, &low, sizeof number);
        lua_pushnumber(L, number);
    }
}

/* Doubles the buffer into a new userdata. The old one lives until the next GC step, so a result of n bytes needs up to
 * 3n temporarily. */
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
