/* repl_merge.h: merges the shards' logs into the replication stream (ADR 50). Thread: the backlog's owner. */
#pragma once

#include "cluster/replication/repl_backlog.h"
#include "cluster/replication/repl_log.h"

/* Appends one round to the backlog, adding SELECT, and MULTI/EXEC around requests with several commands. `segments` has
 * one complete segment per shard, all sealed at the same point of the serial order. O(records * log(count)).
 *
 * Returns false if a group lacks a part, or two shards disagree on the order of groups. The stream is then incomplete
 * and must not be sent. */
bool repl_merge(struct repl_backlog *backlog, struct repl_segment *const *segments,
                unsigned count) ATTR_MUST_USE;
