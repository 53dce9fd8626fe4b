/* cron.h: a shard's periodic work, its *tick*. It runs up to `hz` times per second, on the shard's own thread. */
#pragma once

#include "shards/runtime/shard.h"

/* Belongs to the holder of the baton. Times are on the clock of io_now_ns. */
struct cron {
    bool is_resting; /* the last plan found nothing that is due now */
    int64_t last_tick_ns;
    int64_t regular_until_ns;  /* the shard does not rest before this time, because it has had much work */
    uint64_t activity;         /* shard_activity at the last tick */
    uint64_t planned_messages; /* the counter `messages` at the last plan */
    unsigned last_checked;     /* on shard 0: the last shard whose plan it has checked */
};

/* Runs the periodic work that is due and sets the time of the next tick. */
void cron_run(struct shard *shard);

/* The slow path of cron_replan. */
bool cron__replan(struct shard *shard);

/* Moves the next tick of a resting shard forward if some feature now needs that. Returns true if it did, and a visitor
 * must then wake the shard. Call it between two iterations, and at the end of each visit. */
static inline bool cron_replan(struct shard *shard) {
    return UNLIKELY(shard->cron->is_resting) && cron__replan(shard);
}

/* In debug builds, aborts if a resting shard has run messages since its last plan. Call it after a sleep. */
void cron_assert_planned(const struct shard *shard);
