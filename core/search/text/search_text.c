/* search_text.c: splits text into words, folds their case, and compares them by edit distance.
 *
 * A query finds a document only if both yield the same bytes for a word, so both pass through this file. For
 * example:
 *
 *     text                  words
 *     Green-Tea, 2 CUPS     green, tea, 2, cups
 *     e\-mail a_b           e-mail, a_b           a backslash makes the next byte a part of the word
 *
 * Only ASCII bytes separate words, so splitting needs no decoding of UTF-8. One table classifies the bytes. The pass
 * that finds the end of a word also collects the classes of its bytes. The usual word, in lower-case ASCII, is
 * therefore returned without a copy.
 *
 *   I1  A word is empty only at the end of the text. Callers stop at the first empty word. */
#include "core/search/text/search_text.h"

#include <utf8proc.h>

enum byte_class { SEPARATOR = 1, ESCAPE = 2, FOLDABLE = 4 };
enum folding { TO_LOWER, TO_LOWER_UNESCAPED, FULL_FOLDING };
enum { UTF8_BYTES_MAX = 4, FOLDED_CODES_MAX = 3, CAPITAL_I_WITH_DOT = 0x130 };

__extension__ static const uint8_t classes[256] = {
    [0 ... '/'] = SEPARATOR,   [':' ... '@'] = SEPARATOR, ['A' ... 'Z'] = FOLDABLE, ['['] = SEPARATOR,
    ['\\'] = ESCAPE,           [']'] = SEPARATOR,         ['^'] = SEPARATOR,        ['`'] = SEPARATOR,
    ['{' ... 127] = SEPARATOR, [128 ... 255] = FOLDABLE,
};

static unsigned class_of(char c) {
    return classes[(uint8_t)c];
}

bool search_text_is_letter(char c) {
    return (class_of(c) & (SEPARATOR | ESCAPE)) == 0;
}

/* Appends the first character in lower case, or an invalid byte as it is. Returns the bytes consumed. */
static size_t fold_character(struct bytes text, enum folding folding, struct buf *out) {
    utf8proc_int32_t code;
    utf8proc_ssize_t len = utf8proc_iterate((const uint8_t *)text.ptr, (utf8proc_ssize_t)text.len, &code);
    if (len < 0) {
        buf_put_char(out, text.ptr[0]);
        return 1;
    }
    utf8proc_int32_t codes[FOLDED_CODES_MAX] = {utf8proc_tolower(code)};
    utf8proc_ssize_t count = 1;
    if (folding == FULL_FOLDING || code == CAPITAL_I_WITH_DOT) /* only its lower case has two characters */
        count = utf8proc_decompose_char(code, codes, FOLDED_CODES_MAX, UTF8PROC_CASEFOLD, NULL);
    for (utf8proc_ssize_t i = 0; i < count && i < FOLDED_CODES_MAX; i++) {
        uint8_t *room = (uint8_t *)buf_room(out, UTF8_BYTES_MAX);
        buf_commit(out, (size_t)utf8proc_encode_char(codes[i], room));
    }
    return (size_t)len;
}

static struct bytes fold_into(struct bytes text, enum folding folding, struct buf *out) {
    out->len = 0;
    for (size_t at = 0; at < text.len;) {
        if (folding == TO_LOWER_UNESCAPED && text.ptr[at] == '\\' && ++at == text.len)
            break;
        char c = text.ptr[at];
        if ((uint8_t)c >= 128) {
            at += fold_character(bytes_of(text.ptr + at, text.len - at), folding, out);
        } else {
            buf_put_char(out, class_of(c) == FOLDABLE ? (char)(c - 'A' + 'a') : c);
            at++;
        }
    }
    return buf_bytes(out);
}

struct bytes search_text_fold(struct bytes text, struct buf *scratch) {
    for (size_t at = 0; at < text.len; at++)
        if (class_of(text.ptr[at]) == FOLDABLE)
            return fold_into(text, TO_LOWER, scratch);
    return text;
}

struct bytes search_text_fold_fully(struct bytes text, struct buf *scratch) {
    return fold_into(text, FULL_FOLDING, scratch);
}

struct bytes search_text_next_word(struct bytes *rest, struct buf *scratch) {
    if (rest->len == 0)
        return BYTES_NONE;
    const char *at = rest->ptr, *end = at + rest->len;
    while (at < end && class_of(*at) == SEPARATOR)
        at++;
    const char *start = at;
    unsigned seen = 0;
    for (; at < end; at++) {
        unsigned class = class_of(*at);
        if (LIKELY(class == 0))
            continue;
        if (class == SEPARATOR)
            break;
        seen |= class;
        if (class == ESCAPE && at + 1 < end)
            at++;
    }
    *rest = bytes_of(at, (size_t)(end - at));
    struct bytes word = bytes_of(start, (size_t)(at - start));
    if (seen != 0)
        word = fold_into(word, TO_LOWER_UNESCAPED, scratch);
    dcheck(word.len != 0 || rest->len == 0); /* I1 */
    return word;
}

/* Returns `text` without its first character. An invalid byte counts as one character. */
static struct bytes skip_character(struct bytes text) {
    if (text.len == 0)
        return text;
    utf8proc_int32_t code;
    utf8proc_ssize_t len = 1;
    if ((uint8_t)text.ptr[0] >= 128)
        len = utf8proc_iterate((const uint8_t *)text.ptr, (utf8proc_ssize_t)text.len, &code);
    size_t skipped = len < 0 ? 1 : (size_t)len;
    return bytes_of(text.ptr + skipped, text.len - skipped);
}

/* True if `edits` turn `b` into `a` or, with `allows_prefix`, into a prefix of `a`. Equal leading characters need no
 * edit. At the first difference, the three recursive calls try a replacement, an insertion and a deletion. */
static bool is_within(struct bytes a, struct bytes b, unsigned edits, bool allows_prefix) {
    if (edits == 0)
        return bytes_equal(allows_prefix && a.len > b.len ? bytes_of(a.ptr, b.len) : a, b);
    while ((a.len != 0 && !allows_prefix) || b.len != 0) {
        struct bytes a_rest = skip_character(a), b_rest = skip_character(b);
        if (!bytes_equal(bytes_of(a.ptr, a.len - a_rest.len), bytes_of(b.ptr, b.len - b_rest.len)))
            return is_within(a_rest, b_rest, edits - 1, allows_prefix) ||
                   is_within(a, b_rest, edits - 1, allows_prefix) ||
                   is_within(a_rest, b, edits - 1, allows_prefix);
        a = a_rest;
        b = b_rest;
    }
    return true;
}

bool search_text_is_near(struct bytes query, struct bytes word, unsigned edits) {
    if (!is_within(query, word, edits, true))
        return false;
    struct bytes last = word;
    while (skip_character(last).len != 0)
        last = skip_character(last);
    return is_within(query, word, edits, false) ||
           is_within(query, bytes_of(word.ptr, word.len - last.len), edits, false);
}
