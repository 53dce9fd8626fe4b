/* workdir.h: relates the `dir` directive, an absolute path, to the working directory of the process.
 *
 * They differ after the directory is deleted, renamed or mounted over. The path wins whenever it names a directory,
 * because the next start will look there, unless a stranger may have made it (ADR 157). All calls block.
 * Any thread. */
#pragma once

#include "core/base/err.h"

#include <stddef.h>

enum workdir_state {
    WORKDIR_SAME,    /* `dir` names the working directory */
    WORKDIR_OTHER,   /* another one, which is to be used */
    WORKDIR_FOREIGN, /* another one that a stranger owns, or leads to, in a world-writable directory */
    WORKDIR_MISSING,
};

enum workdir_state workdir_check(const char *dir);

/* Writes the path at which to create files: `dir` or, if that is missing or foreign and the working directory was only
 * renamed, its new name. `path_out` has PATH_MAX bytes. With ERR_NOTFOUND or ERR_PERM there is no such place, and the
 * path is `dir`, only for messages: anyone may create that at any moment. */
enum err workdir_resolve(const char *dir, char *path_out) ATTR_MUST_USE;

/* Returns why this process cannot create files in the directory, or ERR_OK. Does not detect a full disk. */
enum err workdir_check_writable(const char *path) ATTR_MUST_USE;

/* Returns why a new file cannot be renamed to this name in the working directory, or ERR_OK. */
enum err workdir_check_replaceable(const char *name) ATTR_MUST_USE;
