/* aof_files.c: making files so that a crash at any step leaves a start that works or refuses.
 *
 * Segments are written and synced before the manifest names them. A crash in between leaves segments that no manifest
 * names and that hold nothing but their header: those are removed by the next attempt. Anything else without a manifest
 * may be somebody's data (an incomplete backup, a log of Redis), and beginning an empty log beside it would, sooner or
 * later, overwrite it. */
#include "persist/aof/aof_files.h"

#include "persist/aof/segment.h"
#include "persist/aof/tail_table.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/random.h>
#include <unistd.h>

#define BASE_TEMPORARY    ".base.rdb.tmp"
#define SEGMENT_TEMPORARY ".seg.tmp"

struct files_search {
    const struct manifest_location *place;
    char found[256]; /* a name that may hold data; "" */
};

static bool files_is_empty_segment(const struct manifest_location *place, const char *path) {
    int fd;
    char head[SEGMENT_HEADER_MAX];
    size_t got = 0, line_bytes = 0;
    uint64_t size = 0;
    struct segment_header header;
    if (io_fs_open(place->fs, path, O_RDONLY, 0, &fd) != ERR_OK)
        return false;
    bool ok = io_fs_size(place->fs, fd, &size) == ERR_OK &&
              io_fs_read(place->fs, fd, head, sizeof head, 0, &got) == ERR_OK;
    io_fs_close(place->fs, fd);
    return ok && (size == 0 ||
                  (segment_parse_header(bytes_of(head, got), &header, &line_bytes) && line_bytes == size));
}

static void files_on_name(void *ctx, const char *name) {
    struct files_search *search = ctx;
    const struct manifest_location *place = search->place;
    char path[MANIFEST_PATH_MAX];
    size_t prefix = strlen(place->name);
    if (search->found[0] || strncmp(name, place->name, prefix) != 0 ||
        strstr(name + prefix, TAIL_TABLE_SUFFIX))
        return;
    snprintf(path, sizeof path, "%s/%s", place->dir, name);
    size_t len = strlen(name);
    bool is_segment = len > 4 && strcmp(name + len - 4, ".seg") == 0;
    const char *base = strstr(name, BASE_TEMPORARY);
    bool is_unnamed = len > strlen(SEGMENT_TEMPORARY) &&
                      strcmp(name + len - strlen(SEGMENT_TEMPORARY), SEGMENT_TEMPORARY) == 0;
    bool is_temporary =
        strcmp(name + prefix, ".manifest.tmp") == 0 || (base && !base[strlen(BASE_TEMPORARY)]) || is_unnamed;
    if (is_temporary || (is_segment && files_is_empty_segment(place, path))) {
        if (io_fs_unlink(place->fs, path) == ERR_OK)
            return;
    }
    snprintf(search->found, sizeof search->found, "%s", name);
}

enum err aof_files_lock(const struct manifest_location *place, int *lock_out, char *why, size_t why_size) {
    *lock_out = -1;
    enum err e = io_fs_mkdir(place->fs, place->dir);
    if (e == ERR_OK)
        e = io_fs_sync_dir(place->fs, ".");
    if (e != ERR_OK && e != ERR_EXISTS) {
        snprintf(why, why_size, "cannot make the directory: %s", err_text(e));
        return e;
    }
    return aof_files_lock_existing(place, lock_out, why, why_size);
}

enum err aof_files_lock_existing(const struct manifest_location *place, int *lock_out, char *why,
                                 size_t why_size) {
    enum err e;
    *lock_out = -1;
    if (place->fs != io_fs_real())
        return ERR_OK;
    *lock_out = open(place->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (*lock_out >= 0 && flock(*lock_out, LOCK_EX | LOCK_NB) == 0)
        return ERR_OK;
    e = err_from_errno(errno);
    if (*lock_out >= 0)
        close(*lock_out);
    *lock_out = -1;
    snprintf(why, why_size, "%s",
             e == ERR_AGAIN ? "another server is using these files" : "the directory cannot be locked");
    return e;
}

enum err aof_files_check(const struct manifest_location *place, char *why, size_t why_size) {
    struct files_search search = {place, ""};
    enum err e = io_fs_list(place->fs, place->dir, files_on_name, &search);
    if (e != ERR_OK) {
        snprintf(why, why_size, "cannot read the directory: %s", err_text(e));
        return e;
    }
    if (!search.found[0])
        return ERR_OK;
    snprintf(why, why_size,
             "%s is there, but %s.manifest, which would say what it is, is missing: restore it, or move "
             "the files "
             "away to start with no data",
             search.found, place->name);
    return ERR_EXISTS;
}

void aof_files_base_paths(const struct manifest_location *place, uint64_t number, char *path_out,
                          char *temporary_out) {
    manifest_base_path(place, number, path_out);
    snprintf(temporary_out, MANIFEST_PATH_MAX, "%s/%s.%llu%s", place->dir, place->name,
             (unsigned long long)number, BASE_TEMPORARY);
}

enum err aof_files_publish_base(const struct manifest_location *place, uint64_t number) {
    char path[MANIFEST_PATH_MAX], temporary[MANIFEST_PATH_MAX];
    int fd;
    aof_files_base_paths(place, number, path, temporary);
    enum err e = io_fs_open(place->fs, path, O_RDONLY, 0, &fd);
    if (e == ERR_OK)
        io_fs_close(place->fs, fd);
    if (e != ERR_NOTFOUND)
        return e;
    e = io_fs_rename(place->fs, temporary, path);
    return e == ERR_OK ? io_fs_sync_dir(place->fs, place->dir) : e;
}

static enum err files_write_segment(const struct manifest_location *place,
                                    const struct manifest_generation *g, unsigned shard) {
    char path[MANIFEST_PATH_MAX];
    struct segment_header header = {g->segments[shard].id, g->number, shard, g->shard_count};
    struct buf text;
    int fd;
    manifest_segment_path(place, g, shard, path);
    enum err e = io_fs_open(place->fs, path, O_RDWR | O_CREAT | O_TRUNC, 0644, &fd);
    if (e != ERR_OK)
        return e;
    buf_init(&text);
    segment_put_header(&text, &header);
    e = io_fs_write(place->fs, fd, buf_bytes(&text), 0);
    if (e == ERR_OK)
        e = io_fs_fsync(place->fs, fd);
    io_fs_close(place->fs, fd);
    buf_deinit(&text);
    return e;
}

/* A file of the new generation that holds data cannot be ours: no manifest has named it. */
static bool files_is_taken(const struct manifest_location *place, const struct manifest_generation *g,
                           unsigned shard) {
    char path[MANIFEST_PATH_MAX];
    int fd;
    manifest_segment_path(place, g, shard, path);
    if (io_fs_open(place->fs, path, O_RDONLY, 0, &fd) != ERR_OK)
        return false;
    io_fs_close(place->fs, fd);
    return !files_is_empty_segment(place, path);
}

enum err aof_files_create(const struct manifest_location *place, struct manifest *manifest,
                          unsigned shard_count, char *why, size_t why_size) {
    uint64_t ids[SHARDS_MAX];
    if (getrandom(ids, shard_count * sizeof *ids, 0) != (ssize_t)(shard_count * sizeof *ids)) {
        snprintf(why, why_size, "the system gives no random numbers");
        return ERR_IO;
    }
    const struct manifest_generation *g = manifest_add(manifest, shard_count, ids);
    enum err e = ERR_OK;
    for (unsigned k = 0; k < shard_count && e == ERR_OK; k++) {
        if (files_is_taken(place, g, k)) {
            snprintf(why, why_size,
                     "a segment of generation %llu is there, but the manifest does not name it: move it away",
                     (unsigned long long)g->number);
            return ERR_EXISTS;
        }
        e = files_write_segment(place, g, k);
    }
    if (e == ERR_OK)
        e = io_fs_sync_dir(place->fs, place->dir);
    if (e != ERR_OK)
        snprintf(why, why_size, "cannot write the files of a new generation: %s", err_text(e));
    return e;
}

enum err aof_files_add(const struct manifest_location *place, struct manifest *manifest, unsigned shard_count,
                       char *why, size_t why_size) {
    enum err e = aof_files_create(place, manifest, shard_count, why, why_size);
    if (e != ERR_OK)
        return e;
    e = manifest_write(place, manifest);
    if (e != ERR_OK)
        snprintf(why, why_size, "cannot write the manifest: %s", err_text(e));
    return e;
}

static bool files_exist(const struct manifest_location *place, const char *path) {
    int fd;
    enum err e = io_fs_open(place->fs, path, O_RDONLY, 0, &fd);
    if (e == ERR_OK)
        io_fs_close(place->fs, fd);
    return e != ERR_NOTFOUND;
}

enum err aof_files_hide_segments(const struct manifest_location *place, const struct manifest_generation *g) {
    char path[MANIFEST_PATH_MAX], hidden[MANIFEST_PATH_MAX + 8];
    enum err e = ERR_OK;
    for (unsigned k = 0; k < g->shard_count && e == ERR_OK; k++) {
        manifest_segment_path(place, g, k, path);
        snprintf(hidden, sizeof hidden, "%s.tmp", path);
        e = io_fs_rename(place->fs, path, hidden);
    }
    return e;
}

enum err aof_files_publish_segments(const struct manifest_location *place,
                                    const struct manifest_generation *g) {
    char path[MANIFEST_PATH_MAX], hidden[MANIFEST_PATH_MAX + 8];
    enum err e = ERR_OK;
    bool is_changed = false;
    for (unsigned k = 0; k < g->shard_count && e == ERR_OK; k++) {
        manifest_segment_path(place, g, k, path);
        snprintf(hidden, sizeof hidden, "%s.tmp", path);
        if (files_exist(place, path) || !files_exist(place, hidden))
            continue;
        e = io_fs_rename(place->fs, hidden, path);
        is_changed = true;
    }
    return e == ERR_OK && is_changed ? io_fs_sync_dir(place->fs, place->dir) : e;
}

void aof_files_remove_segments(const struct manifest_location *place, const struct manifest_generation *g) {
    char path[MANIFEST_PATH_MAX], hidden[MANIFEST_PATH_MAX + 8];
    for (unsigned k = 0; k < g->shard_count; k++) {
        manifest_segment_path(place, g, k, path);
        snprintf(hidden, sizeof hidden, "%s.tmp", path);
        enum err e = io_fs_unlink(place->fs, hidden);
        if (e == ERR_NOTFOUND)
            e = io_fs_unlink(place->fs, path);
        (void)e; /* the next rewrite that succeeds tries again */
    }
    tail_table_path(place, g, path);
    enum err e = io_fs_unlink(place->fs, path);
    (void)e;
}

/* The generation that a file of ours belongs to, or 0. */
static uint64_t files_generation(const struct manifest_location *place, const char *name) {
    size_t prefix = strlen(place->name);
    unsigned long long number = 0;
    unsigned shard, count;
    int end = 0;
    if (strncmp(name, place->name, prefix) != 0 || name[prefix] != '.')
        return 0;
    const char *rest = name + prefix + 1;
    bool is_ours = sscanf(rest, "%llu.%u-of-%u.seg%n", &number, &shard, &count, &end) == 3 && end > 0;
    if (!is_ours)
        is_ours = sscanf(rest, "%llu.base.rdb%n", &number, &end) == 1 && end > 0;
    if (!is_ours)
        is_ours = sscanf(rest, "%llu" TAIL_TABLE_SUFFIX "%n", &number, &end) == 1 && end > 0;
    return is_ours && (rest[end] == '\0' || strcmp(rest + end, ".tmp") == 0) ? number : 0;
}

struct files_old {
    const struct manifest_location *place;
    uint64_t first; /* the oldest generation that is needed */
    uint64_t highest;
};

static void files_on_old(void *ctx, const char *name) {
    struct files_old *old = ctx;
    char path[MANIFEST_PATH_MAX];
    uint64_t number = files_generation(old->place, name);
    if (number > old->highest)
        old->highest = number;
    if (number == 0 || number >= old->first)
        return;
    snprintf(path, sizeof path, "%s/%s", old->place->dir, name);
    enum err e = io_fs_unlink(old->place->fs, path);
    (void)e; /* the next rewrite tries again */
}

void aof_files_remove_old(const struct manifest_location *place, uint64_t first) {
    struct files_old old = {place, first, 0};
    enum err e = io_fs_list(place->fs, place->dir, files_on_old, &old);
    (void)e;
}

uint64_t aof_files_highest(const struct manifest_location *place) {
    struct files_old old = {place, 0, 0};
    enum err e = io_fs_list(place->fs, place->dir, files_on_old, &old);
    return e == ERR_OK ? old.highest : 0;
}
