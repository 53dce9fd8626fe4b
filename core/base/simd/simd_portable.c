/* simd_portable.c: the kernels in plain C, for CPUs without the vector instructions and for the ends of arrays that do
 * not fill a vector. They work on 8 bytes at a time where that is simple. */
#include "core/base/simd.h"

#include "core/base/min_max.h"

#include <string.h>

static uint64_t load_word(const uint8_t *at) {
    uint64_t word;
    memcpy(&word, at, sizeof word);
    return word;
}

/* ---- bits ---- */

static uint64_t count_word(uint64_t v) {
    v -= v >> 1 & UINT64_C(0x5555555555555555);
    v = (v & UINT64_C(0x3333333333333333)) + (v >> 2 & UINT64_C(0x3333333333333333));
    v = (v + (v >> 4)) & UINT64_C(0x0f0f0f0f0f0f0f0f);
    return v * UINT64_C(0x0101010101010101) >> 56;
}

static uint64_t portable_count_bits(const uint8_t *at, size_t len) {
    uint64_t count = 0;
    uint64_t rest = 0;
    size_t i = 0;
    for (; i + 8 <= len; i += 8)
        count += count_word(load_word(at + i));
    for (; i < len; i++)
        rest = rest << 8 | at[i];
    return count + count_word(rest);
}

static size_t portable_span(const uint8_t *at, size_t len, uint8_t byte) {
    size_t i = 0;
    while (i + 8 <= len && load_word(at + i) == byte * UINT64_C(0x0101010101010101))
        i += 8;
    while (i < len && at[i] == byte)
        i++;
    return i;
}

static uint64_t apply_to_words(enum simd_op op, uint64_t a, uint64_t b) {
    switch (op) {
    case SIMD_AND: return a & b;
    case SIMD_OR: return a | b;
    case SIMD_XOR: return a ^ b;
    case SIMD_AND_NOT: return a & ~b;
    case SIMD_NOT: break;
    }
    return ~a;
}

static void portable_combine(enum simd_op op, uint8_t *to, const uint8_t *a, const uint8_t *b, size_t len) {
    size_t i = 0;
    for (; i + 8 <= len; i += 8) {
        uint64_t word = apply_to_words(op, load_word(a + i), load_word(b + i));
        memcpy(to + i, &word, sizeof word);
    }
    for (; i < len; i++)
        to[i] = (uint8_t)apply_to_words(op, a[i], b[i]);
}

/* ---- sextets ---- */

static void portable_raise_sextets(uint8_t *values, const uint8_t *packed, size_t count) {
    for (size_t i = 0; i < count; packed += 3) {
        uint32_t four = (uint32_t)(packed[0] | packed[1] << 8 | packed[2] << 16);
        for (size_t end = i + 4; i < end; i++, four >>= 6)
            values[i] = (uint8_t)MAX_OF(four & 63, values[i]);
    }
}

static void portable_pack_sextets(uint8_t *packed, const uint8_t *values, size_t count) {
    for (size_t i = 0; i < count; i += 4) {
        uint32_t four =
            (uint32_t)(values[i] | values[i + 1] << 6 | values[i + 2] << 12 | values[i + 3] << 18);
        *packed++ = (uint8_t)four;
        *packed++ = (uint8_t)(four >> 8);
        *packed++ = (uint8_t)(four >> 16);
    }
}

static void portable_count_sextets(uint32_t counts[SIMD_SEXTET_VALUES], const uint8_t *values, size_t count) {
    for (size_t i = 0; i < count; i++)
        counts[values[i]]++;
}

/* ---- sorted integers ---- */

static size_t portable_rank(struct simd_sorted sorted, int64_t value) {
    size_t first = 0;
    for (size_t left = sorted.count; left > 0;) {
        size_t half = left / 2;
        bool is_below = simd_sorted_at(sorted, first + half) < value;
        first = is_below ? first + half + 1 : first;
        left = is_below ? left - half - 1 : half;
    }
    return first;
}

static size_t portable_filter(struct simd_sorted sorted, int64_t *values, size_t count, bool is_present) {
    size_t kept = 0;
    for (size_t i = 0; i < count; i++) {
        size_t at = portable_rank(sorted, values[i]);
        if ((at < sorted.count && simd_sorted_at(sorted, at) == values[i]) == is_present)
            values[kept++] = values[i];
    }
    return kept;
}

/* ---- distances ---- */

static uint64_t portable_count_differences(const uint8_t *a, const uint8_t *b, size_t len) {
    uint64_t count = 0;
    size_t i = 0;
    for (; i + 8 <= len; i += 8)
        count += count_word(load_word(a + i) ^ load_word(b + i));
    for (; i < len; i++)
        count += count_word(a[i] ^ b[i]);
    return count;
}

static int32_t portable_dot_bytes(const int8_t *a, const int8_t *b, size_t count) {
    int32_t sum = 0;
    for (size_t i = 0; i < count; i++)
        sum += a[i] * b[i];
    return sum;
}

static float number_at(enum simd_format format, const uint8_t *at) {
    if (format == SIMD_INT8 || format == SIMD_UINT8)
        return (float)(format == SIMD_INT8 ? (int8_t)*at : *at);
    uint32_t word = (uint32_t)(at[0] | at[1] << 8) << 16;
    if (format == SIMD_FLOAT32)
        memcpy(&word, at, sizeof word);
    if (format == SIMD_FLOAT16)
        word = (word & 0x80000000) | (word & 0x7fffffff) >> 3;
    float number;
    memcpy(&number, &word, sizeof number);
    return format == SIMD_FLOAT16 ? number * 0x1p112f : number;
}

static float portable_sum_terms(enum simd_format format, bool is_distance, const uint8_t *a, const uint8_t *b,
                                size_t count) {
    float sums[SIMD_FLOAT_SUMS] = {0};
    for (size_t at = 0; at < 4 * count; at += simd_format_bits(format) / 8) {
        float x = number_at(format, a + at), y = number_at(format, b + at);
        sums[at / 4 % SIMD_FLOAT_SUMS] += is_distance ? (x - y) * (x - y) : x * y;
    }
    for (size_t half = SIMD_FLOAT_SUMS / 2; half > 0; half /= 2)
        for (size_t i = 0; i < half; i++)
            sums[i] += sums[half + i];
    return sums[0];
}

static float portable_dot_floats(enum simd_format format, const uint8_t *a, const uint8_t *b, size_t count) {
    return portable_sum_terms(format, false, a, b, count);
}

static float portable_squared_distance(enum simd_format format, const uint8_t *a, const uint8_t *b,
                                       size_t count) {
    return portable_sum_terms(format, true, a, b, count);
}

const struct simd_kernels simd_portable = {
    portable_count_bits,        portable_span,          portable_combine,    portable_raise_sextets,
    portable_pack_sextets,      portable_count_sextets, portable_rank,       portable_filter,
    portable_count_differences, portable_dot_bytes,     portable_dot_floats, portable_squared_distance,
};
