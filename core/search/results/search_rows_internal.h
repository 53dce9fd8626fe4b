/* search_rows_internal.h: a running pipeline, as the shard fills it, the coordinator merges it and replies empty it. */
#pragma once

#include "core/search/results/search_plan.h"

struct search_rows {
    struct search_plan plan;
    struct search_pool pool;
    struct search_limits limits;
    uint64_t total;

    /* Rows pass from `input`, or from the matcher, through the stages from `first` on, into the blocking stage
     * `sink`. */
    struct search_tree input;
    unsigned first, sink;
    struct search_tree output;
    struct search_value *values; /* the row that is passing */
    uint64_t groups_left;        /* that it has yet to join; an array joins one for each item */

    struct search_row **recent_groups; /* of the output, by hash; NULL until it has several */

    struct search_rows *others; /* a list through `next`; their pools hold values of this result */
    struct search_rows *next;
    struct search_rows *unmerged; /* the rest of that list */
    size_t others_bytes;
    struct search_row *taken;  /* being merged, finished or written; may be NULL */
    struct search_row *target; /* that it is merged into */
    unsigned reduction_at;
    uint64_t skipped; /* of the sink's offset */

    struct {
        bool is_begun;
        bool is_full; /* the latest reply has as many rows as were asked for */
        uint64_t rows_left;
        unsigned property_at;
        uint32_t item_at;
    } reply;
};

/* Fails with NULL. Call search_plan_input_deinit in any case. */
struct search_rows *search_rows__new(const struct search_part_options *options, struct buf *why,
                                     struct search_plan_input *input_out);

/* Passes `values` through the stages, with new values in `arena`. *kept_out is the row that a SORT has made of them, or
 * NULL. For a GROUP, it sets groups_left. Fails with false. */
bool search_rows__push(struct search_rows *rows, struct arena *arena, struct buf *why,
                       struct search_row **kept_out);

/* Adds `values` to one of its groups_left, unless the work is spent first. */
void search_rows__join_group(struct search_rows *rows);

/* Fails with false if `bytes` is over the limit. */
bool search_rows__check_bytes(const struct search_rows *rows, size_t bytes, struct buf *why);
