/* lua_numbers.c: link-time wrappers around functions of Lua 5.4.
 *
 *   luaO_str2num        numerals, tonumber and string coercion yield floats
 *   lua_pushinteger     library results are floats
 *   luaO_tostring       numbers are formatted with "%.14g"
 *   luaL_tolstring      likewise for tostring() and "%s"
 *   luaL_checkinteger,  fractional arguments are truncated instead of rejected
 *   luaL_optinteger
 *   luaS_hash           the hash seed is constant
 *
 * Only the # operator still yields integers. They are small and print like floats.
 *
 * A Lua value is 8 bytes plus a type tag: 3 for an integer, 19 for a float, plus 64 if collectable.
 * lua_numbers_check verifies these assumptions against the linked library. */
#include "core/script/lua_numbers.h"

#include "core/base/attr.h"

#include <lauxlib.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

enum { NUMBERS_INTEGER = 3, NUMBERS_FLOAT = 19, NUMBERS_COLLECTABLE = 64, NUMBERS_TEXT_MAX = 32 };

struct lua_value {
    union {
        lua_Integer integer;
        lua_Number number;
        void *object;
    } as;
    uint8_t type;
};

/* Header of every collectable object. */
struct lua_object_head {
    void *next;
    uint8_t type;
};

/* Declared as the library's internal headers do. */
struct lua_object_head *luaS_newlstr(lua_State *L, const char *text, size_t len);
size_t numbers_real_read(const char *text, struct lua_value *value) __asm__("__real_luaO_str2num");
const char *numbers_real_show(lua_State *L, int index, size_t *len) __asm__("__real_luaL_tolstring");

unsigned lua_numbers_seed(const char *text, size_t len, unsigned seed) __asm__("__wrap_luaS_hash");
size_t lua_numbers_read(const char *text, struct lua_value *value) __asm__("__wrap_luaO_str2num");
void lua_numbers_text(lua_State *L, struct lua_value *value) __asm__("__wrap_luaO_tostring");
void lua_numbers_push(lua_State *L, lua_Integer number) __asm__("__wrap_lua_pushinteger");
const char *lua_numbers_show(lua_State *L, int index, size_t *len) __asm__("__wrap_luaL_tolstring");
lua_Integer lua_numbers_check_argument(lua_State *L, int index) __asm__("__wrap_luaL_checkinteger");
lua_Integer lua_numbers_optional(lua_State *L, int index,
                                 lua_Integer otherwise) __asm__("__wrap_luaL_optinteger");

ATTR_USED size_t lua_numbers_read(const char *text, struct lua_value *value) {
    size_t len = numbers_real_read(text, value);
    if (len != 0 && value->type == NUMBERS_INTEGER) {
        /* Hexadecimal ones wrap around 64 bits; without a sign they were meant to be positive. */
        bool is_wrapped = value->as.integer < 0 && strchr(text, '-') == NULL;
        value->as.number =
            is_wrapped ? (lua_Number)(uint64_t)value->as.integer : (lua_Number)value->as.integer;
        value->type = NUMBERS_FLOAT;
    }
    return len;
}

ATTR_USED void lua_numbers_push(lua_State *L, lua_Integer number) {
    lua_pushnumber(L, (lua_Number)number);
}

ATTR_USED void lua_numbers_text(lua_State *L, struct lua_value *value) {
    char text[NUMBERS_TEXT_MAX];
    double number = value->type == NUMBERS_INTEGER ? (double)value->as.integer : value->as.number;
    int len = snprintf(text, sizeof text, "%.14g", number);
    struct lua_object_head *made = luaS_newlstr(L, text, (size_t)len);
    value->as.object = made;
    value->type = (uint8_t)(made->type | NUMBERS_COLLECTABLE);
}

ATTR_USED const char *lua_numbers_show(lua_State *L, int index, size_t *len) {
    if (lua_type(L, index) != LUA_TNUMBER)
        return numbers_real_show(L, index, len);
    lua_pushvalue(L, index);
    return lua_tolstring(L, -1, len);
}

/* Truncates; out-of-range values give the x86-64 result, as in Lua 5.1. */
static lua_Integer numbers_truncate(lua_Number number) {
    return number >= -0x1p63 && number < 0x1p63 ? (lua_Integer)number : INT64_MIN;
}

ATTR_USED lua_Integer lua_numbers_check_argument(lua_State *L, int index) {
    return numbers_truncate(luaL_checknumber(L, index));
}

ATTR_USED lua_Integer lua_numbers_optional(lua_State *L, int index, lua_Integer otherwise) {
    return lua_isnoneornil(L, index) ? otherwise : lua_numbers_check_argument(L, index);
}

void lua_numbers_check(lua_State *L) {
    static const char script[] = "return 10 / 2 .. '|' .. 3 .. '|' .. 2 ^ 53 .. '|' .. #{1, 2} + 1";
    must(luaL_loadbufferx(L, script, sizeof script - 1, "=check", "t") == LUA_OK);
    must(lua_pcall(L, 0, 1, 0) == LUA_OK);
    must(strcmp(lua_tostring(L, -1), "5|3|9.007199254741e+15|3") == 0);
    lua_pop(L, 1);
}

/* Only lua_newstate calls this from another object file. A constant seed gives `pairs` and cjson.encode the
 * same order on every shard and after every restart, as in Redis. */
ATTR_USED unsigned lua_numbers_seed(const char *text, size_t len, unsigned seed) {
    enum { SEED = 0x5EED };
    (void)text, (void)len, (void)seed;
    return SEED;
}
