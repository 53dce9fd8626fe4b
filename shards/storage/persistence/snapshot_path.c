/* snapshot_path.c: names the temporary file of a snapshot, and protects a snapshot that another server wrote.
 *
 * The temporary name has a random ID instead of the process ID, because containers that share a directory can have the
 * same process ID. That ID is the start of the run ID. */
#include "shards/storage/persistence/snapshot_path.h"

#include "core/config/config.h"
#include "core/config/sections/process.h"
#include "core/config/sections/snapshots.h"
#include "core/io/atomic_file.h"
#include "core/io/io_system.h"
#include "core/os/runtime_file.h"
#include "core/os/workdir.h"
#include "shards/runtime/server.h"
#include "shards/storage/persistence/dir_watch.h"

#include <stdio.h>
#include <string.h>

enum { KEPT_SNAPSHOTS_MAX = 16 }; /* two servers that share dbfilename must not fill the disk */

void snapshot_path_init(struct snapshot_path *p, const struct server *server, const struct config *config) {
    p->server = server;
    p->is_in_new_dir = false;
    snprintf(p->dir, sizeof p->dir, "%s", config_process(config)->dir);
    snprintf(p->name, sizeof p->name, "%s", config_snapshots(config)->dbfilename);
}

enum err snapshot_path_open(struct snapshot_path *p, const char *id, struct atomic_file *file_out) {
    char dir[PATH_MAX];
    *file_out = (struct atomic_file){.fs = p->server->fs,
                                     .path = p->path,
                                     .temporary = p->temporary,
                                     .kind = ATOMIC_FILE_LOCKED,
                                     .fd = -1};
    enum err e = workdir_resolve(p->server->fs, p->dir, dir);
    memcpy(p->dir, dir, sizeof dir);
    p->is_in_new_dir = workdir_check(p->server->fs, dir) == WORKDIR_OTHER ||
                       atomic_load(&p->server->dir_watch->has_ever_entered);
    snprintf(p->path, sizeof p->path, "%s/%s", p->dir, p->name);
    snprintf(p->temporary, sizeof p->temporary, "%s/%s.%.*s.tmp", p->dir, p->name, ATOMIC_FILE_ID_CHARS, id);
    return e != ERR_OK ? e : atomic_file_open(file_out);
}

void snapshot_path_note_initial(struct server *server) {
    struct dir_watch *watch = server->dir_watch;
    const char *name = config_snapshots(server->config)->dbfilename;
    char dir[PATH_MAX];
    (void)!io_fs_lstat(server->fs, name, &watch->last_snapshot); /* all zeros without a file */
    watch->home_snapshot = watch->last_snapshot;
    if (workdir_resolve(server->fs, config_process(server->config)->dir, dir) == ERR_OK)
        snprintf(watch->home_path, sizeof watch->home_path, "%s/%s", dir, name);
}

bool snapshot_path_is_latest(const struct server *server, const char *path) {
    struct stat found;
    return io_fs_lstat(server->fs, path, &found) == ERR_OK &&
           runtime_file_is_same(&found, &server->dir_watch->last_snapshot);
}

bool snapshot_path_is_foreign(const struct snapshot_path *p) {
    struct stat found;
    return io_fs_lstat(p->server->fs, p->path, &found) == ERR_OK && !S_ISDIR(found.st_mode) &&
           !runtime_file_is_same(&found, &p->server->dir_watch->last_snapshot) &&
           !runtime_file_is_same(&found, &p->server->dir_watch->home_snapshot);
}

enum err snapshot_path_keep_foreign(const struct snapshot_path *p, int fd) {
    struct dir_watch *watch = p->server->dir_watch;
    struct io_fs *fs = p->server->fs;
    char kept[sizeof p->path + 32];
    enum err e;
    if (p->is_in_new_dir && watch->kept_snapshots < KEPT_SNAPSHOTS_MAX && snapshot_path_is_foreign(p)) {
        snprintf(kept, sizeof kept, "%s.replaced-%lld", p->path, (long long)io_clock_ms(CLOCK_REALTIME));
        if (io_fs_link(fs, p->path, kept) != ERR_OK && (e = io_fs_rename(fs, p->path, kept)) != ERR_OK)
            return e;
        watch->kept_snapshots++;
        logger_log(&p->server->logger, LOGLEVEL_WARNING,
                   "The directory was replaced, and the snapshot that came with it is kept as %s. To load "
                   "it, rename it "
                   "to %s while the server is stopped.",
                   kept, p->name);
    }
    if ((e = io_fs_fstat(fs, fd, &watch->last_snapshot)) != ERR_OK)
        return e;
    if (strcmp(p->path, watch->home_path) == 0)
        watch->home_snapshot = watch->last_snapshot;
    return ERR_OK;
}
