/* search_matched_terms.h: remembers which term has found each match of a query for one word or pattern.
 *
 * Reading the records of the matches would be most of the cost of such a query. But most matches have only one of its
 * terms, and that only once. Their score then follows from their length and their *witness*: the term and the field of
 * the posting that has found them. The summary (search_summary.h) has the length, and tells if a term is repeated.
 *
 * The table is indexed by the low bits of a document's number. An entry that is given two different witnesses becomes
 * unknown, whether they belong to one document or to two. So a collision only makes the query read a record. */
#pragma once

#include "core/search/index/search_summary.h"

/* A witness is (the term's number + 1) * SEARCH_WITNESS_FIELDS + the field. */
enum { SEARCH_WITNESS_EMPTY, SEARCH_WITNESS_UNKNOWN, SEARCH_WITNESS_FIELDS = 256 };

struct search_witnesses {
    uint32_t *entries; /* NULL if the query does not use witnesses */
    uint32_t mask;     /* the number of entries - 1 */
};

/* Allocates an empty table for about `posting_count` postings. */
static inline void search_witnesses_init(struct search_witnesses *witnesses, struct arena *arena,
                                         uint64_t posting_count) {
    enum { ENTRIES_PER_POSTING = 16, ENTRIES_MAX = 1 << 15 };
    uint32_t count = 1;
    while (count < MIN_OF(ENTRIES_PER_POSTING * posting_count, ENTRIES_MAX))
        count *= 2;
    *witnesses =
        (struct search_witnesses){arena_zalloc(arena, count * sizeof *witnesses->entries), count - 1};
}

static inline uint32_t search_witnesses_encode(uint32_t term_number, unsigned field) {
    bool fits = term_number < UINT32_MAX / SEARCH_WITNESS_FIELDS && field < SEARCH_WITNESS_FIELDS;
    return fits ? (term_number + 1) * SEARCH_WITNESS_FIELDS + field : SEARCH_WITNESS_UNKNOWN;
}

static inline uint32_t search_witnesses_term(uint32_t witness) {
    return witness / SEARCH_WITNESS_FIELDS - 1;
}

static inline void search_witnesses_add(struct search_witnesses witnesses, uint32_t number,
                                        uint32_t witness) {
    uint32_t *entry = &witnesses.entries[number & witnesses.mask];
    uint32_t other = *entry == witness ? SEARCH_WITNESS_EMPTY : *entry;
    *entry = other == SEARCH_WITNESS_EMPTY ? witness : SEARCH_WITNESS_UNKNOWN;
}

/* The witness of a match, or SEARCH_WITNESS_UNKNOWN if its score needs its record. The document must not have changed
 * since the query began. */
static inline uint32_t search_witnesses_find(struct search_witnesses witnesses,
                                             const struct search_index *index, uint32_t number) {
    uint32_t witness = witnesses.entries[number & witnesses.mask];
    dcheck(witness != SEARCH_WITNESS_EMPTY);
    if (witness == SEARCH_WITNESS_UNKNOWN)
        return witness;
    const struct search_summary *summary = search_summary_get(index, number);
    const struct search_term *word = search_terms_at(&index->words, search_witnesses_term(witness));
    return (summary->repeats & search_summary_bit(word)) != 0 || summary->has_score ? SEARCH_WITNESS_UNKNOWN
                                                                                    : witness;
}
