/* repl_cut.h: finds what a replica can keep of shard streams that end at different points.
 *
 * The rule is that of AOF recovery (persist/aof/aof_cut.h), which the commit groups rely on: a
 * multicast with cross-shard writes is kept only if all its writers have it, and nothing is kept after one that is
 * dropped. Thread: any. */
#pragma once

#include "core/base/buf_ref.h"

/* Shortens `count` record sequences, one per shard of the primary and at most SHARDS_MAX. All must start at one marker.
 * A sequence also ends at its first malformed record. */
void repl_cut(struct buf_span *records, unsigned count);
