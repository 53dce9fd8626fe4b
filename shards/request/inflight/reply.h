/* reply.h: delivers replies to their connection. Read this file first.
 *
 * When the router sends a command to another shard, it opens a *reply position* for it on the connection
 * (net/reply_order.h) and puts that address into the request (struct reply_to). Whichever way the command then runs,
 * its reply comes back to the coordinator and ends here:
 *
 *   in its batch ------------------------------------------+
 *   on its own, later (deferred.h) ------------------------+--> reply position --> socket
 *   in parts (fanout.h) --> merged when all have arrived --+          |
 *                                                      held until committed (pending_replies.h)
 *
 * For example, a client pipelines `GET a` and `GET b`, which get the positions 7 and 8. If the reply to `GET b` arrives
 * first, it waits in position 8 until position 7 is filled.
 *
 *   I1  Only the coordinator fills a position, and it does so exactly once.
 *   I2  An open position holds one in_flight reference to its connection, so the connection outlives the reply even if
 *       the client has gone.
 *   I3  A reply leaves only after every LSN that it depends on is committed, or else it is replaced by an error.
 *
 * The caller holds the coordinator's baton. */
#pragma once

#include "core/base/bytes.h"
#include "core/base/min_max.h"
#include "net/conn.h"
#include "shards/request/waiting/reply_limit.h"
#include "shards/runtime/request.h"

enum { REPLY_SCRATCH_KEEP_BYTES = 64 * 1024 };

struct shard;

/* Delivers a reply from shard `from` that depends on the given LSN of that shard (0: none). Copies the bytes. */
void reply_deliver(struct shard *shard, const struct reply_to *to, struct buf_span reply, unsigned from,
                   uint64_t lsn);

/* Consecutive replies to one connection, collected so that the per-connection work is done once (reply_group_end). */
struct reply_group {
    struct conn *conn; /* NULL: the group is empty */
    uint32_t count;
    size_t largest; /* the size of the largest reply, in bytes */
};

/* Copies a reply into position `position` of the group's connection. */
static inline void reply_group_put(struct reply_group *group, uint64_t position, struct bytes reply) {
    reply_order_fill_batched(&group->conn->order, position, reply, &group->conn->out);
    group->count++;
    group->largest = MAX_OF(reply.len, group->largest);
    if (UNLIKELY(group->conn->out.len >= CONN_OUTPUT_BLOCK_BYTES))
        conn_schedule_flush(group->conn);
}

/* Releases the replies of a group that is not empty for sending. This may free the connection. */
void reply_group_end(const struct reply_group *group);

/* What a reply depends on: an LSN of shard `from`, or 0 for nothing. */
struct reply_source {
    unsigned from;
    uint64_t lsn;
};

/* While shard_conn.reply_taker is set, reply_deliver and reply_deliver_merged call it instead of filling a position. */
struct reply_taker {
    void (*take)(struct shard *shard, struct conn *conn, struct buf_span reply,
                 const struct reply_source *sources, unsigned source_count);
};

/* Like reply_group_put, for a reply that must be held (pending_replies_must_hold). */
void reply_group_hold(struct shard *shard, struct reply_group *group, uint64_t position, struct bytes reply,
                      struct reply_source source);

/* Like reply_deliver, for a reply that depends on several shards. */
void reply_deliver_merged(struct shard *shard, struct conn *conn, uint64_t position, struct buf_span reply,
                          const struct reply_source *sources, unsigned source_count);
