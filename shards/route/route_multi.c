/* route_multi.c: routes WATCH and EXEC, and decides where a MULTI transaction runs.
 *
 * From the scopes of the queued commands it picks the cheapest mode that can access everything: one shard, lent
 * keys, or a global transaction. */
#include "shards/route/route.h"

#include "core/base/num.h"
#include "core/base/shard_set.h"
#include "core/cmd/generic/sort_plan.h"
#include "shards/pubsub/pubsub.h"
#include "shards/request/exec_batch.h"
#include "shards/request/himport.h"
#include "shards/request/key_list.h"
#include "shards/runtime/server.h"
#include "shards/scripting/scripting.h"
#include "shards/txn/multi.h"
#include "shards/txn/txn_cross_shard.h"
#include "shards/txn/txn_global.h"

/* In order of increasing cost. */
enum exec_batch_mode {
    EXEC_MODE_SINGLE_SHARD, /* on the owner of all keys */
    /* On the coordinator with lent keys: there are several owners, connection commands or local subscribers. */
    EXEC_MODE_LENT,
    EXEC_MODE_GLOBAL, /* contains a whole-keyspace or server command */
};

/* The executing shard delivers PUBLISH, so subscribers on other shards need a global transaction. */
static enum exec_batch_mode exec_publish_mode(const struct shard *shard, const struct exec_batch_item *item) {
    struct shard_set subscribed;
    unsigned count = pubsub_find_shards(shard, item->command, item->argv[1], &subscribed);
    if (count == 0)
        return EXEC_MODE_SINGLE_SHARD;
    return count == 1 && shard_set_has(&subscribed, shard->index) ? EXEC_MODE_LENT : EXEC_MODE_GLOBAL;
}

static enum exec_batch_mode exec_item_mode(struct shard *shard, const struct exec_batch_item *item) {
    if (scripting_scope(shard, item->command, item->argc, item->argv, NULL) != SCRIPTING_DECLARED)
        return EXEC_MODE_GLOBAL; /* a script cannot be retried in the middle of EXEC */
    if (himport_is_set(item->command))
        return EXEC_MODE_LENT;
    switch ((enum command_scope)item->command->scope) {
    case SCOPE_KEY:
    case SCOPE_SPLIT:
    case SCOPE_LEND:
        return sort_plan_has_patterns(item->command, item->argc, item->argv) ? EXEC_MODE_GLOBAL
                                                                             : EXEC_MODE_SINGLE_SHARD;
    case SCOPE_CONN: return command_queries_all_shards(item->command) ? EXEC_MODE_GLOBAL : EXEC_MODE_LENT;
    case SCOPE_SUBSCRIBERS: return exec_publish_mode(shard, item);
    case SCOPE_ALL:
    case SCOPE_NODE:
    case SCOPE_MULTI: break;
    }
    return EXEC_MODE_GLOBAL;
}

/* Fills batch->keys and chooses the mode. *owner_out applies to EXEC_MODE_SINGLE_SHARD. */
static enum exec_batch_mode exec_plan(struct exec_batch *batch, struct shard *shard, unsigned *owner_out) {
    const struct server *server = shard->server;
    enum exec_batch_mode mode = EXEC_MODE_SINGLE_SHARD;
    int64_t db = batch->db;
    for (unsigned i = 0; i < batch->count; i++) {
        const struct exec_batch_item *item = &batch->items[i];
        enum exec_batch_mode own = exec_item_mode(shard, item);
        mode = own > mode ? own : mode;
        int64_t selected;
        if (item->command->id == COMMAND_SELECT && num_parse_int(item->argv[1], &selected) && selected >= 0 &&
            selected < shard->engine.db_count)
            db = selected;
        key_list_add_command(&batch->keys, server, item->command, item->argc, item->argv, (int)db);
    }
    for (unsigned i = 0; i < batch->watched.count; i++)
        key_list_add(&batch->keys, server, batch->watched.items[i].name, batch->watched.items[i].db);
    bool has_one_owner = key_list_has_one_owner(&batch->keys, owner_out);
    if (batch->keys.count == 0)
        *owner_out = shard->index;
    if (server->shard_count == 1 || (has_one_owner && mode == EXEC_MODE_SINGLE_SHARD))
        return EXEC_MODE_SINGLE_SHARD;
    if (mode != EXEC_MODE_GLOBAL && has_one_owner && *owner_out == shard->index)
        return EXEC_MODE_SINGLE_SHARD; /* the connection and the keys are local */
    /* In cluster mode keys stay on their owner, where slots are checked and counted. */
    return mode == EXEC_MODE_GLOBAL || shard->slots ? EXEC_MODE_GLOBAL : EXEC_MODE_LENT;
}

/* True if the batch reads or changes connection state. Later commands must then wait for EXEC. */
static bool multi_uses_conn(const struct exec_batch *batch) {
    for (unsigned i = 0; i < batch->count; i++)
        if (batch->items[i].command->scope == SCOPE_CONN || himport_is_set(batch->items[i].command))
            return true;
    return false;
}

static void multi_send(struct shard *shard, struct conn *conn, struct request *r, struct exec_batch *batch) {
    unsigned owner;
    enum exec_batch_mode mode = exec_plan(batch, shard, &owner);
    struct bytes argv[2] = {r->argv[0], bytes_of(&batch, sizeof batch)};
    bool uses_conn = multi_uses_conn(batch); /* routing may free the batch */
    r->argv = argv;
    r->argc = 2;
    if (batch->flags & (CMD_WRITE | CMD_MAY_WRITE | CMD_MAY_REPLICATE))
        r->flags |= REQUEST_MAY_WRITE;
    switch (mode) {
    case EXEC_MODE_SINGLE_SHARD: route_to(shard, conn, owner, r); break;
    case EXEC_MODE_LENT: txn_begin(shard, conn, route_open_ordered_slot(shard, conn), r, &batch->keys); break;
    case EXEC_MODE_GLOBAL: txn_global_begin(shard, conn, route_open_ordered_slot(shard, conn), r); break;
    }
    if (uses_conn)
        conn->barrier = conn->order.next;
}

static void route_exec(struct shard *shard, struct conn *conn, struct request *r) {
    if (!conn->is_queueing) {
        route_fail(shard, conn, r->command, "ERR EXEC without MULTI");
        return;
    }
    struct exec_batch *batch = multi_take(conn, r->db);
    if (batch)
        multi_send(shard, conn, r, batch);
    else
        route_fail(shard, conn, r->command, "EXECABORT Transaction discarded because of previous errors.");
}

void route_multi(struct shard *shard, struct conn *conn, struct request *r) {
    if (r->command->id == COMMAND_EXEC) {
        route_exec(shard, conn, r);
    } else if (conn->is_queueing) {
        route_fail(shard, conn, r->command, "ERR WATCH inside MULTI is not allowed");
    } else {
        multi_watch(shard, conn, r);
        route_keys(shard, conn, r);
        conn->barrier = conn->order.next; /* I2 of multi.c */
    }
}

bool route_may_write(struct shard *shard, const struct conn *conn, const struct conn_request *request) {
    if (!conn->is_queueing || request->command->id != COMMAND_EXEC)
        return scripting_may_write(shard, request->command, request->argv);
    const struct exec_batch *queue = multi_queued(conn);
    for (unsigned i = 0; i < queue->count; i++)
        if (scripting_may_write(shard, queue->items[i].command, queue->items[i].argv))
            return true;
    return false;
}
