/* search_bitmap.h: a set of document numbers that is cheap both when it is sparse and when it is dense.
 *
 * To make an empty bitmap, zero it and set `bytes`. A *word* is 64 bits, and a *page* is 64 words. Not thread-safe. */
#pragma once

#include "core/base/attr.h"

enum { SEARCH_BITMAP_PAGE_WORDS = 64, SEARCH_BITMAP_PAGE_BITS = 64 * SEARCH_BITMAP_PAGE_WORDS };

#define SEARCH_BITMAP_END UINT32_MAX

struct search_bitmap {
    size_t *bytes;  /* borrowed counter, to which the bitmap adds its allocations */
    uint32_t count; /* numbers in the set */
    /* private */
    uint32_t page_count;
    uint64_t **pages;
};

/* Empties the bitmap and frees its memory. It stays usable. */
void search_bitmap_clear(struct search_bitmap *bitmap);

/* The words of a page, or NULL if none of its numbers has been added. */
static inline uint64_t *search_bitmap_page(const struct search_bitmap *bitmap, uint32_t page) {
    return page < bitmap->page_count ? bitmap->pages[page] : NULL;
}

/* The bits of the 64 numbers that begin at 64 * word. */
static inline uint64_t search_bitmap_word(const struct search_bitmap *bitmap, uint32_t word) {
    const uint64_t *page = search_bitmap_page(bitmap, word / SEARCH_BITMAP_PAGE_WORDS);
    return page ? page[word % SEARCH_BITMAP_PAGE_WORDS] : 0;
}

static inline bool search_bitmap_has(const struct search_bitmap *bitmap, uint32_t number) {
    return search_bitmap_word(bitmap, number / 64) >> number % 64 & 1;
}

uint64_t *search_bitmap__add_page(struct search_bitmap *bitmap, uint32_t page);

static inline uint64_t *search_bitmap__open_word(struct search_bitmap *bitmap, uint32_t word) {
    uint64_t *page = search_bitmap_page(bitmap, word / SEARCH_BITMAP_PAGE_WORDS);
    if (UNLIKELY(page == NULL))
        page = search_bitmap__add_page(bitmap, word / SEARCH_BITMAP_PAGE_WORDS);
    return &page[word % SEARCH_BITMAP_PAGE_WORDS];
}

static inline void search_bitmap_put(struct search_bitmap *bitmap, uint32_t number) {
    uint64_t *word = search_bitmap__open_word(bitmap, number / 64);
    bitmap->count += (uint32_t)(~*word >> number % 64 & 1);
    *word |= UINT64_C(1) << number % 64;
}

/* Adds the number 64 * word + i for each bit i that is set in `bits`. */
void search_bitmap_put_word(struct search_bitmap *bitmap, uint32_t word, uint64_t bits);

/* The least number in the set that is not less than `from`, or SEARCH_BITMAP_END. */
uint32_t search_bitmap_next(const struct search_bitmap *bitmap, uint32_t from);
