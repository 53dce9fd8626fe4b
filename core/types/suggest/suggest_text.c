/* suggest_text.c: folds the case of suggestions.
 *
 * Unlike the words of an index, which are converted to lower case, a suggestion keeps its number of characters. Each
 * becomes the first character of its Unicode case folding, as in RediSearch: a sharp s becomes one "s". */
#include "core/types/suggest/suggest_text.h"

#include <utf8proc.h>

/* An invalid byte becomes this code point plus its value: a surrogate, which no valid text has. */
enum { INVALID_BYTE_BASE = 0xdc00, FOLDING_CODES_MAX = 4 };

enum { CAPITAL_SIGMA = 0x3a3, FINAL_SIGMA = 0x3c2 };

/* Returns the character at the offset *at, and advances that. */
static utf8proc_int32_t read_code(struct bytes text, size_t *at) {
    const uint8_t *from = (const uint8_t *)text.ptr + *at;
    utf8proc_int32_t code;
    utf8proc_ssize_t used = utf8proc_iterate(from, (utf8proc_ssize_t)(text.len - *at), &code);
    *at += used > 0 ? (size_t)used : 1;
    return used > 0 ? code : INVALID_BYTE_BASE + *from;
}

bool suggest_text_init(struct suggest_text *text, struct bytes given) {
    size_t at = 0, len = 0;
    if (given.len > SUGGEST_TEXT_BYTES_MAX)
        return false;
    for (text->character_count = 0; at < given.len && given.ptr[at] != '\0'; text->character_count++) {
        if (text->character_count == SUGGEST_TEXT_CHARACTERS_MAX)
            return false;
        utf8proc_int32_t folding[FOLDING_CODES_MAX] = {read_code(given, &at)};
        utf8proc_decompose_char(folding[0], folding, FOLDING_CODES_MAX, UTF8PROC_CASEFOLD, NULL);
        len += (size_t)utf8proc_encode_char(folding[0], (uint8_t *)text->room + len);
    }
    text->given = bytes_of(given.ptr, at);
    text->folded = bytes_of(text->room, len);
    return true;
}

bool suggest_text_is_lower_case_of(struct bytes text, struct bytes other) {
    size_t at = 0, other_at = 0;
    while (at < text.len && other_at < other.len) {
        utf8proc_int32_t code = read_code(text, &at), other_code = read_code(other, &other_at);
        if (code != utf8proc_tolower(other_code) && !(code == FINAL_SIGMA && other_code == CAPITAL_SIGMA))
            return false;
    }
    return at == text.len && other_at == other.len;
}
