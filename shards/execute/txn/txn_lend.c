/* txn_lend.c: lends keys to the coordinator, runs the command and returns them.
 *
 *   I1  Lent keys are locked on their owner. Commands on them wait; other commands continue.
 *   I2  An entry is in exactly one place: the owner's table or the coordinator's lent set.
 *   I3  Only the owner modifies its tables, expiry index, accounting and AOF.
 *   I4  Lent keys are always returned, even if the handler fails or blocks, or the client disconnects.
 *   I5  The handler's clock is not earlier than any owner's was when it lent, so expiration is consistent across
 *       keys.
 *   I6  An owner uses its struct lend, its keys and its effects from the arrival of a message until it counts `pending`
 *       down. The coordinator uses them only when that count is 0. Whoever reaches 0 takes the next step. Its message
 *       follows all that the other owners have sent before, such as their invalidations (delivery.h).
 *
 * Sending copies of the values and writing the results back would copy every large value twice. Taking the batons of
 * sleeping owners instead would be one more way to run a transaction, with its own place in the logs, and a busy server
 * would gain nothing. */
#include "shards/execute/txn/txn_lend.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/exec/lent.h"
#include "shards/execute/blocking/blocked_client.h"
#include "shards/execute/blocking/blocking.h"
#include "shards/execute/blocking/txn_serve.h"
#include "shards/execute/blocking/wait_queue.h"
#include "shards/execute/command/call.h"
#include "shards/execute/command/commit_command.h"
#include "shards/execute/command/effect_reservation.h"
#include "shards/execute/command/txn_counters.h"
#include "shards/execute/owner/keys.h"
#include "shards/execute/owner/lock_wait.h"
#include "shards/execute/owner/txn_retry.h"
#include "shards/execute/owner/watch.h"
#include "shards/execute/txn/lend_key.h"
#include "shards/execute/txn/loan.h"
#include "shards/pubsub/publish_txn.h"
#include "shards/pubsub/receipt.h"
#include "shards/pubsub/tracking.h"
#include "shards/pubsub/tracking_table.h"
#include "shards/request/inflight/key_list.h"
#include "shards/request/inflight/linked_keys.h"
#include "shards/request/inflight/multi_batch.h"
#include "shards/request/inflight/reply.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/outbox.h"
#include "shards/runtime/shard.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/memory_limits.h"
#include "shards/storage/memory/output_limit.h"

enum { TXN_PREFETCH_KEYS = 16 };

/* One owner's part of a transaction. Owners write their parts at the same time, so these share no cache line. */
struct lend {
    alignas(CACHE_LINE_BYTES) struct message message;
    /* The cache line that a batch prefetches has all the addresses for txn_prefetch_for_owner. */
    alignas(CACHE_LINE_BYTES) struct callback arrival;
    struct txn_lend *txn; /* owners may read only its constant fields */
    unsigned owner;
    unsigned key_count;
    struct lent_key *keys; /* a range of the transaction's set */
    struct loan *loans;    /* if the keys have been borrowed: their loans */
    uint64_t *hashes;      /* of `keys` */
    const char *names;     /* of `keys` */
    struct lent_effects *effects;
    /* Set on return: the client that is now blocked on these keys; or NULL. */
    struct blocked_client_part *blocked_part;
    size_t bytes;     /* entry sizes when lent; counted in the owner's lent_bytes */
    int64_t clock_ms; /* the owner's time when it lent the keys */
    uint64_t lsn;     /* what the reply depends on; set by the owner when it has its keys back */
    bool is_write;
    bool has_changed; /* a watched key has changed (EXEC) */
    bool is_tracked;  /* the reply may have to wait for invalidations of these keys (receipt.h) */
    bool wants_done;  /* the coordinator holds the reply until it gets `lsn` */
    /* This owner's place in the logs. That of part 0 also takes the command's effects for replicas. */
    struct effect_reservation reservation;
    struct key_claim claim;
};

/* One allocation: this struct, its lends, the memory of `set`, the hashes of the keys, and their names. */
struct txn_lend {
    uint64_t id;
    struct shard_set participants;
    struct push_cause cause;
    /* request.argv points to the copy in `argv`. Owners read request.multi while they lend. */
    struct request request;
    struct bytes *argv;
    struct blob_list blobs; /* keeps the long arguments alive */
    struct lent_set set;    /* the keys, in the order of their owners; it has one owner for each lend */
    struct buf reply;
    size_t undelivered_bytes;       /* what `reply` adds to shard_conn.undelivered */
    struct txn_lend_placed *placed; /* the borrower that has run already; else NULL */
    struct shard_random random;     /* the generators of a failed attempt */
    bool awaits_subscribers;        /* the borrower's subscribers are not locked yet */
    bool has_place;                 /* all owners know the borrower's place */
    /* I6. Before the handler runs: the owners that have not lent yet; the subscribers' locks count as one more.
     * Afterwards: the owners that do not have their keys back; without wants_done, the coordinator is one more. */
    atomic_uint pending;
    struct message message; /* tells the coordinator that `pending` is 0 */
    struct claim_group claims;
    struct lend lends[];
};

/* Starts to fetch the first `len` bytes of a lend, for writing. */
ATTR_HOT_INLINE void txn_prefetch_lend(const struct lend *lend, size_t len) {
#pragma GCC unroll 8
    for (size_t at = 0; at < len; at += CACHE_LINE_BYTES)
        prefetch_write((const char *)lend + at);
}

/* Starts to fetch what an owner needs of a lend and its transaction. The coordinator has just written these cache
 * lines, and their misses would otherwise follow one another. */
static void txn_prefetch_for_owner(const struct lend *lend) {
    txn_prefetch_lend(lend, sizeof *lend);
    prefetch_lines(lend->txn, offsetof(struct txn_lend, argv));
    prefetch_write(&lend->txn->pending);
    prefetch_write(lend->keys);
    prefetch_write(&lend->keys->is_ready);
    prefetch_line(lend->hashes);
    prefetch_line(lend->names);
    prefetch_line(lend->effects);
}

/* Starts to fetch the lends and the first keys, which the owners have written. */
static void txn_prefetch_for_coordinator(const struct txn_lend *txn) {
    for (const struct lend *lend = txn->lends; lend < txn->lends + txn->set.owner_count; lend++)
        txn_prefetch_lend(lend, offsetof(struct lend, claim));
    unsigned count = MIN_OF(txn->set.key_count, TXN_PREFETCH_KEYS);
    prefetch_write_lines(txn->set.keys, count * sizeof *txn->set.keys);
    for (unsigned k = 0; k < count; k++)
        prefetch_line(txn->set.keys[k].entry);
}

/* Ends this shard's use of the transaction. Returns true if no other shard uses it any more (I6). */
static bool txn_count_down(struct shard *shard, struct txn_lend *txn) {
    shard_send_collected(shard);
    YIELD_POINT();
    return atomic_fetch_sub(&txn->pending, 1) == 1;
}

/* Counts down, and has the coordinator call `run` if this shard is the last. */
static void txn_report(struct shard *shard, struct txn_lend *txn,
                       void (*run)(struct shard *shard, struct message *message)) {
    if (!txn_count_down(shard, txn))
        return;
    txn->message.run = run;
    shard_send(shard, txn->cause.coordinator, &txn->message);
}

/* Counts down, and frees the transaction if this shard is the last. */
static void txn_release(struct shard *shard, struct txn_lend *txn) {
    if (txn_count_down(shard, txn))
        mem_free(txn);
}

/* ---- coordinator: start ---- */

static void txn_on_request(struct shard *shard, struct callback *arrival);
static void txn_run(struct shard *shard, struct message *message);

/* Gives each lend its owner and its keys, without duplicates: `SUNIONSTORE a a b` lends `a` once. `hashes` has room for
 * each key of the list, and is followed by room for the names. */
static void txn_add_keys(struct txn_lend *txn, const struct key_list *keys, uint64_t *hashes) {
    /* A counting sort by owner. Until a key has its hash, `hashes` holds its index in the list. */
    unsigned next[SHARDS_MAX], end = 0; /* valid for participants only */
    SHARD_SET_FOR_EACH (owner, &txn->participants)
        next[owner] = 0;
    for (unsigned k = 0; k < keys->count; k++)
        next[keys->items[k].owner]++; /* NOLINT(clang-analyzer-core.uninitialized.Assign): a participant */
    SHARD_SET_FOR_EACH (owner, &txn->participants)
        next[owner] = end += next[owner];
    for (unsigned k = keys->count; k-- > 0;)
        hashes[--next[keys->items[k].owner]] = k;
    char *name = (char *)(hashes + keys->count);
    for (unsigned part = 0, at = 0; at < keys->count; part++) {
        struct lend *lend = &txn->lends[part];
        lend->owner = keys->items[hashes[at]].owner;
        lend->keys = txn->set.keys + txn->set.key_count;
        lend->hashes = hashes + at;
        lend->names = name;
        for (; at < keys->count && keys->items[hashes[at]].owner == lend->owner; at++) {
            const struct key_ref *ref = &keys->items[hashes[at]];
            struct lent_key *key = lent_set_add(&txn->set, ref->db, ref->name, part);
            if (key == NULL) {
                lent_set_find(&txn->set, ref->db, ref->name)->needs_value |= ref->needs_value;
                continue;
            }
            key->needs_value = ref->needs_value;
            key->key.ptr = name;
            name = bytes_copy_short(name, ref->name);
            lend->hashes[lend->key_count++] = key->hash;
        }
    }
}

/* Gives a transaction that has copies of the keys, and a lend for each of their owners. Without any key it has one
 * lend, on the coordinator. */
static struct txn_lend *txn_new(const struct shard *shard, const struct key_list *keys) {
    struct shard_set owners = {{0}};
    size_t key_bytes = keys->count * sizeof(uint64_t);
    if (UNLIKELY(keys->count == 0))
        shard_set_add(&owners, shard->index);
    dcheck(keys->count == 0 || keys->items != NULL);
    for (const struct key_ref *key = keys->items; key != NULL && key < keys->items + keys->count; key++) {
        dcheck((unsigned)key->db < (unsigned)shard->engine.db_count);
        shard_set_add(&owners, key->owner);
        key_bytes += key->name.len;
    }
    struct lent_size size = {keys->count, shard_set_count(&owners)};
    size_t set_bytes = lent_set_bytes(size);
    struct txn_lend *txn = mem_zalloc_aligned_uncounted(
        sizeof *txn + size.owner_count * sizeof *txn->lends + set_bytes + key_bytes, CACHE_LINE_BYTES);
    char *set_memory = (char *)(txn->lends + size.owner_count);
    txn->participants = owners;
    txn->lends[0].owner = shard->index;
    lent_set_init(&txn->set, size, set_memory, shard->engine.hash_seed);
    txn->lends[0].keys = txn->set.keys;
    txn_add_keys(txn, keys, (void *)(set_memory + set_bytes));
    return txn;
}

static void txn_on_subscribers_locked(struct shard *shard, void *txn) {
    txn_report(shard, txn, txn_run);
}

/* Adds the transaction's parts to the outbox. Sets txn->request, apart from its arguments. */
ATTR_HOT_INLINE void txn_send(struct shard *shard, struct txn_lend *txn, const struct request *r,
                              void (*on_part)(struct shard *shard, struct callback *arrival)) {
    txn->id = shard_next_txn_id(shard);
    dcheck(r->to.coordinator == shard->index);
    txn->cause = shard_cause_of(&r->to);
    txn->request = *r;
    shard->engine.counters[COUNTER_txns]++;
    for (unsigned part = 0; part < txn->set.owner_count; part++) {
        struct lend *lend = &txn->lends[part];
        lend->arrival.run = on_part;
        lend->txn = txn;
        lend->effects = &txn->set.effects[part];
        lend->is_write = request_may_write(r);
        outbox_add_callback(shard, lend->owner, &lend->arrival, part, lend->is_write ? REQUEST_MAY_WRITE : 0);
    }
    if (txn->set.owner_count != 0)
        outbox_chain_txn(shard, r, txn->lends[0].owner);
}

/* Asks for the keys and subscribers of a new transaction. */
ATTR_HOT_INLINE void txn_ask_owners(struct shard *shard, struct txn_lend *txn, const struct request *r) {
    /* Without keys it would take the shard lock, and then wait behind itself for that shard's subscribers. */
    dcheck(txn->set.key_count != 0);
    txn_send(shard, txn, r, txn_on_request);
    txn->request.argv = txn->argv = request_share_args(r->argc, r->argv, shard->run->arg_blobs, &txn->blobs);
    struct publish_txn_runner runner = {shard->index, false, txn_on_subscribers_locked, txn};
    bool locks_subscribers = r->publish != NULL && publish_txn_lock(shard, r->publish, runner);
    atomic_init(&txn->pending, txn->set.owner_count + locks_subscribers);
    txn->claims.unfinished = &txn->pending;
}

void txn_lend_begin(struct shard *shard, const struct request *r, const struct retry_needs *needs) {
    struct key_list keys;
    key_list_init(&keys);
    key_list_add_command(&keys, shard->server, r->command, r->argc, r->argv, r->db);
    if (UNLIKELY(needs != NULL)) {
        for (unsigned i = 0; r->multi != NULL && i < r->multi->keys.count; i++)
            key_list_push(&keys, r->multi->keys.items[i]);
        txn_retry_list_keys(&needs->keys, shard->server, &keys);
    }
    struct txn_lend *txn = txn_new(shard, r->multi != NULL && needs == NULL ? &r->multi->keys : &keys);
    key_list_deinit(&keys);
    if (UNLIKELY(needs != NULL))
        txn->random = needs->random;
    txn_ask_owners(shard, txn, r);
}

void txn_lend_begin_attempt(struct shard *shard, const struct request *request, const struct key_list *keys) {
    txn_ask_owners(shard, txn_new(shard, keys), request);
}

/* On the owner, while it has locked the keys: sets lend->is_tracked. */
static void txn_check_tracking(const struct shard *shard, struct lend *lend) {
    if (LIKELY(!tracking_is_on(shard->tracking)) && !receipt_has_keys(shard->receipts))
        return;
    for (const struct lent_key *key = lend->keys; key < lend->keys + lend->key_count; key++)
        lend->is_tracked |= receipt_has_key(shard->receipts, key->hash) ||
                            (lend->is_write && tracking_has_key(shard->tracking, key->key, key->hash));
}

/* ---- the place of a borrower ---- */

/* Continues once the borrower has its place and its subscribers. One that has been recalled does not wait for the
 * subscribers, because the request that has recalled it may hold them. */
static void txn_on_placed(struct shard *shard, struct message *message) {
    struct txn_lend *txn = CONTAINER_OF(message, struct txn_lend, message);
    txn->has_place = true;
    if (!txn->awaits_subscribers || loan_set_is_recalled(txn->placed->loans))
        txn_run(shard, message);
}

static void txn_on_borrowed_subscribers(struct shard *shard, void *ctx) {
    struct txn_lend *txn = ctx;
    txn->awaits_subscribers = false;
    if (txn->has_place)
        txn_run(shard, &txn->message);
}

/* On the owner: reserves the borrower's place in the logs. It has its locks already. */
static void txn_on_place(struct shard *shard, struct callback *arrival) {
    struct lend *lend = CONTAINER_OF(arrival, struct lend, arrival);
    effect_reservation_reserve_part(shard, &lend->reservation, &lend->txn->request, lend->txn->id,
                                    lend->is_write ? &lend->txn->participants : NULL);
    for (struct loan *loan = lend->loans; loan != NULL; loan = loan->next_in_part) {
        loan_place(shard, loan);
        lend->bytes += loan->bytes;
    }
    txn_check_tracking(shard, lend);
    txn_report(shard, lend->txn, txn_on_placed);
}

void txn_lend_place(struct shard *shard, struct txn_lend_placed *placed,
                    const struct shard_set *subscribers) {
    struct key_list keys;
    key_list_init(&keys);
    struct wake_plan wakes;
    wake_plan_init(&wakes);
    for (const struct loan *loan = placed->loans->first; loan != NULL; loan = loan->next) {
        const struct lent_key *key = &loan->late.key;
        if (loan->is_used)
            key_list_push(&keys, (struct key_ref){key->key, key->db, loan->lender->index, true});
        if (loan->is_used && key->is_ready && key->entry != NULL)
            wake_plan_add_key(&wakes, shard->server, key->hash);
    }
    struct conn *conn = placed->request.to.conn;
    (void)txn_serve_prepare(shard, conn, &placed->request, &wakes);
    struct txn_lend *txn = txn_new(shard, &keys);
    key_list_deinit(&keys);
    for (const struct lent_key *key = txn->set.keys; key < txn->set.keys + txn->set.key_count; key++) {
        struct loan *loan = loan_find(placed->loans, key->db, key->key);
        loan->next_in_part = txn->lends[key->owner].loans;
        txn->lends[key->owner].loans = loan;
    }
    txn->placed = placed;
    placed->request.publish = shard_set_is_empty(subscribers) ? NULL : publish_txn_new(subscribers);
    txn_send(shard, txn, &placed->request, txn_on_place);
    struct publish_txn_runner runner = {shard->index, false, txn_on_borrowed_subscribers, txn};
    txn->awaits_subscribers =
        txn->request.publish != NULL && publish_txn_lock(shard, txn->request.publish, runner);
    atomic_init(&txn->pending, txn->set.owner_count);
    txn_serve_follow(shard, conn, &wakes);
}

/* Commits or rolls back the borrower, and takes over its keys, effects and reply. */
ATTR_NOINLINE static enum call_result txn_finish_borrower(struct shard *shard, struct txn_lend *txn) {
    struct txn_lend_placed *placed = txn->placed;
    enum call_result result = placed->finish(shard, placed);
    for (struct lend *lend = txn->lends; lend < txn->lends + txn->set.owner_count && lend->loans != NULL;
         lend++) {
        struct lent_key *key = lend->keys + lend->key_count;
        for (const struct loan *loan = lend->loans; loan != NULL; loan = loan->next_in_part) {
            *--key = loan->late.key; /* the name stays in the loan */
            key->uses = result == CALL_DONE ? key->uses : (struct lent_uses){0};
        }
        struct lent_effects *effects = &placed->loans->lent.effects[key->owner];
        *lend->effects = *effects;
        effects->text = (struct buf){0};
    }
    txn->reply = placed->reply;
    placed->reply = (struct buf){0};
    return result;
}

/* ---- owner: lending ---- */

static void txn_return_arrive(struct shard *shard, struct message *message);
static void txn_done_arrive(struct shard *shard, struct message *message);

/* On the owner, once it has locked the keys: moves their entries from its table to the lent set. */
static void txn_lend_ready(struct shard *shard, struct key_claim *claim) {
    struct lend *lend = CONTAINER_OF(claim, struct lend, claim);
    if (lend->is_write)
        lock_wait_evict(shard, lend->txn->request.db, &claim->waiter, &lend->reservation);
    if (UNLIKELY(lend->txn->request.multi != NULL))
        lend->has_changed = !watch_take_all(lend->txn->request.multi, shard);
    for (struct lent_key *key = lend->keys, *end = key + lend->key_count; key != end; key++) {
        dcheck(key_locks_is_held_by(&shard->locks, key->hash, &claim->waiter));            /* I1 */
        lend->bytes += lend_key_take(shard, &lend->txn->request, key, &lend->reservation); /* I2 */
    }
    shard->eviction->lent_bytes += lend->bytes;
    lend->clock_ms = shard->engine.now_ms;
    txn_check_tracking(shard, lend);
    txn_report(shard, lend->txn, txn_run);
}

/* On the owner: reserves the transaction's place in the logs, and queues for the locks of its keys. */
static void txn_on_request(struct shard *shard, struct callback *arrival) {
    struct lend *lend = CONTAINER_OF(arrival, struct lend, arrival);
    txn_prefetch_for_owner(lend);
    effect_reservation_reserve_part(shard, &lend->reservation, &lend->txn->request, lend->txn->id,
                                    lend->is_write ? &lend->txn->participants : NULL);
    lend->claim.request = &lend->txn->request;
    lend->claim.lent = lend->keys;
    lend->claim.lent_count = lend->key_count;
    lend->claim.lender_count = lend->txn->set.owner_count;
    lend->claim.group = &lend->txn->claims;
    lend->claim.on_ready = txn_lend_ready;
    keys_acquire(shard, &lend->claim, lend->hashes, lend->key_count); /* I1 */
    key_locks_run_ready(shard, &shard->locks);
}

/* ---- coordinator: running ---- */

/* True if an owner may serve a blocked client, whose events must precede the reply (event_order.h). */
static bool txn_may_cause_events(const struct shard *shard, const struct txn_lend *txn) {
    for (unsigned k = 0; UNLIKELY(shard->engine.ops.on_event != NULL) && k < txn->set.key_count; k++)
        if (txn->set.keys[k].is_ready)
            return true;
    return false;
}

/* Gives every owner its entries and effects (I4). */
static void txn_return_keys(struct shard *shard, struct txn_lend *txn, bool wants_done) {
    /* Only a replica's shard stream links lent keys. They are marked here (linked_keys.h), because the next command may
     * be routed before their owners have them back. */
    for (unsigned k = 0; UNLIKELY(txn->request.flags & REQUEST_IS_STREAMED) && k < txn->set.key_count; k++)
        if (txn->set.keys[k].entry != NULL)
            (void)linked_keys_note_entry(shard->server, txn->set.keys[k].entry);
    uint8_t effects = txn->lends[0].reservation.effects;
    atomic_store_explicit(&txn->pending, txn->set.owner_count + !wants_done, memory_order_relaxed);
    for (struct lend *lend = txn->lends; lend < txn->lends + txn->set.owner_count; lend++) {
        lend->wants_done = wants_done;
        if (lend->is_write)
            lend->reservation.effects = effects;
        lend->message.run = txn_return_arrive;
        shard_send(shard, lend->owner, &lend->message);
    }
}

/* Frees what only the coordinator uses. */
static void txn_end_request(struct txn_lend *txn) {
    if (UNLIKELY(txn->placed != NULL))
        txn->placed->free(txn->placed);
    buf_deinit(&txn->reply);
    blob_list_deinit(&txn->blobs);
    mem_free(txn->argv);
}

/* Uses the latest clock of all owners, so a key that has expired by any owner's clock is expired for the handler
 * (I5). */
static void txn_set_clock(struct shard *shard, const struct txn_lend *txn) {
    int64_t clock_ms = shard->engine.now_ms;
    for (unsigned i = 0; i < txn->set.owner_count; i++)
        clock_ms = MAX_OF(txn->lends[i].clock_ms, clock_ms);
    if (clock_ms > shard->engine.now_ms)
        shard_set_clock(shard, clock_ms * 1000);
}

/* Attaches each part of a new blocked client to its owner's lend. Until now, part->owner was an index into the
 * lends. */
static void txn_attach_parts(struct txn_lend *txn, struct blocked_client *w) {
    for (struct blocked_client_part *part = w->parts; part < w->parts + w->part_count; part++) {
        txn->lends[part->owner].blocked_part = part;
        part->owner = txn->lends[part->owner].owner;
    }
}

static enum call_result txn_call(struct shard *shard, struct txn_lend *txn) {
    if ((txn->request.flags & REQUEST_MAY_BLOCK) &&
        blocking_refuses_closed(shard, &txn->request, &txn->reply))
        return CALL_DONE;
    struct run run;
    run_enter(&shard->run, &run);
    run.keys = RUN_KEYS_LENT;
    run.lent = &txn->set;
    run.arg_blobs = &txn->blobs;
    uint64_t begun = shard->ticks = cycles_now();
    txn_retry_swap_random(shard, &txn->random);
    enum call_result result = call_run(shard, &(struct call){.request = &txn->request, .reply = &txn->reply});
    txn_retry_swap_random(shard, &txn->random);
    turn_learn(shard, &txn->request, turn_own_ticks(shard, shard->ticks - begun));
    run_leave(&shard->run, &run);
    return result;
}

static void txn_reply(struct shard *shard, struct txn_lend *txn, unsigned source_count) {
    const struct reply_to *to = &txn->request.to;
    struct reply_source sources[SHARDS_MAX];
    for (unsigned i = 0; i < source_count; i++)
        sources[i] = (struct reply_source){txn->lends[i].owner, txn->lends[i].lsn};
    shard_conn_note_delivered(to->conn, txn->undelivered_bytes);
    reply_deliver_merged(shard, to->conn, to->position, buf_span_all(&txn->reply),
                         source_count != 0 ? sources : NULL, source_count);
}

/* True if the reply must wait until the owners have their keys back. Only then do the effects get their LSNs, and the
 * invalidations leave. Those for the client itself must reach it before any later reply. */
static bool txn_awaits_owners(const struct shard *shard, const struct txn_lend *txn) {
    bool is_tracked = false;
    for (unsigned i = 0; i < txn->set.owner_count; i++)
        is_tracked |= txn->lends[i].is_tracked;
    return is_tracked || shard->has_lsns || shard_conn_of(txn->request.to.conn)->can_receive_pushes;
}

/* On the coordinator, once all keys have arrived: runs the handler, returns the keys, and replies unless it must wait
 * for the owners. */
static void txn_run(struct shard *shard, struct message *message) {
    struct txn_lend *txn = CONTAINER_OF(message, struct txn_lend, message);
    txn_prefetch_for_coordinator(txn);
    struct conn *conn = txn->request.to.conn;
    for (unsigned i = 0; txn->request.multi != NULL && i < txn->set.owner_count; i++)
        txn->request.multi->has_changed |= txn->lends[i].has_changed;
    txn_set_clock(shard, txn);
    struct effect_reservation none = {0}; /* the effects for the AOF go to the lent set */
    effect_reservation_enter_txn(shard, &none, &txn->lends[0].reservation);
    enum call_result result =
        UNLIKELY(txn->placed != NULL) ? txn_finish_borrower(shard, txn) : txn_call(shard, txn);
    effect_reservation_leave(shard);
    struct blocked_client *newly_blocked =
        result == CALL_BLOCKED ? wait_queue_take_newly_blocked(shard->wait_queue) : NULL;
    if (newly_blocked)
        txn_attach_parts(txn, newly_blocked);
    else if (txn->request.flags & REQUEST_MAY_BLOCK)
        wake_index_remove(shard->server, conn);
    publish_txn_end(shard, txn->request.publish);
    txn->undelivered_bytes = output_limit_count_reply(shard, conn, &txn->reply, 0, false);
    bool wants_done =
        result == CALL_DONE && (txn_awaits_owners(shard, txn) || txn_may_cause_events(shard, txn));
    txn_return_keys(shard, txn, wants_done);
    if (newly_blocked)
        blocking_begin(shard, newly_blocked); /* may send cancel messages, which must follow the parts */
    if (wants_done)
        return;
    if (UNLIKELY(result == CALL_RETRY))
        txn_retry(shard, &txn->request);
    else if (result == CALL_DONE)
        txn_reply(shard, txn, 0);
    txn_end_request(txn);
    txn_release(shard, txn);
}

/* ---- owner: return ---- */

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
    if (lend->blocked_part)
        wait_queue_enqueue(shard, lend->blocked_part);
    for (unsigned i = 0; i < lend->key_count; i++) {
        const struct lent_key *key = &lend->keys[i];
        if (key->is_ready)
            wait_queue_note_returned(shard, key);
    }
    if (LIKELY(!wait_queue_is_due(shard->wait_queue)))
        return;
    struct run run;
    run_enter(&shard->run, &run);
    run.waker = lend->wants_done ? lend->txn->cause : (struct push_cause){};
    run.is_waker_pipelined = lend->txn->request.flags & REQUEST_IS_PIPELINED;
    effect_reservation_enter(shard, &lend->reservation, REPL_PHASE_AFTER);
    if (lend->reservation.aof != NULL)
        wait_queue_serve_after(shard, &lend->txn->request);
    else
        wait_queue_serve_standalone(shard, &lend->txn->request);
    effect_reservation_leave(shard);
    run_leave(&shard->run, &run);
}

static void txn_signal_change(const struct engine *engine, const struct lent_key *key) {
    if (engine->ops.on_changed != NULL)
        engine->ops.on_changed(engine->ops.ctx, key->db, key->key, key->hash, key->uses.is_implicit);
}

/* Repeats on the owner the reads and changes that the handler has made to a lent key, in their order, for WATCH, client
 * tracking and other observers. The run's cause must be that of the transaction. */
static void txn_repeat_uses(struct shard *shard, const struct lent_key *key) {
    if (key->uses.is_changed_first)
        txn_signal_change(&shard->engine, key);
    for (unsigned i = 0; i < (unsigned)key->uses.cycles + key->uses.is_read_last; i++) {
        tracking_note_key(shard,
                          tracking_table_reader(shard->run->cause.conn_id, shard->run->cause.coordinator),
                          key->key, key->hash);
        if (i < key->uses.cycles)
            txn_signal_change(&shard->engine, key);
    }
}

static void txn_unlock(struct shard *shard, struct lend *lend) {
    if (LIKELY(lend->arrival.run == txn_on_request)) {
        keys_release(shard, &lend->claim);
        return;
    }
    for (struct loan *loan = lend->loans, *next; loan != NULL; loan = next) {
        next = loan->next_in_part;
        loan_end(shard, loan);
    }
}

/* On the owner: puts the keys back, logs their effects, serves blocked clients and unlocks the keys. */
static void txn_return_arrive(struct shard *shard, struct message *message) {
    struct lend *lend = CONTAINER_OF(message, struct lend, message);
    struct engine *engine = &shard->engine;
    dcheck(lend->owner == shard->index); /* I3 */
    txn_prefetch_for_owner(lend);
    struct run run;
    run_enter(&shard->run, &run);
    run.cause = lend->txn->cause;
    for (unsigned i = 0; i < lend->key_count; i++) {
        struct lent_key *key = &lend->keys[i];
        lend_key_return(shard, &lend->txn->request, key, lend->is_write); /* I3 */
        txn_repeat_uses(shard, key);
    }
    shard->eviction->lent_bytes -= lend->bytes;
    memory_limits_publish_change(shard);
    run_leave(&shard->run, &run);
    engine->stats.dirty += lend->effects->dirty;
    struct eviction *grown = lend->is_write ? memory_limits_of(shard, lend->txn->request.db) : NULL;
    bool amplifies = lend->txn->request.command->flags & CMD_AMPLIFIES;
    effect_reservation_append(&lend->reservation, buf_bytes(&lend->effects->text));
    buf_deinit(&lend->effects->text);
    txn_serve_blocked(shard, lend);
    txn_finish_effects(shard, lend);
    wait_queue_send_replies(shard, lend->lsn);
    txn_unlock(shard, lend);
    if (lend->wants_done) {
        if (lend->is_tracked)
            receipt_hold_reply(shard, &lend->txn->request);
        lend->lsn = commit_await(shard, &lend->txn->request, lend->lsn);
        txn_report(shard, lend->txn, txn_done_arrive);
    } else {
        txn_release(shard, lend->txn);
    }
    if (amplifies) /* admission has not seen this growth */
        memory_limits_catch_up(shard);
    else if (grown != NULL)
        eviction_enforce(grown);
    key_locks_run_ready(shard, &shard->locks);
}

/* On the coordinator, with wants_done: all owners have their keys back. */
static void txn_done_arrive(struct shard *shard, struct message *message) {
    struct txn_lend *txn = CONTAINER_OF(message, struct txn_lend, message);
    txn_reply(shard, txn, txn->set.owner_count);
    txn_end_request(txn);
    mem_free(txn);
}
