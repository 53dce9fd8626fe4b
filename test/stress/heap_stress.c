/* heap_stress.c: threads take turns on heaps through batons, and free and move each other's blocks.
 *
 * Every block keeps its contents, and in the end all heaps are empty. */
#include "test/stress/stress.h"

#include "core/base/heap.h"
#include "core/base/rng.h"
#include "shards/runtime/baton.h"

enum { HEAPS = 3, THREADS = 4, SLOTS = 512, STEPS = 20000 };

struct heap_run {
    struct baton batons[HEAPS];
    _Atomic(size_t *) slots[SLOTS]; /* the first and last word of a block hold its length in words */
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

static void *work(void *ctx) {
    struct heap_run *run = ctx;
    struct rng rng;
    rng_init(&rng, atomic_fetch_add(&run->seed, 1));
    for (int step = 0; step < STEPS; step++) {
        struct baton *baton = &run->batons[rng_below(&rng, HEAPS)];
        bool is_taken = baton_try_take(baton, BATON_OWNER);
        exchange_block(run, &rng);
        if (is_taken)
            baton_release(baton);
    }
    return NULL;
}

int main(void) {
    struct heap_run run = {0};
    struct stress_threads threads = {0};
    struct stress_tally tally = {0};
    for (int i = 0; i < HEAPS; i++) {
        run.batons[i].heap = heap_new();
        baton_release(&run.batons[i]);
    }
    for (int i = 0; i < THREADS; i++)
        stress_start(&threads, work, &run);
    stress_join(&threads);
    for (int i = 0; i < SLOTS; i++)
        mem_free(run.slots[i]);
    for (int i = 0; i < HEAPS; i++) {
        heap_check(run.batons[i].heap);
        heap_purge(run.batons[i].heap);
        stress_expect(&tally, "the heap is empty", heap_stats(run.batons[i].heap).resident == 0, true);
        heap_delete(run.batons[i].heap);
    }
    return stress_end(&tally);
}
