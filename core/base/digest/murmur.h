/* murmur.h: MurmurHash2 (Austin Appleby, public domain), for the formats of Redis that prescribe it: HyperLogLog and
 * the probabilistic types. It does not resist chosen collisions, so it is not for hash tables. Pure functions. */
#pragma once

#include "core/base/bytes.h"

#define MURMUR_MULTIPLIER_64 UINT64_C(0xc6a4a7935bd1e995)
#define MURMUR_MULTIPLIER_32 UINT32_C(0x5bd1e995)

/* The last `count` bytes of `data` as a little-endian number; `count` is 1 to 7. */
static inline uint64_t murmur__tail(struct bytes data, size_t count) {
    uint64_t tail = 0;
    if (data.len >= sizeof tail) {
        memcpy(&tail, data.ptr + data.len - sizeof tail, sizeof tail);
        return tail >> 8 * (sizeof tail - count);
    }
    for (size_t i = 1; i <= count; i++)
        tail = tail << 8 | (unsigned char)data.ptr[data.len - i];
    return tail;
}

/* MurmurHash64A. */
static inline uint64_t murmur_64(struct bytes data, uint64_t seed) {
    const uint64_t m = MURMUR_MULTIPLIER_64;
    uint64_t h = seed ^ data.len * m, word;
    for (size_t at = 0; at + sizeof word <= data.len; at += sizeof word) {
        memcpy(&word, data.ptr + at, sizeof word);
        word *= m;
        h = (h ^ (word ^ word >> 47) * m) * m;
    }
    if (data.len % sizeof word != 0)
        h = (h ^ murmur__tail(data, data.len % sizeof word)) * m;
    h = (h ^ h >> 47) * m;
    return h ^ h >> 47;
}

/* The 32-bit MurmurHash2. */
static inline uint32_t murmur_32(struct bytes data, uint32_t seed) {
    const uint32_t m = MURMUR_MULTIPLIER_32;
    uint32_t h = seed ^ (uint32_t)data.len, word;
    for (size_t at = 0; at + sizeof word <= data.len; at += sizeof word) {
        memcpy(&word, data.ptr + at, sizeof word);
        word *= m;
        h = h * m ^ (word ^ word >> 24) * m;
    }
    if (data.len % sizeof word != 0)
        h = (h ^ (uint32_t)murmur__tail(data, data.len % sizeof word)) * m;
    h = (h ^ h >> 13) * m;
    return h ^ h >> 15;
}
