/* repl_cut.h: finds what a replica can keep of shard streams that end at different points.
 *
 * The rule is that of AOF recovery (persist/aof/aof_cut.h): *what survives is a prefix of the serial order*. It has the
 * same two steps.
 *
 *   1. Each stream ends before its first frame that depends on records which have not arrived (repl_deps.h). What is
 *      left is a state in which the primary could have crashed.
 *   2. A multicast with cross-shard or chained writes is kept only if all its writers have it, and nothing is kept
 *      after one that is dropped. The commit groups rely on that.
 *
 * Both functions shorten `count` record sequences, one per shard of the primary and at most SHARDS_MAX. All must start
 * at one marker. A sequence also ends at its first malformed record. Thread: any. */
#pragma once

#include "core/base/buf_ref.h"

/* Step 1. Sequence i begins at position starts[i], and deps[i] has the entries of its repl_deps_list. */
void repl_cut_to_prefix(struct buf_span *records, unsigned count, const uint64_t *starts,
                        const struct bytes *deps);

/* Step 2. */
void repl_cut(struct buf_span *records, unsigned count);
