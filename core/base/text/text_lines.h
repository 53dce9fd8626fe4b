/* text_lines.h: the lines of a text file that people edit, such as the configuration or the aclfile. Any thread.
 *
 * A line ends with LF, CR LF or CR. The text is UTF-8 or ASCII, and a byte order mark is skipped. */
#pragma once

#include "core/base/bytes.h"

struct text_lines {
    struct bytes rest; /* the text that is still to be read; set it to start */
    unsigned number;   /* of the line that was read last, from 1 */
};

/* Sets *line_out to the next line, trimmed. Returns false at the end of the text. */
bool text_lines_next(struct text_lines *lines, struct bytes *line_out);

static inline bool text_lines_is_blank(char c) {
    return c == ' ' || (c >= '\t' && c <= '\r');
}

/* Returns `text` without leading and trailing blanks. */
struct bytes text_lines_trim(struct bytes text);

/* Removes the first word, and the blanks before it, from *rest. The word is empty if there is none. */
struct bytes text_lines_take_word(struct bytes *rest);

/* False for a trimmed line that is empty or a comment. */
static inline bool text_lines_has_content(struct bytes line) {
    return line.len != 0 && line.ptr[0] != '#';
}

/* ---- diagnosis; each function returns a static string, or NULL if it finds nothing ---- */

/* Says why the text cannot be read, and how to repair it. Sets *number_out to the first line that shows this. */
const char *text_lines_check_encoding(struct bytes text, unsigned *number_out);

/* Names a character in `word` that looks like a space or an opening quote but is none, and says how to repair it. */
const char *text_lines_find_lookalike(struct bytes word);

/* What to say about a comment that follows other words on its line. */
#define TEXT_LINES_TRAILING_COMMENT                                                                          \
    "'#' starts a comment only at the beginning of a line. Move the comment to its own line"
