/* search_terms.h: a dictionary: the words of an index, their stems, or the tags of one field.
 *
 * Terms move only in search_terms_defrag. Not thread-safe. */
#pragma once

#include "core/base/keyhash.h"
#include "core/ds/ordset.h"
#include "core/search/index/search_table.h"

#define SEARCH_NO_STEM UINT32_MAX

/* The documents that have a term in one field. A stem has the numbers of its words instead, under field 0. */
struct search_list {
    struct search_postings postings;
    struct search_list *next;
    uint32_t field;
};

struct search_term {
    struct hashtable_node node;
    struct search_list list; /* the first; it is empty only if there is no other */
    uint64_t visit;          /* the last pass over a document that has met it */
    uint32_t frequency;      /* in that document */
    uint32_t document_count;
    uint32_t number;
    uint32_t stem; /* of a word that differs from its stem */
    uint32_t len;
    char text[];
};

struct search_terms {
    uint64_t seed;
    struct ordset by_text; /* private */
    struct search_table table;
};

/* Borrows the memory counter. An empty dictionary owns no memory. */
void search_terms_init(struct search_terms *terms, uint64_t seed, size_t *bytes);

/* Returns true when it is empty; until then no other call is allowed. */
bool search_terms_clear_step(struct search_terms *terms, struct budget *budget);

static inline struct bytes search_term_text(const struct search_term *term) {
    return bytes_of(term->text, term->len);
}

static inline uint64_t search_terms_hash(const struct search_terms *terms, struct bytes text) {
    return keyhash_hash(text, terms->seed);
}

/* Both may return NULL. */
struct search_term *search_terms_find(const struct search_terms *terms, struct bytes text, uint64_t hash);
static inline struct search_term *search_terms_at(const struct search_terms *terms, uint32_t number) {
    return search_table_find(&terms->table, number);
}

/* Adds a term without postings. It must be new. */
struct search_term *search_terms_add(struct search_terms *terms, struct bytes text, uint64_t hash);

/* Frees a term without postings. */
void search_terms_remove(struct search_terms *terms, struct search_term *term);

/* Add a number that the term lacks in that field, and remove one that it has. Lists stay ordered by field. */
void search_terms_link(struct search_terms *terms, struct search_term *term, unsigned field, uint32_t number);
void search_terms_unlink(struct search_terms *terms, struct search_term *term, unsigned field,
                         uint32_t number);

/* Iterate in byte order from `text` on, while the dictionary does not change. NULL at the end. */
struct search_term *search_terms_seek(const struct search_terms *terms, struct bytes text,
                                      struct ordset_iter *iter_out);
struct search_term *search_terms_next(struct ordset_iter *iter);

/* Passes all its blocks to mem_defrag, from defrag->stage on. Returns false if the budget has ended first. */
bool search_terms_defrag(struct search_terms *terms, struct search_defrag *defrag);

/* Asserts all invariants. Returns the allocated bytes, and adds to *posting_count. */
size_t search_terms_check(const struct search_terms *terms, uint64_t *posting_count);
