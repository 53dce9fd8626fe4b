/* lua_escapes.c: tokenizes only scripts that contain a backslash, and leaves comments and long strings
 * unchanged. */
#include "core/script/lua_escapes.h"

#include "core/script/lua_lexer.h"

/* True if the escape has the same meaning in Lua 5.1 and 5.4. */
static bool is_escape(char c) {
    return (c >= '0' && c <= '9') || (c != '\0' && strchr("abfnrtv\\\"'\r\n", c) != NULL);
}

static bool has_any(struct bytes text) {
    for (size_t i = 0; i + 1 < text.len; i++) {
        const char *at = memchr(text.ptr + i, '\\', text.len - 1 - i);
        if (!at)
            return false;
        i = (size_t)(at - text.ptr) + 1;
        if (!is_escape(text.ptr[i]))
            return true;
    }
    return false;
}

static void translate_string(struct bytes text, struct buf *translated) {
    for (size_t i = 0; i < text.len; i++) {
        if (text.ptr[i] == '\\' && i + 1 < text.len) {
            i++;
            if (is_escape(text.ptr[i]))
                buf_put_char(translated, '\\');
        }
        buf_put_char(translated, text.ptr[i]);
    }
}

bool lua_escapes_translate(struct bytes text, struct buf *translated) {
    if (LIKELY(!has_any(text)))
        return false;
    while (text.len != 0) {
        struct lua_token token = {.kind = TOKEN_SYMBOL};
        size_t len = lua_lexer_skip(text);
        if (len == 0)
            len = lua_lexer_read(text, &token);
        if (token.kind == TOKEN_STRING && text.ptr[0] != '[')
            translate_string(bytes_of(text.ptr, len), translated);
        else
            buf_put(translated, text.ptr, len);
        text = bytes_of(text.ptr + len, text.len - len);
    }
    return true;
}
