/* tail_table.h: records where every segment of an AOF generation ends, so that recovery can tell a process crash (the
 * segments are complete) from a loss of the page cache and from a copy. The
 * layout is in docs/internals/FORMATS.md.
 *
 * Frames are numbered within their segment. Each entry has one writer, its segment's; calls block. */
#pragma once

#include "core/io/io_map.h"
#include "persist/aof/manifest.h"
#include "persist/aof/segment_scan.h"

/* The end of the table's file name. */
#define TAIL_TABLE_SUFFIX ".tails"

/* One segment's entry, open for writing. All zero: closed. Fields are private. */
struct tail_entry {
    struct io_map map;
    size_t offset;
};

/* Writes the table's path to `path_out`, which has MANIFEST_PATH_MAX bytes. */
void tail_table_path(const struct manifest_location *location, const struct manifest_generation *g,
                     char *path_out);

/* Opens the entry of segment `shard`, which ends with frame `seq`; creates the table if needed. On failure the entry
 * is closed. */
enum err tail_entry_open(const struct manifest_location *location, const struct manifest_generation *g,
                         unsigned shard, uint64_t seq, struct tail_entry *entry_out) ATTR_MUST_USE;
void tail_entry_close(struct tail_entry *entry);

/* Call before and after each write to the segment; `seq` is the write's last frame. If either fails, the write must
 * not be acknowledged. Both do nothing on a closed entry. */
enum err tail_entry_begin_write(struct tail_entry *entry, uint64_t seq) ATTR_MUST_USE;
enum err tail_entry_end_write(struct tail_entry *entry, uint64_t seq) ATTR_MUST_USE;

/* Sets is_complete, is_copy and is_cut in the scans of all segments of `g`. A missing table or entry sets none.
 * Fails only if the table exists and cannot be read. */
enum err tail_table_check(const struct manifest_location *location, const struct manifest_generation *g,
                          struct segment_scan *scans) ATTR_MUST_USE;

/* Records durably that the journal that `g` lists has committed block `number`, so that an older version of that file
 * can be recognized. */
enum err tail_table_store_journal(const struct manifest_location *location,
                                  const struct manifest_generation *g, uint64_t number) ATTR_MUST_USE;

struct tail_table_journal {
    uint64_t number; /* as last stored for the journal that the generation lists; 0: none */
    bool is_copy;    /* the table is a copy, so it may have been read later than the journal */
};

/* Fails only if the table exists and cannot be read. */
enum err tail_table_read_journal(const struct manifest_location *location,
                                 const struct manifest_generation *g,
                                 struct tail_table_journal *journal_out) ATTR_MUST_USE;

/* Call before truncating any segment. Records durably that segment k ends with frame seqs[k], until it is opened for
 * writing. A truncation removes tickets, so a start that follows an interrupted one could not find the same cut. */
enum err tail_table_store_cut(const struct manifest_location *location, const struct manifest_generation *g,
                              const uint64_t *seqs) ATTR_MUST_USE;

/* Call before truncating segments that are a copy of live files. They then count as a copy until they are opened for
 * writing, even if the truncation removes the frames that showed it. */
enum err tail_table_mark_copy(const struct manifest_location *location,
                              const struct manifest_generation *g) ATTR_MUST_USE;

/* Records durably that a replica's link frames are stale before frame `seq` of segment 0,
 * and in all earlier generations. Call it before a truncation hides that the input frames do not match the data.
 * Creates the table if needed. */
enum err tail_table_store_input_frames_start(const struct manifest_location *location,
                                             const struct manifest_generation *g, uint64_t seq) ATTR_MUST_USE;

/* Reads what tail_table_store_input_frames_start has stored, or 0. Fails only if the table exists and cannot be
 * read. */
enum err tail_table_read_input_frames_start(const struct manifest_location *location,
                                            const struct manifest_generation *g,
                                            uint64_t *seq_out) ATTR_MUST_USE;
