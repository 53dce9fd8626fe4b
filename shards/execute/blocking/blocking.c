/* blocking.c: blocks and unblocks clients on their coordinator.
 *
 *   I1  conn->blocked_client is set from when this shard learns of the block until it ends. Meanwhile the client is
 *       counted in blocking.count, and either its state is not DONE or its reply is in transit.
 *   I2  A blocked client is freed once it is unblocked and all parts are returned.
 *   I3  A blocked client's reply position is filled once: by an owner's message, or when it is unblocked without being
 *       served.
 *
 * A part is cancelled by a message that its owner sends back. Messages are FIFO, so all others about that part have
 * arrived by then. A local part also goes through the inbox, so entries are removed between commands and never
 * during one.
 *
 * Timers run on the monotonic clock, so a step of the wall clock changes no timeout.
 * The wheel does not advance while it is empty and catches up in the next iteration. */
#include "shards/execute/blocking/blocking.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/shard_set.h"
#include "shards/execute/blocking/blocked_client.h"
#include "shards/execute/blocking/blocking_conn.h"
#include "shards/execute/blocking/wait_queue.h"
#include "shards/execute/blocking/wake_index.h"
#include "shards/pubsub/tracking.h"
#include "shards/request/gate/gate_request.h"
#include "shards/request/inflight/reply.h"
#include "shards/request/stats/stats.h"
#include "shards/runtime/server.h"

enum { BLOCKING_RETRY_MS = 1 }; /* delay before trying again to unblock a claimed client */

void blocking_init(struct blocking *blocking) {
    *blocking = (struct blocking){0};
    link_init_head(&blocking->ack_waits);
    link_init_head(&blocking->ended);
    timer_wheel_init(&blocking->wheel, 0);
}

/* At shutdown, some parts may not have been returned. */
void blocking_deinit(struct blocking *blocking) {
    must(blocking->count == 0);
    LINK_POP_EACH (struct blocked_client, w, &blocking->ended, link)
        blocked_client_free(w);
}

static void set_timer(struct shard *shard, struct blocked_client *w, int64_t delay_ms) {
    struct blocking *blocking = shard->blocking;
    int64_t now_ms =
        (io_fresh_ns(shard->io) + NS_PER_MS - 1) / NS_PER_MS; /* rounded up, so that it is not early */
    timer_wheel_remove(&blocking->wheel, &w->timer);
    timer_wheel_add(&blocking->wheel, &w->timer, (uint64_t)now_ms + (uint64_t)MAX_OF(delay_ms, 0));
    /* During a visit, the shard's thread may be sleeping until a later deadline. */
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
}

/* ---- unblocking ---- */

static void free_if_unused(struct blocked_client *w) {
    if (!blocked_client_is_done(w) || w->parts_out) /* I2 */
        return;
    link_remove(&w->link);
    blocked_client_free(w);
}

/* Detaches the client from its connection and cancels its parts. Shard `except` has already returned its part;
 * SHARDS_MAX: none has. */
static void detach(struct shard *shard, struct blocked_client *w, unsigned except) {
    struct blocking *blocking = shard->blocking;
    must(w->request.to.conn->blocked_client == w); /* I1 */
    w->request.to.conn->blocked_client = NULL;
    w->request.to.conn->feature_bytes -= w->counted_bytes;
    w->request.to.conn->is_served = false;
    blocking_conn_get(w->request.to.conn)->arrived_ns = io_fresh_ns(shard->io);
    wake_index_remove(shard->server, w->request.to.conn);
    blocking->count--;
    blocking->timed_count -= w->timeout_ms != 0;
    timer_wheel_remove(&blocking->wheel, &w->timer);
    link_remove(&w->link);
    link_push_back(&blocking->ended, &w->link);
    for (unsigned i = 0; i < w->part_count; i++) {
        struct blocked_client_part *part = &w->parts[i];
        if (part->owner == except) {
            w->parts_out--;
            continue;
        }
        part->cancel.run = wait_queue_on_cancel;
        shard_send(shard, part->owner, &part->cancel);
    }
}

/* Writes the timeout or CLIENT UNBLOCK reply, and counts the call in the statistics. */
static void write_end(struct shard *shard, const struct blocked_client *w, enum blocked_client_end why,
                      struct buf *text) {
    struct resp_out out;
    resp_out_init(&out, text, w->request.proto);
    if (why == BLOCKED_CLIENT_END_UNBLOCK_ERROR)
        resp_err(&out, REPLY_ERR_UNBLOCKED);
    else if (w->ack_ops)
        w->ack_ops->reply(shard, w, &out);
    else if (w->is_null_array)
        resp_null_array(&out);
    else
        resp_null(&out);
    stats_record_deferred(shard, &w->request, text, 0);
}

/* Unblocks an unserved client with `reply`. */
static void reply_and_end(struct shard *shard, struct blocked_client *w, struct bytes reply) {
    detach(shard, w, SHARDS_MAX);
    reply_deliver_merged(shard, w->request.to.conn, w->request.to.position, buf_span_plain(reply), NULL,
                         0); /* I3 */
    free_if_unused(w);
}

/* Tries to unblock the client without serving it. */
static enum blocked_client_race end_wait(struct shard *shard, struct blocked_client *w,
                                         enum blocked_client_end why) {
    enum blocked_client_race race = blocked_client_try_end(w);
    if (race != BLOCKED_CLIENT_RACE_WON)
        return race;
    struct buf text;
    buf_init(&text);
    if (why == BLOCKED_CLIENT_END_CLOSE) /* no reply, and nothing behind the command runs */
        conn_close_after_reply(w->request.to.conn, CONN_CLOSED_BY_PEER);
    else
        write_end(shard, w, why, &text);
    reply_and_end(shard, w, buf_bytes(&text));
    buf_deinit(&text);
    return BLOCKED_CLIENT_RACE_WON;
}

void blocking_refuse(struct shard *shard, struct blocked_client *w, struct bytes error, bool is_rejected) {
    enum blocked_client_race race;
    for (unsigned spins = 0; (race = blocked_client_try_end(w)) == BLOCKED_CLIENT_RACE_BUSY; spins++)
        baton_pause(spins); /* a claim lasts for one handler, which waits for nothing */
    if (race != BLOCKED_CLIENT_RACE_WON)
        return;
    struct buf text;
    struct resp_out out;
    buf_init(&text);
    resp_out_init(&out, &text, w->request.proto);
    resp_error(&out, error);
    (is_rejected ? stats_record_rejected : stats_record_failure)(shard, w->request.command, error);
    reply_and_end(shard, w, buf_bytes(&text));
    buf_deinit(&text);
}

/* ---- blocking ---- */

bool blocking_refuses_closed(struct shard *shard, const struct request *r, struct buf *out) {
    if (LIKELY(!atomic_load(&blocking_conn_find(r->to.conn)->is_closed)))
        return false;
    struct resp_out reply;
    resp_out_init(&reply, out, r->proto);
    resp_err(&reply, REPLY_ERR_UNBLOCKED);
    stats_record_rejected(shard, r->command, reply_err_text(REPLY_ERR_UNBLOCKED));
    return true;
}

/* Checks a newly blocked command again, because while it was on its way it has missed the check of all blocked clients
 * at a demotion or an ACL change. Returns false after appending the error. */
static bool is_still_admitted(struct shard *shard, const struct request *r, struct buf *error) {
    if (!shard->server->hooks->recheck_acl(shard, r, error))
        return false;
    return (r->flags & REQUEST_FROM_PRIMARY) ||
           !gate_refuses(shard, GATE_FOR_BLOCKING, r->command->flags, error);
}

static void begin(struct shard *shard, struct blocked_client *w) {
    struct blocking *blocking = shard->blocking;
    struct conn *conn = w->request.to.conn;
    must(conn->blocked_client == NULL);
    conn->blocked_client = w; /* I1 */
    w->parts_out = w->part_count;
    blocking->count++;
    blocking->timed_count += w->timeout_ms != 0;
    if (w->ack_ops != NULL)
        link_push_back(&blocking->ack_waits, &w->link);
    if (w->timeout_ms != 0)
        set_timer(shard, w, w->timeout_ms);
    w->counted_bytes = blocked_client_bytes(w);
    conn->feature_bytes += w->counted_bytes;
    conn_mark_blocked(conn, w->request.to.position);
    if (UNLIKELY(shard_conn_of(conn)->solo != NULL)) /* the shard's own thread ends it */
        atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
    if (conn->host->on_memory_change != NULL)
        conn_schedule_flush(conn); /* the flush applies maxmemory-clients */
    /* While the connection is being read, the reply position is not open yet, so the wait cannot end here. If the peer
     * has left, conn_check_end calls blocking_conn_closing after the read. */
    struct buf error = {0};
    if (!conn->is_reading && !is_still_admitted(shard, &w->request, &error))
        blocking_refuse(shard, w, buf_bytes(&error), true);
    else if (conn->close_asap || (conn->is_abandoned && !conn->is_reading))
        blocking_conn_closing(conn);
    buf_deinit(&error);
}

void blocking_begin(struct shard *shard, struct blocked_client *w) {
    begin(shard, w);
}

void blocking_on_begun(struct shard *shard, struct message *message) {
    begin(shard, CONTAINER_OF(message, struct blocked_client, begun));
}

/* ---- served ---- */

void blocking_on_served(struct shard *shard, struct message *message) {
    struct blocked_client *w = CONTAINER_OF(message, struct blocked_client, served);
    detach(shard, w, w->served_by);
    tracking_note_served(shard, &w->request, w->served_by != shard->index);
    reply_deliver_merged(shard, w->request.to.conn, w->request.to.position, buf_span_all(&w->reply),
                         w->sources.items, (unsigned)w->sources.count);
    free_if_unused(w);
}

void blocking_on_part_returned(struct shard *shard, struct message *message) {
    struct blocked_client *w = CONTAINER_OF(message, struct blocked_client_part, cancel)->client;
    (void)shard;
    must(w->parts_out > 0);
    w->parts_out--;
    free_if_unused(w);
}

void blocking_check_acks(struct shard *shard) {
    LINK_FOR_EACH_SAFE (struct blocked_client, w, &shard->blocking->ack_waits, link) {
        if (w->ack_ops->is_satisfied(shard, w))
            must(end_wait(shard, w, BLOCKED_CLIENT_END_TIMEOUT) == BLOCKED_CLIENT_RACE_WON);
    }
}

/* ---- CLIENT UNBLOCK and disconnects ---- */

enum blocked_client_race blocking_unblock(struct shard *shard, uint64_t conn_id, bool is_error) {
    const struct conn *conn = shard_find_conn(shard, conn_id);
    if (conn == NULL || conn->blocked_client == NULL)
        return BLOCKED_CLIENT_RACE_LOST;
    return end_wait(shard, conn->blocked_client,
                    is_error ? BLOCKED_CLIENT_END_UNBLOCK_ERROR : BLOCKED_CLIENT_END_UNBLOCK_TIMEOUT);
}

/* A command that has waited behind a blocked one takes its place when that ends, as in Redis. */
void blocking_note_arrival(struct shard *shard, struct conn *conn) {
    if (shard->server->shard_count == 1) {
        blocking_conn_get(conn)->arrived_ns = 0;
        return;
    }
    int64_t arrived_ns = io_stream_arrival_ns(shard->io, &conn->stream);
    blocking_conn_get(conn)->arrived_ns = MAX_OF(arrived_ns, blocking_conn_get(conn)->arrived_ns);
}

void blocking_conn_closing(struct conn *conn) {
    struct shard *shard = conn->host->ctx;
    struct blocked_client *w = conn->blocked_client;
    struct blocking_conn *client = blocking_conn_find(conn);
    if (client != NULL) {
        atomic_store(&client->has_left, true);
        atomic_store(&client->is_closed, conn->close_asap);
    }
    if (!w)
        return;
    w->is_closing = true;
    if (end_wait(shard, w, BLOCKED_CLIENT_END_CLOSE) == BLOCKED_CLIENT_RACE_BUSY)
        set_timer(shard, w, BLOCKING_RETRY_MS);
}

void blocking_conn_gone(struct conn *conn) {
    const struct shard *shard = conn->host->ctx;
    wake_index_remove(shard->server, conn); /* a command that was refused before it ran */
    mem_free(blocking_conn_find(conn));
}

/* ---- timeouts ---- */

void blocking_set_clock(struct shard *shard) {
    timer_wheel_init(&shard->blocking->wheel, (uint64_t)(io_now_ns(shard->io) / NS_PER_MS));
}

static void on_time(void *ctx, struct timer_node *node) {
    struct shard *shard = ctx;
    struct blocked_client *w = CONTAINER_OF(node, struct blocked_client, timer);
    enum blocked_client_end why = w->is_closing ? BLOCKED_CLIENT_END_CLOSE : BLOCKED_CLIENT_END_TIMEOUT;
    if (end_wait(shard, w, why) == BLOCKED_CLIENT_RACE_BUSY)
        set_timer(shard, w, BLOCKING_RETRY_MS);
}

void blocking_tick(struct shard *shard) {
    struct timer_wheel *wheel = &shard->blocking->wheel;
    uint64_t now_ms = (uint64_t)(io_now_ns(shard->io) / NS_PER_MS);
    if (wheel->count && now_ms > wheel->now)
        timer_wheel_advance(wheel, now_ms, on_time, shard);
}

int64_t blocking_next_ns(const struct blocking *blocking) {
    if (blocking->wheel.count == 0)
        return INT64_MAX;
    uint64_t at_ms = timer_wheel_next(&blocking->wheel);
    return at_ms < INT64_MAX / NS_PER_MS ? (int64_t)at_ms * NS_PER_MS : INT64_MAX;
}
