/* xxh3_avx2.c: includes the header-only library with AVX2 enabled for all of its functions. */
#include "core/base/digest/xxh3_avx2.h"

#ifdef __x86_64__
/* The library includes these too. They must not get the target attribute. */
#include <assert.h>
#include <immintrin.h>
#include <stdlib.h>
#include <string.h>

#ifdef __clang__
#pragma clang attribute push(__attribute__((target("avx2"))), apply_to = function)
#else
#pragma GCC push_options
#pragma GCC target("avx2")
#endif

#define XXH_INLINE_ALL
#define XXH_VECTOR XXH_AVX2
#include <xxhash.h>

uint64_t xxh3_avx2(struct bytes data, uint64_t seed) {
    return XXH3_64bits_withSeed(data.ptr, data.len, seed);
}

#ifdef __clang__
#pragma clang attribute pop
#else
#pragma GCC pop_options
#endif
#endif
