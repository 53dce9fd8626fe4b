/* sha1.c: SHA-1 from libcrypto.
 *
 * This uses the SHA1_* functions, which OpenSSL 3 deprecates in favour of EVP. EVP allocates, can fail, depends on
 * openssl.cnf and updates a reference count that all threads share; none of that suits a per-command path. */
#define OPENSSL_SUPPRESS_DEPRECATED
#include "core/base/digest/sha1.h"

#include "core/base/num.h"

void sha1_init(struct sha1 *s) {
    SHA1_Init(&s->context);
}

void sha1_feed(struct sha1 *s, const void *data, size_t len) {
    SHA1_Update(&s->context, data, len);
}

void sha1_end(struct sha1 *s, uint8_t digest[SHA1_DIGEST_BYTES]) {
    SHA1_Final(digest, &s->context);
}

void sha1_digest(struct bytes data, uint8_t digest[SHA1_DIGEST_BYTES]) {
    struct sha1 s;
    sha1_init(&s);
    sha1_feed(&s, data.ptr, data.len);
    sha1_end(&s, digest);
}

void sha1_hex(struct bytes data, char hex[SHA1_HEX_BYTES]) {
    uint8_t digest[SHA1_DIGEST_BYTES];
    sha1_digest(data, digest);
    num_hex(hex, digest, SHA1_HEX_BYTES);
}
