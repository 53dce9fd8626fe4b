/* search_catalog.h: the indexes of one engine, as queries see them.
 *
 * All engines of a server have the same definitions at each point of the serial order. Indexes cover database 0 and lag
 * behind its keys, until search_catalog_catch_up. Thread: the one that runs the engine. */
#pragma once

#include "core/exec/exec.h"
#include "core/search/index/search_index.h"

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

enum search_catalog_state {
    SEARCH_CATALOG_CURRENT,   /* the index agrees with the keys at the engine's time, and none is lent */
    SEARCH_CATALOG_BEHIND,    /* the work was spent on keys that have changed or expired */
    SEARCH_CATALOG_SCANNING,  /* the work was spent on the keys that are older than the index */
    SEARCH_CATALOG_NO_MEMORY, /* that scan is paused by maxmemory */
    SEARCH_CATALOG_LENT,      /* a key with one of its prefixes is lent */
    SEARCH_CATALOG_REPLACED,  /* final: by FT.ALTER, SWAPDB or a load; the name has a new handle */
    SEARCH_CATALOG_DROPPED,   /* final */
};

/* Updates the index from the keys. Not while a command that may be rolled back is running. */
enum search_catalog_state search_catalog_catch_up(struct search_handle *handle, int64_t *work_left);

/* The share of the scan that is done, from 0 to 1. */
double search_catalog_progress(const struct search_handle *handle);

/* search_part_options.find; `engine` is a struct engine. */
struct search_document search_catalog_find_document(void *engine, struct bytes key);
