/* regex.h: regular expressions over bytes, in the dialect of Redis's ARGREP, with bounded work and memory.
 *
 * The dialect is POSIX extended syntax with \d \s \w and their negations, \b \B \< \>, \xHH, \Q...\E, lazy repetition,
 * (?:...), (?i) and (?#...). There are no back references. Not thread-safe. */
#pragma once

#include "core/base/bytes.h"

enum { REGEX_ERROR_MAX = 160 };

struct regex;

/* Gives the compiled pattern. Returns NULL if it is invalid, with a message in `why_out`, which is otherwise empty. */
struct regex *regex_new(struct bytes pattern, bool is_caseless, char why_out[REGEX_ERROR_MAX]);

/* Gives a pattern for UTF-8 text, or NULL if it is invalid. This dialect is what Perl and Rust have in common, which
 * includes I-Regexp (RFC 9485): no back references, lookaround or recursion. A dot matches neither CR nor LF. With
 * `is_whole` it must match all of the text. Compiling costs steps, as in regex_search; NULL if they run out. Large
 * counts of repetitions and long lists in brackets make each step of a search count as several. */
struct regex *regex_new_unicode(struct bytes pattern, bool is_whole, uint64_t *steps_left);

/* NULL is allowed. */
void regex_free(struct regex *regex);

/* True if a part of `text` matches. Each pattern item tried and each byte passed costs one of *steps_left. If the
 * steps or the memory for backtracking run out, returns false and sets it to 0. */
bool regex_search(struct regex *regex, struct bytes text, uint64_t *steps_left);
