/* txn_lend.c: lends keys to the coordinator, runs the command and returns them.
 *
 *   I1  Lent keys are locked on their owner. Commands on them wait; other commands continue.
 *   I2  An entry is in exactly one place: the owner's table or the coordinator's lent set.
 *   I3  Only the owner modifies its tables, expiry index, accounting and AOF.
 *   I4  Lent keys are always returned, even if the handler fails or blocks, or the client disconnects.
 *   I5  The handler's clock is not earlier than any owner's was when it lent, so expiration is consistent across
 *       keys.
 *
 * Sending copies of the values and writing the results back would copy every large value twice. */
#include "shards/txn/txn_lend.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/exec/key_view.h"
#include "core/exec/lent.h"
#include "core/value/hash.h"
#include "shards/blocking/blocked_client.h"
#include "shards/blocking/blocking.h"
#include "shards/blocking/wait_queue.h"
#include "shards/call/call.h"
#include "shards/commit/command/commit_command.h"
#include "shards/commit/command/effect_reservation.h"
#include "shards/gate/gate.h"
#include "shards/memory/defrag.h"
#include "shards/memory/eviction.h"
#include "shards/memory/output_limit.h"
#include "shards/pubsub/publish_txn.h"
#include "shards/pubsub/tracking.h"
#include "shards/pubsub/tracking_table.h"
#include "shards/request/key_list.h"
#include "shards/request/linked_keys.h"
#include "shards/request/multi_batch.h"
#include "shards/request/reply.h"
#include "shards/runtime/callback.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/injected_bugs.h"
#include "shards/runtime/outbox.h"
#include "shards/runtime/shard.h"
#include "shards/txn/lock_wait.h"
#include "shards/txn/txn_retry.h"
#include "shards/txn/watch.h"

/* One owner's part of a transaction. */
struct lend {
    struct callback arrival;
    struct message message;
    struct lock_waiter waiter;
    struct txn_lend *txn; /* owners may read only its constant fields */
    unsigned owner;
    unsigned coordinator;
    unsigned part; /* index of this owner in the transaction */
    unsigned key_count;
    struct lent_key *keys; /* names point into `names` */

    struct buf names;
    struct buf effects; /* set by the coordinator on return */
    uint64_t dirty;     /* the number of changes to these keys; set on return */
    size_t bytes;       /* entry sizes when lent; counted in the owner's lent_bytes */
    int64_t clock_ms;   /* the owner's time when it lent the keys */
    bool is_write;
    struct push_cause cause;
    bool has_changed; /* a watched key has changed (EXEC) */
    /* This owner's place in the logs. That of part 0 also takes the command's effects for replicas. */
    struct effect_reservation reservation;
    /* Set on return: the client that is now, or still, blocked on these keys; or NULL. */
    struct blocked_client_part *blocked_part;
    bool wants_done; /* the coordinator holds the reply until it gets `lsn` */
    uint64_t lsn;
};

struct txn_lend {
    /* request.argv points to the copy in `argv`. Owners read request.multi while they lend. */
    struct request request;
    struct bytes *argv;
    struct blob_list blobs; /* keeps the long arguments alive */
    uint64_t id;
    struct shard_set participants;
    unsigned lend_count;
    unsigned pending; /* lends yet to arrive; the subscribers' locks count as one more */
    struct lend **lends;
    struct buf reply;
    size_t undelivered_bytes;       /* what `reply` adds to shard_conn.undelivered_bytes */
    struct reply_source *sources;   /* per lend: the LSN that the reply depends on */
    struct blocked_client *retried; /* the blocked client being retried; NULL on the first run */
};

/* ---- coordinator: start ---- */

static void txn_on_request(struct shard *shard, struct callback *arrival);
static void txn_on_locked(struct shard *shard, void *ctx);

/* Copies the names of the owner's keys into its lend, without duplicates: `SUNIONSTORE a a b` lends `a` once. */
static void txn_add_keys(const struct shard *shard, struct lend *lend, const struct key_list *keys) {
    unsigned count = 0;
    size_t name_bytes = 0;
    for (const struct key_ref *key = keys->items; key < keys->items + keys->count; key++) {
        count += key->owner == lend->owner;
        name_bytes += key->owner == lend->owner ? key->name.len : 0;
    }
    struct lent_index index;
    lent_index_init(&index, count);
    lend->keys = mem_alloc(count * sizeof *lend->keys);
    char *name = buf_room(&lend->names, name_bytes + 1);
    for (const struct key_ref *key = keys->items; key < keys->items + keys->count; key++) {
        if (key->owner != lend->owner || key->db < 0 || key->db >= shard->engine.db_count)
            continue;
        uint64_t hash = keyhash_hash(key->name, shard->engine.hash_seed);
        if (lent_index_find(&index, lend->keys, lend->key_count, key->db, key->name, hash) < lend->key_count)
            continue;
        if (key->name.len)
            memcpy(name, key->name.ptr, key->name.len);
        lend->keys[lend->key_count] = (struct lent_key){
            .key = bytes_of(name, key->name.len), .hash = hash, .db = key->db, .owner = lend->part};
        lent_index_add(&index, lend->keys, lend->key_count++);
        name += key->name.len;
    }
    lent_index_deinit(&index);
}

static void txn_request_keys(struct shard *shard, struct txn_lend *txn, const struct key_list *keys) {
    for (unsigned k = 0; k < keys->count; k++)
        shard_set_add(&txn->participants, keys->items[k].owner);
    txn->lend_count = txn->pending = shard_set_count(&txn->participants);
    must(txn->lend_count != 0);
    txn->lends = mem_alloc(txn->lend_count * sizeof *txn->lends);
    for (unsigned part = 0, owner = 0; part < txn->lend_count; part++, owner++) {
        owner = shard_set_next(&txn->participants, owner);
        struct lend *lend = txn->lends[part] = mem_alloc(sizeof *lend);
        *lend = (struct lend){
            .arrival.run = txn_on_request,
            .txn = txn,
            .owner = owner,
            .coordinator = shard->index,
            .part = part,
            .is_write = request_may_write(&txn->request),
            .cause = {txn->request.to.conn->id, txn->request.to.position, txn->request.to.coordinator}};
        txn_add_keys(shard, lend, keys);
        outbox_add_callback(shard, owner, &lend->arrival, part, lend->is_write ? REQUEST_MAY_WRITE : 0);
    }
}

static void txn_start(struct shard *shard, const struct request *r, struct blocked_client *retried) {
    struct txn_lend *txn = mem_zalloc(sizeof *txn);
    txn->retried = retried;
    txn->id = shard_next_txn_id(shard);
    txn->request = *r;
    txn->request.argv = txn->argv = request_share_args(r->argc, r->argv, shard->host.arg_blobs, &txn->blobs);
    shard->counters.txns++;
    struct key_list keys;
    key_list_init(&keys);
    key_list_add_command(&keys, shard->server, r->command, r->argc, r->argv, r->db);
    txn_request_keys(shard, txn, r->multi != NULL ? &r->multi->keys : &keys);
    key_list_deinit(&keys);
    if (r->publish != NULL)
        txn->pending += publish_txn_lock(
            shard, r->publish, (struct publish_txn_runner){shard->index, false, txn_on_locked, txn});
}

void txn_lend_begin(struct shard *shard, const struct request *request) {
    txn_start(shard, request, NULL);
}

/* Lends the keys of each blocked command that is due. If another client was faster, the command stays blocked. */
void txn_lend_retry_blocked(struct shard *shard) {
    struct blocked_client *retried;
    while ((retried = blocking_take_due(shard)) != NULL)
        txn_start(shard, &retried->request, retried);
}

/* ---- owner: lending ---- */

static void txn_lend_arrive(struct shard *shard, struct message *message);
static void txn_return_arrive(struct shard *shard, struct message *message);
static void txn_done_arrive(struct shard *shard, struct message *message);

/* Moves one key's entry out of the table. An expired key is deleted instead, or left in the table if the transaction
 * only reads. */
static void txn_take_key(struct shard *shard, const struct lend *lend, struct lent_key *key) {
    struct engine *engine = &shard->engine;
    dcheck(key_locks_is_held_by(&shard->locks, key->hash, &lend->waiter)); /* I1 */
    struct keyspace *ks = engine_find_db(engine, key->db);
    if (!ks)
        return;
    struct entry *e = keyspace_find(ks, key->key, key->hash);
    if (!e)
        return;
    bool is_expired = entry_is_expired(e, engine->now_ms);
    if (is_expired && !lend->is_write)
        return;
    key->entry = keyspace_take(ks, key->key, key->hash); /* I2 */
    /* On a replica an expired key is lent, because the primary's commands must see it. During a pause its deletion is
     * left to the handler, since a script may only read. */
    if (!is_expired || engine->is_replica || gate_stops_lazy_expiry(shard))
        return;
    struct exec x = {.engine = engine, .db = key->db};
    struct key_view kv = {.x = &x, .key = key->key, .hash = key->hash, .db = key->db};
    engine->stats.expired++;
    effect_put_implicit_del(&kv);
    exec_event(&kv, EVENT_EXPIRED, "expired");
    lazyfree_put(&engine->lazyfree, key->entry);
    key->entry = NULL;
    key->is_ready = true;
}

/* On the owner, once it has locked the keys: takes them out of the table and sends them to the coordinator. */
static void txn_lend_ready(struct shard *shard, struct lock_waiter *waiter) {
    struct lend *lend = CONTAINER_OF(waiter, struct lend, waiter);
    if (lend->is_write)
        lock_wait_evict(shard, waiter, &lend->reservation);
    if (UNLIKELY(lend->txn->request.multi != NULL))
        lend->has_changed = !watch_take_all(lend->txn->request.multi, shard);
    effect_reservation_enter(shard, &lend->reservation, REPL_PHASE_BEFORE);
    for (unsigned i = 0; i < lend->key_count; i++)
        txn_take_key(shard, lend, &lend->keys[i]);
    effect_reservation_leave(shard);
    for (unsigned i = 0; i < lend->key_count; i++)
        lend->bytes += lend->keys[i].entry ? entry_bytes(lend->keys[i].entry) : 0;
    shard->eviction->lent_bytes += lend->bytes;
    if (INJECTED(EARLY_UNLOCK))
        key_locks_leave(&shard->locks, &lend->waiter);
    lend->clock_ms = shard->engine.now_ms;
    lend->message.run = txn_lend_arrive;
    shard_send(shard, lend->coordinator, &lend->message);
}

/* On the owner: reserves the transaction's place in the logs, and queues for the locks of its keys. */
static void txn_on_request(struct shard *shard, struct callback *arrival) {
    struct lend *lend = CONTAINER_OF(arrival, struct lend, arrival);
    effect_reservation_reserve_part(shard, &lend->reservation, lend->txn->id,
                                    lend->is_write ? &lend->txn->participants : NULL);
    uint64_t *hashes = mem_alloc((lend->key_count + 1) * sizeof *hashes);
    for (unsigned i = 0; i < lend->key_count; i++)
        hashes[i] = lend->keys[i].hash;
    lend->waiter.on_ready = txn_lend_ready;
    key_locks_enter(&shard->locks, &lend->waiter, hashes, lend->key_count, shard->engine.now_ms); /* I1 */
    mem_free(hashes);
    key_locks_run_ready(shard, &shard->locks);
}

/* ---- coordinator: running ---- */

/* Collects the keys of all lends in the set that the handler uses. */
static void txn_gather(const struct shard *shard, struct txn_lend *txn, struct lent_set *set) {
    unsigned count = 0;
    for (unsigned i = 0; i < txn->lend_count; i++)
        count += txn->lends[i]->key_count;
    lent_set_init(set, count, txn->lend_count, shard->engine.hash_seed);
    unsigned at = 0;
    for (unsigned i = 0; i < txn->lend_count; i++)
        for (unsigned k = 0; k < txn->lends[i]->key_count; k++) {
            set->keys[at] = txn->lends[i]->keys[k];
            lent_index_add(&set->index, set->keys, at++);
        }
}

/* Gives every owner its entries and effects (I4). */
static void txn_return_keys(struct shard *shard, struct txn_lend *txn, struct lent_set *set,
                            bool wants_done) {
    unsigned at = 0;
    uint8_t effects = txn->lends[0]->reservation.effects;
    /* Only a replica's shard stream links lent keys. They are marked here (linked_keys.h), because the next command may
     * be routed before their owners have them back. */
    bool may_link = txn->request.flags & REQUEST_IS_STREAMED;
    for (unsigned i = 0; i < txn->lend_count; i++) {
        struct lend *lend = txn->lends[i];
        for (unsigned k = 0; k < lend->key_count; k++) {
            struct bytes name = lend->keys[k].key;
            lend->keys[k] = set->keys[at];
            lend->keys[k].key = name;
            if (UNLIKELY(may_link) && lend->keys[k].entry != NULL)
                (void)linked_keys_note_entry(shard->server, lend->keys[k].entry);
            set->keys[at++].entry = NULL; /* I2 */
        }
        lend->effects = set->effects[i].text;
        buf_init(&set->effects[i].text);
        lend->dirty = set->effects[i].dirty;
        lend->wants_done = wants_done;
        if (lend->is_write)
            lend->reservation.effects = effects;
        lend->message.run = txn_return_arrive;
        shard_send(shard, lend->owner, &lend->message);
    }
}

static void txn_free(struct txn_lend *txn) {
    buf_deinit(&txn->reply);
    blob_list_deinit(&txn->blobs);
    mem_free(txn->argv);
    mem_free(txn->lends);
    mem_free(txn->sources);
    mem_free(txn);
}

/* Uses the latest clock of all owners, so a key that has expired by any owner's clock is expired for the handler
 * (I5). */
static void txn_set_clock(struct shard *shard, const struct txn_lend *txn) {
    int64_t clock_ms = shard->engine.now_ms;
    for (unsigned i = 0; i < txn->lend_count; i++)
        clock_ms = MAX_OF(txn->lends[i]->clock_ms, clock_ms);
    if (clock_ms > shard->engine.now_ms)
        shard_set_clock(shard, clock_ms * 1000);
}

/* Attaches each part of the blocked client to its owner's lend. In a new client, part->owner is still an index into
 * the lends. */
static void txn_attach_parts(struct txn_lend *txn, struct blocked_client *w, bool is_new) {
    for (unsigned p = 0; p < w->part_count; p++) {
        struct blocked_client_part *part = &w->parts[p];
        for (unsigned i = 0; i < txn->lend_count; i++) {
            struct lend *lend = txn->lends[i];
            if (lend->blocked_part || (is_new ? part->owner != i : part->owner != lend->owner))
                continue;
            part->owner = lend->owner;
            lend->blocked_part = part;
            break;
        }
    }
}

static enum call_result txn_call(struct shard *shard, struct txn_lend *txn, struct lent_set *set,
                                 struct call_wait *wait) {
    struct call call = {.request = &txn->request, .reply = &txn->reply, .keys.lent = set, .wait = wait};
    struct effect_reservation none = {0}; /* the effects for the AOF go to `set` */
    effect_reservation_enter_txn(shard, &none, &txn->lends[0]->reservation);
    const struct blob_list *outer_blobs = shard->host.arg_blobs;
    shard->host.arg_blobs = &txn->blobs;
    uint64_t begun = shard->ticks = cycles_now();
    enum call_result result = call_run(shard, &call);
    if (wait == NULL)
        turn_learn(shard, &txn->request, shard->ticks - begun);
    shard->host.arg_blobs = outer_blobs;
    effect_reservation_leave(shard);
    return result;
}

/* Like txn_call, for a blocked command that is retried. Also returns CALL_BLOCKED if another shard is serving the
 * client or has done so. */
static enum call_result txn_call_again(struct shard *shard, struct txn_lend *txn, struct lent_set *set) {
    struct blocked_client *w = txn->retried;
    if (!blocked_client_claim(w))
        return CALL_BLOCKED;
    txn_attach_parts(txn, w, false);
    if (!wait_queue_admit(shard, w, &txn->reply))
        return CALL_DONE;
    struct call_wait wait = {w->deadline_ms, w->retry_at_ms};
    if (txn_call(shard, txn, set, &wait) == CALL_DONE)
        return CALL_DONE;
    w->retry_at_ms = wait.retry_at_ms;
    must(!blocked_client_release(w)); /* no contention: all its keys are lent here */
    return CALL_BLOCKED;
}

static void txn_reply(struct shard *shard, struct txn_lend *txn, unsigned source_count) {
    const struct reply_to *to = &txn->request.to;
    shard_conn_note_delivered(to->conn, txn->undelivered_bytes);
    reply_deliver_merged(shard, to->conn, to->position, buf_span_all(&txn->reply), txn->sources,
                         source_count);
}

/* On the coordinator, once all keys have arrived: runs the handler, returns the keys, and replies unless it must wait
 * for the owners. */
static void txn_run(struct shard *shard, struct txn_lend *txn) {
    struct lent_set set;
    struct blocked_client *retried = txn->retried;
    struct conn *conn = txn->request.to.conn;
    txn_gather(shard, txn, &set);
    txn_set_clock(shard, txn);
    enum call_result result = retried ? txn_call_again(shard, txn, &set) : txn_call(shard, txn, &set, NULL);
    struct blocked_client *newly_blocked =
        !retried && result == CALL_BLOCKED ? wait_queue_take_newly_blocked(shard->wait_queue) : NULL;
    if (newly_blocked)
        txn_attach_parts(txn, newly_blocked, true);
    publish_txn_end(shard, txn->request.publish);
    txn->undelivered_bytes = output_limit_count_reply(shard, conn, &txn->reply, 0, false);
    /* Invalidations leave the owners when the keys return, and must reach the client before any later reply. */
    bool wants_done = result == CALL_DONE && (shard->has_lsns || shard_conn_of(conn)->can_receive_pushes);
    txn->pending = txn->lend_count; /* with wants_done: owners yet to report their LSN */
    txn->sources = mem_zalloc(txn->lend_count * sizeof *txn->sources);
    txn_return_keys(shard, txn, &set, wants_done);
    lent_set_deinit(&set);
    if (newly_blocked)
        blocking_begin(shard, newly_blocked); /* may send cancel messages, which must follow the parts */
    if (retried)
        blocking_txn_ran(shard, retried, result == CALL_DONE);
    if (wants_done)
        return;
    if (UNLIKELY(result == CALL_RETRY))
        txn_retry(shard, &txn->request);
    else if (result == CALL_DONE)
        txn_reply(shard, txn, 0);
    txn_free(txn);
}

static void txn_on_locked(struct shard *shard, void *ctx) {
    struct txn_lend *txn = ctx;
    if (--txn->pending == 0)
        txn_run(shard, txn);
}

static void txn_lend_arrive(struct shard *shard, struct message *message) {
    struct lend *lend = CONTAINER_OF(message, struct lend, message);
    struct txn_lend *txn = lend->txn;
    must(txn->pending > 0);
    if (UNLIKELY(lend->has_changed))
        txn->request.multi->has_changed = true;
    txn_on_locked(shard, txn);
}

/* ---- owner: return ---- */

static void txn_lend_free(struct lend *lend) {
    buf_deinit(&lend->names);
    buf_deinit(&lend->effects);
    mem_free(lend->keys);
    mem_free(lend);
}

/* Finishes this owner's reservation, and finds the LSN that the reply depends on. That covers the transaction's
 * effects, those of the clients that it has unblocked, and the earlier writes to its keys. */
static void txn_finish_effects(struct shard *shard, struct lend *lend) {
    uint64_t own = lend->lsn = effect_reservation_finish(shard, &lend->reservation);
    for (unsigned i = 0; shard->has_lsns && i < lend->key_count; i++) {
        lend->lsn = lsn_later(lend->lsn, commit_read_lsn(shard, lend->keys[i].hash));
        if (lend->is_write)
            commit_track_write(shard, lend->keys[i].hash, own);
    }
}

/* Serves the clients blocked on the returned keys. A newly blocked client is queued before the keys are unlocked. */
static void txn_serve_blocked(struct shard *shard, struct lend *lend) {
    if (lend->blocked_part && !INJECTED(LATE_ENQUEUE))
        wait_queue_enqueue(shard, lend->blocked_part);
    for (unsigned i = 0; i < lend->key_count; i++) {
        const struct lent_key *key = &lend->keys[i];
        if (key->is_ready)
            wait_queue_note_ready(shard, key->db, key->key, key->hash);
        else
            wait_queue_note_returned(shard, key->db, key->key, key->hash);
    }
    if (LIKELY(!wait_queue_is_due(shard->wait_queue)))
        return;
    effect_reservation_enter(shard, &lend->reservation, REPL_PHASE_AFTER);
    if (lend->reservation.aof != NULL)
        wait_queue_serve(shard);
    else
        wait_queue_serve_standalone(shard, true);
    effect_reservation_leave(shard);
}

static void txn_signal_change(const struct engine *engine, const struct lent_key *key) {
    if (engine->ops.on_changed != NULL)
        engine->ops.on_changed(engine->ops.ctx, key->db, key->key, key->hash);
}

/* Repeats on the owner the reads and changes that the handler has made to a lent key, in their order, for WATCH, client
 * tracking and other observers. */
static void txn_repeat_uses(struct shard *shard, const struct lend *lend, const struct lent_key *key) {
    if (key->uses.is_changed_first)
        txn_signal_change(&shard->engine, key);
    for (unsigned i = 0; i < (unsigned)key->uses.cycles + key->uses.is_read_last; i++) {
        tracking_note_key(shard, tracking_table_reader(lend->cause.conn_id, lend->coordinator), key->key,
                          key->hash);
        if (i < key->uses.cycles)
            txn_signal_change(&shard->engine, key);
    }
}

/* On the owner: puts the keys back, logs their effects, serves blocked clients and unlocks the keys. */
static void txn_return_arrive(struct shard *shard, struct message *message) {
    struct lend *lend = CONTAINER_OF(message, struct lend, message);
    struct engine *engine = &shard->engine;
    dcheck(lend->owner == shard->index); /* I3 */
    struct push_cause outer = shard->cause;
    shard->cause = lend->cause;
    for (unsigned i = 0; i < lend->key_count; i++) {
        struct lent_key *key = &lend->keys[i];
        dcheck(key->entry == NULL ||
               linked_keys_note_entry(shard->server, key->entry)); /* linked_keys.c, I1 */
        if (key->entry && lend->is_write && lend->coordinator != shard->index)
            key->entry = defrag_adopt(key->entry);
        if (key->entry && lend->is_write)
            hash_adopt(key->entry, engine->hash_names);
        if (key->entry)
            keyspace_put(engine_get_db(engine, key->db), key->hash, key->entry); /* I3 */
        txn_repeat_uses(shard, lend, key);
    }
    shard->eviction->lent_bytes -= lend->bytes;
    eviction_publish_change(shard);
    shard->cause = outer;
    engine->stats.dirty += lend->dirty;
    bool is_write = lend->is_write;
    effect_reservation_append(&lend->reservation, buf_bytes(&lend->effects));
    txn_serve_blocked(shard, lend);
    txn_finish_effects(shard, lend);
    wait_queue_send_replies(shard, lend->lsn);
    if (!INJECTED(EARLY_UNLOCK))
        key_locks_leave(&shard->locks, &lend->waiter);
    if (lend->blocked_part && INJECTED(LATE_ENQUEUE)) {
        key_locks_run_ready(shard, &shard->locks);
        wait_queue_enqueue(shard, lend->blocked_part);
    }
    if (lend->wants_done) {
        lend->lsn = commit_await(shard, &lend->txn->request, lend->lsn);
        lend->message.run = txn_done_arrive;
        shard_send(shard, lend->coordinator, &lend->message);
    } else {
        txn_lend_free(lend);
    }
    if (is_write)
        eviction_enforce(shard); /* admission has not seen this growth */
    key_locks_run_ready(shard, &shard->locks);
}

/* On the coordinator, with wants_done: one owner has its keys back. */
static void txn_done_arrive(struct shard *shard, struct message *message) {
    struct lend *lend = CONTAINER_OF(message, struct lend, message);
    struct txn_lend *txn = lend->txn;
    txn->sources[lend->part] = (struct reply_source){lend->owner, lend->lsn};
    txn_lend_free(lend);
    if (--txn->pending != 0)
        return;
    txn_reply(shard, txn, txn->lend_count);
    txn_free(txn);
}
