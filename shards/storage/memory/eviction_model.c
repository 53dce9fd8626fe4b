/* eviction_model.c: shares the statistics of allkeys-auto between the shards.
 *
 * The policy measures how often keys of each age and number of uses are hit (core/keyspace/hit_model.h, which defines
 * the terms). If each shard learned alone, scores would not be comparable between shards, and more shards would learn
 * more slowly. So all shards use one logical clock, and every 16 ticks of it each shard merges its counts into shared
 * ones and recomputes its scores from them.
 *
 * The clock advances with the mean of the bytes created and the bytes evicted. Created bytes alone would miss
 * collections, which grow after their creation. Evicted bytes alone would stop the clock while the cache fills.
 *
 * Snapshots, AOF rewrites and full syncs keep each key's uses and age, but only a warm restart keeps these
 * statistics. After a crash, keys have the uses of the last AOF rewrite, and newer keys count as unused.
 *
 *   I1  Only the thread that holds merge_lock accesses the shared counts and merged_clock. Nobody waits for that
 *       lock: a shard that finds it held keeps its counts, and tries again at a later tick of the clock.
 *
 * A key that has become hot since that rewrite is protected again as it is read. Reads count as separate uses only if
 * the clock has advanced between them, so a test must spread the reads of its hot keys among its writes, and can check
 * them with OBJECT FREQ. */
#include "shards/storage/memory/eviction_model.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "shards/request/gate/gate.h"
#include "shards/runtime/server.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/eviction_victim.h"
#include "shards/storage/memory/ranking.h"

#include <math.h>

enum {
    MODEL_FRACTION_BITS = 24, /* the shared clock is a fixed-point number of ticks */
    MODEL_EXPOSE_TICKS = 2,   /* between two samplings of a shard's keys */
    MODEL_RANK_TICKS = 16,    /* between two computations of a shard's scores */
    MODEL_MARK_MS = 1000,     /* the least time between two marks of a clock that advances by itself */
    MODEL_CAPACITY_BYTES_MIN = 256 * 1024,
    /* The age of a replayed key. Any younger, all of them would be spared before the hot keys of the AOF's base. */
    MODEL_RESTART_TICKS = HIT_MODEL_SPARED_TICKS,
};

/* Adds this shard's created and evicted bytes to the shared clock, if they exceed its slack. Returns the clock. */
static uint32_t model_advance_clock(struct eviction *eviction) {
    struct hit_model *model = eviction->rules->model;
    atomic_uint_fast64_t *clock = &eviction->shared->model_clock;
    uint64_t bytes = (model->created_bytes + eviction->evicted_bytes) / 2;
    if (bytes > eviction->slack_bytes) {
        uint64_t capacity = MAX_OF(eviction_capacity_bytes(eviction), (uint64_t)MODEL_CAPACITY_BYTES_MIN);
        if (ranking_store(eviction) != NULL)
            capacity += MAX_OF(ranking_store_share(eviction), ranking_stored_bytes(eviction));
        double fills = bytes < capacity ? (double)bytes / (double)capacity : 1;
        atomic_fetch_add_explicit(clock,
                                  (uint64_t)(fills * HIT_MODEL_TICKS_PER_FILL * (1 << MODEL_FRACTION_BITS)),
                                  memory_order_relaxed);
        model->created_bytes = eviction->evicted_bytes = 0;
    }
    return (uint32_t)(atomic_load_explicit(clock, memory_order_relaxed) >> MODEL_FRACTION_BITS);
}

/* Merges this shard's counts into the shared ones, and recomputes the shard's scores from the sum. */
ATTR_NOINLINE static void model_rank(struct eviction *eviction, uint32_t clock) {
    struct eviction_shared *shared = eviction->shared;
    if (!sync_try_lock(&shared->merge_lock)) /* I1 */
        return;
    YIELD_POINT();
    uint32_t ticks = (int32_t)(clock - shared->merged_clock) > 0 ? clock - shared->merged_clock : 0;
    shared->merged_clock += ticks;
    hit_model_merge(eviction->rules->model, &shared->counts, ticks);
    struct hit_counts total = shared->counts;
    sync_unlock(&shared->merge_lock);
    hit_model_rank(eviction->rules->model, &total);
    eviction->ranked_clock = clock;
    eviction->pool.count = 0; /* the scores of the pooled victims are outdated */
}

/* Marks the shard's clock. To make room, it drops the mark that leaves the smallest gap for its age. */
ATTR_NOINLINE static void model_add_mark(struct eviction *eviction) {
    struct eviction_idle_clock *idle = &eviction->idle_clock;
    if (idle->count == 0)
        idle->marks = mem_alloc(EVICTION_IDLE_MARKS * sizeof *idle->marks);
    struct eviction_idle_mark *marks = idle->marks;
    unsigned dropped = idle->count;
    double smallest = INFINITY;
    for (unsigned i = 1; idle->count == EVICTION_IDLE_MARKS && i + 1 < idle->count; i++) {
        double gap = (double)(marks[i - 1].at_ms - marks[i + 1].at_ms) /
                     (double)(eviction->shard->host.now_ms - marks[i - 1].at_ms + MODEL_MARK_MS);
        dropped = gap < smallest ? i : dropped;
        smallest = MIN_OF(gap, smallest);
    }
    must(dropped < EVICTION_IDLE_MARKS);
    idle->count += dropped == idle->count;
    memmove(marks + 1, marks, dropped * sizeof *marks);
    marks[0] = (struct eviction_idle_mark){eviction->shard->host.now_ms, eviction->rules->model_clock};
}

void eviction_model_update(struct eviction *eviction) {
    if (eviction->rules->policy != EVICT_ALLKEYS_AUTO || eviction->limit_bytes == 0 ||
        gate_is_loading(eviction->shard->server))
        return;
    uint32_t clock = eviction->rules->model_clock = model_advance_clock(eviction);
    const struct eviction_idle_mark *mark = eviction->idle_clock.marks;
    if (mark == NULL ? clock != 0
                     : clock != mark->clock && eviction->shard->host.now_ms - mark->at_ms >= MODEL_MARK_MS)
        model_add_mark(eviction);
    if (clock - eviction->exposed_clock < MODEL_EXPOSE_TICKS)
        return;
    struct evict_source source = eviction_victim_source(eviction);
    evict_pool_expose(&eviction->pool, &source, clock - eviction->exposed_clock);
    eviction->exposed_clock = clock;
    if (clock - eviction->ranked_clock >= MODEL_RANK_TICKS)
        model_rank(eviction, clock);
}

void eviction_model_end_replay(struct eviction *eviction) {
    struct evict_rules *rules = eviction->rules;
    if (rules->policy != EVICT_ALLKEYS_AUTO)
        return;
    if (rules->model->tables != NULL)
        rules->model->tables->counts = (struct hit_counts){0};
    rules->model->created_bytes = 0;
    rules->model_clock += MODEL_RESTART_TICKS;
    if (eviction->shard->index == 0)
        atomic_fetch_add_explicit(&eviction->shared->model_clock,
                                  (uint64_t)MODEL_RESTART_TICKS << MODEL_FRACTION_BITS, memory_order_relaxed);
}

struct model_record {
    int64_t db; /* or EVICTION_SERVER */
    struct hit_counts counts;
};

void eviction_model_save(struct eviction *eviction, struct buf *out) {
    if (eviction->rules->policy != EVICT_ALLKEYS_AUTO)
        return;
    bool is_used = false;
    for (unsigned i = 0; i < eviction->shard->server->shard_count; i++) {
        struct hit_model *model = eviction_of_shard(eviction, i)->rules->model;
        is_used |= model->tables != NULL;
        if (model->tables != NULL)
            hit_model_merge(model, &eviction->shared->counts, 0);
    }
    if (is_used)
        buf_put(out, &(struct model_record){eviction->db, eviction->shared->counts},
                sizeof(struct model_record));
}

void eviction_model_restore(struct eviction *eviction, struct bytes records) {
    struct model_record record;
    if (eviction->rules->policy != EVICT_ALLKEYS_AUTO || records.len % sizeof record != 0)
        return;
    for (size_t at = 0; at < records.len; at += sizeof record) {
        memcpy(&record, records.ptr + at, sizeof record);
        if (record.db != eviction->db)
            continue;
        hit_model_rank(eviction->rules->model, &record.counts);
        if (eviction->shard->index == 0) /* no shard merges during a load */
            eviction->shared->counts = record.counts;
    }
}

void eviction_model_size_ghosts(struct eviction *eviction, bool may_create) {
    if (eviction->rules->model == NULL)
        return;
    struct evict_source source = eviction_victim_source(eviction);
    bool is_wanted =
        source.rules->policy == EVICT_ALLKEYS_AUTO && (may_create || source.rules->model->ghosts != NULL);
    hit_model_size_ghosts(source.rules->model, is_wanted ? evict_pool_eligible(&source) : 0,
                          is_wanted ? eviction_data_bytes(eviction) : 0);
}

void eviction_model_note_evicted(struct eviction *eviction, const struct evict_victim *victim) {
    struct hit_model *model = eviction->rules->model;
    if (model->ghosts == NULL)
        eviction_model_size_ghosts(eviction, true);
    hit_model_add_ghost(model, victim->hash, entry_lru(victim->entry));
    eviction->evicted_bytes += ranking_entry_bytes(&eviction->shard->engine, victim->entry);
}

/* ---- idle keys ---- */

void eviction_model_mark_time(struct eviction *eviction, int64_t idle_ms) {
    struct evict_rules *rules = eviction->rules;
    const struct eviction_idle_clock *idle = &eviction->idle_clock;
    if (rules->policy != EVICT_ALLKEYS_AUTO ||
        (idle->count != 0 &&
         eviction->shard->host.now_ms - idle->marks[0].at_ms < idle_ms / EVICTION_TICKS_PER_IDLE))
        return;
    atomic_uint_fast64_t *shared = &eviction->shared->model_clock;
    uint64_t now = atomic_load_explicit(shared, memory_order_relaxed);
    if ((uint32_t)(now >> MODEL_FRACTION_BITS) ==
        (idle->count != 0 ? idle->marks[0].clock : rules->model_clock))
        (void)atomic_compare_exchange_strong(shared, &now, now + (1 << MODEL_FRACTION_BITS));
    rules->model_clock =
        (uint32_t)(atomic_load_explicit(shared, memory_order_relaxed) >> MODEL_FRACTION_BITS);
    model_add_mark(eviction);
}

bool eviction_model_is_idle(const struct eviction *eviction, const struct entry *e, int64_t idle_ms) {
    const struct evict_rules *rules = eviction->rules;
    if (idle_ms == 0)
        return true;
    if (rules->policy != EVICT_ALLKEYS_AUTO)
        return evict_idle_ms_min(e, rules) >= idle_ms;
    const struct eviction_idle_clock *idle = &eviction->idle_clock;
    unsigned newest = 0; /* of the marks that are old enough */
    for (unsigned end = idle->count; newest < end;) {
        unsigned middle = (newest + end) / 2;
        if (eviction->shard->host.now_ms - idle->marks[middle].at_ms >= idle_ms)
            end = middle;
        else
            newest = middle + 1;
    }
    return newest < idle->count &&
           hit_model_age(entry_lru(e), rules->model_clock) > rules->model_clock - idle->marks[newest].clock;
}
