/* search_sum.c: binned summation.
 *
 * A term is cut into digits of 28 bits at fixed binary positions, and the digits of each position are summed as an
 * integer. Only the highest SEARCH_SUM_DIGITS positions are kept. Nothing is carried from one position to the next,
 * so the result is the same whether a low position is dropped early or late. */
#include "core/search/results/search_sum.h"

#include <math.h>
#include <string.h>

enum { DIGIT_BITS = 28, DIGIT_BASE = 1 << DIGIT_BITS, FRACTION_BITS = 52, EXPONENT_MIN = -1074 };

static void add_digit(struct search_sum *sum, int position, int64_t digit) {
    if (position > sum->top) {
        int rise = position - sum->top;
        for (int i = SEARCH_SUM_DIGITS - 1; i >= 0; i--)
            sum->digits[i] = i >= rise ? sum->digits[i - rise] : 0;
        sum->top = position;
    }
    int at = sum->top - position;
    if (at < SEARCH_SUM_DIGITS) /* an imported digit may have any value, so the addition must wrap around */
        sum->digits[at] = (int64_t)((uint64_t)sum->digits[at] + (uint64_t)digit);
}

void search_sum_add(struct search_sum *sum, double term) {
    if (!isfinite(term)) {
        sum->not_finite += (float)term;
        return;
    }
    uint64_t bits, one = UINT64_C(1) << FRACTION_BITS;
    memcpy(&bits, &term, sizeof bits);
    uint64_t rest = bits % one;
    int scale = (int)(bits << 1 >> (FRACTION_BITS + 1)); /* the lowest bit's exponent - EXPONENT_MIN */
    if (scale != 0) {
        rest += one;
        scale--;
    }
    int zeros = __builtin_ctzll(rest | one); /* without them, most integers have one digit instead of three */
    rest >>= zeros;
    scale += zeros;
    for (int position = scale / DIGIT_BITS, shift = scale % DIGIT_BITS; rest != 0; position++, shift = 0) {
        int64_t digit = (int64_t)((rest << shift) % DIGIT_BASE);
        add_digit(sum, position, term < 0 ? -digit : digit);
        rest >>= DIGIT_BITS - shift;
    }
}

void search_sum_add_product(struct search_sum *sum, double a, double b) {
    double rounded = a * b;
    search_sum_add(sum, rounded);
    search_sum_add(sum, fma(a, b, -rounded));
}

void search_sum_merge(struct search_sum *sum, const struct search_sum *other) {
    for (int i = 0; i < SEARCH_SUM_DIGITS; i++)
        add_digit(sum, other->top - i, other->digits[i]);
    sum->not_finite += other->not_finite;
}

void search_sum_export(const struct search_sum *sum, struct buf *out) {
    unsigned present = (unsigned)!isfinite(sum->not_finite) << SEARCH_SUM_DIGITS;
    for (int i = 0; i < SEARCH_SUM_DIGITS; i++)
        present |= (unsigned)(sum->digits[i] != 0) << i;
    pack_put_u8(out, (uint8_t)sum->top);
    pack_put_u8(out, (uint8_t)present);
    for (unsigned left = present % (1u << SEARCH_SUM_DIGITS); left != 0; left &= left - 1)
        pack_put_u64(out, (uint64_t)sum->digits[__builtin_ctz(left)]);
    if (!isfinite(sum->not_finite))
        pack_put_double(out, (double)sum->not_finite);
}

void search_sum_import(struct search_sum *sum, struct pack_reader *reader) {
    enum { EXPONENT_MAX = 1023, TOP_MAX = (EXPONENT_MAX - EXPONENT_MIN) / DIGIT_BITS };
    int top = pack_take_u8(reader);
    unsigned present = pack_take_u8(reader);
    if (!pack_require(reader, top <= TOP_MAX && present >> SEARCH_SUM_DIGITS <= 1))
        return;
    add_digit(sum, top, 0); /* even a highest digit of 0 decides which low digits are dropped */
    for (unsigned left = present % (1u << SEARCH_SUM_DIGITS); left != 0; left &= left - 1)
        add_digit(sum, top - __builtin_ctz(left), (int64_t)pack_take_u64(reader));
    if (present >> SEARCH_SUM_DIGITS == 0)
        return;
    double not_finite = pack_take_double(reader);
    if (pack_require(reader, !isfinite(not_finite)))
        sum->not_finite += (float)not_finite;
}

double search_sum_value(const struct search_sum *sum) {
    if (!isfinite(sum->not_finite))
        return (double)sum->not_finite;
    long double value = 0;
    for (int i = 0; i < SEARCH_SUM_DIGITS; i++)
        value = value * DIGIT_BASE + (long double)sum->digits[i];
    return (double)ldexpl(value, (sum->top - SEARCH_SUM_DIGITS + 1) * DIGIT_BITS + EXPONENT_MIN);
}

/* With sum = n * mean + rest, the squared deviations add up to squares - n * mean^2 - 2 * mean * rest - rest^2 / n. The
 * first terms nearly cancel, so they are subtracted exactly. */
double search_sum_deviation(struct search_sum sum, struct search_sum squares, uint64_t count) {
    if (count < 2)
        return 0;
    double n = (double)count, mean = search_sum_value(&sum) / n, product = n * mean;
    search_sum_add_product(&sum, -n, mean);
    double rest = search_sum_value(&sum);
    search_sum_add_product(&squares, -mean, product);
    search_sum_add_product(&squares, -mean, fma(n, mean, -product));
    search_sum_add_product(&squares, -2 * mean, rest);
    double total = search_sum_value(&squares) - rest * rest / n;
    return total < 0 ? 0 : sqrt(total / (n - 1));
}
