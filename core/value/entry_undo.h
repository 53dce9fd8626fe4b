/* entry_undo.h: undoes the changes to a large value without copying it (core/ds/journal.h).
 *
 * Beginning takes constant time. Afterwards the entry may be modified, renamed or freed, and a snapshot may still be
 * reading it (frozen_entry.h). Only on the thread that has the entry. */
#pragma once

#include "core/ds/journal.h"
#include "core/value/entry.h"
#include "core/value/lazyfree.h"

/* Must not move between the beginning and the end. */
struct entry_undo {
    struct entry *entry; /* a shallow copy; NULL after the end */
    struct journal journal;
};

/* Returns false, doing nothing, if the value is a single block: inline, a listpack or an intset. */
bool entry_undo_begin(struct entry_undo *undo, const struct entry *e) ATTR_MUST_USE;

/* Gives the entry as it was. The one that has its value now must have been freed. */
struct entry *entry_undo_rollback(struct entry_undo *undo) ATTR_MUST_USE;

/* Keeps the changes. If the value was freed meanwhile, it goes to `lazyfree`. */
void entry_undo_commit(struct entry_undo *undo, struct lazyfree *lazyfree);
