/* pending_replies.h: replies that wait until the AOF frames they depend on are committed (ADR 40).
 *
 * A reply from shard S carries the LSN in S's AOF that it depends on. The coordinator holds the reply in its position
 * until S reports that this LSN is committed. There is one FIFO queue per source shard.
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
    uint64_t position;
    size_t reply_bytes;
};

struct pending_reply_queue {
    struct pending_reply *ring; /* power of two */
    uint32_t cap;
    uint64_t head, tail;
    uint64_t durable; /* last committed LSN */
};

struct pending_replies {
    struct pending_reply_queue *from; /* per shard */
};

void pending_replies_init(struct pending_replies *pending, unsigned shard_count);
void pending_replies_deinit(struct pending_replies *pending, unsigned shard_count);

/* True if shard `from` has not yet committed this LSN. */
static inline int pending_replies_must_hold(const struct pending_replies *pending, unsigned from,
                                            uint64_t lsn) {
    return lsn > pending->from[from].durable;
}

/* Holds a reply until shard `from` has committed its LSN. Copies the entry. */
void pending_replies_add(struct pending_replies *pending, unsigned from, const struct pending_reply *entry);

/* Releases the replies up to the LSN that shard `from` has committed. If AOF data was lost, they become errors. */
void pending_replies_commit(struct shard *shard, unsigned from, uint64_t durable, bool is_lost);

/* Answers all held replies with MISCONF. */
void pending_replies_fail_all(struct shard *shard);
