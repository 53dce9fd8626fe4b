/* conn_suspend.h: connections whose next command waits for something other than their own replies.
 *
 * The command stays in the input buffer, and the connection waits on one list per reason. When the reason ends, all
 * of them move to shard->resume. The shard's own thread then offers each command again, and it may be suspended again.
 * A connection is on at most one list, by its paused_link, and leaves it when it closes.
 *
 * The caller holds the baton of the connection's shard. */
#pragma once

#include "shards/runtime/shard.h"

enum suspend_reason {
    SUSPEND_PAUSE,        /* CLIENT PAUSE (client_pause.h) */
    SUSPEND_HOLD,         /* a transaction is about to change the rules of admission (client_pause.h) */
    SUSPEND_WRITE_BUFFER, /* writes are paused on all shards, for example by a full buffer (gate.h) */
    SUSPEND_RECLAIM,      /* eviction is behind (memory_reclaim.h) */
    SUSPEND_SUBSCRIBERS,  /* a transaction has counted the shard's subscribers (publish_txn.h) */
    SUSPEND_MIGRATION,    /* a write to a key or slot that is being migrated (migration.h) */
    SUSPEND_MOVE,         /* the input was held for a move to another shard (conn_move.h) */
    SUSPEND_SCRIPT,       /* a script runs and is not busy yet (script_wait.h) */
    SUSPEND_WRITER_HOLD,  /* the indexing of its earlier writes is behind (writer_hold.h) */
    SUSPEND_REASON_COUNT,
};

struct conn_suspend {
    struct link waiting[SUSPEND_REASON_COUNT]; /* oldest first */
};

void conn_suspend_init(struct conn_suspend *suspend);

/* Makes the connection wait for `reason`, in place of any other. */
void conn_suspend(struct conn *conn, enum suspend_reason reason);

/* Has all connections that wait for `reason` resumed in the shard's next iteration. */
void conn_suspend_end(struct shard *shard, enum suspend_reason reason);

/* Resumes them immediately, unless the server is stopping. Only on the shard's own thread, outside of a command. */
void conn_suspend_end_now(struct shard *shard, enum suspend_reason reason);

/* Removes the connection that has waited longest, for the caller to resume; NULL if none waits. */
struct conn *conn_suspend_take(struct shard *shard, enum suspend_reason reason);

/* Has one connection resumed in the next iteration, unless it is suspended. */
void conn_resume_soon(struct conn *conn);

/* Resumes the connections that were on shard->resume at the call. Same conditions as conn_suspend_end_now. */
void conn_resume_due(struct shard *shard);

/* True if some connection waits for `reason`. */
static inline bool conn_suspend_has_any(const struct shard *shard, enum suspend_reason reason) {
    return UNLIKELY(!link_is_empty(&shard->suspend->waiting[reason]));
}

/* How many do. Takes linear time. */
unsigned conn_suspend_count(const struct shard *shard, enum suspend_reason reason);
