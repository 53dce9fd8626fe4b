/* config_tokens.c: splits configuration lines into tokens, and quotes tokens for output.
 *
 * redis.conf has one directive per line. Tokens are separated by whitespace and may use C-like double quotes or
 * plain single quotes. A quote may open inside a token (a"b c"), but the closing quote must end the token.
 *
 *   I1  Unquoting never lengthens the input, so one allocation of the line's length holds all tokens and never
 *       moves. */
#include "core/config/config_internal.h"

#include "core/base/mem.h"
#include "core/base/text/text_lines.h"

#include <inttypes.h>

void config__tokens_deinit(struct config__tokens *tokens) {
    DYNARRAY_DEINIT(tokens);
    DYNARRAY_DEINIT(&tokens->unquoted);
    mem_free(tokens->storage);
    *tokens = (struct config__tokens){0};
}

static int hex_digit(char c) {
    if (c >= '0' && c <= '9')
        return c - '0';
    if (c >= 'a' && c <= 'f')
        return c - 'a' + 10;
    if (c >= 'A' && c <= 'F')
        return c - 'A' + 10;
    return -1;
}

/* Decodes the escape sequence at `at`, just after a backslash in double quotes. Returns the bytes consumed. */
static size_t read_escape(struct bytes line, size_t at, char *byte_out) {
    char c = line.ptr[at];
    if (c == 'x' && at + 2 < line.len) {
        int high = hex_digit(line.ptr[at + 1]), low = hex_digit(line.ptr[at + 2]);
        if (high >= 0 && low >= 0) {
            *byte_out = (char)(high * 16 + low);
            return 3;
        }
    }
    static const char letters[] = "nrtba", bytes[] = "\n\r\t\b\a";
    const char *letter = memchr(letters, c, sizeof(letters) - 1);
    *byte_out = letter ? bytes[letter - letters] : c;
    return 1;
}

/* Unquotes the string that opens at *at into *to, advancing both. Returns false if the closing quote is missing or
 * does not end the token. */
static bool read_quoted(struct bytes line, size_t *at, char **to) {
    char quote = line.ptr[*at];
    size_t i = *at + 1;
    while (i < line.len && line.ptr[i] != quote) {
        if (line.ptr[i] == '\\' && i + 1 < line.len && quote == '"') {
            i++;
            i += read_escape(line, i, *to);
            *to += 1;
            continue;
        }
        if (line.ptr[i] == '\\' && i + 1 < line.len && line.ptr[i + 1] == '\'')
            i++;
        *(*to)++ = line.ptr[i++];
    }
    if (i == line.len)
        return false;
    *at = i + 1;
    return *at == line.len || text_lines_is_blank(line.ptr[*at]);
}

bool config__tokens_split_quoted(struct bytes line, struct config__tokens *tokens_out) {
    *tokens_out = (struct config__tokens){.storage = mem_alloc(line.len + 1)};
    char *to = tokens_out->storage; /* I1 */
    size_t at = 0;
    for (;;) {
        while (at < line.len && text_lines_is_blank(line.ptr[at]))
            at++;
        if (at == line.len)
            return true;
        char *begin = to;
        size_t unquoted_len = 0;
        while (at < line.len && !text_lines_is_blank(line.ptr[at])) {
            if (line.ptr[at] == '"' || line.ptr[at] == '\'') {
                if (!read_quoted(line, &at, &to)) {
                    config__tokens_deinit(tokens_out);
                    return false;
                }
                break;
            }
            *to++ = line.ptr[at++];
            unquoted_len++;
        }
        DYNARRAY_PUSH(&tokens_out->unquoted, bytes_of(begin, unquoted_len));
        DYNARRAY_PUSH(tokens_out, bytes_of(begin, (size_t)(to - begin)));
    }
}

void config__tokens_split_spaces(struct bytes text, struct config__tokens *tokens_out) {
    *tokens_out = (struct config__tokens){0};
    if (text.len == 0)
        return;
    size_t begin = 0;
    for (size_t i = 0; i <= text.len; i++)
        if (i == text.len || text.ptr[i] == ' ') {
            DYNARRAY_PUSH(tokens_out, bytes_of(text.ptr + begin, i - begin));
            begin = i + 1;
        }
}

void config__put_memory(struct buf *out, uint64_t bytes) {
    static const char *const units[] = {"", "kb", "mb", "gb"};
    size_t unit = 0;
    while (bytes != 0 && unit + 1 < COUNT_OF(units) && bytes % 1024 == 0) {
        bytes /= 1024;
        unit++;
    }
    buf_printf(out, "%" PRIu64 "%s", bytes, units[unit]);
}
