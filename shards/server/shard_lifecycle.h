/* shard_lifecycle.h: a shard's beginning, its thread, and its end; for server_lifecycle.c. */
#pragma once

#include "shards/runtime/shard.h"

/* Makes the shard's data; its thread does not run yet. */
struct shard *shard_new(struct server *server, unsigned index);

/* Memory of an empty shard. */
size_t shard_base_bytes(void);

/* Frees it; the thread has ended. */
void shard_free(struct shard *shard);
