/* lua_escapes.c: tokenizes only scripts that contain a backslash, and leaves comments and long strings
 * unchanged. */
#include "core/script/lua_escapes.h"

#include "core/script/lua_words.h"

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

static void mend_string(struct bytes text, struct buf *mended) {
    for (size_t i = 0; i < text.len; i++) {
        if (text.ptr[i] == '\\' && i + 1 < text.len) {
            i++;
            if (is_escape(text.ptr[i]))
                buf_put_char(mended, '\\');
        }
        buf_put_char(mended, text.ptr[i]);
    }
}

bool lua_escapes_mend(struct bytes text, struct buf *mended) {
    if (LIKELY(!has_any(text)))
        return false;
    while (text.len != 0) {
        struct lua_word word = {.kind = WORD_SIGN};
        size_t len = lua_words_skip(text);
        if (len == 0)
            len = lua_words_read(text, &word);
        if (word.kind == WORD_STRING && text.ptr[0] != '[')
            mend_string(bytes_of(text.ptr, len), mended);
        else
            buf_put(mended, text.ptr, len);
        text = bytes_of(text.ptr + len, text.len - len);
    }
    return true;
}
