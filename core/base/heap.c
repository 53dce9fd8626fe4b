/* heap.c: slabs of equal blocks, and frees from other threads.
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
 * thereby sink to the back, where they get no new blocks and become empty. A block above the largest class is a span of
 * its own and never needs to move.
 *
 * In a full cache every write frees one block and allocates another, and the descriptors of their slabs are not in the
 * CPU cache. So each small class has a short stack of recycled blocks, which bypass their slabs. Recycling would keep
 * sparse slabs from becoming empty, so a class recycles only while few of its blocks are free.
 *
 *   I1  A class lists exactly its slabs that are not full, and free_blocks is their total room.
 *   I2  Only the last slab of a list may be empty.
 *   I3  If a slab's free list is empty, its first `used` blocks are the allocated ones. The rest are not touched.
 *   I4  Other threads write only the atomic fields, remote_frees and the blocks that they push on it. Such a block is
 *       allocated until the heap's user takes the whole stack, so its span stays valid and there is no ABA problem.
 *   I5  A recycled block is allocated in its slab, until it is reused or heap_age frees it.
 *   I6  A block leaves the count when it is freed or recycled, not when it returns to its slab. Otherwise a shard that
 *       evicts a key with blocks of a sleeping shard would see no progress, and evict more. */
#include "core/base/heap.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/optimization.h"
#include "core/base/page_heap.h"
#include "core/base/sync.h"

#include <string.h>
#include <sys/resource.h>

enum {
    SLAB_PAGES_MIN = 3,
    SLAB_WASTE_DIVISOR = 64,      /* at most this fraction of a slab is too short for a block */
    SLAB_KEPT_BLOCK_BYTES = 4096, /* classes up to this size keep their only slab when it is empty */
    RECYCLED_BLOCK_BYTES_MAX = 4096,
    RECYCLED_COUNT_MAX = 16, /* recycled blocks per class */
    DENSE_FREE_DIVISOR = 16, /* at most this fraction of a dense class's blocks is free */
    RETAINED_BYTES_DEFAULT = 1 << 20,
};

struct heap_class {
    struct link slabs;
    size_t free_blocks;
    size_t total_blocks; /* blocks in all slabs, including the full ones */
    uint32_t slab_count; /* slabs in the list `slabs` */
    uint32_t slab_pages; /* 0 until the first slab */
    void *recycled;      /* a stack of recycled blocks; each holds the address of the next */
    size_t recycled_count;
    size_t block_bytes;
};

/* The classes of counted blocks come first, and then the same sizes for uncounted blocks. */
enum { CLASS_COUNT = 2 * SIZE_CLASS_COUNT };

struct heap {
    struct page_heap pages;
    size_t counted_bytes; /* the count before heapless_freed_bytes is subtracted; it wraps around */
    bool has_slabs;
    size_t capacity_bytes;   /* the total size of all blocks in used spans, allocated or not */
    size_t releasable_pages; /* idle pages that heap_release_idle has yet to return */
    _Alignas(CACHE_LINE_BYTES) struct heap_class classes[CLASS_COUNT];
    /* A stack of this heap's blocks that other heaps' users have freed (I4). */
    _Alignas(CACHE_LINE_BYTES) struct ck_stack remote_frees;
    /* The total size of this heap's counted blocks that threads without a heap have freed. Rarely written. */
    _Alignas(CACHE_LINE_BYTES) atomic_size_t heapless_freed_bytes;
    /* The heap's reference count: one reference until heap_delete, and one for each counted block from malloc. */
    _Alignas(CACHE_LINE_BYTES) atomic_size_t references;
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
    heap_set_retained_max(heap, RETAINED_BYTES_DEFAULT);
    for (size_t i = 0, bytes = 0; i < CLASS_COUNT; i++) {
        bytes = size_class_round(bytes % SIZE_CLASS_BYTES_MAX + 1);
        heap->classes[i].block_bytes = bytes;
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
    if (heap->pages.used_pages == 0)
        heap_release(heap);
}

/* ---- the count ---- */

int64_t heap_counted_bytes(const struct heap *heap) {
    return (int64_t)(heap->counted_bytes -
                     atomic_load_explicit(&heap->heapless_freed_bytes, memory_order_relaxed));
}

void heap_count(struct heap *heap, int64_t bytes) {
    heap->counted_bytes += (size_t)bytes;
}

/* Subtracts a freed block from the current heap's count or, on a thread without a heap, from its owner's (I6). */
static void heap_uncount(struct heap *current, struct heap *owner, size_t bytes) {
    if (current != NULL)
        current->counted_bytes -= bytes;
    else if (bytes != 0)
        atomic_fetch_add_explicit(&owner->heapless_freed_bytes, bytes, memory_order_relaxed);
}

void heap_count_malloc(struct heap *heap, size_t bytes) {
    heap->counted_bytes += bytes;
    atomic_fetch_add_explicit(&heap->references, 1, memory_order_relaxed);
}

void heap_uncount_malloc(struct heap *current, struct heap *owner, size_t bytes) {
    heap_uncount(current, owner, bytes);
    heap_release(owner);
}

/* ---- slabs ---- */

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

static uint32_t slab_pages_for(size_t block_bytes) {
    size_t bytes = (size_t)SLAB_PAGES_MIN * PAGE_HEAP_PAGE_BYTES;
    while (bytes % block_bytes > bytes / SLAB_WASTE_DIVISOR)
        bytes += PAGE_HEAP_PAGE_BYTES;
    must(bytes / PAGE_HEAP_PAGE_BYTES <= PAGE_HEAP_INDEXED_PAGES);
    return (uint32_t)(bytes / PAGE_HEAP_PAGE_BYTES);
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
    heap->capacity_bytes += span->capacity * block_bytes;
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

ATTR_NOINLINE static void *heap_alloc_slab(struct heap *heap, struct heap_class *c) {
    heap_collect(heap);
    if (c->free_blocks == 0) {
        if (c->slab_pages == 0)
            c->slab_pages = slab_pages_for(c->block_bytes);
        struct page_span *slab =
            span_alloc(heap, c, c->slab_pages, c->block_bytes, c < heap->classes + SIZE_CLASS_COUNT);
        if (!slab)
            return NULL;
        link_push_front(&c->slabs, &slab->link);
        c->slab_count = 1;
        c->free_blocks = slab->capacity;
        c->total_blocks += slab->capacity;
    }
    void *block = class_pop(c);
    heap->counted_bytes += page_heap_span_of(block)->counted_bytes;
    return block;
}

ATTR_NOINLINE static void *heap_alloc_large(struct heap *heap, size_t bytes, bool is_counted) {
    heap_collect(heap);
    size_t page_count = (bytes - 1) / PAGE_HEAP_PAGE_BYTES + 1;
    struct page_span *span =
        span_alloc(heap, NULL, page_count, page_count * PAGE_HEAP_PAGE_BYTES, is_counted);
    if (!span)
        return NULL;
    heap->counted_bytes += span->counted_bytes;
    slab_set_used(span, 1);
    return page_heap_span_start(span);
}

void *heap_alloc(struct heap *heap, size_t bytes) {
    if (UNLIKELY(bytes > SIZE_CLASS_BYTES_MAX))
        return heap_alloc_large(heap, bytes, true);
    struct heap_class *c = &heap->classes[size_class_of(bytes)];
    if (UNLIKELY(c->free_blocks == 0))
        return heap_alloc_slab(heap, c);
    heap->counted_bytes += c->block_bytes;
    return class_pop(c);
}

void *heap_alloc_uncounted(struct heap *heap, size_t bytes) {
    if (UNLIKELY(bytes > SIZE_CLASS_BYTES_MAX))
        return heap_alloc_large(heap, bytes, false);
    struct heap_class *c = &heap->classes[SIZE_CLASS_COUNT + size_class_of(bytes)];
    return LIKELY(c->free_blocks != 0) ? class_pop(c) : heap_alloc_slab(heap, c);
}

bool heap_grow(struct heap *current, void *block, size_t bytes) {
    struct page_span *span = page_heap_span_of(block);
    size_t page_count = (bytes - 1) / PAGE_HEAP_PAGE_BYTES + 1;
    if (span->size_class || heap_of(block) != current || !page_heap_grow(&current->pages, span, page_count))
        return false;
    size_t added_bytes = page_count * PAGE_HEAP_PAGE_BYTES - span->block_bytes;
    current->capacity_bytes += added_bytes;
    span->block_bytes += added_bytes;
    if (span->counted_bytes != 0) {
        current->counted_bytes += added_bytes;
        span->counted_bytes += added_bytes;
    }
    return true;
}

/* ---- freeing ---- */

ATTR_NOINLINE static void span_free(struct heap *heap, struct page_span *span) {
    if (span->size_class) {
        link_remove(&span->link);
        span->size_class->slab_count--;
        span->size_class->free_blocks -= span->capacity;
        span->size_class->total_blocks -= span->capacity;
    }
    dcheck(heap != NULL);
    heap->capacity_bytes -= span->capacity * span->block_bytes;
    page_heap_free(&heap->pages, span);
}

ATTR_HOT_INLINE void heap_free_local(struct heap *heap, void *block) {
    struct page_span *slab = page_heap_span_of(block);
    struct heap_class *c = slab->size_class;
    unsigned used = slab_used(slab);
    dcheck(slab->state == PAGE_SPAN_USED);
    dcheck(block != slab->free_list);
    if (used == slab->capacity) {
        if (UNLIKELY(!c)) {
            span_free(heap, slab);
            return;
        }
        link_push_front(&c->slabs, &slab->link); /* I1 */
        c->slab_count++;
    }
    memcpy(block, &slab->free_list, sizeof slab->free_list);
    slab->free_list = block;
    slab_set_used(slab, used - 1);
    c->free_blocks++;
    if (UNLIKELY(used == 1) && (c->slab_count > 1 || slab->block_bytes > SLAB_KEPT_BLOCK_BYTES)) /* I2 */
        span_free(heap, slab);
}

/* Frees a block of a heap that the caller is not using, by pushing it on that heap's remote_frees (I4). */
ATTR_NOINLINE static void heap_free_remote(struct heap *current, struct heap *heap, void *block) {
    prefetch_write(&heap->remote_frees);
    prefetch_write(block);
    heap_uncount(current, heap, page_heap_span_of(block)->counted_bytes);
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
    heap->counted_bytes -= page_heap_span_of(block)->counted_bytes;
    heap_free_local(heap, block);
}

bool heap_has_remote_frees(const struct heap *heap) {
    return heap != NULL && !sync_is_empty(&heap->remote_frees, memory_order_relaxed);
}

void heap_collect(struct heap *heap) {
    if (!heap || LIKELY(sync_is_empty(&heap->remote_frees, memory_order_relaxed)))
        return;
    void *block = sync_take_all(&heap->remote_frees);
    while (block) {
        void *next = block_next(block);
        heap_free_local(heap, block);
        block = next;
    }
}

/* ---- recycling ---- */

static inline bool class_is_dense(const struct heap_class *c) {
    return c->slab_count <= 1 || c->free_blocks * DENSE_FREE_DIVISOR <= c->total_blocks;
}

void heap_recycle(struct heap *current, void *block, size_t bytes) {
    dcheck(page_heap_span_of(block)->counted_bytes >= size_class_round(bytes));
    bool is_eligible =
        OPTIMIZATION(entry_recycling) && heap_of(block) == current && bytes <= RECYCLED_BLOCK_BYTES_MAX;
    struct heap_class *c = is_eligible ? &current->classes[size_class_of(bytes)] : NULL;
    if (c == NULL || c->recycled_count == RECYCLED_COUNT_MAX || !class_is_dense(c)) {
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
    struct heap_class *c = bytes <= RECYCLED_BLOCK_BYTES_MAX ? &heap->classes[size_class_of(bytes)] : NULL;
    return c != NULL && c->recycled != NULL ? class_pop_recycled(heap, c) : heap_alloc(heap, bytes);
}

/* ---- defragmentation ---- */

bool heap_is_foreign(const struct heap *heap, const void *block) {
    return heap_of(block) != heap && page_heap_span_of(block)->capacity > 1;
}

bool heap_should_move(const struct heap *heap, const void *block) {
    const struct page_span *slab = page_heap_span_of(block);
    size_t room = slab->capacity - slab_used(slab);
    if (heap_of(block) != heap)
        return room * 8 > slab->capacity;
    const struct heap_class *c = slab->size_class;
    if (room == 0 || c->slabs.next == &slab->link || c->free_blocks < slab->capacity)
        return false;
    /* The block should move unless its slab is clearly fuller than the average slab of the list. */
    return room * c->slab_count * 16 >= c->free_blocks * 15;
}

/* ---- returning memory ---- */

void heap_set_retained_max(struct heap *heap, size_t bytes) {
    heap->pages.dirty_pages_max = bytes / PAGE_HEAP_PAGE_BYTES;
}

void heap_age(struct heap *heap) {
    heap_collect(heap);
    for (struct heap_class *c = heap->classes; c < heap->classes + CLASS_COUNT; c++) {
        while (c->recycled != NULL)
            heap_free(heap, class_pop_recycled(heap, c));                 /* I5 */
        if (c->slab_count != 0 && slab_used(slab_of(c->slabs.prev)) == 0) /* I2 */
            span_free(heap, slab_of(c->slabs.prev));
    }
    heap->releasable_pages = heap->pages.idle_pages;
    heap->pages.idle_pages = heap->pages.dirty_pages;
}

bool heap_release_idle(struct heap *heap, size_t bytes_max) {
    size_t page_count = MIN_OF(bytes_max / PAGE_HEAP_PAGE_BYTES, heap->releasable_pages);
    heap->releasable_pages -= page_count;
    page_heap_release(&heap->pages, page_count);
    return heap->releasable_pages != 0;
}

bool heap_needs_aging(const struct heap *heap) {
    return heap->pages.dirty_pages != 0 || !sync_is_empty(&heap->remote_frees, memory_order_relaxed);
}

void heap_purge(struct heap *heap) {
    heap_age(heap);
    heap->releasable_pages = 0;
    page_heap_release(&heap->pages, SIZE_MAX);
}

/* ---- inspection ---- */

size_t heap_active_bytes(const struct heap *heap) {
    return heap->pages.used_pages * PAGE_HEAP_PAGE_BYTES;
}

struct heap_stats heap_stats(const struct heap *heap) {
    struct heap_stats stats = {.allocated = heap->capacity_bytes, .active = heap_active_bytes(heap)};
    stats.resident =
        stats.active + heap->pages.dirty_pages * PAGE_HEAP_PAGE_BYTES + heap->pages.metadata_bytes;
    for (const struct heap_class *c = heap->classes; c < heap->classes + CLASS_COUNT; c++) {
        if (c->recycled != NULL)
            stats.allocated -= c->recycled_count * page_heap_span_of(c->recycled)->block_bytes;
        if (c->slab_count == 0)
            continue;
        const struct page_span *slab = slab_of(c->slabs.next);
        stats.allocated -= c->free_blocks * slab->block_bytes;
        if (c->slab_count > 1)
            stats.reclaimable += c->free_blocks / slab->capacity * c->slab_pages * PAGE_HEAP_PAGE_BYTES;
    }
    return stats;
}

void heap_check(const struct heap *heap) {
    page_heap_check(&heap->pages);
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
        must(free_blocks == c->free_blocks); /* I1 */
        must(slab_count == c->slab_count);
        size_t recycled_count = 0;
        for (const void *block = c->recycled; block; block = block_next(block), recycled_count++)
            must(heap_of(block) == heap && slab_used(page_heap_span_of(block)) > 0); /* I5 */
        must(recycled_count == c->recycled_count);
    }
}
