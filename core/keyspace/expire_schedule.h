/* expire_schedule.h: finds the databases of a shard in which active expiry has work, without visiting the others.
 *
 * Each keyspace that is attached keeps its own time in the schedule up to date. Times are Unix milliseconds. Thread:
 * the owning shard. */
#pragma once

#include <stdint.h>

struct keyspace;
struct expire_schedule;

struct expire_schedule *expire_schedule_new(void);

/* Keyspaces that are still attached may only be freed afterwards. */
void expire_schedule_free(struct expire_schedule *schedule);

/* Makes `ks`, which may be NULL, the keyspace of database `db`. The former one must be detached, or attached
 * elsewhere. */
void expire_schedule_attach(struct expire_schedule *schedule, int db, struct keyspace *ks);
void expire_schedule_detach(struct keyspace *ks);

/* Returns a database in which expire_step may have work at `now_ms`, or -1. O(log n) for n databases.
 *
 * The databases take turns: the search continues after the last result, and wraps around. Start a round with
 * *passed = 0. It ends when the search has passed all databases, so it returns none twice. */
int expire_schedule_next(struct expire_schedule *schedule, int64_t now_ms, uint64_t *passed);
