/* fit_heap.c: segregated best fit with boundary tags, which knows which of its pages are resident.
 *
 * A slab serves one size, so a heap with a few blocks of every size would consist of almost empty slabs. Here all sizes
 * share the same pages, at the price of a header of 16 bytes and of more instructions.
 *
 *     a chunk of 4 MiB:   | bitmap | block | block |        gap        | block | gap | block |      gap      |
 *     its pages:          |  used  |  used  |  used  | dirty | clean |  used  |  used  |  used  | clean ...
 *
 * The whole pages of a gap, after its header, are its inner pages. They can go back to the operating system, so a gap
 * wastes about two pages at most, however long it is.
 *
 *   I1  The extents of a chunk cover it, and no two gaps are adjacent.
 *   I2  A gap is in a bin unless it has no room beyond its header. It is in dirty_by_age if it has dirty pages.
 *   I3  A page's bit is set if it is an inner page and resident. used_pages counts the pages that are not inner.
 *
 * If defragmentation moved blocks only into tight or long gaps, it would close short gaps faster, but leave those of
 * middle length.
 *
 * Freeing a block reads both its neighbours, which is one more reason to keep numerous small blocks in slabs. */
#include "core/base/fit_heap.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"

enum {
    FIT_PAGE_BYTES = PAGE_HEAP_PAGE_BYTES,
    FIT_CHUNK_PAGES = 1024,
    FIT_CHUNK_BYTES = FIT_CHUNK_PAGES * FIT_PAGE_BYTES,
    FIT_RELEASE_PAGES_MIN = 16, /* per system call, if the gap has that many */
    /* Gaps that are not worth closing, because writes soon open them again: this fraction, and this many bytes. */
    FIT_RESIDUE_DIVISOR = 25,
    FIT_RESIDUE_BYTES = 32 << 10,
    FIT_SLACK_DIVISOR = 8, /* a block with more than this fraction of its size free beside it fits badly */
};

struct fit_chunk {
    struct link link;
    uint64_t is_dirty[FIT_CHUNK_PAGES / 64];
    struct fit_extent first;
};

struct fit_gap {
    struct fit_extent extent;
    struct link bin_link;
    /* Only a gap that is longer than a page has these: */
    struct link age_link;
    size_t dirty_pages;
};

/* The pages [first, end) of a chunk. */
struct fit_range {
    size_t first, end;
};

enum { FIT_EXTENT_BYTES_MAX = FIT_CHUNK_BYTES - offsetof(struct fit_chunk, first) };

static_assert(sizeof(struct fit_extent) == FIT_HEAP_ALIGNMENT, "any remainder has room for a header");
static_assert(sizeof(struct fit_chunk) % FIT_HEAP_ALIGNMENT == 0, "the first block is aligned");
static_assert(SIZE_CLASS_BYTES_MAX << ((FIT_HEAP_BIN_COUNT - SIZE_CLASS_COUNT) >> SIZE_CLASS_STEP_BITS) ==
                  FIT_CHUNK_BYTES,
              "every gap has a bin");

void fit_heap_init(struct fit_heap *heap, struct page_heap *pages) {
    *heap = (struct fit_heap){.pages = pages};
    link_init_head(&heap->chunks);
    link_init_head(&heap->dirty_by_age);
    for (size_t bin = 0; bin < FIT_HEAP_BIN_COUNT; bin++)
        link_init_head(&heap->bins[bin]);
}

/* ---- extents and their pages ---- */

static inline struct fit_chunk *fit_chunk_of(const void *address) {
    return (void *)page_heap_span_start(page_heap_span_of(address));
}

static inline struct fit_extent *extent_at(const struct fit_extent *extent, size_t offset) {
    return (struct fit_extent *)((uintptr_t)extent + offset);
}

static inline struct fit_extent *extent_next(const struct fit_chunk *chunk, const struct fit_extent *extent) {
    struct fit_extent *next = extent_at(extent, extent->bytes);
    return (uintptr_t)next - (uintptr_t)chunk != FIT_CHUNK_BYTES ? next : NULL;
}

static inline void extent_resize(const struct fit_chunk *chunk, struct fit_extent *extent, size_t bytes) {
    extent->bytes = (uint32_t)bytes;
    struct fit_extent *next = extent_next(chunk, extent);
    if (next != NULL)
        next->previous_bytes = (uint32_t)bytes;
}

/* Shortens an extent to `bytes`, and returns the rest as a gap that is not yet listed. */
static inline struct fit_extent *extent_split(const struct fit_chunk *chunk, struct fit_extent *extent,
                                              size_t bytes) {
    struct fit_extent *rest = extent_at(extent, bytes);
    *rest = (struct fit_extent){.previous_bytes = (uint32_t)bytes};
    extent_resize(chunk, rest, extent->bytes - bytes);
    extent->bytes = (uint32_t)bytes;
    return rest;
}

/* The gap before a block, or NULL. A chunk's first block finds itself, which is no gap. */
static inline struct fit_extent *gap_before(const struct fit_extent *block) {
    struct fit_extent *previous = extent_at(block, -(size_t)block->previous_bytes);
    return previous->block_bytes == 0 ? previous : NULL;
}

static inline struct fit_extent *gap_after(const struct fit_chunk *chunk, const struct fit_extent *block) {
    struct fit_extent *next = extent_next(chunk, block);
    return next != NULL && next->block_bytes == 0 ? next : NULL;
}

/* The inner pages of a gap. If it has none, `first` is not below `end`. */
static inline struct fit_range gap_inner(const struct fit_chunk *chunk, const struct fit_extent *gap) {
    size_t offset = (uintptr_t)gap - (uintptr_t)chunk;
    return (struct fit_range){(offset + sizeof(struct fit_gap) + FIT_PAGE_BYTES - 1) / FIT_PAGE_BYTES,
                              (offset + gap->bytes) / FIT_PAGE_BYTES};
}

/* Sets or clears the bits of some pages, and returns how many of them were clear. */
static inline size_t fit_mark(struct fit_chunk *chunk, struct fit_range range, bool is_dirty) {
    size_t clean_count = 0;
    for (size_t page = range.first, count; page < range.end; page += count) {
        count = MIN_OF(range.end - page, 64 - page % 64);
        uint64_t *word = &chunk->is_dirty[page / 64], mask = UINT64_MAX >> (64 - count) << page % 64;
        if ((~*word & mask) != 0)
            clean_count += (size_t)__builtin_popcountll(~*word & mask);
        *word = is_dirty ? *word | mask : *word & ~mask;
    }
    return clean_count;
}

static inline bool fit_is_dirty(const struct fit_chunk *chunk, size_t page) {
    return chunk->is_dirty[page / 64] >> page % 64 & 1;
}

static inline void fit_lose_dirty(struct fit_heap *heap, size_t page_count) {
    heap->dirty_pages -= page_count;
    heap->idle_pages = MIN_OF(heap->idle_pages, heap->dirty_pages);
}

/* ---- the lists of gaps (I2) ---- */

static inline unsigned gap_bin(const struct fit_extent *gap) {
    return size_class_of(gap->bytes - sizeof *gap + 1) - 1;
}

static inline void gap_list(struct fit_heap *heap, struct fit_extent *extent, size_t dirty_pages) {
    struct fit_gap *gap = (void *)extent;
    if (extent->bytes == sizeof *extent)
        return;
    unsigned bin = gap_bin(extent);
    gap->bin_link = (struct link){0};
    link_push_front(&heap->bins[bin], &gap->bin_link);
    heap->occupied[bin / 64] |= UINT64_C(1) << bin % 64;
    if (extent->bytes > FIT_PAGE_BYTES)
        gap->dirty_pages = dirty_pages;
    if (dirty_pages != 0) {
        gap->age_link = (struct link){0};
        link_push_back(&heap->dirty_by_age, &gap->age_link);
    }
}

/* Returns the number of the gap's dirty pages. */
static inline size_t gap_unlist(struct fit_heap *heap, struct fit_extent *extent) {
    struct fit_gap *gap = (void *)extent;
    if (extent->bytes == sizeof *extent)
        return 0;
    if (gap->bin_link.next == gap->bin_link.prev) { /* both are the bin's head */
        size_t bin = (size_t)(gap->bin_link.next - heap->bins);
        heap->occupied[bin / 64] &= ~(UINT64_C(1) << bin % 64);
    }
    link_remove(&gap->bin_link);
    if (extent->bytes <= FIT_PAGE_BYTES || gap->dirty_pages == 0)
        return 0;
    link_remove(&gap->age_link);
    return gap->dirty_pages;
}

/* A gap of the first bin whose gaps have room for a block of `bytes`, or NULL. */
static inline struct fit_extent *gap_find(const struct fit_heap *heap, size_t bytes) {
    for (unsigned bin = size_class_of(bytes); bin < FIT_HEAP_BIN_COUNT; bin = (bin | 63) + 1) {
        uint64_t longer = heap->occupied[bin / 64] >> bin % 64;
        if (longer != 0)
            return fit_heap_extent_of(heap->bins[bin + (unsigned)__builtin_ctzll(longer)].next);
    }
    return NULL;
}

/* ---- allocating and freeing ---- */

/* Adds a chunk. Returns its only gap, or NULL. */
ATTR_NOINLINE static struct fit_extent *fit_add_chunk(struct fit_heap *heap) {
    struct page_span *span = page_heap_reserve(heap->pages, FIT_CHUNK_PAGES);
    if (span == NULL)
        return NULL;
    struct fit_chunk *chunk = (void *)page_heap_span_start(span);
    *chunk = (struct fit_chunk){.first.bytes = FIT_EXTENT_BYTES_MAX};
    link_push_back(&heap->chunks, &chunk->link);
    heap->used_pages += 1;
    gap_list(heap, &chunk->first, 0);
    return &chunk->first;
}

void *fit_heap_alloc(struct fit_heap *heap, size_t bytes, size_t alignment) {
    struct fit_extent *extent = gap_find(heap, bytes + alignment - FIT_HEAP_ALIGNMENT);
    if (extent == NULL && (extent = fit_add_chunk(heap)) == NULL)
        return NULL;
    struct fit_chunk *chunk = fit_chunk_of(extent);
    struct fit_range taken = gap_inner(chunk, extent);
    size_t dirty_pages = gap_unlist(heap, extent);
    size_t padding_bytes = -(uintptr_t)(extent + 1) & (alignment - 1);
    if (UNLIKELY(padding_bytes != 0)) {
        struct fit_extent *padding = extent;
        extent = extent_split(chunk, padding, padding_bytes);
        gap_list(heap, padding, 0);
    }
    size_t extent_bytes = sizeof *extent + ((bytes - 1) | (FIT_HEAP_ALIGNMENT - 1)) + 1;
    struct fit_extent *rest = extent->bytes > extent_bytes ? extent_split(chunk, extent, extent_bytes) : NULL;
    if (rest != NULL)
        taken.end = MIN_OF(taken.end, gap_inner(chunk, rest).first);
    if (taken.first < taken.end) { /* I3 */
        size_t reused_pages = taken.end - taken.first - fit_mark(chunk, taken, false);
        heap->used_pages += taken.end - taken.first;
        fit_lose_dirty(heap, reused_pages);
        dirty_pages -= reused_pages;
    }
    if (rest != NULL)
        gap_list(heap, rest, dirty_pages);
    extent->block_bytes = (uint32_t)bytes;
    heap->extent_bytes += extent_bytes;
    return extent + 1;
}

void fit_heap_free(struct fit_heap *heap, void *block) {
    struct fit_extent *extent = fit_heap_extent_of(block);
    must(extent->block_bytes != 0);
    struct fit_chunk *chunk = fit_chunk_of(block);
    struct fit_extent *before = gap_before(extent), *after = gap_after(chunk, extent);
    struct fit_range freed = gap_inner(chunk, extent);
    size_t bytes = extent->bytes, dirty_pages = 0;
    heap->extent_bytes -= bytes;
    extent->block_bytes = 0;
    if (after != NULL) { /* I1 */
        struct fit_range inner = gap_inner(chunk, after);
        freed.end = MIN_OF(inner.first, inner.end);
        dirty_pages += gap_unlist(heap, after);
        bytes += after->bytes;
    }
    if (before != NULL) {
        struct fit_range inner = gap_inner(chunk, before);
        freed.first = MAX_OF(inner.first, inner.end);
        dirty_pages += gap_unlist(heap, before);
        bytes += before->bytes;
        extent = before;
    }
    if (freed.first < freed.end) { /* I3 */
        (void)fit_mark(chunk, freed, true);
        heap->used_pages -= freed.end - freed.first;
        heap->dirty_pages += freed.end - freed.first;
        dirty_pages += freed.end - freed.first;
    }
    extent_resize(chunk, extent, bytes);
    gap_list(heap, extent, dirty_pages);
}

/* ---- returning memory ---- */

static void fit_drop_if_empty(struct fit_heap *heap, struct fit_gap *gap) {
    if (gap->extent.bytes != FIT_EXTENT_BYTES_MAX || gap->dirty_pages != 0)
        return;
    (void)gap_unlist(heap, &gap->extent);
    link_remove(&fit_chunk_of(gap)->link);
    heap->used_pages -= 1;
    page_heap_unreserve(heap->pages, page_heap_span_of(gap));
}

void fit_heap_drop_empty(struct fit_heap *heap) {
    struct link *bin = &heap->bins[gap_bin(&(struct fit_extent){.bytes = FIT_EXTENT_BYTES_MAX})];
    LINK_FOR_EACH_SAFE (struct fit_gap, gap, bin, bin_link)
        fit_drop_if_empty(heap, gap);
}

/* Releases the last `page_count` dirty pages of a gap, because blocks are taken from its start. */
static void gap_release(struct fit_heap *heap, struct fit_gap *gap, size_t page_count) {
    struct fit_chunk *chunk = fit_chunk_of(gap);
    struct fit_range range = gap_inner(chunk, &gap->extent);
    for (size_t kept = gap->dirty_pages - page_count; kept != 0; range.first++)
        kept -= fit_is_dirty(chunk, range.first);
    (void)fit_mark(chunk, range, false);
    mem_discard((char *)chunk + range.first * FIT_PAGE_BYTES, (range.end - range.first) * FIT_PAGE_BYTES);
    fit_lose_dirty(heap, page_count);
    gap->dirty_pages -= page_count;
    if (gap->dirty_pages == 0)
        link_remove(&gap->age_link);
    fit_drop_if_empty(heap, gap);
}

void fit_heap_release(struct fit_heap *heap, size_t page_count) {
    while (page_count != 0 && !link_is_empty(&heap->dirty_by_age)) {
        struct fit_gap *gap = LINK_FIRST(struct fit_gap, &heap->dirty_by_age, age_link);
        size_t count = MAX_OF(page_count, FIT_RELEASE_PAGES_MIN);
        count = MIN_OF(count, gap->dirty_pages);
        gap_release(heap, gap, count);
        page_count -= MIN_OF(count, page_count);
    }
}

/* ---- defragmentation and inspection ---- */

bool fit_heap_should_move(const struct fit_heap *heap, const void *block) {
    const struct fit_extent *extent = fit_heap_extent_of(block);
    const struct fit_extent *before = gap_before(extent), *after = gap_after(fit_chunk_of(block), extent);
    size_t slack = (before != NULL ? before->bytes : 0) + (after != NULL ? after->bytes : 0);
    if (slack <= extent->bytes / FIT_RESIDUE_DIVISOR || fit_heap_reclaimable_bytes(heap) == 0)
        return false;
    /* Wherever the block goes, two gaps become one. That also helps if all gaps are too short for any block. */
    if (before != NULL && after != NULL && slack > extent->bytes / FIT_SLACK_DIVISOR)
        return true;
    /* Otherwise it must fit better in its new place, so that short gaps shrink and long ones grow. Each move lowers the
     * number of gaps or makes their sizes less equal, so the moves come to an end. */
    const struct fit_extent *target = gap_find(heap, extent->block_bytes);
    return target != NULL && target != after && target != before && target->bytes < extent->bytes + slack;
}

size_t fit_heap_reclaimable_bytes(const struct fit_heap *heap) {
    size_t used = heap->used_pages * FIT_PAGE_BYTES, needed = heap->extent_bytes;
    needed += needed / FIT_RESIDUE_DIVISOR + FIT_RESIDUE_BYTES;
    return used > needed ? used - needed : 0;
}

/* Returns the number of the gap's dirty pages. */
static size_t gap_check(const struct fit_heap *heap, const struct fit_chunk *chunk,
                        const struct fit_gap *gap) {
    struct fit_range inner = gap_inner(chunk, &gap->extent);
    size_t dirty_pages = 0;
    for (size_t page = inner.first; page < inner.end; page++)
        dirty_pages += fit_is_dirty(chunk, page);
    must(gap_after(chunk, &gap->extent) == NULL); /* I1 */
    must(dirty_pages == (gap->extent.bytes > FIT_PAGE_BYTES ? gap->dirty_pages : 0));
    must(dirty_pages == 0 || gap->age_link.next->prev == &gap->age_link); /* I2 */
    if (gap->extent.bytes != sizeof gap->extent) {
        must(gap->bin_link.next->prev == &gap->bin_link);
        must(!link_is_empty(&heap->bins[gap_bin(&gap->extent)]));
    }
    return dirty_pages;
}

void fit_heap_check(const struct fit_heap *heap) {
    size_t extent_bytes = 0, used_pages = 0, dirty_pages = 0;
    LINK_FOR_EACH (const struct fit_chunk, chunk, &heap->chunks, link) {
        size_t previous_bytes = 0;
        used_pages += FIT_CHUNK_PAGES;
        for (const struct fit_extent *extent = &chunk->first; extent; extent = extent_next(chunk, extent)) {
            must(extent->previous_bytes == previous_bytes); /* I1 */
            previous_bytes = extent->bytes;
            if (extent->block_bytes != 0) {
                extent_bytes += extent->bytes;
                continue;
            }
            struct fit_range inner = gap_inner(chunk, extent);
            used_pages -= inner.first < inner.end ? inner.end - inner.first : 0;
            dirty_pages += gap_check(heap, chunk, (const void *)extent);
        }
    }
    for (size_t bin = 0; bin < FIT_HEAP_BIN_COUNT; bin++)
        must((heap->occupied[bin / 64] >> bin % 64 & 1) != link_is_empty(&heap->bins[bin]));
    must(extent_bytes == heap->extent_bytes);
    must(used_pages == heap->used_pages); /* I3 */
    must(dirty_pages == heap->dirty_pages);
}
