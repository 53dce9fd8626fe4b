/* heap.c: chooses where a block goes; slabs of equal blocks; frees from other threads.
 *
 *     up to 4 KiB, if its class is popular    a slab
 *     otherwise, up to 128 KiB                best fit, beside blocks of other sizes (fit_heap.h)
 *     above                                   a span of its own (page_heap.h), which never needs to move
 *
 * A class is popular if it has many blocks, or has had a large share of the recent allocations by best fit. So a partly
 * used slab is either small beside its class, or one of a few, and a heap's overhead follows its contents.
 *
 * A cache frees keys in random order, which leaves many pages almost empty. To return those pages to the system, the
 * allocator must concentrate the live blocks on few of them.
 *
 * A slab is a short span of pages (page_heap.h) that holds blocks of one size class. For example, a slab of 112-byte
 * blocks has 3 pages and holds 109 blocks. Slabs are short so that they become empty soon. Each class lists its slabs
 * that have room, and allocates from the first:
 *
 *     class 112 --> [108 used] --> [97 used] --> ... --> [3 used]       full slabs are on no list
 *                   allocate here                        becomes empty
 *
 * When a block of a full slab is freed, that slab goes to the front, because it is the fullest one. Sparse slabs
 * thereby sink to the back, where they get no new blocks and become empty.
 *
 * In a full cache every write frees one block and allocates another, and the descriptors of their slabs are not in the
 * CPU cache. So each small class has a short stack of recycled blocks, which bypass their slabs. Recycling would keep
 * sparse slabs from becoming empty, so a class recycles only while few of its blocks are free.
 *
 *   I1  A class lists exactly its slabs that are not full, and free_blocks + surplus_blocks is their total room.
 *       surplus_blocks is a whole number of slabs, and free_blocks is at most one slab.
 *   I2  Only the last slab of a list may be empty.
 *   I3  If a slab's free list is empty, its first `used` blocks are the allocated ones. The rest are not touched.
 *   I4  Other threads write only the last three fields, and the blocks that they push on remote_frees. Such a block is
 *       allocated until the heap's user takes the whole stack, so its span stays valid and there is no ABA problem.
 *   I5  A recycled block stays allocated, until it is reused or heap_age frees it.
 *   I6  A block leaves the count when it is freed or recycled, not when it returns to its slab. Otherwise a shard that
 *       evicts a key with blocks of a sleeping shard would see no progress, and evict more.
 *   I7  counted_bytes + other_bytes is the size of the heap's blocks in use, so an allocation updates only one sum.
 *   I8  An uncounted block of 64, 128, ... 8,192 bytes begins at a cache line. These are the buffers that travel
 *       between cores, where a line that is straddled, or shared with a neighbour, costs one more transfer.
 *
 * Uncounted blocks have slabs of their own, or a mark in their header, so freeing needs no argument to tell them
 * apart. mimalloc's heaps would not do for defragmentation, which needs a cheap answer to how full a block's page
 * is. */
#include "core/base/heap.h"

#include "core/base/fit_heap.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/optimization.h"
#include "core/base/page_heap.h"
#include "core/base/sync.h"

#include <string.h>
#include <sys/resource.h>

enum {
    SLAB_PAGES_MIN = 3,
    SLAB_WASTE_DIVISOR = 64, /* at most this fraction of a slab is too short for a block */
    SLAB_BLOCK_BYTES_MAX = 4096,
    SLAB_CLASS_COUNT = 160, /* the size classes up to SLAB_BLOCK_BYTES_MAX */
    ALIGNED_BUFFER_BYTES_MAX = 8192,
    POPULAR_BLOCKS_MIN = 256,
    POPULAR_WINDOW = 1024, /* allocations by best fit; a class with POPULAR_RECENT_MIN of them is popular */
    POPULAR_RECENT_MIN = 64,
    RECYCLED_COUNT_MAX = 16, /* recycled blocks per class */
    DENSE_FREE_DIVISOR = 16, /* at most this fraction of a dense class's blocks is free */
    RETAINED_BYTES_DEFAULT = 1 << 20,
};

struct heap_class {
    struct link slabs;
    size_t surplus_blocks; /* I1 */
    size_t total_blocks;   /* blocks in all slabs, including the full ones */
    void *recycled;        /* a stack of recycled blocks; each holds the address of the next */
    uint32_t free_blocks;  /* I1 */
    uint32_t block_bytes;
    uint32_t slab_count; /* slabs in the list `slabs` */
    uint32_t fit_count;  /* blocks in the fit heap */
    uint16_t slab_pages; /* 0 until the first slab */
    uint8_t
        recent_count; /* allocations by best fit in this window; POPULAR_RECENT_MIN lasts until heap_age */
    uint8_t recycled_count;
    uint8_t recycled_count_max; /* 0 while the class has no slab */
};

static_assert(sizeof(struct heap_class) == CACHE_LINE_BYTES, "an allocation touches one line of its class");

/* The classes of counted blocks come first, and then the same sizes for uncounted blocks. */
enum { CLASS_COUNT = 2 * SLAB_CLASS_COUNT };

struct heap {
    struct page_heap pages;
    alignas(CACHE_LINE_BYTES) size_t counted_bytes; /* the count before heapless_freed_bytes is subtracted */
    size_t other_bytes;                             /* I7 */
    size_t surplus_bytes;                           /* the size of the surplus_blocks of all classes */
    bool has_slabs;
    unsigned window_count; /* allocations in this window of POPULAR_WINDOW */
    struct fit_heap fit;
    atomic_bool is_fit_sparse; /* as of the last heap_age; a hint for other threads */
    size_t retained_bytes_max;
    /* The idle pages of `pages` and of `fit` that heap_release_idle has yet to return. */
    size_t releasable_pages, releasable_fit_pages;
    size_t active_peak_bytes; /* raised only before pages are freed, so it may be below the current size */
    alignas(CACHE_LINE_BYTES) struct heap_class classes[CLASS_COUNT];
    /* A stack of this heap's blocks that other heaps' users have freed (I4). */
    alignas(CACHE_LINE_BYTES) struct ck_stack remote_frees;
    /* The total size of this heap's counted blocks that threads without a heap have freed. Rarely written. */
    alignas(CACHE_LINE_BYTES) atomic_size_t heapless_freed_bytes;
    /* The heap's reference count: one reference until heap_delete, and one for each counted block from malloc. */
    alignas(CACHE_LINE_BYTES) atomic_size_t references;
};

uint64_t heap_address_limit_bytes(void) {
    struct rlimit all, writable;
    if (getrlimit(RLIMIT_AS, &all) != 0 || getrlimit(RLIMIT_DATA, &writable) != 0)
        return UINT64_MAX;
    return MIN_OF(all.rlim_cur, writable.rlim_cur);
}

struct heap *heap_new_without_slabs(void) {
    struct heap *heap = mem_zalloc_aligned(sizeof *heap, CACHE_LINE_BYTES);
    atomic_init(&heap->references, 1);
    page_heap_init(&heap->pages);
    fit_heap_init(&heap->fit, &heap->pages);
    heap_set_retained_max(heap, RETAINED_BYTES_DEFAULT);
    for (size_t i = 0, bytes = 0; i < CLASS_COUNT; i++) {
        bytes = size_class_round(bytes % SLAB_BLOCK_BYTES_MAX + 1);
        heap->classes[i].block_bytes = (uint32_t)bytes;
        link_init_head(&heap->classes[i].slabs);
    }
    return heap;
}

struct heap *heap_new(void) {
    struct heap *heap = heap_new_without_slabs();
    heap->has_slabs = true;
    return heap;
}

bool heap_has_slabs(const struct heap *heap) {
    return heap->has_slabs;
}

static void heap_release(struct heap *heap) {
    if (atomic_fetch_sub_explicit(&heap->references, 1, memory_order_acq_rel) == 1)
        mem_free(heap);
}

void heap_delete(struct heap *heap) {
    if (!heap)
        return;
    heap_purge(heap);
    if (link_is_empty(&heap->pages.regions))
        heap_release(heap);
}

/* ---- the count ---- */

int64_t heap_counted_bytes(const struct heap *heap) {
    return (int64_t)(heap->counted_bytes -
                     atomic_load_explicit(&heap->heapless_freed_bytes, memory_order_relaxed));
}

void heap_count(struct heap *heap, int64_t bytes) {
    heap->counted_bytes += (size_t)bytes;
    heap->other_bytes -= (size_t)bytes; /* I7 */
}

/* Subtracts a freed block from the current heap's count or, on a thread without a heap, from its owner's (I6). */
static void heap_uncount(struct heap *current, struct heap *owner, size_t bytes) {
    if (current != NULL)
        heap_count(current, -(int64_t)bytes);
    else if (bytes != 0)
        atomic_fetch_add_explicit(&owner->heapless_freed_bytes, bytes, memory_order_relaxed);
}

void heap_count_malloc(struct heap *heap, size_t bytes) {
    heap_count(heap, (int64_t)bytes);
    atomic_fetch_add_explicit(&heap->references, 1, memory_order_relaxed);
}

void heap_uncount_malloc(struct heap *current, struct heap *owner, size_t bytes) {
    heap_uncount(current, owner, bytes);
    heap_release(owner);
}

/* The sum that a new block is added to (I7). */
static inline size_t *heap_sum(struct heap *heap, bool is_counted) {
    return is_counted ? &heap->counted_bytes : &heap->other_bytes;
}

/* ---- blocks and slabs ---- */

static inline bool span_is_fit(const struct page_span *span) {
    return span->block_bytes == 0;
}

size_t heap_block_bytes(const void *block) {
    const struct page_span *span = page_heap_span_of(block);
    return UNLIKELY(span_is_fit(span)) ? fit_heap_extent_of(block)->block_bytes : span->block_bytes;
}

static inline size_t block_counted_bytes(const void *block) {
    const struct page_span *span = page_heap_span_of(block);
    return UNLIKELY(span_is_fit(span)) ? fit_heap_extent_of(block)->counted_bytes : span->counted_bytes;
}

bool heap_is_counted(const void *block) {
    return block_counted_bytes(block) != 0;
}

static inline struct heap_class *class_of(struct heap *heap, size_t bytes, bool is_counted) {
    return &heap->classes[(is_counted ? 0 : SLAB_CLASS_COUNT) + size_class_of(bytes)];
}

static inline size_t class_room(const struct heap_class *c) {
    return c->free_blocks + c->surplus_blocks;
}

/* Moves `count` blocks, which may be negative, from free_blocks to surplus_blocks (I1). */
static inline void class_add_surplus(struct heap *heap, struct heap_class *c, int64_t count) {
    c->free_blocks -= (uint32_t)count;
    c->surplus_blocks += (size_t)count;
    heap->surplus_bytes += (size_t)count * c->block_bytes;
}

static inline struct heap *heap_of(const void *block) {
    return CONTAINER_OF(page_heap_region_of(block)->owner, struct heap, pages);
}

static inline void *block_next(const void *block) {
    void *next;
    memcpy(&next, block, sizeof next);
    return next;
}

static inline struct page_span *slab_of(struct link *node) {
    return CONTAINER_OF(node, struct page_span, link);
}

static inline unsigned slab_used(const struct page_span *slab) {
    return atomic_load_explicit(&slab->used, memory_order_relaxed);
}

static inline void slab_set_used(struct page_span *slab, unsigned used) {
    atomic_store_explicit(&slab->used, used, memory_order_relaxed);
}

/* ---- allocating ---- */

static uint16_t slab_pages_for(size_t block_bytes) {
    size_t bytes = (size_t)SLAB_PAGES_MIN * PAGE_HEAP_PAGE_BYTES;
    while (bytes % block_bytes > bytes / SLAB_WASTE_DIVISOR)
        bytes += PAGE_HEAP_PAGE_BYTES;
    must(bytes / PAGE_HEAP_PAGE_BYTES <= PAGE_HEAP_INDEXED_PAGES);
    return (uint16_t)(bytes / PAGE_HEAP_PAGE_BYTES);
}

static struct page_span *span_alloc(struct heap *heap, struct heap_class *c, size_t page_count,
                                    size_t block_bytes, bool is_counted) {
    dcheck(heap->has_slabs);
    struct page_span *span = page_heap_alloc(&heap->pages, page_count);
    if (!span)
        return NULL;
    span->size_class = c;
    span->free_list = NULL;
    span->block_bytes = block_bytes;
    span->counted_bytes = is_counted ? block_bytes : 0;
    span->capacity = (unsigned)(page_count * PAGE_HEAP_PAGE_BYTES / block_bytes);
    slab_set_used(span, 0);
    return span;
}

/* Allocates from the first slab of the class. */
static inline void *class_pop(struct heap_class *c) {
    struct page_span *slab = slab_of(c->slabs.next);
    unsigned used = slab_used(slab);
    void *block = slab->free_list;
    dcheck(used < slab->capacity); /* I1 */
    if (block)
        slab->free_list = block_next(block);
    else
        block = page_heap_span_start(slab) + used * slab->block_bytes; /* I3 */
    slab_set_used(slab, used + 1);
    c->free_blocks--;
    if (used + 1 == slab->capacity) { /* I1 */
        link_remove(&slab->link);
        c->slab_count--;
        if (c->slab_count != 0) /* after random deletions, a slab's only free block is rarely cached */
            prefetch_line(slab_of(c->slabs.next)->free_list);
    }
    return block;
}

static bool is_buffer_size(size_t bytes) {
    return bytes >= CACHE_LINE_BYTES && bytes <= ALIGNED_BUFFER_BYTES_MAX && (bytes & (bytes - 1)) == 0;
}

static void *heap_alloc_fit(struct heap *heap, size_t block_bytes, size_t alignment, bool is_counted) {
    dcheck(heap->has_slabs);
    if (!is_counted && is_buffer_size(block_bytes))
        alignment = MAX_OF(alignment, CACHE_LINE_BYTES); /* I8 */
    void *block = fit_heap_alloc(&heap->fit, block_bytes, alignment);
    if (block == NULL)
        return NULL;
    fit_heap_extent_of(block)->counted_bytes = is_counted ? (uint32_t)block_bytes : 0;
    *heap_sum(heap, is_counted) += block_bytes;
    return block;
}

static bool class_is_popular(const struct heap_class *c) {
    return c->total_blocks + c->fit_count >= POPULAR_BLOCKS_MIN || c->recent_count == POPULAR_RECENT_MIN;
}

static void class_note_fit(struct heap *heap, struct heap_class *c) {
    c->fit_count++;
    c->recent_count++;
    if (++heap->window_count % POPULAR_WINDOW != 0)
        return;
    for (c = heap->classes; c < heap->classes + CLASS_COUNT; c++)
        if (c->recent_count != POPULAR_RECENT_MIN)
            c->recent_count = 0;
}

static bool class_add_slab(struct heap *heap, struct heap_class *c, bool is_counted) {
    if (c->slab_pages == 0)
        c->slab_pages = slab_pages_for(c->block_bytes);
    struct page_span *slab = span_alloc(heap, c, c->slab_pages, c->block_bytes, is_counted);
    if (!slab)
        return false;
    link_push_front(&c->slabs, &slab->link);
    c->slab_count = 1;
    c->free_blocks = slab->capacity;
    c->total_blocks += slab->capacity;
    c->recycled_count_max = RECYCLED_COUNT_MAX;
    return true;
}

/* The slow path of a class whose free_blocks is 0. */
ATTR_NOINLINE static void *heap_alloc_small(struct heap *heap, struct heap_class *c, size_t alignment) {
    bool is_counted = c < heap->classes + SLAB_CLASS_COUNT;
    if (c->surplus_blocks == 0)
        heap_collect(heap);
    if (class_room(c) == 0 && !class_is_popular(c)) {
        void *block = heap_alloc_fit(heap, c->block_bytes, alignment, is_counted);
        if (block != NULL)
            class_note_fit(heap, c);
        return block;
    }
    if (class_room(c) == 0 && !class_add_slab(heap, c, is_counted))
        return NULL;
    if (c->free_blocks == 0)
        class_add_surplus(heap, c, -(int64_t)slab_of(c->slabs.next)->capacity);
    *heap_sum(heap, is_counted) += c->block_bytes;
    return class_pop(c);
}

ATTR_NOINLINE static void *heap_alloc_large(struct heap *heap, size_t bytes, size_t alignment,
                                            bool is_counted) {
    if (bytes > PTRDIFF_MAX)
        return NULL;
    bytes = size_class_round(bytes);
    heap_collect(heap);
    if (bytes <= SIZE_CLASS_BYTES_MAX)
        return heap_alloc_fit(heap, bytes, alignment, is_counted);
    struct page_span *span = span_alloc(heap, NULL, bytes / PAGE_HEAP_PAGE_BYTES, bytes, is_counted);
    if (!span)
        return NULL;
    *heap_sum(heap, is_counted) += bytes;
    slab_set_used(span, 1);
    return page_heap_span_start(span);
}

ATTR_HOT_INLINE void *heap_alloc_any(struct heap *heap, size_t bytes, size_t alignment, bool is_counted) {
    if (UNLIKELY(bytes > SLAB_BLOCK_BYTES_MAX))
        return heap_alloc_large(heap, bytes, alignment, is_counted);
    struct heap_class *c = class_of(heap, bytes, is_counted);
    if (UNLIKELY(c->free_blocks == 0))
        return heap_alloc_small(heap, c, alignment);
    *heap_sum(heap, is_counted) += c->block_bytes;
    return class_pop(c);
}

void *heap_alloc(struct heap *heap, size_t bytes) {
    return heap_alloc_any(heap, bytes, FIT_HEAP_ALIGNMENT, true);
}

void *heap_alloc_uncounted(struct heap *heap, size_t bytes) {
    return heap_alloc_any(heap, bytes, FIT_HEAP_ALIGNMENT, false);
}

void *heap_alloc_aligned(struct heap *heap, size_t bytes, size_t alignment, bool is_counted) {
    dcheck(bytes % alignment == 0);
    return heap_alloc_any(heap, bytes, MAX_OF(alignment, FIT_HEAP_ALIGNMENT), is_counted);
}

bool heap_grow(struct heap *current, void *block, size_t bytes) {
    struct page_span *span = page_heap_span_of(block);
    size_t page_count = (bytes - 1) / PAGE_HEAP_PAGE_BYTES + 1;
    if (span->block_bytes <= SIZE_CLASS_BYTES_MAX || heap_of(block) != current ||
        !page_heap_grow(&current->pages, span, page_count))
        return false;
    size_t added_bytes = page_count * PAGE_HEAP_PAGE_BYTES - span->block_bytes;
    *heap_sum(current, span->counted_bytes != 0) += added_bytes;
    span->block_bytes += added_bytes;
    if (span->counted_bytes != 0)
        span->counted_bytes += added_bytes;
    return true;
}

/* ---- freeing ---- */

size_t heap_retained_bytes(const struct heap *heap) {
    return (heap->pages.dirty_pages + heap->fit.dirty_pages) * PAGE_HEAP_PAGE_BYTES;
}

static size_t heap_active_bytes(const struct heap *heap) {
    return (heap->pages.used_pages + heap->fit.used_pages) * PAGE_HEAP_PAGE_BYTES;
}

/* Releases the free pages above the limit, from the part of the heap that has more of them. */
static void heap_limit_retained(struct heap *heap) {
    while (heap_retained_bytes(heap) > heap->retained_bytes_max) {
        size_t page_count =
            (heap_retained_bytes(heap) - heap->retained_bytes_max - 1) / PAGE_HEAP_PAGE_BYTES + 1;
        if (heap->fit.dirty_pages > heap->pages.dirty_pages)
            fit_heap_release(&heap->fit, page_count);
        else
            page_heap_release(&heap->pages, page_count);
    }
}

ATTR_NOINLINE static void slab_free(struct heap *heap, struct page_span *slab) {
    struct heap_class *c = slab->size_class;
    heap->active_peak_bytes = MAX_OF(heap->active_peak_bytes, heap_active_bytes(heap));
    link_remove(&slab->link);
    c->slab_count--;
    if (c->surplus_blocks != 0)
        class_add_surplus(heap, c, -(int64_t)slab->capacity);
    c->free_blocks -= slab->capacity;
    c->total_blocks -= slab->capacity;
    if (c->total_blocks == 0)
        c->recycled_count_max = 0;
    page_heap_free(&heap->pages, slab);
    heap_limit_retained(heap);
}

ATTR_NOINLINE static void heap_free_without_slab(struct heap *heap, void *block, bool is_remote) {
    size_t bytes = heap_block_bytes(block);
    bool is_counted = heap_is_counted(block);
    heap->active_peak_bytes = MAX_OF(heap->active_peak_bytes, heap_active_bytes(heap));
    *heap_sum(heap, is_counted && !is_remote) -= bytes;
    if (bytes <= SLAB_BLOCK_BYTES_MAX)
        class_of(heap, bytes, is_counted)->fit_count--;
    if (bytes <= SIZE_CLASS_BYTES_MAX)
        fit_heap_free(&heap->fit, block);
    else
        page_heap_free(&heap->pages, page_heap_span_of(block));
    heap_limit_retained(heap);
}

/* Frees a block of `heap`. With `is_remote`, it comes from remote_frees and has already left the count (I6). */
ATTR_HOT_INLINE void heap_free_local(struct heap *heap, void *block, bool is_remote) {
    struct page_span *slab = page_heap_span_of(block);
    struct heap_class *c = slab->size_class;
    unsigned used = slab_used(slab), capacity = slab->capacity;
    dcheck(slab->state == PAGE_SPAN_USED);
    dcheck(block != slab->free_list);
    if (used == capacity) {
        if (UNLIKELY(!c)) {
            heap_free_without_slab(heap, block, is_remote);
            return;
        }
        link_push_front(&c->slabs, &slab->link); /* I1 */
        c->slab_count++;
    }
    if (is_remote || slab->counted_bytes == 0)
        heap->other_bytes -= slab->block_bytes;
    else
        heap->counted_bytes -= slab->counted_bytes;
    memcpy(block, &slab->free_list, sizeof slab->free_list);
    slab->free_list = block;
    slab_set_used(slab, used - 1);
    if (UNLIKELY(++c->free_blocks > capacity))
        class_add_surplus(heap, c, capacity);
    if (UNLIKELY(used == 1) && c->slab_count > 1) /* I2 */
        slab_free(heap, slab);
}

/* Frees a block of a heap that the caller is not using, by pushing it on that heap's remote_frees (I4). */
ATTR_NOINLINE static void heap_free_remote(struct heap *current, struct heap *heap, void *block) {
    prefetch_write(&heap->remote_frees);
    prefetch_write(block);
    heap_uncount(current, heap, block_counted_bytes(block));
    while (!sync_try_push(&heap->remote_frees, block))
        prefetch_write(&heap->remote_frees);
}

void heap_free(struct heap *current, void *block) {
    struct heap *heap = heap_of(block);
    if (UNLIKELY(heap != current)) {
        heap_free_remote(current, heap, block);
        return;
    }
    dcheck(heap != NULL);
    heap_free_local(heap, block, false);
}

bool heap_has_remote_frees(const struct heap *heap) {
    return heap != NULL && !sync_is_empty(&heap->remote_frees, memory_order_relaxed);
}

void heap_collect(struct heap *heap) {
    if (LIKELY(!heap_has_remote_frees(heap)))
        return;
    void *block = sync_take_all(&heap->remote_frees);
    while (block) {
        void *next = block_next(block);
        heap_free_local(heap, block, true);
        block = next;
    }
}

/* ---- recycling ---- */

static inline bool class_is_dense(const struct heap_class *c) {
    return c->slab_count <= 1 || c->surplus_blocks * DENSE_FREE_DIVISOR <= c->total_blocks;
}

void heap_recycle(struct heap *current, void *block, size_t bytes) {
    dcheck(block_counted_bytes(block) >= size_class_round(bytes));
    bool is_eligible =
        OPTIMIZATION(entry_recycling) && heap_of(block) == current && bytes <= SLAB_BLOCK_BYTES_MAX;
    struct heap_class *c = is_eligible ? &current->classes[size_class_of(bytes)] : NULL;
    if (c == NULL || c->recycled_count >= c->recycled_count_max || !class_is_dense(c)) {
        heap_free(current, block);
        return;
    }
    memcpy(block, &c->recycled, sizeof c->recycled);
    c->recycled = block;
    c->recycled_count++;
    current->counted_bytes -= c->block_bytes; /* I6 */
}

static void *class_pop_recycled(struct heap *heap, struct heap_class *c) {
    heap->counted_bytes += c->block_bytes;
    void *block = c->recycled;
    c->recycled = block_next(block);
    c->recycled_count--;
    return block;
}

void *heap_alloc_recycled(struct heap *heap, size_t bytes) {
    dcheck(heap != NULL);
    struct heap_class *c = bytes <= SLAB_BLOCK_BYTES_MAX ? &heap->classes[size_class_of(bytes)] : NULL;
    return c != NULL && c->recycled != NULL ? class_pop_recycled(heap, c) : heap_alloc(heap, bytes);
}

/* ---- defragmentation ---- */

bool heap_is_foreign(const struct heap *heap, const void *block) {
    enum { LARGE_BYTES = 64 << 10 };
    return heap_of(block) != heap && heap_block_bytes(block) < LARGE_BYTES;
}

bool heap_should_move(const struct heap *heap, const void *block) {
    const struct page_span *slab = page_heap_span_of(block);
    if (span_is_fit(slab)) {
        if (heap_of(block) == heap)
            return fit_heap_should_move(&heap->fit, block);
        /* Only the other heap's user may look at the block's neighbours. */
        return heap_is_foreign(heap, block) &&
               atomic_load_explicit(&heap_of(block)->is_fit_sparse, memory_order_relaxed);
    }
    size_t room = slab->capacity - slab_used(slab);
    if (heap_of(block) != heap)
        return room * 8 > slab->capacity;
    const struct heap_class *c = slab->size_class;
    if (room == 0 || c->slabs.next == &slab->link || class_room(c) < slab->capacity)
        return false;
    /* The block should move unless its slab is clearly fuller than the average slab of the list. */
    return room * c->slab_count * 16 >= class_room(c) * 15;
}

/* ---- returning memory ---- */

void heap_set_retained_max(struct heap *heap, size_t bytes) {
    heap->retained_bytes_max = bytes;
}

void heap_age(struct heap *heap) {
    heap_collect(heap);
    for (struct heap_class *c = heap->classes; c < heap->classes + CLASS_COUNT; c++) {
        while (c->recycled != NULL)
            heap_free(heap, class_pop_recycled(heap, c));                 /* I5 */
        if (c->slab_count != 0 && slab_used(slab_of(c->slabs.prev)) == 0) /* I2 */
            slab_free(heap, slab_of(c->slabs.prev));
        c->recent_count = 0;
    }
    atomic_store_explicit(&heap->is_fit_sparse, fit_heap_reclaimable_bytes(&heap->fit) != 0,
                          memory_order_relaxed);
    heap->releasable_pages = heap->pages.idle_pages;
    heap->pages.idle_pages = heap->pages.dirty_pages;
    heap->releasable_fit_pages = heap->fit.idle_pages;
    heap->fit.idle_pages = heap->fit.dirty_pages;
}

bool heap_release_idle(struct heap *heap, size_t bytes_max) {
    size_t page_count = MIN_OF(bytes_max / PAGE_HEAP_PAGE_BYTES, heap->releasable_pages);
    heap->releasable_pages -= page_count;
    page_heap_release(&heap->pages, page_count);
    page_count = MIN_OF(bytes_max / PAGE_HEAP_PAGE_BYTES - page_count, heap->releasable_fit_pages);
    heap->releasable_fit_pages -= page_count;
    fit_heap_release(&heap->fit, page_count);
    return heap->releasable_pages + heap->releasable_fit_pages != 0;
}

bool heap_needs_aging(const struct heap *heap) {
    return heap_retained_bytes(heap) != 0 || heap_has_remote_frees(heap);
}

void heap_purge(struct heap *heap) {
    heap_age(heap);
    heap->releasable_pages = heap->releasable_fit_pages = 0;
    fit_heap_release(&heap->fit, SIZE_MAX);
    fit_heap_drop_empty(&heap->fit);
    page_heap_release(&heap->pages, SIZE_MAX);
}

/* ---- inspection ---- */

struct heap_stats heap_stats(const struct heap *heap) {
    size_t active = heap_active_bytes(heap);
    return (struct heap_stats){
        .allocated = heap->counted_bytes + heap->other_bytes, /* I7 */
        .active = active,
        .active_peak = MAX_OF(heap->active_peak_bytes, active),
        .resident = active + heap_retained_bytes(heap) + heap->pages.metadata_bytes,
        .reclaimable = heap->surplus_bytes + fit_heap_reclaimable_bytes(&heap->fit),
    };
}

void heap_reset_peak(struct heap *heap) {
    heap->active_peak_bytes = 0;
}

void heap_check(const struct heap *heap) {
    page_heap_check(&heap->pages);
    fit_heap_check(&heap->fit);
    size_t surplus_bytes = 0;
    for (const struct heap_class *c = heap->classes; c < heap->classes + CLASS_COUNT; c++) {
        size_t free_blocks = 0;
        size_t slab_count = 0;
        LINK_FOR_EACH (const struct page_span, slab, &c->slabs, link) {
            slab_count++;
            size_t room = slab->capacity - slab_used(slab);
            must(slab->size_class == c);
            must(room > 0);                                            /* I1 */
            must(slab_used(slab) > 0 || slab->link.next == &c->slabs); /* I2 */
            free_blocks += room;
            for (const void *block = slab->free_list; block; block = block_next(block), room--) {
                must(room > 0);
                must(page_heap_span_of(block) == slab);
            }
        }
        must(free_blocks == class_room(c)); /* I1 */
        must(c->fit_count <= POPULAR_BLOCKS_MIN);
        surplus_bytes += c->surplus_blocks * c->block_bytes;
        must(slab_count == c->slab_count);
        size_t recycled_count = 0;
        for (const void *block = c->recycled; block; block = block_next(block), recycled_count++)
            must(heap_of(block) == heap && heap_block_bytes(block) >= c->block_bytes); /* I5 */
        must(recycled_count == c->recycled_count);
    }
    must(surplus_bytes == heap->surplus_bytes);
}
