/* key_pause.c: each shard's list of pauses.
 *
 *   I1  A shard acknowledges a pause from its inbox, after it has pushed the commands that it admitted earlier. A
 *       message that shard 0 sends after the last acknowledgement therefore arrives behind them.
 *
 * Each shard is told when a pause begins and when it ends, so a MIGRATE costs two messages to every shard. */
#include "shards/cluster/migration/key_pause.h"

#include "core/base/keyhash.h"
#include "shards/cluster/migration/migration.h"
#include "shards/request/gate/client_pause.h"
#include "shards/request/gate/gate.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/request/waiting/conn_suspend.h"
#include "shards/runtime/server.h"

static bool is_key_paused(const struct shard *shard, struct bytes key) {
    uint64_t hash = keyhash_hash(key, shard->engine.hash_seed);
    size_t count = shard->migration->pauses.count;
    struct key_pause **pauses = shard->migration->pauses.items;
    for (size_t i = 0; i < count; i++)
        if (pauses[i]->has_key(pauses[i], key, hash))
            return true;
    return false;
}

static bool key_pause_has_slots(const struct migration *local) {
    for (size_t i = 0; i < local->pauses.count; i++)
        if (local->pauses.items[i]->has_slots)
            return true;
    return false;
}

void key_pause_apply(struct shard *shard, struct key_pause *pause) {
    struct migration *local = shard->migration;
    size_t count = shard->migration->pauses.count;
    struct key_pause **pauses = shard->migration->pauses.items;
    for (size_t i = 0; i < count; i++)
        if (pauses[i] == pause)
            pauses[i] = pauses[--count];
    local->pauses.count = count;
    if (pause->is_on) {
        DYNARRAY_PUSH(&local->pauses, pause);
    } else if (conn_suspend_has_any(shard, SUSPEND_MIGRATION)) {
        conn_suspend_end(shard, SUSPEND_MIGRATION);
        migration__wake(shard);
    }
    gate_pause_keys(shard, local->pauses.count != 0 ? is_key_paused : NULL, key_pause_has_slots(local));
    client_pause_recheck_retries(shard);
    shard_observe_changes(shard, &local->is_observing, local->pauses.count != 0);
}

static void apply_pause(struct shard *shard, const void *input, [[maybe_unused]] void *result) {
    key_pause_apply(shard, (struct key_pause *)input); /* on_changed may change it */
}

static void on_pause_applied(struct shard *shard, struct scatter_gather *gather,
                             [[maybe_unused]] struct resp_out *out) {
    struct key_pause *pause = scatter_gather_input(gather);
    pause->is_changing = false;
    migration__wake(shard);
}

void key_pause_set(struct shard *shard, struct key_pause *pause, bool is_on) {
    static const struct scatter_gather_ops ops = {.collect = apply_pause, .finish = on_pause_applied};
    must(!pause->is_changing);
    pause->is_on = is_on;
    pause->is_changing = true;
    scatter_gather_start_silent(shard, &ops, pause); /* I1 */
}

void migration_note_changed(struct shard *shard, int db, struct bytes key, uint64_t hash) {
    size_t count = shard->migration->pauses.count;
    struct key_pause **pauses = shard->migration->pauses.items;
    for (size_t i = 0; i < count; i++)
        if (pauses[i]->on_changed != NULL)
            pauses[i]->on_changed(pauses[i], shard, db, key, hash);
}
