/* slot_trim.c: passes the hidden slots (core/exec/hidden_slots.h) to all shards, and trims in the background.
 *
 * A source trims the slots that it has given away. Replicas other than Basalt get a DEL for each key, and so notify
 * their subscribers of it.
 *
 *   I1  A background trim never covers a slot that the shard's view lets commands use. */
#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "core/exec/hidden_slots.h"
#include "shards/cluster/migration/slot_internal.h"
#include "shards/execute/txn/loan.h"
#include "shards/request/gate/gate.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/storage/persistence/aof.h"

enum { RETRY_NS = NS_PER_MS, POLL_MS = 50 };

struct update {
    struct slot_set importing, trimmed;
};

/* ---- every shard ---- */

static bool trim_step(struct shard *shard, struct task *task, struct budget *budget) {
    if (atomic_load(&shard->server->is_stopping)) /* the server's next start completes the trim */
        return false;
    /* Trimming may overtake the requests that LOCK_PASS_TO_SAVE allows. Those have reserved no place in the AOF or
     * the replication log, and they use other slots (I1). It also passes the loans of other slots, because a busy key
     * may always have one. A borrowed key of a trimmed slot is out of its table, and would be missed. */
    const struct hidden_slots *hidden = shard->engine.hidden_slots;
    if (!key_locks_may_pass(&shard->locks, LOCK_PASS_TO_TRIM) ||
        (hidden != NULL && loan_table_has_slots(shard->loans, &hidden->trimming)) ||
        gate_check(shard, GATE_FOR_MIGRATION, CMD_WRITE, NULL) != GATE_RUN) {
        task_add_delayed(shard, task, io_now_ns(shard->io) + RETRY_NS);
        return false;
    }
    while (!hidden_slots_trim_step(&shard->engine))
        if (!budget_spend(budget, BUDGET_ALLOWANCE))
            return true;
    return false;
}

static void apply_trim(struct shard *shard, const void *input, void *result) {
    struct update update = *(const struct update *)input;
    struct task *task = &shard->migration->trim;
    SLOT_SET_EACH(slot, &update.trimmed) {
        if (slot_trim__is_in_use(slots_view(shard), slot)) /* I1 */
            slot_set_remove(&update.trimmed, slot);
    }
    hidden_slots_set_importing(&shard->engine, &update.importing);
    hidden_slots_begin_trim(&shard->engine, &update.trimmed);
    const struct hidden_slots *hidden = shard->engine.hidden_slots;
    bool is_trimming = *(bool *)result = hidden != NULL && !slot_set_is_empty(&hidden->trimming);
    if (is_trimming && !link_is_linked(&task->link)) {
        task->step = trim_step;
        task_add(shard, task);
        migration__wake(shard);
    }
}

void migration_note_view(struct shard *shard) {
    for (unsigned slot = 0; shard->engine.hidden_slots != NULL && slot < KEYHASH_SLOT_COUNT; slot++)
        if (slot_trim__is_in_use(slots_view(shard), slot)) /* I1 */
            hidden_slots_finish_trim(&shard->engine, slot);
    slot_pause__note_view(shard);
    if (shard->index == 0) {
        shard->migration->tasks->has_new_view = true;
        migration__wake(shard);
    }
}

/* ---- shard 0 ---- */

static void on_trim_applied(struct shard *shard, struct scatter_gather *gather,
                            [[maybe_unused]] struct resp_out *out) {
    struct slot_tasks *tasks = shard->migration->tasks;
    bool is_trimming = false;
    for (unsigned i = 0; i < scatter_gather_count(gather); i++)
        is_trimming |= *(const bool *)scatter_gather_result(gather, i);
    tasks->trims_started += is_trimming && !tasks->is_trimming;
    tasks->is_trimming = is_trimming;
    tasks->pending_updates--;
    migration__wake(shard);
}

void slot_trim__update(struct shard *shard, const struct slot_set *importing,
                       const struct slot_set *trimmed) {
    static const struct scatter_gather_ops ops = {.result_bytes = sizeof(bool),
                                                  .collect = apply_trim,
                                                  .finish = on_trim_applied,
                                                  .free_input = mem_free};
    struct slot_tasks *tasks = shard->migration->tasks;
    if (atomic_load(&shard->server->is_stopping))
        return;
    struct update *update = mem_zalloc(sizeof *update);
    if (importing != NULL)
        update->importing = *importing;
    if (trimmed != NULL)
        update->trimmed = *trimmed;
    tasks->importing = update->importing;
    tasks->pending_updates++;
    scatter_gather_start_silent(shard, &ops, update);
}

void migration_trim(struct shard *shard, const struct slot_set *slots) {
    struct slot_tasks *tasks = shard->migration->tasks;
    struct slot_set trimmed = *slots;
    dcheck(tasks != NULL);
    SLOT_SET_EACH(slot, &tasks->importing) { /* the import has trimmed them already */
        slot_set_remove(&trimmed, slot);
    }
    if (!slot_set_is_empty(&trimmed))
        slot_trim__update(shard, &tasks->importing, &trimmed);
}

void slot_trim__run(struct shard *shard) {
    struct slot_tasks *tasks = shard->migration->tasks;
    if (LIKELY(!tasks->is_trimming) || tasks->pending_updates != 0 ||
        migration__now_ms(shard) - tasks->updated_ms < POLL_MS)
        return;
    tasks->updated_ms = migration__now_ms(shard);
    slot_trim__update(shard, &tasks->importing, NULL);
}
