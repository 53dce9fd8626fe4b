/* search_pack.h: the values of rows, as nodes send them to each other.
 *
 * A value is its kind as a u8, and then a double, a text, or a u32 count and that many values (core/base/pack.h).
 * Thread: the one that uses the pool, whose budget is charged. */
#pragma once

#include "core/base/pack.h"
#include "core/search/results/search_tree.h"

/* An import fails if it raises a count above this, which a double still holds exactly. */
#define SEARCH_PACK_COUNT_MAX (UINT64_C(1) << 53)

void search_pack_put(const struct search_value *values, size_t count, struct search_pool *pool,
                     struct buf *out);

struct search_pack_input {
    struct pack_reader reader;
    size_t bytes_max;   /* the size up to which arrays may grow the pool */
    bool is_over_limit; /* the reader has failed because of bytes_max */
};

/* Reads `count` values. Their texts point into the message, and their items into the pool. Returns false if the reader
 * has failed; the values are then unusable. */
bool search_pack_take(struct search_pack_input *input, size_t count, struct search_pool *pool,
                      struct search_value *values_out);
