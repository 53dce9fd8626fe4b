/* keys.c: locks, then fetches. */
#include "shards/execute/txn/keys.h"

#include "core/base/mem.h"
#include "core/exec/lent.h"
#include "shards/execute/blocking/wait_queue_values.h"
#include "shards/request/waiting/cold_budget.h"
#include "shards/runtime/server.h"
#include "shards/runtime/shard.h"
#include "shards/storage/flash/tier_fetch.h"
#include "shards/storage/flash/tier_wanted.h"

ATTR_LINK_INLINE bool keys_need_fetch(struct shard *shard, const struct request *r) {
    return shard->tier != NULL &&
           UNLIKELY(tier_fetch_is_needed(shard, r) || wait_queue_lacks_values(shard, r, WAIT_QUEUE_OF_WOKEN));
}

ATTR_LINK_INLINE bool keys_would_block(const struct shard *shard, int db, struct bytes name) {
    return UNLIKELY(shard->tier != NULL) && tier_fetch_would_block(shard, shard->current, db, name);
}

ATTR_LINK_INLINE bool keys_lack_room(const struct exec *x) {
    struct shard *shard = x->host;
    if (LIKELY(shard->tier == NULL) || exec_is_replay(x))
        return false;
    if (x->engines == NULL && x->lent == NULL)
        return tier_fetch_refuses_writes(shard, shard->current);
    bool lacks_room = false;
    for (unsigned i = 0; x->engines != NULL && i < shard->server->shard_count; i++)
        lacks_room |= tier_fetch_refuses_writes(shard->server->shards[i], shard->current);
    for (unsigned i = 0; x->lent != NULL && i < x->lent->key_count; i++)
        lacks_room |= x->lent->keys[i].read_error == REPLY_ERR_OOM;
    return lacks_room;
}

ATTR_LINK_INLINE size_t keys_overdraft_bytes(const struct shard *shard) {
    return UNLIKELY(shard->tier != NULL) ? cold_budget_command_bytes_max(shard) : 0;
}

static void keys_on_fetched(struct shard *shard, struct key_claim *claim) {
    claim->is_ready = true;
    claim->on_ready(shard, claim);
}

ATTR_LINK_INLINE void keys_fetch(struct shard *shard, struct key_claim *claim) {
    if (UNLIKELY(shard->tier != NULL))
        claim->fetch = tier_fetch_begin(shard, claim, keys_on_fetched);
    if (LIKELY(claim->fetch == NULL))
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
    claim->is_ready = false;
    key_locks_enter(&shard->locks, &claim->waiter, hashes, count, shard->host.now_ms);
}

ATTR_LINK_INLINE void keys_end_fetch(struct shard *shard, struct key_claim *claim) {
    dcheck(claim->is_ready);
    if (UNLIKELY(claim->fetch != NULL))
        tier_fetch_end(shard, claim->fetch);
}

void keys_forget_client(struct key_claim *claim) {
    claim->is_answered = true;
    if (claim->fetch != NULL)
        tier_fetch_forget_client(claim->fetch);
}

void keys_release(struct shard *shard, struct key_claim *claim) {
    keys_end_fetch(shard, claim);
    if (UNLIKELY(shard->tier != NULL) && claim->waiter.is_shard_lock)
        tier_wanted_end(shard);
    key_locks_leave(&shard->locks, &claim->waiter);
}

/* A guess at the first value, and too large for a shard's allowance. */
enum { KEYS_RESERVED_BYTES = 256 << 10 };

struct keys_reservation {
    struct cold_charge charge;
    void (*on_reserved)(void *ctx);
    void *ctx;
};

static void keys_on_reserved(struct shard *shard, struct cold_charge *charge) {
    struct keys_reservation *reservation = CONTAINER_OF(charge, struct keys_reservation, charge);
    cold_budget_note_ready(shard, charge, charge->bytes);
    reservation->on_reserved(reservation->ctx);
}

struct keys_reservation *keys_reserve(struct shard *shard, struct claim_group *group,
                                      void (*on_reserved)(void *ctx), void *ctx) {
    struct keys_reservation *reservation = mem_alloc(sizeof *reservation);
    *reservation = (struct keys_reservation){
        {.bytes = KEYS_RESERVED_BYTES, .shard_count = 1, .group = group, .on_granted = keys_on_reserved},
        on_reserved,
        ctx};
    (void)cold_budget_ask(shard, &reservation->charge);
    return reservation;
}

void keys_end_reservation(struct shard *shard, struct keys_reservation *reservation) {
    if (LIKELY(reservation == NULL))
        return;
    cold_budget_release(shard, &reservation->charge, false);
    mem_free(reservation);
}
