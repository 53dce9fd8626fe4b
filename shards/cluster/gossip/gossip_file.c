/* gossip_file.c: locks nodes.conf. Saving replaces that file, which would lose a lock on it. So the lock is on another
 * file, such as nodes.conf.lock. */
#include "shards/cluster/gossip/gossip_file.h"

#include "core/base/err.h"
#include "core/os/workdir.h"

#include <fcntl.h>
#include <limits.h>

/* Locks the file `lock_path` and releases the previous lock. After an error the previous lock stays; ERR_EXISTS
 * means that another node has the new one. */
static enum err move_lock(struct gossip_file *file, const char *lock_path) {
    if (file->lock_fd >= 0 && io_fs_check_name(file->fs, lock_path, file->lock_fd) == ERR_OK)
        return ERR_OK;
    int fd;
    enum err error = io_fs_open(file->fs, lock_path, O_WRONLY | O_CREAT, 0644, &fd);
    if (error != ERR_OK)
        return error;
    error = io_fs_lock(file->fs, fd);
    int unused = error == ERR_OK ? file->lock_fd : fd;
    if (error == ERR_OK)
        file->lock_fd = fd;
    if (unused >= 0)
        io_fs_close(file->fs, unused);
    return error;
}

enum gossip_file_place gossip_file_lock(struct gossip_file *file, const char *dir, const char *name,
                                        struct buf *error_out) {
    char resolved[PATH_MAX];
    struct buf path = {0}, lock_path = {0};
    enum err e = ERR_OK;
    if (name[0] != '/') {
        e = workdir_resolve(file->fs, dir, resolved);
        buf_printf(&path, "%s/", resolved);
    }
    buf_printf(&path, "%s%c", name, '\0');
    buf_printf(&lock_path, "%s.lock%c", path.ptr, '\0');
    enum err error = e == ERR_OK ? move_lock(file, lock_path.ptr) : e;
    bool is_taken =
        (error == ERR_EXISTS || e == ERR_PERM) && bytes_equal(buf_bytes(&path), buf_bytes(&file->path));
    if (error == ERR_OK) {
        file->path.len = 0;
        buf_put_bytes(&file->path, buf_bytes(&path));
    } else if (error == ERR_EXISTS) {
        buf_printf(error_out, "%s is used by another node; give each node its own cluster-config-file",
                   path.ptr);
    } else {
        buf_printf(error_out, "Cannot lock %s: %s", lock_path.ptr, err_explain(error));
    }
    buf_deinit(&path);
    buf_deinit(&lock_path);
    return error == ERR_OK ? GOSSIP_FILE_LOCKED : is_taken ? GOSSIP_FILE_TAKEN : GOSSIP_FILE_UNCHANGED;
}

void gossip_file_deinit(struct gossip_file *file) {
    if (file->lock_fd >= 0)
        io_fs_close(file->fs, file->lock_fd);
    buf_deinit(&file->path);
}
