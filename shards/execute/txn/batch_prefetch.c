/* batch_prefetch.c: three passes over a group of batches, each of which needs what the one before has fetched: the
 * batches, the blocks that they point to, and the keys. */
#include "shards/execute/txn/batch_prefetch.h"

#include "core/base/min_max.h"
#include "shards/execute/txn/batch_run.h"
#include "shards/runtime/batch.h"
#include "shards/runtime/shard.h"

enum {
    BATCH_PREFETCH_BATCHES = 16,
    BATCH_PREFETCH_BYTES = 2048, /* of the arguments, replies or timings of one window */
};

static uint32_t window_count(const struct batch *batch, uint32_t from) {
    return MIN_OF(batch->count - from, BATCH_PREFETCH_ITEMS);
}

static void prefetch_text(const char *text, size_t len) {
    prefetch_lines(text, MIN_OF(len, BATCH_PREFETCH_BYTES));
}

/* Prefetches the next timings, which the owner fills in and the sender later overwrites. */
static void prefetch_timings(const struct batch *batch, uint32_t from) {
    if (LIKELY(batch->estimated_work == 0) || from == batch->timings.count)
        return;
    size_t bytes = (batch->timings.count - from) * sizeof *batch->timings.items;
    prefetch_write_lines(&batch->timings.items[from], MIN_OF(bytes, BATCH_PREFETCH_BYTES));
}

static void prefetch_items(const struct batch *batch, uint32_t from, const char *args) {
    prefetch_lines(&batch->items[from], window_count(batch, from) * sizeof *batch->items);
    prefetch_timings(batch, batch->timings_done);
    if (args != NULL) /* a batch of callbacks has no arguments */
        prefetch_text(args, (size_t)(batch->args.ptr + batch->args.len - args));
}

/* Adds the keys of a window that are in database `db`; nearly always, all are. A write is assumed to touch as much of
 * the old value as it supplies, estimated from the batch's average argument size. A callback has no key here, and
 * is itself prefetched. */
static void plan_keys(struct keyspace_plan *plan, const struct batch *batch, uint32_t from, int db) {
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
    prefetch_items(batch, from, args);
    plan_keys(&plan, batch, from, batch->items[from].db);
    prefetch_keys(shard, &plan, batch->items[from].db);
}

/* Lists the batches among the next messages, and starts to fetch them. Returns their number. */
static unsigned find_batches(const struct shard *shard, struct batch *first, struct batch **batches_out) {
    unsigned count = 0;
    struct message *message = &first->message;
    for (unsigned i = 0; message && i < BATCH_PREFETCH_BATCHES; i++) {
        if (message->run == batch_run || message->run == batch_run_return) {
            batches_out[count++] = CONTAINER_OF(message, struct batch, message);
            if (!message->has_credit) /* inbox_take has prefetched the messages of the lanes */
                message_prefetch(message);
        }
        message = i == 0 ? shard->taken : message->next;
    }
    return count;
}

void batch_prefetch_arrivals(struct shard *shard, struct batch *first) {
    struct batch *batches[BATCH_PREFETCH_BATCHES];
    unsigned count = find_batches(shard, first, batches);
    unsigned request_count = 0;
    for (unsigned i = 0, item_count = 0; i < count; i++) {
        struct batch *batch = batches[i];
        if (batch->message.run == batch_run) {
            item_count += window_count(batch, 0);
            if (item_count > BATCH_PREFETCH_ITEMS)
                break;
            batches[request_count++] = batch;
            prefetch_items(batch, 0, batch->args.ptr);
            prefetch_write(batch->results);
            if (batch->replies.ptr)
                prefetch_write(batch->replies.ptr);
        } else {
            prefetch_lines(batch->results, window_count(batch, 0) * sizeof *batch->results);
            prefetch_timings(batch, 0);
            if (batch->replies.ptr)
                prefetch_text(batch->replies.ptr, batch->replies.len);
        }
        batch->is_prefetched = true;
    }
    if (request_count == 0)
        return;
    struct keyspace_plan plan;
    keyspace_plan_init(&plan);
    for (unsigned i = 0; i < request_count; i++)
        plan_keys(&plan, batches[i], 0, batches[0]->items[0].db);
    prefetch_keys(shard, &plan, batches[0]->items[0].db);
}
