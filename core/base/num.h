/* num.h: number parsing and formatting, matching Redis exactly. All functions are pure and none allocates. */
#pragma once

#include "core/base/bytes.h"

#include <stdckdint.h>

enum {
    NUM_INT_TEXT_MAX = 21, /* buffer size for a 64-bit integer, including the sign */

    /* Buffer size for num_from_longdouble: the largest long double has 4933 integer digits. Also limits the length of
     * floats that are parsed. */
    NUM_DOUBLE_TEXT_MAX = 5120,

    /* Buffer size for num_from_double: a sign and 17 digits, plus "0.000", 6 zeros or an exponent. */
    NUM_DOUBLE_SHORT_MAX = 32,
};

/* Parses a canonical decimal 64-bit integer: no spaces, no plus sign, no leading zeros, no "-0". False otherwise or on
 * overflow; *value_out is written only on success. */
bool num_parse_int(struct bytes text, int64_t *value_out);
bool num_parse_uint(struct bytes text, uint64_t *value_out);

/* Like num_parse_int, but also fails for a number below `min` or above `max`. */
bool num_parse_range(struct bytes text, int64_t min, int64_t max, int64_t *value_out);

/* Parses all of `text` as strtod does, including hexadecimal and "inf". Returns false for leading space, NaN, overflow,
 * underflow to zero, or input of NUM_DOUBLE_TEXT_MAX bytes or more. */
bool num_parse_double(struct bytes text, double *value_out);
bool num_parse_longdouble(struct bytes text, long double *value_out);

/* Like num_parse_double, but accepts leading space, overflow and underflow, stops at a zero byte, and takes an empty
 * text as 0. Redis parses the bounds of score ranges this way. */
bool num_parse_double_lenient(struct bytes text, double *value_out);

/* Parses "100", "64kb", "1g", "10mb": Redis's memory units (k = 1000, kb = 1024). */
bool num_parse_memory(struct bytes text, uint64_t *bytes_out);

/* The numbers from "00" to "99" as one string, for formatting two digits at a time. */
extern const char num_two_digits[];

/* Writes decimal text without a NUL; returns its length (at most NUM_INT_TEXT_MAX). */
size_t num_from_int(char *text, int64_t value);
size_t num_from_uint(char *text, uint64_t value);

/* The decimal text of an int64_t, as a struct bytes that a NUL follows. It lives until the enclosing block ends. */
#define NUM_TEXT(value) num__text((char[NUM_INT_TEXT_MAX]){0}, value)

static inline struct bytes num__text(char *text, int64_t value) {
    size_t len = num_from_int(text, value);
    text[len] = '\0';
    return bytes_of(text, len);
}

/* Writes the first `digits` lower-case hex digits of `bytes`, high nibble first, without a NUL. */
void num_hex(char *text, const void *bytes, size_t digits);

/* Writes a short string that round-trips, in the format of Redis 7.2 and later: "3", "0.1", "1e-7", "1.5e+300",
 * "100000000000000000", "inf", "-inf", "nan", "-0". Writes at most NUM_DOUBLE_SHORT_MAX bytes and no NUL; returns the
 * length. */
size_t num_from_double(char *text, double value);

/* Like num_from_double, but a round integer also gets an exponent: "1e+17". */
size_t num_from_double_digits(char *text, double value);

/* The decimal number digits * 10^exponent. */
struct num_decimal {
    uint64_t digits;
    int exponent;
};

/* The digits that num_from_double_digits prints for a finite value that is not negative. */
struct num_decimal num_decimal_of(double value);

/* Formats as INCRBYFLOAT does: 17 decimals, trailing zeros removed, no exponent. Writes at most NUM_DOUBLE_TEXT_MAX
 * bytes and no NUL; returns the length. */
size_t num_from_longdouble(char *text, long double value);

/* Checked arithmetic: false on overflow, *out untouched. */
static inline bool num_add(int64_t a, int64_t b, int64_t *out) {
    int64_t sum;
    if (ckd_add(&sum, a, b))
        return false;
    *out = sum;
    return true;
}

static inline bool num_mul(int64_t a, int64_t b, int64_t *out) {
    int64_t product;
    if (ckd_mul(&product, a, b))
        return false;
    *out = product;
    return true;
}

/* The ending of an English noun after `count`, for messages: "1 key", "2 keys". */
static inline const char *num_plural(uint64_t count) {
    return count == 1 ? "" : "s";
}

/* Moves bit i to bit 63 - i. */
static inline uint64_t num_reverse_bits(uint64_t x) {
    x = (x & 0x5555555555555555u) << 1 | (x >> 1 & 0x5555555555555555u);
    x = (x & 0x3333333333333333u) << 2 | (x >> 2 & 0x3333333333333333u);
    x = (x & 0x0f0f0f0f0f0f0f0fu) << 4 | (x >> 4 & 0x0f0f0f0f0f0f0f0fu);
    return __builtin_bswap64(x);
}
