/* search_document.h: reads the fields of a hash or a JSON document, for indexing and for results.
 *
 * Thread: the one that owns the key. */
#pragma once

#include "core/search/schema/search_schema.h"
#include "core/value/entry.h"

struct search_document {
    const struct entry *entry; /* a hash or JSON */
    int64_t now_ms;            /* hash fields that have expired by then are absent */
    int64_t read_work;         /* the work (budget.h) of getting a value that was not in RAM; else 0 */
    bool is_unreadable;        /* `entry` has only the key and the metadata */
};

/* How much a document may add to one index, counting the copy of its values that an update needs. The bytes are
 * estimates. All indexes of a key share one amount, and up to `own_bytes` of the copy do not count towards it. */
struct search_growth_limit {
    size_t own_bytes, shared_bytes;
    /* What all indexes have used of `shared_bytes`; borrowed until the update ends. NULL: there is no limit. */
    size_t *used_bytes;
};

#define SEARCH_PATHS_ERROR "SEARCH_LIMIT_OVER The JSON paths take too much work for one document"

/* The state for reading fields of a document for a query. All JSON paths that are evaluated on one document share
 * one limit on their steps, which grows with the size of the document. */
struct search_loader {
    struct search_document document;
    size_t
        bytes_max; /* a value of all matches that is longer may be incomplete, so the caller must refuse it */
    uint64_t path_steps; /* spent on this document; the caller zeroes it for the next */
    bool is_over_limit;  /* the limit was hit, so values may be wrongly absent; it stays set */
};

/* What is read of the matches of a JSON path. An array or object becomes JSON text. The examples are for two
 * matches, [1,2] and 3. In the forms of dialect 3, the value is absent if the first match is an empty array. */
enum search_json_form {
    SEARCH_JSON_FIRST_MATCH, /* "[1,2]": dialects 1 and 2 */
    SEARCH_JSON_FIRST_ITEM,  /* 1: what dialect 3 computes with */
    SEARCH_JSON_ALL_MATCHES, /* "[[1,2],3]": what dialect 3 shows */
    SEARCH_JSON_SORTABLE,    /* all matches, but a single scalar without brackets */
};

/* Reads a field for a query. For a hash, that is the field `identifier`, and for JSON the matches of `path`. The value
 * points into the entry or the arena. */
struct search_value search_document_get(struct search_loader *loader, struct bytes identifier,
                                        struct json_path *path, enum search_json_form form,
                                        struct arena *arena, struct budget *budget);
