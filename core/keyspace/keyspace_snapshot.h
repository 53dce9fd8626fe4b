/* keyspace_snapshot.h: a point-in-time snapshot of a keyspace that keeps accepting writes, without fork().
 *
 * Each entry that exists when the snapshot begins is emitted exactly once, with the value it had then: when the scan
 * reaches it, or just before it is modified or removed, whichever comes first. Later entries are not emitted. Only
 * entries that are emitted early need buffer space.
 *
 * Cost: one bit per entry, and one comparison per write when no snapshot is active. Thread: the owning shard. */
#pragma once

#include "core/keyspace/keyspace.h"

struct keyspace_snapshot {
    /* Called before an unsaved entry is modified or removed. Must not modify the entry or the keyspace. */
    void (*save)(void *ctx, struct keyspace *ks, struct entry *e);
    void *ctx;
};

/* Starts a snapshot; only one may be active. Borrows `snapshot` until keyspace_snapshot_end. */
void keyspace_snapshot_begin(struct keyspace *ks, const struct keyspace_snapshot *snapshot);

/* The active snapshot, or NULL. */
const struct keyspace_snapshot *keyspace_snapshot_find(const struct keyspace *ks);

enum keyspace_snapshot_action {
    KEYSPACE_SNAPSHOT_SAVED, /* saved; continue */
    KEYSPACE_SNAPSHOT_PAUSE, /* saved; end this step */
};

struct keyspace_snapshot_visitor {
    enum keyspace_snapshot_action (*visit)(void *ctx, struct entry *e);
    void *ctx;
};

/* The scan position; initially zero. */
struct keyspace_snapshot_cursor {
    uint64_t hash;  /* a hash in the current subtable */
    uint32_t first; /* slot to resume at; earlier slots are rechecked afterwards */
};

/* Visits the unsaved entries of one subtable (at most a few hundred). Returns true when all entries are saved. */
bool keyspace_snapshot_step(struct keyspace *ks, struct keyspace_snapshot_cursor *at,
                            struct keyspace_snapshot_visitor visitor);

/* True if the entry belongs to the snapshot and is not saved yet. */
bool keyspace_snapshot_is_pending(const struct keyspace *ks, const struct entry *e);

/* Marks a pending entry as saved, for a caller that has found it without the scan. */
void keyspace_snapshot_mark_saved(const struct keyspace *ks, struct entry *e);

/* Ends a snapshot whose scan is complete. */
void keyspace_snapshot_end(struct keyspace *ks);
