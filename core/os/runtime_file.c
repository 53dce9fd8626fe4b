/* runtime_file.c: a replaced file has another inode, and one written in place has another modification time. */
#include "core/os/runtime_file.h"

#include <stdbool.h>
#include <stdio.h>
#include <unistd.h>

void runtime_file_adopt(struct runtime_file *file, const char *path) {
    char dir[sizeof file->path] = "";
    bool is_known = (path[0] == '/' || getcwd(dir, sizeof dir) != NULL) &&
                    (size_t)snprintf(file->path, sizeof file->path, "%s/%s", dir, path) < sizeof file->path &&
                    stat(file->path, &file->status) == 0;
    if (!is_known ||
        !(S_ISREG(file->status.st_mode) || S_ISSOCK(file->status.st_mode))) /* such as /dev/null */
        file->path[0] = '\0';
}

void runtime_file_remove(const struct runtime_file *file) {
    const struct stat *then = &file->status;
    struct stat now;
    if (file->path[0] != '\0' && stat(file->path, &now) == 0 && now.st_dev == then->st_dev &&
        now.st_ino == then->st_ino && now.st_mtim.tv_sec == then->st_mtim.tv_sec &&
        now.st_mtim.tv_nsec == then->st_mtim.tv_nsec)
        (void)unlink(file->path);
}
