/* journal.h: the changes to the blocks of one data structure, so that they can be undone in place (ADR 111).
 *
 * Old blocks keep their addresses: a block is copied before its first change, and freed only at the commit. Both
 * outcomes take time proportional to the changes. Data structures reach the journal through cow.h.
 *
 * A zeroed struct is an empty journal. Blocks are from mem.h. Not thread-safe. */
#pragma once

#include "core/base/attr.h"
#include "core/ds/hashtable.h"

struct journal {
    struct hashtable records;
    struct journal_record *newest;
    bool is_abandoned; /* the structure has been freed, which is left to the journal's owner */
};

/* Call before changing a block, or `bytes` bytes of it. */
void journal_preserve(struct journal *journal, const void *block);
void journal_preserve_bytes(struct journal *journal, const void *block, const void *start, size_t bytes);

/* Call for each block that the structure gains. A rollback frees it. */
void journal_note_new(struct journal *journal, const void *block);

/* Call for each block that the structure loses. Returns true if the journal has taken it. Otherwise it was new, and the
 * caller must free it. */
bool journal_keep(struct journal *journal, void *block) ATTR_MUST_USE;

/* Restores the old blocks, frees the new ones and empties the journal. */
void journal_rollback(struct journal *journal);

/* Passes the blocks that it has taken to `drop`, and empties the journal. */
void journal_commit(struct journal *journal, void (*drop)(void *ctx, void *block), void *ctx);
