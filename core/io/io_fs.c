/* io_fs.c: synchronous file operations: vtable forwarding and the real file system.
 *
 * The vtable lets start-up and recovery run unchanged on the simulated disk. The real implementation continues short
 * transfers and retries them on EINTR. */
#include "core/base/buf.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/io/failpoint.h"
#include "core/io/io_fs_ops.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <linux/magic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/vfs.h>
#include <unistd.h>

static enum err last_error(void) {
    return err_from_errno(errno);
}

static enum err real_open(struct io_fs *fs, const char *path, int flags, mode_t mode, int *fd_out) {
    enum err injected = (flags & O_ACCMODE) == O_RDONLY ? ERR_OK : failpoint_path(FAILPOINT_OPEN, path);
    *fd_out = -1;
    if (injected != ERR_OK)
        return injected;
    *fd_out = openat(fs->dir_fd, path, flags | O_CLOEXEC, mode);
    if (*fd_out < 0 && errno == EINVAL && (flags & O_DIRECT))
        return ERR_UNSUPPORTED;
    return *fd_out < 0 ? last_error() : ERR_OK;
}

static enum err real_close(struct io_fs *fs, int fd) {
    (void)fs;
    /* On Linux the descriptor is gone whatever close returns; an interrupted one must not be closed twice. */
    return close(fd) < 0 && errno != EINTR ? last_error() : ERR_OK;
}

static enum err real_stat([[maybe_unused]] struct io_fs *fs, int fd, const char *path, int flags,
                          struct stat *status_out) {
    *status_out = (struct stat){0};
    return fstatat(fd, path, status_out, flags) < 0 ? last_error() : ERR_OK;
}

static enum err real_read(struct io_fs *fs, int fd, void *to, size_t len, uint64_t offset, size_t *read_out) {
    (void)fs;
    size_t done = 0;
    while (done < len) {
        ssize_t n = pread(fd, (char *)to + done, len - done, (off_t)(offset + done));
        if (n < 0 && errno == EINTR)
            continue;
        if (n < 0 && errno == EINVAL && done > 0) /* O_DIRECT: the file ends at an unaligned offset */
            break;
        if (n < 0) {
            *read_out = done;
            return last_error();
        }
        if (n == 0)
            break;
        done += (size_t)n;
    }
    *read_out = done;
    return ERR_OK;
}

static enum err real_write(struct io_fs *fs, int fd, struct bytes data, uint64_t offset) {
    (void)fs;
    enum err injected = failpoint_write(fd, &data);
    size_t done = 0;
    while (done < data.len) {
        ssize_t n = pwrite(fd, data.ptr + done, data.len - done, (off_t)(offset + done));
        if (n < 0 && errno == EINTR)
            continue;
        if (n < 0)
            return last_error();
        if (n == 0)
            return ERR_IO;
        done += (size_t)n;
    }
    return injected;
}

static enum err real_fsync(struct io_fs *fs, int fd) {
    (void)fs;
    enum err injected = failpoint_file(FAILPOINT_FSYNC, fd);
    if (injected != ERR_OK)
        return injected;
    return fdatasync(fd) < 0 ? last_error() : ERR_OK;
}

static enum err real_truncate(struct io_fs *fs, int fd, uint64_t bytes) {
    (void)fs;
    enum err injected = failpoint_file(FAILPOINT_TRUNCATE, fd);
    if (injected != ERR_OK)
        return injected;
    while (ftruncate(fd, (off_t)bytes) < 0) {
        if (errno != EINTR)
            return last_error();
    }
    return ERR_OK;
}

static enum err real_allocate(struct io_fs *fs, int fd, uint64_t bytes) {
    (void)fs;
    while (fallocate(fd, 0, 0, (off_t)bytes) < 0) {
        if (errno != EINTR)
            return last_error();
    }
    return ERR_OK;
}

static enum err real_lock(struct io_fs *fs, int fd) {
    (void)fs;
    if (flock(fd, LOCK_EX | LOCK_NB) == 0)
        return ERR_OK;
    return errno == EWOULDBLOCK ? ERR_EXISTS : last_error();
}

/* Tries both sector sizes. A read alone proves nothing: for an unwritten block it never reaches the device. */
static enum err probe_alignment(struct io_fs *fs, int fd, unsigned *bytes_out) {
    static const unsigned sizes[] = {512, 4096};
    alignas(4096) char block[4096];
    for (size_t i = 0; i < COUNT_OF(sizes); i++) {
        char *at = block + sizeof block - sizes[i]; /* aligned no better than necessary */
        size_t got;
        enum err e = real_read(fs, fd, at, sizes[i], 0, &got);
        if (e == ERR_OK)
            e = got == sizes[i] ? real_write(fs, fd, bytes_of(at, got), 0) : ERR_TRUNCATED;
        if (e == ERR_OK)
            *bytes_out = sizes[i];
        if (e != ERR_INVALID)
            return e;
    }
    return ERR_UNSUPPORTED;
}

static bool is_memory_volume(const struct statfs *volume) {
    return volume->f_type == TMPFS_MAGIC || volume->f_type == RAMFS_MAGIC;
}

static enum err real_direct_alignment(struct io_fs *fs, int fd, unsigned *bytes_out) {
    struct statfs volume;
    *bytes_out = 0;
    if (fstatfs(fd, &volume) < 0)
        return last_error();
    if (is_memory_volume(&volume))
        return ERR_UNSUPPORTED;
#ifdef STATX_DIOALIGN
    struct statx st;
    if (statx(fd, "", AT_EMPTY_PATH, STATX_DIOALIGN, &st) == 0 && (st.stx_mask & STATX_DIOALIGN)) {
        *bytes_out = MAX_OF(st.stx_dio_offset_align, st.stx_dio_mem_align);
        return *bytes_out != 0 ? ERR_OK : ERR_UNSUPPORTED;
    }
#endif
    return probe_alignment(fs, fd, bytes_out);
}

static enum err real_rename(struct io_fs *fs, const char *from, const char *to) {
    enum err injected = failpoint_path(FAILPOINT_RENAME, from);
    if (injected != ERR_OK)
        return injected;
    return renameat(fs->dir_fd, from, fs->dir_fd, to) < 0 ? last_error() : ERR_OK;
}

static enum err real_unlink(struct io_fs *fs, const char *path) {
    enum err injected = failpoint_path(FAILPOINT_UNLINK, path);
    if (injected != ERR_OK)
        return injected;
    return unlinkat(fs->dir_fd, path, 0) < 0 ? last_error() : ERR_OK;
}

static enum err real_mkdir(struct io_fs *fs, const char *path, mode_t mode) {
    return mkdirat(fs->dir_fd, path, mode) < 0 ? last_error() : ERR_OK;
}

static enum err real_sync_dir(struct io_fs *fs, const char *path) {
    enum err injected = failpoint_path(FAILPOINT_FSYNC_DIR, path);
    if (injected != ERR_OK)
        return injected;
    int fd = openat(fs->dir_fd, path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return last_error();
    enum err e = fsync(fd) < 0 ? last_error() : ERR_OK;
    close(fd);
    return e;
}

static enum err real_list(struct io_fs *fs, const char *path, void (*each)(void *ctx, const char *name),
                          void *ctx) {
    int fd = openat(fs->dir_fd, path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return last_error();
    DIR *dir = fdopendir(fd);
    if (!dir) {
        close(fd);
        return ERR_NOMEM;
    }
    enum err e = ERR_OK;
    for (;;) {
        errno = 0;
        const struct dirent *entry = readdir(dir);
        if (!entry) {
            e = errno ? last_error() : ERR_OK;
            break;
        }
        if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0)
            each(ctx, entry->d_name);
    }
    closedir(dir);
    return e;
}

static enum err real_link(struct io_fs *fs, const char *from, const char *to) {
    return linkat(fs->dir_fd, from, fs->dir_fd, to, 0) < 0 ? last_error() : ERR_OK;
}

/* faccessat(3) tries the newer faccessat2(2) first, which the system call filters of older containers deny. */
static enum err real_access(struct io_fs *fs, const char *path, int mode) {
    return syscall(SYS_faccessat, fs->dir_fd, path, mode) < 0 ? last_error() : ERR_OK;
}

static enum err real_read_file(struct io_fs *fs, const char *path, struct buf *text) {
    char block[4096];
    int fd;
    enum err e = real_open(fs, path, O_RDONLY, 0, &fd);
    for (ssize_t n; e == ERR_OK && (n = read(fd, block, sizeof block)) != 0;) {
        if (n > 0)
            buf_put(text, block, (size_t)n);
        else if (errno != EINTR)
            e = last_error();
    }
    if (fd >= 0)
        close(fd);
    return e;
}

/* A directory cannot have a write lock. So each process takes a read lock and then looks for another one's lock. Of
 * two processes that do this at once, at least one sees the other. */
static enum err real_lock_byte([[maybe_unused]] struct io_fs *fs, int dir_fd, uint64_t offset) {
    struct flock lock = {.l_type = F_RDLCK, .l_whence = SEEK_SET, .l_start = (off_t)offset, .l_len = 1};
    if (fcntl(dir_fd, F_OFD_SETLK, &lock) != 0)
        return last_error();
    lock.l_type = F_WRLCK;
    if (fcntl(dir_fd, F_OFD_GETLK, &lock) != 0)
        return last_error();
    return lock.l_type == F_UNLCK ? ERR_OK : ERR_AGAIN;
}

static enum err real_chdir([[maybe_unused]] struct io_fs *fs, int dir_fd, const char *path) {
    return (path != NULL ? chdir(path) : fchdir(dir_fd)) < 0 ? last_error() : ERR_OK;
}

static enum err real_realpath([[maybe_unused]] struct io_fs *fs, const char *path, char *path_out) {
    return realpath(path, path_out) == NULL ? last_error() : ERR_OK;
}

struct io_fs *io_fs_real(void) {
    static const struct io_fs_ops ops = {
        .open = real_open,
        .close = real_close,
        .stat = real_stat,
        .read = real_read,
        .write = real_write,
        .fsync = real_fsync,
        .truncate = real_truncate,
        .allocate = real_allocate,
        .lock = real_lock,
        .direct_alignment = real_direct_alignment,
        .rename = real_rename,
        .unlink = real_unlink,
        .mkdir = real_mkdir,
        .sync_dir = real_sync_dir,
        .list = real_list,
        .link = real_link,
        .access = real_access,
        .read_file = real_read_file,
        .lock_byte = real_lock_byte,
        .chdir = real_chdir,
        .realpath = real_realpath,
    };
    /* Stateless: nobody writes through the pointer. */
    static const struct io_fs real = {&ops, AT_FDCWD, (struct io_fs *)&real};
    return real.whole;
}

struct io_fs *io_fs_at_new(struct io_fs *fs, int dir_fd) {
    struct io_fs *view = mem_alloc(sizeof *view);
    *view = (struct io_fs){fs->ops, dir_fd, fs->whole};
    return view;
}

void io_fs_at_free(struct io_fs *fs) {
    mem_free(fs);
}

struct io_fs_identity io_fs_identify(const struct io_fs *fs, int fd) {
    struct stat status;
    struct statx st;
    if (!io_fs__is_real(fs) || fstat(fd, &status) != 0)
        return (struct io_fs_identity){0};
    if (statx(fd, "", AT_EMPTY_PATH, STATX_BTIME, &st) != 0 || !(st.stx_mask & STATX_BTIME) ||
        st.stx_btime.tv_sec <= 0)
        return (struct io_fs_identity){status.st_ino, status.st_ino};
    return (struct io_fs_identity){(uint64_t)st.stx_btime.tv_sec << 30 | st.stx_btime.tv_nsec, status.st_ino};
}

bool io_fs_is_same_file(struct io_fs_identity stored, struct io_fs_identity found) {
    if (stored.id == 0 || stored.id == found.id)
        return true;
    if (found.id == found.inode) /* any birth time is hidden now */
        return stored.inode == found.inode;
    return stored.id == found.inode; /* it was hidden then */
}

bool io_fs__is_real(const struct io_fs *fs) {
    return fs->ops == io_fs_real()->ops;
}

enum err io_fs_open(struct io_fs *fs, const char *path, int flags, mode_t mode, int *fd_out) {
    return fs->ops->open(fs, path, flags, mode, fd_out);
}

enum err io_fs_close(struct io_fs *fs, int fd) {
    return fs->ops->close(fs, fd);
}

enum err io_fs_size(struct io_fs *fs, int fd, uint64_t *bytes_out) {
    struct stat status;
    enum err e = io_fs_fstat(fs, fd, &status);
    *bytes_out = (uint64_t)status.st_size;
    return e;
}

enum err io_fs_read(struct io_fs *fs, int fd, void *to, size_t len, uint64_t offset, size_t *read_out) {
    return fs->ops->read(fs, fd, to, len, offset, read_out);
}

enum err io_fs_read_file(struct io_fs *fs, const char *path, struct buf *text) {
    return fs->ops->read_file(fs, path, text);
}

enum err io_fs_write(struct io_fs *fs, int fd, struct bytes data, uint64_t offset) {
    return fs->ops->write(fs, fd, data, offset);
}

enum err io_fs_fsync(struct io_fs *fs, int fd) {
    return fs->ops->fsync(fs, fd);
}

void io_fs_write_back(struct io_fs *fs, const char *path) {
    int fd = io_fs__is_real(fs) ? openat(fs->dir_fd, path, O_RDONLY | O_CLOEXEC) : -1;
    if (fd < 0)
        return;
    (void)fdatasync(fd);
    close(fd);
}

void io_fs_start_write_back(struct io_fs *fs, int fd, uint64_t offset, uint64_t bytes) {
    if (io_fs__is_real(fs))
        (void)sync_file_range(fd, (off_t)offset, (off_t)bytes, SYNC_FILE_RANGE_WRITE);
}

void io_fs_drop_cache(struct io_fs *fs, int fd) {
    if (io_fs__is_real(fs))
        (void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
}

enum err io_fs_truncate(struct io_fs *fs, int fd, uint64_t bytes) {
    return fs->ops->truncate(fs, fd, bytes);
}

enum err io_fs_allocate(struct io_fs *fs, int fd, uint64_t bytes) {
    return fs->ops->allocate(fs, fd, bytes);
}

enum err io_fs_lock(struct io_fs *fs, int fd) {
    return fs->ops->lock(fs, fd);
}

enum err io_fs_direct_alignment(struct io_fs *fs, int fd, unsigned *bytes_out) {
    return fs->ops->direct_alignment(fs, fd, bytes_out);
}

enum err io_fs_rename(struct io_fs *fs, const char *from, const char *to) {
    return fs->ops->rename(fs, from, to);
}

/* ---- directories ---- */

enum err io_fs_unlink(struct io_fs *fs, const char *path) {
    return fs->ops->unlink(fs, path);
}

enum err io_fs_mkdir(struct io_fs *fs, const char *path) {
    return fs->ops->mkdir(fs, path, 0755);
}

enum err io_fs_mkdir_with_mode(struct io_fs *fs, const char *path, mode_t mode) {
    return fs->ops->mkdir(fs, path, mode);
}

enum err io_fs_sync_dir(struct io_fs *fs, const char *path) {
    enum err e = fs->ops->sync_dir(fs, path);
    return e == ERR_INVALID ? ERR_OK : e; /* EINVAL: this file system cannot sync directories */
}

enum err io_fs_list(struct io_fs *fs, const char *path, void (*each)(void *ctx, const char *name),
                    void *ctx) {
    return fs->ops->list(fs, path, each, ctx);
}

enum err io_fs_link(struct io_fs *fs, const char *from, const char *to) {
    return fs->ops->link(fs, from, to);
}

enum err io_fs_lock_byte(struct io_fs *fs, int dir_fd, uint64_t offset) {
    return fs->ops->lock_byte(fs, dir_fd, offset);
}

enum err io_fs_chdir(struct io_fs *fs, const char *path) {
    return fs->ops->chdir(fs, -1, path);
}

enum err io_fs_fchdir(struct io_fs *fs, int dir_fd) {
    return fs->ops->chdir(fs, dir_fd, NULL);
}

enum err io_fs_realpath(struct io_fs *fs, const char *path, char *path_out) {
    return fs->ops->realpath(fs, path, path_out);
}

/* ---- status ---- */

enum err io_fs_access(struct io_fs *fs, const char *path, int mode) {
    return fs->ops->access(fs, path, mode);
}

enum err io_fs_stat(struct io_fs *fs, const char *path, struct stat *status_out) {
    return fs->ops->stat(fs, fs->dir_fd, path, 0, status_out);
}

enum err io_fs_lstat(struct io_fs *fs, const char *path, struct stat *status_out) {
    return fs->ops->stat(fs, fs->dir_fd, path, AT_SYMLINK_NOFOLLOW, status_out);
}

enum err io_fs_fstat(struct io_fs *fs, int fd, struct stat *status_out) {
    return fs->ops->stat(fs, fd, "", AT_EMPTY_PATH, status_out);
}

bool io_fs_exists(struct io_fs *fs, const char *path) {
    return io_fs_stat(fs, path, &(struct stat){0}) == ERR_OK;
}

bool io_fs_is_regular(struct io_fs *fs, const char *path) {
    struct stat status;
    return io_fs_stat(fs, path, &status) == ERR_OK && S_ISREG(status.st_mode);
}

enum err io_fs_check_name(struct io_fs *fs, const char *path, int fd) {
    struct stat named, opened;
    enum err e = io_fs_stat(fs, path, &named);
    if (e != ERR_OK || (e = io_fs_fstat(fs, fd, &opened)) != ERR_OK)
        return e;
    return named.st_dev == opened.st_dev && named.st_ino == opened.st_ino ? ERR_OK : ERR_EXISTS;
}

/* ---- only on the kernel's file system ---- */

bool io_fs_is_byte_locked(struct io_fs *fs, int dir_fd, uint64_t offset) {
    struct flock lock = {.l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = (off_t)offset, .l_len = 1};
    return io_fs__is_real(fs) && fcntl(dir_fd, F_OFD_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
}

enum err io_fs_lchown(struct io_fs *fs, const char *path, uid_t user, gid_t group) {
    if (!io_fs__is_real(fs))
        return ERR_UNSUPPORTED;
    return fchownat(fs->dir_fd, path, user, group, AT_SYMLINK_NOFOLLOW) < 0 ? last_error() : ERR_OK;
}

enum err io_fs_chmod(struct io_fs *fs, const char *path, mode_t mode) {
    if (!io_fs__is_real(fs))
        return ERR_UNSUPPORTED;
    return fchmodat(fs->dir_fd, path, mode, 0) < 0 ? last_error() : ERR_OK;
}

void io_fs_set_times(struct io_fs *fs, int fd, const struct stat *status) {
    if (io_fs__is_real(fs) && futimens(fd, (struct timespec[]){status->st_atim, status->st_mtim}) == 0)
        (void)fsync(fd);
}

void io_fs_sync_volume(struct io_fs *fs, int fd) {
    if (io_fs__is_real(fs))
        (void)syncfs(fd);
}

bool io_fs_is_in_memory(struct io_fs *fs, const char *path) {
    struct statfs volume;
    return io_fs__is_real(fs) && statfs(path, &volume) == 0 && is_memory_volume(&volume);
}

bool io_fs_is_mount_point(struct io_fs *fs, const char *path) {
    struct statx st;
    return io_fs__is_real(fs) && statx(fs->dir_fd, path, 0, 0, &st) == 0 &&
           (st.stx_attributes & STATX_ATTR_MOUNT_ROOT);
}

bool io_fs_glob(struct io_fs *fs, const char *pattern, bool (*each)(void *ctx, const char *path), void *ctx) {
    glob_t found;
    bool is_ok = true;
    if (!io_fs__is_real(fs) || glob(pattern, 0, NULL, &found) != 0)
        return true;
    for (size_t i = 0; i < found.gl_pathc && is_ok; i++)
        is_ok = each(ctx, found.gl_pathv[i]);
    globfree(&found);
    return is_ok;
}
