/* lua_compat51.c: Lua 5.1 versions of base, coroutine and table functions.
 *
 * Where Lua 5.4 has a similar function, a wrapper adapts the arguments and calls it. List functions use raw access and
 * ignore metamethods, and positions are C ints, as in 5.1.
 *
 * Some differences from 5.1 remain. In a numeric for, a NaN bound runs the body once, and a fractional start is not
 * rounded by the step. x ^ 2 equals x * x to the last bit, a key of -0 is as in 5.4, and yielding inside a metamethod
 * or iterator may work. An error quotes 45 bytes of a loadstring chunk, where 5.1 quotes 43, or 63 for a syntax
 * error. */
#include "core/script/lua_compat51.h"

#include "core/base/attr.h"
#include "core/base/min_max.h"
#include "core/script/lib.h"
#include "core/script/lua_readonly.h"
#include "core/script/lua_translate.h"
#include "core/script/script_variables.h"

#include <lauxlib.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

void lua_compat51_run_hook(lua_State *L) {
    lua_Hook hook = lua_gethook(L);
    if (hook)
        hook(L, NULL);
}

void lua_compat51_note_call(lua_State *L) {
    lua_Hook hook = lua_gethook(L);
    lua_Debug unused;
    if (hook)
        hook(L, &unused);
}

/* Call once per iteration of a loop over a list, so that SCRIPT KILL can interrupt it. */
static void compat_poll_hook(lua_State *L, lua_Integer iteration) {
    enum { POLL_INTERVAL = 1 << 16 };
    if (UNLIKELY(iteration % POLL_INTERVAL == 0))
        lua_compat51_run_hook(L);
}

/* ---- globals ---- */

/* Compiles `text` and returns the results of load and loadstring: the function, or nil and a message. */
static int load_text(lua_State *L, struct bytes text, const char *name) {
    lua_pushnil(L);
    return lua_translate_compile(L, text, name) == LUA_OK ? 1 : 2;
}

static int base_loadstring(lua_State *L) {
    struct bytes text = lib_check_bytes(L, 1);
    return load_text(L, text, luaL_optstring(L, 2, text.ptr));
}

/* Calls the reader function of `load` (argument 1) until it has no more pieces, and returns them as one string. */
static int load_read(lua_State *L) {
    luaL_Buffer b;
    luaL_buffinit(L, &b);
    for (;;) {
        lua_compat51_note_call(L);
        lua_pushvalue(L, 1);
        lua_call(L, 0, 1);
        if (!lua_isnil(L, -1) && !lua_isstring(L, -1)) {
            luaL_where(L, 2);
            lua_pushliteral(L, "reader function must return a string");
            lua_concat(L, 2);
            return lua_error(L);
        }
        if (lua_isnil(L, -1) || (lua_type(L, -1) == LUA_TSTRING && lua_rawlen(L, -1) == 0))
            break;
        luaL_addvalue(&b);
    }
    lua_pop(L, 1);
    luaL_pushresult(&b);
    return 1;
}

static int base_load(lua_State *L) {
    const char *name = luaL_optstring(L, 2, "=(load)");
    luaL_checktype(L, 1, LUA_TFUNCTION);
    lua_pushnil(L); /* the first result if the reader fails */
    lua_pushcfunction(L, load_read);
    lua_pushvalue(L, 1);
    return lua_pcall(L, 1, 1, 0) == LUA_OK ? load_text(L, lib_check_bytes(L, -1), name) : 2;
}

/* A __tostring metamethod may return any type. As in Redis, no text has an address, which would weaken address space
 * randomization. */
static int base_tostring(lua_State *L) {
    luaL_checkany(L, 1);
    if (luaL_callmeta(L, 1, "__tostring"))
        return 1;
    lua_settop(L, 1);
    switch (lua_type(L, 1)) {
    case LUA_TNUMBER:
    case LUA_TSTRING: lua_tostring(L, 1); break;
    case LUA_TNIL: lua_pushliteral(L, "nil"); break;
    case LUA_TBOOLEAN: lua_pushstring(L, lua_toboolean(L, 1) ? "true" : "false"); break;
    default: lua_pushfstring(L, "%s: <opaque>", luaL_typename(L, 1)); break;
    }
    return 1;
}

/* The index is a C int. */
static int base_select(lua_State *L) {
    lua_Number index = lua_tonumber(L, 1);
    if (UNLIKELY(!(fabs(index) <= INT32_MAX))) {
        lua_pushinteger(L, (int)luaL_checkinteger(L, 1));
        lua_replace(L, 1);
    }
    return lib_call_wrapped(L);
}

/* The message must be a string or a number, and gets the source location. */
static int base_assert(lua_State *L) {
    bool has_failed = !lua_toboolean(L, 1) && !lua_isnone(L, 1);
    return has_failed ? luaL_error(L, "%s", luaL_optstring(L, 2, "assertion failed!")) : lib_call_wrapped(L);
}

/* Lua 5.4 adds the source location only to a string, so a number that needs one is converted first. */
static int base_error(lua_State *L) {
    if (lua_type(L, 1) == LUA_TNUMBER && (int)luaL_optinteger(L, 2, 1) > 0)
        lua_tostring(L, 1);
    return lib_call_wrapped(L);
}

/* pairs and ipairs, which ignore metamethods. The upvalues are the iterator and the first control value. */
static int base_iterate(lua_State *L) {
    static const int results[] = {lua_upvalueindex(1), 1, lua_upvalueindex(2)};
    luaL_checktype(L, 1, LUA_TTABLE);
    for (size_t i = 0; i < COUNT_OF(results); i++)
        lua_pushvalue(L, results[i]);
    return COUNT_OF(results);
}

/* The iterator of ipairs. */
static int ipairs_next(lua_State *L) {
    lua_Integer i = luaL_checkinteger(L, 2) + 1;
    luaL_checktype(L, 1, LUA_TTABLE);
    lua_pushinteger(L, i);
    return lua_rawgeti(L, 1, i) == LUA_TNIL ? 0 : 2;
}

/* Pushes the value of `text` in `base`, or nil. The syntax is that of strtoul, so a sign and "0x" are accepted. */
static void push_in_base(lua_State *L, const char *text, int base) {
    char *rest;
    lua_pushnumber(L, (lua_Number)strtoul(text, &rest, base));
    if (rest == text || strspn(rest, " \f\n\r\t\v") != strlen(rest))
        lua_pushnil(L);
}

/* Base 10 is the same as no base: fractions and exponents are accepted. */
static int base_tonumber(lua_State *L) {
    enum { BASE_MIN = 2, BASE_MAX = 36, BASE_USUAL = 10 };
    if (lua_isnoneornil(L, 2))
        return lib_call_wrapped(L);
    int base = (int)luaL_checkinteger(L, 2);
    if (base == BASE_USUAL) {
        lua_settop(L, 1);
        return lib_call_wrapped(L);
    }
    const char *text = luaL_checkstring(L, 1);
    luaL_argcheck(L, base >= BASE_MIN && base <= BASE_MAX, 2, "base out of range");
    push_in_base(L, text, base);
    return 1;
}

static int base_gcinfo(lua_State *L) {
    lua_pushinteger(L, lua_gc(L, LUA_GCCOUNT));
    return 1;
}

/* The registry maps each thread of lua_compat51_set_main to true. */
void lua_compat51_set_main(lua_State *L, lua_State *thread, bool is_main) {
    if (is_main)
        lua_pushboolean(L, true);
    else
        lua_pushnil(L);
    lua_rawsetp(L, LUA_REGISTRYINDEX, thread);
}

static bool coroutine_is_main(lua_State *L) {
    bool is_main = lua_rawgetp(L, LUA_REGISTRYINDEX, L) != LUA_TNIL;
    lua_pop(L, 1);
    return is_main;
}

static int coroutine_running(lua_State *L) {
    if (lua_pushthread(L) || coroutine_is_main(L))
        lua_pushnil(L); /* 5.1 returns nil for the main thread */
    return 1;
}

/* coroutine.create and coroutine.wrap. Lua 5.1 refuses a C function as the body. Each coroutine counts its own
 * instructions, so the hook might never run in many short ones. */
static int coroutine_new(lua_State *L) {
    lua_compat51_note_call(L);
    luaL_argcheck(L, lua_isfunction(L, 1) && !lua_iscfunction(L, 1), 1, "Lua function expected");
    return lib_call_wrapped(L);
}

static int coroutine_resume(lua_State *L) {
    lua_State *coroutine = lua_tothread(L, 1);
    lua_Debug frame;
    if (!coroutine || lua_status(coroutine) != LUA_OK || !lua_getstack(coroutine, 0, &frame))
        return lib_call_wrapped(L);
    lua_pushboolean(L, false);
    lua_pushfstring(L, "cannot resume %s coroutine", coroutine == L ? "running" : "normal");
    return 2;
}

/* ---- table ---- */

static void table_check(lua_State *L) {
    luaL_checktype(L, 1, LUA_TTABLE);
    if (lua_readonly_unwrap(L, 1))
        lua_readonly_raise(L);
    script_variables_note_write(L, 1);
}

static lua_Integer list_length(lua_State *L) {
    return (lua_Integer)lua_rawlen(L, 1);
}

/* Positions in the list at index 1. */
struct list_range {
    lua_Integer first, count;
};

/* The range that two optional arguments give, from `index` on. The default is the whole list. */
static struct list_range list_check_range(lua_State *L, int index) {
    luaL_checktype(L, 1, LUA_TTABLE);
    lua_Integer first = (int)luaL_optinteger(L, index, 1);
    lua_Integer last = (int)luaL_optinteger(L, index + 1, MIN_OF(list_length(L), INT32_MAX));
    return (struct list_range){first, MAX_OF(last - first + 1, 0)};
}

/* Treats position `gap` as free and moves it to `target`, by shifting the elements between them. Then pops a value
 * into it. */
static void list_fill_gap(lua_State *L, lua_Integer gap, lua_Integer target) {
    for (int step = gap < target ? 1 : -1; gap != target; gap += step) {
        compat_poll_hook(L, gap);
        lua_rawgeti(L, 1, gap + step);
        lua_rawseti(L, 1, gap);
    }
    lua_rawseti(L, 1, target);
}

/* As in 5.1, the position may be outside the list. */
static int table_insert(lua_State *L) {
    table_check(L);
    int count = lua_gettop(L);
    if (count < 2 || count > 3)
        return luaL_error(L, "wrong number of arguments to 'insert'");
    lua_Integer unused = list_length(L) + 1;
    lua_Integer target = count == 3 ? (int)luaL_checkinteger(L, 2) : unused;
    list_fill_gap(L, MAX_OF(unused, target), target);
    return 0;
}

static int table_remove(lua_State *L) {
    table_check(L);
    lua_Integer length = list_length(L);
    lua_Integer gap = (int)luaL_optinteger(L, 2, length);
    bool is_in_list = gap >= 1 && gap <= length;
    if (is_in_list) {
        lua_rawgeti(L, 1, gap);
        lua_pushnil(L);
        list_fill_gap(L, gap, length);
    }
    return is_in_list;
}

/* Raises the error of table.concat for the first element in `range` that is neither a string nor a number. */
static void list_check_strings(lua_State *L, struct list_range range) {
    for (lua_Integer i = range.first; i < range.first + range.count; i++) {
        lua_rawgeti(L, 1, i);
        if (!lua_isstring(L, -1))
            luaL_error(L, "invalid value (%s) at index %d in table for 'concat'", luaL_typename(L, -1),
                       (int)i);
        lua_pop(L, 1);
    }
}

/* The separator is checked before the list. Lua 5.4 would ask __index for a missing element, so a list with a
 * metatable is checked first. It ignores __len already (lua_operators.h). */
static int table_concat(lua_State *L) {
    (void)luaL_optstring(L, 2, NULL);
    if (lua_gettop(L) <= 2 && lua_istable(L, 1)) { /* the usual call needs no adapting */
        if (!lua_getmetatable(L, 1))
            return lib_call_wrapped(L);
        lua_pop(L, 1);
    }
    struct list_range range = list_check_range(L, 3);
    lua_settop(L, 2);
    if (lua_getmetatable(L, 1))
        list_check_strings(L, range);
    lua_settop(L, 2);
    lua_pushinteger(L, range.first);
    lua_pushinteger(L, range.first + range.count - 1);
    return lib_call_wrapped(L);
}

static int base_unpack(lua_State *L) {
    struct list_range range = list_check_range(L, 2);
    if (range.count >= LIB_SLOTS_MAX || !lua_checkstack(L, (int)range.count))
        return luaL_error(L, "too many results to unpack");
    for (lua_Integer i = 0; i < range.count; i++)
        lua_rawgeti(L, 1, range.first + i);
    return (int)range.count;
}

/* An order function for table.sort that lets the hook run. Its upvalue is the script's own order function, or nil. */
static int sort_compare(lua_State *L) {
    lua_compat51_note_call(L);
    if (lua_isnil(L, lua_upvalueindex(1))) {
        lua_pushboolean(L, lua_compare(L, 1, 2, LUA_OPLT));
        return 1;
    }
    lua_pushvalue(L, lua_upvalueindex(1));
    lua_insert(L, 1);
    lua_call(L, 2, 1);
    return 1;
}

/* True if the list at index 1 is sorted in a few milliseconds with the operator `<`. */
static bool sort_is_short(lua_State *L) {
    enum { ITEM_BYTES = 64, SHORT_BYTES = 1 << 20 };
    size_t count = lua_rawlen(L, 1), bytes = count * ITEM_BYTES;
    for (size_t i = 1; i <= count && bytes <= SHORT_BYTES; i++) {
        int type = lua_rawgeti(L, 1, (lua_Integer)i);
        if (type != LUA_TNUMBER) /* any other value may have a metamethod */
            bytes += type == LUA_TSTRING ? (size_t)lua_rawlen(L, -1) : (size_t)SHORT_BYTES;
        lua_pop(L, 1);
    }
    return bytes <= SHORT_BYTES;
}

/* table.sort calls the function of Lua 5.4. A table with a metatable is sorted as a copy, because 5.4 would use its
 * metamethods and 5.1 does not. */
static int table_sort(lua_State *L) {
    luaL_checktype(L, 1, LUA_TTABLE);
    if (!lua_isnoneornil(L, 2))
        luaL_checktype(L, 2, LUA_TFUNCTION);
    lua_settop(L, 2);
    script_variables_note_write(L, 1);
    if (lua_isnil(L, 2) ? !sort_is_short(L) : lua_iscfunction(L, 2))
        lua_pushcclosure(L, sort_compare, 1);
    if (!lua_getmetatable(L, 1))
        return lib_call_wrapped(L);
    lua_Integer count = list_length(L);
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
    lua_pushinteger(L, list_length(L));
    return 1;
}

static int table_setn(lua_State *L) {
    luaL_checktype(L, 1, LUA_TTABLE);
    return luaL_error(L, "'setn' is obsolete");
}

/* The stack during a traversal. WALK_STATE belongs to the visitor. */
enum { WALK_TABLE = 1, WALK_STATE, WALK_KEY, WALK_VALUE };

/* Calls `visit` for each entry of the table, or only for the positions of its list, until it returns true. Returns
 * whether it did. */
static bool table_walk(lua_State *L, bool is_list, bool (*visit)(lua_State *L)) {
    lua_Integer length = is_list ? list_length(L) : 0;
    lua_settop(L, WALK_STATE);
    for (lua_Integer position = 1;; position++) {
        lua_settop(L, WALK_KEY); /* the previous key, or nil at first */
        if (is_list ? position > length : !lua_next(L, WALK_TABLE))
            return false;
        if (is_list) {
            lua_pushinteger(L, position);
            lua_replace(L, WALK_KEY);
            lua_rawgeti(L, WALK_TABLE, position);
        }
        if (visit(L))
            return true;
    }
}

/* The state is the greatest numeric key so far. */
static bool visit_keep_greatest(lua_State *L) {
    if (lua_type(L, WALK_KEY) == LUA_TNUMBER && lua_compare(L, WALK_STATE, WALK_KEY, LUA_OPLT))
        lua_copy(L, WALK_KEY, WALK_STATE);
    return false;
}

/* The state is the script's function. A result other than nil ends the traversal and stays on top of the stack. */
static bool visit_call(lua_State *L) {
    lua_compat51_note_call(L);
    for (int slot = WALK_STATE; slot <= WALK_VALUE; slot++)
        lua_pushvalue(L, slot);
    lua_call(L, 2, 1);
    return !lua_isnil(L, -1);
}

static int table_maxn(lua_State *L) {
    luaL_checktype(L, WALK_TABLE, LUA_TTABLE);
    lua_pushnumber(L, 0);
    lua_insert(L, WALK_STATE);
    table_walk(L, false, visit_keep_greatest);
    lua_settop(L, WALK_STATE);
    return 1;
}

static int table_call_for_each(lua_State *L, bool is_list) {
    luaL_checktype(L, WALK_TABLE, LUA_TTABLE);
    luaL_checktype(L, WALK_STATE, LUA_TFUNCTION);
    return table_walk(L, is_list, visit_call) ? 1 : 0;
}

static int table_foreach(lua_State *L) {
    return table_call_for_each(L, false);
}

static int table_foreachi(lua_State *L) {
    return table_call_for_each(L, true);
}

/* ---- installation ---- */

static const struct {
    const char *library; /* NULL: a global */
    const char *name;
    lua_CFunction function;
    bool is_wrapper; /* of the Lua 5.4 function with the same name */
} compat_rows[] = {
    {NULL, "assert", base_assert, true},
    {NULL, "error", base_error, true},
    {NULL, "unpack", base_unpack, false},
    {NULL, "load", base_load, false},
    {NULL, "loadstring", base_loadstring, false},
    {NULL, "tonumber", base_tonumber, true},
    {NULL, "tostring", base_tostring, false},
    {NULL, "select", base_select, true},
    {NULL, "gcinfo", base_gcinfo, false},
    {"coroutine", "create", coroutine_new, true},
    {"coroutine", "wrap", coroutine_new, true},
    {"coroutine", "resume", coroutine_resume, true},
    {"coroutine", "running", coroutine_running, false},
    {"table", "insert", table_insert, false},
    {"table", "remove", table_remove, false},
    {"table", "concat", table_concat, true},
    {"table", "sort", table_sort, true},
    {"table", "getn", table_getn, false},
    {"table", "setn", table_setn, false},
    {"table", "maxn", table_maxn, false},
    {"table", "foreach", table_foreach, false},
    {"table", "foreachi", table_foreachi, false},
};

void lua_compat51_open(lua_State *L) {
    int globals = lua_gettop(L);
    for (size_t i = 0; i < COUNT_OF(compat_rows); i++) {
        if (compat_rows[i].library)
            lua_getfield(L, globals, compat_rows[i].library);
        else
            lua_pushvalue(L, globals);
        if (compat_rows[i].is_wrapper) {
            lib_wrap(L, compat_rows[i].name, compat_rows[i].function);
        } else {
            lua_pushcfunction(L, compat_rows[i].function);
            lua_setfield(L, -2, compat_rows[i].name);
        }
        lua_settop(L, globals);
    }
    lua_getfield(L, globals, "next");
    lua_pushnil(L);
    lua_pushcclosure(L, base_iterate, 2);
    lua_setfield(L, globals, "pairs");
    lua_pushcfunction(L, ipairs_next);
    lua_pushinteger(L, 0);
    lua_pushcclosure(L, base_iterate, 2);
    lua_setfield(L, globals, "ipairs");
    lua_pushliteral(L, "Lua 5.1");
    lua_setfield(L, globals, "_VERSION");
}
