/* lib_cjson_arrays.c: carries the difference between [] and {} through a library that loses it.
 *
 * Encoding works on a copy in which each empty array is a placeholder: a run of the byte 1 that is longer than any in
 * the data. Decoding appends an element to every array in the text, and removes it from the result. */
#include "core/script/lib_cjson_arrays.h"

#include <lauxlib.h>
#include <string.h>

enum {
    ARRAYS_SLOTS = 6,      /* stack slots that one level of nesting needs */
    ARRAYS_PLACEHOLDER = 1 /* stack index of the placeholder string while a value is copied */
};

static const char ARRAYS_FIELD[] = "__is_cjson_array";

bool lib_cjson_arrays_is_marked(lua_State *L, int index) {
    if (luaL_getmetafield(L, index, ARRAYS_FIELD) == LUA_TNIL)
        return false;
    bool is_marked = lua_toboolean(L, -1);
    lua_pop(L, 1);
    return is_marked;
}

/* Replaces the value on top of the stack with a deep copy in which each empty marked array is the placeholder
 * string. */
static void copy_value(lua_State *L) {
    if (!lua_istable(L, -1))
        return;
    luaL_checkstack(L, ARRAYS_SLOTS, "too many nested tables");
    int table = lua_gettop(L);
    if (!lib_cjson_arrays_is_marked(L, table)) {
        lua_newtable(L);
        for (lua_pushnil(L); lua_next(L, table);) {
            copy_value(L);
            lua_pushvalue(L, -2);
            lua_insert(L, -2);
            lua_rawset(L, table + 1);
        }
    } else if (lua_rawlen(L, table) == 0) {
        lua_pushvalue(L, ARRAYS_PLACEHOLDER);
    } else {
        lua_Integer count = (lua_Integer)lua_rawlen(L, table);
        lua_newtable(L);
        for (lua_Integer i = 1; i <= count; i++) {
            if (lua_rawgeti(L, table, i) == LUA_TNIL) {
                lua_pop(L, 1);
                lua_pushlightuserdata(L, NULL); /* cjson.null */
            }
            copy_value(L);
            lua_rawseti(L, table + 1, i);
        }
    }
    lua_replace(L, table);
}

static const char *push_repeated(lua_State *L, const char *quote, const char *piece, size_t count) {
    luaL_Buffer b;
    luaL_buffinit(L, &b);
    luaL_addstring(&b, quote);
    for (size_t i = 0; i < count; i++)
        luaL_addstring(&b, piece);
    luaL_addstring(&b, quote);
    luaL_pushresult(&b);
    return lua_tostring(L, -1);
}

int lib_cjson_arrays_encode(lua_State *L, lua_CFunction encode, size_t control_run_max) {
    push_repeated(L, "", "\001", control_run_max + 1);
    lua_insert(L, ARRAYS_PLACEHOLDER);
    copy_value(L);
    lua_remove(L, ARRAYS_PLACEHOLDER);
    encode(L);
    const char *json = lua_tostring(L, -1);
    luaL_gsub(L, json, push_repeated(L, "\"", "\\u0001", control_run_max + 1), "[]");
    return 1;
}

/* Replaces the JSON text on top of the stack with one in which every array has a last element 0. */
static void extend_arrays(lua_State *L) {
    size_t len;
    const char *text = lua_tolstring(L, -1, &len);
    luaL_Buffer b;
    luaL_buffinit(L, &b);
    bool is_in_string = false;
    char previous = '\0'; /* not counting white space */
    for (size_t i = 0; i < len; i++) {
        if (is_in_string && text[i] == '\\')
            luaL_addchar(&b, text[i++]);
        else if (text[i] == '"')
            is_in_string = !is_in_string;
        else if (!is_in_string && text[i] == ']')
            luaL_addstring(&b, previous == '[' ? "0" : ",0");
        luaL_addchar(&b, text[i]);
        if (!strchr(" \t\r\n", text[i]))
            previous = text[i];
    }
    luaL_pushresult(&b);
    lua_replace(L, -2);
}

/* Removes the element that extend_arrays added, and marks the arrays, in the decoded value on top of the stack. Only
 * arrays have the key 1, because the keys of objects are strings. */
static void mark_arrays(lua_State *L) {
    if (!lua_istable(L, -1))
        return;
    luaL_checkstack(L, ARRAYS_SLOTS, "too many nested tables");
    lua_Integer count = (lua_Integer)lua_rawlen(L, -1);
    if (count != 0) {
        lua_pushnil(L);
        lua_rawseti(L, -2, count);
        lua_createtable(L, 0, 1);
        lua_pushboolean(L, true);
        lua_setfield(L, -2, ARRAYS_FIELD);
        lua_setmetatable(L, -2);
    }
    for (lua_pushnil(L); lua_next(L, -2); lua_pop(L, 1))
        mark_arrays(L);
}

int lib_cjson_arrays_decode(lua_State *L, lua_CFunction decode) {
    extend_arrays(L);
    decode(L);
    mark_arrays(L);
    return 1;
}
