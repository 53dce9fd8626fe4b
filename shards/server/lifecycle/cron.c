/* cron.c: decides when a shard ticks. The work is in the rows of shards/runtime/features.def.
 *
 * Waking a thread costs far more than a tick without work. So a shard with little work *rests*: it ticks only if a row
 * says that it is due. The rows compute that from their state, so code that creates such work need not announce it.
 * Asking them is a *plan*. A shard with much work ticks regularly instead, which costs less than planning.
 *
 *   I1  Whoever uses a resting shard plans before releasing its baton. A plan only moves the next tick forward, and by
 *       at least one period, so it wakes the shard no more often than regular ticks would.
 *   I2  A shard ticks within DUE_SOON and a period of each use, even if no row asks for it.
 *   I3  Shard 0 never rests. It plans for each sleeping shard once a second, without waking it. That finds what has
 *       become due without a use of the shard: by a step of the wall clock, or through shared state.
 *
 * Ticks are not evenly spaced, so code that times a wait must not count from the last check that found nothing waiting.
 * A sleeping shard's cached clocks stand still, and whoever takes its baton advances them.
 *
 * After a step of the wall clock, active expiry on an idle shard can be a second late, but commands never see the
 * expired keys. Recovery needs the AOF's epoch markers in every segment, so all shards tick until the last write is
 * durable. */
#include "shards/server/lifecycle/cron.h"

#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "shards/runtime/server.h"
#include "shards/runtime/traffic_counters.h"
#include "shards/runtime/visit.h"
#include "shards/server/lifecycle/features.h"

enum {
    CRON_REGULAR_ACTIVITY = 100, /* so much shard_activity between two ticks makes a shard tick regularly */
    CRON_REGULAR_MS = 2000,      /* and for this long */
    CRON_CHECKS_MIN = 4,         /* shards per tick (I3) */
};

static int64_t cron_period_ns(const struct shard *shard) {
    return NS_PER_S / shard_hz(shard);
}

/* Returns the time at which the shard must tick, or INT64_MAX. */
static int64_t cron_plan(struct shard *shard, uint64_t activity) {
    struct cron *cron = shard->cron;
    int64_t now_ns = io_now_ns(shard->io);
    cron->planned_messages = shard->engine.counters[COUNTER_messages];
    if (activity >= CRON_REGULAR_ACTIVITY)
        cron->regular_until_ns = now_ns + (int64_t)CRON_REGULAR_MS * NS_PER_MS;
    int64_t due_ms = now_ns < cron->regular_until_ns ? DUE_NOW : features_due_ms(shard);
    due_ms = MIN_OF(due_soon_if(activity != 0), due_ms); /* I2 */
    cron->is_resting = due_ms != DUE_NOW;
    if (due_ms == DUE_NEVER)
        return INT64_MAX;
    return MAX_OF(now_ns + due_ms * NS_PER_MS, cron->last_tick_ns + cron_period_ns(shard));
}

static void cron_publish(struct shard *shard) {
    if (atomic_load_explicit(&shard->published_dirty, memory_order_relaxed) != shard->engine.stats.dirty)
        atomic_store_explicit(&shard->published_dirty, shard->engine.stats.dirty, memory_order_relaxed);
}

bool cron__replan(struct shard *shard) {
    shard_assert_baton(shard);
    cron_publish(shard);
    int64_t at_ns = cron_plan(shard, shard_activity(shard) - shard->cron->activity);
    if (at_ns > shard->next_tick_ns - cron_period_ns(shard)) /* I1 */
        return false;
    shard->next_tick_ns = at_ns;
    shard->next_removal_ns = MIN_OF(at_ns, shard->next_removal_ns);
    return true;
}

/* The counter may have been reset since the plan. */
void cron_assert_planned([[maybe_unused]] const struct shard *shard) {
    dcheck(!shard->cron->is_resting ||
           shard->engine.counters[COUNTER_messages] <= shard->cron->planned_messages); /* I1 */
}

/* I3 */
static void cron_check_others(struct shard *shard) {
    struct cron *cron = shard->cron;
    unsigned others = shard->server->shard_count - 1;
    unsigned count = MAX_OF(others / (unsigned)shard_hz(shard) + 1, CRON_CHECKS_MIN);
    for (unsigned i = 0; i < count && i < others; i++) {
        cron->last_checked = cron->last_checked % others + 1;
        visit_inspect(shard, shard->server->shards[cron->last_checked], cron_replan);
    }
}

void cron_run(struct shard *shard) {
    struct cron *cron = shard->cron;
    cron->last_tick_ns = io_now_ns(shard->io);
    shard->next_tick_ns = cron->last_tick_ns + cron_period_ns(shard);
    features_tick(shard);
    cron_publish(shard);
    if (shard->index == 0) {
        features_run_shard(FEATURE_TICK_SERVER, shard);
        cron_check_others(shard);
        return;
    }
    /* A shard that was used is likely to be used again. With a tick ahead, the next visitor need not wake it for I2. */
    int64_t at_ns = cron_plan(shard, shard_activity(shard) - cron->activity - SHARD_TICK_ACTIVITY);
    cron->activity = shard_activity(shard);
    if (shard->next_removal_ns == shard->next_tick_ns)
        shard->next_removal_ns = at_ns;
    shard->next_tick_ns = at_ns;
}
