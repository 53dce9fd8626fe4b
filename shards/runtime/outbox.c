/* outbox.c: sends an iteration's batches and notifies their destinations. */
#include "shards/runtime/outbox.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "shards/runtime/batch.h"
#include "shards/runtime/delivery.h"
#include "shards/runtime/injected_bugs.h"
#include "shards/runtime/server.h"
#include "shards/runtime/traffic_counters.h"
#include "shards/runtime/visit.h"

static size_t outbox_batch_bytes(const struct batch *batch) {
    return sizeof *batch + batch->cap * (sizeof *batch->items + sizeof *batch->results) + batch->args.cap +
           batch->replies.cap + batch->timings.capacity * sizeof *batch->timings.items;
}

void outbox_init(struct outbox *outbox, unsigned shard_count,
                 void (*run_batch)(struct shard *shard, struct message *message),
                 message_busy_fn *run_batch_while_busy) {
    *outbox = (struct outbox){.run_batch = run_batch, .run_batch_while_busy = run_batch_while_busy};
    outbox->to = mem_zalloc(shard_count * sizeof(struct batch *));
}

void outbox_deinit(struct outbox *outbox, unsigned shard_count) {
    for (unsigned i = 0; i < shard_count; i++)
        if (outbox->to[i])
            batch_free(outbox->to[i]);
    outbox_trim(outbox);
    mem_free(outbox->to);
}

void outbox_trim(struct outbox *outbox) {
    while (outbox->free) {
        struct batch *batch = outbox->free;
        outbox->free = batch->next_free;
        batch_free(batch);
    }
    outbox->free_bytes = 0;
}

/* Starts this iteration's batch for shard `to`. */
ATTR_HOT_INLINE struct batch *outbox_begin_batch(struct shard *shard, unsigned to) {
    struct outbox *outbox = &shard->outbox;
    struct batch *batch = outbox->free;
    if (LIKELY(batch != NULL)) {
        outbox->free = batch->next_free;
        outbox->free_bytes -= batch->spare_bytes;
    } else {
        batch = batch_new(shard->index);
    }
    batch->to = to;
    batch->is_multicast = batch->has_parts = batch->has_chain = batch->is_only_chain = false;
    batch->message.run = outbox->run_batch;
    batch->message.run_while_busy = outbox->run_batch_while_busy;
    shard_set_add(&outbox->filled, to);
    return outbox->to[to] = batch;
}

/* Returns this iteration's batch for shard `to`. */
ATTR_HOT_INLINE struct batch *outbox_get_batch(struct shard *shard, unsigned to) {
    struct batch *batch = shard->outbox.to[to];
    shard->engine.counters[COUNTER_hops] += to != shard->index;
    return batch != NULL ? batch : outbox_begin_batch(shard, to);
}

/* The next item's number in routing order. All parts of a command get the number of part 0. */
static inline uint32_t outbox_next_sequence(struct outbox *outbox, unsigned part) {
    return outbox->sequence += part == 0;
}

static void outbox_note_part(struct outbox *outbox, unsigned to, bool may_write) {
    outbox_order(outbox, to);
    outbox->to[to]->has_parts = true;
    if (may_write)
        shard_set_add(&outbox->writing, to);
}

static void outbox_do_nothing([[maybe_unused]] struct shard *shard,
                              [[maybe_unused]] struct callback *callback) {
}

/* Makes shard `to` one of the multicast's writers. */
static void outbox_add_writer(struct outbox *outbox, unsigned to) {
    outbox_order(outbox, to);
    shard_set_add(&outbox->writing, to);
}

bool outbox_chain(struct shard *shard, struct conn *conn, uint64_t position, unsigned to) {
    static struct callback nothing = {outbox_do_nothing};
    struct outbox *outbox = &shard->outbox;
    struct shard_conn_route *route = &shard_conn_of(conn)->route;
    unsigned last = route->last_writer;
    bool is_answered =
        reply_order_is_idle(&conn->order) || conn->order.head >= route->until[ROUTE_MAY_BE_LOST];
    route->last_writer = (uint16_t)to;
    route->until[ROUTE_MAY_BE_LOST] = position + 1;
    if (is_answered || last == to || INJECTED(NO_CHAIN))
        return false;
    if (outbox->to[last] == NULL) /* a batch is never empty */
        *batch_add_item(outbox_get_batch(shard, last)) =
            (struct batch_item){.kind = BATCH_CALLBACK, .callback = &nothing};
    outbox_add_writer(outbox, last);
    outbox_add_writer(outbox, to);
    outbox->to[last]->has_chain = true;
    return true;
}

/* The parts are kept or dropped together in any case, so the first that writes stands for all. */
void outbox_chain_txn(struct shard *shard, const struct request *request, unsigned to) {
    struct conn *conn = request->to.conn;
    if (!shard->has_lsns || !request_may_write(request) || conn == NULL ||
        (request->flags & REQUEST_IS_STREAMED))
        return;
    const struct shard_conn_route *route = &shard_conn_of(conn)->route;
    const struct batch *last = route->until[ROUTE_MAY_BE_LOST] == request->to.position + 1
                                   ? shard->outbox.to[route->last_writer]
                                   : NULL;
    if (last == NULL || last->items[last->count - 1].to.sequence != shard->outbox.sequence)
        (void)outbox_chain(shard, conn, request->to.position, to);
}

/* Notes what the batch's last request may cost. The owner of a slow one is woken, because a visit would occupy this
 * thread. */
ATTR_NOINLINE static void outbox_note_cost(struct shard *shard, struct batch *batch,
                                           const struct request *request) {
    if (request->flags & REQUEST_MAY_BE_LONG)
        shard_set_add(&shard->outbox.to_wake, batch->to);
    if (request->flags & REQUEST_IS_TIMED)
        turn_note_request(shard, batch, request);
}

void outbox_add(struct shard *shard, unsigned to, const struct request *request) {
    struct batch *batch = outbox_get_batch(shard, to);
    struct batch_item *item = batch_add_item(batch);
    batch_item_init(item, request);
    item->to.sequence = outbox_next_sequence(&shard->outbox, request->to.part);
    batch_add_args(batch, request->argv, (size_t)request->argc, shard->run->arg_blobs);
    if (UNLIKELY(request->flags & (REQUEST_MAY_BE_LONG | REQUEST_IS_TIMED)))
        outbox_note_cost(shard, batch, request);
}

void outbox_add_part(struct shard *shard, unsigned to, const struct request *request) {
    outbox_add(shard, to, request);
    outbox_note_part(&shard->outbox, to, request_may_write(request));
    outbox_chain_txn(shard, request, to);
}

void outbox_add_later_part(struct shard *shard, unsigned to, const struct request *request) {
    must(request->to.part != 0);
    shard->outbox.sequence++;
    outbox_add_part(shard, to, request);
}

/* A part is the last item of its batch throughout, so each key goes straight to its owner's arguments. */
void outbox_add_split(struct shard *shard, const struct request *whole, struct outbox_split *split) {
    const struct placement *placement = &shard->server->placement;
    const struct blob_list *blobs = shard->run->arg_blobs;
    const struct bytes *argv = whole->argv, *end = argv + whole->argc;
    size_t first = (size_t)whole->command->keys[0].first, step = (size_t)whole->command->keys[0].step;
    struct batch *const *batches = shard->outbox.to;
    uint64_t seed = shard->engine.hash_seed;
    uint16_t *key_part = split->key_part, count = 0;
    struct batch_item model;
    batch_item_init(&model, whole);
    model.to.sequence = outbox_next_sequence(&shard->outbox, 0);
    model.flags &= (uint16_t)~REQUEST_IS_TIMED;
    const struct batch_item *previous = &model;
    split->owners = (struct shard_set){{0}};
    for (const struct bytes *key = argv + first; key < end; key += step) {
        unsigned owner = placement_slot_owner(placement, placement_slot(placement, *key));
        struct batch *batch = batches[owner];
        if (shard_set_has(&split->owners, owner)) {
            struct batch_item *item = &batch->items[batch->count - 1];
            item->argc += (int32_t)step;
            split->parts[ *key_part++ = item->to.part].key_count++;
        } else {
            shard_set_add(&split->owners, owner);
            split->parts[count] = (struct outbox_part){owner, 1};
            if (batch == NULL)
                batch = outbox_begin_batch(shard, owner);
            struct batch_item *item = batch_add_item(batch);
            *item = *previous;
            previous = item;
            item->argc = (int32_t)(first + step);
            item->to.part = *key_part++ = count++;
            item->hash = keyhash_hash(*key, seed);
            batch_add_args(batch, argv, first, blobs);
        }
        batch_add_args(batch, key, step, blobs);
    }
    split->part_count = count;
    shard->engine.counters[COUNTER_hops] += split->part_count - shard_set_has(&split->owners, shard->index);
    shard_set_add_all(&shard->outbox.ordered, &split->owners);
    if (request_may_write(whole))
        shard_set_add_all(&shard->outbox.writing, &split->owners);
    batches[split->parts[0].owner]->has_parts = true;
    if (whole->flags & REQUEST_IS_TIMED)
        turn_note_split(shard, whole, split);
    outbox_chain_txn(shard, whole, split->parts[0].owner);
}

void outbox_add_callback(struct shard *shard, unsigned to, struct callback *callback, unsigned part,
                         uint16_t flags) {
    shard_assert_own_thread(shard);
    struct batch *batch = outbox_get_batch(shard, to);
    if (flags & REQUEST_MAY_BE_LONG)
        shard_set_add(&shard->outbox.to_wake, to);
    *batch_add_item(batch) = (struct batch_item){.to.sequence = outbox_next_sequence(&shard->outbox, part),
                                                 .kind = BATCH_CALLBACK,
                                                 .callback = callback};
    outbox_note_part(&shard->outbox, to, flags & REQUEST_MAY_WRITE);
}

/* Returns the index from which on the batch has only commands that can be taken back, from `position` on. */
static uint32_t outbox_find_retractable(const struct batch *batch, const struct conn *conn,
                                        uint64_t position) {
    uint32_t first = batch->count;
    for (; first != 0; first--) {
        const struct batch_item *item = &batch->items[first - 1];
        if (item->kind != BATCH_COMMAND || item->to.conn != conn || item->to.fanout != NULL ||
            item->to.position < position ||
            (item->flags & ~(REQUEST_NO_TOUCH | REQUEST_IS_TIMED | REQUEST_IS_PIPELINED)) ||
            !command_has(command_get(item->command), TRAIT_CONSTANT_COST))
            break;
    }
    return first;
}

/* The items stay, so that their arguments, timings and chains need no repair. */
bool outbox_try_retract(struct shard *shard, struct conn *conn, uint64_t count) {
    struct outbox *outbox = &shard->outbox;
    uint64_t position = conn->order.next - count, found = 0;
    SHARD_SET_FOR_EACH (to, &outbox->filled)
        found += outbox->to[to]->count - outbox_find_retractable(outbox->to[to], conn, position);
    if (found != count || reply_order_is_muted(&conn->order, position))
        return false;
    SHARD_SET_FOR_EACH (to, &outbox->filled) {
        struct batch *batch = outbox->to[to];
        for (uint32_t i = outbox_find_retractable(batch, conn, position); i < batch->count; i++) {
            batch->items[i].kind = BATCH_REFUSED;
            batch->results[i].reply_bytes =
                BATCH_DEFERRED; /* a busy owner returns the batch without running it */
        }
    }
    conn->order.next = position;
    conn->in_flight -= (unsigned)count;
    return true;
}

static int64_t outbox_now_ns(const struct shard *shard) {
    return shard->outbox.is_timestamping ? io_fresh_ns(shard->io) : 0;
}

/* Gives the filled batch for shard `to` and counts it as sent. */
ATTR_HOT_INLINE struct message *outbox_take_batch(struct shard *shard, unsigned to, int64_t now_ns) {
    struct outbox *outbox = &shard->outbox;
    struct batch *batch = outbox->to[to];
    outbox->to[to] = NULL;
    outbox->outstanding++;
    batch->sent_ns = now_ns;
    shard->engine.counters[COUNTER_batches]++;
    turn_note_pushed(shard, batch);
    return &batch->message;
}

static void outbox_push_ordered(struct shard *shard, const struct shard_set *set,
                                const struct shard_set *writing) {
    struct message *messages[SHARDS_MAX];
    bool is_multicast = shard_set_count(set) > 1;
    unsigned writers = shard_set_count(writing);
    /* The time is later than that of the unordered batches, which may hold earlier commands. */
    int64_t now_ns = outbox_now_ns(shard);
    for (unsigned to = shard_set_next(set, 0); to < SHARDS_MAX; to = shard_set_next(set, to + 1)) {
        shard->outbox.to[to]->is_multicast = is_multicast;
        shard->outbox.to[to]->writers = writers > 1 && shard_set_has(writing, to) ? writers : 0;
        messages[to] = outbox_take_batch(shard, to, now_ns);
    }
    shard->engine.counters[COUNTER_multicasts]++;
    delivery_multicast_requests(shard, set, messages);
}

/* Resets the outbox for the next batches. The caller has copied the sets, and must then take every filled batch. */
static void outbox_end_batches(struct shard *shard) {
    struct outbox *outbox = &shard->outbox;
    outbox->filled = outbox->ordered = outbox->writing = (struct shard_set){{0}};
    outbox->sequence = 0;
}

void outbox_take(struct shard *shard, void (*on_batch)(void *ctx, struct batch *batch), void *ctx) {
    struct shard_set filled = shard->outbox.filled;
    outbox_end_batches(shard);
    for (unsigned to = shard_set_next(&filled, 0); to < SHARDS_MAX; to = shard_set_next(&filled, to + 1)) {
        struct message *message = outbox_take_batch(shard, to, 0);
        message->stamp = NULL;
        message->has_credit = false;
        on_batch(ctx, CONTAINER_OF(message, struct batch, message));
    }
}

ATTR_NOINLINE static void outbox_push_filled(struct shard *shard) {
    struct outbox *outbox = &shard->outbox;
    struct shard_set unordered = outbox->filled, ordered = outbox->ordered, writing = outbox->writing;
    for (unsigned w = 0; w < SHARD_SET_WORDS; w++)
        unordered.words[w] &= ~ordered.words[w];
    if (shard->has_lsns && !shard_set_is_empty(&writing))
        shard->server->hooks->attach_commit_group(outbox);
    outbox_end_batches(shard);
    int64_t now_ns = outbox_now_ns(shard);
    for (unsigned to = shard_set_next(&unordered, 0); to < SHARDS_MAX;
         to = shard_set_next(&unordered, to + 1))
        delivery_send(shard, to, outbox_take_batch(shard, to, now_ns));
    if (!shard_set_is_empty(&ordered))
        outbox_push_ordered(shard, &ordered, &writing);
}

void outbox_push(struct shard *shard) {
    if (!shard_set_is_empty(&shard->outbox.filled))
        outbox_push_filled(shard);
}

/* Wake-ups come before visits, so that the woken shards work meanwhile. */
ATTR_NOINLINE static void outbox_wake_first(struct shard *shard) {
    struct outbox *outbox = &shard->outbox;
    struct shard_set to_wake = outbox->to_wake;
    /* A batch that has not been pushed yet still needs its wake-up. */
    for (unsigned w = 0; w < SHARD_SET_WORDS; w++)
        outbox->to_wake.words[w] &= outbox->filled.words[w];
    for (unsigned to = shard_set_next(&to_wake, 0); to < SHARDS_MAX; to = shard_set_next(&to_wake, to + 1)) {
        if (to != shard->index && shard_set_has(&outbox->notifying, to))
            visit_wake(shard, shard->server->shards[to]);
        shard_set_remove(&outbox->notifying, to);
    }
}

/* Notifies the destinations of the messages so far. The caller holds the baton of `shard`, which needs no notice. */
ATTR_NOINLINE static void outbox_notify_once(struct shard *shard) {
    struct outbox *outbox = &shard->outbox;
    struct shard *const *shards = shard->server->shards;
    struct shard_set *set = &outbox->notifying;
    *set = outbox->to_notify;
    outbox->to_notify = (struct shard_set){{0}};
    if (UNLIKELY(!shard_set_is_empty(&outbox->to_wake)))
        outbox_wake_first(shard);
    inbox_prefetch_lanes(shard->inbox); /* the miss of the next take overlaps with the fence */
    baton_fence(&shard->baton);         /* one for all pushes so far */
    for (unsigned w = 0; w < SHARD_SET_WORDS; w++) {
        for (uint64_t bits; (bits = set->words[w]) != 0;) {
            set->words[w] = bits & (bits - 1);
            struct shard *target = shards[w * 64 + (unsigned)__builtin_ctzll(bits)];
            if (!baton_is_held(&target->baton))
                visit(shard, target);
        }
    }
    shard_set_remove(&outbox->to_notify, shard->index);
}

void outbox_notify(struct shard *shard) {
    while (!shard_set_is_empty(&shard->outbox.to_notify)) /* visits can send further messages */
        outbox_notify_once(shard);
}

void outbox_wake(struct shard *shard) {
    struct outbox *outbox = &shard->outbox;
    shard_send_collected(shard);
    shard_set_add_all(&outbox->to_notify, &outbox->notifying);
    SHARD_SET_FOR_EACH (to, &outbox->to_notify)
        if (to != shard->index)
            visit_wake(shard, shard->server->shards[to]);
    outbox->to_notify = outbox->notifying = outbox->to_wake = (struct shard_set){{0}};
}

ATTR_LINK_INLINE void outbox_recycle(struct shard *shard, struct batch *batch) {
    struct outbox *outbox = &shard->outbox;
    must(outbox->outstanding > 0);
    outbox->outstanding--;
    delivery_end_request(shard, batch->to, &batch->message);
    size_t bytes = batch->spare_bytes = outbox_batch_bytes(batch);
    if (outbox->free_bytes + bytes > outbox->free_bytes_max) {
        batch_free(batch);
        return;
    }
    batch->next_free = outbox->free;
    outbox->free = batch;
    outbox->free_bytes += bytes;
}
