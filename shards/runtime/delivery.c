/* delivery.c: ordered delivery with one order lock per inbox.
 *
 * A multicast pushes while it holds the locks of all its destinations, taken in ascending order (R1). Single senders
 * and the receiver only wait until the lock is free (R2). order_lock.h shows the interleavings that this forbids. */
#include "shards/runtime/delivery.h"

#include "core/base/shard_set.h"
#include "core/io/io.h"
#include "shards/runtime/inbox.h"
#include "shards/runtime/injected_bugs.h"
#include "shards/runtime/order_lock.h"
#include "shards/runtime/server.h"

static void delivery_wait(struct shard *shard) {
    if (!INJECTED(NO_LOCK_WAIT))
        order_lock_wait(&shard->order); /* R2 */
}

void delivery_send(struct shard *from, unsigned to, struct message *message) {
    delivery_wait(from->server->shards[to]);
    shard_send(from, to, message);
}

static void delivery_unlock(struct shard *shard, const struct shard_set *set) {
    for (unsigned to = shard_set_next(set, 0); to < SHARDS_MAX && !INJECTED(NO_ORDER_LOCK);
         to = shard_set_next(set, to + 1))
        order_lock_release(&shard->server->shards[to]->order);
}

void delivery_multicast(struct shard *from, const struct shard_set *set, struct message *const *messages) {
    for (unsigned to = shard_set_next(set, 0); to < SHARDS_MAX && !INJECTED(NO_ORDER_LOCK);
         to = shard_set_next(set, to + 1))
        order_lock_take(&from->server->shards[to]->order); /* R1 */
    YIELD_POINT();
    for (unsigned to = shard_set_next(set, 0); to < SHARDS_MAX; to = shard_set_next(set, to + 1)) {
        shard_send(from, to, messages[to]);
        INJECTED_PAUSE();
        if (INJECTED(EARLY_RELEASE) && to == shard_set_next(set, 0))
            delivery_unlock(from, set);
    }
    if (!INJECTED(EARLY_RELEASE))
        delivery_unlock(from, set);
}

void delivery_broadcast(struct shard *from, struct message *const *messages) {
    struct shard_set all = {{0}};
    for (unsigned i = 0; i < from->server->shard_count; i++)
        shard_set_add(&all, i);
    delivery_multicast(from, &all, messages);
}

void delivery_post(struct shard *to, struct message *message) {
    delivery_wait(to);
    inbox_push(to->inbox, message);
    io_wake(to->io);
}

struct message *delivery_receive(struct shard *shard) {
    delivery_wait(shard);
    YIELD_POINT();
    return inbox_take(shard->inbox);
}
