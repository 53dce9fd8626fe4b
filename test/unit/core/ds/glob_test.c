/* Glob patterns: tables, and a model test against a recursive matcher written from the rules. */
#include "core/ds/glob.h"

#include "core/base/buf.h"
#include "core/base/mem.h"
#include "core/base/rng.h"
#include "test/unit/seed.h"

#include <criterion/criterion.h>

struct trial {
    const char *pattern;
    const char *text;
    bool want;
};

static void assert_trials(const struct trial *trials, size_t count, enum glob_flags flags) {
    for (size_t i = 0; i < count; i++)
        cr_assert_eq(glob_match(bytes_cstr(trials[i].pattern), bytes_cstr(trials[i].text), flags),
                     trials[i].want, "'%s' on '%s'", trials[i].pattern, trials[i].text);
}

Test(glob, wildcards_and_literals) {
    static const struct trial trials[] = {
        {"abc", "abc", true},
        {"abc", "ab", false},
        {"abc", "abcd", false},
        {"ab", "abc", false},
        {"*", "abc", true},
        {"a*", "a", true},
        {"a*", "abc", true},
        {"*c", "abc", true},
        {"a*c", "ac", true},
        {"a*c", "abbc", true},
        {"a*c", "abcb", false},
        {"a**c", "abc", true},
        {"*b*", "abc", true},
        {"*x*", "abc", false},
        {"?", "a", true},
        {"?", "ab", false},
        {"a?c", "abc", true},
        {"a?c", "ac", false},
        {"*?", "a", true},
        {"?*?", "a", false},
        {"a*b*c", "aXbXbXc", true},
        {"a*b*c", "aXbXbX", false},
        {"user:*:name", "user:1:2:name", true},
        {"*a*a*", "ba", false},
        {"*abab", "abababab", true},
        {"***", "x", true},
        {"a***", "a", true},
    };
    assert_trials(trials, COUNT_OF(trials), GLOB_CASE);
}

/* As in Redis, more than 1000 stars fail. A run of stars counts once, and a trailing star does not count. */
Test(glob, fails_beyond_1000_stars) {
    static char pattern[3 * (GLOB_STARS_MAX + 1) + 1];
    static char text[GLOB_STARS_MAX + 1];
    memset(text, 'a', sizeof text);
    for (size_t i = 0; i <= GLOB_STARS_MAX; i++)
        memcpy(pattern + 3 * i, "**?", 3);
    pattern[3 * GLOB_STARS_MAX] = '*';
    cr_assert(glob_match(bytes_of(pattern, 3 * GLOB_STARS_MAX), bytes_of(text, GLOB_STARS_MAX), GLOB_CASE));
    cr_assert(glob_match(bytes_of(pattern, 3 * GLOB_STARS_MAX + 1), bytes_of(text, sizeof text), GLOB_CASE));
    cr_assert_not(
        glob_match(bytes_of(pattern, 3 * GLOB_STARS_MAX + 3), bytes_of(text, sizeof text), GLOB_CASE));
}

Test(glob, classes_ranges_and_escapes) {
    static const struct trial trials[] = {
        {"h[ae]llo", "hello", true},
        {"h[ae]llo", "hillo", false},
        {"h[^e]llo", "hallo", true},
        {"h[^e]llo", "hello", false},
        {"h[a-c]llo", "hbllo", true},
        {"h[a-c]llo", "hdllo", false},
        {"h[c-a]llo", "hbllo", true},
        {"[^a-c]", "b", false},
        {"[^a-c]", "z", true},
        {"[a-cx-z]", "y", true},
        {"[]", "]", false},
        {"[]a]", "]", false},
        {"\\*", "*", true},
        {"\\*", "a", false},
        {"\\?", "?", true},
        {"\\[a]", "[a]", true},
        {"a\\", "a\\", true},
        {"\\\\", "\\", true},
        {"\\a", "a", true},
        {"[\\]]", "]", true},
        {"[\\]]", "\\", false},
        {"[\\-a]", "-", true},
        {"[a\\-z]", "b", false},
        {"*[0-9]", "key7", true},
        {"*[0-9]", "key", false},
        {"[?*]", "?", true},
        {"[?*]", "x", false},
        {"[!a]", "!", true},
        {"[!a]", "b", false},
        {"[^^]", "^", false},
        {"a[b", "ab", true},
        {"a[b", "ac", false},
        {"[", "[", false},
        {"[^", "x", true},
        {"[a-", "a", true},
        {"[a-", "-", true},
        {"[a-]", "^", true},
        {"[a-]", "b", false},
        {"[a-]]", "a", true},
        {"[a-]]", "a]", false},
        {"[abc\\", "\\", true},
        {"[-a]", "-", true},
    };
    assert_trials(trials, COUNT_OF(trials), GLOB_CASE);
}

Test(glob, an_empty_text_is_matched_by_the_empty_pattern_only) {
    static const struct trial trials[] = {
        {"", "", true}, {"*", "", false}, {"**", "", false}, {"?", "", false}, {"", "a", false}};
    assert_trials(trials, COUNT_OF(trials), GLOB_CASE);
}

Test(glob, case_is_ignored_only_with_nocase) {
    static const struct trial folded[] = {
        {"MaxMemory*", "maxmemory-policy", true},
        {"[A-C]x", "bX", true},
        {"[abc]", "B", true},
        {"\\A", "a", true},
        {"[^a]", "A", false},
        {"a_", "A_", true},
        {"@", "`", false},
        {"[", "{", false},
        {"[\\a]", "A", false},
    };
    assert_trials(folded, COUNT_OF(folded), GLOB_NOCASE);
    static const struct trial plain[] = {{"abc", "ABC", false}, {"[a-c]", "B", false}};
    assert_trials(plain, COUNT_OF(plain), GLOB_CASE);
}

Test(glob, matching_is_binary_safe) {
    cr_assert(glob_match(BYTES_LIT("a\0*"), BYTES_LIT("a\0b"), GLOB_CASE));
    cr_assert_not(glob_match(BYTES_LIT("a\0b"), BYTES_LIT("a\0c"), GLOB_CASE));
    cr_assert(glob_match(BYTES_LIT("[\x80-\xff]"), BYTES_LIT("\xc3"), GLOB_CASE));
    cr_assert_not(glob_match(BYTES_LIT("[\x80-\xff]"), BYTES_LIT("a"), GLOB_CASE));
}

Test(glob, literal_patterns_are_recognised) {
    cr_assert(glob_is_literal(BYTES_LIT("user:1-2^]")));
    cr_assert(glob_is_literal(BYTES_LIT("a\0b")));
    static const char *const special[] = {"*", "a?", "[a", "a\\b"};
    for (size_t i = 0; i < COUNT_OF(special); i++)
        cr_assert_not(glob_is_literal(bytes_cstr(special[i])), "%s", special[i]);
}

Test(glob, steps_are_bounded_by_pattern_length_times_text_length) {
    struct bytes pattern = BYTES_LIT("*:*:*.txt"), text = BYTES_LIT("a:b:c:d:e:f:g:h:i:j:k:l:m:n:o:p.log");
    uint64_t steps = pattern.len * text.len;
    cr_assert_not(glob_match_within(pattern, text, GLOB_CASE, &steps));
    cr_assert_gt(steps, 0);
}

Test(glob, exhausted_budget_stops_matching) {
    uint64_t steps = 3;
    cr_assert(glob_match_within(BYTES_LIT("abc"), BYTES_LIT("abc"), GLOB_CASE, &steps));
    cr_assert_eq(steps, 0);
    steps = 2;
    cr_assert_not(glob_match_within(BYTES_LIT("abc"), BYTES_LIT("abc"), GLOB_CASE, &steps));
    cr_assert_eq(steps, 0);
    steps = 100;
    cr_assert(glob_match_within(BYTES_LIT("a*"), BYTES_LIT("abcdefgh"), GLOB_CASE, &steps));
    cr_assert_eq(steps, 99);
    char text[1000];
    memset(text, 'a', sizeof text);
    steps = 500;
    cr_assert_not(
        glob_match_within(BYTES_LIT("*[abcdefgh]b*"), bytes_of(text, sizeof text), GLOB_CASE, &steps));
    cr_assert_eq(steps, 0);
}

/* Appends `before`, `count` copies of `element`, and `after`. */
static struct bytes repeat(struct buf *b, const char *before, const char *element, size_t count,
                           const char *after) {
    buf_put_bytes(b, bytes_cstr(before));
    while (count-- > 0)
        buf_put_bytes(b, bytes_cstr(element));
    buf_put_bytes(b, bytes_cstr(after));
    return buf_bytes(b);
}

/* Backtracking alone would need about 30 to 300 times the work that is allowed here. */
Test(glob, work_is_linear_in_pattern_and_text) {
    static const struct {
        const char *element, *after;
        size_t count;
    } shapes[] = {{"a", "b", 600},    {"?", "b", 600},  {"[a-c]", "b", 600}, {"a", "b*", 600},
                  {"\\a", "b*", 600}, {"a", "b*", 255}, {"?", "b*", 255},    {"[^b-z]", "b*", 255}};
    for (size_t i = 0; i < COUNT_OF(shapes) * 4; i++) {
        struct buf p = {0}, t = {0};
        bool want = i % 2, nocase = i / 2 % 2;
        struct bytes pattern =
            repeat(&p, "*", shapes[i / 4].element, shapes[i / 4].count, shapes[i / 4].after);
        struct bytes text = repeat(&t, "", nocase ? "A" : "a", 20000, want ? "b" : "c");
        struct budget budget = budget_fixed(8 * (int64_t)(pattern.len + text.len));
        cr_expect(glob_is_linear(pattern), "case %zu", i);
        cr_expect_eq(glob_match_spending(pattern, text, nocase ? GLOB_NOCASE : GLOB_CASE, &budget), want,
                     "case %zu", i);
        cr_expect_not(budget_has_ended(&budget), "case %zu", i);
        buf_deinit(&p);
        buf_deinit(&t);
    }
}

Test(glob, classes_that_fail_at_once_cost_little) {
    struct buf p = {0}, t = {0};
    struct bytes pattern = repeat(&p, "*", "[0-9]", 60, "*"), text = repeat(&t, "", "a", 150, "");
    struct budget budget = budget_fixed(8 * (int64_t)(pattern.len + text.len));
    cr_expect_not(glob_match_spending(pattern, text, GLOB_CASE, &budget));
    cr_expect_not(budget_has_ended(&budget));
    buf_deinit(&p);
    buf_deinit(&t);
}

Test(glob, only_a_long_part_with_wildcards_between_stars_is_not_linear) {
    static const struct {
        const char *before, *element, *after;
        bool want;
    } shapes[] = {{"*", "?", "*", true},        {"*", "[*x]", "*", true}, {"*a", "?", "*", false},
                  {"a**[a]", "a", "*b", false}, {"a", "?", "*", true},    {"*a", "?", "", true},
                  {"*a", "\\?", "*", true},     {"*a", "?", "\\*", true}};
    for (size_t i = 0; i < COUNT_OF(shapes); i++) {
        struct buf p = {0};
        struct bytes pattern =
            repeat(&p, shapes[i].before, shapes[i].element, GLOB_SEGMENT_MAX, shapes[i].after);
        cr_expect_eq(glob_is_linear(pattern), shapes[i].want, "case %zu", i);
        buf_deinit(&p);
    }
}

/* ---- Model: a set of byte values for each pattern element, and plain recursion over the elements ---- */

struct element {
    bool is_star;
    bool has[256];
};

static int lower(int c) {
    return c >= 'A' && c <= 'Z' ? c + 32 : c;
}

static void set_add(struct element *e, int c, bool nocase) {
    for (int b = 0; b < 256; b++)
        if (b == c || (nocase && lower(b) == lower(c)))
            e->has[b] = true;
}

/* Reads a class that begins after its '['; returns the position after it. Only ASCII ranges are generated. */
static size_t read_class(const char *p, size_t len, size_t i, struct element *e, bool nocase) {
    bool is_inverted = i < len && p[i] == '^';
    i += is_inverted;
    while (i < len && p[i] != ']') {
        if (p[i] == '\\' && i + 1 < len) {
            e->has[(unsigned char)p[i + 1]] = true;
            i += 2;
        } else if (i + 2 < len && p[i + 1] == '-') {
            int from = p[i] < p[i + 2] ? p[i] : p[i + 2];
            int to = p[i] < p[i + 2] ? p[i + 2] : p[i];
            for (int b = 0; b < 128; b++)
                if (nocase ? lower(b) >= lower(from) && lower(b) <= lower(to) : b >= from && b <= to)
                    e->has[b] = true;
            i += 3;
        } else {
            set_add(e, p[i++], nocase);
        }
    }
    for (int b = 0; is_inverted && b < 256; b++)
        e->has[b] = !e->has[b];
    return i < len ? i + 1 : i;
}

static size_t read_elements(const char *p, size_t len, struct element *elements, bool nocase) {
    size_t count = 0;
    for (size_t i = 0; i < len;) {
        struct element *e = &elements[count++];
        memset(e, 0, sizeof *e);
        char c = p[i++];
        if (c == '*')
            e->is_star = true;
        else if (c == '?')
            memset(e->has, true, sizeof e->has);
        else if (c == '[')
            i = read_class(p, len, i, e, nocase);
        else
            set_add(e, c == '\\' && i < len ? p[i++] : c, nocase);
    }
    return count;
}

static bool model_match(const struct element *e, size_t count, const char *text, size_t len) {
    if (count == 0)
        return len == 0;
    if (e->is_star)
        return model_match(e + 1, count - 1, text, len) || (len && model_match(e, count, text + 1, len - 1));
    return len && e->has[(unsigned char)*text] && model_match(e + 1, count - 1, text + 1, len - 1);
}

Test(glob, random_patterns_agree_with_a_recursive_matcher) {
    const uint64_t seed = 99;
    struct rng rng;
    rng_init(&rng, seed);
    size_t matches = 0;
    int trials = (int)test_rounds(300000);
    for (int trial = 0; trial < trials; trial++) {
        size_t pattern_len = (size_t)rng_below(&rng, 9), text_len = 1 + (size_t)rng_below(&rng, 7);
        char *pattern = mem_alloc(pattern_len + 1), *text = mem_alloc(text_len);
        for (size_t i = 0; i < pattern_len; i++)
            pattern[i] = "aabBc**?[]^-\\"[rng_below(&rng, 13)];
        for (size_t i = 0; i < text_len; i++)
            text[i] = "aaabBc]-^\\"[rng_below(&rng, 10)];
        bool nocase = rng_below(&rng, 2);
        struct element elements[8];
        size_t count = read_elements(pattern, pattern_len, elements, nocase);
        bool want = model_match(elements, count, text, text_len);
        /* exact size, so that ASan detects overreads */
        pattern = mem_realloc(pattern, pattern_len ? pattern_len : 1);
        bool got = glob_match(bytes_of(pattern, pattern_len), bytes_of(text, text_len),
                              nocase ? GLOB_NOCASE : GLOB_CASE);
        cr_assert_eq(got, want, "seed %llu trial %d: '%.*s' on '%.*s'", (unsigned long long)seed, trial,
                     (int)pattern_len, pattern, (int)text_len, text);
        matches += got;
        mem_free(pattern);
        mem_free(text);
    }
    cr_assert_gt(matches, (size_t)trials / 30, "%zu",
                 matches); /* the generator makes patterns that match, too */
}

/* The model for long inputs: can[j] says whether the elements so far match the first j bytes. */
static bool model_match_long(const struct element *e, size_t count, struct bytes text) {
    bool *can = mem_zalloc(text.len + 1);
    can[0] = true;
    for (; count-- > 0; e++) {
        for (size_t j = 1; e->is_star && j <= text.len; j++)
            can[j] |= can[j - 1];
        for (size_t j = text.len + 1; !e->is_star && j-- > 0;)
            can[j] = j > 0 && can[j - 1] && e->has[(unsigned char)text.ptr[j - 1]];
    }
    bool is_match = can[text.len];
    mem_free(can);
    return is_match;
}

/* The text is mostly 'a', so that the matcher backtracks often enough to change its method. */
Test(glob, random_long_patterns_agree_with_the_model) {
    static const char *const common[] = {"a", "\\a", "?", "[a-c]", "[^b]", "[\\aA]", "[z-_]"};
    static const char *const rare[] = {"b", "B", "\\*", "[B-C]", "[^a]", "[\\b]", "[Z-a]"};
    struct rng rng;
    rng_init(&rng, 7);
    size_t matches = 0, trials = test_rounds(400);
    for (size_t trial = 0; trial < trials; trial++) {
        struct buf p = {0}, t = {0};
        bool nocase = rng_below(&rng, 2);
        for (uint64_t parts = 1 + rng_below(&rng, 2); parts > 0; parts--) {
            uint64_t kinds = rng_below(&rng, 2) ? 2 : COUNT_OF(common);
            BUF_PUT_LIT(&p, "*");
            for (uint64_t count = rng_below(&rng, 330); count > 0; count--)
                buf_put_bytes(&p, bytes_cstr(common[rng_below(&rng, kinds)]));
            buf_put_bytes(&p, bytes_cstr(rare[rng_below(&rng, kinds == 2 ? 3 : COUNT_OF(rare))]));
        }
        buf_put(&p, "*", rng_below(&rng, 3) != 0);
        for (int runs = 0; runs < 6; runs++) {
            (void)repeat(&t, "", nocase && runs % 2 ? "A" : "a", rng_below(&rng, 500), "");
            buf_put(&t, &"bbB*\xc3"[rng_below(&rng, 5)], 1);
        }
        struct element *elements = mem_alloc(p.len * sizeof *elements);
        bool want = model_match_long(elements, read_elements(p.ptr, p.len, elements, nocase), buf_bytes(&t));
        struct budget *budget = BUDGET_UNLIMITED;
        cr_assert_eq(
            glob_match_spending(buf_bytes(&p), buf_bytes(&t), nocase ? GLOB_NOCASE : GLOB_CASE, budget), want,
            "trial %zu", trial);
        cr_assert(!glob_is_linear(buf_bytes(&p)) ||
                      budget_spent(budget) <= (int64_t)(2 * t.len + 1024 * p.len),
                  "trial %zu", trial);
        matches += want;
        mem_free(elements);
        buf_deinit(&p);
        buf_deinit(&t);
    }
    cr_assert(matches > trials / 10 && matches < trials * 9 / 10, "%zu", matches);
}
