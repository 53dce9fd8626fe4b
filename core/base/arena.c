/* arena.c: a stack of blocks, which get larger as the arena grows.
 *
 * Allocations come from the newest block. A large allocation gets a block of its own, which is put below the newest so
 * that the free room in the newest is not lost. Under ASan, a gap follows each allocation, and everything but the
 * allocations is poisoned. */
#include "core/base/arena.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"

#ifdef __SANITIZE_ADDRESS__
#include <sanitizer/asan_interface.h>
enum { ARENA_GAP_BYTES = 1 };
#else
#define ASAN_POISON_MEMORY_REGION(from, len)   (void)0
#define ASAN_UNPOISON_MEMORY_REGION(from, len) (void)0
enum { ARENA_GAP_BYTES = 0 };
#endif

enum { ARENA_ALIGNMENT = 8, ARENA_BLOCK_BYTES_MIN = 1008, ARENA_BLOCK_BYTES_MAX = 64 << 10 };

struct arena_block {
    struct arena_block *older;
    size_t capacity;
    char data[];
};

static void free_blocks(struct arena_block *block) {
    while (block != NULL) {
        struct arena_block *older = block->older;
        mem_free(block);
        block = older;
    }
}

void arena_deinit(struct arena *arena) {
    free_blocks(arena->newest);
    *arena = (struct arena){0};
}

void arena_clear(struct arena *arena) {
    struct arena_block *kept = arena->newest;
    if (kept == NULL || kept->capacity > ARENA_BLOCK_BYTES_MAX) {
        arena_deinit(arena);
        return;
    }
    free_blocks(kept->older);
    kept->older = NULL;
    ASAN_POISON_MEMORY_REGION(kept->data, kept->capacity);
    *arena = (struct arena){.bytes = sizeof *kept + kept->capacity, .newest = kept};
}

static void *push_block(struct arena *arena, struct arena_block **stack, size_t capacity) {
    struct arena_block *block = mem_alloc(sizeof *block + capacity);
    *block = (struct arena_block){*stack, capacity};
    *stack = block;
    arena->bytes += sizeof *block + capacity;
    ASAN_POISON_MEMORY_REGION(block->data, capacity);
    return block->data;
}

static void *take(struct arena *arena, size_t bytes) {
    struct arena_block *newest = arena->newest;
    if (LIKELY(newest != NULL && newest->capacity - arena->used_bytes >= bytes)) {
        arena->used_bytes += bytes;
        return newest->data + arena->used_bytes - bytes;
    }
    size_t capacity = MIN_OF(arena->bytes + ARENA_BLOCK_BYTES_MIN, ARENA_BLOCK_BYTES_MAX);
    if (newest != NULL && bytes > capacity / 4)
        return push_block(arena, &newest->older, bytes);
    arena->used_bytes = bytes;
    return push_block(arena, &arena->newest, MAX_OF(bytes, capacity));
}

void *arena_alloc(struct arena *arena, size_t bytes) {
    must(bytes <= SIZE_MAX / 2);
    void *room =
        take(arena, (bytes + ARENA_GAP_BYTES + ARENA_ALIGNMENT - 1) / ARENA_ALIGNMENT * ARENA_ALIGNMENT);
    ASAN_UNPOISON_MEMORY_REGION(room, bytes);
    return room;
}

void *arena_zalloc(struct arena *arena, size_t bytes) {
    return memset(arena_alloc(arena, bytes), 0, bytes);
}

struct bytes arena_copy(struct arena *arena, struct bytes text) {
    char *copy = arena_alloc(arena, text.len);
    bytes_copy_short(copy, text);
    return bytes_of(copy, text.len);
}
