/* txn_global.h: acting as all shards at once, for what reaches everywhere.
 *
 * Some commands cannot say beforehand which keys they will touch, or are about all of them and about the server
 * together with single keys: SORT with patterns, an EXEC with FLUSHALL in it, a script that names keys it was not
 * given. One thread runs them, over the engines of all shards, as a server with one thread would. To that end the
 * command
 *
 *   1  takes its place in the order, as a barrier (key_locks.h) on every shard, in one ordered flush
 *   2  waits until each shard has nothing older under way: then nothing is lent, and nobody waits for us but newer ones
 *   3  takes all batons (baton.h): a shard that is awake puts its baton down between two turns and stands aside
 *   4  runs its handler with exec.engines set, so that every key is looked up where it lives
 *   5  gives the shards their logs' shares, lets go of the barriers, and puts the batons down
 *
 * Deadlock is impossible: barriers stand in the same order everywhere, so only one command at a time gets to 3; and a
 * shard that stands aside is between two turns, where nobody waits for it but the one that holds its baton.
 *
 * The cost is two hops and a moment in which no shard serves anybody; a command that can do with less should
 * (txn_cross_shard.h). */
#pragma once

#include "core/base/link.h"
#include "shards/runtime/request.h"

struct conn;
struct scatter_gather;
struct server;
struct shard;

/* The global transactions that a shard coordinates; owned by the holder of its baton. */
struct txn_global_queue {
    struct link ready;          /* commands of ours that have all shards (txn_global.h) */
    struct txn_global *running; /* the one that runs; NULL: none */
    struct link retries;        /* and those that have turned out to need them */
};

/* On the coordinator: the command will run this way, and its reply go to `slot`. Copies the arguments. */
void txn_global_begin(struct shard *shard, struct conn *conn, uint64_t slot, const struct request *request);

/* Where a command has found that it needs all shards (exec.needs_global_txn): its coordinator runs it again this way.
 * Copies the request. Its connection has routed nothing behind it meanwhile. */
void txn_global_retry(struct shard *shard, const struct request *request);

/* On every shard: a REQUEST_BARRIER item has come. */
void txn_global_barrier(struct shard *shard, const struct request *request);

/* Once a turn, on the shard's own thread: runs the commands that have all shards. */
void txn_global_run_due(struct shard *shard);

/* Between two turns: puts the baton down while somebody wants all of them. */
void txn_global_safepoint(struct shard *shard);

/* While a command runs here as all shards: lets the others go on for a while, though not with any key, until
 * *is_over; for questions that only their own threads can answer, and for scripts that take long. */
void txn_global_yield(struct shard *shard, bool (*is_over)(const void *ctx), const void *ctx);
