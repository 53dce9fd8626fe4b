/* recovery_copy.c: loads a copy of the live files during which a rewrite has begun (persist/aof/aof_copy.h), if
 * aof-load-truncated allows it. */
#include "core/base/mem.h"
#include "persist/aof/aof_copy.h"
#include "persist/aof/aof_dropped.h"
#include "persist/aof/aof_files.h"
#include "shards/runtime/server.h"
#include "shards/storage/recovery/recovery_internal.h"

#include <fcntl.h>

static bool was_copied_while_open(const struct recovery *r) {
    struct segment_scan *scans = mem_alloc(r->segment_count * sizeof *scans);
    for (unsigned k = 0; k < r->segment_count; k++)
        scans[k] = r->segments[k].scan;
    bool was_open = aof_copy_was_open(&r->location, r->generation, scans);
    mem_free(scans);
    return was_open;
}

void recovery__reopen_copied(struct recovery *r) {
    size_t count = r->generations_done + 1;
    if (count == r->manifest.count || !was_copied_while_open(r))
        return;
    logger_log(&r->server->logger, LOGLEVEL_WARNING,
               "%s: a rewrite has begun while these files were copied. Loading the AOF as it was before "
               "that, because "
               "aof-load-truncated is yes",
               r->location.dir);
    for (unsigned k = 0; k < r->segment_count; k++)
        r->generation->segments[k].is_closed = false;
    r->later = manifest_split(&r->manifest, count);
}

/* Copies the segment, if it exists, to a .dropped file. */
static enum err keep_segment(struct io_fs *fs, const char *path) {
    char kept[MANIFEST_PATH_MAX];
    struct aof_dropped_copy copy = {.fs = fs};
    enum err e = io_fs_open(fs, path, O_RDONLY, 0, &copy.from_fd);
    if (e != ERR_OK)
        return e == ERR_NOTFOUND ? ERR_OK : e;
    e = io_fs_size(fs, copy.from_fd, &copy.bytes);
    if (e == ERR_OK)
        e = aof_dropped_keep(copy, path, ".dropped", kept);
    io_fs_close(fs, copy.from_fd);
    return e;
}

static enum err keep_segments(const struct manifest_location *location, const struct manifest_generation *g) {
    char path[MANIFEST_PATH_MAX];
    enum err e = ERR_OK;
    for (unsigned k = 0; k < g->shard_count && e == ERR_OK; k++) {
        manifest_segment_path(location, g, k, path);
        e = keep_segment(location->fs, path);
    }
    return e;
}

void recovery__unlist_later(struct recovery *r) {
    if (r->later.count == 0 || r->is_read_only)
        return;
    enum err e = ERR_OK;
    for (size_t i = 0; i < r->later.count && e == ERR_OK; i++)
        e = keep_segments(&r->location, &r->later.generations[i]);
    if (e == ERR_OK)
        e = manifest_write(&r->location, &r->manifest);
    for (size_t i = 0; i < r->later.count && e == ERR_OK; i++)
        aof_files_remove_segments(&r->location, &r->later.generations[i]);
    if (e != ERR_OK)
        recovery__fail(r, r->location.dir, err_explain(e));
}
