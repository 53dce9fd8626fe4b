/* sha256.c: SHA-256 from libcrypto. sha1.c explains why the EVP interface is not used. */
#define OPENSSL_SUPPRESS_DEPRECATED
#include "core/base/digest/sha256.h"

#include "core/base/num.h"

#include <openssl/sha.h>

void sha256_digest(struct bytes data, uint8_t digest[SHA256_DIGEST_BYTES]) {
    SHA256_CTX context;
    SHA256_Init(&context);
    SHA256_Update(&context, data.ptr, data.len);
    SHA256_Final(digest, &context);
}

void sha256_hex(struct bytes data, char hex[SHA256_HEX_BYTES]) {
    uint8_t digest[SHA256_DIGEST_BYTES];
    sha256_digest(data, digest);
    num_hex(hex, digest, SHA256_HEX_BYTES);
}
