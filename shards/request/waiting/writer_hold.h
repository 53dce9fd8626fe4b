/* writer_hold.h: back-pressure on one client, for work that its writes have left on a shard.
 *
 * A write to an indexed key is answered at once, and indexed later. When such work piles up, the key's owner *holds*
 * the connection that has caused it: its next commands stay in its input until the owner releases it. Commands that
 * have been routed already still run, and so does the rest of a short pipeline. If there is no next command, its last
 * replies wait instead, so that a client that opens a connection for each write is slowed too. Other connections are
 * not affected.
 *
 * A connection may be held by several shards, and for several backlogs. All streams from a primary count as one
 * connection of shard 0. The caller holds the shard's baton. */
#pragma once

#include "core/ds/hashtable.h"
#include "shards/runtime/shard.h"

#define WRITER_HOLD_PRIMARY UINT64_MAX /* in place of a connection's ID */

/* shard->writer_hold. Fields are private. */
struct writer_hold {
    struct hashtable placed; /* the holds that this shard has placed as a key owner, by connection ID */
    struct hashtable held;   /* the connections of this shard that are held, by connection ID */
};

void writer_hold_deinit(struct writer_hold *holds);

/* ---- on the owner ---- */

/* True if a key is being changed by a command, and so there is a connection that can be held. */
bool writer_hold_is_possible(const struct shard *shard);

/* Holds the connection whose command is changing a key, and records the hold in `writers`. The caller has one such list
 * for each backlog of work. Does nothing if the list has that connection already. */
void writer_hold_add(struct shard *shard, struct link *writers);

/* Ends the holds in the list, and empties it. */
void writer_hold_release(struct shard *shard, struct link *writers);

/* ---- on the coordinator ---- */

bool writer_hold__has(const struct shard *shard, uint64_t conn_id);

/* True if the connection with this ID must not route a command now. The shard is woken when that changes. */
static inline bool writer_hold_has(const struct shard *shard, uint64_t conn_id) {
    return UNLIKELY(shard->writer_hold->held.count != 0) && writer_hold__has(shard, conn_id);
}

/* Suspends a client that is held and returns true, unless a script is busy: its next command may be SCRIPT KILL. */
bool writer_hold_suspend(struct shard *shard, struct conn *conn);

void writer_hold__delay_replies(struct shard *shard);

/* Takes the held clients that have no further command off the list of those with output, and suspends them. Call on the
 * shard's own thread, before it sends replies. */
static inline void writer_hold_delay_replies(struct shard *shard) {
    if (UNLIKELY(shard->writer_hold->held.count != 0))
        writer_hold__delay_replies(shard);
}
