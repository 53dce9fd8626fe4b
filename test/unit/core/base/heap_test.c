/* heap_test.c: size classes, slabs, frees from other heaps and the return of pages. */
#include "core/base/heap.h"

#include "core/base/page_heap.h"
#include "core/base/rng.h"

#include <criterion/criterion.h>
#include <string.h>
#include <sys/mman.h>

Test(heap, classes_are_consecutive_and_waste_at_most_a_thirty_second) {
    unsigned index = 0;
    for (size_t bytes = 1; bytes <= SIZE_CLASS_BYTES_MAX; bytes++) {
        size_t waste = size_class_round(bytes) - bytes;
        must(waste < 8 || waste <= bytes / 32);
        must(size_class_of(bytes) == index);
        index += waste == 0;
    }
    cr_assert_eq(index, SIZE_CLASS_COUNT);
}

Test(heap, random_blocks_keep_their_contents_and_everything_is_returned) {
    enum { SLOTS = 2000, STEPS = 40000 };
    unsigned char *blocks[SLOTS] = {0};
    size_t sizes[SLOTS];
    size_t allocated = 0;
    struct heap *heap = heap_new();
    struct rng rng;
    rng_init(&rng, 1);
    for (size_t step = 0; step < STEPS + SLOTS; step++) {
        size_t i = step < STEPS ? rng_below(&rng, SLOTS) : step - STEPS;
        if (blocks[i]) {
            must(blocks[i][0] == (i & 255) && blocks[i][sizes[i] - 1] == (i & 255));
            heap_free(step % 3 ? heap : NULL, blocks[i]);
            allocated -= sizes[i];
        }
        if (step < STEPS) {
            size_t bytes =
                step % 9000 ? 1 + rng_below(&rng, 8u << rng_below(&rng, 18)) : (24 << 20) + step * 2000;
            blocks[i] = heap_alloc(heap, bytes);
            allocated += sizes[i] = size_class_round(bytes);
            blocks[i][0] = blocks[i][sizes[i] - 1] = (unsigned char)i;
        }
        size_t grown = step < STEPS ? sizes[i] + 1 + rng_below(&rng, sizes[i]) : 0;
        if (grown != 0 && heap_grow(heap, blocks[i], grown)) {
            allocated += size_class_round(grown) - sizes[i];
            sizes[i] = size_class_round(grown);
            blocks[i][sizes[i] - 1] = (unsigned char)i;
        }
        if (step % 500 == 0) {
            heap_age(heap);
            heap_check(heap);
            cr_assert_eq(heap_stats(heap).allocated, allocated);
        }
    }
    heap_purge(heap);
    cr_assert_eq(heap_stats(heap).resident, 0);
    cr_assert_null(heap_alloc(heap, SIZE_MAX));
    heap_delete(heap);
}

Test(heap, a_growing_block_moves_only_when_its_size_has_doubled) {
    struct heap *heap = heap_new(), *other = heap_new();
    void *block = heap_alloc(heap, 1 << 20);
    cr_assert_not(heap_grow(other, block, 2 << 20));
    cr_assert_not(heap_grow(heap, block, SIZE_MAX));
    unsigned moves = 0;
    for (size_t bytes = 2 << 20; bytes <= 200 << 20; bytes += 1 << 20) {
        if (!heap_grow(heap, block, bytes)) {
            heap_free(heap, block);
            block = heap_alloc(heap, bytes);
            moves++;
        }
        heap_check(heap);
        cr_assert_eq(heap_stats(heap).allocated, bytes);
    }
    cr_assert_eq(moves, 3); /* near 32, 64 and 128 MiB */
    heap_free(heap, block);
    heap_delete(heap);
    heap_delete(other);
}

static bool is_resident(const char *address) {
    unsigned char flags;
    must(mincore((void *)((uintptr_t)address & ~(uintptr_t)0xffff), 1, &flags) == 0);
    return flags & 1;
}

Test(heap, free_pages_are_released_after_a_period_without_use) {
    enum { BYTES = 512 << 10 };
    struct heap *heap = heap_new();
    void *other = heap_alloc(heap, 8);
    char *block = NULL;
    for (int period = 0; period < 4; period++) {
        if (period < 3) {
            block = memset(heap_alloc(heap, BYTES), 1, BYTES);
            heap_free(heap, block);
        }
        heap_age(heap);
        heap_release_idle(heap, SIZE_MAX);
        cr_assert_eq(is_resident(block + BYTES / 2), period < 3);
    }
    heap_free(heap, other);
    heap_delete(heap);
}

Test(heap, recycled_blocks_are_reused_first_and_are_few_and_short_lived) {
    enum { COUNT = 1000, BYTES = 1000 };
    void *blocks[COUNT];
    struct heap *heap = heap_new(), *other = heap_new();
    for (size_t i = 0; i < COUNT; i++)
        blocks[i] = heap_alloc_recycled(heap, BYTES);
    heap_recycle(heap, blocks[COUNT / 2], BYTES);
    heap_recycle(other, blocks[COUNT / 2 + 1], BYTES); /* goes back to its own heap */
    heap_collect(heap);
    cr_assert_eq(heap_stats(heap).allocated, (COUNT - 2) * size_class_round(BYTES));
    cr_assert_eq(heap_alloc_recycled(heap, BYTES - 1), blocks[COUNT / 2]);
    cr_assert_eq(heap_alloc_recycled(heap, BYTES), blocks[COUNT / 2 + 1]);
    size_t full_bytes = heap_stats(heap).active;
    for (size_t i = 0; i < COUNT; i++)
        heap_recycle(heap, blocks[i], BYTES);
    heap_check(heap);
    cr_assert_eq(heap_stats(heap).allocated, 0);
    cr_assert_lt(heap_stats(heap).active, full_bytes / 8);
    heap_age(heap);
    cr_assert_leq(heap_stats(heap).active,
                  SIZE_CLASS_PAGE_BYTES); /* the header of a chunk whose pages are retained */
    heap_age(heap);
    heap_release_idle(heap, SIZE_MAX);
    cr_assert_eq(heap_stats(heap).active, 0);
    heap_delete(heap);
    heap_delete(other);
}

Test(heap, sparse_slabs_drain_while_blocks_are_replaced) {
    enum { COUNT = 500, SPREAD = 10, BYTES = 1000 };
    void *all[COUNT * SPREAD], *kept[COUNT];
    struct heap *heap = heap_new();
    for (size_t i = 0; i < COUNT_OF(all); i++)
        all[i] = heap_alloc_recycled(heap, BYTES);
    for (size_t i = 0; i < COUNT_OF(all); i++) {
        if (i % SPREAD == 0)
            kept[i / SPREAD] = all[i];
        else
            heap_recycle(heap, all[i], BYTES);
    }
    for (size_t i = 0; i < (size_t)4 * COUNT; i++) {
        heap_recycle(heap, kept[i % COUNT], BYTES);
        kept[i % COUNT] = heap_alloc_recycled(heap, BYTES);
    }
    heap_age(heap);
    heap_check(heap);
    cr_assert_lt(heap_stats(heap).active, (size_t)COUNT * BYTES * 5 / 4);
    for (size_t i = 0; i < COUNT; i++)
        heap_free(heap, kept[i]);
    heap_delete(heap);
}

Test(heap, a_few_blocks_of_every_size_share_their_pages) {
    void *blocks[2][SIZE_CLASS_COUNT];
    struct heap *heap = heap_new();
    for (size_t i = 0, bytes = 8; i < SIZE_CLASS_COUNT; i++, bytes = size_class_round(bytes + 1)) {
        blocks[0][i] = heap_alloc(heap, bytes);
        blocks[1][i] = heap_alloc_uncounted(heap, bytes);
        must(heap_is_counted(blocks[0][i]) && !heap_is_counted(blocks[1][i]));
        must(heap_block_bytes(blocks[0][i]) == bytes);
        cr_assert_lt(heap_stats(heap).active, heap_stats(heap).allocated + (32 << 10));
    }
    for (size_t i = 0; i < (size_t)2 * SIZE_CLASS_COUNT; i++)
        heap_free(heap, blocks[i % 2][i / 2]);
    cr_assert_eq(heap_counted_bytes(heap), 0);
    heap_delete(heap);
}

Test(heap, buffers_begin_at_a_cache_line_before_and_after_their_class_is_popular) {
    void *blocks[300];
    struct heap *heap = heap_new();
    for (size_t bytes = CACHE_LINE_BYTES; bytes <= 8192; bytes *= 2) {
        for (size_t i = 0; i < COUNT_OF(blocks); i++) {
            blocks[i] = heap_alloc_uncounted(heap, bytes);
            must((uintptr_t)blocks[i] % CACHE_LINE_BYTES == 0);
        }
        heap_check(heap);
        for (size_t i = 0; i < COUNT_OF(blocks); i++)
            heap_free(heap, blocks[i]);
    }
    heap_delete(heap);
}

Test(heap, aligned_blocks_survive_the_release_of_the_pages_beside_them) {
    enum { SLOTS = 200, STEPS = 10000 };
    unsigned char *blocks[SLOTS] = {0};
    struct heap *heap = heap_new();
    struct rng rng;
    rng_init(&rng, 2);
    heap_set_retained_max(heap, 32 << 10);
    for (size_t step = 0; step < STEPS + SLOTS; step++) {
        size_t i = step < STEPS ? rng_below(&rng, SLOTS) : step - STEPS;
        if (blocks[i]) {
            must(blocks[i][0] == i + 1 &&
                 memcmp(blocks[i], blocks[i] + 1, heap_block_bytes(blocks[i]) - 1) == 0);
            heap_free(heap, blocks[i]);
            must(heap_retained_bytes(heap) <= 32 << 10);
        }
        if (step < STEPS) {
            size_t alignment = (size_t)8 << rng_below(&rng, 10);
            blocks[i] = heap_alloc_aligned(heap, alignment * (1 + rng_below(&rng, 34)), alignment, step % 2);
            must((uintptr_t)blocks[i] % alignment == 0);
            memset(blocks[i], (int)i + 1, heap_block_bytes(blocks[i]));
        }
        if (step % 20 == 0)
            heap_check(heap);
    }
    heap_purge(heap);
    cr_assert_eq(heap_stats(heap).resident, 0);
    heap_delete(heap);
}

Test(heap, moving_closes_gaps_that_no_block_fits_into_and_comes_to_an_end) {
    enum { COUNT = 1000, PASSES_NEEDED = 10, PASSES_MAX = 200 };
    void *kept[COUNT], *dropped[COUNT];
    struct heap *heap = heap_new();
    for (size_t i = 0; i < COUNT; i++) {
        kept[i] = heap_alloc(heap, 9000 + i * 7 % 3000);
        dropped[i] = heap_alloc(heap, 4200);
    }
    for (size_t i = 0; i < COUNT; i++)
        heap_free(heap, dropped[i]);
    cr_assert_gt(heap_stats(heap).reclaimable, heap_stats(heap).allocated / 4);
    for (size_t pass = 0, moves = 1; moves != 0; pass++) {
        cr_assert_lt(pass, PASSES_MAX);
        moves = 0;
        for (size_t i = 0; i < COUNT; i++) {
            void **slot = &kept[i * 617 % COUNT], *block = *slot;
            if (heap_should_move(heap, block)) {
                *slot = heap_alloc(heap, heap_block_bytes(block));
                heap_free(heap, block);
                moves++;
            }
        }
        if (pass + 1 >= PASSES_NEEDED || moves == 0)
            cr_assert_lt(heap_stats(heap).active, heap_stats(heap).allocated / 100 * 107);
    }
    for (size_t i = 0; i < COUNT; i++)
        heap_free(heap, kept[i]);
    heap_delete(heap);
}
