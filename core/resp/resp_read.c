/* resp_read.c: finds the end of a reply.
 *
 * Nesting needs no stack, only a count of pending values. A scalar decrements it, an aggregate decrements it and adds
 * its elements, and an attribute only adds its pairs, because the value it describes still follows.
 *
 *   I1  pending <= remaining bytes. This is checked whenever elements are added, so a huge declared length can neither
 *       overflow nor waste time. */
#include "core/resp/resp_read.h"

#include "core/base/num.h"
#include "core/resp/resp.h"

/* The framing that follows a type byte. */
enum reply_shape {
    SHAPE_NONE,      /* invalid type byte */
    SHAPE_LINE,      /* the value is the line itself */
    SHAPE_TEXT,      /* a length, then that many bytes and CR LF */
    SHAPE_LIST,      /* a count, then that many values */
    SHAPE_PAIRS,     /* a count, then twice as many values */
    SHAPE_ATTRIBUTE, /* pairs that precede a value */
};

static enum reply_shape shape_of(char type) {
    switch (type) {
    case RESP_SIMPLE:
    case RESP_FAILURE:
    case RESP_INT:
    case RESP_NULL:
    case RESP_BOOL:
    case RESP_DOUBLE:
    case RESP_BIGNUM: return SHAPE_LINE;
    case RESP_BULK:
    case RESP_BLOB_ERROR:
    case RESP_VERBATIM: return SHAPE_TEXT;
    case RESP_ARRAY:
    case RESP_SET:
    case RESP_PUSH: return SHAPE_LIST;
    case RESP_MAP: return SHAPE_PAIRS;
    case RESP_ATTRIBUTE: return SHAPE_ATTRIBUTE;
    default: return SHAPE_NONE;
    }
}

/* Reads the line at `at`, without its type byte and CRLF. Returns the offset after it, 0 if it is incomplete, or
 * RESP_REPLY_BROKEN for a bare CR. */
static size_t read_line(struct bytes data, size_t at, struct bytes *content_out) {
    *content_out = BYTES_NONE;
    const char *cr = memchr(data.ptr + at, '\r', data.len - at);
    if (!cr || cr + 1 == data.ptr + data.len)
        return 0;
    if (cr[1] != '\n')
        return RESP_REPLY_BROKEN;
    size_t cr_at = (size_t)(cr - data.ptr);
    *content_out = bytes_of(data.ptr + at + 1, cr_at - at - 1);
    return cr_at + 2;
}

/* Fast path: the size of a complete, canonical bulk string at the start of `data`, otherwise 0. */
static size_t skip_bulk(struct bytes data) {
    enum { DIGITS_MAX = 9 };
    size_t at = 1;
    size_t length = 0;
    if (data.len < sizeof "$0\r\n\r\n" - 1 || data.ptr[0] != RESP_BULK)
        return 0;
    for (unsigned digit; at <= DIGITS_MAX && (digit = (unsigned)(unsigned char)data.ptr[at] - '0') <= 9;
         at++) {
        length = length * 10 + digit;
        if (at + 1 == data.len)
            return 0;
    }
    size_t end = at + 2 + length + 2;
    if (at == 1 || (data.ptr[1] == '0' && at != 2) || end > data.len ||
        memcmp(data.ptr + at, "\r\n", 2) != 0 || memcmp(data.ptr + end - 2, "\r\n", 2) != 0)
        return 0;
    return end;
}

size_t resp_reply_skip(struct bytes data) {
    size_t at = skip_bulk(data);
    if (LIKELY(at != 0))
        return at;
    uint64_t pending = 1;
    while (pending != 0) {
        if (at == data.len)
            return 0;
        enum reply_shape shape = shape_of(data.ptr[at]);
        if (shape == SHAPE_NONE)
            return RESP_REPLY_BROKEN;
        bool is_nullable = data.ptr[at] == RESP_BULK || data.ptr[at] == RESP_ARRAY;
        struct bytes content;
        size_t next = read_line(data, at, &content);
        if (next == 0 || next == RESP_REPLY_BROKEN)
            return next;
        at = next;
        pending -= shape != SHAPE_ATTRIBUTE;
        if (shape == SHAPE_LINE)
            continue;

        int64_t length;
        if (!num_parse_int(content, &length) || length < (is_nullable ? -1 : 0))
            return RESP_REPLY_BROKEN;
        if (length == -1)
            continue;
        size_t left = data.len - at;
        if ((uint64_t)length > left)
            return 0;
        if (shape == SHAPE_TEXT) {
            if (left - (size_t)length < 2)
                return 0;
            at += (size_t)length;
            if (memcmp(data.ptr + at, "\r\n", 2) != 0)
                return RESP_REPLY_BROKEN;
            at += 2;
        } else {
            pending += (uint64_t)length * (shape == SHAPE_LIST ? 1 : 2);
            if (pending > left) /* I1 */
                return 0;
        }
    }
    return at;
}
