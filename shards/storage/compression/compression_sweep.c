/* compression_sweep.c: scans the tables, and paces itself.
 *
 * A sweep begins four times in compression-min-idle-seconds. The search of a large table can make that rarer, because
 * it takes at most a fiftieth of the time. While the shard has commands, the whole sweep takes at most a quarter,
 * unless it is urgent.
 *
 * A sweep is urgent when memory is short, so a full server compresses its existing values at once after CONFIG SET.
 * The LFU policies record idle times only in minutes. */
#include "shards/storage/compression/compression_sweep.h"

#include "core/base/time_units.h"
#include "core/config/memory_policy.h"
#include "core/config/sections/compression.h"
#include "core/exec/databases.h"
#include "shards/request/gate/gate.h"
#include "shards/request/waiting/busy.h"
#include "shards/runtime/server.h"
#include "shards/storage/compression/training.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/memory_limits.h"
#include "shards/storage/memory/ranking.h"

enum {
    SWEEP_SCAN_KEYS = 64,
    SWEEP_KEY_WORK = 60,
    SWEEP_PERIOD_MS_MIN = 250,
    SWEEP_REST_FACTOR = 50,
    SWEEP_BUSY_PAUSE_FACTOR = 3,
    SWEEP_WAIT_NS = 10 * NS_PER_MS,
};

void compression_sweep_deinit(struct compressor *c) {
    DYNARRAY_DEINIT(&c->sweep.hashes);
}

static int64_t idle_ms(const struct compressor *c) {
    return (int64_t)config_compression(c->shard->engine.config)->compression_min_idle_seconds * MS_PER_S;
}

static bool is_idle(const struct compressor *c, const struct entry *e) {
    return entry_is_compressible(e) && c->cold.keyspace.is_enabled &&
           eviction_model_is_idle(memory_limits_of(c->shard, c->sweep.db), e, idle_ms(c));
}

static bool is_outdated(const struct compressor *c, const struct entry *e) {
    if (!c->sweep.is_review || !entry_is_compressed(e))
        return false;
    if (entry_method(e) != METHOD_PLAIN)
        return dictionaries_is_flushed(c->shard->server->dictionaries, entry_method(e));
    return compressor_lacks_dictionary(c, e);
}

static unsigned swap_count(const struct compressor *c) {
    return atomic_load_explicit(&c->shard->server->dictionaries->swaps, memory_order_relaxed);
}

/* ---- a sweep ---- */

static void sweep_visit(void *ctx, struct entry *e, uint64_t hash) {
    struct compressor *c = ctx;
    if (c->sweep.is_review && !entry_is_compressible(e))
        keyspace_tier_review(engine_find_db(&c->shard->engine, c->sweep.db), e);
    if (is_idle(c, e) || is_outdated(c, e))
        DYNARRAY_PUSH(&c->sweep.hashes, hash);
}

/* Returns the work. A locked key is left to the next sweep. */
static int64_t sweep_key(struct compressor *c, struct keyspace *ks, uint64_t hash) {
    struct evict_victim victim = {.entry = keyspace_tier_find(ks, hash), .hash = hash, .db = c->sweep.db};
    if (victim.entry == NULL)
        return SWEEP_KEY_WORK;
    if (ranking_is_in_use(c->shard, hash)) {
        c->sweep.needs_review |= is_outdated(c, victim.entry);
        return SWEEP_KEY_WORK;
    }
    if (is_outdated(c, victim.entry))
        return compressor_renew(c, &c->shard->engine, &victim);
    return is_idle(c, victim.entry) ? compressor_compress(c, &c->shard->engine, &victim) : SWEEP_KEY_WORK;
}

/* Does one key, or finds the next ones. Returns the work. */
static int64_t sweep_advance(struct compressor *c) {
    struct keyspace *ks = engine_find_db(&c->shard->engine, c->sweep.db);
    if (c->sweep.hashes.count != 0)
        return sweep_key(c, ks, c->sweep.hashes.items[--c->sweep.hashes.count]);
    if (ks == NULL || c->sweep.position == KEYSPACE_POSITION_END) {
        c->sweep.db++;
        c->sweep.position = 0;
        return 1;
    }
    c->sweep.position =
        keyspace_scan(ks, c->sweep.position, SWEEP_SCAN_KEYS, (struct keyspace_visitor){sweep_visit, c});
    c->sweep.scan_ns += SWEEP_SCAN_KEYS * SWEEP_KEY_WORK;
    return SWEEP_SCAN_KEYS * SWEEP_KEY_WORK;
}

bool compression_sweep_is_urgent(const struct compressor *c) {
    return c->sweep.has_unseen && c->cold.keyspace.is_enabled &&
           !eviction_fits(c->shard->eviction, c->shard->eviction->limit_bytes / MEMORY_NEAR_DIVISOR);
}

/* A loader and an interrupted command may point into any value. And values that were compressed during a training
 * would soon have to be renewed. */
static bool sweep_must_wait(const struct compressor *c) {
    return gate_is_loading(c->shard->server) || busy_interrupts_command(c->shard) ||
           (c->sweep.is_review && training_is_running(c->shard->server->training) &&
            !compression_sweep_is_urgent(c));
}

static bool sweep_step(struct shard *shard, struct task *task, struct budget *budget) {
    struct compressor *c = CONTAINER_OF(task, struct compressor, sweep.task);
    int64_t begun_ns = io_fresh_ns(shard->io);
    bool is_stopping = atomic_load_explicit(&shard->server->is_stopping, memory_order_relaxed);
    if (!is_stopping && sweep_must_wait(c)) {
        task_add_delayed(shard, task, begun_ns + SWEEP_WAIT_NS);
        return false;
    }
    while (!is_stopping && c->sweep.db < shard->engine.db_end && budget_spend(budget, sweep_advance(c))) {
    }
    if (is_stopping || c->sweep.db >= shard->engine.db_end) {
        c->sweep.is_running = false;
        c->sweep.has_unseen &= !c->sweep.is_review;
        c->sweep.needs_review |= c->sweep.is_review && c->sweep.swaps != swap_count(c);
        c->sweep.ended_ms = shard->host.now_ms;
        c->sweep.rest_ms = c->sweep.scan_ns * SWEEP_REST_FACTOR / NS_PER_MS;
        DYNARRAY_DEINIT(&c->sweep.hashes);
        return false;
    }
    bool is_busy = c->sweep.commands != shard->engine.stats.commands && !compression_sweep_is_urgent(c);
    int64_t now_ns = io_fresh_ns(shard->io);
    c->sweep.commands = shard->engine.stats.commands;
    if (is_busy)
        task_add_delayed(shard, task, now_ns + (now_ns - begun_ns) * SWEEP_BUSY_PAUSE_FACTOR);
    return !is_busy;
}

/* ---- when ---- */

static unsigned dictionaries_version(const struct compressor *c) {
    return atomic_load_explicit(&c->shard->server->dictionaries->version, memory_order_relaxed);
}

static int64_t period_ms(const struct compressor *c) {
    return MAX_OF(idle_ms(c) / EVICTION_TICKS_PER_IDLE, SWEEP_PERIOD_MS_MIN);
}

/* A shard that sleeps learns of a new version of the dictionaries when shard 0 plans for it (cron.c, I3). */
int64_t compression_sweep_due_ms(const struct compressor *c) {
    bool is_enabled = c->cold.keyspace.is_enabled;
    if (c->sweep.is_running || (!is_enabled && compressor_value_count(c) == 0))
        return DUE_NEVER;
    if (c->sweep.needs_review && !c->sweep.is_review)
        return DUE_NOW;
    int64_t rested_ms = c->shard->host.now_ms - c->sweep.ended_ms;
    if (c->sweep.needs_review || c->sweep.version != dictionaries_version(c))
        return CLAMP(c->sweep.rest_ms - rested_ms, DUE_NOW, DUE_NEVER);
    if (!is_enabled || DATABASES_TOTAL(&c->shard->engine, classes[KEYSPACE_COMPRESSIBLE].count) == 0)
        return DUE_NEVER;
    return CLAMP(MAX_OF(period_ms(c), c->sweep.rest_ms) - rested_ms, DUE_NOW, DUE_NEVER);
}

void compression_sweep_tick(struct compressor *c) {
    if (compression_sweep_due_ms(c) != DUE_NOW)
        return;
    MEMORY_LIMITS_FOR_EACH (limit, c->shard)
        eviction_model_mark_time(limit, idle_ms(c));
    unsigned version = dictionaries_version(c); /* read once, or a change in between would get no review */
    c->sweep.is_review = c->sweep.needs_review || c->sweep.version != version;
    c->sweep.needs_review = false;
    c->sweep.version = version;
    c->sweep.swaps = swap_count(c);
    c->sweep.is_running = true;
    c->sweep.db = 0;
    c->sweep.position = 0;
    c->sweep.scan_ns = 0;
    c->sweep.task = (struct task){.step = sweep_step, .task_class = TASK_CLASS_BACKGROUND};
    task_add(c->shard, &c->sweep.task);
}
