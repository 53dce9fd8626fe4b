/* pending_replies.c: one queue of pending replies per source shard and level.
 *
 *   I1  LSNs within a queue almost always ascend, because a shard's replies arrive in order. A deferred reply can be
 *       slightly out of order. Only the head is released, so such a reply may leave late but never early.
 *   I2  The entries that have a noticed_ms precede those that have none, in ascending order. */
#include "shards/request/commit/pending_replies.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "shards/request/stats/stats.h"
#include "shards/request/waiting/reply_limit.h"
#include "shards/runtime/server.h"
#include "shards/runtime/traffic_counters.h"

enum { EXTENDED_BYTES_MAX = 512 }; /* keeps the limit on positions a limit on memory */

static const char aof_error[] =
    "-MISCONF Errors writing to the AOF file: the command was executed, but its result "
    "is not persisted. See the server log\r\n";

static const char replica_error[] =
    "-UNCONFIRMED The outcome is unknown: the command was executed, but too few replicas have acknowledged "
    "what it wrote or read (min-replicas-to-ack)\r\n";

void pending_replies_init(struct pending_replies *pending, unsigned shard_count) {
    pending->from = mem_zalloc_uncounted(shard_count * sizeof *pending->from);
}

void pending_replies_deinit(struct pending_replies *pending, unsigned shard_count) {
    for (unsigned i = 0; i < shard_count; i++)
        for (unsigned level = 0; level < 2; level++)
            mem_free(pending->from[i].queues[level].ring);
    mem_free(pending->from);
}

static inline struct pending_reply *entry_at(const struct pending_reply_queue *q, uint64_t index) {
    return &q->ring[index & (q->cap - 1)];
}

ATTR_NOINLINE static void pending_replies_grow(struct pending_reply_queue *q) {
    uint32_t cap = q->cap ? q->cap * 2 : 64;
    struct pending_reply *ring = mem_alloc_uncounted(cap * sizeof *ring);
    for (uint64_t i = q->head; i < q->tail; i++)
        ring[i & (cap - 1)] = *entry_at(q, i);
    mem_free(q->ring);
    q->ring = ring;
    q->cap = cap;
}

bool pending_replies_add(struct pending_replies *pending, unsigned from, const struct pending_reply *entry) {
    struct pending_reply_queue *q = &pending->from[from].queues[entry->lsn & LSN_IS_REPLICATED];
    if (q->tail - q->head == q->cap)
        pending_replies_grow(q);
    *entry_at(q, q->tail++) = *entry;
    pending->from[from].newest = lsn_later(entry->lsn, pending->from[from].newest);
    pending->count += entry->count;
    entry->conn->in_flight++;
    shard_set_add(&pending->awaited, from);
    return q->tail - q->head == 1;
}

bool pending_replies_extend(struct pending_replies *pending, unsigned from, uint64_t lsn, struct conn *conn,
                            struct bytes reply) {
    const struct pending_reply_queue *q = &pending->from[from].queues[lsn & LSN_IS_REPLICATED];
    if (q->head == q->tail)
        return false;
    struct pending_reply *last = entry_at(q, q->tail - 1);
    if (last->conn != conn || last->lsn != lsn || last->noticed_ms != 0 ||
        last->reply_bytes + reply.len > EXTENDED_BYTES_MAX ||
        !reply_order_extend(&conn->order, last->position, reply))
        return false;
    last->reply_bytes += reply.len;
    last->count++;
    pending->count++;
    return true;
}

/* Counts the errors that replace `count` replies. The commands were counted as successful when they ran, so only the
 * errors are added. */
static void count_replaced(struct shard *shard, const char *error, uint32_t count) {
    if (error == replica_error)
        shard->engine.counters[COUNTER_unconfirmed_replies] += count;
    for (uint32_t i = 0; i < count; i++)
        stats_record_rejected(shard, NULL, bytes_cstr(error + 1));
}

const char *pending_replies_note_failed(struct shard *shard, unsigned from, uint64_t lsn) {
    const char *error =
        pending_replies_is_abandoned(shard->pending_replies, from, lsn) ? replica_error : aof_error;
    count_replaced(shard, error, 1);
    return error;
}

/* Releases the queue's entries before `end`. Unless `error` is NULL, it replaces their replies. Per-connection work is
 * done once for consecutive replies. */
static void release_replies(struct shard *shard, struct pending_source *source, unsigned level, uint64_t end,
                            const char *error) {
    struct pending_reply_queue *q = &source->queues[level];
    uint64_t abandoned = level == LSN_IS_REPLICATED ? source->progress.abandoned : 0;
    while (q->head < end) {
        struct conn *conn = entry_at(q, q->head)->conn;
        uint32_t count = 0;
        for (const struct pending_reply *p; q->head < end && (p = entry_at(q, q->head))->conn == conn;
             q->head++, count++) {
            shard->pending_replies->count -= p->count;
            const char *text = UNLIKELY(p->lsn <= abandoned) ? replica_error : error;
            if (UNLIKELY(text != NULL) &&
                reply_order_replace(&conn->order, p->position, p->reply_bytes, p->count, bytes_cstr(text)))
                count_replaced(shard, text, p->count);
            reply_order_commit(&conn->order, p->position);
        }
        if (reply_order_release(&conn->order, &conn->out) && !conn->close_asap)
            conn_schedule_flush(conn);
        reply_check_resume(conn);
        conn_release(conn, count);
    }
}

void pending_replies_commit(struct shard *shard, unsigned from, const struct pending_progress *progress,
                            bool is_lost) {
    struct pending_source *source = &shard->pending_replies->from[from];
    source->progress.abandoned = MAX_OF(progress->abandoned, source->progress.abandoned);
    if (UNLIKELY(is_lost) && progress->committed[0] > source->progress.committed[0])
        source->lost = progress->committed[0];
    for (unsigned level = 0; level < 2; level++) {
        const struct pending_reply_queue *q = &source->queues[level];
        uint64_t *committed = &source->progress.committed[level];
        *committed = MAX_OF(progress->committed[level], *committed);
        uint64_t end = q->head;
        while (end != q->tail && entry_at(q, end)->lsn <= *committed) /* I1 */
            end++;
        release_replies(shard, source, level, end, is_lost ? aof_error : NULL);
    }
    if (source->queues[0].head == source->queues[0].tail && source->queues[1].head == source->queues[1].tail)
        shard_set_remove(&shard->pending_replies->awaited, from);
}

void pending_replies_fail_all(struct shard *shard) {
    for (unsigned from = 0; from < shard->server->shard_count; from++) {
        struct pending_source *source = &shard->pending_replies->from[from];
        for (unsigned level = 0; level < 2; level++)
            release_replies(shard, source, level, source->queues[level].tail, aof_error);
    }
}

void pending_replies_expire(struct shard *shard, int64_t now_ms, int64_t timeout_ms) {
    for (unsigned from = 0; from < shard->server->shard_count; from++) {
        struct pending_source *source = &shard->pending_replies->from[from];
        struct pending_reply_queue *q = &source->queues[LSN_IS_REPLICATED];
        for (uint64_t i = q->tail; i != q->head && entry_at(q, i - 1)->noticed_ms == 0; i--) /* I2 */
            entry_at(q, i - 1)->noticed_ms = now_ms;
        uint64_t end = q->head;
        while (end != q->tail && now_ms - entry_at(q, end)->noticed_ms >= timeout_ms)
            end++;
        release_replies(shard, source, LSN_IS_REPLICATED, end, replica_error);
        if (end != q->tail) /* I1 */
            pending_replies_commit(shard, from, &source->progress, false);
    }
}
