/* reply_watch.c: a list of watches, each compared with its connection's reply order. */
#include "shards/pubsub/reply_watch.h"

#include "shards/request/waiting/reply_limit.h"
#include "shards/runtime/shard.h"

void reply_watch_start(struct shard *shard, struct reply_watch *watch) {
    link_push_back(&shard->reply_watches->waiting, &watch->link);
}

void reply_watch_end_hold(struct conn *conn, uint64_t position) {
    reply_order_commit(&conn->order, position);
    if (reply_order_release(&conn->order, &conn->out) && !conn->close_asap)
        conn_schedule_flush(conn);
    reply_check_resume(conn);
    conn_release(conn, 1);
}

/* Returns the first position that has not got as far as the watch requires. */
static uint64_t reply_watch_progress(const struct shard *shard, const struct reply_watch *watch) {
    const struct conn *conn = shard->reply_watches->primary_conn;
    if (conn == NULL || conn->id != watch->conn_id)
        conn = shard_find_any_conn(shard, watch->conn_id);
    if (conn == NULL || (watch->awaits_output && conn->close_asap))
        return UINT64_MAX;
    uint64_t position = conn->order.head;
    while (!watch->awaits_output && position < conn->order.next &&
           reply_order_is_filled(&conn->order, position))
        position++;
    return position;
}

void reply_watch_poll(struct shard *shard) {
    struct link *waiting = &shard->reply_watches->waiting;
    if (LIKELY(link_is_empty(waiting)))
        return;
    struct link polled;
    link_init_head(&polled);
    link_move_all(&polled, waiting);
    LINK_POP_EACH (struct reply_watch, watch, &polled, link) {
        uint64_t progress = reply_watch_progress(shard, watch);
        if (progress < watch->position) {
            link_push_back(waiting, &watch->link);
            continue;
        }
        watch->position = progress;
        watch->on_reached(shard, watch);
    }
}
