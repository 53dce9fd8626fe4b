/* placement.h: the map from keys to shards. It never changes while a server runs, and each AOF generation records the
 * one that wrote it (ADR 61). Pure functions. */
#pragma once

#include "core/base/keyhash.h"

enum placement_kind {
    PLACEMENT_RANGES,  /* slot * shard_count / 16384: one contiguous range per shard */
    PLACEMENT_STRIPED, /* slot % shard_count: every range of slots is spread over all shards */
    PLACEMENT_KIND_COUNT
};

struct placement {
    enum placement_kind kind;
    unsigned shard_count;
    /* slot * step, modulo 2^32, is the slot's position among the shards as a fraction. This expresses both kinds
     * without a branch or a division (Lemire, Kaser and Kurz, "Faster Remainder by Direct Computation", 2019). */
    uint32_t step;
};

/* With one shard all kinds are the same map, and the result is of PLACEMENT_RANGES. */
static inline struct placement placement_of(enum placement_kind kind, unsigned shard_count) {
    if (kind == PLACEMENT_STRIPED && shard_count > 1)
        return (struct placement){kind, shard_count, UINT32_MAX / shard_count + 1};
    return (struct placement){PLACEMENT_RANGES, shard_count, UINT32_MAX / KEYHASH_SLOT_COUNT + 1};
}

static inline bool placement_equal(struct placement a, struct placement b) {
    return a.kind == b.kind && a.shard_count == b.shard_count;
}

/* The name in the manifest and in the log. */
static inline const char *placement_name(enum placement_kind kind) {
    static const char *const names[PLACEMENT_KIND_COUNT] = {"ranges", "striped"};
    return names[kind];
}

static inline unsigned placement_slot_owner(const struct placement *p, unsigned slot) {
    return (unsigned)((uint64_t)(slot * p->step) * p->shard_count >> 32);
}

static inline unsigned placement_owner(const struct placement *p, struct bytes key) {
    return p->shard_count == 1 ? 0 : placement_slot_owner(p, keyhash_slot(key));
}
