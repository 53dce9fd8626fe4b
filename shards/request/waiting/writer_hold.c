/* writer_hold.c: an owner sends one message when it places a hold, and one when it ends it.
 *
 * The coordinator counts the holds by connection ID, so it does not matter whether the connection still exists. One
 * that moves to another shard leaves its holds behind, and gets new ones with its next writes.
 *
 *   I1  A connection's count is the number of its holds that have arrived, minus the releases. None has count 0.
 *
 * The owner knows which connection has changed a key, so holds also cover scripts, transactions, replication and
 * migration. Pausing all writes instead would slow the other clients. A client escapes only if it sends no further
 * command and never reads its replies. */
#include "shards/request/waiting/writer_hold.h"

#include "core/base/mem.h"
#include "shards/request/waiting/busy.h"
#include "shards/request/waiting/conn_suspend.h"
#include "shards/runtime/server.h"
#include "shards/runtime/traffic_counters.h"

/* A hold, on the owner that has placed it. */
struct placed_hold {
    struct hashtable_node node; /* with the connection's ID as its hash */
    struct link link;           /* in `writers` */
    const struct link *writers; /* the list that was passed to writer_hold_add */
    unsigned coordinator;
};

/* A held connection, on its coordinator. */
struct held_conn {
    struct hashtable_node node; /* with the connection's ID as its hash */
    int count;                  /* I1 */
    bool is_suspended;          /* the latest writer_hold_suspend has suspended the connection */
};

struct hold_message {
    struct message message;
    uint64_t conn_id;
    int change; /* 1: a new hold; -1: a release */
};

static void free_nodes(struct hashtable *table) {
    for (struct hashtable_node *node = hashtable_first(table), *next; node != NULL; node = next) {
        next = hashtable_next(table, node);
        mem_free(node);
    }
    hashtable_deinit(table);
}

void writer_hold_deinit(struct writer_hold *holds) {
    free_nodes(&holds->placed);
    free_nodes(&holds->held);
}

/* ---- on the coordinator ---- */

/* Resumes a connection whose last hold has ended. An index releases all its writers at once, so they join the queue for
 * turns (turn.h). Otherwise they could all run before the next command of another client. */
static void resume(struct shard *shard, uint64_t conn_id) {
    struct conn *conn = shard_find_conn(shard, conn_id);
    if (conn == NULL || !link_is_linked(&conn->paused_link))
        return;
    if (conn->out.len != 0)
        conn_link_output(conn);
    if (conn->is_blocked)
        turn_enqueue(shard, conn);
    else /* something else has resumed it, which leaves it on the list */
        link_remove(&conn->paused_link);
}

static void count_hold(struct shard *shard, uint64_t conn_id, int change) {
    struct hashtable *table = &shard->writer_hold->held;
    struct held_conn *held = (struct held_conn *)hashtable_find(table, conn_id);
    if (held == NULL) {
        held = mem_alloc(sizeof *held);
        *held = (struct held_conn){.node.hash = conn_id};
        hashtable_add(table, &held->node);
    }
    held->count += change;
    must(held->count >= 0); /* I1: messages from one shard arrive in order */
    if (held->count != 0)
        return;
    hashtable_remove(table, &held->node); /* I1 */
    if (held->is_suspended)
        resume(shard, conn_id);
    mem_free(held);
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release); /* a primary's stream is polled */
}

static void on_message(struct shard *shard, struct message *message) {
    struct hold_message *hold = CONTAINER_OF(message, struct hold_message, message);
    count_hold(shard, hold->conn_id, hold->change);
    mem_free(hold);
}

bool writer_hold__has(const struct shard *shard, uint64_t conn_id) {
    return hashtable_find(&shard->writer_hold->held, conn_id) != NULL;
}

bool writer_hold_suspend(struct shard *shard, struct conn *conn) {
    struct held_conn *held = (struct held_conn *)hashtable_find(&shard->writer_hold->held, conn->id);
    if (held->is_suspended) /* a reply may have resumed it, which leaves it on the list */
        link_remove(&conn->paused_link);
    held->is_suspended = !busy_is_any(shard->server);
    if (held->is_suspended)
        conn_suspend(conn, SUSPEND_WRITER_HOLD);
    return held->is_suspended;
}

/* True if the client is open, and everything that it has sent has been answered. */
static bool is_between_requests(const struct conn *conn) {
    return !conn->is_blocked && !conn->is_reading && conn->input.query.len == 0 &&
           reply_order_is_idle(&conn->order) && !link_is_linked(&conn->paused_link) &&
           !conn_is_closing(conn) && !conn_has_peer_left(conn);
}

/* Resuming a connection schedules its output again (conn_suspend.c). So does any further output, such as a Pub/Sub
 * message, which is then sent: nothing piles up unseen by the output limits. */
void writer_hold__delay_replies(struct shard *shard) {
    LINK_FOR_EACH_SAFE (struct conn, conn, &shard->host.with_output, output_link) {
        if (conn->out.len == 0 || !is_between_requests(conn) || !writer_hold__has(shard, conn->id) ||
            !writer_hold_suspend(shard, conn))
            continue;
        conn->is_blocked = true;
        link_remove(&conn->output_link);
    }
}

/* ---- on the owner ---- */

static void send_change(struct shard *shard, const struct placed_hold *hold, int change) {
    if (hold->coordinator == shard->index) {
        count_hold(shard, hold->node.hash, change);
        return;
    }
    struct hold_message *message = mem_alloc(sizeof *message);
    *message = (struct hold_message){{.run = on_message}, hold->node.hash, change};
    shard_send(shard, hold->coordinator, &message->message);
}

/* A transaction changes the keys of other shards without a running request there. It sets shard->run->cause instead. */
bool writer_hold_is_possible(const struct shard *shard) {
    const struct request *r = shard->run->request;
    return r != NULL ? r->to.conn != NULL : shard->run->cause.conn_id != 0;
}

static struct push_cause writer_of(const struct shard *shard) {
    const struct request *r = shard->run->request;
    bool is_primary = shard->engine.is_replica && (r == NULL || (r->flags & REQUEST_FROM_PRIMARY));
    return is_primary ? (struct push_cause){.conn_id = WRITER_HOLD_PRIMARY} : shard_get_cause(shard);
}

void writer_hold_add(struct shard *shard, struct link *writers) {
    struct writer_hold *holds = shard->writer_hold;
    struct push_cause writer = writer_of(shard);
    for (struct hashtable_node *n = hashtable_find(&holds->placed, writer.conn_id); n;
         n = hashtable_find_next(n)) {
        const struct placed_hold *known = CONTAINER_OF(n, struct placed_hold, node);
        if (known->writers == writers && known->coordinator == writer.coordinator)
            return;
    }
    struct placed_hold *hold = mem_alloc(sizeof *hold);
    *hold = (struct placed_hold){
        .node.hash = writer.conn_id, .writers = writers, .coordinator = writer.coordinator};
    hashtable_add(&holds->placed, &hold->node);
    link_push_back(writers, &hold->link);
    shard->engine.counters[COUNTER_writer_holds]++;
    send_change(shard, hold, 1);
}

/* At shutdown the releases are not sent: no connection resumes, and the coordinator may no longer read its inbox. */
void writer_hold_release(struct shard *shard, struct link *writers) {
    LINK_POP_EACH (struct placed_hold, hold, writers, link) {
        if (!atomic_load_explicit(&shard->server->is_stopping, memory_order_relaxed))
            send_change(shard, hold, -1);
        hashtable_remove(&shard->writer_hold->placed, &hold->node);
        mem_free(hold);
    }
}
