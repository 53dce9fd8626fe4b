/* wait_queue.h: who waits for the keys of this shard, in order of arrival, and how they are served.
 *
 * The owner's side of waiting (blocked_client.h). For each key that is waited for there is a queue of tickets. A
 * command that makes such a key ready (engine_ops.on_ready) puts the key on a list; when its handler is done, and
 * before anything else runs, wait_queue_serve runs the waiters' commands again. So they come right behind the command
 * that woke them, inside its frame of the log and behind its locks, and what one of them makes ready (BLMOVE) is served
 * in the same go.
 *
 *     exec_run(...)
 *     if (wait_queue_is_due(shard->wait_queue)) wait_queue_serve(shard, ...)
 *     lsn = aof_end(...)
 *     wait_queue_send_replies(shard, lsn)
 *
 * Owner: whoever acts as the shard. */
#pragma once

#include "core/ds/hashtable.h"
#include "shards/blocking/blocked_client.h"

struct shard;

struct wait_queue {
    unsigned looking;             /* tickets whose command may be served by time alone */
    struct link ready;            /* waited keys that have become ready */
    struct link served;           /* waiters to be answered (waiter.served_link) */
    struct link to_queue;         /* parts whose keys are lent away (waiter_part.link) */
    struct blocked_client *fresh; /* made by the transaction that is running here */
    bool is_serving;
    bool is_in_hand; /* of serving: the ready keys are ours, locked or not */
    bool has_place;  /* of serving: inside a frame of the log whose place was kept */

    struct hashtable keys; /* struct wait_queue_key */
};

void wait_queue_init(struct wait_queue *waiters);
void wait_queue_deinit(struct wait_queue *waiters);

/* engine_ops.block: the running command waits. `ctx` is the shard. */
bool wait_queue_block(void *ctx, struct exec *x, const struct exec_block *how);

/* The waiter that the transaction's handler, run just now over lent keys, has made. */
static inline struct blocked_client *wait_queue_take_newly_blocked(struct wait_queue *waiters) {
    struct blocked_client *fresh = waiters->fresh;
    must(fresh != NULL);
    waiters->fresh = NULL;
    return fresh;
}

/* engine_ops.on_ready: somebody may wait for the key. `ctx` is the shard. */
void wait_queue_note_ready(void *ctx, int db, struct bytes key, uint64_t hash);

/* Other keys have come in the place of all keys of this database. */
void wait_queue_note_replaced(struct shard *shard, int db);

/* Once a tick: keys whose waiters may be served by now, although nobody has touched them, have become ready. */
void wait_queue_check_retries(struct shard *shard);

static inline bool wait_queue_is_due(const struct wait_queue *waiters) {
    return UNLIKELY(waiters->ready.next != &waiters->ready);
}

/* Serves those who wait for what has become ready, and for what that makes ready. Inside the log's bracket of the
 * command that did it; has_place: that command's place in the log was kept while others ran. */
void wait_queue_serve(struct shard *shard, bool has_place);

/* That command is in the log: sends the replies of those who were served with it. `lsn` is its own. */
void wait_queue_send_replies(struct shard *shard, uint64_t lsn);

/* Outside of any such bracket (expiry in the background, a transaction that only reads): serves, logs and answers.
 * is_in_hand: the ready keys are locked for us or not at all; else those that are locked are waited for. */
void wait_queue_serve_standalone(struct shard *shard, bool is_in_hand);

/* Message `forget` of a part: the wait is over. Gives the places up and sends the part home. */
void wait_queue_on_cancel(struct shard *shard, struct message *message);

/* ---- transactions over lent keys ---- */

/* The part's tickets take their places, in the step in which the keys come home from the look that found them empty; or
 * they stand there already, and the run that they were told of is over. */
void wait_queue_enqueue(struct shard *shard, struct blocked_client_part *part);

/* A lent key has come home: those who were kept waiting behind a run that is now over are due. */
void wait_queue_note_returned(struct shard *shard, int db, struct bytes key, uint64_t hash);

/* ---- looking ---- */

/* The number of keys that somebody waits for here. */
static inline unsigned wait_queue_key_count(const struct wait_queue *waiters) {
    return (unsigned)waiters->keys.count;
}

/* The number of those among them whose end is waited for, too. */
unsigned wait_queue_nokey_count(const struct wait_queue *waiters);

/* Verifies queues and counts; must() on damage. */
void wait_queue_check(const struct wait_queue *waiters);

/* Prints the queues. */
void wait_queue_dump(const struct wait_queue *waiters, struct buf *text);
