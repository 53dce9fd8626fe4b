/* wake_coalescing.h: whether a shard sleeps on until several clients have sent something (`wake-coalescing`).
 *
 * A shard with a processor of its own wakes for every packet: nobody else wants that time. Where clients run on the
 * same processor, each of their sends gives it to the shard for a turn of one or two commands, and the changing costs
 * both more than the commands. So a shard that has to wait for its processor, and has many busy clients, wakes when
 * as many packets are there as come in half of WAKE_COALESCING_NS, from at most half of these clients; or after
 * WAKE_COALESCING_NS. If too often they do not come, it rests from this for a second: a few quick clients must not wait
 * for slow ones.
 *
 * Plain bookkeeping; owner: the shard's own thread. Zeros are a good beginning. Measurements: docs/adr/0032. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

enum {
    WAKE_COALESCING_NS = 800 * 1000,
    WAKE_COALESCING_PERIOD_NS = 20 * 1000 * 1000, /* between two plans, at least */
    WAKE_COALESCING_BACKOFF_NS = 1000 * 1000 * 1000,
    WAKE_COALESCING_EVENTS_MIN = 4,
    WAKE_COALESCING_EVENTS_MAX = 16,
};

/* What has happened up to a moment. */
struct wake_coalescing_sample {
    int64_t at_ns;
    uint64_t reads;       /* from clients, ever */
    uint64_t senders;     /* clients that they came from, since the sample before */
    int64_t run_delay_ns; /* cpu_run_delay_ns; 0: not known */
};

struct wake_coalescing {
    unsigned events; /* to wait for; 0: wake for the first */
    struct wake_coalescing_sample last;
    int64_t run_delay_permille; /* of the time, smoothed */
    int64_t rest_until_ns;
    unsigned doubt; /* rises with waits in vain, falls with the others */
};

static inline bool wake_coalescing_is_due(const struct wake_coalescing *c, int64_t now_ns) {
    return now_ns - c->last.at_ns >= WAKE_COALESCING_PERIOD_NS;
}

/* Is there traffic enough? Only then does wake_coalescing_plan need run_delay_ns. Both when wake_coalescing_is_due. */
bool wake_coalescing_is_busy(const struct wake_coalescing *c, const struct wake_coalescing_sample *now);

/* Sets `events` for the next span. */
void wake_coalescing_plan(struct wake_coalescing *c, const struct wake_coalescing_sample *now);

/* A wait of WAKE_COALESCING_NS at most has ended with so many events. */
void wake_coalescing_note(struct wake_coalescing *c, unsigned events, int64_t now_ns);
