/* resp_parse_fast.c: parses "*2\r\n$3\r\nGET\r\n$3\r\nkey\r\n" with a one-digit count and lengths of up to four digits.
 *
 * As in resp_parse.c, the two bytes after an argument are skipped unchecked, and so is the LF after a long length.
 * Positions are negative offsets from the end of the input, so one comparison per argument checks the bounds. */
#include "core/resp/resp_parse_fast.h"

enum { SHORT_LINE_BYTES = 4 /* "*3\r\n" */, BULK_BYTES_MIN = 6 /* "$0\r\n\r\n" */ };

static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "a line is read as a little endian integer");

/* Returns the digit in a line such as "*3\r\n", given the same line with the digit 0 as `zero_line`. For a line that
 * differs from `zero_line` in any other way, the result is more than 9. */
static inline uint32_t short_line_digit(const char *line, const char zero_line[SHORT_LINE_BYTES]) {
    uint32_t word, zero;
    memcpy(&word, line, sizeof word);
    memcpy(&zero, zero_line, sizeof zero);
    return (word - zero) >> 8 | (word - zero) << 24;
}

static inline size_t digit_of(char c) {
    return (size_t)(unsigned char)c - '0';
}

/* Parses a length of two to four digits, reading at most BULK_BYTES_MIN bytes. Returns the size of its line, or 0. */
static inline ptrdiff_t parse_long_length(const char *line, size_t *len_out) {
    size_t first = digit_of(line[1]), second = digit_of(line[2]);
    if (UNLIKELY(line[0] != '$') || UNLIKELY(first == 0 || first > 9) || UNLIKELY(second > 9))
        return 0;
    *len_out = first * 10 + second;
    ptrdiff_t at = 3;
    for (; UNLIKELY(line[at] != '\r'); at++) {
        if (digit_of(line[at]) > 9 || *len_out > RESP_PARSE_FAST_ARG_BYTES_MAX / 10)
            return 0;
        *len_out = *len_out * 10 + digit_of(line[at]);
    }
    return at + 2;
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
        ptrdiff_t line_bytes = len <= 9 ? SHORT_LINE_BYTES : parse_long_length(end + at, &len);
        if (UNLIKELY(line_bytes == 0))
            return 0;
        at += line_bytes;
        *arg = bytes_of(end + at, len);
        at += (ptrdiff_t)len + 2;
    } while (++arg != args + argc);
    if (UNLIKELY(at > 0))
        return 0;
    *used_out = data.len + (size_t)at;
    return (int)argc;
}
