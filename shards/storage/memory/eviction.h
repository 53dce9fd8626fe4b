/* eviction.h: enforces one memory limit across all shards. eviction.c has an example with
 * numbers.
 *
 * The *limit* is maxmemory, or that of one database. memory_limits.h has a shard's struct eviction for each, and says
 * what each counts and may evict. shard->eviction is the one of maxmemory.
 *
 * Every shard publishes the bytes that it uses of the limit, and the score of its best *victim*: the key that it would
 * evict next. A higher score means a better victim. The *total* of the bytes, and not the RSS, is compared with the
 * limit. A shard that finds it exceeded starts a reclaim run (memory_reclaim.h), which evicts wherever the best victims
 * are. The caller holds the shard's baton. */
#pragma once

#include "core/base/sync.h"
#include "core/keyspace/evict_pool.h"
#include "shards/storage/memory/eviction_model.h"
#include "shards/storage/memory/held_usage.h"
#include "shards/storage/memory/memory_reclaim.h"

#include <stdatomic.h>

struct engine;
struct server;
struct shard;

enum { EVICTION_SERVER = -1 }; /* in the place of a database number: the limit is maxmemory */

/* What a shard could evict. Its baton holder writes, and any thread reads. Both fields are hints that may be stale or
 * disagree; the shard checks the actual score before it evicts. */
struct eviction_offer {
    alignas(CACHE_LINE_BYTES) atomic_uint_fast64_t score; /* the score of the shard's best victim; 0: none */
    atomic_uint_fast64_t keys;                            /* the number of keys that the policy may evict */
};

/* A shard's state for one limit; apart from the offer, owned by the holder of its baton. */
struct eviction {
    struct eviction_offer offer;
    struct shard *shard;
    struct eviction_shared *shared;
    struct evict_rules *rules; /* the policy; borrowed from the shard's engine */
    int db;                    /* or EVICTION_SERVER */
    unsigned best_shard;       /* the last result of eviction_victim_choose */
    uint64_t limit_bytes;      /* as of the last eviction_configure; 0: none */
    int64_t published_bytes;   /* this shard's part of shared->used_bytes */
    int64_t seen_bytes;        /* the total as last read */
    uint64_t seen_at;          /* the message or iteration in which seen_bytes was read */
    uint64_t slack_bytes;      /* a change up to this size need not be published */
    /* For maxmemory: the size of this shard's unblessed entries that a transaction has borrowed. */
    uint64_t lent_bytes;
    /* The part of eviction_used_bytes that is not measured at each call. For maxmemory, that is the replication backlog
     * on shard 0, as of the last tick. For a database, it is all but the entries, as of the last publication. */
    int64_t extra_bytes;
    /* For maxmemory: the part of the total that belongs to limited databases, as of the last tick. Evicting cannot free
     * it. */
    uint64_t limited_bytes;
    uint64_t ceiling_bytes; /* how far the ceiling is above the limit (memory_policy.h) */
    bool is_unchanged; /* for maxmemory: since it was last reviewed, only limited databases have changed */
    bool is_new;       /* no tick has come since the database got its limit, so the total may be incomplete */
    bool is_unblocking;       /* a blocked client is being admitted again; see eviction_must_keep_values */
    bool has_evicted;         /* since the last tick */
    bool is_evictable;        /* counted in shared->evictable_shards */
    bool has_ranked_all;      /* eviction_victim_choose has compared all offers since the last tick */
    uint64_t total_at_tick;   /* the published total at the last tick */
    uint64_t inherited_bytes; /* the lowest total since the limit changed or eviction was last impossible */
    struct eviction_growth {  /* this shard's usage since its last reclaim run started */
        int64_t start_bytes, last_bytes, largest_step_bytes;
    } growth;
    uint64_t evicted_bytes;               /* evicted here since this shard last advanced the model clock */
    uint32_t exposed_clock, ranked_clock; /* the model clock at this shard's last sampling and last ranking */
    struct evict_pool pool;               /* the best victims found by sampling */
    struct keyspace_totals totals;        /* for a database: see eviction_totals */
    struct eviction_idle_clock idle_clock;
    struct memory_reclaim reclaim;
    struct ranking *ranking;        /* NULL without a cold store and without compression */
    struct {                        /* belongs to the cold store */
        size_t staying_bytes;       /* the RAM of the movable values that should stay while they are used */
        size_t unreachable_bytes;   /* movable bytes that the search for a victim has given up on */
        int64_t searched_ms;        /* how long writes have waited for a search since one found a victim */
        size_t loaded_bytes;        /* during a load: the data in RAM, in all of the shard's engines */
        unsigned refused_count;     /* victims in a row that could not move */
        unsigned spared_count;      /* victims in a row that would have given back no space */
        uint64_t rank_max;          /* a collection evicts the stubs with a higher rank; 0: not known yet */
        int64_t refused_live_bytes; /* of the store, at the last such victim */
    } store;
    /* During a global transaction; see I1 of held_usage.c. */
    struct held_usage recorded_usage, stopped_usage;
};

/* What all shards share for one limit; any thread. */
struct eviction_shared {
    alignas(CACHE_LINE_BYTES) _Atomic int64_t used_bytes; /* I2 of eviction.c */
    /* For maxmemory: the total is used_bytes plus reserved_bytes, less excess_bytes (I3 of eviction.c). */
    _Atomic int64_t reserved_bytes, excess_bytes;
    /* For a database: its parts of these two, and the limits from which they follow; 0: none. All are hints. */
    _Atomic int64_t reserved_part, excess_part;
    _Atomic int64_t reserved_limit, latest_limit;
    alignas(CACHE_LINE_BYTES) struct eviction *shards; /* for a database: its state on each shard; constant */
    alignas(CACHE_LINE_BYTES) atomic_uint evictable_shards; /* I1 of eviction.c */
    atomic_uint offer_period; /* in which the sleeping shards were last asked for new offers. Only a hint. */
    alignas(CACHE_LINE_BYTES) _Atomic int64_t class_bytes[KEYSPACE_CLASS_COUNT]; /* I4 of ranking.c */
    _Atomic uint64_t loaded_bytes; /* I3 of tier_spill.c. Only a hint. */
    /* The remaining fields are the shared statistics of allkeys-auto (eviction_model.c). */
    alignas(CACHE_LINE_BYTES) atomic_uint_fast64_t model_clock;
    alignas(CACHE_LINE_BYTES) struct ck_spinlock_fas merge_lock;
    uint32_t merged_clock;
    struct hit_counts counts;
};

/* Adds server->base_bytes to the total of maxmemory. Call once, before the shards run. */
void eviction_add_base_bytes(struct server *server);

void eviction_deinit(struct eviction *eviction);

/* Applies the shard's new configuration, in which the limit is `limit_bytes`. */
void eviction_configure(struct eviction *eviction, uint64_t limit_bytes);

static inline bool eviction_is_of_server(const struct eviction *eviction) {
    return eviction->db == EVICTION_SERVER;
}

/* Another shard's state for the same limit. Only its offer may be read, unless that shard is stopped. */
const struct eviction *eviction_of_shard(const struct eviction *eviction, unsigned index);

/* For a database: makes maxmemory keep its free memory up to `bytes`, from now on and for all shards. */
void eviction_reserve(struct eviction *eviction, uint64_t bytes);

/* The sums over this shard's keys that the limit may evict, compress or move. Borrowed until one of them changes. */
const struct keyspace_totals *eviction_totals(struct eviction *eviction);

/* Like eviction_totals, for an engine that the shard may be loading. The result may be `scratch`. */
const struct keyspace_totals *eviction_totals_in(const struct eviction *eviction, const struct engine *engine,
                                                 struct keyspace_totals *scratch);

/* Estimates what evicting all those keys would free. For maxmemory, it loops over the databases. */
uint64_t eviction_data_bytes(const struct eviction *eviction);

/* The part of the limit that such keys can take on all shards together. */
uint64_t eviction_capacity_bytes(const struct eviction *eviction);

/* Refreshes what the shard publishes, and enforces the limit without traffic. Call at each tick. */
void eviction_tick(struct eviction *eviction);

/* When eviction_tick is next due (features.def). */
int64_t eviction_due_ms(struct eviction *eviction);

/* Publishes this shard's exact usage and its best victim. */
void eviction_publish(struct eviction *eviction);

/* Calls eviction_publish if this shard's state has changed enough to matter to other shards. Call after a batch, a
 * visit and an event loop iteration. */
void eviction_publish_change(struct eviction *eviction);

/* Returns this shard's part of the total, in O(1). It falls when the shard frees memory that another shard has
 * allocated, and may be negative. Use it only to measure changes. */
int64_t eviction_used_bytes(const struct eviction *eviction);

/* The memory that the server uses, as the shards have last published it. Any thread. */
uint64_t eviction_published_bytes(const struct server *server);

/* What maxmemory keeps free for the limited databases (memory_limits.h). Any thread. */
uint64_t eviction_reserved_bytes(const struct server *server);

/* eviction_published_bytes, less what limited databases have above their limits and are about to evict. */
uint64_t eviction_lasting_bytes(const struct shard *shard);

/* Returns the total. It is exact for this shard; each other shard's part may be off by its slack.
 * Publishes this shard's change if that exceeds the slack. */
uint64_t eviction_total_bytes(struct eviction *eviction);

/* Like eviction_total_bytes, but publishes nothing. In a global transaction the result is exact for all shards that the
 * transaction holds. */
uint64_t eviction_peek_total_bytes(const struct eviction *eviction);

/* The remaining functions may be called whether or not the limit is set. */

/* True on a replica that ignores the limits. It refuses and evicts nothing. It still compresses and moves values, so
 * eviction_fits can be false there. */
bool eviction_is_ignored(const struct shard *shard);

/* True if the limit is set, and not ignored. */
bool eviction_has_limit(const struct eviction *eviction);

/* True if the total plus `bytes` is within the limit, or none applies. */
bool eviction_fits(struct eviction *eviction, uint64_t bytes);

/* True if the total is more than a margin below the limit. */
bool eviction_has_spare_ram(struct eviction *eviction);

/* Returns the bytes that one command may add: the free memory and, if keys can be evicted, a quarter of the limit.
 * Returns UINT64_MAX if no limit applies. Commands that can add much more than the size of their arguments ask this
 * first. `raise_bytes` is treated as if it were part of the limit. */
uint64_t eviction_room_bytes(struct eviction *eviction, uint64_t raise_bytes);

/* True if one command may add `bytes`, for which it has allocated `allocated_bytes` so far. Those bytes are then
 * published in advance, so that commands on other shards cannot take the same memory. The shard's next publication
 * corrects any difference from what the command has really added. `raise_bytes` is as for eviction_room_bytes. */
bool eviction_claim(struct eviction *eviction, uint64_t bytes, uint64_t allocated_bytes,
                    uint64_t raise_bytes);

/* Gives back at once what the last command has claimed but not kept. Publishes no growth. */
void eviction_release_claim(struct eviction *eviction);

/* True if the total is so far above the limit that writes must wait for eviction. */
bool eviction_is_behind(struct eviction *eviction);

/* True if some shard can free memory, as last published. */
bool eviction_is_possible(const struct eviction *eviction);

/* True if the limit refuses writes: it is exceeded, and nothing can be evicted. */
bool eviction_is_full(struct eviction *eviction);

/* False while this shard must keep its keys: without a limit, during CLIENT PAUSE, loading and shutdown. */
bool eviction_is_allowed(const struct eviction *eviction);

/* True when `bytes` more fit, or eviction is possible and keeps up. Evicts nothing. */
bool eviction_has_headroom(struct eviction *eviction, uint64_t bytes);

/* Starts eviction if memory is over the limit. Other shards do their part later. Does nothing during an
 * attempt (run.undo), whose rollback would discard the deletions' effects. */
void eviction_enforce(struct eviction *eviction);

/* Like eviction_enforce. Beyond the overrun, it first blocks while this shard's values move to the cold store. */
void eviction_catch_up(struct eviction *eviction);

/* Starts eviction if memory is over the limit. Returns true if a command that needs memory may run, which is the case
 * if memory fits or some shard can evict. */
bool eviction_free_memory(struct eviction *eviction);

/* True if no value may move to the cold store now, because a request is running or a blocked one is about to. It has
 * found its values in RAM, may hold no locks on them, and can no longer wait for them. */
bool eviction_must_keep_values(const struct eviction *eviction);

/* True if only the eviction of this shard's locked keys can keep the limit; see eviction_victim_evict_held. */
bool eviction_needs_locked_keys(struct eviction *eviction);
