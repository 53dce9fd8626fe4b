/* txn_retry.h: runs a request where it is likely to succeed, and starts it again if it needs more shards (ADR 85).
 *
 *   first attempt                                 fails if                     retry
 *   a script, or an EXEC with one, on its keys    it uses another shard's key  global transaction on its shards
 *                                                 it misses subscribers        the same, with those (publish_txn.h)
 *   a command with linked keys (linked_keys.h)    it needs one elsewhere       global transaction on their shards
 *   a blocking pop on one key (txn_pop.h)         that key cannot serve it     with all keys lent
 *   a write that waits unordered (lock_wait.h)    it cannot take a place       on its owner, waiting in order
 *   a long read (incremental.c)                   its value has changed        on its owner
 *
 * A global transaction on some shards is an attempt too. The next one stops the same shards and those that it has
 * missed, or all after TXN_RETRY_STOPS_MAX (ADR 168).
 *
 * A failed attempt changes nothing. Its connection must not route a later command until the request has a reply. A
 * retry has a new place in the serial order, so it waits like a new command while writes are paused. The caller holds
 * the shard's baton. */
#pragma once

#include "shards/request/deferred.h"
#include "shards/request/undo_log.h"
#include "shards/runtime/request.h"

struct conn;
struct shard;

enum {
    TXN_RETRY_STOPS_MAX = 4,
    TXN_RETRY_GUESSING_STOP = 3, /* the one in which a script gets guessed replies (nested_call.h) */
};

/* A request that is back on its coordinator. */
struct txn_retry {
    struct message message;
    struct link link; /* in shard->retries */
    struct deferred *deferred;
    /* What the attempt lacked. With neither, it was a pop, an unordered write or a long read. */
    struct shard_set subscribers;
    struct shard_set shards;    /* to be stopped, besides the owners of its declared keys */
    struct shard_random random; /* the generators that the attempt has used, as it found them */
};

/* The shards that the retry of a failed attempt would stop; none if it needs no global transaction. */
struct shard_set txn_retry_find_shards(const struct undo *undo);

/* Ends an attempt that has an undo log. If it has failed, rolls it back, sets undo->x->needs_retry, and records an
 * escalation for `key`, its first, if it needed a command on all keys, a larger undo log or more subscribers. Otherwise
 * delivers its messages and ends the streak of its subject (escalations.h). */
void txn_retry_end_attempt(struct undo *undo, struct bytes key);

/* Records a shard that the running command, which has no undo log, needs in its retry. */
void txn_retry_add_shard(struct shard *shard, unsigned index);

/* Sends a copy of the running request, which has set exec.needs_retry, back to its coordinator. */
void txn_retry(struct shard *shard, const struct request *request);

/* Gives the next request that may start again, or NULL. Those that are no longer allowed get their error instead. Call
 * it in each event loop iteration, on the shard's own thread. */
struct txn_retry *txn_retry_take_due(struct shard *shard);
void txn_retry_free(struct txn_retry *retry);

/* Checks a request that no drain has waited for like a retry, on its coordinator, and updates its user. If this
 * returns false, it must wait or be refused: pass it to txn_retry. */
bool txn_retry_may_start(struct shard *shard, struct request *request);

/* Checks again the requests that wait because writes are paused. Once per tick. */
void txn_retry_tick(struct shard *shard);
