/* run.c: the one place where a command meets a shard's engine.
 *
 * While no transaction is under way (the normal case) a command costs one comparison more than its handler. A key that
 * is lent makes the request wait in that key's queue; a command over the whole keyspace (SCOPE_ALL) waits as a barrier
 * when anything is lent. */
#include "shards/run.h"

#include "core/base/keyhash.h"
#include "shards/bundle.h"
#include "shards/cycles.h"
#include "shards/evict_loop.h"
#include "shards/fanout_clock.h"
#include "shards/lock_wait.h"
#include "shards/parked.h"
#include "shards/run_keys.h"
#include "shards/server.h"
#include "shards/shard_log.h"
#include "shards/snapshot.h"
#include "shards/txn.h"
#include "shards/waiters.h"
#include "shards/world.h"

enum { RUN_HASHES = 64 };

/* Must the request wait for a lent key? */
static bool run_must_wait(const struct shard *shard, const struct request *r) {
    if (r->command->scope == SCOPE_ALL)
        return true;
    bool has_keys = r->command->keyspec_count != 0 && r->command->scope != SCOPE_SUBSCRIBERS;
    if (!has_keys && r->command->id != COMMAND_EXEC)
        return false;
    uint64_t hashes[RUN_HASHES];
    unsigned count = run_key_hashes(shard, r, hashes, RUN_HASHES);
    if (count > RUN_HASHES)
        return true;
    for (unsigned i = 0; i < count; i++)
        if (locks_is_locked(&shard->locks, hashes[i]))
            return true;
    return false;
}

/* The connection, for handlers that are about it: they run on its shard. EXEC may hold some. */
static struct conn *run_conn(const struct shard *shard, const struct request *r) {
    bool is_exec = r->command->id == COMMAND_EXEC && r->to.coordinator == shard->index;
    return r->command->scope == SCOPE_CONN || UNLIKELY(is_exec) ? r->to.conn : NULL;
}

bool run_request_unlocked(struct shard *shard, const struct request *r, struct buf *out,
                          uint64_t *ticket_out) {
    struct resp_out reply;
    struct exec_part part = {0};
    resp_out_init(&reply, out, r->proto);
    struct exec x = shard_exec(shard, r, &reply);
    x.first_key_hash = r->hash;
    x.is_lazy_expiry_paused = !locks_are_none(&shard->locks) || shard->pause.until_ms != 0;
    x.part = r->flags & REQUEST_IS_PART ? &part : NULL;
    x.conn = run_conn(shard, r);
    const struct request *outer = shard->current;
    shard->current = r;
    uint64_t begun = shard->ticks;
    int64_t begun_us = shard->engine.now_us;
    bool is_logged = shard->log && request_may_write(r);
    if (UNLIKELY(is_logged))
        shard_log_begin(shard, r);
    exec_run(&x);
    shard->ticks = cycles_now();
    if (LIKELY(!x.is_waiting && !x.needs_global_txn && !x.is_gathering))
        stats_note(shard, r, &reply, shard->ticks - begun, !x.is_deferred);
    if (UNLIKELY(x.needs_global_txn))
        world_again(shard, r);
    bool has_woken = waiters_are_due(&shard->waiters);
    if (UNLIKELY(has_woken)) {
        shard_pass_time(shard, begun_us, shard->ticks - begun);
        waiters_serve(shard, r->log_slot != NULL);
    }
    *ticket_out = UNLIKELY(shard->log != NULL) ? shard_log_end(shard, r) : 0;
    if (UNLIKELY(has_woken))
        waiters_answer(shard, *ticket_out);
    if (UNLIKELY(r->flags & REQUEST_TRACK))
        tracking_note_read(shard, r);
    shard->current = outer;
    if (UNLIKELY(r->flags & REQUEST_IS_PART) && !x.is_deferred)
        fanout_clock_close(&part, shard->engine.now_ms, out);
    return !x.is_deferred && !x.needs_global_txn;
}

bool run_make_room(struct shard *shard, const struct request *r, struct buf *out) {
    bool has_waited = r->to.coordinator != shard->index || shard->running || shard->holder;
    if (!(r->command->flags & CMD_DENYOOM) || !has_waited || evict_loop_make_room(shard) || r->to.fanout)
        return true;
    struct resp_out reply;
    resp_out_init(&reply, out, r->proto);
    resp_err(&reply, REPLY_ERR_OOM);
    stats_note_rejected(shard, r->command, reply_err_text(REPLY_ERR_OOM));
    return false;
}

bool run_request(struct shard *shard, const struct request *r, struct buf *out, uint64_t *ticket_out) {
    *ticket_out = 0;
    if (UNLIKELY(r->flags & (REQUEST_LEND | REQUEST_HOLD))) {
        if (r->flags & REQUEST_LEND)
            txn_lend(shard, r);
        else
            world_hold(shard, r);
        return false;
    }
    if (UNLIKELY(shard->engine.snapshot != NULL))
        snapshot_protect(shard, r);
    if (UNLIKELY(!locks_are_none(&shard->locks)) && run_must_wait(shard, r)) {
        lock_wait_begin(shard, r);
        return false;
    }
    if (UNLIKELY(shard->engine.config->maxmemory != 0) && !run_make_room(shard, r, out))
        return true;
    return run_request_unlocked(shard, r, out, ticket_out);
}
