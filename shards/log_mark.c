/* log_mark.c: making marks.
 *
 * Ten marks a second under everysec, so that a power cut loses little more than what was not synced; one a second under
 * always, where they only bound how far recovery must look back for transactions. None while nothing is written.
 *
 * "Was anything written" is one flag for all shards: the first frame after a shard's mark raises it, shard 0 lowers
 * it before it sends the next mark. A frame made between the lowering and the mark's arrival at its shard stands
 * before the mark and is covered by it; a later one raises the flag again.
 *
 * What survives a power cut is what stands before a mark that all shards have on their disks: there recovery cuts.
 * Under always it is all that was answered, as soon as the mark that began this policy is there itself. Neither holds
 * while the log is one that a start would not find (rewrite.h), or one that lacks something. */
#include "shards/log_mark.h"

#include "core/base/mem.h"
#include "shards/planted.h"
#include "shards/server.h"
#include "shards/shard_log.h"

static const int64_t MARK_ALWAYS_NS = 1000000000;

struct log_mark {
    struct message message;
    uint64_t epoch;
    uint64_t settled;
    enum aof_sync sync;
    struct commit_member *member; /* only in the marker that begins appendfsync always */
};

enum aof_sync log_mark_policy(const struct config *config) {
    switch (config->appendfsync) {
    case APPENDFSYNC_NO: return AOF_SYNC_NO;
    case APPENDFSYNC_EVERYSEC: return AOF_SYNC_EVERYSEC;
    case APPENDFSYNC_ALWAYS: return AOF_SYNC_ALWAYS;
    }
    return AOF_SYNC_EVERYSEC;
}

static void log_mark_arrive(struct shard *shard, struct message *message) {
    struct log_mark *mark = CONTAINER_OF(message, struct log_mark, message);
    if (mark->member)
        shard_log_begin_group(shard, mark->member);
    if (shard->log)
        shard_log_mark(shard, mark->epoch, mark->settled, mark->sync);
    if (mark->member)
        shard_log_end_group(shard);
    mem_free(mark);
}

bool log_mark_serve(struct shard *shard, struct message *message) {
    if (message->run != log_mark_arrive)
        return false;
    const struct log_mark *mark = CONTAINER_OF(message, struct log_mark, message);
    if (mark->member)
        return false;
    bool is_actor = atomic_load_explicit(&shard->busy.word, memory_order_relaxed) != 0;
    if (shard->log && is_actor && !shard_log_mark_inside(shard, mark->epoch, mark->settled, mark->sync))
        return false;
    if (shard->log && !is_actor)
        shard_log_mark(shard, mark->epoch, mark->settled, mark->sync);
    mem_free(message);
    return true;
}

/* The last mark that all shards have on their disks. */
static uint64_t log_mark_durable(const struct server *server) {
    uint64_t all = UINT64_MAX;
    for (unsigned i = 0; i < server->shard_count; i++) {
        uint64_t one = atomic_load_explicit(&server->shards[i]->log_durable_epoch, memory_order_acquire);
        all = one < all ? one : all;
    }
    return all;
}

/* The same for the segments that are being written: earlier marks stand in others. */
static uint64_t log_mark_settled(const struct server *server) {
    uint64_t durable = log_mark_durable(server);
    return durable >= server->log_first_epoch ? durable : 0;
}

static void log_mark_send(struct shard *shard, enum aof_sync sync) {
    struct server *server = shard->server;
    struct log_mark *marks[SHARDS_MAX];
    uint64_t epoch = ++server->log_epoch;
    uint64_t settled = log_mark_settled(server);
    struct commit_group *group = NULL;
    if (sync != AOF_SYNC_ALWAYS) {
        server->log_always_epoch = UINT64_MAX;
        atomic_store(&server->log_is_always, false);
    } else if (server->log_always_epoch == UINT64_MAX) {
        struct shard_set all = {{0}};
        for (unsigned i = 0; i < server->shard_count; i++)
            shard_set_add(&all, i);
        group = commit_group_new(&all);
        server->log_always_epoch = epoch;
    }
    for (unsigned i = 0; i < server->shard_count; i++) {
        marks[i] = mem_zalloc(sizeof *marks[i]);
        *marks[i] = (struct log_mark){
            {NULL, log_mark_arrive}, epoch, settled, sync, group ? commit_group_member(group, i) : NULL};
    }
    for (unsigned i = 0; i < server->shard_count && !PLANTED(LOOSE_MARK); i++)
        order_lock_take(&server->shards[i]->order);
    for (unsigned i = 0; i < server->shard_count; i++)
        shard_send(shard, i, &marks[i]->message);
    for (unsigned i = 0; i < server->shard_count && !PLANTED(LOOSE_MARK); i++)
        order_lock_release(&server->shards[i]->order);
}

uint64_t log_mark_order(struct server *server) {
    uint64_t next = atomic_load(&server->log_epoch) + 1; /* before the flag: else it might be made already */
    atomic_store(&server->log_is_dirty, true);
    return next;
}

bool log_mark_is_safe(const struct server *server, uint64_t epoch) {
    return atomic_load(&server->log_is_always) ||
           (epoch != 0 && atomic_load(&server->log_safe_epoch) >= epoch);
}

static void log_mark_publish(struct server *server) {
    uint64_t durable = log_mark_durable(server);
    bool is_whole = rewrite_is_log_whole(server) && atomic_load(&server->logs_leaving) == 0;
    atomic_store(&server->log_is_always, is_whole && durable >= server->log_always_epoch);
    if (is_whole && durable > atomic_load(&server->log_safe_epoch))
        atomic_store(&server->log_safe_epoch, durable);
}

/* None are made while logs begin or end. */
static bool log_mark_is_on(const struct shard *shard) {
    return shard->log != NULL && !shard_log_is_blank(shard) &&
           atomic_load(&shard->server->logs_leaving) == 0 &&
           !atomic_load_explicit(&shard->server->is_stopping, memory_order_relaxed);
}

void log_mark_watch(struct shard *shard) {
    uint64_t common = UINT64_MAX;
    if (!shard->log)
        return;
    for (unsigned i = 0; i < shard->server->shard_count; i++) {
        uint64_t one =
            atomic_load_explicit(&shard->server->shards[i]->log_marked_epoch, memory_order_acquire);
        common = one < common ? one : common;
    }
    shard_log_note_marks(shard, common, log_mark_is_on(shard));
}

void log_mark_tick(struct shard *shard) {
    struct server *server = shard->server;
    if (atomic_load_explicit(&server->is_stopping, memory_order_relaxed))
        return;
    log_mark_publish(server);
    if (!log_mark_is_on(shard))
        return;
    enum aof_sync sync = log_mark_policy(server->config);
    bool is_always = shard_log_is_always(shard);
    bool has_changed = sync != shard_log_policy(shard);
    if (!has_changed && is_always && io_now_ns(shard->io) < server->next_mark_ns)
        return;
    if (!atomic_exchange_explicit(&server->log_is_dirty, false, memory_order_relaxed) && !has_changed)
        return;
    server->next_mark_ns = io_now_ns(shard->io) + MARK_ALWAYS_NS;
    log_mark_send(shard, sync);
}
