/* keyspace_snapshot.h: what a table held at one moment, told entry by entry while it goes on changing.
 *
 * A *cut* begins at that moment. From then on each entry that was there is told exactly once, as it stood there: when
 * the walk comes to it, or right before it changes or leaves the table, whichever is first. Entries that come later
 * are not told. So a snapshot needs no copy of the table, only time for the walk and room for what is told early.
 *
 * Costs: one bit per entry, kept up to date by the table; while no cut is under way, one comparison per change.
 * Thread: the shard's. */
#pragma once

#include "core/keyspace/keyspace.h"

struct keyspace_snapshot {
    /* The entry is about to change or to leave. It must not be changed here, nor the table. */
    void (*save)(void *ctx, struct keyspace *ks, struct entry *e);
    void *ctx;
};

/* Begins a cut; none may be under way. Borrows `cut` until keyspace_snapshot_end. */
void keyspace_snapshot_begin(struct keyspace *ks, const struct keyspace_snapshot *cut);

enum keyspace_snapshot_action {
    KEYSPACE_SNAPSHOT_SAVED, /* go on */
    KEYSPACE_SNAPSHOT_PAUSE, /* it was saved; enough for now */
    KEYSPACE_SNAPSHOT_LATER, /* it was not saved: the walk ends here, and comes back to it unless it is told before */
};

struct keyspace_snapshot_visitor {
    enum keyspace_snapshot_action (*visit)(void *ctx, struct entry *e);
    void *ctx;
};

/* Where a walk stands; all zero at first. */
struct keyspace_snapshot_cursor {
    uint64_t hash;  /* in the segment that it is at */
    uint32_t first; /* place of that segment to look at first; a hint, the others are looked at as well */
};

/* The walk: shows the entries that were not told yet, some hundred at most. True when it is over: all have been
 * told. */
bool keyspace_snapshot_step(struct keyspace *ks, struct keyspace_snapshot_cursor *at,
                            struct keyspace_snapshot_visitor visitor);

/* True if the entry was there at the cut and has not been told. */
bool keyspace_snapshot_is_pending(const struct keyspace *ks, const struct entry *e);

/* The entry, for which the visitor had answered KEYSPACE_SNAPSHOT_LATER, has been saved. */
void keyspace_snapshot_mark_saved(struct keyspace *ks, struct entry *e);

/* Ends a cut whose walk is over. */
void keyspace_snapshot_end(struct keyspace *ks);
