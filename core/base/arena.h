/* arena.h: many small allocations that never move and are freed together.
 *
 * A zeroed arena is empty, and the struct may be moved. Aborts when out of memory. Not thread-safe. */
#pragma once

#include "core/base/bytes.h"

struct arena {
    size_t bytes; /* of all its blocks */
    /* private */
    struct arena_block *newest;
    size_t used_bytes; /* of the newest block */
};

/* Frees everything. The arena is empty and usable afterwards. */
void arena_deinit(struct arena *arena);

/* The same, but it may keep one block for what follows. */
void arena_clear(struct arena *arena);

/* Aligned to 8 bytes, and never NULL. */
void *arena_alloc(struct arena *arena, size_t bytes) ATTR_MUST_USE;
void *arena_zalloc(struct arena *arena, size_t bytes) ATTR_MUST_USE;

struct bytes arena_copy(struct arena *arena, struct bytes text) ATTR_MUST_USE;
