/* client_pause.h: CLIENT PAUSE, which postpones all commands or only writes.
 *
 * Each shard has a copy of the pause state, updated by message. A postponed command stays in its connection's input
 * buffer, and the connection waits on a list. Replies to earlier commands are still sent. Active expiration stops
 * during a pause, so the data set does not change.
 *
 * The caller holds the shard's baton. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct shard;
struct conn;

struct client_pause {
    int64_t until_ms;    /* wall clock; 0: no pause */
    unsigned hold_count; /* of client_pause_hold */
    bool is_for_all;     /* false: only writes are paused */
    bool may_have_ended; /* this or another pause of writes: postponed retries are due (txn_retry.h) */
};

static inline bool client_pause_is_on(const struct client_pause *pause) {
    return pause->until_ms != 0 || pause->hold_count != 0;
}

/* Must this connection's next command wait for the end of CLIENT PAUSE? */
bool client_pause_applies(const struct shard *shard, const struct conn *conn, bool may_write);

/* Returns true after suspending the connection, if its next command must wait for the end of a pause or a hold. */
bool client_pause_postpone(struct shard *shard, struct conn *conn, bool may_write);

/* Starts a pause until `until_ms` (Unix time). If one is active, the new mode and the later end time apply, and
 * postponed commands are checked again. */
void client_pause_begin(struct shard *shard, int64_t until_ms, bool is_for_all);

/* Ends the pause, if any. */
void client_pause_end(struct shard *shard);

/* Between these calls the shard admits no command and starts no retry, so that a transaction can change the rules of
 * admission with nothing in flight (txn_global.h). Holds nest. */
void client_pause_hold(struct shard *shard);
void client_pause_release(struct shard *shard);

/* Must this connection's next command wait for that? Not while a script is busy: it must be possible to kill it. */
bool client_pause_holds(const struct shard *shard, const struct conn *conn);

/* Resumes the connections that need not wait for a hold any more. Called once per iteration of the event loop and of
 * the busy loop, on the shard's own thread. */
void client_pause_resume_held(struct shard *shard);

/* Has the postponed retries checked again. Call it when any pause of writes ends or may have ended. */
void client_pause_recheck_retries(struct shard *shard);

/* Ends the pause if it has expired. Called once per event loop iteration. */
void client_pause_check(struct shard *shard);
