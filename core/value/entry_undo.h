/* entry_undo.h: undoes the changes to a large value without copying all of it.
 *
 * A script that may have to be rolled back (shards/request/inflight/undo_log.h) saves each key before writing to it.
 * For a large value, an undo buffer (core/ds/undo_buffer.h) records only the blocks that change.
 *
 * entry_undo_begin takes constant time. Afterwards the entry may be modified, renamed or freed, and a snapshot may
 * still be reading it (frozen_entry.h). End with entry_undo_rollback or entry_undo_commit. Thread: the one that has the
 * entry. */
#pragma once

#include "core/ds/undo_buffer.h"
#include "core/value/entry.h"
#include "core/value/lazyfree.h"

/* The struct must not move between entry_undo_begin and the rollback or commit. */
struct entry_undo {
    struct entry *entry; /* a shallow copy of the original; NULL after rollback or commit */
    struct undo_buffer buffer;
};

/* Starts recording the changes to the value of `e`. Returns false, doing nothing, if the value already has an undo
 * buffer or has no copy-on-write slot, as with an inline string, a listpack or an intset. */
bool entry_undo_begin(struct entry_undo *undo, const struct entry *e) ATTR_MUST_USE;

/* True between entry_undo_begin and the rollback or commit, for the entry that holds the value. */
bool entry_undo_is_recording(const struct entry *e);

/* Gives the entry as it was at entry_undo_begin. The caller must first free the entry that now holds the value. */
struct entry *entry_undo_rollback(struct entry_undo *undo) ATTR_MUST_USE;

/* Keeps the changes. If the value was freed meanwhile, it goes to `lazyfree`. */
void entry_undo_commit(struct entry_undo *undo, struct lazyfree *lazyfree);
