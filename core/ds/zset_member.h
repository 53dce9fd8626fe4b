/* zset_member.h: a member of a large sorted set: score and name in one allocation.
 *
 *   offset  bytes  field
 *        0      8  score, a double, never NaN
 *        8      1  length of the name; 255: the length is in the next 8 bytes
 *        9         the name
 *
 * Members sort by score, then bytewise by name; -0 equals 0. Both the rank tree and the dict point to a member, and
 * keep a tag in the upper 16 bits of the pointer. */
#pragma once

#include "core/base/mem.h"

#include "core/base/bytes.h"

enum {
    ZSET_MEMBER_LONG = 255,      /* the length byte of a name with this many bytes or more */
    ZSET_MEMBER_TRY_BYTES = 256, /* allocation may fail for names of at least this size */
    ZSET_MEMBER_ADDRESS_BITS = 48,
};

struct zset_member {
    double score;
    unsigned char text[];
};

static inline struct bytes zset_member_name(const struct zset_member *e) {
    if (LIKELY(e->text[0] != ZSET_MEMBER_LONG))
        return bytes_of(e->text + 1, e->text[0]);
    uint64_t len;
    memcpy(&len, e->text + 1, sizeof(len));
    return bytes_of(e->text + 9, len);
}

/* Allocation size of a member with a `len`-byte name. */
static inline size_t zset_member_block_bytes(size_t len) {
    return mem_good_size(sizeof(struct zset_member) + (len < ZSET_MEMBER_LONG ? 1 : 9) + len);
}

static inline size_t zset_member_bytes(const struct zset_member *e) {
    return zset_member_block_bytes(zset_member_name(e).len);
}

/* Allocates a member; free it with mem_free. If a long name cannot be allocated, returns NULL, or aborts if
 * `must_succeed`. */
static inline struct zset_member *zset_member_new(struct bytes name, double score, bool must_succeed) {
    size_t bytes = zset_member_block_bytes(name.len);
    struct zset_member *e =
        name.len < ZSET_MEMBER_TRY_BYTES || must_succeed ? mem_alloc(bytes) : mem_try_alloc(bytes);
    if (UNLIKELY(e == NULL))
        return NULL;
    must((uintptr_t)e >> ZSET_MEMBER_ADDRESS_BITS == 0);
    e->score = score;
    unsigned char *at = e->text;
    if (LIKELY(name.len < ZSET_MEMBER_LONG)) {
        *at++ = (unsigned char)name.len;
    } else {
        uint64_t len = name.len;
        *at++ = ZSET_MEMBER_LONG;
        memcpy(at, &len, sizeof(len));
        at += sizeof(len);
    }
    if (name.len != 0)
        memcpy(at, name.ptr, name.len);
    return e;
}

/* Packs a member's address and a 16-bit tag into one word. */
static inline uint64_t zset_member_word(const struct zset_member *e, uint64_t tag) {
    return tag << ZSET_MEMBER_ADDRESS_BITS | (uint64_t)(uintptr_t)e;
}

static inline struct zset_member *zset_member_of_word(uint64_t word) {
    return (struct zset_member *)(uintptr_t)(word & (((uint64_t)1 << ZSET_MEMBER_ADDRESS_BITS) - 1));
}

static inline unsigned zset_member_word_tag(uint64_t word) {
    return (unsigned)(word >> ZSET_MEMBER_ADDRESS_BITS);
}
