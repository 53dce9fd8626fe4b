/* route_multi.c: routes WATCH and EXEC. */
#include "shards/frontend/route/route.h"

#include "core/command/command_id.h"
#include "shards/execute/multi/multi.h"
#include "shards/pubsub/tracking.h"
#include "shards/request/inflight/multi_batch.h"
#include "shards/runtime/server.h"

static void route_exec(struct shard *shard, struct conn *conn, struct request *r) {
    if (!shard_conn_of(conn)->is_queueing || multi_is_aborted(conn) || !multi_queued(conn)->uses_conn)
        tracking_end_caching(conn); /* otherwise cmd_exec ends CLIENT CACHING */
    if (!shard_conn_of(conn)->is_queueing) {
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
    } else if (shard_conn_of(conn)->is_queueing) {
        route_fail(shard, conn, r->command, "ERR WATCH inside MULTI is not allowed");
    } else {
        multi_watch(shard, conn, r);
        route_planned(shard, conn, r);
        shard_conn_of(conn)->route.until[ROUTE_WATCHES] = conn->order.next; /* I2 of multi.c */
    }
}
