/* Tests buf_printf against the C library, and buf_put_quoted. */
#include "core/base/buf.h"

#include <criterion/criterion.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>

ATTR_PRINTF(1, 2) static void check(const char *format, ...) {
    char expected[1024] = "before";
    struct buf text = {0};
    BUF_PUT_LIT(&text, "before");
    va_list args;
    va_start(args, format);
    size_t len = text.len + (size_t)vsnprintf(expected + text.len, sizeof expected - text.len, format, args);
    va_end(args);
    va_start(args, format);
    buf_vprintf(&text, format, args);
    va_end(args);
    cr_assert_eq(text.len, len, "%s", format);
    cr_assert_str_eq(text.ptr, expected);
    buf_deinit(&text);
}

Test(buf, plain_conversions_match_libc) {
    check("no conversion");
    check("%s%s|%%|%d %d %u", "", "text", INT_MIN, INT_MAX, UINT_MAX);
    check("%" PRId64 " %" PRIu64 " %zu.", INT64_MIN, UINT64_MAX, SIZE_MAX);
    check("%.0f %.2f%% %.3f %.9f", 2.5, -0.001, 1e300, 1.0 / 3);
}

Test(buf, the_arguments_continue_after_another_conversion) {
    check("%d %.1f %5d %s %.2f %zu", 1, 2.25, 3, "four", 5.0, (size_t)6);
    check("%s %.*s %u", "a", 2, "bcd", 7U);
    check("%lu %lx %lld %d", 1UL, 255UL, -3LL, 4);
    check("%zu %zd %.10f %.2s %.3g", (size_t)1, (ssize_t)-2, 0.1, "abc", 1234.5);
    check("%d %200s %d", 1, "wider than the first attempt", 2);
}

Test(buf, text_is_quoted_so_that_a_line_stays_a_line) {
    static const struct {
        struct bytes text;
        const char *shown;
    } rows[] = {
        {{"", 0}, "\"\""},
        {{"key:1 ~", 7}, "\"key:1 ~\""},
        {{"a\"b\\", 4}, "\"a\\\"b\\\\\""},
        {{"\n\r\t\a\b", 5}, "\"\\n\\r\\t\\a\\b\""},
        {{"\0\x1f\x7f\xff", 4}, "\"\\x00\\x1f\\x7f\\xff\""},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct buf line;
        buf_init(&line);
        buf_put_quoted(&line, rows[i].text);
        cr_assert(bytes_equal(buf_bytes(&line), bytes_cstr(rows[i].shown)), "%.*s, not %s", (int)line.len,
                  line.ptr, rows[i].shown);
        buf_deinit(&line);
    }
}
