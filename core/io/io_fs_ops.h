/* io_fs_ops.h: the vtable of struct io_fs, implemented by io_fs.c and by the simulated disk. Private to them. */
#pragma once

#include "core/io/io_fs.h"

struct io_fs_ops {
    enum err (*open)(struct io_fs *fs, const char *path, int flags, mode_t mode, int *fd_out);
    enum err (*close)(struct io_fs *fs, int fd);
    /* As fstatat(2). With AT_EMPTY_PATH, `fd` is the file itself. */
    enum err (*stat)(struct io_fs *fs, int fd, const char *path, int flags, struct stat *status_out);
    enum err (*read)(struct io_fs *fs, int fd, void *to, size_t len, uint64_t offset, size_t *read_out);
    enum err (*write)(struct io_fs *fs, int fd, struct bytes data, uint64_t offset);
    enum err (*fsync)(struct io_fs *fs, int fd);
    enum err (*truncate)(struct io_fs *fs, int fd, uint64_t bytes);
    enum err (*allocate)(struct io_fs *fs, int fd, uint64_t bytes);
    enum err (*lock)(struct io_fs *fs, int fd);
    enum err (*direct_alignment)(struct io_fs *fs, int fd, unsigned *bytes_out);
    enum err (*rename)(struct io_fs *fs, const char *from, const char *to);
    enum err (*unlink)(struct io_fs *fs, const char *path);
    enum err (*mkdir)(struct io_fs *fs, const char *path, mode_t mode);
    enum err (*sync_dir)(struct io_fs *fs, const char *path);
    enum err (*list)(struct io_fs *fs, const char *path, void (*each)(void *ctx, const char *name),
                     void *ctx);
    enum err (*link)(struct io_fs *fs, const char *from, const char *to);
    enum err (*access)(struct io_fs *fs, const char *path, int mode);
    enum err (*read_file)(struct io_fs *fs, const char *path, struct buf *text);
    enum err (*lock_byte)(struct io_fs *fs, int dir_fd, uint64_t offset);
    enum err (*chdir)(struct io_fs *fs, int dir_fd, const char *path); /* uses dir_fd if `path` is NULL */
    enum err (*realpath)(struct io_fs *fs, const char *path, char *path_out);
};

struct io_fs {
    const struct io_fs_ops *ops;
    int dir_fd;          /* where relative paths start; AT_FDCWD except in a view (io_fs_at_new) */
    struct io_fs *whole; /* the file system that a view shows; otherwise this one */
};

/* True if the descriptors of `fs` are the kernel's. */
bool io_fs__is_real(const struct io_fs *fs);
