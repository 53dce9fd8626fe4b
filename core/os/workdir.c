/* workdir.c: directories are compared by device and inode, which the working directory keeps from being reused. */
#include "core/os/workdir.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdbool.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

void workdir_resolve(const char *dir, char *path_out) {
    struct stat named;
    bool is_named = stat(dir, &named) == 0 && S_ISDIR(named.st_mode);
    if (is_named || getcwd(path_out, PATH_MAX) == NULL)
        snprintf(path_out, PATH_MAX, "%s", dir);
}

int workdir_open_if_other(const char *dir) {
    struct stat named, current;
    if (stat(dir, &named) != 0 ||
        (stat(".", &current) == 0 && named.st_dev == current.st_dev && named.st_ino == current.st_ino))
        return -1;
    return open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
}

enum err workdir_check_writable(const char *path) {
    char inside[PATH_MAX];
    snprintf(inside, sizeof inside, "%s/.", path);
    return access(inside, R_OK | W_OK | X_OK) == 0 ? ERR_OK : err_from_errno(errno); /* fsync needs R_OK */
}

enum err workdir_check_replaceable(const char *name) {
    struct statx file;
    enum err e = workdir_check_writable(".");
    if (e != ERR_OK || statx(AT_FDCWD, name, AT_SYMLINK_NOFOLLOW, STATX_TYPE, &file) != 0)
        return e;
    if (S_ISDIR(file.stx_mode))
        return ERR_IS_DIRECTORY;
    return file.stx_attributes & STATX_ATTR_MOUNT_ROOT ? ERR_BUSY : ERR_OK;
}
