/* search_document.h: reads the fields of a hash or a JSON document, for indexing and for results.
 *
 * Thread: the entry's. */
#pragma once

#include "core/search/schema/search_schema.h"
#include "core/value/entry.h"

struct search_document {
    const struct entry *entry; /* a hash or JSON */
    int64_t now_ms;            /* hash fields that have expired by then are absent */
};

#define SEARCH_PATHS_ERROR "SEARCH_LIMIT_OVER The JSON paths take too much work for one document"

/* Reads fields for a query. All JSON paths of a document share one limit, which grows with its size. */
struct search_loader {
    struct search_document document;
    uint64_t path_steps; /* spent on this document; zero it for the next */
    bool is_over_limit;  /* so values may be wrongly absent; it stays set */
};

/* A field as replies show it: that of a hash, or else the first match of `path`, with a container as JSON text. The
 * value points into the entry or the arena. */
struct search_value search_document_get(struct search_loader *loader, struct bytes identifier,
                                        struct json_path *path, struct arena *arena, struct budget *budget);
