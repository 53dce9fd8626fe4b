/* page_heap.h: runs of pages for one heap (heap.h), and their return to the operating system. Private to core/base.
 *
 * Terms
 *   region  an aligned block of address space from mimalloc; it starts with the descriptors of its spans
 *   span    consecutive pages of a region: used, dirty (free and still resident) or clean (free and not resident)
 *
 * Thread: the heap's current user. Any thread may look up the span of a block that is allocated. */
#pragma once

#include "core/base/link.h"
#include "core/base/size_class.h"

#include <stdatomic.h>

enum {
    PAGE_HEAP_PAGE_BYTES = SIZE_CLASS_PAGE_BYTES,
    PAGE_HEAP_REGION_BITS = 26,
    PAGE_HEAP_REGION_BYTES = 1 << PAGE_HEAP_REGION_BITS,
    PAGE_HEAP_REGION_PAGES = PAGE_HEAP_REGION_BYTES / PAGE_HEAP_PAGE_BYTES,
    PAGE_HEAP_REGIONS_MAX = 1 << (48 - PAGE_HEAP_REGION_BITS), /* in a 48-bit address space */
    PAGE_HEAP_INDEXED_PAGES = 128, /* page_heap_span_of works for this many leading pages of a span */
};

enum page_span_state { PAGE_SPAN_DIRTY, PAGE_SPAN_CLEAN, PAGE_SPAN_USED };

struct page_span {
    _Alignas(CACHE_LINE_BYTES) struct link link; /* a free span is in its bin; heap.c lists a used one */
    uint32_t page_count;
    uint16_t first_page;
    uint8_t state;
    union {
        struct link age_link;              /* a dirty span: in page_heap.dirty_by_age */
        struct page_span *next_spare;      /* an unused descriptor: the next in page_region.spares */
        struct {                           /* a used span: these fields belong to heap.c */
            struct heap_class *size_class; /* NULL: the span is one large block */
            void *free_list;
            size_t block_bytes;
            size_t counted_bytes; /* what one block adds to the count: block_bytes or 0 */
            atomic_uint used;     /* allocated blocks; other threads read it only as a hint */
            unsigned capacity;    /* blocks that fit into the span */
        };
    };
};

struct page_region {
    struct page_heap *owner; /* constant; the only field of this cache line, which other threads read */
    _Alignas(CACHE_LINE_BYTES) struct link link;
    struct page_span *spares;                      /* descriptors that are free for reuse */
    uint32_t span_count;                           /* how many of `spans` have ever been used */
    uint16_t span_of_page[PAGE_HEAP_REGION_PAGES]; /* indexes into `spans`; see I2 in page_heap.c */
    struct page_span spans[PAGE_HEAP_REGION_PAGES];
};

/* Lists of free spans, by length. A bit of `occupied` is set if its list is not empty. */
struct page_bins {
    uint64_t occupied[SIZE_CLASS_COUNT / 64];
    struct link lists[SIZE_CLASS_COUNT];
};

struct page_heap {
    size_t used_pages;
    size_t dirty_pages;
    size_t dirty_pages_max; /* freeing releases the pages above this number */
    size_t idle_pages;      /* the minimum of dirty_pages since heap_age last reset this field */
    size_t metadata_bytes;
    size_t system_page_bytes;
    struct link regions;
    struct link dirty_by_age; /* oldest first */
    struct page_bins bins[PAGE_SPAN_USED];
};

/* Whether each aligned 64 MiB of the address space is a region. */
extern atomic_bool page_heap_is_region[PAGE_HEAP_REGIONS_MAX];

/* True if `block`, an allocated block of any allocator or NULL, came from a page heap. */
static inline bool page_heap_contains(const void *block) {
    size_t index = ((uintptr_t)block >> PAGE_HEAP_REGION_BITS) % PAGE_HEAP_REGIONS_MAX;
    return atomic_load_explicit(&page_heap_is_region[index], memory_order_relaxed);
}

/* The region of a block or of a span descriptor. */
static inline struct page_region *page_heap_region_of(const void *address) {
    return (struct page_region *)((uintptr_t)address & ~(uintptr_t)(PAGE_HEAP_REGION_BYTES - 1));
}

static inline struct page_span *page_heap_span_of(const void *block) {
    struct page_region *region = page_heap_region_of(block);
    return &region->spans[region->span_of_page[(uintptr_t)block / PAGE_HEAP_PAGE_BYTES %
                                               PAGE_HEAP_REGION_PAGES]];
}

static inline char *page_heap_span_start(const struct page_span *span) {
    return (char *)page_heap_region_of(span) + (size_t)span->first_page * PAGE_HEAP_PAGE_BYTES;
}

void page_heap_init(struct page_heap *heap);

/* Returns a used span of `page_count` > 0 pages, or NULL when there is no memory. */
struct page_span *page_heap_alloc(struct page_heap *heap, size_t page_count);

/* Lengthens a used span to `page_count` pages. False, changing nothing, if the pages after it are not available. */
bool page_heap_grow(struct page_heap *heap, struct page_span *span, size_t page_count);

/* Frees a used span, which must not be linked. */
void page_heap_free(struct page_heap *heap, struct page_span *span);

/* Returns at least `page_count` dirty pages to the operating system, oldest first, or all if there are fewer. */
void page_heap_release(struct page_heap *heap, size_t page_count);

/* Asserts all invariants. O(spans). */
void page_heap_check(const struct page_heap *heap);
