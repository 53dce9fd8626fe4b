/* eviction.c: publishes memory usage, and decides when to evict keys and when to refuse a write.
 *
 * maxmemory limits the whole server, but each shard allocates from its own heap and can delete only its own keys. A
 * counter that every write updated would be a bottleneck. So each shard adds its change to the atomic total only once
 * that change exceeds the shard's *slack*. In a full cache the total still changes all the time, so a shard that can
 * evict reads it only once per message or event loop iteration, and when it publishes.
 *
 * What happens depends on how far the total is above the limit. With `maxmemory 1gb` and 4 shards, the slack is 256 KiB
 * per shard and the *margin* is 32 MiB:
 *
 *   total above          action
 *   1024 MiB             A reclaim run starts (memory_reclaim.h) and evicts on whichever shard has the best
 *   (the limit)          victims. Writes continue if any shard can evict, and otherwise get -OOM.
 *   1056 MiB             Eviction is *behind*. New writes wait on the shard of their connection.
 *   (plus one margin)
 *   1088 MiB             Writes that were already routed cannot wait. The shard that runs them evicts its own
 *   (plus two margins)   keys to make up for them, whatever their scores (eviction_limit_growth).
 *
 * After CONFIG SET has lowered maxmemory, the total may be far above the limit for a long time. The margins then count
 * from the lowest total since the change (inherited_bytes), so writes continue while the data shrinks.
 *
 *   I1  evictable_shards counts the shards whose is_evictable is set. It changes only when a shard gains its first or
 *       loses its last evictable key, and after used_bytes. So a thread that reads 0 also sees the memory that the last
 *       eviction has freed.
 *   I2  server->used_bytes is base_bytes plus the published_bytes of all shards.
 *
 * The simulator verifies both counts in node_check. */
#include "shards/storage/memory/eviction.h"

#include "core/base/heap.h"
#include "core/base/min_max.h"
#include "core/config/sections/memory.h"
#include "core/config/sections/replication.h"
#include "core/exec/engine_counters.h"
#include "shards/request/gate/gate.h"
#include "shards/runtime/server.h"
#include "shards/runtime/traffic_counters.h"
#include "shards/storage/memory/eviction_model.h"
#include "shards/storage/memory/eviction_victim.h"
#include "shards/storage/memory/memory_reclaim.h"
#include "shards/storage/memory/ranking.h"

/* More than any machine has. It keeps the total from overflowing under a huge maxmemory. */
#define EVICTION_CLAIM_BYTES_MAX (UINT64_C(1) << 50)

enum {
    EVICTION_SLACK_DIVISOR = 1024, /* the slack of all shards together is maxmemory divided by this */
    EVICTION_SLACK_BYTES_UNLIMITED = 4 << 20, /* the slack of all shards together without maxmemory */
    EVICTION_SLACK_BYTES_MIN = 512,
    EVICTION_SLACK_BYTES_MAX = 1 << 20,
    EVICTION_ONE_COMMAND_DIVISOR = 4, /* see eviction_room_bytes */
    EVICTION_GROWTH_DIVISOR = 4,      /* see eviction_has_grown_while_full */
    EVICTION_GROWTH_BYTES_MIN = 4 << 20,
    EVICTION_MARGIN_DIVISOR = 32,
    EVICTION_MARGIN_BYTES_MIN = 128 * 1024,
};

int64_t eviction_used_bytes(const struct shard *shard) {
    const struct heap *heap = shard->engine.heap;
    return (heap != NULL ? heap_counted_bytes(heap) : 0) + shard->eviction->backlog_bytes;
}

/* A total can be negative for a moment: one shard publishes that it has freed a block before another publishes that it
 * has allocated it. */
static uint64_t at_least_zero(int64_t total) {
    return (uint64_t)MAX_OF(total, 0);
}

uint64_t eviction_published_bytes(const struct server *server) {
    return at_least_zero(atomic_load_explicit(&server->used_bytes, memory_order_relaxed));
}

/* A global transaction allocates from the heap of the shard whose key it has opened last, so the unpublished changes of
 * all its shards are added. */
uint64_t eviction_peek_total_bytes(const struct shard *shard) {
    int64_t change = held_usage_get(shard).unpublished_bytes;
    return at_least_zero(atomic_load_explicit(&shard->server->used_bytes, memory_order_relaxed) + change);
}

bool eviction_has_limit(const struct shard *shard) {
    return config_memory(shard->engine.config)->maxmemory != 0 &&
           !(shard->engine.is_replica && config_replication(shard->engine.config)->replica_ignore_maxmemory);
}

/* True if memory above maxmemory is to be freed, if only by spilling. */
static bool eviction_has_target(const struct shard *shard) {
    return config_memory(shard->engine.config)->maxmemory != 0 &&
           (eviction_has_limit(shard) || shard->eviction->ranking != NULL);
}

/* ---- publishing ---- */

static void eviction_publish_bytes(struct shard *shard) {
    struct eviction *eviction = shard->eviction;
    int64_t change = eviction_used_bytes(shard) - eviction->published_bytes;
    if (change == 0) {
        eviction->seen_bytes = atomic_load_explicit(&shard->server->used_bytes, memory_order_relaxed);
        return;
    }
    eviction->seen_bytes =
        atomic_fetch_add_explicit(&shard->server->used_bytes, change, memory_order_relaxed) + change; /* I2 */
    eviction->published_bytes += change;
    /* While the shard grows, it samples a key for its pool of victims. It stops once it evicts, because each eviction
     * takes its own samples, and under LFU more samples than configured would leave new keys less room. */
    if (change > 0 && shard->engine.counters[COUNTER_evicted_keys] == eviction->evicted_at_tick)
        evict_pool_advance(&eviction->pool, &shard->engine.evict, 1);
    YIELD_POINT();
}

ATTR_NOINLINE void eviction_publish(struct shard *shard) {
    eviction_publish_bytes(shard);
    eviction_model_update(shard);
    if (UNLIKELY(shard->eviction->ranking != NULL))
        ranking_publish(shard);
    eviction_victim_offer(shard);
    if (eviction_victim_exists(shard) == shard->eviction->is_evictable)
        return;
    dcheck(!shard->eviction->is_evictable || eviction_is_possible(shard)); /* I1 */
    shard->eviction->is_evictable = !shard->eviction->is_evictable;
    if (shard->eviction->is_evictable)
        atomic_fetch_add_explicit(&shard->server->eviction->evictable_shards, 1, memory_order_release);
    else
        atomic_fetch_sub_explicit(&shard->server->eviction->evictable_shards, 1, memory_order_release);
}

static inline bool eviction_exceeds_slack(const struct eviction *eviction, int64_t change) {
    return UNLIKELY((uint64_t)change + eviction->slack_bytes > 2 * eviction->slack_bytes);
}

uint64_t eviction_total_bytes(struct shard *shard) {
    struct eviction *eviction = shard->eviction;
    int64_t change = eviction_used_bytes(shard) - eviction->published_bytes;
    if (eviction_exceeds_slack(eviction, change)) {
        eviction_publish(shard);
        change = 0;
    }
    uint64_t now = shard->iteration + shard->engine.counters[COUNTER_messages];
    if (eviction->seen_at != now || !eviction->is_evictable) {
        eviction->seen_at = now;
        eviction->seen_bytes = atomic_load_explicit(&shard->server->used_bytes, memory_order_relaxed);
    }
    uint64_t total = at_least_zero(eviction->seen_bytes + change);
    if (UNLIKELY(total < eviction->inherited_bytes))
        eviction->inherited_bytes = total;
    return total;
}

ATTR_NOINLINE static void eviction_review_change(struct shard *shard) {
    uint64_t total = eviction_total_bytes(shard);
    if (LIKELY(!eviction_has_target(shard)))
        return;
    /* If nothing can be evicted and memory is nearly full, every change is published, because all shards must agree on
     * whether to refuse writes. After a DEL, the next write must succeed on any shard. */
    bool is_exact = !eviction_is_possible(shard) &&
                    total + shard->eviction->slack_bytes > config_memory(shard->engine.config)->maxmemory;
    if (is_exact || eviction_victim_is_offer_stale(shard))
        eviction_publish(shard);
    else
        eviction_model_update(shard);
}

ATTR_LINK_INLINE void eviction_publish_change(struct shard *shard) {
    if (config_memory(shard->engine.config)->maxmemory != 0 ||
        eviction_exceeds_slack(shard->eviction,
                               eviction_used_bytes(shard) - shard->eviction->published_bytes))
        eviction_review_change(shard);
}

void eviction_deinit(struct shard *shard) {
    evict_pool_deinit(&shard->eviction->pool);
    ranking_close(shard);
}

void eviction_configure(struct shard *shard) {
    struct eviction *eviction = shard->eviction;
    uint64_t limit = config_memory(shard->engine.config)->maxmemory;
    size_t all_slack = limit != 0 ? limit / EVICTION_SLACK_DIVISOR : EVICTION_SLACK_BYTES_UNLIMITED;
    size_t slack = server_budget_share(shard->server, all_slack, EVICTION_SLACK_BYTES_MIN);
    eviction->slack_bytes = MIN_OF(slack, EVICTION_SLACK_BYTES_MAX);
    eviction_model_configure(shard);
    eviction_publish(shard);
    if (limit != eviction->limit_bytes) {
        eviction->inherited_bytes = eviction_total_bytes(shard);
        atomic_store_explicit(&shard->server->eviction->full_bytes, 0, memory_order_relaxed);
    }
    eviction->limit_bytes = limit;
}

/* Updates full_bytes, and returns by how much the total exceeds it. Data that is being loaded is not growth. */
static uint64_t eviction_note_fullness(struct shard *shard) {
    atomic_uint_fast64_t *lowest = &shard->server->eviction->full_bytes;
    uint64_t total =
        eviction_fits(shard, 0) || gate_is_loading(shard->server) ? 0 : eviction_total_bytes(shard);
    uint64_t before = atomic_load_explicit(lowest, memory_order_relaxed);
    if (before != 0 && total >= before)
        return total - before;
    if (total != before) {
        atomic_store_explicit(lowest, total, memory_order_relaxed);
        atomic_store_explicit(&shard->server->eviction->expire_bytes, 0, memory_order_relaxed);
    }
    return 0;
}

uint64_t eviction_note_expire(struct shard *shard, uint64_t bytes) {
    uint64_t growth = eviction_note_fullness(shard);
    if (growth == 0)
        return 0;
    uint64_t before =
        atomic_fetch_add_explicit(&shard->server->eviction->expire_bytes, bytes, memory_order_relaxed);
    return MIN_OF(before, growth); /* some of those TTLs were refused, or their keys are gone */
}

bool eviction_has_grown_while_full(struct shard *shard) {
    uint64_t bytes = config_memory(shard->engine.config)->maxmemory / EVICTION_GROWTH_DIVISOR;
    return eviction_note_fullness(shard) > MAX_OF(bytes, EVICTION_GROWTH_BYTES_MIN);
}

void eviction_tick(struct shard *shard) {
    evict_pool_advance(&shard->eviction->pool, &shard->engine.evict, EVICT_POOL_MAX);
    ranking_tick(shard);
    shard->eviction->evicted_at_tick = shard->engine.counters[COUNTER_evicted_keys];
    shard->eviction->has_ranked_all = false;
    eviction_model_size_ghosts(shard, false);
    eviction_publish(shard);
    /* A full cold store opens after each deletion, and would let the data grow by another margin each time. */
    if (!eviction_is_allowed(shard) || (!eviction_is_possible(shard) && shard->eviction->ranking == NULL))
        shard->eviction->inherited_bytes = eviction_total_bytes(shard);
    (void)eviction_note_fullness(shard);
    shard->eviction->total_at_tick = eviction_published_bytes(shard->server);
    memory_reclaim_tick(shard);
    if (!shard->is_cron_paused)
        eviction_enforce(shard);
}

int64_t eviction_due_ms(struct shard *shard) {
    const struct eviction *eviction = shard->eviction;
    if (shard->reclaim->state == RECLAIM_RUNNING)
        return DUE_NOW;
    uint64_t limit = config_memory(shard->engine.config)->maxmemory;
    uint64_t total = limit != 0 ? eviction_published_bytes(shard->server) : 0;
    if (total <= limit - limit / 8)
        return due_soon_if(eviction_used_bytes(shard) != eviction->published_bytes);
    if (eviction_is_allowed(shard) && eviction_is_possible(shard) &&
        (total > limit || eviction_victim_is_offer_stale(shard)))
        return DUE_NOW;
    /* Near the limit, the offer must age and inherited_bytes must follow while other shards are written to. */
    return due_soon_if(eviction_used_bytes(shard) != eviction->published_bytes ||
                       total != eviction->total_at_tick);
}

/* ---- enforcing ---- */

bool eviction_fits(struct shard *shard, uint64_t bytes) {
    return !eviction_has_target(shard) ||
           eviction_total_bytes(shard) + bytes <= config_memory(shard->engine.config)->maxmemory;
}

/* Returns the total from which the margins count: maxmemory, or inherited_bytes if that is higher. */
static uint64_t eviction_accepted_bytes(const struct shard *shard) {
    uint64_t limit = config_memory(shard->engine.config)->maxmemory,
             inherited = shard->eviction->inherited_bytes;
    return MAX_OF(limit, inherited);
}

/* This function publishes nothing. The total may include a value that is about to be refused, and no shard must evict
 * keys for that value. */
uint64_t eviction_room_bytes(struct shard *shard, uint64_t overdraft_bytes) {
    if (!eviction_has_limit(shard))
        return UINT64_MAX;
    uint64_t total = eviction_peek_total_bytes(shard), limit = config_memory(shard->engine.config)->maxmemory;
    /* The data can shrink to a lowered limit. */
    bool may_shrink = shard->engine.evict.policy != EVICT_NOEVICTION ||
                      (shard->eviction->inherited_bytes > limit && eviction_victim_is_spill_offered(shard));
    if (eviction_is_possible(shard))
        limit = (may_shrink ? eviction_accepted_bytes(shard) : limit) + limit / EVICTION_ONE_COMMAND_DIVISOR;
    if (__builtin_add_overflow(limit, overdraft_bytes, &limit))
        return UINT64_MAX;
    return limit > total ? limit - total : 0;
}

/* Other commands may just have taken the total over the limit. If any key can be evicted, that excess is about to go,
 * and does not count against the next command, until the total is at twice the limit. */
static uint64_t eviction_pending_bytes(const struct shard *shard, uint64_t own_bytes) {
    enum evict_policy policy = shard->engine.evict.policy;
    uint64_t limit = config_memory(shard->engine.config)->maxmemory;
    if (policy == EVICT_NOEVICTION || evict_policy_is_volatile(policy) || !eviction_is_possible(shard) ||
        !eviction_is_allowed(shard))
        return 0;
    uint64_t total = eviction_peek_total_bytes(shard), kept = eviction_accepted_bytes(shard) + own_bytes;
    return total > kept ? MIN_OF(total - kept, limit - limit / EVICTION_ONE_COMMAND_DIVISOR) : 0;
}

/* The check and the publication are one step, because the exchange fails if the total has changed in between. A refused
 * claim is never visible. The shard's other growth stays unpublished, because it includes the command's working memory.
 * A global transaction only checks: it may allocate from the heap of another shard, which would publish the same bytes
 * again. */
bool eviction_claim(struct shard *shard, uint64_t bytes, uint64_t allocated_bytes, uint64_t overdraft_bytes) {
    struct eviction *eviction = shard->eviction;
    if (!eviction_has_limit(shard))
        return true;
    int64_t total = atomic_load_explicit(&shard->server->used_bytes, memory_order_acquire);
    int64_t change;
    do {
        uint64_t excused =
            overdraft_bytes != 0 ? overdraft_bytes : eviction_pending_bytes(shard, allocated_bytes);
        if (bytes > eviction_room_bytes(shard, allocated_bytes + excused))
            return false;
        int64_t other = eviction_used_bytes(shard) - eviction->published_bytes - (int64_t)allocated_bytes;
        change = (int64_t)MIN_OF(bytes, EVICTION_CLAIM_BYTES_MAX) + MIN_OF(other, 0);
        if (change <= (int64_t)eviction->slack_bytes || shard_stops_all(shard))
            return true;
        YIELD_POINT();
    } while (!atomic_compare_exchange_weak(&shard->server->used_bytes, &total, total + change)); /* I2 */
    eviction->published_bytes += change;
    eviction->seen_bytes = total + change;
    return true;
}

void eviction_release_claim(struct shard *shard) {
    const struct eviction *eviction = shard->eviction;
    if (eviction->published_bytes - eviction_used_bytes(shard) > (int64_t)eviction->slack_bytes)
        eviction_publish_bytes(shard);
}

static uint64_t eviction_margin_bytes(const struct shard *shard) {
    uint64_t margin = config_memory(shard->engine.config)->maxmemory / EVICTION_MARGIN_DIVISOR;
    return MAX_OF(margin, EVICTION_MARGIN_BYTES_MIN);
}

/* Returns by how many bytes the total exceeds both maxmemory and inherited_bytes. */
static uint64_t eviction_excess_bytes(struct shard *shard) {
    uint64_t total = eviction_total_bytes(shard), accepted = eviction_accepted_bytes(shard);
    return total > accepted && eviction_has_target(shard) ? total - accepted : 0;
}

bool eviction_is_behind(struct shard *shard) {
    return eviction_excess_bytes(shard) > eviction_margin_bytes(shard);
}

bool eviction_is_far_behind(struct shard *shard) {
    return eviction_excess_bytes(shard) > 2 * eviction_margin_bytes(shard);
}

bool eviction_is_possible(const struct shard *shard) {
    return atomic_load_explicit(&shard->server->eviction->evictable_shards, memory_order_acquire) != 0;
}

bool eviction_is_allowed(const struct shard *shard) {
    return eviction_has_target(shard) && gate_check(shard, GATE_FOR_EXPIRY, CMD_WRITE, NULL) == GATE_RUN &&
           !atomic_load_explicit(&shard->server->is_stopping, memory_order_relaxed);
}

bool eviction_has_headroom(struct shard *shard, uint64_t bytes) {
    return eviction_fits(shard, bytes) || (eviction_is_possible(shard) && !eviction_is_behind(shard));
}

/* True if the other shards could not make enough room even by evicting everything. */
static bool eviction_must_be_local(const struct shard *shard) {
    const struct server *server = shard->server;
    return atomic_load_explicit(&server->eviction->evictable_shards, memory_order_relaxed) ==
               (unsigned)shard->eviction->is_evictable ||
           server->base_bytes + engine_dataset_bytes(&shard->engine) + shard->eviction->lent_bytes >
               config_memory(shard->engine.config)->maxmemory;
}

/* Evicts this shard's own keys, to undo its growth since its reclaim run started, for as long as the excess is above
 * twice the margin. The largest single write is left to the run, and so are large victims. Otherwise one large key
 * could cost a shard all its other keys, or could itself be lost while other shards hold colder keys. */
static void eviction_limit_growth(struct shard *shard) {
    struct eviction_growth *growth = &shard->eviction->growth;
    int64_t used = eviction_used_bytes(shard);
    uint64_t margin = eviction_margin_bytes(shard);
    growth->largest_step_bytes = MAX_OF(growth->largest_step_bytes, used - growth->last_bytes);
    uint64_t step = (uint64_t)growth->largest_step_bytes;
    while (used > growth->start_bytes + growth->largest_step_bytes &&
           eviction_excess_bytes(shard) > 2 * margin + step &&
           eviction_victim_evict(shard, 0, eviction_must_be_local(shard) ? UINT64_MAX : margin + step) != 0)
        used = eviction_used_bytes(shard);
    growth->last_bytes = used;
}

void eviction_enforce(struct shard *shard) {
    if (eviction_fits(shard, 0) || !eviction_is_allowed(shard))
        return;
    if (shard->undo != NULL) /* a script may be rolled back, which would discard the DEL effects */
        return;
    if (memory_reclaim_start(shard))
        return;
    eviction_limit_growth(shard);
}

bool eviction_free_memory(struct shard *shard) {
    if (LIKELY(eviction_fits(shard, 0)))
        return true;
    eviction_enforce(shard);
    eviction_publish_change(shard);
    return !eviction_has_limit(shard) || eviction_is_possible(shard) ||
           eviction_fits(shard, 0); /* in this order: I1 */
}

bool eviction_admit(struct shard *shard, uint32_t flags, struct buf *error) {
    if (LIKELY(config_memory(shard->engine.config)->maxmemory == 0) || !(flags & CMD_DENYOOM))
        return true;
    if (!eviction_free_memory(shard)) {
        buf_put_bytes(error, reply_err_text(REPLY_ERR_OOM));
        return false;
    }
    /* The server was not full for a moment, so the key of this write can get a TTL (cmd_memory_may_expire). */
    if (shard->engine.evict.policy == EVICT_NOEVICTION &&
        UNLIKELY(atomic_load_explicit(&shard->server->eviction->full_bytes, memory_order_relaxed) != 0))
        atomic_store_explicit(&shard->server->eviction->full_bytes, 0, memory_order_relaxed);
    return true;
}

bool eviction_needs_locked_keys(struct shard *shard) {
    if (LIKELY(eviction_fits(shard, 0)) || !eviction_victim_may_evict(shard) ||
        !eviction_must_be_local(shard))
        return false;
    if (!link_is_empty(&shard->locks.shard_lock_queue) && !eviction_is_behind(shard))
        return false; /* a waiting shard lock covers all keys, but hides the better victims only briefly */
    eviction_publish(shard);
    return atomic_load_explicit(&shard->eviction->offer.score, memory_order_relaxed) == 0;
}
