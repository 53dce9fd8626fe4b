/* journal_file.h: the file of the commit journal, which holds copies of the latest writes to all segments of a
 * generation (ADR 226). After a power loss, recovery completes the segments from it.
 *
 * The file is a sequence of *blocks*, one per fsync. A block holds *records*: bytes of one segment, with their offset
 * there. The layout is in docs/internals/FORMATS.md.
 *
 * The writer must keep one rule: a record either continues its segment's previous record in the file, or all earlier
 * bytes of that segment have been fsynced. Any thread; calls block. */
#pragma once

#include "persist/aof/manifest.h"
#include "persist/aof/segment_reader.h"

/* The end of the journal's file name. */
#define JOURNAL_FILE_SUFFIX ".journal"

/* No block ends beyond this offset. */
enum { JOURNAL_FILE_BYTES_MAX = 8 << 20 };

/* Writes the journal's path to `path_out`, which has MANIFEST_PATH_MAX bytes. */
void journal_file_path(const struct manifest_location *location, const struct manifest_generation *g,
                       char *path_out);

/* The seed of the checksums, which ties a journal to its generation. */
uint64_t journal_file_id(const struct manifest_generation *g);

/* Appends a record which says that segment `shard` has the whole frames `frames` at `offset`. */
void journal_file_put_record(struct buf *records, unsigned shard, uint64_t offset, struct bytes frames);

/* Appends a block. Blocks are numbered consecutively from 1, also when writing restarts at offset 0. */
void journal_file_put_block(struct buf *to, uint64_t id, uint64_t number, struct bytes records);

/* Gives one patch per segment of `g`, also on failure. They are empty if `g` is closed or has no journal. Reading skips
 * invalid blocks, and fails only if the file exists and cannot be read. */
enum err journal_file_read(const struct manifest_location *location, const struct manifest_generation *g,
                           struct segment_patch **patches_out) ATTR_MUST_USE;

/* Takes the result of journal_file_read, or NULL. */
void journal_file_free_patches(struct segment_patch *patches, unsigned count);

/* Removes the journal durably, if there is one. The segments must have been completed and fsynced. */
enum err journal_file_remove(const struct manifest_location *location,
                             const struct manifest_generation *g) ATTR_MUST_USE;
