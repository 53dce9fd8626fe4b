/* engine_snapshot.h: point-in-time iteration over all databases of an engine while commands keep running. Built on
 * core/keyspace/keyspace_snapshot.h.
 *
 * Each entry is reported with the index its database had when the snapshot began, regardless of later SWAPDBs. A
 * database dropped by FLUSHDB or FLUSHALL is kept alive until it has been scanned.
 *
 * An engine has at most one snapshot at a time (engine->snapshot). Thread: the one that runs the shard. */
#pragma once

#include "core/exec/exec.h"
#include "core/keyspace/keyspace_snapshot.h"

struct engine_snapshot_ops {
    /* Called just before an unsaved entry is modified or removed. Must save or freeze it before returning. */
    void (*save)(void *ctx, int db, struct entry *e);
    /* Called when the scan reaches an unsaved entry. */
    enum keyspace_snapshot_action (*visit)(void *ctx, int db, struct entry *e);
    void *ctx;
};

/* One database that the snapshot scans. */
struct engine_snapshot_source {
    struct keyspace_snapshot hook;
    struct engine_snapshot *snapshot;
    struct keyspace *ks; /* NULL once fully scanned */
    int db;
    bool is_dropped;       /* the database was flushed; the snapshot now owns `ks` */
    size_t retained_bytes; /* the size of `ks` when it was dropped */
};

struct engine_snapshot {
    struct engine *engine;
    struct engine_snapshot_ops ops;
    struct engine_snapshot_source *sources; /* one per non-empty database; sources[at..] remain */
    unsigned source_count;
    unsigned at;
    struct keyspace_snapshot_cursor cursor; /* scan position in sources[at] */
    uint64_t key_count;                     /* total keys when the snapshot began */
    size_t retained_bytes;                  /* the sum of retained_bytes over sources[at..] */
    bool is_cancelled;
};

/* Starts a snapshot; none may be in progress. Copies `ops`. `snapshot` must not move until it is complete. */
void engine_snapshot_begin(struct engine_snapshot *snapshot, struct engine *engine,
                           const struct engine_snapshot_ops *ops);

/* Scans at most a few hundred entries. Returns true when the snapshot is complete and has freed its state. */
bool engine_snapshot_step(struct engine_snapshot *snapshot);

/* True once engine_snapshot_step has returned true. */
static inline bool engine_snapshot_is_done(const struct engine_snapshot *snapshot) {
    return snapshot->sources == NULL;
}

/* The keyspace that was database `db` when the snapshot began. NULL if it was empty, or has been scanned. */
const struct keyspace *engine_snapshot_find_db(const struct engine_snapshot *snapshot, int db);

/* Suppresses all further callbacks. The caller must still call engine_snapshot_step until it returns true. */
void engine_snapshot_cancel(struct engine_snapshot *snapshot);

/* Frees an unfinished snapshot. Only for engine teardown. */
void engine_snapshot_abort(struct engine_snapshot *snapshot);

/* The memory of the dropped databases that the snapshot keeps. */
size_t engine_snapshot_retained_bytes(const struct engine_snapshot *snapshot);

/* For engine_drop_db: takes ownership of `ks` and returns true if the snapshot has yet to finish scanning it. */
bool engine_snapshot_retain(struct engine_snapshot *snapshot, struct keyspace *ks);
