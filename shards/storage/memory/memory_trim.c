/* memory_trim.c: limits the free pages and spare buffers that a shard keeps.
 *
 * Releasing a page and faulting it in again costs more than copying it, so a heap keeps free pages for reuse. A page is
 * released after two periods of 500 ms without use, or when the heap keeps too many. Each shard may keep an equal part
 * of a budget for the process, plus a fraction of what it has allocated. That budget is 128 MiB, and shrinks to 1 MiB
 * as used_memory approaches its limit.
 *
 * Spare buffers are simply freed once per period, because allocating them again is cheap. Each tick also looks for
 * shared lists of field names that no hash uses any more (hash_names.h).
 *
 * In a full cache, a heap of a few MiB releases and faults in pages often, because its share of the data varies. */
#include "shards/storage/memory/memory_trim.h"

#include "core/base/heap.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/memory_policy.h"
#include "core/config/sections/memory.h"
#include "core/exec/databases.h"
#include "shards/request/gate/gate.h"
#include "shards/runtime/server.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/memory_limits.h"

enum {
    TRIM_PERIOD_NS = 500 * NS_PER_MS,
    TRIM_BYTES_PER_TICK = 16 << 20,
    TRIM_PIECE_BYTES = 256 << 10, /* released between two checks of the budget */
    RETAINED_PROCESS_BYTES_MAX = 128 << 20,
    RETAINED_PROCESS_BYTES_MIN = 1 << 20,
    RETAINED_HEADROOM_DIVISOR = 8,
    RETAINED_ACTIVE_DIVISOR = 48,
    RECEIVE_PROCESS_BYTES = 64 << 20,
    RECEIVE_ADDRESS_SPACE_DIVISOR = 32,
    RECEIVE_PROCESS_BYTES_MIN = 4 << 20,
    RECEIVE_BYTES_WANTED = 256 << 10, /* for each shard, as far as RECEIVE_PROCESS_BYTES_MIN goes */
    RECEIVE_BYTES_MIN = 64 << 10,
    RECEIVE_IDLE_BYTES = 64 << 10, /* a shard that receives less in a period trims its receive buffers */
    BATCHES_PROCESS_BYTES = 32 << 20,
    BATCHES_BYTES_MIN = 4 << 10,
};

/* Returns the bytes of free pages that all heaps together may keep, apart from their fractions of what they use. */
static uint64_t trim_process_budget(const struct shard *shard) {
    uint64_t limit = memory_limits_resident_bytes(shard);
    uint64_t used = eviction_published_bytes(shard->server);
    uint64_t bytes =
        RETAINED_PROCESS_BYTES_MIN + (used < limit ? (limit - used) / RETAINED_HEADROOM_DIVISOR : 0);
    return limit == 0 ? RETAINED_PROCESS_BYTES_MAX : MIN_OF(bytes, RETAINED_PROCESS_BYTES_MAX);
}

/* `bytes`, or a fraction of maxmemory if that is less. */
static size_t trim_scale(const struct shard *shard, size_t bytes, unsigned divisor) {
    uint64_t limit = config_memory(shard->engine.config)->maxmemory;
    return limit == 0 ? bytes : MIN_OF(limit / divisor, bytes);
}

size_t memory_trim_receive_bytes(const struct shard *shard) {
    size_t bytes = trim_scale(shard, RECEIVE_PROCESS_BYTES, MEMORY_RECEIVE_DIVISOR);
    uint64_t bytes_max = heap_address_limit_bytes() / RECEIVE_ADDRESS_SPACE_DIVISOR;
    size_t bytes_min = server_budget_share(shard->server, RECEIVE_PROCESS_BYTES_MIN, RECEIVE_BYTES_MIN);
    return server_budget_share(shard->server, MIN_OF(bytes, bytes_max),
                               MIN_OF(bytes_min, RECEIVE_BYTES_WANTED));
}

static void trim_buffers(struct shard *shard) {
    struct memory_trim *trim = shard->trim;
    struct conn_host *host = &shard->host;
    outbox_trim(&shard->outbox);
    while (host->spare_count != 0)
        buf_deinit(&host->spares[--host->spare_count]);
    host->spare_bytes = 0;
    buf_deinit(&shard->scratch);
    mem_free(shard->argv);
    shard->argv = NULL;
    shard->argv_cap = 0;
    if (host->net_in_bytes - trim->period_net_in_bytes < RECEIVE_IDLE_BYTES &&
        host->net_in_bytes - trim->trimmed_net_in_bytes >= RECEIVE_IDLE_BYTES) {
        io_trim(shard->io);
        trim->trimmed_net_in_bytes = host->net_in_bytes;
    }
    trim->period_net_in_bytes = host->net_in_bytes;
}

/* task.step: releases idle pages in small pieces, because the kernel takes milliseconds to unmap those of one tick. */
static bool release_pages(struct shard *shard, [[maybe_unused]] struct task *task, struct budget *budget) {
    struct memory_trim *trim = shard->trim;
    do {
        trim->tick_bytes_left -= TRIM_PIECE_BYTES;
        if (!heap_release_idle(shard->engine.heap, TRIM_PIECE_BYTES) || trim->tick_bytes_left == 0)
            return false;
    } while (budget_spend(budget, BUDGET_ALLOWANCE));
    return true;
}

void memory_trim_configure(struct shard *shard) {
    struct heap *heap = shard->engine.heap;
    shard->outbox.free_bytes_max = server_budget_share(
        shard->server, trim_scale(shard, BATCHES_PROCESS_BYTES, MEMORY_BATCHES_DIVISOR), BATCHES_BYTES_MIN);
    if (!heap)
        return;
    uint64_t budget = trim_process_budget(shard);
    heap_set_retained_max(heap, budget / shard->server->shard_count +
                                    heap_stats(heap).active / RETAINED_ACTIVE_DIVISOR);
}

void memory_trim_tick(struct shard *shard) {
    struct heap *heap = shard->engine.heap;
    memory_trim_configure(shard);
    /* While data is loaded, another shard's thread may be filling this engine. */
    if (!gate_is_loading(shard->server))
        databases_review_hash_names(&shard->engine);
    if (!heap)
        return;
    if (io_now_ns(shard->io) >= shard->trim->period_end_ns) {
        shard->trim->period_end_ns = io_now_ns(shard->io) + TRIM_PERIOD_NS;
        trim_buffers(shard);
        heap_age(heap);
    }
    shard->trim->tick_bytes_left = TRIM_BYTES_PER_TICK;
    if (!link_is_linked(&shard->trim->task.link) && heap_release_idle(heap, 0)) {
        shard->trim->task.step = release_pages;
        task_add(shard, &shard->trim->task);
    }
}

int64_t memory_trim_due_ms(const struct shard *shard) {
    struct heap *heap = shard->engine.heap;
    if (heap != NULL && heap_release_idle(heap, 0))
        return DUE_NOW;
    return due_soon_if(heap != NULL && heap_needs_aging(heap));
}
