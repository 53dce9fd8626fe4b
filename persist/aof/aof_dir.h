/* aof_dir.h: tells whether a path still names the AOF that a server is writing, and makes room for a new one.
 *
 * All calls block. `why` receives one line. Thread: one at a time. */
#pragma once

#include "persist/aof/manifest.h"

/* Opens location->dir if it is the directory that `lock` refers to. Returns ERR_STALE if it is another one; *fd_out is
 * then -1, as after any error. */
enum err aof_dir_open(const struct manifest_location *location, int lock, int *fd_out, char *why,
                      size_t why_size) ATTR_MUST_USE;

/* Returns a hash of the ids, devices and inodes of the newest generation's segments, or 0 if they cannot be read. */
uint64_t aof_dir_fingerprint(const struct manifest_location *location);

/* Computes the value of aof_dir_fingerprint from open files. Begin with 0, and add the segments in shard order. */
enum err aof_dir_add_to_fingerprint(struct io_fs *fs, uint64_t *fingerprint, uint64_t id,
                                    int fd) ATTR_MUST_USE;

/* Checks that `path` names the open file `fd`. ERR_NOTFOUND: it was deleted or replaced. */
enum err aof_dir_check_name(struct io_fs *fs, const char *path, int fd, char *why,
                            size_t why_size) ATTR_MUST_USE;

/* True if a start from this location is certain not to find what the server appends: the directory is not that of
 * `lock`, a listed file is missing or emptied, or the newest segments are not those of `fingerprint` (0: unknown).
 * An error that proves nothing, such as too many open files, gives false. */
bool aof_dir_is_orphaned(const struct manifest_location *location, int lock, uint64_t fingerprint, char *why,
                         size_t why_size);

/* Keeps all files of this AOF name, except those of generation `number`, in the subdirectory `aside`. The subdirectory
 * is created only if there are such files; *has_moved_out tells whether there were. The files get hard links, so that a
 * start after a crash still finds them under the old manifest. Where a hard link fails, the file is moved. */
enum err aof_dir_set_aside(const struct manifest_location *location, uint64_t number, const char *aside,
                           bool *has_moved_out) ATTR_MUST_USE;
