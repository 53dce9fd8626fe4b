/* Pinned calls, on whichever Lua 5.4 is linked. */
#include "core/script/lua_internals.h"
#include "core/script/lua_stack.h"

#include "core/script/lua_internals.h"
#include "test/unit/core/script/lib_fixture.h"

enum { MANY_SLOTS = 5000, MEMORY_BYTES = 4 << 20 };

static uintptr_t top_of(lua_State *L) {
    return (uintptr_t)((const struct lua_state_head *)L)->top;
}

static int reserve(lua_State *L) {
    luaL_checkstack(L, (int)lua_tonumber(L, 1), NULL);
    return 0;
}

static int grow_by(lua_State *L, int slots) {
    lua_pushcfunction(L, reserve);
    lua_pushnumber(L, slots);
    int status = lua_pcall(L, 1, 0, 0);
    lua_pop(L, status != LUA_OK);
    return status;
}

/* Each body changes the value on top, to show that the contents move back too. */
static void mark(lua_State *L) {
    lua_pop(L, 1);
    lua_pushboolean(L, true);
}

static void check_pinned(lua_State *L, void (*body)(lua_State *L)) {
    lua_pushboolean(L, false);
    uintptr_t top = top_of(L);
    lua_stack_call_pinned(L, body);
    cr_assert_eq(top_of(L), top);
    cr_assert(lua_toboolean(L, -1));
    lua_pop(L, 1);
    cr_assert_eq(top_of(L), top - sizeof(struct lua_value));
}

static void grow(lua_State *L) {
    uintptr_t top = top_of(L);
    cr_assert_eq(grow_by(L, MANY_SLOTS), LUA_OK);
    cr_assert_neq(top_of(L), top);
    mark(L);
}

static void shrink(lua_State *L) {
    uintptr_t top = top_of(L);
    lua_gc(L, LUA_GCCOLLECT, 0);
    cr_assert_neq(top_of(L), top);
    mark(L);
}

static void exceed_the_memory_limit(lua_State *L) {
    cr_assert_neq(grow_by(L, MEMORY_BYTES / sizeof(struct lua_value)), LUA_OK);
    mark(L);
}

static void grow_and_raise(lua_State *L) {
    grow(L);
    lua_error(L);
}

static int raise_while_pinned(lua_State *L) {
    check_pinned(L, grow_and_raise);
    return 0;
}

static void catch_an_error(lua_State *L) {
    lua_pushcfunction(L, raise_while_pinned);
    cr_assert_eq(lua_pcall(L, 0, 0, 0), LUA_ERRRUN);
    lua_replace(L, -2);
}

static void nest(lua_State *L) {
    check_pinned(L, grow);
    grow(L);
    check_pinned(L, shrink);
}

Test(lua_stack, the_stack_returns_to_its_address_and_nothing_leaks) {
    void (*const bodies[])(lua_State *) = {mark, grow, nest, exceed_the_memory_limit, catch_an_error};
    for (size_t i = 0; i < COUNT_OF(bodies); i++) {
        struct lib_memory memory = {0, MEMORY_BYTES};
        lua_State *L = lib_fixture_open(&memory);
        lua_gc(L, LUA_GCSTOP, 0);
        check_pinned(L, bodies[i]);
        cr_expect_eq(lib_get_allocator_real(L, NULL), lib_fixture_allocate);
        lua_close(L);
        cr_expect_eq(memory.used, 0);
    }
}

static int is_pinned(lua_State *L) {
    lua_pushboolean(L, lib_get_allocator_real(L, NULL) != lib_fixture_allocate);
    return 1;
}

Test(lua_stack, concatenation_is_guarded_until_it_returns_or_yields) {
    struct lib_memory memory = {0, MEMORY_BYTES};
    lua_State *L = lib_fixture_open(&memory);
    lua_register(L, "is_pinned", is_pinned);
    const char *script = "local function join(f) return 'a' .. setmetatable({}, {__concat = f}) end "
                         "local co = coroutine.wrap(join) "
                         "return show(join(is_pinned), co(coroutine.yield), is_pinned(), co('b'))";
    cr_assert(lua_checkstack(L, MANY_SLOTS));
    cr_assert_eq(luaL_dostring(L, script), LUA_OK);
    cr_expect_str_eq(lua_tostring(L, -1), "true 'a' false 'b'");
    lua_close(L);
}
