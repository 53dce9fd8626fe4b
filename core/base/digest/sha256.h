/* sha256.h: the SHA-256 digest (FIPS 180-4), in which form passwords are kept. */
#pragma once

#include "core/base/bytes.h"

enum { SHA256_DIGEST_BYTES = 32, SHA256_HEX_BYTES = 64 };

void sha256_digest(struct bytes data, uint8_t digest[SHA256_DIGEST_BYTES]);

/* Writes the SHA-256 digest of `data` as 64 lower-case hexadecimal digits, without a NUL. */
void sha256_hex(struct bytes data, char hex[SHA256_HEX_BYTES]);
