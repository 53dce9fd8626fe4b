/* simd.c: the vector kernels, written once for AVX2 and NEON over the operations of simd_vector.h.
 *
 * Each kernel passes what does not fill its vectors to the portable version.
 *
 * Non-temporal stores gain nothing once they have the fence that other threads need. The union of intsets has no
 * kernel, because that needs a sorting network for each width.
 *
 * The NEON version is tested under QEMU, and its speed has not been measured.
 *
 * There are no kernels for AVX-512 or SVE, which the tests could not run. */
#include "core/base/simd.h"

#include "core/base/min_max.h"
#include "core/base/optimization.h"
#include "core/base/simd/simd_vector.h"

#ifdef VECTOR_IS_USABLE

/* ---- bits ---- */

enum {
    STEP_BYTES = 4 * VECTOR_BYTES, /* bytes per iteration of an unrolled loop */
    STREAMS = 4,
    AHEAD_BYTES = 1024,
};

/* Counting a long array is limited by memory latency. Reading its four quarters in turn keeps more loads in flight. */
VECTOR_TARGET static uint64_t count_bits(const uint8_t *at, size_t len) {
    size_t quarter = len / (STREAMS * STEP_BYTES) * STEP_BYTES;
    uint64_t count = 0;
    for (size_t done = 0; done < quarter; done += STEP_BYTES) {
        vector counts = {0}; /* at most 16 * 8 each */
#pragma GCC unroll 16
        for (size_t i = 0; i < STREAMS * STEP_BYTES; i += VECTOR_BYTES) {
            const uint8_t *from = at + i / STEP_BYTES * quarter + done + i % STEP_BYTES;
            if (i % CACHE_LINE_BYTES == 0)
                prefetch_line((const void *)((uintptr_t)from + AHEAD_BYTES));
            counts += vector_count_bits(vector_load(from));
        }
        count += vector_sum(counts);
    }
    size_t i = STREAMS * quarter;
    for (; i + VECTOR_BYTES <= len; i += VECTOR_BYTES)
        count += vector_sum(vector_count_bits(vector_load(at + i)));
    return count + simd_portable.count_bits(at + i, len - i);
}

VECTOR_TARGET static size_t span(const uint8_t *at, size_t len, uint8_t byte) {
    size_t done = 0;
    for (; done + STEP_BYTES <= len; done += STEP_BYTES) {
        vector differences = {0};
#pragma GCC unroll 4
        for (size_t i = 0; i < STEP_BYTES; i += VECTOR_BYTES)
            differences |= vector_load(at + done + i) ^ byte;
        if (!vector_is_zero(differences))
            break;
    }
    return done + simd_portable.span(at + done, len - done, byte);
}

VECTOR_INLINE vector apply(enum simd_op op, vector a, vector b) {
    switch (op) {
    case SIMD_AND: return a & b;
    case SIMD_OR: return a | b;
    case SIMD_XOR: return a ^ b;
    case SIMD_AND_NOT: return a & ~b;
    case SIMD_NOT: break;
    }
    return ~a;
}

/* The last vector overlaps the one before. It is computed first, since `to` may be a source. */
VECTOR_INLINE void combine_by(enum simd_op op, uint8_t *to, const uint8_t *a, const uint8_t *b, size_t len) {
    size_t last_at = len - VECTOR_BYTES;
    vector last = apply(op, vector_load(a + last_at), vector_load(b + last_at));
    for (size_t i = 0; i < last_at; i += VECTOR_BYTES)
        vector_store(to + i, apply(op, vector_load(a + i), vector_load(b + i)));
    vector_store(to + last_at, last);
}

VECTOR_TARGET static void combine(enum simd_op op, uint8_t *to, const uint8_t *a, const uint8_t *b,
                                  size_t len) {
    if (len < VECTOR_BYTES) {
        simd_portable.combine(op, to, a, b, len);
        return;
    }
    switch (op) { /* a constant `op` gives each operation a loop of its own */
    case SIMD_AND: combine_by(SIMD_AND, to, a, b, len); break;
    case SIMD_OR: combine_by(SIMD_OR, to, a, b, len); break;
    case SIMD_XOR: combine_by(SIMD_XOR, to, a, b, len); break;
    case SIMD_AND_NOT: combine_by(SIMD_AND_NOT, to, a, b, len); break;
    case SIMD_NOT: combine_by(SIMD_NOT, to, a, b, len); break;
    }
}

/* ---- sextets ----
 *
 * The 16 sextets of a lane are packed in 12 bytes, but a load or store covers 16. The loops therefore stop while
 * SPARE_SEXTETS are left. */

enum {
    LANE_PACKED_BYTES = 12,
    SPARE_SEXTETS = 8,
    COUNTED_BYTES = 32 * VECTOR_BYTES,
};

VECTOR_TARGET static void raise_sextets(uint8_t *values, const uint8_t *packed, size_t count) {
    const vector spread = VECTOR_LANE(0, 1, 1, 2, 3, 4, 4, 5, 6, 7, 7, 8, 9, 10, 10, 11);
    const vector_u16 factors = VECTOR_LANE(16, 1, 16, 1, 16, 1, 16, 1);
    for (; count >= VECTOR_BYTES + SPARE_SEXTETS; count -= VECTOR_BYTES) {
        vector_u16 v = (vector_u16)vector_shuffle(vector_load_lanes(packed, LANE_PACKED_BYTES), spread);
        v *= factors; /* two sextets are now in the upper 12 bits */
        v = (v >> 4 & 0x3f) | (v >> 2 & 0x3f00);
        vector_store(values, vector_max(vector_load(values), (vector)v));
        values += VECTOR_BYTES;
        packed += (size_t)VECTOR_BYTES / 4 * 3;
    }
    simd_portable.raise_sextets(values, packed, count);
}

VECTOR_TARGET static void pack_sextets(uint8_t *packed, const uint8_t *values, size_t count) {
    const vector gather = VECTOR_LANE(0, 1, 2, 4, 5, 6, 8, 9, 10, 12, 13, 14, 255, 255, 255, 255);
    for (; count >= VECTOR_BYTES + SPARE_SEXTETS; count -= VECTOR_BYTES) {
        vector_u32 v = (vector_u32)vector_load(values);
        v = (v & 0x3f003f) | (v & 0x3f003f00) >> 2;
        v = (v & 0xfff) | (v & 0xfff0000) >> 4;
        vector_store_lanes(packed, LANE_PACKED_BYTES, vector_shuffle((vector)v, gather));
        values += VECTOR_BYTES;
        packed += (size_t)VECTOR_BYTES / 4 * 3;
    }
    simd_portable.pack_sextets(packed, values, count);
}

/* Counts a block once for each value, in ascending order, until none of its sextets is left. A HyperLogLog's
 * registers rarely span more than 16 values. */
VECTOR_TARGET static void count_sextets(uint32_t counts[SIMD_SEXTET_VALUES], const uint8_t *values,
                                        size_t count) {
    for (; count >= COUNTED_BYTES; count -= COUNTED_BYTES, values += COUNTED_BYTES) {
        uint32_t left = COUNTED_BYTES;
        for (uint8_t value = 0; left > 0 && value < SIMD_SEXTET_VALUES; value++) {
            vector equal = {0};
#pragma GCC unroll 32
            for (size_t i = 0; i < COUNTED_BYTES; i += VECTOR_BYTES)
                equal -= (vector)(vector_load(values + i) == value); /* true is -1 */
            uint32_t sum = vector_sum(equal);
            counts[value] += sum;
            left -= sum;
        }
    }
    simd_portable.count_sextets(counts, values, count);
}

/* ---- sorted integers ----
 *
 * The inline functions are compiled once for each width. */

#define BY_WIDTH(function, sorted, ...)                                                                      \
    ((sorted).width == 2   ? function((struct simd_sorted){(sorted).at, (sorted).count, 2}, __VA_ARGS__)     \
     : (sorted).width == 4 ? function((struct simd_sorted){(sorted).at, (sorted).count, 4}, __VA_ARGS__)     \
                           : function((struct simd_sorted){(sorted).at, (sorted).count, 8}, __VA_ARGS__))

/* Compares each integer in the vector that begins at `index` with `value`. The comparison is == if `is_equality` is
 * set, and < otherwise. */
VECTOR_INLINE vector compare(struct simd_sorted sorted, size_t index, int64_t value, bool is_equality) {
    vector v = vector_load(sorted.at + index * sorted.width);
    if (sorted.width == 2)
        return is_equality ? (vector)((vector_i16)v == (int16_t)value)
                           : (vector)((vector_i16)v < (int16_t)value);
    if (sorted.width == 4)
        return is_equality ? (vector)((vector_i32)v == (int32_t)value)
                           : (vector)((vector_i32)v < (int32_t)value);
    return is_equality ? (vector)((vector_i64)v == value) : (vector)((vector_i64)v < value);
}

/* A branchless binary search, down to one vector. The rank stays within first .. first + left. */
VECTOR_INLINE size_t rank_by(struct simd_sorted sorted, int64_t value) {
    size_t per_vector = VECTOR_BYTES / sorted.width;
    size_t first = 0;
    if (sorted.count < per_vector)
        return simd_portable.rank(sorted, value);
    for (size_t left = sorted.count; left > per_vector; left -= left / 2)
        first = simd_sorted_at(sorted, first + left / 2) < value ? first + left / 2 : first;
    first = MIN_OF(first, sorted.count - per_vector);
    return first + vector_count_true(compare(sorted, first, value, false)) / sorted.width;
}

VECTOR_TARGET static size_t rank(struct simd_sorted sorted, int64_t value) {
    return BY_WIDTH(rank_by, sorted, value);
}

/* Moves a window of one vector along `sorted`, and compares each value with the whole window. If there are few values,
 * a binary search positions the window instead. */
VECTOR_INLINE size_t filter_by(struct simd_sorted sorted, int64_t *values, size_t count, bool is_present) {
    size_t per_vector = VECTOR_BYTES / sorted.width;
    if (sorted.count < per_vector)
        return simd_portable.filter(sorted, values, count, is_present);
    bool is_searching = sorted.count / per_vector / 8 > count;
    size_t last = sorted.count - per_vector;
    size_t first = 0;
    size_t kept = 0;
    for (size_t i = 0; i < count; i++) {
        int64_t value = values[i];
        if (is_searching)
            first = rank_by(sorted, value);
        while (first < last && simd_sorted_at(sorted, first + per_vector - 1) < value)
            first += per_vector;
        values[kept] = value;
        kept += vector_is_zero(compare(sorted, MIN_OF(first, last), value, true)) != is_present;
    }
    return kept;
}

VECTOR_TARGET static size_t filter(struct simd_sorted sorted, int64_t *values, size_t count,
                                   bool is_present) {
    return BY_WIDTH(filter_by, sorted, values, count, is_present);
}

/* ---- distances ---- */

enum { WORDS = VECTOR_BYTES / 4 }; /* 32-bit words in a vector */

/* The arrays are short, so the scalar instruction is faster than adding up the bytes of a vector. */
VECTOR_TARGET static uint64_t count_differences(const uint8_t *a, const uint8_t *b, size_t len) {
    uint64_t count = 0;
    size_t i = 0;
#pragma GCC unroll 2
    for (uint64_t words[2]; i + 8 <= len; i += 8) {
        __builtin_memcpy(&words[0], a + i, 8);
        __builtin_memcpy(&words[1], b + i, 8);
        count += (uint64_t)__builtin_popcountll(words[0] ^ words[1]);
    }
    return i == len ? count : count + simd_portable.count_differences(a + i, b + i, len - i);
}

VECTOR_INLINE vector_i32 multiply_bytes(const int8_t *a, const int8_t *b) {
    return vector_dot_bytes(vector_load((const uint8_t *)a), vector_load((const uint8_t *)b));
}

VECTOR_TARGET static int32_t dot_bytes(const int8_t *a, const int8_t *b, size_t count) {
    vector_i32 sums = {0};
    size_t done = 0;
    for (; done + STEP_BYTES <= count; done += STEP_BYTES) {
#pragma GCC unroll 4
        for (size_t i = 0; i < STEP_BYTES; i += VECTOR_BYTES)
            sums += multiply_bytes(a + done + i, b + done + i);
    }
    for (; done + VECTOR_BYTES <= count; done += VECTOR_BYTES)
        sums += multiply_bytes(a + done, b + done);
    int32_t sum = vector_sum_i32(sums);
    return done == count ? sum : sum + simd_portable.dot_bytes(a + done, b + done, count - done);
}

/* The numbers that begin at bit `shift` of each word. */
VECTOR_INLINE vector_f32 load_numbers(enum simd_format format, const uint8_t *at, unsigned shift) {
    vector_u32 top = (vector_u32)vector_load(at) << (32 - simd_format_bits(format) - shift);
    if (format == SIMD_INT8 || format == SIMD_UINT8)
        return __builtin_convertvector(format == SIMD_INT8 ? (vector_i32)top >> 24 : (vector_i32)(top >> 24),
                                       vector_f32);
    if (format != SIMD_FLOAT16)
        return (vector_f32)(format == SIMD_FLOAT32 ? top : top & 0xffff0000);
    /* Arithmetic on subnormal floats is slow. So each number is read as a normal one, and corrected if it was not. */
    vector_f32 size = (vector_f32)(((top & 0x7fff0000) >> 3) + (112 << 23));
    size += (vector_f32)((vector_i32)(size - 0x1p-14f) & (size < 0x1p-14f));
    return (vector_f32)((vector_u32)size | (top & 0x80000000));
}

VECTOR_INLINE void add_terms(enum simd_format format, bool is_distance, vector_f32 *sums, const uint8_t *a,
                             const uint8_t *b) {
#pragma GCC unroll 8
    for (size_t i = 0; i < SIMD_FLOAT_SUMS / WORDS; i++) {
#pragma GCC unroll 4
        for (unsigned shift = 0; shift < 32; shift += simd_format_bits(format)) {
            vector_f32 x = load_numbers(format, a + i * VECTOR_BYTES, shift);
            vector_f32 y = load_numbers(format, b + i * VECTOR_BYTES, shift);
            sums[i] += is_distance ? (x - y) * (x - y) : x * y;
        }
    }
}

/* The end of the arrays is padded with zeros, which change no sum. */
VECTOR_INLINE float sum_terms(enum simd_format format, bool is_distance, const uint8_t *a, const uint8_t *b,
                              size_t count) {
    vector_f32 sums[SIMD_FLOAT_SUMS / WORDS];
#pragma GCC unroll 8
    for (size_t i = 0; i < COUNT_OF(sums);
         i++) /* with an initializer, gcc 12 also clears a copy on the stack */
        sums[i] = (vector_f32){0};
    for (; count >= SIMD_FLOAT_SUMS; count -= SIMD_FLOAT_SUMS, a += sizeof sums, b += sizeof sums)
        add_terms(format, is_distance, sums, a, b);
    if (count != 0) {
        uint8_t ends[2][sizeof sums] = {0};
        __builtin_memcpy(ends[0], a, count * sizeof(uint32_t));
        __builtin_memcpy(ends[1], b, count * sizeof(uint32_t));
        add_terms(format, is_distance, sums, ends[0], ends[1]);
    }
#pragma GCC unroll 4
    for (size_t half = SIMD_FLOAT_SUMS / WORDS / 2; half > 0; half /= 2) {
#pragma GCC unroll 4
        for (size_t i = 0; i < half; i++)
            sums[i] += sums[half + i];
    }
    float four[4];
#pragma GCC unroll 4
    for (size_t i = 0; i < 4; i++)
        four[i] = WORDS == 4 ? sums[0][i] : sums[0][i] + sums[0][WORDS - 4 + i];
    return (four[0] + four[2]) + (four[1] + four[3]);
}

/* Gives each format a loop of its own. */
VECTOR_INLINE float sum_in_format(enum simd_format format, bool is_distance, const uint8_t *a,
                                  const uint8_t *b, size_t count) {
    if (LIKELY(format == SIMD_FLOAT32))
        return sum_terms(SIMD_FLOAT32, is_distance, a, b, count);
    if (format == SIMD_BFLOAT16)
        return sum_terms(SIMD_BFLOAT16, is_distance, a, b, count);
    if (format == SIMD_FLOAT16)
        return sum_terms(SIMD_FLOAT16, is_distance, a, b, count);
    if (format == SIMD_INT8)
        return sum_terms(SIMD_INT8, is_distance, a, b, count);
    return sum_terms(SIMD_UINT8, is_distance, a, b, count);
}

VECTOR_TARGET static float dot_floats(enum simd_format format, const uint8_t *a, const uint8_t *b,
                                      size_t count) {
    return sum_in_format(format, false, a, b, count);
}

VECTOR_TARGET static float squared_distance(enum simd_format format, const uint8_t *a, const uint8_t *b,
                                            size_t count) {
    return sum_in_format(format, true, a, b, count);
}

static const struct simd_kernels vector_kernels = {
    count_bits, span,   combine,           raise_sextets, pack_sextets, count_sextets,
    rank,       filter, count_differences, dot_bytes,     dot_floats,   squared_distance,
};
#endif

const struct simd_kernels *simd(void) {
#ifdef VECTOR_IS_USABLE
    if (LIKELY(VECTOR_IS_USABLE) && OPTIMIZATION(simd))
        return &vector_kernels;
#endif
    return &simd_portable;
}
