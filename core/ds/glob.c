/* glob.c: pattern matching without recursion.
 *
 * Every element except '*' consumes exactly one byte. After a mismatch it is therefore enough to backtrack to the last
 * '*' and let it consume one more byte: extending an earlier '*' would only leave less text. All patterns
 * cost O(pattern * text) instead of exponential time.
 *
 * These edge cases match Redis:
 *   - a match that needs more than GLOB_STARS_MAX stars fails;
 *   - only the empty pattern matches the empty string, not "*";
 *   - in "[a-]" the ']' is the end of the range, and the class continues;
 *   - an unclosed class ends with the pattern: "[" matches nothing and "[^" any byte;
 *   - ranges compare signed chars; GLOB_NOCASE folds ranges but not escaped bytes in a class. */
#include "core/ds/glob.h"

static int fold_case(char c, bool nocase) {
    int value = (signed char)c; /* NOLINT(bugprone-signed-char-misuse): see the ranges above */
    return nocase && value >= 'A' && value <= 'Z' ? value + ('a' - 'A') : value;
}

static bool in_range(char low, char high, char c, bool nocase) {
    bool is_reversed = fold_case(low, false) > fold_case(high, false);
    int from = fold_case(is_reversed ? high : low, nocase);
    int to = fold_case(is_reversed ? low : high, nocase);
    int value = fold_case(c, nocase);
    return value >= from && value <= to;
}

/* Matches the class that begins at pattern[at] == '[' against `c`; *next_out is the position after it. */
static bool match_class(struct bytes pattern, size_t at, char c, bool nocase, size_t *next_out) {
    const char *p = pattern.ptr;
    bool is_hit = false;
    at++;
    bool is_inverted = at < pattern.len && p[at] == '^';
    at += is_inverted;
    while (at < pattern.len && p[at] != ']') {
        size_t left = pattern.len - at;
        if (p[at] == '\\' && left >= 2) {
            is_hit |= p[at + 1] == c;
            at += 2;
        } else if (left >= 3 && p[at + 1] == '-') {
            is_hit |= in_range(p[at], p[at + 2], c, nocase);
            at += 3;
        } else {
            is_hit |= fold_case(p[at], nocase) == fold_case(c, nocase);
            at++;
        }
    }
    *next_out = at < pattern.len ? at + 1 : at;
    return is_hit != is_inverted;
}

/* Matches the element at pattern[at], which is not '*', against `c`; *next_out is the position after it. */
static bool match_one(struct bytes pattern, size_t at, char c, bool nocase, size_t *next_out) {
    switch (pattern.ptr[at]) {
    case '?': *next_out = at + 1; return true;
    case '[': return match_class(pattern, at, c, nocase, next_out);
    case '\\':
        if (at + 1 < pattern.len)
            at++;
        break;
    default: break;
    }
    *next_out = at + 1;
    return fold_case(pattern.ptr[at], nocase) == fold_case(c, nocase);
}

/* Returns the position after the run of '*' at pattern[at]. Each star after the first costs one unit of work. The
 * caller notices at its next budget_spend if the budget has ended. */
static size_t skip_stars(struct bytes pattern, size_t at, struct budget *budget) {
    size_t end = at;
    while (end < pattern.len && pattern.ptr[end] == '*')
        end++;
    if (end - at > 1)
        (void)budget_spend(budget, (int64_t)(end - at - 1));
    return end;
}

bool glob_match_spending(struct bytes pattern, struct bytes text, enum glob_flags flags,
                         struct budget *budget) {
    const bool nocase = flags == GLOB_NOCASE;
    if (text.len == 0)
        return pattern.len == 0;

    size_t at = 0;             /* offset in the pattern */
    size_t done = 0;           /* bytes of the text that are matched */
    size_t star_at = SIZE_MAX; /* pattern offset after the last '*', if any */
    size_t star_done = 0;      /* text offset at which that '*' currently ends */
    unsigned stars = 0;        /* runs of '*' so far */
    while (done < text.len) {
        if (at < pattern.len && pattern.ptr[at] == '*') {
            at = skip_stars(pattern, at, budget);
            star_at = at;
            star_done = done;
            if (at == pattern.len)
                return true;
            if (++stars > GLOB_STARS_MAX)
                return false;
            continue;
        }
        size_t next = at + 1;
        bool is_match = at < pattern.len && match_one(pattern, at, text.ptr[done], nocase, &next);
        if (!budget_spend(budget, (int64_t)(next - at)))
            return false;
        if (is_match) {
            at = next;
            done++;
        } else if (star_at != SIZE_MAX) {
            at = star_at;
            done = ++star_done;
        } else {
            return false;
        }
    }
    return skip_stars(pattern, at, budget) == pattern.len;
}

bool glob_match_within(struct bytes pattern, struct bytes text, enum glob_flags flags, uint64_t *steps_left) {
    /* The budget gets one extra unit, because a budget ends as soon as its last unit is spent. */
    struct budget budget = budget_fixed(*steps_left < INT64_MAX ? (int64_t)*steps_left + 1 : INT64_MAX);
    bool is_match = glob_match_spending(pattern, text, flags, &budget);
    *steps_left = budget_has_ended(&budget) ? 0 : *steps_left - (uint64_t)budget_spent(&budget);
    return is_match && !budget_has_ended(&budget);
}

bool glob_match(struct bytes pattern, struct bytes text, enum glob_flags flags) {
    return glob_match_spending(pattern, text, flags, BUDGET_UNLIMITED);
}

bool glob_is_literal(struct bytes pattern) {
    for (size_t i = 0; i < pattern.len; i++)
        if (strchr("*?[\\", pattern.ptr[i]) && pattern.ptr[i] != '\0')
            return false;
    return true;
}
