/* txn_retry.h: runs a request where it is likely to succeed, and starts it again if it needs more shards
 * (docs/design/scripts.md).
 *
 *   first attempt                                 fails if                     retry
 *   a script, or an EXEC with one, on its keys    it uses another shard's key  global transaction on its shards
 *                                                 it misses subscribers        again, with those locked (publish_txn.h)
 *   a command with linked keys (linked_keys.h)    it needs one elsewhere       global transaction on their shards
 *   a blocking pop on one key (txn_pop.h)         that key cannot serve it     with all keys lent
 *   a write that may block (wait_queue.h)         it would overtake a client   after that client has been served
 *   a write that waits unordered (lock_wait.h)    it cannot take a place       on its owner, waiting in order
 *   a long read (incremental.c)                   its value has changed        on its owner
 *
 * A global transaction on some shards is an attempt too. The next one stops the same shards and those that it has
 * missed, or all after TXN_RETRY_STOPS_MAX (docs/design/scripts.md).
 *
 * A failed attempt changes nothing. Its connection must not route a later command until the request has a reply. A
 * retry has a new place in the serial order, so it waits like a new command while writes are paused. The caller holds
 * the shard's baton. */
#pragma once

#include "shards/request/inflight/deferred.h"
#include "shards/request/inflight/undo_log.h"
#include "shards/runtime/request.h"

struct conn;
struct shard;

enum {
    TXN_RETRY_STOPS_MAX = 4,
    /* The number of the global transaction in which a script gets guessed replies (nested_call.h). */
    TXN_RETRY_GUESSING_STOP = 3,
};

/* A request that is back on its coordinator. */
struct txn_retry {
    struct message message;
    struct link link; /* in shard->retries */
    struct deferred *deferred;
    /* What the attempt lacked. If both sets are empty, it was a blocking command, an unordered write or a long read. */
    struct shard_set subscribers;
    struct shard_set shards;    /* the shards to stop, besides the owners of the declared keys */
    struct shard_random random; /* the random number generators that the attempt has used, as it found them */
    struct exec_write_step write_step; /* with REQUEST_IS_REPEATED */
};

/* The shards that the retry of a failed attempt would stop; none if it needs no global transaction. */
struct shard_set txn_retry_find_shards(const struct undo *undo);

/* Ends an attempt that has an undo log. `key` is the request's first key.
 *
 * If the attempt has succeeded, delivers its held messages and ends the streak of its subject (escalations.h). If it
 * has failed, rolls it back and sets undo->x->needs_retry. It then also records an escalation for `key`, if the attempt
 * needed a command on all keys, a larger undo log or more subscribers. */
void txn_retry_end_attempt(struct undo *undo, struct bytes key);

/* Records a shard that the running command, which has no undo log, needs in its retry. */
void txn_retry_add_shard(struct shard *shard, unsigned index);

/* Sends a copy of the running request, which has set exec.needs_retry, back to its coordinator. */
void txn_retry(struct shard *shard, const struct request *request);

/* Like txn_retry, for a request that has not run because wait_queue_would_overtake was true on shard `owner`. The copy
 * waits there until the blocked clients have been served. */
void txn_retry_after_blocked(struct shard *shard, const struct request *request, unsigned owner);

/* On the coordinator: takes a request that runs in write steps (route_write_steps.h), and queues its next
 * write step. */
void txn_retry_write_step(struct shard *shard, struct deferred *deferred, struct exec_write_step write_step);

/* Gives the next request that may start again, or NULL; free it with txn_retry_free. Requests that are no longer
 * allowed get their error instead. Call it in each event loop iteration, on the shard's own thread. */
struct txn_retry *txn_retry_take_due(struct shard *shard);
void txn_retry_free(struct txn_retry *retry);

/* Checks a request like a retry, and updates its user. This is for a request that no drain has waited for, so that the
 * rules may have changed since its admission. Call it on the coordinator. If it returns false, the request must wait or
 * be refused: pass it to txn_retry. */
bool txn_retry_may_start(struct shard *shard, struct request *request);

/* Checks again the requests that wait because writes are paused. Once per tick. */
void txn_retry_tick(struct shard *shard);

/* True if txn_retry_tick has such requests to check. */
bool txn_retry_has_postponed(const struct shard *shard);
