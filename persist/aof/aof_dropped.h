/* aof_dropped.h: keeps what recovery and the repair tools cut off or leave out, in files that nothing loads, overwrites
 * or deletes.
 *
 * Calls block. Thread: one per file. */
#pragma once

#include "persist/aof/manifest.h"
#include "persist/aof/segment_reader.h"

/* A copy between two open files, which may be the same. */
struct aof_dropped_copy {
    struct io_fs *fs;
    int from_fd, to_fd;
    uint64_t from_offset, to_offset;
    uint64_t bytes;
    enum err (*on_chunk)(void *ctx); /* optional; called before each read; an error ends the copy */
    void *ctx;
};

/* Copies the bytes; the caller fsyncs them. Returns ERR_TRUNCATED if the source is too short. */
enum err aof_dropped_copy(const struct aof_dropped_copy *copy) ATTR_MUST_USE;

/* Writes the first unused name of PATH+SUFFIX, PATH+SUFFIX.1 and so on to `name_out` (MANIFEST_PATH_MAX bytes). The
 * caller holds the directory's lock, so that the name stays unused. */
enum err aof_dropped_choose_name(struct io_fs *fs, const char *path, const char *suffix,
                                 char *name_out) ATTR_MUST_USE;

/* Stores the source range of `copy` durably in a new file PATH+SUFFIX or PATH+SUFFIX.N, unless such a file already
 * holds those bytes. On success `kept_out` (MANIFEST_PATH_MAX bytes) is the path of that file. A failure leaves no
 * incomplete file. A crash leaves at most PATH+SUFFIX.tmp, which the next call replaces. */
enum err aof_dropped_keep(struct aof_dropped_copy copy, const char *path, const char *suffix,
                          char *kept_out) ATTR_MUST_USE;

/* Returns the number of commands, without SELECT, in the scanned frames of [from, end). Moves the reader. */
uint64_t aof_dropped_count(struct segment_reader *r, uint64_t from, uint64_t end);
