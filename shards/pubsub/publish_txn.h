/* publish_txn.h: PUBLISH from a script or EXEC on one shard, the *runner*, to subscribers on others.
 *
 * Each shard with subscribers takes part in the transaction by locking KEY_LOCKS_SUBSCRIBERS, which later messages
 * and changes of subscriptions wait for. Its keys stay available.
 *
 *   lock     the coordinator asks these shards, in the ordered multicast that carries the request
 *   run      when all have granted it, the runner runs the request and sends its messages
 *   deliver  each shard delivers the messages and unlocks
 *
 * A runner that owns the keys serves its own subscribers directly, under the request's locks. A global transaction
 * serves all shards directly, and needs no struct publish_txn. That object is in request.publish.
 * It belongs to the coordinator until publish_txn_lock, and then to the runner. */
#pragma once

#include "core/base/shard_set.h"
#include "core/exec/exec.h"

struct conn;
struct publish_txn;
struct pubsub_change;
struct shard;

/* Gives an object for the subscribers of these shards. */
struct publish_txn *publish_txn_new(const struct shard_set *shards);

struct publish_txn_runner {
    unsigned shard;
    bool owns_keys; /* the request runs on the owner of its keys, and not on lent keys */
    /* Called on the runner when all locks have been granted. */
    void (*on_locked)(struct shard *shard, void *ctx);
    void *ctx;
};

/* Requests the locks, directly after the request was added to the outbox. Returns false if none is needed; on_locked is
 * not called then. Only on the coordinator's own thread. */
bool publish_txn_lock(struct shard *shard, struct publish_txn *txn, struct publish_txn_runner runner);

/* Takes the object, which may be NULL, and has its messages delivered. Call it before sending the reply. A
 * runner that gives up may call it before on_locked, which is then not called. */
void publish_txn_end(struct shard *shard, struct publish_txn *txn);

/* ---- while the request runs, with or without an object; `x` is the script or EXEC ---- */

/* Returns the number of subscribers that a PUBLISH or SPUBLISH will reach. Adds to `missed` the shards that may have
 * subscribers too, but that the transaction has not locked. */
uint64_t publish_txn_count(const struct exec *x, const struct command *command, struct bytes channel,
                           struct shard_set *missed);

/* Delivers the message, at publish_txn_end at the latest. */
void publish_txn_send(const struct exec *x, const struct command *command, struct bytes channel,
                      struct bytes payload);

/* ---- on a shard with subscribers ---- */

/* Call before a command changes the connection's subscriptions. If it returns true, the command must stay in the input;
 * the connection is resumed later. */
bool publish_txn_postpone(struct shard *shard, struct conn *conn);

/* Resumes the connections that publish_txn_postpone has suspended. They may be postponed again. */
void publish_txn_resume_conns(struct shard *shard);

/* Releases a lock that was kept for waiting connections. Call in each event loop iteration, after resuming
 * connections. */
void publish_txn_after_resume(struct shard *shard);

/* Calls `run`, which changes subscriptions: now, or when the transaction that has locked the subscribers has ended.
 * Calls with the same `change` that wait together are merged into one. */
void publish_txn_run_change(struct shard *shard, struct pubsub_change *change,
                            void (*run)(struct shard *shard));
