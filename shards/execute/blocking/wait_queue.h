/* wait_queue.h: FIFO queues of the clients blocked on this shard's keys; the key owner's side of blocked_client.h.
 *
 * A command that makes such a key ready (engine_ops.on_ready) adds it to a list. After its handler, and before any
 * other command, wait_queue_serve retries the blocked commands. They therefore run directly after the command that
 * woke them, in its AOF frame and under its locks. Keys that they make ready (BLMOVE) are served in the same pass.
 *
 *   call_run(...)
 *   if (wait_queue_is_due(shard->wait_queue)) wait_queue_serve_after(shard, request)
 *   lsn = commit_end(...)
 *   wait_queue_send_replies(shard, lsn)
 *
 * The caller holds the shard's baton. */
#pragma once

#include "core/ds/link_groups.h"
#include "shards/execute/blocking/blocked_client.h"

struct shard;

struct wait_queue {
    struct link timed_retries;            /* parts with a timed retry, by `timed` */
    struct link ready;                    /* keys that have become ready */
    struct link served;                   /* served clients whose reply is not sent yet */
    struct link needs_locks;              /* parts that must queue on key locks */
    struct blocked_client *newly_blocked; /* created by the running transaction */
    bool is_serving;
    bool holds_locks;              /* while serving: the ready keys may be used even if locked */
    bool has_local_cause;          /* while serving: the waking request has changed no other shard */
    struct engine *const *stopped; /* during wait_queue_serve_stopped: its argument; else NULL */

    struct hashtable keys; /* struct wait_queue_key */
    struct link_groups keys_by_db;
    unsigned nokey_key_count;    /* keys whose nokey_count is not 0 */
    unsigned reserved_key_count; /* keys with is_reserved */
};

void wait_queue_init(struct wait_queue *queue);
void wait_queue_deinit(struct wait_queue *queue);

/* engine_ops.block: blocks the running command. Returns false if it cannot block, as in EXEC. `ctx` is the shard. */
bool wait_queue_block(void *ctx, struct exec *x, const struct exec_block *how);

/* Gives the blocked client that a handler has just created while running on lent keys. */
static inline struct blocked_client *wait_queue_take_newly_blocked(struct wait_queue *queue) {
    struct blocked_client *newly_blocked = queue->newly_blocked;
    must(newly_blocked != NULL);
    queue->newly_blocked = NULL;
    return newly_blocked;
}

/* engine_ops.on_ready: marks the key ready if a client is blocked on it. `ctx` is the shard. */
void wait_queue_note_ready(void *ctx, int db, struct bytes key, uint64_t hash);

/* Marks all keys of a flushed or swapped database ready. */
void wait_queue_note_replaced(struct shard *shard, int db);

/* Marks keys ready whose clients have reached retry_at_ms. Called once per cron tick. */
void wait_queue_check_retries(struct shard *shard);

static inline bool wait_queue_is_due(const struct wait_queue *queue) {
    return UNLIKELY(queue->ready.next != &queue->ready);
}

/* Serves clients until no key is ready. Call it before commit_end of the command that made them ready, or inside the
 * reservation of its transaction. */
void wait_queue_serve(struct shard *shard);

/* Like wait_queue_serve, if the cause is a request that has run on this shard. */
void wait_queue_serve_after(struct shard *shard, const struct request *cause);

/* Like wait_queue_serve, inside a global transaction that has entered its reservations for writing on all its shards.
 * `engines` has their engines by shard index. A move between them, such as BLMOVE, is served
 * at once. That may make keys of the other shards ready. */
void wait_queue_serve_stopped(struct shard *shard, struct engine *const *engines);

/* True if a request that must wait may wake a client, and could serve it at once only under the shard lock, as for
 * BLMOVE. With a flash tier, where commands on one shard wait too, such a request takes the shard lock. */
bool wait_queue_needs_shard_lock(const struct shard *shard, const struct request *request);

/* Sends the replies of the served clients, given the LSN of the command that woke them. */
void wait_queue_send_replies(struct shard *shard, uint64_t lsn);

/* Serves clients in an AOF frame of their own and sends the replies (after active expiration or a read-only
 * transaction). `holds_locks`: any lock on a ready key is the caller's; otherwise locked keys are waited for. */
void wait_queue_serve_standalone(struct shard *shard, bool holds_locks);

/* Handles a part's `cancel`: removes its entries and returns it to the coordinator. */
void wait_queue_on_cancel(struct shard *shard, struct message *message);

/* Unblocks, with MOVED or CLUSTERDOWN, the clients whose slot the shard's cluster view no longer serves. */
void wait_queue_redirect(struct shard *shard);

/* ---- new blocking commands ---- */

/* True if one of the request's keys is *reserved*: it has an element for a blocked client whose retry is pending. Redis
 * would have served that client already, so a new blocking command must not take the element. A stream is reserved
 * only for the consumer groups that have blocked clients. */
bool wait_queue_would_overtake(const struct shard *shard, const struct request *request);

/* A request that waits while a key is reserved. It holds no lock, so the pending retry cannot wait for it. */
struct wait_queue_follower {
    struct link link;
    void (*resume)(struct shard *shard, struct wait_queue_follower *follower); /* must not use any key */
};

/* Calls follower->resume when the request's first reserved key is no longer reserved, or at once if it has none.
 * Borrows the follower until then. Followers of one key resume in their order of arrival. */
void wait_queue_follow(struct shard *shard, const struct request *request,
                       struct wait_queue_follower *follower);

/* ---- transactions over lent keys ---- */

/* Repeats the checks of admission for a claimed client. Returns false after appending the error to `out`. */
bool wait_queue_admit(struct shard *shard, const struct blocked_client *client, struct buf *out);

/* Queues the part's entries. Call it in the same step in which the keys that were found empty return. If they are
 * already queued, ends the pending retry instead. */
void wait_queue_enqueue(struct shard *shard, struct blocked_client_part *part);

/* Call when a lent key returns. Marks it ready if the serving of its queue was suspended (is_held). */
void wait_queue_note_returned(struct shard *shard, int db, struct bytes key, uint64_t hash);

/* ---- introspection ---- */

/* The number of keys with blocked clients. */
static inline unsigned wait_queue_key_count(const struct wait_queue *queue) {
    return (unsigned)queue->keys.count;
}

/* The number of keys whose deletion also unblocks a client (INFO total_blocking_keys_on_nokey). */
unsigned wait_queue_nokey_count(const struct wait_queue *queue);

/* Verifies the invariants; aborts on a violation. */
void wait_queue_check(const struct wait_queue *queue);
