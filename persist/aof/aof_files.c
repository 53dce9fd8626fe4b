/* aof_files.c: creates AOF files so that, after a crash at any step, startup either succeeds or refuses to run.
 *
 * Segments are written and fsynced before the manifest lists them. A crash in between leaves unlisted segments with
 * only a header, which the next attempt removes. Any other file without a manifest may hold user data (an incomplete
 * backup, a Redis AOF) that a new, empty AOF would eventually overwrite. */
#include "persist/aof/aof_files.h"

#include "core/base/digest/crc64.h"
#include "core/base/min_max.h"
#include "core/io/io_fs.h"
#include "persist/aof/journal_file.h"
#include "persist/aof/segment.h"
#include "persist/aof/tail_table.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <sys/random.h>

#define BASE_TEMPORARY    ".base.rdb" AOF_FILES_HIDDEN
#define SEGMENT_TEMPORARY ".seg" AOF_FILES_HIDDEN

struct files_search {
    const struct manifest_location *location;
    char found[256]; /* a file that may hold data, or "" */
    bool may_delete;
};

static bool files_is_empty_segment(const struct manifest_location *location, const char *path) {
    int fd;
    char head[SEGMENT_HEADER_MAX];
    size_t got = 0, line_bytes = 0;
    uint64_t size = 0;
    struct segment_header header;
    if (io_fs_open(location->fs, path, O_RDONLY, 0, &fd) != ERR_OK)
        return false;
    bool ok = io_fs_size(location->fs, fd, &size) == ERR_OK &&
              io_fs_read(location->fs, fd, head, sizeof head, 0, &got) == ERR_OK;
    io_fs_close(location->fs, fd);
    return ok && (size == 0 ||
                  (segment_parse_header(bytes_of(head, got), &header, &line_bytes) && line_bytes == size));
}

/* Examines one entry of a directory without a manifest. Deletes a leftover that cannot hold data, and reports any other
 * file of this AOF name in search->found. */
static void files_on_name(void *ctx, const char *name) {
    struct files_search *search = ctx;
    const struct manifest_location *location = search->location;
    char path[MANIFEST_PATH_MAX];
    size_t prefix = strlen(location->name);
    if (search->found[0] || strncmp(name, location->name, prefix) != 0 ||
        (name[prefix] != '.' && name[prefix] != '\0') || strstr(name + prefix, TAIL_TABLE_SUFFIX) ||
        strstr(name + prefix, JOURNAL_FILE_SUFFIX))
        return;
    snprintf(path, sizeof path, "%s/%s", location->dir, name);
    size_t len = strlen(name);
    bool is_segment = len > 4 && strcmp(name + len - 4, ".seg") == 0;
    const char *base = strstr(name, BASE_TEMPORARY);
    bool is_unlisted = len > strlen(SEGMENT_TEMPORARY) &&
                       strcmp(name + len - strlen(SEGMENT_TEMPORARY), SEGMENT_TEMPORARY) == 0;
    bool is_temporary =
        strcmp(name + prefix, ".manifest.tmp") == 0 || (base && !base[strlen(BASE_TEMPORARY)]) || is_unlisted;
    if (is_temporary || (is_segment && files_is_empty_segment(location, path))) {
        if (!search->may_delete || io_fs_unlink(location->fs, path) == ERR_OK)
            return;
    }
    snprintf(search->found, sizeof search->found, "%s", name);
}

/* The locked byte of the directory is chosen by the AOF's name, so that AOFs with other names can share the directory.
 * Only the part of the name before the first dot counts, because the files of "a.aof.2" look like files of "a.aof". */
static uint64_t files_lock_offset(const struct manifest_location *location) {
    return crc64_feed(0, location->name, strcspn(location->name, ".")) >> 2;
}

bool aof_files_is_locked(const struct manifest_location *location) {
    int fd;
    if (io_fs_open(location->fs, location->dir, O_RDONLY | O_DIRECTORY, 0, &fd) != ERR_OK)
        return false;
    bool is_locked = io_fs_is_byte_locked(location->fs, fd, files_lock_offset(location));
    io_fs_close(location->fs, fd);
    return is_locked;
}

enum err aof_files_lock(const struct manifest_location *location, int *lock_out, char *why, size_t why_size) {
    char parent[MANIFEST_PATH_MAX];
    *lock_out = -1;
    snprintf(parent, sizeof parent, "%s", location->dir);
    enum err e = io_fs_mkdir(location->fs, location->dir);
    if (e == ERR_OK)
        e = io_fs_sync_dir(location->fs, dirname(parent));
    if (e != ERR_OK && e != ERR_EXISTS) {
        snprintf(why, why_size, "cannot create the directory: %s", err_explain(e));
        return e;
    }
    return aof_files_lock_existing(location, lock_out, why, why_size);
}

enum err aof_files_lock_existing(const struct manifest_location *location, int *lock_out, char *why,
                                 size_t why_size) {
    enum err e = io_fs_open(location->fs, location->dir, O_RDONLY | O_DIRECTORY, 0, lock_out);
    if (e == ERR_OK)
        e = io_fs_lock_byte(location->fs, *lock_out, files_lock_offset(location));
    if (e == ERR_OK)
        return ERR_OK;
    if (*lock_out >= 0)
        io_fs_close(location->fs, *lock_out);
    *lock_out = -1;
    if (e == ERR_AGAIN)
        snprintf(why, why_size,
                 "another server is using these files; stop it, or choose another dir or appenddirname");
    else
        snprintf(why, why_size, "the directory cannot be locked: %s", err_explain(e));
    return e;
}

enum err aof_files_check(const struct manifest_location *location, bool may_delete, char *why,
                         size_t why_size) {
    struct files_search search = {location, "", may_delete};
    enum err e = io_fs_list(location->fs, location->dir, files_on_name, &search);
    if (e != ERR_OK) {
        snprintf(why, why_size, "cannot read the directory: %s", err_explain(e));
        return e;
    }
    if (!search.found[0])
        return ERR_OK;
    snprintf(why, why_size,
             "%s exists, but %s.manifest is missing: restore it, or move "
             "the files "
             "away to start with no data",
             search.found, location->name);
    return ERR_EXISTS;
}

void aof_files_base_paths(const struct manifest_location *location, uint64_t number, char *path_out,
                          char *temporary_out) {
    manifest_base_path(location, number, path_out);
    snprintf(temporary_out, MANIFEST_PATH_MAX, "%s/%s.%llu%s", location->dir, location->name,
             (unsigned long long)number, BASE_TEMPORARY);
}

enum err aof_files_publish_base(const struct manifest_location *location, uint64_t number) {
    char path[MANIFEST_PATH_MAX], temporary[MANIFEST_PATH_MAX];
    int fd;
    aof_files_base_paths(location, number, path, temporary);
    enum err e = io_fs_open(location->fs, path, O_RDONLY, 0, &fd);
    if (e == ERR_OK)
        io_fs_close(location->fs, fd);
    if (e != ERR_NOTFOUND)
        return e;
    e = io_fs_rename(location->fs, temporary, path);
    return e == ERR_OK ? io_fs_sync_dir(location->fs, location->dir) : e;
}

static enum err files_write_segment(const struct manifest_location *location,
                                    const struct manifest_generation *g, unsigned shard) {
    char path[MANIFEST_PATH_MAX];
    struct segment_header header = {g->segments[shard].id, g->number, shard, g->shard_count, SEGMENT_VERSION};
    struct buf text;
    int fd;
    manifest_segment_path(location, g, shard, path);
    enum err e = io_fs_open(location->fs, path, O_RDWR | O_CREAT | O_TRUNC, 0644, &fd);
    if (e != ERR_OK)
        return e;
    buf_init(&text);
    segment_put_header(&text, &header);
    e = io_fs_write(location->fs, fd, buf_bytes(&text), 0);
    if (e == ERR_OK)
        e = io_fs_fsync(location->fs, fd);
    io_fs_close(location->fs, fd);
    buf_deinit(&text);
    return e;
}

/* The name must be durable before a manifest lists the journal. */
static enum err files_create_journal(const struct manifest_location *location,
                                     const struct manifest_generation *g) {
    char path[MANIFEST_PATH_MAX];
    int fd;
    journal_file_path(location, g, path);
    enum err e = io_fs_open(location->fs, path, O_RDWR | O_CREAT | O_NOFOLLOW, 0644, &fd);
    return e == ERR_OK ? io_fs_close(location->fs, fd) : e;
}

/* True if the segment's path holds data. No manifest has listed it, so this server did not write it. */
static bool files_is_taken(const struct manifest_location *location, const struct manifest_generation *g,
                           unsigned shard) {
    char path[MANIFEST_PATH_MAX];
    int fd;
    manifest_segment_path(location, g, shard, path);
    if (io_fs_open(location->fs, path, O_RDONLY, 0, &fd) != ERR_OK)
        return false;
    io_fs_close(location->fs, fd);
    return !files_is_empty_segment(location, path);
}

enum err aof_files_create(const struct manifest_location *location, struct manifest *manifest,
                          struct placement placement, char *why, size_t why_size) {
    unsigned shard_count = placement.shard_count;
    uint64_t ids[SHARDS_MAX];
    if (getrandom(ids, shard_count * sizeof *ids, 0) != (ssize_t)(shard_count * sizeof *ids)) {
        snprintf(why, why_size, "getrandom failed");
        return ERR_IO;
    }
    const struct manifest_generation *g = manifest_add(manifest, placement, ids);
    enum err e = ERR_OK;
    for (unsigned k = 0; k < shard_count && e == ERR_OK; k++) {
        if (files_is_taken(location, g, k)) {
            snprintf(why, why_size,
                     "a segment of generation %llu exists but is not in the manifest: move it away",
                     (unsigned long long)g->number);
            return ERR_EXISTS;
        }
        e = files_write_segment(location, g, k);
    }
    if (e == ERR_OK && shard_count > 1)
        e = files_create_journal(location, g);
    if (e == ERR_OK)
        e = io_fs_sync_dir(location->fs, location->dir);
    if (e != ERR_OK)
        snprintf(why, why_size, "cannot write the files of a new generation: %s", err_explain(e));
    return e;
}

enum err aof_files_add(const struct manifest_location *location, struct manifest *manifest,
                       struct placement placement, char *why, size_t why_size) {
    enum err e = aof_files_create(location, manifest, placement, why, why_size);
    if (e != ERR_OK)
        return e;
    e = manifest_write(location, manifest);
    if (e != ERR_OK)
        snprintf(why, why_size, "cannot write the manifest: %s", err_explain(e));
    return e;
}

static bool files_exist(const struct manifest_location *location, const char *path) {
    int fd;
    enum err e = io_fs_open(location->fs, path, O_RDONLY, 0, &fd);
    if (e == ERR_OK)
        io_fs_close(location->fs, fd);
    return e != ERR_NOTFOUND;
}

void aof_files_find_listed(const struct manifest_location *location, char *path) {
    char hidden[MANIFEST_PATH_MAX];
    bool fits = (size_t)snprintf(hidden, sizeof hidden, "%s" AOF_FILES_HIDDEN, path) < sizeof hidden;
    if (fits && !files_exist(location, path) && files_exist(location, hidden))
        memcpy(path, hidden, strlen(hidden) + 1);
}

enum err aof_files_hide_segments(const struct manifest_location *location,
                                 const struct manifest_generation *g) {
    char path[MANIFEST_PATH_MAX], hidden[MANIFEST_PATH_MAX + 8];
    enum err e = ERR_OK;
    for (unsigned k = 0; k < g->shard_count && e == ERR_OK; k++) {
        manifest_segment_path(location, g, k, path);
        snprintf(hidden, sizeof hidden, "%s" AOF_FILES_HIDDEN, path);
        e = io_fs_rename(location->fs, path, hidden);
    }
    return e;
}

enum err aof_files_publish_segments(const struct manifest_location *location,
                                    const struct manifest_generation *g) {
    char path[MANIFEST_PATH_MAX], hidden[MANIFEST_PATH_MAX + 8];
    enum err e = ERR_OK;
    bool is_changed = false;
    for (unsigned k = 0; k < g->shard_count && e == ERR_OK; k++) {
        manifest_segment_path(location, g, k, path);
        snprintf(hidden, sizeof hidden, "%s" AOF_FILES_HIDDEN, path);
        if (files_exist(location, path) || !files_exist(location, hidden))
            continue;
        e = io_fs_rename(location->fs, hidden, path);
        is_changed = true;
    }
    return e == ERR_OK && is_changed ? io_fs_sync_dir(location->fs, location->dir) : e;
}

void aof_files_remove_segments(const struct manifest_location *location,
                               const struct manifest_generation *g) {
    char path[MANIFEST_PATH_MAX], hidden[MANIFEST_PATH_MAX + 8];
    for (unsigned k = 0; k < g->shard_count; k++) {
        manifest_segment_path(location, g, k, path);
        snprintf(hidden, sizeof hidden, "%s" AOF_FILES_HIDDEN, path);
        enum err e = io_fs_unlink(location->fs, hidden);
        if (e == ERR_NOTFOUND)
            e = io_fs_unlink(location->fs, path);
        (void)e; /* the next rewrite that succeeds tries again */
    }
    tail_table_path(location, g, path);
    (void)!io_fs_unlink(location->fs, path);
    journal_file_path(location, g, path);
    (void)!io_fs_unlink(location->fs, path);
}

/* Returns the generation number in a Basalt AOF file name, or 0. */
static uint64_t files_generation(const struct manifest_location *location, const char *name) {
    size_t prefix = strlen(location->name);
    unsigned long long number = 0;
    unsigned shard, count;
    int end = 0;
    if (strncmp(name, location->name, prefix) != 0 || name[prefix] != '.')
        return 0;
    const char *rest = name + prefix + 1;
    bool is_ours = sscanf(rest, "%llu.%u-of-%u.seg%n", &number, &shard, &count, &end) == 3 && end > 0;
    if (!is_ours)
        is_ours = sscanf(rest, "%llu.base.rdb%n", &number, &end) == 1 && end > 0;
    if (!is_ours)
        is_ours = sscanf(rest, "%llu" TAIL_TABLE_SUFFIX "%n", &number, &end) == 1 && end > 0;
    if (!is_ours)
        is_ours = sscanf(rest, "%llu" JOURNAL_FILE_SUFFIX "%n", &number, &end) == 1 && end > 0;
    return is_ours && (rest[end] == '\0' || strcmp(rest + end, ".tmp") == 0) ? number : 0;
}

struct files_old {
    const struct manifest_location *location;
    uint64_t first; /* the oldest generation that is needed */
    uint64_t highest;
};

static void files_on_old(void *ctx, const char *name) {
    struct files_old *old = ctx;
    char path[MANIFEST_PATH_MAX];
    uint64_t number = files_generation(old->location, name);
    old->highest = MAX_OF(old->highest, number);
    if (number == 0 || number >= old->first)
        return;
    snprintf(path, sizeof path, "%s/%s", old->location->dir, name);
    enum err e = io_fs_unlink(old->location->fs, path);
    (void)e; /* the next rewrite tries again */
}

void aof_files_remove_old(const struct manifest_location *location, uint64_t first) {
    struct files_old old = {location, first, 0};
    enum err e = io_fs_list(location->fs, location->dir, files_on_old, &old);
    (void)e;
}

uint64_t aof_files_highest(const struct manifest_location *location) {
    struct files_old old = {location, 0, 0};
    enum err e = io_fs_list(location->fs, location->dir, files_on_old, &old);
    return e == ERR_OK ? old.highest : 0;
}
