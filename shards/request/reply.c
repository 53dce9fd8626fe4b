/* reply.c: filling reply slots, holding what is not durable yet, and letting blocked connections go on.
 *
 * A connection that was refused more commands (too many in flight) is put on the shard's resume list once half of them
 * have been answered; the loop lets it parse on, never this place, because a visitor may be running it.
 *
 * Too many is also when their replies would be too many bytes together. Nobody knows that before, so the largest of the
 * latest replies is taken as a guess: a larger one raises it at once, smaller ones lower it by an eighth each. */
#include "shards/request/reply.h"

#include "shards/request/fanout.h"
#include "shards/request/pending_replies.h"
#include "shards/runtime/shard.h"

/* Notes the largest of `count` replies; as many small ones as eight make the old guess forgotten. */
static void reply_note_size(struct conn *conn, size_t bytes, uint32_t count) {
    uint32_t guess = count < 8 ? conn->reply_bytes_estimate - conn->reply_bytes_estimate / 8 * count : 0;
    conn->reply_bytes_estimate = bytes <= guess ? guess : bytes < UINT32_MAX ? (uint32_t)bytes : UINT32_MAX;
}

bool reply_has_capacity(const struct conn *conn) {
    uint64_t outstanding = reply_order_outstanding(&conn->order);
    return outstanding == 0 || (outstanding < REPLY_IN_FLIGHT_MAX && !conn_is_behind_barrier(conn) &&
                                outstanding * conn->reply_bytes_estimate < REPLY_IN_FLIGHT_BYTES);
}

void reply_check_resume(struct conn *conn) {
    struct shard *shard = conn->host->ctx;
    if (conn->is_blocked && !conn->close_asap && !link_is_linked(&conn->paused_link) &&
        reply_order_outstanding(&conn->order) <= REPLY_IN_FLIGHT_MAX / 2 && reply_has_capacity(conn))
        link_push_back(&shard->resume, &conn->paused_link);
}

void reply_group_end(const struct reply_group *row) {
    struct conn *conn = row->conn;
    if (!conn)
        return;
    reply_note_size(conn, row->largest, row->count);
    reply_order_release(&conn->order, &conn->out);
    if (conn->out.len != 0 && !conn->close_asap)
        conn_schedule_flush(conn);
    reply_check_resume(conn);
    conn_release(conn, row->count);
}

void reply_deliver_merged(struct shard *shard, struct conn *conn, uint64_t slot, struct bytes reply,
                          const struct reply_source *sources, unsigned source_count) {
    uint32_t promises = 0;
    for (unsigned i = 0; i < source_count; i++) {
        if (sources[i].lsn &&
            pending_replies_must_hold(shard->pending_replies, sources[i].from, sources[i].lsn)) {
            pending_replies_add(shard->pending_replies, sources[i].from,
                                &(struct pending_reply){sources[i].lsn, conn, slot, reply.len});
            promises++;
        }
    }
    struct reply_group row = {.conn = conn, .count = 1, .largest = reply.len};
    reply_order_fill(&conn->order, slot, reply, promises, &conn->out);
    reply_group_end(&row);
}

void reply_deliver(struct shard *shard, const struct reply_to *to, struct bytes reply, unsigned from,
                   uint64_t lsn) {
    dcheck(to->coordinator == shard->index);
    if (to->fanout) {
        fanout_collect(shard, to->fanout, to->part, reply, from, lsn);
        return;
    }
    struct reply_source source = {from, lsn};
    reply_deliver_merged(shard, to->conn, to->slot, reply, &source, lsn ? 1 : 0);
}
