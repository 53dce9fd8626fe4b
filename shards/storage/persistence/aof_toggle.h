/* aof_toggle.h: enables and disables the AOF at run time (CONFIG SET appendonly).
 *
 * Enabling runs an initial rewrite (aof_rewrite.h). To disable, all shards end their segments at the same point of
 * the serial order, discard later frames and free the AOF once no request has a reservation. The files are kept.
 *
 * After a failed fsync the AOF is disabled and enabled again automatically. */
#pragma once

struct server;
struct shard;

/* Applies the appendonly directive if that is possible now; each tick retries. On shard 0. */
void aof_toggle_apply(struct shard *shard);

/* True if appendonly is yes but the initial rewrite has not started. On shard 0. */
bool aof_toggle_is_pending(const struct server *server);

/* Frees the AOF of a shard that has disabled it, if possible. Once per iteration, on each shard's thread. */
void aof_toggle_try_close(struct shard *shard);

/* Close and restart the AOF around a replacement of the data set, such as a full sync. On shard 0. Call
 * aof_toggle_suspend until it returns true: the AOF is then closed, and its files are kept. aof_toggle_resume starts a
 * new AOF if appendonly is yes. */
bool aof_toggle_suspend(struct shard *shard);
void aof_toggle_resume(struct shard *shard);

/* True while the AOF that follows aof_toggle_resume, or replaces an orphaned one, is being written and has not
 * failed. */
bool aof_toggle_is_replacing(const struct server *server);
