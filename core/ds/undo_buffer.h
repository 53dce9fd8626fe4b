/* undo_buffer.h: records the changes to the blocks of one data structure, so that they can be undone in place
 * (docs/design/scripts.md).
 *
 * A script may have to be rolled back, and copying a large value before it runs would take too long. With a journal, a
 * block is copied only before its first change, and a block that the structure drops is freed only at the commit. Old
 * blocks therefore keep their addresses, and both commit and rollback take time in proportion to the changes. Data
 * structures reach the journal through cow.h.
 *
 * A zeroed struct is an empty journal. Blocks are from mem.h. Not thread-safe. */
#pragma once

#include "core/base/attr.h"
#include "core/ds/hashtable.h"

struct journal {
    struct hashtable records;
    struct journal_record *newest;
    bool is_abandoned; /* a request to free the structure was deferred; the journal's owner must free it */
};

/* Call journal_preserve before changing a block, or journal_preserve_bytes before changing only the `bytes` bytes at
 * `start` within it. */
void journal_preserve(struct journal *journal, const void *block);
void journal_preserve_bytes(struct journal *journal, const void *block, const void *start, size_t bytes);

/* Call for each block that the structure gains. A rollback frees it. */
void journal_note_new(struct journal *journal, const void *block);

/* Call for each block that the structure drops. Returns true if the journal has taken the block. Returns false if the
 * block was new since the journal began; the caller must then free it. */
bool journal_keep(struct journal *journal, void *block) ATTR_MUST_USE;

/* Restores the old blocks, frees the new ones and empties the journal. */
void journal_rollback(struct journal *journal);

/* Keeps the changes: passes each block that journal_keep has taken to `drop`, and empties the journal. */
void journal_commit(struct journal *journal, void (*drop)(void *ctx, void *block), void *ctx);
