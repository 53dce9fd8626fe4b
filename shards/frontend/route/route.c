/* route.c: admits each command and sends it where it runs. Read this file first.
 *
 * A client may be connected to any shard, its *coordinator*, but a key can be used only on its *owner*. The scope
 * column of commands.def says where a command runs, and route_send switches on it. The difficulty is to keep each
 * connection's commands in order without waiting for each reply.
 *
 * Redis runs all that one read delivers before it serves another client, and applications rely on that, for example
 * with HGETALL and DEL. So *a short pipeline (conn.h) gets one place in the serial order*: either all its commands run
 * here and now, or all go into the batches of one iteration (outbox.h), which are one multicast (delivery.h). The
 * limits on turns and on commands in flight apply only before it. It is interrupted only if it is slow (turn.h), or
 * blocks. If one of its commands must wait, route_stretch.h keeps the other clients out in another way.
 *
 * For example, with four shards, shard 0 reads this pipeline. It owns `b`, and shard 3 owns `a`:
 *
 *   SET b 1    is local, but another client must not see it without `SET a 1`. It goes into a batch for shard 0.
 *   PING       needs no shard. It runs at once, and its reply waits in a reply position (net/reply_order.h).
 *   SET a 1    goes into the batch for shard 3
 *   INFO       has no owner that could order it. It stays in the input until the earlier replies have arrived.
 *
 * A command that must wait is not copied. The router refuses it, and the connection offers it again when it is resumed.
 * A command that later ones must not overtake, such as BLPOP, sets conn->wait_position.
 *
 * About twenty rare conditions, such as an open MULTI or a pause, need the *slow path*. The *fast path* checks them
 * once (route_allows_fast_path), and the result holds for the following simple commands of the window (conn.h). Those
 * commands change none of the conditions, and a concurrent change by another shard can be ordered after them, since
 * they have all been received.
 *
 *   I1  Replies leave in request order. A reply goes directly to the output buffer only if no earlier reply is
 *       outstanding; otherwise it takes the next reply position.
 *   I2  A command with a local key runs at once only if its connection has put nothing into a batch in this iteration,
 *       and the rest of a short pipeline is local too. The batches that a connection uses in one iteration are one
 *       multicast.
 *   I3  A command for which command_is_ordered is true is routed only when all earlier replies have arrived, and the
 *       next command waits for its reply.
 *   I4  The fast path takes only commands that the slow path would route in the same way.
 *   I5  Only the shard's own thread routes, never a visitor (baton.h). */
#include "shards/frontend/route/route.h"
#include "core/command/command_id.h"
#include "core/config/sections/memory.h"
#include "shards/execute/acl/acl_enforce.h"

#include "net/conn_user.h"
#include "shards/cluster/migration/migration.h"
#include "shards/execute/blocking/blocking.h"
#include "shards/execute/blocking/wake_index.h"
#include "shards/execute/multi/himport.h"
#include "shards/execute/multi/multi.h"
#include "shards/execute/owner/execute.h"
#include "shards/execute/owner/lock_wait.h"
#include "shards/execute/scripts/script_busy.h"
#include "shards/execute/scripts/scripting.h"
#include "shards/frontend/clients/protocol_abuse.h"
#include "shards/frontend/route/admission.h"
#include "shards/frontend/route/audience.h"
#include "shards/frontend/route/route_inspect.h"
#include "shards/frontend/route/route_scan.h"
#include "shards/frontend/route/route_stretch.h"
#include "shards/frontend/route/route_wait.h"
#include "shards/frontend/route/route_write_steps.h"
#include "shards/frontend/route/solo.h"
#include "shards/pubsub/event_order.h"
#include "shards/pubsub/publish_txn.h"
#include "shards/pubsub/pubsub.h"
#include "shards/pubsub/tracking.h"
#include "shards/request/commit/effect_log.h"
#include "shards/request/commit/pending_replies.h"
#include "shards/request/gate/gate_request.h"
#include "shards/request/inflight/fanout.h"
#include "shards/request/inflight/linked_keys.h"
#include "shards/request/inflight/port_request.h"
#include "shards/request/inflight/reply.h"
#include "shards/request/slots/slot_check.h"
#include "shards/request/stats/stats.h"
#include "shards/request/waiting/busy.h"
#include "shards/request/waiting/cold_budget.h"
#include "shards/request/waiting/conn_suspend.h"
#include "shards/request/waiting/writer_hold.h"
#include "shards/runtime/server.h"
#include "shards/search/definitions/definitions.h"
#include "shards/storage/health/health.h"
#include "shards/storage/memory/memory_limits.h"
#include "shards/storage/memory/memory_reclaim.h"
#include "shards/storage/memory/output_limit.h"

/* True if CLIENT REPLY OFF or SKIP drops the reply of the command that takes a position now. Ends a SKIP. */
static bool route_is_muted(struct conn *conn) {
    if (LIKELY(conn->reply_mode == CONN_REPLY_ON))
        return false;
    if (conn->reply_mode == CONN_REPLY_SKIP)
        conn->reply_mode = CONN_REPLY_ON;
    return true;
}

/* Opens the connection's next reply position, which keeps the connection alive until it is filled. */
static uint64_t route_open_position(struct conn *conn) {
    conn->in_flight++;
    return reply_order_open(&conn->order, route_is_muted(conn));
}

void route_reply(struct shard *shard, struct conn *conn, struct buf_span reply, uint64_t lsn) {
    struct reply_source source = {shard->index, lsn};
    uint64_t position = route_open_position(conn);
    reply_deliver_merged(shard, conn, position, reply, &source, 1);
}

/* Like route_reply, for the reply in shard->scratch, which must not keep blobs alive afterwards. */
static void route_reply_scratch(struct shard *shard, struct conn *conn, uint64_t lsn) {
    shard_conn_note_delivered(conn, output_limit_count_reply(shard, conn, &shard->scratch, 0, false));
    route_reply(shard, conn, buf_span_all(&shard->scratch), lsn);
    buf_clear(&shard->scratch, REPLY_SCRATCH_KEEP_BYTES);
}

/* Tries to hold the reply in shard->scratch in the same position as the previous one (pending_replies_extend). */
static inline bool route_extend_held(struct shard *shard, struct conn *conn, uint64_t lsn) {
    return conn->reply_mode == CONN_REPLY_ON && !shard_conn_of(conn)->can_receive_pushes &&
           shard->scratch.refs == NULL &&
           pending_replies_extend(shard->pending_replies, shard->index, lsn, conn,
                                  buf_bytes(&shard->scratch));
}

/* The result of a request that has run on its connection's shard. */
struct route_outcome {
    bool is_answered; /* false: the reply is deferred */
    bool is_direct;   /* the reply is in conn->out, from `before` on; otherwise in shard->scratch */
    size_t before;
    uint64_t lsn;
};

/* Handles a reply that cannot simply be sent: it is deferred, muted or held, or follows outstanding ones. */
ATTR_NOINLINE static void route_place_reply(struct shard *shard, struct conn *conn, const struct request *r,
                                            const struct route_outcome *outcome) {
    bool is_direct = outcome->is_direct;
    struct buf *out = is_direct ? &conn->out : &shard->scratch;
    uint64_t lsn = outcome->lsn;
    /* A direct reply began with replies on, so this command was CLIENT REPLY OFF or SKIP itself. */
    if (UNLIKELY(conn->reply_mode != CONN_REPLY_ON) && is_direct) {
        buf_truncate(out, outcome->before);
        if (conn->reply_mode == CONN_REPLY_SKIP_NEXT)
            conn->reply_mode = CONN_REPLY_SKIP;
        return;
    }
    if (!outcome->is_answered) {
        bool is_muted = route_is_muted(conn) && !route_is_push(r->command);
        uint64_t position = reply_order_open(&conn->order, is_muted);
        conn->in_flight++;
        must(position == r->to.position); /* I1 */
        return;
    }
    if (UNLIKELY(conn->reply_mode != CONN_REPLY_ON) && route_is_push(r->command)) {
        conn_push_span(conn, buf_span_all(out));
        (void)route_is_muted(conn);
        return;
    }
    if (lsn != 0 && !is_direct && route_extend_held(shard, conn, lsn))
        return;
    if (!is_direct) {
        route_reply_scratch(shard, conn, lsn);
        if (conn->reply_mode == CONN_REPLY_SKIP_NEXT)
            conn->reply_mode = CONN_REPLY_SKIP;
        return;
    }
    /* The reply must be held: move it from the output buffer to a position. */
    buf_clear(&shard->scratch, REPLY_SCRATCH_KEEP_BYTES);
    buf_put_span(&shard->scratch, buf_span_from(out, outcome->before));
    buf_truncate(out, outcome->before);
    route_reply_scratch(shard, conn, lsn);
}

/* Runs the request on this shard, now. Push messages to this client are held until after the reply. */
ATTR_HOT_INLINE void route_execute(struct shard *shard, struct conn *conn, struct request *r) {
    bool is_direct = LIKELY(reply_order_is_idle(&conn->order)) && LIKELY(conn->reply_mode == CONN_REPLY_ON);
    struct buf *out = is_direct ? &conn->out : &shard->scratch;
    conn_hold_pushes(conn);
    if (UNLIKELY(!is_direct))
        buf_clear(out, REPLY_SCRATCH_KEEP_BYTES);
    size_t before = out->len;
    uint64_t lsn;
    /* A deferred request copies its position, so set it now. The position is opened later, and only if needed. */
    r->to =
        (struct reply_to){.conn = conn, .position = conn->order.next, .coordinator = (uint16_t)shard->index};
    bool is_answered = execute_request(shard, r, out, &lsn);
    if (LIKELY(is_answered) && LIKELY(conn->reply_mode == CONN_REPLY_ON) && is_direct &&
        LIKELY(conn->order.held == NULL) &&
        LIKELY(!pending_replies_must_hold(shard->pending_replies, shard->index, lsn)))
        conn_schedule_flush(conn);
    else
        route_place_reply(shard, conn, r, &(struct route_outcome){is_answered, is_direct, before, lsn});
    conn_release_pushes(conn);
}

/* route_execute without inlining. All callers but the fast path share this copy. */
ATTR_NOINLINE static void route_run_local(struct shard *shard, struct conn *conn, struct request *r) {
    route_execute(shard, conn, r);
}

/* Records a destination of the connection in this iteration. A second destination makes the batches a multicast
 * (I2). */
ATTR_HOT_INLINE void route_note_destination(struct shard *shard, struct conn *conn, unsigned owner) {
    struct shard_conn_route *route = &shard_conn_of(conn)->route;
    if (route->iteration != shard->iteration) {
        route->iteration = shard->iteration;
        route->destination = (int)owner;
    } else if (route->destination == ROUTE_TO_SEVERAL) {
        outbox_order(&shard->outbox, owner);
    } else if (route->destination == ROUTE_TO_NONE) {
        route->destination = (int)owner;
    } else if (route->destination != (int)owner) {
        outbox_order(&shard->outbox, (unsigned)route->destination);
        outbox_order(&shard->outbox, owner);
        route->destination = ROUTE_TO_SEVERAL;
    }
}

/* Keeps `parsed` and the later commands from running at once, if one of the later may need another shard (I2). */
static inline void route_keep_together(const struct shard *shard, struct conn *conn,
                                       const struct conn_request *parsed) {
    struct shard_conn_route *route = &shard_conn_of(conn)->route;
    if (!shard->host.window.pipeline->may_spread || route->iteration == shard->iteration ||
        !route_wait_would_interrupt(conn, parsed))
        return;
    route->iteration = shard->iteration;
    route->destination = ROUTE_TO_NONE;
}

/* Adds the request to the batch for `owner` and returns true. Returns false instead if the request may run here and now
 * (I2). */
ATTR_HOT_INLINE bool route_try_batch(struct shard *shard, struct conn *conn, unsigned owner,
                                     struct request *r) {
    bool is_chained = UNLIKELY(shard->has_lsns) && request_may_write(r) &&
                      !(r->flags & REQUEST_IS_STREAMED) && outbox_chain(shard, conn, conn->order.next, owner);
    if (owner == shard->index && !is_chained && shard_conn_of(conn)->route.iteration != shard->iteration)
        return false;
    r->to = (struct reply_to){
        .conn = conn, .position = route_open_position(conn), .coordinator = (uint16_t)shard->index};
    route_note_destination(shard, conn, owner);
    outbox_add(shard, owner, r);
    return true;
}

void route_to(struct shard *shard, struct conn *conn, unsigned owner, struct request *r) {
    if (!route_try_batch(shard, conn, owner, r))
        route_run_local(shard, conn, r);
}

void route_note_ordered(struct shard *shard, struct conn *conn) {
    struct shard_conn_route *route = &shard_conn_of(conn)->route;
    if (route->iteration == shard->iteration && route->destination >= 0)
        outbox_order(&shard->outbox, (unsigned)route->destination);
    route->iteration = shard->iteration;
    route->destination = ROUTE_TO_SEVERAL;
}

void route_open_ordered(struct shard *shard, struct conn *conn, struct request *r) {
    route_note_ordered(shard, conn);
    r->to = (struct reply_to){
        .conn = conn, .position = route_open_position(conn), .coordinator = (uint16_t)shard->index};
}

/* SCOPE_ALL: sends the command to every shard, unless fewer are enough. */
static void route_all(struct shard *shard, struct conn *conn, struct request *r) {
    if (route_write_steps_applies(shard, conn, r)) {
        route_open_ordered(shard, conn, r);
        route_write_steps_send(shard, r, (struct exec_write_step){0}, 0);
        return;
    }
    if (shard->server->shard_count == 1 ||
        (conn->is_shard_port && port_request_is_local(shard, r->command))) {
        route_to(shard, conn, shard->index, r);
        return;
    }
    unsigned slot;
    if ((r->command->id == COMMAND_CLUSTER_COUNTKEYSINSLOT ||
         r->command->id == COMMAND_CLUSTER_GETKEYSINSLOT) &&
        slot_parse(r->argv[2], &slot)) {
        route_to(shard, conn, shard_of_slot(shard->server, slot), r);
        return;
    }
    if (r->command->merge == MERGE_CURSOR) {
        route_open_ordered(shard, conn, r);
        route_scan(shard, r);
        return;
    }
    r->to = (struct reply_to){.conn = conn, .coordinator = (uint16_t)shard->index};
    buf_clear(&shard->scratch, REPLY_SCRATCH_KEEP_BYTES);
    bool may_run_now = reply_order_is_idle(&conn->order) &&
                       shard_conn_of(conn)->route.iteration != shard->iteration; /* I2 */
    if (may_run_now && route_inspect_reply(shard, r, &shard->scratch)) {
        route_reply_scratch(shard, conn, 0);
        return;
    }
    route_to_all(shard, conn, r);
}

/* Routes PUBLISH to the shards that may have subscribers, or runs it locally if there are none. */
static void route_publish(struct shard *shard, struct conn *conn, struct request *r) {
    struct shard_set subscribed;
    unsigned count = pubsub_find_shards(shard, r->command, r->argv[1], &subscribed);
    if (shard->server->gossip && !shard_set_has(&subscribed, shard->index)) {
        shard_set_add(&subscribed, shard->index); /* the coordinator forwards it, in the client's order */
        count++;
    }
    if (count > 1) {
        route_open_ordered(shard, conn, r);
        fanout_multicast(shard, r, &subscribed);
    } else if (count == 1) {
        route_to(shard, conn, shard_set_next(&subscribed, 0), r);
    } else if (effect_log_is_on(shard)) { /* replicas must get it after earlier writes of the pipeline */
        route_to(shard, conn, shard->index, r);
    } else {
        route_run_local(shard, conn, r);
    }
}

/* Expands HIMPORT SET and sends it to the owner of its key, or replies with the error. */
static void route_himport(struct shard *shard, struct conn *conn, struct request *r) {
    struct himport import = himport_open(fieldsets_of_conn(conn), r->argc, r->argv);
    if (import.error) {
        route_fail(shard, conn, r->command, import.error);
    } else {
        r->argc = import.argc;
        r->argv = import.argv;
        route_to(shard, conn, shard_of_key(shard->server, r->argv[2]), r);
    }
    himport_close(&import);
}

/* SCOPE_KEY: sends the command to the owner of its first key. */
static void route_key(struct shard *shard, struct conn *conn, struct request *r,
                      const struct conn_request *parsed) {
    if (LIKELY(parsed->has_hash)) {
        r->hash = parsed->hash;
        route_to(shard, conn, parsed->owner, r);
        return;
    }
    if (himport_is_set(r->command)) {
        route_himport(shard, conn, r);
        return;
    }
    int first = r->command->keyspec_count ? r->command->keys[0].first : 0;
    bool has_key = first > 0 && first < r->argc;
    route_to(shard, conn, has_key ? shard_of_key(shard->server, r->argv[first]) : shard->index, r);
}

/* Routes a command that may follow linked keys (linked_keys.h). If it does, the request gets no `hash`: commit_end
 * would take that key for the only one that the request reads or writes. */
ATTR_NOINLINE static void route_linked(struct shard *shard, struct conn *conn, struct request *r,
                                       const struct conn_request *parsed) {
    enum linked linked = linked_keys_route(shard, r->command, r->argc, r->argv);
    if (linked == LINKED_NONE)
        route_key(shard, conn, r, parsed);
    else if (linked == LINKED_LOCAL)
        route_to(shard, conn, shard_of_key(shard->server, r->argv[r->command->keys[0].first]), r);
    else
        route_planned(shard, conn, r);
}

static void route_reply_error(struct shard *shard, struct conn *conn, const char *text) {
    struct resp_out out;
    buf_clear(&shard->scratch, REPLY_SCRATCH_KEEP_BYTES);
    resp_out_init(&out, &shard->scratch, conn->proto);
    resp_error(&out, bytes_cstr(text));
    route_reply(shard, conn, buf_span_all(&shard->scratch), 0);
}

void route_fail(struct shard *shard, struct conn *conn, const struct command *command, const char *text) {
    stats_record_failure(shard, command, bytes_cstr(text));
    route_reply_error(shard, conn, text);
}

/* Replies with `error`, which it takes, counts the command as rejected, and marks an open MULTI as aborted. */
static void route_reply_rejected(struct shard *shard, struct conn *conn, const struct command *command,
                                 struct buf *error) {
    multi_mark_aborted(conn);
    buf_put_char(error, '\0');
    stats_record_rejected(shard, command, bytes_cstr(error->ptr));
    route_reply_error(shard, conn, error->ptr);
    buf_deinit(error);
}

void route_reject(struct shard *shard, struct conn *conn, const struct command *command, struct buf *error) {
    if (command && command->id == COMMAND_EXEC) {
        if (!multi_discard(conn))
            multi_unwatch(conn);
        struct bytes why = buf_bytes(error);
        if (why.len > 4 && memcmp(why.ptr, "ERR ", 4) == 0)
            why = bytes_of(why.ptr + 4, why.len - 4);
        struct buf text;
        buf_init(&text);
        buf_printf(&text, "EXECABORT Transaction discarded because of: %.*s", (int)why.len, why.ptr);
        buf_deinit(error);
        *error = text;
    }
    route_reply_rejected(shard, conn, command, error);
}

void route_queue(struct shard *shard, struct conn *conn, const struct command *command,
                 const struct conn_request *parsed) {
    multi_queue(conn, command, parsed->argc, parsed->argv);
    route_reply(shard, conn, buf_span_plain(BYTES_LIT("+QUEUED\r\n")), 0);
}

/* Sends an admitted command where it runs, and records what the connection's later commands must wait for. */
static void route_send(struct shard *shard, struct conn *conn, struct request *r,
                       const struct conn_request *parsed) {
    if (UNLIKELY(r->command->flags & CMD_BLOCKING) && !(r->flags & REQUEST_FROM_PRIMARY) &&
        route_wait_holds_later(r)) {
        if (r->command->keyspec_count != 0)
            blocking_note_arrival(shard, conn);
        wake_index_add(shard, conn, r);
    }
    switch (r->command->scope) {
    case SCOPE_KEY:
        if (UNLIKELY(command_has(r->command, TRAIT_FOLLOWS_LINKS)))
            route_linked(shard, conn, r, parsed);
        else if (parsed->has_hash ? wake_index_may_need(shard->server, r->command, parsed->hash)
                                  : wake_index_may_wake(r->command))
            route_planned(shard, conn, r);
        else
            route_key(shard, conn, r, parsed);
        break;
    case SCOPE_SPLIT:
        if (r->slot_check != 0) /* all keys are in the slot of the first */
            route_key(shard, conn, r, parsed);
        else
            route_planned(shard, conn, r);
        break;
    case SCOPE_LEND: route_planned(shard, conn, r); break;
    case SCOPE_ALL:
        r->user = conn_user_get_id(conn); /* for acl_enforce_user_id on the other shards */
        route_all(shard, conn, r);
        break;
    case SCOPE_CONN: route_run_local(shard, conn, r); break;
    case SCOPE_SUBSCRIBERS: route_publish(shard, conn, r); break;
    case SCOPE_NODE: route_node(shard, conn, r); break;
    case SCOPE_MULTI: route_multi(shard, conn, r); break;
    }
    audience_note_routed(shard, conn, r);
    if (UNLIKELY(conn_is_before_wait_position(conn))) /* plan.sets_wait_position */
        solo_note_late(conn, parsed);
    if (route_wait_holds_later(r))
        conn->wait_position = conn->order.next;
    else if (lock_wait_is_unordered(r))
        conn->wait_position = shard_conn_of(conn)->route.run_wait_position = conn->order.next;
    if (turn_take_txn_limit(shard, conn) && conn->wait_position != conn->order.next)
        conn->wait_position = shard_conn_of(conn)->route.run_wait_position = conn->order.next;
    if (UNLIKELY(shard->engine.ops.on_event != NULL) && r->command->scope != SCOPE_SUBSCRIBERS)
        shard_conn_of(conn)->route.until[ROUTE_EMITS_EVENTS] = conn->order.next;
    if (UNLIKELY(conn->acl_user_id != 0) &&
        (r->command->group == GROUP_SCRIPTING || r->command->scope == SCOPE_MULTI))
        shard_conn_of(conn)->route.until[ROUTE_LOGS_DENIALS] = conn->order.next;
}

/* Replaces route_send for a command on search definitions that other nodes take part in. It is ordered (I3). */
ATTR_NOINLINE static void route_to_primaries(struct shard *shard, struct conn *conn, struct request *r) {
    route_open_ordered(shard, conn, r);
    conn->wait_position = conn->order.next;
    definitions_start(shard, r);
}

static inline struct request route_request_of(const struct conn *conn, const struct conn_request *parsed) {
    return (struct request){
        .command = parsed->command,
        .argv = parsed->argv,
        .argc = parsed->argc,
        .db = conn->db,
        .proto = conn->proto,
        .flags = conn->options.is_no_touch ? REQUEST_NO_TOUCH : 0,
        .user = conn->acl_user_id,
    };
}

/* Checks that this node or port serves the request. Returns GATE_REFUSE after replying with a redirection. A redirected
 * EXEC discards the transaction, but its error is not EXECABORT. */
static enum gate_verdict route_admit_here(struct shard *shard, struct conn *conn, struct request *r,
                                          uint32_t flags) {
    bool has_slots = shard->slots || conn->is_shard_port;
    const struct multi_batch *queued = multi_executed(conn, r->command);
    struct buf error;
    buf_init(&error);
    if (has_slots ? slot_check_admit(shard, conn, r, queued, flags, &error)
                  : admission_check_role(shard, conn, flags, &error))
        return GATE_RUN;
    struct gate_request request = {.command = r->command, .argc = r->argc, .argv = r->argv};
    if (route_wait_for_watch(conn, r->command, true) ||
        (!has_slots && gate_request_postpone(shard, conn, GATE_FOR_REDIRECT, &request))) {
        buf_deinit(&error);
        return GATE_WAIT;
    }
    if (queued != NULL)
        (void)multi_discard(conn);
    route_reply_rejected(shard, conn, r->command, &error);
    return GATE_REFUSE;
}

/* Makes all checks of admission (admission.h). Returns GATE_REFUSE after replying with the error, and GATE_WAIT after
 * suspending the connection. */
static enum gate_verdict route_admit(struct shard *shard, struct conn *conn,
                                     const struct conn_request *parsed, struct request *r) {
    struct buf error;
    buf_init(&error);
    if (admission_check_client(shard, conn, parsed, &error)) {
        enum gate_verdict verdict = GATE_RUN;
        if (UNLIKELY(shard->slots || conn->is_shard_port || conn->options.follows_redirects))
            verdict = route_admit_here(shard, conn, r, admission_redirect_flags(shard, conn, parsed));
        if (verdict != GATE_RUN || admission_check_server(shard, conn, parsed, &error))
            return verdict;
        if (!health_is_probe(r->command) && gate_disconnects(shard, r->command->flags))
            conn_close(conn, CONN_CLOSED_BY_KILL);
    }
    if (route_wait_for_watch(conn, r->command, true)) {
        buf_deinit(&error);
        return GATE_WAIT;
    }
    route_reject(shard, conn, r->command, &error);
    return GATE_REFUSE;
}

bool route_is_migrate(const struct conn *conn, const struct command *command) {
    if (UNLIKELY(command->id == COMMAND_MIGRATE))
        return !multi_should_queue(conn, command);
    return multi_executed(conn, command) && migration_is_migrate_exec(conn);
}

static bool route_changes_subscriptions(const struct conn *conn, const struct command *command) {
    return route_is_push(command) || (command->id == COMMAND_RESET && conn_is_subscribed(conn));
}

/* Returns true after suspending the connection, if the gate makes its command wait. */
static bool route_waits_at_gate(struct shard *shard, struct conn *conn, const struct conn_request *parsed) {
    const struct command *command = parsed->command;
    if (!conn_is_in_short_pipeline(conn))
        shard->host.window.pipeline->is_throttled = gate_request_has_backpressure(shard);
    struct gate_request request = route_wait_gate_request(shard, conn, parsed);
    request.added_flags |= route_changes_subscriptions(conn, command) ? CMD_PUBSUB : 0;
    request.queue = multi_executed(conn, command);
    request.ignores_moving_keys = multi_should_queue(conn, command) || route_is_migrate(conn, command);
    request.is_solo = solo_exempts(shard, conn, parsed);
    return gate_request_postpone(shard, conn, GATE_FOR_COMMAND, &request);
}

/* Returns true after suspending the connection, if its command would change a subscription while a transaction counts
 * the subscribers (publish_txn.h). */
static bool route_waits_for_publisher(struct shard *shard, struct conn *conn, const struct command *command) {
    return UNLIKELY(route_changes_subscriptions(conn, command)) && !multi_should_queue(conn, command) &&
           publish_txn_postpone(shard, conn);
}

/* Counts an accepted command and measures it for COMMANDLOG. */
static void route_count(struct shard *shard, struct conn *conn, struct request *r) {
    conn->activity.commands++;
    conn_usage_add(conn->usage, CONN_USAGE_COMMANDS, 1);
    if (LIKELY(conn->input.taken_bytes < shard->large_request_bytes && !conn->input.large_args))
        return;
    r->to = (struct reply_to){.conn = conn, .coordinator = (uint16_t)shard->index};
    commandlog_record(shard, COMMANDLOG_LARGE_REQUEST, r, stats_command_bytes(r->argc, r->argv), NULL);
}

/* True if the admitted command must stay in the input for now. The connection is resumed when that may have changed. */
static bool route_postpones(struct shard *shard, struct conn *conn, const struct conn_request *parsed) {
    /* The gate's waits come after admission, so that writes get MISCONF instead of waiting when the disk has
     * stalled. */
    if (UNLIKELY(!gate_is_open(shard)) && route_waits_at_gate(shard, conn, parsed))
        return true;
    if (!reply_order_is_idle(&conn->order) && route_wait_for_earlier(shard, conn, parsed, parsed->command)) {
        conn->wait_position = conn->order.next;
        return true;
    }
    return (UNLIKELY(busy_is_any(shard->server)) && busy_is_caller(shard->server, conn)) ||
           (route_is_migrate(conn, parsed->command) && migration_postpone_migrate(shard, conn, parsed));
}

/* The slow path, for any command in any state. Returns false if the command must stay in the input for now. Add each
 * new condition to route_allows_fast_path too (I4). */
ATTR_NOINLINE static bool route_slow_path(struct shard *shard, struct conn *conn,
                                          const struct conn_request *parsed) {
    if (UNLIKELY(shard->host.window.pipeline->is_retracted)) {
        conn_resume_soon(conn);
        return false;
    }
    if (UNLIKELY(!reply_has_capacity(conn)) || !turn_admit(shard, conn))
        return false;
    if (audience_postpone(shard, conn, parsed)) {
        route_stretch_note_intake_wait(shard, conn, parsed);
        return false;
    }
    if (route_wait_for_watch(conn, parsed->command, false))
        return false;
    if (UNLIKELY(memory_limits_is_any_set(shard)) && parsed->command &&
        admission_postpones_for_memory(shard, conn, parsed->command))
        return false;
    if (UNLIKELY(!parsed->command) && protocol_abuse_is_http(conn, parsed->argv[0]))
        return true;
    if (UNLIKELY(conn->order.head < shard_conn_of(conn)->route.until[ROUTE_LOGS_DENIALS]) &&
        admission_postpones_denial(shard, conn, parsed))
        return false;
    struct buf error;
    buf_init(&error);
    const struct command *command = parsed->command;
    struct request r = route_request_of(conn, parsed);
    r.charged_user = conn->usage->user_id;
    r.flags |= REQUEST_IS_TIMED;
    enum gate_verdict verdict = route_admit(shard, conn, parsed, &r);
    if (UNLIKELY(verdict != GATE_RUN))
        return verdict == GATE_REFUSE;
    if (route_postpones(shard, conn, parsed))
        return false;
    bool is_busy = busy_is_any(shard->server);
    if (UNLIKELY(is_busy) && route_wait_for_watch(conn, command, true))
        return false;
    bool is_refused = (UNLIKELY(is_busy) && script_busy_refuses(shard, &r, &error)) ||
                      route_stretch_refuses(conn, parsed, &error);
    if (!is_refused &&
        (route_waits_for_publisher(shard, conn, command) ||
         route_stretch_waits_for_server(shard, conn, parsed, &r, is_busy) ||
         route_stretch_postpone(shard, conn, parsed, &r) || solo_postpone_change(shard, conn, parsed)))
        return false;
    route_count(shard, conn, &r);
    if (is_refused) {
        route_reject(shard, conn, command, &error);
        return true;
    }
    if (UNLIKELY(multi_should_queue(conn, command))) {
        route_queue(shard, conn, command, parsed);
        return true;
    }
    if (UNLIKELY(atomic_load_explicit(&shard->server->stats->monitor_count, memory_order_relaxed)))
        multi_monitor(shard, conn, command, parsed->argc, parsed->argv);
    if (UNLIKELY(command->flags & CMD_ALLOW_BUSY) && command->scope == SCOPE_NODE &&
        shard->server->hooks->takes_busy_command(shard, conn, &r, is_busy))
        return true;
    if (UNLIKELY(shard_conn_of(conn)->can_receive_pushes))
        r.flags |= tracking_flag(conn, &r);
    r.flags |= event_order_flag(shard, conn);
    if (UNLIKELY(lock_wait_is_unordered(&r)) && route_stretch_keeps_place(conn, parsed))
        r.flags |= REQUEST_KEEPS_PLACE;
    if (command->scope != SCOPE_CONN)
        route_keep_together(shard, conn, parsed);
    if (definitions_takes_request(conn, &r))
        route_to_primaries(shard, conn, &r);
    else
        route_send(shard, conn, &r, parsed);
    return true;
}

/* The slow path for a connection with state that ends after one command. A MIGRATE job lasts for one command. So does
 * ASKING, or for the transaction that this command opens. */
static bool route_with_state(struct shard *shard, struct conn *conn, const struct conn_request *parsed) {
    migration_forget_finished(conn);
    if (!route_slow_path(shard, conn, parsed))
        return false;
    if (shard_conn_of(conn)->migrate_job != NULL)
        migration_note_routed(conn);
    shard_conn_of(conn)->is_asking &=
        shard_conn_of(conn)->is_queueing || (parsed->command && parsed->command->id == COMMAND_ASKING);
    return true;
}

/* True if route_slow_path would simply forward this connection's simple commands, given route_has_capacity. */
static bool route_allows_fast_path(const struct shard *shard, const struct conn *conn) {
    return admission_allows_fast_path(shard, conn) && !shard_conn_of(conn)->can_receive_pushes &&
           !busy_is_any(shard->server) && shard->engine.ops.on_event == NULL &&
           atomic_load_explicit(&shard->server->stats->monitor_count, memory_order_relaxed) == 0 &&
           (eviction_is_of_server(memory_limits_of(shard, conn->db)) ||
            memory_limits_allows_fast_path(memory_limits_of(shard, conn->db)));
}

/* The limits that must be checked per command: reply positions and memory. `previous` is NULL for the first command of
 * a run. Memory is checked again only after a write that has run here. One in a batch is checked by its owner. */
ATTR_HOT_INLINE bool route_has_capacity(struct shard *shard, const struct conn *conn,
                                        const struct command *previous) {
    return reply_has_capacity(conn) &&
           (!memory_limits_is_any_set(shard) ||
            (previous != NULL &&
             (!(previous->flags & CMD_WRITE) || shard_conn_of(conn)->route.iteration == shard->iteration)) ||
            memory_reclaim_allows_fast_path(memory_limits_of(shard, conn->db)));
}

/* For debug builds: true if the slow path would do what the fast path does (I4). In cluster mode the key's owner checks
 * the slot and the role. Another thread may just have changed a condition, which is not a disagreement. */
static inline bool route_slow_path_agrees(struct shard *shard, struct conn *conn,
                                          const struct conn_request *parsed) {
    const struct command *command = parsed->command;
    struct buf error = {0};
    bool agrees = admission_check_client(shard, conn, parsed, &error) &&
                  (shard->slots != NULL || admission_check_server(shard, conn, parsed, &error)) &&
                  !multi_should_queue(conn, command) && !route_wait_is_ordered(conn, command) &&
                  !tracking_mode(conn);
    buf_deinit(&error);
    return agrees || !route_allows_fast_path(shard, conn) || !route_has_capacity(shard, conn, NULL);
}

/* Routes simple commands, at least the first, for as long as there is capacity and the turn lasts. Returns their
 * number. */
ATTR_HOT_INLINE int route_simple(struct shard *shard, struct conn *conn, const struct conn_request *requests,
                                 int count, bool is_timed) {
    struct request r = route_request_of(conn, requests);
    r.charged_user = conn->usage->user_id;
    r.flags |= is_timed ? REQUEST_IS_TIMED : 0;
    route_keep_together(shard, conn, requests);
    const struct conn_request *parsed = requests;
    do {
        dcheck(route_slow_path_agrees(shard, conn, parsed)); /* I4 */
        r.command = parsed->command;
        r.argv = parsed->argv;
        r.argc = parsed->argc;
        r.hash = parsed->hash;
        if (UNLIKELY(shard->slots != NULL))
            r.slot_check =
                parsed->slot | (conn->options.is_readonly ? REQUEST_SLOT_READONLY : REQUEST_SLOT_PLAIN);
        conn->activity.last_command = r.command->fullname;
        conn->activity.commands++;
        if (!route_try_batch(shard, conn, parsed->owner, &r))
            route_execute(shard, conn, &r);
    } while (++parsed != requests + count && parsed->is_simple && LIKELY(!conn_is_closing(conn)) &&
             LIKELY(route_has_capacity(shard, conn, r.command)) &&
             (!is_timed || LIKELY(!cold_budget_may_suspend(shard, conn) && turn_may_continue(shard, conn))));
    conn_usage_add(conn->usage, CONN_USAGE_COMMANDS, (uint64_t)(parsed - requests));
    return (int)(parsed - requests);
}

/* The fast path for a window of commands with TRAIT_CONSTANT_COST, which are not charged to the turn one by one
 * (turn.h). */
ATTR_NOINLINE static int route_fast_path(struct shard *shard, struct conn *conn,
                                         const struct conn_request *requests, int count) {
    return route_simple(shard, conn, requests, count, false);
}

ATTR_NOINLINE static int route_timed_fast_path(struct shard *shard, struct conn *conn,
                                               const struct conn_request *requests, int count) {
    return turn_admit(shard, conn) ? route_simple(shard, conn, requests, count, true) : 0;
}

int route_commands(struct conn *conn, const struct conn_request *requests, int count) {
    struct shard *shard = conn->host->ctx;
    shard_assert_own_thread(shard); /* I5 */
    if ((writer_hold_has(shard, conn->id) && !route_wait_would_divide(conn, requests) &&
         writer_hold_suspend(shard, conn)) ||
        cold_budget_suspend(shard, conn))
        return 0;
    if (requests->is_simple && route_allows_fast_path(shard, conn) &&
        LIKELY(route_has_capacity(shard, conn, NULL)))
        return shard->host.window.is_timed ? route_timed_fast_path(shard, conn, requests, count)
                                           : route_fast_path(shard, conn, requests, count);
    bool is_routed = UNLIKELY(shard_conn_of(conn)->is_asking || shard_conn_of(conn)->migrate_job)
                         ? route_with_state(shard, conn, requests)
                         : route_slow_path(shard, conn, requests);
    if (UNLIKELY(!is_routed))
        turn_note_refusal(&shard_conn_of(conn)->turn, shard->host.window.pipeline);
    return is_routed ? 1 : 0;
}

static void route_from_primary(struct conn *conn, const struct conn_request *parsed, uint16_t flags) {
    struct shard *shard = conn->host->ctx;
    const struct command *command = parsed->command;
    conn->activity.last_command = command->fullname;
    conn->activity.commands++;
    if (multi_should_queue(conn, command)) {
        route_queue(shard, conn, command, parsed);
        return;
    }
    if (UNLIKELY(atomic_load_explicit(&shard->server->stats->monitor_count, memory_order_relaxed)))
        multi_monitor(shard, conn, command, parsed->argc, parsed->argv);
    struct request r = route_request_of(conn, parsed);
    r.flags |= REQUEST_FROM_PRIMARY | flags;
    route_send(shard, conn, &r, parsed);
}

void route_streamed(struct conn *conn, const struct conn_request *parsed) {
    route_from_primary(conn, parsed, REQUEST_IS_STREAMED);
}

bool route_replicated(struct conn *conn, const struct conn_request *parsed) {
    if (!reply_has_capacity(conn))
        return false;
    if (!parsed->is_simple && !reply_order_is_idle(&conn->order) &&
        route_wait_for_earlier(conn->host->ctx, conn, parsed, parsed->command)) {
        conn->wait_position = conn->order.next;
        return false;
    }
    route_from_primary(conn, parsed,
                       (turn_is_timed(conn, parsed) ? REQUEST_IS_TIMED : 0) |
                           event_order_flag(conn->host->ctx, conn));
    return true;
}
