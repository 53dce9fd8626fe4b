/* active_expire.h: the active expiration cycle of one shard. */
#pragma once

#include "core/base/bytes.h"

#include <stdint.h>

struct budget;
struct entry;
struct shard;

/* Gets an entry of database `db` that is due, but locked. Must not change the keyspace or the locks. */
typedef void active_expire_on_skipped(struct shard *shard, int db, const struct entry *e, uint64_t hash);

/* Runs one slice of active expiry, and sets shard->next_removal_ns to the time of the next. Call it then, and at each
 * tick. Only on the shard's own thread. */
void active_expire_run(struct shard *shard, active_expire_on_skipped *on_skipped);

/* Moves shard->next_removal_ns forward, to one pause from now. Only on the shard's own thread. */
void active_expire_run_soon(struct shard *shard);

/* The length of a slice. */
int64_t active_expire_slice_ns(const struct shard *shard);

/* False while nothing may be deleted in the background, as during CLIENT PAUSE. */
bool active_expire_is_allowed(const struct shard *shard);

/* True if the entry has expired, or has parts that have, and deleting them is up to this server. */
bool active_expire_is_due(const struct shard *shard, const struct entry *e);

/* Delete what is due in one key or in all, for the holder of that key's lock or of the shard lock, who must have asked
 * active_expire_is_allowed. Return true if the budget has ended first. Only on the shard's own thread. */
bool active_expire_held_key(struct shard *shard, int db, struct bytes key, uint64_t hash,
                            struct budget *budget);
bool active_expire_held_shard(struct shard *shard, struct budget *budget);

/* When active_expire_run is next due (features.def). */
int64_t active_expire_due_ms(const struct shard *shard);
