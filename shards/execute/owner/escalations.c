/* escalations.c: a direct-mapped table. A record that seems to last longer than ESCALATIONS_TTL_MS_MAX has expired. */
#include "shards/execute/owner/escalations.h"

#include "core/base/time_units.h"
#include "shards/runtime/server.h"

enum { TIME_BITS = 40, LOG_INTERVAL_MS = 1000 };

static const uint64_t TIME_MASK = (UINT64_C(1) << TIME_BITS) - 1;

static uint64_t hash_of(const struct shard *shard, uint64_t subject, struct bytes key) {
    uint64_t pair[2] = {subject, placement_slot(&shard->server->placement, key)};
    return keyhash_hash(bytes_of(pair, sizeof pair), shard->server->hash_seed);
}

static atomic_uint_fast64_t *record_of(const struct shard *shard, uint64_t hash) {
    return &shard->server->escalations->records[hash % ESCALATIONS_RECORDS];
}

/* The time of the iteration would be too old after a long script. */
static int64_t record_clock_ms(const struct shard *shard) {
    return io_fresh_ns(shard->io) / NS_PER_MS;
}

/* The remaining lifetime of a record, or 0. */
static int64_t ttl_ms_of(const struct shard *shard, uint64_t record) {
    uint64_t ttl_ms = (record - (uint64_t)record_clock_ms(shard)) & TIME_MASK;
    return ttl_ms <= ESCALATIONS_TTL_MS_MAX ? (int64_t)ttl_ms : 0;
}

static bool exists(const struct shard *shard, uint64_t hash) {
    uint64_t record = atomic_load_explicit(record_of(shard, hash), memory_order_relaxed);
    return (record ^ hash) >> TIME_BITS == 0 && ttl_ms_of(shard, record) != 0;
}

void escalations_put(const struct shard *shard, uint64_t subject, struct bytes key, int64_t ttl_ms) {
    uint64_t hash = hash_of(shard, subject, key);
    if (ttl_ms_of(shard, atomic_load_explicit(record_of(shard, hash), memory_order_relaxed)) > ttl_ms)
        return;
    uint64_t record = (hash & ~TIME_MASK) | ((uint64_t)(record_clock_ms(shard) + ttl_ms) & TIME_MASK);
    atomic_store_explicit(record_of(shard, hash), record, memory_order_relaxed);
}

bool escalations_has(const struct shard *shard, uint64_t subject, struct bytes key) {
    return exists(shard, hash_of(shard, subject, key));
}

bool escalations_may_log(const struct shard *shard) {
    atomic_int_fast64_t *logged_ms = &shard->server->escalations->logged_ms;
    int_fast64_t last_ms = atomic_load_explicit(logged_ms, memory_order_relaxed);
    return (last_ms == 0 || shard->host.now_ms - last_ms >= LOG_INTERVAL_MS) &&
           atomic_compare_exchange_strong_explicit(logged_ms, &last_ms, shard->host.now_ms,
                                                   memory_order_relaxed, memory_order_relaxed);
}
