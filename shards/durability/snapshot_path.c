/* snapshot_path.c: names the temporary file by a random ID, because containers can share a process ID. */
#include "shards/durability/snapshot_path.h"

#include "core/config/config.h"
#include "core/io/io.h"
#include "core/os/workdir.h"

#include <stdio.h>

void snapshot_path_init(struct snapshot_path *p, struct io_fs *fs, const struct config *config) {
    snprintf(p->dir, sizeof p->dir, "%s", fs == io_fs_real() ? config->dir : ".");
    snprintf(p->name, sizeof p->name, "%s", config->dbfilename);
}

enum err snapshot_path_open(struct snapshot_path *p, struct io_fs *fs, const char *id, int *fd_out) {
    char dir[PATH_MAX];
    if (fs == io_fs_real()) {
        workdir_resolve(p->dir, dir);
        memcpy(p->dir, dir, sizeof dir);
    }
    snprintf(p->path, sizeof p->path, "%s/%s", p->dir, p->name);
    snprintf(p->temporary, sizeof p->temporary, "%s/%s.%.*s.tmp", p->dir, p->name, IO_FS_TEMPORARY_ID_CHARS,
             id);
    return io_fs_open_temporary(fs, p->path, p->temporary, fd_out);
}
