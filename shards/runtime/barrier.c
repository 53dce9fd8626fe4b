/* barrier.c: one part per shard, which goes out as a message, waits for the shard lock and returns as a message.
 *
 *   I1  Only the initiating shard accesses `pending`. It frees the barrier when the last part has returned. */
#include "shards/runtime/barrier.h"

#include "core/base/mem.h"
#include "shards/runtime/delivery.h"
#include "shards/runtime/server.h"

struct barrier_part {
    struct message message;
    struct lock_waiter waiter;
    struct barrier *barrier;
};

struct barrier {
    const struct barrier_ops *ops;
    void *ctx;
    unsigned origin;  /* the initiating shard */
    unsigned pending; /* parts that have not returned */
    struct barrier_part parts[];
};

static void part_on_return(struct shard *shard, struct message *message) {
    struct barrier *barrier = CONTAINER_OF(message, struct barrier_part, message)->barrier;
    dcheck(shard->index == barrier->origin); /* I1 */
    if (--barrier->pending != 0)
        return;
    if (barrier->ops->on_done)
        barrier->ops->on_done(shard, barrier->ctx);
    mem_free(barrier);
}

static void part_on_ready(struct shard *shard, struct lock_waiter *waiter) {
    struct barrier_part *part = CONTAINER_OF(waiter, struct barrier_part, waiter);
    const struct barrier *barrier = part->barrier;
    if (barrier->ops->on_exclusive)
        barrier->ops->on_exclusive(shard, barrier->ctx);
    key_locks_leave(&shard->locks, waiter);
    part->message.run = part_on_return;
    shard_send(shard, barrier->origin, &part->message);
}

static void part_on_arrival(struct shard *shard, struct message *message) {
    struct barrier_part *part = CONTAINER_OF(message, struct barrier_part, message);
    if (part->barrier->ops->on_arrival)
        part->barrier->ops->on_arrival(shard, part->barrier->ctx);
    key_locks_enter(&shard->locks, &part->waiter, NULL, 0, shard->host.now_ms);
    key_locks_run_ready(shard, &shard->locks);
}

void barrier_broadcast(struct shard *shard, const struct barrier_ops *ops, void *ctx) {
    unsigned count = shard->server->shard_count;
    struct barrier *barrier = mem_alloc_uncounted(sizeof *barrier + count * sizeof barrier->parts[0]);
    *barrier = (struct barrier){.ops = ops, .ctx = ctx, .origin = shard->index, .pending = count};
    struct message *messages[SHARDS_MAX];
    for (unsigned i = 0; i < count; i++) {
        barrier->parts[i] =
            (struct barrier_part){.message.run = part_on_arrival,
                                  .waiter = {.on_ready = part_on_ready, .passing = ops->passing},
                                  .barrier = barrier};
        messages[i] = &barrier->parts[i].message;
    }
    delivery_broadcast(shard, messages);
}
