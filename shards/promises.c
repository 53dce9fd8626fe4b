/* promises.c: queues of held replies, one per shard that made them.
 *
 *   I1  tickets rise within a queue almost always: replies of one shard reach the coordinator in the order they were
 *       made. A parked command may overtake by a little, so keeping scans while the head is due, and a later, smaller
 *       ticket waits for its elders: late, never early. */
#include "shards/promises.h"

#include "core/base/mem.h"
#include "shards/reply.h"
#include "shards/server.h"
#include "shards/shard_log.h"

void promises_init(struct promises *promises, unsigned shard_count) {
    promises->from = mem_zalloc(shard_count * sizeof *promises->from);
}

void promises_deinit(struct promises *promises, unsigned shard_count) {
    for (unsigned i = 0; i < shard_count; i++)
        mem_free(promises->from[i].ring);
    mem_free(promises->from);
}

static void promises_grow(struct promise_queue *q) {
    uint32_t cap = q->cap ? q->cap * 2 : 64;
    struct promise *ring = mem_alloc(cap * sizeof *ring);
    for (uint64_t i = q->head; i < q->tail; i++)
        ring[i & (cap - 1)] = q->ring[i & (q->cap - 1)];
    mem_free(q->ring);
    q->ring = ring;
    q->cap = cap;
}

void promises_add(struct promises *promises, unsigned from, const struct promise *promise) {
    struct promise_queue *q = &promises->from[from];
    if (q->tail - q->head == q->cap)
        promises_grow(q);
    q->ring[q->tail++ & (q->cap - 1)] = *promise;
    promise->conn->in_flight++;
}

/* Releases the replies up to `ticket`; if `is_failed`, an error takes their place. */
static void promises_release(struct promise_queue *q, uint64_t ticket, bool is_failed) {
    static const char error[] =
        "-MISCONF Errors writing to the AOF file: the command was executed, but its result "
        "is not persisted. See the server log\r\n";
    while (q->head != q->tail) {
        struct promise p = q->ring[q->head & (q->cap - 1)];
        if (p.ticket > ticket)
            return;
        q->head++;
        if (UNLIKELY(is_failed))
            reply_order_replace(&p.conn->order, p.slot, p.reply_bytes, bytes_cstr(error));
        if (reply_order_settle(&p.conn->order, p.slot, &p.conn->out) && !p.conn->close_asap)
            conn_has_output(p.conn);
        reply_check_resume(p.conn);
        conn_release(p.conn, 1);
    }
}

/* An AOF that is abandoned after a failed fsync commits its remaining frames without writing them. */
void promises_keep(struct shard *shard, unsigned from, uint64_t durable) {
    struct promise_queue *q = &shard->promises.from[from];
    if (durable > q->durable)
        q->durable = durable;
    promises_release(q, q->durable, atomic_load_explicit(&shard->server->log_is_lost, memory_order_relaxed));
}

void promises_tick(struct shard *shard) {
    bool is_failing = atomic_load_explicit(&shard->server->log_fault, memory_order_relaxed) != ERR_OK ||
                      disk_stall_is_active(&shard->server->aof_stall);
    if (!is_failing || shard_log_is_always(shard))
        return;
    for (unsigned from = 0; from < shard->server->shard_count; from++)
        promises_release(&shard->promises.from[from], UINT64_MAX, true);
}
