/* lua_stack.c: pins the block of a Lua stack for the duration of a call.
 *
 * Lua moves a stack when it resizes it. While the call runs, a proxy allocator keeps the old block instead of freeing
 * it. Afterwards the stack is resized to its former size, and a second proxy returns the kept block for that
 * request. */
#include "core/script/lua_stack.h"

#include "core/base/attr.h"
#include "core/base/min_max.h"
#include "core/script/lua_internals.h"

#include <string.h>

struct pin {
    void (*body)(lua_State *L);
    lua_Alloc allocate; /* the former allocator, which may be that of an outer pin */
    void *ctx;
    uintptr_t slot; /* an address inside the pinned block */
    void *held;     /* that block, once the stack has left it */
    size_t held_bytes;
};

/* Lua 5.4.4 moves a stack by allocating and freeing, later versions by reallocating. */
static void *pin_hold(void *ctx, void *block, size_t old_bytes, size_t bytes) {
    struct pin *pin = ctx;
    bool is_pinned = block && pin->slot - (uintptr_t)block < old_bytes;
    if (!is_pinned)
        return pin->allocate(pin->ctx, block, old_bytes, bytes);
    void *moved = NULL;
    if (bytes > 0) {
        moved = pin->allocate(pin->ctx, NULL, 0, bytes);
        if (!moved)
            return NULL;
        memcpy(moved, block, MIN_OF(bytes, old_bytes));
    }
    pin->held = block;
    pin->held_bytes = old_bytes;
    return moved;
}

/* The allocator while the stack moves back. */
static void *pin_restore(void *ctx, void *block, size_t old_bytes, size_t bytes) {
    struct pin *pin = ctx;
    must(bytes == 0 || bytes == pin->held_bytes);
    if (block) {
        memcpy(pin->held, block, MIN_OF(bytes, old_bytes));
        pin->allocate(pin->ctx, block, old_bytes, 0);
    }
    return bytes > 0 ? pin->held : NULL;
}

static void pin_run(lua_State *L, void *ctx) {
    const struct pin *pin = ctx;
    pin->body(L);
}

void lua_stack_call_pinned(lua_State *L, void (*body)(lua_State *L)) {
    struct pin pin = {.body = body, .slot = (uintptr_t)(((const struct lua_state_head *)L)->top - 1)};
    pin.allocate = lib_get_allocator_real(L, &pin.ctx);
    lua_setallocf(L, pin_hold, &pin);
    int status = luaD_rawrunprotected(L, pin_run, &pin);
    if (pin.held && status == LUA_OK) {
        lua_setallocf(L, pin_restore, &pin);
        luaD_reallocstack(L, (int)(pin.held_bytes / sizeof(struct lua_value)) - STACK_RESERVED_SLOTS, false);
    } else if (pin.held) {
        pin.allocate(pin.ctx, pin.held, pin.held_bytes, 0);
    }
    lua_setallocf(L, pin.allocate, pin.ctx);
    if (status != LUA_OK)
        luaD_throw(L, status);
}
