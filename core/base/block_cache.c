/* block_cache.c: a hash table of stacks, by block size.
 *
 *   I1  Only the holder of a bin's lock accesses its blocks and its plain fields, so the lock orders a block's last use
 *       before its next one. Others read block_bytes as a hint.
 *   I2  All blocks of a bin have the size block_bytes, which is 0 if there are none.
 *   I3  `bytes` is at least the size of all cached blocks, and a block is added only if that stays within the limit.
 *
 * A block serves only a request of its own size, which is rounded to pages. So the cache helps only if sizes repeat. */
#include "core/base/block_cache.h"

#include "core/base/heap.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/sync.h"

#include <sched.h>

enum { BLOCK_CACHE_BINS = 127 }; /* a prime, because the sizes are multiples of a power of two */

struct cached_block {
    struct cached_block *next;
};

struct block_bin {
    alignas(CACHE_LINE_BYTES) struct ck_spinlock_fas lock;
    atomic_size_t block_bytes;
    struct cached_block *newest;
    size_t count;
    size_t idle_count; /* the minimum of `count` since the last block_cache_age */
};

struct block_cache {
    atomic_size_t bytes;
    atomic_size_t bytes_max;
    struct block_bin bins[BLOCK_CACHE_BINS];
};

struct block_cache *block_cache_new(void) {
    return mem_zalloc_aligned(sizeof(struct block_cache), CACHE_LINE_BYTES);
}

void block_cache_free(struct block_cache *cache) {
    if (cache != NULL)
        block_cache_purge(cache);
    mem_free(cache);
}

void block_cache_set_limit(struct block_cache *cache, size_t bytes) {
    atomic_store_explicit(&cache->bytes_max, bytes, memory_order_relaxed);
}

size_t block_cache_bytes(const struct block_cache *cache) {
    return atomic_load_explicit(&cache->bytes, memory_order_relaxed);
}

static size_t block_bin_size(const struct block_bin *bin) {
    return atomic_load_explicit(&bin->block_bytes, memory_order_relaxed);
}

/* Adds `bytes` to the total, unless that would exceed the limit (I3). */
static bool block_cache_claim(struct block_cache *cache, size_t bytes) {
    size_t total = atomic_fetch_add_explicit(&cache->bytes, bytes, memory_order_relaxed) + bytes;
    if (total <= atomic_load_explicit(&cache->bytes_max, memory_order_relaxed))
        return true;
    atomic_fetch_sub_explicit(&cache->bytes, bytes, memory_order_relaxed);
    return false;
}

bool block_cache_put(struct block_cache *cache, void *block, size_t bytes) {
    struct block_bin *bin = &cache->bins[bytes % BLOCK_CACHE_BINS];
    if (!sync_try_lock(&bin->lock))
        return false;
    bool is_taken = (bin->count == 0 || block_bin_size(bin) == bytes) && block_cache_claim(cache, bytes);
    if (is_taken) {
        *(struct cached_block *)block = (struct cached_block){bin->newest};
        bin->newest = block;
        bin->count++;
        atomic_store_explicit(&bin->block_bytes, bytes, memory_order_relaxed); /* I2 */
    }
    sync_unlock(&bin->lock);
    return is_taken;
}

static void *block_bin_pop(struct block_cache *cache, struct block_bin *bin) {
    struct cached_block *block = bin->newest;
    bin->newest = block->next;
    atomic_fetch_sub_explicit(&cache->bytes, block_bin_size(bin), memory_order_relaxed);
    if (--bin->count == 0)
        atomic_store_explicit(&bin->block_bytes, 0, memory_order_relaxed); /* I2 */
    bin->idle_count = MIN_OF(bin->idle_count, bin->count);
    return block;
}

void *block_cache_take(struct block_cache *cache, size_t bytes) {
    struct block_bin *bin = &cache->bins[bytes % BLOCK_CACHE_BINS];
    if (block_bin_size(bin) != bytes || !sync_try_lock(&bin->lock))
        return NULL;
    void *block = block_bin_size(bin) == bytes ? block_bin_pop(cache, bin) : NULL;
    sync_unlock(&bin->lock);
    return block;
}

/* Frees the newest `count` blocks, and unlocks the bin. */
static void block_bin_shrink(struct block_cache *cache, struct block_bin *bin, size_t count) {
    for (; count != 0; count--)
        heap_free(NULL, block_bin_pop(cache, bin));
    bin->idle_count = bin->count;
    sync_unlock(&bin->lock);
}

void block_cache_age(struct block_cache *cache) {
    for (struct block_bin *bin = cache->bins; bin < cache->bins + BLOCK_CACHE_BINS; bin++)
        if (block_bin_size(bin) != 0 && sync_try_lock(&bin->lock))
            block_bin_shrink(cache, bin, bin->idle_count);
}

void block_cache_purge(struct block_cache *cache) {
    for (struct block_bin *bin = cache->bins; bin < cache->bins + BLOCK_CACHE_BINS; bin++) {
        while (!sync_try_lock(&bin->lock))
            sched_yield();
        block_bin_shrink(cache, bin, bin->count);
    }
}
