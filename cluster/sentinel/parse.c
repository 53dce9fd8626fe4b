/* parse.c: text helpers that work on views and never read past them. */
#include "cluster/sentinel/parse.h"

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

bool sentinel_parse_resp(struct bytes *reply, char type, struct bytes *content_out) {
    int64_t len;
    if (!bytes_take_prefix(reply, (char[]){type, '\0'}))
        return false;
    *content_out = bytes_take_field(reply, '\r');
    bytes_take_prefix(reply, "\n");
    if (type != RESP_BULK)
        return true;
    if (!num_parse_range(*content_out, 0, (int64_t)reply->len - 2, &len))
        return false;
    *content_out = bytes_of(reply->ptr, (size_t)len);
    *reply = bytes_of(reply->ptr + len + 2, reply->len - (size_t)len - 2);
    return true;
}
