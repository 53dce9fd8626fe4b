/* search_memory.h: allocations that are accounted in a counter. */
#pragma once

#include "core/base/mem.h"

/* As mem_realloc. */
static inline void *search_memory_resize(size_t *counter, void *block, size_t bytes) {
    *counter -= block ? mem_usable(block) : 0;
    block = mem_realloc(block, bytes);
    *counter += mem_usable(block);
    return block;
}

/* Takes the result of an allocation, and returns it. */
static inline void *search_memory_count(size_t *counter, void *block) {
    *counter += mem_usable(block);
    return block;
}

/* The block may be NULL. */
static inline void search_memory_free(size_t *counter, void *block) {
    if (block == NULL)
        return;
    *counter -= mem_usable(block);
    mem_free(block);
}
