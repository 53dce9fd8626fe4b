/* term_index.h: finds the keys of one keyspace whose values have a term (value_ops.term), such as a label.
 *
 * A term is known only by its hash, so the caller must check the values that it finds. The index copies keys and holds
 * no pointer to an entry. NULL is the empty index: the first key allocates one, and the last frees it. Thread: the
 * keyspace's. */
#pragma once

#include "core/base/buf.h"
#include "core/value/entry.h"

struct term_index;

/* Indexes the key of `e`, an object of a type with terms, under each of its terms. Does nothing if the value has none.
 * The key, whose hash is `key_hash`, must not be in the index. `seed` is for hashing the terms. */
void term_index_add(struct term_index **index, const struct entry *e, uint64_t key_hash, uint64_t seed);

/* Removes the key if it is in the index. */
void term_index_remove(struct term_index **index, struct bytes key, uint64_t key_hash);

/* Allocated bytes. */
size_t term_index_bytes(const struct term_index *index);

size_t term_index_key_count(const struct term_index *index);

/* The number of keys that have the term. A key that has it several times is counted each time. */
size_t term_index_count(const struct term_index *index, uint64_t term);

struct term_index_visitor {
    /* Must not change the index. Returns false to pause the walk after this key. */
    bool (*visit)(void *ctx, struct bytes key, uint64_t key_hash);
    void *ctx;
};

/* Where a walk has paused. It holds no pointer into the index. All zero is the start. Fields are private. */
struct term_index_cursor {
    struct buf key; /* the next key to visit */
    uint64_t key_hash;
    uint64_t serial; /* tells `key` from a later key of that name; 0 at the start */
};

/* Frees the cursor's memory and returns it to the start. */
void term_index_reset_cursor(struct term_index_cursor *cursor);

/* Visits the keys that have the term, from the cursor on, in no particular order. Returns true, and resets the cursor,
 * when none is left. The index may change between calls: a key that has the term throughout is visited at least once,
 * and without changes exactly once. */
bool term_index_walk(const struct term_index *index, uint64_t term, struct term_index_cursor *cursor,
                     struct term_index_visitor visitor);

/* Asserts that the index has the entry's terms, and returns whether there are any. */
bool term_index_check_entry(const struct term_index *index, const struct entry *e, uint64_t key_hash,
                            uint64_t seed);
