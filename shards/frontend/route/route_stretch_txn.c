/* route_stretch_txn.c: collects the commands of a stretch, and hands out their replies.
 *
 *   I1  A command is collected only if it would be admitted now, and needs nothing of its connection. So no error of
 *       admission arises in the transaction, but for an OOM error that is known already.
 *   I2  The connection routes nothing until the transaction's reply has come, so its reply positions follow that of
 *       the transaction. */
#include "shards/frontend/route/route_stretch_txn.h"

#include "core/base/mem.h"
#include "shards/execute/acl/acl_enforce.h"
#include "shards/execute/command/txn_counters.h"
#include "shards/execute/multi/multi.h"
#include "shards/execute/owner/txn_retry.h"
#include "shards/execute/scripts/script_wait.h"
#include "shards/frontend/route/admission.h"
#include "shards/frontend/route/pipeline_reader.h"
#include "shards/frontend/route/route.h"
#include "shards/frontend/route/route_stretch.h"
#include "shards/frontend/route/route_wait.h"
#include "shards/request/gate/gate.h"
#include "shards/request/inflight/multi_batch.h"
#include "shards/request/inflight/reply.h"
#include "shards/request/slots/slot_check.h"
#include "shards/request/slots/slot_stats.h"
#include "shards/request/stats/stats.h"
#include "shards/runtime/server.h"
#include "shards/storage/memory/memory_limits.h"

struct stretch_txn {
    struct reply_taker taker;
    struct multi_batch *batch;
    bool may_write;                    /* a command of the batch does */
    struct DYNARRAY(uint64_t) offsets; /* the input offset after each command */
};

static void stretch_txn_free(struct stretch_txn *txn) {
    multi_batch_free(txn->batch);
    DYNARRAY_DEINIT(&txn->offsets);
    mem_free(txn);
}

/* ---- the replies ---- */

/* Takes the commands that have run from the input, and counts them. */
static void stretch_txn_consume(struct shard *shard, struct conn *conn, const struct stretch_txn *txn) {
    const struct multi_batch *batch = txn->batch;
    unsigned count = batch->run_count;
    if (!conn->close_asap)
        conn_skip_input(conn, txn->offsets.items[count - 1]);
    conn->activity.commands += count;
    conn->activity.last_command = batch->items[count - 1].command->fullname;
    conn_usage_add(conn->usage, CONN_USAGE_COMMANDS, count);
    shard->engine.counters[COUNTER_pipeline_transactions]++;
    route_stretch_forget(conn);
    if (count != batch->count)
        turn_note_slow(shard, &shard_conn_of(conn)->turn);
}

/* Gives each command that has run its element of the array. Each gets a position of its own, because a failed commit
 * replaces the reply in a position with one error. */
static void stretch_txn_deliver(struct shard *shard, struct conn *conn, const struct multi_batch *batch,
                                struct buf_span array, const struct reply_source *sources,
                                unsigned source_count) {
    uint64_t position = conn->order.next - 1; /* I2 */
    for (unsigned i = 1; i < batch->run_count; i++)
        (void)reply_order_open(&conn->order, false);
    conn->in_flight += batch->run_count - 1;
    conn->wait_position = conn->order.next;
    const char *text = memchr(array.text.ptr, '\n', array.text.len);
    must(text != NULL);
    text++;
    for (unsigned i = 0; i < batch->run_count; i++) {
        struct buf_span element = {bytes_of(text, batch->items[i].reply_bytes), array.source};
        text += element.text.len;
        must(text <= array.text.ptr + array.text.len);
        reply_deliver_merged(shard, conn, position + i, element, sources, source_count);
    }
}

/* The commands will run in a solo. A script that has been killed must not start again. */
static void stretch_txn_give_up(struct conn *conn, const struct stretch_txn *txn) {
    struct shard_conn_route *route = &shard_conn_of(conn)->route;
    route->stretch.needs_solo = true;
    for (unsigned i = 0; i < txn->batch->count; i++)
        if (txn->batch->items[i].is_killed)
            route->killed_offset = txn->offsets.items[i];
}

/* reply_taker.take */
static void stretch_txn_take_reply(struct shard *shard, struct conn *conn, struct buf_span reply,
                                   const struct reply_source *sources, unsigned source_count) {
    struct stretch_txn *txn = CONTAINER_OF(shard_conn_of(conn)->reply_taker, struct stretch_txn, taker);
    shard_conn_of(conn)->reply_taker = NULL;
    if (txn->batch->run_count == 0) {
        stretch_txn_give_up(conn, txn);
        reply_deliver_merged(shard, conn, conn->order.next - 1, buf_span_plain(BYTES_NONE), NULL, 0);
    } else {
        stretch_txn_consume(shard, conn, txn);
        if (buf_span_has_gap(reply)) /* it has exceeded the output limit, which closes the connection */
            reply_deliver_merged(shard, conn, conn->order.next - 1, reply, sources, source_count);
        else
            stretch_txn_deliver(shard, conn, txn->batch, reply, sources, source_count);
    }
    stretch_txn_free(txn);
}

/* ---- the commands ---- */

/* False if the connection or the server needs something done for each single command. */
static bool stretch_txn_is_possible(const struct shard *shard, const struct conn *conn) {
    const struct shard_conn *state = shard_conn_of(conn);
    return txn_retry_is_possible(shard) && gate_is_open(shard) && !state->is_queueing && !state->is_asking &&
           !state->can_receive_pushes && state->migrate_job == NULL && !conn->is_monitor &&
           conn->reply_mode == CONN_REPLY_ON && conn->input.large_args == NULL &&
           shard->large_request_bytes > CONN_SHORT_PIPELINE_BYTES &&
           atomic_load_explicit(&shard->server->stats->monitor_count, memory_order_relaxed) == 0;
}

/* True if the command does in a transaction what it does alone. */
static bool stretch_txn_suits(const struct request *r) {
    const struct command *command = r->command;
    if ((command->flags & (CMD_ADMIN | CMD_NO_MULTI)) ||
        command_has(command, TRAIT_WAITS_UNORDERED | TRAIT_USES_FIELDSET))
        return false;
    switch (command->scope) {
    case SCOPE_KEY:
    case SCOPE_SPLIT:
    case SCOPE_LEND: return !route_wait_holds_later(r);
    case SCOPE_SUBSCRIBERS: return true;
    case SCOPE_CONN:
        return command->attempt == ATTEMPT_REPEATS && multi_action_of(command) == MULTI_NO_ACTION;
    case SCOPE_ALL:
    case SCOPE_NODE:
    case SCOPE_MULTI: break;
    }
    return false;
}

/* Returns the OOM error of a command that a full server refuses, if no earlier one of the stretch can make room. */
static const struct reply_err *stretch_txn_find_refusal(struct shard *shard, const struct stretch_txn *txn,
                                                        const struct request *r) {
    if (LIKELY(!memory_limits_is_any_set(shard)) || txn->may_write)
        return NULL;
    return memory_limits_refusal(shard, r->db, r->command->flags);
}

/* I1, but for a command that `is_refused` for lack of memory. Sets r->slot_check. */
static bool stretch_txn_admits(struct shard *shard, struct conn *conn, const struct conn_request *p,
                               struct request *r, bool is_refused) {
    struct acl_request call = {ACL_CONTEXT_TOPLEVEL, p->command, p->argc, p->argv, conn->db};
    if (!acl_enforce_would_admit(shard, conn->acl_user_id, &call))
        return false;
    struct buf error = {};
    bool is_admitted = true;
    if (shard->slots != NULL || conn->is_shard_port)
        is_admitted =
            slot_check_admit(shard, conn, r, NULL, admission_redirect_flags(shard, conn, p), &error);
    else if (conn->options.follows_redirects)
        is_admitted = admission_check_role(shard, conn, admission_redirect_flags(shard, conn, p), &error);
    is_admitted = is_admitted && (is_refused || admission_check_server(shard, conn, p, &error));
    buf_deinit(&error);
    return is_admitted;
}

static bool stretch_txn_add(struct shard *shard, struct conn *conn, struct stretch_txn *txn,
                            const struct conn_request *p) {
    struct request r = {.command = p->command, .argc = p->argc, .argv = p->argv, .db = conn->db};
    if (p->command == NULL || !command_arity_ok(p->command, p->argc) || !stretch_txn_suits(&r))
        return false;
    const struct reply_err *refusal = stretch_txn_find_refusal(shard, txn, &r);
    if (!stretch_txn_admits(shard, conn, p, &r, refusal != NULL))
        return false;
    txn->may_write |= refusal == NULL && command_may_write(p->command);
    struct multi_batch *batch = txn->batch;
    multi_batch_add(batch, p->command, p->argc, p->argv, NULL);
    batch->items[batch->count - 1].slot_check = r.slot_check;
    batch->items[batch->count - 1].is_refused = refusal != NULL;
    if (refusal != NULL)
        batch->oom_error = refusal;
    batch->has_several_slots |= r.slot_check != 0 && r.slot_check != batch->items[0].slot_check;
    DYNARRAY_PUSH(&txn->offsets, conn_input_offset_after(conn, p));
    return true;
}

/* Returns false if a command of the stretch cannot be added. */
static bool stretch_txn_collect(struct shard *shard, struct conn *conn, struct stretch_txn *txn,
                                const struct conn_request *first) {
    uint64_t last_offset = shard_conn_of(conn)->route.stretch.last_offset;
    struct pipeline_reader reader;
    pipeline_reader_init(&reader, conn, first);
    bool is_complete = false;
    for (const struct conn_request *p;
         !is_complete && (p = pipeline_reader_next(&reader)) != NULL && stretch_txn_add(shard, conn, txn, p);)
        is_complete = conn_input_offset_after(conn, p) >= last_offset;
    pipeline_reader_deinit(&reader);
    return is_complete && !(txn->batch->has_several_slots && slot_stats_is_on(shard));
}

bool route_stretch_txn_begin(struct shard *shard, struct conn *conn, const struct conn_request *parsed,
                             const struct request *request) {
    if (!stretch_txn_is_possible(shard, conn))
        return false;
    struct stretch_txn *txn = mem_zalloc_uncounted(sizeof *txn);
    struct multi_batch *batch = txn->batch = multi_batch_new();
    txn->taker.take = stretch_txn_take_reply;
    batch->db = conn->db;
    batch->is_pipeline = true;
    batch->has_few_commands = shard_conn_of(conn)->route.stretch.has_few_commands;
    if (!stretch_txn_collect(shard, conn, txn, parsed)) {
        stretch_txn_free(txn);
        return false;
    }
    struct request r = multi_request_of(batch, request);
    r.slot_check = batch->has_several_slots ? 0 : batch->items[0].slot_check;
    bool is_postponed = script_wait_postpone(shard, conn, &r, false);
    if (is_postponed || !route_planned_pipeline(shard, conn, &r)) {
        stretch_txn_free(txn);
        return is_postponed;
    }
    shard_conn_of(conn)->reply_taker = &txn->taker;
    conn->wait_position = conn->order.next; /* I2 */
    return true;
}
