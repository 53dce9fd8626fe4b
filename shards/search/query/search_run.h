/* search_run.h: runs a query on all shards, merges their rows and replies.
 *
 * For the handlers of SCOPE_CONN commands with TRAIT_FINDS_KEYS. The reply is deferred unless the work ends in its
 * first slice and needs no other shard. Inside EXEC or a script, which then holds all shards, it never is. */
#pragma once

#include "core/exec/exec_query.h"
#include "core/search/results/search_part.h"
#include "shards/search/query/search_shared.h"

/* Runs FT.SEARCH, FT.AGGREGATE or FT.TAGVALS on the index that argv[1] names. */
void search_run_query(struct exec *x, enum search_command command);

/* engine_ops.run_query: runs a query that a data type defines, such as a label query of time series. */
void search_run_keys(struct exec *x, const struct exec_query_ops *ops);

/* Takes the cursor, replies with its next rows, and puts it back if any are left. */
void search_run_cursor(struct exec *x, const struct search_cursor *cursor);
