/* tier_status.h: what the flash tier reports about itself. */
#pragma once

#include <stdint.h>

enum { TIER_STATUS_KEY_BYTES = 41 }; /* the RAM of a cold key with a name of 16 bytes, for advice */

struct histogram;
struct server;
struct shard;

/* The figures of one shard, other than its counters (tier_counters.def). All zero without a tier. */
struct tier_status {
    uint64_t keys;                       /* with a cold value */
    uint64_t live_bytes;                 /* of their records */
    uint64_t capacity_bytes, free_bytes; /* of the whole file */
    uint64_t movable_bytes;              /* values in RAM that may move */
    uint64_t buffer_bytes;               /* unwritten blocks, reads in flight and the table of recent reads */
    uint64_t budget_bytes; /* cold_budget_used_bytes, and the promoted values that do not count yet */
    double counted_days;   /* since the start or CONFIG RESETSTAT */
    const struct histogram *latencies; /* of fetches, in microseconds; borrowed */
};

/* Reads the figures. For the holder of the shard's baton. */
struct tier_status tier_status_get(const struct shard *shard);

/* INFO's flash_status. For the holder of shard 0's baton. */
const char *tier_status_word(const struct server *server);

/* Zeroes the latencies, and restarts the period of daily_bytes. For the holder of the shard's baton. */
void tier_status_reset(struct shard *shard);
