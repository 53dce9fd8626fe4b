/* conn_write.c: sends replies, with one queued send per connection and iteration.
 *
 * `out` collects replies. At the flush it is swapped with `sending`, which io borrows until the next io_poll
 * returns. During a short send the connection leaves the flush list until on_drained.
 *
 * An `out` that is large or references blobs moves to the `waiting` queue, which is sent first, synchronously and in
 * place. When the socket is full, a copy of the next few bytes goes through `sending`, so that io reports when there
 * is room again. io therefore never holds a blob, and never copies a large remainder.
 *
 * Output limits are checked before each send. Without a limit, output grows while the client does not read: pausing
 * its input would deadlock a client that writes a whole pipeline before reading. */
#include "net/conn.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/optimization.h"
#include "core/base/time_units.h"
#include "net/conn_read.h"
#include "net/conn_withhold.h"

enum {
    OUTPUT_KEEP_BYTES = 16 * 1024,   /* larger send buffers are freed in the next iteration */
    OUTPUT_SPARE_BYTES = 256 * 1024, /* largest spare buffer; their total is at most twice this */
    RECOUNT_BYTES = 64 * 1024,       /* a client that counts for more is measured again at each flush */
    OUTPUT_DELAY_NS = NS_PER_MS,     /* maximum delay for outstanding cross-shard replies */
    OUTPUT_PIECES_MAX = 256,         /* per send from the queue */
    OUTPUT_SEND_BYTES_MAX = 4 << 20,
    OUTPUT_RETRY_BYTES = 4096, /* copied to `sending` when the socket is full */
};

/* Asks the host to enforce the output limits. */
static void conn_check_output_limit(struct conn *conn) {
    struct conn_host *host = conn->host;
    size_t bytes = conn_output_bytes(conn);
    if ((bytes > host->output_check_bytes || conn->soft_limit_since_ms) && host->on_output_check)
        host->on_output_check(conn);
}

void conn_queue_output(struct conn *conn) {
    out_queue_push(&conn->waiting, &conn->out);
}

static void conn_count_send(struct conn *conn, size_t bytes) {
    conn->activity.last_ms = conn->host->now_ms;
    conn->host->writes++;
    conn->host->net_out_bytes += bytes;
    conn->activity.net_out_bytes += bytes;
    conn_usage_add(conn->usage, CONN_USAGE_OUT_BYTES, bytes);
}

void conn_withhold_output(struct conn *conn, uint64_t offset) {
    conn->waiting.is_restricted = offset != CONN_WITHHOLD_NONE || conn->waiting.has_gap;
    conn->waiting.withheld_offset = offset;
    conn_link_output(conn);
}

/* How many of the next `bytes` of the queue, which has no gap, are not withheld. */
static size_t conn_sendable_bytes(const struct conn *conn, size_t bytes) {
    const struct out_queue *queue = &conn->waiting;
    dcheck(!queue->is_restricted || queue->withheld_offset >= conn->activity.net_out_bytes);
    return queue->is_restricted ? MIN_OF(queue->withheld_offset - conn->activity.net_out_bytes, bytes)
                                : bytes;
}

/* Sends from the queue. Returns false if the socket is full and a send must be queued to learn when it has room. */
ATTR_NOINLINE static bool conn_send_queue(struct conn *conn) {
    struct iovec pieces[OUTPUT_PIECES_MAX];
    size_t count = COUNT_OF(pieces);
    size_t offered =
        out_queue_peek(&conn->waiting, pieces, &count, conn_sendable_bytes(conn, OUTPUT_SEND_BYTES_MAX));
    size_t sent = io_stream_sendv_now(conn_host_io(conn->host), &conn->stream, pieces, count);
    out_queue_consume(&conn->waiting, sent);
    conn_count_send(conn, sent);
    conn_recount(conn);
    if (conn->host->on_memory_change != NULL)
        conn->host->on_memory_change(conn);
    return sent == offered || !io_stream_can_send(&conn->stream);
}

/* Closes a connection whose output has a gap (buf_ref.h), because a reply was dropped over a limit. It first waits one
 * iteration, in which client eviction may close and count the client. Returns true during that wait. */
ATTR_COLD static bool conn_close_at_gap(struct conn *conn) {
    if (conn->close_after_reply)
        conn_close(conn, CONN_CLOSED_BY_LIMIT);
    conn->close_after_reply = true;
    return !conn->close_asap;
}

static bool conn_is_output_empty(const struct conn *conn) {
    return conn->waiting.count == 0 && conn->out.len == 0;
}

/* Moves what is to be sent next to `sending`. */
static void conn_take_output(struct conn *conn) {
    if (UNLIKELY(conn->waiting.count)) {
        struct iovec piece;
        size_t count = 1;
        size_t bytes =
            out_queue_peek(&conn->waiting, &piece, &count, conn_sendable_bytes(conn, OUTPUT_RETRY_BYTES));
        buf_clear(&conn->sending, OUTPUT_KEEP_BYTES);
        buf_put(&conn->sending, piece.iov_base, bytes);
        out_queue_consume(&conn->waiting, bytes);
        return;
    }
    struct buf spare = conn->sending;
    conn->sending = conn->out;
    conn->out = spare;
    buf_clear(&conn->out, OUTPUT_KEEP_BYTES);
}

/* True if output should wait for the rest of a pipeline's replies, to save a send. It does not wait for commands that
 * arrive later, so a client that sends continuously is not held up. */
static bool conn_should_delay_send(struct conn *conn) {
    if ((reply_order_is_idle(&conn->order) && !conn->is_waiting_for_turn) || conn->blocked_client != NULL ||
        conn->close_after_reply || conn->waiting.count != 0 || conn->out.len >= CONN_LONG_OUTPUT_BYTES)
        return false;
    int64_t now_ns = io_now_ns(conn->host->io);
    if (conn->delay.until_position == 0) {
        conn->delay.until_position = conn->is_waiting_for_turn ? UINT64_MAX : conn->order.next;
        conn->delay.deadline_ns = now_ns + OUTPUT_DELAY_NS;
    }
    return conn->order.head < conn->delay.until_position && now_ns < conn->delay.deadline_ns;
}

/* The socket is broken: the remaining commands run, but nobody can receive their replies. */
static void conn_discard_output(struct conn *conn) {
    out_queue_deinit(&conn->waiting);
    buf_clear(&conn->out, OUTPUT_KEEP_BYTES);
}

/* The peer has left: schedules the close once all is executed. Returns true if output is being discarded. */
ATTR_COLD static bool conn_prepare_close(struct conn *conn) {
    if (conn_is_finished(conn) && conn_try_leave(conn) && !conn->close_after_reply) {
        conn->close_after_reply = true;
        conn->close_reason = CONN_CLOSED_BY_PEER;
    }
    if (!io_stream_is_broken(&conn->stream))
        return false;
    conn_discard_output(conn);
    return true;
}

/* Frees a large send buffer that io has finished with. */
static void conn_free_sent(struct conn *conn) {
    if (!io_stream_is_borrowing(&conn->stream))
        buf_clear(&conn->sending, OUTPUT_KEEP_BYTES);
    conn_recount(conn);
}

/* Sends a connection's output, and closes it if that is due. Returns true if the connection needs another flush in the
 * next iteration: more output, a pending close, a running soft limit timer, or a large buffer to free. */
static bool conn_flush(struct conn *conn, bool may_wait) {
    struct conn_host *host = conn->host;
    if (conn->close_asap)
        return false;
    if (UNLIKELY(conn->is_reading)) /* a long script is running, and may be writing to `out` */
        return true;
    bool is_discarding = UNLIKELY(conn_has_peer_left(conn)) && conn_prepare_close(conn);
    if (UNLIKELY(conn->blocked_client != NULL))
        conn_apply_backpressure(conn);
    if (UNLIKELY(conn->sending.cap > OUTPUT_KEEP_BYTES || conn->counted.total_bytes > RECOUNT_BYTES))
        conn_free_sent(conn);
    if (UNLIKELY(conn_output_bytes(conn) > host->output_check_bytes || conn->soft_limit_since_ms))
        conn_check_output_limit(conn);
    if (UNLIKELY(host->on_memory_change != NULL))
        host->on_memory_change(conn);
    if (conn->close_asap)
        return false;
    if (UNLIKELY(conn->out.refs != NULL))
        conn_queue_output(conn);
    if (UNLIKELY(conn->waiting.is_restricted)) {
        if (conn->waiting.has_gap)
            return conn_close_at_gap(conn);
        if (conn_sendable_bytes(conn, 1) == 0) /* conn_withhold_output reschedules */
            return false;
        if (conn->out.len != 0) /* only the queue can be sent in part */
            conn_queue_output(conn);
    }
    /* After a long script has flushed in this iteration, try again in the next. Otherwise on_drained reschedules. */
    if (!is_discarding && !io_stream_can_send(&conn->stream))
        return io_stream_has_sent(&conn->stream);
    if (conn_is_output_empty(conn))
        return conn->close_after_reply && reply_order_is_idle(&conn->order) && conn_try_leave(conn) &&
               !conn_try_close(conn);
    if (may_wait && conn_should_delay_send(conn))
        return true;
    conn->delay.until_position = 0;
    if (UNLIKELY(conn->waiting.count) && conn_send_queue(conn))
        return conn->close_after_reply || conn->soft_limit_since_ms || !conn_is_output_empty(conn);
    conn_take_output(conn);
    conn_count_send(conn, conn->sending.len);
    io_stream_send(conn_host_io(host), &conn->stream, buf_bytes(&conn->sending));
    return conn->close_after_reply || conn->soft_limit_since_ms || !conn_is_output_empty(conn) ||
           conn->sending.cap > OUTPUT_KEEP_BYTES;
}

void conn_push(struct conn *conn, struct bytes text) {
    conn_push_span(conn, buf_span_plain(text));
}

void conn_push_span(struct conn *conn, struct buf_span message) {
    if (conn->close_asap || conn->close_after_reply)
        return;
    struct reply_order *order = &conn->order;
    if (UNLIKELY(order->is_holding)) {
        if (order->held == NULL)
            order->held = mem_zalloc(sizeof *order->held);
        buf_put_span(order->held, message);
    } else if (reply_order_push(order, message, conn->blocked_client != NULL && !conn->is_served,
                                &conn->out)) {
        conn_schedule_flush(conn);
    }
}

void conn_push_after(struct conn *conn, uint64_t position, struct buf_span message) {
    bool is_blocked = conn->blocked_client != NULL && position + 1 == conn->order.next;
    if (!conn->close_asap && (!is_blocked || conn->is_served) &&
        reply_order_push_after(&conn->order, position, message))
        return;
    conn_push_span(conn, message);
    if (!conn->order.is_holding) /* the pushes of later commands must stay behind this one */
        reply_order_fence(&conn->order);
}

void conn_push_held(struct conn *conn) {
    struct buf *held = conn->order.held;
    conn->order.held = NULL;
    if (held->len != 0) /* reply_order_hold leaves it empty */
        conn_push_after(conn, conn->order.next - 1, buf_span_all(held));
    buf_deinit(held);
    mem_free(held);
}

void conn_mark_blocked(struct conn *conn, uint64_t position) {
    if (reply_order_mark_blocked(&conn->order, position, &conn->out) || conn->is_blocked)
        conn_schedule_flush(conn); /* the flush also resumes a paused socket */
}

void conn_flush_all(struct conn_host *host, bool may_wait) {
    struct link again;
    host->long_output_bytes = 0;
    link_init_head(&again);
    LINK_POP_EACH (struct conn, conn, &host->with_output, output_link)
        if (conn_flush(conn, may_wait))
            link_push_back(&again, &conn->output_link);
    link_move_all(&host->with_output, &again);
}

/* Sends `out` now instead of at the end of the iteration. An emptied buffer becomes a spare for the next connection. */
static void conn_send_early(struct conn *conn) {
    struct conn_host *host = conn->host;
    if (conn->close_asap || conn->close_after_reply || conn->is_input_ended || !conn->is_authenticated ||
        conn->waiting.count || conn->waiting.is_restricted || conn->out.refs ||
        conn_output_bytes(conn) > host->output_check_bytes || !io_stream_can_send(&conn->stream))
        return; /* leave it to conn_flush, which checks the limits */
    size_t sent = io_stream_send_now(conn_host_io(host), &conn->stream, buf_bytes(&conn->out));
    conn_count_send(conn, sent);
    if (sent < conn->out.len) {
        buf_consume(&conn->out, sent);
        return;
    }
    if (conn->sending.cap <= OUTPUT_KEEP_BYTES)
        link_remove(&conn->output_link);
    if (host->spare_count < CONN_SPARES_MAX && host->spare_bytes <= OUTPUT_SPARE_BYTES &&
        conn->out.cap <= OUTPUT_SPARE_BYTES) {
        buf_clear(&conn->out, OUTPUT_SPARE_BYTES);
        host->spare_bytes += conn->out.cap;
        host->spares[host->spare_count++] = conn->out;
        buf_init(&conn->out);
    } else {
        buf_clear(&conn->out, OUTPUT_KEEP_BYTES);
    }
}

void conn_note_long_output(struct conn *conn) {
    struct conn_host *host = conn->host;
    host->long_output_bytes += conn->out.len;
    if (host->long_output_bytes < CONN_SEND_EARLY_BYTES && conn->out.len < CONN_SEND_EARLY_BYTES / 2)
        return;
    host->long_output_bytes = 0;
    LINK_FOR_EACH_SAFE (struct conn, other, &host->with_output, output_link)
        if (OPTIMIZATION(early_send) && other->out.len >= CONN_LONG_OUTPUT_BYTES)
            conn_send_early(other);
}

void conn_close_after_reply(struct conn *conn, enum conn_close_reason why) {
    if (conn->close_asap || (conn->close_after_reply && conn->close_reason != CONN_CLOSED_BY_HAND_OVER))
        return;
    conn->close_after_reply = true;
    conn->close_reason = (uint8_t)why;
    conn_schedule_flush(conn);
}
