/* features.c: expands features.def into the allocations of a shard and a server, and into the calls of each event.
 *
 * A call that fails ends its event, and nothing is undone. So the calls that stop and free a feature must accept one
 * that has not started. Where all features must finish one step before any begins the next, the steps are separate
 * events. */
#include "shards/server/lifecycle/features.h"
#include "shards/execute/blocking/wake_index.h"
#include "shards/pubsub/event_order.h"
#include "shards/pubsub/receipt.h"
#include "shards/pubsub/reply_watch.h"
#include "shards/request/waiting/reply_limit.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/config_db_limits.h"
#include "core/config/config_id.h"
#include "core/config/sections/basalt.h"
#include "core/os/syscall_probe.h"
#include "net/tls_context.h"
#include "shards/cluster/gossip/gossip_host.h"
#include "shards/cluster/migration/migration.h"
#include "shards/cluster/rpc/node_call.h"
#include "shards/cluster/sentinel/sentinel_host.h"
#include "shards/execute/acl/acl_enforce.h"
#include "shards/execute/acl/acl_log.h"
#include "shards/execute/acl/acl_update.h"
#include "shards/execute/blocking/blocking.h"
#include "shards/execute/blocking/wait_queue.h"
#include "shards/execute/owner/escalations.h"
#include "shards/execute/owner/locked_expiry.h"
#include "shards/execute/owner/txn_retry.h"
#include "shards/execute/owner/watch.h"
#include "shards/execute/scripts/functions.h"
#include "shards/execute/scripts/script_busy.h"
#include "shards/execute/scripts/scripting.h"
#include "shards/execute/txn/borrow_budget.h"
#include "shards/execute/txn/loan.h"
#include "shards/execute/txn/told_times.h"
#include "shards/execute/txn/txn_borrow.h"
#include "shards/execute/txn/txn_global.h"
#include "shards/frontend/clients/accept.h"
#include "shards/frontend/clients/client_cron.h"
#include "shards/frontend/clients/conn_balance.h"
#include "shards/frontend/clients/conn_move.h"
#include "shards/frontend/clients/listeners.h"
#include "shards/frontend/clients/protocol_abuse.h"
#include "shards/frontend/route/audience.h"
#include "shards/frontend/route/prefetch.h"
#include "shards/frontend/route/solo.h"
#include "shards/pubsub/notify.h"
#include "shards/pubsub/pubsub.h"
#include "shards/pubsub/subscriber_index.h"
#include "shards/pubsub/tracking.h"
#include "shards/replication/backup/backup.h"
#include "shards/replication/primary/repl_commit.h"
#include "shards/replication/role/replication.h"
#include "shards/request/commit/commit.h"
#include "shards/request/commit/pending_replies.h"
#include "shards/request/gate/client_pause.h"
#include "shards/request/gate/gate.h"
#include "shards/request/gate/gate_state.h"
#include "shards/request/inflight/linked_keys.h"
#include "shards/request/inflight/port_request.h"
#include "shards/request/slots/slot_stats.h"
#include "shards/request/slots/slots.h"
#include "shards/request/stats/commandlog.h"
#include "shards/request/stats/latency.h"
#include "shards/request/stats/monitor.h"
#include "shards/request/stats/stats.h"
#include "shards/request/stats/user_stats.h"
#include "shards/request/waiting/busy.h"
#include "shards/request/waiting/cold_budget.h"
#include "shards/request/waiting/conn_suspend.h"
#include "shards/request/waiting/intake_wait.h"
#include "shards/request/waiting/writer_hold.h"
#include "shards/runtime/server.h"
#include "shards/runtime/shard_loads.h"
#include "shards/search/definitions/definitions.h"
#include "shards/search/query/search_indexing.h"
#include "shards/search/query/search_shared.h"
#include "shards/server/admin/cmd_config.h"
#include "shards/server/admin/info_publish.h"
#include "shards/server/admin/info_request.h"
#include "shards/server/busy/busy_loop.h"
#include "shards/server/busy/watchdog.h"
#include "shards/server/lifecycle/cron.h"
#include "shards/server/lifecycle/server_lifecycle.h"
#include "shards/server/metrics/metrics_http.h"
#include "shards/server/prefixes/prefix_status.h"
#include "shards/server/process/crash_report.h"
#include "shards/server/process/shutdown.h"
#include "shards/storage/compression/compression.h"
#include "shards/storage/compression/compression_estimate.h"
#include "shards/storage/compression/compressor.h"
#include "shards/storage/compression/training.h"
#include "shards/storage/flash/tier.h"
#include "shards/storage/flash/tier_status.h"
#include "shards/storage/health/health.h"
#include "shards/storage/memory/client_eviction.h"
#include "shards/storage/memory/defrag.h"
#include "shards/storage/memory/memory_limits.h"
#include "shards/storage/memory/memory_trim.h"
#include "shards/storage/memory/output_limit.h"
#include "shards/storage/persistence/aof.h"
#include "shards/storage/persistence/aof_epoch.h"
#include "shards/storage/persistence/aof_listing.h"
#include "shards/storage/persistence/aof_rewrite.h"
#include "shards/storage/persistence/aof_state.h"
#include "shards/storage/persistence/aof_toggle.h"
#include "shards/storage/persistence/dir_watch.h"
#include "shards/storage/persistence/disk_stall.h"
#include "shards/storage/persistence/rdb_save.h"
#include "shards/storage/persistence/snapshot_budget.h"
#include "shards/storage/recovery/loading.h"
#include "shards/storage/recovery/recovery.h"
#include "shards/storage/recovery/reload.h"
#include "shards/storage/recovery/warm.h"
#include "shards/storage/script_store/function_store.h"
#include "shards/storage/script_store/script_state.h"
#include "shards/storage/script_store/script_store.h"

struct shard_block {
    struct shard shard;
#define SHARD_STATE(field, tag) struct tag field;
#include "shards/runtime/features.def"
};

/* All threads use this state, so no two features share a cache line. */
struct server_block {
    struct server server;
#define SERVER_STATE(field, tag) alignas(CACHE_LINE_BYTES) struct tag field;
#include "shards/runtime/features.def"
};

struct shard *features_alloc_shard(void) {
    struct shard_block *block = mem_zalloc_aligned(sizeof *block, CACHE_LINE_BYTES);
#define SHARD_STATE(field, tag) block->shard.field = &block->field;
#include "shards/runtime/features.def"
    return &block->shard;
}

struct server *features_alloc_server(void) {
    struct server_block *block = mem_zalloc_aligned(sizeof *block, CACHE_LINE_BYTES);
#define SERVER_STATE(field, tag) block->server.field = &block->field;
#include "shards/runtime/features.def"
    return &block->server;
}

bool features_run(enum feature_event event, struct feature_args args) {
    struct server *server = args.server;
    struct shard *shard = args.shard;
    unsigned directive = args.directive;
    struct buf *error = args.error;
    bool ok = true;
#define ON(name, ...)                                                                                        \
    if (event == FEATURE_##name && ok) {                                                                     \
        __VA_ARGS__;                                                                                         \
    }
#include "shards/runtime/features.def"
    return ok;
}

bool features_run_shard(enum feature_event event, struct shard *shard) {
    return features_run(event, (struct feature_args){.server = shard->server, .shard = shard});
}

bool features_run_main(enum feature_event event, struct server *server) {
    return features_run(event, (struct feature_args){.server = server});
}

void features_tick(struct shard *shard) {
    struct server *server = shard->server;
#define TICK_SHARD(statement, due) statement;
#include "shards/runtime/features.def"
}

int64_t features_due_ms(struct shard *shard) {
    struct server *server = shard->server;
    int64_t earliest_ms = DUE_NEVER, due_ms;
#define DUE(due)                                                                                             \
    due_ms = (due);                                                                                          \
    if (due_ms <= DUE_NOW)                                                                                   \
        return DUE_NOW;                                                                                      \
    earliest_ms = MIN_OF(due_ms, earliest_ms);
#include "shards/runtime/features.def"
    return earliest_ms;
}
