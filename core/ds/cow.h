/* cow.h: copy-on-write for the blocks of one data structure, so that a snapshot can read it as it was (ADR 75).
 *
 * The structure has a `struct cow *` field, its *slot*, which is NULL unless it is *frozen*. The *writer* is whichever
 * thread has the structure. It changes blocks in place, after calling cow_preserve. The *reader* follows the pointers
 * that the structure had when it was frozen, passing each through cow_read.
 *
 * Invariant: a block that the reader can reach is either unchanged and allocated, or has an immutable copy. The copy is
 * made under a lock that the reader holds while it reads, so the two may be different threads. */
#pragma once

#include "core/base/mem.h"

struct cow;

/* ---- the writer; a slot is reset to NULL once the reader has finished ---- */

/* Slow paths of the inline functions. */
void cow__preserve(struct cow **slot, const void *block);
void cow__note_new(struct cow **slot, const void *block);
void cow__free(struct cow **slot, void *block);

/* Call before changing, reallocating or freeing a block from mem.h. NULL is allowed. */
static inline void cow_preserve(struct cow **slot, const void *block) {
    if (UNLIKELY(*slot != NULL))
        cow__preserve(slot, block);
}

/* The same for a part of a block, which the reader looks up by the same address. */
void cow_preserve_bytes(struct cow **slot, const void *start, size_t bytes);

/* Declares a block new, so that it is neither copied nor kept. Optional. */
static inline void cow_note_new(struct cow **slot, const void *block) {
    if (UNLIKELY(*slot != NULL))
        cow__note_new(slot, block);
}

/* mem_free, except that an unchanged block goes to the reader instead of being copied. Use it for kinds of blocks that
 * are declared with cow_note_new. */
static inline void cow_free(struct cow **slot, void *block) {
    if (UNLIKELY(*slot != NULL))
        cow__free(slot, block);
    else
        mem_free(block);
}

/* True while the reader needs the structure. */
bool cow_is_frozen(struct cow **slot);

/* Call before freeing the structure. If it returns true, the reader has taken it: do not touch it again. */
bool cow_abandon(struct cow **slot) ATTR_MUST_USE;

/* ---- the reader ---- */

/* Freezes a structure that is not frozen, on the writer's thread. End with cow_finish and cow_free_step. */
struct cow *cow_begin(struct cow **slot);

/* Bracket calls of cow_read. The writer may be waiting meanwhile. */
void cow_lock(struct cow *cow);
void cow_unlock(struct cow *cow);

/* The contents that `block` had, valid until cow_unlock. Returns `block` if either argument is NULL. */
const void *cow_read(const struct cow *cow, const void *block);

/* The memory kept for the reader so far: the copies, plus `structure_bytes` if it was abandoned. */
size_t cow_kept_bytes(struct cow *cow, size_t structure_bytes);

/* Ends reading. Returns true if the structure was abandoned, so that the caller must free it. *bytes_out is the
 * memory of the copies. */
bool cow_finish(struct cow *cow, size_t *bytes_out);

/* Frees up to `effort_max` copies. Returns true when done; `cow` is invalid then. */
bool cow_free_step(struct cow *cow, size_t effort_max);
