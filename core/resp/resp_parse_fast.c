/* resp_parse_fast.c: parses "*2\r\n$3\r\nGET\r\n$3\r\nkey\r\n" with a one-digit count and lengths of up to four digits.
 *
 * As in resp_parse.c, the byte after a CR and the two bytes after an argument are skipped unchecked. */
#include "core/resp/resp_parse_fast.h"

enum { ARRAY_HEADER_BYTES = 4 /* "*3\r\n" */, BULK_BYTES_MIN = 6 /* "$0\r\n\r\n" */ };

ATTR_LINK_INLINE int resp_parse_fast(struct bytes data, struct bytes args[RESP_PARSE_FAST_ARGS_MAX],
                                     size_t *used_out) {
    const char *in = data.ptr;
    const char *end = in + data.len;
    if (data.len < ARRAY_HEADER_BYTES || in[0] != '*' || in[2] != '\r')
        return 0;
    unsigned argc = (unsigned)(unsigned char)in[1] - '0';
    if (UNLIKELY(argc > RESP_PARSE_FAST_ARGS_MAX))
        return 0;
    in += ARRAY_HEADER_BYTES;
    for (struct bytes *arg = args; arg < args + argc; arg++) {
        if (UNLIKELY(end - in < BULK_BYTES_MIN) || UNLIKELY(in[0] != '$'))
            return 0;
        unsigned len = (unsigned)(unsigned char)in[1] - '0';
        if (UNLIKELY(len > 9))
            return 0;
        for (in += 2; *in != '\r'; in++) { /* at most three more digits, within the bounds checked above */
            unsigned digit = (unsigned)(unsigned char)*in - '0';
            if (UNLIKELY(digit > 9 || len == 0 || len > RESP_PARSE_FAST_ARG_BYTES_MAX / 10))
                return 0;
            len = len * 10 + digit;
        }
        in += 2;
        if (UNLIKELY(end - in < (ptrdiff_t)len + 2))
            return 0;
        *arg = bytes_of(in, len);
        in += len + 2;
    }
    *used_out = (size_t)(in - data.ptr);
    return (int)argc;
}
