/* repl_cut.h: finds what a replica can keep of shard streams that end at different points.
 *
 * The rule is that of AOF recovery (persist/aof/aof_cut.h): *what survives is a prefix of the serial order*. It has the
 * same two steps.
 *
 *   1. If a stream may lack what its shard had sent, all are cut at a point that the primary has passed. The ends of
 *      the rounds are such points. Streams that lack nothing are a state in which the primary has crashed, and need
 *      no such cut.
 *   2. A multicast with cross-shard or chained writes is kept only if all its writers have it, and nothing is kept
 *      after one that is dropped. The commit groups rely on that.
 *
 * Both functions shorten `count` record sequences, one per shard of the primary and at most SHARDS_MAX. All must start
 * at one marker. A sequence also ends at its first malformed record. Thread: any. */
#pragma once

#include "core/base/buf_ref.h"

/* Step 1. The first settled[i] bytes of each sequence are *settled*: no write that they may have followed is missing.
 * Keeps the records that are no later than a settled one, or than the last one of every sequence. */
void repl_cut_to_prefix(struct buf_span *records, unsigned count, const uint64_t *settled);

/* Step 2. */
void repl_cut(struct buf_span *records, unsigned count);
