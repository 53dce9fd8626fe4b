/* shard_lifecycle.h: creates and frees a shard, for server_lifecycle.c. */
#pragma once

#include "shards/runtime/shard.h"

/* Gives a new shard, without starting its thread. */
struct shard *shard_new(struct server *server, unsigned index);

/* Memory of an empty shard. */
size_t shard_base_bytes(void);

/* Frees it; the thread has ended. */
void shard_free(struct shard *shard);
