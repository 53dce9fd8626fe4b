/* intake_debt.c: finds the connections whose announcement has been received and has not taken effect.
 *
 * Redis runs all that one read delivers. Here a pipeline may be held up by its turn, by its earlier replies or by a
 * fence, and a subscription takes effect only when the other shards have learnt of it. Such a connection is merely
 * listed, so a shard that nobody watches parses nothing twice. Otherwise its next 16 KiB are searched for
 * announcements, each byte once.
 *
 * A debt covers the announcements that were known when it began. Later ones make up the next debt, which keeps the pass
 * in which the first of them was found. So a client that announces without pause cannot hold up a fence.
 *
 * The debt of a waiting connection is due when its input arrived, which orders the announcements. But if each blocking
 * pop waited for the one before it, the shards would run them one at a time. So those of clients that are still
 * connected are due a moment later. A pop that finds data is a request like any other, for which its client waits, and
 * the wait queues order those that block.
 *
 * A slow command keeps a debt alive, as it would delay all clients of Redis. But the server must not wait long for a
 * client or a replica. A debt therefore ends when its connection has made no progress for a time that depends on what
 * it waits for (I3 of intake.h). Places in the input are values of conn.activity.net_in_bytes. */
#include "shards/request/waiting/intake_debt.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/command/command_names.h"
#include "shards/request/waiting/cold_budget.h"
#include "shards/request/waiting/conn_suspend.h"
#include "shards/request/waiting/intake_wait.h"
#include "shards/runtime/server.h"

enum {
    DEBT_SERVER_PATIENCE_MS = 5000, /* the default of busy-reply-threshold */
    DEBT_PEER_PATIENCE_MS = 20,
    DEBT_POP_GRACE_NS = NS_PER_MS, /* longer than an iteration of a busy shard */
};

struct intake_conn *intake_conn_get(struct conn *conn) {
    struct intake_conn **c = &shard_conn_of(conn)->intake;
    if (*c == NULL) {
        *c = mem_zalloc(sizeof **c);
        (*c)->conn = conn;
    }
    return *c;
}

/* The place of the first command that has not been routed. The connection is not being read. */
static uint64_t debt_routed_bytes(const struct conn *conn) {
    return conn->activity.net_in_bytes - (conn->input.query.len - conn->input.query_start);
}

static bool debt_awaits_reply(const struct intake_conn *c) {
    return c->conn->order.head < c->awaited_position;
}

static bool debt_is_waiting_in(const struct intake_conn *c, enum intake_rank rank) {
    return link_is_linked(&c->wait_link) && c->rank == rank;
}

/* True if the connection's next command would wait in Redis too. */
static bool debt_is_excused(const struct conn *conn) {
    return conn->blocked_client != NULL || conn->postponement == CONN_POSTPONED;
}

/* ---- beginning ---- */

static struct intake_debt debt_of(uint64_t pass, uint64_t until_bytes) {
    return (struct intake_debt){
        .pass = pass, .arrived_ns = INT64_MAX, .until_bytes = until_bytes, .progress = UINT64_MAX};
}

/* Only a connection that waits needs this, because otherwise its debt counts in both ranks. */
static void debt_update_arrival(const struct shard *shard, struct intake_conn *c) {
    if (!link_is_linked(&c->wait_link))
        return;
    int64_t arrived_ns = io_stream_arrival_ns(shard->io, &c->conn->stream);
    c->debt.arrived_ns = MIN_OF(arrived_ns, c->debt.arrived_ns);
}

static void debt_begin(struct shard *shard, struct intake_conn *c, uint64_t until_bytes) {
    c->debt = debt_of(shard->intake->received + 1, until_bytes);
    debt_update_arrival(shard, c);
    link_push_back(&shard->intake->debts, &c->debt_link);
}

static bool debt_is_subscription(const struct command *command) {
    return (command->flags & (CMD_PUBSUB | CMD_NOSCRIPT)) == (CMD_PUBSUB | CMD_NOSCRIPT);
}

bool intake_debt_is_announcement(const struct command *command, int argc, const struct bytes *argv) {
    return command != NULL && (debt_is_subscription(command) || command_keys_may_block(command, argc, argv));
}

/* Advances searched_bytes and announced_bytes over the input that Redis would have run by now. */
static void debt_search_input(const struct shard *shard, struct intake_conn *c) {
    const struct conn *conn = c->conn;
    uint64_t routed = debt_routed_bytes(conn);
    uint64_t end = MIN_OF(conn->activity.net_in_bytes, routed + CONN_SHORT_PIPELINE_BYTES);
    struct resp_limits limits = conn->host->limits;
    limits.authenticated = true; /* the pipeline may log in */
    struct resp_parser parser;
    resp_parser_init(&parser);
    for (c->searched_bytes = MAX_OF(c->searched_bytes, routed); c->searched_bytes < end;) {
        const char *at = conn->input.query.ptr + conn->input.query_start + (c->searched_bytes - routed);
        size_t used;
        if (resp_parse(&parser, &limits, bytes_of(at, end - c->searched_bytes), &used) != RESP_COMMAND)
            break;
        c->searched_bytes += used;
        const struct command *command =
            parser.argc != 0 ? command_names_find(shard->engine.names, parser.argc, parser.argv) : NULL;
        if (!intake_debt_is_announcement(command, parser.argc, parser.argv))
            continue;
        c->announced_bytes = c->searched_bytes;
        if (debt_is_subscription(command))
            c->subscribed_bytes = c->searched_bytes;
    }
    resp_parser_deinit(&parser);
}

static bool debt_has_announcement(const struct intake_conn *c) {
    return debt_awaits_reply(c) || (c->announced_bytes > debt_routed_bytes(c->conn) && c->conn->is_blocked &&
                                    !debt_is_excused(c->conn));
}

static void debt_examine(struct shard *shard, struct intake_conn *c) {
    if (debt_awaits_reply(c))
        c->announced_bytes = MAX_OF(c->announced_bytes, debt_routed_bytes(c->conn));
    if (c->conn->is_blocked && !debt_is_excused(c->conn))
        debt_search_input(shard, c);
    if (!debt_has_announcement(c))
        return;
    if (!link_is_linked(&c->debt_link))
        debt_begin(shard, c, c->announced_bytes);
    else if (c->debt.next_pass == 0 && c->announced_bytes > c->debt.until_bytes)
        c->debt.next_pass = shard->intake->received + 1;
}

void intake_debt_find(struct shard *shard) {
    LINK_FOR_EACH_SAFE (struct intake_conn, c, &shard->intake->held, held_link) {
        if (c->conn->is_reading)
            continue;
        link_remove(&c->held_link);
        debt_examine(shard, c);
    }
}

/* ---- ending ---- */

/* A subscription holds up the commands after it, so at most one that is not covered adds to the wait. */
static bool debt_is_paid(struct intake_conn *c) {
    const struct conn *conn = c->conn;
    if (!c->debt.is_routed) {
        bool has_moved = link_is_linked(&c->wait_link) && !debt_has_announcement(c); /* and is read again */
        if (conn->is_blocked && !debt_is_excused(conn) && !has_moved &&
            debt_routed_bytes(conn) < c->debt.until_bytes)
            return false;
        c->debt.is_routed = true;
        c->debt.until_position = c->awaited_position;
    }
    return conn->order.head >= c->debt.until_position;
}

/* True if the connection may be waiting for its client, for a replica or for an operator. */
static bool debt_awaits_peer(const struct shard *shard, const struct conn *conn) {
    if (link_is_linked(&conn->paused_link))
        return !conn->is_waiting_for_turn && shard_conn_of(conn)->solo == NULL &&
               !conn_suspend_has_any(shard, SUSPEND_SOLO);
    return reply_order_is_idle(&conn->order) || cold_budget_is_late(conn) ||
           (reply_order_is_filled(&conn->order, conn->order.head) && shard->intake->awaits_replicas);
}

static bool debt_has_expired(struct shard *shard, struct intake_conn *c) {
    const struct conn *conn = c->conn;
    uint64_t progress = debt_routed_bytes(conn) + conn->order.head;
    bool is_sure_to_go_on = (debt_awaits_reply(c) && !conn->is_abandoned) || link_is_linked(&c->wait_link);
    if (is_sure_to_go_on || progress != c->debt.progress) {
        c->debt.progress = is_sure_to_go_on ? UINT64_MAX : progress;
        c->debt.progress_ms = shard->host.now_ms;
    }
    shard->intake->has_deadlines |= !is_sure_to_go_on;
    return shard->host.now_ms - c->debt.progress_ms >=
           (debt_awaits_peer(shard, conn) ? DEBT_PEER_PATIENCE_MS : DEBT_SERVER_PATIENCE_MS);
}

/* Returns true if the connection owes nothing any more. */
static bool debt_review(struct shard *shard, struct intake_conn *c) {
    if (debt_is_paid(c)) {
        if (!debt_has_announcement(c))
            return true;
        uint64_t pass = c->debt.next_pass != 0 ? c->debt.next_pass : shard->intake->received + 1;
        c->debt = debt_of(pass, c->announced_bytes);
    }
    debt_update_arrival(shard, c);
    if (debt_is_waiting_in(c, INTAKE_OTHER)) /* it would wait for its own debt */
        intake_wait_join(shard, c, INTAKE_ANNOUNCER);
    if (!debt_has_expired(shard, c))
        return false;
    c->announced_bytes = 0;
    return true;
}

void intake_debt_review(struct shard *shard) {
    shard->intake->has_deadlines = false;
    LINK_FOR_EACH_SAFE (struct intake_conn, c, &shard->intake->debts, debt_link)
        if (!c->conn->is_reading && debt_review(shard, c))
            link_remove(&c->debt_link);
}

uint64_t intake_debt_limit(const struct shard *shard, enum intake_rank rank) {
    uint64_t limit = UINT64_MAX;
    LINK_FOR_EACH (const struct intake_conn, c, &shard->intake->debts, debt_link)
        if (rank == INTAKE_OTHER || debt_awaits_reply(c) || !debt_is_waiting_in(c, INTAKE_ANNOUNCER))
            limit = MIN_OF(limit, c->debt.pass - 1);
    return limit;
}

int64_t intake_debt_due_ns(const struct shard *shard) {
    int64_t due_ns = INT64_MAX;
    LINK_FOR_EACH (const struct intake_conn, c, &shard->intake->debts, debt_link) {
        bool is_pop = !c->conn->is_abandoned && !debt_awaits_reply(c) &&
                      c->subscribed_bytes <= debt_routed_bytes(c->conn);
        if (c->debt.arrived_ns != INT64_MAX)
            due_ns = MIN_OF(due_ns, c->debt.arrived_ns + (is_pop ? DEBT_POP_GRACE_NS : 0));
    }
    return due_ns;
}

/* ---- events of a connection ---- */

static void debt_list_held(struct conn *conn) {
    struct shard *shard = conn->host->ctx;
    if (shard->server->shard_count == 1)
        return;
    struct intake_conn *c = intake_conn_get(conn);
    if (!link_is_linked(&c->held_link))
        link_push_back(&shard->intake->held, &c->held_link);
}

void intake_debt_note_held(struct conn *conn) {
    if (!conn_is_closing(conn))
        debt_list_held(conn);
}

void intake_debt_await_replies(struct conn *conn) {
    intake_debt_note_held(conn);
    if (shard_conn_of(conn)->intake != NULL)
        shard_conn_of(conn)->intake->awaited_position = conn->order.next;
}

void intake_debt_note_leaving(struct conn *conn) {
    debt_list_held(conn);
    intake_conn_get(conn)->announced_bytes = conn->activity.net_in_bytes + 1;
}

bool intake_debt_prevents_move(const struct conn *conn) {
    const struct intake_conn *c = shard_conn_of(conn)->intake;
    return c != NULL && debt_is_waiting_in(c, INTAKE_ANNOUNCER);
}

void intake_debt_note_moving(struct shard *shard, struct conn *conn) {
    struct intake_conn *c = intake_conn_get(conn);
    link_remove(&c->wait_link);
    if (!link_is_linked(&c->debt_link))
        debt_begin(shard, c, debt_routed_bytes(conn) + 1);
    intake_debt_note_held(conn);
}

void intake_debt_forget(struct conn *conn) {
    struct intake_conn *c = shard_conn_of(conn)->intake;
    if (c == NULL)
        return;
    link_remove(&c->held_link);
    link_remove(&c->debt_link);
    link_remove(&c->wait_link);
    mem_free(c);
    shard_conn_of(conn)->intake = NULL;
}
