/* search_reducer.h: the REDUCE functions of GROUPBY.
 *
 * A reducer is immutable. Each group has a *state* for it, which is initially zero. The result does not depend on
 * the order in which rows are added or states merged, except for RANDOM_SAMPLE. Thread: the one that uses the pool. */
#pragma once

#include "core/search/expr/search_expr.h"
#include "core/search/results/search_pack.h"
#include "core/search/schema/search_args.h"

struct search_reducer;

/* The rows that a reducer reads. */
struct search_reducer_input {
    struct search_columns columns;
    const struct search_sort_key *order; /* the current order of the rows, which FIRST_VALUE follows */
    unsigned order_count;
};

/* Parses `REDUCE function` with its arguments into `arena`. Fails with NULL and an error in args.why. */
const struct search_reducer *search_reducer_parse(struct bytes function, struct search_args args,
                                                  const struct search_reducer_input *input,
                                                  struct arena *arena);

/* The size of the reducer's state in each group. It is a multiple of 8. */
size_t search_reducer_state_bytes(const struct search_reducer *reducer);

/* Adds a row to a state. Call it with the same row until it returns true. */
bool search_reducer_add_step(const struct search_reducer *reducer, void *state,
                             const struct search_value *row, struct search_pool *pool);

/* Up to SEARCH_SET_BATCH_MAX rows without arrays, and the state to which each is added. */
struct search_reducer_batch {
    const struct search_value *rows; /* `width` values for each */
    unsigned width, count;
    void *const *states;
};

/* Has the effect of search_reducer_add_step for each row, and does not pause. */
void search_reducer_add_batch(const struct search_reducer *reducer, struct search_reducer_batch batch,
                              struct search_pool *pool);

/* Adds the state `other` to `state`, and uses up `other`. The pool must have is_sharing. Call it with the same
 * arguments until it returns true. */
bool search_reducer_merge_step(const struct search_reducer *reducer, void *state, void *other,
                               struct search_pool *pool);

/* Appends a state for another node, and uses it up. Call it with the same arguments until it returns true. */
bool search_reducer_export_step(const struct search_reducer *reducer, void *state, struct search_pool *pool,
                                struct buf *out);

/* Adds an exported state to `state`. The pool must have is_sharing. Call it with the same arguments until it returns
 * true. If the input has failed then, the state is unusable. */
bool search_reducer_import_step(const struct search_reducer *reducer, void *state, struct search_pool *pool,
                                struct search_pack_input *input);

/* Computes the result, and uses up `state`. *result must initially be absent; a list is built in the pool, which
 * must have is_sharing. Call it with the same arguments until it returns true. */
bool search_reducer_finish_step(const struct search_reducer *reducer, void *state, struct search_pool *pool,
                                struct search_value *result);

/* The most properties of a GROUPBY and of a SORTBY. Their sum bounds order_count. */
enum { SEARCH_GROUP_KEYS_MAX = 64, SEARCH_SORT_KEYS_MAX = 8 };

/* True if the reducer's result consists of unchanged values of its input, as that of TOLIST does. */
bool search_reducer_picks_values(const struct search_reducer *reducer);

/* Copies a reducer within its arena. The copy takes its values from `column`. */
const struct search_reducer *search_reducer_copy(const struct search_reducer *reducer, unsigned column,
                                                 struct arena *arena);
