/* lua_operators.c: wraps the functions that Lua's interpreter calls when an operator's fast path does not apply.
 *
 * The rules are those of section 2.8 of the Lua 5.1 manual. Operations on two numbers never get here. */
#include "core/script/lua_operators.h"

#include "core/base/attr.h"
#include "core/script/lua_bugs.h"
#include "core/script/lua_internals.h"
#include "core/script/lua_stack.h"

#include <lauxlib.h>
#include <math.h>
#include <string.h>

#define VALUE const struct lua_value *
LUA_WRAP(luaT_trybinTM, void, lua_operators_binary, lua_State *, VALUE, VALUE, struct lua_value *,
         enum lua_event);
LUA_WRAP(luaT_trybinassocTM, void, lua_operators_with_constant, lua_State *, VALUE, VALUE, int,
         struct lua_value *, enum lua_event);
LUA_WRAP(luaT_tryconcatTM, void, lua_operators_concat, lua_State *);
LUA_WRAP(luaT_callorderTM, int, lua_operators_order, lua_State *, VALUE, VALUE, enum lua_event);
LUA_WRAP(luaT_callorderiTM, int, lua_operators_order_with_constant, lua_State *, VALUE, int, int, int,
         enum lua_event);
LUA_WRAP(luaT_callTMres, void, lua_operators_call, lua_State *, VALUE, VALUE, VALUE, struct lua_value *);
LUA_WRAP(luaT_gettm, VALUE, lua_operators_find, void *, enum lua_event, void *);
#undef VALUE

static int type_of(const struct lua_value *value) {
    return value->tag & TAG_TYPE_MASK;
}

static bool has_metamethod(lua_State *L, const struct lua_value *value, enum lua_event event) {
    return type_of(luaT_gettmbyobj(L, value, event)) != LUA_TNIL;
}

static bool share_metamethod(lua_State *L, const struct lua_value *a, const struct lua_value *b,
                             enum lua_event event) {
    return type_of(a) == type_of(b) && has_metamethod(L, a, event) &&
           luaV_equalobj(NULL, luaT_gettmbyobj(L, a, event), luaT_gettmbyobj(L, b, event));
}

static bool to_float(const struct lua_value *value, struct lua_value *float_out) {
    *float_out = (struct lua_value){.as = value->as, .tag = TAG_FLOAT};
    return value->tag == TAG_FLOAT || luaV_tonumber_(value, &float_out->as.number);
}

/* ---- arithmetic ---- */

ATTR_USED void lua_operators_binary(lua_State *L, const struct lua_value *a, const struct lua_value *b,
                                    struct lua_value *result, enum lua_event event) {
    struct lua_value x, y;
    bool is_first_number = to_float(a, &x);
    if (is_first_number && to_float(b, &y) &&
        luaO_rawarith(L, (int)event - EVENT_ADD + LUA_OPADD, &x, &y, result))
        return;
    if (!has_metamethod(L, a, event) && !has_metamethod(L, b, event))
        luaG_typeerror(L, is_first_number ? b : a, "perform arithmetic on");
    lua_operators_binary_real(L, a, b, result, event);
}

ATTR_USED void lua_operators_with_constant(lua_State *L, const struct lua_value *a, const struct lua_value *b,
                                           int is_swapped, struct lua_value *result, enum lua_event event) {
    lua_operators_binary(L, is_swapped ? b : a, is_swapped ? a : b, result, event);
}

int lua_operators_modulo(lua_State *L) {
    int is_first_number, is_second_number;
    lua_Number a = lua_tonumberx(L, 1, &is_first_number);
    lua_Number b = lua_tonumberx(L, 2, &is_second_number);
    if (LIKELY(is_first_number && is_second_number)) {
        lua_pushnumber(L, a - floor(a / b) * b);
        return 1;
    }
    if (luaL_getmetafield(L, 1, "__mod") != LUA_TNIL || luaL_getmetafield(L, 2, "__mod") != LUA_TNIL) {
        lua_pushvalue(L, 1);
        lua_pushvalue(L, 2);
        lua_call(L, 2, 1);
        return 1;
    }
    int operand = is_first_number ? 2 : 1;
    const char *origin = lua_tostring(L, operand + 2);
    if (origin)
        return luaL_error(L, "attempt to perform arithmetic on %s (a %s value)", origin,
                          luaL_typename(L, operand));
    return luaL_error(L, "attempt to perform arithmetic on a %s value", luaL_typename(L, operand));
}

/* ---- concatenation ---- */

/* Debian 12's build of Lua (5.4.4-3) requires this guard for memory safety. */
ATTR_USED void lua_operators_concat(lua_State *L) {
    lua_stack_call_pinned(L, lua_operators_concat_real);
}

/* ---- comparison and length ---- */

ATTR_USED int lua_operators_order(lua_State *L, const struct lua_value *a, const struct lua_value *b,
                                  enum lua_event event) {
    if (share_metamethod(L, a, b, event))
        return lua_operators_order_real(L, a, b, event);
    if (event == EVENT_LE && share_metamethod(L, a, b, EVENT_LT))
        return !lua_operators_order_real(L, b, a, EVENT_LT);
    luaG_ordererror(L, a, b);
}

/* Compares `a` with a numeric constant. The interpreter gets here only if `a` is not a number, an error in Lua 5.1. */
ATTR_USED int lua_operators_order_with_constant(lua_State *L, const struct lua_value *a, int constant,
                                                int is_swapped, [[maybe_unused]] int is_float,
                                                [[maybe_unused]] enum lua_event event) {
    struct lua_value b = {.as.number = constant, .tag = TAG_FLOAT};
    luaG_ordererror(L, is_swapped ? &b : a, is_swapped ? a : &b);
}

/* The interpreter calls this for __index and __eq. `function` points into a metatable, which tells them apart. */
ATTR_USED void lua_operators_call(lua_State *L, const struct lua_value *function, const struct lua_value *a,
                                  const struct lua_value *b, struct lua_value *result) {
    bool is_equality = type_of(b) == LUA_TTABLE && (function == luaT_gettmbyobj(L, a, EVENT_EQ) ||
                                                    function == luaT_gettmbyobj(L, b, EVENT_EQ));
    if (is_equality && !share_metamethod(L, a, b, EVENT_EQ))
        result->tag = TAG_FALSE;
    else
        lua_operators_call_real(L, function, a, b, result);
}

ATTR_USED const struct lua_value *lua_operators_find(void *metatable, enum lua_event event, void *name) {
    if (event == EVENT_NEWINDEX)
        return lua_bugs_note_newindex(lua_operators_find_real(metatable, event, name));
    return event == EVENT_LEN ? NULL : lua_operators_find_real(metatable, event, name);
}

static int check_set_metatable(lua_State *L) {
    lua_setmetatable(L, 1);
    return 1;
}

void lua_operators_check(lua_State *L) {
    static const char script[] = "local with = ... local function yes() return true end "
                                 "local m = {__len = yes, __eq = yes, __lt = yes} "
                                 "local a, b, c = with({}, m), with({}, m), with({}, {}) "
                                 "return #a == 0 and a == b and a ~= c and a < b and not (a <= b) "
                                 "and '7' - 2 == 5 and -'2' == -2";
    must(luaL_loadbufferx(L, script, sizeof script - 1, "=check", "t") == LUA_OK);
    lua_pushcfunction(L, check_set_metatable);
    must(lua_pcall(L, 1, 1, 0) == LUA_OK);
    must(lua_toboolean(L, -1));
    lua_pop(L, 1);
}
