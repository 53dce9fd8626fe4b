/* runtime_file.c: a replaced file has another inode, and one written in place has another modification time. */
#include "core/os/runtime_file.h"

#include "core/base/keyhash.h"
#include "core/io/io_fs.h"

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

bool runtime_file_is_same(const struct stat *a, const struct stat *b) {
    return a->st_dev == b->st_dev && a->st_ino == b->st_ino && a->st_mtim.tv_sec == b->st_mtim.tv_sec &&
           a->st_mtim.tv_nsec == b->st_mtim.tv_nsec;
}

uint64_t runtime_file_hash(struct io_fs *fs, uint64_t hash, const char *path) {
    struct stat s;
    if (io_fs_stat(fs, path, &s) != ERR_OK)
        return hash;
    uint64_t fields[] = {s.st_ino, (uint64_t)s.st_size, (uint64_t)s.st_mtim.tv_sec,
                         (uint64_t)s.st_mtim.tv_nsec};
    return keyhash_hash(bytes_of(fields, sizeof fields), hash);
}

void runtime_file_remove(const struct runtime_file *file) {
    struct stat now;
    if (file->path[0] != '\0' && stat(file->path, &now) == 0 && runtime_file_is_same(&now, &file->status))
        (void)unlink(file->path);
}
