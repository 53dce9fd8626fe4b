/* route_multi.c: routes WATCH and EXEC, and decides where a MULTI transaction runs.
 *
 * The plan looks at scopes, as the router does for single commands. The cheapest place that can reach everything is
 * taken: one owner, else lent keys, else all shards. */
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

/* Where it can run. */
enum exec_batch_mode {
    BUNDLE_WHOLE, /* all keys have one owner, who runs it */
    /* Several have, who lend them to the coordinator; or commands are about the connection, or messages for its
     * shard. */
    BUNDLE_LENT,
    BUNDLE_EVERYWHERE, /* a command is about all keys or about the server: it acts as all shards */
};

/* Messages are delivered by who runs the bundle; listeners elsewhere need all shards. */
static enum exec_batch_mode bundle_message_place(const struct shard *shard,
                                                 const struct exec_batch_item *item) {
    struct shard_set listening;
    unsigned count = pubsub_find_shards(shard, item->command, item->argv[1], &listening);
    if (count == 0)
        return BUNDLE_WHOLE;
    return count == 1 && shard_set_has(&listening, shard->index) ? BUNDLE_LENT : BUNDLE_EVERYWHERE;
}

static enum exec_batch_mode bundle_item_place(struct shard *shard, const struct exec_batch_item *item) {
    if (scripting_scope(shard, item->command, item->argc, item->argv, NULL) != SCRIPTING_DECLARED)
        return BUNDLE_EVERYWHERE; /* it cannot be run again from the middle of a transaction */
    if (himport_is_set(item->command))
        return BUNDLE_LENT;
    switch ((enum command_scope)item->command->scope) {
    case SCOPE_KEY:
    case SCOPE_SPLIT:
    case SCOPE_LEND:
        return sort_plan_has_patterns(item->command, item->argc, item->argv) ? BUNDLE_EVERYWHERE
                                                                             : BUNDLE_WHOLE;
    case SCOPE_CONN: return command_queries_all_shards(item->command) ? BUNDLE_EVERYWHERE : BUNDLE_LENT;
    case SCOPE_SUBSCRIBERS: return bundle_message_place(shard, item);
    case SCOPE_ALL:
    case SCOPE_NODE:
    case SCOPE_MULTI: break;
    }
    return BUNDLE_EVERYWHERE;
}

/* Fills `keys` and decides; *owner_out is for BUNDLE_WHOLE. */
static enum exec_batch_mode bundle_plan(struct exec_batch *bundle, struct shard *shard, unsigned *owner_out) {
    const struct server *server = shard->server;
    enum exec_batch_mode place = BUNDLE_WHOLE;
    int64_t db = bundle->db;
    for (unsigned i = 0; i < bundle->count; i++) {
        const struct exec_batch_item *item = &bundle->items[i];
        enum exec_batch_mode own = bundle_item_place(shard, item);
        place = own > place ? own : place;
        int64_t wish;
        if (item->command->id == COMMAND_SELECT && num_parse_int(item->argv[1], &wish) && wish >= 0 &&
            wish < shard->engine.db_count)
            db = wish;
        key_list_add_command(&bundle->keys, server, item->command, item->argc, item->argv, (int)db);
    }
    for (unsigned i = 0; i < bundle->watched.count; i++)
        key_list_add(&bundle->keys, server, bundle->watched.items[i].name, bundle->watched.items[i].db);
    bool is_one = key_list_has_one_owner(&bundle->keys, owner_out);
    if (bundle->keys.count == 0)
        *owner_out = shard->index;
    if (server->shard_count == 1 || (is_one && place == BUNDLE_WHOLE))
        return BUNDLE_WHOLE;
    if (place != BUNDLE_EVERYWHERE && is_one && *owner_out == shard->index)
        return BUNDLE_WHOLE; /* connection and keys are at home */
    return place == BUNDLE_EVERYWHERE ? BUNDLE_EVERYWHERE : BUNDLE_LENT;
}

/* Commands about the connection change what the next ones must know, or know what these would change: they are waited
 * for. */
static bool multi_is_about_conn(const struct exec_batch *bundle) {
    for (unsigned i = 0; i < bundle->count; i++)
        if (bundle->items[i].command->scope == SCOPE_CONN || himport_is_set(bundle->items[i].command))
            return true;
    return false;
}

static void multi_send(struct shard *shard, struct conn *conn, struct request *r, struct exec_batch *bundle) {
    unsigned owner;
    enum exec_batch_mode place = bundle_plan(bundle, shard, &owner);
    struct bytes argv[2] = {r->argv[0], bytes_of(&bundle, sizeof bundle)};
    bool is_about_conn = multi_is_about_conn(bundle); /* it may be gone when it was routed */
    r->argv = argv;
    r->argc = 2;
    if (bundle->flags & (CMD_WRITE | CMD_MAY_WRITE | CMD_MAY_REPLICATE))
        r->flags |= REQUEST_MAY_WRITE;
    switch (place) {
    case BUNDLE_WHOLE: route_to(shard, conn, owner, r); break;
    case BUNDLE_LENT: txn_begin(shard, conn, route_open_ordered_slot(shard, conn), r, &bundle->keys); break;
    case BUNDLE_EVERYWHERE: txn_global_begin(shard, conn, route_open_ordered_slot(shard, conn), r); break;
    }
    if (is_about_conn)
        conn->barrier = conn->order.next;
}

static void route_exec(struct shard *shard, struct conn *conn, struct request *r) {
    if (!conn->is_queueing) {
        route_fail(shard, conn, r->command, "ERR EXEC without MULTI");
        return;
    }
    struct exec_batch *bundle = multi_take(conn, r->db);
    if (bundle)
        multi_send(shard, conn, r, bundle);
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
