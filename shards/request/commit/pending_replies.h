/* pending_replies.h: replies that wait until the effects they depend on are committed (commit.h).
 *
 * The +OK of a SET must not leave before the SET is in the AOF, and neither must the reply to a GET that has seen it.
 * So a reply from shard S carries an LSN (log sequence number) of S, or 0 if it depends on nothing. The coordinator
 * *holds* the reply in its reply position (reply_order.h) until S reports that this LSN is committed.
 *
 * There is one FIFO queue per source shard and level (see LSN_IS_REPLICATED). The limits on a connection's commands in
 * flight (reply_limit.h) bound the queues.
 *
 * The caller holds the coordinator's baton. */
#pragma once

#include "core/base/attr.h"
#include "core/base/bytes.h"
#include "core/base/min_max.h"
#include "core/base/shard_set.h"

#include <stddef.h>
#include <stdint.h>

struct shard;
struct conn;

/* The low bit of an LSN is its *level*. If it is clear, the reply waits until the effect is stored. If it is set, the
 * reply also waits for the replicas. */
enum { LSN_IS_REPLICATED = 1 };

/* The LSN to wait for in place of both `a` and `b`: the later one, at the higher level. */
static inline uint64_t lsn_later(uint64_t a, uint64_t b) {
    return MAX_OF(a, b) | ((a | b) & LSN_IS_REPLICATED);
}

/* How far a shard has committed, as it reports to coordinators. No field ever decreases. */
struct pending_progress {
    uint64_t committed[2]; /* the highest committed LSN of each level */
    uint64_t abandoned;    /* up to this LSN, a reply that waits for replicas has an unknown outcome */
};

struct pending_reply {
    uint64_t lsn;
    struct conn *conn; /* kept alive by its in_flight */
    uint64_t position;
    size_t reply_bytes;
    uint32_t count;     /* the number of replies in the position (pending_replies_extend) */
    int64_t noticed_ms; /* when pending_replies_expire first saw the entry; 0: not yet */
};

struct pending_reply_queue {
    struct pending_reply *ring; /* `cap` entries, a power of two */
    uint32_t cap;
    uint64_t head, tail; /* the queue is [head, tail), modulo `cap` */
};

struct pending_source {
    struct pending_progress progress;
    uint64_t lost;   /* the highest LSN that was reported as committed while the AOF was lost */
    uint64_t newest; /* lsn_later of all replies that have been held */
    struct pending_reply_queue queues[2]; /* per level */
};

struct pending_replies {
    struct pending_source *from; /* per shard */
    uint64_t count;              /* see pending_replies_count */
    struct shard_set awaited;    /* includes every shard for which a reply is held */
};

void pending_replies_init(struct pending_replies *pending, unsigned shard_count);
void pending_replies_deinit(struct pending_replies *pending, unsigned shard_count);

/* True if shard `from` has stopped waiting for replicas to acknowledge this LSN, so that its reply becomes an error. */
static inline bool pending_replies_is_abandoned(const struct pending_replies *pending, unsigned from,
                                                uint64_t lsn) {
    return (lsn & LSN_IS_REPLICATED) && lsn <= pending->from[from].progress.abandoned;
}

/* True if a reply that arrives now becomes an error, as it would have if it had been held. */
static inline bool pending_replies_has_failed(const struct pending_replies *pending, unsigned from,
                                              uint64_t lsn) {
    return (lsn != 0 && lsn <= pending->from[from].lost) || pending_replies_is_abandoned(pending, from, lsn);
}

/* True if a reply with this LSN of shard `from` cannot be sent as it is. */
static inline bool pending_replies_must_hold(const struct pending_replies *pending, unsigned from,
                                             uint64_t lsn) {
    return lsn != 0 && (lsn > pending->from[from].progress.committed[lsn & LSN_IS_REPLICATED] ||
                        pending_replies_has_failed(pending, from, lsn));
}

/* An LSN that covers all held replies of shard `from`; 0 if it has reported that their effects are stored. */
static inline uint64_t pending_replies_find_unstored(const struct pending_replies *pending, unsigned from) {
    const struct pending_source *source = &pending->from[from];
    return (source->newest & ~(uint64_t)LSN_IS_REPLICATED) > source->progress.committed[0] ? source->newest
                                                                                           : 0;
}

/* Holds a reply until shard `from` has committed its LSN, which has not failed. Copies the entry. Returns true
 * if it is the first of its queue, in which case the caller must call commit_catch_up. */
bool pending_replies_add(struct pending_replies *pending, unsigned from, const struct pending_reply *entry);

/* Holds one more reply of a pipeline cheaply, by copying it into the position of the connection's previous reply. That
 * works if the previous reply was the last to be held and has the same LSN of shard `from`; otherwise the function
 * returns false. The command gets no position of its own, so it must not cause pushes to the connection. */
bool pending_replies_extend(struct pending_replies *pending, unsigned from, uint64_t lsn, struct conn *conn,
                            struct bytes reply) ATTR_MUST_USE;

/* Releases the replies that shard `from` has committed. If AOF data was lost, they become errors. */
void pending_replies_commit(struct shard *shard, unsigned from, const struct pending_progress *progress,
                            bool is_lost);

/* Answers all held replies with MISCONF. */
void pending_replies_fail_all(struct shard *shard);

/* Call at each tick, with a monotonic time above 0. The replies that have waited for replicas since a call at least
 * `timeout_ms` ago become errors. */
void pending_replies_expire(struct shard *shard, int64_t now_ms, int64_t timeout_ms);

/* Counts, and returns in RESP, the error for a reply that has failed (pending_replies_has_failed). */
const char *pending_replies_note_failed(struct shard *shard, unsigned from, uint64_t lsn);

/* The number of held replies; one that waits for several shards counts once for each. */
static inline uint64_t pending_replies_count(const struct pending_replies *pending) {
    return pending->count;
}
