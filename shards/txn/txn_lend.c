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

#include "cluster/replication/repl_log.h"
#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/exec/key_view.h"
#include "core/exec/lent.h"
#include "shards/blocking/blocked_client.h"
#include "shards/blocking/blocking.h"
#include "shards/blocking/wait_queue.h"
#include "shards/durability/aof.h"
#include "shards/durability/write_check.h"
#include "shards/memory/defrag.h"
#include "shards/memory/eviction.h"
#include "shards/memory/output_limit.h"
#include "shards/pubsub/publish_txn.h"
#include "shards/pubsub/tracking.h"
#include "shards/pubsub/tracking_table.h"
#include "shards/request/key_list.h"
#include "shards/request/multi_batch.h"
#include "shards/request/reply.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/injected_bugs.h"
#include "shards/runtime/outbox.h"
#include "shards/runtime/shard.h"
#include "shards/stats/stats.h"
#include "shards/txn/lock_wait.h"
#include "shards/txn/txn_retry.h"
#include "shards/txn/watch.h"

/* One owner's part of a transaction. */
struct lend {
    struct message message;
    struct lock_waiter waiter;
    struct txn_lend *txn; /* owners may read only its constant fields */
    unsigned owner;
    unsigned coordinator;
    unsigned part; /* index of this owner in the transaction */
    unsigned key_count;
    struct lent_key *keys;   /* names point into `names` */
    struct lent_index index; /* finds duplicates while `keys` is built */
    struct buf names;
    struct buf effects; /* set by the coordinator on return */
    uint64_t dirty;
    size_t bytes;     /* entry sizes when lent; counted in the owner's lent_bytes */
    int64_t clock_ms; /* the owner's, when it lent */
    bool is_write;
    uint64_t client;              /* connection ID */
    bool has_changed;             /* a watched key has changed (EXEC) */
    struct aof_slot *aof_slot;    /* AOF slot reserved for its effects; NULL: none */
    struct repl_chunk *repl_slot; /* that of part 0 also takes the command's effects; may be NULL */
    /* Set on return: the client that is now, or still, blocked on these keys; or NULL. */
    struct blocked_client_part *blocked_part;
    bool wants_done; /* the coordinator holds the reply until it gets `lsn` */
    uint64_t lsn;
};

struct txn_lend {
    struct conn *conn;
    uint64_t slot;
    struct request request; /* its argv points to the copy below */
    struct bytes *argv;
    struct blob_list blobs; /* of its long arguments */
    uint64_t id;
    struct shard_set participants;
    unsigned lend_count;
    unsigned pending; /* lends yet to arrive; the subscribers' locks count as one more */
    struct lend **lends;
    struct buf reply;
    size_t undelivered_bytes; /* its part of conn->undelivered_bytes */
    struct reply_source *sources;
    struct blocked_client *retried; /* the blocked client being retried; NULL on the first run */
    bool needs_retry;               /* with more shards (txn_retry.h) */
    struct multi_batch *batch;      /* of EXEC, else NULL; owners read it while they lend */
};

/* ---- coordinator: start ---- */

/* Sends owner `owner` the databases and names of its keys, as pairs of arguments. */
static void txn_send(struct shard *shard, struct txn_lend *txn, unsigned owner, unsigned part,
                     const struct key_list *keys) {
    struct bytes *argv = mem_alloc((size_t)keys->count * 2 * sizeof *argv);
    int argc = 0;
    for (unsigned k = 0; k < keys->count; k++) {
        if (keys->items[k].owner != owner)
            continue;
        argv[argc++] = bytes_of(&keys->items[k].db, sizeof keys->items[k].db);
        argv[argc++] = keys->items[k].name;
    }
    struct request r = txn->request;
    r.argv = argv;
    r.argc = argc;
    r.hash = 0;
    r.flags |= REQUEST_LEND;
    r.to = (struct reply_to){.conn = txn->conn,
                             .slot = txn->slot,
                             .txn = txn,
                             .part = (uint16_t)part,
                             .coordinator = (uint16_t)shard->index};
    outbox_add_part(shard, owner, &r);
    mem_free(argv);
}

static void txn_on_locked(struct shard *shard, void *ctx);

static void txn_start(struct shard *shard, struct conn *conn, uint64_t slot, const struct request *request,
                      const struct key_list *keys, struct blocked_client *retried) {
    struct txn_lend *txn = mem_zalloc(sizeof *txn);
    txn->retried = retried;
    txn->conn = conn;
    txn->slot = slot;
    txn->id = shard_next_txn_id(shard);
    txn->request = *request;
    txn->request.argv = txn->argv =
        request_share_args(request->argc, request->argv, shard->host.arg_blobs, &txn->blobs);
    txn->request.to = (struct reply_to){.conn = conn, .slot = slot, .coordinator = (uint16_t)shard->index};
    if (request->command->id == COMMAND_EXEC)
        txn->batch = multi_batch_of(request->argc, request->argv);
    for (unsigned k = 0; k < keys->count; k++)
        shard_set_add(&txn->participants, keys->items[k].owner);
    txn->lend_count = txn->pending = shard_set_count(&txn->participants);
    txn->lends = mem_zalloc(txn->lend_count * sizeof *txn->lends);
    shard->counters.txns++;
    unsigned part = 0;
    for (unsigned owner = shard_set_next(&txn->participants, 0); owner < SHARDS_MAX;
         owner = shard_set_next(&txn->participants, owner + 1))
        txn_send(shard, txn, owner, part++, keys);
    if (request->publish != NULL)
        txn->pending += publish_txn_lock(
            shard, request->publish, (struct publish_txn_runner){shard->index, false, txn_on_locked, txn});
}

void txn_lend_begin(struct shard *shard, struct conn *conn, uint64_t slot, const struct request *request,
                    const struct key_list *keys) {
    txn_start(shard, conn, slot, request, keys, NULL);
}

/* Retries a blocked command whose keys have several owners. If another client was faster, it stays blocked. Only on
 * the shard's own thread. */
static void txn_begin_retry(struct shard *shard, struct blocked_client *retried) {
    const struct request *r = &retried->request;
    struct key_list keys;
    key_list_init(&keys);
    key_list_add_command(&keys, shard->server, r->command, r->argc, r->argv, r->db);
    must(keys.count != 0);
    txn_start(shard, r->to.conn, r->to.slot, r, &keys, retried);
    key_list_deinit(&keys);
}

void txn_lend_retry_blocked(struct shard *shard) {
    struct blocked_client *retried;
    while ((retried = blocking_take_due(shard)) != NULL)
        txn_begin_retry(shard, retried);
}

/* ---- owner: lending ---- */

static void txn_lend_arrive(struct shard *shard, struct message *message);
static void txn_return_arrive(struct shard *shard, struct message *message);
static void txn_done_arrive(struct shard *shard, struct message *message);

/* Moves one key's entry out of the table; an expired one is deleted first, or, for a transaction that only reads, stays
 * where it is and is not lent. */
static void txn_take_key(struct shard *shard, const struct lend *lend, struct lent_key *key) {
    struct engine *engine = &shard->engine;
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
    if (!is_expired || engine->is_replica)               /* the primary's commands must see it */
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

static void txn_lend_ready(struct shard *shard, struct lock_waiter *waiter) {
    struct lend *lend = CONTAINER_OF(waiter, struct lend, waiter);
    if (lend->is_write)
        lock_wait_evict(shard, waiter, lend->aof_slot, lend->repl_slot);
    if (UNLIKELY(lend->txn->batch != NULL))
        lend->has_changed = !watch_take_all(lend->txn->batch, shard);
    if (shard->aof)
        aof_slot_begin(shard, lend->aof_slot);
    struct repl_target outer = repl_log_enter(shard->repl_log, lend->repl_slot, REPL_PHASE_BEFORE);
    for (unsigned i = 0; i < lend->key_count; i++)
        txn_take_key(shard, lend, &lend->keys[i]);
    repl_log_leave(shard->repl_log, outer);
    if (shard->aof)
        aof_slot_end(shard, lend->aof_slot);
    for (unsigned i = 0; i < lend->key_count; i++)
        lend->bytes += lend->keys[i].entry ? entry_bytes(lend->keys[i].entry) : 0;
    shard->eviction->lent_bytes += lend->bytes;
    if (INJECTED(EARLY_UNLOCK))
        key_locks_leave(&shard->locks, &lend->waiter);
    lend->clock_ms = shard->engine.now_ms;
    lend->message.run = txn_lend_arrive;
    shard_send(shard, lend->coordinator, &lend->message);
}

/* RENAME a a lends one key. */
static void txn_lend_add(struct shard *shard, struct lend *lend, int db, struct bytes key, uint64_t hash,
                         char **name_at) {
    if (db < 0 || db >= shard->engine.db_count ||
        lent_index_find(&lend->index, lend->keys, lend->key_count, db, key, hash) < lend->key_count)
        return;
    if (key.len)
        memcpy(*name_at, key.ptr, key.len);
    lend->keys[lend->key_count] = (struct lent_key){
        .key = bytes_of(*name_at, key.len),
        .hash = hash,
        .db = db,
        .owner = lend->part,
    };
    lent_index_add(&lend->index, lend->keys, lend->key_count++);
    *name_at += key.len;
}

void txn_lend_keys(struct shard *shard, const struct request *r) {
    struct lend *lend = mem_zalloc(sizeof *lend);
    lend->txn = r->to.txn;
    lend->owner = shard->index;
    lend->coordinator = r->to.coordinator;
    lend->part = r->to.part;
    lend->is_write = request_may_write(r);
    lend->client = r->to.conn->id; /* constant */
    if (lend->is_write)
        lend->aof_slot = aof_reserve_txn_slot(shard, r->to.txn->id, &r->to.txn->participants);
    lend->repl_slot = repl_log_reserve(shard->repl_log);
    lend->keys = mem_zalloc((size_t)r->argc / 2 * sizeof *lend->keys);
    lent_index_init(&lend->index, (unsigned)r->argc / 2);
    size_t name_bytes = 0;
    for (int i = 1; i < r->argc; i += 2)
        name_bytes += r->argv[i].len;
    char *name_at = buf_room(&lend->names, name_bytes + 1);
    uint64_t *hashes = mem_alloc((size_t)r->argc * sizeof *hashes);
    unsigned hash_count = 0;
    for (int i = 0; i + 1 < r->argc; i += 2) {
        int db;
        memcpy(&db, r->argv[i].ptr, sizeof db);
        hashes[hash_count++] = keyhash_hash(r->argv[i + 1], shard->engine.hash_seed);
        txn_lend_add(shard, lend, db, r->argv[i + 1], hashes[hash_count - 1], &name_at);
        if (UNLIKELY(r->flags & REQUEST_TRACK) && tracking_is_read(r->command))
            tracking_note_key(shard, tracking_reader(r), r->argv[i + 1], hashes[hash_count - 1]);
    }
    lent_index_deinit(&lend->index);
    lend->waiter.on_ready = txn_lend_ready;
    key_locks_enter(&shard->locks, &lend->waiter, hashes, hash_count, shard->engine.now_ms); /* I1 */
    mem_free(hashes);
    key_locks_run_ready(shard, &shard->locks);
}

/* ---- coordinator: running ---- */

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
    for (unsigned i = 0; i < txn->lend_count; i++) {
        struct lend *lend = txn->lends[i];
        for (unsigned k = 0; k < lend->key_count; k++) {
            struct bytes name = lend->keys[k].key;
            lend->keys[k] = set->keys[at];
            lend->keys[k].key = name;
            set->keys[at++].entry = NULL; /* I2 */
        }
        lend->effects = set->effects[i].text;
        buf_init(&set->effects[i].text);
        lend->dirty = set->effects[i].dirty;
        lend->wants_done = wants_done;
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
        clock_ms = txn->lends[i]->clock_ms > clock_ms ? txn->lends[i]->clock_ms : clock_ms;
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

/* Runs the handler. Returns false if there is no reply yet, because it blocked or needs a retry. */
static bool txn_exec(struct shard *shard, struct txn_lend *txn, struct lent_set *set) {
    struct resp_out reply;
    shard_reply_init(shard, &txn->request, &reply, &txn->reply);
    struct exec x = shard_exec(shard, &txn->request, &reply);
    x.is_block_retry = txn->retried != NULL;
    x.block_deadline_ms = txn->retried ? txn->retried->deadline_ms : 0;
    x.lent = set;
    x.conn = txn->batch ? txn->conn : NULL;
    uint64_t begun = cycles_now();
    const struct request *outer = shard->current;
    shard->current = &txn->request;
    struct repl_target target = repl_log_enter(shard->repl_log, txn->lends[0]->repl_slot, REPL_PHASE_COMMAND);
    const struct blob_list *outer_blobs = shard->host.arg_blobs;
    shard->host.arg_blobs = &txn->blobs;
    exec_run(&x);
    shard->host.arg_blobs = outer_blobs;
    repl_log_leave(shard->repl_log, target);
    shard->current = outer;
    txn->needs_retry = x.needs_retry;
    if (x.needs_retry)
        return false;
    if (!x.is_waiting)
        stats_record(shard, &txn->request, &reply, cycles_now() - begun, true);
    else if (txn->retried)
        txn->retried->retry_at_ms = x.block_retry_at_ms;
    return !x.is_waiting;
}

/* The same for a retry, provided that the client is still blocked. */
static bool txn_exec_retry(struct shard *shard, struct txn_lend *txn, struct lent_set *set,
                           bool *was_claimed_out) {
    struct blocked_client *w = txn->retried;
    *was_claimed_out = blocked_client_claim(w);
    if (!*was_claimed_out)
        return false;
    txn_attach_parts(txn, w, false);
    struct buf error;
    buf_init(&error);
    bool is_served = true;
    if (write_check(shard, w->request.command->flags, &error)) {
        is_served = txn_exec(shard, txn, set);
    } else {
        struct resp_out reply;
        resp_out_init(&reply, &txn->reply, txn->request.proto);
        resp_error(&reply, buf_bytes(&error));
        stats_record_rejected(shard, w->request.command, buf_bytes(&error));
        buf_deinit(&error);
    }
    if (!is_served)
        must(!blocked_client_release(w)); /* no contention: all its keys are lent here */
    return is_served;
}

static void txn_run(struct shard *shard, struct txn_lend *txn) {
    struct lent_set set;
    struct blocked_client *retried = txn->retried;
    bool was_claimed = false;
    txn_gather(shard, txn, &set);
    txn_set_clock(shard, txn);
    bool is_answered = retried ? txn_exec_retry(shard, txn, &set, &was_claimed) : txn_exec(shard, txn, &set);
    struct blocked_client *newly_blocked = !retried && !is_answered && !txn->needs_retry
                                               ? wait_queue_take_newly_blocked(shard->wait_queue)
                                               : NULL;
    if (newly_blocked) {
        newly_blocked->request.to =
            (struct reply_to){.conn = txn->conn, .slot = txn->slot, .coordinator = (uint16_t)shard->index};
        txn_attach_parts(txn, newly_blocked, true);
    }
    publish_txn_end(shard, txn->request.publish);
    txn->undelivered_bytes = output_limit_count_reply(shard, txn->conn, &txn->reply, 0);
    bool wants_done = is_answered && aof_holds_replies(shard);
    txn->pending = txn->lend_count; /* with wants_done: owners yet to report their LSN */
    txn->sources = mem_zalloc(txn->lend_count * sizeof *txn->sources);
    txn_return_keys(shard, txn, &set, wants_done);
    lent_set_deinit(&set);
    if (newly_blocked)
        blocking_begin(shard, newly_blocked); /* may send cancel messages, which must follow the parts */
    if (retried)
        blocking_txn_ran(shard, retried, was_claimed && is_answered);
    if (wants_done)
        return;
    if (UNLIKELY(txn->needs_retry)) {
        txn->request.to =
            (struct reply_to){.conn = txn->conn, .slot = txn->slot, .coordinator = (uint16_t)shard->index};
        txn_retry(shard, &txn->request);
    } else if (is_answered) {
        conn_note_delivered(txn->conn, txn->undelivered_bytes);
        reply_deliver_merged(shard, txn->conn, txn->slot, buf_span_all(&txn->reply), NULL, 0);
    }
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
    must(txn->pending > 0 && !txn->lends[lend->part]);
    if (UNLIKELY(lend->has_changed))
        txn->batch->has_changed = true;
    txn->lends[lend->part] = lend;
    txn_on_locked(shard, txn);
}

/* ---- owner: return ---- */

static void txn_lend_free(struct lend *lend) {
    buf_deinit(&lend->names);
    buf_deinit(&lend->effects);
    mem_free(lend->keys);
    mem_free(lend);
}

/* Fills the reserved AOF slot with this part's effects, followed by those of the clients it unblocked. A read-only
 * part depends on the last writes to its keys. */
static void txn_aof_append_part(struct shard *shard, struct lend *lend) {
    if (lend->aof_slot)
        lend->lsn = aof_slot_fill(shard, lend->aof_slot);
    for (unsigned i = 0; i < lend->key_count; i++) {
        uint64_t hash = lend->keys[i].hash;
        if (lend->aof_slot && lend->lsn)
            aof_track_write(shard, hash, lend->lsn);
        else if (!lend->aof_slot && aof_read_lsn(shard, hash) > lend->lsn)
            lend->lsn = aof_read_lsn(shard, hash);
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
    if (!lend->aof_slot) {
        wait_queue_serve_standalone(shard, true);
        return;
    }
    aof_slot_begin(shard, lend->aof_slot);
    wait_queue_serve(shard, true);
    aof_slot_end(shard, lend->aof_slot);
}

static void txn_return_arrive(struct shard *shard, struct message *message) {
    struct lend *lend = CONTAINER_OF(message, struct lend, message);
    struct engine *engine = &shard->engine;
    shard->tracking->changed_by = lend->client;
    for (unsigned i = 0; i < lend->key_count; i++) {
        struct lent_key *key = &lend->keys[i];
        if (key->entry && lend->is_write && lend->coordinator != shard->index)
            key->entry = defrag_adopt(key->entry);
        if (key->entry)
            keyspace_put(engine_get_db(engine, key->db), key->hash, key->entry); /* I3 */
        if (UNLIKELY(key->is_read)) /* track first: a spurious invalidation is safe */
            tracking_note_key(shard, tracking_table_reader(lend->client, lend->coordinator), key->key,
                              key->hash);
        if (key->is_changed && engine->ops.on_changed != NULL)
            engine->ops.on_changed(engine->ops.ctx, key->db, key->key, key->hash);
    }
    shard->eviction->lent_bytes -= lend->bytes;
    eviction_publish_change(shard);
    shard->tracking->changed_by = 0;
    engine->stats.dirty += lend->dirty;
    bool is_write = lend->is_write;
    if (shard->aof && lend->aof_slot)
        aof_slot_append(lend->aof_slot, buf_bytes(&lend->effects));
    struct repl_target outer = repl_log_enter(shard->repl_log, lend->repl_slot, REPL_PHASE_AFTER);
    txn_serve_blocked(shard, lend);
    repl_log_leave(shard->repl_log, outer);
    repl_log_close(lend->repl_slot);
    if (shard->aof)
        txn_aof_append_part(shard, lend);
    wait_queue_send_replies(shard, lend->lsn);
    if (!INJECTED(EARLY_UNLOCK))
        key_locks_leave(&shard->locks, &lend->waiter);
    if (lend->blocked_part && INJECTED(LATE_ENQUEUE)) {
        key_locks_run_ready(shard, &shard->locks);
        wait_queue_enqueue(shard, lend->blocked_part);
    }
    if (lend->wants_done) {
        if (lend->lsn)
            aof_request_commit_notice(shard, lend->coordinator);
        lend->message.run = txn_done_arrive;
        shard_send(shard, lend->coordinator, &lend->message);
    } else {
        txn_lend_free(lend);
    }
    if (is_write)
        eviction_enforce(shard); /* admission has not seen this growth */
    key_locks_run_ready(shard, &shard->locks);
}

/* On the coordinator, with the AOF on: one owner has appended its part. */
static void txn_done_arrive(struct shard *shard, struct message *message) {
    struct lend *lend = CONTAINER_OF(message, struct lend, message);
    struct txn_lend *txn = lend->txn;
    txn->sources[lend->part] = (struct reply_source){lend->owner, lend->lsn};
    txn_lend_free(lend);
    if (--txn->pending != 0)
        return;
    conn_note_delivered(txn->conn, txn->undelivered_bytes);
    reply_deliver_merged(shard, txn->conn, txn->slot, buf_span_all(&txn->reply), txn->sources,
                         txn->lend_count);
    txn_free(txn);
}
