/* aof_listing.h: keeps the manifest and the tail table up to date about the commit journal.
 *
 * The manifest lists the journal whenever the segments may depend on it, so that no version loads them without it. A
 * start or a rewrite under appendfsync always lists it at once. This module does the rest:
 *   - It lists the journal when the policy becomes `always` later, or the first attempt has failed, as on a full
 *     disk. It tries that once a second.
 *   - It records the journal's progress in the tail table once a second.
 *   - It unlists the journal when the AOF has been closed with all segments fsynced.
 *
 * A failure loses nothing. Shards do without a journal that is not listed, and one that stays listed is valid.
 * Thread: shard 0, except where noted. */
#pragma once

struct server;
struct shard;

/* Starts a background job if one is due. Do not call it while the server loads. */
void aof_listing_tick(struct shard *shard);

/* True unless a job is running. Recovery must not run beside one. */
bool aof_listing_is_idle(const struct server *server);

/* Unlists a journal that is not needed, blocking. Call it when all other threads have ended. */
void aof_listing_finish(struct server *server);
