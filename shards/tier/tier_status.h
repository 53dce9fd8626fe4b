/* tier_status.h: what the flash tier reports about itself. */
#pragma once

#include <stdint.h>

/* One shard's counters since the start. */
struct tier_counters {
    uint64_t hits;                  /* cold values that commands have used */
    uint64_t promotions;            /* values that have returned to RAM because they were read again */
    uint64_t reads, read_bytes;     /* from the device, including those of collections and snapshots */
    uint64_t blocking_reads;        /* reads for which the shard's thread has waited */
    uint64_t read_errors;           /* records that could not be read, even at the last attempt */
    uint64_t spills, spilled_bytes; /* values that have left RAM, and their records */
    uint64_t written_bytes;         /* to the device, including padding and the survivors of collections */
    uint64_t write_errors;          /* failed attempts */
    uint64_t collections;           /* regions */
    uint64_t dropped; /* keys evicted instead of spilled, because of flash-write-limit or a bad device */
};

struct shard;

/* The figures of one shard, or of several. All zero without a tier. */
struct tier_status {
    struct tier_counters counters;
    uint64_t keys;                       /* with a cold value */
    uint64_t live_bytes;                 /* of their records */
    uint64_t capacity_bytes, free_bytes; /* of the whole file */
};

/* For the holder of the shard's baton. */
struct tier_status tier_status_get(const struct shard *shard);

void tier_status_add(struct tier_status *sum, const struct tier_status *status);
