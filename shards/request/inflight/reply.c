/* reply.c: fills reply positions, and holds uncommitted replies.
 *
 * The total size of outstanding replies is limited (reply_limit.h), using an estimate: a larger reply raises it at
 * once, and each smaller one lowers it by an eighth. */
#include "shards/request/inflight/reply.h"

#include "core/base/min_max.h"
#include "shards/request/commit/commit.h"
#include "shards/request/commit/pending_replies.h"
#include "shards/request/inflight/fanout.h"
#include "shards/request/waiting/cold_budget.h"
#include "shards/runtime/shard.h"

/* Updates the estimate of the connection's reply size with the largest of `count` replies. A group of eight or more
 * replaces the estimate. */
static void reply_note_size(struct conn *conn, size_t bytes, uint32_t count) {
    uint32_t guess = count < 8 ? conn->reply_bytes_estimate - conn->reply_bytes_estimate / 8 * count : 0;
    conn->reply_bytes_estimate = (uint32_t)CLAMP(bytes, guess, UINT32_MAX);
}

void reply_group_end(const struct reply_group *group) {
    struct conn *conn = group->conn;
    reply_note_size(conn, group->largest, group->count);
    if (!reply_order_is_idle(&conn->order))
        reply_order_release(&conn->order, &conn->out);
    if (conn->out.len != 0 && !conn->close_asap)
        conn_schedule_flush(conn);
    reply_check_resume(conn);
    conn_release(conn, group->count); /* I2 of reply.h */
}

/* Makes the reply in `position` wait for `source` (I3 of reply.h). */
static inline void reply_hold(struct shard *shard, struct conn *conn, uint64_t position, size_t bytes,
                              struct reply_source source) {
    struct pending_reply entry = {
        .lsn = source.lsn, .conn = conn, .position = position, .reply_bytes = bytes, .count = 1};
    if (pending_replies_add(shard->pending_replies, source.from, &entry))
        commit_catch_up(shard, source.from, source.lsn);
}

void reply_group_hold(struct shard *shard, struct reply_group *group, uint64_t position, struct bytes reply,
                      struct reply_source source) {
    struct conn *conn = group->conn;
    if (UNLIKELY(pending_replies_has_failed(shard->pending_replies, source.from, source.lsn))) {
        reply_group_put(group, position,
                        bytes_cstr(pending_replies_note_failed(shard, source.from, source.lsn)));
        return;
    }
    reply_hold(shard, conn, position, reply.len, source);
    reply_order_fill(&conn->order, position, buf_span_plain(reply), 1, &conn->out);
    group->count++;
    group->largest = MAX_OF(reply.len, group->largest);
}

void reply_deliver_merged(struct shard *shard, struct conn *conn, uint64_t position, struct buf_span reply,
                          const struct reply_source *sources, unsigned source_count) {
    if (UNLIKELY(shard_conn_of(conn)->reply_taker != NULL)) {
        shard_conn_of(conn)->reply_taker->take(shard, conn, reply, sources, source_count);
        return;
    }
    for (unsigned i = 0; i < source_count; i++) {
        if (UNLIKELY(pending_replies_has_failed(shard->pending_replies, sources[i].from, sources[i].lsn))) {
            reply = buf_span_plain(
                bytes_cstr(pending_replies_note_failed(shard, sources[i].from, sources[i].lsn)));
            source_count = 0;
        }
    }
    uint32_t pending = 0;
    for (unsigned i = 0; i < source_count; i++) {
        if (pending_replies_must_hold(shard->pending_replies, sources[i].from, sources[i].lsn)) {
            reply_hold(shard, conn, position, reply.text.len, sources[i]);
            pending++;
        }
    }
    struct reply_group group = {.conn = conn, .count = 1, .largest = buf_span_size(reply)};
    reply_order_fill(&conn->order, position, reply, pending, &conn->out);
    cold_budget_note_reply(shard, conn);
    reply_group_end(&group);
}

void reply_deliver(struct shard *shard, const struct reply_to *to, struct buf_span reply, unsigned from,
                   uint64_t lsn) {
    dcheck(to->coordinator == shard->index); /* I1 of reply.h */
    if (to->fanout) {
        fanout_collect(shard, to->fanout, to->part, reply, from, lsn);
        return;
    }
    struct reply_source source = {from, lsn};
    reply_deliver_merged(shard, to->conn, to->position, reply, &source, lsn ? 1 : 0);
}
