/* txn_global.h: global (stop-the-world) transactions, which can access every shard.
 *
 * They serve commands whose keys are not known in advance, or that mix single keys with server-wide operations: SORT
 * with patterns, EXEC containing FLUSHALL, a script that uses undeclared keys. One thread runs the command on all
 * engines:
 *
 *   1. It queues a barrier (key_locks.h) on every shard, in one ordered multicast.
 *   2. It waits until all older work has finished. Then no key is lent, and only newer commands wait.
 *   3. It takes all batons (baton.h). A shard that is awake releases its baton at a safepoint between iterations.
 *   4. It runs the handler with exec.engines set, so each key is looked up on its owner.
 *   5. It appends each shard's effects to that shard's AOF, and releases the barriers and batons. Each shard runs
 *      the commands that have waited on its own thread.
 *
 * There is no deadlock: barriers have the same order everywhere, so only one command at a time reaches step 3, and
 * at a safepoint a shard holds nothing else that another could wait for.
 *
 * An EXEC with administrative commands may change how commands are admitted: CLIENT PAUSE, ACL SETUSER, REPLICAOF. One
 * that was admitted under the old rules must not follow it. Before step 1, all shards therefore hold their clients
 * (client_pause.h) and drain (drain.h).
 *
 * It costs two hops and pauses all shards. Prefer txn_lend.h where possible. */
#pragma once

#include "core/base/link.h"
#include "shards/runtime/request.h"

struct scatter_gather;
struct server;
struct shard;

/* The global transactions that a shard coordinates; owned by the holder of its baton. */
struct txn_global_queue {
    struct link ready;          /* transactions that have drained, or whose barriers are all granted */
    struct txn_global *running; /* the one that runs; NULL: none */
};

/* Starts a global transaction on the coordinator. Copies the request. */
void txn_global_begin(struct shard *shard, const struct request *request);

/* Runs the ready transactions. Called once per event loop iteration, before any command is added to the outbox:
 * a transaction may process the inbox, and so pass a drain that those commands must precede. Only on the shard's own
 * thread. */
void txn_global_run_due(struct shard *shard);

/* Releases the baton for as long as a global transaction wants it. Call it between iterations. */
void txn_global_safepoint(struct shard *shard);

/* Inside a global transaction: lets the other shards run, with all keys still locked, until `is_over` returns true.
 * For scatter-gathers that need each shard's own thread, and for busy scripts. */
void txn_global_yield(struct shard *shard, bool (*is_over)(const void *ctx), const void *ctx);
