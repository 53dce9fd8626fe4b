/* search_memory.h: allocations whose usable sizes are added up in a counter, for FT.INFO and the limits of queries. */
#pragma once

#include "core/base/mem.h"

/* Resizes a block like mem_realloc, and updates the counter. */
static inline void *search_memory_resize(size_t *counter, void *block, size_t bytes) {
    *counter -= block ? mem_usable(block) : 0;
    block = mem_realloc(block, bytes);
    *counter += mem_usable(block);
    return block;
}

/* Adds a block that has just been allocated to the counter, and returns the block. */
static inline void *search_memory_count(size_t *counter, void *block) {
    *counter += mem_usable(block);
    return block;
}

/* Frees a block, which may be NULL, and subtracts it from the counter. */
static inline void search_memory_free(size_t *counter, void *block) {
    if (block == NULL)
        return;
    *counter -= mem_usable(block);
    mem_free(block);
}
