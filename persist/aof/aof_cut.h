/* aof_cut.h: computes how much of each AOF segment recovery keeps: the greatest consistent cut.
 *
 * The rule: *what survives is a prefix of the serial order*. A write survives only with all that it may have followed:
 *
 *   the earlier writes of its shard         a segment is in the order of arrival, and is cut only at its end
 *   the writes that a client knew of        they have lower tickets (shards/storage/persistence/ticket.h)
 *   the earlier writes of its pipeline      if they were still on their way, it is in one transaction with the last of
 *                                           them (shards/request/commit/commit_group.h)
 *
 * So recovery first finds a state in which the process could have crashed, and then drops the torn transactions. It
 * keeps
 *   1. only the valid frames of each segment;
 *   2. all of them if nothing that was written is missing: after a process crash (tail_table.h), or with one segment.
 *      Otherwise it keeps those up to the last epoch marker that all segments have, and the writes before the first
 *      missing ticket. Unless a frame names a missing write as durable, it also keeps the unbroken run of frames after
 *      them that were written under appendfsync always. In every case a segment ends before a marker that declares a
 *      missing marker durable on all shards;
 *   3. of these, only the frames before the first part or beginning of a transaction whose parts are not all kept.
 *
 * After a crash the cut drops no acknowledged write, and after a power loss no durable one. In a copy of the live files
 * it drops none that was acknowledged before the copy began, unless a write of another shard has begun before that one
 * and has not reached its file when that is read.
 * Owner: one thread. */
#pragma once

#include "persist/aof/segment_scan.h"

/* A transaction part after the last common marker. */
struct aof_cut_part {
    uint64_t at;  /* offset of its frame */
    uint64_t seq; /* of its frame */
    uint64_t txn_id;
    struct shard_set participants;
    bool is_begin; /* a SEGMENT_BEGIN, which needs all parts but is not one itself */
};

/* One segment's frames after the last common marker. */
struct aof_cut_tail {
    uint64_t end;               /* end offset of the last frame to keep */
    uint64_t seq;               /* the number of the last frame to keep; 0: none */
    struct aof_cut_part *parts; /* in file order */
    size_t part_count;
    size_t part_cap;
};

/* Rule 2, first half: returns the greatest epoch up to `epoch_max` whose marker is in all segments, or 0. */
uint64_t aof_cut_epoch(const struct segment_scan *scans, unsigned count, uint64_t epoch_max);

/* Why the segments of a generation end where they do. */
enum aof_cut_cause {
    AOF_CUT_CRASH, /* a process crash: the segments hold all that was written to them */
    /* The segments were copied at different times, or something other than a crash has shortened one. */
    AOF_CUT_COPY,
    AOF_CUT_POWER_LOSS, /* anything else */
};

/* `scans` must have passed through tail_table_check. */
enum aof_cut_cause aof_cut_cause(const struct segment_scan *scans, unsigned count);

/* Rule 3: shortens the tails until every remaining transaction is complete. Parts must be in file order. */
void aof_cut_drop_torn(struct aof_cut_tail *tails, unsigned count);

/* Applies all rules. `readers`, `scans` and `tails_out` have `count` elements, one per segment of a generation. Returns
 *   ERR_TRUNCATED  if the cut is valid but lacks writes that were durable, because a segment is short;
 *   ERR_CORRUPT    if such writes are missing because a segment is damaged; or a read error.
 * Unless it returns ERR_OK, `why` describes the finding and *segment_out is the affected segment. Call
 * aof_cut_tail_deinit on each tail, also after a failure. */
enum err aof_cut(struct segment_reader *readers, const struct segment_scan *scans, unsigned count,
                 struct aof_cut_tail *tails_out, unsigned *segment_out, char *why,
                 size_t why_size) ATTR_MUST_USE;
void aof_cut_tail_deinit(struct aof_cut_tail *tail);
