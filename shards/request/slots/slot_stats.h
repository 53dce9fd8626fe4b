/* slot_stats.h: the counters of CLUSTER SLOT-STATS. Each shard counts the work that it does for any slot, and the
 * command sums them. The caller holds the shard's baton. */
#pragma once

#include "shards/request/slots/slots.h"

struct slot_counters {
    uint64_t ticks; /* execution time (cycles.h) */
    uint64_t in_bytes;
    uint64_t out_bytes;
};

static inline bool slot_stats_is_on(const struct shard *shard) {
    return UNLIKELY(shard->slots != NULL) && shard->slots->counters != NULL;
}

/* Applies cluster-slot-stats-enabled. */
void slot_stats_configure(struct shard *shard);

/* Zeroes the shard's counters, for CONFIG RESETSTAT. */
void slot_stats_reset(struct shard *shard);

/* Borrows the shard's counters of a slot until the next addition. Returns NULL if it has counted nothing for it. */
struct slot_counters *slot_stats_find(const struct shard *shard, unsigned slot);

/* The request's size in RESP, for EXEC that of the whole transaction. */
uint64_t slot_stats_request_bytes(const struct request *r);

/* Adds to a slot's counters, if statistics are on. */
void slot_stats_add(struct shard *shard, unsigned slot, struct slot_counters amounts);

/* Adds to the counters of the request's slot, if it has one. Of a command with several parts, only part 0 counts. */
static inline void slot_stats_record(struct shard *shard, const struct request *r,
                                     struct slot_counters amounts) {
    if (UNLIKELY(r->slot_check != 0) && r->to.part == 0)
        slot_stats_add(shard, request_slot(r), amounts);
}
