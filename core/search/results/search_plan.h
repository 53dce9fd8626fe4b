/* search_plan.h: a command as a pipeline of stages over rows.
 *
 * A row is an array of *columns*, each of which is written once. A *property* is a client's name for a column. Rows
 * begin as documents, with the key in column 0. A GROUP stage makes new rows, whose columns are the properties that
 * it groups by, followed by the results of its reducers.
 *
 * SORT and GROUP are *blocking* stages: they need all their input before they have any output. The last stage is
 * always a SORT. A plan is immutable. Thread: any. */
#pragma once

#include "core/base/dynarray.h"
#include "core/search/results/search_reducer.h"
#include "core/search/results/search_request.h"

enum { SEARCH_COLUMNS_MAX = 2048, SEARCH_KEY_COLUMN = 0 };

#define SEARCH_MEMORY_ERROR                                                                                  \
    "SEARCH_OOM The query needs too much memory; see search-max-query-memory and maxmemory"

/* In FT.HYBRID, the first stage sorts each of the two lists. This stage, a SORT by key, then unites them. */
enum { SEARCH_FUSION_STAGE = 1 };

enum search_source_kind {
    SEARCH_SOURCE_STAGE, /* computed by APPLY, and absent until then */
    SEARCH_SOURCE_KEY,
    SEARCH_SOURCE_SCORE,
    SEARCH_SOURCE_DISTANCE,   /* to one of the query's vectors */
    SEARCH_SOURCE_SORT_VALUE, /* a field's value as the index stores it */
    SEARCH_SOURCE_TAGS,       /* an array of the document's tags in a field */
    SEARCH_SOURCE_FIELD,      /* a field, read from the key */
    SEARCH_SOURCE_NUMBER,     /* a field, read from the key and converted to a number if possible */
    SEARCH_SOURCE_EXCERPT,    /* a field of the schema, read from the key and highlighted or summarized */
    SEARCH_SOURCE_CONTENT, /* a string: a uint32_t count, then as many fields and values of a hash in RESP */
};

/* Where a column of a document's row comes from. */
struct search_source {
    enum search_source_kind kind;
    unsigned nth;            /* field of the schema, or vector of the query */
    struct bytes identifier; /* of a field */
    struct json_path *path;
    bool is_own_path; /* `path` is one of search_plan_input.paths, and does not belong to the schema */
    /* A stage up to the first blocking one needs the column. The other columns are *late*: they are read only for the
     * rows that this stage keeps. */
    bool is_early;
    bool is_used; /* some stage reads the column */
    enum search_json_form form;
    unsigned fallback; /* of a late column: the column whose source is read if the value is absent; 0: none */
};

enum search_stage_kind { SEARCH_STAGE_APPLY, SEARCH_STAGE_FILTER, SEARCH_STAGE_SORT, SEARCH_STAGE_GROUP };

/* One REDUCE of a GROUP stage. */
struct search_reduction {
    const struct search_reducer *reducer;
    size_t state_at; /* the offset of its state in the extra bytes of a group's row */
};

struct search_stage {
    enum search_stage_kind kind;
    const struct search_expr *expr; /* APPLY, FILTER */
    unsigned column;                /* APPLY: receives the result */
    struct search_layout layout;    /* SORT, GROUP */
    uint64_t offset;                /* SORT: the rows to skip */
    bool sets_total;                /* the reply's total becomes the number of rows that this stage holds */
    const unsigned *inputs;         /* GROUP: a column for each of the layout's keys */
    const struct search_reduction *reductions;
    unsigned reduction_count;
};

struct search_property {
    struct bytes name;
    unsigned column;
    bool is_shown; /* the reply includes it */
    /* While the plan is built: the column that the reply shows instead, with all matches of a JSON path; 0: none. */
    unsigned matches_column;
};

/* An item of an array that is sorted by text, for a binary search. A command or a hash may have any number of names
 * to look up. */
struct search_name {
    struct bytes text;
    size_t nth; /* the position of the property with this name */
};

/* True if the sorted array has `text`. *at_out is its position, or else the position where it belongs. */
static inline bool search_plan_find_name(const struct search_name *names, size_t count, struct bytes text,
                                         size_t *at_out) {
    size_t low = 0;
    for (size_t high = count; low < high;) {
        *at_out = low + (high - low) / 2;
        int order = search_tree__compare_texts(names[*at_out].text, text);
        if (order == 0)
            return true;
        if (order < 0)
            low = *at_out + 1;
        else
            high = *at_out;
    }
    *at_out = low;
    return false;
}

/* The part of a plan that stays with the result. It points only into its arena. */
struct search_plan {
    enum search_command command;
    unsigned flags; /* enum search_request_flag */
    struct search_cursor_options cursor;
    const struct search_fusion *fusion; /* NULL unless it is FT.HYBRID */
    struct search_stage *stages;
    unsigned stage_count;
    unsigned first_blocking;               /* the position of the last stage that each shard runs */
    unsigned width_max;                    /* the most columns that any row has */
    const struct search_property *shown;   /* the properties of the reply, in order */
    const struct search_name *shown_names; /* the names of `shown`, sorted; `nth` is not set */
    unsigned shown_count;
    int score_column, sort_column, content_column; /* of the final rows; -1: none */
};

/* The part of a plan that only the shard needs, to produce the first rows. It also points into the schema and the
 * arguments. */
struct search_plan_input {
    struct search_match_options match;
    const struct search_query *vector_query; /* FT.HYBRID: runs after that of `match`; else NULL */
    int64_t timeout_ms;
    int64_t begun_ns, parsed_ns; /* FT.PROFILE: the clock before and after parsing */
    struct search_styles styles;
    struct DYNARRAY(struct search_source) sources; /* one for each column */
    struct DYNARRAY(struct json_path *) paths;     /* compiled for LOAD and RETURN; owned */
    size_t path_bytes;                             /* the sum of json_path_bytes over `paths` */
    struct arena arena;
};

/* Parses a command and its query, and builds the plan in `arena`. Fails with false. Call search_plan_input_deinit in
 * either case. */
bool search_plan_build(const struct search_part_options *options, struct arena *arena, struct buf *why,
                       struct search_plan *plan_out, struct search_plan_input *input_out);
void search_plan_input_deinit(struct search_plan_input *input);
