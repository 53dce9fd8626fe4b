/* min_max.h: the smaller or larger of two numbers.
 *
 *     size_t len = MIN_OF(wanted, available);
 *     int64_t delay_ms = CLAMP(delay_ms, 1, 1000);
 *
 * Each argument is evaluated once. The result has the type that `a + b` would have. The compiler warns if converting
 * an argument to that type could change its sign. If a floating-point argument is NaN, the result is `b`.
 * The results are not constant expressions, so enumerators and array sizes use the conditional operator. */
#pragma once

#include "core/base/attr.h"

#define MIN_OF(a, b)            MIN_MAX__SELECT(min, (a) + (b))(a, b)
#define MAX_OF(a, b)            MIN_MAX__SELECT(max, (a) + (b))(a, b)
#define CLAMP(value, low, high) MIN_OF(MAX_OF(value, low), high) /* `high` wins if it is below `low` */

/* clang-format off */
#define MIN_MAX__SELECT(which, sum)                                                                          \
    _Generic(sum,                                                                                            \
        int:       min_max__##which##_int,       unsigned:           min_max__##which##_uint,                \
        long:      min_max__##which##_long,      unsigned long:      min_max__##which##_ulong,               \
        long long: min_max__##which##_long_long, unsigned long long: min_max__##which##_ulong_long,          \
        float:     min_max__##which##_float,     double:             min_max__##which##_double)

#define MIN_MAX__DEFINE(name, type)                                                                          \
    ATTR_HOT_INLINE type min_max__min_##name(type a, type b) { return a < b ? a : b; }                       \
    ATTR_HOT_INLINE type min_max__max_##name(type a, type b) { return a > b ? a : b; }

MIN_MAX__DEFINE(int, int)
MIN_MAX__DEFINE(uint, unsigned)
MIN_MAX__DEFINE(long, long)
MIN_MAX__DEFINE(ulong, unsigned long)
MIN_MAX__DEFINE(long_long, long long)
MIN_MAX__DEFINE(ulong_long, unsigned long long)
MIN_MAX__DEFINE(float, float)
MIN_MAX__DEFINE(double, double)
/* clang-format on */
