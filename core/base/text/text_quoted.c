/* text_quoted.c: reads a quoted string in one pass, without allocating. */
#include "core/base/text/text_quoted.h"

#include "core/base/text/text_lines.h"

#include <string.h>

static int hex_value(char c) {
    if (c >= '0' && c <= '9')
        return c - '0';
    if (c >= 'a' && c <= 'f')
        return c - 'a' + 10;
    if (c >= 'A' && c <= 'F')
        return c - 'A' + 10;
    return -1;
}

/* Decodes one byte or escape sequence inside double quotes. Returns the number of bytes consumed. */
static size_t unescape(const char *in, const char *end, char *byte_out) {
    if (end - in >= 4 && in[0] == '\\' && in[1] == 'x' && hex_value(in[2]) >= 0 && hex_value(in[3]) >= 0) {
        *byte_out = (char)(hex_value(in[2]) * 16 + hex_value(in[3]));
        return 4;
    }
    if (in[0] != '\\' || end - in < 2) {
        *byte_out = in[0];
        return 1;
    }
    static const char letters[] = "nrtba", bytes[] = "\n\r\t\b\a";
    const char *letter = memchr(letters, in[1], sizeof letters - 1);
    *byte_out = letter != NULL ? bytes[letter - letters] : in[1];
    return 2;
}

const char *text_quoted_read(const char *in, const char *end, char **out) {
    const char quote = *in++;
    while (in < end && *in != quote) {
        if (quote == '"') {
            in += unescape(in, end, (*out)++);
        } else {
            in += in[0] == '\\' && end - in >= 2 && in[1] == '\'';
            *(*out)++ = *in++;
        }
    }
    if (in == end || (in + 1 < end && !text_lines_is_blank(in[1])))
        return NULL;
    return in + 1;
}
