/* eviction.c: publishes memory usage, and decides when to evict keys and when to refuse a write.
 *
 * A limit covers all shards, but each shard allocates from its own heap and can delete only its own keys. A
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
 * After CONFIG SET has lowered the limit, the total may be far above the limit for a long time. The margins then count
 * from the lowest total since the change (inherited_bytes), so writes continue while the data shrinks.
 *
 *   I1  evictable_shards counts the shards whose is_evictable is set. It changes only when a shard gains its first or
 *       loses its last evictable key, and after used_bytes. So a thread that reads 0 also sees the memory that the last
 *       eviction has freed.
 *   I2  used_bytes is the sum of the shards' published_bytes, for maxmemory plus the server's base_bytes.
 *   I3  reserved_bytes and excess_bytes of maxmemory are the sums of the databases' parts. A database's *excess* is
 *       what it has far above its limit and is evicting, as after that was lowered. Other keys must not be evicted for
 *       it.
 *
 * The simulator verifies these counts in node_check. */
#include "shards/storage/memory/eviction.h"

#include "core/base/heap.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/memory_policy.h"
#include "core/config/sections/replication.h"
#include "core/exec/databases.h"
#include "shards/request/gate/gate.h"
#include "shards/runtime/server.h"
#include "shards/runtime/traffic_counters.h"
#include "shards/storage/memory/eviction_model.h"
#include "shards/storage/memory/eviction_victim.h"
#include "shards/storage/memory/memory_reclaim.h"
#include "shards/storage/memory/ranking.h"

#include <stdckdint.h>

/* More than any machine has. It keeps the total from overflowing under a huge maxmemory. */
#define EVICTION_CLAIM_BYTES_MAX (UINT64_C(1) << 50)

enum {
    EVICTION_SLACK_BYTES_UNLIMITED = 4 << 20, /* the slack of all shards together without a limit */
    EVICTION_SLACK_BYTES_MIN = 512,
    EVICTION_SLACK_BYTES_MAX = 1 << 20,
};

ATTR_LINK_INLINE int64_t eviction_used_bytes(const struct eviction *eviction) {
    const struct engine *engine = &eviction->shard->engine;
    if (eviction_is_of_server(eviction))
        return (engine->heap != NULL ? heap_counted_bytes(engine->heap) : 0) + eviction->extra_bytes;
    const struct keyspace *ks = engine_find_db(engine, eviction->db);
    return (int64_t)(ks != NULL ? keyspace_bytes(ks) : 0) + eviction->extra_bytes;
}

/* Makes eviction_used_bytes of a database exact. Without a limit, it counts nothing. */
static void eviction_measure(struct eviction *eviction) {
    if (eviction_is_of_server(eviction))
        return;
    size_t bytes =
        eviction->limit_bytes != 0 ? databases_used_bytes(&eviction->shard->engine, eviction->db) : 0;
    eviction->extra_bytes += (int64_t)bytes - eviction_used_bytes(eviction);
}

const struct eviction *eviction_of_shard(const struct eviction *eviction, unsigned index) {
    return eviction_is_of_server(eviction) ? eviction->shard->server->shards[index]->eviction
                                           : &eviction->shared->shards[index];
}

const struct keyspace_totals *eviction_totals_in(const struct eviction *eviction, const struct engine *engine,
                                                 struct keyspace_totals *scratch) {
    if (LIKELY(eviction_is_of_server(eviction)))
        return &engine->databases->unlimited;
    const struct keyspace *ks = engine_find_db(engine, eviction->db);
    if (ks != NULL)
        keyspace_own_totals(ks, scratch);
    else
        *scratch = (struct keyspace_totals){0};
    return scratch;
}

const struct keyspace_totals *eviction_totals(struct eviction *eviction) {
    return eviction_totals_in(eviction, &eviction->shard->engine, &eviction->totals);
}

uint64_t eviction_data_bytes(const struct eviction *eviction) {
    const struct engine *engine = &eviction->shard->engine;
    if (!eviction_is_of_server(eviction))
        return databases_used_bytes(engine, eviction->db);
    uint64_t bytes = eviction->lent_bytes + (databases_own_limit(engine, 0) == 0 ? engine->indexes.bytes : 0);
    for (int db = 0; db < engine->db_end; db++)
        if (engine->dbs[db] != NULL && databases_own_limit(engine, db) == 0)
            bytes += keyspace_bytes(engine->dbs[db]) + keyspace_table_bytes(engine->dbs[db]);
    return bytes;
}

uint64_t eviction_capacity_bytes(const struct eviction *eviction) {
    uint64_t taken =
        eviction_is_of_server(eviction) ? eviction->shard->server->base_bytes + eviction->limited_bytes : 0;
    return eviction->limit_bytes - MIN_OF(taken, eviction->limit_bytes);
}

/* A total can be negative for a moment: one shard publishes that it has freed a block before another publishes that it
 * has allocated it. */
static uint64_t at_least_zero(int64_t total) {
    return (uint64_t)MAX_OF(total, 0);
}

uint64_t eviction_published_bytes(const struct server *server) {
    return at_least_zero(atomic_load_explicit(&server->eviction->used_bytes, memory_order_relaxed));
}

uint64_t eviction_reserved_bytes(const struct server *server) {
    return at_least_zero(atomic_load_explicit(&server->eviction->reserved_bytes, memory_order_relaxed));
}

/* While nothing can be evicted, as in a load, the excess stays. */
ATTR_NOINLINE static int64_t eviction_leaving_bytes(const struct shard *shard) {
    int64_t bytes = atomic_load_explicit(&shard->server->eviction->excess_bytes, memory_order_relaxed);
    return bytes > 0 && !eviction_is_ignored(shard) && eviction_is_allowed(shard->eviction) ? bytes : 0;
}

uint64_t eviction_lasting_bytes(const struct shard *shard) {
    return at_least_zero((int64_t)eviction_published_bytes(shard->server) - eviction_leaving_bytes(shard));
}

/* What the total has in addition to used_bytes (I3). */
static inline int64_t eviction_correction(const struct eviction *eviction) {
    int64_t bytes = atomic_load_explicit(&eviction->shared->reserved_bytes, memory_order_relaxed);
    if (UNLIKELY(atomic_load_explicit(&eviction->shared->excess_bytes, memory_order_relaxed) != 0))
        bytes -= eviction_leaving_bytes(eviction->shard);
    return bytes;
}

static inline int64_t eviction_load_total(const struct eviction *eviction) {
    return atomic_load_explicit(&eviction->shared->used_bytes, memory_order_relaxed) +
           eviction_correction(eviction);
}

/* A global transaction allocates from the heap of the shard whose key it has opened last, so for maxmemory the
 * unpublished changes of all its shards are added. */
uint64_t eviction_peek_total_bytes(const struct eviction *eviction) {
    int64_t change = eviction_is_of_server(eviction)
                         ? held_usage_get(eviction->shard).unpublished_bytes
                         : eviction_used_bytes(eviction) - eviction->published_bytes;
    return at_least_zero(eviction_load_total(eviction) + change);
}

bool eviction_is_ignored(const struct shard *shard) {
    return shard->engine.is_replica && config_replication(shard->engine.config)->replica_ignore_maxmemory;
}

bool eviction_has_limit(const struct eviction *eviction) {
    return eviction->limit_bytes != 0 && !eviction_is_ignored(eviction->shard);
}

/* True if memory above the limit is to be freed, if only by spilling. */
static bool eviction_has_target(const struct eviction *eviction) {
    return eviction->limit_bytes != 0 && (eviction_has_limit(eviction) || eviction->ranking != NULL);
}

/* ---- publishing ---- */

static uint64_t eviction_margin_bytes(const struct eviction *eviction) {
    uint64_t limit = eviction->limit_bytes;
    uint64_t margin =
        eviction_is_of_server(eviction) ? limit / MEMORY_MARGIN_DIVISOR : limit / MEMORY_HALF_MARGIN_DIVISOR;
    return MAX_OF(margin, MEMORY_MARGIN_BYTES_MIN);
}

/* I3. A shard that is late may store an outdated part. The sum stays right, and the next publication replaces it. */
static void eviction_set_part(_Atomic int64_t *part, _Atomic int64_t *sum, int64_t bytes) {
    if (atomic_load_explicit(part, memory_order_relaxed) == bytes)
        return;
    YIELD_POINT();
    int64_t before = atomic_exchange_explicit(part, bytes, memory_order_relaxed);
    atomic_fetch_add_explicit(sum, bytes - before, memory_order_relaxed);
}

/* Brings a database's parts of the total of maxmemory up to date. */
ATTR_NOINLINE static void eviction_publish_parts(const struct eviction *eviction) {
    struct eviction_shared *own = eviction->shared, *server = eviction->shard->server->eviction;
    int64_t used = atomic_load_explicit(&own->used_bytes, memory_order_relaxed);
    int64_t unused = atomic_load_explicit(&own->reserved_limit, memory_order_relaxed) - MAX_OF(used, 0);
    int64_t limit = atomic_load_explicit(&own->latest_limit, memory_order_relaxed);
    bool shrinks = limit != 0 && used - limit > 2 * (int64_t)eviction_margin_bytes(eviction) &&
                   eviction_is_possible(eviction);
    eviction_set_part(&own->reserved_part, &server->reserved_bytes, MAX_OF(unused, 0));
    eviction_set_part(&own->excess_part, &server->excess_bytes, shrinks ? used - limit : 0);
}

void eviction_reserve(struct eviction *eviction, uint64_t bytes) {
    atomic_store_explicit(&eviction->shared->reserved_limit, (int64_t)bytes, memory_order_relaxed);
    eviction_publish_parts(eviction);
}

/* Records that this shard has added `change` to used_bytes, which was `before`. */
static void eviction_note_published(struct eviction *eviction, int64_t before, int64_t change) {
    eviction->published_bytes += change; /* I2 */
    eviction->seen_bytes = before + change + eviction_correction(eviction);
    if (!eviction_is_of_server(eviction))
        eviction_publish_parts(eviction);
}

static void eviction_publish_bytes(struct eviction *eviction) {
    eviction_measure(eviction);
    int64_t change = eviction_used_bytes(eviction) - eviction->published_bytes;
    if (change == 0) {
        eviction->seen_bytes = eviction_load_total(eviction);
        return;
    }
    eviction_note_published(
        eviction, atomic_fetch_add_explicit(&eviction->shared->used_bytes, change, memory_order_relaxed),
        change);
    /* While the shard grows, it samples a key for its pool of victims. It stops once it evicts, because each eviction
     * takes its own samples, and under LFU more samples than configured would leave new keys less room. */
    if (change > 0 && !eviction->has_evicted)
        evict_pool_advance(&eviction->pool, eviction->rules, 1);
    YIELD_POINT();
}

static void eviction_toggle_evictable(struct eviction *eviction) {
    dcheck(!eviction->is_evictable || eviction_is_possible(eviction)); /* I1 */
    eviction->is_evictable = !eviction->is_evictable;
    if (eviction->is_evictable)
        atomic_fetch_add_explicit(&eviction->shared->evictable_shards, 1, memory_order_release);
    else
        atomic_fetch_sub_explicit(&eviction->shared->evictable_shards, 1, memory_order_release);
}

ATTR_NOINLINE void eviction_publish(struct eviction *eviction) {
    eviction_publish_bytes(eviction);
    eviction_model_update(eviction);
    if (UNLIKELY(eviction->ranking != NULL))
        ranking_publish(eviction);
    eviction_victim_offer(eviction);
    if (eviction_victim_exists(eviction) != eviction->is_evictable)
        eviction_toggle_evictable(eviction);
    if (!eviction_is_of_server(eviction))
        eviction_publish_parts(eviction);
}

static inline bool eviction_exceeds_slack(const struct eviction *eviction, int64_t change) {
    return UNLIKELY((uint64_t)change + eviction->slack_bytes > 2 * eviction->slack_bytes);
}

ATTR_HOT_INLINE uint64_t eviction_read_total(struct eviction *eviction) {
    int64_t change = eviction_used_bytes(eviction) - eviction->published_bytes;
    if (eviction_exceeds_slack(eviction, change)) {
        eviction_publish(eviction);
        change = 0;
    }
    uint64_t now = eviction->shard->iteration + eviction->shard->engine.counters[COUNTER_messages];
    if (eviction->seen_at != now || !eviction->is_evictable) {
        if (UNLIKELY(eviction->rules->policy == EVICT_ALLKEYS_AUTO))
            eviction_model_update(eviction); /* or a shard that has slept would give a new key a past age */
        eviction->seen_at = now;
        eviction->seen_bytes = eviction_load_total(eviction);
    }
    uint64_t total = at_least_zero(eviction->seen_bytes + change);
    if (UNLIKELY(total < eviction->inherited_bytes))
        eviction->inherited_bytes = total;
    return total;
}

uint64_t eviction_total_bytes(struct eviction *eviction) {
    return eviction_read_total(eviction);
}

/* If nothing can be evicted and memory is nearly full, every change is published, because all shards must agree on
 * whether to refuse writes. After a DEL, the next write must succeed on any shard. Limited databases can keep maxmemory
 * full for ever, and it refuses none of their writes. So their changes do not count. */
static bool eviction_must_be_exact(const struct eviction *eviction, uint64_t total) {
    return !eviction_is_possible(eviction) && total + eviction->slack_bytes > eviction->limit_bytes &&
           !eviction->is_unchanged;
}

ATTR_NOINLINE static void eviction_review_change(struct eviction *eviction) {
    eviction_measure(eviction);
    uint64_t total = eviction_read_total(eviction);
    if (LIKELY(!eviction_has_target(eviction)))
        return;
    if (eviction_must_be_exact(eviction, total) || eviction_victim_is_offer_stale(eviction))
        eviction_publish(eviction);
    else
        eviction_model_update(eviction);
}

ATTR_LINK_INLINE void eviction_publish_change(struct eviction *eviction) {
    if (eviction->limit_bytes != 0 ||
        eviction_exceeds_slack(eviction, eviction_used_bytes(eviction) - eviction->published_bytes))
        eviction_review_change(eviction);
}

void eviction_add_base_bytes(struct server *server) {
    atomic_fetch_add_explicit(&server->eviction->used_bytes, (int64_t)server->base_bytes,
                              memory_order_relaxed); /* I2 */
}

void eviction_deinit(struct eviction *eviction) {
    evict_pool_deinit(&eviction->pool);
    mem_free(eviction->idle_clock.marks);
    ranking_close(eviction);
}

void eviction_configure(struct eviction *eviction, uint64_t limit) {
    uint64_t before = eviction->limit_bytes;
    eviction->limit_bytes = limit;
    if (!eviction_is_of_server(eviction))
        atomic_store_explicit(&eviction->shared->latest_limit, (int64_t)limit, memory_order_relaxed);
    size_t all_slack = limit != 0 ? limit / MEMORY_SLACK_DIVISOR : EVICTION_SLACK_BYTES_UNLIMITED;
    size_t slack = server_budget_share(eviction->shard->server, all_slack, EVICTION_SLACK_BYTES_MIN);
    eviction->slack_bytes = MIN_OF(slack, EVICTION_SLACK_BYTES_MAX);
    eviction_publish(eviction);
    if (limit != before)
        eviction->inherited_bytes = eviction_total_bytes(eviction);
}

void eviction_tick(struct eviction *eviction) {
    struct shard *shard = eviction->shard;
    evict_pool_advance(&eviction->pool, eviction->rules, EVICT_POOL_MAX);
    ranking_tick(eviction);
    eviction->has_evicted = false;
    eviction->has_ranked_all = false;
    eviction_model_size_ghosts(eviction, false);
    eviction_publish(eviction);
    /* A full cold store opens after each deletion, and would let the data grow by another margin each time. */
    if (eviction->is_new || !eviction_is_allowed(eviction) ||
        (!eviction_is_possible(eviction) && eviction->ranking == NULL))
        eviction->inherited_bytes = eviction_total_bytes(eviction);
    eviction->is_new = false;
    eviction->total_at_tick = at_least_zero(eviction_load_total(eviction));
    memory_reclaim_tick(eviction);
    if (!shard->is_cron_paused)
        eviction_enforce(eviction);
}

int64_t eviction_due_ms(struct eviction *eviction) {
    if (eviction->reclaim.state == RECLAIM_RUNNING || eviction->is_new)
        return DUE_NOW;
    uint64_t limit = eviction->limit_bytes;
    uint64_t total = limit != 0 ? at_least_zero(eviction_load_total(eviction)) : 0;
    if (total <= limit - limit / MEMORY_NEAR_DIVISOR)
        return due_soon_if(eviction_used_bytes(eviction) != eviction->published_bytes);
    if (eviction_is_allowed(eviction) && eviction_is_possible(eviction) &&
        (total > limit || eviction_victim_is_offer_stale(eviction)))
        return DUE_NOW;
    /* Near the limit, the offer must age and inherited_bytes must follow while other shards are written to. */
    return due_soon_if(eviction_used_bytes(eviction) != eviction->published_bytes ||
                       total != eviction->total_at_tick);
}

/* ---- enforcing ---- */

ATTR_LINK_INLINE bool eviction_fits(struct eviction *eviction, uint64_t bytes) {
    return eviction->limit_bytes == 0 ||
           LIKELY(eviction_read_total(eviction) + bytes <= eviction->limit_bytes) ||
           !eviction_has_target(eviction);
}

bool eviction_has_spare_ram(struct eviction *eviction) {
    return eviction_fits(eviction, eviction_margin_bytes(eviction));
}

/* Returns the total from which the margins count: the limit, or inherited_bytes if that is higher. */
static uint64_t eviction_accepted_bytes(const struct eviction *eviction) {
    uint64_t limit = eviction->limit_bytes, inherited = eviction->inherited_bytes;
    return MAX_OF(limit, inherited);
}

/* This function publishes nothing. The total may include a value that is about to be refused, and no shard must evict
 * keys for that value. */
uint64_t eviction_room_bytes(struct eviction *eviction, uint64_t raise_bytes) {
    if (!eviction_has_limit(eviction))
        return UINT64_MAX;
    uint64_t total = eviction_peek_total_bytes(eviction), limit = eviction->limit_bytes;
    /* The data can shrink to a lowered limit. */
    bool may_shrink = eviction->rules->policy != EVICT_NOEVICTION ||
                      (eviction->inherited_bytes > limit && eviction_victim_is_spill_offered(eviction));
    if (eviction_is_possible(eviction))
        limit = (may_shrink ? eviction_accepted_bytes(eviction) : limit) + limit / MEMORY_CEILING_DIVISOR;
    if (ckd_add(&limit, limit, raise_bytes))
        return UINT64_MAX;
    return limit > total ? limit - total : 0;
}

/* Other commands may just have taken the total over the limit. If any key can be evicted, that excess is about to go,
 * and does not count against the next command, until the total is at twice the limit. */
static uint64_t eviction_pending_bytes(const struct eviction *eviction, uint64_t own_bytes) {
    enum evict_policy policy = eviction->rules->policy;
    uint64_t limit = eviction->limit_bytes;
    if (!evict_policy_is_allkeys(policy) || !eviction_is_possible(eviction) || !eviction_is_allowed(eviction))
        return 0;
    uint64_t total = eviction_peek_total_bytes(eviction),
             kept = eviction_accepted_bytes(eviction) + own_bytes;
    return total > kept ? MIN_OF(total - kept, limit - limit / MEMORY_CEILING_DIVISOR) : 0;
}

/* The check and the publication are one step, because the exchange fails if the total has changed in between. A refused
 * claim is never visible. The shard's other growth stays unpublished, because it includes the command's working memory.
 * A global transaction only checks: it may allocate from the heap of another shard, which would publish the same bytes
 * again. */
bool eviction_claim(struct eviction *eviction, uint64_t bytes, uint64_t allocated_bytes,
                    uint64_t raise_bytes) {
    if (!eviction_has_limit(eviction))
        return true;
    int64_t total = atomic_load_explicit(&eviction->shared->used_bytes, memory_order_acquire);
    int64_t change;
    do {
        uint64_t excused = raise_bytes != 0 ? raise_bytes : eviction_pending_bytes(eviction, allocated_bytes);
        if (bytes > eviction_room_bytes(eviction, allocated_bytes + excused))
            return false;
        int64_t other = eviction_used_bytes(eviction) - eviction->published_bytes - (int64_t)allocated_bytes;
        change = (int64_t)MIN_OF(bytes, EVICTION_CLAIM_BYTES_MAX) + MIN_OF(other, 0);
        if (change <= (int64_t)eviction->slack_bytes || shard_stops_all(eviction->shard))
            return true;
        YIELD_POINT();
    } while (!atomic_compare_exchange_weak(&eviction->shared->used_bytes, &total, total + change)); /* I2 */
    eviction_note_published(eviction, total, change);
    return true;
}

void eviction_release_claim(struct eviction *eviction) {
    if (eviction->published_bytes - eviction_used_bytes(eviction) > (int64_t)eviction->slack_bytes)
        eviction_publish_bytes(eviction);
}

/* Returns by how many bytes the total exceeds both the limit and inherited_bytes. */
static uint64_t eviction_excess_bytes(struct eviction *eviction) {
    uint64_t total = eviction_total_bytes(eviction), accepted = eviction_accepted_bytes(eviction);
    return total > accepted && eviction_has_target(eviction) ? total - accepted : 0;
}

bool eviction_is_behind(struct eviction *eviction) {
    return eviction_excess_bytes(eviction) > eviction_margin_bytes(eviction);
}

bool eviction_is_possible(const struct eviction *eviction) {
    return atomic_load_explicit(&eviction->shared->evictable_shards, memory_order_acquire) != 0;
}

bool eviction_is_full(struct eviction *eviction) {
    return eviction_has_limit(eviction) && !eviction_is_possible(eviction) &&
           !eviction_fits(eviction, 0); /* in this order: I1 */
}

bool eviction_is_allowed(const struct eviction *eviction) {
    return eviction_has_target(eviction) &&
           gate_check(eviction->shard, GATE_FOR_EXPIRY, CMD_WRITE, NULL) == GATE_RUN &&
           !atomic_load_explicit(&eviction->shard->server->is_stopping, memory_order_relaxed);
}

bool eviction_has_headroom(struct eviction *eviction, uint64_t bytes) {
    return eviction_fits(eviction, bytes) ||
           (eviction_is_possible(eviction) && !eviction_is_behind(eviction));
}

bool eviction_must_keep_values(const struct eviction *eviction) {
    const struct shard *shard = eviction->shard;
    return ranking_store(eviction) != NULL && (shard->run->request != NULL || shard->eviction->is_unblocking);
}

/* True if the other shards could not make enough room even by evicting everything. */
static bool eviction_must_be_local(const struct eviction *eviction) {
    return atomic_load_explicit(&eviction->shared->evictable_shards, memory_order_relaxed) ==
               (unsigned)eviction->is_evictable ||
           eviction_data_bytes(eviction) > eviction_capacity_bytes(eviction);
}

/* Evicts this shard's own keys, to undo its growth since its reclaim run started, for as long as the excess is above
 * twice the margin. The largest single write is left to the run, and so are large victims. Otherwise one large key
 * could cost a shard all its other keys, or could itself be lost while other shards hold colder keys. */
static void eviction_limit_growth(struct eviction *eviction) {
    struct eviction_growth *growth = &eviction->growth;
    int64_t used = eviction_used_bytes(eviction);
    uint64_t margin = eviction_margin_bytes(eviction);
    growth->largest_step_bytes = MAX_OF(growth->largest_step_bytes, used - growth->last_bytes);
    uint64_t step = (uint64_t)growth->largest_step_bytes;
    while (used > growth->start_bytes + growth->largest_step_bytes &&
           eviction_excess_bytes(eviction) > 2 * margin + step &&
           !(eviction_must_keep_values(eviction) && ranking_can_move(eviction)) &&
           eviction_victim_evict(eviction, 0,
                                 eviction_must_be_local(eviction) ? UINT64_MAX : margin + step) != 0)
        used = eviction_used_bytes(eviction);
    growth->last_bytes = used;
}

void eviction_enforce(struct eviction *eviction) {
    if (eviction_fits(eviction, 0) || !eviction_is_allowed(eviction) || eviction->shard->run->undo != NULL)
        return;
    if (memory_reclaim_start(eviction))
        return;
    eviction_limit_growth(eviction);
}

void eviction_catch_up(struct eviction *eviction) {
    const struct ranking_store *store = ranking_store(eviction);
    while (store != NULL &&
           eviction_excess_bytes(eviction) > eviction->limit_bytes / MEMORY_OVERRUN_DIVISOR &&
           eviction_is_allowed(eviction) && !eviction_must_keep_values(eviction) && store->move_now(eviction))
        continue;
    eviction_enforce(eviction);
}

bool eviction_free_memory(struct eviction *eviction) {
    if (LIKELY(eviction_fits(eviction, 0)))
        return true;
    eviction_enforce(eviction);
    eviction->is_unchanged = false; /* the other shards must see why this write is refused */
    eviction_publish_change(eviction);
    return !eviction_is_full(eviction);
}

bool eviction_needs_locked_keys(struct eviction *eviction) {
    if (LIKELY(eviction_fits(eviction, 0)) || !eviction_victim_may_evict(eviction) ||
        !eviction_must_be_local(eviction))
        return false;
    if (!link_is_empty(&eviction->shard->locks.shard_lock_queue) && !eviction_is_behind(eviction))
        return false; /* a waiting shard lock covers all keys, but hides the better victims only briefly */
    eviction_publish(eviction);
    return atomic_load_explicit(&eviction->offer.score, memory_order_relaxed) == 0;
}
