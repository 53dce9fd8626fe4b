/* placement.h: the map from keys to shards.
 *
 * A key has a cluster slot (keyhash.h), and each slot belongs to one shard. For example, the key "foo" has slot 12182.
 * With 8 shards, that slot belongs to shard 5 under PLACEMENT_RANGES and to shard 6 under PLACEMENT_STRIPED.
 *
 * The map never changes while a server runs. Each AOF generation records the map with which it was written.
 * All functions are pure. */
#pragma once

#include "core/base/keyhash.h"

enum placement_kind {
    PLACEMENT_RANGES,  /* slot * shard_count / 16384: one contiguous range per shard */
    PLACEMENT_STRIPED, /* slot % shard_count: every range of slots is spread over all shards */
    PLACEMENT_KIND_COUNT
};

enum { PLACEMENT_PREFIXES_BYTES_MAX = 255 };

struct placement {
    enum placement_kind kind;
    unsigned shard_count;
    /* slot * step, modulo 2^32, is the slot's position among the shards as a fraction. This expresses both kinds
     * without a branch or a division (Lemire, Kaser and Kurz, "Faster Remainder by Direct Computation", 2019). */
    uint32_t step;
    /* The patterns of key-placement-prefixes, separated by spaces; usually empty. They apply
     * to keys without a hash tag. The first pattern that matches a prefix of the key makes that prefix act as the key's
     * tag. A `*` matches up to the first occurrence of the next character. For example, `bull:*:` places "bull:mail:42"
     * by "bull:mail:". */
    char prefixes[PLACEMENT_PREFIXES_BYTES_MAX + 1];
};

/* Returns a placement without prefixes. With one shard all kinds are the same map, so the result's kind is then always
 * PLACEMENT_RANGES. */
static inline struct placement placement_of(enum placement_kind kind, unsigned shard_count) {
    if (kind == PLACEMENT_STRIPED && shard_count > 1)
        return (struct placement){kind, shard_count, UINT32_MAX / shard_count + 1, ""};
    return (struct placement){PLACEMENT_RANGES, shard_count, UINT32_MAX / KEYHASH_SLOT_COUNT + 1, ""};
}

/* Returns NULL if `prefixes` is a valid list of patterns, otherwise a static text that says what is wrong. */
const char *placement_check_prefixes(const char *prefixes);

/* Copies a valid list of patterns. Does nothing with one shard. */
void placement_set_prefixes(struct placement *p, const char *prefixes);

static inline bool placement_equal(struct placement a, struct placement b) {
    return a.kind == b.kind && a.shard_count == b.shard_count && strcmp(a.prefixes, b.prefixes) == 0;
}

/* The name of a kind of placement, as the AOF manifest and the log show it. */
static inline const char *placement_name(enum placement_kind kind) {
    static const char *const names[PLACEMENT_KIND_COUNT] = {"ranges", "striped"};
    return names[kind];
}

/* The index of the shard that owns `slot`. */
static inline unsigned placement_slot_owner(const struct placement *p, unsigned slot) {
    return (unsigned)((uint64_t)(slot * p->step) * p->shard_count >> 32);
}

/* The prefix by which the key is placed; the whole key if it has a hash tag or matches no pattern. */
struct bytes placement_find_prefix(const struct placement *p, struct bytes key) ATTR_PURE;

/* The slot by which the key is placed. Without prefixes it is keyhash_slot. */
static inline unsigned placement_slot(const struct placement *p, struct bytes key) {
    return keyhash_slot(UNLIKELY(p->prefixes[0] != '\0') ? placement_find_prefix(p, key) : key);
}

/* The index of the shard that owns `key`. */
static inline unsigned placement_owner(const struct placement *p, struct bytes key) {
    return p->shard_count == 1 ? 0 : placement_slot_owner(p, placement_slot(p, key));
}
