/* memory_policy.h: the fractions of a memory limit, and the proof that they fit into the recommended container.
 *
 * The limit is maxmemory, or a database's own. Each X_DIVISOR divides it, and X_BYTES_MIN is the least that the result
 * can be. What the limit counts may exceed it in three steps:
 *
 *   margin    Eviction, compression and spilling run beside the commands. Beyond the margin, writes wait for them.
 *   overrun   A full server still runs some work that adds memory. Beyond the overrun, it begins only what drains it.
 *   ceiling   Work that has begun runs to its end. What would pass the ceiling is stopped, and undone if possible.
 *
 * Replies, a running script's Lua values and the old values of a snapshot are not in the sum below. Each has its own
 * directive, and the default for snapshots follows the memory that the container has free. Nor are large values that
 * a cache creates on several shards at once, for which eviction has yet to make room (eviction_claim). Any thread. */
#pragma once

#include "core/base/min_max.h"

#include <stdint.h>

/* Above the limit, and counted in used_memory. These do not add up, because all are measured on the same total. */
enum {
    MEMORY_SLACK_DIVISOR =
        1024, /* what the shards leave unpublished, and what a reclaim run frees in advance */
    MEMORY_MARGIN_DIVISOR = 32,
    MEMORY_MARGIN_BYTES_MIN = 128 << 10,
    /* For a database, whose excess is missing for the others, and for values that return from a cold form. */
    MEMORY_HALF_MARGIN_DIVISOR = 2 * MEMORY_MARGIN_DIVISOR,
    MEMORY_OVERRUN_DIVISOR = 8,
    MEMORY_OVERRUN_BYTES_MIN = 4 << 20,
    MEMORY_OVERRUN_PARTS = 2, /* in too small a container, the ceiling is at least one part of the overrun */
    MEMORY_CEILING_DIVISOR = 4,
    MEMORY_CEILING_BYTES_MIN = 32 << 20,
    /* The ceiling is at least this far above the lowest total since the server has been full. */
    MEMORY_DRAIN_DIVISOR = MEMORY_MARGIN_DIVISOR,
    MEMORY_DRAIN_BYTES_MIN = MEMORY_OVERRUN_BYTES_MIN,
};

/* Within the limit. */
enum {
    MEMORY_NEAR_DIVISOR = 8, /* with less than this free, eviction and compression get ready */
    /* Each of: the sources of EVAL and of SCRIPT LOAD, libraries, compiled scripts, dictionaries, and queries. */
    MEMORY_FEATURE_DIVISOR = 16,
    /* Each of: the tracking table, and the unread replies of a cache with a flash tier. */
    MEMORY_CLIENTS_DIVISOR = 4,
    MEMORY_FULL_GAP_DIVISOR = 256, /* a full cache may have this much free, which queries cannot count on */
    /* For a split value on flash (I4 and I5 of tier_promoted.c): the use of others within which it has come straight
     * back, and the least size at which it is held in RAM, so that there are few holds. */
    MEMORY_STRAIGHT_BACK_DIVISOR = 8,
    MEMORY_HOLD_DIVISOR = 64,
};

/* Beside the limit: what used_memory leaves out. These add up. */
enum {
    MEMORY_COLD_DIVISOR = MEMORY_MARGIN_DIVISOR, /* cold values between their read and the reply */
    MEMORY_COLD_BYTES_MIN = 4 << 20,
    MEMORY_SUSPENDED_DIVISOR = MEMORY_MARGIN_DIVISOR, /* what scripts keep while they wait for keys */
    MEMORY_SUSPENDED_BYTES_MIN = 4 << 20,
    MEMORY_SHARDS_DIVISOR = 32,      /* the fixed memory of the default number of shards */
    MEMORY_PROCESS_BYTES = 16 << 20, /* the program and its libraries */
    MEMORY_OVERHEAD_DIVISOR = 10,    /* fragmentation and buffers, of which the following are parts */
    MEMORY_FRAGMENTED_DIVISOR = 40,  /* defragmentation starts */
    MEMORY_FRAGMENTED_URGENT_DIVISOR = 25,
    MEMORY_RECEIVE_DIVISOR = 64,      /* receive buffers */
    MEMORY_BATCHES_DIVISOR = 256,     /* batches that are kept for reuse */
    MEMORY_FLASH_WRITE_DIVISOR = 512, /* one block of each shard, on its way to flash */
};

/* The defaults of the directives that the sum leaves out. */
enum {
    MEMORY_LUA_DIVISOR = MEMORY_CEILING_DIVISOR,
    MEMORY_SNAPSHOT_DIVISOR = 2,   /* by which data and snapshot together may exceed the limit */
    MEMORY_COLD_REPLY_DIVISOR = 2, /* the cold values that one command reads */
};

/* The recommended container has the limit, this fraction of it, and these bytes. */
enum { MEMORY_SPARE_DIVISOR = 2, MEMORY_SPARE_BYTES = 64 << 20 };

/* A fraction in millionths, rounded up. */
#define MEMORY_PPM(name) ((1'000'000 + MEMORY_##name##_DIVISOR - 1) / MEMORY_##name##_DIVISOR)

static_assert(MEMORY_PPM(SLACK) < MEMORY_PPM(HALF_MARGIN));
static_assert(2 * MEMORY_PPM(MARGIN) < MEMORY_PPM(OVERRUN), "routed writes may take a second margin");
static_assert(MEMORY_PPM(OVERRUN) < MEMORY_PPM(CEILING));
static_assert(2 * MEMORY_MARGIN_BYTES_MIN < MEMORY_OVERRUN_BYTES_MIN);
static_assert(MEMORY_OVERRUN_BYTES_MIN < MEMORY_CEILING_BYTES_MIN);
static_assert(MEMORY_PPM(FRAGMENTED) < MEMORY_PPM(FRAGMENTED_URGENT));
static_assert(MEMORY_PPM(FRAGMENTED_URGENT) + MEMORY_PPM(RECEIVE) + MEMORY_PPM(BATCHES) +
                  MEMORY_PPM(FLASH_WRITE) <
              MEMORY_PPM(OVERHEAD));

/* An allowance is at most its fraction plus its minimum, so these two sums cover every size of the limit. */
static_assert(MEMORY_PPM(SLACK) + MEMORY_PPM(CEILING) + MEMORY_PPM(DRAIN) + MEMORY_PPM(COLD) +
                      MEMORY_PPM(SUSPENDED) + MEMORY_PPM(SHARDS) + MEMORY_PPM(OVERHEAD) <=
                  MEMORY_PPM(SPARE),
              "the allowances must fit into the recommended container");
static_assert(MEMORY_CEILING_BYTES_MIN + MEMORY_DRAIN_BYTES_MIN + MEMORY_COLD_BYTES_MIN +
                      MEMORY_SUSPENDED_BYTES_MIN + MEMORY_PROCESS_BYTES <=
                  MEMORY_SPARE_BYTES,
              "the allowances must fit into the recommended container");

/* The bytes of each allowance above a limit that is not 0. */
static inline uint64_t memory_policy_margin_bytes(uint64_t limit_bytes) {
    return MAX_OF(limit_bytes / MEMORY_MARGIN_DIVISOR, (uint64_t)MEMORY_MARGIN_BYTES_MIN);
}

static inline uint64_t memory_policy_drain_bytes(uint64_t limit_bytes) {
    return MAX_OF(limit_bytes / MEMORY_DRAIN_DIVISOR, (uint64_t)MEMORY_DRAIN_BYTES_MIN);
}

static inline uint64_t memory_policy_overrun_bytes(uint64_t limit_bytes) {
    return MAX_OF(limit_bytes / MEMORY_OVERRUN_DIVISOR, (uint64_t)MEMORY_OVERRUN_BYTES_MIN);
}

static inline uint64_t memory_policy_ceiling_bytes(uint64_t limit_bytes) {
    return MAX_OF(limit_bytes / MEMORY_CEILING_DIVISOR, (uint64_t)MEMORY_CEILING_BYTES_MIN);
}

/* The maxmemory for which a container of this size is the recommended one. For a tiny one, it is only a guess. */
static inline uint64_t memory_policy_advised_bytes(uint64_t container_bytes) {
    uint64_t bytes = container_bytes - MIN_OF(container_bytes / 2, (uint64_t)MEMORY_SPARE_BYTES);
    return bytes / (MEMORY_SPARE_DIVISOR + 1) * MEMORY_SPARE_DIVISOR;
}
