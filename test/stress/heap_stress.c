/* heap_stress.c: threads take turns on heaps through batons, and free, move and pass on each other's blocks.
 *
 * Every block keeps its contents, and in the end all heaps are empty. */
#include "test/stress/stress.h"

#include "core/base/block_cache.h"
#include "core/base/heap.h"
#include "core/base/rng.h"
#include "shards/runtime/baton.h"

enum { HEAPS = 3, THREADS = 4, SLOTS = 512, STEPS = 20000, PURGE_ROUNDS = 100, PURGED_BLOCKS = 200 };

struct heap_run {
    struct baton batons[HEAPS];
    _Atomic(size_t *) slots[SLOTS]; /* the first and last word of a block hold its length in words */
    struct block_cache *cache;
    atomic_uint seed;
};

static void exchange_block(struct heap_run *run, struct rng *rng) {
    size_t words = 1 + rng_below(rng, 1u << rng_below(rng, 16));
    size_t *block = mem_alloc(words * sizeof *block);
    block[0] = block[words - 1] = words;
    block = atomic_exchange(&run->slots[rng_below(rng, SLOTS)], block);
    block = mem_defrag(&(struct mem_defrag){.mode = MEM_DEFRAG_SPARSE, .budget = BUDGET_UNLIMITED}, block);
    must(!block || block[block[0] - 1] == block[0]);
    mem_free(block);
}

static void pass_on_block(struct heap_run *run, struct rng *rng) {
    size_t words = BLOCK_CACHE_BLOCK_BYTES_MIN / sizeof(size_t) << rng_below(rng, 3);
    size_t *block = mem_alloc_uncounted(words * sizeof *block);
    block[0] = block[words - 1] = (uintptr_t)rng;
    if (rng_below(rng, 64) == 0)
        block_cache_age(run->cache);
    exchange_block(run, rng);
    must(block[0] == (uintptr_t)rng && block[words - 1] == block[0]);
    mem_pass_on(block);
}

static void *work(void *ctx) {
    struct heap_run *run = ctx;
    struct rng rng;
    rng_init(&rng, atomic_fetch_add(&run->seed, 1));
    for (int step = 0; step < STEPS; step++) {
        struct baton *baton = &run->batons[rng_below(&rng, HEAPS)];
        bool is_taken = baton_try_take(baton, BATON_OWNER);
        (step % 4 == 0 ? pass_on_block : exchange_block)(run, &rng);
        if (is_taken)
            baton_release(baton);
    }
    return NULL;
}

/* One thread of the purges that run together, as those of MEMORY PURGE do. */
struct purger {
    struct heap *heap;
    pthread_barrier_t *barrier;
    unsigned incomplete_count;
};

static void *purge_together(void *ctx) {
    struct purger *purger = ctx;
    void *blocks[PURGED_BLOCKS];
    mem_use_heap(purger->heap);
    for (int round = 0; round < PURGE_ROUNDS; round++) {
        for (int i = 0; i < PURGED_BLOCKS; i++)
            blocks[i] = mem_alloc_uncounted(BLOCK_CACHE_BLOCK_BYTES_MIN);
        pthread_barrier_wait(purger->barrier);
        for (int i = 0; i < PURGED_BLOCKS; i++)
            mem_pass_on(blocks[i]);
        pthread_barrier_wait(purger->barrier);
        heap_purge(purger->heap);
        purger->incomplete_count += heap_stats(purger->heap).active != 0;
        pthread_barrier_wait(purger->barrier);
    }
    mem_use_heap(NULL);
    return NULL;
}

/* Returns the number of purges that have left a block of their heap in the cache, or on its way back. */
static unsigned count_incomplete_purges(struct heap_run *run) {
    struct stress_threads threads = {0};
    struct purger purgers[HEAPS];
    pthread_barrier_t barrier;
    unsigned count = 0;
    pthread_barrier_init(&barrier, NULL, HEAPS);
    block_cache_set_limit(run->cache, SIZE_MAX);
    for (int i = 0; i < HEAPS; i++) {
        purgers[i] = (struct purger){.heap = run->batons[i].heap, .barrier = &barrier};
        stress_start(&threads, purge_together, &purgers[i]);
    }
    stress_join(&threads);
    pthread_barrier_destroy(&barrier);
    for (int i = 0; i < HEAPS; i++)
        count += purgers[i].incomplete_count;
    return count;
}

int main(void) {
    struct heap_run run = {.cache = block_cache_new()};
    block_cache_set_limit(run.cache, 1 << 20);
    struct stress_threads threads = {0};
    struct stress_tally tally = {0};
    for (int i = 0; i < HEAPS; i++) {
        run.batons[i].heap = heap_new();
        heap_set_cache(run.batons[i].heap, run.cache);
        baton_release(&run.batons[i]);
    }
    for (int i = 0; i < THREADS; i++)
        stress_start(&threads, work, &run);
    stress_join(&threads);
    for (int i = 0; i < SLOTS; i++)
        mem_free(run.slots[i]);
    stress_expect(&tally, "purges that run together empty their heaps", count_incomplete_purges(&run) == 0,
                  true);
    for (int i = 0; i < HEAPS; i++) {
        heap_check(run.batons[i].heap);
        heap_purge(run.batons[i].heap);
        stress_expect(&tally, "the heap is empty", heap_stats(run.batons[i].heap).resident == 0, true);
        heap_delete(run.batons[i].heap);
    }
    block_cache_free(run.cache);
    return stress_end(&tally);
}
