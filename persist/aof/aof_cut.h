/* aof_cut.h: computes how much of each AOF segment recovery keeps: the greatest consistent cut.
 *
 * A segment is written in the order in which commands arrived at its shard, which is the serial order. Epoch markers
 * are consistent cuts of that order: all parts of a cross-shard transaction are on the same side of a marker.
 * Recovery keeps
 *   1. only the valid frames of each segment;
 *   2. everything up to the last marker common to all segments, plus the unbroken run of frames after it that were
 *      written under appendfsync always, because those were acknowledged individually. A single segment is the
 *      serial order and is kept whole, as are all segments if all are complete (tail_table.h);
 *   3. of these, only the frames before the first transaction part whose other parts are not all kept.
 *
 * The cut never drops acknowledged writes. If it would have to, because a segment was damaged or replaced, it fails.
 * Owner: one thread. */
#pragma once

#include "persist/aof/segment_scan.h"

/* A transaction part after the last common marker. */
struct aof_cut_part {
    uint64_t at;  /* offset of its frame */
    uint64_t seq; /* of its frame */
    uint64_t txn_id;
    struct shard_set participants;
};

/* One segment's frames after the last common marker. */
struct aof_cut_tail {
    uint64_t end; /* end offset of the last frame to keep */
    uint64_t seq; /* of that frame; 0: none */
    struct aof_cut_part *parts;
    size_t part_count;
    size_t part_cap;
};

/* Rule 2, first half: returns the greatest epoch whose marker is in all segments, or 0. */
uint64_t aof_cut_epoch(const struct segment_scan *scans, unsigned count);

/* True if the segments hold everything that was written to them, as after a process crash. */
bool aof_cut_is_complete(const struct segment_scan *scans, unsigned count);

/* Rule 3: shortens the tails until every remaining transaction is complete. Parts must be in file order. */
void aof_cut_drop_torn(struct aof_cut_tail *tails, unsigned count);

/* Applies all rules. `readers`, `scans` and `tails_out` have `count` elements, one per segment of a generation. On
 * ERR_CORRUPT, `why` describes the missing acknowledged writes and *segment_out is the affected segment. Call
 * aof_cut_tail_deinit on each tail, also after a failure. */
enum err aof_cut(struct segment_reader *readers, const struct segment_scan *scans, unsigned count,
                 struct aof_cut_tail *tails_out, unsigned *segment_out, char *why,
                 size_t why_size) ATTR_MUST_USE;
void aof_cut_tail_deinit(struct aof_cut_tail *tail);
