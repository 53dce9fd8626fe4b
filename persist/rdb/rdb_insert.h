/* rdb_insert.h: puts the entries of an RDB file into their keyspaces. Thread: that of the engines. */
#pragma once

#include "core/exec/exec.h"
#include "core/rdb/rdb_file_reader.h"

enum { RDB_INSERT_GROUP_ENTRIES = 16 };

/* Entries whose buckets are being prefetched. Zero the struct to begin, and call rdb_insert_flush at the end. */
struct rdb_inserter {
    char why[RDB_FILE_WHY_MAX]; /* after a failure: which key was there already */

    /* Private. */
    unsigned count;
    struct rdb_pending_entry {
        struct entry *entry;
        uint64_t hash;
        struct keyspace *ks;
    } group[RDB_INSERT_GROUP_ENTRIES];
};

/* Takes `e` for `ks`, a database of `engine`, and gives it the file's eviction state. The entry may be stored only by a
 * later call. Returns false, and fills `why`, if a stored key was a duplicate. */
bool rdb_insert_put(struct rdb_inserter *in, struct engine *engine, struct keyspace *ks, struct entry *e,
                    struct rdb_access access) ATTR_MUST_USE;

/* Stores the entries that still wait. Returns false, and fills `why`, if one was a duplicate. */
bool rdb_insert_flush(struct rdb_inserter *in) ATTR_MUST_USE;

/* Creates the keyspace of a database, with a table for about `keys` entries. */
struct keyspace *rdb_insert_open_db(struct engine *engine, int db, size_t keys, struct budget *budget);
