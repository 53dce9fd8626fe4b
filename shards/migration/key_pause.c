/* key_pause.c: each shard's list of pauses.
 *
 *   I1  a shard acknowledges a pause from its inbox, after it has pushed the commands that it admitted earlier. A
 *       message that shard 0 sends after the last acknowledgement therefore arrives behind them. */
#include "shards/migration/key_pause.h"

#include "core/base/keyhash.h"
#include "shards/migration/migration.h"
#include "shards/request/linked_keys.h"
#include "shards/request/multi_batch.h"
#include "shards/request/scatter_gather.h"
#include "shards/runtime/server.h"
#include "shards/suspend/client_pause.h"
#include "shards/suspend/conn_suspend.h"
#include "shards/txn/multi.h"

static struct key_pause **pauses_of(const struct shard *shard, size_t *count_out) {
    *count_out = shard->migration->pauses.len / sizeof(struct key_pause *);
    return (void *)shard->migration->pauses.ptr;
}

static void apply(struct shard *shard, const void *input, ATTR_UNUSED void *result) {
    const struct key_pause *pause = input;
    struct migration *local = shard->migration;
    size_t count;
    struct key_pause **pauses = pauses_of(shard, &count);
    for (size_t i = 0; i < count; i++)
        if (pauses[i] == pause)
            pauses[i] = pauses[--count];
    local->pauses.len = count * sizeof(struct key_pause *);
    if (pause->is_on) {
        buf_put(&local->pauses, &pause, sizeof(struct key_pause *));
    } else if (conn_suspend_has_any(shard, SUSPEND_MIGRATION)) {
        conn_suspend_end(shard, SUSPEND_MIGRATION);
        migration__wake(shard);
    }
    client_pause_recheck_retries(shard);
    shard_observe_changes(shard, &local->is_observing, local->pauses.len != 0);
}

static void on_applied(struct shard *shard, struct scatter_gather *gather, ATTR_UNUSED struct resp_out *out) {
    struct key_pause *pause = scatter_gather_input(gather);
    pause->is_changing = false;
    migration__wake(shard);
}

void key_pause_set(struct shard *shard, struct key_pause *pause, bool is_on) {
    static const struct scatter_gather_ops ops = {.collect = apply, .finish = on_applied};
    must(!pause->is_changing);
    pause->is_on = is_on;
    pause->is_changing = true;
    scatter_gather_start_silent(shard, &ops, pause); /* I1 */
}

static bool is_key_paused(const struct shard *shard, struct bytes key) {
    uint64_t hash = keyhash_hash(key, shard->engine.hash_seed);
    size_t count;
    struct key_pause **pauses = pauses_of(shard, &count);
    for (size_t i = 0; i < count; i++)
        if (pauses[i]->has_key(pauses[i], key, hash))
            return true;
    return false;
}

static bool is_command_paused(struct shard *shard, const struct command *command, int argc,
                              const struct bytes *argv) {
    if (!command_may_write(command))
        return false;
    /* A new library could make a function write that has passed as no-writes. */
    bool changes_library = command->group == GROUP_SCRIPTING && command->scope == SCOPE_NODE;
    if (command->scope == SCOPE_ALL || changes_library ||
        linked_keys_find(shard, command, argc, argv) != LINKED_NONE ||
        (command->group == GROUP_SCRIPTING && !shard->server->hooks->has_declared_keys(shard, command, argv)))
        return true;
    struct command_keys keys;
    bool is_paused = false;
    command_keys_init(&keys);
    if (command_keys_find(command, argc, argv, &keys))
        for (int i = 0; i < keys.count && !is_paused; i++)
            is_paused = is_key_paused(shard, argv[keys.index[i]]);
    command_keys_deinit(&keys);
    return is_paused;
}

bool migration_has_pause(const struct shard *shard) {
    return shard->migration->pauses.len != 0;
}

bool migration_is_paused(struct shard *shard, const struct multi_batch *queue, const struct command *command,
                         int argc, const struct bytes *argv) {
    if (!migration_has_pause(shard))
        return false;
    bool is_paused = queue == NULL && is_command_paused(shard, command, argc, argv);
    for (unsigned i = 0; queue != NULL && i < queue->count && !is_paused; i++)
        is_paused =
            is_command_paused(shard, queue->items[i].command, queue->items[i].argc, queue->items[i].argv);
    return is_paused;
}

bool migration_postpone_write(struct shard *shard, struct conn *conn, const struct conn_request *request) {
    const struct multi_batch *queue = multi_executed(conn, request->command);
    bool is_paused = migration_is_paused(shard, queue, request->command, request->argc, request->argv);
    if (is_paused)
        conn_suspend(conn, SUSPEND_MIGRATION);
    return is_paused;
}

void migration_note_changed(struct shard *shard, int db, struct bytes key, uint64_t hash) {
    size_t count;
    struct key_pause **pauses = pauses_of(shard, &count);
    for (size_t i = 0; i < count; i++)
        if (pauses[i]->on_changed != NULL)
            pauses[i]->on_changed(pauses[i], shard, db, key, hash);
}
