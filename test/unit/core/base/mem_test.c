/* mem_test.c: blocks that come from no heap. */
#include "core/base/mem.h"

#include <criterion/criterion.h>

/* Direct I/O fails if its buffer is not aligned. */
Test(mem, aligned_blocks_of_every_size_are_aligned) {
    for (size_t alignment = 64; alignment <= 4096; alignment *= 2) {
        for (size_t bytes = 64; bytes <= 16384; bytes += 64) {
            void *block = mem_try_alloc_aligned(bytes, alignment);
            cr_assert_eq((uintptr_t)block % alignment, 0, "%zu bytes, alignment %zu", bytes, alignment);
            mem_free(block);
        }
    }
}
