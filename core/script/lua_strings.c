/* lua_strings.c: string.format, char and rep.
 *
 * Lua 5.1 passes any flag to C's printf, truncates numbers for the integer conversions, and keeps a formatted item
 * only up to its first NUL. */
#include "core/script/lua_strings.h"

#include "core/base/attr.h"
#include "core/base/min_max.h"
#include "core/script/lib.h"
#include "core/script/lua_numbers.h"

#include <lauxlib.h>
#include <stdckdint.h>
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

enum format_operand {
    TAKES_NONE,
    TAKES_BYTE,
    TAKES_SIGNED,
    TAKES_UNSIGNED,
    TAKES_FLOAT,
    TAKES_STRING,
    TAKES_QUOTED
};

/* What each conversion letter takes. */
static const uint8_t format_operands[UINT8_MAX + 1] = {
    ['c'] = TAKES_BYTE,     ['d'] = TAKES_SIGNED,   ['i'] = TAKES_SIGNED,   ['o'] = TAKES_UNSIGNED,
    ['u'] = TAKES_UNSIGNED, ['x'] = TAKES_UNSIGNED, ['X'] = TAKES_UNSIGNED, ['e'] = TAKES_FLOAT,
    ['E'] = TAKES_FLOAT,    ['f'] = TAKES_FLOAT,    ['g'] = TAKES_FLOAT,    ['G'] = TAKES_FLOAT,
    ['s'] = TAKES_STRING,   ['q'] = TAKES_QUOTED,
};

/* One conversion of a format: %[flags][width][.precision]letter. */
struct directive {
    size_t len;
    enum format_operand operand;
    bool has_precision;
    char spec[FORMAT_SPEC_MAX]; /* the directive as printf takes it */
};

/* Parses the directive at `text`. Lua strings end with a NUL, which stops this. */
static struct directive directive_parse(lua_State *L, const char *text) {
    static const char digits[] = "0123456789";
    size_t flags = strspn(text + 1, " #+-0");
    size_t width = strspn(text + 1 + flags, digits);
    size_t len = 1 + flags + width;
    struct directive directive = {.has_precision = text[len] == '.'};
    size_t precision = directive.has_precision ? strspn(text + len + 1, digits) : 0;
    len += directive.has_precision + precision;
    char letter[] = {text[len], '\0'};
    directive.len = len + 1;
    directive.operand = (enum format_operand)format_operands[(uint8_t)text[len]];

    if (flags > FORMAT_FLAGS_MAX)
        luaL_error(L, "invalid format (repeated flags)");
    if (MAX_OF(width, precision) > FORMAT_DIGITS_MAX)
        luaL_error(L, "invalid format (width or precision too long)");
    if (directive.operand == TAKES_NONE)
        luaL_error(L, "invalid option '%%%s' to 'format'", letter);

    bool is_integer = directive.operand == TAKES_SIGNED || directive.operand == TAKES_UNSIGNED;
    memcpy(directive.spec, text, len);
    memcpy(stpcpy(directive.spec + len, is_integer ? "ll" : ""), letter, sizeof letter);
    return directive;
}

/* Appends `text` as a Lua string literal. */
static void add_quoted(luaL_Buffer *b, struct bytes text) {
    static const char *const escapes['\\' + 1] = {
        ['\0'] = "\\000", ['\n'] = "\\\n", ['\r'] = "\\r", ['"'] = "\\\"", ['\\'] = "\\\\"};
    luaL_addchar(b, '"');
    for (size_t done = 0; done < text.len; done++) {
        size_t plain = strcspn(text.ptr + done, "\n\r\"\\");
        luaL_addlstring(b, text.ptr + done, plain);
        done += plain;
        if (done < text.len)
            luaL_addstring(b, escapes[(uint8_t)text.ptr[done]]);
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

/* Appends argument `arg` as the directive says. */
static void directive_apply(lua_State *L, const struct directive *directive, int arg, luaL_Buffer *b) {
    const char *spec = directive->spec;
    char item[FORMAT_ITEM_MAX];
    item[0] = '\0';
    switch (directive->operand) {
    case TAKES_NONE: break;
    case TAKES_BYTE: snprintf(item, sizeof item, spec, to_int(luaL_checknumber(L, arg))); break;
    case TAKES_SIGNED: snprintf(item, sizeof item, spec, (long long)luaL_checkinteger(L, arg)); break;
    case TAKES_UNSIGNED: snprintf(item, sizeof item, spec, to_unsigned(luaL_checknumber(L, arg))); break;
    case TAKES_FLOAT: snprintf(item, sizeof item, spec, luaL_checknumber(L, arg)); break;
    case TAKES_QUOTED: add_quoted(b, lib_check_bytes(L, arg)); break;
    case TAKES_STRING: {
        struct bytes text = lib_check_bytes(L, arg);
        if (directive->has_precision || text.len <= FORMAT_PADDED_MAX)
            snprintf(item, sizeof item, spec, text.ptr);
        else
            luaL_addlstring(b, text.ptr, text.len);
        break;
    }
    }
    luaL_addstring(b, item);
}

/* Appends the text before the next directive, with "%%" as '%'. Returns the directive, or NULL if there is none. */
static const char *add_literal(luaL_Buffer *b, const char *text, const char *end) {
    for (;;) {
        const char *percent = memchr(text, '%', (size_t)(end - text));
        bool is_doubled = percent && percent[1] == '%';
        luaL_addlstring(b, text, (size_t)((percent ? percent : end) - text) + is_doubled);
        if (!is_doubled)
            return percent;
        text = percent + 2;
    }
}

static int string_format(lua_State *L) {
    struct bytes format = lib_check_bytes(L, 1);
    int arg_count = lua_gettop(L);
    luaL_Buffer b;
    luaL_buffinit(L, &b);
    const char *at = format.ptr;
    for (int arg = 2; (at = add_literal(&b, at, format.ptr + format.len)) != NULL; arg++) {
        luaL_argcheck(L, arg <= arg_count, arg, "no value");
        struct directive directive = directive_parse(L, at);
        directive_apply(L, &directive, arg, &b);
        at += directive.len;
    }
    luaL_pushresult(&b);
    return 1;
}

/* Wraps the function of Lua 5.4. In 5.1 a code is a C int, and the error has another text. */
static int string_char(lua_State *L) {
    for (int arg = 1, count = lua_gettop(L); arg <= count; arg++) {
        lua_Unsigned code = (lua_Unsigned)luaL_checkinteger(L, arg);
        if (LIKELY(code <= UINT8_MAX))
            continue;
        luaL_argcheck(L, (uint32_t)code <= UINT8_MAX, arg, "invalid value");
        lua_pushinteger(L, (uint32_t)code);
        lua_replace(L, arg);
    }
    return lib_call_wrapped(L);
}

/* Each copy doubles the filled part, so the time depends only on the size of the result. */
static int string_rep(lua_State *L) {
    struct bytes piece = lib_check_bytes(L, 1);
    int count = (int)luaL_checkinteger(L, 2);
    lua_Integer product;
    if (ckd_mul(&product, piece.len, MAX_OF(count, 0)))
        return luaL_error(L, "resulting string too large");
    size_t total = (size_t)product;
    luaL_Buffer b;
    char *text = luaL_buffinitsize(L, &b, total);
    memcpy(text, piece.ptr, MIN_OF(piece.len, total));
    for (size_t filled = piece.len; filled < total; filled *= 2)
        memcpy(text + filled, text, MIN_OF(filled, total - filled));
    luaL_pushresultsize(&b, total);
    return 1;
}

void lua_strings_open(lua_State *L) {
    static const luaL_Reg functions[] = {{"format", string_format}, {"rep", string_rep}, {NULL, NULL}};
    luaL_setfuncs(L, functions, 0);
    lib_wrap(L, "char", string_char);
}
