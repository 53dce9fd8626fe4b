/* txn_one_phase.c: splits a multi_batch by shard, agrees on the time, and merges the replies.
 *
 *   I1  A part reports once, when its keys are available. It writes `reported_us` and `waiting` before it decrements
 *       `unreported`, and the part that decrements last reads them all.
 *   I2  A part that does not wait is the last, or neither reads the clock nor has a TTL, so it gives the same
 *       result at the agreed time. A part that waits holds its key locks, so nothing has expired its keys meanwhile.
 *   I3  The transaction is freed when all parts have replied, so it outlives each part's run.
 *   I4  Part 0 runs every PUBLISH, so it is counted and propagated once. Other parts only deliver copies.
 *
 * Waiting cannot deadlock: the other parts report as soon as older requests have left their keys.
 *
 * Replicas get one MULTI in the client's order; from the 65,536th command on, only the order on each shard is kept.
 * With keyspace events on, an EXEC that publishes to a subscriber does not run in one phase, because its message could
 * overtake the event of an earlier command on another shard.
 *
 * Each shard costs two messages, and a part that waits up to two more. Cluster mode does not need this method, because
 * all keys of a transaction are in one slot. */
#include "shards/execute/owner/txn_one_phase.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/keyspace/expire.h"
#include "shards/execute/owner/lock_wait.h"
#include "shards/pubsub/pubsub.h"
#include "shards/request/inflight/deferred.h"
#include "shards/request/inflight/fanout.h"
#include "shards/request/inflight/fanout_merge.h"
#include "shards/request/inflight/multi_batch.h"
#include "shards/runtime/server.h"

struct one_phase_part {
    struct multi_batch batch; /* borrows the arguments and blobs of the whole */
    struct one_phase *txn;
    unsigned shard;
    bool uses_time; /* the part sets or returns a TTL, or reads the clock in another way */
    int64_t reported_us;
    struct deferred *waiting; /* the request, if it waits for the agreed time */
    struct message message;   /* tells the waiting request the agreed time */
    unsigned merged_count;    /* items whose reply has been merged */
};

struct one_phase {
    struct multi_batch *whole;
    atomic_uint unreported; /* parts with keys that have not reported their time */
    unsigned part_count;
    struct one_phase_part parts[]; /* followed by their keys */
};

/* ---- merging ---- */

/* Takes the next reply of a part, if it belongs to item `position` of the whole. */
static bool take_reply(struct one_phase_part *part, struct fanout_part *from, unsigned position,
                       struct buf_span *reply_out) {
    *reply_out = buf_span_plain(BYTES_NONE);
    if (part->merged_count == part->batch.count || part->batch.items[part->merged_count].position != position)
        return false;
    size_t bytes = part->batch.items[part->merged_count++].reply_bytes;
    *reply_out = fanout_part_span(from, bytes_of(from->text.ptr, bytes));
    from->text = bytes_of(from->text.ptr + bytes, from->text.len - bytes);
    return true;
}

/* Merges the replies to one PUBLISH by summing the numbers of receivers. Part 0 has an error instead if the user's
 * permissions have just changed. */
static void merge_publish(struct one_phase *txn, struct fanout *f, unsigned position, struct resp_out *out) {
    struct buf_span reply, error = buf_span_plain(BYTES_NONE);
    int64_t sum = 0, count;
    for (unsigned i = 0; i < txn->part_count; i++) {
        if (!take_reply(&txn->parts[i], &f->parts[i], position, &reply))
            continue;
        if (num_parse_int(bytes_of(reply.text.ptr + 1, reply.text.len - 3), &count))
            sum += count;
        else
            error = reply;
    }
    if (error.text.len != 0)
        buf_put_span(out->buf, error);
    else
        resp_int(out, sum);
}

static void one_phase_free(struct one_phase *txn) {
    for (unsigned i = 0; i < txn->part_count; i++)
        mem_free(txn->parts[i].batch.items);
    multi_batch_free(txn->whole);
    mem_free(txn);
}

static void merge_items(struct one_phase *txn, struct fanout *f, struct resp_out *out) {
    for (unsigned i = 0; i < f->part_count; i++) { /* skips the array headers */
        struct bytes *text = &f->parts[i].text;
        const char *first = (const char *)memchr(text->ptr, '\n', text->len) + 1;
        *text = bytes_of(first, text->len - (size_t)(first - text->ptr));
    }
    resp_array(out, txn->whole->count);
    for (unsigned position = 0; position < txn->whole->count; position++) {
        struct buf_span reply;
        unsigned i = f->key_part[position];
        if (txn->whole->items[position].command->scope == SCOPE_SUBSCRIBERS) {
            merge_publish(txn, f, position, out);
            continue;
        }
        must(take_reply(&txn->parts[i], &f->parts[i], position, &reply));
        buf_put_span(out->buf, reply);
    }
}

static void merge(struct fanout *f, struct resp_out *out) {
    if (!fanout_merge_gaps(f, out))
        merge_items(f->ctx, f, out);
    one_phase_free(f->ctx); /* I3 */
}

/* ---- splitting ---- */

static void add_item(struct one_phase_part *part, unsigned position, bool is_copy) {
    dcheck(part->txn != NULL); /* get_part has set it up */
    struct multi_batch *batch = &part->batch;
    const struct multi_batch_item *item = &part->txn->whole->items[position];
    if (batch->count == batch->cap) {
        batch->cap = batch->cap ? batch->cap * 2 : MAX_OF(batch->keys.cap, 4);
        batch->items = mem_realloc_uncounted(batch->items, batch->cap * sizeof *batch->items);
    }
    batch->items[batch->count] = *item;
    batch->items[batch->count].position = position;
    batch->items[batch->count++].is_copy = is_copy;
    batch->publishes |= item->command->scope == SCOPE_SUBSCRIBERS;
    part->uses_time |= command_uses_clock(item->command, item->argc);
}

struct split {
    struct shard *shard;
    struct one_phase *txn;
    struct fanout *fanout;           /* fanout->key_part holds the part of each item */
    struct shard_set shards;         /* the shards that have a part */
    uint16_t part_of[SHARDS_MAX];    /* the part of each shard; valid for members of `shards` */
    unsigned key_counts[SHARDS_MAX]; /* the keys of each shard that may get a part */
    unsigned next_key;               /* the first key of the next item, in the whole */
    struct key_ref *key_room;        /* for the keys of the next part */
};

static struct one_phase_part *get_part(struct split *split, unsigned shard) {
    struct one_phase *txn = split->txn;
    if (!shard_set_has(&split->shards, shard)) {
        shard_set_add(&split->shards, shard);
        split->part_of[shard] = (uint16_t)fanout_add_part(split->fanout, shard);
        txn->parts[txn->part_count++] =
            (struct one_phase_part){.batch = {.blobs = txn->whole->blobs,
                                              .db = txn->whole->db,
                                              .keys = {split->key_room, 0, split->key_counts[shard]}},
                                    .txn = txn,
                                    .shard = shard};
        split->key_room += split->key_counts[shard];
    }
    return &txn->parts[split->part_of[shard]];
}

/* Gives a copy of a PUBLISH to the other parts with subscribers (I4). Subscribers outside `shards` have come later, and
 * follow the transaction. */
static void split_publish(struct split *split, unsigned position, const struct shard_set *shards) {
    const struct multi_batch_item *item = &split->txn->whole->items[position];
    struct shard_set subscribers;
    (void)pubsub_find_shards(split->shard, item->command, item->argv[1], &subscribers);
    SHARD_SET_FOR_EACH (to, &subscribers)
        if (to != split->txn->parts[0].shard && shard_set_has(shards, to))
            add_item(get_part(split, to), position, true);
}

/* Adds the next item to its part, with the keys that planning has found. */
static void split_item(struct split *split, unsigned position, const struct shard_set *shards) {
    const struct multi_batch_item *item = &split->txn->whole->items[position];
    struct one_phase_part *part = &split->txn->parts[0];
    if (item->command->scope == SCOPE_SUBSCRIBERS) {
        split_publish(split, position, shards);
    } else if (item->key_count != 0) {
        const struct key_ref *keys = &split->txn->whole->keys.items[split->next_key];
        part = get_part(split, keys->owner);
        must(part->batch.keys.count + item->key_count <= part->batch.keys.cap);
        for (unsigned k = 0; k < item->key_count; k++)
            part->batch.keys.items[part->batch.keys.count++] = keys[k];
    }
    split->next_key += item->key_count;
    add_item(part, position, false);
    split->fanout->key_part[position] = split->part_of[part->shard];
}

static void send_parts(struct shard *shard, struct one_phase *txn, struct fanout *f,
                       const struct request *request) {
    f->participants = (struct shard_set){{0}};
    for (unsigned i = 0; i < txn->part_count; i++)
        if (txn->parts[i].batch.keys.count != 0)
            shard_set_add(&f->participants, txn->parts[i].shard);
    unsigned owner_count = shard_set_count(&f->participants);
    bool shares_clock = owner_count > 1 && !(request->flags & REQUEST_FROM_PRIMARY);
    atomic_init(&txn->unreported, owner_count);
    for (unsigned i = 0; i < txn->part_count; i++) {
        struct multi_batch *batch = &txn->parts[i].batch;

        struct request r = *request;
        r.multi = batch;
        if (batch->keys.count == 0)
            r.flags &= (uint16_t)~REQUEST_MAY_WRITE;
        else if (shares_clock)
            r.flags |= REQUEST_SHARES_CLOCK;
        fanout_send(shard, f, i, &r);
    }
}

void txn_one_phase_begin(struct shard *shard, const struct request *request,
                         const struct shard_set *all_subscribers) {
    struct multi_batch *whole = request->multi;
    struct shard_set shards = *all_subscribers;
    for (unsigned k = 0; k < whole->keys.count; k++)
        shard_set_add(&shards, whole->keys.items[k].owner);
    unsigned part_max = shard_set_count(&shards);
    struct one_phase *txn = mem_alloc_uncounted(sizeof *txn + part_max * sizeof *txn->parts +
                                                whole->keys.count * sizeof *whole->keys.items);
    *txn = (struct one_phase){.whole = whole};
    struct fanout *f = fanout_new(shard, request, part_max, (int)whole->count);
    f->merge = merge;
    f->ctx = txn;
    struct split split = {
        .shard = shard, .txn = txn, .fanout = f, .key_room = (void *)(txn->parts + part_max)};
    for (unsigned k = 0; k < whole->keys.count; k++)
        split.key_counts[whole->keys.items[k].owner]++;
    (void)get_part(&split, whole->keys.count != 0 ? whole->keys.items[0].owner : shard_set_next(&shards, 0));
    for (unsigned position = 0; position < whole->count; position++)
        split_item(&split, position, &shards);
    send_parts(shard, txn, f, request);
}

/* ---- on the owners: the time ---- */

static struct one_phase_part *part_of(const struct request *r) {
    return CONTAINER_OF(r->multi, struct one_phase_part, batch);
}

/* True if the part's result may depend on the exact time, so that it must wait for the agreed one (I2). */
static bool needs_agreed_time(const struct shard *shard, const struct one_phase_part *part) {
    if (part->uses_time)
        return true;
    for (unsigned i = 0; i < part->batch.keys.count; i++) {
        const struct key_ref *key = &part->batch.keys.items[i];
        const struct keyspace *ks = engine_find_db(&shard->engine, key->db);
        if (ks == NULL || !expire_has_due_times(ks))
            continue;
        const struct entry *e = keyspace_find(ks, key->name, keyspace_hash(ks, key->name));
        if (e != NULL && entry_due_ms(e) != ENTRY_NO_EXPIRE)
            return true;
    }
    return false;
}

static void on_time_agreed(struct shard *shard, struct message *message) {
    lock_wait_meet_condition(shard, CONTAINER_OF(message, struct one_phase_part, message)->waiting);
}

/* Reports the shard's time (I1). The last part to report also tells the waiting parts the agreed time. Returns true for
 * that part. */
static bool report(struct shard *shard, struct one_phase_part *part, struct deferred *waiting) {
    struct one_phase *txn = part->txn;
    if (part->uses_time)
        shard_update_clock(shard);
    part->reported_us = shard->engine.now_us;
    part->waiting = waiting;
    YIELD_POINT();
    if (atomic_fetch_sub_explicit(&txn->unreported, 1, memory_order_acq_rel) != 1)
        return false;
    int64_t agreed_us = 0;
    for (unsigned i = 0; i < txn->part_count; i++)
        agreed_us = MAX_OF(txn->parts[i].reported_us, agreed_us);
    part->batch.clock_us = agreed_us;
    for (struct one_phase_part *other = txn->parts; other < txn->parts + txn->part_count; other++) {
        if (other == part || other->waiting == NULL)
            continue;
        other->batch.clock_us = agreed_us;
        other->message.run = on_time_agreed;
        shard_send(shard, other->shard, &other->message);
    }
    return true;
}

static void on_locked(struct shard *shard, struct deferred *deferred) {
    struct one_phase_part *part = part_of(&deferred->request);
    bool must_wait = needs_agreed_time(shard, part);
    bool is_last = report(shard, part, must_wait ? deferred : NULL);
    deferred->conditions = must_wait && !is_last;
}

bool txn_one_phase_admit(struct shard *shard, const struct request *r, bool has_locked_keys) {
    struct one_phase_part *part = part_of(r);
    bool is_last = atomic_load_explicit(&part->txn->unreported, memory_order_relaxed) == 1;
    if (!has_locked_keys && (is_last || !needs_agreed_time(shard, part))) {
        (void)report(shard, part, NULL);
        return true;
    }
    struct deferred *deferred = deferred_new(shard, r);
    deferred->on_locked = on_locked;
    lock_wait_enter(shard, deferred);
    return false;
}
