/* features.h: allocates the state of a shard's features and makes the calls of shards/runtime/features.def. */
#pragma once

#include <stddef.h>

struct shard;

/* Gives a zeroed shard in one allocation with the state of its features; mem_free releases all of it. */
struct shard *features_alloc_shard(void);

/* Make the calls of the init, deinit and tick column of features.def, respectively, in the order of the rows. */
void features_init(struct shard *shard);
void features_deinit(struct shard *shard);
void features_tick(struct shard *shard);
