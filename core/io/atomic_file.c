/* atomic_file.c: write a temporary file, fsync it, rename it, fsync the directory.
 *
 * A rename is atomic, but the kernel writes a file's data and its name to the disk in any order. Each fsync closes
 * one gap:
 *
 *   after this step          a power loss leaves under the final name
 *   write                    the old version
 *   fsync of the file        the old version
 *   rename                   the old or the new version (without the first fsync, possibly a partial one)
 *   fsync of the directory   the new version
 *
 * Each save of a snapshot and each rewrite of the AOF thus creates new files, whose mode comes from the umask, as in
 * Redis.
 *
 *   I1  The temporary file is renamed only after its fsync has succeeded.
 *   I2  A failed fsync is never repeated. Linux reports the error once and marks the pages clean, so a second fsync
 *       would succeed without the data.
 *   I3  The temporary file is renamed or deleted before its descriptor is closed, because closing ends the lock of
 *       ATOMIC_FILE_LOCKED. */
#include "core/io/atomic_file.h"

#include "core/io/io_fs_ops.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

enum { ATOMIC_FILE_DEFAULT_MODE = 0644 };

/* The length of the directory part of `path`, including its last slash. */
static size_t directory_prefix_len(const char *path) {
    const char *slash = strrchr(path, '/');
    return slash ? (size_t)(slash + 1 - path) : 0;
}

/* Writes "a/b/." for "a/b/c", and "." for "c". `dir_out` has PATH_MAX bytes. */
static void put_directory_of(const char *path, char *dir_out) {
    snprintf(dir_out, PATH_MAX, "%.*s.", (int)directory_prefix_len(path), path);
}

/* ---- creating the temporary file ---- */

/* False if there is no old version. A simulated disk has no owners or modes. */
static bool stat_old_version(const struct atomic_file *file, struct stat *status_out) {
    return io_fs__is_real(file->fs) && fstatat(file->fs->dir_fd, file->path, status_out, 0) == 0;
}

static enum err create_plain(struct atomic_file *file) {
    return io_fs_open(file->fs, file->temporary, O_WRONLY | O_CREAT | O_TRUNC, ATOMIC_FILE_DEFAULT_MODE,
                      &file->fd);
}

static enum err create_with_old_mode(struct atomic_file *file) {
    struct stat old;
    mode_t mode = stat_old_version(file, &old) ? old.st_mode & ACCESSPERMS : ATOMIC_FILE_DEFAULT_MODE;
    return io_fs_open(file->fs, file->temporary, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW, mode, &file->fd);
}

static enum err create_with_old_owner(struct atomic_file *file) {
    struct stat old;
    bool has_old = stat_old_version(file, &old);
    (void)!io_fs_unlink(file->fs, file->temporary);
    enum err e = io_fs_open(file->fs, file->temporary, O_WRONLY | O_CREAT | O_EXCL,
                            has_old ? 0600 : ATOMIC_FILE_DEFAULT_MODE, &file->fd);
    if (e != ERR_OK || !has_old)
        return e;
    /* Both calls fail on mounts that have one owner and mode for all files. */
    if (geteuid() == 0)
        (void)!fchown(file->fd, old.st_uid, old.st_gid);
    (void)fchmod(file->fd, old.st_mode & ACCESSPERMS);
    return ERR_OK;
}

/* Deletes the directory entry `name` if it has the form PATH.ID.tmp and no process has locked it. */
static void delete_if_abandoned(void *ctx, const char *name) {
    const struct atomic_file *file = ctx;
    size_t prefix_len = directory_prefix_len(file->path);
    const char *stem = file->path + prefix_len;
    size_t stem_len = strlen(stem);
    if (strncmp(name, stem, stem_len) != 0 || name[stem_len] != '.')
        return;
    const char *id = name + stem_len + 1;
    if (strspn(id, "0123456789abcdef") != ATOMIC_FILE_ID_CHARS ||
        strcmp(id + ATOMIC_FILE_ID_CHARS, ".tmp") != 0)
        return;
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%.*s%s", (int)prefix_len, file->path, name);
    int fd = openat(file->fs->dir_fd, path, O_WRONLY | O_NONBLOCK | O_NOFOLLOW | O_CLOEXEC);
    if (fd < 0)
        return;
    if (flock(fd, LOCK_EX | LOCK_NB) == 0)
        (void)unlinkat(file->fs->dir_fd, path, 0);
    close(fd);
}

static enum err create_locked(struct atomic_file *file) {
    char dir[PATH_MAX];
    put_directory_of(file->path, dir);
    if (io_fs__is_real(file->fs))
        (void)!io_fs_list(file->fs, dir, delete_if_abandoned, file);
    for (;;) {
        struct stat status;
        enum err e = io_fs_open(file->fs, file->temporary, O_RDWR | O_CREAT | O_TRUNC,
                                ATOMIC_FILE_DEFAULT_MODE, &file->fd);
        if (e != ERR_OK || !io_fs__is_real(file->fs))
            return e;
        (void)flock(file->fd, LOCK_EX); /* a file system without locks gets no deletions either */
        if (fstat(file->fd, &status) != 0 || status.st_nlink != 0)
            return ERR_OK;
        close(file->fd); /* another process deleted the file before we had locked it */
    }
}

enum err atomic_file_open(struct atomic_file *file) {
    static enum err (*const create[])(struct atomic_file *file) = {
        [ATOMIC_FILE_PLAIN] = create_plain,
        [ATOMIC_FILE_KEEP_MODE] = create_with_old_mode,
        [ATOMIC_FILE_KEEP_OWNER] = create_with_old_owner,
        [ATOMIC_FILE_LOCKED] = create_locked,
    };
    must(!file->is_open);
    enum err e = create[file->kind](file);
    file->is_open = e == ERR_OK;
    file->is_synced = file->is_renamed = false;
    if (!file->is_open)
        file->fd = -1;
    return e;
}

/* ---- completing it ---- */

enum err atomic_file_sync(struct atomic_file *file) {
    must(file->is_open);
    if (!file->is_synced) /* I2 */
        file->sync_result = io_fs_fsync(file->fs, file->fd);
    file->is_synced = true;
    return file->sync_result;
}

enum err atomic_file_sync_parent(struct io_fs *fs, const char *path) {
    char dir[PATH_MAX];
    put_directory_of(path, dir);
    return io_fs_sync_dir(fs, dir);
}

enum err atomic_file_commit(struct atomic_file *file) {
    must(!file->is_renamed);
    enum err e = atomic_file_sync(file);
    if (e == ERR_OK) /* I1 */
        e = io_fs_rename(file->fs, file->temporary, file->path);
    file->is_renamed = e == ERR_OK;
    return file->is_renamed ? atomic_file_sync_parent(file->fs, file->path) : e;
}

void atomic_file_close(struct atomic_file *file) {
    if (!file->is_open)
        return;
    if (!file->is_renamed)
        (void)!io_fs_unlink(file->fs, file->temporary); /* I3 */
    (void)io_fs_close(file->fs, file->fd);              /* the fsync has reported any write error */
    file->is_open = false;
    file->fd = -1;
}

enum err atomic_file_replace(struct atomic_file *file, struct bytes contents) {
    enum err e = atomic_file_open(file);
    if (e == ERR_OK)
        e = io_fs_write(file->fs, file->fd, contents, 0);
    if (e == ERR_OK)
        e = atomic_file_commit(file);
    atomic_file_close(file);
    return e;
}
