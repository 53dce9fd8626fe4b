/* io_fs.h: blocking access to files and directories, on the real file system or on a simulated disk (test/sim).
 *
 * A server uses server->fs. Code that has no server uses io_system_fs (io_system.h). Any thread may call all
 * functions. */
#pragma once

#include "core/base/bytes.h"
#include "core/base/err.h"

#include <sys/types.h>

struct buf;
struct io_fs;
struct stat;

/* Returns the kernel's file system, a static object. */
struct io_fs *io_fs_real(void);

/* Gives a view of `fs` from an open directory. Its relative paths keep naming the files of that directory when it is
 * renamed or the working directory changes. Borrows `dir_fd` until io_fs_at_free, which accepts NULL. The view's
 * descriptors outlive it and work with `fs`. */
struct io_fs *io_fs_at_new(struct io_fs *fs, int dir_fd);
void io_fs_at_free(struct io_fs *fs);

/* Blocking equivalents of the POSIX calls, with errno mapped to enum err. The descriptors work with io_file_op.
 * Opening with O_DIRECT gives ERR_UNSUPPORTED if the file system refuses that flag. */
enum err io_fs_open(struct io_fs *fs, const char *path, int flags, mode_t mode, int *fd_out) ATTR_MUST_USE;
enum err io_fs_close(struct io_fs *fs, int fd);
enum err io_fs_size(struct io_fs *fs, int fd, uint64_t *bytes_out) ATTR_MUST_USE;
/* Reads up to len bytes at offset; *read_out < len only at the end of the file. */
enum err io_fs_read(struct io_fs *fs, int fd, void *to, size_t len, uint64_t offset,
                    size_t *read_out) ATTR_MUST_USE;
enum err io_fs_write(struct io_fs *fs, int fd, struct bytes data, uint64_t offset) ATTR_MUST_USE;
enum err io_fs_fsync(struct io_fs *fs, int fd) ATTR_MUST_USE;
/* Waits while the file's dirty pages are written, to shorten a later fsync. Guarantees nothing; an I/O error is still
 * reported to the descriptors that were open before. */
void io_fs_write_back(struct io_fs *fs, const char *path);
/* Like io_fs_write_back, but only starts the writing of a range. */
void io_fs_start_write_back(struct io_fs *fs, int fd, uint64_t offset, uint64_t bytes);
/* Advises the kernel to drop the file's clean pages from the page cache, where reclaiming them later could stall the
 * server. For a file that has been saved and synced, or loaded. */
void io_fs_drop_cache(struct io_fs *fs, int fd);
enum err io_fs_truncate(struct io_fs *fs, int fd, uint64_t bytes) ATTR_MUST_USE;
/* Reserves the first `bytes` (not 0) of the file, and extends it if it is shorter. Unwritten blocks read as zeros.
 * ERR_UNSUPPORTED if the file system cannot do that. After ERR_NOSPACE the file may keep a part of the space. */
enum err io_fs_allocate(struct io_fs *fs, int fd, uint64_t bytes) ATTR_MUST_USE;
/* Takes an exclusive flock until the descriptor is closed. Does not wait: ERR_EXISTS if another descriptor has it. */
enum err io_fs_lock(struct io_fs *fs, int fd) ATTR_MUST_USE;
/* Finds the alignment of offsets, lengths and addresses for direct I/O. ERR_UNSUPPORTED if the file system has no
 * direct I/O or is in memory. Requires O_RDWR | O_DIRECT, a file of at least 4 KiB and no write in flight, because it
 * may read the first block and write it back. */
enum err io_fs_direct_alignment(struct io_fs *fs, int fd, unsigned *bytes_out) ATTR_MUST_USE;
/* To replace a file with a new version, use atomic_file.h. */
enum err io_fs_rename(struct io_fs *fs, const char *from, const char *to) ATTR_MUST_USE;
enum err io_fs_unlink(struct io_fs *fs, const char *path) ATTR_MUST_USE;
enum err io_fs_mkdir(struct io_fs *fs, const char *path) ATTR_MUST_USE; /* ERR_EXISTS if it exists */
/* Like io_fs_mkdir, which uses the mode 0755. */
enum err io_fs_mkdir_with_mode(struct io_fs *fs, const char *path, mode_t mode) ATTR_MUST_USE;
/* Succeeds on a file system that cannot sync directories. */
enum err io_fs_sync_dir(struct io_fs *fs, const char *path) ATTR_MUST_USE;
/* Calls `each` with the name of every entry of the directory but "." and "..". */
enum err io_fs_list(struct io_fs *fs, const char *path, void (*each)(void *ctx, const char *name),
                    void *ctx) ATTR_MUST_USE;
enum err io_fs_link(struct io_fs *fs, const char *from, const char *to) ATTR_MUST_USE;
enum err io_fs_access(struct io_fs *fs, const char *path, int mode) ATTR_MUST_USE;
/* Appends all of a file, which may be a pipe, to `text`. After an error, `text` may have a part of it. */
enum err io_fs_read_file(struct io_fs *fs, const char *path, struct buf *text) ATTR_MUST_USE;
/* Locks one byte of an open directory until the descriptor is closed. Does not wait: ERR_AGAIN if another descriptor
 * has that byte, which the two then share until one is closed. */
enum err io_fs_lock_byte(struct io_fs *fs, int dir_fd, uint64_t offset) ATTR_MUST_USE;

/* ---- status; after an error, *status_out is all zeros ---- */

enum err io_fs_stat(struct io_fs *fs, const char *path, struct stat *status_out) ATTR_MUST_USE;
enum err io_fs_lstat(struct io_fs *fs, const char *path, struct stat *status_out) ATTR_MUST_USE;
enum err io_fs_fstat(struct io_fs *fs, int fd, struct stat *status_out) ATTR_MUST_USE;
/* True if the path is known to name a file or directory. */
bool io_fs_exists(struct io_fs *fs, const char *path);
/* True if it is known to name a regular file, and so no pipe or device. */
bool io_fs_is_regular(struct io_fs *fs, const char *path);
/* Checks that `path` names the open file `fd`. ERR_EXISTS if it names another file. */
enum err io_fs_check_name(struct io_fs *fs, const char *path, int fd) ATTR_MUST_USE;

/* ---- the working directory; not for a view from io_fs_at_new ---- */

enum err io_fs_chdir(struct io_fs *fs, const char *path) ATTR_MUST_USE;
enum err io_fs_fchdir(struct io_fs *fs, int dir_fd) ATTR_MUST_USE;
/* Writes the absolute path, without symbolic links, to PATH_MAX bytes. "." gives the working directory. */
enum err io_fs_realpath(struct io_fs *fs, const char *path, char *path_out) ATTR_MUST_USE;

/* ---- what only the kernel's file system has; elsewhere these give ERR_UNSUPPORTED, false or 0, or do nothing ---- */

/* Tells a file from its copies. All zeros: unknown. */
struct io_fs_identity {
    uint64_t id; /* the birth time, because inode numbers are reused at once; without one, the inode number */
    uint64_t inode; /* 0 in what versions up to 0.3.0 have stored */
};

struct io_fs_identity io_fs_identify(const struct io_fs *fs, int fd);
/* False if `found` is known to be another file than the one whose identity was stored. Another kernel, mount or system
 * call filter may show or hide the birth time of the same file, so birth times count only if both have one. */
bool io_fs_is_same_file(struct io_fs_identity stored, struct io_fs_identity found);
/* True if another descriptor has that byte of io_fs_lock_byte. Takes no lock. */
bool io_fs_is_byte_locked(struct io_fs *fs, int dir_fd, uint64_t offset);
enum err io_fs_lchown(struct io_fs *fs, const char *path, uid_t user, gid_t group) ATTR_MUST_USE;
enum err io_fs_chmod(struct io_fs *fs, const char *path, mode_t mode) ATTR_MUST_USE;
/* Durably sets the times of the last access and modification to those in `status`. Ignores errors. */
void io_fs_set_times(struct io_fs *fs, int fd, const struct stat *status);
/* Writes back all files of the volume that holds `fd`. Ignores errors. */
void io_fs_sync_volume(struct io_fs *fs, int fd);
/* True if the path is on a volume without a device, such as tmpfs. Not for a view. */
bool io_fs_is_in_memory(struct io_fs *fs, const char *path);
bool io_fs_is_mount_point(struct io_fs *fs, const char *path);
/* Calls `each` with the paths that match a shell pattern, in order. Stops and returns false as soon as `each` does, and
 * otherwise returns true. Not for a view. */
bool io_fs_glob(struct io_fs *fs, const char *pattern, bool (*each)(void *ctx, const char *path), void *ctx);
