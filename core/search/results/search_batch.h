/* search_batch.h: the fast path for a query that begins by grouping values of the index.
 *
 * Hits are collected, and then join their groups together. Thread: the one that runs the shard. */
#pragma once

#include "core/search/results/search_rows_internal.h"

struct search_batch;

/* Allocates a batch in the arena of `input`, or returns NULL if the plan does not suit one. Borrows all arguments. */
struct search_batch *search_batch_new(struct search_rows *rows, struct search_plan_input *input,
                                      const struct search_index *index);

/* Adds a document. Returns false if its values are too long, so that it must pass through the stages by itself. */
bool search_batch_add(struct search_batch *batch, uint32_t number);

/* Adds the collected documents to their groups. Call it before the index can change. */
void search_batch_flush(struct search_batch *batch);
