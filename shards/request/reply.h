/* reply.h: replies arriving at the shard that coordinates their command. */
#pragma once

#include "core/base/bytes.h"
#include "net/conn.h"
#include "shards/runtime/request.h"

enum {
    REPLY_IN_FLIGHT_MAX = 1024, /* commands of one connection whose replies have not left */
    REPLY_IN_FLIGHT_BYTES =
        32 << 20, /* replies expected of commands under way, beyond which no more are taken */
    REPLY_SCRATCH_KEEP_BYTES = 64 * 1024,
};

struct shard;

/* A reply for `to` came from shard `from`, standing on log record `ticket` of it (0: none). Copies the bytes. */
void reply_deliver(struct shard *shard, const struct reply_to *to, struct bytes reply, unsigned from,
                   uint64_t lsn);

/* Replies to commands that one connection sent one behind the other, and that stand on nothing which must be waited
 * for. */
struct reply_group {
    struct conn *conn; /* NULL: no row */
    uint32_t count;
    size_t largest;
};

/* The reply for slot `slot` of the row's connection. Copies the bytes. */
static inline void reply_group_put(struct reply_group *row, uint64_t slot, struct bytes reply) {
    reply_order_fill_batched(&row->conn->order, slot, reply, &row->conn->out);
    row->count++;
    if (reply.len > row->largest)
        row->largest = reply.len;
    if (UNLIKELY(row->conn->out.len >= CONN_OUTPUT_BLOCK_BYTES))
        conn_schedule_flush(row->conn);
}

/* The row is complete. The connection may be gone afterwards. */
void reply_group_end(const struct reply_group *row);

/* May the connection have one more command under way, as far as those under way are concerned? */
bool reply_has_capacity(const struct conn *conn);

/* Lets a connection that was refused commands go on, if nothing keeps it any more: no pause, not too many commands
 * under way. */
void reply_check_resume(struct conn *conn);

struct reply_source {
    unsigned from;
    uint64_t lsn;
};

/* The same for a reply that stands on several shards' logs. */
void reply_deliver_merged(struct shard *shard, struct conn *conn, uint64_t slot, struct bytes reply,
                          const struct reply_source *sources, unsigned source_count);
