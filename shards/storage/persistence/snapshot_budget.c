/* snapshot_budget.c: decides whether a snapshot may hold more memory, by comparing the server's growth with its room.
 *
 * The *room* is the memory that is free now, plus what this process has added to its resident size since the snapshot
 * began. Free memory alone would be a poor measure: the allocator keeps freed blocks for a while, so writes would go on
 * waiting after the buffer had drained. The room changes only when other processes take or return memory.
 *
 * The server may grow by half of the room: by 2 GiB if 4 GiB were free at the start. The other half stays in reserve
 * for fragmentation, the page cache, replicas' buffers and other processes. Some growth is in no shard's share, such as
 * that of shards whose scan has ended. It may use half of the reserve, here 1 GiB, before it reduces the budget.
 *
 * Commands that were already admitted, such as a script, can exceed the budget. A frozen value releases its copies only
 * when it has been written completely, so writes can wait that long. Servers that share a host see each other's memory
 * with a delay.
 *
 * Without /proc, the server may grow by 256 MiB. The scans' own buffers take about 1 % of the data, and at least 6
 * MiB.
 *
 * Those buffers are divided in advance. If the scans borrowed in turn, each heap would keep its freed pages for a
 * while, and the resident memory would be the sum of the peaks. With many shards and little data, blocks are therefore
 * smaller, and more large values are serialized twice.
 *
 * Without any limit, a slow disk would end in the kernel's OOM killer. */
#include "shards/storage/persistence/snapshot_budget.h"

#include "core/base/heap.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/memory_policy.h"
#include "core/config/sections/basalt.h"
#include "core/config/sections/memory.h"
#include "core/os/os_memory.h"
#include "shards/runtime/server.h"
#include "shards/storage/memory/eviction.h"

enum {
    STEP_BYTES = 128 << 10,
    SCANS_DATA_DIVISOR = 128, /* all scans together buffer this fraction of the data */
    SCANS_BYTES_MIN = 6 << 20,
    SCAN_BYTES_MIN = 32 << 10,
    SCAN_BYTES_MAX = 2 << 20, /* one scan gains nothing from more */
    SAMPLE_PERIOD_NS = 250 * NS_PER_MS,
    UNKNOWN_ROOM_BYTES = 512 << 20, /* without /proc */
    ROOM_DIVISOR = 2,               /* the server may grow by this fraction of the free memory */
    ABOVE_MAXMEMORY_BYTES_MIN = 256 << 20,
};

static int64_t load(const atomic_int_fast64_t *value) {
    return atomic_load_explicit(value, memory_order_relaxed);
}

static void store(atomic_int_fast64_t *value, int64_t number) {
    atomic_store_explicit(value, number, memory_order_relaxed);
}

void snapshot_budget_init(struct snapshot_budget *budget) {
    cgroup_find_memory(&budget->cgroups, "");
}

void snapshot_budget_begin(struct shard *shard) {
    struct snapshot_budget *budget = shard->server->snapshot_budget;
    budget->resident_bytes = (int64_t)os_memory_resident_bytes();
    budget->used_bytes = (int64_t)eviction_published_bytes(shard->server);
    store(&budget->grown_bytes_max, UNKNOWN_ROOM_BYTES / ROOM_DIVISOR);
    store(&budget->next_sample_ns, 0);
}

/* A shard gets the part of the scans' budget that it has of the data, and at least an equal part. */
static size_t scan_share_bytes(const struct server *server, int64_t used_bytes) {
    int64_t all_bytes = MAX_OF(server->snapshot_budget->used_bytes, SCANS_BYTES_MIN);
    int64_t budget_bytes = MAX_OF(all_bytes / SCANS_DATA_DIVISOR, SCANS_BYTES_MIN);
    int64_t bytes = (int64_t)((double)used_bytes / (double)all_bytes * (double)budget_bytes);
    int64_t equal_bytes = (int64_t)server_budget_share(server, (size_t)budget_bytes, SCAN_BYTES_MIN);
    return (size_t)MIN_OF(MAX_OF(bytes, equal_bytes), SCAN_BYTES_MAX);
}

void snapshot_budget_begin_share(struct shard *shard, struct snapshot_budget_share *share) {
    *share = (struct snapshot_budget_share){.used_bytes = eviction_used_bytes(shard->eviction)};
    share->scan_bytes = scan_share_bytes(shard->server, share->used_bytes);
}

void snapshot_budget_end_share(struct shard *shard, struct snapshot_budget_share *share) {
    struct snapshot_budget *budget = shard->server->snapshot_budget;
    shared_budget_return(&budget->held, &share->held);
    shared_budget_return(&budget->grown, &share->grown);
}

bool snapshot_budget_is_stale(const struct snapshot_budget_share *share, size_t held_bytes) {
    return (int64_t)held_bytes / STEP_BYTES != share->held.bytes / STEP_BYTES;
}

bool snapshot_budget_is_borrowing(const struct snapshot_budget_share *share, size_t changed_bytes) {
    return changed_bytes > 2 * share->scan_bytes;
}

/* A sample that fails, for lack of file descriptors, leaves the previous one. */
static void sample_if_due(struct shard *shard, struct snapshot_budget *budget, int64_t grown_bytes) {
    int64_t now_ns = io_fresh_ns(shard->io); /* this may be a visit */
    int_fast64_t due_ns = load(&budget->next_sample_ns);
    unsigned heap_count =
        shard->engine.heap != NULL && heap_has_slabs(shard->engine.heap) ? shard->server->shard_count : 0;
    uint64_t free_bytes;
    if (now_ns < due_ns ||
        !atomic_compare_exchange_strong(&budget->next_sample_ns, &due_ns, now_ns + SAMPLE_PERIOD_NS) ||
        !os_memory_free_bytes(&budget->cgroups, heap_count, &free_bytes))
        return;
    int64_t resident_bytes = (int64_t)os_memory_resident_bytes();
    bool is_known = resident_bytes != 0 && budget->resident_bytes != 0;
    int64_t room = (int64_t)free_bytes + (is_known ? resident_bytes - budget->resident_bytes : 0);
    int64_t at_last_quarter = grown_bytes + (int64_t)free_bytes - room / 4;
    store(&budget->grown_bytes_max, MIN_OF(at_last_quarter, room / ROOM_DIVISOR));
}

/* True unless data and snapshot together are too far above maxmemory. It reads the usage of all shards instead of the
 * shares, which miss the shards whose scan has ended. When those grow, the others evict keys, which the snapshot
 * keeps. */
static bool is_within_maxmemory(const struct server *server, int64_t held_bytes, int64_t maxmemory) {
    int64_t margin = MAX_OF(maxmemory / MEMORY_SNAPSHOT_DIVISOR, ABOVE_MAXMEMORY_BYTES_MIN);
    int64_t at_start = server->snapshot_budget->used_bytes;
    int64_t used = (int64_t)eviction_published_bytes(server);
    return maxmemory == 0 || used + held_bytes - margin <= MAX_OF(at_start, maxmemory);
}

bool snapshot_budget_update(struct shard *shard, struct snapshot_budget_share *share, size_t held_bytes,
                            size_t changed_bytes) {
    struct snapshot_budget *budget = shard->server->snapshot_budget;
    const struct config *config = shard->engine.config;
    shared_budget_borrow(&budget->held, &share->held, (int64_t)held_bytes, STEP_BYTES);
    shared_budget_borrow(&budget->grown, &share->grown,
                         (int64_t)held_bytes + eviction_used_bytes(shard->eviction) - share->used_bytes,
                         STEP_BYTES);
    int64_t held = shared_budget_bytes(&budget->held), grown = shared_budget_bytes(&budget->grown);
    for (int_fast64_t peak = load(&budget->peak_bytes); peak < held;)
        if (atomic_compare_exchange_weak(&budget->peak_bytes, &peak, held))
            break;
    if (!snapshot_budget_is_borrowing(share, changed_bytes))
        return true;
    if (config_basalt(config)->snapshot_buffer_limit != 0)
        return held <= (int64_t)config_basalt(config)->snapshot_buffer_limit;
    sample_if_due(shard, budget, grown);
    return grown <= load(&budget->grown_bytes_max) &&
           is_within_maxmemory(shard->server, held, (int64_t)config_memory(config)->maxmemory);
}

void snapshot_budget_end(struct shard *shard) {
    must(shared_budget_bytes(&shard->server->snapshot_budget->held) == 0);
    store(&shard->server->snapshot_budget->peak_bytes, 0);
}
