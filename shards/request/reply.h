/* reply.h: delivers replies to their connection. The caller holds the coordinator's baton. */
#pragma once

#include "core/base/bytes.h"
#include "core/base/min_max.h"
#include "net/conn.h"
#include "shards/runtime/request.h"

enum {
    REPLY_IN_FLIGHT_MAX = 1024,       /* outstanding commands per connection */
    REPLY_IN_FLIGHT_BYTES = 32 << 20, /* estimated bytes of those commands or their replies */
    REPLY_SCRATCH_KEEP_BYTES = 64 * 1024,
};

struct shard;

/* Delivers a reply from shard `from` that depends on the given LSN of that shard (0: none). Copies the bytes. */
void reply_deliver(struct shard *shard, const struct reply_to *to, struct buf_span reply, unsigned from,
                   uint64_t lsn);

/* Consecutive replies to one connection. */
struct reply_group {
    struct conn *conn; /* NULL: the group is empty */
    uint32_t count;
    size_t largest;
};

/* Copies a reply into position `position` of the group's connection. */
static inline void reply_group_put(struct reply_group *group, uint64_t position, struct bytes reply) {
    reply_order_fill_batched(&group->conn->order, position, reply, &group->conn->out);
    group->count++;
    group->largest = MAX_OF(reply.len, group->largest);
    if (UNLIKELY(group->conn->out.len >= CONN_OUTPUT_BLOCK_BYTES))
        conn_schedule_flush(group->conn);
}

/* Releases the group's replies for sending. This may free the connection. */
void reply_group_end(const struct reply_group *group);

/* True if the in-flight limits and barriers allow the connection another command. */
bool reply_has_capacity(const struct conn *conn);

/* Schedules a suspended connection to resume if it is not paused and is well below its in-flight limit. */
void reply_check_resume(struct conn *conn);

struct reply_source {
    unsigned from;
    uint64_t lsn;
};

/* Like reply_group_put, for a reply that must be held (pending_replies_must_hold). */
void reply_group_hold(struct shard *shard, struct reply_group *group, uint64_t position, struct bytes reply,
                      struct reply_source source);

/* Like reply_deliver, for a reply that depends on several shards. */
void reply_deliver_merged(struct shard *shard, struct conn *conn, uint64_t position, struct buf_span reply,
                          const struct reply_source *sources, unsigned source_count);
