/* blocked_client.h: a blocked command (BLPOP, XREAD BLOCK) and the atomic state that decides who unblocks it. Read this
 * file first.
 *
 * A client on shard 0 sends `BLPOP q1 q2 5`. Shard 1 owns `q1`, shard 2 owns `q2`, and both lists are empty. Three
 * threads can now end the wait at the same moment: a push to `q1`, a push to `q2`, and the timeout. Exactly one may, or
 * an element would be popped that nobody receives.
 *
 *                       shard 0, the coordinator: timer, CLIENT UNBLOCK, disconnect (blocking.h)
 *                                    |
 *                          struct blocked_client: one atomic state
 *                           /                    \
 *   shard 1: part, with an entry in       shard 2: part, with an entry in
 *   the wait queue of q1 (wait_queue.h)   the wait queue of q2
 *
 * The *coordinator* is the connection's shard. Each *owner* of a key has a *part*. Here the command has found both
 * lists empty while they were lent to the coordinator (txn_lend.h). The parts travel back with the keys, and are queued
 * before the keys are unlocked, so that no push is missed.
 *
 * A key is *ready* after a change that may serve a blocked command (exec_ready). Its owner then retries the command, or
 * asks the coordinator to if that needs keys of other shards (enum blocked_client_mode). The state decides the races:
 *
 *   WAITING -> CLAIMED    claim: the claimer retries the command
 *   CLAIMED -> DONE       finish: it was served
 *   CLAIMED -> WAITING    release: it was not served, and keeps its queue positions
 *   CLAIMED -> CONTENDED  another shard tried to claim it; finish and release apply as for CLAIMED
 *   WAITING -> DONE       the coordinator ends it: timeout, CLIENT UNBLOCK or disconnect
 *
 * Every contender starts with a compare-and-swap from WAITING, which only one wins. An owner with a ready key that
 * finds CLAIMED sets CONTENDED; a claimer that sees this on release has the command retried on all keys. Otherwise
 * shard 2 would skip a client that shard 1 is just failing to serve, and the wake-up would be lost. The invariants are
 * in blocked_client.c.
 *
 * Suppose that the timeout races with a push to `q1`. If the timeout wins, the reply is null and the element stays in
 * the list. If the timeout finds DONE, the element is on its way to the client. If it finds a claim, it tries again a
 * millisecond later, because the claimer may fail to serve the client.
 *
 * If one transaction pushes to both lists, either owner may win. Redis would serve `q1`.
 *
 * The shard that found the keys empty allocates the blocked client. The coordinator frees it once all parts have been
 * returned. Wait queue entries belong to the key's owner; the other fields are grouped by who may access them. */
#pragma once

#include "core/base/buf.h"
#include "core/exec/exec.h"
#include "core/io/timer_wheel.h"
#include "shards/runtime/key_locks.h"
#include "shards/runtime/message.h"
#include "shards/runtime/request.h"
#include "shards/runtime/shard.h"

#include <stdatomic.h>

struct shard;
struct wait_queue_key;
struct blocked_client;

enum blocked_client_state {
    BLOCKED_CLIENT_WAITING,
    BLOCKED_CLIENT_CLAIMED,
    BLOCKED_CLIENT_CONTENDED, /* CLAIMED, and another claim has failed since */
    BLOCKED_CLIENT_DONE,
};

/* Callbacks for WAIT and WAITAOF, which wait for acknowledgements. They run on the coordinator. */
struct blocked_client_ack_ops {
    bool (*is_satisfied)(const struct shard *shard, const struct blocked_client *w);
    void (*reply)(const struct shard *shard, const struct blocked_client *w,
                  struct resp_out *out); /* also called on timeout */
};

/* How the command is retried. */
enum blocked_client_mode {
    BLOCKED_CLIENT_SINGLE_SHARD, /* the owner of all its keys runs it */
    /* Any of its keys, on several shards, can serve it: the owner of the ready key runs it on that key only
     * (BLPOP). */
    BLOCKED_CLIENT_PER_KEY,
    /* The coordinator runs it on lent keys (BLMOVE or XREAD across shards). If a request on one shard has made only
     * one stream of an XREAD ready, the owner runs it on that key only. */
    BLOCKED_CLIENT_TXN,
};

/* Why a client is unblocked without being served. */
enum blocked_client_end {
    BLOCKED_CLIENT_END_TIMEOUT,
    BLOCKED_CLIENT_END_UNBLOCK_TIMEOUT,
    BLOCKED_CLIENT_END_UNBLOCK_ERROR,
    BLOCKED_CLIENT_END_CLOSE
};

/* An entry in the wait queue of one key. */
struct wait_queue_entry {
    struct link link; /* in wait_queue_key.entries; unlinked if not queued */
    struct wait_queue_key *key;
    struct blocked_client_part *part;
    struct bytes name; /* points into the blocked command's arguments */
    uint64_t hash;
    uint64_t seen; /* the key's `events` at the last retry, done or scheduled */
};

/* The state of a blocked client on one key owner. */
struct blocked_client_part {
    struct message cancel; /* the coordinator cancels the part with it, and the owner sends it back */
    struct message ready;  /* asks the coordinator to retry as a transaction */
    struct blocked_client *client;
    unsigned owner;
    struct wait_queue_entry *entries;
    unsigned entry_count;

    /* Key owner only. */
    bool is_retry_pending;     /* a retry is already scheduled */
    bool is_queued;            /* `locked` is queued on key locks */
    bool is_cancelled;         /* return the part once it has left the lock queues */
    struct lock_waiter locked; /* waits for all the command's keys, or for `only` if set */
    const struct wait_queue_entry *only;
    struct effect_reservation reservation; /* while `locked` is queued */
    struct link link;                      /* in wait_queue.needs_locks */
    struct link timed;                     /* in wait_queue.timed_retries */
};

struct blocked_client {
    atomic_int state; /* enum blocked_client_state */

    /* Constant; any thread. Only the coordinator may use request.to.conn. */
    struct request request; /* request.argv points to the copy in `argv` */
    struct bytes *argv;
    int64_t timeout_ms;  /* from the moment the coordinator learns of the wait; 0: none */
    uint64_t epoch;      /* WAITAOF: the epoch marker that must be durable; 0: none */
    uint64_t repl_round; /* WAIT, WAITAOF: the replication round with the client's writes; 0 once merged */
    int64_t repl_offset; /* once repl_round is merged: the offset that replicas must acknowledge */
    enum blocked_client_mode mode;
    uint8_t value_type;  /* enum value_type of the keys that can serve it */
    bool is_null_array;  /* the reply at the timeout is a null array instead of a null string */
    bool needs_all_keys; /* a retry needs all keys, and also follows the deletion of one (XREADGROUP) */
    bool is_any_key; /* any one of the command's keys can serve it alone: BLPOP, but not BLMOVE or XREAD */
    const struct blocked_client_ack_ops *ack_ops; /* WAIT and WAITAOF (no keys or parts); else NULL */
    unsigned part_count;
    struct blocked_client_part *parts;

    /* Claimer only, until it sends `served`. */
    struct message served;   /* carries the reply to the coordinator */
    struct link served_link; /* in wait_queue.served */
    struct buf reply;
    /* exec_block.retry_at_ms of the last run. Belongs to the key owner in SINGLE_SHARD mode and to the coordinator
     * in TXN mode. */
    int64_t retry_at_ms;
    unsigned served_by; /* the shard that has served the client */
    uint64_t lsn;       /* LSN that the reply depends on */

    /* Coordinator only. */
    struct message begun;    /* SINGLE_SHARD: the owner reports that the command blocked */
    struct link link;        /* in blocking.ack_waits, timed_retries or ended, or in none */
    struct link due;         /* in blocking.due */
    struct timer_node timer; /* the timeout, or the next attempt to unblock */
    bool is_closing;         /* the client's connection is closed */
    bool is_running;         /* a transaction is running the command again */
    size_t counted_bytes;    /* what this command has added to conn->feature_bytes */
    unsigned parts_out;      /* parts not yet returned by their owners */
};

/* Gives a blocked client with a copy of the running request (with how->argv if set) and one part per owner. Its
 * entries are not queued yet. key_part[k], below part_count, is the part of the k-th key; NULL means a single part. */
struct blocked_client *blocked_client_new(const struct exec *x, const struct request *request,
                                          const struct exec_block *how, enum blocked_client_mode mode,
                                          unsigned part_count, const unsigned *key_part);
/* Gives a blocked client for WAIT or WAITAOF. A `timeout_ms` of 0 means none. */
struct blocked_client *blocked_client_new_for_acks(const struct request *request,
                                                   const struct blocked_client_ack_ops *ack_ops,
                                                   int64_t timeout_ms);

/* The memory that a blocked command holds for its client: mostly the arguments, and an entry for each key. */
size_t blocked_client_bytes(const struct blocked_client *w);

void blocked_client_free(struct blocked_client *w);

/* True if the client has this mode and must be retried at retry_at_ms even if no key changes. Constant while
 * blocked. */
static inline bool blocked_client_has_timed_retry(const struct blocked_client *w,
                                                  enum blocked_client_mode mode) {
    return w->mode == mode && w->retry_at_ms != 0;
}

static inline bool blocked_client_is_done(const struct blocked_client *w) {
    return atomic_load_explicit(&w->state, memory_order_acquire) == BLOCKED_CLIENT_DONE;
}

/* Claims the right to retry the command. Returns false if it is done, or claimed by another shard, which will then
 * retry it if needed. Any thread. */
bool blocked_client_claim(struct blocked_client *w);

/* Releases a claim without serving the client. Returns true if it was contended and must be retried on all keys. */
bool blocked_client_release(struct blocked_client *w) ATTR_MUST_USE;

/* Marks a claimed client as served. */
void blocked_client_finish(struct blocked_client *w);

enum blocked_client_race { BLOCKED_CLIENT_RACE_WON, BLOCKED_CLIENT_RACE_BUSY, BLOCKED_CLIENT_RACE_LOST };

/* Tries to end the wait without serving the client, on the coordinator. WON: the caller must reply. BUSY: the client is
 * claimed, so try again soon. LOST: it is already done. */
enum blocked_client_race blocked_client_try_end(struct blocked_client *w);
