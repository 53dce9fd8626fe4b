/* outbox.c: pushing a turn's batches, and looking after their targets.
 *
 * Batches that need no lock go first, so that nothing is done under the locks but pushing. Each push that is made
 * without holding the target's lock waits while somebody else holds it (R2). */
#include "shards/runtime/outbox.h"

#include "core/base/mem.h"
#include "shards/runtime/batch.h"
#include "shards/runtime/commit_group.h"
#include "shards/runtime/delivery.h"
#include "shards/runtime/server.h"
#include "shards/runtime/visit.h"

enum { OUTBOX_FREE_MAX = 64 };

void outbox_init(struct outbox *flush, unsigned shard_count,
                 void (*run_batch)(struct shard *shard, struct message *message)) {
    *flush = (struct outbox){.run_batch = run_batch};
    flush->to = mem_zalloc(shard_count * sizeof(struct batch *));
}

void outbox_deinit(struct outbox *flush, unsigned shard_count) {
    for (unsigned i = 0; i < shard_count; i++)
        if (flush->to[i])
            batch_free(flush->to[i]);
    while (flush->free) {
        struct batch *batch = flush->free;
        flush->free = batch->next_free;
        batch_free(batch);
    }
    mem_free(flush->to);
}

/* The turn's batch for shard `to`, which has none yet. */
ATTR_COLD static void outbox_begin_batch(struct shard *shard, unsigned to) {
    struct outbox *flush = &shard->outbox;
    struct batch *batch = flush->free;
    if (batch) {
        flush->free = batch->next_free;
        flush->free_count--;
    } else {
        batch = batch_new(shard->index);
    }
    batch->to = to;
    batch->message.run = flush->run_batch;
    flush->to[to] = batch;
    shard_set_add(&flush->filled, to);
}

void outbox_add(struct shard *shard, unsigned to, const struct request *request) {
    struct outbox *flush = &shard->outbox;
    if (UNLIKELY(flush->to[to] == NULL))
        outbox_begin_batch(shard, to);
    if (UNLIKELY(request->flags & REQUEST_MAY_BE_LONG))
        shard_set_add(&flush->to_wake, to);
    shard->stats.hops += to != shard->index;
    batch_add(flush->to[to], request);
}

void outbox_add_part(struct shard *shard, unsigned to, const struct request *request) {
    outbox_add(shard, to, request);
    outbox_order(&shard->outbox, to);
    if (request_may_write(request))
        shard_set_add(&shard->outbox.writing, to);
}

/* The cross-shard writes of one push commit together. */
static void outbox_attach_commit_group(struct outbox *flush) {
    struct commit_group *group = commit_group_new(&flush->writing);
    unsigned rank = 0;
    for (unsigned to = shard_set_next(&flush->writing, 0); to < SHARDS_MAX;
         to = shard_set_next(&flush->writing, to + 1))
        flush->to[to]->commit_member = commit_group_member(group, rank++);
}

/* Gives the filled batch for shard `to` and counts it as sent. */
static struct message *outbox_take_batch(struct shard *shard, unsigned to) {
    struct outbox *flush = &shard->outbox;
    struct batch *batch = flush->to[to];
    flush->to[to] = NULL;
    flush->outstanding++;
    shard->stats.batches++;
    return &batch->message;
}

static void outbox_push_ordered(struct shard *shard, const struct shard_set *set) {
    struct message *messages[SHARDS_MAX];
    for (unsigned to = shard_set_next(set, 0); to < SHARDS_MAX; to = shard_set_next(set, to + 1))
        messages[to] = outbox_take_batch(shard, to);
    shard->stats.order_locks++;
    delivery_multicast(shard, set, messages);
}

void outbox_push(struct shard *shard) {
    struct outbox *flush = &shard->outbox;
    if (shard_set_is_empty(&flush->filled))
        return;
    struct shard_set alone = flush->filled;
    struct shard_set ordered = flush->ordered;
    for (unsigned w = 0; w < SHARD_SET_WORDS; w++)
        alone.words[w] &= ~ordered.words[w];
    if (shard->aof && !shard_set_is_empty(&flush->writing))
        outbox_attach_commit_group(flush);
    flush->filled = flush->ordered = flush->writing = (struct shard_set){{0}};
    for (unsigned to = shard_set_next(&alone, 0); to < SHARDS_MAX; to = shard_set_next(&alone, to + 1))
        delivery_send(shard, to, outbox_take_batch(shard, to));
    if (!shard_set_is_empty(&ordered))
        outbox_push_ordered(shard, &ordered);
}

void outbox_notify(struct shard *shard) {
    struct outbox *flush = &shard->outbox;
    while (!shard_set_is_empty(&flush->to_notify)) { /* visited shards have sent something on */
        struct shard_set *set = &flush->looking;
        struct shard_set to_wake = flush->to_wake;
        *set = flush->to_notify;
        flush->to_notify = flush->to_wake = (struct shard_set){{0}};
        for (unsigned to = shard_set_next(set, 0); to < SHARDS_MAX; to = shard_set_next(set, to + 1)) {
            shard_set_remove(set, to);
            if (to == shard->index)
                continue;
            if (UNLIKELY(shard_set_has(&to_wake, to)))
                visit_wake(shard, shard->server->shards[to]);
            else
                visit(shard, shard->server->shards[to]);
        }
    }
}

void outbox_wake(struct shard *shard) {
    struct outbox *flush = &shard->outbox;
    for (unsigned to = 0; to < shard->server->shard_count; to++)
        if (to != shard->index &&
            (shard_set_has(&flush->to_notify, to) || shard_set_has(&flush->looking, to)))
            visit_wake(shard, shard->server->shards[to]);
    flush->to_notify = flush->looking = flush->to_wake = (struct shard_set){{0}};
}

void outbox_recycle(struct outbox *flush, struct batch *batch) {
    must(flush->outstanding > 0);
    flush->outstanding--;
    if (flush->free_count >= OUTBOX_FREE_MAX) {
        batch_free(batch);
        return;
    }
    batch->next_free = flush->free;
    flush->free = batch;
    flush->free_count++;
}
