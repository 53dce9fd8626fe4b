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
    bool is_for_all;     /* false: only writes are paused */
    bool may_have_ended; /* this or another pause of writes: postponed retries are due (txn_retry.h) */
};

/* Must this connection's next command wait? */
bool client_pause_applies(const struct shard *shard, const struct conn *conn, bool may_write);

/* Postpones the connection's next command until the pause ends. */
void client_pause_wait(struct conn *conn);

/* Starts a pause until `until_ms` (Unix time). If one is active, the new mode and the later end time apply, and
 * postponed commands are checked again. */
void client_pause_begin(struct shard *shard, int64_t until_ms, bool is_for_all);

/* Ends the pause, if any. */
void client_pause_end(struct shard *shard);

/* Has the postponed retries checked again. Call it when any pause of writes ends or may have ended. */
void client_pause_recheck_retries(struct shard *shard);

/* Ends the pause if it has expired. Called once per event loop iteration. */
void client_pause_check(struct shard *shard);
