/* text_lines.c: splits text into lines and words, and recognizes what editors and web pages put into them unseen. */
#include "core/base/text/text_lines.h"

#include <string.h>

#define BYTE_ORDER_MARK "\uFEFF"

static struct bytes text_after(struct bytes text, size_t count) {
    return bytes_of(text.ptr + count, text.len - count);
}

static bool text_starts_with(struct bytes text, const char *prefix) {
    return text.len >= strlen(prefix) && memcmp(text.ptr, prefix, strlen(prefix)) == 0;
}

struct bytes text_lines_trim(struct bytes text) {
    while (text.len != 0 && text_lines_is_blank(text.ptr[0]))
        text = text_after(text, 1);
    while (text.len != 0 && text_lines_is_blank(text.ptr[text.len - 1]))
        text.len--;
    return text;
}

bool text_lines_next(struct text_lines *lines, struct bytes *line_out) {
    struct bytes rest = lines->rest;
    *line_out = BYTES_NONE;
    if (rest.len == 0)
        return false;
    size_t len = 0;
    while (len < rest.len && rest.ptr[len] != '\n' && rest.ptr[len] != '\r')
        len++;
    size_t end_len = text_starts_with(text_after(rest, len), "\r\n") ? 2 : len < rest.len;
    lines->rest = text_after(rest, len + end_len);
    lines->number++;
    struct bytes line = text_lines_trim(bytes_of(rest.ptr, len));
    while (text_starts_with(line, BYTE_ORDER_MARK)) /* on a later line, files have been concatenated */
        line = text_lines_trim(text_after(line, strlen(BYTE_ORDER_MARK)));
    *line_out = line;
    return true;
}

struct bytes text_lines_take_word(struct bytes *rest) {
    if (rest->len == 0)
        return *rest;
    size_t begin = 0;
    while (begin < rest->len && text_lines_is_blank(rest->ptr[begin]))
        begin++;
    size_t end = begin;
    while (end < rest->len && !text_lines_is_blank(rest->ptr[end]))
        end++;
    struct bytes word = bytes_of(rest->ptr + begin, end - begin);
    *rest = text_after(*rest, end);
    return word;
}

const char *text_lines_check_encoding(struct bytes text, unsigned *number_out) {
    struct text_lines lines = {.rest = text};
    *number_out = 1;
    if (text_starts_with(text, "\xff\xfe") || text_starts_with(text, "\xfe\xff"))
        return "The file is in UTF-16. Save it as UTF-8";
    for (struct bytes line; text_lines_next(&lines, &line);) {
        *number_out = lines.number;
        if (text_lines_has_content(line) && memchr(line.ptr, '\0', line.len) != NULL)
            return "The line has a zero byte, so it is in UTF-16 or damaged. Save the file as UTF-8, or "
                   "restore it";
    }
    return NULL;
}

const char *text_lines_find_lookalike(struct bytes word) {
    static const char no_break[] = "The line has a no-break space. Replace it with a plain space";
    static const char typographic[] = "The line has a typographic space. Replace it with a plain space";
    static const char invisible[] = "The line has an invisible character of zero width. Type the line again";
    static const char curly[] =
        "The line has curly quotes. Remove them, or use straight ones in a configuration file";
    /* Ranges of characters. The order of UTF-8 sequences is that of their code points. */
    static const struct {
        const char *first, *last, *why;
    } lookalikes[] = {
        {"\u00A0", "\u00A0", no_break},    {"\u2000", "\u200A", typographic},
        {"\u200B", "\u200B", invisible},   {"\u2018", "\u201F", curly},
        {"\u202F", "\u202F", no_break},    {"\u2060", "\u2060", invisible},
        {"\u3000", "\u3000", typographic}, {BYTE_ORDER_MARK, BYTE_ORDER_MARK, invisible},
    };
    for (size_t at = 0; at < word.len; at++) {
        for (size_t i = 0; i < COUNT_OF(lookalikes); i++) {
            size_t len = strlen(lookalikes[i].first);
            if (word.len - at < len || memcmp(word.ptr + at, lookalikes[i].first, len) < 0 ||
                memcmp(word.ptr + at, lookalikes[i].last, len) > 0)
                continue;
            /* A quote opens a word, or follows the sign of an ACL rule. Elsewhere it is an apostrophe. */
            if (lookalikes[i].why != curly || at == 0 || strchr("><~&", word.ptr[at - 1]) != NULL)
                return lookalikes[i].why;
        }
    }
    return NULL;
}
