/* search_catalog.h: the indexes of one engine, as queries and the shard see them.
 *
 * All engines of a server have the same definitions at each point of the serial order. Indexes cover database 0.
 * They lag behind its keys, so a query calls search_catalog_catch_up before each of its steps.
 *
 * A key is *lent* while a transaction on another shard has its entry. A lent key is
 * missing from its table, and must not be mistaken for a deleted one. Thread: the one that runs the engine. */
#pragma once

#include "core/base/link.h"
#include "core/exec/exec.h"
#include "core/search/index/search_index.h"

/* ---- queries ---- */

/* A *handle* is an index together with its changed keys and the scan of the keys that are older than it. */
struct search_handle;

/* Finds an index by its name or an alias, for a client that has selected `db`, and restarts the idle time of a
 * TEMPORARY index. The handle is borrowed until the next command or task. Fails with NULL and an error in `why`. */
struct search_handle *search_catalog_find(struct engine *engine, int db, struct bytes name, struct buf *why);

/* Takes a reference, which keeps the handle, its index and its schema allocated. Release it before the engine is
 * freed. */
void search_catalog_hold(struct search_handle *handle);
void search_catalog_release(struct search_handle *handle);

/* Borrows the handle's index. A handle never gets another one. */
struct search_index *search_catalog_index(const struct search_handle *handle);

/* The ID of the index, which is equal on all shards. It outlasts FT.ALTER and SWAPDB, and no later index gets it. */
uint64_t search_catalog_id(const struct search_handle *handle);
bool search_catalog_has_id(const struct engine *engine, uint64_t id);

/* A checksum of the name and the schema, which is equal on all servers that have the same definition. Never 0. */
uint64_t search_catalog_fingerprint(struct search_handle *handle);

/* Restarts the idle time of the index with this ID, if it exists. */
void search_catalog_note_used(struct engine *engine, uint64_t id);

enum search_catalog_state {
    SEARCH_CATALOG_CURRENT,   /* the index agrees with the keys at the engine's time */
    SEARCH_CATALOG_BEHIND,    /* the work has paused while reading changed or expired keys */
    SEARCH_CATALOG_SCANNING,  /* the work has paused while scanning keys older than the index */
    SEARCH_CATALOG_NO_MEMORY, /* the scan of the older keys is paused by maxmemory */
    SEARCH_CATALOG_REPLACED,  /* final: after FT.ALTER, SWAPDB or a load; look the name up again */
    SEARCH_CATALOG_DROPPED,   /* final */
};

/* Updates the index from the keys until it agrees with them, the budget ends, or search_catalog_is_waiting. No key
 * may be lent, and no command that may be rolled back may be running.
 *
 * If the caller has a reference to the handle and gets SEARCH_CATALOG_BEHIND, clients that write to the index are
 * made to wait, so that it can catch up. Call again, or release the handle. */
enum search_catalog_state search_catalog_catch_up(struct search_handle *handle, struct budget *budget);

/* Like search_catalog_catch_up, for a caller that cannot pause. It blocks the thread instead of waiting. */
enum search_catalog_state search_catalog_catch_up_blocking(struct search_handle *handle,
                                                           struct budget *budget);

/* True while the index cannot catch up, because documents are being read ahead (read_ahead.h). */
bool search_catalog_is_waiting(const struct search_handle *handle);

/* The share of the scan that is done, from 0 to 1. */
double search_catalog_progress(const struct search_handle *handle);

/* Returns what a key of database 0 holds, for search_part_options.find. `engine` is a struct engine. */
struct search_document search_catalog_find_document(void *engine, struct bytes key);

/* Returns the entry to read ahead before search_catalog_find_document, or NULL. */
const struct entry *search_catalog_peek(const struct engine *engine, struct bytes key);

/* The error of search_catalog_find: Redis 8.8's text, and the words of earlier versions that clients look for. */
#define SEARCH_ERROR_NO_INDEX "SEARCH_INDEX_NOT_FOUND Index not found: %.*s (no such index)"

/* ---- the shard ---- */

/* The number of idle cursors of one index, and of all indexes. */
struct search_cursor_counts {
    size_t of_index, total;
};

/* What the shards must agree on when a command changes the definitions. */
enum search_question {
    SEARCH_IS_ALLOWED,
    SEARCH_FITS_MAXMEMORY,
    SEARCH_FITS_CLUSTER, /* any condition that depends on the cluster view */
    SEARCH_HAS_SLOTS,    /* a second such condition, about the slots of this node */
    SEARCH_QUESTION_COUNT,
};

/* Whether other primaries have the same definitions. */
enum search_sharing {
    SEARCH_UNSHARED,
    SEARCH_SHARED,
    SEARCH_SHARED_WITH_SLOTLESS, /* none of the other primaries has slots */
};

/* What a catalog needs from its shard (engine_ops.search). The callbacks get engine_ops.ctx. */
struct search_catalog_ops {
    /* Reports that an index was added. From now on, the shard must call search_catalog_note_changed. */
    void (*on_defined)(void *ctx);
    /* Reports that an index is dropped because another node's definitions lack it. The callback may be NULL. */
    void (*on_displaced)(void *ctx, const struct search_schema *schema);
    /* True if a key with this hash, which is missing from its table, may be lent rather than deleted. */
    bool (*may_be_lent)(void *ctx, uint64_t hash);
    /* True during an attempt of a script, until search_catalog_end_attempt. The callback may be NULL. */
    bool (*may_roll_back)(void *ctx);
    /* True if maxmemory lets a scan continue. `is_loaded` says that its index is from a file or a full sync. */
    bool (*may_scan)(void *ctx, bool is_loaded);
    /* Returns the most bytes that a document of `document_bytes` may add to the `index_count` indexes that cover its
     * key, together, or SIZE_MAX without a limit. The callback may be NULL. */
    size_t (*growth_bytes_max)(void *ctx, size_t document_bytes, size_t index_count);
    /* True if the client may run x->command, and read, or write, every key with the prefix. */
    bool (*may_use_prefix)(void *ctx, const struct exec *x, struct bytes prefix, bool is_write);
    /* Borrows the name of the client's user. Empty if that user has been deleted meanwhile. */
    struct bytes (*user_name)(void *ctx);
    /* Returns the `proposal` of one shard on all shards, so that a command has the same outcome everywhere. It is
     * called at most once per command and question. */
    bool (*agree)(void *ctx, enum search_question question, bool proposal);
    /* Describes this node in the shard's cluster view. The callback may be NULL. */
    enum search_sharing (*sharing)(void *ctx);
    /* Applies back-pressure: an index is behind, and the running command has added to its backlog. The callee should
     * stop that client's later commands, and keep its record of the client in the list `writers`. */
    void (*hold_writer)(void *ctx, struct link *writers);
    /* Lets the clients in `writers` continue. The callee empties the list. */
    void (*release_writers)(void *ctx, struct link *writers);
    /* Borrows the write step of the running command, or returns NULL if the command must complete in one call. The
     * callback may be NULL. */
    const struct exec_write_step *(*find_write_step)(void *ctx);
    /* Calls `step` with the budget of one slice, unless the shard has no time left in this iteration. */
    void (*run_slice)(void *ctx, void (*step)(void *arg, struct budget *budget), void *arg);
    struct search_cursor_counts (*count_cursors)(void *ctx, uint64_t id);
};

/* The functions below take engine->indexes.catalog, which is NULL until the first index is defined. */

/* What has changed a key. It decides whether the client is *held*, which means that it waits for the index to catch
 * up. */
enum search_cause {
    /* A deletion, an expiry, or a change without a client. Nobody is held, because removals end when no document is
     * left. */
    SEARCH_CAUSE_OTHER,
    /* A command that adds no document, such as EXPIRE. The existing documents bound the backlog of such commands,
     * but they can be repeated without end. So the client is held only while a query waits. */
    SEARCH_CAUSE_EDIT,
    SEARCH_CAUSE_WRITE, /* a command that may add documents */
};

/* Records that a key of database 0 has changed, or is about to. */
void search_catalog_note_changed(struct search_catalog *catalog, struct bytes key, uint64_t hash,
                                 enum search_cause cause);

/* Ends an attempt of a script. If its writes are not kept, SKIPINITIALSCAN goes on leaving their keys out. */
void search_catalog_end_attempt(struct search_catalog *catalog, bool is_kept);

/* Indexes the changed keys until the budget ends, except those that may be lent or are being read ahead. An index that
 * has not finished goes last in the next call. Do not call it while a command that may be rolled back is running. */
void search_catalog_read_changes(struct search_catalog *catalog, struct budget *budget);

/* True while there are changed keys to read, or vectors to add to a graph or remove from it. */
bool search_catalog_has_backlog(const struct search_catalog *catalog);

/* Works on both kinds of backlog. Do not call it while a command that may be rolled back is running. */
void search_catalog_backlog_step(struct search_catalog *catalog, struct budget *budget);

/* True while a scan of existing keys can continue. */
bool search_catalog_has_scans(const struct search_catalog *catalog);

/* Advances one such scan, which must exist, under the conditions of search_catalog_catch_up. Returns false if it now
 * waits for documents. */
bool search_catalog_scan_step(struct search_catalog *catalog, struct budget *budget);

/* True while an index from a file or a full sync is being scanned, unless that waits for memory. */
bool search_catalog_is_rebuilding(const struct search_catalog *catalog);

/* Retries the scans that have paused for lack of memory. Call it regularly. */
void search_catalog_resume(struct search_catalog *catalog);

/* True if search_catalog_resume has scans to resume. */
bool search_catalog_has_paused_scans(const struct search_catalog *catalog);
