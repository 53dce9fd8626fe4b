/* page_heap.c: best-fit allocation of page runs, with coalescing.
 *
 *     a region of 64 MiB:   | header | used | dirty | used |   clean   | used |      clean      |
 *
 * Dirty spans are reused before clean ones, so a steady workload causes no page faults. The two kinds do not merge,
 * which keeps the count of resident pages exact. A dirty span that is too short to be reused becomes the oldest, is
 * released, and then merges with its clean neighbours. Gaps between used spans therefore cost only address space.
 *
 *   I1  The spans of a region cover its pages after the header. A huge span has a region to itself instead.
 *   I2  span_of_page is valid for the first and last page of every span, and the leading pages of a used one.
 *   I3  Adjacent free spans differ in state, and no region is entirely clean.
 *   I4  A region's entry in page_heap_is_region is set before its first block exists and cleared before mimalloc can
 *       reuse the address. Whatever passes a block to another thread orders these accesses. */
#include "core/base/page_heap.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"

#include <unistd.h>

enum {
    HEADER_PAGES = sizeof(struct page_region) / PAGE_HEAP_PAGE_BYTES + 1,
    HUGE_PAGES = PAGE_HEAP_REGION_PAGES / 2, /* spans of this length or more get their own region */
    SPAN_PAGES_MAX = 1 << 30,
    RELEASE_PAGES_MIN = 64, /* per system call, if the span has that many */
    BIN_PROBES_MAX = 8,
};

static_assert(sizeof(struct page_span) == CACHE_LINE_BYTES, "freeing a block touches one line of metadata");
static_assert(PAGE_HEAP_REGION_PAGES * 8 <= SIZE_CLASS_BYTES_MAX, "every span length has a bin");

atomic_bool page_heap_is_region[PAGE_HEAP_REGIONS_MAX];

void page_heap_init(struct page_heap *heap) {
    *heap = (struct page_heap){.system_page_bytes = (size_t)sysconf(_SC_PAGESIZE)};
    link_init_head(&heap->regions);
    link_init_head(&heap->dirty_by_age);
    for (size_t state = 0; state < COUNT_OF(heap->bins); state++)
        for (size_t bin = 0; bin < SIZE_CLASS_COUNT; bin++)
            link_init_head(&heap->bins[state].lists[bin]);
}

/* ---- spans ---- */

static uint32_t span_end(const struct page_span *span) {
    return span->first_page + span->page_count;
}

/* The span that starts or ends at `page`, or NULL outside the region's spans. */
static struct page_span *span_at(struct page_region *region, uint32_t page) {
    if (page < HEADER_PAGES || page >= PAGE_HEAP_REGION_PAGES)
        return NULL;
    return &region->spans[region->span_of_page[page]];
}

static void span_set_range(struct page_span *span, uint32_t first_page, uint32_t end_page) {
    struct page_region *region = page_heap_region_of(span);
    span->first_page = (uint16_t)first_page;
    span->page_count = end_page - first_page;
    region->span_of_page[first_page] = region->span_of_page[end_page - 1] =
        (uint16_t)(span - region->spans); /* I2 */
}

static struct page_span *span_new(struct page_region *region, uint32_t first_page, uint32_t end_page) {
    struct page_span *span = region->spares;
    if (span) {
        region->spares = span->next_spare;
    } else {
        span = &region->spans[region->span_count++];
        region->owner->metadata_bytes += sizeof *span;
    }
    *span = (struct page_span){.state = PAGE_SPAN_USED};
    span_set_range(span, first_page, end_page);
    return span;
}

static void span_delete(struct page_span *span) {
    struct page_region *region = page_heap_region_of(span);
    span->next_spare = region->spares;
    region->spares = span;
}

/* Makes span_of_page point to a used span from its leading pages, so that page_heap_span_of finds the span of any block
 * in it (I2). */
static void span_index_leading_pages(const struct page_span *span, size_t count_max) {
    uint16_t *index = &page_heap_region_of(span)->span_of_page[span->first_page];
    for (size_t i = 1; i < span->page_count && i < count_max; i++)
        index[i] = index[0];
}

/* ---- bins ---- */

static unsigned bin_of(size_t page_count) {
    return size_class_of(page_count * 8);
}

static void bin_add(struct page_heap *heap, struct page_span *span, enum page_span_state state) {
    unsigned bin = bin_of(span->page_count);
    span->state = (uint8_t)state;
    link_push_front(&heap->bins[state].lists[bin], &span->link);
    heap->bins[state].occupied[bin / 64] |= UINT64_C(1) << bin % 64;
    if (state == PAGE_SPAN_DIRTY) {
        span->age_link = (struct link){0};
        link_push_back(&heap->dirty_by_age, &span->age_link);
        heap->dirty_pages += span->page_count;
    }
}

static void bin_remove(struct page_heap *heap, struct page_span *span) {
    unsigned bin = bin_of(span->page_count);
    struct page_bins *bins = &heap->bins[span->state];
    link_remove(&span->link);
    if (link_is_empty(&bins->lists[bin]))
        bins->occupied[bin / 64] &= ~(UINT64_C(1) << bin % 64);
    if (span->state == PAGE_SPAN_DIRTY) {
        link_remove(&span->age_link);
        heap->dirty_pages -= span->page_count;
    }
    span->state = PAGE_SPAN_USED;
}

/* Returns a span of at least `page_count` pages that is close to the shortest such span, or NULL if there is none. */
static struct page_span *bin_find(struct page_bins *bins, size_t page_count) {
    unsigned bin = bin_of(page_count);
    struct link *node = bins->lists[bin].next;
    for (int i = 0; i < BIN_PROBES_MAX && node != &bins->lists[bin]; i++, node = node->next)
        if (CONTAINER_OF(node, struct page_span, link)->page_count >= page_count)
            return CONTAINER_OF(node, struct page_span, link);
    for (bin++; bin < SIZE_CLASS_COUNT; bin = (bin | 63) + 1) {
        uint64_t longer = bins->occupied[bin / 64] >> bin % 64;
        if (longer != 0)
            return CONTAINER_OF(bins->lists[bin + (unsigned)__builtin_ctzll(longer)].next, struct page_span,
                                link);
    }
    return NULL;
}

/* Takes a free span out of its bin, leaving the pages after the first `page_count` free. */
static void span_take(struct page_heap *heap, struct page_span *span, size_t page_count) {
    enum page_span_state state = span->state;
    bin_remove(heap, span);
    if (page_count < span->page_count) {
        uint32_t cut = span->first_page + (uint32_t)page_count;
        bin_add(heap, span_new(page_heap_region_of(span), cut, span_end(span)), state);
        span_set_range(span, span->first_page, cut);
    }
    heap->idle_pages = MIN_OF(heap->idle_pages, heap->dirty_pages);
}

/* Extends a span over its neighbours that are in `state` (I3). */
static void span_coalesce(struct page_heap *heap, struct page_span *span, enum page_span_state state) {
    struct page_region *region = page_heap_region_of(span);
    struct page_span *neighbours[] = {span_at(region, span->first_page - 1u),
                                      span_at(region, span_end(span))};
    for (size_t i = 0; i < COUNT_OF(neighbours); i++) {
        struct page_span *other = neighbours[i];
        if (!other || other->state != state)
            continue;
        bin_remove(heap, other);
        uint32_t first_page = i == 0 ? other->first_page : span->first_page;
        span_set_range(span, first_page, first_page + span->page_count + other->page_count);
        span_delete(other);
    }
}

/* ---- regions ---- */

static void region_mark(const struct page_region *region, bool is_region) {
    size_t index = (uintptr_t)region >> PAGE_HEAP_REGION_BITS;
    must(index < PAGE_HEAP_REGIONS_MAX);
    atomic_store_explicit(&page_heap_is_region[index], is_region, memory_order_relaxed); /* I4 */
}

/* The size of a region for a span. It is a power of two, so that a huge span has address space to grow into. */
static size_t region_bytes_for(size_t page_count) {
    size_t bytes = PAGE_HEAP_REGION_BYTES;
    while (bytes / PAGE_HEAP_PAGE_BYTES < HEADER_PAGES + page_count)
        bytes *= 2;
    return bytes;
}

/* Adds a region with room for at least `page_count` pages. Returns its only span, or NULL. */
static struct page_span *region_new(struct page_heap *heap, size_t page_count) {
    if (page_count > SPAN_PAGES_MAX)
        return NULL;
    struct page_region *region = mem_try_alloc_aligned(region_bytes_for(page_count), PAGE_HEAP_REGION_BYTES);
    if (!region)
        return NULL;
    region->owner = heap;
    region->link = (struct link){0};
    region->spares = NULL;
    region->span_count = 0;
    link_push_back(&heap->regions, &region->link);
    region_mark(region, true);
    heap->metadata_bytes += offsetof(struct page_region, spans);
    return span_new(region, HEADER_PAGES, PAGE_HEAP_REGION_PAGES);
}

static void region_discard(struct page_region *region, size_t first_page, size_t end_page) {
    mem_discard((char *)region + first_page * PAGE_HEAP_PAGE_BYTES,
                (end_page - first_page) * PAGE_HEAP_PAGE_BYTES);
}

/* Frees the region of which `span` is the only span. */
static void region_free(struct page_heap *heap, const struct page_span *span) {
    struct page_region *region = page_heap_region_of(span);
    heap->metadata_bytes -= offsetof(struct page_region, spans) + region->span_count * sizeof *span;
    link_remove(&region->link);
    region_mark(region, false);
    region_discard(region, 0, span_end(span));
    mem_free(region);
}

/* ---- allocating and freeing ---- */

struct page_span *page_heap_alloc(struct page_heap *heap, size_t page_count) {
    struct page_span *span = NULL;
    for (size_t state = 0; state < COUNT_OF(heap->bins) && !span && page_count < HUGE_PAGES; state++)
        span = bin_find(&heap->bins[state], page_count);
    if (!span) {
        span = region_new(heap, page_count);
        if (!span)
            return NULL;
        if (page_count < HUGE_PAGES)
            bin_add(heap, span, PAGE_SPAN_CLEAN);
    }
    if (page_count < HUGE_PAGES)
        span_take(heap, span, page_count);
    else
        span->page_count = (uint32_t)page_count; /* I1 */
    span_index_leading_pages(span, PAGE_HEAP_INDEXED_PAGES);
    heap->used_pages += page_count;
    return span;
}

bool page_heap_grow(struct page_heap *heap, struct page_span *span, size_t page_count) {
    must(page_count > span->page_count);
    size_t added = page_count - span->page_count;
    if (span->page_count >= HUGE_PAGES) {
        if (page_count > SPAN_PAGES_MAX || region_bytes_for(page_count) != region_bytes_for(span->page_count))
            return false;
        span->page_count = (uint32_t)page_count;
    } else {
        struct page_span *next = span_at(page_heap_region_of(span), span_end(span));
        if (page_count >= HUGE_PAGES || !next || next->state == PAGE_SPAN_USED || next->page_count < added)
            return false;
        span_take(heap, next, added);
        span_set_range(span, span->first_page, span_end(next));
        span_index_leading_pages(span, PAGE_HEAP_INDEXED_PAGES);
        span_delete(next);
    }
    heap->used_pages += added;
    return true;
}

void page_heap_free(struct page_heap *heap, struct page_span *span) {
    must(span->state == PAGE_SPAN_USED);
    heap->used_pages -= span->page_count;
    if (span->page_count >= HUGE_PAGES) {
        region_free(heap, span);
        return;
    }
    span_coalesce(heap, span, PAGE_SPAN_DIRTY);
    bin_add(heap, span, PAGE_SPAN_DIRTY);
}

/* Makes a span clean. A system page may be larger than ours, and is released once all its parts are clean. */
static void span_release(struct page_heap *heap, struct page_span *span) {
    size_t margin = heap->system_page_bytes / PAGE_HEAP_PAGE_BYTES - 1;
    size_t from = span->first_page & ~margin;
    size_t to = span_end(span) + margin;
    span_coalesce(heap, span, PAGE_SPAN_CLEAN);
    if (span->page_count == PAGE_HEAP_REGION_PAGES - HEADER_PAGES) {
        region_free(heap, span); /* I3 */
        return;
    }
    region_discard(page_heap_region_of(span), MAX_OF(from, span->first_page), MIN_OF(to, span_end(span)));
    bin_add(heap, span, PAGE_SPAN_CLEAN);
}

struct page_span *page_heap_reserve(struct page_heap *heap, size_t page_count) {
    must(page_count < HUGE_PAGES);
    struct page_span *span = bin_find(&heap->bins[PAGE_SPAN_CLEAN], page_count);
    if (!span) {
        span = region_new(heap, page_count);
        if (!span)
            return NULL;
        bin_add(heap, span, PAGE_SPAN_CLEAN);
    }
    span_take(heap, span, page_count);
    span_index_leading_pages(span, page_count);
    *span = (struct page_span){.page_count = span->page_count,
                               .first_page = span->first_page,
                               .state = PAGE_SPAN_USED,
                               .size_class = NULL};
    heap->reserved_pages += page_count;
    return span;
}

void page_heap_unreserve(struct page_heap *heap, struct page_span *span) {
    heap->reserved_pages -= span->page_count;
    span_release(heap, span);
}

void page_heap_release(struct page_heap *heap, size_t page_count) {
    size_t kept = heap->dirty_pages > page_count ? heap->dirty_pages - page_count : 0;
    while (heap->dirty_pages > kept) {
        struct page_span *span = LINK_FIRST(struct page_span, &heap->dirty_by_age, age_link);
        size_t excess = heap->dirty_pages - kept;
        span_take(heap, span, MAX_OF(excess, RELEASE_PAGES_MIN));
        span_release(heap, span);
    }
}

void page_heap_check(const struct page_heap *heap) {
    size_t pages[PAGE_SPAN_USED + 1] = {0};
    LINK_FOR_EACH (struct page_region, region, &heap->regions, link) {
        must(page_heap_contains(region)); /* I4 */
        uint8_t previous = PAGE_SPAN_USED;
        for (uint32_t page = HEADER_PAGES; page < PAGE_HEAP_REGION_PAGES;) {
            const struct page_span *span = span_at(region, page);
            must(span->first_page == page); /* I1 */
            pages[span->state] += span->page_count;
            if (span->state == PAGE_SPAN_USED && span->page_count >= HUGE_PAGES)
                break;
            page = span_end(span);
            must(span_at(region, page - 1) == span);                        /* I2 */
            must(span->state == PAGE_SPAN_USED || span->state != previous); /* I3 */
            previous = span->state;
        }
    }
    must(pages[PAGE_SPAN_USED] == heap->used_pages + heap->reserved_pages);
    must(pages[PAGE_SPAN_DIRTY] == heap->dirty_pages);
}
