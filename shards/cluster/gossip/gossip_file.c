/* gossip_file.c: locks nodes.conf. Saving replaces that file, which would lose a lock on it. So the lock is on another
 * file, such as nodes.conf.lock. */
#include "shards/cluster/gossip/gossip_file.h"

#include "core/base/err.h"
#include "core/os/workdir.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

static bool is_same_file(int fd, const char *path) {
    struct stat held, named;
    return fstat(fd, &held) == 0 && stat(path, &named) == 0 && held.st_dev == named.st_dev &&
           held.st_ino == named.st_ino;
}

/* Locks the file `lock_path` and releases the previous lock. Returns 0, or an errno value if the previous lock
 * stays. */
static int move_lock(struct gossip_file *file, const char *lock_path) {
    if (file->lock_fd >= 0 && is_same_file(file->lock_fd, lock_path))
        return 0;
    int fd = open(lock_path, O_WRONLY | O_CREAT | O_CLOEXEC, 0644);
    if (fd < 0)
        return errno;
    int error = flock(fd, LOCK_EX | LOCK_NB) == 0 ? 0 : errno;
    int unused = error == 0 ? file->lock_fd : fd;
    if (error == 0)
        file->lock_fd = fd;
    if (unused >= 0)
        close(unused);
    return error;
}

enum gossip_file_place gossip_file_lock(struct gossip_file *file, const char *dir, const char *name,
                                        struct buf *error_out) {
    char resolved[PATH_MAX];
    struct buf path = {0}, lock_path = {0};
    enum err e = ERR_OK;
    if (name[0] != '/') {
        e = workdir_resolve(dir, resolved);
        buf_printf(&path, "%s/", resolved);
    }
    buf_printf(&path, "%s%c", name, '\0');
    buf_printf(&lock_path, "%s.lock%c", path.ptr, '\0');
    int error = e == ERR_OK ? move_lock(file, lock_path.ptr) : e == ERR_PERM ? EPERM : ENOENT;
    bool is_taken =
        (error == EWOULDBLOCK || e == ERR_PERM) && bytes_equal(buf_bytes(&path), buf_bytes(&file->path));
    if (error == 0) {
        file->path.len = 0;
        buf_put_bytes(&file->path, buf_bytes(&path));
    } else if (error == EWOULDBLOCK) {
        buf_printf(error_out, "%s is used by another node; give each node its own cluster-config-file",
                   path.ptr);
    } else {
        buf_printf(error_out, "Cannot lock %s: %s", lock_path.ptr, err_explain_errno(error));
    }
    buf_deinit(&path);
    buf_deinit(&lock_path);
    return error == 0 ? GOSSIP_FILE_LOCKED : is_taken ? GOSSIP_FILE_TAKEN : GOSSIP_FILE_UNCHANGED;
}

void gossip_file_deinit(struct gossip_file *file) {
    if (file->lock_fd >= 0)
        close(file->lock_fd);
    buf_deinit(&file->path);
}
