/* txn_global.h: global transactions, which stop all shards and can access all keys.
 *
 * They serve requests that mix single keys with server-wide operations, such as an EXEC or a script with FLUSHALL. They
 * are also the last resort of a request that keeps failing (txn_retry.h). The coordinator's thread runs the command:
 *
 *   1. It requests the shard lock (key_locks.h) of each shard, in one multicast.
 *   2. It waits until each shard has *granted* the lock. Then all older work has finished there, no key is lent, and
 *      newer commands wait.
 *   3. It takes the shards' batons (baton.h). A shard that is awake releases its baton at a *safepoint*, between two
 *      iterations of its event loop.
 *   4. It runs the handler with RUN_KEYS_ALL (run.h), so each key is looked up on its owner.
 *   5. It appends each shard's effects to that shard's AOF, and releases the shard locks and batons. Each shard runs
 *      the commands that have waited on its own thread.
 *
 * The requests for the shard locks have the same order everywhere, so step 2 cannot deadlock, and only one transaction
 * at a time reaches step 3.
 *
 * An EXEC with administrative commands may change how commands are admitted: CLIENT PAUSE, ACL SETUSER, REPLICAOF. A
 * command that was admitted under the old rules must not follow it. Before step 1, all shards therefore hold back their
 * clients (client_pause.h) and drain (drain.h). They also do so for a request that links keys (linked_keys.h), or that
 * sets a directive with CONFIG_ROUTING.
 *
 * A global transaction costs two messages per shard and one more, and pauses all shards. Prefer txn_lend.h and
 * txn_borrow.h where possible. */
#pragma once

#include "core/base/link.h"
#include "shards/runtime/request.h"

struct shard;
struct shard_random;

/* The global transactions that a shard coordinates; owned by the holder of its baton. */
struct txn_global_queue {
    struct link ready;          /* transactions that have drained, or that have all their shard locks */
    struct txn_global *running; /* the transaction whose handler is running; NULL: none */
};

/* Starts a global transaction on the coordinator. Copies the request.
 *
 * The handler draws random numbers from copies of the generators in `random`, or from the coordinator's if that is
 * NULL. With is_linking, linked_keys_end_script is called after the handler. */
void txn_global_begin(struct shard *shard, const struct request *request, const struct shard_random *random,
                      bool is_linking);

/* Runs the ready transactions. Called once per event loop iteration, before any command is added to the outbox:
 * a transaction may process the inbox, and so pass a drain that those commands must precede. Only on the shard's own
 * thread. */
void txn_global_run_due(struct shard *shard);

/* Releases the baton for as long as a global transaction wants it. Call it between iterations. */
void txn_global_safepoint(struct shard *shard);

/* Inside a global transaction: lets the shards run, with their keys still locked, until `is_over` returns true and
 * their batons are free. For scatter-gathers that need each shard's own thread, and for busy scripts. */
void txn_global_yield(struct shard *shard, bool (*is_over)(const void *ctx), const void *ctx);
