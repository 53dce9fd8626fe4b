/* wait_queue_serve.c: retries blocked commands in the step in which their key becomes ready.
 *
 *   I1  A shard runs a blocked command only between a claim and its finish or release.
 *   I2  Among clients that compete for elements (all that write), none overtakes one that has made its key pending.
 *   I3  A served client's effects directly follow those of the command that woke it: in the same AOF frame, or in that
 *       of the serving transaction.
 *   I4  If the waking command's frame was reserved before other commands ran (after a lock wait, or in a transaction),
 *       I3 orders the client before them. That is correct for the ready key, which was locked, but not for other keys.
 *       A client can therefore use more keys only under their shard locks.
 *   I5  Without logs it can use any free keys, on which the waker's connection may have run later commands. Its events
 *       then do not count as the waker's, because those commands' events would wait for them in a circle.
 *
 * Redis checks every blocked client whenever the key changes. Basalt does so for streams, whose readers do not
 * compete; for other types it stops when the key is gone. While any client is blocked, a push costs one extra hash
 * lookup. */
#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/exec/lent.h"
#include "shards/execute/blocking/blocked_client.h"
#include "shards/execute/blocking/blocking.h"
#include "shards/execute/blocking/wait_queue.h"
#include "shards/execute/blocking/wait_queue_internal.h"
#include "shards/execute/blocking/wait_queue_values.h"
#include "shards/execute/blocking/wake_index.h"
#include "shards/execute/command/call.h"
#include "shards/execute/command/commit_command.h"
#include "shards/execute/command/effect_reservation.h"
#include "shards/pubsub/receipt.h"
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

/* Repeats the checks of admission for a claimed client. Returns false after appending the error to `out`. */
static bool wait_queue_admit(struct shard *shard, const struct blocked_client *w, struct buf *out) {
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

static void set_cause(const struct server *server, const struct blocked_client *w, struct push_cause cause) {
    SHARD_SET_FOR_EACH (owner, &w->owners)
        server->shards[owner]->run->cause = cause;
}

/* Runs the claimed command on all its keys, or on `only` if set, writing to w->reply. Returns false if it would
 * still block. */
static bool retry_command(struct shard *shard, struct blocked_client *w, const struct bytes *only) {
    struct lent_set single_key = {.only_key = only};
    int64_t retry_at_ms = 0;
    struct run run;
    run_enter(&shard->run, &run);
    run.keys = only != NULL ? RUN_KEYS_READY : RUN_KEYS_LOCAL;
    run.lent = &single_key;
    if (only == NULL && shard_set_count(&w->owners) > 1) {
        run.keys = RUN_KEYS_ALL;
        run.engines = shard->wait_queue->group->engines;
        set_cause(shard->server, w, shard_cause_of(&w->request.to));
    }
    shard->ticks = cycles_now();
    enum call_result result =
        call_run(shard, &(struct call){&w->request, &w->reply, .retry_at_ms = &retry_at_ms});
    if (run.keys == RUN_KEYS_ALL) {
        set_cause(shard->server, w, (struct push_cause){});
        mem_use_heap(shard->engine.heap); /* opening a key has selected its owner's heap */
    }
    run_leave(&shard->run, &run);
    if (retry_at_ms != 0)
        w->retry_at_ms = retry_at_ms;
    return result != CALL_BLOCKED;
}

/* Retries the client, which leaves this shard's queues if it is served. Returns false if it is still blocked. */
static bool try_to_serve(struct shard *shard, struct blocked_client_part *part, const struct bytes *only) {
    struct blocked_client *w = part->client;
    if (!blocked_client_claim(w)) /* I1 */
        return true;
    if (wait_queue_admit(shard, w, &w->reply) && !retry_command(shard, w, only)) {
        blocked_client_release(w);
        return false;
    }
    wait_queue__dequeue(shard, part);
    blocked_client_finish(w);
    link_push_back(&shard->wait_queue->served, &w->served_link);
    return true;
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

static bool holds_shard_lock(const struct shard *shard) {
    const struct lock_waiter *holder = shard->run->holder;
    return holder != NULL && holder->is_shard_lock && holder->passing == LOCK_PASS_NONE;
}

bool wait_queue_lacks_txn(const struct shard *shard) {
    if (shard->run->request->flags & REQUEST_LEAVES_READY)
        return false;
    struct wake_plan plan;
    wake_plan_init(&plan);
    LINK_FOR_EACH (const struct wait_queue_key, key, &shard->wait_queue->ready, ready)
        wake_plan_add_key(&plan, shard->server, key->hash);
    if (wake_plan_is_simple(&plan, shard->server))
        return false;
    return shard_set_count(&plan.shards) > 1 ||
           !(key_locks_is_empty(&shard->locks) || holds_shard_lock(shard));
}

/* The keys with which a client can be retried now. */
enum retry_keys { RETRY_KEYS_NONE, RETRY_KEYS_READY, RETRY_KEYS_ALL };

/* For a client whose other keys are out of reach. The ready key alone may show that XREADGROUP fails. */
static enum retry_keys keys_without_others(const struct blocked_client *w) {
    return w->is_any_key || w->wakes_on_delete ? RETRY_KEYS_READY : RETRY_KEYS_NONE;
}

static enum retry_keys keys_in_group(const struct wait_queue_group *group, const struct blocked_client *w) {
    SHARD_SET_FOR_EACH (owner, &w->owners)
        if (group->engines[owner] == NULL)
            return keys_without_others(w);
    return RETRY_KEYS_ALL;
}

static enum retry_keys keys_for_retry(struct shard *shard, const struct wait_queue_entry *entry) {
    const struct wait_queue *queue = shard->wait_queue;
    const struct blocked_client *w = entry->part->client;
    if (queue->group != NULL)
        return keys_in_group(queue->group, w);
    /* Without a waking command the client needs a new place in the serial order. */
    if (!queue->holds_locks &&
        gate_check(shard, GATE_FOR_UNBLOCKED, w->request.command->flags, NULL) == GATE_WAIT)
        return RETRY_KEYS_NONE;
    if (!shard_stops_all(shard) && wait_queue_lacks_values(shard, &w->request, WAIT_QUEUE_OF_SELF))
        return RETRY_KEYS_NONE;
    if (w->has_one_key)
        return RETRY_KEYS_ALL;
    if (shard_set_count(&w->owners) == 1 &&
        (holds_shard_lock(shard) ||
         (!effect_reservation_is_entered(shard) && has_free_keys(shard, w, entry->key)))) /* I4 */
        return RETRY_KEYS_ALL;
    return keys_without_others(w);
}

/* True if no command that follows the waker can have used the keys with which the client is retried (I5). */
static bool is_at_waker(const struct shard *shard, const struct blocked_client *w, enum retry_keys keys) {
    return keys == RETRY_KEYS_READY || w->has_one_key || shard->wait_queue->group != NULL ||
           key_locks_is_empty(&shard->locks) || holds_shard_lock(shard);
}

/* Leaves the key to a serving transaction that has these shards and its own. */
static void make_pending(struct shard *shard, struct wait_queue_key *key, const struct shard_set *owners) {
    struct wait_queue *queue = shard->wait_queue;
    if (!wait_queue_has_pending(queue))
        queue->pending_owners = (struct shard_set){};
    shard_set_add(&queue->pending_owners, shard->index);
    shard_set_add_all(&queue->pending_owners, owners);
    link_remove(&key->ready);
    link_push_back(&queue->pending, &key->ready);
    key->is_pending = true;
    if (!queue->leaves_ready)
        atomic_store_explicit(&shard->wants_owner, true, memory_order_release); /* for txn_serve_run_due */
}

static struct link *first_entry(const struct wait_queue_key *key) {
    return INJECTED(LAST_FIRST) ? key->entries.prev : key->entries.next;
}

static struct link *next_entry(const struct link *node) {
    return INJECTED(LAST_FIRST) ? node->prev : node->next;
}

/* True if the order in which the key and others are served matters. A key that has gone or has another type causes only
 * errors, and no serving transaction may be coming for it. */
static bool depends_on_order(const struct shard *shard, const struct wait_queue_key *key) {
    const struct entry *e = value_of(shard, key);
    if (e == NULL)
        return false;
    LINK_FOR_EACH (const struct wait_queue_entry, entry, &key->entries, link)
        if (entry_type(e) == entry->part->client->value_type)
            return key->shared_count != 0 || wake_index_is_target(shard->server, key->hash);
    return false;
}

/* In Redis a retried client blocks anew, and so goes to the end of all its queues. That keeps the order of the ready
 * key's queue, whose clients are all retried. The caller holds the batons of all the client's owners. */
static void requeue_on_other_keys(const struct blocked_client *w, const struct wait_queue_key *ready) {
    for (const struct blocked_client_part *part = w->parts; part < w->parts + w->part_count; part++) {
        for (struct wait_queue_entry *e = part->entries; e < part->entries + part->entry_count; e++) {
            if (!link_is_linked(&e->link) || e->key == ready)
                continue;
            link_remove(&e->link);
            link_push_back(&e->key->entries, &e->link);
        }
    }
}

/* Returns false if the client needs a serving transaction. */
static bool retry_client(struct shard *shard, struct wait_queue_entry *entry) {
    const struct blocked_client *w = entry->part->client;
    enum retry_keys keys = keys_for_retry(shard, entry);
    if (keys == RETRY_KEYS_NONE)
        return false;
    bool has_enough_keys = keys == RETRY_KEYS_ALL || w->is_any_key;
    if (has_enough_keys)
        entry->seen = entry->key->events;
    if (!is_at_waker(shard, w, keys))
        shard->run->waker = (struct push_cause){};
    if (try_to_serve(shard, entry->part, keys == RETRY_KEYS_ALL ? NULL : &entry->name))
        return true;
    if (keys == RETRY_KEYS_ALL)
        requeue_on_other_keys(w, entry->key);
    return has_enough_keys;
}

/* Retries, in order, the clients that have not seen the key's last event, until the key is gone. */
static void retry_clients(struct shard *shard, struct wait_queue_key *key) {
    const struct wait_queue *queue = shard->wait_queue;
    bool may_be_lent = !queue->holds_locks && key_locks_is_locked(&shard->locks, key->hash);
    if (may_be_lent || (queue->leaves_ready && depends_on_order(shard, key))) {
        make_pending(shard, key, &(struct shard_set){});
        return;
    }
    if (queue->is_in_piece && key->shared_count != 0) {
        LINK_FOR_EACH (const struct wait_queue_entry, entry, &key->entries, link)
            make_pending(shard, key, &entry->part->client->owners);
        return;
    }
    for (struct link *node = first_entry(key), *next; node != &key->entries; node = next) {
        struct wait_queue_entry *entry = CONTAINER_OF(node, struct wait_queue_entry, link);
        const struct blocked_client *w = entry->part->client;
        next = next_entry(node);
        const struct entry *e = value_of(shard, key);
        if (!e && key->nokey_count == 0)
            return;
        if (entry->seen == key->events || blocked_client_is_done(w) ||
            (!w->wakes_on_delete && (!e || entry_type(e) != w->value_type)))
            continue;
        if (retry_client(shard, entry))
            continue;
        make_pending(shard, key, &w->owners);
        if (w->request.command->flags & CMD_WRITE)
            return; /* I2 */
    }
}

static void serve_key(struct wait_queue_key *key) {
    key->is_busy = true;
    retry_clients(key->owner, key);
    key->is_busy = false;
    wait_queue__drop_key(key->owner, key);
}

/* During DEBUG LOADAOF, ready keys are served only after loading ends. */
static void serve_all(struct shard *shard, bool holds_locks, uint16_t flags) {
    struct wait_queue *queue = shard->wait_queue;
    if (UNLIKELY(gate_is_loading(shard->server)))
        return;
    must(!queue->is_serving);
    queue->is_serving = true;
    queue->holds_locks = holds_locks;
    queue->leaves_ready = flags & REQUEST_LEAVES_READY;
    queue->is_in_piece = flags & REQUEST_IS_STREAMED;
    LINK_POP_EACH (struct wait_queue_key, key, &queue->ready, ready)
        serve_key(key);
    queue->is_serving = queue->leaves_ready = queue->is_in_piece = false;
}

void wait_queue_serve(struct shard *shard) {
    serve_all(shard, true, 0);
}

void wait_queue_serve_after(struct shard *shard, const struct request *cause) {
    serve_all(shard, true, cause->flags);
}

/* Moves the shard's ready and pending keys to the group's list. */
static void join_group(struct wait_queue *queue, struct wait_queue_group *group) {
    must(!queue->is_serving);
    queue->is_serving = queue->holds_locks = true;
    queue->group = group;
    queue->ready_count = 0;
    LINK_FOR_EACH_SAFE (struct wait_queue_key, key, &queue->pending, ready)
        wait_queue__mark_ready(key->owner, key);
    LINK_POP_EACH (struct wait_queue_key, key, &queue->ready, ready)
        wait_queue__mark_ready(key->owner, key);
}

/* A stable sort, in one pass for each bit that some rank has. */
static void sort_by_rank(struct link *keys) {
    unsigned bits = 0;
    LINK_FOR_EACH (const struct wait_queue_key, key, keys, ready)
        bits |= key->rank;
    for (; bits != 0; bits &= bits - 1) {
        struct link later;
        link_init_head(&later);
        LINK_FOR_EACH_SAFE (struct wait_queue_key, key, keys, ready) {
            if (!(key->rank & bits & -bits))
                continue;
            link_remove(&key->ready);
            link_push_back(&later, &key->ready);
        }
        link_move_all(keys, &later);
    }
}

/* Redis serves keys in the order in which they became ready, which decides between clients that share some of them. */
void wait_queue_serve_together(const struct server *server, const struct shard_set *shards) {
    if (UNLIKELY(gate_is_loading(server)))
        return;
    struct wait_queue_group group = {};
    link_init_head(&group.ready);
    SHARD_SET_FOR_EACH (i, shards) {
        group.engines[i] = &server->shards[i]->engine;
        join_group(server->shards[i]->wait_queue, &group);
    }
    sort_by_rank(&group.ready);
    LINK_POP_EACH (struct wait_queue_key, key, &group.ready, ready) {
        mem_use_heap(key->owner->engine.heap);
        serve_key(key);
    }
    SHARD_SET_FOR_EACH (i, shards) {
        server->shards[i]->wait_queue->group = NULL;
        server->shards[i]->wait_queue->is_serving = false;
    }
}

/* ---- replies ---- */

/* Makes the reply depend on `lsn` of one of the client's owners, and on the last writes there to the keys it has
 * read. */
static void add_source(struct shard *owner, struct blocked_client *w, uint64_t lsn) {
    if (!owner->has_lsns)
        return;
    uint64_t hashes[WAIT_QUEUE_HASHES];
    unsigned count = request_key_hashes(owner, &w->request, hashes, WAIT_QUEUE_HASHES);
    for (unsigned i = 0; i < count && i < WAIT_QUEUE_HASHES; i++)
        lsn = lsn_later(lsn, commit_read_lsn(owner, hashes[i]));
    for (unsigned i = 0; i < count && i < WAIT_QUEUE_HASHES; i++)
        commit_track_write(owner, hashes[i], lsn);
    if (count > WAIT_QUEUE_HASHES)
        commit_track_write_all(owner, lsn);
    DYNARRAY_PUSH(&w->sources, (struct reply_source){owner->index, commit_await(owner, &w->request, lsn)});
}

static void send_reply(struct shard *shard, struct blocked_client *w) {
    unsigned to = w->request.to.coordinator;
    w->served_by = shard->index;
    w->served.run = blocking_on_served;
    if (to == shard->index)
        blocking_on_served(shard, &w->served);
    else
        shard_send(shard, to, &w->served);
}

void wait_queue_send_replies(struct shard *shard, uint64_t lsn) {
    LINK_POP_EACH (struct blocked_client, w, &shard->wait_queue->served, served_link) {
        add_source(shard, w, lsn);
        send_reply(shard, w);
    }
}

void wait_queue_send_replies_together(struct shard *shard, const struct shard_set *shards,
                                      const uint64_t *lsns) {
    LINK_POP_EACH (struct blocked_client, w, &shard->wait_queue->served, served_link) {
        SHARD_SET_FOR_EACH (index, &w->owners) {
            if (!shard_set_has(shards, index))
                continue;
            struct shard *owner = shard->server->shards[index];
            add_source(owner, w, lsns[index]);
            if (owner == shard || !receipt_has_keys(owner->receipts))
                continue;
            if (w->request.to.coordinator == shard->index)
                receipt_hold_reply_now(owner, &w->request);
            else
                receipt_hold_reply(owner, &w->request);
        }
        send_reply(shard, w);
    }
}

void wait_queue_serve_standalone(struct shard *shard, const struct request *cause) {
    if (!wait_queue_is_due(shard->wait_queue) || gate_is_loading(shard->server))
        return;
    const struct request r = {.command = command_find_name(BYTES_LIT("ping")),
                              .to.coordinator = (uint16_t)shard->index};
    if (shard->has_lsns)
        commit_begin(shard, &r);
    serve_all(shard, cause != NULL, cause != NULL ? cause->flags : 0);
    wait_queue_send_replies(shard, shard->has_lsns ? commit_end(shard, &r) : 0);
}

void wait_queue_serve_before(struct shard *shard, const struct request *r) {
    uint64_t hashes[WAIT_QUEUE_HASHES];
    unsigned count = request_key_hashes(shard, r, hashes, WAIT_QUEUE_HASHES);
    bool uses_any = count > WAIT_QUEUE_HASHES || r->command->scope == SCOPE_ALL;
    LINK_FOR_EACH_SAFE (struct wait_queue_key, key, &shard->wait_queue->pending, ready) {
        bool is_used = uses_any;
        for (unsigned i = 0; !is_used && i < count; i++)
            is_used = hashes[i] == key->hash;
        if (is_used)
            wait_queue__mark_ready(shard, key);
    }
    wait_queue_serve_standalone(shard, &(struct request){});
}

void wait_queue_on_cancel(struct shard *shard, struct message *message) {
    struct blocked_client_part *part = CONTAINER_OF(message, struct blocked_client_part, cancel);
    wait_queue__dequeue(shard, part);
    part->cancel.run = blocking_on_part_returned;
    shard_send(shard, part->client->request.to.coordinator, &part->cancel);
}

/* ---- cluster mode ---- */

static void redirect_if_not_served(struct shard *shard, struct blocked_client_part *part) {
    struct blocked_client *w = part->client;
    if (slot_check_may_stay_blocked(shard, &w->request, NULL) || !blocked_client_claim(w))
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
