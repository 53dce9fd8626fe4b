/* heap.h: the memory of one shard: slabs with fine size classes (size_class.h), in regions from mimalloc.
 *
 * Unlike a mimalloc heap, it is not tied to a thread, and it can tell which blocks are worth moving (ADR 70). Most code
 * reaches it through mem.h, after mem_use_heap.
 *
 * A heap also keeps its shard's part of used_memory, called its count (ADR 188). A counted block is added to the count
 * of the heap that allocates it. It is subtracted at once from the count of the heap whose user frees it, which may be
 * another. One count can therefore be negative. The sum over a server's heaps is the size of its counted blocks.
 *
 * Thread: one user at a time, which for a shard is the holder of its baton, unless a function says otherwise. */
#pragma once

#include "core/base/attr.h"

#include <stdbool.h>
#include <stdint.h>

struct heap;

/* In bytes. */
struct heap_stats {
    size_t allocated;   /* blocks in use, including those awaiting heap_collect */
    size_t active;      /* pages that hold such blocks */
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

/* Undoes heap_count_malloc(owner, bytes). `current` is as for heap_free. Any thread. */
void heap_uncount_malloc(struct heap *current, struct heap *owner, size_t bytes);

/* ---- blocks ---- */

/* Returns a counted block of size_class_round(bytes) bytes, or NULL when there is no memory. `bytes` is not 0. The
 * address is a multiple of 8 and of any power of two up to 4096 that divides `bytes`. */
void *heap_alloc(struct heap *heap, size_t bytes) ATTR_MUST_USE;

/* Like heap_alloc, for a block that is not counted. Such blocks have their own slabs. */
void *heap_alloc_uncounted(struct heap *heap, size_t bytes) ATTR_MUST_USE;

/* Enlarges a block of any heap in place to size_class_round(bytes), which is more than it has. False, changing nothing,
 * unless it is a large block of `current` with free pages after it. `current` is as for heap_free. */
bool heap_grow(struct heap *current, void *block, size_t bytes);

/* Frees a block of any heap. `current` is the heap that the caller is using, or NULL. Any thread; lock-free. */
void heap_free(struct heap *current, void *block);

/* Like heap_free, for a counted block that was allocated with `bytes`. A few small blocks of each size are kept for
 * heap_alloc_recycled until heap_age, which saves both calls the cache misses on their slab. */
void heap_recycle(struct heap *current, void *block, size_t bytes);

/* Like heap_alloc, but prefers the block of that size class that was recycled last. */
void *heap_alloc_recycled(struct heap *heap, size_t bytes) ATTR_MUST_USE;

/* True if `block` is in a slab of another heap. */
bool heap_is_foreign(const struct heap *heap, const void *block);

/* True if reallocating `block`, a block of any heap, in `heap` helps to empty a sparse slab. */
bool heap_should_move(const struct heap *heap, const void *block);

/* ---- maintenance ---- */

/* Reclaims the blocks that were freed by users of other heaps. One load if there are none. `heap` may be NULL. */
void heap_collect(struct heap *heap);

/* Limits the free pages that stay resident for reuse. The excess goes back to the operating system whenever pages are
 * freed. */
void heap_set_retained_max(struct heap *heap, size_t bytes);

/* Returns up to `bytes_max` of the free pages that were not needed between the last two calls of heap_age.
 * The result is true if there are more of them. */
bool heap_release_idle(struct heap *heap, size_t bytes_max);

/* Frees the recycled blocks, and ends an observation period for heap_release_idle. */
void heap_age(struct heap *heap);

/* Returns all free pages to the operating system. */
void heap_purge(struct heap *heap);

/* O(size classes). */
struct heap_stats heap_stats(const struct heap *heap);

/* Asserts all invariants. O(spans + free blocks). */
void heap_check(const struct heap *heap);
