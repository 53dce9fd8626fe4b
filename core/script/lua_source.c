/* lua_source.c: checks each token by the rules of Lua 5.1 (manual, section 2.1), and collects edits.
 *
 * Edits never add or remove a line break, so line numbers in messages stay right. They are sorted once at the end,
 * because an operator is only seen after its left operand.
 *
 * Lua 5.1 ignores the backslash of an unknown escape: '\.' is "." and '\x41' is "x41". Lua 5.4 rejects the first and
 * decodes the second, so such backslashes are removed. */
#include "core/script/lua_source.h"

#include "core/base/min_max.h"

#include <ctype.h>
#include <stdlib.h>

enum {
    SOURCE_EDITS_MAX = 1 << 20,
    SOURCE_NUMERAL_MAX = 200, /* characters in a numeral: the limit of Lua 5.4 */
    SOURCE_QUOTE_MAX = 1000,  /* bytes of a token that an error message quotes */
};

/* ---- errors ---- */

static void fail(struct lua_source *s, const struct bytes *near, const char *format, va_list args)
    ATTR_PRINTF(3, 0);

static void fail(struct lua_source *s, const struct bytes *near, const char *format, va_list args) {
    if (s->error.len == 0) {
        buf_printf(&s->error, "%d: ", s->line);
        buf_vprintf(&s->error, format, args);
        if (near)
            buf_printf(&s->error, " near '%.*s'", (int)MIN_OF(near->len, (size_t)SOURCE_QUOTE_MAX),
                       near->ptr);
    }
    s->token = (struct lua_token){.kind = TOKEN_END};
}

void lua_source_fail(struct lua_source *s, const char *format, ...) {
    va_list args;
    va_start(args, format);
    fail(s, NULL, format, args);
    va_end(args);
}

static struct bytes whole_token(const struct lua_source *s) {
    return bytes_of(s->text.ptr + s->token_begin, s->token_end - s->token_begin);
}

void lua_source_fail_near(struct lua_source *s, const char *format, ...) {
    struct buf code;
    buf_init(&code);
    struct bytes near = s->token.kind == TOKEN_END ? BYTES_LIT("<eof>") : whole_token(s);
    bool is_nul = near.ptr[0] == '\0'; /* Lua 5.1 does not quote a NUL */
    if (iscntrl((unsigned char)near.ptr[0])) {
        buf_printf(&code, "char(%d)", near.ptr[0]);
        near = buf_bytes(&code);
    }
    va_list args;
    va_start(args, format);
    fail(s, is_nul ? NULL : &near, format, args);
    va_end(args);
    buf_deinit(&code);
}

static void fail_at_end(struct lua_source *s, const char *message) {
    s->token.kind = TOKEN_END;
    lua_source_fail_near(s, "%s", message);
}

/* ---- edits ---- */

void lua_source_edit(struct lua_source *s, size_t at, size_t removed_bytes, const char *format, ...) {
    if (s->edits.count >= SOURCE_EDITS_MAX) {
        lua_source_fail(s, "chunk has too many operators and escapes; split it");
        return;
    }
    struct source_edit edit = {at, removed_bytes, s->edit_texts.len, 0, (int)s->edits.count + 1};
    va_list args;
    va_start(args, format);
    buf_vprintf(&s->edit_texts, format, args);
    va_end(args);
    edit.text_len = s->edit_texts.len - edit.text_at;
    DYNARRAY_PUSH(&s->edits, edit);
}

void lua_source_prefix(struct lua_source *s, size_t at, const char *text) {
    lua_source_edit(s, at, 0, "%s", text);
    DYNARRAY_LAST(&s->edits).rank *= -1;
}

/* At one offset, insertions end the text before it, prefixes begin the text after it, and then that is replaced. */
static int phase_of(const struct source_edit *edit) {
    if (edit->rank < 0)
        return 1;
    return edit->removed_bytes == 0 ? 0 : 2;
}

static int compare_edits(const void *left, const void *right) {
    const struct source_edit *a = left, *b = right;
    if (a->at != b->at)
        return a->at < b->at ? -1 : 1;
    return phase_of(a) != phase_of(b) ? phase_of(a) - phase_of(b) : a->rank - b->rank;
}

void lua_source_write(struct lua_source *s, struct buf *out) {
    struct source_edit *edits = s->edits.items;
    size_t done = 0;
    if (edits)
        qsort(edits, s->edits.count, sizeof *edits, compare_edits);
    for (size_t i = 0; edits && i < s->edits.count; i++) {
        if (edits[i].at < done) /* an earlier edit has removed this place */
            continue;
        buf_put(out, s->text.ptr + done, edits[i].at - done);
        buf_put(out, s->edit_texts.ptr + edits[i].text_at, edits[i].text_len);
        done = edits[i].at + edits[i].removed_bytes;
    }
    buf_put(out, s->text.ptr + done, s->text.len - done);
}

/* ---- tokens ---- */

static bool is_line_break(char c) {
    return c == '\n' || c == '\r';
}

/* The length of the line break at `at`: CR LF and LF CR count as one. */
static size_t line_break_length(struct bytes text, size_t at) {
    return at + 1 < text.len && is_line_break(text.ptr[at + 1]) && text.ptr[at + 1] != text.ptr[at] ? 2 : 1;
}

static void count_lines(struct lua_source *s, struct bytes text) {
    for (size_t at = 0; at < text.len; at++) {
        if (is_line_break(text.ptr[at])) {
            s->line++;
            at += line_break_length(text, at) - 1;
        }
    }
}

/* `text` starts with an opening long bracket and reaches to the closing one, or to the end of the source. */
static void check_long_bracket(struct lua_source *s, struct bytes text, size_t opening_len,
                               const char *unfinished) {
    count_lines(s, text);
    if (lua_lexer_long_end(text, opening_len) == 0)
        fail_at_end(s, unfinished);
}

/* Checks the escape whose backslash is at `at`, and returns its length. */
static size_t check_escape(struct lua_source *s, struct bytes text, size_t at) {
    char first = text.ptr[at + 1];
    if (is_line_break(first)) {
        s->line++;
        return 1 + line_break_length(text, at + 1);
    }
    size_t len = 1;
    int code = 0;
    while (len <= 3 && at + len < text.len && isdigit((unsigned char)text.ptr[at + len]))
        code = code * 10 + (text.ptr[at + len++] - '0');
    if (code > UINT8_MAX) {
        s->token_end = s->token_begin + at;
        lua_source_fail_near(s, "escape sequence too large");
    }
    if (len == 1 && (first == '\0' || !strchr("abfnrtv\\\"'", first)))
        lua_source_edit(s, s->token_begin + at, 1, "%s", "");
    return len == 1 ? 2 : len;
}

static void check_quoted_string(struct lua_source *s, struct bytes text) {
    for (size_t at = 1; at < text.len && s->error.len == 0;) {
        if (text.ptr[at] == text.ptr[0])
            return;
        if (is_line_break(text.ptr[at])) {
            s->token_end = s->token_begin + at;
            lua_source_fail_near(s, "unfinished string");
        }
        at += text.ptr[at] == '\\' && at + 1 < text.len ? check_escape(s, text, at) : 1;
    }
    fail_at_end(s, "unfinished string");
}

static void check_numeral(struct lua_source *s, struct bytes text) {
    char copy[SOURCE_NUMERAL_MAX + 1];
    char *end = copy;
    if (text.len < sizeof copy) {
        memcpy(copy, text.ptr, text.len);
        copy[text.len] = '\0';
        (void)strtod(copy, &end);
    }
    if ((size_t)(end - copy) != text.len)
        lua_source_fail_near(s, "malformed number");
    else if (s->token_end < s->text.len && s->text.ptr[s->token_end] == '.') /* 5.4 would include the dot */
        lua_source_edit(s, s->token_end, 0, " ");
}

static void check_token(struct lua_source *s) {
    struct bytes text = whole_token(s);
    size_t opening_len = lua_lexer_long_opening(text);
    if (s->token.kind == TOKEN_NUMBER) {
        check_numeral(s, text);
    } else if (opening_len != 0) {
        check_long_bracket(s, text, opening_len, "unfinished long string");
    } else if (s->token.kind == TOKEN_STRING) {
        check_quoted_string(s, text);
    } else if (text.ptr[0] == '[') {
        while (s->token_end < s->text.len && s->text.ptr[s->token_end] == '=')
            s->token_end++;
        if (s->token_end - s->token_begin > 1)
            lua_source_fail_near(s, "invalid long string delimiter");
    }
}

static struct bytes text_from(const struct lua_source *s, size_t at) {
    return bytes_of(s->text.ptr + at, s->text.len - at);
}

void lua_source_next(struct lua_source *s) {
    s->previous_end = s->token_end;
    s->previous_line = s->line;
    s->token = (struct lua_token){.kind = TOKEN_END};
    size_t at = s->token_end;
    for (size_t len; at < s->text.len && (len = lua_lexer_skip(text_from(s, at))) != 0; at += len) {
        struct bytes comment = s->text.ptr[at] == '-' ? bytes_of(s->text.ptr + at + 2, len - 2) : BYTES_NONE;
        size_t opening_len = lua_lexer_long_opening(comment);
        if (opening_len != 0)
            check_long_bracket(s, comment, opening_len, "unfinished long comment");
        if (is_line_break(s->text.ptr[at])) {
            s->line++;
            len = line_break_length(s->text, at);
        }
    }
    s->token_begin = s->token_end = at;
    if (at == s->text.len || s->error.len != 0)
        return;
    s->token_end += lua_lexer_read(text_from(s, at), &s->token);
    check_token(s);
}

bool lua_source_is(const struct lua_source *s, const char *word) {
    return (s->token.kind == TOKEN_NAME || s->token.kind == TOKEN_SYMBOL) &&
           s->token.text.ptr[0] == word[0] && bytes_equal(s->token.text, bytes_cstr(word));
}

bool lua_source_is_name(const struct lua_source *s) {
    static const char *const keywords[] = {"and", "break",    "do",     "else", "elseif", "end",   "false",
                                           "for", "function", "if",     "in",   "local",  "nil",   "not",
                                           "or",  "repeat",   "return", "then", "true",   "until", "while"};
    for (size_t i = 0; i < COUNT_OF(keywords); i++)
        if (lua_source_is(s, keywords[i]))
            return false;
    return s->token.kind == TOKEN_NAME;
}

bool lua_source_is_followed_by(const struct lua_source *s, const char *symbol) {
    size_t at = s->token_end;
    for (size_t len; at < s->text.len && (len = lua_lexer_skip(text_from(s, at))) != 0;)
        at += len;
    struct lua_token token = {.kind = TOKEN_END};
    if (at < s->text.len)
        lua_lexer_read(text_from(s, at), &token);
    return token.kind == TOKEN_SYMBOL && bytes_equal(token.text, bytes_cstr(symbol));
}

void lua_source_init(struct lua_source *s, struct bytes text) {
    *s = (struct lua_source){.text = text.len ? text : BYTES_LIT(""), .line = 1};
    (void)buf_room(&s->edit_texts, 1); /* so that an empty edit has an address */
    lua_source_next(s);
}

void lua_source_deinit(struct lua_source *s) {
    buf_deinit(&s->error);
    DYNARRAY_DEINIT(&s->edits);
    buf_deinit(&s->edit_texts);
}
