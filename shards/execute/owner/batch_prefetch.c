/* batch_prefetch.c: two passes over a group of batches, which inbox_take has begun to fetch. The first fetches the
 * blocks that the batches point to, and the second, which needs those, the keys. */
#include "shards/execute/owner/batch_prefetch.h"

#include "core/base/min_max.h"
#include "shards/execute/owner/batch_run.h"
#include "shards/runtime/batch.h"
#include "shards/runtime/shard.h"

enum {
    BATCH_PREFETCH_BATCHES = 16,
    BATCH_PREFETCH_BYTES = 2048, /* of the items, arguments, replies or timings of one window */
};

static uint32_t window_count(const struct batch *batch, uint32_t from) {
    return MIN_OF(batch->count - from, BATCH_PREFETCH_ITEMS);
}

/* Prefetches the start of a block that begins at a cache line (heap.c, I8), or is NULL. Most use only one line. */
ATTR_HOT_INLINE void prefetch_block(const void *block, size_t len) {
    prefetch_line(block);
    for (size_t at = CACHE_LINE_BYTES; UNLIKELY(at < len) && at < BATCH_PREFETCH_BYTES;
         at += CACHE_LINE_BYTES)
        prefetch_line((const char *)block + at);
}

/* Prefetches the next timings, which the owner fills in and the sender later overwrites. */
ATTR_HOT_INLINE void prefetch_timings(const struct batch *batch, uint32_t from) {
    if (LIKELY(batch->estimated_work == 0) || from == batch->timings.count)
        return;
    size_t bytes = (batch->timings.count - from) * sizeof *batch->timings.items;
    prefetch_write_lines(&batch->timings.items[from], MIN_OF(bytes, BATCH_PREFETCH_BYTES));
}

/* Adds the keys of a window that are in database `db`; nearly always, all are. A write is assumed to touch as much of
 * the old value as it supplies, estimated from the batch's average argument size. A callback has no key here, and
 * is itself prefetched. */
ATTR_HOT_INLINE void plan_keys(struct keyspace_plan *plan, const struct batch *batch, uint32_t from, int db) {
    bool has_long_values = batch->args.len / KEYSPACE_LONG_VALUE_BYTES >= batch->count;
    const struct batch_item *end = &batch->items[from + window_count(batch, from)];
    for (const struct batch_item *item = &batch->items[from]; item < end; item++) {
        if (item->kind == BATCH_COMMAND && item->hash != 0 && item->db == db)
            keyspace_plan_add(plan, item->hash,
                              has_long_values || !(command_get(item->command)->flags & CMD_WRITE));
        else if (item->kind == BATCH_CALLBACK)
            prefetch_line(item->callback);
    }
}

static void prefetch_keys(const struct shard *shard, const struct keyspace_plan *plan, int db) {
    struct keyspace *ks = plan->count > 1 ? engine_find_db(&shard->engine, db) : NULL;
    if (ks != NULL)
        keyspace_prefetch_batch(ks, plan);
}

void batch_prefetch_window(const struct shard *shard, const struct batch *batch, uint32_t from,
                           const char *args) {
    struct keyspace_plan plan;
    keyspace_plan_init(&plan);
    prefetch_lines(&batch->items[from], window_count(batch, from) * sizeof *batch->items);
    prefetch_timings(batch, batch->timings_done);
    if (args != NULL) /* a batch of callbacks has no arguments */
        prefetch_lines(args,
                       MIN_OF((size_t)(batch->args.ptr + batch->args.len - args), BATCH_PREFETCH_BYTES));
    plan_keys(&plan, batch, from, batch->items[from].db);
    prefetch_keys(shard, &plan, batch->items[from].db);
}

/* Prefetches the blocks of a batch that is to run, or has returned. */
ATTR_HOT_INLINE void prefetch_blocks(const struct batch *batch) {
    if (batch->message.run == batch_run) {
        prefetch_block(batch->items, batch->count * sizeof *batch->items);
        prefetch_block(batch->args.ptr, batch->args.len);
        prefetch_write(batch->results);
        if (batch->replies.ptr != NULL)
            prefetch_write(batch->replies.ptr);
    } else {
        prefetch_block(batch->results, batch->count * sizeof *batch->results);
        prefetch_block(batch->replies.ptr, batch->replies.len);
    }
    prefetch_timings(batch, 0);
}

ATTR_NOINLINE static void prefetch_group(struct shard *shard, struct batch *first) {
    struct batch *requests[BATCH_PREFETCH_BATCHES];
    unsigned request_count = 0, item_count = 0;
    struct message *message = &first->message, *next = shard->taken;
    for (unsigned left = BATCH_PREFETCH_BATCHES;; message = next, next = next->next) {
        if (message->run == batch_run || message->run == batch_run_return) {
            struct batch *batch = CONTAINER_OF(message, struct batch, message);
            if (message->run == batch_run) {
                item_count += window_count(batch, 0);
                if (item_count > BATCH_PREFETCH_ITEMS)
                    break;
                requests[request_count++] = batch;
            }
            prefetch_blocks(batch);
            batch->is_prefetched = true;
        }
        if (next == NULL || --left == 0)
            break;
    }
    if (request_count == 0 || item_count == 1)
        return;
    int db = requests[0]->items[0].db;
    struct keyspace_plan plan;
    keyspace_plan_init(&plan);
    for (unsigned i = 0; i < request_count; i++)
        plan_keys(&plan, requests[i], 0, db);
    prefetch_keys(shard, &plan, db);
}

ATTR_LINK_INLINE void batch_prefetch_arrivals(struct shard *shard, struct batch *first) {
    if (shard->taken == NULL && first->count == 1) /* a lone key overlaps with nothing */
        prefetch_blocks(first);
    else
        prefetch_group(shard, first);
}
