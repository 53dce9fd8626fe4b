/* term_index.h: finds the keys of one keyspace whose values have a term (value_ops.term), such as a label.
 *
 * A term is known only by its hash, so the caller must check the values that it finds. The index copies keys and holds
 * no pointer to an entry. NULL is the empty index: the first key allocates one, and the last frees it. Thread: the
 * keyspace's. */
#pragma once

#include "core/value/entry.h"

struct term_index;

/* Adds an object whose type has terms, unless it has none itself. Its key, with this hash, must not be in the index. */
void term_index_add(struct term_index **index, const struct entry *e, uint64_t key_hash, uint64_t seed);

/* Removes the key if it is in the index. */
void term_index_remove(struct term_index **index, struct bytes key, uint64_t key_hash);

/* Allocated bytes. */
size_t term_index_bytes(const struct term_index *index);

size_t term_index_key_count(const struct term_index *index);

/* The number of calls that term_index_visit would make. */
size_t term_index_count(const struct term_index *index, uint64_t term);

struct term_index_visitor {
    void (*visit)(void *ctx, struct bytes key, uint64_t key_hash); /* must not change the index */
    void *ctx;
};

/* Visits each key as many times as it has the term, in no particular order. */
void term_index_visit(const struct term_index *index, uint64_t term, struct term_index_visitor visitor);

/* Asserts that the index has the entry's terms, and returns whether there are any. */
bool term_index_check_entry(const struct term_index *index, const struct entry *e, uint64_t key_hash,
                            uint64_t seed);
