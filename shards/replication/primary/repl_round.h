/* repl_round.h: collects the shards' logs in rounds, and adds them to the backlog. repl_round.c explains how. */
#pragma once

#include <stdint.h>

struct repl_round;
struct repl_session;
struct server;
struct shard;
struct snapshot;

/* ---- shard 0 ---- */

/* Broadcasts a marker, after which the logs are on if the history is active and not following.
 * `on_merged` may be NULL. */
void repl_round_start(struct shard *shard, void (*on_merged)(struct shard *shard));

/* Starts a round, unless the history is not active or writes are being drained. */
void repl_round_collect(struct shard *shard);

/* On shard 0: starts a round, which skips the quiet shards if it can, and calls `on_merged` once the offset includes
 * it. Returns false and does nothing if no round may start now. */
bool repl_round_collect_then(struct shard *shard, void (*on_merged)(struct shard *shard));

/* Makes the start of the snapshot the marker of a round, primary->snapshot_round. The caller begins it at once. */
void repl_round_at_snapshot(struct shard *shard, struct snapshot *snapshot,
                            void (*on_merged)(struct shard *shard));

/* Before that start: makes the session's senders, if they wait, start after the round. */
void repl_round__add_senders(struct shard *shard, struct repl_round *round, struct repl_session *session);

/* When the next round is due, by io_now_ns; or INT64_MAX. */
int64_t repl_round_next_ns(const struct shard *shard);

/* Starts a round if one is due. */
void repl_round_start_due(struct shard *shard);

/* Merges what is left in the logs, after all threads have ended. Returns false if that is not possible. */
bool repl_round_merge_rest(struct server *server);

/* ---- every shard; the caller holds the baton ---- */

/* Passes the sealed log batches to the senders and to shard 0, as far as they are complete. */
void repl_round__take_sealed(void *shard);

/* Hands the log's complete records to the kernel for the replicas with shard streams, and releases the replies that
 * waited for that. Call between messages, or with `is_in_request` from inside a long command. Returns true if a socket
 * is full, so that the shard's own thread must try again. */
bool repl_round_flush(struct shard *shard, bool is_in_request);

/* Tells shard 0 if the log has new records. */
void repl_round_report_log(struct shard *shard);

/* In debug builds, aborts if a sparse round could skip the shard although it has writes or messages. Call it before and
 * after a sleep. */
void repl_round_assert_reported(const struct shard *shard);
