/* eviction_model.h: gives all shards one clock and one set of statistics for allkeys-auto (core/keyspace/hit_model.h).
 * The caller holds the shard's baton. */
#pragma once

#include <stdbool.h>

struct evict_victim;
struct shard;

/* Gives the model its initial scores, if the policy needs them. */
void eviction_model_configure(struct shard *shard);

/* Advances the clock and, when due, samples keys and recomputes the scores. Does nothing under other policies, or
 * while data is being loaded. */
void eviction_model_update(struct shard *shard);

/* Discards what the replay of an AOF has counted, because an AOF has only the writes of the traffic. Call on every
 * shard before loading ends. */
void eviction_model_end_replay(struct shard *shard);

/* Resizes the table of ghosts, which remember evicted keys, to suit the shard's keys and policy. If the shard has no
 * such table yet, it is created only with `may_create`. */
void eviction_model_size_ghosts(struct shard *shard, bool may_create);

/* Call under allkeys-auto before the victim is removed. */
void eviction_model_note_evicted(struct shard *shard, const struct evict_victim *victim);
