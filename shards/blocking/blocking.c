/* blocking.c: clients that wait: how their wait begins, ends, and is taken up again.
 *
 *   I1  conn->waiter is set from the moment this shard knows of the wait until it has ended; the waiter is then in
 *       `all`, and its word is not DONE, or the message with its reply is on its way.
 *   I2  a waiter is freed when its wait has ended, no part of it is away, and no transaction runs it.
 *   I3  its reply slot is filled once: by the owner's message, by the transaction that served it, or by the end of
 *       the wait.
 *
 * A part that is to be forgotten is sent a message and comes back with it; owners answer messages in order, so
 * whatever else they had sent about it has arrived before. Such a message goes through the inbox also where the owner
 * is this very shard: the places are then given up between two commands and never inside one.
 *
 * Timers run by the wall clock, as all expiry does, because the deadline of a command is a moment of it. A wheel that
 * stands still while nobody waits catches up at the next turn. */
#include "shards/blocking/blocking.h"

#include "core/base/mem.h"
#include "core/base/shard_set.h"
#include "shards/blocking/blocked_client.h"
#include "shards/blocking/wait_queue.h"
#include "shards/request/reply.h"
#include "shards/runtime/shard.h"
#include "shards/stats/stats.h"

enum { BLOCKING_RETRY_MS = 1 }; /* until an end is tried again that came upon a running command */

void blocking_init(struct blocking *waiting) {
    *waiting = (struct blocking){0};
    link_init_head(&waiting->all);
    link_init_head(&waiting->due);
    link_init_head(&waiting->ended);
    timer_wheel_init(&waiting->wheel, 0);
}

/* At the end of the server parts may still have been on their way home. */
void blocking_deinit(struct blocking *waiting) {
    must(link_is_empty(&waiting->all));
    struct link *node;
    while ((node = link_pop_front(&waiting->ended)) != NULL)
        blocked_client_free(CONTAINER_OF(node, struct blocked_client, link));
}

static void set_timer(struct shard *shard, struct blocked_client *w, int64_t at_ms) {
    struct blocking *waiting = shard->blocking;
    timer_wheel_remove(&waiting->wheel, &w->timer);
    timer_wheel_add(&waiting->wheel, &w->timer, at_ms > 0 ? (uint64_t)at_ms : 0);
    /* A visitor may have set it while our thread sleeps towards a later one. */
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
}

/* ---- the end ---- */

static void free_if_over(struct blocked_client *w) {
    if (!blocked_client_is_done(w) || w->away || w->is_running || link_is_linked(&w->due)) /* I2 */
        return;
    link_remove(&w->link);
    blocked_client_free(w);
}

/* The wait is over: nobody may find the waiter by its connection, and owners give back what they have of it. `but` is
 * the owner that has given its part back already; SHARDS_MAX: none. */
static void leave(struct shard *shard, struct blocked_client *w, unsigned but) {
    struct blocking *waiting = shard->blocking;
    must(w->request.to.conn->waiter == w); /* I1 */
    w->request.to.conn->waiter = NULL;
    w->request.to.conn->is_served = false;
    waiting->count--;
    waiting->timed_count -= w->is_timed;
    waiting->ack_wait_count -= w->copies != NULL;
    waiting->timed_retry_count -= blocked_client_has_timed_retry(w, BLOCKED_CLIENT_TXN);
    timer_wheel_remove(&waiting->wheel, &w->timer);
    link_remove(&w->link);
    link_push_back(&waiting->ended, &w->link);
    for (unsigned i = 0; i < w->part_count; i++) {
        struct blocked_client_part *part = &w->parts[i];
        if (part->owner == but) {
            w->away--;
            continue;
        }
        part->forget.run = wait_queue_on_cancel;
        shard_send(shard, part->owner, &part->forget);
    }
}

/* What the client of an ended wait is told; the command counts as called, now that it is answered. */
static void write_end(struct shard *shard, const struct blocked_client *w, enum blocked_client_end why,
                      struct buf *text) {
    struct resp_out out;
    resp_out_init(&out, text, w->request.proto);
    if (why == BLOCKED_CLIENT_END_UNBLOCK_ERROR)
        resp_err(&out, REPLY_ERR_UNBLOCKED);
    else if (w->copies)
        w->copies->reply(shard, w, &out);
    else if (w->is_null_array)
        resp_null_array(&out);
    else
        resp_null(&out);
    shard->engine.stats.errors += out.errors;
    stats_record(shard, &w->request, &out, 0, true);
}

/* The wait has ended unserved. */
static void answer_end(struct shard *shard, struct blocked_client *w, struct bytes reply) {
    leave(shard, w, SHARDS_MAX);
    reply_deliver_merged(shard, w->request.to.conn, w->request.to.slot, reply, NULL, 0); /* I3 */
    free_if_over(w);
}

/* Tries to end the wait unserved. */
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
    answer_end(shard, w, buf_bytes(&text));
    buf_deinit(&text);
    return BLOCKED_CLIENT_RACE_WON;
}

void blocking_refuse(struct shard *shard, struct blocked_client *w, struct bytes error) {
    if (blocked_client_try_end(w) != BLOCKED_CLIENT_RACE_WON)
        return;
    struct buf text;
    struct resp_out out;
    buf_init(&text);
    resp_out_init(&out, &text, w->request.proto);
    resp_error(&out, error);
    stats_record_rejected(shard, w->request.command, error);
    answer_end(shard, w, buf_bytes(&text));
    buf_deinit(&text);
}

/* ---- the beginning ---- */

static void begin(struct shard *shard, struct blocked_client *w) {
    struct blocking *waiting = shard->blocking;
    struct conn *conn = w->request.to.conn;
    must(conn->waiter == NULL);
    conn->waiter = w; /* I1 */
    w->away = w->part_count;
    w->is_timed = w->deadline_ms != 0;
    waiting->count++;
    waiting->timed_count += w->is_timed;
    waiting->ack_wait_count += w->copies != NULL;
    waiting->timed_retry_count += blocked_client_has_timed_retry(w, BLOCKED_CLIENT_TXN);
    link_push_back(&waiting->all, &w->link);
    if (w->is_timed)
        set_timer(shard, w, w->deadline_ms);
    conn_mark_blocked(conn, w->request.to.slot);
    /* While the connection is being read, the reply slot is not open yet; on_abandoned follows the read. */
    if (conn->close_asap || (conn_has_peer_left(conn) && !conn->is_reading))
        blocking_conn_closing(conn);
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
    const struct reply_source source = {w->served_by, w->lsn};
    leave(shard, w, w->served_by);
    reply_deliver_merged(shard, w->request.to.conn, w->request.to.slot, buf_bytes(&w->reply), &source, 1);
    free_if_over(w);
}

void blocking_on_part_returned(struct shard *shard, struct message *message) {
    struct blocked_client *w = CONTAINER_OF(message, struct blocked_client_part, forget)->waiter;
    (void)shard;
    must(w->away > 0);
    w->away--;
    free_if_over(w);
}

/* ---- runs as transactions ---- */

static void run_again(struct shard *shard, struct blocked_client *w) {
    if (blocked_client_is_done(w) || w->is_running || link_is_linked(&w->due))
        return;
    link_push_back(&shard->blocking->due, &w->due);
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
}

/* A run that is under way looks at this key after it became ready: else the owner would have the key's part back. */
void blocking_on_ready(struct shard *shard, struct message *message) {
    run_again(shard, CONTAINER_OF(message, struct blocked_client_part, ready)->waiter);
}

void blocking_check_retries(struct shard *shard) {
    if (shard->blocking->timed_retry_count == 0)
        return;
    for (struct link *node = shard->blocking->all.next; node != &shard->blocking->all; node = node->next) {
        struct blocked_client *w = CONTAINER_OF(node, struct blocked_client, link);
        if (blocked_client_has_timed_retry(w, BLOCKED_CLIENT_TXN) && w->retry_at_ms <= shard->engine.now_ms)
            run_again(shard, w);
    }
}

void blocking_check_acks(struct shard *shard) {
    struct link *next;
    for (struct link *node = shard->blocking->all.next;
         shard->blocking->ack_wait_count && node != &shard->blocking->all; node = next) {
        struct blocked_client *w = CONTAINER_OF(node, struct blocked_client, link);
        next = node->next;
        if (w->copies && w->copies->is_over(shard, w))
            must(end_wait(shard, w, BLOCKED_CLIENT_END_TIMEOUT) == BLOCKED_CLIENT_RACE_WON);
    }
}

struct blocked_client *blocking_take_due(struct shard *shard) {
    struct link *node;
    while ((node = link_pop_front(&shard->blocking->due)) != NULL) {
        struct blocked_client *w = CONTAINER_OF(node, struct blocked_client, due);
        if (blocked_client_is_done(w)) {
            free_if_over(w);
            continue;
        }
        w->is_running = true;
        return w;
    }
    return NULL;
}

void blocking_txn_ran(struct shard *shard, struct blocked_client *w, bool is_served) {
    w->is_running = false;
    if (is_served) {
        blocked_client_finish(w);
        leave(shard, w, SHARDS_MAX);
    }
    free_if_over(w);
}

/* ---- ends ---- */

enum blocked_client_race blocking_unblock(struct shard *shard, uint64_t conn_id, bool is_error) {
    for (struct link *node = shard->blocking->all.next; node != &shard->blocking->all; node = node->next) {
        struct blocked_client *w = CONTAINER_OF(node, struct blocked_client, link);
        if (w->request.to.conn->id == conn_id)
            return end_wait(shard, w,
                            is_error ? BLOCKED_CLIENT_END_UNBLOCK_ERROR : BLOCKED_CLIENT_END_UNBLOCK_TIMEOUT);
    }
    return BLOCKED_CLIENT_RACE_LOST;
}

void blocking_conn_closing(struct conn *conn) {
    struct shard *shard = conn->host->ctx;
    struct blocked_client *w = conn->waiter;
    if (!w)
        return;
    w->is_closing = true;
    if (end_wait(shard, w, BLOCKED_CLIENT_END_CLOSE) == BLOCKED_CLIENT_RACE_BUSY)
        set_timer(shard, w, shard->engine.now_ms + BLOCKING_RETRY_MS);
}

/* ---- time ---- */

void blocking_set_clock(struct shard *shard, int64_t now_ms) {
    timer_wheel_init(&shard->blocking->wheel, (uint64_t)now_ms);
}

static void on_time(void *ctx, struct timer_node *node) {
    struct shard *shard = ctx;
    struct blocked_client *w = CONTAINER_OF(node, struct blocked_client, timer);
    enum blocked_client_end why = w->is_closing ? BLOCKED_CLIENT_END_CLOSE : BLOCKED_CLIENT_END_TIMEOUT;
    if (end_wait(shard, w, why) == BLOCKED_CLIENT_RACE_BUSY)
        set_timer(shard, w, shard->engine.now_ms + BLOCKING_RETRY_MS);
}

void blocking_tick(struct shard *shard) {
    struct timer_wheel *wheel = &shard->blocking->wheel;
    int64_t now_ms = shard->engine.now_ms;
    if (wheel->count && now_ms > 0 && (uint64_t)now_ms > wheel->now)
        timer_wheel_advance(wheel, (uint64_t)now_ms, on_time, shard);
}

int64_t blocking_next_ms(const struct blocking *waiting) {
    uint64_t next = timer_wheel_next(&waiting->wheel);
    return next > (uint64_t)INT64_MAX ? INT64_MAX : (int64_t)next;
}
