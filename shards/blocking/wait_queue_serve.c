/* wait_queue_serve.c: running the commands that waited, in the step in which their key became ready.
 *
 *   I1  a waiter is run by this shard only between a claim and its finish or release.
 *   I2  of those who compete for elements (all but XREAD) nobody is served past one whose run is under way elsewhere
 *       (is_told): the key is *held* until that run is over, then those behind are looked at.
 *   I3  what a waiter writes stands in the log right behind what woke it, in the same frame.
 *   I4  if that frame has kept its place since before others ran (a parked request, a share of a transaction), I3
 *       would put the waiter in front of those others. That is right for the ready key, which they could not touch,
 *       but not for other keys: a command that needs more than the ready key (BLMOVE) then takes a place of its own,
 *       at the end.
 *
 * Redis looks at every client that waits for a key whenever the key changes; so do we for streams, whose readers do
 * not compete. For the others the walk ends when the key is gone. Cost: a push onto a key that nobody waits for, one
 * lookup in a small table, if anybody waits at all; a wake, the command itself. */
#include "core/base/mem.h"
#include "core/exec/lent.h"
#include "shards/blocking/blocked_client.h"
#include "shards/blocking/blocking.h"
#include "shards/blocking/wait_queue.h"
#include "shards/blocking/wait_queue_internal.h"
#include "shards/durability/aof.h"
#include "shards/durability/write_check.h"
#include "shards/request/client_pause.h"
#include "shards/request/request_keys.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/injected_bugs.h"
#include "shards/runtime/server.h"
#include "shards/stats/stats.h"

enum { WAIT_QUEUE_HASHES = 64 };

/* May the command still run? False: the reply to it is in w->reply. */
static bool admit(struct shard *shard, struct blocked_client *w) {
    struct buf error;
    buf_init(&error);
    if (write_check(shard, w->request.command->flags, &error))
        return true;
    struct resp_out reply;
    resp_out_init(&reply, &w->reply, w->request.proto);
    resp_error(&reply, buf_bytes(&error));
    stats_record_rejected(shard, w->request.command, buf_bytes(&error));
    buf_deinit(&error);
    return false;
}

/* Runs the claimed waiter's command here, over its keys as they are or over one of them alone; the reply is in
 * w->reply. False: it could not be served. */
static bool run_waiter(struct shard *shard, struct blocked_client *w, const struct bytes *alone) {
    const struct request *r = &w->request;
    struct lent_set veil = {.only_key = alone};
    struct resp_out reply;
    resp_out_init(&reply, &w->reply, r->proto);
    struct exec x = shard_exec(shard, r, &reply);
    x.is_lazy_expiry_paused = !key_locks_is_empty(&shard->locks) || shard->pause->until_ms != 0;
    x.block_deadline_ms = w->deadline_ms;
    x.is_block_retry = true;
    x.lent = alone ? &veil : NULL;
    const struct request *outer = shard->current;
    shard->current = r;
    uint64_t begun = cycles_now();
    shard->is_retry = true;
    exec_run(&x);
    shard->is_retry = false;
    if (!x.is_waiting)
        stats_record(shard, r, &reply, cycles_now() - begun, true);
    else
        w->retry_at_ms = x.block_retry_at_ms;
    shard->current = outer;
    return !x.is_waiting;
}

static void tell_coordinator(struct shard *shard, struct blocked_client_part *part) {
    part->is_told = true;
    part->ready.run = blocking_on_ready;
    shard_send(shard, part->waiter->request.to.coordinator, &part->ready);
}

/* A claimed waiter has been run; its places are given up if it was served. */
static void settle(struct shard *shard, struct blocked_client_part *part, bool is_served) {
    struct blocked_client *w = part->waiter;
    if (is_served) {
        wait_queue__dequeue(shard, part);
        blocked_client_finish(w);
        link_push_back(&shard->wait_queue->served, &w->served_link);
    } else if (blocked_client_release(w) && !part->is_told) {
        tell_coordinator(shard, part);
    }
}

static void try_to_serve(struct shard *shard, struct blocked_client_part *part, const struct bytes *alone) {
    if (blocked_client_claim(part->waiter)) /* I1 */
        settle(shard, part, !admit(shard, part->waiter) || run_waiter(shard, part->waiter, alone));
}

/* The value under the key, or NULL. */
static const struct entry *value_of(const struct shard *shard, const struct wait_queue_key *key) {
    const struct keyspace *ks = engine_find_db(&shard->engine, key->db);
    const struct entry *e =
        ks ? keyspace_find(ks, bytes_of(key->name, key->name_bytes), key->node.hash) : NULL;
    return e && !entry_is_expired(e, shard->engine.now_ms) ? e : NULL;
}

/* Are all keys of the command but this one, which is, free to be used now? */
static bool has_free_keys(const struct shard *shard, const struct blocked_client *w,
                          const struct wait_queue_key *key) {
    if (key_locks_is_empty(&shard->locks))
        return true;
    uint64_t hashes[WAIT_QUEUE_HASHES];
    unsigned count = request_key_hashes(shard, &w->request, hashes, WAIT_QUEUE_HASHES);
    if (count > WAIT_QUEUE_HASHES)
        return false;
    for (unsigned i = 0; i < count; i++)
        if (hashes[i] != key->node.hash && key_locks_is_locked(&shard->locks, hashes[i]))
            return false;
    return true;
}

/* The part will be run when its keys, or the one key `alone`, are free. */
static void run_later(struct shard *shard, struct blocked_client_part *part,
                      const struct wait_queue_entry *alone) {
    part->is_told = true;
    part->alone = alone;
    link_push_back(&shard->wait_queue->to_queue, &part->link);
}

/* Begins the waiter's next run, here and now if possible. False: it will be run later. */
static bool wake(struct shard *shard, const struct wait_queue_entry *ticket) {
    struct blocked_client_part *part = ticket->part;
    struct blocked_client *w = part->waiter;
    if (part->is_told)
        return false;
    if (w->mode == BLOCKED_CLIENT_TXN) {
        tell_coordinator(shard, part);
        return false;
    }
    if (!shard->wait_queue->is_in_hand && key_locks_is_locked(&shard->locks, ticket->hash)) {
        run_later(shard, part, w->mode == BLOCKED_CLIENT_PER_KEY ? ticket : NULL);
        return false;
    }
    bool has_all = w->mode == BLOCKED_CLIENT_SINGLE_SHARD && has_free_keys(shard, w, ticket->key) &&
                   (w->is_any || !shard->wait_queue->has_place); /* I4 */
    if (!has_all && !w->is_any) {
        run_later(shard, part, NULL);
        return false;
    }
    try_to_serve(shard, part, has_all ? NULL : &ticket->name);
    return true;
}

static struct link *first_ticket(const struct wait_queue_key *key) {
    return INJECTED(LAST_FIRST) ? key->tickets.prev : key->tickets.next;
}

static struct link *next_ticket(const struct link *node) {
    return INJECTED(LAST_FIRST) ? node->prev : node->next;
}

/* Offers the key to all who wait for it and have not looked at its last event, in order, until it is gone. */
static void serve_key(struct shard *shard, struct wait_queue_key *key) {
    key->is_held = false;
    for (struct link *node = first_ticket(key), *next; node != &key->tickets; node = next) {
        struct wait_queue_entry *ticket = CONTAINER_OF(node, struct wait_queue_entry, link);
        const struct blocked_client *w = ticket->part->waiter;
        next = next_ticket(node);
        const struct entry *e = value_of(shard, key);
        if (!e && !shard->wait_queue->is_in_hand && key_locks_is_locked(&shard->locks, key->node.hash))
            key->is_held = true; /* perhaps it is only lent away: it is looked at again when it comes home */
        if (!e && key->nokey_count == 0)
            return;
        if (ticket->seen == key->events || blocked_client_is_done(w) ||
            (!w->needs_all_keys && (!e || entry_type(e) != w->value_type)))
            continue;
        ticket->seen = key->events;
        if (!wake(shard, ticket) && (w->value_type != VALUE_STREAM || w->needs_all_keys)) {
            key->is_held = true; /* I2 */
            return;
        }
    }
}

static void serve_all(struct shard *shard, bool is_in_hand, bool has_place) {
    struct wait_queue *waiters = shard->wait_queue;
    must(!waiters->is_serving);
    waiters->is_serving = true;
    waiters->is_in_hand = is_in_hand;
    waiters->has_place = has_place;
    struct link *node;
    while ((node = link_pop_front(&waiters->ready)) != NULL) {
        struct wait_queue_key *key = CONTAINER_OF(node, struct wait_queue_key, ready);
        key->is_busy = true;
        serve_key(shard, key);
        key->is_busy = false;
        wait_queue__drop_key(shard, key);
    }
    waiters->is_serving = false;
}

/* DEBUG LOADAOF: the keys are looked at when all of them are there again. */
static bool is_loading(const struct shard *shard) {
    return atomic_load_explicit(&shard->server->is_loading, memory_order_relaxed);
}

void wait_queue_serve(struct shard *shard, bool has_place) {
    if (LIKELY(!is_loading(shard)))
        serve_all(shard, true, has_place);
}

/* ---- answering ---- */

/* What a waiter has written stands in the frame `lsn`; what it has only seen may stand in earlier ones. */
static void note_in_log(struct shard *shard, struct blocked_client *w) {
    uint64_t hashes[WAIT_QUEUE_HASHES];
    unsigned count = request_key_hashes(shard, &w->request, hashes, WAIT_QUEUE_HASHES);
    for (unsigned i = 0; i < count && i < WAIT_QUEUE_HASHES; i++) {
        uint64_t seen = aof_read_lsn(shard, hashes[i]);
        if (seen > w->lsn)
            w->lsn = seen;
    }
    for (unsigned i = 0; i < count && i < WAIT_QUEUE_HASHES && w->lsn; i++)
        aof_track_write(shard, hashes[i], w->lsn);
    if (w->lsn)
        aof_request_commit_notice(shard, w->request.to.coordinator);
}

static void lock_ready(struct shard *shard, struct lock_waiter *waiter);

/* Keys of the part's command are lent away: it takes a place behind those who have them. */
static void enter_queues(struct shard *shard, struct blocked_client_part *part) {
    struct request *r = &part->waiter->request;
    uint64_t few[WAIT_QUEUE_HASHES];
    uint64_t *hashes = few;
    unsigned count = 1;
    if (part->alone)
        few[0] = part->alone->hash;
    else
        count = request_key_hashes(shard, r, few, WAIT_QUEUE_HASHES);
    if (count > WAIT_QUEUE_HASHES) {
        hashes = mem_alloc(count * sizeof *hashes);
        request_key_hashes(shard, r, hashes, count);
    }
    part->aof_slot = aof_reserve_slot(shard, r);
    part->is_queued = true;
    part->locked.on_ready = lock_ready;
    key_locks_enter(&shard->locks, &part->locked, hashes, count, shard->engine.now_ms);
    if (hashes != few)
        mem_free(hashes);
}

void wait_queue_send_replies(struct shard *shard, uint64_t lsn) {
    struct wait_queue *waiters = shard->wait_queue;
    struct link *node;
    while ((node = link_pop_front(&waiters->served)) != NULL) {
        struct blocked_client *w = CONTAINER_OF(node, struct blocked_client, served_link);
        unsigned to = w->request.to.coordinator;
        w->served_by = shard->index;
        w->lsn = lsn;
        if (aof_holds_replies(shard))
            note_in_log(shard, w);
        w->served.run = blocking_on_served;
        if (to == shard->index)
            blocking_on_served(shard, &w->served);
        else
            shard_send(shard, to, &w->served);
    }
    while ((node = link_pop_front(&waiters->to_queue)) != NULL)
        enter_queues(shard, CONTAINER_OF(node, struct blocked_client_part, link));
}

static void go_home(struct shard *shard, struct blocked_client_part *part) {
    part->forget.run = blocking_on_part_returned;
    shard_send(shard, part->waiter->request.to.coordinator, &part->forget);
}

/* The keys are free: runs the command if its client still waits, and then those who were kept waiting behind it. */
static void lock_ready(struct shard *shard, struct lock_waiter *waiter) {
    struct blocked_client_part *part = CONTAINER_OF(waiter, struct blocked_client_part, locked);
    struct blocked_client *w = part->waiter;
    struct request r = w->request;
    bool is_claimed = blocked_client_claim(w); /* I1 */
    bool is_refused =
        is_claimed && !admit(shard, w); /* it may evict keys, which must not stand in our place of the log */
    r.aof_slot = part->aof_slot;
    if (shard->aof)
        aof_begin(shard, &r);
    wait_queue__end_retry(shard, part);
    if (is_claimed)
        settle(shard, part, is_refused || run_waiter(shard, w, part->alone ? &part->alone->name : NULL));
    if (wait_queue_is_due(shard->wait_queue))
        wait_queue_serve(shard, r.aof_slot != NULL);
    uint64_t lsn = shard->aof ? aof_end(shard, &r) : 0;
    key_locks_leave(&shard->locks, waiter);
    part->is_queued = false;
    bool is_forgotten = part->is_forgotten;
    wait_queue_send_replies(shard, lsn); /* the waiter may be gone now, but not one that was forgotten */
    if (is_forgotten)
        go_home(shard, part);
}

void wait_queue_serve_standalone(struct shard *shard, bool is_in_hand) {
    if (!wait_queue_is_due(shard->wait_queue) || is_loading(shard))
        return;
    const struct request r = {.command = command_get(COMMAND_PING), .to.coordinator = (uint16_t)shard->index};
    if (shard->aof)
        aof_begin(shard, &r);
    serve_all(shard, is_in_hand, false);
    wait_queue_send_replies(shard, shard->aof ? aof_end(shard, &r) : 0);
}

void wait_queue_on_cancel(struct shard *shard, struct message *message) {
    struct blocked_client_part *part = CONTAINER_OF(message, struct blocked_client_part, forget);
    wait_queue__end_retry(shard, part);
    wait_queue__dequeue(shard, part);
    if (part->is_queued)
        part->is_forgotten = true;
    else
        go_home(shard, part);
    wait_queue_serve_standalone(shard, false);
}
