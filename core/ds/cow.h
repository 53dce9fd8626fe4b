/* cow.h: copy-on-write for the blocks of one data structure, so that a snapshot can read it as it was (ADR 75).
 *
 * The structure has a `struct cow *` field, its *slot*, which is NULL unless it is *frozen*. The *writer* is whichever
 * thread has the structure. It changes blocks in place, after calling cow_preserve. The *reader* follows the pointers
 * that the structure had when it was frozen, passing each through cow_read.
 *
 * Invariant: a block that the reader can reach is either unchanged and allocated, or has an immutable copy. The copy is
 * made under a lock that the reader holds while it reads, so the two may be different threads.
 *
 * The same calls fill the structure's journal (journal.h), if it has one, with or without a reader. For that the writer
 * must report every block that it changes, gains or loses, except the one that holds the slot. */
#pragma once

#include "core/base/bytes.h"
#include "core/base/mem.h"
#include "core/ds/journal.h"

struct cow;

/* The memory kept for the readers of several structures: copies, and abandoned structures. Writers
 * add to it under their structure's lock and only before cow_finish, so it need not outlive that call. */
struct cow_account;

/* Gives an empty account; release it with mem_free. */
struct cow_account *cow_account_new(void);
size_t cow_account_bytes(const struct cow_account *account);

/* What a frozen structure costs its account. */
struct cow_charge {
    struct cow_account *account; /* borrowed until cow_finish */
    size_t reader_bytes;         /* at once, for the reader's own state */
    size_t structure_bytes;      /* if it is abandoned */
    bool is_counted;             /* an abandoned structure would otherwise stay part of used_memory */
};

/* ---- the writer; a slot is reset to NULL once the reader has finished ---- */

/* Slow paths of the inline functions. */
void cow__preserve(struct cow **slot, const void *block);
void cow__note_new(struct cow **slot, const void *block);
void cow__free(struct cow **slot, void *block);
void *cow__take(struct cow **slot, void *block);
struct journal *cow__journal(const struct cow *cow);

/* Call before changing a block from mem.h in place. NULL is allowed. */
static inline void cow_preserve(struct cow **slot, const void *block) {
    if (UNLIKELY(*slot != NULL))
        cow__preserve(slot, block);
}

enum { COW_PAGE_BYTES = 4096 };

/* The same for `len` bytes at `offset` of `area`, which is the block or a part of it. It is copied in pages, which
 * are counted from the start of the area. */
void cow_preserve_pages(struct cow **slot, const void *block, struct bytes area, size_t offset, size_t len);

/* Declares a block new, so that it is neither copied nor kept. */
static inline void cow_note_new(struct cow **slot, const void *block) {
    if (UNLIKELY(*slot != NULL))
        cow__note_new(slot, block);
}

/* mem_free, except that an unchanged block goes to the reader instead of being copied. */
static inline void cow_free(struct cow **slot, void *block) {
    if (UNLIKELY(*slot != NULL))
        cow__free(slot, block);
    else
        mem_free(block);
}

/* Gives the block, which may be NULL, or a copy of it, for the caller to change, reallocate or free without further
 * calls. If the structure gets it back, declare it with cow_note_new. */
static inline void *cow_take(struct cow **slot, void *block) {
    return UNLIKELY(*slot != NULL) ? cow__take(slot, block) : block;
}

/* The structure's journal, or NULL. Blocks that no reader needs are reported only to it. */
static inline struct journal *cow_journal(struct cow *const *slot) {
    return UNLIKELY(*slot != NULL) ? cow__journal(*slot) : NULL;
}

/* Between these calls the structure has this journal, which it borrows. */
void cow_begin_journal(struct cow **slot, struct journal *journal);
void cow_end_journal(struct cow **slot);

/* True while the reader or a journal needs the structure. */
bool cow_is_frozen(struct cow **slot);

/* Call before freeing the structure. If it returns true, the reader or journal has taken it: leave it alone. */
bool cow_abandon(struct cow **slot) ATTR_MUST_USE;

/* ---- the reader ---- */

/* Freezes a structure that is not frozen, on the writer's thread. End with cow_finish and cow_free_step. */
struct cow *cow_begin(struct cow **slot, struct cow_charge charge);

/* Bracket calls of cow_read. The writer may be waiting meanwhile. */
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
