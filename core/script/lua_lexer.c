/* lua_lexer.c: splits source into names, numbers, strings and symbols. Invalid Lua is tokenized too;
 * lua_source.c reports it. */
#include "core/script/lua_lexer.h"

static bool is_letter(char c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '_';
}

static bool is_digit(char c) {
    return c >= '0' && c <= '9';
}

size_t lua_lexer_long_opening(struct bytes text) {
    if (text.len < 2 || text.ptr[0] != '[')
        return 0;
    size_t at = 1;
    while (at < text.len && text.ptr[at] == '=')
        at++;
    return at < text.len && text.ptr[at] == '[' ? at + 1 : 0;
}

size_t lua_lexer_long_end(struct bytes text, size_t opening_len) {
    size_t closing_len = 0; /* bytes of a possible closing bracket ("]", "]=", ...) read so far */
    for (size_t at = opening_len; at < text.len; at++) {
        if (text.ptr[at] == ']' && closing_len + 1 == opening_len)
            return at + 1;
        closing_len = text.ptr[at] == ']' ? 1 : text.ptr[at] == '=' && closing_len != 0 ? closing_len + 1 : 0;
    }
    return 0;
}

/* Length of the long string at the front, or of the whole text if that is unfinished. */
static size_t long_length(struct bytes text, size_t opening_len) {
    size_t end = lua_lexer_long_end(text, opening_len);
    return end ? end : text.len;
}

size_t lua_lexer_skip(struct bytes text) {
    if (text.ptr[0] == ' ' || (text.ptr[0] >= '\t' && text.ptr[0] <= '\r'))
        return 1;
    if (text.len < 2 || memcmp(text.ptr, "--", 2) != 0)
        return 0;
    struct bytes rest = bytes_of(text.ptr + 2, text.len - 2);
    size_t opening_len = lua_lexer_long_opening(rest);
    if (opening_len != 0)
        return 2 + long_length(rest, opening_len);
    size_t len = 2;
    while (len < text.len && text.ptr[len] != '\n' && text.ptr[len] != '\r')
        len++;
    return len;
}

static size_t word_end(struct bytes text, size_t at) {
    while (at < text.len && (is_letter(text.ptr[at]) || is_digit(text.ptr[at])))
        at++;
    return at;
}

static size_t numeral_length(struct bytes text) {
    size_t at = 0;
    while (at < text.len && (is_digit(text.ptr[at]) || text.ptr[at] == '.'))
        at++;
    if (at + 1 < text.len && (text.ptr[at] | ' ') == 'e' &&
        (text.ptr[at + 1] == '+' || text.ptr[at + 1] == '-'))
        at += 2;
    return word_end(text, at);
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
    char first = text.ptr[0];
    size_t opening_len = first == '"' || first == '\'' ? 1 : lua_lexer_long_opening(text);
    if (opening_len != 0) {
        size_t len = opening_len == 1 ? string_length(text) : long_length(text, opening_len);
        size_t inner_len = len > 2 * opening_len ? len - 2 * opening_len : 0;
        *token = (struct lua_token){bytes_of(text.ptr + opening_len, inner_len), TOKEN_STRING};
        return len;
    }
    if (is_letter(first))
        *token = (struct lua_token){bytes_of(text.ptr, word_end(text, 0)), TOKEN_NAME};
    else if (is_digit(first) || (first == '.' && text.len > 1 && is_digit(text.ptr[1])))
        *token = (struct lua_token){bytes_of(text.ptr, numeral_length(text)), TOKEN_NUMBER};
    else
        *token = (struct lua_token){bytes_of(text.ptr, symbol_length(text)), TOKEN_SYMBOL};
    return token->text.len;
}
