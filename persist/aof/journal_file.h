/* journal_file.h: the file of the commit journal, which holds copies of the latest writes to all segments of a
 * generation. After a power loss, recovery completes the segments from it.
 *
 * The file is a header and a sequence of *blocks*, one per fsync. A block holds *records*: bytes of one segment, with
 * their offset there. The layout is in docs/internals/FORMATS.md.
 *
 * The writer must keep three rules:
 *   - It writes blocks only while a durable manifest lists the journal.
 *   - A record either continues its segment's previous record in the file, or all earlier bytes of that segment have
 *     been fsynced.
 *   - It does not overwrite the last durable block, whose number tells this file from an older version of it.
 * Any thread; calls block. */
#pragma once

#include "persist/aof/manifest.h"
#include "persist/aof/segment_reader.h"

/* The end of the journal's file name. */
#define JOURNAL_FILE_SUFFIX ".journal"

/* All blocks lie between these offsets. */
enum { JOURNAL_FILE_HEADER_BYTES = 38, JOURNAL_FILE_BYTES_MAX = 8 << 20 };

/* Writes the journal's path to `path_out`, which has MANIFEST_PATH_MAX bytes. */
void journal_file_path(const struct manifest_location *location, const struct manifest_generation *g,
                       char *path_out);

/* Appends a record which says that segment `shard` has the whole frames `frames` at `offset`. */
void journal_file_put_record(struct buf *records, unsigned shard, uint64_t offset, struct bytes frames);

/* Appends a block. Blocks are numbered consecutively from 1, also when writing restarts after the header. */
void journal_file_put_block(struct buf *to, uint64_t id, uint64_t number, struct bytes records);

/* Returns ERR_CORRUPT if `g` lists a journal, and the open file `fd` lacks its header or is truncated. Reads no blocks,
 * so it may run beside the writer. */
enum err journal_file_check(struct io_fs *fs, int fd, const struct manifest_generation *g) ATTR_MUST_USE;

/* Gives one patch per segment of `g`, also on failure. They are empty if `g` lists no journal. Reading skips invalid
 * blocks. Returns
 *   ERR_CORRUPT  if the file is missing, truncated, foreign or outdated, so that acknowledged writes may be lost;
 *   ERR_STALE    if it is outdated, but the files are a copy, in which that is normal; or a read error.
 * Unless it returns ERR_OK, `why` describes the finding and the remedy. */
enum err journal_file_read(const struct manifest_location *location, const struct manifest_generation *g,
                           struct segment_patch **patches_out, char *why, size_t why_size) ATTR_MUST_USE;

/* Takes the result of journal_file_read, or NULL. */
void journal_file_free_patches(struct segment_patch *patches, unsigned count);

/* Durably makes the existing file an empty journal of `bytes` with a new ID, and on success sets g->journal. The
 * file's name must be durable, and no manifest that may be on disk may list it yet. */
enum err journal_file_begin(const struct manifest_location *location, struct manifest_generation *g,
                            uint64_t bytes) ATTR_MUST_USE;

/* Durably marks the journal that `g` lists as done, and frees its blocks. It then reads as valid and empty. This needs
 * no disk space. The segments must have been completed and fsynced. Does nothing to a missing or foreign file. */
enum err journal_file_end(const struct manifest_location *location,
                          const struct manifest_generation *g) ATTR_MUST_USE;

/* Begins a journal for the last generation, in place of any that is listed, and writes the manifest. The segments must
 * not depend on an earlier journal. After a failure the AOF is loadable, but the journal must not be used. */
enum err journal_file_list(const struct manifest_location *location, struct manifest *m,
                           uint64_t bytes) ATTR_MUST_USE;

/* If the manifest lists a journal, ends that and writes a manifest without it. The segments must have been completed
 * and fsynced. After a failure the AOF is loadable, and `m` is unchanged. */
enum err journal_file_unlist(const struct manifest_location *location, struct manifest *m) ATTR_MUST_USE;
