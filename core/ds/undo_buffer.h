/* undo_buffer.h: records the changes to the blocks of one data structure, so that they can be undone in place.
 *
 * A script may have to be rolled back, and copying a large value before it runs would take too long. With an undo
 * buffer, a block is copied only before its first change, and a block that the structure drops is freed only at the
 * commit. Old blocks therefore keep their addresses, and both commit and rollback take time in proportion to the
 * changes. Data structures reach the undo buffer through cow.h.
 *
 * A zeroed struct is an empty undo buffer. Blocks are from mem.h. Not thread-safe. */
#pragma once

#include "core/base/attr.h"
#include "core/ds/hashtable.h"

struct undo_buffer {
    struct hashtable records;
    struct undo_buffer_record *newest;
    /* A request to free the structure was deferred; the undo buffer's owner must free it. */
    bool is_abandoned;
};

/* Call undo_buffer_preserve before changing a block, or undo_buffer_preserve_bytes before changing only the `bytes`
 * bytes at `start` within it. */
void undo_buffer_preserve(struct undo_buffer *undo, const void *block);
void undo_buffer_preserve_bytes(struct undo_buffer *undo, const void *block, const void *start, size_t bytes);

/* Call for each block that the structure gains. A rollback frees it. */
void undo_buffer_note_new(struct undo_buffer *undo, const void *block);

/* Call for each block that the structure drops. Returns true if the undo buffer has taken the block. Returns false if
 * the block was new since the undo buffer began; the caller must then free it. */
bool undo_buffer_keep(struct undo_buffer *undo, void *block) ATTR_MUST_USE;

/* Restores the old blocks, frees the new ones and empties the undo buffer. */
void undo_buffer_rollback(struct undo_buffer *undo);

/* Keeps the changes: passes each block that undo_buffer_keep has taken to `drop`, and empties the undo buffer. */
void undo_buffer_commit(struct undo_buffer *undo, void (*drop)(void *ctx, void *block), void *ctx);
