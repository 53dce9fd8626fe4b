/* xxh3_avx2.h: the 64-bit XXH3 of the xxHash library, compiled for AVX2. Thread: any.
 *
 * The library chooses its instructions when it is compiled, and the build targets the baseline (core/base/simd.h).
 *
 * It computes the checksum of long frames, in the AOF and in shard streams. */
#pragma once

#include "core/base/bytes.h"

#ifdef __x86_64__
/* Has the result of XXH3_64bits_withSeed. Requires SIMD_HAS("avx2"). */
uint64_t xxh3_avx2(struct bytes data, uint64_t seed);
#endif
