/* aof_commit.c: commits stored AOF frames and notifies the shards that hold replies for them (ADR 40).
 *
 *   I1  `acked` only rises; a coordinator in `interested` is notified of every rise until its LSN is reached. */
#include "core/base/mem.h"
#include "shards/durability/aof.h"
#include "shards/durability/aof_internal.h"
#include "shards/durability/aof_state.h"
#include "shards/durability/disk_stall.h"
#include "shards/request/pending_replies.h"
#include "shards/runtime/server.h"

/* "Shard `from` has committed up to `lsn`, and one of your commit groups may have committed." */
struct commit_notice {
    struct message message;
    unsigned from;
    uint64_t lsn;
};

/* An AOF that is abandoned after a failed fsync commits its remaining frames without writing them. */
static void release_replies(struct shard *shard, unsigned from, uint64_t lsn) {
    pending_replies_commit(shard, from, lsn,
                           atomic_load_explicit(&shard->server->aof->is_lost, memory_order_relaxed));
}

static void on_notice(struct shard *shard, struct message *message) {
    struct commit_notice *notice = CONTAINER_OF(message, struct commit_notice, message);
    release_replies(shard, notice->from, notice->lsn);
    if (shard->aof)
        aof__commit(shard->aof);
    mem_free(notice);
}

static void send_notices(struct shard *shard, const struct shard_set *targets) {
    for (unsigned to = shard_set_next(targets, 0); to < SHARDS_MAX; to = shard_set_next(targets, to + 1)) {
        if (to == shard->index)
            continue;
        struct commit_notice *notice = mem_alloc(sizeof *notice);
        *notice =
            (struct commit_notice){.message = {.run = on_notice, .run_while_busy = shard_run_while_busy},
                                   .from = shard->index,
                                   .lsn = shard->aof ? shard->aof->acked : 0};
        shard_send(shard, to, &notice->message);
    }
}

static void commit_and_notify(struct aof *aof, struct shard_set *notify) {
    bool needs_fsync = aof__write_policy(aof) == AOF_SYNC_ALWAYS;
    uint64_t limit =
        commit_queue_limit(&aof->commits, needs_fsync ? aof->writer.durable : aof->writer.written, notify);
    if (limit > aof->acked) { /* I1 */
        aof->acked = limit;
        for (unsigned c = shard_set_next(&aof->to_notify, 0); c < SHARDS_MAX;
             c = shard_set_next(&aof->to_notify, c + 1)) {
            shard_set_add(notify, c);
            if (aof->notify_lsn[c] <= limit)
                shard_set_remove(&aof->to_notify, c);
        }
    }
    if (aof->is_closing)
        return;
    send_notices(aof->shard, notify);
    release_replies(aof->shard, aof->shard->index, aof->acked);
}

void aof__commit(struct aof *aof) {
    struct shard_set notify = {{0}};
    commit_and_notify(aof, &notify);
}

void aof_begin_group(struct shard *shard, struct commit_member *member) {
    struct shard_set notify = {{0}};
    if (shard->aof) {
        commit_queue_begin(&shard->aof->commits, member);
        return;
    }
    commit_group_skip(member, &notify);
    send_notices(shard, &notify);
}

void aof_end_group(struct shard *shard) {
    struct shard_set notify = {{0}};
    if (!shard->aof)
        return;
    commit_queue_end(&shard->aof->commits, &notify);
    commit_and_notify(shard->aof, &notify); /* a busy script in the batch may have stored the parts already */
}

void aof_fail_held_replies(struct shard *shard) {
    /* An AOF that is being disabled releases its replies despite an error, but not while a write hangs. */
    bool has_error = aof_holds_replies(shard) &&
                     atomic_load_explicit(&shard->server->aof->fault, memory_order_relaxed) != ERR_OK;
    if ((has_error || disk_stall_is_active(shard->server->aof_stall)) && !aof_is_always(shard))
        pending_replies_fail_all(shard);
}
