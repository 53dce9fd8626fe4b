/* workdir.c: compares directories by device and inode. The inode of the working directory cannot be reused, even after
 * it is deleted, because the process still refers to it. */
#include "core/os/workdir.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* True if a user without rights to the data may have made a part of the path, as anyone can in /tmp. */
static bool is_planted(struct io_fs *fs, const char *dir, uid_t old_owner) {
    char prefix[PATH_MAX];
    struct stat parent, part;
    if (io_fs_stat(fs, "/", &parent) != ERR_OK)
        return true;
    for (const char *end = dir; *end != '\0';) {
        end = strchrnul(end + 1, '/');
        snprintf(prefix, sizeof prefix, "%.*s", (int)(end - dir), dir);
        if (io_fs_lstat(fs, prefix, &part) != ERR_OK)
            return true;
        uid_t owner = part.st_uid;
        bool is_trusted = owner == 0 || owner == geteuid() || owner == old_owner || owner == parent.st_uid;
        if (((parent.st_mode & S_IWOTH) && !is_trusted) || io_fs_stat(fs, prefix, &parent) != ERR_OK)
            return true;
    }
    return false;
}

enum workdir_state workdir_check(struct io_fs *fs, const char *dir) {
    struct stat named, current = {0};
    if (io_fs_stat(fs, dir, &named) != ERR_OK || !S_ISDIR(named.st_mode))
        return WORKDIR_MISSING;
    if (io_fs_stat(fs, ".", &current) == ERR_OK && named.st_dev == current.st_dev &&
        named.st_ino == current.st_ino)
        return WORKDIR_SAME;
    return is_planted(fs, dir, current.st_uid) ? WORKDIR_FOREIGN : WORKDIR_OTHER;
}

enum err workdir_resolve(struct io_fs *fs, const char *dir, char *path_out) {
    enum workdir_state state = workdir_check(fs, dir);
    bool is_named = state == WORKDIR_SAME || state == WORKDIR_OTHER;
    if (!is_named && io_fs_realpath(fs, ".", path_out) == ERR_OK)
        return ERR_OK;
    snprintf(path_out, PATH_MAX, "%s", dir);
    return is_named ? ERR_OK : state == WORKDIR_FOREIGN ? ERR_PERM : ERR_NOTFOUND;
}

enum err workdir_check_writable(struct io_fs *fs, const char *path) {
    char inside[PATH_MAX];
    snprintf(inside, sizeof inside, "%s/.", path);
    return io_fs_access(fs, inside, R_OK | W_OK | X_OK); /* fsync needs R_OK */
}

enum err workdir_check_replaceable(struct io_fs *fs, const char *name) {
    struct stat file;
    enum err e = workdir_check_writable(fs, ".");
    if (e != ERR_OK || io_fs_lstat(fs, name, &file) != ERR_OK)
        return e;
    if (S_ISDIR(file.st_mode))
        return ERR_IS_DIRECTORY;
    return !S_ISLNK(file.st_mode) && io_fs_is_mount_point(fs, name) ? ERR_BUSY : ERR_OK;
}
