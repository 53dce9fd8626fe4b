/* page_heap.h: runs of pages for one heap (heap.h), and their return to the operating system. Private to core/base.
 *
 * Terms
 *   region  an aligned block of address space from mimalloc; it starts with the descriptors of its spans
 *   span    consecutive pages of a region: used, dirty (free and still resident) or clean (free and not resident)
 *
 * Thread: the heap's current user. Any thread may look up the span of a block that is allocated. */
#pragma once

#include "core/base/link.h"

#include <stdatomic.h>

/* ---- size classes: the block sizes of a heap, and the bins of its free memory ----
 *
 * Sizes advance by 8 bytes up to 512, by 32 steps per doubling up to 128 KiB, and by one page from there. For example,
 * 100 bytes become 104, and 1,000 become 1,008. Rounding therefore adds at most 7 bytes or 1/32. Every step is a power
 * of two, so rounding preserves a size's alignment. */

enum {
    SIZE_CLASS_COUNT = 320,
    SIZE_CLASS_LINEAR_MAX = 512,
    SIZE_CLASS_BYTES_MAX = 128 * 1024,
    SIZE_CLASS_STEP_BITS = 5, /* log2 of the steps per doubling */
    SIZE_CLASS_PAGE_BYTES = 4096,
};

/* floor(log2(n)) for n > 0. */
static inline unsigned size_class_log2(size_t n) {
    return 63 ^ (unsigned)__builtin_clzll(n);
}

/* The index of the smallest class that holds `bytes`, which is in 1 .. SIZE_CLASS_BYTES_MAX. */
static inline unsigned size_class_of(size_t bytes) {
    unsigned words = (unsigned)(bytes - 1) >> 3;
    if (LIKELY(bytes <= SIZE_CLASS_LINEAR_MAX))
        return words;
    unsigned shift = size_class_log2(words) - SIZE_CLASS_STEP_BITS;
    return (shift << SIZE_CLASS_STEP_BITS) + (words >> shift);
}

/* The size of the block that a heap returns for `bytes` > 0. */
static inline size_t size_class_round(size_t bytes) {
    size_t step = 8;
    if (UNLIKELY(bytes > SIZE_CLASS_LINEAR_MAX))
        step = bytes > SIZE_CLASS_BYTES_MAX
                   ? SIZE_CLASS_PAGE_BYTES
                   : (size_t)1 << (size_class_log2(bytes - 1) - SIZE_CLASS_STEP_BITS);
    return (bytes + step - 1) & ~(step - 1);
}

/* ---- spans ---- */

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
    alignas(CACHE_LINE_BYTES) struct link link; /* a free span is in its bin; heap.c lists a used one */
    uint32_t page_count;
    uint16_t first_page;
    uint8_t state;
    union {
        struct link age_link;              /* a dirty span: in page_heap.dirty_by_age */
        struct page_span *next_spare;      /* an unused descriptor: the next in page_region.spares */
        struct {                           /* a used span: these fields belong to heap.c */
            struct heap_class *size_class; /* NULL: the span is one large block, or reserved */
            void *free_list;
            size_t block_bytes;   /* 0: the span is reserved */
            size_t counted_bytes; /* what one block adds to the count: block_bytes or 0 */
            atomic_uint used;     /* allocated blocks; other threads read it only as a hint */
            unsigned capacity;    /* blocks that fit into the span */
        };
    };
};

struct page_region {
    struct page_heap *owner; /* constant; the only field of this cache line, which other threads read */
    alignas(CACHE_LINE_BYTES) struct link link;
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
    size_t used_pages; /* without those of reserved spans */
    size_t dirty_pages;
    size_t metadata_bytes;
    size_t reserved_pages;
    size_t idle_pages; /* the minimum of dirty_pages since heap_age last reset this field */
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

/* Returns a used span of clean pages, whose residency the caller accounts for, or NULL when there is no memory.
 * page_heap_span_of works for all its pages, and the fields that belong to heap.c are zero. */
struct page_span *page_heap_reserve(struct page_heap *heap, size_t page_count);

/* Frees a reserved span, and returns its pages to the operating system. */
void page_heap_unreserve(struct page_heap *heap, struct page_span *span);

/* Returns at least `page_count` dirty pages to the operating system, oldest first, or all if there are fewer. */
void page_heap_release(struct page_heap *heap, size_t page_count);

/* Asserts all invariants. O(spans). */
void page_heap_check(const struct page_heap *heap);
