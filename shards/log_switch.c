/* log_switch.c: the log's way out, and its way back.
 *
 * A log whose fsync has failed goes the same way as one that is switched off, and then begins anew because it is
 * still wanted. All that its last frames held is in memory, and so in the new log's base. Meanwhile writes are
 * refused, so that what a crash takes does not grow.
 *
 *   I1  the AOF starts on all shards together, so it is not enabled again before the last shard has closed its own. */
#include "shards/log_switch.h"

#include "core/base/mem.h"
#include "shards/server.h"
#include "shards/shard_log.h"

enum { SWITCH_RETRY_S = 5 };

struct log_leave {
    struct message message;
    struct shard_log_border border;
};

/* The segment is complete on the disk. */
static void leave_on_complete(struct shard *shard, struct shard_log_border *border) {
    shard_log_cross(shard, &(struct shard_log_options){.fd = -1});
    mem_free(CONTAINER_OF(border, struct log_leave, border));
}

static void leave_arrive(struct shard *shard, struct message *message) {
    struct log_leave *leave = CONTAINER_OF(message, struct log_leave, message);
    leave->border.on_complete = leave_on_complete;
    shard_log_divide_last(shard, &leave->border);
}

static void log_switch_off(struct shard *shard) {
    struct server *server = shard->server;
    struct log_leave *leaves[SHARDS_MAX];
    atomic_store(&server->logs_leaving, server->shard_count);
    server->rewrite.is_unnamed = false;
    for (unsigned i = 0; i < server->shard_count; i++) {
        leaves[i] = mem_zalloc(sizeof *leaves[i]);
        leaves[i]->message.run = leave_arrive;
    }
    for (unsigned i = 0; i < server->shard_count; i++)
        order_lock_take(&server->shards[i]->order);
    for (unsigned i = 0; i < server->shard_count; i++)
        shard_send(shard, i, &leaves[i]->message);
    for (unsigned i = 0; i < server->shard_count; i++)
        order_lock_release(&server->shards[i]->order);
    flush_look(shard);
}

/* Has a shard a segment that can never be written again? */
static bool log_switch_has_lost(const struct server *server) {
    for (unsigned i = 0; i < server->shard_count; i++)
        if (atomic_load_explicit(&server->shards[i]->log_is_lost, memory_order_relaxed))
            return true;
    return false;
}

void log_switch_go_on(struct shard *shard) {
    struct server *server = shard->server;
    bool is_wanted = server->config->appendonly;
    if (!is_wanted)
        rewrite_cancel_log(server);
    if (server->rewrite.run != NULL || atomic_load(&server->logs_leaving) != 0 ||
        atomic_load(&server->is_stopping))
        return;
    bool has_rested = rewrite_has_rested(shard, SWITCH_RETRY_S);
    if (shard->log != NULL && (!is_wanted || (has_rested && log_switch_has_lost(server)))) {
        log_switch_off(shard); /* a new one begins when it has left */
        return;
    }
    if (!is_wanted && shard->log == NULL && atomic_load(&server->log_fault) != ERR_OK)
        shard_log_forgive(server);
    if (log_switch_is_waiting(server) && save_is_free(server) && (server->rewrite.is_last_ok || has_rested))
        rewrite_start(shard);
}

bool log_switch_is_waiting(const struct server *server) {
    bool is_there = rewrite_has_log(server->shards[0]) && atomic_load(&server->logs_leaving) == 0;
    return server->config->appendonly && server->rewrite.run == NULL && !is_there;
}

void log_switch_tick(struct shard *shard) {
    atomic_uint *leaving = &shard->server->logs_leaving;
    if (atomic_load_explicit(leaving, memory_order_relaxed) != 0 && shard_log_is_blank(shard)) {
        shard_log_drop_blank(shard);
        if (shard->log == NULL)
            atomic_fetch_sub(leaving, 1);
    }
    if (shard->index == 0 && !atomic_load(&shard->server->is_loading))
        log_switch_go_on(shard);
}
