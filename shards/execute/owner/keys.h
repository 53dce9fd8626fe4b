/* keys.h: the one way in which a request that cannot run at once gets its keys.
 *
 * That takes two steps, and either may wait. First the request gets the locks (key_locks.h), which keep its place in
 * the serial order. Then the cold values among its keys are fetched from flash, all at the same time, once the budget
 * has room for them and for the compressed ones (cold_budget.h). Which values these are is known only after the first
 * step, because an older request may rename a key or swap two databases.
 *
 * A waiting command (lock_wait.h), an owner that lends keys (txn_lend.h) and a global transaction (txn_global.h) all
 * come here. The caller holds the shard's baton. */
#pragma once

#include "shards/request/inflight/key_claim.h"

struct exec;

enum keys_need {
    KEYS_NEED_NO_WAIT, /* any cold values can be expanded when the request runs */
    KEYS_NEED_WAIT,    /* the request must come here for its values, even if none of its keys is locked */
    KEYS_NEED_NOTHING, /* it only reads, and all its values are known to be plain */
};

/* What a request needs for its cold values, if it is to run now. */
enum keys_need keys_find_need(struct shard *shard, const struct request *request);

/* True if a command of the running request would block the thread if it opened this key now. */
bool keys_would_block(const struct shard *shard, int db, struct bytes name);

/* Call when the handler of an EXEC or script begins. True if there is no room for the cold values that it may change.
 * None of its writes may run then, so that it does not fail half-way. */
bool keys_lack_room(const struct exec *x);

/* By how much an EXEC or script may exceed maxmemory, because the values that it has brought into RAM may double. */
size_t keys_promoted_bytes_max(const struct shard *shard);

/* Requests the locks with these hashes, or the shard lock if `count` is 0. Set the claim's `request` and on_ready
 * first. Borrows the claim until keys_release. on_ready is called from a later key_locks_run_ready at the earliest. */
void keys_acquire(struct shard *shard, struct key_claim *claim, const uint64_t *hashes, unsigned count);

/* Releases the locks of a ready claim, and frees what was fetched. key_locks_run_ready must follow. */
void keys_release(struct shard *shard, struct key_claim *claim);

/* Call before a request is answered while its claim still waits, because the connection may then be freed. */
void keys_forget_client(struct key_claim *claim);

/* Like keys_acquire and keys_release, for a new claim whose keys the request has locked through another one. That must
 * last until on_ready, which may be called at once. */
void keys_fetch(struct shard *shard, struct key_claim *claim);
void keys_end_fetch(struct shard *shard, struct key_claim *claim);

struct keys_reservation;

/* Waits until an open-ended group has memory for values, so that its claims are not refused. The request must have no
 * locks meanwhile. Calls on_reserved, at once or from the event loop. Gives the reservation, which borrows the
 * group. */
struct keys_reservation *keys_reserve(struct shard *shard, struct claim_group *group,
                                      void (*on_reserved)(void *ctx), void *ctx);

/* Takes a reservation, or NULL, on the same shard. */
void keys_end_reservation(struct shard *shard, struct keys_reservation *reservation);
