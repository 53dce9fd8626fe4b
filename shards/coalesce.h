/* coalesce.h: whether a shard sleeps on until several clients have sent something (`wake-coalescing`).
 *
 * A shard with a processor of its own wakes for every packet: nobody else wants that time. Where clients run on the
 * same processor, each of their sends gives it to the shard for a turn of one or two commands, and the changing costs
 * both more than the commands. So a shard that has to wait for its processor, and has many busy clients, wakes when
 * as many packets are there as come in half of COALESCE_NS, from at most half of these clients; or after COALESCE_NS.
 * If too often they do not come, it rests from this for a second: a few quick clients must not wait for slow ones.
 *
 * Plain bookkeeping; owner: the shard's own thread. Zeros are a good beginning. Measurements: docs/adr/0032. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

enum {
    COALESCE_NS = 800 * 1000,
    COALESCE_SPAN_NS = 20 * 1000 * 1000, /* between two plans, at least */
    COALESCE_REST_NS = 1000 * 1000 * 1000,
    COALESCE_EVENTS_MIN = 4,
    COALESCE_EVENTS_MAX = 16,
};

/* What has happened up to a moment. */
struct coalesce_sample {
    int64_t at_ns;
    uint64_t reads;    /* from clients, ever */
    uint64_t senders;  /* clients that they came from, since the sample before */
    int64_t denied_ns; /* cpu_denied_ns; 0: not known */
};

struct coalesce {
    unsigned events; /* to wait for; 0: wake for the first */
    struct coalesce_sample last;
    int64_t denied_permille; /* of the time, smoothed */
    int64_t rest_until_ns;
    unsigned doubt; /* rises with waits in vain, falls with the others */
};

static inline bool coalesce_is_due(const struct coalesce *c, int64_t now_ns) {
    return now_ns - c->last.at_ns >= COALESCE_SPAN_NS;
}

/* Is there traffic enough? Only then does coalesce_plan need denied_ns. Both when coalesce_is_due. */
bool coalesce_is_busy(const struct coalesce *c, const struct coalesce_sample *now);

/* Sets `events` for the next span. */
void coalesce_plan(struct coalesce *c, const struct coalesce_sample *now);

/* A wait of COALESCE_NS at most has ended with so many events. */
void coalesce_note(struct coalesce *c, unsigned events, int64_t now_ns);
