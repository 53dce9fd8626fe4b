/* aof_epoch.c: sends epoch markers and tracks which epoch is durable.
 *
 * Under everysec and no there is one marker per tick, ten a second at the default hz, so that a power loss drops little
 * more than the unsynced data. Under always there is one a second, only to bound recovery's search for incomplete
 * transactions. A change of appendfsync applies only from the next marker, which the next tick sends.
 *
 * Each marker also records the last epoch that is durable on all shards (`settled`). Only this record lets recovery
 * tell damage to fsynced writes from a torn tail. So when writes cease, one more marker follows as soon as the last is
 * durable. After that, an idle server sends none.
 *
 * All shards share one dirty flag. A shard's first frame after a marker sets it, and shard 0 clears it before
 * sending the next marker. A frame created between the clearing and the marker's arrival precedes the marker and is
 * covered by it; a later frame sets the flag again.
 *
 * A write survives a power loss if it precedes a marker that is durable on all shards. Under always, every
 * acknowledged write survives once the marker that began that policy is durable. Neither holds unless
 * aof_rewrite_is_aof_loadable.
 *
 * A shard in a long command does not reach its markers. After 0.8 s without a common marker, or three ticks if that is
 * longer, writes on all shards wait. Under everysec and the default hz, a power cut thus loses at most two seconds'
 * worth of acknowledged writes.
 *
 * Markers are written inside a script only once it is busy. Earlier, they could overtake queued requests whose pipeline
 * has continued on another shard.
 *
 * The writes that a power cut loses during a long command can be as old as that command is long. A shard without writes
 * gets each marker too, or recovery could not tell its segment from one that has lost its end. */
#include "shards/storage/persistence/aof_epoch.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/aof.h"
#include "shards/request/commit/commit.h"
#include "shards/request/commit/commit_group.h"
#include "shards/request/waiting/busy.h"
#include "shards/runtime/delivery.h"
#include "shards/runtime/injected_bugs.h"
#include "shards/runtime/server.h"
#include "shards/storage/persistence/aof.h"
#include "shards/storage/persistence/aof_rewrite.h"
#include "shards/storage/persistence/aof_state.h"

static const int64_t MARKER_ALWAYS_NS = NS_PER_S;

struct aof_epoch_marker {
    struct message message;
    uint64_t epoch;
    uint64_t settled;
    enum aof_sync sync;
    struct commit_member *member; /* only in the marker that begins appendfsync always */
};

enum aof_sync aof_epoch_policy(const struct config *config) {
    switch (config_aof(config)->appendfsync) {
    case APPENDFSYNC_NO: return AOF_SYNC_NO;
    case APPENDFSYNC_EVERYSEC: return AOF_SYNC_EVERYSEC;
    case APPENDFSYNC_ALWAYS: return AOF_SYNC_ALWAYS;
    }
    return AOF_SYNC_EVERYSEC;
}

static void on_marker(struct shard *shard, struct message *message) {
    struct aof_epoch_marker *marker = CONTAINER_OF(message, struct aof_epoch_marker, message);
    if (marker->member)
        commit_begin_group(shard, marker->member);
    if (shard->aof)
        aof_append_marker(shard, marker->epoch, marker->settled, marker->sync);
    if (marker->member)
        commit_end_group(shard);
    mem_free(marker);
}

/* Handles a marker during a busy script. The marker must keep its place among the effects, so it does not overtake a
 * message from another shard. */
static bool on_marker_while_busy(struct shard *shard, struct message *message,
                                 const struct message_busy *busy) {
    const struct aof_epoch_marker *marker = CONTAINER_OF(message, struct aof_epoch_marker, message);
    if (!busy->is_next || marker->member || aof_is_in_txn(shard))
        return false;
    bool is_running_script = atomic_load_explicit(&shard->busy->word, memory_order_relaxed) != 0;
    if (shard->aof && is_running_script &&
        !aof_append_marker_while_busy(shard, marker->epoch, marker->settled, marker->sync))
        return false;
    if (shard->aof && !is_running_script)
        aof_append_marker(shard, marker->epoch, marker->settled, marker->sync);
    mem_free(message);
    return true;
}

/* The last epoch that is durable on all shards. */
static uint64_t aof_epoch_durable(const struct server *server) {
    uint64_t all = UINT64_MAX;
    for (unsigned i = 0; i < server->shard_count; i++) {
        uint64_t one =
            atomic_load_explicit(&server->shards[i]->aof_status->durable_epoch, memory_order_acquire);
        all = MIN_OF(one, all);
    }
    return all;
}

/* The durable epoch if its marker is in the current segments, else 0. */
static uint64_t aof_epoch_settled(const struct server *server) {
    uint64_t durable = aof_epoch_durable(server);
    return durable >= server->aof->first_epoch ? durable : 0;
}

static void aof_epoch_send(struct shard *shard, enum aof_sync sync) {
    struct server *server = shard->server;
    struct message *markers[SHARDS_MAX];
    uint64_t epoch = ++server->aof->epoch;
    uint64_t settled = aof_epoch_settled(server);
    struct commit_group *group = NULL;
    if (settled >= server->aof->unsettled_epoch)
        server->aof->unsettled_epoch = 0;
    if (sync != AOF_SYNC_ALWAYS) {
        server->aof->always_epoch = UINT64_MAX;
        atomic_store(&server->aof->is_always, false);
    } else if (server->aof->always_epoch == UINT64_MAX) {
        struct shard_set all = {{0}};
        for (unsigned i = 0; i < server->shard_count; i++)
            shard_set_add(&all, i);
        group = commit_group_new(&all);
        server->aof->always_epoch = epoch;
    }
    for (unsigned i = 0; i < server->shard_count; i++) {
        struct aof_epoch_marker *marker = mem_zalloc(sizeof *marker);
        *marker = (struct aof_epoch_marker){{.run = on_marker, .run_while_busy = on_marker_while_busy},
                                            epoch,
                                            settled,
                                            sync,
                                            group ? commit_group_member(group, i) : NULL};
        markers[i] = &marker->message;
    }
    for (unsigned i = 0; i < server->shard_count && INJECTED(UNORDERED_MARKER); i++) {
        shard_send(shard, i, markers[i]);
        INJECTED_PAUSE(5000);
    }
    if (!INJECTED(UNORDERED_MARKER))
        delivery_broadcast(shard, markers);
}

uint64_t aof_epoch_request(struct server *server) {
    /* Read before setting the flag, which may trigger this marker. */
    uint64_t next = atomic_load(&server->aof->epoch) + 1;
    atomic_store(&server->aof->is_dirty, true);
    return next;
}

bool aof_epoch_is_durable(const struct server *server, uint64_t epoch) {
    return atomic_load(&server->aof->is_always) ||
           (epoch != 0 && atomic_load(&server->aof->durable_epoch) >= epoch);
}

/* Updates the two values that aof_epoch_is_durable reads. */
static void aof_epoch_publish(struct server *server) {
    uint64_t durable = aof_epoch_durable(server);
    bool is_loadable = aof_rewrite_is_aof_loadable(server) && atomic_load(&server->aof->closing_count) == 0;
    atomic_store(&server->aof->is_always, is_loadable && durable >= server->aof->always_epoch);
    if (is_loadable && durable > atomic_load(&server->aof->durable_epoch))
        atomic_store(&server->aof->durable_epoch, durable);
}

/* No markers are sent while the AOF is being enabled or disabled. */
static bool aof_epoch_is_on(const struct shard *shard) {
    return shard->aof != NULL && !aof_is_detached(shard) &&
           atomic_load(&shard->server->aof->closing_count) == 0 &&
           !atomic_load_explicit(&shard->server->is_stopping, memory_order_relaxed);
}

/* Returns the last epoch that all shards have appended. The cached server->aof->common_epoch is a lower bound, and the
 * caller's own epoch an upper bound. If the two are equal, no scan is needed. So after each marker, usually only the
 * first shard to tick reads the epochs of all others. */
static uint64_t aof_epoch_common(const struct shard *shard) {
    const struct server *server = shard->server;
    uint64_t common = atomic_load(&shard->aof_status->appended_epoch);
    if (common == atomic_load(&server->aof->common_epoch))
        return common;
    for (unsigned i = 0; i < server->shard_count; i++) {
        uint64_t one =
            atomic_load_explicit(&server->shards[i]->aof_status->appended_epoch, memory_order_acquire);
        common = MIN_OF(one, common);
    }
    atomic_store(&server->aof->common_epoch, common);
    return common;
}

void aof_epoch_check_lag(struct shard *shard) {
    if (shard->aof)
        aof_check_marker_lag(shard, aof_epoch_common(shard), aof_epoch_is_on(shard));
}

/* Whether the last writes have become durable, and no marker records that yet. */
static bool aof_epoch_can_settle(const struct server *server) {
    return server->aof->unsettled_epoch != 0 && aof_epoch_settled(server) >= server->aof->unsettled_epoch;
}

void aof_epoch_tick(struct shard *shard) {
    struct server *server = shard->server;
    if (atomic_load_explicit(&server->is_stopping, memory_order_relaxed))
        return;
    aof_epoch_publish(server);
    if (!aof_epoch_is_on(shard))
        return;
    enum aof_sync sync = aof_epoch_policy(server->config);
    bool is_always = aof_is_always(shard);
    bool has_changed = sync != aof_policy(shard);
    if (!has_changed && is_always && io_now_ns(shard->io) < server->aof->next_marker_ns)
        return;
    bool has_writes = atomic_exchange_explicit(&server->aof->is_dirty, false, memory_order_relaxed);
    if (!has_writes && !has_changed && !aof_epoch_can_settle(server))
        return;
    server->aof->next_marker_ns = io_now_ns(shard->io) + MARKER_ALWAYS_NS;
    aof_epoch_send(shard, sync);
    if (has_writes)
        server->aof->unsettled_epoch = server->aof->epoch;
}
