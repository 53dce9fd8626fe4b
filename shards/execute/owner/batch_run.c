/* batch_run.c: runs a batch on the key owner and delivers its replies on the sender.
 *
 *   sender                               owner
 *   outbox_push         --- batch --->   batch_run: execute_request for each item
 *   batch_run_return    <-- batch ----   batch_finish
 *     batch_deliver: fills the reply positions
 *     batch_recycle: keeps the batch for reuse
 *
 * A *local* batch is one that a shard has sent to itself, to keep a pipeline in order (route.c). It makes no return
 * trip: batch_run delivers its replies directly. */
#include "shards/execute/owner/batch_run.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/sections/memory.h"
#include "shards/execute/command/commit_command.h"
#include "shards/execute/owner/batch_prefetch.h"
#include "shards/execute/owner/execute.h"
#include "shards/execute/owner/lock_wait.h"
#include "shards/pubsub/notify.h"
#include "shards/request/commit/commit.h"
#include "shards/request/commit/effect_log.h"
#include "shards/request/commit/pending_replies.h"
#include "shards/request/inflight/fanout.h"
#include "shards/request/inflight/reply.h"
#include "shards/request/stats/commandlog.h"
#include "shards/runtime/batch.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/delivery.h"
#include "shards/runtime/outbox.h"
#include "shards/runtime/server.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/memory_limits.h"
#include "shards/storage/memory/output_limit.h"

enum { BATCH_DELIVER_BYTES = 16 * 1024 }; /* a local batch delivers after this many reply bytes */

#define BATCH_NO_TIMING UINT32_MAX

ATTR_COLD static void batch_grow_argv(struct shard *shard, int argc) {
    shard->argv_cap = argc * 2;
    shard->argv = mem_realloc_uncounted(shard->argv, (size_t)shard->argv_cap * sizeof *shard->argv);
}

/* Decodes `argc` arguments at `at` into shard->argv, pointing into the batch. Returns the start of the next item's
 * arguments. */
ATTR_HOT_INLINE const char *batch_get_args(struct shard *shard, const char *at, int argc) {
    if (UNLIKELY(shard->argv_cap < argc))
        batch_grow_argv(shard, argc);
    for (struct bytes *arg = shard->argv, *end = arg + argc; arg != end; arg++) {
        uint32_t len;
        memcpy(&len, at, sizeof len);
        at += sizeof len;
        *arg = bytes_of(at, len);
        if (UNLIKELY(len >= BLOB_SHARE_MIN_BYTES)) {
            memcpy(&arg->ptr, at, sizeof arg->ptr);
            len = sizeof arg->ptr;
        }
        at += len;
    }
    return at;
}

/* Applies the client's output limit to a large reply at offset `begin`. Also moves the reply to a blob, which spares it
 * further copies, unless it has to be merged. */
ATTR_NOINLINE static void batch_note_large_reply(const struct shard *shard, struct batch *batch,
                                                 const struct batch_item *item, size_t begin) {
    size_t bytes =
        output_limit_count_reply(shard, item->to.conn, &batch->replies, begin, item->flags & REQUEST_IS_PART);
    batch->has_large_replies = true;
    if (bytes != 0 && bytes == batch->replies.len - begin && item->to.fanout == NULL &&
        !(item->flags & REQUEST_FROM_PRIMARY))
        buf_move_to_blob(&batch->replies, begin);
}

/* batch_deliver for a batch with large replies, which may reference blobs and count in shard_conn.undelivered. */
ATTR_NOINLINE static void batch_deliver_large(struct shard *shard, const struct batch *batch, uint32_t from,
                                              uint32_t end) {
    const char *text = batch->replies.ptr;
    for (uint32_t i = from; i < end; i++) {
        const struct batch_item *item = &batch->items[i];
        const struct batch_result *result = &batch->results[i];
        if (result->reply_bytes == BATCH_DEFERRED)
            continue;
        struct buf_span reply = buf_span_in(&batch->replies, bytes_of(text, result->reply_bytes));
        text += result->reply_bytes;
        shard_conn_note_delivered(item->to.conn,
                                  output_limit_counted_bytes(reply, item->flags & REQUEST_IS_PART));
        reply_deliver(shard, &item->to, reply, batch->to, result->lsn);
    }
}

/* Delivers the replies of items [from, end) from batch->replies. Consecutive replies to one connection are grouped,
 * so per-connection work is done once. */
ATTR_HOT_INLINE void batch_deliver(struct shard *shard, const struct batch *batch, uint32_t from,
                                   uint32_t end) {
    if (UNLIKELY(batch->has_large_replies)) {
        batch_deliver_large(shard, batch, from, end);
        return;
    }
    const char *reply = batch->replies.ptr;
    const struct batch_result *result = batch->results + from;
    struct reply_group group = {0};
    for (const struct batch_item *item = batch->items + from, *stop = batch->items + end; item != stop;
         item++, result++) {
        struct bytes text = {reply, result->reply_bytes};
        if (UNLIKELY(text.len == BATCH_DEFERRED))
            continue;
        reply += text.len;
        if (item->to.fanout != NULL) {
            fanout_collect(shard, item->to.fanout, item->to.part, buf_span_plain(text), batch->to,
                           result->lsn);
            continue;
        }
        dcheck(item->to.conn != NULL);
        if (item->to.conn != group.conn) {
            if (group.conn != NULL)
                reply_group_end(&group);
            group = (struct reply_group){.conn = item->to.conn};
        }
        if (LIKELY(!pending_replies_must_hold(shard->pending_replies, batch->to, result->lsn)))
            reply_group_put(&group, item->to.position, text);
        else
            reply_group_hold(shard, &group, item->to.position, text,
                             (struct reply_source){batch->to, result->lsn});
    }
    if (group.conn != NULL)
        reply_group_end(&group);
}

/* Delivers the replies that a local batch has so far, those of items [from, end). No command is charged for that. */
ATTR_NOINLINE static void batch_deliver_local(struct shard *shard, struct batch *batch, uint32_t from,
                                              uint32_t end) {
    batch_deliver(shard, batch, from, end);
    buf_truncate(&batch->replies, 0);
    shard->ticks = cycles_now();
}

/* Fills a request from an item, apart from `argv` and the commands of an EXEC. */
ATTR_HOT_INLINE void batch_get_request(const struct batch_item *item, struct request *request) {
    memcpy(request, item, BATCH_REQUEST_BYTES);
    request->proto = item->proto;
    request->command = command_get(item->command);
    request->retry_count = 0;
    request->multi = NULL;
    request->publish = NULL;
}

/* Runs item `at`, advances *args past its arguments, and appends its reply to batch->replies. */
ATTR_HOT_INLINE void batch_run_item(struct shard *shard, struct batch *batch, uint32_t at,
                                    const char **args) {
    const struct batch_item *item = &batch->items[at];
    struct batch_result *result = &batch->results[at];
    result->reply_bytes = BATCH_DEFERRED;
    if (UNLIKELY(item->kind == BATCH_CALLBACK)) {
        item->callback->run(shard, item->callback);
        shard->ticks = cycles_now();
        return;
    }
    struct request request;
    batch_get_request(item, &request);
    *args = batch_get_args(shard, *args, item->argc);
    request.argv = shard->argv;
    if (UNLIKELY(item->kind != BATCH_COMMAND)) {
        if (item->kind == BATCH_REFUSED)
            return;
        request.multi = item->multi;
        request.hash = 0;
    }
    size_t before = batch->replies.len;
    if (!execute_request(shard, &request, &batch->replies, &result->lsn))
        return;
    if (UNLIKELY(batch->replies.len - before >= BLOB_SHARE_MIN_BYTES || batch->replies.refs != NULL))
        batch_note_large_reply(shard, batch, item, before);
    result->reply_bytes = batch->replies.len - before;
}

/* Call before item `at` runs, or with batch->count after the last one. Ends the timing of the previous item and begins
 * that of this one. Returns the `at` of the next call, or BATCH_NO_TIMING. */
ATTR_NOINLINE static uint32_t batch_time(const struct shard *shard, struct batch *batch, uint32_t at) {
    for (; batch->timings_done < batch->timings.count; batch->timings_done++) {
        struct batch_timing *timing = &batch->timings.items[batch->timings_done];
        if (timing->item > at)
            return timing->item;
        /* `ticks` starts at 0. This line runs twice per timing, and leaves first the start time, then the duration. */
        timing->ticks = shard->ticks - timing->ticks;
        if (timing->item == at)
            return at + 1;
        timing->ticks = turn_own_ticks(shard, timing->ticks);
        timing->has_run = batch->results[timing->item].reply_bytes != BATCH_DEFERRED;
    }
    return BATCH_NO_TIMING;
}

/* Before a long batch, wakes the shards that earlier messages have replied to, so that they need not wait for it.
 * Returns the first `at` for batch_time. */
ATTR_NOINLINE static uint32_t batch_begin_timing(struct shard *shard, const struct batch *batch) {
    if (turn_is_long_batch(shard, batch) && !shard_set_is_empty(&shard->outbox.to_notify) &&
        batch->from != shard->index)
        outbox_wake(shard);
    return 0;
}

ATTR_HOT_INLINE void batch_recycle(struct shard *shard, struct batch *batch) {
    turn_note_returned(shard, batch);
    batch_reset(batch);
    outbox_recycle(shard, batch);
}

/* Returns a finished batch to its sender. */
ATTR_HOT_INLINE void batch_finish(struct shard *shard, struct batch *batch) {
    blob_list_deinit(&batch->blobs);
    if (batch->from == shard->index) {
        batch_recycle(shard, batch);
        return;
    }
    if (memory_limits_is_any_set(shard))
        memory_limits_publish_change(shard); /* the client's next command must see this batch's memory use */
    batch->message.run = batch_run_return;
    batch->message.run_while_busy = batch_run_while_busy;
    delivery_reply(shard, batch->from, &batch->message);
}

ATTR_HOT_INLINE struct batch *batch_arrive(struct shard *shard, struct message *message) {
    struct batch *batch = CONTAINER_OF(message, struct batch, message);
    if (!batch->is_prefetched)
        batch_prefetch_arrivals(shard, batch);
    batch->is_prefetched = false;
    return batch;
}

/* Begins a batch on a shard with an AOF or replicas. */
ATTR_NOINLINE static void batch_begin_effects(struct shard *shard, const struct batch *batch) {
    effect_log_advance(shard, batch->message.number, batch->sent_ns);
    if (batch->is_multicast && effect_log_is_on(shard))
        effect_log_begin_group(shard, batch->writers, batch->is_only_chain,
                               batch->writers ? commit_cut(shard) : 0);
    if (batch->commit_member)
        commit_begin_batch(shard, batch->commit_member);
}

ATTR_NOINLINE static void batch_end_effects(struct shard *shard, const struct batch *batch) {
    if (batch->commit_member)
        commit_end_batch(shard);
    effect_log_end_group(shard);
}

/* How far the work between the items of a running batch has got. */
struct batch_progress {
    uint32_t timed_at;  /* the next `at` for batch_time */
    uint32_t delivered; /* of a local batch: the items whose replies have been delivered */
};

/* Does what is due before item `at`, whose arguments begin at `args`. Returns the next item before which something may
 * be due. A local batch delivers replies as it goes, so that large replies are not buffered twice, and do not wait for
 * a long command. */
ATTR_HOT_INLINE uint32_t batch_prepare_item(struct shard *shard, struct batch *batch, uint32_t at,
                                            const char *args, struct batch_progress *progress) {
    bool is_local = batch->from == shard->index;
    if (at % BATCH_PREFETCH_ITEMS == 0 && at != 0)
        batch_prefetch_window(shard, batch, at, args);
    if (is_local &&
        (batch->replies.len >= BATCH_DELIVER_BYTES || (batch->items[at].flags & REQUEST_MAY_BE_LONG))) {
        batch_deliver_local(shard, batch, progress->delivered, at);
        progress->delivered = at;
    }
    if (at == progress->timed_at)
        progress->timed_at = batch_time(shard, batch, at);
    return is_local ? at + 1
                    : MIN_OF(progress->timed_at, at - at % BATCH_PREFETCH_ITEMS + BATCH_PREFETCH_ITEMS);
}

void batch_run(struct shard *shard, struct message *message) {
    struct batch *batch = batch_arrive(shard, message);
    dcheck(batch->to == shard->index);
    uint32_t due_at = 1;
    if (batch->from != shard->index) {
        delivery_prefetch_reply(shard, batch->from, message);
        due_at = BATCH_PREFETCH_ITEMS;
    }
    struct run run;
    if (UNLIKELY(batch->blobs.count != 0)) {
        run_enter(&shard->run, &run);
        run.arg_blobs = &batch->blobs;
    }
    bool has_logs = shard->has_lsns || effect_log_is_on(shard) || batch->commit_member != NULL;
    if (UNLIKELY(has_logs))
        batch_begin_effects(shard, batch);
    else
        effect_log_advance(shard, message->number, batch->sent_ns); /* an item may turn the log on */
    struct batch_progress progress = {.timed_at = BATCH_NO_TIMING};
    if (UNLIKELY(batch->estimated_work != 0))
        due_at = progress.timed_at = batch_begin_timing(shard, batch);
    bool has_events = shard->engine.ops.on_event != NULL;
    if (UNLIKELY(has_events))
        notify_begin_batch(shard);
    const char *args = batch->args.ptr;
    for (uint32_t i = 0, count = batch->count; i < count; i++) {
        batch->at = i;
        if (UNLIKELY(i == due_at))
            due_at = batch_prepare_item(shard, batch, i, args, &progress);
        if (UNLIKELY(has_logs))
            effect_log_set_request(shard, batch->items[i].to.sequence);
        batch_run_item(shard, batch, i, &args);
    }
    if (UNLIKELY(progress.timed_at != BATCH_NO_TIMING))
        (void)batch_time(shard, batch, batch->count);
    if (UNLIKELY(has_events))
        notify_end_batch(shard);
    if (UNLIKELY(batch->blobs.count != 0))
        run_leave(&shard->run, &run);
    if (UNLIKELY(has_logs))
        batch_end_effects(shard, batch);
    if (UNLIKELY(has_logs || has_events))
        shard->ticks = cycles_now();
    if (batch->from == shard->index)
        batch_deliver_local(shard, batch, progress.delivered, batch->count);
    batch_finish(shard, batch);
}

/* Reads how far the owner has committed, without waiting for its notice. It has often committed the batch by now, and
 * always after a visit. The replies then need not be held (pending_replies.h). */
ATTR_NOINLINE static void batch_poll_commit(struct shard *shard, const struct batch *batch) {
    for (uint32_t i = 0; i < batch->count; i++) {
        const struct batch_result *result = &batch->results[i];
        if (result->reply_bytes != BATCH_DEFERRED &&
            pending_replies_must_hold(shard->pending_replies, batch->to, result->lsn)) {
            commit_poll(shard, batch->to);
            return;
        }
    }
}

ATTR_HOT_INLINE void batch_end(struct shard *shard, struct batch *batch) {
    dcheck(batch->from == shard->index);
    if (UNLIKELY(shard->has_lsns))
        batch_poll_commit(shard, batch);
    batch_deliver(shard, batch, 0, batch->count);
    batch_recycle(shard, batch);
}

void batch_run_return(struct shard *shard, struct message *message) {
    batch_end(shard, batch_arrive(shard, message));
}

/* Rejects the items from `first` on, where allowed. Returns true if none is left to run. */
static bool batch_refuse(struct shard *shard, struct batch *batch, uint32_t first, struct bytes error) {
    bool is_over = true;
    for (uint32_t i = first; i < batch->count; i++) {
        struct batch_item *item = &batch->items[i];
        if (item->kind != BATCH_COMMAND) {
            is_over &= item->kind == BATCH_REFUSED;
            continue;
        }
        struct request request = {0};
        batch_get_request(item, &request);
        request.argc = 0; /* the arguments are not decoded */
        if (!lock_wait_may_refuse(shard, &request)) {
            is_over = false;
            continue;
        }
        lock_wait_refuse(shard, &request, error);
        batch->results[i].reply_bytes = BATCH_DEFERRED;
        item->kind = BATCH_REFUSED;
    }
    return is_over;
}

bool batch_reject_remaining(struct shard *shard, struct bytes error) {
    if (shard->running.run != batch_run)
        return shard->running.message == NULL;
    struct batch *batch = CONTAINER_OF(shard->running.message, struct batch, message);
    return batch_refuse(shard, batch, batch->at + 1, error);
}

bool batch_run_while_busy(struct shard *shard, struct message *message, const struct message_busy *busy) {
    struct batch *batch = CONTAINER_OF(message, struct batch, message);
    if (message->run == batch_run_return) {
        batch_end(shard, batch);
        return true;
    }
    if (!batch_refuse(shard, batch, 0, busy->error) || batch->commit_member ||
        (batch->is_multicast && batch->writers != 0))
        return false;
    batch_finish(shard, batch);
    return true;
}

#undef BATCH_NO_TIMING
