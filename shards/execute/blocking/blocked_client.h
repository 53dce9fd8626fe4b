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
 * A key is *ready* after a change that may serve a blocked command (exec_ready). The command is then retried, by the
 * rule in wait_queue.h. The state decides the races:
 *
 *   WAITING -> CLAIMED    claim: the claimer retries the command
 *   CLAIMED -> DONE       finish: it was served
 *   CLAIMED -> WAITING    release: it was not served, and stays queued
 *   WAITING -> DONE       the coordinator ends it: timeout, CLIENT UNBLOCK or disconnect
 *
 * Every contender starts with a compare-and-swap from WAITING, which only one wins. An owner with a ready key that
 * finds CLAIMED waits for the outcome. Otherwise shard 2 would skip a client that shard 1 is just failing to serve, and
 * the wake-up would be lost. The invariants are in blocked_client.c.
 *
 * Suppose that the timeout races with a push to `q1`. If the timeout wins, the reply is null and the element stays in
 * the list. If the timeout finds DONE, the element is on its way to the client. If it finds a claim, it tries again a
 * millisecond later, because the claimer may fail to serve the client.
 *
 * A disconnect cannot wait for its turn like that, and it may come before the coordinator has heard that the command
 * has blocked. So it marks the connection, and a claimer gives up a client whose connection has that mark.
 *
 * The shard that found the keys empty allocates the blocked client. The coordinator frees it once all parts have been
 * returned. Wait queue entries belong to the key's owner; the other fields are grouped by who may access them. */
#pragma once

#include "core/base/buf.h"
#include "core/base/dynarray.h"
#include "core/exec/exec.h"
#include "core/io/timer_wheel.h"
#include "shards/request/inflight/reply.h"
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
    BLOCKED_CLIENT_DONE,
};

/* Callbacks for WAIT and WAITAOF, which wait for acknowledgements. They run on the coordinator. */
struct blocked_client_ack_ops {
    bool (*is_satisfied)(const struct shard *shard, const struct blocked_client *w);
    void (*reply)(const struct shard *shard, const struct blocked_client *w,
                  struct resp_out *out); /* also called on timeout */
    /* True if the wait should end within a round trip to the replicas. */
    bool (*is_brief)(const struct shard *shard, const struct blocked_client *w);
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
    uint64_t seen; /* the key's `events` at the last retry */
};

/* The state of a blocked client on one key owner. */
struct blocked_client_part {
    struct message cancel; /* the coordinator cancels the part with it, and the owner sends it back */
    struct blocked_client *client;
    unsigned owner;
    struct wait_queue_entry *entries;
    unsigned entry_count;
    struct link timed; /* in the owner's wait_queue.timed_retries; only the first part is ever there */
};

struct blocked_client {
    atomic_int state; /* enum blocked_client_state */

    /* Constant; any thread. Only the coordinator may use request.to.conn. */
    struct request request; /* request.argv points to the copy in `argv` */
    struct bytes *argv;
    int64_t arrived_ns;  /* blocking_conn.arrived_ns */
    int64_t timeout_ms;  /* from the moment the coordinator learns of the wait; 0: none */
    uint64_t epoch;      /* WAITAOF: the epoch marker that must be durable; 0: none */
    uint64_t repl_round; /* WAIT, WAITAOF: the replication round with the client's writes; 0 once merged */
    int64_t repl_offset; /* once repl_round is merged: the offset that replicas must acknowledge */
    struct shard_set owners; /* of all its keys, with the destination of a move */
    uint8_t value_type;      /* enum value_type of the keys that can serve it */
    bool is_null_array;      /* the reply at the timeout is a null array instead of a null string */
    bool wakes_on_delete;    /* it is also retried when a key is deleted or changes its type (XREADGROUP) */
    bool has_one_key;        /* the command names only one key */
    bool is_any_key;         /* any one of the command's keys can serve it alone: BLPOP and XREAD */
    const struct blocked_client_ack_ops *ack_ops; /* WAIT and WAITAOF (no keys or parts); else NULL */
    unsigned part_count;
    struct blocked_client_part *parts;

    /* Claimer only, until it sends `served`. */
    struct message served;   /* carries the reply to the coordinator */
    struct link served_link; /* in wait_queue.served */
    struct buf reply;
    _Atomic int64_t retry_at_ms;                  /* of the last run's exec_block; any owner may read it */
    unsigned served_by;                           /* the shard that has served the client */
    struct DYNARRAY(struct reply_source) sources; /* what the reply depends on */

    /* Coordinator only. */
    struct message begun;    /* the owner of all its keys reports that the command blocked */
    struct link link;        /* in blocking.ack_waits or ended, or in none */
    struct timer_node timer; /* the timeout, or the next attempt to unblock */
    bool is_closing;         /* the client's connection is closed */
    size_t counted_bytes;    /* what this command has added to conn->feature_bytes */
    unsigned parts_out;      /* parts not yet returned by their owners */
};

/* Gives a blocked client with a copy of the running request (with how->argv if set) and one part per owner. Its
 * entries are not queued yet. key_part[k], below part_count, is the part of the k-th key; NULL means a single part. */
struct blocked_client *blocked_client_new(const struct exec *x, const struct request *request,
                                          const struct exec_block *how, unsigned part_count,
                                          const unsigned *key_part);
/* Gives a blocked client for WAIT or WAITAOF. A `timeout_ms` of 0 means none. */
struct blocked_client *blocked_client_new_for_acks(const struct request *request,
                                                   const struct blocked_client_ack_ops *ack_ops,
                                                   int64_t timeout_ms);

/* The memory that a blocked command holds for its client: mostly the arguments, and an entry for each key. */
size_t blocked_client_bytes(const struct blocked_client *w);

void blocked_client_free(struct blocked_client *w);

static inline bool blocked_client_is_done(const struct blocked_client *w) {
    return atomic_load_explicit(&w->state, memory_order_acquire) == BLOCKED_CLIENT_DONE;
}

/* Claims the right to retry the command, after waiting for any other claim to end. Returns false if the client is done
 * or has left. The caller must not hold another claim. Any thread. */
bool blocked_client_claim(struct blocked_client *w);

/* Releases a claim without serving the client. */
void blocked_client_release(struct blocked_client *w);

/* Marks a claimed client as served. */
void blocked_client_finish(struct blocked_client *w);

enum blocked_client_race { BLOCKED_CLIENT_RACE_WON, BLOCKED_CLIENT_RACE_BUSY, BLOCKED_CLIENT_RACE_LOST };

/* Tries to end the wait without serving the client, on the coordinator. WON: the caller must reply. BUSY: the client is
 * claimed, so try again soon. LOST: it is already done. */
enum blocked_client_race blocked_client_try_end(struct blocked_client *w);
