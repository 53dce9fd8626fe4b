/* execute.c: runs a request on a shard's engine.
 *
 * While no key is locked, which is the normal case, locking costs one comparison. A request for a lent key waits in
 * that key's queue. A request that may access undeclared keys waits as a barrier if any key is locked (ADR 10). */
#include "shards/txn/execute.h"

#include "cluster/replication/repl_log.h"
#include "core/base/keyhash.h"
#include "shards/blocking/wait_queue.h"
#include "shards/durability/aof.h"
#include "shards/memory/eviction.h"
#include "shards/pubsub/tracking.h"
#include "shards/request/fanout_clock.h"
#include "shards/request/request_keys.h"
#include "shards/runtime/callback.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/server.h"
#include "shards/runtime/shard.h"
#include "shards/slots/slot_check.h"
#include "shards/slots/slot_stats.h"
#include "shards/stats/stats.h"
#include "shards/suspend/client_pause.h"
#include "shards/txn/lock_wait.h"
#include "shards/txn/txn_lend.h"
#include "shards/txn/txn_one_phase.h"
#include "shards/txn/txn_pop.h"
#include "shards/txn/txn_retry.h"
#include "shards/txn/watch.h"

enum { EXECUTE_TXN_STEP_FLAGS = REQUEST_LEND | REQUEST_CALLBACK | REQUEST_SHARES_CLOCK };
enum { EXECUTE_HASHES = 64 };

/* Must the request wait for a lent key? */
static bool execute_must_wait(struct shard *shard, const struct request *r) {
    if (request_has_undeclared_keys(shard, r))
        return true;
    if (r->command->scope ==
        SCOPE_NODE) /* FUNCTION DELETE must not overtake a snapshot or a global transaction */
        return (r->command->flags & CMD_WRITE) != 0;
    bool has_keys = r->command->keyspec_count != 0 || r->command->scope == SCOPE_SUBSCRIBERS;
    if (!has_keys && r->command->id != COMMAND_EXEC)
        return false;
    uint64_t hashes[EXECUTE_HASHES];
    unsigned count = request_key_hashes(shard, r, hashes, EXECUTE_HASHES);
    if (count > EXECUTE_HASHES)
        return true;
    for (unsigned i = 0; i < count; i++)
        if (key_locks_is_locked(&shard->locks, hashes[i]))
            return true;
    return false;
}

/* Returns the connection for commands that use it, including a whole EXEC on the connection's shard; else NULL. */
static struct conn *execute_conn(const struct shard *shard, const struct request *r) {
    bool is_exec =
        r->command->id == COMMAND_EXEC && r->to.coordinator == shard->index && !(r->flags & REQUEST_IS_PART);
    return r->command->scope == SCOPE_CONN || UNLIKELY(is_exec) ? r->to.conn : NULL;
}

static bool execute_now(struct shard *shard, const struct request *r, struct buf *out, uint64_t *lsn_out) {
    struct resp_out reply;
    struct exec_part part = {0};
    shard_reply_init(shard, r, &reply, out);
    struct exec x = shard_exec(shard, r, &reply);
    x.first_key_hash = r->hash;
    x.is_lazy_expiry_paused = !key_locks_is_empty(&shard->locks) || shard->pause->until_ms != 0;
    x.part = r->flags & REQUEST_IS_PART ? &part : NULL;
    x.conn = execute_conn(shard, r);
    const struct request *outer = shard->current;
    shard->current = r;
    uint64_t begun = shard->ticks;
    int64_t begun_us = shard->engine.now_us;
    bool is_logged = shard->aof && request_may_write(r);
    if (UNLIKELY(is_logged))
        aof_begin(shard, r);
    repl_log_next_request(shard->repl_log);
    if (UNLIKELY(r->flags & REQUEST_ONE_KEY))
        txn_pop_run(&x, r);
    else
        exec_run(&x);
    repl_log_next_request(shard->repl_log);
    shard->ticks = cycles_now();
    if (LIKELY(!x.is_waiting && !x.needs_retry && !x.is_gathering))
        stats_record_execution(shard, r, &reply, shard->ticks - begun, !x.is_deferred);
    if (UNLIKELY(x.needs_retry))
        txn_retry(shard, r);
    bool has_woken = wait_queue_is_due(shard->wait_queue);
    if (UNLIKELY(has_woken)) {
        shard_advance_clock(shard, begun_us, shard->ticks - begun);
        wait_queue_serve(shard, r->aof_slot != NULL);
    }
    *lsn_out = UNLIKELY(shard->aof != NULL) ? aof_end(shard, r) : 0;
    if (UNLIKELY(has_woken))
        wait_queue_send_replies(shard, *lsn_out);
    if (UNLIKELY(r->flags & REQUEST_TRACK))
        tracking_note_read(shard, r);
    shard->current = outer;
    if (UNLIKELY(r->flags & REQUEST_IS_PART) && !x.is_deferred) {
        fanout_clock_append(&part, shard->engine.now_ms, out);
        if (r->to.part != 0 && r->command->scope != SCOPE_MULTI) /* the client gets one error */
            shard->engine.stats.errors -= reply.errors;
    }
    return !x.is_deferred && !x.needs_retry;
}

bool execute_check_slot(struct shard *shard, const struct request *r, struct resp_out *reply) {
    if (slot_check_allows(shard, r, reply))
        return true;
    if (r->command->id != COMMAND_EXEC)
        return false;
    struct multi_batch *batch = multi_batch_of(r->argc, r->argv);
    for (unsigned i = 0; i < batch->watched.count; i++) {
        const struct key_ref *key = &batch->watched.items[i];
        (void)watch_take(shard->server->shards[key->owner], batch->watcher, key->db, key->name,
                         keyhash_hash(key->name, shard->engine.hash_seed));
    }
    multi_batch_free(batch);
    return false;
}

/* execute_now with the slot check and slot statistics. */
ATTR_NOINLINE static bool execute_in_slot(struct shard *shard, const struct request *r, struct buf *out,
                                          uint64_t *lsn_out) {
    struct resp_out reply;
    resp_out_init(&reply, out, r->proto);
    if (!execute_check_slot(shard, r, &reply)) {
        if (r->aof_slot)
            (void)aof_slot_fill(shard, r->aof_slot);
        /* After ASK the client writes to the other node, so the deletion of the key here must survive a crash. */
        *lsn_out = shard->aof ? aof_read_all_lsn(shard) : 0;
        if (*lsn_out)
            aof_request_commit_notice(shard, r->to.coordinator);
        return true;
    }
    uint64_t begun = shard->ticks;
    uint64_t in_bytes = slot_stats_request_bytes(shard, r);
    size_t before = buf_size(out);
    bool is_answered = execute_now(shard, r, out, lsn_out);
    slot_stats_record(shard, r,
                      (struct slot_counters){shard->ticks - begun, in_bytes, buf_size(out) - before});
    return is_answered;
}

ATTR_LINK_INLINE bool execute_request_unlocked(struct shard *shard, const struct request *r, struct buf *out,
                                               uint64_t *lsn_out) {
    if (UNLIKELY(slot_check_is_needed(shard, r)))
        return execute_in_slot(shard, r, out, lsn_out);
    return execute_now(shard, r, out, lsn_out);
}

bool execute_check_maxmemory(struct shard *shard, const struct request *r, struct buf *out) {
    bool has_waited = r->to.coordinator != shard->index || shard->running.message || shard->holder;
    if (has_waited && r->command->id == COMMAND_EXEC && request_may_write(r))
        (void)eviction_free_memory(shard); /* only admission can refuse a transaction */
    if (!(r->command->flags & CMD_DENYOOM) || !has_waited || eviction_free_memory(shard) || r->to.fanout ||
        (r->flags & REQUEST_FROM_PRIMARY))
        return true;
    struct resp_out reply;
    resp_out_init(&reply, out, r->proto);
    resp_err(&reply, REPLY_ERR_OOM);
    stats_record_rejected(shard, r->command, reply_err_text(REPLY_ERR_OOM));
    return false;
}

/* Handles a step of a cross-shard transaction. Returns true if it is to be run like any other request. */
ATTR_NOINLINE static bool execute_txn_step(struct shard *shard, const struct request *r) {
    if (r->flags & REQUEST_SHARES_CLOCK)
        return txn_one_phase_admit(shard, r,
                                   !key_locks_is_empty(&shard->locks) && execute_must_wait(shard, r));
    if (r->flags & REQUEST_LEND)
        txn_lend_keys(shard, r);
    else
        callback_run(shard, r);
    return false;
}

ATTR_NOINLINE static bool execute_within_limit(struct shard *shard, const struct request *r, struct buf *out,
                                               uint64_t *lsn_out) {
    return !execute_check_maxmemory(shard, r, out) || execute_request_unlocked(shard, r, out, lsn_out);
}

static inline bool execute_admitted(struct shard *shard, const struct request *r, struct buf *out,
                                    uint64_t *lsn_out) {
    if (UNLIKELY(shard->engine.config->maxmemory != 0))
        return execute_within_limit(shard, r, out, lsn_out);
    return execute_request_unlocked(shard, r, out, lsn_out);
}

ATTR_NOINLINE static bool execute_beside_txns(struct shard *shard, const struct request *r, struct buf *out,
                                              uint64_t *lsn_out) {
    if ((r->flags & EXECUTE_TXN_STEP_FLAGS) && !execute_txn_step(shard, r))
        return false;
    if (!key_locks_is_empty(&shard->locks) && execute_must_wait(shard, r)) {
        lock_wait_begin(shard, r);
        return false;
    }
    return execute_admitted(shard, r, out, lsn_out);
}

/* Every branch is a tail call, so that the common path saves no registers. */
bool execute_request(struct shard *shard, const struct request *r, struct buf *out, uint64_t *lsn_out) {
    *lsn_out = 0;
    if (UNLIKELY((r->flags & EXECUTE_TXN_STEP_FLAGS) || !key_locks_is_empty(&shard->locks)))
        return execute_beside_txns(shard, r, out, lsn_out);
    return execute_admitted(shard, r, out, lsn_out);
}
