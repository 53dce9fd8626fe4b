/* search_origins.h: remembers which term has found each match of a query for one word or pattern.
 *
 * Reading the records of the matches would be most of the cost of such a query. But most matches have only one of its
 * terms, and that only once. Their score then follows from their length and their *origin*: the term and the field of
 * the posting that has found them. The summary (search_summary.h) has the length, and tells if a term is repeated.
 *
 * The table is indexed by the low bits of a document's number. An entry that is given two different origins becomes
 * unknown, whether they belong to one document or to two. So a collision only makes the query read a record. */
#pragma once

#include "core/search/index/search_summary.h"

/* An origin is (the term's number + 1) * SEARCH_ORIGIN_FIELDS + the field. */
enum { SEARCH_ORIGIN_EMPTY, SEARCH_ORIGIN_UNKNOWN, SEARCH_ORIGIN_FIELDS = 256 };

struct search_origins {
    uint32_t *entries; /* NULL if the query does not use origins */
    uint32_t mask;     /* the number of entries - 1 */
};

/* Allocates an empty table for about `posting_count` postings. */
static inline void search_origins_init(struct search_origins *origins, struct arena *arena,
                                       uint64_t posting_count) {
    enum { ENTRIES_PER_POSTING = 8, ENTRIES_MAX = 1 << 14 };
    uint32_t count = 1;
    while (count < MIN_OF(ENTRIES_PER_POSTING * posting_count, ENTRIES_MAX))
        count *= 2;
    *origins = (struct search_origins){arena_zalloc(arena, count * sizeof *origins->entries), count - 1};
}

static inline uint32_t search_origins_encode(uint32_t term_number, unsigned field) {
    bool fits = term_number < UINT32_MAX / SEARCH_ORIGIN_FIELDS && field < SEARCH_ORIGIN_FIELDS;
    return fits ? (term_number + 1) * SEARCH_ORIGIN_FIELDS + field : SEARCH_ORIGIN_UNKNOWN;
}

static inline uint32_t search_origins_term(uint32_t origin) {
    return origin / SEARCH_ORIGIN_FIELDS - 1;
}

static inline void search_origins_add(struct search_origins origins, uint32_t number, uint32_t origin) {
    uint32_t *entry = &origins.entries[number & origins.mask];
    uint32_t other = *entry == origin ? SEARCH_ORIGIN_EMPTY : *entry;
    *entry = other == SEARCH_ORIGIN_EMPTY ? origin : SEARCH_ORIGIN_UNKNOWN;
}

/* The origin of a match, or SEARCH_ORIGIN_UNKNOWN if its score needs its record. The document must not have changed
 * since the query began. */
static inline uint32_t search_origins_find(struct search_origins origins, const struct search_index *index,
                                           uint32_t number) {
    uint32_t origin = origins.entries[number & origins.mask];
    dcheck(origin != SEARCH_ORIGIN_EMPTY);
    if (origin == SEARCH_ORIGIN_UNKNOWN)
        return origin;
    const struct search_summary *summary = search_summary_get(index, number);
    const struct search_term *word = search_terms_at(&index->words, search_origins_term(origin));
    return (summary->repeats & search_summary_bit(word)) != 0 || summary->has_score ? SEARCH_ORIGIN_UNKNOWN
                                                                                    : origin;
}
