/* resp_lookahead.c: parses "*3\r\n$3\r\nSET\r\n$7\r\nthe-key\r\n..." as far as the key. */
#include "core/resp/resp_lookahead.h"

enum { LOOKAHEAD_DIGITS_MAX = 3 };

/* Parses `mark`, up to three digits and CRLF at *at, and advances *at. Returns the number, or -1 on a mismatch. */
static int parse_header(struct bytes data, size_t *at, char mark) {
    size_t i = *at;
    if (i >= data.len || data.ptr[i] != mark)
        return -1;
    int value = 0;
    size_t last = ++i + LOOKAHEAD_DIGITS_MAX;
    for (; i < data.len && i < last && data.ptr[i] >= '0' && data.ptr[i] <= '9'; i++)
        value = value * 10 + (data.ptr[i] - '0');
    if (i + 1 >= data.len || data.ptr[i] != '\r')
        return -1;
    *at = i + 2;
    return value;
}

struct bytes resp_lookahead_key(struct bytes data) {
    size_t at = 0;
    if (parse_header(data, &at, '*') < 2)
        return BYTES_NONE;
    int name_len = parse_header(data, &at, '$');
    if (name_len < 0)
        return BYTES_NONE;
    at += (size_t)name_len + 2;
    int key_len = parse_header(data, &at, '$');
    if (key_len < 0 || at + (size_t)key_len > data.len)
        return BYTES_NONE;
    return bytes_of(data.ptr + at, (size_t)key_len);
}
