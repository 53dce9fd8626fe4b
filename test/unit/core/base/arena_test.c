/* Allocations are aligned and distinct, and waste little. */
#include "core/base/arena.h"
#include "core/base/rng.h"

#include <criterion/criterion.h>

Test(arena, keeps_allocations_apart) {
    struct arena arena = {0};
    struct rng rng;
    rng_init(&rng, 1);
    for (int round = 0; round < 3; round++) {
        struct bytes blocks[500];
        size_t total = 0;
        for (size_t i = 0; i < COUNT_OF(blocks); i++) {
            size_t len = rng_below(&rng, i % 50 == 49 ? 100000 : 300);
            char *block = arena_zalloc(&arena, len);
            cr_assert(block != NULL && (uintptr_t)block % 8 == 0);
            cr_assert(len == 0 || (block[0] == 0 && block[len - 1] == 0));
            blocks[i] = bytes_of(memset(block, (char)i, len), len);
            total += len;
        }
        for (size_t i = 0; i < COUNT_OF(blocks); i++)
            for (size_t at = 0; at < blocks[i].len; at++)
                must(blocks[i].ptr[at] == (char)i);
        cr_assert(arena.bytes >= total && arena.bytes < total * 3 / 2);
        arena_clear(&arena);
        cr_assert_lt(arena.bytes, 70000);
    }
    arena_deinit(&arena);
    cr_assert_eq(arena.bytes, 0);
}

Test(arena, clearing_keeps_only_a_small_block) {
    struct arena arena = {0};
    cr_assert_not_null(arena_alloc(&arena, 1 << 20));
    arena_clear(&arena);
    cr_assert_eq(arena.bytes, 0);
    struct bytes copy = arena_copy(&arena, BYTES_LIT("text"));
    cr_assert(bytes_equal(copy, BYTES_LIT("text")));
    arena_clear(&arena);
    cr_assert_eq(arena_copy(&arena, BYTES_NONE).ptr, copy.ptr);
    arena_deinit(&arena);
}
