/* pending_replies.h: replies that wait until the AOF records they depend on are committed (ADR 40).
 *
 * A reply made by shard S carries the number of the log record of S that it depends on (its ticket). The coordinator
 * holds the reply in its slot until S has told that all records up to the ticket are committed. Promises of one
 * shard are kept in order, so each shard's are one queue.
 *
 * Owner: the coordinating shard. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct shard;
struct conn;

struct pending_reply {
    uint64_t lsn;
    struct conn *conn; /* kept alive by its in_flight */
    uint64_t slot;
    size_t reply_bytes;
};

struct pending_reply_queue {
    struct pending_reply *ring; /* power of two */
    uint32_t cap;
    uint64_t head, tail;
    uint64_t durable; /* every record up to here is committed */
};

struct pending_replies {
    struct pending_reply_queue *from; /* per shard */
};

void pending_replies_init(struct pending_replies *promises, unsigned shard_count);
void pending_replies_deinit(struct pending_replies *promises, unsigned shard_count);

/* True when a reply with this ticket of shard `from` must be held. */
static inline int pending_replies_must_hold(const struct pending_replies *promises, unsigned from,
                                            uint64_t lsn) {
    return lsn > promises->from[from].durable;
}

/* Holds a reply until shard `from` has committed its ticket. Copies `promise`. */
void pending_replies_add(struct pending_replies *promises, unsigned from,
                         const struct pending_reply *promise);

/* Shard `from` has committed up to `durable`: settles what waited for it; with an error if `is_lost`. */
void pending_replies_commit(struct shard *shard, unsigned from, uint64_t durable, bool is_lost);

/* Answers all held replies with MISCONF. */
void pending_replies_fail_all(struct shard *shard);
