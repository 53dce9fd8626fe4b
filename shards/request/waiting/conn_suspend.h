/* conn_suspend.h: connections whose next command waits for something other than their own replies. Read this file
 * first.
 *
 * During `CLIENT PAUSE 5000 WRITE`, a client's SET must neither run nor fail. The router refuses it for now and
 * *suspends* the connection. The command stays in the input buffer, so nothing is copied, and the connection waits on
 * the list of its reason. When the reason ends, the whole list moves to shard->resume. The shard's own thread then
 * parses and offers each command again, and the command may be suspended again.
 *
 *              conn_suspend                conn_suspend_end                 conn_resume_due
 *   running  --------------> waiting[reason] ---------------> shard->resume ---------------> running
 *
 *   I1  A connection is on at most one list, by its paused_link, and leaves it when it closes. The queue for turns
 *       (turn.h) uses the same list node.
 *   I2  Any holder of the shard's baton may move connections between the lists, but only the shard's own thread resumes
 *       them, because parsing uses the socket.
 *
 * The caller holds the baton of the connection's shard. */
#pragma once

#include "shards/runtime/shard.h"

enum suspend_reason {
    SUSPEND_PAUSE,        /* CLIENT PAUSE (client_pause.h) */
    SUSPEND_FAILOVER,     /* a failover or a shutdown waits for replicas (gate.h) */
    SUSPEND_HOLD,         /* a transaction is about to change the rules of admission (client_pause.h) */
    SUSPEND_SOLO,         /* another connection has a solo (route/solo.h) */
    SUSPEND_SOLOIST,      /* the connection's own solo has not been granted yet */
    SUSPEND_WRITE_BUFFER, /* writes are paused on all shards, for example by a full buffer (gate.h) */
    SUSPEND_RECLAIM,      /* eviction is behind (memory_reclaim.h) */
    SUSPEND_SUBSCRIBERS,  /* a transaction has counted the shard's subscribers (publish_txn.h) */
    SUSPEND_MIGRATION,    /* a write to a key or slot that is being migrated (migration.h) */
    SUSPEND_LEAVING,      /* the connection is about to move to another shard (conn_move.h) */
    SUSPEND_MOVE,         /* a move has ended, and the inbox must run before the input (conn_move.h) */
    SUSPEND_SCRIPT,       /* a script runs and is not busy yet (script_wait.h) */
    SUSPEND_WRITER_HOLD,  /* the indexing of its earlier writes is behind (writer_hold.h) */
    SUSPEND_COLD_REPLIES, /* the client must read its earlier replies (cold_budget.h) */
    SUSPEND_INTAKE,       /* other shards have earlier input to take in (intake_wait.h) */
    SUSPEND_REASON_COUNT,
};

struct conn_suspend {
    struct link waiting[SUSPEND_REASON_COUNT]; /* oldest first */
};

void conn_suspend_init(struct conn_suspend *suspend);

/* Makes the connection wait for `reason`, in place of any other. */
void conn_suspend(struct conn *conn, enum suspend_reason reason);

/* Schedules all connections that wait for `reason` to be resumed in the shard's next iteration. */
void conn_suspend_end(struct shard *shard, enum suspend_reason reason);

/* Resumes the connections that wait for `reason` immediately, unless the server is stopping. Call it only on the
 * shard's own thread, outside of a command. */
void conn_suspend_end_now(struct shard *shard, enum suspend_reason reason);

/* Removes the connection that has waited longest, for the caller to resume; NULL if none waits. */
struct conn *conn_suspend_take(struct shard *shard, enum suspend_reason reason);

/* Schedules one connection to be resumed in the next iteration, unless it is already on a list. */
void conn_resume_soon(struct conn *conn);

/* Resumes the connections that are on shard->resume at the time of the call, unless the server is stopping. Call it
 * only on the shard's own thread, outside of a command. */
void conn_resume_due(struct shard *shard);

/* True if some connection waits for `reason`. */
static inline bool conn_suspend_has_any(const struct shard *shard, enum suspend_reason reason) {
    return UNLIKELY(!link_is_empty(&shard->suspend->waiting[reason]));
}

/* The number of connections that wait for `reason`. Takes linear time. */
unsigned conn_suspend_count(const struct shard *shard, enum suspend_reason reason);
