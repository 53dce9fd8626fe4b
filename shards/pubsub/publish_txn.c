/* publish_txn.c: one lock per shard with subscribers, and the messages for them.
 *
 *   I1  The request runs only while all parts hold their locks. Every message that is earlier in the serial order has
 *       then been delivered there, and no later one is delivered before these.
 *   I2  Only the runner changes `pending` and `messages`. After publish_txn_end they are constant.
 *   I3  Each part holds a reference, and so does the runner.
 *
 * There is no deadlock, because these locks are requested in the same order as all others (key_locks.h). A runner that
 * owns the keys has no part: its request may wait as a barrier, which excludes the part's lock. */
#include "shards/pubsub/publish_txn.h"

#include "core/base/mem.h"
#include "shards/pubsub/pubsub.h"
#include "shards/request/callback.h"
#include "shards/runtime/injected_bugs.h"
#include "shards/runtime/server.h"

struct publish_part {
    struct callback callback;
    struct message message;
    struct lock_waiter waiter;
    struct publish_txn *txn;
    unsigned shard;
};

/* Followed by the channel and the payload. */
struct publish_message {
    enum conn_topic_kind kind;
    size_t channel_bytes;
    size_t payload_bytes;
};

struct publish_txn {
    struct shard_set shards;
    struct publish_txn_runner runner;
    unsigned pending; /* parts that do not hold their lock yet */
    atomic_uint refs;
    struct buf messages;
    unsigned part_count;
    struct publish_part parts[];
};

struct publish_txn *publish_txn_new(const struct shard_set *shards) {
    struct publish_txn *txn = mem_zalloc(sizeof *txn + shard_set_count(shards) * sizeof *txn->parts);
    txn->shards = *shards;
    return txn;
}

void publish_txn_get_shards(const struct publish_txn *txn, struct shard_set *shards) {
    if (txn != NULL)
        shard_set_add_all(shards, &txn->shards);
}

static void release(struct publish_txn *txn) {
    if (atomic_fetch_sub_explicit(&txn->refs, 1, memory_order_acq_rel) != 1)
        return;
    buf_deinit(&txn->messages);
    mem_free(txn);
}

/* ---- locking ---- */

static void on_granted(struct shard *shard, struct message *message) {
    struct publish_txn *txn = CONTAINER_OF(message, struct publish_part, message)->txn;
    if (--txn->pending == 0)
        txn->runner.on_locked(shard, txn->runner.ctx); /* I1 */
}

static void on_lock_ready(struct shard *shard, struct lock_waiter *waiter) {
    struct publish_part *part = CONTAINER_OF(waiter, struct publish_part, waiter);
    if (INJECTED(NO_SUBSCRIBER_LOCK))
        key_locks_leave(&shard->locks, waiter);
    part->message.run = on_granted;
    shard_send(shard, part->txn->runner.shard, &part->message);
}

static void on_lock_requested(struct shard *shard, struct callback *callback) {
    struct publish_part *part = CONTAINER_OF(callback, struct publish_part, callback);
    part->waiter.on_ready = on_lock_ready;
    key_locks_enter(&shard->locks, &part->waiter, &(uint64_t){KEY_LOCKS_SUBSCRIBERS}, 1,
                    shard->engine.now_ms);
    key_locks_run_ready(shard, &shard->locks);
}

bool publish_txn_lock(struct shard *shard, struct publish_txn *txn, struct publish_txn_runner runner) {
    txn->runner = runner;
    for (unsigned to = shard_set_next(&txn->shards, 0); to < SHARDS_MAX;
         to = shard_set_next(&txn->shards, to + 1)) {
        if (to == runner.shard && runner.owns_keys)
            continue;
        struct publish_part *part = &txn->parts[txn->part_count++];
        *part = (struct publish_part){.callback.run = on_lock_requested, .txn = txn, .shard = to};
        callback_send(shard, to, &part->callback, txn->part_count, 0);
    }
    txn->pending = txn->part_count;
    atomic_init(&txn->refs, txn->part_count + 1); /* I3 */
    return txn->part_count != 0;
}

/* ---- running ---- */

static bool is_direct(const struct exec *x, unsigned shard) {
    return x->lent == NULL && shard == x->engine->shard_index;
}

uint64_t publish_txn_count(const struct exec *x, const struct command *command, struct bytes channel,
                           struct shard_set *missed) {
    const struct shard *shard = x->host;
    const struct publish_txn *txn = shard->current->publish;
    struct shard_set subscribed;
    uint64_t count = 0;
    (void)pubsub_find_shards(shard, command, channel, &subscribed);
    for (unsigned i = shard_set_next(&subscribed, 0); i < SHARDS_MAX;
         i = shard_set_next(&subscribed, i + 1)) {
        if (is_direct(x, i) || (txn != NULL && shard_set_has(&txn->shards, i)))
            count += pubsub_count(shard->server->shards[i], pubsub_kind(command), channel);
        else
            shard_set_add(missed, i);
    }
    return count;
}

void publish_txn_send(const struct exec *x, const struct command *command, struct bytes channel,
                      struct bytes payload) {
    struct shard *shard = x->host;
    struct publish_txn *txn = shard->current->publish;
    if (is_direct(x, shard->index))
        (void)pubsub_deliver(shard, pubsub_kind(command), channel, payload);
    if (txn == NULL)
        return;
    struct publish_message header = {pubsub_kind(command), channel.len, payload.len};
    buf_put(&txn->messages, &header, sizeof header);
    buf_put_bytes(&txn->messages, channel);
    buf_put_bytes(&txn->messages, payload);
}

/* ---- delivery ---- */

static void on_messages(struct shard *shard, struct message *message) {
    struct publish_part *part = CONTAINER_OF(message, struct publish_part, message);
    const struct buf *messages = &part->txn->messages;
    for (size_t at = 0; at < messages->len;) {
        struct publish_message header;
        memcpy(&header, messages->ptr + at, sizeof header);
        struct bytes channel = bytes_of(messages->ptr + at + sizeof header, header.channel_bytes);
        (void)pubsub_deliver(shard, header.kind, channel,
                             bytes_of(channel.ptr + channel.len, header.payload_bytes));
        at += sizeof header + header.channel_bytes + header.payload_bytes;
    }
    if (!INJECTED(NO_SUBSCRIBER_LOCK))
        key_locks_leave(&shard->locks, &part->waiter);
    release(part->txn);
    key_locks_run_ready(shard, &shard->locks);
}

void publish_txn_end(struct shard *shard, struct publish_txn *txn) {
    if (LIKELY(txn == NULL))
        return;
    for (unsigned i = 0; i < txn->part_count; i++) {
        txn->parts[i].message.run = on_messages;
        shard_send(shard, txn->parts[i].shard, &txn->parts[i].message);
    }
    release(txn);
}
