/* shard_log_commit.c: commits stored AOF frames and notifies the shards that hold replies for them (ADR 40).
 *
 *   I1  `acked` only rises; a coordinator in `interested` is notified of every rise until its LSN is reached. */
#include "core/base/mem.h"
#include "shards/server.h"
#include "shards/shard_log_internal.h"

/* "Shard `from` has committed up to `lsn`, and one of your commit groups may have committed." */
struct commit_notice {
    struct message message;
    unsigned from;
    uint64_t lsn;
};

static void on_notice(struct shard *shard, struct message *message) {
    struct commit_notice *notice = CONTAINER_OF(message, struct commit_notice, message);
    promises_keep(shard, notice->from, notice->lsn);
    if (shard->log)
        shard_log__commit(shard->log);
    mem_free(notice);
}

static void send_notices(struct shard *shard, const struct shard_set *targets) {
    for (unsigned to = shard_set_next(targets, 0); to < SHARDS_MAX; to = shard_set_next(targets, to + 1)) {
        if (to == shard->index)
            continue;
        struct commit_notice *notice = mem_alloc(sizeof *notice);
        *notice = (struct commit_notice){
            .message.run = on_notice, .from = shard->index, .lsn = shard->log ? shard->log->acked : 0};
        shard_send(shard, to, &notice->message);
    }
}

static void commit_and_notify(struct shard_log *log, struct shard_set *notify) {
    bool needs_fsync = shard_log__write_policy(log) == AOF_SYNC_ALWAYS;
    uint64_t limit =
        commit_queue_limit(&log->commits, needs_fsync ? log->writer.durable : log->writer.written, notify);
    if (limit > log->acked) { /* I1 */
        log->acked = limit;
        for (unsigned c = shard_set_next(&log->interested, 0); c < SHARDS_MAX;
             c = shard_set_next(&log->interested, c + 1)) {
            shard_set_add(notify, c);
            if (log->wanted[c] <= limit)
                shard_set_remove(&log->interested, c);
        }
    }
    if (log->is_closing)
        return;
    send_notices(log->shard, notify);
    promises_keep(log->shard, log->shard->index, log->acked);
}

void shard_log__commit(struct shard_log *log) {
    struct shard_set notify = {{0}};
    commit_and_notify(log, &notify);
}

void shard_log_begin_group(struct shard *shard, struct commit_member *member) {
    struct shard_set notify = {{0}};
    if (shard->log) {
        commit_queue_begin(&shard->log->commits, member);
        return;
    }
    commit_group_skip(member, &notify);
    send_notices(shard, &notify);
}

void shard_log_end_group(struct shard *shard) {
    struct shard_set notify = {{0}};
    if (!shard->log)
        return;
    commit_queue_end(&shard->log->commits, &notify);
    commit_and_notify(shard->log, &notify); /* a busy script in the batch may have stored the parts already */
}

bool shard_log_serve(struct shard *shard, struct message *message) {
    if (message->run != on_notice)
        return false;
    on_notice(shard, message);
    return true;
}
