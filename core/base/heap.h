/* heap.h: the memory of one shard: blocks of fine size classes (page_heap.h), in regions from mimalloc.
 *
 * Unlike a mimalloc heap, this heap is not tied to a thread, and it can tell which blocks defragmentation should move.
 * Most code reaches it through mem.h, after mem_use_heap.
 *
 * A heap also keeps its shard's part of used_memory, called its count. A counted block is added
 * to the count of the heap that allocates it, and subtracted from the count of the heap that is current when it is
 * freed. For example, if shard 0 allocates 112 bytes and shard 1 frees them, the counts are 112 and -112. One count can
 * therefore be negative, but the sum over a server's heaps is the size of its counted blocks.
 *
 * Thread: one thread at a time, called the heap's user, unless a function says otherwise. The user of a shard's heap is
 * the thread that holds the shard's baton, the exclusive right to access its data. */
#pragma once

#include "core/base/attr.h"

#include <stdint.h>

struct heap;

/* The sizes that a heap reports, in bytes. */
struct heap_stats {
    size_t allocated;   /* blocks in use, including those awaiting heap_collect */
    size_t active;      /* pages that hold such blocks */
    size_t active_peak; /* the highest `active` since heap_reset_peak */
    size_t resident;    /* active pages, free pages not yet returned to the operating system, and metadata */
    size_t reclaimable; /* active pages that moving blocks could free */
};

/* The lower of the process's limits on address space and on writable mappings (ulimit -v and -d), or UINT64_MAX. Both
 * count memory that is only reserved. Any thread. */
uint64_t heap_address_limit_bytes(void);

/* Creates an empty heap. */
struct heap *heap_new(void);

/* Creates a heap that only counts, for a process with too little address space for regions. mem.h then takes the
 * blocks from malloc. The functions under "blocks" must not allocate from it. */
struct heap *heap_new_without_slabs(void);

bool heap_has_slabs(const struct heap *heap);

/* Frees a heap, which may be NULL. If blocks are still allocated, they stay valid and the heap is never freed. */
void heap_delete(struct heap *heap);

/* ---- the count ---- */

/* The count in bytes. O(1). */
int64_t heap_counted_bytes(const struct heap *heap);

/* Adds `bytes`, which may be negative, to the count. */
void heap_count(struct heap *heap, int64_t bytes);

/* Counts a block from malloc. The heap stays valid until the matching heap_uncount_malloc, even if it is deleted. */
void heap_count_malloc(struct heap *heap, size_t bytes);

/* Undoes heap_count_malloc(owner, bytes). `current` is the heap that the caller is using, or NULL. Any thread. */
void heap_uncount_malloc(struct heap *current, struct heap *owner, size_t bytes);

/* ---- blocks ---- */

/* Returns a counted block of size_class_round(bytes) bytes, or NULL when there is no memory. `bytes` is not 0. The
 * address is a multiple of 8, and of 16 if `bytes` is. */
void *heap_alloc(struct heap *heap, size_t bytes) ATTR_MUST_USE;

/* Like heap_alloc, for a block that is not counted. Such blocks have their own slabs. */
void *heap_alloc_uncounted(struct heap *heap, size_t bytes) ATTR_MUST_USE;

/* Like heap_alloc or heap_alloc_uncounted. `alignment` is a power of two up to 4096 that divides `bytes`. */
void *heap_alloc_aligned(struct heap *heap, size_t bytes, size_t alignment, bool is_counted) ATTR_MUST_USE;

/* The usable size of a block of any heap, and whether it is counted. Any thread. */
size_t heap_block_bytes(const void *block);
bool heap_is_counted(const void *block);

/* Tries to enlarge a block in place to size_class_round(bytes), which must exceed its size. This succeeds only for a
 * large block that belongs to `current` and has free pages after it. Otherwise it changes nothing and returns false.
 * `current` is the heap that the caller is using, or NULL. */
bool heap_grow(struct heap *current, void *block, size_t bytes);

/* Frees a block of any heap. `current` is the heap that the caller is using, or NULL. Any thread; lock-free. */
void heap_free(struct heap *current, void *block);

/* Like heap_free, for a counted block that was allocated with `bytes`. Until the next heap_age, the heap keeps a few
 * small blocks of each size for heap_alloc_recycled. Neither call then reads the slab's descriptor, which is usually
 * not cached. */
void heap_recycle(struct heap *current, void *block, size_t bytes);

/* Like heap_alloc, but prefers the block of that size class that was recycled last. */
void *heap_alloc_recycled(struct heap *heap, size_t bytes) ATTR_MUST_USE;

/* True if `block` belongs to another heap, and is small enough to keep much more than its own size resident there. */
bool heap_is_foreign(const struct heap *heap, const void *block);

/* True if reallocating `block`, a block of any heap, in `heap` helps to free pages. */
bool heap_should_move(const struct heap *heap, const void *block);

/* ---- maintenance ---- */

/* Takes back the blocks of this heap that other heaps' users have freed. It costs one load if there are
 * none. `heap` may be NULL. */
void heap_collect(struct heap *heap);

/* True if heap_collect has work. `heap` may be NULL. Any thread. */
bool heap_has_remote_frees(const struct heap *heap);

/* The size of the free pages that are resident. */
size_t heap_retained_bytes(const struct heap *heap);

/* Limits the free pages that stay resident for reuse. The excess goes back to the operating system whenever pages are
 * freed. */
void heap_set_retained_max(struct heap *heap, size_t bytes);

/* Returns idle pages to the operating system, up to `bytes_max` of them. A page is idle if it was free and not needed
 * between the last two calls of heap_age. The result is true if idle pages remain. */
bool heap_release_idle(struct heap *heap, size_t bytes_max);

/* True if heap_age has work: there are free pages, or blocks that other threads have freed. */
bool heap_needs_aging(const struct heap *heap);

/* Frees the recycled blocks, and ends an observation period for heap_release_idle. */
void heap_age(struct heap *heap);

/* Returns all free pages to the operating system. */
void heap_purge(struct heap *heap);

/* Reads the heap's running sums. O(1). */
struct heap_stats heap_stats(const struct heap *heap);

/* Lowers active_peak to the current value of `active`. */
void heap_reset_peak(struct heap *heap);

/* Asserts all invariants. O(spans + free blocks). */
void heap_check(const struct heap *heap);
