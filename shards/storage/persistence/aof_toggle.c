/* aof_toggle.c: disables the AOF and enables it again.
 *
 * After a failed fsync the AOF is disabled as usual and then recreated, because appendonly is still yes. The data of
 * its last frames is in memory and therefore reaches the new base. Writes are refused meanwhile, which bounds what a
 * crash can lose.
 *   I1  The AOF starts on all shards together, so it is not enabled again before the last shard has closed its own. */
#include "shards/storage/persistence/aof_toggle.h"

#include "core/base/mem.h"
#include "core/config/sections/aof.h"
#include "shards/request/gate/gate.h"
#include "shards/runtime/delivery.h"
#include "shards/runtime/server.h"
#include "shards/storage/persistence/aof.h"
#include "shards/storage/persistence/aof_rewrite.h"
#include "shards/storage/persistence/aof_state.h"
#include "shards/storage/persistence/rdb_save.h"

enum { ENABLE_RETRY_S = 5 };

struct disable_message {
    struct message message;
    struct aof_rotation rotation;
};

/* The last segment has ended; continues without a file. */
static void on_last_segment_done(struct shard *shard, struct aof_rotation *rotation) {
    aof_rotate_commit(shard, &(struct aof_options){.fd = -1});
    mem_free(CONTAINER_OF(rotation, struct disable_message, rotation));
}

static void on_disable(struct shard *shard, struct message *message) {
    struct disable_message *disable = CONTAINER_OF(message, struct disable_message, message);
    disable->rotation.on_complete = on_last_segment_done;
    aof_rotate_begin_disable(shard, &disable->rotation);
}

static void aof_toggle_off(struct shard *shard) {
    struct server *server = shard->server;
    struct message *messages[SHARDS_MAX];
    atomic_store(&server->aof->closing_count, server->shard_count);
    atomic_store(&server->aof->is_always, false); /* WAITAOF must not go by the last tick */
    server->rewrite->is_unlisted = false;
    for (unsigned i = 0; i < server->shard_count; i++) {
        struct disable_message *disable = mem_zalloc(sizeof *disable);
        disable->message.run = on_disable;
        messages[i] = &disable->message;
    }
    delivery_broadcast(shard, messages);
    outbox_notify(shard);
}

/* True if some shard's segment has failed permanently. */
static bool aof_toggle_has_lost(const struct server *server) {
    for (unsigned i = 0; i < server->shard_count; i++)
        if (atomic_load_explicit(&server->shards[i]->aof_status->is_lost, memory_order_relaxed))
            return true;
    return false;
}

void aof_toggle_apply(struct shard *shard) {
    struct server *server = shard->server;
    bool is_wanted = config_aof(server->config)->appendonly && !server->rewrite->is_suspended;
    if (!server->rewrite->is_suspended)
        server->rewrite->is_replacing = aof_toggle_is_replacing(server);
    if (!config_aof(server->config)->appendonly)
        server->rewrite->is_orphaned = false;
    if (!is_wanted)
        aof_rewrite_cancel_unless_standalone(server);
    if (server->rewrite->run != NULL || atomic_load(&server->aof->closing_count) != 0 ||
        atomic_load(&server->is_stopping))
        return;
    bool can_retry = aof_rewrite_backoff_elapsed(shard, ENABLE_RETRY_S);
    /* The rewrite that was to replace an orphaned AOF has failed, perhaps because the deleted segments still occupy the
     * disk while they are open. Closing them frees that space. */
    bool is_useless = server->rewrite->is_orphaned && atomic_load(&server->aof->is_lost);
    if (shard->aof != NULL && (!is_wanted || is_useless || (can_retry && aof_toggle_has_lost(server)))) {
        aof_toggle_off(shard); /* a new AOF can start once this one has closed */
        return;
    }
    if (!is_wanted && shard->aof == NULL && gate_aof_fault(server) != ERR_OK)
        aof_clear_errors(server);
    if (is_wanted && aof_toggle_is_pending(server) && rdb_save_is_idle(server) &&
        (server->rewrite->is_last_ok || can_retry))
        aof_rewrite_start(shard);
}

bool aof_toggle_is_pending(const struct server *server) {
    bool exists = aof_rewrite_has_aof(server->shards[0]) && atomic_load(&server->aof->closing_count) == 0;
    return config_aof(server->config)->appendonly && server->rewrite->run == NULL && !exists;
}

static void on_all_closed(struct shard *shard, struct message *message) {
    mem_free(message);
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
}

void aof_toggle_try_close(struct shard *shard) {
    atomic_uint *closing = &shard->server->aof->closing_count;
    if (LIKELY(!aof_is_detached(shard)) || atomic_load_explicit(closing, memory_order_relaxed) == 0)
        return;
    aof_try_close_detached(shard);
    if (shard->aof != NULL || atomic_fetch_sub(closing, 1) != 1 || atomic_load(&shard->server->is_stopping))
        return;
    struct message *message = mem_zalloc(sizeof *message); /* a full sync may be waiting on shard 0 */
    message->run = on_all_closed;
    shard_send(shard, 0, message);
}

bool aof_toggle_suspend(struct shard *shard) {
    struct server *server = shard->server;
    server->rewrite->is_suspended = server->rewrite->is_replacing = true;
    aof_toggle_apply(shard);
    return shard->aof == NULL && server->rewrite->run == NULL &&
           atomic_load(&server->aof->closing_count) == 0;
}

void aof_toggle_resume(struct shard *shard) {
    shard->server->rewrite->is_suspended = false;
    aof_toggle_apply(shard);
}

bool aof_toggle_is_replacing(const struct server *server) {
    return server->rewrite->is_replacing && config_aof(server->config)->appendonly &&
           server->rewrite->is_last_ok && !aof_rewrite_is_aof_loadable(server);
}
