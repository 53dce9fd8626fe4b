/* workdir.c: compares directories by device and inode. The inode of the working directory cannot be reused, even after
 * it is deleted, because the process still refers to it. */
#include "core/os/workdir.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* True if a user without rights to the data may have made a part of the path, as anyone can in /tmp. */
static bool is_planted(const char *dir, uid_t old_owner) {
    char prefix[PATH_MAX];
    struct stat parent, part;
    if (stat("/", &parent) != 0)
        return true;
    for (const char *end = dir; *end != '\0';) {
        end = strchrnul(end + 1, '/');
        snprintf(prefix, sizeof prefix, "%.*s", (int)(end - dir), dir);
        if (lstat(prefix, &part) != 0)
            return true;
        uid_t owner = part.st_uid;
        bool is_trusted = owner == 0 || owner == geteuid() || owner == old_owner || owner == parent.st_uid;
        if (((parent.st_mode & S_IWOTH) && !is_trusted) || stat(prefix, &parent) != 0)
            return true;
    }
    return false;
}

enum workdir_state workdir_check(const char *dir) {
    struct stat named, current = {0};
    if (stat(dir, &named) != 0 || !S_ISDIR(named.st_mode))
        return WORKDIR_MISSING;
    if (stat(".", &current) == 0 && named.st_dev == current.st_dev && named.st_ino == current.st_ino)
        return WORKDIR_SAME;
    return is_planted(dir, current.st_uid) ? WORKDIR_FOREIGN : WORKDIR_OTHER;
}

enum err workdir_resolve(const char *dir, char *path_out) {
    enum workdir_state state = workdir_check(dir);
    bool is_named = state == WORKDIR_SAME || state == WORKDIR_OTHER;
    if (!is_named && getcwd(path_out, PATH_MAX) != NULL)
        return ERR_OK;
    snprintf(path_out, PATH_MAX, "%s", dir);
    return is_named ? ERR_OK : state == WORKDIR_FOREIGN ? ERR_PERM : ERR_NOTFOUND;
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
