/* The limits of regular expressions. The dialect is tested in test/e2e/types/test_arrays.py. */
#include "core/base/buf.h"
#include "core/ds/regex.h"

#include <criterion/criterion.h>

Test(regex, steps_are_counted_over_all_start_positions) {
    char why[REGEX_ERROR_MAX];
    struct regex *regex = regex_new(BYTES_LIT("[a-z]+[0-9]"), false, why);
    struct bytes text = BYTES_LIT("abcdefghij abcdefghij abcdefghij k1");
    uint64_t steps = 1000;
    cr_assert(regex_search(regex, text, &steps, BUDGET_UNLIMITED));
    cr_assert(steps > 0 && steps < 900);
    steps = 100;
    cr_assert(!regex_search(regex, text, &steps, BUDGET_UNLIMITED));
    cr_assert_eq(steps, 0);
    regex_free(regex);
}

Test(regex, the_extensions_of_the_library_are_not_available) {
    static const char *const patterns[] = {"(?=a)", "(?<n>a)", "(?R)", "(?C1)", "(?x)a", "a++"};
    char why[REGEX_ERROR_MAX];
    for (size_t i = 0; i < COUNT_OF(patterns); i++) {
        cr_expect_null(regex_new(bytes_cstr(patterns[i]), false, why), "%s", patterns[i]);
        cr_expect_not_null(strstr(why, "invalid regular expression"));
    }
}

/* Both happen between two of PCRE2's callouts. */
Test(regex, failed_repetitions_and_long_lists_in_brackets_cost_steps) {
    struct buf list = {0};
    struct buf text = {0};
    buf_printf(&text, "%0999d-%0999d-", 0, 0);
    BUF_PUT_LIT(&list, "^[^");
    for (unsigned i = 0; i < 1000; i++)
        buf_printf(&list, "\\x{%x}", 0xa000 + 2 * i);
    BUF_PUT_LIT(&list, "]*$");
    struct bytes patterns[] = {BYTES_LIT("[\\x{3040}-\\x{3096}0]{3}$"), BYTES_LIT("0{1000}"),
                               buf_bytes(&list)};
    for (size_t i = 0; i < COUNT_OF(patterns); i++) {
        struct regex *regex = regex_new_unicode(patterns[i], false, &(uint64_t){UINT64_MAX});
        uint64_t steps_left = 30000;
        cr_assert_not_null(regex);
        cr_expect_not(regex_search(regex, buf_bytes(&text), &steps_left, BUDGET_UNLIMITED));
        cr_expect_eq(steps_left == 0, i != 0, "pattern %zu", i);
        regex_free(regex);
    }
    buf_deinit(&list);
    buf_deinit(&text);
}
