/* lock_wait.h: requests that wait for keys locked by a transaction or a long command.
 *
 * Such a request is copied (deferred.h), joins the queues of its keys (key_locks.h), and runs and replies when it has
 * their locks.
 *
 * A waiting write reserves its place in the AOF and the replication log on arrival (effect_reservation.h). That delays
 * the replies to all later writes of the shard, which is too costly behind a long command. So a
 * write with TRAIT_WAITS_UNORDERED waits *unordered*: it takes its place only when it gets its lock, as if it arrived
 * then. That is possible because its connection routes nothing more until it has run. If it cannot take a place then,
 * it is retried (txn_retry.h). Within a short pipeline, it keeps its place like any other write.
 *
 * The caller holds the shard's baton. */
#pragma once

#include "core/base/bytes.h"
#include "shards/runtime/key_locks.h"
#include "shards/runtime/request.h"

struct deferred;
struct effect_reservation;

/* True if the request may take a later place: a write that would wait unordered, or a read that may restart. */
static inline bool lock_wait_is_unordered(const struct request *r) {
    return command_has(r->command, TRAIT_WAITS_UNORDERED) &&
           !(r->flags & (REQUEST_FROM_PRIMARY | REQUEST_KEEPS_PLACE));
}

/* The older waiters that the request may pass if it waits for the shard lock. Only a read without keys, such as SCAN,
 * passes any. */
static inline enum lock_passing lock_wait_passing(const struct request *r) {
    bool is_keyless = r->command->scope == SCOPE_ALL || r->command->scope == SCOPE_CONN;
    return is_keyless && (r->command->flags & CMD_READONLY) ? LOCK_PASS_TO_LIST : LOCK_PASS_NONE;
}

/* True if the request may use undeclared keys, and must therefore wait for all older requests and hold up all newer
 * ones. `has_to_wait`: it cannot run at once in any case.
 *
 * The first attempt of a script (txn_retry.h) runs at once if its declared keys are unlocked, and is retried if it
 * turns out to need another lock. Under the shard lock it would recall every loan of the shard (loan.h). With a flash
 * tier, some request nearly always waits for the disk, so there the attempt waits for its declared keys only. So does
 * one that waits for memory to expand its values. */
bool lock_wait_needs_shard_lock(struct shard *shard, const struct request *request, bool has_to_wait);

/* Copies the request, and runs it and replies once it has its keys (keys.h). While a script is busy, rejects it instead
 * if lock_wait_may_refuse. */
void lock_wait_begin(struct shard *shard, const struct request *request);

/* Like lock_wait_begin, but takes a copy that the caller has made, and never rejects it at once. The keys need
 * not be locked. With deferred->conditions, the request keeps its locks until these are met. */
void lock_wait_enter(struct shard *shard, struct deferred *deferred);

/* Calls lock_wait_enter on shard `owner`, as a part of this iteration's ordered multicast (outbox.h). Takes the
 * request when the outbox is pushed. */
void lock_wait_send(struct shard *shard, unsigned owner, struct deferred *deferred, unsigned part);

/* Reports that one of deferred->conditions is met, also before lock_wait_enter. Only from a message handler. */
void lock_wait_meet_condition(struct shard *shard, struct deferred *deferred);

/* True if the owner may reject this request with -BUSY. These must wait instead: parts of multi-shard commands other
 * than read-only fan-outs; WATCH and EXEC, for which the coordinator has already changed state; and commands from
 * the script's own client. */
bool lock_wait_may_refuse(const struct shard *shard, const struct request *request);

/* Replies with `error` to a request that has not run, and counts it as rejected. The caller must not run it
 * afterwards. */
void lock_wait_refuse(struct shard *shard, const struct request *request, struct bytes error);

/* Rejects the requests already waiting for locks when a script becomes busy. The script, or a transaction waiting
 * for it, may hold these locks. */
void lock_wait_refuse_all(struct shard *shard);

/* Evicts the keys of a write that has just got its locks, if nothing else can keep maxmemory. Eviction skips locked
 * keys, and under a pipeline these may never be unlocked. The effects go into the write's reservation. */
void lock_wait_evict(struct shard *shard, int db, const struct lock_waiter *waiter,
                     struct effect_reservation *reservation);
