/* workdir.h: relates the `dir` directive, an absolute path, to the working directory of the process.
 *
 * They differ after the directory is deleted, renamed or mounted over. The path wins whenever it names a directory,
 * because the next start will look there. All calls block. Any thread. */
#pragma once

#include "core/base/err.h"

#include <stddef.h>

/* Writes the path at which to create files: `dir` or, if that is gone and the working directory was only renamed, its
 * new name. `path_out` has PATH_MAX bytes. */
void workdir_resolve(const char *dir, char *path_out);

/* Gives a descriptor for fchdir if `dir` names another directory than the working directory; else returns -1. */
int workdir_open_if_other(const char *dir);

/* Returns why this process cannot create files in the directory, or ERR_OK. Does not detect a full disk. */
enum err workdir_check_writable(const char *path) ATTR_MUST_USE;

/* Returns why a new file cannot be renamed to this name in the working directory, or ERR_OK. */
enum err workdir_check_replaceable(const char *name) ATTR_MUST_USE;
