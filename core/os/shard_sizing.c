/* shard_sizing.c: what a shard costs, and the rules that follow. test/e2e/memory/test_memory_per_shard.py checks the
 * costs.
 *
 * A configured count is never lowered. It gets a warning if it may not fit, and is refused only if even the empty
 * server would exceed the cgroup's limit. */
#include "core/os/shard_sizing.h"

#include "core/base/buf.h"
#include "core/base/min_max.h"
#include "core/base/shard_set.h"
#include "core/config/memory_policy.h"
#include "core/config/sections/basalt.h"
#include "core/config/sections/memory.h"
#include "core/os/cgroup.h"
#include "core/os/cpu.h"

#include <inttypes.h>
#include <stdio.h>

enum {
    SIZING_EMPTY_SHARD_BYTES = 256 << 10, /* resident, at least */
    SIZING_BUSY_SHARD_BYTES = 512 << 10,  /* resident, beyond used_memory */
    SIZING_DATA_BYTES_PER_SHARD = SIZING_BUSY_SHARD_BYTES * MEMORY_SHARDS_DIVISOR, /* by default */
};

uint64_t shard_sizing_overhead_bytes(unsigned shard_count) {
    return MEMORY_PROCESS_BYTES + (uint64_t)shard_count * SIZING_BUSY_SHARD_BYTES;
}

/* The memory for data: maxmemory, or what the guides advise for the cgroup's limit. */
static uint64_t sizing_data_bytes(uint64_t maxmemory, uint64_t cgroup_bytes) {
    return MIN_OF(maxmemory != 0 ? maxmemory : UINT64_MAX, memory_policy_advised_bytes(cgroup_bytes));
}

static unsigned sizing_default_count_max(uint64_t maxmemory, uint64_t cgroup_bytes) {
    uint64_t count = sizing_data_bytes(maxmemory, cgroup_bytes) / SIZING_DATA_BYTES_PER_SHARD;
    return (unsigned)CLAMP(count, 1, SHARDS_MAX);
}

unsigned shard_sizing_count(const struct config *config) {
    struct cgroup_mounts cgroups;
    if (config_basalt(config)->shards != 0)
        return (unsigned)config_basalt(config)->shards;
    cgroup_find_memory(&cgroups, "");
    return MIN_OF(cpu_count_usable(config_basalt(config)->cpu_list),
                  sizing_default_count_max(config_memory(config)->maxmemory, cgroup_limit_bytes(&cgroups)));
}

bool shard_sizing_plan(struct cpu_plan *plan, const struct config *config, char *why, size_t why_size) {
    struct cgroup_mounts cgroups;
    cgroup_find_memory(&cgroups, "");
    uint64_t cgroup_bytes = cgroup_limit_bytes(&cgroups);
    unsigned wanted = (unsigned)config_basalt(config)->shards;
    unsigned count_max = sizing_default_count_max(config_memory(config)->maxmemory, cgroup_bytes);
    uint64_t empty_bytes = (uint64_t)wanted * SIZING_EMPTY_SHARD_BYTES;
    if (empty_bytes >= cgroup_bytes) {
        snprintf(why, why_size,
                 "%u shards need over %" PRIu64
                 " MiB without any data, but the container or cgroup allows %" PRIu64
                 " MiB. Set shards to %u, or raise the limit",
                 wanted, empty_bytes >> 20, cgroup_bytes >> 20, count_max);
        return false;
    }
    return cpu_plan_make(plan, wanted, config_basalt(config)->cpu_list, shard_sizing_count(config), why,
                         why_size);
}

void shard_sizing_explain(const struct cpu_plan *plan, const struct config *config, uint64_t cgroup_bytes,
                          struct buf *text) {
    uint64_t maxmemory = config_memory(config)->maxmemory;
    buf_printf(text, "The number of shards is %u: ", plan->shard_count);
    if (config_basalt(config)->shards != 0)
        BUF_PUT_LIT(text, "as configured");
    else if (plan->shard_count == plan->usable)
        BUF_PUT_LIT(text, "one for each usable CPU");
    else if (plan->shard_count == SHARDS_MAX)
        BUF_PUT_LIT(text, "the most that is supported");
    else
        buf_printf(text, "one for each %d MiB of %s, although %u CPUs are usable",
                   SIZING_DATA_BYTES_PER_SHARD >> 20,
                   sizing_data_bytes(maxmemory, cgroup_bytes) == maxmemory
                       ? "maxmemory"
                       : "the maxmemory that suits the container's or cgroup's memory limit",
                   plan->usable);
    buf_printf(text, " (shards %d)", config_basalt(config)->shards);
}

void shard_sizing_warn(unsigned shard_count, uint64_t maxmemory, uint64_t cgroup_bytes, struct buf *text) {
    unsigned advised = sizing_default_count_max(maxmemory, cgroup_bytes);
    if (shard_count <= advised)
        return;
    uint64_t data_bytes =
        maxmemory != 0 && maxmemory < cgroup_bytes ? maxmemory : memory_policy_advised_bytes(cgroup_bytes);
    uint64_t needed =
        data_bytes + data_bytes / MEMORY_OVERHEAD_DIVISOR + shard_sizing_overhead_bytes(shard_count);
    uint64_t shard_bytes = (uint64_t)shard_count * SIZING_BUSY_SHARD_BYTES;
    if (needed > cgroup_bytes)
        buf_printf(
            text,
            "%u shards are too many for the memory: with %" PRIu64 " MiB of data the server can take %" PRIu64
            " MiB, but the container or cgroup allows %" PRIu64 " MiB. Set shards to %u, or lower maxmemory.",
            shard_count, data_bytes >> 20, needed >> 20, cgroup_bytes >> 20, advised);
    else if (shard_bytes > MAX_OF(data_bytes / 4, MEMORY_PROCESS_BYTES / 2))
        buf_printf(
            text,
            "%u shards are too many for the memory: they can take %" PRIu64
            " MiB beyond maxmemory, and leave less of it for keys. Set shards to %u, or raise maxmemory.",
            shard_count, shard_bytes >> 20, advised);
}
