/* json_parse.c: implements json_parse.h with YAJL. No other file depends on the library.
 *
 * YAJL 2.1.0 accepts more than the RFC: form feeds and vertical tabs as white space, overlong UTF-8, unpaired
 * surrogates, and an unfinished string after the value. This file rejects those. It also converts numbers, which YAJL
 * passes on as text. */
#include "core/json/json_parse.h"

#include "core/base/mem.h"
#include "core/base/num.h"
#include "core/json/json_string.h"

#include <math.h>
#include <yajl/yajl_parse.h>

struct parser {
    json_on_token *on_token;
    void *ctx;
    yajl_handle handle;
    struct bytes input;
    struct json_token token;
    const char *error; /* found by a callback */
    size_t root_end;   /* offset after the last token at depth 0 */
};

static inline int emit(struct parser *p, enum json_token_kind kind) {
    p->token.kind = kind;
    if (UNLIKELY(p->token.depth == 0))
        p->root_end = yajl_get_bytes_consumed(p->handle);
    return p->on_token(p->ctx, &p->token);
}

static int refuse(struct parser *p, const char *error) {
    p->error = error;
    return 0;
}

static int on_null(void *p) {
    return emit(p, JSON_TOKEN_NULL);
}

static int on_boolean(void *p, int is_true) {
    return emit(p, is_true ? JSON_TOKEN_TRUE : JSON_TOKEN_FALSE);
}

static int on_number(void *ctx, const char *ptr, size_t len) {
    struct parser *p = ctx;
    struct json_token *token = &p->token;
    uint64_t large;
    token->text = bytes_of(ptr, len);
    /* True for most fractions, which skip both tests. */
    bool has_early_point = len > 2 && (ptr[1] == '.' || ptr[2] == '.');
    if (!has_early_point && num_parse_int(token->text, &token->integer)) {
        token->number = (double)token->integer;
        return emit(p, JSON_TOKEN_INT);
    }
    if (!has_early_point && num_parse_uint(token->text, &large)) {
        token->integer = (int64_t)large;
        token->number = (double)large;
        return emit(p, JSON_TOKEN_UINT);
    }
    if (!num_parse_double_lenient(token->text, &token->number) || !isfinite(token->number))
        return refuse(p, "number out of range");
    return emit(p, JSON_TOKEN_DOUBLE);
}

/* YAJL passes a string without escapes as a pointer into the input, which shows that the string is plain. */
static inline int emit_text(struct parser *p, const unsigned char *ptr, size_t len,
                            enum json_token_kind kind) {
    p->token.text = bytes_of(ptr, len);
    p->token.is_plain = (uintptr_t)ptr - (uintptr_t)p->input.ptr < p->input.len;
    return emit(p, kind);
}

static int on_string(void *p, const unsigned char *ptr, size_t len) {
    return emit_text(p, ptr, len, JSON_TOKEN_STRING);
}

static int on_name(void *p, const unsigned char *ptr, size_t len) {
    return emit_text(p, ptr, len, JSON_TOKEN_NAME);
}

static int begin(struct parser *p, enum json_token_kind kind) {
    if (p->token.depth == JSON_DEPTH_MAX)
        return refuse(p, "recursion limit exceeded");
    int goes_on = emit(p, kind);
    p->token.depth++;
    return goes_on;
}

static int on_array(void *p) {
    return begin(p, JSON_TOKEN_ARRAY);
}

static int on_object(void *p) {
    return begin(p, JSON_TOKEN_OBJECT);
}

static int on_end(void *ctx) {
    ((struct parser *)ctx)->token.depth--;
    return emit(ctx, JSON_TOKEN_END);
}

static void *allocate([[maybe_unused]] void *ctx, size_t bytes) {
    return mem_alloc(bytes);
}

static void *reallocate([[maybe_unused]] void *ctx, void *block, size_t bytes) {
    return mem_realloc(block, bytes);
}

static void release([[maybe_unused]] void *ctx, void *block) {
    mem_free(block);
}

static enum json_parsed report(struct bytes text, size_t offset, struct bytes reason, struct buf *why) {
    size_t line = 1;
    size_t column = 0;
    for (size_t i = 0; why != NULL && i < offset && i < text.len; i++) {
        line += text.ptr[i] == '\n';
        column = text.ptr[i] == '\n' ? 0 : column + 1;
    }
    if (why != NULL)
        buf_printf(why, "%.*s at line %zu column %zu", (int)reason.len, reason.ptr, line, column);
    return JSON_INVALID;
}

/* Returns the offset of an invalid byte that YAJL would accept, or the length of the text if there is none. */
static size_t find_bad_character(struct bytes text) {
    size_t len = json_string_valid_len(text);
    for (const char *space = "\f\v"; *space != '\0'; space++) {
        const char *found = memchr(text.ptr, *space, len);
        len = found != NULL ? (size_t)(found - text.ptr) : len;
    }
    for (size_t at = 0, skip; at + 1 < len; at += skip) {
        const char *escape = memchr(text.ptr + at, '\\', len - at - 1);
        uint32_t code;
        if (escape == NULL)
            break;
        at = (size_t)(escape - text.ptr);
        skip = escape[1] == 'u' ? json_string_read_unicode(bytes_of(escape, len - at), &code) : 2;
        if (skip == 0)
            return at;
    }
    return len;
}

/* YAJL's messages have the form "lexical error: invalid char in json text.\n". */
static enum json_parsed report_syntax(const struct parser *p, struct bytes text, size_t offset,
                                      struct buf *why) {
    unsigned char *message = yajl_get_error(p->handle, 0, NULL, 0);
    const char *colon = strstr((const char *)message, ": ");
    struct bytes reason = bytes_cstr(colon != NULL ? colon + 2 : "syntax error");
    while (reason.len != 0 && strchr(".\n", reason.ptr[reason.len - 1]) != NULL)
        reason.len--;
    (void)report(text, offset, reason, why);
    yajl_free_error(p->handle, message);
    return JSON_INVALID;
}

static enum json_parsed run(struct parser *p, struct bytes text, struct buf *why) {
    yajl_status status = yajl_parse(p->handle, (const unsigned char *)text.ptr, text.len);
    size_t offset = status == yajl_status_ok ? text.len : yajl_get_bytes_consumed(p->handle);
    if (status == yajl_status_ok && p->token.depth == 0 && p->root_end != 0) {
        for (size_t at = p->root_end; at < text.len; at++)
            if (memchr(" \t\r\n", text.ptr[at], 4) == NULL)
                return report(text, at + 1, BYTES_LIT("trailing characters"), why);
    } else if (status == yajl_status_ok) {
        status = yajl_complete_parse(p->handle);
    }
    if (status == yajl_status_error)
        return report_syntax(p, text, offset, why);
    if (p->error != NULL)
        return report(text, offset, bytes_cstr(p->error), why);
    return status == yajl_status_ok ? JSON_PARSED : JSON_STOPPED;
}

enum json_parsed json_parse(struct bytes text, json_on_token *on_token, void *ctx, struct buf *why) {
    static const yajl_callbacks callbacks = {
        .yajl_null = on_null,
        .yajl_boolean = on_boolean,
        .yajl_number = on_number,
        .yajl_string = on_string,
        .yajl_start_map = on_object,
        .yajl_map_key = on_name,
        .yajl_end_map = on_end,
        .yajl_start_array = on_array,
        .yajl_end_array = on_end,
    };
    yajl_alloc_funcs allocator = {.malloc = allocate, .realloc = reallocate, .free = release};
    struct parser p = {.on_token = on_token, .ctx = ctx, .input = text};
    text.ptr = text.len != 0 ? text.ptr : "";
    size_t bad = find_bad_character(text);
    if (bad != text.len)
        return report(text, bad + 1, BYTES_LIT("invalid character or escape"), why);
    p.handle = yajl_alloc(&callbacks, &allocator, &p);
    (void)yajl_config(p.handle, yajl_dont_validate_strings, 1);
    enum json_parsed result = run(&p, text, why);
    yajl_free(p.handle);
    return result;
}
