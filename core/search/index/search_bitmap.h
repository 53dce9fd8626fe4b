/* search_bitmap.h: a set of numbers that is cheap both when it is sparse and when it is dense.
 *
 * A bitmap with only `bytes` set is empty. Not thread-safe. */
#pragma once

#include "core/base/attr.h"

#include <stdbool.h>

enum { SEARCH_BITMAP_PAGE_WORDS = 64, SEARCH_BITMAP_PAGE_BITS = 64 * SEARCH_BITMAP_PAGE_WORDS };

#define SEARCH_BITMAP_END UINT32_MAX

struct search_bitmap {
    size_t *bytes; /* borrowed memory counter */
    uint32_t count;
    /* private */
    uint32_t page_count;
    uint64_t **pages;
};

/* Frees its memory. */
void search_bitmap_clear(struct search_bitmap *bitmap);

/* NULL if no number of the page has been added. */
static inline uint64_t *search_bitmap_page(const struct search_bitmap *bitmap, uint32_t page) {
    return page < bitmap->page_count ? bitmap->pages[page] : NULL;
}

/* One bit for each of the 64 numbers from 64 * word on. */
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

/* Adds the numbers of `bits`, which is as from search_bitmap_word. */
void search_bitmap_put_word(struct search_bitmap *bitmap, uint32_t word, uint64_t bits);

/* The least number from `from` on, or SEARCH_BITMAP_END. */
uint32_t search_bitmap_next(const struct search_bitmap *bitmap, uint32_t from);
