/* eviction.h: keeping the process within maxmemory.
 *
 * Every shard publishes the bytes it accounts for; their sum, not RSS, is compared with maxmemory, so that the limit is
 * one number for the whole server however uneven its shards are. A shard that is asked to make room gives up its own
 * keys, in the order that maxmemory-policy says, until the sum fits or it has done its share. */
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

/* Evicts what is too much now, though nobody needs memory: the limit may be new, or replies pile up that nobody
 * reads. Before a command that only reads, and with each tick. Not while keys may not be removed (CLIENT PAUSE,
 * loading). */
void eviction_enforce(struct shard *shard);

/* For the background: evicts one key if memory is too much and this shard has more than its share. False: it is not
 * so, or nothing may be evicted. */
bool eviction_step(struct shard *shard);

/* True if commands need not make this shard evict: it has less than its share, and the excess is small. */
bool eviction_is_exempt(struct shard *shard);

/* Does as eviction_enforce unless spared; true if it is still too much, and only other shards can evict. */
bool eviction_is_stuck(struct shard *shard);

/* Publishes this shard's accounted bytes and whether it can evict; once a turn. */
void eviction_publish(struct shard *shard);

/* The same after work for another shard, if maxmemory is set. Small growth is left out: the shard of a client would
 * see at once what its commands have added elsewhere, and evict its own keys for all of it. */
void eviction_publish_change(struct shard *shard);

/* Publishes, and says whether all shards together use at most `limit` bytes. */
bool eviction_fits(struct shard *shard, uint64_t limit);
