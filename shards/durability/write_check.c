/* write_check.c: the OOM and MISCONF checks. */
#include "shards/durability/write_check.h"

#include "core/base/attr.h"
#include "core/base/buf.h"
#include "core/base/err.h"
#include "core/resp/reply_err.h"
#include "shards/durability/aof.h"
#include "shards/durability/aof_state.h"
#include "shards/durability/disk_stall.h"
#include "shards/durability/rdb_save.h"
#include "shards/memory/eviction.h"
#include "shards/runtime/server.h"

bool write_check_needs_snapshots(const struct config *config) {
    return config->stop_writes_on_bgsave_error && config->save.count != 0;
}

static bool write_check_rdb(const struct shard *shard, bool is_concerned, struct buf *error) {
    const struct config *config = shard->engine.config;
    bool is_failing = atomic_load_explicit(&shard->server->save->is_failing, memory_order_relaxed) ||
                      disk_stall_is_active(shard->server->rdb_stall);
    if (LIKELY(!is_failing) || !write_check_needs_snapshots(config) || !is_concerned)
        return true;
    BUF_PUT_LIT(error,
                "MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to "
                "disk. Commands that may modify the data set are disabled, because this instance is "
                "configured to report errors during writes if RDB snapshotting fails "
                "(stop-writes-on-bgsave-error option). Please check the Redis logs for details about the "
                "RDB error.");
    return false;
}

bool write_check_aof(struct shard *shard, uint32_t flags, struct buf *error) {
    enum err fault = (enum err)atomic_load_explicit(&shard->server->aof->fault, memory_order_relaxed);
    if (UNLIKELY(disk_stall_is_active(shard->server->aof_stall)) && shard->engine.config->appendonly)
        fault = ERR_STALLED;
    if (LIKELY(fault == ERR_OK) || !(flags & CMD_WRITE))
        return true;
    if (!shard->engine.config->appendonly &&
        !aof_holds_replies(shard)) /* the error stays until it has closed */
        return true;
    buf_printf(error, "MISCONF Errors writing to the AOF file: %s", err_text(fault));
    return false;
}

bool write_check_disk(struct shard *shard, uint32_t flags, struct buf *error) {
    return write_check_rdb(shard, (flags & CMD_WRITE) != 0, error) && write_check_aof(shard, flags, error);
}

ATTR_LINK_INLINE bool write_check_has_replicas(const struct shard *shard) {
    const struct config *config = shard->engine.config;
    const struct server *server = shard->server;
    if (LIKELY((config->min_replicas_to_write | config->min_replicas_to_ack) == 0))
        return true;
    return atomic_load_explicit(&server->acking_replicas, memory_order_relaxed) >=
               config->min_replicas_to_ack &&
           (config->min_replicas_max_lag == 0 ||
            atomic_load_explicit(&server->good_replicas, memory_order_relaxed) >=
                config->min_replicas_to_write);
}

bool write_check_is_read_only(const struct shard *shard) {
    return shard->engine.is_replica && shard->engine.config->replica_read_only;
}

bool write_check_stops_replica(const struct shard *shard) {
    return atomic_load(&shard->server->aof->fault) != ERR_OK &&
           !shard->engine.config->replica_ignore_disk_write_errors;
}

bool write_check_is_stale(const struct shard *shard) {
    if (UNLIKELY(atomic_load_explicit(&shard->server->is_superseded, memory_order_relaxed)))
        return true;
    return !shard->engine.config->replica_serve_stale_data && atomic_load(&shard->server->is_replica) &&
           (!atomic_load(&shard->server->is_link_up) || write_check_stops_replica(shard));
}

#define NO_REPLICAS "NOREPLICAS Not enough good replicas to write."

bool write_check_replicas(const struct shard *shard, uint32_t flags, struct buf *error) {
    if ((flags & CMD_WRITE) && UNLIKELY(atomic_load(&shard->server->is_replica))) {
        if (shard->engine.config->replica_read_only)
            buf_put_bytes(error, reply_err_text(REPLY_ERR_READONLY));
        return !shard->engine.config->replica_read_only;
    }
    if (!(flags & CMD_WRITE) || write_check_has_replicas(shard))
        return true;
    BUF_PUT_LIT(error, NO_REPLICAS);
    return false;
}

const char *write_check_find_late_refusal(const struct shard *shard) {
    if (write_check_is_read_only(shard))
        return reply_err_text(REPLY_ERR_READONLY).ptr;
    return atomic_load(&shard->server->is_replica) || write_check_has_replicas(shard) ? NULL : NO_REPLICAS;
}

bool write_check(struct shard *shard, uint32_t flags, struct buf *error) {
    if (UNLIKELY(shard->engine.config->maxmemory != 0) && (flags & CMD_DENYOOM) &&
        !eviction_free_memory(shard)) {
        buf_put_bytes(error, reply_err_text(REPLY_ERR_OOM));
        return false;
    }
    return write_check_disk(shard, flags, error) && write_check_replicas(shard, flags, error);
}
