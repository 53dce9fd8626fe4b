/* active_expire.c: deletes expired keys and hash fields in the background. Locked keys are left to a holder of their
 * lock (locked_expiry.h).
 *
 * Active expiration runs in slices. While expired keys remain, the next slice does not wait for a tick but is timed
 * to use a quarter of the CPU; otherwise a cache could gain keys faster than it loses them. Databases with nothing
 * due are not visited.
 *
 * Only active expiry slows down for a lagging subscriber. The events that clients' commands cause, and those of
 * evictions, do not wait for it. */
#include "shards/storage/memory/active_expire.h"

#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/memory.h"
#include "core/config/sections/replication.h"
#include "core/exec/command_counters.h"
#include "core/exec/exec.h"
#include "core/exec/field_expiry.h"
#include "core/exec/hidden_slots.h"
#include "core/exec/part_clock.h"
#include "core/io/io.h"
#include "core/keyspace/expire.h"
#include "core/keyspace/expire_schedule.h"
#include "shards/pubsub/notify.h"
#include "shards/pubsub/notify_pace.h"
#include "shards/request/gate/gate.h"
#include "shards/request/stats/latency.h"
#include "shards/runtime/feature_event.h"
#include "shards/runtime/key_locks.h"
#include "shards/runtime/shard.h"
#include "shards/storage/memory/memory_counters.h"

/* Charged for each step, because a step in a very small database counts no work of its own. */
enum { DB_WORK = BUDGET_ALLOWANCE / 4 };

enum {
    EXPIRE_SLICE_NS = 500 * NS_PER_US,      /* a slice of expiry is this times active-expire-effort */
    EXPIRE_PACED_SLICE_NS = 25 * NS_PER_US, /* while a subscriber lags (notify_pace.h) */
    EXPIRE_PAUSE_NS = 3 * EXPIRE_SLICE_NS,  /* between two slices while expired keys remain */
};

struct cycle {
    struct shard *shard;
    struct exec x;
    int db;
    active_expire_on_skipped *on_skipped; /* NULL if the caller holds the locks */
};

/* Counts an expired key and emits its DEL effect and keyspace event before it is removed. */
static void cycle_on_expired(void *ctx, struct entry *e, uint64_t hash) {
    struct cycle *t = ctx;
    struct key_view kv = {.x = &t->x, .key = entry_key(e), .hash = hash, .db = t->db};
    t->shard->engine.counters[COUNTER_expired_keys_active]++;
    if (entry_has_expire(e))
        part_clock_note_expiry(&t->shard->engine, hash, entry_expire_ms(e));
    key_report_expiry(&kv, e);
    exec_ready(&kv);
}

/* Expires hash fields or set members. Returns true if the value is now empty. */
static bool cycle_expire_fields(void *ctx, struct entry *e, uint64_t hash) {
    struct cycle *t = ctx;
    uint64_t before = t->shard->engine.counters[COUNTER_expired_subkeys];
    bool is_empty = field_expiry_step(&t->x, t->db, e, hash);
    t->shard->engine.counters[COUNTER_expired_subkeys_active] +=
        t->shard->engine.counters[COUNTER_expired_subkeys] - before;
    return is_empty;
}

/* True if it is up to this server to delete what is due in the entry. A replica expires only keys that its own clients
 * have written, and timed records. Keys of hidden slots (hidden_slots.h) are left to the slot migration. */
static bool cycle_owns(const struct engine *engine, const struct entry *e) {
    bool is_own = !engine->is_replica ||
                  ((e->flags & ENTRY_FLAG_LOCAL) && !config_replication(engine->config)->replica_read_only);
    return (is_own || (entry_may_have_records(e) && !entry_is_expired(e, engine->now_ms))) &&
           !hidden_slots_has_entry(engine, e);
}

/* True if the expired key may be deleted now. A locked key must stay: the requests that wait for it have reserved their
 * places in the AOF, so the DEL would follow their writes and undo them on replay. */
static bool cycle_may_expire(void *ctx, const struct entry *e, uint64_t hash) {
    const struct cycle *t = ctx;
    if (!cycle_owns(&t->shard->engine, e))
        return false;
    if (t->on_skipped == NULL || !key_locks_is_locked(&t->shard->locks, hash))
        return true;
    t->on_skipped(t->shard, t->db, e, hash);
    return false;
}

static bool cycle_is_left_to_primary(const struct shard *shard) {
    return shard->engine.is_replica && config_replication(shard->engine.config)->replica_read_only &&
           !expire_schedule_has_seen_records(shard->engine.expire_schedule);
}

static struct expire_job cycle_job(struct cycle *t, struct budget *budget) {
    const struct engine *engine = &t->shard->engine;
    bool may_skip = engine->hidden_slots || engine->is_replica || !key_locks_is_empty(&t->shard->locks);
    return (struct expire_job){.now_ms = engine->now_ms,
                               .on_expired = cycle_on_expired,
                               .expire_fields = cycle_expire_fields,
                               .may_remove = may_skip ? cycle_may_expire : NULL,
                               .budget = budget,
                               .ctx = t};
}

static void cycle_record_time(struct shard *shard, int64_t begun_ns) {
    uint64_t elapsed_ns = (uint64_t)(io_fresh_ns(shard->io) - begun_ns);
    latency_record(shard, LATENCY_EXPIRE_CYCLE, elapsed_ns / NS_PER_MS);
    shard->engine.counters[COUNTER_expiry_ns] += elapsed_ns;
}

/* Deletes expired keys until none is left or the budget ends. `begun_ns` is the current time, from io_fresh_ns. Returns
 * true if the budget ended first, so that another cycle should follow soon. */
static bool active_expire_cycle(struct shard *shard, int64_t begun_ns, struct budget *budget,
                                active_expire_on_skipped *on_skipped) {
    struct cycle t = {.shard = shard, .x = {.engine = &shard->engine}, .on_skipped = on_skipped};
    bool is_replica = shard->engine.is_replica;
    if (cycle_is_left_to_primary(shard))
        return false;
    size_t removed = 0;
    uint64_t passed = 0;
    while (budget_has_left(budget) &&
           (t.db = expire_schedule_next(shard->engine.expire_schedule, shard->engine.now_ms, &passed)) >= 0) {
        struct expire_job job = cycle_job(&t, budget);
        removed += expire_step(engine_find_db(&shard->engine, t.db), &job);
        budget_charge(budget, DB_WORK);
    }
    cycle_record_time(shard, begun_ns);
    shard->engine.counters[COUNTER_expired_time_cap_reached_count] += budget_has_ended(budget);
    return budget_has_ended(budget) &&
           (!is_replica || removed != 0); /* on a replica, the primary's expired keys are always left over */
}

bool active_expire_is_allowed(const struct shard *shard) {
    return !shard->is_cron_paused && !shard->engine.is_active_expiry_off &&
           gate_check(shard, GATE_FOR_EXPIRY, CMD_WRITE, NULL) == GATE_RUN;
}

bool active_expire_is_due(const struct shard *shard, const struct entry *e) {
    int64_t due_ms = entry_due_ms(e);
    return due_ms != ENTRY_NO_EXPIRE && due_ms <= shard->engine.now_ms && cycle_owns(&shard->engine, e);
}

bool active_expire_held_key(struct shard *shard, int db, struct bytes key, uint64_t hash,
                            struct budget *budget) {
    struct keyspace *ks = engine_find_db(&shard->engine, db);
    if (ks == NULL)
        return false;
    struct cycle t = {.shard = shard, .x = {.engine = &shard->engine}, .db = db};
    struct expire_job job = cycle_job(&t, budget);
    int64_t begun_ns = io_fresh_ns(shard->io);
    notify_begin_batch(shard);
    bool has_more = expire_key(ks, key, hash, &job);
    notify_end_batch(shard);
    cycle_record_time(shard, begun_ns);
    return has_more;
}

bool active_expire_held_shard(struct shard *shard, struct budget *budget) {
    notify_begin_batch(shard);
    bool has_more = active_expire_cycle(shard, io_fresh_ns(shard->io), budget, NULL);
    notify_end_batch(shard);
    return has_more;
}

int64_t active_expire_slice_ns(const struct shard *shard) {
    return (int64_t)EXPIRE_SLICE_NS * config_memory(shard->engine.config)->active_expire_effort;
}

void active_expire_run_soon(struct shard *shard) {
    shard->next_removal_ns = MIN_OF(io_fresh_ns(shard->io) + EXPIRE_PAUSE_NS, shard->next_removal_ns);
}

static uint64_t cycle_count_expired(const struct shard *shard) {
    return shard->engine.counters[COUNTER_expired_keys_active] +
           shard->engine.counters[COUNTER_expired_subkeys_active];
}

void active_expire_run(struct shard *shard, active_expire_on_skipped *on_skipped) {
    shard->next_removal_ns = shard->next_tick_ns;
    if (shard->is_cron_paused || gate_check(shard, GATE_FOR_EXPIRY, CMD_WRITE, NULL) != GATE_RUN)
        return;
    int64_t begun_ns = io_fresh_ns(shard->io);
    uint64_t expired_before = cycle_count_expired(shard);
    bool is_paced = notify_pace_begin_cycle(shard);
    int64_t slice_ns = is_paced ? EXPIRE_PACED_SLICE_NS : active_expire_slice_ns(shard);
    struct task_slice slice = task_slice_until(shard, begun_ns + slice_ns);
    notify_begin_batch(shard);
    bool is_behind = !shard->engine.is_active_expiry_off &&
                     active_expire_cycle(shard, begun_ns, &slice.budget, on_skipped);
    notify_end_batch(shard);
    notify_pace_end_cycle(shard, is_behind);
    int64_t pause_ns =
        is_paced ? notify_pace_pause_ns(shard, cycle_count_expired(shard) - expired_before) : 0;
    int64_t again_ns = io_fresh_ns(shard->io) + MAX_OF(pause_ns, EXPIRE_PAUSE_NS);
    if (is_behind && again_ns < shard->next_tick_ns)
        shard->next_removal_ns = again_ns;
}

int64_t active_expire_due_ms(const struct shard *shard) {
    int64_t at_ms = expire_schedule_next_ms(shard->engine.expire_schedule), now_ms = io_wall_ms(shard->io);
    if (at_ms == INT64_MAX || cycle_is_left_to_primary(shard))
        return DUE_NEVER;
    return MAX_OF(at_ms, now_ms) - now_ms;
}
