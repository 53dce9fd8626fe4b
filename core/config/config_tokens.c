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
#include "core/base/text/text_quoted.h"

#include <inttypes.h>

void config__tokens_deinit(struct config__tokens *tokens) {
    DYNARRAY_DEINIT(tokens);
    DYNARRAY_DEINIT(&tokens->unquoted);
    mem_free(tokens->storage);
    *tokens = (struct config__tokens){0};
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
                const char *after = text_quoted_read(line.ptr + at, line.ptr + line.len, &to);
                if (after == NULL) {
                    config__tokens_deinit(tokens_out);
                    return false;
                }
                at = (size_t)(after - line.ptr);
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
