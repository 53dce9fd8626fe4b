/* ts_filter_test.c: a filter with many matchers against a series with many labels. */
#include "core/types/timeseries/ts_filter.h"

#include "core/base/buf.h"
#include "core/types/timeseries/ts_series.h"

#include <criterion/criterion.h>
#include <stdio.h>

enum { LABELS = 2000, TEXT_MAX = 16 };

/* The labels are n0 = v0 to n999 = v999, and then n0 = v1000 to n999 = v1999. */
static struct entry *new_series(void) {
    static char texts[2 * LABELS][TEXT_MAX];
    static struct bytes strings[2 * LABELS];
    for (int i = 0; i < 2 * LABELS; i++) {
        snprintf(texts[i], TEXT_MAX, i % 2 ? "v%d" : "n%d", i % 2 ? i / 2 : i / 2 % (LABELS / 2));
        strings[i] = bytes_cstr(texts[i]);
    }
    return ts_series_new(BYTES_LIT("k"), &(struct ts_options){.chunk_size = 48},
                         ts_labels_new(strings, LABELS));
}

Test(ts_filter, many_matchers_give_the_same_result_without_multiplying_the_work) {
    static const struct {
        const char *matcher;
        bool is_match;
    } cases[] = {{"n5=v5", true},     {"n5=v1005", true},    {"n5=v6", false},     {"n5=(a,v1005,z)", true},
                 {"n5=(a,z)", false}, {"n5!=(a,v5)", false}, {"n5!=v6", true},     {"n999!=", true},
                 {"n999=", false},    {"missing=", true},    {"missing!=", false}, {"missing!=v5", true},
                 {"n5!=()", true}};
    struct entry *e = new_series();
    for (size_t i = 0; i < 2 * COUNT_OF(cases); i++) {
        struct bytes args[TS_FILTER_MATCHERS_MAX];
        size_t count = i % 2 ? COUNT_OF(args) : 2;
        for (size_t k = 0; k < count; k++)
            args[k] = bytes_cstr(k + 1 < count ? "n999=v1999" : cases[i / 2].matcher);
        struct ts_filter filter = {0};
        struct budget *budget = BUDGET_UNLIMITED;
        cr_assert_null(ts_filter_parse(&filter, args, count));
        cr_expect_eq(ts_filter_matches(&filter, e, budget), cases[i / 2].is_match, "%s",
                     cases[i / 2].matcher);
        cr_expect_lt(budget_spent(budget), 500 * (LABELS + TS_FILTER_MATCHERS_MAX));
        ts_filter_deinit(&filter);
    }
    entry_free(e);
}

Test(ts_filter, a_long_list_of_values_is_not_walked_for_each_series) {
    enum { MATCHERS = 100, VALUES = 50000 };
    struct buf list = {0};
    BUF_PUT_LIT(&list, "n5=(");
    for (int i = 0; i < VALUES; i++)
        buf_printf(&list, "a%d,", i);
    BUF_PUT_LIT(&list, "v1005)");
    struct bytes args[MATCHERS];
    for (size_t i = 0; i < MATCHERS; i++)
        args[i] = i == 0 ? buf_bytes(&list) : BYTES_LIT("missing=");
    struct entry *e = new_series();
    struct ts_filter filter = {0};
    struct budget *budget = BUDGET_UNLIMITED;
    cr_assert_null(ts_filter_parse(&filter, args, MATCHERS));
    cr_expect(ts_filter_matches(&filter, e, budget));
    cr_expect_lt(budget_spent(budget), 500 * (LABELS + MATCHERS));
    ts_filter_deinit(&filter);
    entry_free(e);
    buf_deinit(&list);
}
