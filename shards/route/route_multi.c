/* route_multi.c: routes WATCH and EXEC. */
#include "shards/route/route.h"

#include "shards/durability/aof_state.h"
#include "shards/migration/migration.h"
#include "shards/pubsub/tracking.h"
#include "shards/request/multi_batch.h"
#include "shards/runtime/injected_bugs.h"
#include "shards/runtime/server.h"
#include "shards/scripting/scripting.h"
#include "shards/suspend/client_pause.h"
#include "shards/txn/multi.h"

static void route_exec(struct shard *shard, struct conn *conn, struct request *r) {
    if (!conn->is_queueing || multi_is_aborted(conn) || !multi_queued(conn)->uses_conn)
        tracking_end_caching(conn); /* otherwise cmd_exec does */
    if (!conn->is_queueing) {
        route_fail(shard, conn, r->command, "ERR EXEC without MULTI");
        return;
    }
    r->multi = multi_take(conn, r->db);
    if (r->multi == NULL) {
        route_fail(shard, conn, r->command, "EXECABORT Transaction discarded because of previous errors.");
        return;
    }
    if (r->multi->flags & (CMD_WRITE | CMD_MAY_WRITE | CMD_MAY_REPLICATE))
        r->flags |= REQUEST_MAY_WRITE;
    route_planned(shard, conn, r);
}

void route_multi(struct shard *shard, struct conn *conn, struct request *r) {
    if (r->command->id == COMMAND_EXEC) {
        route_exec(shard, conn, r);
    } else if (conn->is_queueing) {
        route_fail(shard, conn, r->command, "ERR WATCH inside MULTI is not allowed");
    } else {
        multi_watch(shard, conn, r);
        route_planned(shard, conn, r);
        conn->barrier = conn->order.next; /* I2 of multi.c */
    }
}

static bool exec_may_write(struct shard *shard, const struct multi_batch *batch) {
    for (unsigned i = 0; i < batch->count; i++)
        if (scripting_may_write(shard, batch->items[i].command, batch->items[i].argv))
            return true;
    return false;
}

bool route_may_write(struct shard *shard, const struct conn *conn, const struct conn_request *request) {
    const struct multi_batch *batch = multi_executed(conn, request->command);
    return batch ? exec_may_write(shard, batch) : scripting_may_write(shard, request->command, request->argv);
}

bool route_may_be_paused(struct shard *shard, const struct request *r) {
    return client_pause_is_on(shard->pause) || atomic_load(&shard->server->aof->repl_pause_count) != 0 ||
           migration_is_paused(shard, NULL, r->command, r->argc, r->argv);
}

bool route_postpones_retry(struct shard *shard, const struct request *r) {
    const struct conn *conn = r->to.conn;
    const struct multi_batch *batch = r->multi;
    if ((r->flags & REQUEST_FROM_PRIMARY) || INJECTED(RETRY_IN_PAUSE) ||
        (conn->close_asap && atomic_load(&shard->server->is_stopping)))
        return false;
    /* A transaction with MIGRATE has paused its keys itself, until it has run. */
    bool is_paused =
        client_pause_applies(shard, conn, true) || atomic_load(&shard->server->aof->repl_pause_count) != 0 ||
        (conn->migrate_job == NULL && migration_is_paused(shard, batch, r->command, r->argc, r->argv));
    return is_paused &&
           (batch ? exec_may_write(shard, batch) : scripting_may_write(shard, r->command, r->argv));
}
