/* mem_count_test.c: the heaps' counts add up to the counted blocks, whoever allocates, moves and frees them. */
#include "core/base/blob.h"
#include "core/base/heap.h"
#include "core/base/mem.h"
#include "core/base/rng.h"

#include <criterion/criterion.h>

enum { SLOTS = 200, STEPS = 20000 };

struct slot {
    void *block;
    size_t tight_bytes; /* 0 unless it is from mem_alloc_tight */
    bool is_counted;
};

static void change(struct slot *slot, struct rng *rng, bool has_heap) {
    size_t bytes = 1 + rng_below(rng, UINT64_C(1) << rng_below(rng, 19));
    uint64_t choice = rng_below(rng, 4);
    if (slot->block == NULL && has_heap) {
        *slot = (struct slot){.tight_bytes = choice == 0 ? bytes : 0, .is_counted = choice != 1};
        slot->block = choice == 0   ? mem_alloc_tight(bytes)
                      : choice == 1 ? mem_alloc_uncounted(bytes)
                                    : mem_zalloc(bytes);
    } else if (slot->block != NULL && has_heap && choice == 0) {
        slot->block = mem_realloc(slot->block, bytes);
        slot->tight_bytes = 0;
    } else if (slot->block != NULL && slot->tight_bytes != 0) {
        mem_free_tight(slot->block, slot->tight_bytes);
        slot->block = NULL;
    } else {
        mem_free(slot->block);
        slot->block = NULL;
    }
}

Test(mem_count, the_sum_of_the_counts_is_exact_after_every_step) {
    struct heap *heaps[] = {heap_new(), heap_new(), NULL};
    struct slot slots[SLOTS] = {0};
    struct rng rng;
    int64_t expected = 0;
    rng_init(&rng, 1);
    for (int step = 0; step < STEPS; step++) {
        struct heap *heap = heaps[rng_below(&rng, COUNT_OF(heaps))];
        struct slot *slot = &slots[rng_below(&rng, SLOTS)];
        mem_use_heap(heap);
        expected -= slot->block != NULL && slot->is_counted ? (int64_t)mem_usable(slot->block) : 0;
        change(slot, &rng, heap != NULL);
        expected += slot->block != NULL && slot->is_counted ? (int64_t)mem_usable(slot->block) : 0;
        if (heap != NULL && step % 1000 == 0)
            heap_age(heap);
        must(heap_counted_bytes(heaps[0]) + heap_counted_bytes(heaps[1]) == expected);
    }
    mem_use_heap(NULL);
    for (int i = 0; i < SLOTS; i++)
        mem_free(slots[i].block);
    cr_assert_eq(heap_counted_bytes(heaps[0]) + heap_counted_bytes(heaps[1]), 0);
    heap_delete(heaps[0]);
    heap_delete(heaps[1]);
}

Test(mem_count, a_blob_counts_while_it_is_stored) {
    struct heap *heap = heap_new();
    mem_use_heap(heap);
    struct blob *blob = blob_try_new(20000);
    cr_assert_eq(mem_counted_bytes(), 0);
    blob_set_stored(blob, true);
    blob = blob_try_resize(blob, 200000);
    cr_assert_eq(mem_counted_bytes(), (int64_t)mem_usable(blob));
    blob_set_stored(blob, false);
    cr_assert_eq(mem_counted_bytes(), 0);
    blob_release(blob);
    mem_use_heap(NULL);
    heap_delete(heap);
}

Test(mem_count, a_block_of_a_library_is_counted_and_may_outlive_the_heap) {
    struct heap *heap = heap_new();
    mem_use_heap(heap);
    void *block = mem_library_realloc(mem_library_realloc(NULL, 100), 10000);
    cr_assert(mem_counted_bytes() >= 10000 && mem_counted_bytes() < 15000);
    mem_use_heap(NULL);
    heap_delete(heap);
    mem_library_free(block);
}
