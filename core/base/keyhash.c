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

#include "core/base/simd.h"

#include "core/base/rng.h"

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
#define ATTR_PCLMUL SIMD_TARGET("pclmul")

/* The state is in the low 16 bits of a register, whose other bits are ignored. */
ATTR_PCLMUL static inline __m128i crc_add_word(__m128i crc, uint64_t word) {
    const __m128i factors = _mm_set_epi64x(CRC_POLYNOMIAL, CRC_INVERSE);
    __m128i sum = _mm_xor_si128(_mm_cvtsi64_si128((long long)word), _mm_slli_epi64(crc, 48));
    __m128i quotient = _mm_xor_si128(_mm_srli_si128(_mm_clmulepi64_si128(sum, factors, 0x00), 8), sum);
    return _mm_clmulepi64_si128(quotient, factors, 0x10);
}

static inline bool word_has_brace(uint64_t word) {
    return _mm_movemask_epi8(_mm_cmpeq_epi8(_mm_cvtsi64_si128((long long)word), _mm_set1_epi8('{'))) != 0;
}

static inline uint64_t word_at(const char *ptr) {
    uint64_t word;
    memcpy(&word, ptr, sizeof word);
    return __builtin_bswap64(word);
}

/* The CRC16 of `len` >= 8 bytes. With `stops_at_brace`, it returns -1 instead if the bytes contain a '{'. */
ATTR_PCLMUL static inline int crc_by_words(const char *ptr, size_t len, bool stops_at_brace) {
    size_t excess = -len % 8; /* bytes of the first word that belong to the second */
    uint64_t word = word_at(ptr) >> 8 * excess;
    __m128i crc = _mm_setzero_si128();
    for (const char *at = ptr + 8 - excess;; word = word_at(at), at += 8) {
        if (stops_at_brace && UNLIKELY(word_has_brace(word)))
            return -1;
        crc = crc_add_word(crc, word);
        if (at == ptr + len)
            return _mm_cvtsi128_si32(crc) & 0xffff;
    }
}
#endif

uint16_t keyhash_crc16(const char *ptr, size_t len) {
#ifdef __x86_64__
    if (len >= 8 && SIMD_HAS("pclmul"))
        return (uint16_t)crc_by_words(ptr, len, false);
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

/* The hash tag if there is a non-empty one, else the whole key. */
static struct bytes hashed_part(struct bytes key) {
    const char *open = key.len == 0 ? NULL : memchr(key.ptr, '{', key.len);
    const char *close = open ? memchr(open, '}', (size_t)(key.ptr + key.len - open)) : NULL;
    return close && close != open + 1 ? bytes_of(open + 1, (size_t)(close - open - 1)) : key;
}

ATTR_NOINLINE static uint16_t slot_of_any_key(struct bytes key) {
    key = hashed_part(key);
    return keyhash_crc16(key.ptr, key.len) % KEYHASH_SLOT_COUNT;
}

#ifdef __x86_64__
/* Most keys have no tag, and are read only once. */
ATTR_PCLMUL static uint16_t slot_by_words(struct bytes key) {
    int crc = crc_by_words(key.ptr, key.len, true);
    return (uint16_t)(crc < 0 ? slot_of_any_key(key) : crc % KEYHASH_SLOT_COUNT);
}
#endif

bool keyhash_has_tag(struct bytes key) {
    return hashed_part(key).len != key.len;
}

uint16_t keyhash_slot(struct bytes key) {
#ifdef __x86_64__
    if (LIKELY(key.len >= 8) && SIMD_HAS("pclmul"))
        return slot_by_words(key);
#endif
    return slot_of_any_key(key);
}

/* XXH3 uses another algorithm for input that is longer than this. That algorithm resists collisions only if its secret
 * words are unrelated, but XXH3 derives them by adding the seed to public constants. hash_long_key therefore generates
 * the words itself. */
enum { SEEDED_BYTES_MAX = 240 };

ATTR_NOINLINE static uint64_t hash_long_key(struct bytes key, uint64_t seed) {
    uint64_t secret[XXH3_SECRET_SIZE_MIN / sizeof(uint64_t)];
    struct rng rng;
    rng_init(&rng, seed);
    for (size_t i = 0; i < COUNT_OF(secret); i++)
        secret[i] = rng_next(&rng);
    return XXH3_64bits_withSecret(key.ptr, key.len, secret, sizeof secret);
}

uint64_t keyhash_hash(struct bytes key, uint64_t seed) {
    return LIKELY(key.len <= SEEDED_BYTES_MAX) ? XXH3_64bits_withSeed(key.ptr, key.len, seed)
                                               : hash_long_key(key, seed);
}

uint64_t keyhash_digest(struct bytes value) {
    return XXH3_64bits(value.ptr, value.len);
}
