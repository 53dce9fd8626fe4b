/* engine_snapshot.h: all databases of an engine as they were at one moment (core/keyspace/keyspace_snapshot.h), while
 * commands go on.
 *
 * Entries are told with the number that their database had at the cut, whatever SWAPDB does meanwhile. Databases that
 * FLUSHALL drops are kept until the walk has been through them; their keys are told from there, and nothing is hurried.
 *
 * One cut at a time per engine; engine->snapshot points to it. Thread: the shard's. */
#pragma once

#include "core/exec/exec.h"
#include "core/keyspace/keyspace_snapshot.h"

struct engine_snapshot_ops {
    /* The entry is about to change or to leave its table: it must be dealt with now. */
    void (*save)(void *ctx, int db, struct entry *e);
    /* Its turn in the walk has come. */
    enum keyspace_snapshot_action (*visit)(void *ctx, int db, struct entry *e);
    void *ctx;
};

struct engine_snapshot_source {
    struct keyspace_snapshot hook;
    struct engine_snapshot *snapshot;
    struct keyspace *ks; /* NULL: the walk is through it */
    int db;
    bool is_dropped; /* it belongs to the cut */
};

struct engine_snapshot {
    struct engine *engine;
    struct engine_snapshot_ops ops;
    struct engine_snapshot_source *sources; /* those from `at` on are to be walked */
    unsigned source_count;
    unsigned at;
    struct keyspace_snapshot_cursor cursor; /* where the walk through sources[at] stands */
    uint64_t key_count;                     /* of all sources at the cut */
    bool is_cancelled;
};

void engine_snapshot_begin(struct engine_snapshot *snapshot, struct engine *engine,
                           const struct engine_snapshot_ops *ops);

/* Walks through some hundred entries at most. True: all have been told, the cut is over and owns nothing any more. */
bool engine_snapshot_step(struct engine_snapshot *snapshot);

/* The number that this table had at the cut. It must be one that the walk is not through. */
int engine_snapshot_db(const struct engine_snapshot *snapshot, const struct keyspace *ks);

/* The entry that `visit` had put off has been saved. */
void engine_snapshot_mark_saved(struct engine_snapshot *snapshot, struct entry *e);

/* Nothing is told any more; the steps must be taken to their end all the same. */
void engine_snapshot_cancel(struct engine_snapshot *snapshot);

/* The engine ends before the cut does: frees what this one has. */
void engine_snapshot_abort(struct engine_snapshot *snapshot);

/* For engine_drop_db: true if the cut takes the table, which it still has to go through. */
bool engine_snapshot_retain(struct engine_snapshot *snapshot, struct keyspace *ks);
