/* atomic_file.h: replaces a file so that a crash or a power loss leaves either the old or the complete new version.
 *
 * The new version is written under a temporary name in the same directory, fsynced and renamed over the old one. Then
 * the directory is fsynced. A file that is written in pieces takes these steps:
 *
 *     struct atomic_file file = {.fs = fs, .path = "dump.rdb", .temporary = "dump.rdb.tmp"};
 *     enum err e = atomic_file_open(&file);
 *     if (e == ERR_OK)
 *         e = io_fs_write(fs, file.fd, piece, offset);     any number of writes, from any threads
 *     if (e == ERR_OK)
 *         e = atomic_file_commit(&file);
 *     atomic_file_close(&file);                            deletes the temporary file unless it was renamed
 *
 * All functions block, and work on a real or a simulated disk. Owner: one thread at a time. */
#pragma once

#include "core/io/io.h"

enum { ATOMIC_FILE_ID_CHARS = 12 }; /* hexadecimal digits in the temporary name of ATOMIC_FILE_LOCKED */

/* How the temporary file is created. */
enum atomic_file_kind {
    /* With mode 0644. A temporary file that an earlier attempt has left is truncated. */
    ATOMIC_FILE_PLAIN,
    /* For files with secrets: like ATOMIC_FILE_PLAIN, but the permissions are no wider than the old file's, and a
     * symbolic link under the temporary name is an error. */
    ATOMIC_FILE_KEEP_MODE,
    /* For tools that root runs in another user's directory: whatever has the temporary name is deleted, never followed.
     * If there is an old file, the new one gets its mode and, if this process is root, its owner. */
    ATOMIC_FILE_KEEP_OWNER,
    /* For a directory that several servers share. The temporary name must be PATH.ID.tmp. The file is locked until
     * atomic_file_close, and can also be read. Opening deletes the unlocked files of that form, which crashes left. */
    ATOMIC_FILE_LOCKED,
};

/* The caller sets the first four fields and zeroes the others. The strings are borrowed until atomic_file_close. */
struct atomic_file {
    struct io_fs *fs;
    const char *path;      /* the file to create or replace */
    const char *temporary; /* must be in the same directory as `path` */
    enum atomic_file_kind kind;

    int fd;          /* the temporary file, set by atomic_file_open; -1 if that failed */
    bool is_renamed; /* the new version is in place, even if the directory's fsync has failed */

    /* Private. */
    bool is_open, is_synced;
    enum err sync_result; /* valid if is_synced */
};

/* Creates the empty temporary file. */
enum err atomic_file_open(struct atomic_file *file) ATTR_MUST_USE;

/* Fsyncs the temporary file, for a caller that has more to do before the rename. Nothing may be written afterwards.
 * Further calls return the first result. */
enum err atomic_file_sync(struct atomic_file *file) ATTR_MUST_USE;

/* Fsyncs the temporary file if atomic_file_sync has not, renames it and fsyncs the directory. Call it at most once. On
 * ERR_OK the new version is durable. After an error, `path` may hold either version. `fd` stays open. */
enum err atomic_file_commit(struct atomic_file *file) ATTR_MUST_USE;

/* Closes `fd`, and deletes the temporary file unless it has been renamed. Does nothing if the file is not open. */
void atomic_file_close(struct atomic_file *file);

/* Takes all steps from atomic_file_open to atomic_file_close, for contents that are in memory. */
enum err atomic_file_replace(struct atomic_file *file, struct bytes contents) ATTR_MUST_USE;

/* Fsyncs the directory that holds `path`, which makes the creation or deletion of that name durable. Succeeds on a
 * file system that cannot sync directories at all. */
enum err atomic_file_sync_parent(struct io_fs *fs, const char *path) ATTR_MUST_USE;
