/* search_explain.h: the tree of a query as text, for FT.EXPLAIN. It depends on no document. Thread: any. */
#pragma once

#include "core/search/query/search_query.h"

/* The text is written in one piece, and may repeat a long field name for each word. So it has a limit. */
enum { SEARCH_EXPLAIN_BYTES_MAX = 1 << 20 };

/* Appends lines, each ending with "\n", to the empty buffer `text`. Fails with false if they are too long. */
bool search_explain(const struct search_query *query, const struct search_schema *schema, struct buf *text,
                    struct buf *why);
