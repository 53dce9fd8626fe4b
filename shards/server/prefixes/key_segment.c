/* key_segment.c: classifies bytes with one table.
 *
 * Identifiers often contain separators, as UUIDs, host names and base64 do. So a star does not end at the next
 * separator, but at the next one that the application evidently uses: a *strong* one, or the one before the star. */
#include "shards/server/prefixes/key_segment.h"

enum {
    STEM_BYTES_MIN = 3, /* a hash often begins with fewer letters */
    IDENTIFIER_DIGITS_MIN = 3,
    WORD_BYTES_MAX = 32, /* a longer word is an identifier */
};

enum separator {
    SEPARATOR_NONE,
    SEPARATOR_WEAK,
    SEPARATOR_MEDIUM, /* ends a star at the start of a name that has no strong separator */
    SEPARATOR_STRONG,
};

static enum separator separator_of(char c) {
    static const uint8_t separators[UINT8_MAX + 1] = {
        [':'] = SEPARATOR_STRONG, ['|'] = SEPARATOR_STRONG, ['/'] = SEPARATOR_STRONG,
        ['#'] = SEPARATOR_STRONG, ['{'] = SEPARATOR_STRONG, ['}'] = SEPARATOR_STRONG,
        ['_'] = SEPARATOR_MEDIUM, ['.'] = SEPARATOR_MEDIUM, ['-'] = SEPARATOR_WEAK,
        [','] = SEPARATOR_WEAK,   [';'] = SEPARATOR_WEAK,   [' '] = SEPARATOR_WEAK,
    };
    return (enum separator)separators[(uint8_t)c];
}

static bool is_digit(char c) {
    return c >= '0' && c <= '9';
}

static bool is_letter(char c) {
    return (c | 0x20) >= 'a' && (c | 0x20) <= 'z';
}

struct key_segment key_segment_at(struct bytes name, size_t at) {
    size_t word_at = at;
    while (word_at < name.len && separator_of(name.ptr[word_at]) != SEPARATOR_NONE)
        word_at++;
    size_t end = word_at;
    while (end < name.len && separator_of(name.ptr[end]) == SEPARATOR_NONE)
        end++;
    return (struct key_segment){bytes_after(name, at), word_at - at, end - word_at,
                                end > KEY_SEGMENT_NAME_BYTES};
}

static struct bytes word_of(const struct key_segment *segment) {
    return bytes_of(segment->rest.ptr + segment->lead_len, segment->word_len);
}

/* The number of letters with which the word begins, if a digit follows them; otherwise 0. */
static size_t stem_len(struct bytes word) {
    size_t len = 0;
    while (len < word.len && is_letter(word.ptr[len]))
        len++;
    return len < word.len && is_digit(word.ptr[len]) ? len : 0;
}

bool key_segment_text(const struct key_segment *segment, enum key_segment_form form, struct bytes *text_out) {
    size_t len = segment->lead_len;
    bool exists = true;
    switch (form) {
    case KEY_SEGMENT_WORD:
        len += segment->word_len;
        exists = !segment->is_cut;
        break;
    case KEY_SEGMENT_STEM:
        len += stem_len(word_of(segment));
        exists = len >= segment->lead_len + STEM_BYTES_MIN && len <= KEY_SEGMENT_STEM_BYTES_MAX;
        break;
    case KEY_SEGMENT_LEAD: exists = len > 1; break;
    case KEY_SEGMENT_ANY: len = MIN_OF(len, (size_t)1); break;
    }
    *text_out = bytes_of(segment->rest.ptr, len);
    return exists;
}

/* The offset of the first separator from `at` on that is at least that strong, or is `also`; else the length. */
static size_t find_separator(struct bytes text, size_t at, enum separator strength, char also) {
    while (at < text.len && separator_of(text.ptr[at]) < strength && text.ptr[at] != also)
        at++;
    return at;
}

size_t key_segment_len(const struct key_segment *segment, enum key_segment_form form) {
    struct bytes rest = segment->rest;
    size_t end = segment->lead_len + segment->word_len;
    if (form == KEY_SEGMENT_WORD)
        return end;
    if (segment->lead_len != 0)
        return find_separator(rest, end, SEPARATOR_STRONG,
                              rest.ptr[form == KEY_SEGMENT_ANY ? 0 : segment->lead_len - 1]);
    size_t strong = find_separator(rest, end, SEPARATOR_STRONG, ':');
    return strong < rest.len ? strong : find_separator(rest, end, SEPARATOR_MEDIUM, ':');
}

bool key_segment_is_identifier(const struct key_segment *segment) {
    struct bytes word = word_of(segment);
    size_t digit_count = 0;
    bool is_binary = false;
    for (size_t i = 0; i < word.len; i++) {
        digit_count += is_digit(word.ptr[i]);
        is_binary |= (uint8_t)word.ptr[i] < ' ';
    }
    return is_binary || digit_count >= IDENTIFIER_DIGITS_MIN || word.len > WORD_BYTES_MAX ||
           (word.len != 0 && is_digit(word.ptr[0]));
}

bool key_segment_is_mixed(const struct key_segment *segment) {
    struct bytes word = word_of(segment);
    for (size_t i = 1; i < word.len; i++)
        if (is_digit(word.ptr[i - 1]) && is_letter(word.ptr[i]))
            return true;
    return false;
}

bool key_segment_is_numbered(const struct key_segment *segment) {
    return stem_len(word_of(segment)) >= STEM_BYTES_MIN && !key_segment_is_mixed(segment);
}

bool key_segment_is_fragment(const struct key_segment *segment) {
    return segment->word_len < STEM_BYTES_MIN &&
           key_segment_len(segment, KEY_SEGMENT_ANY) > key_segment_len(segment, KEY_SEGMENT_WORD);
}

bool key_segment_is_plain(const struct key_segment *segment) {
    size_t end = find_separator(segment->rest, segment->lead_len, SEPARATOR_STRONG, ':');
    for (size_t i = segment->lead_len; i < end; i++)
        if (is_digit(segment->rest.ptr[i]))
            return false;
    return true;
}
