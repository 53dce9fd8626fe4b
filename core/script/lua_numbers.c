/* lua_numbers.c: link-time wrappers that keep integers out of Lua 5.4.
 *
 *   luaO_str2num        numerals, tonumber and string coercion yield floats, and follow strtod
 *   lua_pushinteger     library results are floats
 *   lua_next            table keys, which 5.4 stores as integers, are floats
 *   luaO_tostring       numbers are formatted with "%.14g"
 *   luaL_checkinteger,  fractional arguments are truncated instead of rejected
 *   luaL_optinteger
 *   luaS_hash           the hash seed is constant
 *
 * The remaining source of integers, the # operator, is rewritten by lua_translate.c. */
#include "core/script/lua_numbers.h"

#include "core/base/attr.h"
#include "core/base/num.h"
#include "core/script/lua_internals.h"

#include <lauxlib.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { NUMBERS_TEXT_MAX = 32, NUMBERS_EXACT_DIGITS = 15 };

LUA_WRAP(luaS_hash, unsigned, lua_numbers_seed, const char *, size_t, unsigned);
LUA_WRAP(luaO_str2num, size_t, lua_numbers_read, const char *, struct lua_value *);
LUA_WRAP(luaO_tostring, void, lua_numbers_text, lua_State *, struct lua_value *);
LUA_WRAP(lua_pushinteger, void, lua_numbers_push, lua_State *, lua_Integer);
LUA_WRAP(lua_next, int, lua_numbers_next, lua_State *, int);
LUA_WRAP(luaL_checkinteger, lua_Integer, lua_numbers_check_argument, lua_State *, int);
LUA_WRAP(luaL_optinteger, lua_Integer, lua_numbers_optional, lua_State *, int, lua_Integer);

/* Returns the size of `text` with its NUL, or 0 if it is not a number. */
ATTR_USED size_t lua_numbers_read(const char *text, struct lua_value *value) {
    size_t len = 0;
    int64_t digits = 0;
    while (len < NUMBERS_EXACT_DIGITS && text[len] >= '0' && text[len] <= '9')
        digits = digits * 10 + (text[len++] - '0');
    lua_Number number = (lua_Number)digits;
    if (len == 0 || text[len] != '\0') {
        char *end;
        number = strtod(text, &end);
        len = (size_t)(end - text) + strspn(end, " \f\n\r\t\v");
        if (end == text || text[len] != '\0')
            return 0;
    }
    value->as.number = number;
    value->tag = TAG_FLOAT;
    return len + 1;
}

ATTR_USED void lua_numbers_push(lua_State *L, lua_Integer number) {
    lua_pushnumber(L, (lua_Number)number);
}

/* lua_next with float keys: the key is converted to an integer for the lookup, and the next key back to a float. It
 * needs one more stack slot than lua_next, which comes from the five that Lua keeps in reserve. */
ATTR_USED int lua_numbers_next(lua_State *L, int index) {
    int is_integral = 0;
    lua_Integer key = lua_type(L, -1) == LUA_TNUMBER ? lua_tointegerx(L, -1, &is_integral) : 0;
    if (is_integral) {
        lua_pop(L, 1);
        lua_numbers_push_real(L, key);
    }
    if (!lua_numbers_next_real(L, index))
        return 0;
    if (lua_isinteger(L, -2)) {
        lua_pushnumber(L, lua_tonumber(L, -2));
        lua_replace(L, -3);
    }
    return 1;
}

ATTR_USED void lua_numbers_text(lua_State *L, struct lua_value *value) {
    char text[NUMBERS_TEXT_MAX];
    double number = value->tag == TAG_INTEGER ? (double)value->as.integer : value->as.number;
    bool is_plain = fabs(number) < 1e14 && number != 0 && number == (double)(int64_t)number;
    size_t len =
        is_plain ? num_from_int(text, (int64_t)number) : (size_t)snprintf(text, sizeof text, "%.14g", number);
    struct lua_string_head *made = luaS_newlstr(L, text, len);
    value->as.object = made;
    value->tag = (uint8_t)(made->tag | TAG_COLLECTABLE);
}

lua_Integer lua_numbers_truncate(lua_Number number) {
    return number >= -0x1p63 && number < 0x1p63 ? (lua_Integer)number : INT64_MIN;
}

ATTR_USED lua_Integer lua_numbers_check_argument(lua_State *L, int index) {
    return lua_numbers_truncate(luaL_checknumber(L, index));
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
