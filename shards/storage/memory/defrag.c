/* defrag.c: decides when to defragment, and how fast.
 *
 * With activedefrag, the active-defrag-* directives work as in Redis, on the bytes that moving blocks can free. With or
 * without it, a pass runs at full effort while fragmentation keeps the heaps above maxmemory, because a container is
 * sized by that limit. If writes outpace even that, maxmemory takes precedence over
 * active-defrag-cycle-max: the time slices stay as short as before, but there is almost no pause between them.
 * The limits of databases can take the place of maxmemory in this (memory_limits_resident_bytes).
 * Compression leaves sparse slabs behind, and exists to save memory. So it too runs passes without activedefrag.
 *
 * Blocks that are not part of a key or an index cannot move, such as the keyspace's buckets, client state and Lua's
 * memory. A pass that has moved almost nothing is *futile*, and delays the next pass unless fragmentation grows again.
 * Without activedefrag, only such growth starts another.
 *
 * A pass skips locked keys, frozen values and strings that a reply references. It waits during a load, but not during a
 * snapshot: without a fork, moving a block copies no page. Only `active-defrag-cycle-max 0` prevents every pass, and no
 * configuration file of Redis has that value.
 *
 * A pass takes time in proportion to the data, not to the fragmentation. Gaps that are too short for every remaining
 * block close only in part, until their neighbours are rewritten.
 *
 * One shard cannot use the partly used pages of another. So a load that moves between hash tags fragments memory,
 * and without maxmemory only activedefrag frees those pages. */
#include "shards/storage/memory/defrag.h"

#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/memory_policy.h"
#include "core/config/sections/compression.h"
#include "core/config/sections/memory.h"
#include "shards/request/gate/gate.h"
#include "shards/runtime/server.h"
#include "shards/storage/memory/defrag_counters.h"
#include "shards/storage/memory/memory_limits.h"

enum {
    DEFRAG_SLICE_STEPS_MAX = 1024,
    DEFRAG_PAUSE_NS_MAX = 100 * NS_PER_MS,
    DEFRAG_STEP_BLOCKS_MAX = 256,       /* between two clock reads */
    DEFRAG_UNASKED_BYTES_MIN = 1 << 20, /* and without activedefrag, at least this much */
    DEFRAG_URGENT_PERCENT = 99,
    DEFRAG_COMPRESSED_DIVISOR = 16, /* with compression, this fraction of the allocated bytes is tolerated */
    DEFRAG_GROWTH_DIVISOR = 16,     /* growth by this fraction ends the delay after a futile pass */
    DEFRAG_FUTILE_MISSES_PER_HIT = 200,
    DEFRAG_FUTILE_DELAY_FACTOR = 20, /* a futile pass delays the next by this many times its CPU time */
    DEFRAG_ADOPT_BLOCKS_MAX = 8,
};

static void defrag_publish(struct shard *shard) {
    struct defrag_shared *total = shard->server->defrag;
    struct heap_stats was = shard->defrag->published;
    struct heap_stats now = shard->defrag->published = heap_stats(shard->engine.heap);
    atomic_fetch_add_explicit(&total->allocated, now.allocated - was.allocated, memory_order_relaxed);
    atomic_fetch_add_explicit(&total->resident, now.resident - was.resident, memory_order_relaxed);
    atomic_fetch_add_explicit(&total->reclaimable, now.reclaimable - was.reclaimable, memory_order_relaxed);
}

static bool defrag_is_enabled(const struct shard *shard) {
    const struct config *config = shard->engine.config;
    return shard->engine.heap != NULL && config_memory(config)->active_defrag_cycle_max != 0 &&
           (config_memory(config)->activedefrag || memory_limits_is_any_set(shard) ||
            config_compression(config)->compression_enabled);
}

/* The percentage of CPU time that the current fragmentation calls for, or 0. */
static int defrag_wanted_percent(const struct shard *shard) {
    const struct config *config = shard->engine.config;
    const struct defrag_shared *total = shard->server->defrag;
    uint64_t bytes = atomic_load_explicit(&total->reclaimable, memory_order_relaxed);
    /* The data itself can be far above maxmemory, as on a replica. No pass helps against that. */
    uint64_t allocated = atomic_load_explicit(&total->allocated, memory_order_relaxed);
    uint64_t limit = memory_limits_resident_bytes(shard), room = MAX_OF(limit, allocated);
    uint64_t tolerated = room / MEMORY_FRAGMENTED_DIVISOR;
    if (!config_memory(config)->activedefrag)
        tolerated = MAX_OF(tolerated, DEFRAG_UNASKED_BYTES_MIN);
    bool is_over_limit = limit != 0 && bytes > tolerated &&
                         atomic_load_explicit(&total->resident, memory_order_relaxed) > limit + tolerated;
    bool is_sparse = config_compression(config)->compression_enabled &&
                     bytes > MAX_OF(allocated / DEFRAG_COMPRESSED_DIVISOR, DEFRAG_UNASKED_BYTES_MIN);
    if (!is_over_limit && !is_sparse && !config_memory(config)->activedefrag)
        return 0;
    if (is_over_limit && bytes > room / MEMORY_FRAGMENTED_URGENT_DIVISOR)
        return DEFRAG_URGENT_PERCENT;
    if (is_over_limit || is_sparse || shard->defrag->mode == MEM_DEFRAG_ALL)
        return config_memory(config)->active_defrag_cycle_max;
    int64_t percent = (int64_t)(bytes * 100 / (allocated + 1));
    int lower = config_memory(config)->active_defrag_threshold_lower;
    int upper = config_memory(config)->active_defrag_threshold_upper;
    if (bytes < config_memory(config)->active_defrag_ignore_bytes || percent < lower)
        return 0;
    if (percent >= upper)
        return config_memory(config)->active_defrag_cycle_max;
    return config_memory(config)->active_defrag_cycle_min +
           (config_memory(config)->active_defrag_cycle_max - config_memory(config)->active_defrag_cycle_min) *
               ((int)percent - lower) / (upper - lower);
}

static bool defrag_is_pinned(void *ctx, uint64_t hash) {
    const struct shard *shard = ctx;
    return !key_locks_is_empty(&shard->locks) && key_locks_is_locked(&shard->locks, hash);
}

/* Defragmentation pauses during loading, because a loader keeps pointers to entries between its time slices. A snapshot
 * needs no pause: it points only to frozen (copy-on-write) values, which are never moved. */
static bool defrag_is_paused(const struct shard *shard) {
    return gate_is_loading(shard->server);
}

static void defrag_step(struct shard *shard) {
    struct defrag *d = shard->defrag;
    int64_t blocks = config_memory(shard->engine.config)->active_defrag_max_scan_fields;
    struct mem_defrag step = {
        .mode = d->mode, .budget = BUDGET_FIXED(MIN_OF(blocks, DEFRAG_STEP_BLOCKS_MAX) * BUDGET_BLOCK_WORK)};
    const struct engine_indexes *indexes = &shard->engine.indexes;
    if (d->db < shard->engine.db_end) {
        struct keyspace *ks = engine_find_db(&shard->engine, d->db);
        if (!ks || keyspace_defrag_step(ks, &d->pass, &step)) {
            keyspace_defrag_reset(&d->pass);
            d->db++;
        }
    } else {
        d->is_complete = indexes->count == 0 || indexes->ops->defrag_step(indexes->catalog, &step);
    }
    d->pass_hits += step.hits;
    d->pass_misses += step.misses;
    shard->engine.counters[COUNTER_active_defrag_hits] += step.hits;
    shard->engine.counters[COUNTER_active_defrag_misses] += step.misses;
    shard->engine.counters[COUNTER_active_defrag_key_hits] += d->pass.key_hits;
    shard->engine.counters[COUNTER_active_defrag_key_misses] += d->pass.key_misses;
    d->pass.key_hits = d->pass.key_misses = 0;
}

static void defrag_end_pass(struct defrag *d, int64_t now_ns) {
    d->was_futile = d->pass_hits <= d->pass_misses / DEFRAG_FUTILE_MISSES_PER_HIT;
    d->next_pass_ns = now_ns + (d->was_futile ? d->pass_ns * DEFRAG_FUTILE_DELAY_FACTOR : 0);
    d->cpu_percent = 0;
    keyspace_defrag_reset(&d->pass);
}

/* task.step: runs one time slice of the pass, and schedules the next so that the pass uses cpu_percent of the CPU. */
static bool defrag_slice(struct shard *shard, struct task *task, struct budget *budget) {
    struct defrag *d = shard->defrag;
    bool is_on =
        defrag_is_enabled(shard) && (!d->is_asked || config_memory(shard->engine.config)->activedefrag);
    bool is_paused = defrag_is_paused(shard);
    int64_t begun_ns = io_fresh_ns(shard->io);
    for (int steps = 0; is_on && !is_paused && steps < DEFRAG_SLICE_STEPS_MAX && !d->is_complete; steps++) {
        defrag_step(shard);
        if (!budget_spend(budget, BUDGET_ALLOWANCE))
            break;
    }
    int64_t now_ns = io_fresh_ns(shard->io);
    d->pass_ns += now_ns - begun_ns;
    shard->engine.counters[COUNTER_defrag_ns] += (uint64_t)(now_ns - begun_ns);
    if (!is_on || d->is_complete) {
        defrag_end_pass(d, now_ns);
        return false;
    }
    int64_t pause_ns = (int64_t)TASK_LONG_SLICE_NS * (100 - d->cpu_percent) / d->cpu_percent;
    task_add_delayed(shard, task, now_ns + (is_paused ? DEFRAG_PAUSE_NS_MAX : pause_ns));
    return false;
}

/* The time for which a futile pass still delays the next one, as a due time. */
static int64_t defrag_delay_ms(const struct shard *shard) {
    const struct defrag *d = shard->defrag;
    size_t bytes = atomic_load_explicit(&shard->server->defrag->reclaimable, memory_order_relaxed);
    if (!d->was_futile || bytes > d->reclaimable_min + d->reclaimable_min / DEFRAG_GROWTH_DIVISOR)
        return DUE_NOW;
    if (!config_memory(shard->engine.config)->activedefrag)
        return DUE_NEVER;
    int64_t delay_ms = (d->next_pass_ns - io_now_ns(shard->io)) / NS_PER_MS;
    return MAX_OF(delay_ms, DUE_NOW);
}

void defrag_tick(struct shard *shard) {
    struct defrag *d = shard->defrag;
    if (!defrag_is_enabled(shard))
        return;
    defrag_publish(shard);
    int percent = defrag_wanted_percent(shard);
    size_t bytes = atomic_load_explicit(&shard->server->defrag->reclaimable, memory_order_relaxed);
    d->reclaimable_min = MIN_OF(d->reclaimable_min, bytes);
    /* Most slabs become empty only near the end of a pass. So a running pass may speed up, but slows down only to
     * active-defrag-cycle-max. */
    d->cpu_percent =
        MIN_OF(d->cpu_percent, (unsigned)config_memory(shard->engine.config)->active_defrag_cycle_max);
    if (percent == 0 || defrag_delay_ms(shard) != DUE_NOW)
        return;
    if (d->cpu_percent == 0) {
        *d = (struct defrag){.task = {.step = defrag_slice, .task_class = TASK_CLASS_DEFRAG},
                             .pass = {.is_pinned = defrag_is_pinned, .ctx = shard},
                             .mode = d->mode,
                             .is_asked = config_memory(shard->engine.config)->activedefrag,
                             .published = d->published,
                             .reclaimable_min = bytes,
                             .pass_begun_ms = shard->host.now_ms};
        task_add(shard, &d->task);
    }
    d->cpu_percent = MAX_OF(d->cpu_percent, (unsigned)percent);
}

int64_t defrag_due_ms(const struct shard *shard) {
    return defrag_is_enabled(shard) && defrag_wanted_percent(shard) != 0 ? defrag_delay_ms(shard) : DUE_NEVER;
}

void defrag_deinit(struct defrag *defrag) {
    keyspace_defrag_reset(&defrag->pass);
}

struct entry *defrag_adopt(struct entry *e) {
    struct mem_defrag step = {.mode = MEM_DEFRAG_FOREIGN,
                              .budget = BUDGET_FIXED(DEFRAG_STEP_BLOCKS_MAX * BUDGET_BLOCK_WORK)};
    struct value_cursor cursor = {0};
    if (entry_free_effort(e) <= DEFRAG_ADOPT_BLOCKS_MAX)
        (void)entry_defrag(&e, &cursor, &step);
    return e;
}
