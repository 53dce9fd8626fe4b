/* search_matched_terms.h: remembers which term has found each match of a query for one word or pattern.
 *
 * Reading the records of the matches would be most of the cost of such a query. But most matches have only one of its
 * terms, and that only once. Their score then follows from their length and their *matched term*: the term and the
 * field of the posting that has found them. The summary (search_summary.h) has the length, and tells if a term is
 * repeated.
 *
 * The table is indexed by the low bits of a document's number. An entry that is given two different matched terms
 * becomes unknown, whether they belong to one document or to two. So a collision only makes the query read a record. */
#pragma once

#include "core/search/index/search_summary.h"

/* A matched term is (the term's number + 1) * SEARCH_MATCHED_TERM_FIELDS + the field. */
enum { SEARCH_MATCHED_TERM_EMPTY, SEARCH_MATCHED_TERM_UNKNOWN, SEARCH_MATCHED_TERM_FIELDS = 256 };

struct search_matched_terms {
    uint32_t *entries; /* NULL if the query does not use matched terms */
    uint32_t mask;     /* the number of entries - 1 */
};

/* Allocates an empty table for about `posting_count` postings. */
static inline void search_matched_terms_init(struct search_matched_terms *matched_terms, struct arena *arena,
                                             uint64_t posting_count) {
    enum { ENTRIES_PER_POSTING = 16, ENTRIES_MAX = 1 << 15 };
    uint32_t count = 1;
    while (count < MIN_OF(ENTRIES_PER_POSTING * posting_count, ENTRIES_MAX))
        count *= 2;
    *matched_terms =
        (struct search_matched_terms){arena_zalloc(arena, count * sizeof *matched_terms->entries), count - 1};
}

static inline uint32_t search_matched_terms_encode(uint32_t term_number, unsigned field) {
    bool fits = term_number < UINT32_MAX / SEARCH_MATCHED_TERM_FIELDS && field < SEARCH_MATCHED_TERM_FIELDS;
    return fits ? (term_number + 1) * SEARCH_MATCHED_TERM_FIELDS + field : SEARCH_MATCHED_TERM_UNKNOWN;
}

static inline uint32_t search_matched_terms_number(uint32_t matched_term) {
    return matched_term / SEARCH_MATCHED_TERM_FIELDS - 1;
}

static inline void search_matched_terms_add(struct search_matched_terms matched_terms, uint32_t number,
                                            uint32_t matched_term) {
    uint32_t *entry = &matched_terms.entries[number & matched_terms.mask];
    uint32_t other = *entry == matched_term ? SEARCH_MATCHED_TERM_EMPTY : *entry;
    *entry = other == SEARCH_MATCHED_TERM_EMPTY ? matched_term : SEARCH_MATCHED_TERM_UNKNOWN;
}

/* The matched term of a document, or SEARCH_MATCHED_TERM_UNKNOWN if its score needs its record. The document must not
 * have changed since the query began. */
static inline uint32_t search_matched_terms_find(struct search_matched_terms matched_terms,
                                                 const struct search_index *index, uint32_t number) {
    uint32_t matched_term = matched_terms.entries[number & matched_terms.mask];
    dcheck(matched_term != SEARCH_MATCHED_TERM_EMPTY);
    if (matched_term == SEARCH_MATCHED_TERM_UNKNOWN)
        return matched_term;
    const struct search_summary *summary = search_summary_get(index, number);
    const struct search_term *word =
        search_terms_at(&index->words, search_matched_terms_number(matched_term));
    return (summary->repeats & search_summary_bit(word)) != 0 || summary->has_score
               ? SEARCH_MATCHED_TERM_UNKNOWN
               : matched_term;
}
