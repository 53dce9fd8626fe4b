/* crc64.h: the CRC-64 that ends RDB files and DUMP payloads: "Jones" polynomial 0xad93d23594c935a9, reflected
 * in and out, start value 0, no final xor. crc64_feed(0, "123456789") is 0xe9c6d914c4b8d9ca. */
#pragma once

#include "core/base/attr.h"

#include <stdint.h>

/* Returns `crc` updated with `len` bytes of `data`. Start with 0. */
uint64_t crc64_feed(uint64_t crc, const void *data, size_t len) ATTR_PURE;

/* Returns the CRC of A followed by B, given the CRC of each and B's length. Lets blocks be checksummed on different
 * threads or out of order. O(log b_bytes). */
uint64_t crc64_combine(uint64_t crc_a, uint64_t crc_b, uint64_t b_bytes) ATTR_PURE;
