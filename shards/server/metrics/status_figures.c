/* status_figures.c: evaluates the rows of status.def.
 *
 * Full memory, a pause or a missing replica is only a refusal. It does not make the server unhealthy, because a
 * failover or a restart would not help. */
#include "shards/server/metrics/status_figures.h"

#include "core/base/time_units.h"
#include "core/config/sections/memory.h"
#include "core/config/sections/network.h"
#include "core/config/sections/replication.h"
#include "core/config/sections/snapshots.h"
#include "shards/frontend/clients/accept.h"
#include "shards/request/gate/client_pause.h"
#include "shards/request/gate/gate.h"
#include "shards/runtime/server.h"
#include "shards/server/admin/info.h"
#include "shards/server/metrics/metrics_state.h"
#include "shards/storage/health/health.h"
#include "shards/storage/memory/memory_limits.h"
#include "shards/storage/persistence/aof.h"

#include <inttypes.h>

void status_figures_read(struct shard *shard, const struct info *i, const struct scatter_gather *states,
                         struct buf *lines, struct status_figures *figures_out) {
#define FIGURE(name, is_counter, value)  figures_out->values[STATUS_FIGURE_##name] = (double)(value);
#define REFUSAL(id, name, text, applies) figures_out->refusals[STATUS_REFUSAL_##id] = (applies);
#include "shards/server/metrics/status.def"
    figures_out->has_only_limited_keys = memory_limits_has_dbs(shard) && i->sum.figures.unlimited_keys == 0;
    for (unsigned s = 0; s < shard->server->shard_count; s++) {
        const struct metrics_state *state = scatter_gather_result(states, s);
        figures_out->shards[s].commands = (double)state->commands;
        figures_out->shards[s].cpu_s = (double)state->cpu_us / US_PER_S;
        figures_out->shards[s].cpu_wait_s = (double)state->cpu_wait_ns / NS_PER_S;
        figures_out->shards[s].at_s = (double)state->at_ns / NS_PER_S;
        figures_out->at_s += figures_out->shards[s].at_s / shard->server->shard_count;
    }
    buf_printf(lines, "save_points:%zu\r\n", (size_t)config_snapshots(i->config)->save.count);
    buf_printf(lines, "min_replicas_to_write:%d\r\nmin_replicas_max_lag:%d\r\n",
               config_replication(i->config)->min_replicas_to_write,
               config_replication(i->config)->min_replicas_max_lag);
    if (client_pause_until_ms(shard) != 0)
        buf_printf(lines, "pause_left_ms:%" PRId64 "\r\n",
                   client_pause_until_ms(shard) - io_fresh_ns(shard->io) / NS_PER_MS);
}
