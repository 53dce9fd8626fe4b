/* aof_copy.c: the same files could be a damaged AOF. So they must be a copy (tail_table.h), and the next generation
 * must have no file at all, or the unfinished base of a rewrite. */
#include "persist/aof/aof_copy.h"

#include "persist/aof/aof_files.h"
#include "persist/aof/tail_table.h"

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

bool aof_copy_was_open(const struct manifest_location *location, const struct manifest_generation *g,
                       const struct segment_scan *scans) {
    bool is_short = false;
    for (unsigned k = 0; k < g->shard_count; k++) {
        if (scans[k].rest == SEGMENT_REST_GARBLED)
            return false;
        is_short |= scans[k].seq < g->segments[k].end_frames;
    }
    struct tail_table_journal table;
    if (tail_table_read_journal(location, g, &table) != ERR_OK || !table.is_copy)
        return false;
    return !has_any_file(location, g + 1) || (is_short && has_unfinished_base(location, g + 1));
}
