/* glob.h: glob-style pattern matching, as used by KEYS, SCAN, PSUBSCRIBE and CONFIG GET.
 *
 *   *        any bytes, also none            [abc]  one of these bytes; ']' ends the class
 *   ?        any one byte                    [a-z]  a range; [z-a] means the same
 *   \x       the byte x itself               [^..]  any byte but these; \x escapes inside a class too
 *
 * Edge cases follow Redis: only the empty pattern matches the empty string, an unclosed class ends with the pattern,
 * and a trailing '\' is literal. Pure, with no allocation or recursion. Worst case O(pattern * text). */
#pragma once

#include "core/base/budget.h"
#include "core/base/bytes.h"

enum { GLOB_STARS_MAX = 1000 }; /* limit on runs of '*' in one match; see glob.c */

enum glob_flags { GLOB_CASE = 0, GLOB_NOCASE = 1 };

/* True if all of `text` matches all of `pattern`. */
bool glob_match(struct bytes pattern, struct bytes text, enum glob_flags flags) ATTR_PURE;

/* glob_match for untrusted patterns on long strings. Each pattern byte examined costs one unit of work. The result
 * means nothing if the budget has ended. */
bool glob_match_spending(struct bytes pattern, struct bytes text, enum glob_flags flags,
                         struct budget *budget);

/* glob_match_spending for a caller that counts steps instead of using a budget. Each pattern byte examined subtracts
 * one from *steps_left. If the steps run out, it returns false and sets *steps_left to 0. */
bool glob_match_within(struct bytes pattern, struct bytes text, enum glob_flags flags, uint64_t *steps_left);

/* True if the pattern has no special byte, so that it matches exactly its own text. */
bool glob_is_literal(struct bytes pattern) ATTR_PURE;
