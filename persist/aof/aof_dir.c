/* aof_dir.c: compares files by device and inode. The server keeps its directory and segments open, so their inode
 * numbers cannot be reused. */
#include "persist/aof/aof_dir.h"

#include "core/base/digest/crc64.h"
#include "persist/aof/aof_files.h"
#include "persist/aof/journal_file.h"
#include "persist/aof/segment.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>

static enum err dir_explain(enum err e, const char *path, char *why, size_t why_size) {
    if (e != ERR_OK)
        snprintf(why, why_size, "%s: %s", path, err_text(e));
    return e;
}

enum err aof_dir_open(const struct manifest_location *location, int lock, int *fd_out, char *why,
                      size_t why_size) {
    struct stat named, locked;
    enum err e = io_fs_open(location->fs, location->dir, O_RDONLY | O_DIRECTORY, 0, fd_out);
    if (e != ERR_OK)
        return dir_explain(e, location->dir, why, why_size);
    if (io_fs_fstat(location->fs, *fd_out, &named) == ERR_OK &&
        io_fs_fstat(location->fs, lock, &locked) == ERR_OK && named.st_dev == locked.st_dev &&
        named.st_ino == locked.st_ino)
        return ERR_OK;
    io_fs_close(location->fs, *fd_out);
    *fd_out = -1;
    snprintf(why, why_size, "%s is another directory", location->dir);
    return ERR_STALE;
}

/* ---- inspection ---- */

/* Detects a base that has been truncated or filled with zeros. */
static enum err dir_check_base(const struct manifest_location *location, const char *path, uint64_t bytes) {
    uint64_t size = 0;
    size_t got;
    char first = '\0';
    int fd;
    enum err e = io_fs_open(location->fs, path, O_RDONLY | O_NONBLOCK, 0, &fd);
    if (e != ERR_OK)
        return e;
    e = io_fs_size(location->fs, fd, &size);
    if (e == ERR_OK)
        e = io_fs_read(location->fs, fd, &first, 1, 0, &got);
    io_fs_close(location->fs, fd);
    return e == ERR_OK && (size < bytes || first == '\0') ? ERR_CORRUPT : e;
}

/* The rename of the base may have failed; recovery completes it. */
static enum err dir_find_base(const struct manifest_location *location, const struct manifest_base *base,
                              char *path_out) {
    char temporary[MANIFEST_PATH_MAX];
    aof_files_base_paths(location, base->number, path_out, temporary);
    enum err e = dir_check_base(location, path_out, base->bytes);
    return e == ERR_NOTFOUND ? dir_check_base(location, temporary, base->bytes) : e;
}

enum err aof_dir_add_to_fingerprint(struct io_fs *fs, uint64_t *fingerprint, uint64_t id, int fd) {
    struct stat status;
    enum err e = io_fs_fstat(fs, fd, &status);
    if (e != ERR_OK)
        return e;
    uint64_t identity[] = {id, status.st_dev, status.st_ino};
    *fingerprint = crc64_feed(*fingerprint, identity, sizeof identity);
    return ERR_OK;
}

enum err aof_dir_check_name(struct io_fs *fs, const char *path, int fd, char *why, size_t why_size) {
    enum err e = io_fs_check_name(fs, path, fd);
    if (e != ERR_EXISTS)
        return dir_explain(e, path, why, why_size);
    snprintf(why, why_size, "another program has replaced %s", path);
    return ERR_NOTFOUND;
}

/* Verifies the header, which is gone if the file was emptied, and adds the file's identity to *hash. */
static enum err dir_hash_segment(const struct manifest_location *location, const char *path, uint64_t id,
                                 uint64_t *hash) {
    char head[SEGMENT_HEADER_MAX];
    size_t got = 0, line_bytes;
    struct segment_header header;
    int fd;
    enum err e = io_fs_open(location->fs, path, O_RDONLY | O_NONBLOCK, 0, &fd);
    if (e != ERR_OK)
        return e;
    e = aof_dir_add_to_fingerprint(location->fs, hash, id, fd);
    if (e == ERR_OK)
        e = io_fs_read(location->fs, fd, head, sizeof head, 0, &got);
    io_fs_close(location->fs, fd);
    if (e != ERR_OK)
        return e;
    return segment_parse_header(bytes_of(head, got), &header, &line_bytes) && header.id == id ? ERR_OK
                                                                                              : ERR_CORRUPT;
}

/* Verifies the commit journal, if there is one, and adds its identity to *hash. */
static enum err dir_hash_journal(const struct manifest_location *location,
                                 const struct manifest_generation *g, uint64_t *hash) {
    char path[MANIFEST_PATH_MAX];
    int fd;
    journal_file_path(location, g, path);
    enum err e = io_fs_open(location->fs, path, O_RDONLY | O_NONBLOCK, 0, &fd);
    if (e != ERR_OK)
        return e == ERR_NOTFOUND ? ERR_OK : e;
    e = aof_dir_add_to_fingerprint(location->fs, hash, 0, fd);
    if (e == ERR_OK)
        e = journal_file_check(location->fs, fd, g);
    io_fs_close(location->fs, fd);
    return e;
}

static enum err dir_inspect(const struct manifest_location *location, uint64_t *fingerprint_out, char *why,
                            size_t why_size) {
    char path[MANIFEST_PATH_MAX] = "";
    struct manifest manifest;
    *fingerprint_out = 0;
    enum err e = manifest_read(location, &manifest, why, why_size);
    if (e == ERR_OK && manifest.base.number != 0)
        e = dir_explain(dir_find_base(location, &manifest.base, path), path, why, why_size);
    for (size_t i = 0; i < manifest.count && e == ERR_OK; i++) {
        const struct manifest_generation *g = &manifest.generations[i];
        *fingerprint_out = 0;
        for (unsigned k = 0; k < g->shard_count && e == ERR_OK; k++) {
            manifest_segment_path(location, g, k, path);
            e = dir_explain(dir_hash_segment(location, path, g->segments[k].id, fingerprint_out), path, why,
                            why_size);
        }
        if (e == ERR_OK && g->shard_count > 1)
            e = dir_explain(dir_hash_journal(location, g, fingerprint_out), "the commit journal", why,
                            why_size);
    }
    manifest_deinit(&manifest);
    return e;
}

uint64_t aof_dir_fingerprint(const struct manifest_location *location) {
    char why[1];
    uint64_t fingerprint;
    return dir_inspect(location, &fingerprint, why, sizeof why) == ERR_OK ? fingerprint : 0;
}

bool aof_dir_is_orphaned(const struct manifest_location *location, int lock, uint64_t fingerprint, char *why,
                         size_t why_size) {
    uint64_t found = 0;
    int fd;
    enum err e = aof_dir_open(location, lock, &fd, why, why_size);
    if (e == ERR_OK) {
        io_fs_close(location->fs, fd);
        e = dir_inspect(location, &found, why, why_size);
    }
    if (e == ERR_OK && fingerprint != 0 && found != fingerprint) {
        snprintf(why, why_size, "files in %s have been replaced", location->dir);
        return true;
    }
    return e == ERR_NOTFOUND || e == ERR_NOT_DIRECTORY || e == ERR_IS_DIRECTORY || e == ERR_STALE ||
           e == ERR_CORRUPT;
}

/* ---- making room ---- */

struct dir_move {
    const struct manifest_location *location;
    char spared[32]; /* ".G.": the files of generation G stay */
    char aside[MANIFEST_PATH_MAX / 2];
    bool has_moved;
    enum err fault;
};

static void dir_on_name(void *ctx, const char *name) {
    struct dir_move *move = ctx;
    const struct manifest_location *location = move->location;
    char from[MANIFEST_PATH_MAX], to[MANIFEST_PATH_MAX];
    size_t prefix = strlen(location->name);
    if (move->fault != ERR_OK || strncmp(name, location->name, prefix) != 0 || name[prefix] != '.' ||
        strncmp(name + prefix, move->spared, strlen(move->spared)) == 0)
        return;
    if (!move->has_moved)
        move->fault = io_fs_mkdir(location->fs, move->aside);
    snprintf(from, sizeof from, "%s/%s", location->dir, name);
    snprintf(to, sizeof to, "%s/%s", move->aside, name);
    if (move->fault == ERR_OK && io_fs_link(location->fs, from, to) != ERR_OK)
        move->fault = io_fs_rename(location->fs, from, to);
    move->has_moved |= move->fault == ERR_OK;
}

enum err aof_dir_set_aside(const struct manifest_location *location, uint64_t number, const char *aside,
                           bool *has_moved_out) {
    struct dir_move move = {.location = location};
    snprintf(move.spared, sizeof move.spared, ".%" PRIu64 ".", number);
    snprintf(move.aside, sizeof move.aside, "%s/%s", location->dir, aside);
    enum err e = io_fs_list(location->fs, location->dir, dir_on_name, &move);
    *has_moved_out = move.has_moved;
    if (e == ERR_OK)
        e = move.fault;
    return e == ERR_OK && move.has_moved ? io_fs_sync_dir(location->fs, move.aside) : e;
}
