/* expire_schedule.h: finds the databases of a shard in which active expiry has work, without visiting the others.
 *
 * Each keyspace that is attached keeps its own time in the schedule up to date. Times are Unix milliseconds. Thread:
 * the owning shard. */
#pragma once

#include <stdint.h>

struct keyspace;
struct expire_schedule;

struct expire_schedule *expire_schedule_new(void);

/* Frees the schedule. A keyspace that is still attached must not be used afterwards, except to free it. */
void expire_schedule_free(struct expire_schedule *schedule);

/* Makes `ks`, which may be NULL, the keyspace of database `db`. The caller must detach the database's former keyspace,
 * or attach that keyspace to another database. */
void expire_schedule_attach(struct expire_schedule *schedule, int db, struct keyspace *ks);
void expire_schedule_detach(struct keyspace *ks);

/* Returns the database that expire_schedule_next would return first, or -1, and changes nothing. */
int expire_schedule_find_due(const struct expire_schedule *schedule, int64_t now_ms);

/* True if an attached keyspace has ever had a value with timed records (value_ops.drop_records). */
bool expire_schedule_has_seen_records(const struct expire_schedule *schedule);

/* Returns a database in which expire_step may have work at `now_ms`, or -1. O(log n) for n databases.
 *
 * For fairness, the search continues after the previous result and wraps around. Start a pass with *passed = 0, and
 * call until the result is -1. One pass returns no database twice. */
int expire_schedule_next(struct expire_schedule *schedule, int64_t now_ms, uint64_t *passed);

/* The earliest time at which expire_schedule_next returns a database; INT64_MAX: never. */
int64_t expire_schedule_next_ms(const struct expire_schedule *schedule);
