/* assertions.h: cheaper definitions of Criterion's most used assertion macros. cmake/tests.cmake includes this file
 * before each unit test, so tests use Criterion's names and arguments.
 *
 * Criterion's own macros expand to the whole code that reports a failure, and call the library for each assertion that
 * holds. These expand to one test and one call on failure. Assertions that hold are therefore not counted.
 *
 * Criterion's parameterised tests cannot hold pointers in position-independent executables, so loop over a static table
 * instead. Criterion aborts under TSan, so tests with threads are plain programs in test/stress. */
#pragma once

#include <criterion/criterion.h>
#include <stdarg.h>
#include <stdio.h>

/* Reports a failed assertion with its formatted message, or with `condition` if the message is empty. */
static inline void assertions_report(const char *file, unsigned line, const char *condition,
                                     const char *format, ...) {
    char *message = NULL;
    va_list args;
    va_start(args, format);
    int len = vasprintf(&message, format, args);
    va_end(args);
    criterion_send_assert(&(struct criterion_assert_stats){
        .message = len > 0 ? message : condition, .passed = false, .file = file, .line = line});
    if (len >= 0)
        free(message);
}

#define ASSERTIONS_CHECK(on_failure, condition, text, ...)                                                   \
    do {                                                                                                     \
        if (!(condition)) {                                                                                  \
            assertions_report(__FILE__, __LINE__, "This is false: " text, "" __VA_ARGS__);                   \
            on_failure();                                                                                    \
        }                                                                                                    \
    } while (0)

/* A failed cr_assert ends the test. After a failed cr_expect, the test continues and fails at its end. */
#define ASSERTIONS_ASSERT(...) ASSERTIONS_CHECK(criterion_abort_test, __VA_ARGS__)
#define ASSERTIONS_EXPECT(...) ASSERTIONS_CHECK(criterion_continue_test, __VA_ARGS__)

#undef cr_assert
#undef cr_assert_not
#undef cr_assert_null
#undef cr_assert_not_null
#undef cr_assert_eq
#undef cr_assert_neq
#undef cr_assert_lt
#undef cr_assert_leq
#undef cr_assert_gt
#undef cr_assert_geq
#define cr_assert(a, ...)          ASSERTIONS_ASSERT(a, #a, __VA_ARGS__)
#define cr_assert_not(a, ...)      ASSERTIONS_ASSERT(!(a), "!(" #a ")", __VA_ARGS__)
#define cr_assert_null(a, ...)     ASSERTIONS_ASSERT((a) == NULL, #a " == NULL", __VA_ARGS__)
#define cr_assert_not_null(a, ...) ASSERTIONS_ASSERT((a) != NULL, #a " != NULL", __VA_ARGS__)
#define cr_assert_eq(a, b, ...)    ASSERTIONS_ASSERT((a) == (b), #a " == " #b, __VA_ARGS__)
#define cr_assert_neq(a, b, ...)   ASSERTIONS_ASSERT((a) != (b), #a " != " #b, __VA_ARGS__)
#define cr_assert_lt(a, b, ...)    ASSERTIONS_ASSERT((a) < (b), #a " < " #b, __VA_ARGS__)
#define cr_assert_leq(a, b, ...)   ASSERTIONS_ASSERT((a) <= (b), #a " <= " #b, __VA_ARGS__)
#define cr_assert_gt(a, b, ...)    ASSERTIONS_ASSERT((a) > (b), #a " > " #b, __VA_ARGS__)
#define cr_assert_geq(a, b, ...)   ASSERTIONS_ASSERT((a) >= (b), #a " >= " #b, __VA_ARGS__)

#undef cr_expect
#undef cr_expect_not
#undef cr_expect_null
#undef cr_expect_not_null
#undef cr_expect_eq
#undef cr_expect_neq
#undef cr_expect_lt
#undef cr_expect_leq
#undef cr_expect_gt
#undef cr_expect_geq
#define cr_expect(a, ...)          ASSERTIONS_EXPECT(a, #a, __VA_ARGS__)
#define cr_expect_not(a, ...)      ASSERTIONS_EXPECT(!(a), "!(" #a ")", __VA_ARGS__)
#define cr_expect_null(a, ...)     ASSERTIONS_EXPECT((a) == NULL, #a " == NULL", __VA_ARGS__)
#define cr_expect_not_null(a, ...) ASSERTIONS_EXPECT((a) != NULL, #a " != NULL", __VA_ARGS__)
#define cr_expect_eq(a, b, ...)    ASSERTIONS_EXPECT((a) == (b), #a " == " #b, __VA_ARGS__)
#define cr_expect_neq(a, b, ...)   ASSERTIONS_EXPECT((a) != (b), #a " != " #b, __VA_ARGS__)
#define cr_expect_lt(a, b, ...)    ASSERTIONS_EXPECT((a) < (b), #a " < " #b, __VA_ARGS__)
#define cr_expect_leq(a, b, ...)   ASSERTIONS_EXPECT((a) <= (b), #a " <= " #b, __VA_ARGS__)
#define cr_expect_gt(a, b, ...)    ASSERTIONS_EXPECT((a) > (b), #a " > " #b, __VA_ARGS__)
#define cr_expect_geq(a, b, ...)   ASSERTIONS_EXPECT((a) >= (b), #a " >= " #b, __VA_ARGS__)
