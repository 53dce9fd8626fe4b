/* search_postings.h: a compressed ordered set of *postings*, which are pairs of a value and a document number.
 *
 * The set of a term lists the documents that have it, and all its values are 0. The set of a NUMERIC or GEO field
 * pairs each value with its document, so that a range of values is a range of the set.
 *
 * A zeroed set is empty, and an empty one owns no memory. Allocations are added to the counter *bytes, which must be
 * the same in all calls. Operations are O(log n). Not thread-safe. */
#pragma once

#include "core/base/budget.h"

#include <stddef.h>
#include <stdint.h>

struct search_defrag;

enum { SEARCH_POSTINGS_READ_MAX = 512 };

/* Postings are ordered by value, and then by number. */
struct search_posting {
    uint64_t value;
    uint32_t number; /* below UINT32_MAX */
};

struct search_postings {
    size_t count;
    /* private */
    struct search_block *tail; /* the last block */
    union {
        struct ordset *blocks; /* if `tail` is set: the blocks before it, or NULL */
        uint32_t only;         /* if `tail` is NULL and `count` is 1: the number, whose value is 0 */
    };
};

/* Frees a part of the set. Returns true when the set is empty; until then no other call is allowed. */
bool search_postings_clear_step(struct search_postings *set, size_t *bytes, struct budget *budget);

/* These functions return false if the posting was already present, or already absent. */
bool search_postings_add(struct search_postings *set, struct search_posting posting, size_t *bytes);
bool search_postings_remove(struct search_postings *set, struct search_posting posting, size_t *bytes);

/* Returns the least posting. The set must not be empty. */
struct search_posting search_postings_first(const struct search_postings *set);

/* Copies some postings from *cursor on, and moves it past them. Returns their count, which is 0 only at the end. The
 * set may change between calls. */
size_t search_postings_read(const struct search_postings *set, struct search_posting *cursor,
                            struct search_posting postings_out[SEARCH_POSTINGS_READ_MAX]);

/* Roughly how many postings have a value in the inclusive range. */
size_t search_postings_estimate(const struct search_postings *set, uint64_t min, uint64_t max);

/* Passes its blocks to mem_defrag, from defrag->block on. Returns false if the budget has ended first. */
bool search_postings_defrag(struct search_postings *set, struct search_defrag *defrag);

/* Asserts the invariants of search_postings.c. Returns the allocated bytes. */
size_t search_postings_check(const struct search_postings *set);
