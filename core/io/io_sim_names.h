/* io_sim_names.h: the path-to-file map of a simulated disk. Private to io_sim*.c.
 *
 * Paths are normalized. A directory is an entry without a file. A map holds a reference to each of its files. */
#pragma once

#include "core/base/buf.h"
#include "core/base/dynarray.h"

/* File contents, maintained by io_sim_disk.c. */
struct sim_file {
    unsigned refs;
    struct buf data;                 /* the contents in the page cache, which reads see */
    struct buf stable;               /* the contents on the disk, which survive a power cut */
    struct buf dirty;                /* one byte per page of data: 1 = not synced */
    bool is_size_unsynced;           /* truncated since the last fsync */
    const struct sim_handle *locker; /* the descriptor that holds io_fs_lock, or NULL */
};

/* A name; a directory if file is NULL. */
struct sim_name {
    char *path;
    struct sim_file *file;
};

struct sim_names DYNARRAY(struct sim_name);

/* Acquire and release a reference. Both accept NULL. */
struct sim_file *io_sim_names__ref(struct sim_file *file);
void io_sim_names__unref(struct sim_file *file);

/* Returns the path without "./" and without repeated, leading or trailing slashes. The caller frees it. */
char *io_sim_names__normalize(const char *path);

/* NULL if the path is not there. Valid until the map changes. */
struct sim_name *io_sim_names__find(const struct sim_names *names, const char *path);

/* True if the parent directory exists. */
bool io_sim_names__has_parent(const struct sim_names *names, const char *path);

/* True if the path lies directly in the directory ("" is the root). */
bool io_sim_names__is_in(const char *path, const char *dir);

/* Adds or replaces an entry. Copies path. */
void io_sim_names__put(struct sim_names *names, const char *path, struct sim_file *file);

/* Removes an entry if it exists. */
void io_sim_names__remove(struct sim_names *names, const char *path);

void io_sim_names__clear(struct sim_names *names);
