/* lua_messages.c: rewrites Lua's run-time error messages. It recognises them by their format string, so it never
 * changes a text that a script raises. */
#include "core/script/lua_messages.h"

#include "core/base/attr.h"
#include "core/script/lua_internals.h"

#include <lauxlib.h>
#include <stdio.h>
#include <string.h>

LUA_WRAP(luaO_pushvfstring, const char *, lua_messages_format, lua_State *, const char *, va_list);

/* "attempt to call a nil value (field 'x')" becomes "attempt to call field 'x' (a nil value)". */
static const char *format_type_error(lua_State *L, va_list args) {
    static const char *const kinds[] = {" (local '", " (global '", " (field '", " (upvalue '", " (method '"};
    const char *operation = va_arg(args, const char *);
    const char *type = va_arg(args, const char *);
    const char *origin = va_arg(args, const char *);
    for (size_t i = 0; i < COUNT_OF(kinds); i++) {
        if (strncmp(origin, kinds[i], strlen(kinds[i])) != 0)
            continue;
        char bare[256];
        snprintf(bare, sizeof bare, "%.*s", (int)(strlen(origin) - strlen(" ()")), origin + strlen(" ("));
        return luaO_pushfstring(L, "attempt to %s %s (a %s value)", operation, bare, type);
    }
    return luaO_pushfstring(L, "attempt to %s a %s value", operation, type);
}

static const char *format_wrong_argument(lua_State *L, va_list args) {
    const char *expected = va_arg(args, const char *);
    const char *type = va_arg(args, const char *);
    if (strcmp(expected, "thread") == 0 || strcmp(expected, "coroutine") == 0)
        return luaO_pushfstring(L, "coroutine expected");
    return luaO_pushfstring(L, "%s expected, got %s", expected,
                            strcmp(type, "light userdata") == 0 ? "userdata" : type);
}

static const struct {
    const char *format;
    const char *replacement; /* a format that takes the same arguments, or the leading ones */
    const char *(*push)(lua_State *L, va_list args); /* formats the message instead, if not NULL */
} messages[] = {
    {"attempt to %s a %s value%s", NULL, format_type_error},
    {"%s expected, got %s", NULL, format_wrong_argument},
    {"bad 'for' %s (number expected, got %s)", "'for' %s must be a number", NULL},
    {"attempt to yield across a C-call boundary", "attempt to yield across metamethod/C-call boundary", NULL},
    {"attempt to yield from outside a coroutine", "attempt to yield across metamethod/C-call boundary", NULL},
    {"'__index' chain too long; possible loop", "loop in gettable", NULL},
    {"'__newindex' chain too long; possible loop", "loop in settable", NULL},
};

ATTR_USED const char *lua_messages_format(lua_State *L, const char *format, va_list args) {
    for (size_t i = 0; i < COUNT_OF(messages); i++)
        if (strcmp(format, messages[i].format) == 0)
            return messages[i].push ? messages[i].push(L, args)
                                    : lua_messages_format_real(L, messages[i].replacement, args);
    return lua_messages_format_real(L, format, args);
}

void lua_messages_check(lua_State *L) {
    static const char script[] = "local x x()";
    must(luaL_loadbufferx(L, script, sizeof script - 1, "=check", "t") == LUA_OK);
    must(lua_pcall(L, 0, 0, 0) == LUA_ERRRUN);
    must(strcmp(lua_tostring(L, -1), "check:1: attempt to call local 'x' (a nil value)") == 0);
    lua_pop(L, 1);
}
