/* simd.h: the choice of CPU instructions at run time, and the loops over long arrays that depend on it.
 *
 * The build targets the architecture's baseline. A function that needs more is marked SIMD_TARGET(feature), and is
 * called only if SIMD_HAS(feature), which reads a word that the C runtime has set before main.
 *
 * A kernel is a pure function of borrowed memory. It accepts any length, and any alignment that its types
 * allow. It touches no byte outside its arrays, and has the same result in every version. Thread: any. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#ifdef __x86_64__
#define SIMD_TARGET(feature) __attribute__((target(feature)))
#define SIMD_HAS(feature)    __builtin_cpu_supports(feature)
#endif

enum simd_op {
    SIMD_AND,
    SIMD_OR,
    SIMD_XOR,
    SIMD_AND_NOT, /* a & ~b */
    SIMD_NOT,     /* ~a; b is ignored, but must be valid */
};

/* The format of the numbers in a 32-bit word. A word holds one, two or four numbers, the first in its lowest bits.
 * SIMD_FLOAT16 has no infinity and no NaN: its highest exponent is an ordinary one. */
enum simd_format { SIMD_FLOAT32, SIMD_BFLOAT16, SIMD_FLOAT16, SIMD_INT8, SIMD_UINT8 };

static inline unsigned simd_format_bits(enum simd_format format) {
    return format == SIMD_FLOAT32 ? 32 : format < SIMD_INT8 ? 16 : 8;
}

enum { SIMD_SEXTET_VALUES = 64, SIMD_FLOAT_SUMS = 32 };

/* `count` strictly ascending signed integers of `width` bytes each: 2, 4 or 8. */
struct simd_sorted {
    const uint8_t *at;
    uint32_t count;
    uint32_t width;
};

struct simd_kernels {
    /* The number of set bits. */
    uint64_t (*count_bits)(const uint8_t *at, size_t len);

    /* The number of leading bytes that equal `byte`. */
    size_t (*span)(const uint8_t *at, size_t len, uint8_t byte);

    /* to[i] = a[i] op b[i]. `to` may equal `a` or `b`, but must not overlap them otherwise. */
    void (*combine)(enum simd_op op, uint8_t *to, const uint8_t *a, const uint8_t *b, size_t len);

    /* A sextet is a number below 64. Four are packed in three bytes, least significant bits first; the `count` of
     * packed sextets is a multiple of four. raise_sextets sets values[i] to the maximum of itself and sextet i. */
    void (*raise_sextets)(uint8_t *values, const uint8_t *packed, size_t count);
    void (*pack_sextets)(uint8_t *packed, const uint8_t *values, size_t count);

    /* Adds to counts[v] how many of the unpacked sextets equal v. */
    void (*count_sextets)(uint32_t counts[SIMD_SEXTET_VALUES], const uint8_t *values, size_t count);

    /* The number of integers below `value`, which must fit the width. */
    size_t (*rank)(struct simd_sorted sorted, int64_t value);

    /* Filters `count` ascending values, which must fit the width of `sorted`. It keeps the values that are in `sorted`
     * if `is_present` is true, and the other values if it is false. Moves the kept values to the front and returns
     * their number. */
    size_t (*filter)(struct simd_sorted sorted, int64_t *values, size_t count, bool is_present);

    /* The number of bits in which `a` and `b` differ (their Hamming distance). */
    uint64_t (*count_differences)(const uint8_t *a, const uint8_t *b, size_t len);

    /* The dot product of at most 2^17 integers from -127 to 127. */
    int32_t (*dot_bytes)(const int8_t *a, const int8_t *b, size_t count);

    /* The dot product of the numbers in `count` words. The order of the additions is fixed, so that every CPU rounds
     * the same way. Each product of word i is rounded and added to sum i % SIMD_FLOAT_SUMS. Then the upper half of the
     * sums is added to the lower half, repeatedly, until one sum is left. */
    float (*dot_floats)(enum simd_format format, const uint8_t *a, const uint8_t *b, size_t count);

    /* The squared Euclidean distance between two arrays of `count` words. It adds in the same order as dot_floats. */
    float (*squared_distance)(enum simd_format format, const uint8_t *a, const uint8_t *b, size_t count);
};

/* The fastest kernels that this CPU can run. */
const struct simd_kernels *simd(void);

/* The kernels in plain C. */
extern const struct simd_kernels simd_portable;

/* Integer `index` of `sorted`. */
static inline int64_t simd_sorted_at(struct simd_sorted sorted, size_t index) {
    const uint8_t *at = sorted.at + index * sorted.width;
    int16_t narrow;
    int32_t middle;
    int64_t wide;
    if (sorted.width == sizeof narrow) {
        __builtin_memcpy(&narrow, at, sizeof narrow);
        return narrow;
    }
    if (sorted.width == sizeof middle) {
        __builtin_memcpy(&middle, at, sizeof middle);
        return middle;
    }
    __builtin_memcpy(&wide, at, sizeof wide);
    return wide;
}
