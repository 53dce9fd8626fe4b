/* num_fixed.c: exact fixed-point formatting. The C library's arbitrary precision is needed only for extreme values. */
#include "core/base/num_fixed.h"

#include <math.h>
#include <stdio.h>

__extension__ typedef unsigned __int128 uint128;

static size_t print_fixed(char *text, long double value, unsigned decimals) {
    int printed = snprintf(text, NUM_DOUBLE_TEXT_MAX, "%.*Lf", (int)decimals, value);
    must(printed > 0 && printed < NUM_DOUBLE_TEXT_MAX);
    return (size_t)printed;
}

/* Removes and returns the whole part of *rest, which is below 2^64, and multiplies the remaining fraction by 2^64.
 * Every step is exact. */
static uint64_t take_word(long double *rest) {
    if (!(*rest > 0)) /* the conversion is slow on x86 */
        return 0;
    uint64_t word = (uint64_t)*rest;
    *rest = (*rest - (long double)word) * 0x1p64L;
    return word;
}

/* A value that fits 63 bits before the binary point and 128 after it is rounded in integers, half to even. */
size_t num_fixed_format(char *text, long double value, unsigned decimals) {
    must(decimals <= NUM_FIXED_DECIMALS_MAX);
    long double rest = fabsl(value);
    if (!(rest < 0x1p63L))
        return print_fixed(text, value, decimals);
    uint64_t whole = take_word(&rest);
    uint64_t high = take_word(&rest);
    uint64_t low = take_word(&rest);
    if (rest > 0)
        return print_fixed(text, value, decimals);
    uint64_t scale = 1;
    for (unsigned i = 0; i < decimals; i++)
        scale *= 10;
    uint128 low_product = (uint128)low * scale;
    uint128 product = (uint128)high * scale + (low_product >> 64);
    uint64_t digits = (uint64_t)(product >> 64);
    uint128 remainder = product << 64 | (uint64_t)low_product;
    uint128 half = (uint128)1 << 127;
    digits += remainder > half || (remainder == half && (decimals ? digits : whole) % 2 == 1);
    size_t len = signbit(value) ? 1 : 0;
    text[0] = '-';
    len += num_from_uint(text + len, whole + (digits == scale));
    if (decimals == 0)
        return len;
    text[len++] = '.';
    for (unsigned i = decimals; i-- > 0; digits /= 10)
        text[len + i] = (char)('0' + digits % 10);
    return len + decimals;
}
