/* wake_coalescing.c: when coalescing starts and stops.
 *
 * Run queue delay is about 0.5% of the time on a dedicated CPU, and 35% or more on a CPU shared with clients, but
 * only 4% while coalescing. The threshold to start is therefore much higher than the one to continue.
 *
 * Coalescing needs io_uring and visiting. It is off with the AOF, whose threads also cause run queue delay. It lowers
 * the tail of the latency, and can raise the median. */
#include "shards/runtime/wake_coalescing.h"

#include "core/base/min_max.h"

enum {
    BEGIN_PERMILLE = 150,
    CONTINUE_PERMILLE = 15,
    PERIOD_PERMILLE_MAX = 400, /* so that a single stall does not start coalescing */
    TIMEOUT_PENALTY = 4,       /* tolerates one timeout in five waits */
    TIMEOUT_SCORE_MAX = 32,
};

static unsigned events_worth_waiting(const struct wake_coalescing *c,
                                     const struct wake_coalescing_sample *now) {
    uint64_t events =
        (now->reads - c->last.reads) * (WAKE_COALESCING_NS / 2) / (uint64_t)(now->at_ns - c->last.at_ns);
    events = MIN_OF(events, now->senders / 2);
    events = MIN_OF(events, WAKE_COALESCING_EVENTS_MAX);
    return events >= WAKE_COALESCING_EVENTS_MIN ? (unsigned)events : 0;
}

bool wake_coalescing_is_busy(const struct wake_coalescing *c, const struct wake_coalescing_sample *now) {
    return events_worth_waiting(c, now) != 0;
}

static int64_t run_delay_permille(const struct wake_coalescing_sample *last,
                                  const struct wake_coalescing_sample *now) {
    if (last->run_delay_ns == 0 || now->run_delay_ns <= last->run_delay_ns)
        return 0;
    int64_t permille = (now->run_delay_ns - last->run_delay_ns) * 1000 / (now->at_ns - last->at_ns);
    return MIN_OF(permille, PERIOD_PERMILLE_MAX);
}

void wake_coalescing_plan(struct wake_coalescing *c, const struct wake_coalescing_sample *now) {
    c->run_delay_permille = (3 * c->run_delay_permille + run_delay_permille(&c->last, now)) / 4;
    bool is_shared =
        now->run_delay_ns != 0 && c->run_delay_permille >= (c->events ? CONTINUE_PERMILLE : BEGIN_PERMILLE);
    c->events = is_shared && now->at_ns >= c->backoff_until_ns ? events_worth_waiting(c, now) : 0;
    c->last = *now;
}

void wake_coalescing_note(struct wake_coalescing *c, unsigned events, int64_t now_ns) {
    if (events >= c->events) {
        c->timeout_score -= c->timeout_score > 0;
        return;
    }
    if (events == 0) /* no client was delayed */
        return;
    c->timeout_score += TIMEOUT_PENALTY;
    if (c->timeout_score < TIMEOUT_SCORE_MAX)
        return;
    c->timeout_score = 0;
    c->events = 0;
    c->backoff_until_ns = now_ns + WAKE_COALESCING_BACKOFF_NS;
}
