/* aof_toggle.c: the log's way out, and its way back.
 *
 * A log whose fsync has failed goes the same way as one that is switched off, and then begins anew because it is
 * still wanted. All that its last frames held is in memory, and so in the new log's base. Meanwhile writes are
 * refused, so that what a crash takes does not grow.
 *
 *   I1  the AOF starts on all shards together, so it is not enabled again before the last shard has closed its own. */
#include "shards/durability/aof_toggle.h"

#include "core/base/mem.h"
#include "shards/durability/aof.h"
#include "shards/durability/aof_rewrite.h"
#include "shards/durability/aof_state.h"
#include "shards/durability/rdb_save.h"
#include "shards/runtime/delivery.h"
#include "shards/runtime/server.h"

enum { SWITCH_RETRY_S = 5 };

struct log_leave {
    struct message message;
    struct aof_rotation border;
};

/* The segment is complete on the disk. */
static void leave_on_complete(struct shard *shard, struct aof_rotation *border) {
    aof_rotate_commit(shard, &(struct aof_options){.fd = -1});
    mem_free(CONTAINER_OF(border, struct log_leave, border));
}

static void leave_arrive(struct shard *shard, struct message *message) {
    struct log_leave *leave = CONTAINER_OF(message, struct log_leave, message);
    leave->border.on_complete = leave_on_complete;
    aof_rotate_begin_disable(shard, &leave->border);
}

static void aof_toggle_off(struct shard *shard) {
    struct server *server = shard->server;
    struct message *leaves[SHARDS_MAX];
    atomic_store(&server->aof->closing_count, server->shard_count);
    server->rewrite->is_unnamed = false;
    for (unsigned i = 0; i < server->shard_count; i++) {
        struct log_leave *leave = mem_zalloc(sizeof *leave);
        leave->message.run = leave_arrive;
        leaves[i] = &leave->message;
    }
    delivery_broadcast(shard, leaves);
    outbox_notify(shard);
}

/* Has a shard a segment that can never be written again? */
static bool aof_toggle_has_lost(const struct server *server) {
    for (unsigned i = 0; i < server->shard_count; i++)
        if (atomic_load_explicit(&server->shards[i]->aof_status->is_lost, memory_order_relaxed))
            return true;
    return false;
}

void aof_toggle_apply(struct shard *shard) {
    struct server *server = shard->server;
    bool is_wanted = server->config->appendonly;
    if (!is_wanted)
        aof_rewrite_cancel_unless_standalone(server);
    if (server->rewrite->run != NULL || atomic_load(&server->aof->closing_count) != 0 ||
        atomic_load(&server->is_stopping))
        return;
    bool has_rested = aof_rewrite_backoff_elapsed(shard, SWITCH_RETRY_S);
    if (shard->aof != NULL && (!is_wanted || (has_rested && aof_toggle_has_lost(server)))) {
        aof_toggle_off(shard); /* a new one begins when it has left */
        return;
    }
    if (!is_wanted && shard->aof == NULL && atomic_load(&server->aof->fault) != ERR_OK)
        aof_clear_errors(server);
    if (aof_toggle_is_pending(server) && rdb_save_is_idle(server) &&
        (server->rewrite->is_last_ok || has_rested))
        aof_rewrite_start(shard);
}

bool aof_toggle_is_pending(const struct server *server) {
    bool is_there = aof_rewrite_has_aof(server->shards[0]) && atomic_load(&server->aof->closing_count) == 0;
    return server->config->appendonly && server->rewrite->run == NULL && !is_there;
}

void aof_toggle_tick(struct shard *shard) {
    atomic_uint *leaving = &shard->server->aof->closing_count;
    if (atomic_load_explicit(leaving, memory_order_relaxed) != 0 && aof_is_detached(shard)) {
        aof_try_close_detached(shard);
        if (shard->aof == NULL)
            atomic_fetch_sub(leaving, 1);
    }
    if (shard->index == 0 && !atomic_load(&shard->server->is_loading))
        aof_toggle_apply(shard);
}
