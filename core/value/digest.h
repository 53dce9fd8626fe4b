/* digest.h: value digests for DEBUG DIGEST and DEBUG DIGEST-VALUE. They match Redis's for the same data, regardless of
 * encoding, iteration order and shard count.
 *
 * Use digest_mix for ordered data and digest_xor for unordered data. */
#pragma once

#include "core/base/digest/sha1.h"

struct digest {
    uint8_t of[SHA1_DIGEST_BYTES]; /* initially zero */
};

/* digest ^= SHA1(data) */
void digest_xor(struct digest *digest, struct bytes data);

/* digest = SHA1(digest ^ SHA1(data)) */
void digest_mix(struct digest *digest, struct bytes data);

/* Writes the digest as 40 lower-case hexadecimal digits, without a NUL. */
void digest_hex(const struct digest *digest, char hex[SHA1_HEX_BYTES]);
