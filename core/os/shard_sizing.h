/* shard_sizing.h: how many shards fit into the memory (docs/guides/CACHE.md). Any thread. */
#pragma once

#include <stddef.h>
#include <stdint.h>

struct buf;
struct config;
struct cpu_plan;

/* The number of shards that shard_sizing_plan chooses. */
unsigned shard_sizing_count(const struct config *config);

/* Like cpu_plan_make, with the directives of `config`. Without `shards`, the count also respects maxmemory and the
 * cgroup's memory limit. Also fails if the cgroup could not even hold the empty shards. */
bool shard_sizing_plan(struct cpu_plan *plan, const struct config *config, char *why, size_t why_size);

/* Appends a sentence that says how the plan's count was chosen. `cgroup_bytes` is UINT64_MAX if there is no limit. */
void shard_sizing_explain(const struct cpu_plan *plan, const struct config *config, uint64_t cgroup_bytes,
                          struct buf *text);

/* Appends a warning with its remedy if `shard_count` shards are too many for the two limits. */
void shard_sizing_warn(unsigned shard_count, uint64_t maxmemory, uint64_t cgroup_bytes, struct buf *text);

/* The resident memory that a busy server takes beyond what is proportional to its data. */
uint64_t shard_sizing_overhead_bytes(unsigned shard_count);
