/* conn_move.c: hands a connection over from its shard, the *source*, to another, the *target*.
 *
 * Replies come back to the shard that has routed their commands, so a connection can leave only when it has none in
 * flight. A proxy's connection never reaches that state by itself. The steps are:
 *
 *   1. The source *holds* the connection: it routes no more of its input, but still sends the outstanding replies.
 *   2. Once those are sent and the I/O backend has stopped receiving, the source sends the struct conn to the target in
 *      a message. The unparsed input, the TLS session, the MULTI queue and the watched keys go with it.
 *   3. The target adds the connection to its lists at once. Its own thread then starts the socket, and runs the input
 *      in the following iteration, after all messages that were sent before that input arrived.
 *
 * A command for all shards must not miss a moving connection. The interleaving to prevent is: CLIENT KILL reaches the
 * target, the connection moves, CLIENT KILL reaches the source. Step 2 therefore happens only while no scatter-gather
 * or global transaction is running. One that begins later finds the connection ahead of it in the target's inbox.
 *
 *   I1  A connection is in the list of exactly one shard, or in a message that precedes every running scatter-gather.
 *   I2  A connection in `arrivals` is not freed, because its socket has not been closed yet.
 *   I3  A script may become busy on either shard at any step. The nested event loop of that script then completes or
 *       cancels the move.
 *   I4  A hold ends by a deadline. The replies may never leave: a command may block, and a client may read only after
 *       it has written a whole pipeline.
 *   I5  Step 2 comes in a later iteration than step 1, so all that the connection's commands have left to the end of
 *       the iteration, such as their lines for MONITOR, is sent before it.
 *
 * A connection stays if other shards send it messages unasked: for subscriptions, tracking, MONITOR or replication.
 * Forwarding those would let a reply overtake an earlier invalidation. It also stays on a shard port. Its load still
 * counts, so other connections leave its shard. */
#include "shards/frontend/clients/conn_move.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "net/conn_user.h"
#include "shards/execute/multi/multi.h"
#include "shards/execute/owner/watch.h"
#include "shards/frontend/clients/accept.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/request/waiting/busy.h"
#include "shards/request/waiting/conn_suspend.h"
#include "shards/request/waiting/intake_debt.h"
#include "shards/request/waiting/writer_hold.h"
#include "shards/runtime/server.h"
#include "shards/runtime/shard_loads.h"
#include "shards/runtime/traffic_counters.h"
#include "shards/storage/memory/client_eviction.h"

enum {
    MOVE_BATCH_MAX = 32,    /* departures that an iteration advances; the others wait without being held */
    MOVE_HOLD_MS_MAX = 100, /* I4 */
    MOVE_GATE_MS_MAX = 5,   /* how long a connection that is ready waits for scatter-gathers to end */
};

struct moved_conn {
    struct message message;
    struct link link;
    struct conn *conn;
};

void conn_move_init(struct conn_move *move) {
    *move = (struct conn_move){0};
    link_init_head(&move->arrivals);
}

void conn_move_deinit(struct conn_move *move) {
    DYNARRAY_DEINIT(&move->departures);
}

bool conn_move_is_possible(const struct conn *conn) {
    const struct shard_conn *state = shard_conn_of(conn);
    return !state->is_pinned && !conn->is_shard_port && !conn->is_internal && !conn->is_monitor &&
           !state->can_receive_pushes && conn->client_class == CONFIG_CLASS_NORMAL &&
           state->repl_link == NULL && state->migrate_job == NULL && state->slot_peer == NULL &&
           !conn_is_closing(conn) && !conn_has_peer_left(conn) && conn->socket_state == CONN_SOCKET_ATTACHED;
}

/* ---- the target ---- */

static void on_arrival(struct shard *shard, struct message *message) {
    struct moved_conn *moved = CONTAINER_OF(message, struct moved_conn, message);
    struct conn *conn = moved->conn;
    conn_set_host(conn, &shard->host);
    shard_conn_of(conn)->route.iteration = 0;
    shard->watch->watching_clients += multi_watch_count(conn) != 0;
    accept_add_conn(shard, conn); /* I1 */
    shard->engine.counters[COUNTER_moved_clients]++;
    if (atomic_load_explicit(&shard->server->is_stopping, memory_order_acquire)) {
        conn_close(conn, CONN_CLOSED_BY_SHUTDOWN); /* the shard may have closed its clients already */
        io_stream_close_detached(&conn->stream);
        shard->host.on_gone(conn);
        mem_free(moved);
        return;
    }
    link_push_back(&shard->conn_move->arrivals, &moved->link);
    intake_debt_note_moving(shard, conn);
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
}

/* Lets the connection take commands again, but only after the shard has next processed its inbox. */
static void resume_after_inbox(struct shard *shard, struct conn *conn) {
    conn_suspend(conn, SUSPEND_MOVE);
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
}

static void start_arrivals(struct shard *shard) {
    LINK_POP_EACH (struct moved_conn, moved, &shard->conn_move->arrivals, link) {
        struct conn *conn = moved->conn; /* I2 */
        mem_free(moved);
        if (conn_attach(conn))
            resume_after_inbox(shard, conn);
    }
}

/* ---- the source ---- */

void conn_move_request(struct shard *shard, uint64_t conn_id, unsigned to) {
    shard_assert_baton(shard);
    if (to == shard->index || shard_find_conn(shard, conn_id) == NULL)
        return;
    DYNARRAY_PUSH(&shard->conn_move->departures, (struct conn_move_departure){.conn_id = conn_id, .to = to});
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
}

/* Step 1. Returns false for a connection that another feature has suspended, and expects to find in its list. */
static bool try_hold(struct shard *shard, struct conn *conn) {
    if (conn->is_reading || (link_is_linked(&conn->paused_link) && !conn->is_waiting_for_turn) ||
        writer_hold_has(shard, conn->id) || shard_conn_of(conn)->solo != NULL ||
        intake_debt_prevents_move(conn))
        return false;
    conn->is_blocked = true;
    conn->is_waiting_for_turn = false;
    intake_debt_note_moving(shard, conn);
    conn_suspend(conn, SUSPEND_LEAVING); /* a reply does not resume a connection that is on a list */
    return true;
}

static bool has_no_pending_work(const struct conn *conn) {
    bool is_answered = conn->in_flight == 0 && conn_is_drained(conn);
    return is_answered && !io_stream_is_borrowing(&conn->stream) && !link_is_linked(&conn->output_link);
}

/* Step 2: removes the connection from this shard's lists and sends it to shard `to`. */
static void hand_over(struct shard *shard, struct conn *conn, unsigned to) {
    struct moved_conn *moved = mem_alloc(sizeof *moved);
    *moved = (struct moved_conn){.message = {.run = on_arrival, .run_while_busy = shard_run_while_busy},
                                 .conn = conn};
    client_eviction_remove(conn);
    intake_debt_forget(conn);
    link_remove(&conn->paused_link);
    link_remove(&conn->all_link);
    hashtable_remove(&shard->conns_by_id, &shard_conn_of(conn)->id_node);
    conn_user_unlist(conn);
    conn_usage_leave(conn);
    shard->conn_count--;
    shard->watch->watching_clients -= multi_watch_count(conn) != 0;
    conn_set_host(conn, NULL);
    struct shard_loads *loads = shard->server->loads;
    atomic_fetch_add(&loads->conns[to], 1);
    shard_send(shard, to, &moved->message);
    atomic_fetch_add(&loads->placements, 1);
    atomic_fetch_sub(&loads->conns[shard->index], 1); /* last, or a fence could skip both shards */
}

/* Takes steps 1 and 2 as far as possible. Returns true if the connection has left. */
static bool try_depart(struct shard *shard, struct conn *conn, struct conn_move_departure *departure) {
    bool was_held = departure->is_held;
    departure->is_held = was_held || try_hold(shard, conn);
    if (!departure->is_held || !has_no_pending_work(conn))
        return false;
    must(conn->is_blocked); /* only this file ends a hold */
    io_stream_pause(shard->io,
                    &conn->stream); /* not earlier: the disconnect of a blocked client must be seen */
    if (!was_held)                  /* I5 */
        return false;
    if (!scatter_gather_try_exclude(shard->server)) {
        departure->deadline_ms = MIN_OF(departure->deadline_ms, shard->host.now_ms + MOVE_GATE_MS_MAX);
        return false;
    }
    bool is_detached = conn_detach(conn);
    if (is_detached)
        hand_over(shard, conn, departure->to);
    scatter_gather_end_exclusion(shard->server);
    return is_detached;
}

/* Returns true while the departure is neither complete nor cancelled. */
static bool advance_departure(struct shard *shard, struct conn_move_departure *departure) {
    struct conn *conn = shard_find_conn(shard, departure->conn_id);
    if (conn == NULL)
        return false;
    if (departure->deadline_ms == 0)
        departure->deadline_ms = shard->host.now_ms + MOVE_HOLD_MS_MAX;
    if (conn_move_is_possible(conn) && !busy_is_any(shard->server) &&
        !atomic_load(&shard->server->is_stopping)) {
        if (try_depart(shard, conn, departure))
            return false;
        if (shard->host.now_ms < departure->deadline_ms) /* I4 */
            return true;
    }
    if (departure->is_held)
        resume_after_inbox(shard, conn);
    return false;
}

void conn_move_run(struct shard *shard) {
    shard_assert_own_thread(shard);
    struct conn_move *move = shard->conn_move;
    start_arrivals(shard);
    size_t kept = 0;
    for (size_t i = 0; i < move->departures.count; i++)
        if (i >= MOVE_BATCH_MAX || advance_departure(shard, &move->departures.items[i]))
            move->departures.items[kept++] = move->departures.items[i];
    move->departures.count = kept;
    if (kept == 0)
        DYNARRAY_DEINIT(&move->departures);
}

/* I3 */
void conn_move_while_busy(struct shard *shard) {
    start_arrivals(shard);
    DYNARRAY_DEINIT(&shard->conn_move->departures);
    conn_suspend_end(shard, SUSPEND_LEAVING);
    conn_suspend_end_now(shard, SUSPEND_MOVE);
}
