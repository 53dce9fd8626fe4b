/* keyhash.h: a key's cluster slot and its 64-bit hash. Pure functions.
 *
 * Slot: CRC16 (XMODEM: polynomial 0x1021, initial value 0) of the key or its hash tag, modulo 16384, as in the Redis
 * Cluster specification. The hash tag is the text between the first '{' and the next '}', if not empty.
 * Hash: XXH3 with a secret per-process seed, to resist hash flooding. All shards use the same seed, so a hash can be
 * passed between them. */
#pragma once

#include "core/base/bytes.h"

enum { KEYHASH_SLOT_COUNT = 16384 };

/* The cluster slot of a key, 0 .. 16383. For example, "foo" and "{foo}:1" both have slot 12182. */
uint16_t keyhash_slot(struct bytes key) ATTR_PURE;

/* True if the key has a hash tag that is not empty. */
bool keyhash_has_tag(struct bytes key) ATTR_PURE;

/* CRC16 of plain bytes. */
uint16_t keyhash_crc16(const char *ptr, size_t len) ATTR_PURE;

/* The hash of a key under `seed`. */
uint64_t keyhash_hash(struct bytes key, uint64_t seed) ATTR_PURE;

/* Plain XXH3, which clients can compute too: for DIGEST, never for a hash table. */
uint64_t keyhash_digest(struct bytes value) ATTR_PURE;

/* For a table that has the keys of all databases: a hash that differs for equal names in different databases. */
static inline uint64_t keyhash_in_db(uint64_t hash, int db) {
    return hash + (uint64_t)db * UINT64_C(0x9e3779b97f4a7c15);
}
