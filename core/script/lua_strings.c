/* lua_strings.c: string.format, char and rep.
 *
 * Lua 5.1 passes any flag to C's printf, truncates numbers for the integer conversions, and keeps a formatted item
 * only up to its first NUL. */
#include "core/script/lua_strings.h"

#include "core/base/attr.h"
#include "core/script/lua_numbers.h"

#include <ctype.h>
#include <lauxlib.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

enum {
    FORMAT_FLAGS_MAX = 5,
    FORMAT_DIGITS_MAX = 2,
    FORMAT_SPEC_MAX = 16,  /* '%', flags, width, precision, "ll", conversion, NUL */
    FORMAT_ITEM_MAX = 512, /* "%99.99f" of the largest double takes 410 */
    FORMAT_PADDED_MAX = 99,
};

static const char *skip_digits(const char *at) {
    for (int i = 0; i < FORMAT_DIGITS_MAX && isdigit((unsigned char)*at); i++)
        at++;
    return at;
}

/* Returns the end of the flags, width and precision at `at`. Lua strings end with a NUL, which stops this. */
static const char *skip_modifiers(lua_State *L, const char *at) {
    size_t flags = strspn(at, "-+ #0");
    if (flags > FORMAT_FLAGS_MAX)
        luaL_error(L, "invalid format (repeated flags)");
    at = skip_digits(at + flags);
    if (*at == '.')
        at = skip_digits(at + 1);
    if (isdigit((unsigned char)*at))
        luaL_error(L, "invalid format (width or precision too long)");
    return at;
}

static void add_quoted(lua_State *L, luaL_Buffer *b, int arg) {
    size_t len;
    const char *text = luaL_checklstring(L, arg, &len);
    luaL_addchar(b, '"');
    for (size_t i = 0; i < len; i++) {
        if (text[i] == '\r' || text[i] == '\0') {
            luaL_addstring(b, text[i] ? "\\r" : "\\000");
            continue;
        }
        if (text[i] == '"' || text[i] == '\\' || text[i] == '\n')
            luaL_addchar(b, '\\');
        luaL_addchar(b, text[i]);
    }
    luaL_addchar(b, '"');
}

/* The conversion of x86-64, which is what Redis gives for numbers out of range. */
static unsigned long long to_unsigned(lua_Number number) {
    if (number >= 0x1p63)
        return (unsigned long long)lua_numbers_truncate(number - 0x1p63) ^ 1ULL << 63;
    return (unsigned long long)lua_numbers_truncate(number);
}

static int to_int(lua_Number number) {
    return number > -0x1p31 - 1 && number < 0x1p31 ? (int)number : INT32_MIN;
}

/* Formats argument `arg` by the specification after the '%' at `at`. Returns the end of the specification. */
static const char *add_item(lua_State *L, luaL_Buffer *b, const char *at, int arg) {
    const char *end = skip_modifiers(L, at + 1);
    char conversion = *end;
    if (conversion == '\0' || !strchr("cdiouxXeEfgGqs", conversion))
        luaL_error(L, "invalid option '%%%s' to 'format'", (char[]){conversion, '\0'});
    char spec[FORMAT_SPEC_MAX];
    char item[FORMAT_ITEM_MAX] = "";
    snprintf(spec, sizeof spec, "%.*s%s%c", (int)(end - at), at, strchr("diouxX", conversion) ? "ll" : "",
             conversion);
    size_t len;
    switch (conversion) {
    case 'q': add_quoted(L, b, arg); break;
    case 's': {
        const char *text = luaL_checklstring(L, arg, &len);
        if (len > FORMAT_PADDED_MAX && !strchr(spec, '.'))
            luaL_addlstring(b, text, len);
        else
            snprintf(item, sizeof item, spec, text);
        break;
    }
    case 'c': snprintf(item, sizeof item, spec, to_int(luaL_checknumber(L, arg))); break;
    case 'd':
    case 'i': snprintf(item, sizeof item, spec, (long long)luaL_checkinteger(L, arg)); break;
    case 'o':
    case 'u':
    case 'x':
    case 'X': snprintf(item, sizeof item, spec, to_unsigned(luaL_checknumber(L, arg))); break;
    default: snprintf(item, sizeof item, spec, luaL_checknumber(L, arg));
    }
    luaL_addstring(b, item);
    return end + 1;
}

static int string_format(lua_State *L) {
    size_t len;
    const char *at = luaL_checklstring(L, 1, &len);
    const char *end = at + len;
    int arg = 1;
    int last = lua_gettop(L);
    luaL_Buffer b;
    luaL_buffinit(L, &b);
    while (at < end) {
        if (at[0] == '%' && at[1] != '%') {
            luaL_argcheck(L, arg < last, arg + 1, "no value");
            at = add_item(L, &b, at, ++arg);
        } else {
            luaL_addchar(&b, *at);
            at += *at == '%' ? 2 : 1;
        }
    }
    luaL_pushresult(&b);
    return 1;
}

static int string_char(lua_State *L) {
    int count = lua_gettop(L);
    luaL_Buffer b;
    char *text = luaL_buffinitsize(L, &b, (size_t)count);
    for (int i = 1; i <= count; i++) {
        int code = (int)luaL_checkinteger(L, i);
        luaL_argcheck(L, code >= 0 && code <= UINT8_MAX, i, "invalid value");
        text[i - 1] = (char)code;
    }
    luaL_pushresultsize(&b, (size_t)count);
    return 1;
}

static int string_rep(lua_State *L) {
    size_t len;
    const char *piece = luaL_checklstring(L, 1, &len);
    int count = (int)luaL_checkinteger(L, 2);
    if (count > 0 && len > (size_t)LUA_MAXINTEGER / (size_t)count)
        return luaL_error(L, "resulting string too large");
    size_t total = count > 0 ? len * (size_t)count : 0;
    luaL_Buffer b;
    char *text = luaL_buffinitsize(L, &b, total);
    for (size_t at = 0; at < total; at += len)
        memcpy(text + at, piece, len);
    luaL_pushresultsize(&b, total);
    return 1;
}

void lua_strings_open(lua_State *L) {
    static const luaL_Reg functions[] = {
        {"format", string_format}, {"char", string_char}, {"rep", string_rep}, {NULL, NULL}};
    luaL_setfuncs(L, functions, 0);
}
