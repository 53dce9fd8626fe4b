/* suggest_text.h: a suggestion or a prefix, together with the form in which it is compared. The limits are those of
 * RediSearch 8.8.0. Thread: any. */
#pragma once

#include "core/base/bytes.h"

enum {
    SUGGEST_TEXT_BYTES_MAX = 512,
    SUGGEST_TEXT_CHARACTERS_MAX = 255,
    SUGGEST_CHARACTER_BYTES_MAX = 4,
    SUGGEST_FOLDED_BYTES_MAX = SUGGEST_TEXT_CHARACTERS_MAX * SUGGEST_CHARACTER_BYTES_MAX,
};

struct suggest_text {
    struct bytes given; /* borrowed; it ends before the first NUL */
    /* One case-folded character for each of `given`, stored in `room`. Each is a complete UTF-8 sequence, also for an
     * invalid byte of `given`, so the byte 0xff never occurs. */
    struct bytes folded;
    unsigned character_count;
    char room[SUGGEST_FOLDED_BYTES_MAX];
};

/* Prepares any bytes for comparison. Returns false if they exceed a limit; the struct is then not usable. */
bool suggest_text_init(struct suggest_text *text, struct bytes given) ATTR_MUST_USE;

/* True if `text` is `other` in lower case. Unlike folding, that keeps a sharp s and a final sigma. A capital sigma may
 * become either small one. Invalid bytes have no case. */
bool suggest_text_is_lower_case_of(struct bytes text, struct bytes other);
