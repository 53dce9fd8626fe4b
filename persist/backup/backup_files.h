/* backup_files.h: writes the files of BACKUP, which form a multi-part AOF in Redis's format (redis_files.h).
 *
 *     NAME.N.base.rdb    a snapshot, whose blocks the shards write
 *     NAME.N.incr.aof    the writes of the replication stream after that snapshot
 *     NAME.manifest      lists both; NAME.manifest.unsealed until the backup is complete
 *
 * Call backup_files_open, then backup_files_end_base once and backup_files_append any number of times, and then
 * backup_files_seal. A step that fails fills `error`, and only backup_files_remove may follow it.
 *
 * All calls block. Owner: one thread at a time. */
#pragma once

#include "core/resp/resp_parse.h"
#include "persist/aof/manifest.h"

#include <sys/stat.h>

struct command_names;
struct snapshot_frame;

/* In the order of BACKUP LIST. */
enum backup_file { BACKUP_FILE_BASE, BACKUP_FILE_INCREMENT, BACKUP_FILE_MANIFEST, BACKUP_FILE_COUNT };

enum { BACKUP_ERROR_SIZE = 512 };

/* The caller sets the first four fields and zeroes the others. */
struct backup_files {
    struct manifest_location location; /* the strings are borrowed */
    uint64_t number;                   /* N; not 0 */
    const struct command_names *names; /* the new names that the stream may use; borrowed; may be NULL */
    uint64_t server_id; /* outlasts restarts, and differs between servers that share a directory */

    struct buf stream;             /* the caller appends to it, and may cut the stream at any byte */
    char error[BACKUP_ERROR_SIZE]; /* one line; empty: no step has failed */
    char paths[BACKUP_FILE_COUNT][MANIFEST_PATH_MAX]; /* constant after backup_files_open */
    int fds[BACKUP_FILE_COUNT];                       /* open from then until the seal */
    bool keeps_base_open; /* set by the caller if a write to the base may still run */

    /* Private. */
    char unsealed[MANIFEST_PATH_MAX];
    bool is_owner;                          /* the files in the directory are those of this backup */
    struct stat written[BACKUP_FILE_COUNT]; /* each file when it was last seen open; zeros: never */
    uint64_t base_bytes, increment_bytes;
    struct resp_parser parser;
};

/* Creates the directory, if needed, and the empty files. The directory must be empty, except for a backup that a crash
 * has interrupted, which is deleted. */
void backup_files_open(struct backup_files *files);

/* Completes and fsyncs the base, once all its blocks are written. */
void backup_files_end_base(struct backup_files *files, struct snapshot_frame *frame);

/* Consumes the complete commands of `stream`, and appends those that change data, under their original names. */
void backup_files_append(struct backup_files *files);

/* Appends the rest of `stream`, which must end with a whole transaction, and makes the backup durable. After a success,
 * `files` holds no memory or descriptor. */
void backup_files_seal(struct backup_files *files);

/* Deletes the files, sealed or not, and releases everything. A file that another program has put in their place stays.
 * Valid in any state. Clears `error` unless it fails. */
void backup_files_remove(struct backup_files *files);

/* Deletes a backup that an earlier run of this server has sealed, or that a crash has interrupted. Other files stay,
 * which is no error. The only call on `files`. */
void backup_files_remove_earlier(struct backup_files *files);
