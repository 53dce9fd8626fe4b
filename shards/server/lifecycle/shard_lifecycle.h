/* shard_lifecycle.h: creates and frees a shard, for server_lifecycle.c. */
#pragma once

#include "shards/runtime/shard.h"

/* Gives a new shard, without starting its thread. */
struct shard *shard_new(struct server *server, unsigned index);

/* Frees a shard whose thread has ended. */
void shard_free(struct shard *shard);
