/* recovery_copy.c: loads a copy of the live files during which a rewrite has begun.
 *
 * The rewrite closes generation 1 in the manifest, and adds generation 2. A program that reads the manifest after that
 * may have read a segment of generation 1 before its end, or listed the directory before generation 2 was there. Either
 * way the copying began while generation 1 was open, so it is cut like an open one, and is then the last.
 *
 * The same files could be a damaged AOF. So this applies only to a copy (tail_table.h), only with aof-load-truncated,
 * and only if the next generation has no file at all, or has the unfinished base of a rewrite. If the rewrite has also
 * ended during the copying, files are missing, and the start fails. */
#include "persist/aof/aof_dropped.h"
#include "persist/aof/aof_files.h"
#include "persist/aof/tail_table.h"
#include "shards/runtime/server.h"
#include "shards/storage/recovery/recovery_internal.h"

#include <fcntl.h>

static bool has_any_file(const struct manifest_location *location, const struct manifest_generation *g) {
    char path[MANIFEST_PATH_MAX];
    for (unsigned k = 0; k < g->shard_count; k++) {
        manifest_segment_path(location, g, k, path);
        if (io_fs_exists(location->fs, path))
            return true;
    }
    tail_table_path(location, g, path);
    return io_fs_exists(location->fs, path);
}

static bool has_unfinished_base(const struct manifest_location *location,
                                const struct manifest_generation *g) {
    char path[MANIFEST_PATH_MAX], temporary[MANIFEST_PATH_MAX];
    aof_files_base_paths(location, g->number, path, temporary);
    return io_fs_exists(location->fs, temporary);
}

/* True if the closed generation that has been scanned was still open when the copying began. */
static bool was_copied_while_open(const struct recovery *r) {
    const struct manifest_generation *next = r->generation + 1;
    bool is_short = false;
    for (unsigned k = 0; k < r->segment_count; k++) {
        const struct segment_scan *scan = &r->segments[k].scan;
        if (scan->rest == SEGMENT_REST_GARBLED)
            return false;
        is_short |= scan->seq < r->generation->segments[k].end_frames;
    }
    struct tail_table_journal table;
    if (tail_table_read_journal(&r->location, r->generation, &table) != ERR_OK || !table.is_copy)
        return false;
    return !has_any_file(&r->location, next) || (is_short && has_unfinished_base(&r->location, next));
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
