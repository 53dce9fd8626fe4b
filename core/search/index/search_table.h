/* search_table.h: finds documents or terms by their hash, and by a small number that the table gives to each.
 *
 * The caller owns the objects, each of which begins with a struct hashtable_node. To make an empty table, zero it
 * and set `bytes`. An empty table owns no memory. Not thread-safe. */
#pragma once

#include "core/ds/hashtable.h"
#include "core/search/index/search_postings.h"

enum { SEARCH_TABLE_PAGE_SLOTS = 256, SEARCH_TABLE_PAGE_WORDS = SEARCH_TABLE_PAGE_SLOTS / 64 };

struct search_table_page {
    uint64_t used[SEARCH_TABLE_PAGE_WORDS];
    struct hashtable_node *slots[]; /* search_table.page_slots, and then extra_bytes for each of them */
};

struct search_table {
    size_t *bytes;        /* borrowed counter, to which the table adds its allocations */
    uint32_t end;         /* the greatest number + 1 */
    uint32_t extra_bytes; /* room for the caller with each number; set it while the table is empty */
    uint32_t
        page_slots; /* the numbers for which a page has room; SEARCH_TABLE_PAGE_SLOTS unless the table is small */
    /* private */
    uint32_t page_count;
    struct search_table_page **pages;
    struct search_postings open_pages; /* the pages that have a free number */
    struct hashtable by_hash;          /* callers may look up objects in it, but not change it */
};

/* Adds an object under the least unused number, and returns that number. Set node->hash first. */
uint32_t search_table_add(struct search_table *table, struct hashtable_node *node);
void search_table_remove(struct search_table *table, uint32_t number);

/* Gives a number that is in use to another object. */
void search_table_replace(struct search_table *table, uint32_t number, struct hashtable_node *node);

/* Returns the object with this number, or NULL if the number is unused. */
static inline void *search_table_find(const struct search_table *table, uint32_t number) {
    const struct search_table_page *page =
        number < table->end ? table->pages[number / SEARCH_TABLE_PAGE_SLOTS] : NULL;
    return page ? page->slots[number % SEARCH_TABLE_PAGE_SLOTS] : NULL;
}

/* The caller's room for all numbers of the page that has `number`, as an array. One of them must be in use. */
static inline void *search_table_extra(const struct search_table *table, uint32_t number) {
    return table->pages[number / SEARCH_TABLE_PAGE_SLOTS]->slots + table->page_slots;
}

/* One bit for each of the 64 numbers that begin at 64 * word, set if the number is in use. */
static inline uint64_t search_table_used(const struct search_table *table, uint32_t word) {
    const struct search_table_page *page =
        word * 64 < table->end ? table->pages[word / SEARCH_TABLE_PAGE_WORDS] : NULL;
    return page ? page->used[word % SEARCH_TABLE_PAGE_WORDS] : 0;
}

/* Passes the object with this number, which begins with its node, to mem_defrag. Returns its address. */
void *search_table_defrag_object(struct search_table *table, uint32_t number, struct search_defrag *defrag);

/* Passes the table's own blocks to mem_defrag, from defrag->item on. Returns false if the budget has ended first. */
bool search_table_defrag(struct search_table *table, struct search_defrag *defrag);

/* Asserts the invariants of search_table.c. Returns the allocated bytes of the table and of its objects. */
size_t search_table_check(const struct search_table *table);
