/* cow.h: copy-on-write for the blocks of one data structure, so that a snapshot can read it as it was.
 *
 * Basalt does not fork for a snapshot. A large value is written in many steps, and commands change it between the
 * steps. The snapshot therefore *freezes* the value: from then on, each block is copied before its first change.
 *
 * The structure has a `struct cow *` field, its *slot*, which is NULL unless the structure is frozen. The *writer* is
 * whichever thread has the structure. It changes blocks in place, after calling cow_preserve. The *reader* is the
 * snapshot. It follows the pointers that the structure had when it was frozen, and passes each through cow_read. For
 * example, with a list of the blocks A and B:
 *
 *     reader   cow_begin                  freezes the list
 *     writer   cow_preserve(B), RPUSH     saves a copy of B, and then changes B in place
 *     reader   cow_read(A), cow_read(B)   gets A itself, and the copy of B
 *     reader   cow_finish                 later writes copy nothing
 *
 * Invariant: a block that the reader can reach is either unchanged and allocated, or has an immutable copy. The copy is
 * made under a lock that the reader holds while it reads, so reader and writer may be different threads.
 *
 * The same calls also fill the structure's undo buffer (undo_buffer.h), if it has one, with or without a reader. The
 * undo buffer needs the writer to report every block that it changes, gains or drops, except the block that holds the
 * slot. */
#pragma once

#include "core/base/bytes.h"
#include "core/base/mem.h"
#include "core/ds/undo_buffer.h"

struct cow;

/* A counter of the memory that is kept only for the readers of several structures: copied blocks, and structures that
 * were deleted while frozen. Writers add to it under their structure's lock and only before cow_finish, so the account
 * need not outlive that call. */
struct cow_account;

/* Gives an empty account; release it with mem_free. */
struct cow_account *cow_account_new(void);
size_t cow_account_bytes(const struct cow_account *account);

/* What a frozen structure costs its account. */
struct cow_charge {
    struct cow_account *account; /* borrowed until cow_finish */
    size_t reader_bytes;         /* charged by cow_begin, for the reader's own state */
    size_t structure_bytes;      /* charged if the structure is deleted while frozen (cow_abandon) */
    bool is_counted;             /* structure_bytes is in used_memory, so cow_abandon subtracts it */
};

/* ---- the writer; a slot is reset to NULL once the reader has finished ---- */

/* Slow paths of the inline functions. */
void cow__preserve(struct cow **slot, const void *block);
void cow__note_new(struct cow **slot, const void *block);
void cow__free(struct cow **slot, void *block);
void *cow__take(struct cow **slot, void *block);
struct undo_buffer *cow__undo_buffer(const struct cow *cow);

/* Call before changing a block from mem.h in place. NULL is allowed. */
static inline void cow_preserve(struct cow **slot, const void *block) {
    if (UNLIKELY(*slot != NULL))
        cow__preserve(slot, block);
}

enum { COW_PAGE_BYTES = 4096 };

/* Like cow_preserve, before changing `len` bytes at `offset` of `area`, which is the block or a part of it. Only the
 * affected pages are copied. Pages are counted from the start of the area. */
void cow_preserve_pages(struct cow **slot, const void *block, struct bytes area, size_t offset, size_t len);

/* Call for a block that the structure has just gained. The reader cannot reach it, so it is never copied, and cow_free
 * frees it at once. */
static inline void cow_note_new(struct cow **slot, const void *block) {
    if (UNLIKELY(*slot != NULL))
        cow__note_new(slot, block);
}

/* Frees a block that the structure drops. If the reader or the undo buffer still needs the block, it takes the block
 * instead. */
static inline void cow_free(struct cow **slot, void *block) {
    if (UNLIKELY(*slot != NULL))
        cow__free(slot, block);
    else
        mem_free(block);
}

/* Gives the caller a block that it may change, reallocate or free without further calls: `block` itself, which may be
 * NULL, or a copy of it. If the result becomes part of the structure again, report it with cow_note_new. */
static inline void *cow_take(struct cow **slot, void *block) {
    return UNLIKELY(*slot != NULL) ? cow__take(slot, block) : block;
}

/* The structure's undo buffer, or NULL. A writer reports directly to the undo buffer the blocks that no reader needs,
 * such as those of an index. */
static inline struct undo_buffer *cow_undo_buffer(struct cow *const *slot) {
    return UNLIKELY(*slot != NULL) ? cow__undo_buffer(*slot) : NULL;
}

/* Attach an undo buffer to the structure, and detach it again. The undo buffer is borrowed between the two calls. */
void cow_begin_undo_buffer(struct cow **slot, struct undo_buffer *undo);
void cow_end_undo_buffer(struct cow **slot);

/* True while the reader or an undo buffer needs the structure. */
bool cow_is_frozen(struct cow **slot);

/* Call before freeing the structure. If it returns true, the reader or the undo buffer has taken the structure and sees
 * to its freeing, so the caller must not touch it again. */
bool cow_abandon(struct cow **slot) ATTR_MUST_USE;

/* ---- the reader ---- */

/* Freezes a structure that is not frozen, on the writer's thread. End with cow_finish and cow_free_step. */
struct cow *cow_begin(struct cow **slot, struct cow_charge charge);

/* Hold this lock around calls of cow_read. A writer that wants to change the structure waits meanwhile. */
void cow_lock(struct cow *cow);
void cow_unlock(struct cow *cow);

/* The contents that `block` had, valid until cow_unlock. Returns `block` if either argument is NULL. */
const void *cow_read(const struct cow *cow, const void *block);

/* The contents that the page at `offset`, a multiple of COW_PAGE_BYTES, had; see cow_preserve_pages. */
struct bytes cow_read_page(const struct cow *cow, struct bytes area, size_t offset);

/* Ends reading and refunds the account. Returns true if the structure was abandoned: the caller must free it. */
bool cow_finish(struct cow *cow) ATTR_MUST_USE;

/* Frees copies until the budget ends. Returns true when done; `cow` is invalid then. */
bool cow_free_step(struct cow *cow, struct budget *budget);
