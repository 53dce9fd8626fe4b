/* wake_coalescing.c: the thresholds.
 *
 * A shard with a processor of its own is denied it for some 5 per mille of the time, one that shares it with its
 * clients for 350 and more; but for only 40 while it coalesces. So it takes much to begin, and little to go on. */
#include "shards/runtime/wake_coalescing.h"

enum {
    BEGIN_PERMILLE = 150,
    GO_ON_PERMILLE = 15,
    SPAN_PERMILLE_MAX = 400, /* a single stall begins nothing */
    DOUBT_IN_VAIN = 4,       /* one wait in five may be */
    DOUBT_MAX = 32,
};

static unsigned events_worth_waiting(const struct wake_coalescing *c,
                                     const struct wake_coalescing_sample *now) {
    uint64_t events =
        (now->reads - c->last.reads) * (WAKE_COALESCING_NS / 2) / (uint64_t)(now->at_ns - c->last.at_ns);
    if (events > now->senders / 2)
        events = now->senders / 2;
    if (events > WAKE_COALESCING_EVENTS_MAX)
        events = WAKE_COALESCING_EVENTS_MAX;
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
    return permille < SPAN_PERMILLE_MAX ? permille : SPAN_PERMILLE_MAX;
}

void wake_coalescing_plan(struct wake_coalescing *c, const struct wake_coalescing_sample *now) {
    c->run_delay_permille = (3 * c->run_delay_permille + run_delay_permille(&c->last, now)) / 4;
    bool is_shared =
        now->run_delay_ns != 0 && c->run_delay_permille >= (c->events ? GO_ON_PERMILLE : BEGIN_PERMILLE);
    c->events = is_shared && now->at_ns >= c->rest_until_ns ? events_worth_waiting(c, now) : 0;
    c->last = *now;
}

void wake_coalescing_note(struct wake_coalescing *c, unsigned events, int64_t now_ns) {
    if (events >= c->events) {
        c->doubt -= c->doubt > 0;
        return;
    }
    if (events == 0) /* nobody has waited */
        return;
    c->doubt += DOUBT_IN_VAIN;
    if (c->doubt < DOUBT_MAX)
        return;
    c->doubt = 0;
    c->events = 0;
    c->rest_until_ns = now_ns + WAKE_COALESCING_BACKOFF_NS;
}
