/* suggest_text.c: folds the case of suggestions.
 *
 * Unlike the words of an index, which are converted to lower case, a suggestion keeps its number of characters. Each
 * becomes the first character of its Unicode case folding, as in RediSearch: a sharp s becomes one "s". */
#include "core/types/suggest/suggest_text.h"

#include <utf8proc.h>

/* An invalid byte becomes this code point plus its value: a surrogate, which no valid text has. */
enum { INVALID_BYTE_BASE = 0xdc00, FOLDING_CODES_MAX = 4 };

bool suggest_text_init(struct suggest_text *text, struct bytes given) {
    size_t at = 0, len = 0;
    if (given.len > SUGGEST_TEXT_BYTES_MAX)
        return false;
    for (text->character_count = 0; at < given.len && given.ptr[at] != '\0'; text->character_count++) {
        if (text->character_count == SUGGEST_TEXT_CHARACTERS_MAX)
            return false;
        const uint8_t *from = (const uint8_t *)given.ptr + at;
        utf8proc_int32_t code, folding[FOLDING_CODES_MAX] = {INVALID_BYTE_BASE + *from};
        utf8proc_ssize_t used = utf8proc_iterate(from, (utf8proc_ssize_t)(given.len - at), &code);
        if (used > 0)
            utf8proc_decompose_char(code, folding, FOLDING_CODES_MAX, UTF8PROC_CASEFOLD, NULL);
        len += (size_t)utf8proc_encode_char(folding[0], (uint8_t *)text->room + len);
        at += used > 0 ? (size_t)used : 1;
    }
    text->given = bytes_of(given.ptr, at);
    text->folded = bytes_of(text->room, len);
    return true;
}

bool suggest_text_is_lower_case(struct bytes text) {
    for (size_t at = 0; at < text.len;) {
        const uint8_t *from = (const uint8_t *)text.ptr + at;
        utf8proc_int32_t code;
        utf8proc_ssize_t used = utf8proc_iterate(from, (utf8proc_ssize_t)(text.len - at), &code);
        if (used > 0 && utf8proc_tolower(code) != code)
            return false;
        at += used > 0 ? (size_t)used : 1;
    }
    return true;
}
