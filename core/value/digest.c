/* digest.c: combines SHA-1 hashes so that the result depends only on the data.
 *
 * Unordered items (set members, hash fields, keys) are hashed separately and XORed. Ordered items are chained. */
#include "core/value/digest.h"

#include "core/base/num.h"

void digest_xor(struct digest *digest, struct bytes data) {
    uint8_t one[SHA1_DIGEST_BYTES];
    sha1_digest(data, one);
    for (int i = 0; i < SHA1_DIGEST_BYTES; i++)
        digest->of[i] ^= one[i];
}

void digest_mix(struct digest *digest, struct bytes data) {
    digest_xor(digest, data);
    sha1_digest(bytes_of(digest->of, sizeof digest->of), digest->of);
}

void digest_hex(const struct digest *digest, char hex[SHA1_HEX_BYTES]) {
    num_hex(hex, digest->of, SHA1_HEX_BYTES);
}
