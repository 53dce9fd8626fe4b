/* search_table.h: finds documents or terms by their hash, and by a small number that it gives to each.
 *
 * The caller owns the objects. A table with only `bytes` set is empty, and an empty one owns no memory. Not
 * thread-safe. */
#pragma once

#include "core/ds/hashtable.h"
#include "core/search/index/search_postings.h"

enum { SEARCH_TABLE_PAGE_SLOTS = 256, SEARCH_TABLE_PAGE_WORDS = SEARCH_TABLE_PAGE_SLOTS / 64 };

struct search_table_page {
    uint64_t used[SEARCH_TABLE_PAGE_WORDS];
    struct hashtable_node *slots[SEARCH_TABLE_PAGE_SLOTS];
};

struct search_table {
    size_t *bytes; /* borrowed memory counter */
    uint32_t end;  /* the greatest number + 1 */
    /* private */
    uint32_t page_count;
    struct search_table_page **pages;
    struct search_postings open_pages;
    struct hashtable by_hash; /* may be read */
};

/* Returns the least unused number. Set node->hash first. */
uint32_t search_table_add(struct search_table *table, struct hashtable_node *node);
void search_table_remove(struct search_table *table, uint32_t number);

/* Gives a number that is in use to another object. */
void search_table_replace(struct search_table *table, uint32_t number, struct hashtable_node *node);

/* NULL if the number is unused. */
static inline void *search_table_find(const struct search_table *table, uint32_t number) {
    const struct search_table_page *page =
        number < table->end ? table->pages[number / SEARCH_TABLE_PAGE_SLOTS] : NULL;
    return page ? page->slots[number % SEARCH_TABLE_PAGE_SLOTS] : NULL;
}

/* One bit for each of the 64 numbers from 64 * word on, set if it is in use. */
static inline uint64_t search_table_used(const struct search_table *table, uint32_t word) {
    const struct search_table_page *page =
        word * 64 < table->end ? table->pages[word / SEARCH_TABLE_PAGE_WORDS] : NULL;
    return page ? page->used[word % SEARCH_TABLE_PAGE_WORDS] : 0;
}

/* Passes the object with this number, which begins with its node, to mem_defrag. Returns its address. */
void *search_table_defrag_object(struct search_table *table, uint32_t number, struct search_defrag *defrag);

/* Passes the table's own blocks to mem_defrag, from defrag->item on. Returns false if the budget has ended first. */
bool search_table_defrag(struct search_table *table, struct search_defrag *defrag);

/* Asserts all invariants. Returns the allocated bytes, with those of the objects, which begin with their nodes. */
size_t search_table_check(const struct search_table *table);
