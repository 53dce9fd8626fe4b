/* call.c: fills struct exec, runs the handler and accounts for it.
 *
 * A GET can reach its handler in many ways (plan.h). Each must count in INFO commandstats, appear in SLOWLOG and be
 * tracked for client-side caching alike. So all of them describe the command in a struct call, and this file does the
 * rest:
 *
 *   1. It builds the handler's struct exec. A nested command inherits the keys and the undo log of the outer one.
 *   2. It puts the request into the shard's run, and runs and times the handler.
 *   3. It records the statistics and the tracked keys, and appends the trailer to the reply of a fan-out's part.
 *
 *   I1  The caller holds the shard's baton.
 *   I2  A command is counted once, when it produces its reply. A call that blocks, defers or is retried is not counted
 *       here.
 *   I3  run.request is the request while its handler runs, and has its previous value afterwards, so calls can nest.
 *
 * call_run is inlined into its callers, which pass most of struct call as constants. The common path therefore pays
 * nothing for the other kinds of call. */
#include "shards/execute/command/call.h"

#include "core/base/keyhash.h"
#include "core/exec/command_counters.h"
#include "core/exec/lent.h"
#include "shards/pubsub/receipt.h"
#include "shards/pubsub/tracking.h"
#include "shards/request/gate/gate.h"
#include "shards/request/inflight/fanout.h"
#include "shards/request/inflight/fanout_clock.h"
#include "shards/request/inflight/key_list.h"
#include "shards/request/slots/slot_stats.h"
#include "shards/request/stats/stats.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/server.h"

/* The connection of a command that uses it, which includes a whole EXEC on the connection's shard; else NULL. */
static struct conn *conn_of(const struct shard *shard, const struct request *r) {
    bool is_exec = r->multi != NULL && r->to.coordinator == shard->index && !(r->flags & REQUEST_IS_PART);
    return r->command->scope == SCOPE_CONN || UNLIKELY(is_exec) ? r->to.conn : NULL;
}

/* Gives a nested command the context of the EXEC or script that runs it. */
static void inherit(struct exec *x, const struct exec *outer) {
    /* A rollback discards effects and events, but restores only the keys of write commands. */
    bool may_lose_effects = outer->undo != NULL && !(x->command->flags & CMD_WRITE);
    x->is_lazy_expiry_paused = outer->is_lazy_expiry_paused || may_lose_effects;
    x->is_nested = true;
    x->is_in_script = outer->command->group == GROUP_SCRIPTING;
    x->is_in_exec = !x->is_in_script;
    x->engines = outer->engines;
    x->lent = outer->lent;
    x->undo = outer->undo;
    x->omitted_sinks = outer->omitted_sinks;
    x->conn = outer->conn;
    if (x->out->buf == outer->out->buf) { /* part of the reply to EXEC */
        x->out->client = outer->out->client;
        x->out->begin = outer->out->begin;
    } else if (x->is_in_script) {
        x->out->client = &((struct shard *)outer->host)->script_client;
    }
}

/* True if the handler must not delete the expired keys that it meets. That is so during CLIENT PAUSE, and whenever the
 * DEL could not take its proper place in the logs, as while a write waits for a key. */
ATTR_HOT_INLINE bool call_pauses_expiry(const struct shard *shard, const struct call *call) {
    enum run_keys keys = call->is_plain ? RUN_KEYS_LOCAL : shard->run->keys;
    if (keys == RUN_KEYS_ALL) /* a read has no reservation for its effects */
        return !request_may_write(call->request) || gate_stops_lazy_expiry(shard);
    if (keys == RUN_KEYS_LENT || keys == RUN_KEYS_BORROWED) /* the owners have handled expiry */
        return false;
    return (!key_locks_is_empty(&shard->locks) &&
            (shard->run->holder != NULL || !key_locks_may_pass(&shard->locks, LOCK_PASS_READS))) ||
           gate_stops_lazy_expiry(shard);
}

ATTR_HOT_INLINE void call_fill(struct shard *shard, const struct call *call, struct exec *x) {
    const struct request *r = call->request;
    if (call->outer != NULL) {
        inherit(x, call->outer);
        return;
    }
    x->out->client = &shard->reply_client;
    x->first_key_hash = r->hash;
    x->conn = conn_of(shard, r);
    x->is_lazy_expiry_paused = call_pauses_expiry(shard, call);
    x->is_block_retry = call->retry_at_ms != NULL;
    const struct run *run = shard->run;
    if (call->is_plain || run->keys == RUN_KEYS_LOCAL)
        return;
    /* A global transaction cannot block or defer, but a client that it tries to serve may stay blocked. */
    x->is_nested = run->keys == RUN_KEYS_ALL && !x->is_block_retry;
    x->engines = run->keys == RUN_KEYS_ALL ? run->engines : NULL;
    x->lent = run->keys != RUN_KEYS_ALL ? run->lent : NULL;
    x->undo = run->keys == RUN_KEYS_BORROWED ? run->undo : NULL;
}

enum { CALL_RARE_FLAGS = REQUEST_NO_TOUCH | REQUEST_FROM_PRIMARY | REQUEST_MAY_RETRY };

ATTR_HOT_INLINE void call_apply_flags(struct exec *x, const struct request *r, struct exec_part *part) {
    unsigned flags = r->flags;
    if (flags & REQUEST_IS_PART) {
        bool has_one_clock = x->is_nested || r->to.fanout == NULL;
        *part = has_one_clock
                    ? (struct exec_part){.now_ms = x->engine->now_ms}
                    : (struct exec_part){.agree = fanout_clock_agree, .ctx = &r->to.fanout->agreed_ms};
        x->part = part;
    }
    if (!(flags & CALL_RARE_FLAGS))
        return;
    x->is_no_touch = flags & REQUEST_NO_TOUCH;
    x->is_from_primary = flags & REQUEST_FROM_PRIMARY;
    x->may_retry = flags & REQUEST_MAY_RETRY;
    x->is_streamed = flags & REQUEST_IS_STREAMED;
    if (x->is_from_primary)
        x->out->client = NULL;
}

/* Records the keys that a tracking client has read, so that it is told when they change. A lent key is recorded by its
 * owner, when the key returns. */
ATTR_NOINLINE static void track(const struct shard *shard, const struct request *r, const struct exec *x) {
    if (!tracking_is_read(r->command)) /* nested commands record their own reads */
        return;
    struct key_list keys;
    key_list_init(&keys);
    key_list_add_command(&keys, shard->server, r->command, r->argc, r->argv, r->db);
    for (const struct key_ref *key = keys.items; key != NULL && key < keys.items + keys.count; key++) {
        struct lent_key *lent = x->lent != NULL ? lent_set_find(x->lent, key->db, key->name) : NULL;
        if (lent != NULL)
            lent->uses.is_read_last = true;
        else if (x->engines != NULL || key->owner == shard->index)
            tracking_note_key(shard->server->shards[key->owner], tracking_reader(r), key->name,
                              keyhash_hash(key->name, shard->engine.hash_seed));
    }
    key_list_deinit(&keys);
}

ATTR_HOT_INLINE enum call_result call_result_of(const struct exec *x) {
    if (LIKELY(!x->is_deferred && !x->needs_retry))
        return CALL_DONE;
    if (x->needs_retry)
        return CALL_RETRY;
    return x->is_waiting ? CALL_BLOCKED : CALL_DEFERRED;
}

/* Completes the reply of one part of a fan-out with the trailer of fanout_clock.h. */
ATTR_HOT_INLINE void call_end_part(struct shard *shard, const struct request *r, const struct exec *x,
                                   uint64_t ticks) {
    fanout_clock_append(x->part, ticks, x->out->buf);
    /* Only the error of part 0 counts. */
    if (UNLIKELY(x->out->errors != 0) && r->to.part != 0 && r->command->scope != SCOPE_MULTI)
        shard->engine.counters[COUNTER_error_replies] -= x->out->errors;
}

/* Does all of call_run but the slot statistics. */
ATTR_HOT_INLINE enum call_result call_handler(struct shard *shard, const struct call *call) {
    const struct request *r = call->request;
    struct resp_out out;
    struct exec_part part;
    resp_out_init(&out, call->reply, r->proto);
    size_t reply_at = out.begin;
    struct exec x = {.engine = &shard->engine,
                     .command = r->command,
                     .argc = r->argc,
                     .argv = r->argv,
                     .out = &out,
                     .db = r->db,
                     .host = shard};
    call_fill(shard, call, &x);
    if (UNLIKELY(r->flags & (REQUEST_IS_PART | CALL_RARE_FLAGS)))
        call_apply_flags(&x, r, &part);
    dcheck(!call->is_plain || shard->run->request == NULL);
    const struct request *previous = call->is_plain ? NULL : shard->run->request;
    shard->run->request = r;
    x.begun_ticks = call->outer != NULL ? cycles_now() : shard->ticks;
    if (call->is_plain)
        exec_run_in_ram(&x);
    else
        exec_run(&x);
    uint64_t ended = cycles_now();
    if (call->outer == NULL)
        shard->ticks = ended;
    enum call_result result = call_result_of(&x);
    uint64_t ticks = ended - x.begun_ticks;
    /* I2: a call that ends later is counted then, by its next run, its timeout or deferred_reply. */
    if (LIKELY(result == CALL_DONE)) {
        bool is_in_script = call->outer != NULL && call->outer->command->group == GROUP_SCRIPTING;
        struct stats_undo *undo = call->is_plain ? NULL : shard->run->stats_undo;
        stats_record_call(shard, r, &out,
                          (struct stats_call){undo, ticks, reply_at, is_in_script, call->outer != NULL});
    } else if (result != CALL_DEFERRED &&
               call->outer == NULL) { /* a deferred call reports this time itself */
        stats_record_time(shard, r, ticks);
    }
    if (UNLIKELY(r->flags & (REQUEST_TRACK | REQUEST_IS_PART))) {
        if ((r->flags & REQUEST_TRACK) && result != CALL_RETRY)
            track(shard, r, &x);
        if ((r->flags & REQUEST_IS_PART) && result == CALL_DONE)
            call_end_part(shard, r, &x, ticks);
    }
    if (receipt_has_keys(shard->receipts) && (result == CALL_DONE || result == CALL_DEFERRED))
        receipt_check_reply(shard, r);
    shard->run->request = previous; /* I3 */
    if (call->is_oom_out != NULL && UNLIKELY(out.error_code[0] != '\0') && strcmp(out.error_code, "OOM") == 0)
        *call->is_oom_out = true;
    if (call->db != NULL)
        *call->db = x.db;
    if (call->retry_at_ms != NULL && result == CALL_BLOCKED)
        *call->retry_at_ms = x.block_retry_at_ms;
    return result;
}

/* Runs the call and adds it to CLUSTER SLOT-STATS. The input of a request that runs several times counts only once. */
ATTR_NOINLINE static enum call_result run_in_slot(struct shard *shard, const struct call *call) {
    uint64_t begun = shard->ticks;
    uint64_t in_bytes = call->retry_at_ms == NULL ? slot_stats_request_bytes(call->request) : 0;
    size_t before = buf_size(call->reply);
    enum call_result result = call_handler(shard, call);
    struct slot_counters amounts = {shard->ticks - begun, result == CALL_RETRY ? 0 : in_bytes,
                                    buf_size(call->reply) - before};
    slot_stats_record(shard, call->request, amounts);
    return result;
}

ATTR_LINK_INLINE enum call_result call_run(struct shard *shard, const struct call *call) {
    shard_assert_baton(shard); /* I1 */
    /* The copy is made field by field, so that the caller's struct need not exist in memory. */
    if (call->outer == NULL && UNLIKELY(call->request->slot_check != 0) && slot_stats_is_on(shard))
        return run_in_slot(shard, &(struct call){call->request, call->reply, NULL, call->db,
                                                 call->retry_at_ms, NULL, false});
    return call_handler(shard, call);
}
