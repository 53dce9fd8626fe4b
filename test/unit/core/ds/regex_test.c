/* The limits of regular expressions. The dialect is tested in test/e2e/types/test_arrays.py. */
#include "core/ds/regex.h"

#include <criterion/criterion.h>

Test(regex, steps_are_counted_over_all_start_positions) {
    char why[REGEX_ERROR_MAX];
    struct regex *regex = regex_new(BYTES_LIT("[a-z]+[0-9]"), false, why);
    struct bytes text = BYTES_LIT("abcdefghij abcdefghij abcdefghij k1");
    uint64_t steps = 1000;
    cr_assert(regex_search(regex, text, &steps));
    cr_assert(steps > 0 && steps < 900);
    steps = 100;
    cr_assert(!regex_search(regex, text, &steps));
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
