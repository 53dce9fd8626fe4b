/* search_rows.h: the result of a query.
 *
 * Each shard produces one result (search_part.h). The coordinator adds the others to one of them, merges them, and
 * writes the rows as one reply or, with a cursor, as several.
 *
 * A result points to no index, schema or argument, so it can move between threads and outlive them. Not thread-safe. */
#pragma once

#include "core/resp/resp_write.h"

enum search_progress { SEARCH_PAUSED, SEARCH_NEEDS_STATISTICS, SEARCH_DONE, SEARCH_FAILED };

struct search_rows;

void search_rows_free(struct search_rows *rows);

/* The bytes that the result has allocated, including those of the results added to it. */
size_t search_rows_bytes(const struct search_rows *rows);

/* Takes the result of another shard for the same command. O(1). */
void search_rows_add(struct search_rows *rows, struct search_rows *other);

/* Merges the added results, and runs the stages that need all rows. Call it until it returns SEARCH_DONE or
 * SEARCH_FAILED, even if nothing was added. On failure, `why` has the error. */
enum search_progress search_rows_merge_step(struct search_rows *rows, struct budget *budget, struct buf *why);

/* Used instead of search_rows_merge_step on a node that another one has asked. Merges the added results up to the
 * first stage that needs all rows, and appends what that stage holds to `out`. Call it until it returns SEARCH_DONE or
 * SEARCH_FAILED, after which the result can only be freed. The caller accounts for the memory of `out`. */
enum search_progress search_rows_export_step(struct search_rows *rows, struct buf *out, struct budget *budget,
                                             struct buf *why);

/* Takes what another node has exported for the same command, and leaves the buffer empty. O(1). Call it any number of
 * times before the merge. The bytes are not trusted: the merge fails if they are malformed or do not fit the
 * command. */
void search_rows_add_exported(struct search_rows *rows, struct buf *exported);

/* The options of WITHCURSOR. */
struct search_cursor_options {
    bool is_wanted;
    uint64_t count;      /* of rows in a reply */
    int64_t idle_ms_max; /* 0: not given */
};

struct search_cursor_options search_rows_cursor_options(const struct search_rows *rows);

/* Writes one reply with up to `count_max` further rows of a merged result, without the cursor's ID. Call it with the
 * same count and buffer until it returns true. */
bool search_rows_reply_step(struct search_rows *rows, uint64_t count_max, struct resp_out *out,
                            struct budget *budget);

/* True if the latest reply had `count_max` rows. As in Redis, the next reply may then be empty, with a total of 0. */
bool search_rows_has_more(const struct search_rows *rows);
