/* pending_replies.c: one queue of pending replies per source shard.
 *
 *   I1  LSNs within a queue almost always ascend, because a shard's replies arrive in order. A deferred reply can be
 *       slightly out of order. Only the head is released, so such a reply may leave late but never early. */
#include "shards/request/pending_replies.h"

#include "core/base/mem.h"
#include "shards/request/reply.h"
#include "shards/runtime/server.h"

void pending_replies_init(struct pending_replies *pending, unsigned shard_count) {
    pending->from = mem_zalloc(shard_count * sizeof *pending->from);
}

void pending_replies_deinit(struct pending_replies *pending, unsigned shard_count) {
    for (unsigned i = 0; i < shard_count; i++)
        mem_free(pending->from[i].ring);
    mem_free(pending->from);
}

static void pending_replies_grow(struct pending_reply_queue *q) {
    uint32_t cap = q->cap ? q->cap * 2 : 64;
    struct pending_reply *ring = mem_alloc(cap * sizeof *ring);
    for (uint64_t i = q->head; i < q->tail; i++)
        ring[i & (cap - 1)] = q->ring[i & (q->cap - 1)];
    mem_free(q->ring);
    q->ring = ring;
    q->cap = cap;
}

void pending_replies_add(struct pending_replies *pending, unsigned from, const struct pending_reply *entry) {
    struct pending_reply_queue *q = &pending->from[from];
    if (q->tail - q->head == q->cap)
        pending_replies_grow(q);
    q->ring[q->tail++ & (q->cap - 1)] = *entry;
    entry->conn->in_flight++;
}

/* Releases the replies up to `lsn`; if `is_failed`, an error takes their place. */
static void pending_replies_release(struct pending_reply_queue *q, uint64_t lsn, bool is_failed) {
    static const char error[] =
        "-MISCONF Errors writing to the AOF file: the command was executed, but its result "
        "is not persisted. See the server log\r\n";
    while (q->head != q->tail) {
        struct pending_reply p = q->ring[q->head & (q->cap - 1)];
        if (p.lsn > lsn)
            return;
        q->head++;
        if (UNLIKELY(is_failed))
            reply_order_replace(&p.conn->order, p.position, p.reply_bytes, bytes_cstr(error));
        if (reply_order_commit(&p.conn->order, p.position, &p.conn->out) && !p.conn->close_asap)
            conn_schedule_flush(p.conn);
        reply_check_resume(p.conn);
        conn_release(p.conn, 1);
    }
}

void pending_replies_commit(struct shard *shard, unsigned from, uint64_t durable, bool is_lost) {
    struct pending_reply_queue *q = &shard->pending_replies->from[from];
    if (durable > q->durable)
        q->durable = durable;
    pending_replies_release(q, q->durable, is_lost);
}

void pending_replies_fail_all(struct shard *shard) {
    for (unsigned from = 0; from < shard->server->shard_count; from++)
        pending_replies_release(&shard->pending_replies->from[from], UINT64_MAX, true);
}
