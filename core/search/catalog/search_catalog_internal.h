/* search_catalog_internal.h: the structures of a catalog, and the life of a handle.
 *
 * A handle is *retired* when its index is dropped or replaced. Queries may still refer to it, and it is freed lazily
 * after the last of them. Thread: the one that runs the engine. */
#pragma once

#include "core/base/dynarray.h"
#include "core/base/link.h"
#include "core/ds/hashtable.h"
#include "core/exec/read_ahead.h"
#include "core/search/catalog/search_catalog.h"

/* The *backlog* of an index is its changed keys, and its vectors that wait to enter or leave a graph. */
enum {
    SEARCH_BACKLOG_HIGH = 256, /* above this backlog, writers wait */
    SEARCH_BACKLOG_STEP = 64,  /* writers continue when the backlog has fallen by this much */
    SEARCH_KEY_WORK = 60,      /* estimated nanoseconds for looking at a key */
};

/* What the indexes of a key have added since the key last changed. Their changes share this, and the last frees it. */
struct search_growth {
    size_t used_bytes;
    unsigned index_count; /* indexes that cover the key */
    unsigned references;
    struct search_change *paused; /* a change whose update has begun and not ended, or NULL */
};

/* A *change* is a key that an index has yet to read. */
struct search_change {
    struct hashtable_node node; /* with the hash of the key */
    struct link in_queue;       /* in `written`, `other` or `lent` of struct search_changes */
    struct link in_awaited;     /* in search_scan.found or search_catalog.evicted, or in none */
    struct link in_tentative;   /* in search_catalog.tentative, or in none */
    struct search_handle *handle;
    struct search_growth *growth; /* NULL until an index reads the key under maxmemory */
    bool is_written;              /* the change is in `written` or `lent`, and not in `other` */
    uint32_t former_rank;         /* if tentative: the result of search_written__cover */
    size_t key_bytes;
    char key[];
};

/* One pass over the keys, for all indexes that were defined before it began. */
struct search_scan {
    struct link link;    /* in the catalog's `scans` or `paused_scans` */
    struct link members; /* the handles that it fills, by in_scan; never empty */
    struct link found;   /* the changes from its last batch of keys that are not indexed yet */
    uint64_t position;   /* the cursor of keyspace_scan */

    /* For documents that are not in RAM. */
    struct read_ahead ahead; /* those of `found` */
    uint64_t ahead_count;    /* of all that the scan has read ahead */
    struct value_pass *pass; /* NULL until the scan has met many of them */
    bool is_in_pass;         /* `pass` has not ended */
    bool is_unordered;       /* the members may have documents at or after `position` */
};

/* The changed keys of one index (search_changes.c). */
struct search_changes {
    struct hashtable table;        /* the changes of all three queues, by key */
    struct link written;           /* keys changed by commands that may add documents */
    struct link other;             /* keys that were deleted, edited, found by a scan, or have expired */
    struct link lent;              /* keys that could not be read because they may be lent */
    struct search_change *reading; /* the change whose update is in progress, or NULL */
    bool is_other_next;            /* `written` and `other` are read alternately */
    struct link link;              /* in the catalog's `changed` or `stalled` */
    struct read_ahead ahead;       /* the documents of the next changes */

    bool is_awaited;      /* a query cannot go on until the changes have been read */
    bool holds_writers;   /* clients that write to the index must wait */
    size_t release_level; /* the backlog at which the writers continue */
    struct link writers;  /* see search_catalog_ops.hold_writer */
};

/* The progress of FT.DROPINDEX with DD (search_deletion.c). An abandoned command may leave any values. */
struct search_deletion {
    uint32_t number; /* the document number that was visited last */
    /* Write steps that have deleted no more than writers had added, less those that have lowered `left_least`. */
    unsigned setbacks;
    uint64_t left_before; /* the keys that were left after the previous write step */
    uint64_t ahead_end;   /* the scan's position after the keys in deletion_ahead */
    uint64_t left_least;  /* the fewest keys that were left after any write step */
};

struct search_handle {
    struct search_catalog *catalog;
    struct search_schema *schema;
    struct search_index *index;
    uint64_t id;
    uint64_t fingerprint;            /* 0: not computed yet */
    enum search_catalog_state state; /* CURRENT until it is retired; then REPLACED or DROPPED */
    size_t references;               /* one for its definition until it is retired, and one per query */
    struct search_scan *scan;        /* NULL once the existing keys have been read */
    struct link in_scan;
    bool is_loaded;                 /* from a file or a full sync */
    uint64_t former_documents;      /* the document count of the index that this one replaced in FT.ALTER */
    size_t bytes;                   /* the handle's share of engine_indexes.bytes */
    struct link link;               /* in the catalog's `linking`, `dropped` or `pinned`, or in none */
    struct search_written *written; /* the keys that the index covers; NULL: all */
    struct search_changes changes;
    struct search_deletion deletion;
    struct read_ahead deletion_ahead; /* the documents that the deletion tests next */
    struct search_prefix {
        struct hashtable_node node;
        struct search_handle *handle;
    } prefixes[]; /* one for each prefix of the schema, in search_catalog.prefixes */
};

/* One length of prefixes in a catalog, and how many prefixes have it. */
struct search_prefix_length {
    size_t len, count;
};

struct search_catalog {
    struct engine *engine;

    /* search_catalog.c */
    bool is_blocking;          /* during search_catalog_catch_up_blocking */
    struct hashtable prefixes; /* the prefixes of all handles that are pinned or not retired */
    struct DYNARRAY(struct search_prefix_length) prefix_lengths; /* the distinct lengths of `prefixes` */
    struct link linking; /* handles with vectors that wait to enter or leave a graph */
    struct link dropped; /* retired handles without references, which wait to be freed */

    /* search_changes.c */
    struct link changed;   /* handles that have changes to read */
    struct link stalled;   /* handles that have only changes of lent keys, or wait for documents */
    struct link tentative; /* the changes by which the running attempt has ended the skipping of keys */
    struct link evicted;   /* changes of evicted keys whose documents may still take memory */

    /* search_scan.c */
    struct link scans, paused_scans; /* struct search_scan; paused ones wait for memory */

    /* search_written.c */
    uint64_t pinned_id; /* last_id at the point of the running snapshot; 0: nothing is pinned */
    struct link
        pinned; /* empty handles that keep the prefixes and skipped keys of indexes retired since then */

    /* search_definitions.c */
    struct link definitions; /* oldest first */
    /* The list node of the last result of search_definitions_take_turn, or else the head of `definitions`. */
    struct link *last_turn;
    struct hashtable by_name, by_id, aliases;
    size_t saved_bytes;        /* the size of all schemas in an RDB file */
    uint64_t revision, digest; /* see struct search_state */
    int64_t flushed_at_ms;     /* see search_definitions_flushed_at_ms */
    uint64_t last_id;
    struct search_definition *defragmented; /* the position of defragmentation; NULL between passes */
    uint64_t version;                       /* grows with each change of a definition or an alias */
};

/* Takes the schema, and gives a handle whose scan has not begun. */
struct search_handle *search_catalog__open(struct search_catalog *catalog, struct search_schema *schema,
                                           uint64_t id);

/* Retires the handle, and takes the reference of its definition. It is freed lazily, once no query refers to it. */
void search_catalog__retire(struct search_handle *handle, enum search_catalog_state state);

/* Updates the byte count of a handle and the lists that it is on, and releases its writers if they may continue.
 * Call it after its index or its changes have changed. */
void search_catalog__settle(struct search_handle *handle);

/* Calls `visit` for each handle that has a prefix of the key, unless its scan will still take the key. */
typedef void search_handle_visitor(void *ctx, struct search_handle *handle, struct bytes key, uint64_t hash);
void search_catalog__visit_handles(struct search_catalog *catalog, struct bytes key, uint64_t hash,
                                   search_handle_visitor *visit, void *ctx);

/* Returns what a key holds, which is borrowed as by read_ahead_open. */
struct search_document search_catalog__find_document(struct engine *engine, struct bytes key, uint64_t hash,
                                                     enum read_ahead_purpose purpose);

/* Returns the entry to read ahead before search_catalog__find_document, or NULL. */
const struct entry *search_catalog__peek(const struct engine *engine, struct bytes key, uint64_t hash);

/* The number of documents for FT.INFO. It includes those that commands have added and the index has not read yet,
 * because clients derive the names of new keys from it. It does not fall during the scan after FT.ALTER. */
uint64_t search_catalog__count_documents(const struct search_handle *handle);

/* Implements engine_index_ops.free_step: frees a part of a dropped handle, or else the document of an evicted key. */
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

/* Both functions return the change of a key. If there is none, search_changes__find returns NULL, and
 * search_changes__add makes one in the queue `other`. */
struct search_change *search_changes__find(const struct search_handle *handle, struct bytes key,
                                           uint64_t hash);
struct search_change *search_changes__add(struct search_handle *handle, struct bytes key, uint64_t hash);

/* True if the index has changes, or an update in progress. */
bool search_changes__are_pending(const struct search_handle *handle);

/* True while the documents of the next changes are being read ahead. */
bool search_changes__are_waiting(const struct search_handle *handle);

/* The part of search_catalog__settle for the changes. */
void search_changes__settle(struct search_handle *handle);

/* Reads the changed and the expired keys, under the conditions of search_catalog_catch_up. Returns true if none is
 * left. */
bool search_changes__catch_up(struct search_handle *handle, struct budget *budget);

/* Moves the oldest change of the queue `written` to `other`, and borrows its key until the change is read. Returns
 * false if there is none, or if its document is not ready. */
bool search_changes__take_written(struct search_handle *handle, struct bytes *key_out);

/* Does one step towards indexing a change that a scan has found. The change leaves the scan's list when it is
 * indexed. */
void search_changes__read_found(struct search_change *change, struct budget *budget);

/* Like search_catalog__visit_handles, but also visits the handles in catalog->pinned. */
void search_catalog__visit_with_pinned(struct search_catalog *catalog, struct bytes key, uint64_t hash,
                                       search_handle_visitor *visit, void *ctx);

/* True if the entry has a type that can be indexed. */
bool search_catalog__is_document(const struct entry *e);

/* Implements engine_index_ops.may_index. */
bool search_catalog__may_index(struct search_catalog *catalog, const struct entry *e);

/* Implements engine_index_ops.on_evicted: removes the documents of an evicted key, or leaves them in the list
 * `evicted`. */
void search_changes__on_evicted(struct search_catalog *catalog, struct bytes key, uint64_t hash);

/* Does one step towards removing the first document of the list `evicted`, which must not be empty. */
void search_changes__evict_step(struct search_catalog *catalog, struct budget *budget);

/* By how much reading the changes would raise the number of documents. It may overlook removals. */
int64_t search_changes__count_added(const struct search_handle *handle);

/* Frees the changes of a retired handle. Returns true when none is left. */
bool search_changes__free_step(struct search_handle *handle, struct budget *budget);

/* ---- search_scan.c ---- */

/* Adds a new handle to a scan that has not begun, or to a new scan. */
void search_scan__join(struct search_handle *handle);

/* Removes a handle from its scan, so the keys that the scan has not reached are not indexed. Does nothing if the
 * handle has no scan. */
void search_scan__leave(struct search_handle *handle);

/* Moves the handle's scan forward to `position`. The caller knows that the index covers none of the keys in between. */
void search_scan__skip_to(struct search_handle *handle, uint64_t position);

/* True while the scan waits for documents. */
bool search_scan__is_waiting(const struct search_scan *scan);

/* Advances the handle's scan, under the conditions of search_catalog_catch_up. Returns false if maxmemory pauses it. */
bool search_scan__step(struct search_handle *handle, struct budget *budget);

/* ---- search_written.c ---- */

/* Makes a new handle cover all keys. */
void search_written__init(struct search_handle *handle);

/* If the schema of a new handle has SKIPINITIALSCAN, restricts it to the keys that are written from now on. */
void search_written__skip_existing(struct search_handle *handle);

/* False if SKIPINITIALSCAN leaves the key out of the index. */
bool search_written__covers(const struct search_handle *handle, struct bytes key, uint64_t hash);

/* True if the index has the option, but has not seen all writes itself. It covers each key without a skip mark. */
bool search_written__relies_on_marks(const struct search_handle *handle);

/* Ends the skipping of a key that is not covered. That may apply to other indexes too, so all must get the change.
 * Returns the rank with which search_written__skip undoes it. */
uint32_t search_written__cover(struct search_handle *handle, struct bytes key, uint64_t hash);
void search_written__skip(struct search_handle *handle, struct bytes key, uint64_t hash, uint32_t rank);

/* Lets the new handle of the newest definition share the names of skipped keys with the index before it, if it can. */
void search_written__share(struct search_catalog *catalog);

/* Implements engine_index_ops.put_skip_mark. */
void search_written__put_mark(struct exec *x, struct bytes key, uint32_t mark);

/* Records that a changed key has turned out to be deleted. */
void search_written__note_deleted(struct search_handle *handle, struct bytes key, uint64_t hash);

/* Implements engine_index_ops.find_skip_mark. */
uint32_t search_written__find_mark(struct search_catalog *catalog, const struct entry *e,
                                   bool is_for_snapshot);

/* Implements engine_index_ops.pin_skipping. */
void search_written__pin(struct search_catalog *catalog, bool is_pinned);

/* Keeps what the running snapshot needs of a handle that is about to be retired. */
void search_written__keep_pinned(const struct search_handle *handle);

/* Leaves a key out of the indexes that its mark stands for, and returns the work done. An unknown mark has no effect.
 * `may_be_indexed` is false only while those indexes are still empty. */
int64_t search_written__apply_mark(struct engine *engine, struct bytes key, uint32_t mark,
                                   bool may_be_indexed);

/* Passes the names on from a handle that is being retired, in time proportional to its unread changes. Database 0
 * must still be the one that had those changes, and no key may be lent. */
void search_written__move(struct search_handle *handle, struct search_handle *from);

/* The part of search_persist_keep_skipping for one index and one former engine. */
void search_written__copy(struct search_handle *handle, const struct search_handle *from,
                          struct budget *budget);

size_t search_written__bytes(const struct search_handle *handle);

/* Frees the names of a retired handle. Returns true when none is left. */
bool search_written__free_step(struct search_handle *handle, struct budget *budget);

/* ---- search_deletion.c ---- */

/* Deletes keys of the index for one slice, with effects and events, under the conditions of search_catalog_catch_up.
 * Returns true if so few are left that search_deletion__finish is short. */
bool search_deletion__run_step(struct exec *x, struct search_handle *handle, bool is_first);

/* Deletes all keys that the index would hold after catching up, with effects and events, and retires the handle. */
void search_deletion__finish(struct exec *x, struct search_handle *handle);
