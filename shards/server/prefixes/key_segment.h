/* key_segment.h: splits the name of a key into *segments*. Pure functions.
 *
 * A segment is a run of separators, the *lead*, and the *word* after it. Either may be empty:
 *
 *     user:123:profile     user  :123  :profile
 *     {cart}::7            {cart  }::7
 *
 * A pattern can describe a segment in up to four *forms*. For `::order123` they are `::order123`, `::order*`, `::*` and
 * `:*`. The *text* of a form is the part before its star. */
#pragma once

#include "core/base/bytes.h"
#include "core/base/min_max.h"

enum {
    KEY_SEGMENT_NAME_BYTES = 128,    /* later bytes of a key are in no word */
    KEY_SEGMENT_STEM_BYTES_MAX = 63, /* of the text of a stem */
};

/* The most specific form comes first. */
enum key_segment_form {
    KEY_SEGMENT_WORD,
    KEY_SEGMENT_STEM, /* the letters before a digit, and a star */
    KEY_SEGMENT_LEAD, /* several separators, and a star */
    KEY_SEGMENT_ANY,  /* the first separator if there is one, and a star */
};

enum { KEY_SEGMENT_FORM_COUNT = KEY_SEGMENT_ANY + 1 };

struct key_segment {
    struct bytes rest; /* the name from the start of the segment on */
    size_t lead_len, word_len;
    bool is_cut; /* the word may go on beyond KEY_SEGMENT_NAME_BYTES */
};

/* Borrows the part of a key that decides on its group. */
static inline struct bytes key_segment_name(struct bytes key) {
    return bytes_of(key.ptr, MIN_OF(key.len, (size_t)KEY_SEGMENT_NAME_BYTES + 1));
}

/* The segment that begins at offset `at` of a key_segment_name. */
struct key_segment key_segment_at(struct bytes name, size_t at);

/* Borrows the text of a form. Returns false if the segment has no such form; each has KEY_SEGMENT_ANY. */
bool key_segment_text(const struct key_segment *segment, enum key_segment_form form, struct bytes *text_out);

/* The number of bytes that a form covers, which is not 0 unless the name has ended. A star may cover several segments,
 * such as those of a UUID. */
size_t key_segment_len(const struct key_segment *segment, enum key_segment_form form);

/* True if the word looks like a number, a hash or binary data. */
bool key_segment_is_identifier(const struct key_segment *segment);

/* True if a letter follows a digit in the word, as in most random identifiers. */
bool key_segment_is_mixed(const struct key_segment *segment);

/* True if the word is a stem and a number, such as `item7`. */
bool key_segment_is_numbered(const struct key_segment *segment);

/* True if the word is so short that random identifiers share it by chance, and a star would cover more: the `a` of
 * `sess:a-Zm9v`. */
bool key_segment_is_fragment(const struct key_segment *segment);

/* True if there is no digit before the next strong separator: in `:mail-queue:7`, but not in `-face-4b1d`. */
bool key_segment_is_plain(const struct key_segment *segment);
