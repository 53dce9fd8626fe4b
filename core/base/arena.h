/* arena.h: many small allocations that never move and are freed together.
 *
 * A zeroed arena is empty, and the struct may be moved. Aborts when out of memory. Not thread-safe. */
#pragma once

#include "core/base/bytes.h"

struct arena {
    size_t bytes; /* the total size of the arena's blocks */
    /* private */
    struct arena_block *newest;
    size_t used_bytes; /* bytes in use in the newest block */
};

/* Frees everything. The arena is empty and usable afterwards. */
void arena_deinit(struct arena *arena);

/* Invalidates all allocations, like arena_deinit, but may keep one block for the next allocations. */
void arena_clear(struct arena *arena);

/* Allocate `bytes` bytes, aligned to 8, which arena_zalloc also zeroes. They never return NULL. */
void *arena_alloc(struct arena *arena, size_t bytes) ATTR_MUST_USE;
void *arena_zalloc(struct arena *arena, size_t bytes) ATTR_MUST_USE;

/* Copies `text` into the arena and returns a view of the copy. No NUL is added. */
struct bytes arena_copy(struct arena *arena, struct bytes text) ATTR_MUST_USE;
