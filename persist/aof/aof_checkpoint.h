/* aof_checkpoint.h: the file beside the AOF that holds a checkpoint: a short text about the AOF's data
 * (docs/design/failover.md).
 *
 * The text stays true while the AOF grows or is rewritten, but not if the AOF loses frames. So the checkpoint also
 * records how far each segment was durable, and a start that finds less removes it.
 *
 * The caller holds the directory's lock. Calls that take a location block. */
#pragma once

#include "persist/aof/manifest.h"

enum { AOF_CHECKPOINT_TEXT_MAX = 6000 };

/* How far the segments reach, as values of aof_checkpoint_end. */
struct aof_checkpoint_ends {
    unsigned count;
    uint64_t segments[SHARDS_MAX];
};

/* Combines the numbers of a generation and of a frame in it, so that a later end is a greater number. */
static inline uint64_t aof_checkpoint_end(uint64_t generation, uint64_t seq) {
    return (generation << 36) + seq;
}

/* The open file. */
struct aof_checkpoint {
    int fd;
    uint64_t serial; /* of the latest checkpoint; 0: there is none */
};

/* Opens or creates the file, and reserves its space. The checkpoint in it stays. After an error, `fd` is -1. */
enum err aof_checkpoint_open(const struct manifest_location *location,
                             struct aof_checkpoint *file_out) ATTR_MUST_USE;

/* Fills `data` with the next checkpoint, and returns the offset at which the caller must write and fsync it. */
uint64_t aof_checkpoint_encode(struct aof_checkpoint *file, const struct aof_checkpoint_ends *ends,
                               struct bytes text, struct buf *data);

/* Adds a checkpoint durably while the file is not open. After an error, the file has the old or the new one. */
enum err aof_checkpoint_write(const struct manifest_location *location,
                              const struct aof_checkpoint_ends *ends, struct bytes text) ATTR_MUST_USE;

/* Appends the text of the latest checkpoint. Returns ERR_NOTFOUND without a file, and ERR_TRUNCATED if the AOF, which
 * reaches to `ends`, is shorter than it was then. */
enum err aof_checkpoint_read(const struct manifest_location *location, const struct aof_checkpoint_ends *ends,
                             struct buf *text) ATTR_MUST_USE;

bool aof_checkpoint_exists(const struct manifest_location *location);

/* Removes the file durably, if there is one. */
enum err aof_checkpoint_remove(const struct manifest_location *location) ATTR_MUST_USE;
