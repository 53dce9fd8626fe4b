/* regex.h: regular expressions over bytes, in the dialect of Redis's ARGREP, with bounded work and memory.
 *
 * The dialect is POSIX extended syntax with \d \s \w and their negations, \b \B \< \>, \xHH, \Q...\E, lazy repetition,
 * (?:...), (?i) and (?#...). There are no back references. Not thread-safe. */
#pragma once

#include "core/base/budget.h"
#include "core/base/bytes.h"

enum {
    REGEX_ERROR_MAX = 160,
    REGEX_STEP_WORK = 20, /* estimated nanoseconds */
};

struct regex;

/* Gives the compiled pattern. Returns NULL if it is invalid, with a message in `why_out`, which is otherwise empty. */
struct regex *regex_new(struct bytes pattern, bool is_caseless, char why_out[REGEX_ERROR_MAX]);

/* Gives a compiled pattern for UTF-8 text, or NULL if the pattern is invalid. This function has a dialect of its own:
 * what Perl and Rust have in common, which includes I-Regexp (RFC 9485). It has no back references, lookaround or
 * recursion, and a dot matches neither CR nor LF. With `is_whole`, the pattern must match all of the text.
 *
 * Compiling subtracts from *steps_left, as regex_search does, and returns NULL if the steps run out. Large repetition
 * counts and long lists in brackets make each step of a later search count as several. */
struct regex *regex_new_unicode(struct bytes pattern, bool is_whole, uint64_t *steps_left);

/* NULL is allowed. */
void regex_free(struct regex *regex);

/* The memory that the pattern holds, which a search can change; 0 for NULL. */
size_t regex_bytes(const struct regex *regex);

/* True if a part of `text` matches. Each pattern item tried and each byte passed subtracts one step from *steps_left.
 * Each step is also spent from `budget`. If the steps, the budget or the memory for backtracking run out, it returns
 * false and sets *steps_left to 0. */
bool regex_search(struct regex *regex, struct bytes text, uint64_t *steps_left, struct budget *budget);
