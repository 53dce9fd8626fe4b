/* features.c: expands features.def into the layout of a shard's allocation, and into the calls of each column. */
#include "shards/server/lifecycle/features.h"

#include "core/base/mem.h"
#include "shards/cluster/migration/migration.h"
#include "shards/cluster/rpc/node_call.h"
#include "shards/execute/acl/acl_log.h"
#include "shards/execute/blocking/blocking.h"
#include "shards/execute/blocking/wait_queue.h"
#include "shards/execute/scripts/functions.h"
#include "shards/execute/scripts/scripting.h"
#include "shards/execute/txn/txn_global.h"
#include "shards/execute/txn/watch.h"
#include "shards/frontend/clients/conn_move.h"
#include "shards/frontend/route/prefetch.h"
#include "shards/pubsub/pubsub.h"
#include "shards/pubsub/tracking.h"
#include "shards/replication/backup/backup.h"
#include "shards/replication/role/replication.h"
#include "shards/request/commit/commit.h"
#include "shards/request/commit/pending_replies.h"
#include "shards/request/gate/gate_state.h"
#include "shards/request/slots/slots.h"
#include "shards/request/stats/commandlog.h"
#include "shards/request/stats/latency.h"
#include "shards/request/stats/monitor.h"
#include "shards/request/stats/stats.h"
#include "shards/request/waiting/busy.h"
#include "shards/request/waiting/conn_suspend.h"
#include "shards/request/waiting/writer_hold.h"
#include "shards/runtime/server.h"
#include "shards/search/definitions/definitions.h"
#include "shards/search/query/search_indexing.h"
#include "shards/search/query/search_shared.h"
#include "shards/server/busy/busy_loop.h"
#include "shards/storage/flash/tier.h"
#include "shards/storage/memory/client_eviction.h"
#include "shards/storage/memory/defrag.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/memory_reclaim.h"
#include "shards/storage/memory/memory_trim.h"
#include "shards/storage/persistence/aof_state.h"

/* The first two expansions skip the FEATURE_POINTER rows, whose state is not allocated with the shard. */
#define FEATURE_POINTER(...)

struct shard_block {
    struct shard shard;
#define FEATURE(field, tag, ...) struct tag field;
#include "shards/runtime/features.def"
#undef FEATURE
};

struct shard *features_alloc_shard(void) {
    struct shard_block *block = mem_zalloc_aligned(sizeof *block, CACHE_LINE_BYTES);
#define FEATURE(field, ...) block->shard.field = &block->field;
#include "shards/runtime/features.def"
#undef FEATURE
    return &block->shard;
}

/* The remaining expansions make the calls of all rows. */
#undef FEATURE_POINTER
#define FEATURE_POINTER FEATURE
#define NONE            ((void)0)
#define CALL(field, tag, call)                                                                               \
    {                                                                                                        \
        struct tag *state = shard->field;                                                                    \
        (void)state;                                                                                         \
        call;                                                                                                \
    }

void features_init(struct shard *shard) {
#define FEATURE(field, tag, init, deinit, tick) CALL(field, tag, init)
#include "shards/runtime/features.def"
#undef FEATURE
}

void features_deinit(struct shard *shard) {
#define FEATURE(field, tag, init, deinit, tick) CALL(field, tag, deinit)
#include "shards/runtime/features.def"
#undef FEATURE
}

void features_tick(struct shard *shard) {
#define FEATURE(field, tag, init, deinit, tick) CALL(field, tag, tick)
#include "shards/runtime/features.def"
#undef FEATURE
}

#undef FEATURE_POINTER
#undef NONE
#undef CALL
