/* keyhash.c: CRC16 and XXH3.
 *
 * A bytewise CRC is a chain of dependent table loads of about five cycles each. Slicing-by-4 uses four independent
 * loads and is about three times faster on short keys, for 2 KiB of tables. A standalone server with one shard
 * never computes a slot.
 *
 * With PCLMULQDQ, 8 bytes are processed at a time. The state is added to the top of the word W, and the next state is W
 * * X^16 mod P, by Barrett reduction: the quotient is the high half of W * floor(X^80 / P), and the remainder is the
 * low 16 bits of quotient * P. Leading zeros do not affect the CRC, so the first len % 8 bytes form a short word. */
#include "core/base/keyhash.h"

#define XXH_INLINE_ALL
#include <xxhash.h>
#ifdef __x86_64__
#include <wmmintrin.h>
#endif

#define CRC_POLYNOMIAL 0x1021             /* P without X^16 */
#define CRC_INVERSE    0x11303471a041b343 /* floor(X^80 / P) without X^64 */

static const uint16_t crc_tables[4][256] = {
#include "core/base/keyhash_crc.def"
};

#ifdef __x86_64__
__attribute__((target("pclmul"))) static inline uint64_t crc_add_word(uint64_t crc, uint64_t word) {
    const __m128i factors = _mm_set_epi64x(CRC_POLYNOMIAL, CRC_INVERSE);
    word ^= crc << 48;
    __m128i product = _mm_clmulepi64_si128(_mm_cvtsi64_si128((long long)word), factors, 0x00);
    __m128i quotient = _mm_xor_si128(_mm_srli_si128(product, 8), _mm_cvtsi64_si128((long long)word));
    return (uint64_t)_mm_cvtsi128_si64(_mm_clmulepi64_si128(quotient, factors, 0x10)) & 0xffff;
}

/* Requires len >= 8. */
__attribute__((target("pclmul"))) static uint16_t crc_by_words(const char *ptr, size_t len) {
    uint64_t word;
    uint64_t crc = 0;
    size_t odd = len % sizeof word;
    if (odd) {
        memcpy(&word, ptr, sizeof word);
        crc = crc_add_word(0, __builtin_bswap64(word) >> (64 - 8 * odd));
    }
    for (const char *end = ptr + len, *at = ptr + odd; at < end; at += sizeof word) {
        memcpy(&word, at, sizeof word);
        crc = crc_add_word(crc, __builtin_bswap64(word));
    }
    return (uint16_t)crc;
}
#endif

uint16_t keyhash_crc16(const char *ptr, size_t len) {
#ifdef __x86_64__
    if (LIKELY(len >= 8) && __builtin_cpu_supports("pclmul"))
        return crc_by_words(ptr, len);
#endif
    const unsigned char *p = (const unsigned char *)ptr;
    uint16_t crc = 0;
    for (; len >= 4; len -= 4, p += 4)
        crc = (uint16_t)(crc_tables[3][p[0] ^ (crc >> 8)] ^ crc_tables[2][p[1] ^ (crc & 0xff)] ^
                         crc_tables[1][p[2]] ^ crc_tables[0][p[3]]);
    for (; len > 0; len--, p++)
        crc = (uint16_t)((uint16_t)(crc << 8) ^ crc_tables[0][(crc >> 8) ^ *p]);
    return crc;
}

/* True if the key contains '{'. Keys of 16 bytes or more use inline SSE2, with an overlapping load for the tail. */
static bool keyhash_has_brace(struct bytes key) {
#ifdef __SSE2__
    if (LIKELY(key.len >= sizeof(__m128i))) {
        const __m128i brace = _mm_set1_epi8('{');
        const char *last = key.ptr + key.len - sizeof(__m128i);
        __m128i found = _mm_cmpeq_epi8(_mm_loadu_si128((const __m128i *)(const void *)last), brace);
        for (const char *at = key.ptr; at < last; at += sizeof(__m128i))
            found = _mm_or_si128(found,
                                 _mm_cmpeq_epi8(_mm_loadu_si128((const __m128i *)(const void *)at), brace));
        return _mm_movemask_epi8(found) != 0;
    }
#endif
    return key.len != 0 && memchr(key.ptr, '{', key.len) != NULL;
}

/* The part of the key that decides its slot: the hash tag if there is a non-empty one. */
static struct bytes keyhash_tag(struct bytes key) {
    if (LIKELY(!keyhash_has_brace(key)))
        return key;
    const char *open = memchr(key.ptr, '{', key.len);
    const char *inside = open + 1;
    const char *close = memchr(inside, '}', (size_t)(key.ptr + key.len - inside));
    if (!close || close == inside)
        return key;
    return bytes_of(inside, (size_t)(close - inside));
}

uint16_t keyhash_slot(struct bytes key) {
    struct bytes tag = keyhash_tag(key);
    return keyhash_crc16(tag.ptr, tag.len) & (KEYHASH_SLOT_COUNT - 1);
}

uint64_t keyhash_hash(struct bytes key, uint64_t seed) {
    return XXH3_64bits_withSeed(key.ptr, key.len, seed);
}
