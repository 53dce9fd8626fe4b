/* lua_patterns.c: a backtracking matcher for Lua patterns.
 *
 * The pattern is interpreted during the match. A quantified item tries its alternatives in order and calls
 * match_pattern() for the rest, so recursion depth depends only on the pattern. Steps are counted so that SCRIPT KILL
 * can interrupt a match.
 *
 *   I1  Every loop over the subject calls count_steps().
 *   I2  No resource is held across count_steps(), which may raise an error.
 *
 * As in Lua 5.1, an empty match may directly follow a match, a start past the end is clamped, and in a
 * replacement % before a non-digit is literal. A pattern ends at its first zero byte. */
#include "core/script/lua_patterns.h"

#include "core/base/attr.h"
#include "core/base/min_max.h"
#include "core/script/lua_compat51.h"

#include <ctype.h>
#include <lauxlib.h>
#include <stdbool.h>
#include <string.h>

enum {
    PATTERN_CAPTURES_MAX = 32,
    PATTERN_DEPTH_MAX = 200,
    PATTERN_STEPS = 1 << 17, /* between two interrupt checks */
};

/* Special values of a capture's length. */
enum { CAPTURE_OPEN = -1, CAPTURE_POSITION = -2 };

struct search {
    lua_State *L;
    const char *text, *text_end;
    const char *pattern, *pattern_end;
    int steps; /* steps left until the next interrupt check */
    int depth; /* remaining recursion depth */
    int count; /* captures started so far */
    struct {
        const char *begin;
        ptrdiff_t len;
    } captures[PATTERN_CAPTURES_MAX];
};

/* Accounts for `steps` units of work, and lets SCRIPT KILL interrupt the match every PATTERN_STEPS of them (I1). */
static void count_steps(struct search *s, ptrdiff_t steps) {
    if (LIKELY(steps < s->steps)) {
        s->steps -= (int)steps;
        return;
    }
    s->steps = PATTERN_STEPS;
    lua_compat51_run_hook(s->L);
}

/* ---- one character ---- */

static bool is_of_class(unsigned char c, unsigned char class) {
    bool is_in;
    switch (tolower(class)) {
    case 'a': is_in = isalpha(c); break;
    case 'c': is_in = iscntrl(c); break;
    case 'd': is_in = isdigit(c); break;
    case 'l': is_in = islower(c); break;
    case 'p': is_in = ispunct(c); break;
    case 's': is_in = isspace(c); break;
    case 'u': is_in = isupper(c); break;
    case 'w': is_in = isalnum(c); break;
    case 'x': is_in = isxdigit(c); break;
    case 'z': is_in = c == 0; break;
    default: return class == c;
    }
    return isupper(class) ? !is_in : is_in;
}

/* The end of the item at p, which is one character, %x, or [set]. */
static const char *item_end(const struct search *s, const char *p) {
    const char *end = s->pattern_end;
    if (*p == '%') {
        if (p + 1 == end)
            luaL_error(s->L, "malformed pattern (ends with '%%')");
        return p + 2;
    }
    if (*p++ != '[')
        return p;
    if (p < end && *p == '^')
        p++;
    /* A ']' directly after the opening bracket is an ordinary member of the set. */
    for (bool is_first = true; is_first || p == end || *p != ']'; is_first = false) {
        if (p == end)
            luaL_error(s->L, "malformed pattern (missing ']')");
        p += *p == '%' && p + 1 < end ? 2 : 1;
    }
    return p + 1;
}

/* Is c in the set between p, its '[', and `last`, its ']'? */
static bool is_of_set(unsigned char c, const char *p, const char *last) {
    bool is_in = p[1] != '^';
    for (p += is_in ? 1 : 2; p < last; p++) {
        if (*p == '%') {
            if (is_of_class(c, (unsigned char)*++p))
                return is_in;
        } else if (p + 2 < last && p[1] == '-') {
            if ((unsigned char)p[0] <= c && c <= (unsigned char)p[2])
                return is_in;
            p += 2;
        } else if ((unsigned char)*p == c) {
            return is_in;
        }
    }
    return !is_in;
}

/* True if the character at `at` matches the item [p, next). */
static bool fits(const struct search *s, const char *at, const char *p, const char *next) {
    if (at == s->text_end)
        return false;
    switch (*p) {
    case '.': return true;
    case '%': return is_of_class((unsigned char)*at, (unsigned char)p[1]);
    case '[': return is_of_set((unsigned char)*at, p, next - 1);
    default: return *p == *at;
    }
}

/* ---- captures ---- */

static int capture_of_digit(const struct search *s, char digit) {
    int i = digit - '1';
    if (i < 0 || i >= s->count || s->captures[i].len == CAPTURE_OPEN)
        return luaL_error(s->L, "invalid capture index");
    return i;
}

static int capture_to_close(const struct search *s) {
    for (int i = s->count - 1; i >= 0; i--)
        if (s->captures[i].len == CAPTURE_OPEN)
            return i;
    return luaL_error(s->L, "invalid pattern capture");
}

/* Pushes capture `i`. If the pattern has no captures, capture 0 is the whole match [from, to). */
static void push_capture(const struct search *s, int i, const char *from, const char *to) {
    if (i >= s->count) {
        if (i != 0)
            luaL_error(s->L, "invalid capture index");
        lua_pushlstring(s->L, from, (size_t)(to - from));
    } else if (s->captures[i].len == CAPTURE_OPEN) {
        luaL_error(s->L, "unfinished capture");
    } else if (s->captures[i].len == CAPTURE_POSITION) {
        lua_pushinteger(s->L, s->captures[i].begin - s->text + 1);
    } else {
        lua_pushlstring(s->L, s->captures[i].begin, (size_t)s->captures[i].len);
    }
}

/* Pushes all captures and returns their number. If there are none, it pushes the whole match [from, to), unless `from`
 * is NULL. */
static int push_captures(const struct search *s, const char *from, const char *to) {
    int count = s->count == 0 && from ? 1 : s->count;
    luaL_checkstack(s->L, count, "too many captures");
    for (int i = 0; i < count; i++)
        push_capture(s, i, from, to);
    return count;
}

/* ---- matching ---- */

static const char *match_pattern(struct search *s, const char *at, const char *p);

static const char *match_capture_open(struct search *s, const char *at, const char *p, ptrdiff_t len) {
    if (s->count == PATTERN_CAPTURES_MAX)
        luaL_error(s->L, "too many captures");
    s->captures[s->count].begin = at;
    s->captures[s->count].len = len;
    s->count++;
    const char *end = match_pattern(s, at, p);
    if (!end)
        s->count--;
    return end;
}

static const char *match_capture_close(struct search *s, const char *at, const char *p) {
    int i = capture_to_close(s);
    s->captures[i].len = at - s->captures[i].begin;
    const char *end = match_pattern(s, at, p);
    if (!end)
        s->captures[i].len = CAPTURE_OPEN;
    return end;
}

/* %bxy: matches from x to its balancing y. */
static const char *match_balanced(struct search *s, const char *at, const char *pair) {
    if (s->pattern_end - pair < 2)
        luaL_error(s->L, "unbalanced pattern");
    if (at == s->text_end || *at != pair[0])
        return NULL;
    int open = 1;
    for (const char *c = at + 1; c < s->text_end; c++) {
        if (*c == pair[1]) {
            if (--open == 0) {
                count_steps(s, c - at);
                return c + 1;
            }
        } else if (*c == pair[0]) {
            open++;
        }
    }
    count_steps(s, s->text_end - at);
    return NULL;
}

/* %f[set]: between a character that is not in the set and one that is; both ends of the text are zeros. */
static bool is_frontier(const struct search *s, const char *at, const char *set, const char *next) {
    unsigned char before = at == s->text ? 0 : (unsigned char)at[-1];
    unsigned char behind = at == s->text_end ? 0 : (unsigned char)*at;
    return !is_of_set(before, set, next - 1) && is_of_set(behind, set, next - 1);
}

/* %1: a back-reference. */
static const char *match_backreference(struct search *s, const char *at, char digit) {
    int i = capture_of_digit(s, digit);
    size_t len = (size_t)s->captures[i].len; /* a position capture never matches */
    if ((size_t)(s->text_end - at) < len || memcmp(s->captures[i].begin, at, len) != 0)
        return NULL;
    count_steps(s, (ptrdiff_t)len / 16);
    return at + len;
}

/* Greedy repetition, at least `least` times. */
static const char *match_greedy(struct search *s, const char *at, const char *p, const char *next,
                                ptrdiff_t least) {
    ptrdiff_t count = 0;
    while (fits(s, at + count, p, next))
        count++;
    count_steps(s, count);
    for (; count >= least; count--) {
        const char *end = match_pattern(s, at + count, next + 1);
        if (end)
            return end;
    }
    return NULL;
}

/* Lazy repetition. */
static const char *match_lazy(struct search *s, const char *at, const char *p, const char *next) {
    for (;; at++) {
        const char *end = match_pattern(s, at, next + 1);
        if (end || !fits(s, at, p, next))
            return end;
    }
}

/* Handles %b, %f and back-references. Returns true for those; *at is then the end of the match, or NULL. */
static bool match_special(struct search *s, const char **at, const char **p) {
    char kind = *p + 1 < s->pattern_end ? (*p)[1] : '\0';
    if (kind == 'b') {
        *at = match_balanced(s, *at, *p + 2);
        *p += 4;
    } else if (kind == 'f') {
        const char *set = *p + 2;
        if (set >= s->pattern_end || *set != '[')
            luaL_error(s->L, "missing '[' after '%%f' in pattern");
        *p = item_end(s, set);
        *at = is_frontier(s, *at, set, *p) ? *at : NULL;
    } else if (kind >= '0' && kind <= '9') {
        *at = match_backreference(s, *at, kind);
        *p += 2;
    } else {
        return false;
    }
    return true;
}

/* The end of the match that begins at `at`, for the pattern from p on; NULL: there is none. */
static const char *match_items(struct search *s, const char *at, const char *p) {
    while (at && p != s->pattern_end) {
        count_steps(s, 1);
        if (*p == '(')
            return p + 1 < s->pattern_end && p[1] == ')' ? match_capture_open(s, at, p + 2, CAPTURE_POSITION)
                                                         : match_capture_open(s, at, p + 1, CAPTURE_OPEN);
        if (*p == ')')
            return match_capture_close(s, at, p + 1);
        if (*p == '$' && p + 1 == s->pattern_end)
            return at == s->text_end ? at : NULL;
        if (*p == '%' && match_special(s, &at, &p))
            continue;
        const char *next = item_end(s, p);
        switch (next < s->pattern_end ? *next : '\0') {
        case '*': return match_greedy(s, at, p, next, 0);
        case '+': return match_greedy(s, at, p, next, 1);
        case '-': return match_lazy(s, at, p, next);
        case '?': {
            const char *end = fits(s, at, p, next) ? match_pattern(s, at + 1, next + 1) : NULL;
            if (end)
                return end;
            p = next + 1;
            break;
        }
        default:
            at = fits(s, at, p, next) ? at + 1 : NULL;
            p = next;
            break;
        }
    }
    return at;
}

static const char *match_pattern(struct search *s, const char *at, const char *p) {
    if (s->depth-- == 0)
        luaL_error(s->L, "pattern too complex");
    const char *end = match_items(s, at, p);
    s->depth++;
    return end;
}

/* ---- the functions ---- */

/* Reads text and pattern, the arguments 1 and 2. */
static void search_open(struct search *s, lua_State *L) {
    size_t text_len;
    s->L = L;
    s->text = luaL_checklstring(L, 1, &text_len);
    s->pattern = luaL_checkstring(L, 2);
    s->text_end = s->text + text_len;
    s->pattern_end = s->pattern + strlen(s->pattern);
    s->steps = PATTERN_STEPS;
}

/* Consumes a leading ^; true if there was one. */
static bool search_is_anchored(struct search *s) {
    bool is_anchored = s->pattern < s->pattern_end && *s->pattern == '^';
    s->pattern += is_anchored;
    return is_anchored;
}

static const char *search_at(struct search *s, const char *at) {
    s->count = 0;
    s->depth = PATTERN_DEPTH_MAX;
    return match_pattern(s, at, s->pattern);
}

/* Where the search begins: argument 3, from the end if it is negative. */
static const char *search_start(const struct search *s) {
    lua_Integer len = s->text_end - s->text;
    lua_Integer at = luaL_optinteger(s->L, 3, 1);
    if (at < 0)
        at = at < -len ? 0 : at + len + 1;
    return s->text + CLAMP(at - 1, 0, len);
}

static int push_range(lua_State *L, const char *text, const char *from, const char *to) {
    lua_pushinteger(L, from - text + 1);
    lua_pushinteger(L, to - text);
    return 2;
}

static int find_plain(const struct search *s, const char *at) {
    size_t len = lua_rawlen(s->L, 2); /* including what follows a zero byte */
    const char *found = len ? memmem(at, (size_t)(s->text_end - at), s->pattern, len) : at;
    if (found)
        return push_range(s->L, s->text, found, found + len);
    lua_pushnil(s->L);
    return 1;
}

static bool is_plain(const struct search *s) {
    for (const char *p = s->pattern; p < s->pattern_end; p++)
        if (strchr("^$*+?.([%-", *p))
            return false;
    return true;
}

static int search_first(lua_State *L, bool is_find) {
    struct search s;
    search_open(&s, L);
    const char *at = search_start(&s);
    if (is_find && (lua_toboolean(L, 4) || is_plain(&s)))
        return find_plain(&s, at);
    bool is_anchored = search_is_anchored(&s);
    do {
        const char *end = search_at(&s, at);
        if (end && !is_find)
            return push_captures(&s, at, end);
        if (end)
            return push_range(L, s.text, at, end) + push_captures(&s, NULL, NULL);
    } while (at++ < s.text_end && !is_anchored);
    lua_pushnil(L);
    return 1;
}

static int string_find(lua_State *L) {
    return search_first(L, true);
}

static int string_match(lua_State *L) {
    return search_first(L, false);
}

/* Upvalues: subject, pattern, next position. */
static int gmatch_next(lua_State *L) {
    struct search s;
    lua_settop(L, 0);
    lua_pushvalue(L, lua_upvalueindex(1));
    lua_pushvalue(L, lua_upvalueindex(2));
    search_open(&s, L); /* ^ stands for itself here */
    for (const char *at = s.text + lua_tointeger(L, lua_upvalueindex(3)); at <= s.text_end; at++) {
        const char *end = search_at(&s, at);
        if (!end)
            continue;
        lua_pushinteger(L, end - s.text + (end == at));
        lua_replace(L, lua_upvalueindex(3));
        return push_captures(&s, at, end);
    }
    return 0;
}

static int string_gmatch(lua_State *L) {
    luaL_checkstring(L, 1);
    luaL_checkstring(L, 2);
    lua_settop(L, 2);
    lua_pushinteger(L, 0);
    lua_pushcclosure(L, gmatch_next, 3);
    return 1;
}

/* Adds the replacement text, with its %1 and so on. */
static void add_text(const struct search *s, luaL_Buffer *b, const char *from, const char *to) {
    size_t len;
    const char *text = lua_tolstring(s->L, 3, &len);
    for (size_t i = 0; i < len; i++) {
        if (text[i] != '%') {
            luaL_addchar(b, text[i]);
        } else if (++i < len && text[i] >= '1' && text[i] <= '9') {
            push_capture(s, text[i] - '1', from, to);
            luaL_addvalue(b);
        } else if (i < len && text[i] == '0') {
            luaL_addlstring(b, from, (size_t)(to - from));
        } else {
            luaL_addchar(b, i < len ? text[i] : '\0'); /* a final '%' yields a NUL, as in Lua 5.1 */
        }
    }
}

/* Appends the replacement for a match. */
static void add_replacement(const struct search *s, luaL_Buffer *b, const char *from, const char *to) {
    lua_State *L = s->L;
    switch (lua_type(L, 3)) {
    case LUA_TFUNCTION:
        lua_compat51_note_call(L);
        lua_pushvalue(L, 3);
        lua_call(L, push_captures(s, from, to), 1);
        break;
    case LUA_TTABLE:
        lua_compat51_note_call(L); /* for __index */
        push_capture(s, 0, from, to);
        lua_gettable(L, 3);
        break;
    default: add_text(s, b, from, to); return;
    }
    if (!lua_toboolean(L, -1)) {
        lua_pop(L, 1);
        lua_pushlstring(L, from, (size_t)(to - from));
    } else if (!lua_isstring(L, -1)) {
        luaL_error(L, "invalid replacement value (a %s)", luaL_typename(L, -1));
    }
    luaL_addvalue(b);
}

static int string_gsub(lua_State *L) {
    struct search s;
    search_open(&s, L);
    bool is_anchored = search_is_anchored(&s);
    lua_Integer max = luaL_optinteger(L, 4, s.text_end - s.text + 1);
    int type = lua_type(L, 3);
    luaL_argcheck(L,
                  type == LUA_TNUMBER || type == LUA_TSTRING || type == LUA_TTABLE || type == LUA_TFUNCTION,
                  3, "string/function/table expected");
    lua_Integer count = 0;
    const char *at = s.text;
    luaL_Buffer b;
    luaL_buffinit(L, &b);
    while (count < max) {
        const char *end = search_at(&s, at);
        if (end) {
            count++;
            add_replacement(&s, &b, at, end);
        }
        if (end && end > at)
            at = end;
        else if (at < s.text_end)
            luaL_addchar(&b, *at++);
        else
            break;
        if (is_anchored)
            break;
    }
    luaL_addlstring(&b, at, (size_t)(s.text_end - at));
    luaL_pushresult(&b);
    lua_pushinteger(L, count);
    return 2;
}

void lua_patterns_open(lua_State *L) {
    static const luaL_Reg functions[] = {{"find", string_find},     {"match", string_match},
                                         {"gmatch", string_gmatch}, {"gfind", string_gmatch},
                                         {"gsub", string_gsub},     {NULL, NULL}};
    luaL_setfuncs(L, functions, 0);
}
