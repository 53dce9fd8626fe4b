/* memory_trim.c: the budget for free memory.
 *
 * Releasing a page and faulting it in again costs more than copying it, so a heap keeps free pages for reuse. They are
 * limited in time, to two periods without use, and in amount. Each shard gets an equal part of a budget for the
 * process, which shrinks as used_memory approaches maxmemory, plus a fraction of what it has allocated. */
#include "shards/memory/memory_trim.h"

#include "core/base/heap.h"
#include "shards/runtime/server.h"

enum {
    TRIM_PERIOD_NS = 500 * 1000 * 1000,
    TRIM_BYTES_PER_TICK = 16 << 20, /* bounds the pause */
    RETAINED_PROCESS_BYTES_MAX = 128 << 20,
    RETAINED_PROCESS_BYTES_MIN = 1 << 20,
    RETAINED_HEADROOM_DIVISOR = 8,
    RETAINED_ACTIVE_DIVISOR = 48,
};

static uint64_t trim_process_budget(const struct shard *shard) {
    uint64_t limit = shard->engine.config->maxmemory;
    uint64_t used = atomic_load_explicit(&shard->server->used_bytes, memory_order_relaxed);
    uint64_t bytes =
        RETAINED_PROCESS_BYTES_MIN + (used < limit ? (limit - used) / RETAINED_HEADROOM_DIVISOR : 0);
    return limit == 0 || bytes > RETAINED_PROCESS_BYTES_MAX ? RETAINED_PROCESS_BYTES_MAX : bytes;
}

void memory_trim_tick(struct shard *shard) {
    struct heap *heap = shard->engine.heap;
    if (!heap)
        return;
    if (io_now_ns(shard->io) >= shard->trim->period_end_ns) {
        shard->trim->period_end_ns = io_now_ns(shard->io) + TRIM_PERIOD_NS;
        heap_age(heap);
    }
    heap_set_retained_max(heap, trim_process_budget(shard) / shard->server->shard_count +
                                    heap_stats(heap).active / RETAINED_ACTIVE_DIVISOR);
    heap_release_idle(heap, TRIM_BYTES_PER_TICK);
}
