/* search_catalog_internal.h: the structures of a catalog, and the life of a handle. Thread: the engine's. */
#pragma once

#include "core/base/link.h"
#include "core/ds/hashtable.h"
#include "core/search/catalog/search_catalog.h"

struct search_handle {
    struct search_catalog *catalog;
    struct search_schema *schema;
    struct search_index *index;
    uint64_t id;
    enum search_catalog_state state; /* CURRENT until it is retired; then REPLACED or DROPPED */
    size_t references;               /* of its definition, of queries and of changed keys */
    uint64_t position;               /* of the scan; KEYSPACE_POSITION_END after it */
    bool is_loaded;                  /* from a file or a full sync */
    uint64_t former_documents;       /* of the index that FT.ALTER has replaced with it */
    size_t bytes;                    /* its part of engine_indexes.bytes */
    struct link link;                /* in at most one of the catalog's lists of handles */
    struct search_prefix {
        struct hashtable_node node;
        struct search_handle *handle;
    } prefixes[]; /* one for each of the schema's */
};

struct search_catalog {
    struct engine *engine;

    /* search_catalog.c */
    struct hashtable prefixes; /* of the handles that are not retired */
    struct buf prefix_lengths; /* the distinct ones */
    struct hashtable changes;
    struct link change_queue;
    struct link working, paused, dropped; /* handles */

    /* search_definitions.c */
    struct link definitions; /* oldest first */
    struct hashtable by_name, by_id, aliases;
    size_t saved_bytes; /* of all definitions */
    uint64_t last_id;
    uint64_t version; /* grows with each change of a definition or an alias */
};

/* Takes the schema, and gives a handle whose scan has not begun. */
struct search_handle *search_catalog__open(struct search_catalog *catalog, struct search_schema *schema,
                                           uint64_t id);

/* Takes the handle. It is freed lazily, once nothing holds it. */
void search_catalog__retire(struct search_handle *handle, enum search_catalog_state state);

/* Leaves the existing keys out. */
void search_catalog__skip_scan(struct search_handle *handle);

/* For FT.INFO. The scan after FT.ALTER does not lower it. */
uint64_t search_catalog__count_documents(const struct search_handle *handle);

/* Deletes the keys that the index would hold after catching up, with effects and events, and retires the handle. */
void search_catalog__delete_documents(struct exec *x, struct search_handle *handle);

/* engine_index_ops.free_step */
void search_catalog__free_step(struct search_catalog *catalog, struct budget *budget);
