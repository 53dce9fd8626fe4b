/* io_sim_names.h: the directory entries of a simulated disk. Private to io_sim*.c.
 *
 * One map has the entries of all directories. An entry names its directory by the inode number, so a renamed directory
 * keeps its contents. A map holds a reference to each of its files. */
#pragma once

#include "core/base/buf.h"
#include "core/base/dynarray.h"
#include "core/base/err.h"

#include <limits.h>

/* A file or directory, maintained by io_sim_disk.c. */
struct sim_file {
    unsigned refs;
    uint64_t inode; /* never reused */
    bool is_directory;
    int64_t modified_ns;             /* on the wall clock */
    struct buf data;                 /* the contents in the page cache, which reads see */
    struct buf stable;               /* the contents on the disk, which survive a power cut */
    struct buf dirty;                /* one byte per page of data: 1 = not synced */
    bool is_size_unsynced;           /* truncated since the last fsync */
    const struct sim_handle *locker; /* the descriptor that holds io_fs_lock, or NULL */
};

/* The root has the entry with directory 0 and an empty name. */
enum { SIM_ROOT_INODE = 1 };

/* Where an entry is, or would be. */
struct sim_place {
    uint64_t dir;
    char name[NAME_MAX + 1];
};

struct sim_name {
    struct sim_place place;
    struct sim_file *file;
};

struct sim_names DYNARRAY(struct sim_name);

/* Acquire and release a reference. Both accept NULL. */
struct sim_file *io_sim_names__ref(struct sim_file *file);
void io_sim_names__unref(struct sim_file *file);

/* Follows a path from the directory `from`, or from the root if it is absolute. Its last part need not exist; *file_out
 * is NULL then. Errors: ERR_NOTFOUND, ERR_NOT_DIRECTORY and ERR_NAME_TOO_LONG. */
enum err io_sim_names__resolve(const struct sim_names *names, uint64_t from, const char *path,
                               struct sim_place *place_out, struct sim_file **file_out);

/* Appends the absolute path of a place to the string in `path`, which has PATH_MAX bytes. */
void io_sim_names__put_path(const struct sim_names *names, const struct sim_place *place, char *path);

/* Adds or replaces an entry. */
void io_sim_names__put(struct sim_names *names, const struct sim_place *place, struct sim_file *file);

/* Removes an entry if it exists. */
void io_sim_names__remove(struct sim_names *names, const struct sim_place *place);

void io_sim_names__clear(struct sim_names *names);
