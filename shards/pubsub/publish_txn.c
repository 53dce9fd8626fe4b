/* publish_txn.c: locks the subscribers of other shards for a transaction that publishes.
 *
 * PUBLISH inside EXEC or a script must return its receiver count at once, and its message must take the transaction's
 * place in the serial order. So before the transaction runs, each shard with subscribers grants it a lock. A *part* is
 * the transaction's state on one such shard. The runner then reads these shards' counts directly, and the messages
 * follow with the release of the locks.
 *
 *   I1  The request runs only while all parts hold their locks. Every message that is earlier in the serial order has
 *       then been delivered on those shards, and no later message is delivered before the request's own.
 *   I2  From a part's grant until its messages are delivered, its shard's subscriptions change only by this request or
 *       by a connection closing. So all counts in the request are of one moment, and equal the receivers.
 *   I3  Each part holds a reference to the struct publish_txn, and so does the runner.
 *
 * An UNSUBSCRIBE that meets the lock waits unparsed in its connection's input. If it queued for the lock instead, it
 * would have a place in the order of replies, and the transaction's messages would arrive after its reply.
 *
 * There is no deadlock, because these locks are requested in the same order as all others (key_locks.h). A runner that
 * owns the keys has no part of its own: its request may lock the whole shard, which would exclude the part's lock. */
#include "shards/pubsub/publish_txn.h"

#include "core/base/mem.h"
#include "shards/pubsub/notify.h"
#include "shards/pubsub/pubsub.h"
#include "shards/request/waiting/conn_suspend.h"
#include "shards/runtime/outbox.h"
#include "shards/runtime/server.h"

struct publish_part {
    struct callback callback;
    struct message message;
    struct lock_waiter waiter;
    struct publish_txn *txn;
    unsigned shard;
};

struct publish_txn {
    struct shard_set shards;
    struct publish_txn_runner runner;
    unsigned pending; /* parts that do not hold their lock yet */
    bool has_ended;   /* publish_txn_end came before the last lock */
    atomic_uint refs;
    unsigned part_count;
    struct publish_part parts[];
};

struct publish_txn *publish_txn_new(const struct shard_set *shards) {
    struct publish_txn *txn =
        mem_zalloc_uncounted(sizeof *txn + shard_set_count(shards) * sizeof *txn->parts);
    txn->shards = *shards;
    return txn;
}

static void release(struct publish_txn *txn) {
    if (atomic_fetch_sub_explicit(&txn->refs, 1, memory_order_acq_rel) == 1)
        mem_free(txn);
}

/* ---- locking ---- */

static void on_granted(struct shard *shard, struct message *message) {
    struct publish_txn *txn = CONTAINER_OF(message, struct publish_part, message)->txn;
    if (--txn->pending != 0)
        return;
    if (txn->has_ended)
        publish_txn_end(shard, txn);
    else
        txn->runner.on_locked(shard, txn->runner.ctx); /* I1 */
}

static void on_lock_ready(struct shard *shard, struct lock_waiter *waiter) {
    struct publish_part *part = CONTAINER_OF(waiter, struct publish_part, waiter);
    shard->pubsub->is_counted = true; /* I2 */
    part->message.run = on_granted;
    shard_send(shard, part->txn->runner.shard, &part->message);
}

static void on_lock_requested(struct shard *shard, struct callback *callback) {
    struct publish_part *part = CONTAINER_OF(callback, struct publish_part, callback);
    part->waiter.on_ready = on_lock_ready;
    key_locks_enter(&shard->locks, &part->waiter, &(uint64_t){KEY_LOCKS_SUBSCRIBERS}, 1, shard->host.now_ms);
    key_locks_run_ready(shard, &shard->locks);
}

bool publish_txn_lock(struct shard *shard, struct publish_txn *txn, struct publish_txn_runner runner) {
    txn->runner = runner;
    SHARD_SET_FOR_EACH (to, &txn->shards) {
        if (to == runner.shard && runner.owns_keys)
            continue;
        struct publish_part *part = &txn->parts[txn->part_count++];
        *part = (struct publish_part){.callback.run = on_lock_requested, .txn = txn, .shard = to};
        outbox_add_callback(shard, to, &part->callback, txn->part_count, 0);
    }
    txn->pending = txn->part_count;
    atomic_init(&txn->refs, txn->part_count + 1); /* I3 */
    return txn->part_count != 0;
}

/* ---- running ---- */

/* True if the running transaction may count and serve the subscribers of this shard, because it has stopped all shards,
 * runs on its keys, or has locked its subscribers. */
static bool can_reach(const struct exec *x, unsigned shard) {
    const struct run *run = ((const struct shard *)x->host)->run;
    const struct publish_txn *txn = run->request->publish;
    return run->keys == RUN_KEYS_ALL || (run->keys == RUN_KEYS_LOCAL && shard == x->engine->shard_index) ||
           (txn != NULL && shard_set_has(&txn->shards, shard));
}

uint64_t publish_txn_count(const struct exec *x, const struct command *command, struct bytes channel,
                           struct shard_set *missed) {
    const struct shard *shard = x->host;
    struct shard_set subscribed;
    uint64_t count = 0;
    (void)pubsub_find_shards(shard, command, channel, &subscribed);
    SHARD_SET_FOR_EACH (i, &subscribed) {
        if (can_reach(x, i))
            count += pubsub_count(shard->server->shards[i], command, channel);
        else
            shard_set_add(missed, i);
    }
    return count;
}

void publish_txn_send(const struct exec *x, const struct command *command, struct bytes channel,
                      struct bytes payload) {
    struct shard *shard = x->host;
    struct shard_set subscribed;
    (void)pubsub_find_shards(shard, command, channel, &subscribed);
    SHARD_SET_FOR_EACH (i, &subscribed)
        if (!can_reach(x, i))
            shard_set_remove(&subscribed, i);
    notify_publish_message(shard, &subscribed, pubsub_kind(command), channel, payload);
}

/* ---- unlocking ---- */

static void unlock(struct shard *shard, struct publish_part *part) {
    key_locks_leave(&shard->locks, &part->waiter);
    release(part->txn);
    key_locks_run_ready(shard, &shard->locks);
}

/* Runs on a part's shard after the transaction's messages, and ends the lock. If connections wait to change their
 * subscriptions, the lock is kept until they have run. Otherwise the next transaction would take it first, every
 * time. */
static void on_delivered(struct shard *shard, struct message *message) {
    struct publish_part *part = CONTAINER_OF(message, struct publish_part, message);
    struct pubsub *pubsub = shard->pubsub;
    pubsub->is_counted = false;
    LINK_POP_EACH (struct pubsub_change, change, &pubsub->waiting_changes, link)
        change->run(shard);
    if (!conn_suspend_has_any(shard, SUSPEND_SUBSCRIBERS)) {
        unlock(shard, part);
        return;
    }
    pubsub->finished = part;
    publish_txn_resume_conns(shard);
}

void publish_txn_end(struct shard *shard, struct publish_txn *txn) {
    if (LIKELY(txn == NULL))
        return;
    txn->has_ended = true;
    if (txn->pending != 0)
        return;
    for (unsigned i = 0; i < txn->part_count; i++) {
        txn->parts[i].message.run = on_delivered;
        notify_collect_last(shard, txn->parts[i].shard, &txn->parts[i].message);
    }
    shard_send_collected(shard);
    release(txn);
}

/* ---- changes of subscriptions (I2) ---- */

bool publish_txn_postpone(struct shard *shard, struct conn *conn) {
    if (!shard->pubsub->is_counted)
        return false;
    conn_suspend(conn, SUSPEND_SUBSCRIBERS);
    return true;
}

void publish_txn_resume_conns(struct shard *shard) {
    conn_suspend_end(shard, SUSPEND_SUBSCRIBERS);
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
}

void publish_txn_after_resume(struct shard *shard) {
    struct publish_part *part = shard->pubsub->finished;
    if (LIKELY(part == NULL))
        return;
    shard->pubsub->finished = NULL;
    unlock(shard, part);
}

void publish_txn_run_change(struct shard *shard, struct pubsub_change *change,
                            void (*run)(struct shard *shard)) {
    change->run = run;
    if (!shard->pubsub->is_counted)
        run(shard);
    else if (!link_is_linked(&change->link))
        link_push_back(&shard->pubsub->waiting_changes, &change->link);
}
