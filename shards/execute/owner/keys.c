/* keys.c: locks, then fetches.
 *
 * Compressed values need no fetch, but the replies of many clients could hold them all in their plain form. So a
 * request that expands much is charged for that. With a flash tier its fetch has that charge, and otherwise a
 * reservation.
 *
 * With a flash tier some key is nearly always locked, so these rules differ from those of a server without one:
 *
 * - Lazy expiry goes on while only reads wait, because they have no place in the logs.
 * - Under a volatile policy, locked keys do not count as evictable, or the server could grow without limit.
 * - A script that may use undeclared keys waits only for its declared ones, and not for the shard lock.
 * - A push that wakes a blocked BLMOVE takes the shard lock if it must wait, so that the move follows it directly.
 * - The requests behind a read run one slice at a time, because a whole pipeline can arrive during the read.
 * - A single shard uses a global transaction where several would.
 *
 * A request that still waits for a lock has fetched nothing, so its values may spill. A queue of writers can then want
 * more than the RAM. Compressed values are not charged in advance for the keys that a script does not declare, nor for
 * a primary's writes, which have no replies. */
#include "shards/execute/owner/keys.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/exec/cold.h"
#include "core/exec/lent.h"
#include "shards/execute/blocking/wait_queue_values.h"
#include "shards/request/inflight/fanout.h"
#include "shards/request/inflight/multi_batch.h"
#include "shards/request/waiting/cold_budget.h"
#include "shards/runtime/server.h"
#include "shards/runtime/shard.h"
#include "shards/storage/flash/tier_fetch.h"
#include "shards/storage/flash/tier_wanted.h"

/* ---- reservations ---- */

/* A guess at a borrower's first value, and too large for a shard's allowance. */
enum { KEYS_RESERVED_BYTES = 256 << 10 };

struct keys_reservation {
    struct cold_charge charge;
    void (*on_reserved)(void *ctx); /* NULL: `ctx` is a claim, which `message` continues */
    void *ctx;
    struct message message;
};

static void keys_on_fetched(struct shard *shard, struct key_claim *claim) {
    claim->is_ready = true;
    claim->on_ready(shard, claim);
}

static void keys_resume_claim(struct shard *shard, struct message *message) {
    keys_on_fetched(shard, CONTAINER_OF(message, struct keys_reservation, message)->ctx);
    key_locks_run_ready(shard, &shard->locks);
}

/* A claim never continues at once. Its charge would return before the next request asks, although its reply is only
 * charged at the end of the iteration. */
static void keys_on_reserved(struct shard *shard, struct cold_charge *charge) {
    struct keys_reservation *reservation = CONTAINER_OF(charge, struct keys_reservation, charge);
    cold_budget_note_ready(shard, charge, charge->bytes);
    if (reservation->on_reserved != NULL)
        reservation->on_reserved(reservation->ctx);
    else
        shard_send(shard, shard->index, &reservation->message);
}

struct keys_reservation *keys_reserve(struct shard *shard, struct claim_group *group,
                                      void (*on_reserved)(void *ctx), void *ctx) {
    struct keys_reservation *reservation = mem_alloc_uncounted(sizeof *reservation);
    *reservation = (struct keys_reservation){.charge = {.bytes = KEYS_RESERVED_BYTES,
                                                        .shard_count = 1,
                                                        .group = group,
                                                        .on_granted = keys_on_reserved},
                                             .on_reserved = on_reserved,
                                             .ctx = ctx};
    (void)cold_budget_ask(shard, &reservation->charge);
    return reservation;
}

/* Charges a claim for its compressed values. */
static void keys_reserve_for_claim(struct shard *shard, struct key_claim *claim, size_t bytes) {
    struct keys_reservation *reservation = claim->reservation = mem_alloc_uncounted(sizeof *reservation);
    *reservation = (struct keys_reservation){
        .charge = key_claim_charge(claim), .ctx = claim, .message.run = keys_resume_claim};
    reservation->charge.bytes = bytes;
    reservation->charge.on_granted = keys_on_reserved;
    dcheck(!reservation->charge.may_be_refused);
    (void)cold_budget_ask(shard, &reservation->charge);
}

void keys_end_reservation(struct shard *shard, struct keys_reservation *reservation) {
    if (LIKELY(reservation == NULL))
        return;
    cold_budget_release(shard, &reservation->charge, false);
    mem_free(reservation);
}

/* ---- compressed values ---- */

static bool keys_add_expanded(const struct entry *e, void *bytes) {
    *(size_t *)bytes += cold_expanded_bytes(e);
    return false;
}

/* True if a request must be charged, when each of `shard_count` shards expands this much for it. */
static inline bool keys_expand_much(const struct shard *shard, size_t bytes, unsigned shard_count) {
    return bytes * shard_count > shard->engine.compressor->uncharged_bytes;
}

/* Replies to a primary are dropped. A split read that has been searched need not be searched again when it runs. */
ATTR_NOINLINE static enum keys_need keys_search_expanded(const struct shard *shard, const struct request *r) {
    size_t bytes = 0;
    if (r->flags & REQUEST_FROM_PRIMARY)
        return KEYS_NEED_NO_WAIT;
    (void)key_claim_search_request(shard, r, keys_add_expanded, &bytes);
    if (bytes != 0)
        return keys_expand_much(shard, bytes, r->to.fanout != NULL ? r->to.fanout->part_count : 1)
                   ? KEYS_NEED_WAIT
                   : KEYS_NEED_NO_WAIT;
    bool is_split_read = r->command->scope == SCOPE_SPLIT && (r->command->flags & CMD_READONLY);
    return is_split_read && shard->tier == NULL ? KEYS_NEED_NOTHING : KEYS_NEED_NO_WAIT;
}

/* Most requests have too few keys to expand much, whatever their values. */
ATTR_HOT_INLINE bool keys_may_need_charge(const struct shard *shard, const struct request *r) {
    size_t largest = shard->engine.compressor->largest_bytes;
    if (LIKELY(r->command->scope == SCOPE_KEY && r->hash != 0)) {
        if (LIKELY(!keys_expand_much(shard, largest, 1)))
            return false;
        const struct keyspace *ks = engine_find_db(&shard->engine, r->db);
        const struct entry *e = ks != NULL ? keyspace_peek_next(ks, r->argv[1], r->hash) : NULL;
        return e != NULL && keys_expand_much(shard, cold_expanded_bytes(e), 1);
    }
    size_t key_count = r->multi != NULL ? r->multi->keys.count : (size_t)r->argc - 1;
    return keys_expand_much(shard, key_count * largest,
                            r->to.fanout != NULL ? shard->server->shard_count : 1);
}

/* What a claim is charged for its compressed values. A borrower expands its values one by one, on its own shard. */
static size_t keys_expanded_bytes(const struct shard *shard, const struct key_claim *claim) {
    size_t bytes = 0, largest = shard->engine.compressor->largest_bytes;
    if (largest == 0 ||
        (claim->lent != NULL && !keys_expand_much(shard, largest * claim->lent_count, claim->lender_count)) ||
        (claim->request->flags & REQUEST_FROM_PRIMARY) ||
        (claim->group != NULL && claim->group->unfinished == NULL))
        return 0;
    key_claim_search(shard, claim, keys_add_expanded, &bytes);
    return bytes != 0 && keys_expand_much(shard, bytes, key_claim_charge(claim).shard_count)
               ? MIN_OF(bytes, cold_budget_command_bytes_max(shard))
               : 0;
}

/* ---- requests and claims ---- */

ATTR_LINK_INLINE enum keys_need keys_find_need(struct shard *shard, const struct request *r) {
    if (LIKELY(!shard->engine.may_have_stubs))
        return KEYS_NEED_NO_WAIT;
    if (shard->tier != NULL &&
        UNLIKELY(tier_fetch_is_needed(shard, r) || wait_queue_lacks_values(shard, r, WAIT_QUEUE_OF_WOKEN)))
        return KEYS_NEED_WAIT;
    return UNLIKELY(keys_may_need_charge(shard, r)) ? keys_search_expanded(shard, r) : KEYS_NEED_NO_WAIT;
}

ATTR_LINK_INLINE bool keys_would_block(const struct shard *shard, int db, struct bytes name) {
    return UNLIKELY(shard->tier != NULL) && tier_fetch_would_block(shard, shard->run->request, db, name);
}

ATTR_LINK_INLINE bool keys_lack_room(const struct exec *x) {
    struct shard *shard = x->host;
    if (LIKELY(shard->tier == NULL) || exec_is_replay(x))
        return false;
    if (x->engines == NULL && x->lent == NULL)
        return tier_fetch_refuses_writes(shard, shard->run->request);
    bool lacks_room = false;
    for (unsigned i = 0; x->engines != NULL && i < shard->server->shard_count; i++)
        lacks_room |=
            x->engines[i] != NULL && tier_fetch_refuses_writes(shard->server->shards[i], shard->run->request);
    for (unsigned i = 0; x->lent != NULL && i < x->lent->key_count; i++)
        lacks_room |= x->lent->keys[i].read_error == REPLY_ERR_OOM;
    return lacks_room;
}

ATTR_LINK_INLINE size_t keys_promoted_bytes_max(const struct shard *shard) {
    return UNLIKELY(shard->tier != NULL) ? cold_budget_command_bytes_max(shard) : 0;
}

/* Returns false if the claim must wait for its cold values. */
ATTR_NOINLINE static bool keys_ask_for_values(struct shard *shard, struct key_claim *claim) {
    size_t bytes = keys_expanded_bytes(shard, claim);
    if (shard->tier != NULL)
        claim->fetch = tier_fetch_begin(shard, claim, bytes, keys_on_fetched);
    else if (bytes != 0)
        keys_reserve_for_claim(shard, claim, bytes);
    return claim->fetch == NULL && claim->reservation == NULL;
}

ATTR_LINK_INLINE void keys_fetch(struct shard *shard, struct key_claim *claim) {
    if (LIKELY(!shard->engine.may_have_stubs) || keys_ask_for_values(shard, claim))
        keys_on_fetched(shard, claim);
}

static void keys_on_locked(struct shard *shard, struct lock_waiter *waiter) {
    struct key_claim *claim = CONTAINER_OF(waiter, struct key_claim, waiter);
    if (UNLIKELY(shard->tier != NULL) && waiter->is_shard_lock)
        tier_wanted_begin(shard, claim->request);
    keys_fetch(shard, claim);
}

void keys_acquire(struct shard *shard, struct key_claim *claim, const uint64_t *hashes, unsigned count) {
    claim->waiter.on_ready = keys_on_locked;
    claim->waiter.prepares_keys = true;
    claim->fetch = NULL;
    claim->reservation = NULL;
    claim->is_ready = false;
    key_locks_enter(&shard->locks, &claim->waiter, hashes, count, shard->host.now_ms);
}

ATTR_LINK_INLINE void keys_end_fetch(struct shard *shard, struct key_claim *claim) {
    dcheck(claim->is_ready);
    if (UNLIKELY(claim->fetch != NULL))
        tier_fetch_end(shard, claim->fetch);
    keys_end_reservation(shard, claim->reservation);
}

void keys_forget_client(struct key_claim *claim) {
    claim->is_answered = true;
    if (claim->fetch != NULL)
        tier_fetch_forget_client(claim->fetch);
    if (claim->reservation != NULL)
        cold_budget_forget_reader(&claim->reservation->charge);
}

void keys_release(struct shard *shard, struct key_claim *claim) {
    keys_end_fetch(shard, claim);
    if (UNLIKELY(shard->tier != NULL) && claim->waiter.is_shard_lock)
        tier_wanted_end(shard);
    key_locks_leave(&shard->locks, &claim->waiter);
}
