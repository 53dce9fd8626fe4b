/* info_sample.h: evaluates the `sample` expressions of stats.def. The caller holds the shard's baton. */
#pragma once

#include "shards/server/admin/info.h"

/* The histograms of a shard, which are borrowed until it runs again. Each may be NULL. */
struct info_histograms {
#define SHARD_HISTOGRAM(section, name, count, total, sample) const struct histogram *name;
#include "shards/server/admin/stats.def"
};

/* Reads the shard's figures. `dbs` describes its databases, and `stale_keys` is from info_sample_stale_keys. */
void info_sample_figures(struct shard *shard, const struct info_dbs *dbs, uint64_t stale_keys,
                         struct info_figures *figures_out, struct info_histograms *histograms_out);

/* Reads the state that shard 0 owns, and gives node_out->lines. */
void info_sample_node(struct shard *shard, struct info_node *node_out);

/* Estimates how many keys have expired but still exist. It looks at a few keys, and only if active expiry is behind. */
uint64_t info_sample_stale_keys(struct engine *engine);
