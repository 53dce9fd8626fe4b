/* eviction.h: enforces maxmemory for the whole server (docs/design/eviction.md). eviction.c has an example with
 * numbers.
 *
 * Every shard publishes the bytes that its heap has handed out (heap.h), and the score of its best *victim*: the key
 * that it would evict next. A higher score means a better victim. The *total* of the bytes, and not the RSS, is
 * compared with maxmemory. A shard that finds the limit exceeded starts a reclaim run (memory_reclaim.h), which evicts
 * wherever the best victims are. The caller holds the shard's baton. */
#pragma once

#include "core/base/sync.h"
#include "core/keyspace/evict_pool.h"
#include "shards/storage/memory/held_usage.h"

#include <stdatomic.h>

struct buf;
struct server;
struct shard;

/* What a shard could evict. Its baton holder writes, and any thread reads. Both fields are hints that may be stale or
 * disagree; the shard checks the actual score before it evicts. */
struct eviction_offer {
    _Alignas(CACHE_LINE_BYTES) atomic_uint_fast64_t score; /* the score of the shard's best victim; 0: none */
    atomic_uint_fast64_t keys;                             /* the number of keys that the policy may evict */
};

/* A shard's eviction state; apart from the offer, owned by the holder of its baton. */
struct eviction {
    struct eviction_offer offer;
    int64_t published_bytes; /* this shard's part of server->used_bytes */
    int64_t seen_bytes;      /* server->used_bytes as last read */
    uint64_t seen_at;        /* the message or iteration in which seen_bytes was read */
    uint64_t slack_bytes;    /* a change up to this size need not be published */
    uint64_t lent_bytes;     /* the size of this shard's unblessed entries that a transaction has borrowed */
    /* On shard 0: the part of the replication backlog that counts towards maxmemory, as of the last tick. */
    int64_t backlog_bytes;
    uint64_t limit_bytes;     /* maxmemory at the last eviction_configure */
    uint64_t total_at_tick;   /* eviction_published_bytes at the last tick */
    uint64_t evicted_at_tick; /* the counter evicted_keys at the last tick */
    uint64_t inherited_bytes; /* the lowest total since maxmemory changed or eviction was last impossible */
    bool is_evictable;        /* counted in server->eviction->evictable_shards */
    bool has_ranked_all;      /* eviction_victim_choose has compared all offers since the last tick */
    unsigned best_shard;      /* the last result of eviction_victim_choose */
    struct eviction_growth {  /* this shard's usage since its last reclaim run started */
        int64_t start_bytes, last_bytes, largest_step_bytes;
    } growth;
    uint64_t evicted_bytes;               /* evicted here since this shard last advanced the model clock */
    uint32_t exposed_clock, ranked_clock; /* the model clock at this shard's last sampling and last ranking */
    struct evict_pool pool;               /* the best victims found by sampling */
    struct ranking *ranking;              /* NULL without a cold store and without compression */
    /* During a global transaction; see I1 of held_usage.c. */
    struct held_usage recorded_usage, stopped_usage;
};

/* Per server; any thread. */
struct eviction_shared {
    _Alignas(CACHE_LINE_BYTES) atomic_uint evictable_shards; /* I1 of eviction.c */
    /* The lowest total seen since the server became full or maxmemory changed; 0: not full. Only a hint. */
    atomic_uint_fast64_t full_bytes;
    atomic_uint_fast64_t expire_bytes; /* what first TTLs have asked for since full_bytes was set */
    atomic_uint offer_period; /* in which the sleeping shards were last asked for new offers. Only a hint. */
    _Alignas(CACHE_LINE_BYTES) _Atomic int64_t class_bytes[KEYSPACE_COLD]; /* I4 of ranking.c */
    /* The remaining fields are the shared statistics of allkeys-auto (eviction_model.c). */
    _Alignas(CACHE_LINE_BYTES) atomic_uint_fast64_t model_clock;
    _Alignas(CACHE_LINE_BYTES) struct ck_spinlock_fas merge_lock;
    uint32_t merged_clock;
    struct hit_counts counts;
};

void eviction_deinit(struct shard *shard);

/* Applies the shard's new configuration. */
void eviction_configure(struct shard *shard);

/* Refreshes what the shard publishes, and enforces the limit without traffic. Call at each tick. */
void eviction_tick(struct shard *shard);

/* When eviction_tick is next due (features.def). */
int64_t eviction_due_ms(struct shard *shard);

/* Publishes this shard's exact usage and its best victim. */
void eviction_publish(struct shard *shard);

/* Calls eviction_publish if this shard's state has changed enough to matter to other shards. Call after a batch, a
 * visit and an event loop iteration. */
void eviction_publish_change(struct shard *shard);

/* Returns this shard's part of the total, in O(1). It falls when the shard frees memory that another shard has
 * allocated, and may be negative. Use it only to measure changes. */
int64_t eviction_used_bytes(const struct shard *shard);

/* The total as the shards have last published it. Any thread. */
uint64_t eviction_published_bytes(const struct server *server);

/* Returns the total that maxmemory limits. It is exact for this shard; each other shard's part may be off by its slack.
 * Publishes this shard's change if that exceeds the slack. */
uint64_t eviction_total_bytes(struct shard *shard);

/* Like eviction_total_bytes, but publishes nothing. In a global transaction the result is exact for all shards that the
 * transaction holds. */
uint64_t eviction_peek_total_bytes(const struct shard *shard);

/* The remaining functions may be called whether or not maxmemory is set. */

/* True if maxmemory is set, and applies in the current role. A replica that ignores maxmemory refuses and evicts
 * nothing. With a cold store it still moves values, so eviction_fits can be false there. */
bool eviction_has_limit(const struct shard *shard);

/* True if the total plus `bytes` is within maxmemory, or no limit applies. */
bool eviction_fits(struct shard *shard, uint64_t bytes);

/* Returns the bytes that one command may add: the free memory and, if keys can be evicted, a quarter of maxmemory.
 * Returns UINT64_MAX if no limit applies. Commands that can add much more than the size of their arguments ask this
 * first. `overdraft_bytes` is treated as if it were part of maxmemory. */
uint64_t eviction_room_bytes(struct shard *shard, uint64_t overdraft_bytes);

/* True if one command may add `bytes`, for which it has allocated `allocated_bytes` so far. Those bytes are then
 * published in advance, so that commands on other shards cannot take the same memory. The shard's next publication
 * corrects any difference from what the command has really added. `overdraft_bytes` is that of the command's
 * transaction or script, and 0 for a command that runs alone. */
bool eviction_claim(struct shard *shard, uint64_t bytes, uint64_t allocated_bytes, uint64_t overdraft_bytes);

/* Gives back at once what the last command has claimed but not kept. Publishes no growth. */
void eviction_release_claim(struct shard *shard);

/* True if the total is so far above maxmemory that writes must wait for eviction. */
bool eviction_is_behind(struct shard *shard);

/* True if it is twice as far, because of writes that had been admitted before. */
bool eviction_is_far_behind(struct shard *shard);

/* Implements engine_ops.note_expire. Other growth does not count, because one client's buffers could then keep the keys
 * of all others from getting a TTL. */
uint64_t eviction_note_expire(struct shard *shard, uint64_t bytes);

/* True if the total has grown by a quarter of maxmemory, and at least 4 MiB, since the server became full. */
bool eviction_has_grown_while_full(struct shard *shard);

/* True if some shard can free memory, as last published. */
bool eviction_is_possible(const struct shard *shard);

/* False while this shard must keep its keys: without a limit, during CLIENT PAUSE, loading and shutdown. */
bool eviction_is_allowed(const struct shard *shard);

/* True when `bytes` more fit, or eviction is possible and keeps up. Evicts nothing. */
bool eviction_has_headroom(struct shard *shard, uint64_t bytes);

/* Starts eviction if memory is over the limit. Other shards do their part later. */
void eviction_enforce(struct shard *shard);

/* Starts eviction if memory is over the limit. Returns true if a command that needs memory may run, which is the case
 * if memory fits or some shard can evict. */
bool eviction_free_memory(struct shard *shard);

/* Applies maxmemory to a command with these flags (enum command_flag), and evicts if it needs memory. Returns false
 * after appending the OOM error, without CR LF, to `error`. */
bool eviction_admit(struct shard *shard, uint32_t flags, struct buf *error);

/* True if only the eviction of this shard's locked keys can keep the limit; see eviction_victim_evict_held. */
bool eviction_needs_locked_keys(struct shard *shard);
