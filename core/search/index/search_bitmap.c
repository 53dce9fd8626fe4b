/* search_bitmap.c: a directory of pages of 4096 bits, which are allocated on first use.
 *
 * A set with one number among a million takes one page and a directory of 2 KB. A flat bitmap would have 125 KB to
 * clear and to scan. */
#include "core/search/index/search_bitmap.h"

#include "core/search/index/search_memory.h"

#include <string.h>

void search_bitmap_clear(struct search_bitmap *bitmap) {
    for (uint32_t page = 0; page < bitmap->page_count; page++)
        search_memory_free(bitmap->bytes, bitmap->pages[page]);
    search_memory_free(bitmap->bytes, bitmap->pages);
    *bitmap = (struct search_bitmap){.bytes = bitmap->bytes};
}

uint64_t *search_bitmap__add_page(struct search_bitmap *bitmap, uint32_t page) {
    if (page >= bitmap->page_count) {
        uint32_t count = page + bitmap->page_count / 2 + 8;
        bitmap->pages = search_memory_resize(bitmap->bytes, bitmap->pages, count * sizeof *bitmap->pages);
        memset(bitmap->pages + bitmap->page_count, 0, (count - bitmap->page_count) * sizeof *bitmap->pages);
        bitmap->page_count = count;
    }
    return bitmap->pages[page] = search_memory_count(bitmap->bytes, mem_zalloc(SEARCH_BITMAP_PAGE_BITS / 8));
}

void search_bitmap_put_word(struct search_bitmap *bitmap, uint32_t word, uint64_t bits) {
    if (bits == 0)
        return;
    uint64_t *to = search_bitmap__open_word(bitmap, word);
    bitmap->count += (uint32_t)__builtin_popcountll(bits & ~*to);
    *to |= bits;
}

uint32_t search_bitmap_next(const struct search_bitmap *bitmap, uint32_t from) {
    uint32_t word = from / 64 % SEARCH_BITMAP_PAGE_WORDS;
    uint64_t mask = UINT64_MAX << from % 64;
    for (uint32_t page = from / SEARCH_BITMAP_PAGE_BITS; page < bitmap->page_count; page++) {
        const uint64_t *words = bitmap->pages[page];
        for (; words != NULL && word < SEARCH_BITMAP_PAGE_WORDS; word++, mask = UINT64_MAX)
            if (words[word] & mask)
                return page * SEARCH_BITMAP_PAGE_BITS + word * 64 +
                       (uint32_t)__builtin_ctzll(words[word] & mask);
        word = 0;
        mask = UINT64_MAX;
    }
    return SEARCH_BITMAP_END;
}
