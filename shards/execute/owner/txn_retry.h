/* txn_retry.h: runs a request where it is likely to succeed, and starts it again if it needs more.
 *
 *   attempt                                       fails if                     retry
 *   a script, or an EXEC with one, on its keys    it needs another shard       as a borrower (txn_borrow.h)
 *                                                 it needs a cold value        as a borrower
 *                                                 it needs a locked key        on its owner, under the shard lock
 *                                                 it wakes a blocked move      as a borrower
 *   a borrower                                    a used key is recalled       as a borrower; then on lent keys
 *   either of these                               it needs all keys            as a global transaction
 *                                                 it changes state in Lua      as a global transaction
 *   a SORT with patterns, on its keys             it needs another key         as a borrower
 *   a command with linked keys (linked_keys.h)    it needs one elsewhere       with those keys lent too
 *   a write that waits unordered (lock_wait.h)    it cannot take a place       on its owner, waiting in order
 *   a long read (incremental.c)                   its value has changed        on its owner
 *
 * After TXN_RETRY_COUNT_MAX failures of the first eight kinds, the request stops all shards, which cannot fail.
 *
 * A failed attempt changes nothing. Its connection must not route a later command until the request has a reply. A
 * retry has a new place in the serial order, so it waits like a new command while writes are paused. The caller holds
 * the shard's baton. */
#pragma once

#include "shards/request/inflight/deferred.h"
#include "shards/request/inflight/undo_log.h"
#include "shards/runtime/request.h"

struct conn;
struct server;
struct shard;

enum { TXN_RETRY_COUNT_MAX = 8 };

#define TXN_RETRY_KILLED "ERR Script killed by user with SCRIPT KILL..."

enum retry_method {
    RETRY_UNSAID,     /* the request has not said what it needs */
    RETRY_AS_PLANNED, /* where it ran before */
    RETRY_BORROW,
    RETRY_LEND, /* with its declared keys and retry_needs.keys lent */
    RETRY_STOP, /* as a global transaction */
};

/* What a failed attempt says about its retry. Each shard has one, which is all zero except between a failure and
 * txn_retry. */
struct retry_needs {
    enum retry_method method;
    bool is_blameless;            /* the failure does not count towards TXN_RETRY_COUNT_MAX */
    bool is_killed;               /* reply with the error of SCRIPT KILL instead */
    bool reserves;                /* a borrower must wait for memory before it begins (keys_reserve) */
    size_t kept_bytes;            /* the most that a borrower has kept while it waited (borrow_budget.h) */
    struct buf keys;              /* the keys that the attempt has asked for; see txn_retry_put_key */
    struct shard_set subscribers; /* the shards that it has published to */
    struct shard_random random;   /* the random number generators that it has used, as it found them */
    uint64_t age;                 /* of a borrower (loan.h); else 0 */
};

/* A request that is back on its coordinator. */
struct txn_retry {
    struct message message;
    struct link link; /* in shard->retries */
    struct deferred *deferred;
    struct retry_needs needs;
    struct exec_write_step write_step; /* with REQUEST_IS_REPEATED */
};

/* False if no request can lack a key, because there is one shard and all values are in RAM. */
bool txn_retry_is_possible(const struct shard *shard);

/* Ends an attempt that has an undo log. `key` is the request's first key.
 *
 * If the attempt has succeeded, delivers its held messages. If it has failed, rolls it back, sets undo->x->needs_retry
 * and fills shard->next_retry. If it needed all keys, it also records an escalation for `key` (escalations.h). */
void txn_retry_end_attempt(struct undo *undo, struct bytes key);

/* Begin and end a guard (undo_log.h). It may begin after reads, and no retry follows its rollback. */
void txn_retry_begin_guard(struct undo *undo, struct exec *x);
void txn_retry_end_guard(struct undo *undo);

/* Records a key that the running command, which has no undo log, needs in its retry. */
void txn_retry_add_key(struct shard *shard, const struct exec *x, const struct key_ref *key);

/* Append a key's name and database to a packed list, and add all keys of such a list to `keys`, which borrows them. */
void txn_retry_put_key(struct buf *packed, const struct key_ref *key);
void txn_retry_list_keys(const struct buf *packed, const struct server *server, struct key_list *keys);

/* Exchanges the shard's random number generators with those in `random`; that of commands unless it is all zero. */
void txn_retry_swap_random(struct shard *shard, struct shard_random *random);

/* Sends a copy of the running request, which has set exec.needs_retry, back to its coordinator. */
void txn_retry(struct shard *shard, const struct request *request);

/* Like txn_retry, for a request that needs nothing but a new place in the serial order. */
void txn_retry_as_planned(struct shard *shard, const struct request *request);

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
