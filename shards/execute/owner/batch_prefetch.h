/* batch_prefetch.h: overlaps the cache misses of arriving batches.
 *
 * A batch is in its sender's cache, and its keys are usually in none. With many shards a batch holds one or two
 * commands, so the misses of several batches have to overlap. The caller holds the shard's baton. */
#pragma once

#include "core/keyspace/keyspace.h"

struct batch;
struct shard;

enum { BATCH_PREFETCH_ITEMS = KEYSPACE_PLAN_MAX }; /* the items that are prefetched together: a window */

/* Prefetches the running batch and the next ones in shard->taken, and sets their is_prefetched. For a batch that has
 * returned it fetches the replies. For one that is to run it fetches the first items, their arguments and their
 * keys. */
void batch_prefetch_arrivals(struct shard *shard, struct batch *batch);

/* Prefetches the items from `from` on, their arguments, which begin at `args`, and their keys. */
void batch_prefetch_window(const struct shard *shard, const struct batch *batch, uint32_t from,
                           const char *args);
