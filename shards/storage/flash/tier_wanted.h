/* tier_wanted.h: which values must not spill, because a waiting request has found them in RAM.
 *
 * The request would otherwise have to read them with blocking reads. Usually it has locked their keys. One that holds
 * the shard lock has no lock of a single key, so the tier notes its keys. The caller holds the shard's baton. */
#pragma once

#include <stdint.h>

struct request;
struct shard;
struct tier;

/* Call when a request has got the shard lock, and before it releases it. The shard must have a tier. */
void tier_wanted_begin(struct shard *shard, const struct request *request);
void tier_wanted_end(struct shard *shard);

/* Private to shards/storage/flash: true if a request has locked the key with this hash. One that still
 * waits for a lock fetches its values later. They may spill meanwhile, since a queue can want more than the RAM. */
bool tier_wanted__has(const struct tier *tier, uint64_t hash);
