/* eviction.h: key eviction for maxmemory.
 *
 * Every shard publishes its accounted memory. The sum, not RSS, is compared with maxmemory, so the limit is
 * server-wide however uneven the shards are. A shard evicts only its own keys, by maxmemory-policy, until the sum
 * fits or its per-command budget is spent. The caller holds the shard's baton. */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct shard;

/* A shard's eviction state; owned by the holder of its baton. */
struct eviction {
    struct evict_pool *pools; /* one per database */
    uint64_t published_bytes; /* our part of server->used_bytes */
    uint64_t lent_bytes;      /* of our entries that are lent to a transaction */
    bool is_evictable;        /* counted in server->eviction->evictable_shards */
};

/* Per server; any thread. */
struct eviction_shared {
    atomic_uint evictable_shards; /* shards that can free memory by eviction (eviction.c) */
};

/* True when a command that needs memory may run; evicts keys of this shard if that helps. */
bool eviction_free_memory(struct shard *shard);

/* True when `bytes` more fit below maxmemory, which must be set, or some shard can evict. Evicts nothing. */
bool eviction_has_headroom(struct shard *shard, uint64_t bytes);

/* Evicts if memory is over the limit without a write, as after lowering maxmemory or when output buffers grow.
 * Called before reads and at each tick. Does nothing during CLIENT PAUSE or loading. */
void eviction_enforce(struct shard *shard);

/* Background eviction: evicts one key if memory is over the limit and this shard uses more than an equal share.
 * Returns false if there was nothing to do. */
bool eviction_step(struct shard *shard);

/* True if this shard may leave eviction to the others: it uses less than an equal share, and the excess is small. */
bool eviction_is_exempt(struct shard *shard);

/* Evicts like eviction_enforce unless exempt. Returns true if memory is still over the limit and only other shards
 * can evict. */
bool eviction_is_stuck(struct shard *shard);

/* Publishes this shard's accounted bytes and whether it can evict. Call once per event loop iteration. */
void eviction_publish(struct shard *shard);

/* Like eviction_publish, after work for another shard, if maxmemory is set. Small growth is not published; otherwise
 * the client's shard would see it first and evict its own keys for all of it. */
void eviction_publish_change(struct shard *shard);

/* Publishes this shard's usage and returns true if the total is at most `limit` bytes. A replica has no limit. */
bool eviction_fits(struct shard *shard, uint64_t limit);
