/* lua_messages.c: rewrites the wording and order of error messages.
 *
 * Details that 5.4 omits cannot be restored: the variable name in string arithmetic, and the token after a
 * misplaced `break`. */
#include "core/script/lua_messages.h"

#include "core/base/attr.h"

#include <lauxlib.h>
#include <stdbool.h>
#include <string.h>

/* "attempt to call a nil value (field 'x')" was "attempt to call field 'x' (a nil value)". */
static bool reword_attempt(lua_State *L, const char *text) {
    const char *begin = strstr(text, "attempt to ");
    const char *article = begin ? strstr(begin, " a ") : NULL;
    const char *value = article ? strstr(article, " value (") : NULL;
    const char *end = value ? strrchr(value, ')') : NULL;
    if (!end || end[1] != '\0')
        return false;
    const char *what = value + strlen(" value (");
    if (strncmp(what, "for iterator", strlen("for iterator")) == 0) { /* had no name */
        lua_pushlstring(L, text, (size_t)(what - text) - strlen(" ("));
        return true;
    }
    lua_pushlstring(L, text, (size_t)(article - text));
    lua_pushliteral(L, " ");
    lua_pushlstring(L, what, (size_t)(end - what));
    lua_pushliteral(L, " (");
    lua_pushlstring(L, article + 1, (size_t)(value - article) - 1);
    lua_pushliteral(L, " value)");
    lua_concat(L, 6);
    return true;
}

/* "attempt to add a 'string' with a 'nil'": 5.1 names the first operand that cannot be a number. */
static bool reword_arithmetic(lua_State *L, const char *text) {
    const char *begin = strstr(text, "attempt to ");
    const char *first = begin ? strstr(begin, " a '") : NULL;
    const char *second = first ? strstr(first, "' with a '") : NULL;
    if (!second)
        return false;
    first += strlen(" a '");
    size_t first_len = (size_t)(second - first);
    second += strlen("' with a '");
    size_t second_len = strcspn(second, "'");
    bool is_second =
        (strncmp(first, "string'", first_len + 1) == 0 && strncmp(second, "number'", second_len + 1) != 0) ||
        strncmp(first, "number'", first_len + 1) == 0;
    lua_pushlstring(L, text, (size_t)(begin - text));
    lua_pushliteral(L, "attempt to perform arithmetic on a ");
    lua_pushlstring(L, is_second ? second : first, is_second ? second_len : first_len);
    lua_pushliteral(L, " value");
    lua_concat(L, 4);
    return true;
}

/* "bad 'for' limit (number expected, got string)" was "'for' limit must be a number". */
static bool reword_for(lua_State *L, const char *text) {
    const char *begin = strstr(text, "bad 'for' ");
    const char *end = begin ? strstr(begin, " (number expected, got ") : NULL;
    if (!end)
        return false;
    const char *what = begin + strlen("bad ");
    lua_pushlstring(L, text, (size_t)(begin - text));
    lua_pushlstring(L, what, (size_t)(end - what));
    lua_pushliteral(L, " must be a number");
    lua_concat(L, 3);
    return true;
}

/* "unfinished long string (starting at line 1) near" did not say where. */
static bool reword_unfinished(lua_State *L, const char *text) {
    const char *begin = strstr(text, "unfinished long ");
    const char *line = begin ? strstr(begin, " (starting at line ") : NULL;
    const char *end = line ? strchr(line, ')') : NULL;
    if (!end)
        return false;
    lua_pushlstring(L, text, (size_t)(line - text));
    lua_pushstring(L, end + 1);
    lua_concat(L, 2);
    return true;
}

/* "syntax error near 'x'", where a statement begins with a name and goes on neither as a call nor as an assignment. */
static bool reword_statement(lua_State *L, const char *text) {
    const char *begin = strstr(text, ": syntax error near ");
    const char *near = begin ? begin + strlen(": syntax error near ") : NULL;
    if (!near || strcmp(near, "'='") == 0 || strcmp(near, "','") == 0)
        return false;
    lua_pushlstring(L, text, (size_t)(begin - text));
    lua_pushliteral(L, ": '=' expected near ");
    lua_pushstring(L, near);
    lua_concat(L, 3);
    return true;
}

void lua_messages_reword(lua_State *L) {
    static bool (*const forms[])(lua_State *, const char *) = {reword_attempt, reword_arithmetic, reword_for,
                                                               reword_unfinished, reword_statement};
    static const struct {
        const char *now, *then;
    } words[] = {
        {" <eof>", " '<eof>'"},
        {" <name>", " '<name>'"},
        {" '<name>' or", " <name> or"},
        {"invalid conversion '", "invalid option '"},
        {"'char' (value out of range)", "'char' (invalid value)"},
    };
    if (lua_type(L, -1) != LUA_TSTRING)
        return;
    for (size_t i = 0; i < COUNT_OF(forms); i++)
        if (forms[i](L, lua_tostring(L, -1)))
            lua_replace(L, -2);
    for (size_t i = 0; i < COUNT_OF(words); i++) {
        if (!strstr(lua_tostring(L, -1), words[i].now))
            continue;
        luaL_gsub(L, lua_tostring(L, -1), words[i].now, words[i].then);
        lua_replace(L, -2);
    }
}
