/* resp_parse_fast.c: parses "*2\r\n$3\r\nGET\r\n$3\r\nkey\r\n" with a one-digit count and lengths of up to four digits.
 *
 * As in resp_parse.c, the two bytes after an argument are skipped unchecked, and so is the LF after a long length.
 * Positions are negative offsets from the end of the input, so one comparison per argument checks the bounds. */
#include "core/resp/resp_parse_fast.h"

enum { SHORT_LINE_BYTES = 4 /* "*3\r\n" */, BULK_BYTES_MIN = 6 /* "$0\r\n\r\n" */ };

_Static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "a line is read as a little endian integer");

/* The digit of a line that equals `zero_line` but for its second byte. More than 9 for any other line. */
static inline uint32_t short_line_digit(const char *line, const char zero_line[SHORT_LINE_BYTES]) {
    uint32_t word, zero;
    memcpy(&word, line, sizeof word);
    memcpy(&zero, zero_line, sizeof zero);
    return (word - zero) >> 8 | (word - zero) << 24;
}

static inline size_t digit_of(char c) {
    return (size_t)(unsigned char)c - '0';
}

/* Parses a length of two to four digits, reading at most BULK_BYTES_MIN bytes, and advances *at past its line. */
static inline bool parse_long_length(const char *end, ptrdiff_t *at, size_t *len_out) {
    size_t len = digit_of(end[*at + 1]);
    if (UNLIKELY(end[*at] != '$' || len == 0 || len > 9))
        return false;
    *at += 2;
    do {
        size_t digit = digit_of(end[*at]);
        if (UNLIKELY(digit > 9 || len > RESP_PARSE_FAST_ARG_BYTES_MAX / 10))
            return false;
        len = len * 10 + digit;
    } while (end[++*at] != '\r');
    *at += 2;
    *len_out = len;
    return true;
}

ATTR_LINK_INLINE int resp_parse_fast(struct bytes data, struct bytes args[RESP_PARSE_FAST_ARGS_MAX],
                                     size_t *used_out) {
    if (data.len < SHORT_LINE_BYTES)
        return 0;
    uint32_t argc = short_line_digit(data.ptr, "*0\r\n");
    if (UNLIKELY(argc == 0 || argc > RESP_PARSE_FAST_ARGS_MAX))
        return 0;
    const char *end = data.ptr + data.len;
    ptrdiff_t at = SHORT_LINE_BYTES - (ptrdiff_t)data.len;
    struct bytes *arg = args;
    do {
        if (UNLIKELY(at > -BULK_BYTES_MIN))
            return 0;
        size_t len = short_line_digit(end + at, "$0\r\n");
        if (len <= 9)
            at += SHORT_LINE_BYTES;
        else if (!parse_long_length(end, &at, &len))
            return 0;
        *arg = bytes_of(end + at, len);
        at += (ptrdiff_t)len + 2;
    } while (++arg != args + argc);
    *used_out = data.len + (size_t)at;
    return LIKELY(at <= 0) ? (int)argc : 0;
}
