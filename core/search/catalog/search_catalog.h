/* search_catalog.h: the indexes of one engine, as queries and the shard see them.
 *
 * All engines of a server have the same definitions at each point of the serial order. Indexes cover database 0 and lag
 * behind its keys, until search_catalog_catch_up. Thread: the one that runs the engine. */
#pragma once

#include "core/base/link.h"
#include "core/exec/exec.h"
#include "core/search/index/search_index.h"

/* ---- queries ---- */

/* An index with the state of its scan. */
struct search_handle;

/* Finds an index by its name or an alias, for a client that has selected `db`, and restarts the idle time of a
 * TEMPORARY one. Borrows it until the next command or task. Fails with NULL. */
struct search_handle *search_catalog_find(struct engine *engine, int db, struct bytes name, struct buf *why);

/* Keeps the handle, its index and its schema allocated. Release it before the engine is freed. */
void search_catalog_hold(struct search_handle *handle);
void search_catalog_release(struct search_handle *handle);

/* Constant for a handle. */
struct search_index *search_catalog_index(const struct search_handle *handle);

/* Equal on all shards. It outlasts FT.ALTER and SWAPDB, and no later index gets it. */
uint64_t search_catalog_id(const struct search_handle *handle);
bool search_catalog_has_id(const struct engine *engine, uint64_t id);

/* Restarts the idle time of the index with this ID, if it exists. */
void search_catalog_note_used(struct engine *engine, uint64_t id);

enum search_catalog_state {
    SEARCH_CATALOG_CURRENT,   /* the index agrees with the keys at the engine's time */
    SEARCH_CATALOG_BEHIND,    /* the work was spent on keys that have changed or expired */
    SEARCH_CATALOG_SCANNING,  /* the work was spent on the keys that are older than the index */
    SEARCH_CATALOG_NO_MEMORY, /* that scan is paused by maxmemory */
    SEARCH_CATALOG_REPLACED,  /* final: by FT.ALTER, SWAPDB or a load; the name has a new handle */
    SEARCH_CATALOG_DROPPED,   /* final */
};

/* Updates the index from the keys. No key may be lent, and no command that may be rolled back may be running.
 * After SEARCH_CATALOG_BEHIND, the writers of a held index wait until this has returned something else. */
enum search_catalog_state search_catalog_catch_up(struct search_handle *handle, struct budget *budget);

/* The share of the scan that is done, from 0 to 1. */
double search_catalog_progress(const struct search_handle *handle);

/* search_part_options.find; `engine` is a struct engine. */
struct search_document search_catalog_find_document(void *engine, struct bytes key);

/* ---- the shard ---- */

/* The idle cursors of one index, and of all. */
struct search_cursor_counts {
    size_t of_index, total;
};

/* What the shards must agree on when a command changes the definitions. */
enum search_question { SEARCH_IS_ALLOWED, SEARCH_FITS_MAXMEMORY, SEARCH_QUESTION_COUNT };

/* engine_ops.search. The callbacks get engine_ops.ctx. */
struct search_catalog_ops {
    /* An index was added. From now on, search_catalog_note_changed must be called. */
    void (*on_defined)(void *ctx);
    /* True if a key that is not in its table may be lent. */
    bool (*may_be_lent)(void *ctx, uint64_t hash);
    /* True if maxmemory lets a scan continue. `is_loaded`: its index is from a file or a full sync. */
    bool (*may_scan)(void *ctx, bool is_loaded);
    /* The most that a document of `document_bytes` may add to each of the `index_count` indexes that cover its key.
     * SIZE_MAX without a limit. May be NULL. */
    size_t (*growth_bytes_max)(void *ctx, size_t document_bytes, size_t index_count);
    /* As search_definitions_may_use, for one prefix. */
    bool (*may_use_prefix)(void *ctx, const struct exec *x, struct bytes prefix, bool is_write);
    /* Borrows the name of the client's user. Empty if that user has been deleted meanwhile. */
    struct bytes (*user_name)(void *ctx);
    /* Returns on all shards the `proposal` of one of them. At most once per command and question. */
    bool (*agree)(void *ctx, enum search_question question, bool proposal);
    /* An index is behind, and the running command has added to its backlog. The callee should stop that client's later
     * commands, and keep its record of that in the list `writers`. */
    void (*hold_writer)(void *ctx, struct link *writers);
    /* The writers may go on. The callee empties the list. */
    void (*release_writers)(void *ctx, struct link *writers);
    struct search_cursor_counts (*count_cursors)(void *ctx, uint64_t id);
};

/* The following need engine->indexes.catalog. */

/* What has changed a key, which decides whether its client is held. */
enum search_cause {
    /* Deletion, expiry, or anything else without a client. Removals end when no document is left, so nobody is held. */
    SEARCH_CAUSE_OTHER,
    /* A command that adds no document, such as EXPIRE. The existing documents bound its backlog, but it can be repeated
     * without end. Its client is held only while a query waits. */
    SEARCH_CAUSE_EDIT,
    SEARCH_CAUSE_WRITE, /* a command that may add documents */
};

/* Records that a key of database 0 has changed, or is about to. */
void search_catalog_note_changed(struct search_catalog *catalog, struct bytes key, uint64_t hash,
                                 enum search_cause cause);

/* Indexes such keys until the budget ends, except those that may be lent. The indexes take turns. Not while a command
 * that may be rolled back is running. */
void search_catalog_read_changes(struct search_catalog *catalog, struct budget *budget);

/* True while there are keys to read, or vectors to link. The step does both, under the same condition. */
bool search_catalog_has_backlog(const struct search_catalog *catalog);
void search_catalog_backlog_step(struct search_catalog *catalog, struct budget *budget);

/* The scans of existing keys. The step has the conditions of search_catalog_catch_up. */
bool search_catalog_has_scans(const struct search_catalog *catalog);
void search_catalog_scan_step(struct search_catalog *catalog, struct budget *budget);

/* True while an index from a file or a full sync is being scanned, unless that waits for memory. */
bool search_catalog_is_rebuilding(const struct search_catalog *catalog);

/* Tries again the scans that have paused for lack of memory. Call it regularly. */
void search_catalog_resume(struct search_catalog *catalog);
