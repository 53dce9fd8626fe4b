/* lua_patterns.c: string.find, match, gmatch and gsub, on top of lua_matcher.h.
 *
 * As in Lua 5.1, an empty match may directly follow a match, a start past the end is clamped, and in a
 * replacement % before a non-digit is literal. A pattern ends at its first zero byte. */
#include "core/script/lua_patterns.h"

#include "core/base/attr.h"
#include "core/base/min_max.h"
#include "core/script/lib.h"
#include "core/script/lua_compat51.h"
#include "core/script/lua_matcher.h"

#include <string.h>

/* The stack indices of the arguments. */
enum { ARG_SUBJECT = 1, ARG_PATTERN, ARG_START, ARG_PLAIN, ARG_REPLACEMENT = 3, ARG_LIMIT };

static void open_arguments(struct lua_matcher *m, lua_State *L) {
    struct bytes subject = lib_check_bytes(L, ARG_SUBJECT);
    lua_matcher_init(m, L, subject, luaL_checkstring(L, ARG_PATTERN), true);
}

/* ---- the values of a match: its captures, or the whole match if the pattern has none ---- */

static int value_count(const struct lua_matcher *m) {
    return MAX_OF(m->capture_count, 1);
}

static void push_value(const struct lua_matcher *m, int index) {
    if (index >= value_count(m))
        luaL_error(m->L, "invalid capture index");
    if (m->unclosed >> index & 1)
        luaL_error(m->L, "unfinished capture");
    struct matcher_span span = m->capture_count > 0 ? m->captures[index] : m->match;
    if (span.end)
        lua_pushlstring(m->L, span.begin, (size_t)(span.end - span.begin));
    else
        lua_pushinteger(m->L, span.begin - m->subject.ptr + 1);
}

/* Pushes the first `count` values and returns `count`. */
static int push_values(const struct lua_matcher *m, int count) {
    luaL_checkstack(m->L, count, "too many captures");
    for (int index = 0; index < count; index++)
        push_value(m, index);
    return count;
}

/* ---- find and match ---- */

/* A negative start counts from the end of the subject. */
static void open_search(struct lua_matcher *m, lua_State *L) {
    open_arguments(m, L);
    lua_Integer len = (lua_Integer)m->subject.len;
    lua_Integer start = luaL_optinteger(L, ARG_START, 1);
    m->offset = (size_t)CLAMP(start < 0 ? len + start : start - 1, 0, len);
}

/* Like lua_matcher_next, but takes all of `text` literally, including what follows a zero byte. */
static bool find_literal(struct lua_matcher *m, struct bytes text) {
    const char *found = memmem(m->subject.ptr + m->offset, m->subject.len - m->offset, text.ptr, text.len);
    if (found)
        m->match = (struct matcher_span){found, found + text.len};
    m->capture_count = 0;
    return found != NULL;
}

static int push_no_match(lua_State *L) {
    lua_pushnil(L);
    return 1;
}

static int string_find(lua_State *L) {
    struct lua_matcher m;
    open_search(&m, L);
    struct bytes pattern = lib_check_bytes(L, ARG_PATTERN);
    bool is_literal = lua_toboolean(L, ARG_PLAIN) || pattern.ptr[strcspn(pattern.ptr, "$%(*+-.?[^")] == '\0';
    if (!(is_literal ? find_literal(&m, pattern) : lua_matcher_next(&m)))
        return push_no_match(L);
    lua_pushinteger(L, m.match.begin - m.subject.ptr + 1);
    lua_pushinteger(L, m.match.end - m.subject.ptr);
    return 2 + push_values(&m, m.capture_count);
}

static int string_match(lua_State *L) {
    struct lua_matcher m;
    open_search(&m, L);
    return lua_matcher_next(&m) ? push_values(&m, value_count(&m)) : push_no_match(L);
}

/* ---- gmatch ---- */

/* The first upvalue of an iterator. Its other upvalues keep the two strings alive. */
struct iteration {
    struct bytes subject;
    const char *pattern;
    size_t offset;
};

static int iteration_next(lua_State *L) {
    struct iteration *iteration = lua_touserdata(L, lua_upvalueindex(1));
    struct lua_matcher m;
    lua_matcher_init(&m, L, iteration->subject, iteration->pattern, false);
    m.offset = iteration->offset;
    bool is_found = lua_matcher_next(&m);
    iteration->offset = m.offset;
    return is_found ? push_values(&m, value_count(&m)) : 0;
}

static int string_gmatch(lua_State *L) {
    struct iteration first = {.subject = lib_check_bytes(L, ARG_SUBJECT)};
    first.pattern = luaL_checkstring(L, ARG_PATTERN);
    *(struct iteration *)lua_newuserdatauv(L, sizeof first, 0) = first;
    lua_pushvalue(L, ARG_SUBJECT);
    lua_pushvalue(L, ARG_PATTERN);
    lua_pushcclosure(L, iteration_next, 3);
    return 1;
}

/* ---- gsub ---- */

struct substitution {
    struct lua_matcher matcher;
    luaL_Buffer result;
    const char *kept; /* the subject from here on is not yet in the result */
};

/* Appends the subject up to `end`. */
static void keep_until(struct substitution *s, const char *end) {
    luaL_addlstring(&s->result, s->kept, (size_t)(end - s->kept));
    s->kept = end;
}

/* Appends the replacement string with its escapes expanded. A final '%' escapes the string's terminating zero byte. */
static void expand_template(struct substitution *s, struct bytes template) {
    struct lua_matcher *m = &s->matcher;
    lua_matcher_charge(
        m, template.len); /* the expansion can be empty, so the memory limit does not bound this work */
    for (size_t done = 0; done < template.len;) {
        const char *literal = template.ptr + done;
        const char *escape = memchr(literal, '%', template.len - done);
        luaL_addlstring(&s->result, literal, escape ? (size_t)(escape - literal) : template.len - done);
        if (!escape)
            return;
        int number = escape[1] - '0';
        if (number == 0) {
            luaL_addlstring(&s->result, m->match.begin, (size_t)(m->match.end - m->match.begin));
        } else if (number > 0 && number <= 9) {
            push_value(m, number - 1);
            luaL_addvalue(&s->result);
        } else {
            luaL_addchar(&s->result, escape[1]);
        }
        done = (size_t)(escape - template.ptr) + 2;
    }
}

/* Appends what the replacement function or table gives for the match. Returns false if that is nil or false. */
static bool look_up(struct substitution *s, bool is_function) {
    const struct lua_matcher *m = &s->matcher;
    lua_State *L = m->L;
    lua_compat51_note_call(L); /* a table can have an __index function */
    if (is_function)
        lua_pushvalue(L, ARG_REPLACEMENT);
    int count = push_values(m, is_function ? value_count(m) : 1);
    if (is_function)
        lua_call(L, count, 1);
    else
        lua_gettable(L, ARG_REPLACEMENT);
    if (lua_isstring(L, -1)) {
        luaL_addvalue(&s->result);
        return true;
    }
    if (lua_toboolean(L, -1))
        luaL_error(L, "invalid replacement value (a %s)", luaL_typename(L, -1));
    lua_pop(L, 1);
    return false;
}

static int string_gsub(lua_State *L) {
    struct substitution s;
    struct lua_matcher *m = &s.matcher;
    open_arguments(m, L);
    lua_Integer limit = luaL_optinteger(L, ARG_LIMIT, LUA_MAXINTEGER);
    struct bytes template = BYTES_NONE;
    template.ptr = lua_tolstring(L, ARG_REPLACEMENT, &template.len);
    bool is_function = lua_isfunction(L, ARG_REPLACEMENT);
    if (!template.ptr && !is_function && !lua_istable(L, ARG_REPLACEMENT))
        return luaL_argerror(L, ARG_REPLACEMENT, "string/function/table expected");
    luaL_buffinit(L, &s.result);
    s.kept = m->subject.ptr;
    lua_Integer count = 0;
    for (; count < limit && lua_matcher_next(m); count++) {
        keep_until(&s, m->match.begin);
        if (template.ptr)
            expand_template(&s, template);
        if (template.ptr || look_up(&s, is_function))
            s.kept = m->match.end;
    }
    keep_until(&s, m->subject.ptr + m->subject.len);
    luaL_pushresult(&s.result);
    lua_pushinteger(L, count);
    return 2;
}

void lua_patterns_open(lua_State *L) {
    static const luaL_Reg functions[] = {{"find", string_find},     {"match", string_match},
                                         {"gmatch", string_gmatch}, {"gfind", string_gmatch},
                                         {"gsub", string_gsub},     {NULL, NULL}};
    luaL_setfuncs(L, functions, 0);
}
