/* batch_run.c: a batch's round trip: filled at home, run by the owner, delivered at home.
 *
 * While the owner runs an item, it has the memory fetched that later ones need, as for the commands of its own
 * connections (prefetch.h): their misses overlap instead of adding up. */
#include "shards/txn/batch_run.h"

#include "core/base/mem.h"
#include "shards/durability/aof.h"
#include "shards/memory/eviction.h"
#include "shards/request/pending_replies.h"
#include "shards/request/reply.h"
#include "shards/runtime/batch.h"
#include "shards/runtime/shard.h"
#include "shards/txn/execute.h"
#include "shards/txn/lock_wait.h"

enum {
    BATCH_WINDOW = KEYSPACE_PLAN_MAX, /* items whose memory is fetched together */
    BATCH_FETCH_BYTES = 1024,         /* of arguments that are fetched before the items run */
    BATCH_DELIVER_BYTES = 16 * 1024,  /* of replies that are kept before they are delivered at home */
};

static void batch_return(struct shard *shard, struct message *message);

static const char *batch_get_u32(const char *at, uint32_t *value_out) {
    memcpy(value_out, at, sizeof *value_out);
    return at + sizeof *value_out;
}

/* Decodes the arguments at `at` into the shard's array; they point into the batch. Gives where the next item's
 * stand. */
static const char *batch_get_args(struct shard *shard, const char *at, int *argc_out) {
    uint32_t argc;
    at = batch_get_u32(at, &argc);
    *argc_out = (int)argc;
    if (shard->argv_cap < *argc_out) {
        shard->argv_cap = *argc_out * 2;
        shard->argv = mem_realloc(shard->argv, (size_t)shard->argv_cap * sizeof *shard->argv);
    }
    for (uint32_t i = 0; i < argc; i++) {
        uint32_t len;
        at = batch_get_u32(at, &len);
        shard->argv[i] = bytes_of(at, len);
        at += len;
    }
    return at;
}

/* Can the item's reply be the next of a row? */
static bool batch_is_in_row(const struct shard *shard, const struct batch *batch,
                            const struct batch_item *item, const struct batch_result *result) {
    return result->reply_bytes != BATCH_DEFERRED && item->to.fanout == NULL &&
           !pending_replies_must_hold(shard->pending_replies, batch->to, result->lsn);
}

/* Delivers the replies of the items from `from` to `end`, which stand in batch->replies. What a connection has
 * pipelined stands in a row: what is done for a connection is done once for the row. */
static void batch_deliver(struct shard *shard, const struct batch *batch, uint32_t from, uint32_t end) {
    const char *reply = batch->replies.ptr;
    struct reply_group row = {0};
    for (uint32_t i = from; i < end; i++) {
        const struct batch_item *item = &batch->items[i];
        const struct batch_result *result = &batch->results[i];
        struct bytes text = bytes_of(reply, result->reply_bytes == BATCH_DEFERRED ? 0 : result->reply_bytes);
        reply += text.len;
        if (LIKELY(batch_is_in_row(shard, batch, item, result))) {
            if (item->to.conn != row.conn) {
                reply_group_end(&row);
                row = (struct reply_group){.conn = item->to.conn};
            }
            reply_group_put(&row, item->to.slot, text);
        } else if (result->reply_bytes != BATCH_DEFERRED) {
            reply_deliver(shard, &item->to, text, batch->to, result->lsn);
        }
    }
    reply_group_end(&row);
}

/* Begins to fetch some items, from `from` on, and their arguments from the cache of the core that has written them. */
static void batch_fetch(const struct batch *batch, uint32_t from, const char *args) {
    uint32_t left = batch->count - from;
    prefetch_lines(&batch->items[from], (left < BATCH_WINDOW ? left : BATCH_WINDOW) * sizeof *batch->items);
    size_t args_left = (size_t)(batch->args.ptr + batch->args.len - args);
    prefetch_lines(args, args_left < BATCH_FETCH_BYTES ? args_left : BATCH_FETCH_BYTES);
}

/* Fetches what the items from `from` on will touch; they are nearly always of one database. A write touches as much
 * of an old value as it brings: here, what all of them bring on average. */
static void batch_foresee(const struct shard *shard, const struct batch *batch, uint32_t from) {
    const struct batch_item *items = &batch->items[from];
    struct keyspace *ks = engine_find_db(&shard->engine, items[0].db);
    if (ks == NULL)
        return;
    bool brings_much = batch->args.len / KEYSPACE_LONG_VALUE_BYTES >= batch->count;
    struct keyspace_plan plan;
    keyspace_plan_init(&plan);
    for (uint32_t i = 0; i < batch->count - from && i < BATCH_WINDOW; i++)
        if (items[i].hash != 0 && items[i].db == items[0].db)
            keyspace_plan_add(&plan, items[i].hash,
                              brings_much || !(command_get(items[i].command)->flags & CMD_WRITE));
    keyspace_prefetch_batch(ks, &plan);
}

/* Runs item `at`, whose arguments stand at *args; its reply is appended to batch->replies. */
static void batch_run_item(struct shard *shard, struct batch *batch, uint32_t at, const char **args) {
    const struct batch_item *item = &batch->items[at];
    struct batch_result *result = &batch->results[at];
    struct request request = {
        .command = command_get(item->command),
        .db = item->db,
        .hash = item->hash,
        .proto = item->proto,
        .flags = item->flags,
        .user = item->user,
        .to = item->to,
    };
    *args = batch_get_args(shard, *args, &request.argc);
    result->reply_bytes = BATCH_DEFERRED;
    if (UNLIKELY(item->is_refused))
        return;
    request.argv = shard->argv;
    size_t before = batch->replies.len;
    if (execute_request(shard, &request, &batch->replies, &result->lsn))
        result->reply_bytes = batch->replies.len - before;
}

static void batch_go_home(struct shard *shard, struct batch *batch) {
    batch_reset(batch);
    outbox_recycle(&shard->outbox, batch);
}

/* The owner has done its part. */
static void batch_leave(struct shard *shard, struct batch *batch) {
    if (batch->from == shard->index) {
        batch_go_home(shard, batch);
        return;
    }
    eviction_publish_change(shard); /* for the next command of whoever has read the reply */
    batch->message.run = batch_return;
    shard_send(shard, batch->from, &batch->message);
}

/* On the owner: runs the items in order and sends the batch home. One that is at home already delivers now and then,
 * so that long replies are not kept twice. */
void batch_run(struct shard *shard, struct message *message) {
    struct batch *batch = CONTAINER_OF(message, struct batch, message);
    dcheck(batch->to == shard->index);
    bool is_home = batch->from == shard->index;
    const char *args = batch->args.ptr;
    uint32_t delivered = 0;
    if (batch->commit_member)
        aof_begin_group(shard, batch->commit_member);
    for (uint32_t i = 0; i < batch->count; i++) {
        batch->at = i;
        if (i % BATCH_WINDOW == 0 && batch->count > 1) {
            batch_fetch(batch, i, args);
            batch_foresee(shard, batch, i);
        }
        bool may_be_long = batch->items[i].flags & REQUEST_MAY_BE_LONG; /* nobody waits for that */
        if (is_home && (batch->replies.len >= BATCH_DELIVER_BYTES || UNLIKELY(may_be_long))) {
            batch_deliver(shard, batch, delivered, i);
            batch->replies.len = 0;
            delivered = i;
        }
        batch_run_item(shard, batch, i, &args);
    }
    if (batch->commit_member)
        aof_end_group(shard);
    if (is_home)
        batch_deliver(shard, batch, delivered, batch->count);
    batch_leave(shard, batch);
}

/* At home: delivers the replies and keeps the batch. */
static void batch_return(struct shard *shard, struct message *message) {
    struct batch *batch = CONTAINER_OF(message, struct batch, message);
    dcheck(batch->from == shard->index);
    batch_deliver(shard, batch, 0, batch->count);
    batch_go_home(shard, batch);
}

/* Answers the items from `first` on that may be refused. True: these were all. */
static bool batch_refuse(struct shard *shard, struct batch *batch, uint32_t first, struct bytes error) {
    bool is_over = true;
    for (uint32_t i = first; i < batch->count; i++) {
        struct batch_item *item = &batch->items[i];
        if (item->is_refused)
            continue;
        struct request request = {.command = command_get(item->command),
                                  .proto = item->proto,
                                  .flags = item->flags,
                                  .to = item->to};
        if (!lock_wait_may_refuse(shard, &request)) {
            is_over = false;
            continue;
        }
        lock_wait_refuse(shard, &request, error);
        batch->results[i].reply_bytes = BATCH_DEFERRED;
        item->is_refused = true;
    }
    return is_over;
}

bool batch_reject_remaining(struct shard *shard, struct message *message, struct bytes error) {
    if (!message || message->run != batch_run)
        return message == NULL;
    struct batch *batch = CONTAINER_OF(message, struct batch, message);
    return batch_refuse(shard, batch, batch->at + 1, error);
}

bool batch_handle_while_busy(struct shard *shard, struct message *message, struct bytes error) {
    if (message->run == batch_return) {
        batch_return(shard, message);
        return true;
    }
    if (message->run != batch_run)
        return false;
    struct batch *batch = CONTAINER_OF(message, struct batch, message);
    if (!batch_refuse(shard, batch, 0, error) || batch->commit_member)
        return false;
    batch_leave(shard, batch);
    return true;
}
