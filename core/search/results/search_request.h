/* search_request.h: the arguments of FT.SEARCH, FT.AGGREGATE and FT.HYBRID, divided into options and clauses.
 *
 * Property names are not resolved here. That needs the parsed query, which depends on options such as DIALECT that
 * may come last. Thread: any. */
#pragma once

#include "core/search/results/search_hybrid.h"
#include "core/search/results/search_part.h"
#include "core/search/results/search_style.h"
#include "core/search/schema/search_args.h"

enum { SEARCH_CLAUSES_MAX = 256, SEARCH_DEFAULT_LIMIT = 10 };

enum search_request_flag {
    SEARCH_NOCONTENT = 1 << 0,
    SEARCH_WITHSCORES = 1 << 1,
    SEARCH_WITHSORTKEYS = 1 << 2,
    SEARCH_ADDSCORES = 1 << 3,
    SEARCH_NOSORT = 1 << 4,
};

enum search_clause_kind {
    SEARCH_CLAUSE_LOAD,
    SEARCH_CLAUSE_LOAD_ALL,
    SEARCH_CLAUSE_APPLY,
    SEARCH_CLAUSE_FILTER,
    /* All SORTBY and LIMIT between two GROUPBYs form one clause, at the position of the first of them. */
    SEARCH_CLAUSE_SORT,
    SEARCH_CLAUSE_GROUP,
    SEARCH_CLAUSE_REDUCE,
};

struct search_clause {
    struct search_clause *next;
    enum search_clause_kind kind;
    struct search_args list; /* The clause's counted arguments. For SORT, `list.at` is NULL without SORTBY. */
    struct bytes text;       /* an expression, or the function of REDUCE */
    struct bytes alias;      /* a NULL pointer without AS */
    uint64_t offset, count;  /* SORT */
};

struct search_request {
    unsigned flags;                /* enum search_request_flag */
    struct search_clause *clauses; /* FT.SEARCH has its LOADs, and then one SORT */
    unsigned clause_count;
    struct search_args returned;              /* the arguments of RETURN; empty without it */
    const struct search_style_option *styles; /* the last HIGHLIGHT or SUMMARIZE; may be NULL */
    struct bytes text;                        /* of the query; for FT.HYBRID, of SEARCH */
    struct search_query_options query;
    struct search_hybrid *hybrid; /* NULL for other commands */
    const struct search_scorer *scorer;
    struct search_cursor_options cursor;
    int64_t timeout_ms;
};

/* Parses the arguments after the index. The request points into them and into the arena. Fails with false. */
bool search_request_parse(const struct search_part_options *options, struct arena *arena, struct buf *why,
                          struct search_request *request_out);
