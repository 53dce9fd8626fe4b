/* fit_heap.h: blocks of different sizes side by side, placed by best fit. Part of one heap (heap.h); private to
 * core/base.
 *
 * Terms
 *   chunk   a reserved span of the page heap (page_heap.h), whose pages this module accounts for
 *   extent  a header and the bytes up to the next header: either a block, or a gap between blocks
 *
 * Thread: the heap's current user. Any thread may read the two sizes of a block that is allocated. */
#pragma once

#include "core/base/page_heap.h"

enum {
    FIT_HEAP_ALIGNMENT = 16,
    FIT_HEAP_BIN_COUNT = 480, /* the size classes, continued up to the size of a chunk */
};

/* The header of an extent. */
struct fit_extent {
    uint32_t previous_bytes; /* the size of the extent before this one; 0 in a chunk's first */
    uint32_t bytes;          /* including the header */
    uint32_t block_bytes;    /* the usable size; 0 in a gap */
    uint32_t counted_bytes;  /* belongs to heap.c: what the block adds to the count */
};

struct fit_heap {
    size_t extent_bytes; /* of all blocks */
    size_t used_pages;   /* pages that hold a part of a block or of a header */
    size_t dirty_pages;  /* other pages that are resident */
    size_t idle_pages;   /* the minimum of dirty_pages since heap_age last reset this field */
    struct page_heap *pages;
    struct link chunks;
    struct link dirty_by_age;                       /* gaps with dirty pages, oldest first */
    uint64_t occupied[FIT_HEAP_BIN_COUNT / 64 + 1]; /* a bit for each bin that is not empty */
    struct link bins[FIT_HEAP_BIN_COUNT];           /* gaps, by the largest size class that fits */
};

static inline struct fit_extent *fit_heap_extent_of(const void *block) {
    return (struct fit_extent *)(uintptr_t)block - 1;
}

/* Sets up an empty heap that takes its chunks from `pages`. */
void fit_heap_init(struct fit_heap *heap, struct page_heap *pages);

/* Returns a block of `bytes`, which is the size of a class, or NULL when there is no memory. `alignment` is a power of
 * two from FIT_HEAP_ALIGNMENT to a page. The block's span has zeros in the fields that belong to heap.c. O(1). */
void *fit_heap_alloc(struct fit_heap *heap, size_t bytes, size_t alignment);

/* Frees a block of this heap. Its pages stay resident. O(1). */
void fit_heap_free(struct fit_heap *heap, void *block);

/* Returns at least `page_count` dirty pages to the operating system, oldest first, or all if there are fewer. */
void fit_heap_release(struct fit_heap *heap, size_t page_count);

/* Returns the chunks that have neither blocks nor dirty pages to the page heap. */
void fit_heap_drop_empty(struct fit_heap *heap);

/* True if reallocating `block`, a block of this heap, helps to merge gaps. */
bool fit_heap_should_move(const struct fit_heap *heap, const void *block);

/* An estimate of the bytes of used pages that moving blocks could free. */
size_t fit_heap_reclaimable_bytes(const struct fit_heap *heap);

/* Asserts all invariants. O(extents + pages). */
void fit_heap_check(const struct fit_heap *heap);
