/* replica_file.h: the file in which a replica receives a full sync.
 *
 *   init -> open -> append ... -> (the caller verifies it) -> seal -> (the caller loads it) -> close
 *
 * It has a temporary name until it has been loaded, so dbfilename always holds a file that can be loaded. All functions
 * but the first may block, and belong on the background thread. One thread at a time. After a failure, `what` is set
 * and only close may be called. */
#pragma once

#include "core/config/config.h"
#include "core/io/atomic_file.h"
#include "persist/rdb/rdb_load.h"
#include "shards/storage/persistence/snapshot_path.h"

enum { REPLICA_FILE_SYNC_BYTES = 32 << 20 }; /* a file that is kept is flushed at this interval */

struct replica_file {
    struct io_fs *fs;               /* the server's */
    int fd;                         /* -1: not open */
    uint64_t bytes;                 /* the size of the file */
    bool is_kept;                   /* it is to become dbfilename; after close: it has */
    const char *what;               /* has failed; NULL: nothing */
    char why[RDB_FILE_WHY_MAX];     /* with the remedy */
    uint64_t gap_offset, gap_bytes; /* set by the user: a range that others write, and appending skips */

    /* Private. */
    uint64_t synced_bytes;
    struct snapshot_path names;
    struct atomic_file output; /* owns `fd` */
};

/* Copies what it needs from `config`. Follow it with close. */
void replica_file__init(struct replica_file *file, const struct server *server, const struct config *config);

void replica_file__open(struct replica_file *file);
void replica_file__append(struct replica_file *file, struct bytes data);

/* Notes the result of a write by others. Does not block. */
void replica_file__check_write(struct replica_file *file, enum err e);

/* If the file is to be kept, adds its position in the primary's stream and makes it durable. A file in
 * which keys were skipped is not kept. */
void replica_file__seal(struct replica_file *file, const struct rdb_load_result *checked, const char *id,
                        int64_t offset, int db);

/* If `is_loaded`, replaces dbfilename with the file, or with nothing if it is not kept. Otherwise deletes the file. A
 * failure sets `what`, which is cleared first. */
void replica_file__close(struct replica_file *file, bool is_loaded);
