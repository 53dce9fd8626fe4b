/* lua_compat51.c: Lua 5.1 versions of base, coroutine, string, table and math functions.
 *
 * List functions use raw access and ignore metamethods, as in 5.1. Only source text is compiled (mode "t").
 * string.format adapts the format and calls Lua's own: 5.4 lacks %u and accepts any value for %s and %q. */
#include "core/script/lua_compat51.h"

#include "core/script/lua_escapes.h"
#include "core/script/lua_readonly.h"

#include <lauxlib.h>
#include <math.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

void lua_compat51_run_hook(lua_State *L) {
    lua_Hook hook = lua_gethook(L);
    if (hook)
        hook(L, NULL);
}

/* Call once per iteration of a loop over a list, so that SCRIPT KILL can interrupt it. */
static void compat_poll_hook(lua_State *L, lua_Integer round) {
    enum { ROUNDS = 1 << 16 };
    if (UNLIKELY(round % ROUNDS == 0))
        lua_compat51_run_hook(L);
}

/* Calls the Lua 5.4 function in the first upvalue within this frame, so that errors name the script's call. */
static int compat_original(lua_State *L) {
    return lua_tocfunction(L, lua_upvalueindex(1))(L);
}

/* ---- globals ---- */

/* Results of load and loadstring: the function, or nil and a message. */
static int compat_loaded(lua_State *L, int status) {
    if (status == LUA_OK)
        return 1;
    lua_pushnil(L);
    lua_insert(L, -2);
    return 2;
}

int lua_compat51_compile(lua_State *L, struct bytes text, const char *name) {
    struct buf translated;
    buf_init(&translated);
    if (lua_escapes_translate(text, &translated))
        text = buf_bytes(&translated);
    int status = luaL_loadbufferx(L, text.ptr, text.len, name, "t");
    buf_deinit(&translated);
    return status;
}

static int base_loadstring(lua_State *L) {
    size_t len;
    const char *text = luaL_checklstring(L, 1, &len);
    const char *name = luaL_optstring(L, 2, text);
    return compat_loaded(L, lua_compat51_compile(L, bytes_of(text, len), name));
}

enum { LOAD_PIECE = 3 }; /* stack index that anchors the chunk being parsed */

static const char *load_read(lua_State *L, void *ctx, size_t *len) {
    (void)ctx;
    luaL_checkstack(L, 2, "too many nested functions");
    lua_pushvalue(L, 1);
    lua_call(L, 0, 1);
    if (lua_isnil(L, -1)) {
        lua_pop(L, 1);
        *len = 0;
        return NULL;
    }
    if (!lua_isstring(L, -1))
        luaL_error(L, "reader function must return a string");
    lua_replace(L, LOAD_PIECE);
    return lua_tolstring(L, LOAD_PIECE, len);
}

/* Chunks go to the parser unchanged, without translation of escapes. */
static int base_load(lua_State *L) {
    luaL_checktype(L, 1, LUA_TFUNCTION);
    const char *name = luaL_optstring(L, 2, "=(load)");
    lua_settop(L, LOAD_PIECE);
    return compat_loaded(L, lua_load(L, load_read, NULL, name, "t"));
}

static int base_assert(lua_State *L) {
    luaL_checkany(L, 1);
    if (lua_toboolean(L, 1))
        return lua_gettop(L);
    return luaL_error(L, "%s", luaL_optstring(L, 2, "assertion failed!"));
}

/* Unlike 5.4, also prefixes a number with the source location. */
static int base_error(lua_State *L) {
    int level = (int)luaL_optinteger(L, 2, 1);
    lua_settop(L, 1);
    if (lua_isstring(L, 1) && level > 0) {
        luaL_where(L, level);
        lua_pushvalue(L, 1);
        lua_concat(L, 2);
    }
    return lua_error(L);
}

static int ipairs_next(lua_State *L) {
    lua_Integer i = luaL_checkinteger(L, 2) + 1;
    luaL_checktype(L, 1, LUA_TTABLE);
    lua_pushinteger(L, i);
    return lua_rawgeti(L, 1, i) == LUA_TNIL ? 0 : 2;
}

static int base_ipairs(lua_State *L) {
    luaL_checktype(L, 1, LUA_TTABLE);
    lua_pushcfunction(L, ipairs_next);
    lua_pushvalue(L, 1);
    lua_pushinteger(L, 0);
    return 3;
}

/* Bases other than ten follow strtoul: a sign and "0x" are accepted. */
static int base_tonumber(lua_State *L) {
    enum { BASE_MIN = 2, BASE_MAX = 36, BASE_USUAL = 10 };
    lua_Integer base = luaL_optinteger(L, 2, BASE_USUAL);
    luaL_checkany(L, 1);
    if (base == BASE_USUAL) {
        lua_settop(L, 1);
        return compat_original(L);
    }
    const char *text = luaL_checkstring(L, 1);
    luaL_argcheck(L, base >= BASE_MIN && base <= BASE_MAX, 2, "base out of range");
    char *end;
    unsigned long number = strtoul(text, &end, (int)base);
    if (end != text && end[strspn(end, " \f\n\r\t\v")] == '\0')
        lua_pushnumber(L, (lua_Number)number);
    else
        lua_pushnil(L);
    return 1;
}

static int base_gcinfo(lua_State *L) {
    lua_pushinteger(L, lua_gc(L, LUA_GCCOUNT));
    return 1;
}

static int coroutine_running(lua_State *L) {
    if (lua_pushthread(L))
        lua_pushnil(L); /* 5.1 returns nil for the main thread */
    return 1;
}

/* ---- string ---- */

static int string_format(lua_State *L) {
    size_t len;
    const char *format = luaL_checklstring(L, 1, &len);
    int arg = 1;
    int last = lua_gettop(L);
    luaL_Buffer b;
    luaL_buffinitsize(L, &b, len);
    luaL_addlstring(&b, format, len);
    char *copy = luaL_buffaddr(&b);
    for (size_t i = 0; i < len; i++) {
        if (copy[i] != '%' || ++i >= len || copy[i] == '%')
            continue;
        while (i < len && copy[i] && strchr("-+ #0123456789.", copy[i]))
            i++;
        if (i >= len)
            break;
        arg++;
        if (copy[i] == 'u')
            copy[i] = 'd';
        else if ((copy[i] == 's' || copy[i] == 'q') && arg <= last)
            luaL_checkstring(L, arg);
    }
    luaL_pushresult(&b);
    lua_replace(L, 1);
    return compat_original(L);
}

/* string.rep without the separator argument of later versions. */
static int string_rep(lua_State *L) {
    size_t len;
    luaL_checklstring(L, 1, &len);
    luaL_checkinteger(L, 2);
    lua_settop(L, len == 0 ? 1 : 2);
    return len == 0 ? 1 : compat_original(L);
}

/* ---- table ---- */

static void table_check(lua_State *L) {
    luaL_checktype(L, 1, LUA_TTABLE);
    if (lua_readonly_unwrap(L, 1))
        lua_readonly_raise(L);
}

/* As in 5.1, the position may be outside the list. */
static int table_insert(lua_State *L) {
    table_check(L);
    lua_Integer end = (lua_Integer)lua_rawlen(L, 1) + 1;
    lua_Integer at = end;
    if (lua_gettop(L) == 3) {
        at = luaL_checkinteger(L, 2);
        end = at > end ? at : end;
    } else if (lua_gettop(L) != 2) {
        return luaL_error(L, "wrong number of arguments to 'insert'");
    }
    for (; end > at; end--) {
        compat_poll_hook(L, end);
        lua_rawgeti(L, 1, end - 1);
        lua_rawseti(L, 1, end);
    }
    lua_rawseti(L, 1, at);
    return 0;
}

static int table_remove(lua_State *L) {
    table_check(L);
    lua_Integer end = (lua_Integer)lua_rawlen(L, 1);
    lua_Integer at = luaL_optinteger(L, 2, end);
    if (at < 1 || at > end)
        return 0;
    lua_rawgeti(L, 1, at);
    for (; at < end; at++) {
        compat_poll_hook(L, at);
        lua_rawgeti(L, 1, at + 1);
        lua_rawseti(L, 1, at);
    }
    lua_pushnil(L);
    lua_rawseti(L, 1, end);
    return 1;
}

static int table_concat(lua_State *L) {
    size_t between_len;
    luaL_checktype(L, 1, LUA_TTABLE);
    const char *between = luaL_optlstring(L, 2, "", &between_len);
    lua_Integer first = luaL_optinteger(L, 3, 1);
    lua_Integer last = lua_isnoneornil(L, 4) ? (lua_Integer)lua_rawlen(L, 1) : luaL_checkinteger(L, 4);
    luaL_Buffer b;
    luaL_buffinit(L, &b);
    for (lua_Integer i = first; i <= last; i++) {
        int type = lua_rawgeti(L, 1, i);
        if (type != LUA_TSTRING && type != LUA_TNUMBER)
            return luaL_error(L, "invalid value (%s) at index %d in table for 'concat'",
                              lua_typename(L, type), (int)i);
        luaL_addvalue(&b);
        if (i == last) /* which may be the last integer */
            break;
        luaL_addlstring(&b, between, between_len);
    }
    luaL_pushresult(&b);
    return 1;
}

/* Lua's own, over a copy where the table has a metatable. */
static int table_sort(lua_State *L) {
    luaL_checktype(L, 1, LUA_TTABLE);
    lua_settop(L, 2);
    if (!lua_getmetatable(L, 1))
        return compat_original(L);
    lua_Integer count = (lua_Integer)lua_rawlen(L, 1);
    luaL_argcheck(L, count < INT32_MAX, 1, "array too big");
    lua_createtable(L, (int)count, 0);
    lua_replace(L, 3);
    for (lua_Integer i = 1; i <= count; i++) {
        lua_rawgeti(L, 1, i);
        lua_rawseti(L, 3, i);
    }
    lua_pushvalue(L, lua_upvalueindex(1));
    lua_pushvalue(L, 3);
    lua_pushvalue(L, 2);
    lua_call(L, 2, 0);
    for (lua_Integer i = 1; i <= count; i++) {
        lua_rawgeti(L, 3, i);
        lua_rawseti(L, 1, i);
    }
    return 0;
}

static int table_getn(lua_State *L) {
    luaL_checktype(L, 1, LUA_TTABLE);
    lua_pushinteger(L, (lua_Integer)lua_rawlen(L, 1));
    return 1;
}

static int table_setn(lua_State *L) {
    luaL_checktype(L, 1, LUA_TTABLE);
    return luaL_error(L, "'setn' is obsolete");
}

static int table_maxn(lua_State *L) {
    lua_Number max = 0;
    luaL_checktype(L, 1, LUA_TTABLE);
    lua_pushnil(L);
    while (lua_next(L, 1)) {
        lua_pop(L, 1);
        if (lua_type(L, -1) == LUA_TNUMBER && lua_tonumber(L, -1) > max)
            max = lua_tonumber(L, -1);
    }
    lua_pushnumber(L, max);
    return 1;
}

/* Calls the function at index 2 with key and value; true if the result is not nil. */
static bool table_visit(lua_State *L, int key, int value) {
    lua_pushvalue(L, 2);
    lua_pushvalue(L, key);
    lua_pushvalue(L, value);
    lua_call(L, 2, 1);
    if (!lua_isnil(L, -1))
        return true;
    lua_pop(L, 1);
    return false;
}

static int table_foreach(lua_State *L) {
    luaL_checktype(L, 1, LUA_TTABLE);
    luaL_checktype(L, 2, LUA_TFUNCTION);
    lua_settop(L, 2);
    lua_pushnil(L);
    while (lua_next(L, 1)) {
        if (table_visit(L, 3, 4))
            return 1;
        lua_pop(L, 1);
    }
    return 0;
}

static int table_foreachi(lua_State *L) {
    luaL_checktype(L, 1, LUA_TTABLE);
    luaL_checktype(L, 2, LUA_TFUNCTION);
    lua_settop(L, 2);
    lua_Integer count = (lua_Integer)lua_rawlen(L, 1);
    for (lua_Integer i = 1; i <= count; i++) {
        compat_poll_hook(L, i);
        lua_pushinteger(L, i);
        lua_rawgeti(L, 1, i);
        if (table_visit(L, 3, 4))
            return 1;
        lua_settop(L, 2);
    }
    return 0;
}

/* ---- math ---- */

#define COMPAT_MATH(name, f)                                                                                 \
    static int math_##name(lua_State *L) {                                                                   \
        lua_pushnumber(L, f(luaL_checknumber(L, 1)));                                                        \
        return 1;                                                                                            \
    }
COMPAT_MATH(cosh, cosh)
COMPAT_MATH(sinh, sinh)
COMPAT_MATH(tanh, tanh)
COMPAT_MATH(log10, log10)
#undef COMPAT_MATH

static int math_atan2(lua_State *L) {
    lua_pushnumber(L, atan2(luaL_checknumber(L, 1), luaL_checknumber(L, 2)));
    return 1;
}

static int math_mod(lua_State *L) {
    lua_pushnumber(L, fmod(luaL_checknumber(L, 1), luaL_checknumber(L, 2)));
    return 1;
}

static int math_pow(lua_State *L) {
    lua_pushnumber(L, pow(luaL_checknumber(L, 1), luaL_checknumber(L, 2)));
    return 1;
}

static int math_frexp(lua_State *L) {
    int exponent;
    lua_pushnumber(L, frexp(luaL_checknumber(L, 1), &exponent));
    lua_pushinteger(L, exponent);
    return 2;
}

static int math_ldexp(lua_State *L) {
    lua_pushnumber(L, ldexp(luaL_checknumber(L, 1), (int)luaL_checkinteger(L, 2)));
    return 1;
}

/* ---- putting it together ---- */

static const struct {
    const char *library; /* NULL: a global */
    const char *name;
    lua_CFunction function;
    const char *wraps; /* the function of Lua 5.4 that it calls, its upvalue */
} compat_rows[] = {
    {NULL, "assert", base_assert, NULL},
    {NULL, "error", base_error, NULL},
    {NULL, "ipairs", base_ipairs, NULL},
    {NULL, "load", base_load, NULL},
    {NULL, "loadstring", base_loadstring, NULL},
    {NULL, "tonumber", base_tonumber, "tonumber"},
    {NULL, "gcinfo", base_gcinfo, NULL},
    {"coroutine", "running", coroutine_running, NULL},
    {"string", "format", string_format, "format"},
    {"string", "rep", string_rep, "rep"},
    {"table", "insert", table_insert, NULL},
    {"table", "remove", table_remove, NULL},
    {"table", "concat", table_concat, NULL},
    {"table", "sort", table_sort, "sort"},
    {"table", "getn", table_getn, NULL},
    {"table", "setn", table_setn, NULL},
    {"table", "maxn", table_maxn, NULL},
    {"table", "foreach", table_foreach, NULL},
    {"table", "foreachi", table_foreachi, NULL},
    {"math", "cosh", math_cosh, NULL},
    {"math", "sinh", math_sinh, NULL},
    {"math", "tanh", math_tanh, NULL},
    {"math", "log10", math_log10, NULL},
    {"math", "mod", math_mod, NULL},
    {"math", "atan2", math_atan2, NULL},
    {"math", "pow", math_pow, NULL},
    {"math", "frexp", math_frexp, NULL},
    {"math", "ldexp", math_ldexp, NULL},
};

void lua_compat51_open(lua_State *L) {
    int globals = lua_gettop(L);
    for (size_t i = 0; i < COUNT_OF(compat_rows); i++) {
        if (compat_rows[i].library)
            lua_getfield(L, globals, compat_rows[i].library);
        else
            lua_pushvalue(L, globals);
        if (compat_rows[i].wraps)
            lua_getfield(L, -1, compat_rows[i].wraps);
        lua_pushcclosure(L, compat_rows[i].function, compat_rows[i].wraps ? 1 : 0);
        lua_setfield(L, -2, compat_rows[i].name);
        lua_settop(L, globals);
    }
    lua_pushliteral(L, "Lua 5.1");
    lua_setfield(L, globals, "_VERSION");
}
