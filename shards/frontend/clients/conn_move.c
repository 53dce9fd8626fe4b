/* conn_move.c: chooses a connection to move, and hands it over to another shard.
 *
 * Suppose that a client of shard 0 uses only the keys {user:7}:*, which shard 2 owns. Each of its commands then needs a
 * message to shard 2 and one back. The router counts where a connection's commands go (conn_move_vote). If, out of at
 * least 256, three quarters have gone to the same other shard, the *source* shard moves the connection to that
 * *target*:
 *
 *   1. Once the connection has no request or output pending, the source stops parsing its input and pauses its socket.
 *   2. Once the I/O backend has stopped receiving, the source sends the struct conn, with any unparsed input, to the
 *      target in a message.
 *   3. The target adds the connection to its lists at once. Its own thread then starts the socket, and runs the input
 *      in the following iteration, after all messages that were sent before that input arrived.
 *
 * A command for all shards must not miss a moving connection. The interleaving to prevent is: CLIENT KILL reaches the
 * target, the connection moves, CLIENT KILL reaches the source. Step 2 therefore happens only while no scatter-gather
 * or global transaction is running. One that begins later finds the connection ahead of it in the target's inbox.
 *
 * Sockets cost a shard more than commands do, so the clients of a hot key must not all gather on its owner. A shard
 * accepts one connection per tick, and only while it has neither much more work than the source nor too many
 * connections.
 *
 *   I1  A connection is in the list of exactly one shard, or in a message that precedes every running scatter-gather.
 *   I2  A connection in `arrivals` is not freed, because its socket has not been closed yet.
 *   I3  A script may become busy on either shard at any step. The nested event loop of that script then completes or
 *       cancels the move. */
#include "shards/frontend/clients/conn_move.h"

#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "core/config/sections/basalt.h"
#include "net/conn_user.h"
#include "shards/frontend/clients/accept.h"
#include "shards/request/inflight/scatter_gather.h"
#include "shards/request/waiting/busy.h"
#include "shards/request/waiting/conn_suspend.h"
#include "shards/runtime/injected_bugs.h"
#include "shards/runtime/server.h"
#include "shards/runtime/shard_loads.h"
#include "shards/runtime/traffic_counters.h"
#include "shards/storage/memory/client_eviction.h"

#include <limits.h>
#include <unistd.h>

enum {
    MOVE_VOTES_MIN = 256,
    /* Rough costs, as timed by bench/compare. A shard's work is estimated from them, because its measured CPU time
     * would include spinning. */
    WORK_READ_NS = 5500, /* one read from a socket, and the send of its replies */
    WORK_COMMAND_NS = 250,
    WORK_HOP_NS = 150, /* a command that goes to another shard */
};

/* shard_loads.work is a shard's estimated work, in microseconds per second. It has this value from when a source has
 * chosen the shard as a target until the shard's next tick, so that no other source chooses it. */
#define WORK_RESERVED UINT_MAX

struct moved_conn {
    struct message message;
    struct link link;
    struct conn *conn;
};

void conn_move_init(struct conn_move *move) {
    *move = (struct conn_move){0};
    move->votes_min = MOVE_VOTES_MIN;
    link_init_head(&move->arrivals);
}

/* ---- choosing ---- */

void conn_move_tick(struct shard *shard) {
    struct conn_move *move = shard->conn_move;
    int64_t now_ns = io_now_ns(shard->io);
    uint64_t work_ns = shard->host.reads * WORK_READ_NS + shard->engine.stats.commands * WORK_COMMAND_NS +
                       shard->engine.counters[COUNTER_hops] * WORK_HOP_NS;
    if (work_ns >= move->work_ns && now_ns > move->tick_ns) /* CONFIG RESETSTAT lowers the counters */
        move->work =
            (unsigned)((double)(work_ns - move->work_ns) * US_PER_S / (double)(now_ns - move->tick_ns));
    move->work_ns = work_ns;
    move->tick_ns = now_ns;
    atomic_store_explicit(&shard->server->loads->work[shard->index], move->work, memory_order_relaxed);
    if (!move->is_holding && !move->is_forced)
        move->conn_id = 0; /* give up: the chosen connection has had work pending for a whole tick */
}

/* True if nothing but its shard's lists refers to the connection. */
static bool can_move(const struct conn *conn) {
    const struct shard_conn *state = shard_conn_of(conn);
    return !state->is_pinned && !conn->is_shard_port && !conn->is_tls && !conn->is_internal &&
           !conn->is_monitor && !state->can_receive_pushes && conn->client_class == CONFIG_CLASS_NORMAL &&
           state->repl_link == NULL && state->migrate_job == NULL && state->multi == NULL &&
           conn->input.large_args == NULL && !conn->close_asap && !conn->close_after_reply &&
           !conn_has_peer_left(conn) && conn->socket_state == CONN_SOCKET_ATTACHED;
}

/* A shard with this many connections takes no more by moves. */
static unsigned conns_max(const struct server *server) {
    unsigned mean = atomic_load_explicit(&server->conn_count, memory_order_relaxed) / server->shard_count;
    return mean + mean / 4 + 2;
}

/* Reserves shard `to` as the target of one move. Returns false if it is reserved already, has over an eighth more work
 * than this shard, or has too many connections. */
static bool reserve_target(struct shard *shard, unsigned to) {
    struct server *server = shard->server;
    unsigned work = atomic_load_explicit(&server->loads->work[to], memory_order_relaxed);
    return work <= shard->conn_move->work + shard->conn_move->work / 8 &&
           atomic_load_explicit(&server->loads->conns[to], memory_order_relaxed) < conns_max(server) &&
           atomic_compare_exchange_strong_explicit(&server->loads->work[to], &work, WORK_RESERVED,
                                                   memory_order_relaxed, memory_order_relaxed);
}

void conn_move_consider(struct shard *shard, struct conn *conn) {
    struct shard_conn_votes votes = shard_conn_of(conn)->votes;
    uint64_t count = (uint64_t)votes.local + votes.remote;
    if (count < shard->conn_move->votes_min)
        return;
    shard_conn_of(conn)->votes = (struct shard_conn_votes){0};
    bool has_majority = votes.lead >= votes.local + count / 2; /* three quarters of the commands */
    if (has_majority && config_basalt(shard->engine.config)->move_clients && shard->conn_move->conn_id == 0 &&
        can_move(conn) && reserve_target(shard, votes.shard)) {
        shard->conn_move->conn_id = conn->id;
        shard->conn_move->to = votes.shard;
    }
}

/* ---- the target ---- */

static void on_arrival(struct shard *shard, struct message *message) {
    struct moved_conn *moved = CONTAINER_OF(message, struct moved_conn, message);
    struct conn *conn = moved->conn;
    conn_set_host(conn, &shard->host);
    shard_conn_of(conn)->route.iteration = 0;
    shard_conn_of(conn)->votes =
        (struct shard_conn_votes){0}; /* the old votes count this shard as a remote one */
    if (!INJECTED(MOVE_LISTED_LATE))
        accept_add_conn(shard, conn); /* I1 */
    shard->engine.counters[COUNTER_moved_clients]++;
    if (atomic_load_explicit(&shard->server->is_stopping, memory_order_acquire)) {
        conn_close(conn, CONN_CLOSED_BY_SHUTDOWN); /* the shard may have closed its clients already */
        close(conn->stream.fd);
        shard->host.on_gone(conn);
        mem_free(moved);
        return;
    }
    link_push_back(&shard->conn_move->arrivals, &moved->link);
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
        if (INJECTED(MOVE_LISTED_LATE))
            accept_add_conn(shard, conn);
        if (conn_attach(conn))
            resume_after_inbox(shard, conn);
    }
}

/* ---- the source ---- */

static bool has_no_pending_work(const struct conn *conn) {
    bool is_answered = (conn->in_flight == 0 && conn_is_drained(conn)) || INJECTED(MOVE_IN_FLIGHT);
    return is_answered && !conn->is_reading && !io_stream_is_borrowing(&conn->stream) &&
           !link_is_linked(&conn->output_link) && !link_is_linked(&conn->paused_link);
}

void conn_move_before_dispatch(struct shard *shard) {
    struct conn_move *move = shard->conn_move;
    if (UNLIKELY(!link_is_empty(&move->arrivals)))
        start_arrivals(shard);
    if (LIKELY(move->conn_id == 0) || move->is_holding)
        return;
    struct conn *conn = shard_find_conn(shard, move->conn_id);
    move->is_forced &= conn != NULL && can_move(conn);
    if (conn == NULL || conn->is_blocked || !can_move(conn) || !has_no_pending_work(conn))
        return;
    move->is_holding = conn->is_blocked = true;
    io_stream_pause(shard->io, &conn->stream);
}

/* Step 2: removes the connection from this shard's lists and sends it to shard `to`. */
static void hand_over(struct shard *shard, struct conn *conn, unsigned to) {
    struct moved_conn *moved = mem_alloc(sizeof *moved);
    *moved = (struct moved_conn){.message = {.run = on_arrival, .run_while_busy = shard_run_while_busy},
                                 .conn = conn};
    client_eviction_remove(conn);
    link_remove(&conn->all_link);
    hashtable_remove(&shard->conns_by_id, &shard_conn_of(conn)->id_node);
    conn_user_unlist(conn);
    shard->conn_count--;
    conn_set_host(conn, NULL);
    atomic_fetch_sub(&shard->server->loads->conns[shard->index], 1);
    shard_send(shard, to, &moved->message);
}

/* Ends the shard's move. If the move was cancelled, `conn` is the connection, which resumes here. It is NULL if the
 * connection has left or closed. */
static void end_move(struct shard *shard, struct conn *conn) {
    shard->conn_move->is_holding = shard->conn_move->is_forced = false;
    shard->conn_move->conn_id = 0;
    if (conn != NULL)
        resume_after_inbox(shard, conn);
}

void conn_move_after_dispatch(struct shard *shard) {
    struct conn_move *move = shard->conn_move;
    if (LIKELY(!move->is_holding))
        return;
    struct server *server = shard->server;
    struct conn *conn = shard_find_conn(shard, move->conn_id);
    /* A reservation ends at the target's next tick, so other moves may have filled the target since. */
    bool is_full = atomic_fetch_add(&server->loads->conns[move->to], 1) >= conns_max(server);
    bool is_detached = false;
    bool is_cancelled = (!move->is_forced && (is_full || busy_is_any(server))) || conn == NULL ||
                        !conn->is_blocked || !can_move(conn) || !has_no_pending_work(conn) ||
                        atomic_load(&server->is_stopping) || !scatter_gather_try_exclude(server);
    if (!is_cancelled) {
        is_detached = conn_detach(conn);
        if (is_detached)
            hand_over(shard, conn, move->to);
        scatter_gather_end_exclusion(server);
    }
    if (!is_detached)
        atomic_fetch_sub(&server->loads->conns[move->to], 1);
    if (is_detached || is_cancelled)
        end_move(shard, is_cancelled ? conn : NULL);
}

/* I3 */
void conn_move_while_busy(struct shard *shard) {
    start_arrivals(shard);
    if (shard->conn_move->is_holding)
        end_move(shard, shard_find_conn(shard, shard->conn_move->conn_id));
    conn_suspend_end_now(shard, SUSPEND_MOVE);
}

bool conn_move_force(struct shard *shard, uint64_t conn_id, unsigned to) {
    struct conn_move *move = shard->conn_move;
    const struct conn *conn = shard_find_conn(shard, conn_id);
    if (conn == NULL || !can_move(conn) || move->is_holding || to == shard->index)
        return false;
    move->conn_id = conn_id;
    move->to = to;
    move->is_forced = true;
    return true;
}
