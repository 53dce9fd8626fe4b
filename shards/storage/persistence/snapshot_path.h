/* snapshot_path.h: where a new version of dbfilename is written before it is renamed.
 *
 * The names are fixed at the start, because `dir` may change while the file is written. One thread at a time. */
#pragma once

#include "core/base/err.h"

#include <limits.h>

struct atomic_file;
struct config;
struct io_fs;
struct server;

struct snapshot_path {
    const struct server *server;
    bool is_in_new_dir;           /* `dir` names a directory that has replaced the one the operator chose */
    char dir[PATH_MAX];           /* the directive, until snapshot_path_open has resolved it */
    char name[PATH_MAX / 2];      /* dbfilename */
    char path[PATH_MAX * 2];      /* DIR/NAME; set by snapshot_path_open */
    char temporary[PATH_MAX * 2]; /* DIR/NAME.ID.tmp; set by snapshot_path_open */
};

/* Copies the directives. */
void snapshot_path_init(struct snapshot_path *p, const struct server *server, const struct config *config);

/* Opens the temporary file as an ATOMIC_FILE_LOCKED that borrows the names in `p`. Blocks. `id` is a random hexadecimal
 * ID, such as the run ID, that no other open snapshot has. After a failure file_out->fd is -1. */
enum err snapshot_path_open(struct snapshot_path *p, const char *id,
                            struct atomic_file *file_out) ATTR_MUST_USE;

/* Records which file the server finds as dbfilename. Call in its directory, before its threads start. */
void snapshot_path_note_initial(struct server *server);

/* True if `path` is the file of the last save or, before any save, of the start. Call when no save can run. */
bool snapshot_path_is_latest(const struct server *server, const char *path);

/* True if p->path is a file that the server has neither found at its start nor written. On the background thread. */
bool snapshot_path_is_foreign(const struct snapshot_path *p);

/* Call on the background thread before p->path is replaced by the complete file `fd`, or deleted. In a directory that
 * was mounted over `dir` or put in its place, a snapshot that this server did not write may be the only copy of other
 * data. It is kept as NAME.replaced-TIME. */
enum err snapshot_path_keep_foreign(const struct snapshot_path *p, int fd) ATTR_MUST_USE;
