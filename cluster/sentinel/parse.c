/* parse.c: text helpers that work on views and never read past them. */
#include "cluster/sentinel/parse.h"

#include "core/base/mem.h"

struct bytes sentinel_parse_field(struct bytes *rest, char separator) {
    const char *end = rest->len ? memchr(rest->ptr, separator, rest->len) : NULL;
    struct bytes field = end ? bytes_of(rest->ptr, (size_t)(end - rest->ptr)) : *rest;
    *rest = end ? bytes_of(end + 1, rest->len - field.len - 1) : BYTES_LIT("");
    return field;
}

bool sentinel_parse_prefix(struct bytes *text, const char *prefix) {
    size_t len = strlen(prefix);
    if (text->len < len || memcmp(text->ptr, prefix, len) != 0)
        return false;
    *text = bytes_of(text->ptr + len, text->len - len);
    return true;
}

bool sentinel_is_token(struct bytes text, size_t len_max) {
    if (text.len == 0 || text.len > len_max)
        return false;
    for (size_t i = 0; i < text.len; i++)
        if ((unsigned char)text.ptr[i] <= ' ' || text.ptr[i] == ',' || text.ptr[i] == '\x7f')
            return false;
    return true;
}

bool sentinel_parse_id(struct bytes text, char *id_out) {
    if (!sentinel_is_token(text, SENTINEL_ID_CHARS))
        return false;
    memcpy(id_out, text.ptr, text.len);
    id_out[text.len] = '\0';
    return true;
}

bool sentinel_parse_range(struct bytes text, int64_t min, int64_t max, int64_t *value_out) {
    int64_t value;
    if (!num_parse_int(text, &value) || value < min || value > max)
        return false;
    *value_out = value;
    return true;
}

bool sentinel_parse_resp(struct bytes *reply, char type, struct bytes *content_out) {
    int64_t len;
    if (!sentinel_parse_prefix(reply, (char[]){type, '\0'}))
        return false;
    *content_out = sentinel_parse_field(reply, '\r');
    sentinel_parse_prefix(reply, "\n");
    if (type != RESP_BULK)
        return true;
    if (!sentinel_parse_range(*content_out, 0, (int64_t)reply->len - 2, &len))
        return false;
    *content_out = bytes_of(reply->ptr, (size_t)len);
    *reply = bytes_of(reply->ptr + len + 2, reply->len - (size_t)len - 2);
    return true;
}

char *sentinel_copy_text(struct bytes text) {
    char *copy = mem_zalloc(text.len + 1);
    if (text.len)
        memcpy(copy, text.ptr, text.len);
    return copy;
}
