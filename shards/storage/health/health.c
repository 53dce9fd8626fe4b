/* health.c: collects the reasons from atomics, so that the answer does not depend on a shard that may be stuck.
 *
 * A script that delays PING also delays all writes on a primary with replicas, because a failover may follow, and the
 * other shards would go on acknowledging writes. From busy-reply-threshold on, reads then get BUSY on all shards. PING
 * waits for only one delay, so overlapping ones do not add up. A replica that has stopped applying stops acknowledging,
 * so that any primary shows its lag.
 *
 * A replica with a reason that has any effect reports priority 0 to sentinels. With HEALTH_STOPS_STREAM, it also
 * reports its link as down. */
#include "shards/storage/health/health.h"

#include "core/base/buf.h"
#include "core/base/min_max.h"
#include "core/config/sections/aof.h"
#include "core/config/sections/replication.h"
#include "core/io/io_system.h"
#include "shards/request/commit/effect_log.h"
#include "shards/request/gate/gate.h"
#include "shards/request/gate/gate_cause.h"
#include "shards/runtime/server.h"
#include "shards/storage/flash/tier_health.h"
#include "shards/storage/persistence/aof_state.h"
#include "shards/storage/persistence/disk_stall.h"
#include "shards/storage/persistence/rdb_save.h"

static const struct health rows[HEALTH_REASON_COUNT] = {
    [HEALTH_OK] = {.status = "ok"},
#define HEALTH(id, name, bits, words)                                                                        \
    [HEALTH_##id] = {.reason = HEALTH_##id, .status = name, .text = words, .effects = bits},
#include "shards/storage/health/health.def"
#undef HEALTH
};

static unsigned bit(enum health_reason reason, bool is_set) {
    return (unsigned)is_set << reason;
}

/* Returns the earlier of two times, where 0 means "none". */
static int64_t earlier(int64_t a_ms, int64_t b_ms) {
    return a_ms == 0 || (b_ms != 0 && b_ms < a_ms) ? b_ms : a_ms;
}

/* Returns the start of the oldest script that is a delay, or 0. */
static int64_t script_since_ms(const struct server *server) {
    int64_t since_ms = 0;
    for (unsigned i = 0; atomic_load(&server->health->script_count) != 0 && i < server->shard_count; i++)
        since_ms = earlier(since_ms, atomic_load(&server->health->script_since_ms[i]));
    return since_ms;
}

static int64_t age_ms(int64_t since_ms) {
    return since_ms ? io_clock_ms(CLOCK_MONOTONIC) - since_ms : 0;
}

/* Returns the start of the file operation that writes wait for, if that has become a delay; else 0. */
static int64_t disk_since_ms(const struct server *server) {
    int64_t since_ms = atomic_load(&server->aof_stall->awaited_since_ms);
    return age_ms(since_ms) >= HEALTH_DELAY_MS ? since_ms : 0;
}

int64_t health_delay_since_ms(const struct server *server) {
    return earlier(script_since_ms(server), disk_since_ms(server));
}

static unsigned flash_reasons(const struct server *server) {
    struct tier_health flash = tier_health_get(server);
    return bit(HEALTH_FLASH_STALLED, flash.is_stalled) |
           bit(HEALTH_FLASH_WRITE_ERROR, flash.has_write_error) |
           bit(HEALTH_FLASH_READ_ERROR, flash.has_many_unreadable) |
           bit(HEALTH_FLASH_UNREADABLE, flash.has_new_unreadable);
}

struct health health_check(const struct server *server) {
    bool has_aof_error = gate_aof_fault(server) != ERR_OK;
    unsigned ignored = atomic_load(&server->health->ignored);
    int64_t disk_ms = age_ms(disk_since_ms(server)), script_ms = age_ms(script_since_ms(server));
    unsigned reasons = atomic_load(&server->health->reported) | flash_reasons(server) |
                       bit(HEALTH_SHUTTING_DOWN,
                           atomic_load(&server->is_stopping) || atomic_load(&server->save->has_final)) |
                       bit(HEALTH_LOADING, gate_is_loading(server)) |
                       bit(HEALTH_REPLICA_AOF_ERROR, has_aof_error && atomic_load(&server->is_replica)) |
                       bit(HEALTH_AOF_ERROR, gate_is_closed(server, GATE_AOF_STALL)) |
                       bit(HEALTH_SNAPSHOT_ERROR, gate_is_closed(server, GATE_SNAPSHOT_ERROR) ||
                                                      gate_is_closed(server, GATE_SNAPSHOT_STALL)) |
                       bit(HEALTH_SUPERSEDED, gate_is_closed(server, GATE_SUPERSEDED)) |
                       bit(HEALTH_DISK_STUCK, disk_ms >= HEALTH_STUCK_MS) |
                       bit(HEALTH_SCRIPT_STUCK, script_ms >= HEALTH_STUCK_MS);
    /* A migration stops only the writes to its own keys, so the server stays ready. */
    struct gate_stall stall = gate_cause_find_stall(server);
    reasons |=
        bit(HEALTH_WRITES_STUCK, stall.cause != GATE_CAUSE_NONE && stall.cause != GATE_CAUSE_MIGRATION);
    /* Indexing is read last. It begins just before loading or a full sync ends, so in this order the server never looks
     * healthy between the two. */
    reasons |= bit(HEALTH_INDEXING, atomic_load(&server->health->indexing_count) != 0);
    /* An AOF error is never ignored: after `appendonly no`, it still refuses writes until a running rewrite has been
     * canceled. */
    reasons = (reasons & ~ignored) | bit(HEALTH_AOF_ERROR, has_aof_error);
    struct health health = rows[reasons ? __builtin_ctz(reasons) : HEALTH_OK];
    if (health.reason == HEALTH_WRITES_STUCK ||
        (health.reason == HEALTH_LOADING && stall.cause == GATE_CAUSE_FLASH_LOAD))
        health.text = stall.text;
    for (; reasons != 0; reasons &= reasons - 1)
        health.effects |= rows[__builtin_ctz(reasons)].effects;
    if (health.effects & HEALTH_HANGS)
        health.stuck_ms = MAX_OF(disk_ms, script_ms);
    return health;
}

void health_configure(struct server *server, const struct config *config) {
    atomic_store(&server->health->ignored,
                 bit(HEALTH_REPLICA_AOF_ERROR, config_replication(config)->replica_ignore_disk_write_errors) |
                     bit(HEALTH_AOF_ERROR, !config_aof(config)->appendonly) |
                     bit(HEALTH_SNAPSHOT_ERROR, !gate_needs_snapshots(config)) |
                     bit(HEALTH_LINK_DOWN, config_replication(config)->replica_serve_stale_data));
}

ATTR_LINK_INLINE void health_set(struct server *server, enum health_reason reason, bool is_present) {
    atomic_uint *reported = &server->health->reported;
    unsigned mask = bit(reason, true);
    if (LIKELY((atomic_load(reported) & mask) == bit(reason, is_present)))
        return;
    if (is_present)
        atomic_fetch_or(reported, mask);
    else
        atomic_fetch_and(reported, ~mask);
}

void health_note_replicas(struct shard *shard) {
    const struct config *config = shard->engine.config;
    bool needs_replicas = config_replication(config)->min_replicas_to_ack != 0 ||
                          config_replication(config)->min_replicas_to_write != 0;
    health_set(shard->server, HEALTH_TOO_FEW_REPLICAS,
               needs_replicas && !config->is_sentinel && gate_is_in_force(shard, GATE_TOO_FEW_REPLICAS));
}

void health_set_indexing(struct shard *shard, bool is_indexing) {
    struct health_shared *shared = shard->server->health;
    if (shared->is_indexing[shard->index] == is_indexing)
        return;
    shared->is_indexing[shard->index] = is_indexing;
    dcheck(is_indexing || atomic_load(&shared->indexing_count) != 0); /* I2 */
    if (is_indexing)
        atomic_fetch_add(&shared->indexing_count, 1);
    else
        atomic_fetch_sub(&shared->indexing_count, 1);
}

void health_note_script(struct shard *shard, int64_t elapsed_ms) {
    struct health_shared *shared = shard->server->health;
    if (elapsed_ms < HEALTH_DELAY_MS || atomic_load(&shared->script_since_ms[shard->index]) != 0)
        return;
    atomic_store(&shared->script_since_ms[shard->index], io_clock_ms(CLOCK_MONOTONIC) - elapsed_ms);
    atomic_fetch_add(&shared->script_count, 1);
    shared->is_pausing_writes[shard->index] = effect_log_is_on(shard);
    if (effect_log_is_on(shard))
        gate_cause_set(shard->server, GATE_CAUSE_SCRIPT, true);
}

void health_end_script(struct shard *shard) {
    struct health_shared *shared = shard->server->health;
    if (LIKELY(atomic_load(&shared->script_since_ms[shard->index]) == 0))
        return;
    atomic_store(&shared->script_since_ms[shard->index], 0);
    dcheck(atomic_load(&shared->script_count) != 0); /* I2 */
    atomic_fetch_sub(&shared->script_count, 1);
    if (shared->is_pausing_writes[shard->index])
        gate_cause_set(shard->server, GATE_CAUSE_SCRIPT, false);
}

/* After a disk error, PING gets the same error text from the gate as a write would. A bad flash device closes no
 * gate. */
bool health_admit_ping(struct shard *shard, struct buf *error) {
    struct health health = health_check(shard->server);
    if (LIKELY(!(health.effects & HEALTH_FAILS)))
        return true;
    unsigned flash = flash_reasons(shard->server) & ~bit(HEALTH_FLASH_UNREADABLE, true);
    if (flash != 0)
        health = rows[__builtin_ctz(flash)];
    else if (shard->server->sentinel == NULL && !gate_is_closed(shard->server, GATE_SUPERSEDED))
        return !gate_refuses(shard, GATE_FOR_PING, CMD_WRITE, error);
    buf_printf(error, "MISCONF %s", health.text);
    return false;
}
