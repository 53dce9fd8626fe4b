/* lua_lexer.c: splits source into names, numbers, strings and symbols. Invalid Lua is tokenized too; the
 * compiler reports it. */
#include "core/script/lua_lexer.h"

static bool is_letter(char c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '_';
}

static bool is_digit(char c) {
    return c >= '0' && c <= '9';
}

/* Length of "[[...]]" or "[=[...]=]" at the front, 0 if it is none. *skip_out: length of its opening. */
static size_t long_bracket(struct bytes text, size_t *skip_out) {
    size_t level = 1;
    while (level < text.len && text.ptr[level] == '=')
        level++;
    if (text.len < 2 || text.ptr[0] != '[' || level == text.len || text.ptr[level] != '[')
        return 0;
    *skip_out = level + 1;
    for (size_t at = level + 1; at + level < text.len; at++) {
        if (text.ptr[at] != ']' || text.ptr[at + level] != ']')
            continue;
        size_t same = 1;
        while (same < level && text.ptr[at + same] == '=')
            same++;
        if (same == level)
            return at + level + 1;
    }
    return text.len;
}

size_t lua_lexer_skip(struct bytes text) {
    size_t skip;
    if (strchr(" \t\r\n\f\v", text.ptr[0]))
        return 1;
    if (text.len < 2 || memcmp(text.ptr, "--", 2) != 0)
        return 0;
    struct bytes rest = bytes_of(text.ptr + 2, text.len - 2);
    size_t comment = long_bracket(rest, &skip);
    if (comment)
        return 2 + comment;
    const char *end = memchr(text.ptr, '\n', text.len);
    return end ? (size_t)(end - text.ptr) : text.len;
}

static size_t string_length(struct bytes text) {
    size_t at = 1;
    while (at < text.len && text.ptr[at] != text.ptr[0])
        at += text.ptr[at] == '\\' ? 2 : 1;
    return at < text.len ? at + 1 : text.len;
}

static size_t symbol_length(struct bytes text) {
    static const char *const symbols[] = {"...", "..", "==", "~=", "<=", ">="};
    for (size_t i = 0; i < COUNT_OF(symbols); i++) {
        size_t len = strlen(symbols[i]);
        if (text.len >= len && memcmp(text.ptr, symbols[i], len) == 0)
            return len;
    }
    return 1;
}

size_t lua_lexer_read(struct bytes text, struct lua_token *token) {
    size_t len = 0;
    size_t skip = 1;
    char first = text.ptr[0];
    if (is_letter(first) || is_digit(first)) {
        token->kind = is_digit(first) ? TOKEN_NUMBER : TOKEN_NAME;
        while (len < text.len && (is_letter(text.ptr[len]) || is_digit(text.ptr[len])))
            len++;
        token->text = bytes_of(text.ptr, len);
        return len;
    }
    token->kind = TOKEN_STRING;
    if (first == '"' || first == '\'')
        len = string_length(text);
    else
        len = long_bracket(text, &skip);
    if (len >= 2 * skip) {
        token->text = bytes_of(text.ptr + skip, len - 2 * skip);
        return len;
    }
    token->kind = TOKEN_SYMBOL;
    len = symbol_length(text);
    token->text = bytes_of(text.ptr, len);
    return len;
}
