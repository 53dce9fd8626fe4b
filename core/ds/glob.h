/* glob.h: glob-style pattern matching, as used by KEYS, SCAN, PSUBSCRIBE and CONFIG GET.
 *
 *   *        any bytes, also none            [abc]  one of these bytes; ']' ends the class
 *   ?        any one byte                    [a-z]  a range; [z-a] means the same
 *   \x       the byte x itself               [^..]  any byte but these; \x escapes inside a class too
 *
 * Edge cases follow Redis: only the empty pattern matches the empty string, an unclosed class ends with the pattern,
 * and a trailing '\' is literal.
 *
 * A match costs O(pattern + text) if glob_is_linear accepts the pattern, and O(pattern * text) otherwise. So a command
 * that takes a pattern must refuse the other kind, unless it limits the work or its texts are short. Any thread. */
#pragma once

#include "core/base/budget.h"
#include "core/base/bytes.h"

enum {
    GLOB_STARS_MAX = 1000,  /* limit on runs of '*' in one match; see glob.c */
    GLOB_SEGMENT_MAX = 256, /* see glob_is_linear; a multiple of 64, which two error messages name */
};

/* GLOB_UTF8 is like GLOB_CASE, but '?' also takes the continuation bytes of a character. A match is then not linear. */
enum glob_flags { GLOB_CASE = 0, GLOB_NOCASE = 1, GLOB_UTF8 = 2 };

/* True if all of `text` matches all of `pattern`. */
bool glob_match(struct bytes pattern, struct bytes text, enum glob_flags flags);

/* glob_match for many or long texts. Each byte examined costs about one unit of work. The result
 * means nothing if the budget has ended. */
bool glob_match_spending(struct bytes pattern, struct bytes text, enum glob_flags flags,
                         struct budget *budget);

/* glob_match_spending for a caller that counts steps instead of using a budget. Each unit of work subtracts
 * one from *steps_left. If the steps run out, it returns false and sets *steps_left to 0. */
bool glob_match_within(struct bytes pattern, struct bytes text, enum glob_flags flags, uint64_t *steps_left);

/* False if a part between two '*' has more than GLOB_SEGMENT_MAX elements, and one of them is '?' or a class. */
bool glob_is_linear(struct bytes pattern) ATTR_PURE;

/* True if the pattern has no special byte, so that it matches exactly its own text. */
bool glob_is_literal(struct bytes pattern) ATTR_PURE;
