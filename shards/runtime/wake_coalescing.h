/* wake_coalescing.h: decides when a shard sleeps until several clients have sent data (`wake-coalescing`).
 *
 * A shard with a dedicated CPU wakes for every packet. When clients share its CPU, each send causes a context switch
 * that costs more than the one or two commands it serves. So a shard that waits in the run queue and has many active
 * clients wakes only after several packets, or after WAKE_COALESCING_NS. It waits for the packets expected in half
 * that time, from at most half of the active clients. If waits time out too often, it backs off for a second, so
 * that a few fast clients do not wait for slow ones.
 *
 * Does no I/O. Zero-initialize the state. Only on the shard's own thread. */
#pragma once

#include "core/base/time_units.h"

#include <stdint.h>

enum {
    WAKE_COALESCING_NS = 800 * NS_PER_US,
    WAKE_COALESCING_PERIOD_NS = 20 * NS_PER_MS, /* minimum time between plans */
    WAKE_COALESCING_BACKOFF_NS = NS_PER_S,
    WAKE_COALESCING_EVENTS_MIN = 4,
    WAKE_COALESCING_EVENTS_MAX = 16,
};

/* Traffic and scheduler counters at one point in time. */
struct wake_coalescing_sample {
    int64_t at_ns;
    uint64_t reads;       /* total socket reads */
    uint64_t senders;     /* distinct clients read since the previous sample */
    int64_t run_delay_ns; /* cpu_run_delay_ns; 0: unknown */
};

struct wake_coalescing {
    unsigned events; /* the number of events to wait for; 0: wake for the first */
    struct wake_coalescing_sample last;
    int64_t run_delay_permille; /* smoothed share of time spent in the run queue */
    int64_t backoff_until_ns;
    unsigned timeout_score; /* rises when a wait times out, falls otherwise */
};

static inline bool wake_coalescing_is_due(const struct wake_coalescing *c, int64_t now_ns) {
    return now_ns - c->last.at_ns >= WAKE_COALESCING_PERIOD_NS;
}

/* True if there is enough traffic to coalesce; only then does wake_coalescing_plan need run_delay_ns. Call both when
 * wake_coalescing_is_due. */
bool wake_coalescing_is_busy(const struct wake_coalescing *c, const struct wake_coalescing_sample *now);

/* Sets `events` for the next period. */
void wake_coalescing_plan(struct wake_coalescing *c, const struct wake_coalescing_sample *now);

/* Records that a coalesced wait returned `events` events. */
void wake_coalescing_note(struct wake_coalescing *c, unsigned events, int64_t now_ns);
