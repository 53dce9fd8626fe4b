/* glob.c: pattern matching without recursion, in linear time.
 *
 * Every element except '*' consumes exactly one byte. After a mismatch it is therefore enough to backtrack to the last
 * '*' and let it consume one more byte: extending an earlier '*' would only leave less text. That is the fastest way
 * for ordinary names, but it can cost O(pattern * text).
 *
 * So the matcher counts its work since the last '*'. Beyond RETRY_WORK_MAX it stops backtracking, and looks for the
 * next *segment*, the elements up to the following '*', in one pass over the text:
 *
 *   the last segment                   can only match the end of the text
 *   up to GLOB_SEGMENT_MAX elements    the shift-and algorithm, with one bit per element
 *   longer, and literal                memmem, which is linear
 *
 * The masks of shift-and are expensive for a class, so backtracking first gets as much work as they would take.
 *
 * No linear algorithm is known for a longer segment with '?' or a class, so there the matcher goes on backtracking.
 * glob_is_linear recognizes such patterns. It also goes on with GLOB_UTF8, where a '?' has no fixed length.
 *
 * These edge cases match Redis:
 *   - a match that needs more than GLOB_STARS_MAX stars fails;
 *   - only the empty pattern matches the empty string, not "*";
 *   - in "[a-]" the ']' is the end of the range, and the class continues;
 *   - an unclosed class ends with the pattern: "[" matches nothing and "[^" any byte;
 *   - ranges compare signed chars; GLOB_NOCASE folds ranges but not escaped bytes in a class.
 *
 * Matching must take linear time, because ACL checks and keyspace events can neither fail nor be killed. */
#include "core/ds/glob.h"

#include "core/base/mem.h"

enum {
    RETRY_WORK_MAX = 256,
    CLASS_MASK_WORK = 256,
    BYTE_VALUES = 256,
    SEGMENT_WORDS = GLOB_SEGMENT_MAX / 64
};

/* ---- elements ---- */

static int fold_case(char c, bool nocase) {
    int value = (signed char)c; /* NOLINT(bugprone-signed-char-misuse): see the ranges above */
    return nocase && value >= 'A' && value <= 'Z' ? value + ('a' - 'A') : value;
}

/* One member of a class: the values of fold_case from `low` to `high`. */
struct class_member {
    int low, high;
    bool is_folded;
};

/* Reads the member at pattern[*at], and advances *at. Returns false at the end of the class, with *at after it. */
static inline bool next_class_member(struct bytes pattern, size_t *at, bool nocase,
                                     struct class_member *member_out) {
    const char *p = pattern.ptr + *at;
    size_t left = pattern.len - *at;
    if (left == 0 || p[0] == ']') {
        *at += left != 0;
        return false;
    }
    if (p[0] == '\\' && left >= 2) {
        *member_out = (struct class_member){fold_case(p[1], false), fold_case(p[1], false), false};
        *at += 2;
        return true;
    }
    size_t last = left >= 3 && p[1] == '-' ? 2 : 0;
    size_t lowest = fold_case(p[0], false) > fold_case(p[last], false) ? last : 0;
    *member_out =
        (struct class_member){fold_case(p[lowest], nocase), fold_case(p[last - lowest], nocase), nocase};
    *at += last + 1;
    return true;
}

/* Advances *at from a '[' to the first member. Returns true if the class is inverted. */
static bool open_class(struct bytes pattern, size_t *at) {
    bool is_inverted = *at + 1 < pattern.len && pattern.ptr[*at + 1] == '^';
    *at += is_inverted ? 2 : 1;
    return is_inverted;
}

/* Matches the class that begins at pattern[at] == '[' against `c`; *next_out is the position after it. */
static bool match_class(struct bytes pattern, size_t at, char c, bool nocase, size_t *next_out) {
    bool is_hit = false, is_inverted = open_class(pattern, &at);
    for (struct class_member m; next_class_member(pattern, &at, nocase, &m);)
        is_hit |= fold_case(c, m.is_folded) >= m.low && fold_case(c, m.is_folded) <= m.high;
    *next_out = at;
    return is_hit != is_inverted;
}

/* Matches the element at pattern[at], which is not '*', against `c`; *next_out is the position after it. */
static inline bool match_one(struct bytes pattern, size_t at, char c, bool nocase, size_t *next_out) {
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

/* ---- segments ---- */

/* The elements between a '*' and the next one, or the end of the pattern. */
struct glob_segment {
    struct bytes pattern; /* the whole pattern */
    size_t begin, end;
    size_t count; /* of elements, which is also the length of the text that it matches */
    size_t class_count;
    bool is_literal;
    bool nocase;
};

/* Reads the segment that begins at pattern[at], but stops after more than `count_max` elements. */
static struct glob_segment read_segment(struct bytes pattern, size_t at, bool nocase, size_t count_max) {
    struct glob_segment s = {pattern, at, at, 0, 0, true, nocase};
    for (; s.end < pattern.len && pattern.ptr[s.end] != '*' && s.count <= count_max; s.count++) {
        s.class_count += pattern.ptr[s.end] == '[';
        s.is_literal &= pattern.ptr[s.end] != '?' && pattern.ptr[s.end] != '[';
        (void)match_one(pattern, s.end, 0, nocase, &s.end);
    }
    return s;
}

static bool is_linear_segment(const struct glob_segment *s) {
    return s->end == s->pattern.len || s->count <= GLOB_SEGMENT_MAX || s->is_literal;
}

/* The byte of the literal element that ends before pattern[end], in lower case with GLOB_NOCASE. */
static char literal_before(const struct glob_segment *s, size_t end) {
    return (char)fold_case(s->pattern.ptr[end - 1], s->nocase);
}

/* Bit n of of_byte[c] or of of_any is set if element n of a segment matches the byte c. */
struct segment_masks {
    uint64_t of_byte[BYTE_VALUES][SEGMENT_WORDS];
    uint64_t of_any[SEGMENT_WORDS];
};

/* Sets the bit of element `nth`, the class at pattern[at]. The work for a range must not depend on its width. So each
 * member only records where it ends, at the value where it begins, and one pass over the values follows. */
static void mask_class(const struct glob_segment *s, size_t at, size_t nth, struct segment_masks *masks) {
    int ends[2][BYTE_VALUES] = {{0}}; /* by is_folded and by value - INT8_MIN */
    bool is_inverted = open_class(s->pattern, &at);
    for (struct class_member m; next_class_member(s->pattern, &at, s->nocase, &m);) {
        int *end = &ends[m.is_folded][m.low - INT8_MIN];
        *end = MAX_OF(*end, m.high - INT8_MIN + 1);
    }
    for (size_t i = 1; i < BYTE_VALUES; i++)
        for (size_t is_folded = 0; is_folded < 2; is_folded++)
            ends[is_folded][i] = MAX_OF(ends[is_folded][i], ends[is_folded][i - 1]);
    for (unsigned c = 0; c < BYTE_VALUES; c++) {
        int plain = fold_case((char)c, false) - INT8_MIN, folded = fold_case((char)c, true) - INT8_MIN;
        bool is_hit = plain < ends[false][plain] || folded < ends[true][folded];
        masks->of_byte[c][nth / 64] |= (uint64_t)(is_hit != is_inverted) << nth % 64;
    }
}

static void mask_segment(const struct glob_segment *s, struct segment_masks *masks, struct budget *budget) {
    for (size_t nth = 0, at = s->begin, next; nth < s->count; nth++, at = next) {
        uint64_t bit = UINT64_C(1) << nth % 64;
        (void)match_one(s->pattern, at, 0, s->nocase, &next);
        if (s->pattern.ptr[at] == '?') {
            masks->of_any[nth / 64] |= bit;
        } else if (s->pattern.ptr[at] == '[') {
            mask_class(s, at, nth, masks);
            budget_charge(budget, CLASS_MASK_WORK);
        } else {
            uint8_t c = (uint8_t)literal_before(s, next);
            masks->of_byte[c][nth / 64] |= bit;
            masks->of_byte[s->nocase && c >= 'a' && c <= 'z' ? c - ('a' - 'A') : c][nth / 64] |= bit;
        }
    }
}

/* Bit n of `matched` says that the first n + 1 elements match the bytes up to the current one. */
static size_t find_short_segment(const struct glob_segment *s, struct bytes text, size_t from,
                                 struct budget *budget) {
    struct segment_masks masks = {0};
    uint64_t matched[SEGMENT_WORDS] = {0};
    size_t last = s->count - 1;
    mask_segment(s, &masks, budget);
    for (size_t i = from; i < text.len && budget_spend(budget, 1); i++) {
        uint64_t carry = 1;
        for (size_t word = 0; word <= last / 64; word++) {
            uint64_t shifted = matched[word] << 1 | carry;
            carry = matched[word] >> 63;
            matched[word] = shifted & (masks.of_byte[(uint8_t)text.ptr[i]][word] | masks.of_any[word]);
        }
        if (matched[last / 64] >> last % 64 & 1)
            return i - last;
    }
    return SIZE_MAX;
}

/* Searches in overlapping windows of twice the segment's length, because the text may have to be folded. */
static size_t find_literal_segment(const struct glob_segment *s, struct bytes text, size_t from,
                                   struct budget *budget) {
    char *literal = mem_alloc(3 * s->count), *window = literal + s->count;
    const char *found = NULL;
    for (size_t nth = 0, at = s->begin; nth < s->count; nth++) {
        (void)match_one(s->pattern, at, 0, s->nocase, &at);
        literal[nth] = literal_before(s, at);
    }
    for (; from + s->count <= text.len && budget_spend(budget, 2 * (int64_t)s->count); from += s->count) {
        size_t len = MIN_OF(text.len - from, 2 * s->count);
        for (size_t i = 0; i < len; i++)
            window[i] = (char)fold_case(text.ptr[from + i], s->nocase);
        if ((found = memmem(window, len, literal, s->count)) != NULL)
            break;
    }
    size_t offset = found != NULL ? from + (size_t)(found - window) : SIZE_MAX;
    mem_free(literal);
    return offset;
}

/* The place to which the matcher returns after a mismatch. */
struct glob_retry {
    size_t at;                  /* the pattern offset after the last '*'; SIZE_MAX: a mismatch is final */
    size_t done;                /* the text offset at which that '*' currently ends */
    struct budget backtracking; /* skip_to_segment is called when this ends */
};

/* Advances retry->done to the only offset at which the segment at retry->at has to be tried, and makes the next
 * mismatch final. Returns false if there is no such offset. Backtracking goes on if the segment is not linear,
 * or if that has been cheaper so far. */
ATTR_NOINLINE static bool skip_to_segment(struct bytes pattern, struct bytes text, bool nocase,
                                          struct glob_retry *retry, struct budget *budget) {
    struct glob_segment s = read_segment(pattern, retry->at, nocase, text.len - retry->done);
    int64_t mask_work = s.end != pattern.len ? (int64_t)s.class_count * CLASS_MASK_WORK : 0;
    bool is_early = is_linear_segment(&s) && budget_spent(&retry->backtracking) < mask_work;
    retry->backtracking = budget_fixed(is_early ? mask_work : INT64_MAX);
    if (!budget_spend(budget, (int64_t)(s.end - s.begin)) || s.count > text.len - retry->done)
        return false;
    if (is_early || !is_linear_segment(&s))
        return true;
    retry->at = SIZE_MAX;
    if (s.end == pattern.len)
        retry->done = text.len - s.count;
    else if (s.count <= GLOB_SEGMENT_MAX)
        retry->done = find_short_segment(&s, text, retry->done, budget);
    else
        retry->done = find_literal_segment(&s, text, retry->done, budget);
    return retry->done != SIZE_MAX;
}

/* ---- patterns ---- */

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

/* Counts text[at] and the UTF-8 continuation bytes after it. */
static size_t character_bytes(struct bytes text, size_t at) {
    enum { CHARACTER_BYTES_MAX = 4 };
    size_t len = 1;
    while (len < MIN_OF(text.len - at, CHARACTER_BYTES_MAX) && ((uint8_t)text.ptr[at + len] & 0xc0) == 0x80)
        len++;
    return len;
}

bool glob_match_spending(struct bytes pattern, struct bytes text, enum glob_flags flags,
                         struct budget *budget) {
    const bool nocase = flags == GLOB_NOCASE;
    if (text.len == 0 || budget_has_ended(budget))
        return pattern.len == 0 && text.len == 0;

    size_t at = 0;      /* offset in the pattern */
    size_t done = 0;    /* bytes of the text that are matched */
    unsigned stars = 0; /* runs of '*' so far */
    struct glob_retry retry = {.at = SIZE_MAX};
    while (done < text.len) {
        if (at < pattern.len && pattern.ptr[at] == '*') {
            at = skip_stars(pattern, at, budget);
            retry = (struct glob_retry){at, done, budget_fixed(RETRY_WORK_MAX)};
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
            done += UNLIKELY(flags == GLOB_UTF8) && pattern.ptr[at] == '?' ? character_bytes(text, done) : 1;
            at = next;
            continue;
        }
        if (retry.at == SIZE_MAX)
            return false;
        at = retry.at;
        retry.done++;
        if (!budget_spend(&retry.backtracking, (int64_t)(next - at)) && flags != GLOB_UTF8 &&
            !skip_to_segment(pattern, text, nocase, &retry, budget))
            return false;
        done = retry.done;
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

bool glob_is_linear(struct bytes pattern) {
    for (size_t at = 0; pattern.len > GLOB_SEGMENT_MAX && at < pattern.len;) {
        struct glob_segment s = read_segment(pattern, at, false, SIZE_MAX);
        if (at != 0 && !is_linear_segment(&s))
            return false;
        at = s.end + 1;
    }
    return true;
}

bool glob_is_literal(struct bytes pattern) {
    for (size_t i = 0; i < pattern.len; i++)
        if (strchr("*?[\\", pattern.ptr[i]) && pattern.ptr[i] != '\0')
            return false;
    return true;
}
