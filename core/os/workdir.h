/* workdir.h: relates the `dir` directive, an absolute path, to the working directory of the process.
 *
 * The two differ after the directory is deleted, renamed or mounted over. If `dir` names a directory, the server writes
 * its files there, because the next start will look there. The exception is a directory that an untrusted user may have
 * created in its place. All calls block. Any thread. */
#pragma once

#include "core/io/io_fs.h"

#include <stddef.h>

enum workdir_state {
    WORKDIR_SAME,    /* `dir` names the working directory */
    WORKDIR_OTHER,   /* `dir` names another directory, which the server should use */
    WORKDIR_FOREIGN, /* an untrusted user owns a part of `dir`, in a world-writable directory */
    WORKDIR_MISSING, /* `dir` names no directory */
};

enum workdir_state workdir_check(struct io_fs *fs, const char *dir);

/* Writes to `path_out`, which has PATH_MAX bytes, the directory in which to create files. That is normally `dir`. If
 * `dir` is missing or foreign and the working directory was only renamed, it is the working directory's new name.
 *
 * Returns ERR_NOTFOUND or ERR_PERM if there is no such directory. The path is then `dir`, but use it only in messages:
 * anyone may create that directory at any moment. */
enum err workdir_resolve(struct io_fs *fs, const char *dir, char *path_out) ATTR_MUST_USE;

/* Returns why this process cannot create files in the directory, or ERR_OK. Does not detect a full disk. */
enum err workdir_check_writable(struct io_fs *fs, const char *path) ATTR_MUST_USE;

/* Returns why a new file cannot be renamed to this name in the working directory, or ERR_OK. */
enum err workdir_check_replaceable(struct io_fs *fs, const char *name) ATTR_MUST_USE;
