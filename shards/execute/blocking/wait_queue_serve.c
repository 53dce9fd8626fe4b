/* wait_queue_serve.c: retries blocked commands in the step in which their key becomes ready.
 *
 *   I1  A shard runs a blocked command only between a claim and its finish or release.
 *   I2  Among clients that compete for elements (all that write), none overtakes one with a pending retry. The queue
 *       is *held* until that retry ends, and new blocking commands wait too (wait_queue_follow).
 *   I3  A served client's effects directly follow those of the command that woke it, in the same AOF frame. A
 *       pending retry, which waits for key locks or runs as a transaction, gets a later frame instead.
 *   I4  If that frame was reserved before other commands ran (after a lock wait, or in a transaction), I3
 *       orders the client before them. That is correct for the ready key, which was locked, but not for other keys.
 *       A command that needs more (BLMOVE) therefore reserves its own frame at the end, unless the waking command holds
 *       the shard locks of all its keys.
 *
 * Redis checks every blocked client whenever the key changes. Basalt does so for streams, whose readers do not
 * compete; for other types it stops when the key is gone. While any client is blocked, a push costs one extra hash
 * lookup. */
#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/command/command_id.h"
#include "core/exec/lent.h"
#include "core/exec/read_ahead.h"
#include "shards/execute/blocking/blocked_client.h"
#include "shards/execute/blocking/blocking.h"
#include "shards/execute/blocking/wait_queue.h"
#include "shards/execute/blocking/wait_queue_internal.h"
#include "shards/execute/blocking/wait_queue_values.h"
#include "shards/execute/command/call.h"
#include "shards/execute/command/commit_command.h"
#include "shards/execute/command/effect_reservation.h"
#include "shards/request/gate/gate.h"
#include "shards/request/inflight/multi_batch.h"
#include "shards/request/inflight/request_keys.h"
#include "shards/request/slots/slot_check.h"
#include "shards/request/stats/stats.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/injected_bugs.h"
#include "shards/runtime/server.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/memory_limits.h"

enum { WAIT_QUEUE_HASHES = 64 };

/* Appends `error`, which it takes, as the reply of a claimed client. */
static void refuse(struct shard *shard, const struct blocked_client *w, struct buf *error, struct buf *out) {
    struct resp_out reply;
    resp_out_init(&reply, out, w->request.proto);
    resp_error(&reply, buf_bytes(error));
    stats_record_rejected(shard, w->request.command, buf_bytes(error));
    buf_deinit(error);
}

bool wait_queue_admit(struct shard *shard, const struct blocked_client *w, struct buf *out) {
    struct resp_out reply;
    resp_out_init(&reply, out, w->request.proto);
    if (!slot_check_allows(shard, &w->request, &reply))
        return false;
    struct buf error;
    buf_init(&error);
    uint32_t flags = w->request.command->flags;
    shard->eviction->is_unblocking = true;
    bool has_room = memory_limits_admit(shard, w->request.db, flags, &error);
    shard->eviction->is_unblocking = false;
    if (has_room && !gate_refuses(shard, GATE_FOR_UNBLOCKED, flags, &error))
        return true;
    refuse(shard, w, &error, out);
    return false;
}

/* True for a command such as BLMOVE, if the running global transaction has stopped the owners of all its keys. */
static bool has_stopped_keys(const struct shard *shard, const struct blocked_client *w) {
    struct engine *const *stopped = shard->wait_queue->stopped;
    if (LIKELY(stopped == NULL) || w->is_any_key || w->part_count != 1)
        return false;
    const struct request *r = &w->request;
    struct key_list keys = {0};
    bool has_all = true;
    key_list_add_command(&keys, shard->server, r->command, r->argc, r->argv, r->db);
    for (unsigned i = 0; i < keys.count; i++)
        has_all &= stopped[keys.items[i].owner] != NULL;
    key_list_deinit(&keys);
    return has_all;
}

/* Runs the claimed command on all its keys, or on `only` if set, writing to w->reply. Returns false if it would
 * still block. */
static bool retry_command(struct shard *shard, struct blocked_client *w, const struct bytes *only) {
    struct lent_set single_key = {.only_key = only};
    struct call call = {.request = &w->request,
                        .reply = &w->reply,
                        .keys.lent = only ? &single_key : NULL,
                        .retry_at_ms = &w->retry_at_ms};
    if (w->mode == BLOCKED_CLIENT_TXN)
        call.keys.engines = shard->wait_queue->stopped;
    shard->ticks = cycles_now();
    enum call_result result = call_run(shard, &call);
    if (call.keys.engines != NULL)
        mem_use_heap(shard->engine.heap); /* opening a key has selected its owner's heap */
    return result != CALL_BLOCKED;
}

static void request_txn_retry(struct shard *shard, struct blocked_client_part *part) {
    part->is_retry_pending = true;
    part->ready.run = blocking_on_ready;
    shard_send(shard, part->client->request.to.coordinator, &part->ready);
}

/* Ends the claim after a retry. A served client leaves its queues. */
static void end_claim(struct shard *shard, struct blocked_client_part *part, bool is_served) {
    struct blocked_client *w = part->client;
    if (is_served) {
        wait_queue__dequeue(shard, part);
        blocked_client_finish(w);
        link_push_back(&shard->wait_queue->served, &w->served_link);
    } else if (blocked_client_release(w) && !part->is_retry_pending) {
        request_txn_retry(shard, part);
    }
}

static void try_to_serve(struct shard *shard, struct blocked_client_part *part, const struct bytes *only) {
    if (blocked_client_claim(part->client)) /* I1 */
        end_claim(shard, part,
                  !wait_queue_admit(shard, part->client, &part->client->reply) ||
                      retry_command(shard, part->client, only));
}

/* The value under the key, or NULL. */
static const struct entry *value_of(const struct shard *shard, const struct wait_queue_key *key) {
    const struct keyspace *ks = engine_find_db(&shard->engine, key->db);
    const struct entry *e = ks ? keyspace_find(ks, bytes_of(key->name, key->name_bytes), key->hash) : NULL;
    return e && !entry_is_expired(e, shard->engine.now_ms) ? e : NULL;
}

/* True if none of the command's keys other than `key` is locked. */
static bool has_free_keys(const struct shard *shard, const struct blocked_client *w,
                          const struct wait_queue_key *key) {
    if (key_locks_is_empty(&shard->locks))
        return true;
    uint64_t hashes[WAIT_QUEUE_HASHES];
    unsigned count = request_key_hashes(shard, &w->request, hashes, WAIT_QUEUE_HASHES);
    if (count > WAIT_QUEUE_HASHES)
        return false;
    for (unsigned i = 0; i < count; i++)
        if (hashes[i] != key->hash && key_locks_is_locked(&shard->locks, hashes[i]))
            return false;
    return true;
}

/* True if a client waits for one of the keys, and cannot be served with that key alone. */
static bool has_blocked_move(const struct shard *shard, const struct key_list *keys) {
    for (unsigned i = 0; i < keys->count; i++) {
        uint64_t hash =
            keyhash_in_db(keyhash_hash(keys->items[i].name, shard->engine.hash_seed), keys->items[i].db);
        struct hashtable_node *node = hashtable_find(&shard->wait_queue->keys, hash);
        if (node != NULL && CONTAINER_OF(node, struct wait_queue_key, node)->move_count != 0)
            return true;
    }
    return false;
}

bool wait_queue_needs_shard_lock(const struct shard *shard, const struct request *r) {
    if (shard->wait_queue->keys.count == 0 || !request_may_write(r))
        return false;
    if (r->multi != NULL)
        return has_blocked_move(shard, &r->multi->keys);
    struct key_list keys = {0};
    key_list_add_command(&keys, shard->server, r->command, r->argc, r->argv, r->db);
    bool is_needed = has_blocked_move(shard, &keys);
    key_list_deinit(&keys);
    return is_needed;
}

/* Schedules a retry for when the command's keys, or `only` if set, are unlocked. */
static void run_later(struct shard *shard, struct blocked_client_part *part,
                      const struct wait_queue_entry *only) {
    part->is_retry_pending = true;
    part->only = only;
    link_push_back(&shard->wait_queue->needs_locks, &part->link);
}

/* True if the client's command must not take a new place in the serial order now. */
static bool waits_at_gate(const struct shard *shard, const struct blocked_client *w) {
    return gate_check(shard, GATE_FOR_UNBLOCKED, w->request.command->flags, NULL) == GATE_WAIT;
}

/* True for an XREAD of which the waking request has made no stream ready but the one being served. It is served with
 * that stream alone, because by the time of a later retry the next command may have deleted or trimmed the entry. */
static bool has_one_ready_stream(const struct shard *shard, const struct blocked_client_part *part) {
    if (!shard->wait_queue->has_local_cause || (part->client->request.command->flags & CMD_WRITE))
        return false;
    for (const struct wait_queue_entry *e = part->entries; e < part->entries + part->entry_count; e++)
        if (link_is_linked(&e->link) && link_is_linked(&e->key->ready))
            return false;
    return true;
}

/* Retries the client now if possible. Returns false if the retry is pending instead. */
static bool wake(struct shard *shard, const struct wait_queue_entry *entry) {
    struct blocked_client_part *part = entry->part;
    struct blocked_client *w = part->client;
    if (part->is_retry_pending)
        return false;
    if (has_stopped_keys(shard, w)) { /* I4 */
        try_to_serve(shard, part, NULL);
        return true;
    }
    if (w->mode == BLOCKED_CLIENT_TXN && has_one_ready_stream(shard, part)) {
        try_to_serve(shard, part, &entry->name);
        return true;
    }
    if (w->mode == BLOCKED_CLIENT_TXN || (!shard->wait_queue->holds_locks && waits_at_gate(shard, w))) {
        request_txn_retry(shard, part);
        return false;
    }
    if ((!shard->wait_queue->holds_locks && key_locks_is_locked(&shard->locks, entry->hash)) ||
        (shard->stopped_by == NULL && wait_queue_lacks_values(shard, &w->request, WAIT_QUEUE_OF_SELF))) {
        run_later(shard, part, w->mode == BLOCKED_CLIENT_PER_KEY ? entry : NULL);
        return false;
    }
    bool has_shard_lock =
        shard->holder != NULL && shard->holder->is_shard_lock && shard->holder->passing == LOCK_PASS_NONE;
    bool has_all = w->mode == BLOCKED_CLIENT_SINGLE_SHARD &&
                   (has_shard_lock || (has_free_keys(shard, w, entry->key) &&
                                       (w->is_any_key || !effect_reservation_is_entered(shard)))); /* I4 */
    if (!has_all && !w->is_any_key) {
        run_later(shard, part, NULL);
        return false;
    }
    try_to_serve(shard, part, has_all ? NULL : &entry->name);
    return true;
}

static struct link *first_entry(const struct wait_queue_key *key) {
    return INJECTED(LAST_FIRST) ? key->entries.prev : key->entries.next;
}

static struct link *next_entry(const struct link *node) {
    return INJECTED(LAST_FIRST) ? node->prev : node->next;
}

/* Retries, in order, the clients that have not seen the key's last event, until the key is gone. Returns true if it
 * has stopped at a pending retry (I2). */
static bool serve_key(struct shard *shard, struct wait_queue_key *key) {
    key->is_held = false;
    for (struct link *node = first_entry(key), *next; node != &key->entries; node = next) {
        struct wait_queue_entry *entry = CONTAINER_OF(node, struct wait_queue_entry, link);
        const struct blocked_client *w = entry->part->client;
        next = next_entry(node);
        const struct entry *e = value_of(shard, key);
        if (!e && !shard->wait_queue->holds_locks && key_locks_is_locked(&shard->locks, key->hash))
            key->is_held = true; /* the key may be lent: check again when it returns */
        if (!e && key->nokey_count == 0)
            return false;
        if ((entry->seen == key->events && !entry->part->is_retry_pending) || blocked_client_is_done(w) ||
            (!w->needs_all_keys && (!e || entry_type(e) != w->value_type)))
            continue;
        entry->seen = key->events;
        if (!wake(shard, entry) && (w->request.command->flags & CMD_WRITE)) {
            key->is_held = true; /* I2 */
            return true;
        }
    }
    return false;
}

static void serve_all(struct shard *shard, bool holds_locks) {
    struct wait_queue *queue = shard->wait_queue;
    must(!queue->is_serving);
    queue->is_serving = true;
    queue->holds_locks = holds_locks;

    LINK_POP_EACH (struct wait_queue_key, key, &queue->ready, ready) {
        key->is_busy = true;
        wait_queue__set_reserved(shard, key, serve_key(shard, key));
        key->is_busy = false;
        wait_queue__drop_key(shard, key);
    }
    queue->is_serving = false;
}

/* During DEBUG LOADAOF, ready keys are served only after loading ends. */
void wait_queue_serve(struct shard *shard) {
    if (LIKELY(!gate_is_loading(shard->server)))
        serve_all(shard, true);
}

/* A command from the stream of one of the primary's shards may be a piece of a larger transaction. */
void wait_queue_serve_after(struct shard *shard, const struct request *cause) {
    shard->wait_queue->has_local_cause = cause->to.fanout == NULL && !(cause->flags & REQUEST_IS_STREAMED);
    wait_queue_serve(shard);
    shard->wait_queue->has_local_cause = false;
}

void wait_queue_serve_stopped(struct shard *shard, struct engine *const *engines) {
    shard->wait_queue->stopped = engines;
    wait_queue_serve(shard);
    shard->wait_queue->stopped = NULL;
}

/* ---- replies ---- */

/* Makes the reply depend on the client's own writes and on the last writes to the keys it has read. */
static void set_reply_lsn(struct shard *shard, struct blocked_client *w) {
    uint64_t hashes[WAIT_QUEUE_HASHES];
    unsigned count = request_key_hashes(shard, &w->request, hashes, WAIT_QUEUE_HASHES);
    for (unsigned i = 0; i < count && i < WAIT_QUEUE_HASHES; i++)
        w->lsn = lsn_later(w->lsn, commit_read_lsn(shard, hashes[i]));
    for (unsigned i = 0; i < count && i < WAIT_QUEUE_HASHES; i++)
        commit_track_write(shard, hashes[i], w->lsn);
    if (count > WAIT_QUEUE_HASHES)
        commit_track_write_all(shard, w->lsn);
    w->lsn = commit_await(shard, &w->request, w->lsn);
}

static void lock_ready(struct shard *shard, struct lock_waiter *client);

static void run_ready(struct shard *shard, struct message *message) {
    mem_free(message);
    key_locks_run_ready(shard, &shard->locks);
}

/* For a retry that waits only for values. It has its locks at once, so no holder's release will run it. */
static void run_ready_later(struct shard *shard) {
    struct message *message = mem_zalloc(sizeof *message);
    message->run = run_ready;
    shard_send(shard, shard->index, message);
}

/* Queues the part on its key locks, behind the transactions that hold them. */
static void enter_queues(struct shard *shard, struct blocked_client_part *part) {
    struct request *r = &part->client->request;
    uint64_t few[WAIT_QUEUE_HASHES];
    uint64_t *hashes = few;
    unsigned count = 1;
    if (part->only)
        few[0] = part->only->hash;
    else
        count = request_key_hashes(shard, r, few, WAIT_QUEUE_HASHES);
    if (count > WAIT_QUEUE_HASHES) {
        hashes = mem_alloc(count * sizeof *hashes);
        request_key_hashes(shard, r, hashes, count);
    }
    effect_reservation_reserve(shard, &part->reservation, r);
    part->is_queued = true;
    part->locked.on_ready = lock_ready;
    key_locks_enter(&shard->locks, &part->locked, hashes, count, shard->host.now_ms);
    if (hashes != few)
        mem_free(hashes);
    if (read_ahead_is_possible(&shard->engine) && !link_is_empty(&shard->locks.ready) &&
        shard->stopped_by == NULL)
        run_ready_later(shard);
}

void wait_queue_send_replies(struct shard *shard, uint64_t lsn) {
    struct wait_queue *queue = shard->wait_queue;
    LINK_POP_EACH (struct blocked_client, w, &queue->served, served_link) {
        unsigned to = w->request.to.coordinator;
        w->served_by = shard->index;
        w->lsn = lsn;
        if (shard->has_lsns)
            set_reply_lsn(shard, w);
        w->served.run = blocking_on_served;
        if (to == shard->index)
            blocking_on_served(shard, &w->served);
        else
            shard_send(shard, to, &w->served);
    }
    LINK_POP_EACH (struct blocked_client_part, part, &queue->needs_locks, link)
        enter_queues(shard, part);
}

static void return_part(struct shard *shard, struct blocked_client_part *part) {
    part->cancel.run = blocking_on_part_returned;
    shard_send(shard, part->client->request.to.coordinator, &part->cancel);
}

/* With the locks and the values: retries the command if it is still blocked, then the clients held behind it. */
static void retry_locked(struct shard *shard, void *ctx) {
    struct blocked_client_part *part = ctx;
    struct blocked_client *w = part->client;
    struct request r = w->request;
    /* The retry may have queued behind the drain of a pause, or behind the final snapshot. It is then passed to the
     * coordinator, which postpones it. The clients behind it must not use its place either. */
    bool has_place = !waits_at_gate(shard, w);
    bool is_paused = !has_place && !blocked_client_is_done(w);
    bool is_claimed = !is_paused && blocked_client_claim(w); /* I1 */
    /* Admit before entering the reservation, because evictions must not go into it. */
    bool is_refused = is_claimed && !wait_queue_admit(shard, w, &w->reply);
    effect_reservation_enter(shard, &part->reservation, REPL_PHASE_AFTER);
    if (shard->has_lsns)
        commit_begin(shard, &r);
    wait_queue__end_retry(shard, part);
    if (is_paused)
        request_txn_retry(shard, part);
    if (is_claimed)
        end_claim(shard, part, is_refused || retry_command(shard, w, part->only ? &part->only->name : NULL));
    if (wait_queue_is_due(shard->wait_queue) && !gate_is_loading(shard->server))
        serve_all(shard, has_place);
    uint64_t lsn = shard->has_lsns ? commit_end(shard, &r) : 0;
    effect_reservation_leave(shard);
    (void)effect_reservation_finish(shard, &part->reservation);
    key_locks_leave(&shard->locks, &part->locked);
    part->is_queued = false;
    bool is_cancelled = part->is_cancelled;
    wait_queue_send_replies(shard, lsn); /* may free the client, unless the part is cancelled */
    if (is_cancelled)
        return_part(shard, part);
}

static void lock_ready(struct shard *shard, struct lock_waiter *client) {
    struct blocked_client_part *part = CONTAINER_OF(client, struct blocked_client_part, locked);
    if (!wait_queue_await_values(shard, &part->client->request, WAIT_QUEUE_OF_ALL,
                                 (struct wait_queue_resumption){retry_locked, part}))
        retry_locked(shard, part);
}

void wait_queue_serve_standalone(struct shard *shard, bool holds_locks) {
    if (!wait_queue_is_due(shard->wait_queue) || gate_is_loading(shard->server))
        return;
    const struct request r = {.command = command_get(COMMAND_PING), .to.coordinator = (uint16_t)shard->index};
    if (shard->has_lsns)
        commit_begin(shard, &r);
    serve_all(shard, holds_locks);
    wait_queue_send_replies(shard, shard->has_lsns ? commit_end(shard, &r) : 0);
}

void wait_queue_on_cancel(struct shard *shard, struct message *message) {
    struct blocked_client_part *part = CONTAINER_OF(message, struct blocked_client_part, cancel);
    wait_queue__end_retry(shard, part);
    wait_queue__dequeue(shard, part);
    if (part->is_queued)
        part->is_cancelled = true;
    else
        return_part(shard, part);
    wait_queue_serve_standalone(shard, false);
}

/* ---- cluster mode ---- */

/* A client with a pending retry is checked when that runs. */
static void redirect_if_not_served(struct shard *shard, struct blocked_client_part *part) {
    struct blocked_client *w = part->client;
    if (part->is_retry_pending || slot_check_may_stay_blocked(shard, &w->request, NULL) ||
        !blocked_client_claim(w))
        return;
    struct buf error = {0};
    (void)slot_check_may_stay_blocked(shard, &w->request, &error); /* the claim keeps the connection alive */
    refuse(shard, w, &error, &w->reply);
    blocked_client_finish(w);
    link_push_back(&shard->wait_queue->served, &w->served_link);
}

/* Dequeuing frees keys, so it comes after the walk over them. All keys of a client share a slot, so each client has one
 * part. */
void wait_queue_redirect(struct shard *shard) {
    struct wait_queue *queue = shard->wait_queue;
    for (struct hashtable_node *n = hashtable_first(&queue->keys); n; n = hashtable_next(&queue->keys, n)) {
        struct wait_queue_key *key = CONTAINER_OF(n, struct wait_queue_key, node);
        LINK_FOR_EACH (struct wait_queue_entry, entry, &key->entries, link)
            redirect_if_not_served(shard, entry->part);
    }
    LINK_FOR_EACH (struct blocked_client, w, &queue->served, served_link)
        wait_queue__dequeue(shard, w->parts);
    wait_queue_send_replies(shard, 0);
}
