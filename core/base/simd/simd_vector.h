/* simd_vector.h: a vector of bytes, and the operations on it that C's operators lack, for AVX2 and NEON. Private to
 * simd.c. Defines VECTOR_IS_USABLE, an expression for run time, only on these two architectures.
 *
 * A vector consists of lanes of 16 bytes: two with AVX2, one with NEON. Nothing here needs alignment.
 *
 *   vector_max, vector_count_bits   byte by byte
 *   vector_shuffle                  byte i of each lane becomes its byte order[i], or 0 if that is 255
 *   vector_sum                      the sum of all bytes
 *   vector_sum_i32                  the sum of all 32-bit integers
 *   vector_dot_bytes                32-bit integers whose sum is the dot product of bytes from -127 to 127
 *   vector_is_zero                  true if no bit is set
 *   vector_count_true               the number of bytes that a comparison has set
 *   vector_load_lanes, _store_lanes the lanes are `step` bytes apart in memory, and are stored in ascending order */
#pragma once

#include "core/base/attr.h"
#include "core/base/simd.h"

#if defined(__x86_64__)
#include <immintrin.h>

#define VECTOR_IS_USABLE (SIMD_HAS("avx2") && SIMD_HAS("popcnt"))
#define VECTOR_TARGET    SIMD_TARGET("avx2,popcnt")
#define VECTOR_BYTES     32
#define VECTOR_LANE(...) {__VA_ARGS__, __VA_ARGS__}
#elif defined(__aarch64__)
#include <arm_neon.h>

#define VECTOR_IS_USABLE true /* NEON is part of the baseline */
#define VECTOR_TARGET
#define VECTOR_BYTES     16
#define VECTOR_LANE(...) {__VA_ARGS__}
#endif

#ifdef VECTOR_IS_USABLE
#define VECTOR_INLINE VECTOR_TARGET ATTR_HOT_INLINE

typedef uint8_t vector __attribute__((vector_size(VECTOR_BYTES)));
typedef int16_t vector_i16 __attribute__((vector_size(VECTOR_BYTES)));
typedef int32_t vector_i32 __attribute__((vector_size(VECTOR_BYTES)));
typedef int64_t vector_i64 __attribute__((vector_size(VECTOR_BYTES)));
typedef uint16_t vector_u16 __attribute__((vector_size(VECTOR_BYTES)));
typedef uint32_t vector_u32 __attribute__((vector_size(VECTOR_BYTES)));
typedef float vector_f32 __attribute__((vector_size(VECTOR_BYTES)));
typedef vector vector_unaligned __attribute__((aligned(1), may_alias));

VECTOR_INLINE vector vector_load(const uint8_t *at) {
    return *(const vector_unaligned *)at;
}

VECTOR_INLINE void vector_store(uint8_t *at, vector v) {
    *(vector_unaligned *)at = v;
}
#endif

#if defined(__x86_64__)
VECTOR_INLINE vector vector_max(vector a, vector b) {
    return (vector)_mm256_max_epu8((__m256i)a, (__m256i)b);
}

VECTOR_INLINE vector vector_shuffle(vector v, vector order) {
    return (vector)_mm256_shuffle_epi8((__m256i)v, (__m256i)order);
}

VECTOR_INLINE vector vector_count_bits(vector v) {
    const vector of_nibble = VECTOR_LANE(0, 1, 1, 2, 1, 2, 2, 3, 1, 2, 2, 3, 2, 3, 3, 4);
    return vector_shuffle(of_nibble, v & 15) + vector_shuffle(of_nibble, (vector)((vector_u32)v >> 4) & 15);
}

VECTOR_INLINE uint32_t vector_sum(vector v) {
    __m256i four = _mm256_sad_epu8((__m256i)v, _mm256_setzero_si256());
    __m128i two = _mm_add_epi32(_mm256_castsi256_si128(four), _mm256_extracti128_si256(four, 1));
    return (uint32_t)_mm_cvtsi128_si32(_mm_add_epi32(two, _mm_srli_si128(two, 8)));
}

VECTOR_INLINE int32_t vector_sum_i32(vector_i32 v) {
    __m128i four = _mm_add_epi32(_mm256_castsi256_si128((__m256i)v), _mm256_extracti128_si256((__m256i)v, 1));
    __m128i two = _mm_add_epi32(four, _mm_srli_si128(four, 8));
    return _mm_cvtsi128_si32(_mm_add_epi32(two, _mm_srli_si128(two, 4)));
}

/* The instruction takes one unsigned operand, so the sign of `a` moves to `b`. */
VECTOR_INLINE vector_i32 vector_dot_bytes(vector a, vector b) {
    __m256i pairs =
        _mm256_maddubs_epi16(_mm256_abs_epi8((__m256i)a), _mm256_sign_epi8((__m256i)b, (__m256i)a));
    return (vector_i32)_mm256_madd_epi16(pairs, _mm256_set1_epi16(1));
}

VECTOR_INLINE bool vector_is_zero(vector v) {
    return _mm256_testz_si256((__m256i)v, (__m256i)v);
}

VECTOR_INLINE uint32_t vector_count_true(vector v) {
    return (uint32_t)__builtin_popcount((unsigned)_mm256_movemask_epi8((__m256i)v));
}

VECTOR_INLINE vector vector_load_lanes(const uint8_t *at, size_t step) {
    return (vector)_mm256_loadu2_m128i((const void *)(at + step), (const void *)at);
}

VECTOR_INLINE void vector_store_lanes(uint8_t *at, size_t step, vector v) {
    _mm_storeu_si128((void *)at, _mm256_castsi256_si128((__m256i)v));
    _mm_storeu_si128((void *)(at + step), _mm256_extracti128_si256((__m256i)v, 1));
}
#elif defined(__aarch64__)
VECTOR_INLINE vector vector_max(vector a, vector b) {
    return (vector)vmaxq_u8((uint8x16_t)a, (uint8x16_t)b);
}

VECTOR_INLINE vector vector_shuffle(vector v, vector order) {
    return (vector)vqtbl1q_u8((uint8x16_t)v, (uint8x16_t)order);
}

VECTOR_INLINE vector vector_count_bits(vector v) {
    return (vector)vcntq_u8((uint8x16_t)v);
}

VECTOR_INLINE uint32_t vector_sum(vector v) {
    return vaddlvq_u8((uint8x16_t)v);
}

VECTOR_INLINE int32_t vector_sum_i32(vector_i32 v) {
    return vaddvq_s32((int32x4_t)v);
}

VECTOR_INLINE vector_i32 vector_dot_bytes(vector a, vector b) {
    int16x8_t low = vmull_s8(vget_low_s8((int8x16_t)a), vget_low_s8((int8x16_t)b));
    return (vector_i32)vpaddlq_s16(vmlal_high_s8(low, (int8x16_t)a, (int8x16_t)b));
}

VECTOR_INLINE bool vector_is_zero(vector v) {
    return vmaxvq_u32((uint32x4_t)v) == 0;
}

VECTOR_INLINE uint32_t vector_count_true(vector v) {
    return vaddvq_u8((uint8x16_t)(v & 1));
}

VECTOR_INLINE vector vector_load_lanes(const uint8_t *at, size_t step) {
    (void)step;
    return vector_load(at);
}

VECTOR_INLINE void vector_store_lanes(uint8_t *at, size_t step, vector v) {
    (void)step;
    vector_store(at, v);
}
#endif
