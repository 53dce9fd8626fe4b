/* search_catalog_internal.h: the structures of a catalog, and the life of a handle. Thread: the engine's. */
#pragma once

#include "core/base/dynarray.h"
#include "core/base/link.h"
#include "core/ds/hashtable.h"
#include "core/search/catalog/search_catalog.h"

/* The backlog of an index is its changed keys and its unlinked vectors. */
enum {
    SEARCH_BACKLOG_HIGH = 256, /* above this, writers wait */
    SEARCH_BACKLOG_STEP = 64,  /* until it has fallen by this much */
    SEARCH_KEY_WORK = 60,      /* of looking at a key */
};

/* A key that an index has yet to read. */
struct search_change {
    struct hashtable_node node; /* with the hash of the key */
    struct link in_queue;
    struct link in_awaited; /* in search_scan.found or search_catalog.evicted, or in none */
    struct search_handle *handle;
    bool is_written;      /* it is not in the queue `other` */
    unsigned index_count; /* indexes that cover the key; 0: not counted yet */
    size_t key_bytes;
    char key[];
};

/* One pass over the keys, for all indexes that were defined before it began. */
struct search_scan {
    struct link link;    /* in the catalog's `scans` or `paused_scans` */
    struct link members; /* handles, by in_scan; never empty */
    struct link found;   /* the changes from its last batch of keys that are not indexed yet */
    uint64_t position;   /* as for keyspace_scan */
};

/* The changed keys of one index (search_changes.c). */
struct search_changes {
    struct hashtable table;        /* those in the three queues */
    struct link written;           /* by commands that may add documents */
    struct link other;             /* deleted, expired, or found by a scan */
    struct link lent;              /* could not be read */
    struct search_change *reading; /* whose update is in progress, or NULL */
    bool is_other_next;
    struct link link; /* in the catalog's `changed` or `stalled` */

    bool is_awaited;      /* a query cannot go on until they are read */
    bool holds_writers;   /* since the backlog was too long */
    size_t release_level; /* the backlog at which that ends */
    struct link writers;  /* see search_catalog_ops.hold_writer */
};

struct search_handle {
    struct search_catalog *catalog;
    struct search_schema *schema;
    struct search_index *index;
    uint64_t id;
    enum search_catalog_state state; /* CURRENT until it is retired; then REPLACED or DROPPED */
    size_t references;               /* of its definition and of queries */
    struct search_scan *scan;        /* NULL once the existing keys have been read */
    struct link in_scan;
    bool is_loaded;            /* from a file or a full sync */
    uint64_t former_documents; /* of the index that FT.ALTER has replaced with it */
    size_t bytes;              /* its part of engine_indexes.bytes */
    struct link link;          /* in the catalog's `linking` or `dropped`, or in none */
    struct search_changes changes;
    struct search_prefix {
        struct hashtable_node node;
        struct search_handle *handle;
    } prefixes[]; /* one for each of the schema's */
};

/* A length that `count` of the prefixes in a catalog have. */
struct search_prefix_length {
    size_t len, count;
};

struct search_catalog {
    struct engine *engine;

    /* search_catalog.c */
    struct hashtable prefixes;                                   /* of the handles that are not retired */
    struct DYNARRAY(struct search_prefix_length) prefix_lengths; /* the distinct ones */
    struct link linking, dropped;                                /* handles */

    /* search_changes.c */
    struct link changed; /* handles that have changes to read */
    struct link stalled; /* handles that have only changes of lent keys */
    struct link evicted; /* changes whose documents may still take memory */

    /* search_scan.c */
    struct link scans, paused_scans;

    /* search_definitions.c */
    struct link definitions; /* oldest first */
    struct link
        *last_turn; /* the last result of search_definitions_take_turn, or else the head of that list */
    struct hashtable by_name, by_id, aliases;
    size_t saved_bytes; /* of all definitions */
    uint64_t last_id;
    struct search_definition *defragmented; /* where the running pass is; NULL between passes */
    uint64_t version;                       /* grows with each change of a definition or an alias */
};

/* Takes the schema, and gives a handle whose scan has not begun. */
struct search_handle *search_catalog__open(struct search_catalog *catalog, struct search_schema *schema,
                                           uint64_t id);

/* Takes the handle. It is freed lazily, once nothing holds it. */
void search_catalog__retire(struct search_handle *handle, enum search_catalog_state state);

/* Call after the index or its changes have changed. Restores the invariants of the lists and of the writers. */
void search_catalog__settle(struct search_handle *handle);

/* Calls `visit` for each handle that has a prefix of the key, unless its scan has yet to reach the key. */
typedef void search_handle_visitor(void *ctx, struct search_handle *handle, struct bytes key, uint64_t hash);
void search_catalog__visit_handles(struct search_catalog *catalog, struct bytes key, uint64_t hash,
                                   search_handle_visitor *visit, void *ctx);

struct search_document search_catalog__find_document(const struct engine *engine, struct bytes key,
                                                     uint64_t hash);

/* For FT.INFO. It includes what commands have added and the index has not read yet, because clients derive the names of
 * new keys from it. The scan after FT.ALTER does not lower it. */
uint64_t search_catalog__count_documents(const struct search_handle *handle);

/* Deletes the keys that the index would hold after catching up, with effects and events, and retires the handle. */
void search_catalog__delete_documents(struct exec *x, struct search_handle *handle);

/* engine_index_ops.free_step */
void search_catalog__free_step(struct search_catalog *catalog, struct budget *budget);

/* Sets engine_indexes.has_garbage. Call after the list `dropped` or `evicted` has changed. */
static inline void search_catalog__note_garbage(struct search_catalog *catalog) {
    catalog->engine->indexes.has_garbage =
        !link_is_empty(&catalog->dropped) || !link_is_empty(&catalog->evicted);
}

/* ---- search_changes.c ---- */

static inline struct bytes search_change_key(const struct search_change *change) {
    return bytes_of(change->key, change->key_bytes);
}

void search_changes__init(struct search_changes *changes);

/* The change of a key, or NULL. `add` makes one if there is none. */
struct search_change *search_changes__find(const struct search_handle *handle, struct bytes key,
                                           uint64_t hash);
struct search_change *search_changes__add(struct search_handle *handle, struct bytes key, uint64_t hash);

/* True if the index has changes, or an update in progress. */
bool search_changes__are_pending(const struct search_handle *handle);

/* The part of search_catalog__settle for the changes. */
void search_changes__settle(struct search_handle *handle);

/* Reads the changed and the due keys, under the conditions of search_catalog_catch_up. True if none is left. */
bool search_changes__catch_up(struct search_handle *handle, struct budget *budget);

/* Works towards indexing a change that a scan has found. It leaves the scan's list when that is done. */
void search_changes__read_found(struct search_change *change, struct budget *budget);

/* engine_index_ops.on_evicted, and a step of the work that it leaves in the list `evicted`. */
void search_changes__on_evicted(struct search_catalog *catalog, struct bytes key, uint64_t hash);
void search_changes__evict_step(struct search_catalog *catalog, struct budget *budget);

/* By how much reading the changes would raise the number of documents. It may overlook removals. */
int64_t search_changes__count_added(const struct search_handle *handle);

/* For a retired handle. Returns true when none is left. */
bool search_changes__free_step(struct search_handle *handle, struct budget *budget);

/* ---- search_scan.c ---- */

/* A new handle joins a scan that has not begun, or gets one of its own. */
void search_scan__join(struct search_handle *handle);

/* Leaves the remaining existing keys out. Does nothing if the handle has no scan. */
void search_scan__leave(struct search_handle *handle);

/* Advances the handle's scan, under the conditions of search_catalog_catch_up. False if there is no memory for it. */
bool search_scan__step(struct search_handle *handle, struct budget *budget);
