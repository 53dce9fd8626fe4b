/* execute.c: runs a request on a shard's engine. Read this file first.
 *
 * Every request that needs only this shard comes through execute_request, whether it is local, from a batch, or one
 * part of a fan-out. While no key is locked, which is the normal case, it runs at once and locking costs one
 * comparison.
 *
 * A key's *owner* is the shard that holds it. A request's *coordinator* is the shard that holds the client's
 * connection. The coordinator has already *admitted* the request: it has checked the arity, the permissions and
 * maxmemory. Other files explain the baton and visits (baton.h), multicasts and the serial order (delivery.h), and log
 * sequence numbers, or LSNs (commit.c).
 *
 * Requests that need several shards at once (plan.h) lock keys (key_locks.h), and so make other requests wait. Suppose
 * `RENAME a b` has lent `a` to its coordinator, and three requests then arrive on the owner of `a`:
 *
 *   GET a      waits in the queue of `a` (lock_wait.h), and replies later
 *   GET x      runs at once, although it arrived later
 *   DBSIZE     may use keys that it does not name, so it waits for the shard lock, which covers all keys
 *
 *   execute_request --> locked or cold? --yes--> lock_wait_begin ... execute_request_unlocked
 *                           | no                                               |
 *                           v                                                  |
 *                     maxmemory, slot  <---------------------------------------+
 *                           v
 *                     commit_begin, call_run, wait_queue_serve, commit_end
 *
 *   I1  A request runs only when no other request holds a lock that it needs.
 *   I2  Requests that use the same key run in the order of their arrival, apart from the exceptions in lock_wait.h and
 *       incremental.c.
 *   I3  The blocked clients that a request wakes are served before any later request (wait_queue.h). */
#include "shards/execute/owner/execute.h"

#include "core/base/keyhash.h"
#include "core/command/command_id.h"
#include "core/config/sections/memory.h"
#include "core/exec/databases.h"
#include "shards/execute/blocking/blocking.h"
#include "shards/execute/blocking/txn_serve.h"
#include "shards/execute/blocking/wait_queue.h"
#include "shards/execute/blocking/wake_index.h"
#include "shards/execute/command/call.h"
#include "shards/execute/command/commit_command.h"
#include "shards/execute/owner/keys.h"
#include "shards/execute/owner/lock_wait.h"
#include "shards/execute/owner/txn_one_phase.h"
#include "shards/execute/owner/txn_retry.h"
#include "shards/execute/owner/watch.h"
#include "shards/pubsub/receipt.h"
#include "shards/request/commit/effect_log.h"
#include "shards/request/inflight/request_keys.h"
#include "shards/request/slots/slot_check.h"
#include "shards/request/stats/stats.h"
#include "shards/runtime/server.h"
#include "shards/runtime/shard.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/memory_limits.h"

enum { EXECUTE_HASHES = 64 };

/* True if the request must wait for a lock (I1). */
static bool execute_must_wait(struct shard *shard, const struct request *r) {
    if (lock_wait_needs_shard_lock(shard, r, false))
        return !key_locks_may_pass(&shard->locks, lock_wait_passing(r));
    /* FUNCTION DELETE must not overtake a snapshot or a global transaction, nor ACL SETUSER interrupt one. */
    if (r->command->scope == SCOPE_NODE)
        return (r->command->flags & CMD_WRITE) || r->command->parent == COMMAND_ACL;
    bool has_keys = r->command->keyspec_count != 0 || r->command->scope == SCOPE_SUBSCRIBERS;
    if (!has_keys && r->multi == NULL)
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

ATTR_NOINLINE static void execute_serve_woken(struct shard *shard, const struct request *r) {
    shard_update_clock(shard);
    uint64_t receipts = receipt_count(shard->receipts);
    struct run run;
    run_enter(&shard->run, &run);
    run.waker = r->to.conn != NULL ? shard_cause_of(&r->to) : (struct push_cause){};
    run.is_waker_pipelined = r->flags & REQUEST_IS_PIPELINED;
    wait_queue_serve_after(shard, r);
    run_leave(&shard->run, &run);
    if (receipt_count(shard->receipts) != receipts) /* the served clients have caused pushes */
        receipt_hold_reply(shard, r);
}

/* Runs the call, and then serves the blocked clients that it has woken (I3). Outputs the LSN that the reply depends on
 * (commit.h). Returns true if the reply was appended. */
ATTR_HOT_INLINE bool execute_call(struct shard *shard, const struct call *call, uint64_t *lsn_out) {
    const struct request *r = call->request;
    dcheck(shard->run->keys == RUN_KEYS_LOCAL);
    if (UNLIKELY(r->flags & REQUEST_IS_STREAMED) && wait_queue_has_pending(shard->wait_queue))
        wait_queue_serve_before(shard, r);
    if (UNLIKELY(shard->has_lsns))
        commit_begin(shard, r);
    effect_log_next_request(shard);
    enum call_result result = call_run(shard, call);
    effect_log_next_request(shard);
    if (UNLIKELY(result == CALL_RETRY))
        txn_retry(shard, r);
    bool has_woken = wait_queue_is_due(shard->wait_queue);
    if (UNLIKELY(has_woken))
        execute_serve_woken(shard, r);
    *lsn_out = UNLIKELY(shard->has_lsns) ? commit_end(shard, r) : 0;
    if (UNLIKELY(has_woken)) {
        wait_queue_send_replies(shard, *lsn_out);
        txn_serve_begin_here(shard, r);
    }
    return result == CALL_DONE;
}

static bool execute_now(struct shard *shard, const struct request *r, struct buf *out, uint64_t *lsn_out) {
    return execute_call(shard, &(struct call){.request = r, .reply = out}, lsn_out);
}

bool execute_check_slot(struct shard *shard, const struct request *r, struct buf *out) {
    struct resp_out reply;
    resp_out_init(&reply, out, r->proto);
    if (slot_check_allows(shard, r, &reply))
        return true;
    struct multi_batch *batch = r->multi;
    if (batch == NULL)
        return false;
    for (unsigned i = 0; i < batch->watched.count; i++) {
        const struct key_ref *key = &batch->watched.items[i];
        (void)watch_take(shard->server->shards[key->owner], batch->watcher, key->db, key->name,
                         keyhash_hash(key->name, shard->engine.hash_seed));
    }
    multi_batch_end(batch);
    return false;
}

/* Runs the request unless it is redirected. Only requests whose slot is not stable (slot_check.h) come here. */
ATTR_NOINLINE static bool execute_in_slot(struct shard *shard, const struct request *r, struct buf *out,
                                          uint64_t *lsn_out) {
    size_t before = out->len;
    if (execute_check_slot(shard, r, out))
        return execute_now(shard, r, out, lsn_out);
    /* After ASK the client writes to the other node, so the deletion of the key here must survive a crash. */
    bool is_ask = out->len - before > 4 && memcmp(out->ptr + before, "-ASK ", 5) == 0;
    *lsn_out = is_ask ? commit_await_all(shard, r) : 0;
    return true;
}

static bool execute_if_served_here(struct shard *shard, const struct request *r, struct buf *out,
                                   uint64_t *lsn_out) {
    if (UNLIKELY(slot_check_is_needed(shard, r)))
        return execute_in_slot(shard, r, out, lsn_out);
    return execute_now(shard, r, out, lsn_out);
}

bool execute_request_unlocked(struct shard *shard, const struct request *r, struct buf *out,
                              uint64_t *lsn_out) {
    if (LIKELY(!(r->flags & REQUEST_MAY_BLOCK)))
        return execute_if_served_here(shard, r, out, lsn_out);
    bool is_answered =
        blocking_refuses_closed(shard, r, out) || execute_if_served_here(shard, r, out, lsn_out);
    if (is_answered)
        wake_index_remove(shard->server, r->to.conn);
    return is_answered;
}

/* True if memory may have been used since the request was admitted. */
static inline bool execute_has_waited(const struct shard *shard, const struct request *r) {
    return r->to.coordinator != shard->index || shard->running.message || shard->run->holder;
}

bool execute_check_maxmemory(struct shard *shard, const struct request *r, struct buf *out) {
    bool has_waited = execute_has_waited(shard, r);
    if (r->command->flags & CMD_AMPLIFIES)
        memory_limits_catch_up(shard);
    if (has_waited && r->multi != NULL && request_may_write(r))
        (void)eviction_free_memory(
            memory_limits_of(shard, r->db)); /* only admission can refuse a transaction */
    if (!(r->command->flags & CMD_DENYOOM) || !has_waited ||
        eviction_free_memory(memory_limits_of(shard, r->db)) || r->to.fanout ||
        (r->flags & REQUEST_FROM_PRIMARY))
        return true;
    struct resp_out reply;
    resp_out_init(&reply, out, r->proto);
    const struct reply_err *error = databases_oom_error(&shard->engine, r->db);
    resp_err(&reply, error);
    stats_record_rejected(shard, r->command, reply_err_text(error));
    return false;
}

/* False if execute_check_maxmemory has nothing to do, as for every read and while memory fits. */
static inline bool execute_needs_memory_check(const struct shard *shard, const struct request *r) {
    uint32_t flags = r->command->flags;
    if (!(flags & (CMD_DENYOOM | CMD_AMPLIFIES)) && r->multi == NULL)
        return false;
    if (UNLIKELY(flags & CMD_AMPLIFIES))
        return memory_limits_has_dbs(shard) || !eviction_fits(shard->eviction, 0);
    return execute_has_waited(shard, r) && !eviction_fits(memory_limits_of(shard, r->db), 0);
}

/* The slow path of execute_request, for when some key is locked or cold, memory or the slot must be checked, or the
 * request may block or is part of a transaction. Making room can move the request's own values out of RAM, because it
 * holds no locks. So that comes before the decision to run it. */
ATTR_NOINLINE static bool execute_with_checks(struct shard *shard, const struct request *r, struct buf *out,
                                              bool is_cold, uint64_t *lsn_out) {
    bool must_wait = is_cold || (!key_locks_is_empty(&shard->locks) && execute_must_wait(shard, r));
    if (!must_wait && memory_limits_is_any_set(shard) && execute_needs_memory_check(shard, r)) {
        if (!execute_check_maxmemory(shard, r, out))
            return true;
        must_wait = keys_find_need(shard, r) == KEYS_NEED_WAIT;
    }
    if ((r->flags & REQUEST_SHARES_CLOCK) && !txn_one_phase_admit(shard, r, must_wait))
        return false;
    if (!must_wait)
        return execute_request_unlocked(shard, r, out, lsn_out);
    lock_wait_begin(shard, r);
    return false;
}

/* This function is inlined into the loops over a connection's pipelined commands and over a batch, which then save
 * their registers only once. */
ATTR_LINK_INLINE bool execute_request(struct shard *shard, const struct request *r, struct buf *out,
                                      uint64_t *lsn_out) {
    shard_assert_baton(shard);
    *lsn_out = 0;
    enum keys_need need = keys_find_need(shard, r);
    if (need == KEYS_NEED_WAIT)
        return execute_with_checks(shard, r, out, true, lsn_out);
    if (UNLIKELY((r->flags & (REQUEST_SHARES_CLOCK | REQUEST_MAY_BLOCK)) ||
                 !key_locks_is_empty(&shard->locks)))
        return execute_with_checks(shard, r, out, false, lsn_out);
    bool needs_checks = UNLIKELY(memory_limits_is_any_set(shard) && execute_needs_memory_check(shard, r)) ||
                        (UNLIKELY(shard->engine.may_have_stubs) && r->command->scope != SCOPE_KEY);
    if ((needs_checks && need != KEYS_NEED_NOTHING) || UNLIKELY(slot_check_is_needed(shard, r)))
        return execute_with_checks(shard, r, out, false, lsn_out);
    return execute_call(shard, &(struct call){.request = r, .reply = out, .is_plain = true}, lsn_out);
}
