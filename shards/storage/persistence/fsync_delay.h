/* fsync_delay.h: decides whether to delay an AOF fsync to collect more writes (appendfsync always).
 *
 * Synchronous writers tend to split into two groups: each arrives during the other's fsync and so waits for two. To
 * merge them, the next fsync waits for about as many writes as there are active writers: those released by the last
 * fsync plus those that arrived during it. The delay is at most one fsync duration, and ends early if no write
 * arrives for a quarter of that. If too few arrive, delays are suspended for FSYNC_DELAY_BACKOFF fsyncs. A single
 * client is never delayed.
 *
 * Does no I/O. All zeros is the initial state. Owner: the holder of the shard's baton. */
#pragma once

#include <stdint.h>

enum { FSYNC_DELAY_BACKOFF = 32 };

struct fsync_delay {
    uint64_t waiting;     /* writes not yet covered by a started fsync */
    uint64_t batch_count; /* writes covered by the latest fsync */
    uint64_t expected;    /* number of writes to wait for */
    uint64_t seen;        /* `waiting` at the last check */
    int64_t sync_ns;      /* moving average of the fsync duration, with outliers clamped */
    int64_t end_ns;       /* io_now_ns when the last fsync completed */
    int64_t until_ns;     /* end of the delay unless more writes arrive; 0: no delay */
    unsigned backoff;     /* fsyncs left until delays resume */
    bool is_delaying;     /* an fsync is being delayed; the shard must wake by until_ns */
};

/* Counts an appended write. */
static inline void fsync_delay_count_write(struct fsync_delay *delay) {
    delay->waiting++;
}

/* Call when an fsync starts for all waiting writes. */
void fsync_delay_begin(struct fsync_delay *delay);

/* Call when the fsync completes, with its duration. */
void fsync_delay_end(struct fsync_delay *delay, int64_t now_ns, int64_t duration_ns);

/* Returns true to delay the fsync; call again after more writes or at until_ns. Always false unless `may_wait`. */
bool fsync_delay_must_wait(struct fsync_delay *delay, int64_t now_ns, bool may_wait);
