/* wait_queue.h: FIFO queues of the clients blocked on this shard's keys; the key owner's side of blocked_client.h.
 *
 * The rule: **a blocked client is served at the place in the serial order of the write that wakes it, under locks that
 * were asked for at that place.** No later command can then see or take its element. And as no lock is asked for
 * afterwards, there is no deadlock (key_locks.h). The locks are either:
 *
 *   - The write's own. They suffice for a client with one key, for a pop or an XREAD of which just one key has
 *     become ready, and for any client whose keys are all free on this shard.
 *   - Those of a serving transaction, which the write's coordinator sends directly behind it (txn_serve.h). Until that
 *     runs, the key is *pending*.
 *
 * A key can also be pending without such a write, as when a message becomes old enough for XREADGROUP's CLAIM. Its
 * owner then starts the serving transaction.
 *
 * A command that makes a key ready (engine_ops.on_ready) adds it to a list. After its handler, and before any other
 * command, wait_queue_serve_after retries the blocked commands, in its AOF frame. Keys that they make ready (BLMOVE)
 * are served in the same pass.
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

struct lent_key;
struct server;
struct shard;

struct wait_queue {
    struct link timed_retries;       /* parts with a timed retry, by `timed` */
    struct link ready;               /* keys that have become ready */
    struct link served;              /* served clients whose reply is not sent yet */
    struct link pending;             /* keys that wait for a serving transaction */
    struct shard_set pending_owners; /* the shards that their clients need */
    struct link due_txns;            /* this shard's serving transactions that have all their locks */
    unsigned txn_count; /* the serving transactions that hold this shard's lock, or wait for it */
    struct blocked_client *newly_blocked; /* created by the running transaction */
    uint16_t ready_count; /* the keys that this shard's global transaction has made ready; saturates */
    bool is_serving;
    bool holds_locks;               /* while serving: the ready keys may be used even if locked */
    bool leaves_ready;              /* while serving: the waking request has REQUEST_LEAVES_READY */
    bool is_in_piece;               /* while serving: see wait_queue_serve_before */
    struct wait_queue_group *group; /* during wait_queue_serve_together; else NULL */

    struct hashtable keys; /* struct wait_queue_key */
    struct link_groups keys_by_db;
    unsigned nokey_key_count; /* keys whose nokey_count is not 0 */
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

/* Like wait_queue_note_ready, for a key that has become ready while it was lent. */
void wait_queue_note_returned(struct shard *shard, const struct lent_key *lent);

/* True if a client is blocked on the key. */
bool wait_queue_has_key(struct wait_queue *queue, int db, struct bytes name, uint64_t hash);

/* Marks the keys of a flushed or swapped database ready, if that may unblock their clients. */
void wait_queue_note_replaced(struct shard *shard, int db);

/* Marks keys ready whose clients have reached retry_at_ms. Called once per cron tick. */
void wait_queue_check_retries(struct shard *shard);

static inline bool wait_queue_is_due(const struct wait_queue *queue) {
    return UNLIKELY(queue->ready.next != &queue->ready);
}

static inline bool wait_queue_has_pending(const struct wait_queue *queue) {
    return !link_is_empty(&queue->pending);
}

/* Serves clients until no key is ready. Call it before commit_end of the command that made them ready, or inside the
 * reservation of its transaction. */
void wait_queue_serve(struct shard *shard);

/* Like wait_queue_serve, if the cause is a request. */
void wait_queue_serve_after(struct shard *shard, const struct request *cause);

/* Serves the ready and the pending keys of several shards, in the order in which they became ready. The caller holds
 * their shard locks and batons, and has entered a reservation for writing on each. May select the heap of any of
 * them. */
void wait_queue_serve_together(const struct server *server, const struct shard_set *shards);

/* True if the running request has made keys ready whose clients only a serving transaction could serve at its place,
 * and none may follow it. For an attempt, whose coordinator did not know all its keys. */
bool wait_queue_lacks_txn(const struct shard *shard);

/* True if a request that must wait may wake a client, and could serve it at once only under the shard lock, as for
 * BLMOVE. With a flash tier, where commands on one shard wait too, such a request takes the shard lock. */
bool wait_queue_needs_shard_lock(const struct shard *shard, const struct request *request);

/* Sends the replies of the served clients, given the LSN of the command that woke them. */
void wait_queue_send_replies(struct shard *shard, uint64_t lsn);

/* Like wait_queue_send_replies, after wait_queue_serve_together. `lsns` has the LSN of each of those shards, by its
 * index, and the caller still holds their batons. */
void wait_queue_send_replies_together(struct shard *shard, const struct shard_set *shards,
                                      const uint64_t *lsns);

/* Serves clients in an AOF frame of their own and sends the replies. `cause` is a transaction that holds the locks of
 * the ready keys, or NULL, as after active expiration. */
void wait_queue_serve_standalone(struct shard *shard, const struct request *cause);

/* A command from the stream of one of a primary's shards may be a piece of a transaction. So it leaves a reader of
 * several streams pending, who then gets them all. Call this before such a command: it serves the pending keys that the
 * command uses, since it may delete their new entries. */
void wait_queue_serve_before(struct shard *shard, const struct request *request);

/* Handles a part's `cancel`: removes its entries and returns it to the coordinator. */
void wait_queue_on_cancel(struct shard *shard, struct message *message);

/* Unblocks, with MOVED or CLUSTERDOWN, the clients whose slot the shard's cluster view no longer serves. */
void wait_queue_redirect(struct shard *shard);

/* Queues the part's entries. Call it in the same step in which the lent keys that were found empty return. */
void wait_queue_enqueue(struct shard *shard, struct blocked_client_part *part);

/* ---- introspection ---- */

/* The number of keys with blocked clients. */
static inline unsigned wait_queue_key_count(const struct wait_queue *queue) {
    return (unsigned)queue->keys.count;
}

/* The number of keys whose deletion also unblocks a client (INFO total_blocking_keys_on_nokey). */
unsigned wait_queue_nokey_count(const struct wait_queue *queue);

/* Verifies the invariants; aborts on a violation. */
void wait_queue_check(const struct wait_queue *queue);
