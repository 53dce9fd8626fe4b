/* block_cache.h: large free blocks that the heaps of one server pass to each other.
 *
 * One shard receives a large value, and another frees the value that it replaces. If each block went back to its own
 * heap, some heaps would release pages while others fault new ones in. A cached block is uncounted, and stays allocated
 * in its heap (heap.h).
 *
 * Thread: any. Only a purge waits. Otherwise, a bin that another thread is using counts as empty, or as full. */
#pragma once

#include <stddef.h>

/* Receiving this much takes far longer than writing the two shared cache lines. */
enum { BLOCK_CACHE_BLOCK_BYTES_MIN = 64 << 10 };

struct block_cache;

/* Gives an empty cache with a limit of 0. */
struct block_cache *block_cache_new(void);

/* Frees the cache, which may be NULL, and its blocks. No other thread may be using it. */
void block_cache_free(struct block_cache *cache);

/* Sets the total size above which block_cache_put refuses blocks. */
void block_cache_set_limit(struct block_cache *cache, size_t bytes);

/* The total size of the cached blocks. */
size_t block_cache_bytes(const struct block_cache *cache);

/* Takes a block whose usable size is `bytes`, or returns false. */
bool block_cache_put(struct block_cache *cache, void *block, size_t bytes);

/* Gives the newest block of exactly `bytes`, or NULL. */
void *block_cache_take(struct block_cache *cache, size_t bytes);

/* Frees the blocks that have not been needed since the last call. */
void block_cache_age(struct block_cache *cache);

/* Frees all blocks. It waits for a thread that is freeing some of them, so that a heap can collect all of its own
 * afterwards. */
void block_cache_purge(struct block_cache *cache);
