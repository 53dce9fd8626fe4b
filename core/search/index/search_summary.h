/* search_summary.h: eight bytes for each document, which spare a query the cache miss of reading its record.
 *
 * The summaries lie next to each other, in the pages of the table of documents. Private to this directory. */
#pragma once

#include "core/base/slot_set.h"
#include "core/search/index/search_index_internal.h"

struct search_summary {
    /* search_summary_bit of each word that is repeated in the document, or whose stem is. All bits are set if the
     * document is too long for `length`. */
    uint32_t repeats;
    uint16_t length; /* search_record.length, or UINT16_MAX if that is not less */
    unsigned hash_slot : 14;
    bool has_score : 1; /* search_record.score is not 1 */
};

/* The bit that stands for a word, and for all others with its stem. */
static inline uint32_t search_summary_bit(const struct search_term *word) {
    return UINT32_C(1) << (word->stem != SEARCH_NO_STEM ? word->stem : word->number) % 32;
}

/* The summary of a document. The number must be in use. */
static inline struct search_summary *search_summary_get(const struct search_index *index, uint32_t number) {
    struct search_summary *page = search_table_extra(&index->documents, number);
    return &page[number % SEARCH_TABLE_PAGE_SLOTS];
}

/* True if a document is in one of the hash slots. NULL stands for all slots. */
static inline bool search_summary_is_in(const struct search_index *index, uint32_t number,
                                        const struct slot_set *slots) {
    return slots == NULL || slot_set_has(slots, search_summary_get(index, number)->hash_slot);
}

/* `bits` stands for documents among the 64 numbers that begin at 64 * word. Returns those that are in `slots`. */
uint64_t search_summary_select(const struct search_index *index, uint32_t word, uint64_t bits,
                               const struct slot_set *slots, struct budget *budget);

/* Applies the update in progress. Call it when its words are counted, while the old record is still in the table. */
void search_summary_update(struct search_index *index);

struct search_totals {
    uint64_t documents, length;
};

/* Counts the documents of some hash slots, and adds up their lengths. Returns false if the budget has ended first;
 * call it again. Only the first count of an index takes time in proportion to its size. */
bool search_summary_count(struct search_index *index, const struct slot_set *slots, struct budget *budget,
                          struct search_totals *totals_out);

/* Asserts the invariants of search_summary.c. Returns the bytes that it has allocated outside the table. */
size_t search_summary_check(const struct search_index *index);
