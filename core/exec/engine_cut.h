/* engine_cut.h: all databases of an engine as they were at one moment (core/keyspace/keyspace_snapshot.h), while
 * commands go on.
 *
 * Entries are told with the number that their database had at the cut, whatever SWAPDB does meanwhile. Databases that
 * FLUSHALL drops are kept until the walk has been through them; their keys are told from there, and nothing is hurried.
 *
 * One cut at a time per engine; engine->cut points to it. Thread: the shard's. */
#pragma once

#include "core/exec/exec.h"
#include "core/keyspace/keyspace_snapshot.h"

struct engine_cut_ops {
    /* The entry is about to change or to leave its table: it must be dealt with now. */
    void (*save)(void *ctx, int db, struct entry *e);
    /* Its turn in the walk has come. */
    enum keyspace_snapshot_action (*visit)(void *ctx, int db, struct entry *e);
    void *ctx;
};

struct engine_cut_source {
    struct keyspace_snapshot hook;
    struct engine_cut *cut;
    struct keyspace *ks; /* NULL: the walk is through it */
    int db;
    bool is_dropped; /* it belongs to the cut */
};

struct engine_cut {
    struct engine *engine;
    struct engine_cut_ops ops;
    struct engine_cut_source *sources; /* those from `at` on are to be walked */
    unsigned source_count;
    unsigned at;
    struct keyspace_snapshot_cursor place; /* where the walk through sources[at] stands */
    uint64_t key_count;                    /* of all sources at the cut */
    bool is_muted;
};

void engine_cut_begin(struct engine_cut *cut, struct engine *engine, const struct engine_cut_ops *ops);

/* Walks through some hundred entries at most. True: all have been told, the cut is over and owns nothing any more. */
bool engine_cut_step(struct engine_cut *cut);

/* The number that this table had at the cut. It must be one that the walk is not through. */
int engine_cut_db(const struct engine_cut *cut, const struct keyspace *ks);

/* The entry that `visit` had put off has been saved. */
void engine_cut_settle(struct engine_cut *cut, struct entry *e);

/* Nothing is told any more; the steps must be taken to their end all the same. */
void engine_cut_mute(struct engine_cut *cut);

/* The engine ends before the cut does: frees what this one has. */
void engine_cut_abandon(struct engine_cut *cut);

/* For engine_drop_db: true if the cut takes the table, which it still has to go through. */
bool engine_cut_keep(struct engine_cut *cut, struct keyspace *ks);
