/* bucket_pool.h: a compacting allocator for the bucket arrays of subtables.
 *
 * Blocks of one size are packed densely in pages. Freeing a block moves the last block into the gap and notifies its
 * owner, which is identified by the subtable's first hash. Thread: the owning shard. */
#pragma once

#include "core/keyspace/bucket.h"

enum {
    BUCKET_POOL_BLOCK_MIN = 32, /* in buckets; smaller arrays come from mem_alloc */
    /* So do the first this many larger arrays, because a small keyspace would not fill the pool's pages. */
    BUCKET_POOL_SEPARATE_MAX = 32,
    BUCKET_POOL_SEPARATE = INT32_MAX, /* the block number of an array from mem_alloc */
    BUCKET_POOL_BLOCK_STEP = 4,
    BUCKET_POOL_CLASSES = 9, /* 32, 36, 40 .. 64 */
    BUCKET_POOL_PAGE_BYTES = 65536,
    BUCKET_POOL_PAGE_BLOCKS_MAX = BUCKET_POOL_PAGE_BYTES / (BUCKET_POOL_BLOCK_MIN * CACHE_LINE_BYTES),
};

struct bucket_pool_page {
    char *memory;
    /* For each block, the first hash of the subtable that uses it. */
    uint64_t owners[BUCKET_POOL_PAGE_BLOCKS_MAX];
};

/* The blocks of one size. */
struct bucket_pool_class {
    struct bucket_pool_page **pages;
    uint32_t page_count;
    uint32_t page_cap;
    uint32_t block_count;
};

struct bucket_pool {
    struct bucket_pool_class *classes; /* BUCKET_POOL_CLASSES of them; NULL until the first page */
    uint32_t separate_count;           /* arrays of a pooled size that come from mem_alloc */
    size_t spare_bytes;                /* bucket_pool_spare_bytes, kept up to date */
    /* Called when a block was moved; must not call the pool. */
    void (*moved)(void *ctx, uint64_t owner, struct bucket *buckets, uint32_t block);
    void *ctx;
};

/* Initialises an empty pool. */
void bucket_pool_init(struct bucket_pool *pool, void (*moved)(void *, uint64_t, struct bucket *, uint32_t),
                      void *ctx);

/* Frees all pages. Separate blocks must have been freed already. */
void bucket_pool_deinit(struct bucket_pool *pool);

/* Allocates `bucket_count` zeroed buckets; the count is one of subtable_sizes in subtable.c. `owner` is passed to the
 * `moved` callback. Outputs the block number, which bucket_pool_put needs. */
struct bucket *bucket_pool_take(struct bucket_pool *pool, uint32_t bucket_count, uint64_t owner,
                                uint32_t *block_out);

/* Frees a block, possibly moving another. Pooled blocks are identified by `block`, separate ones by `buckets`. */
void bucket_pool_put(struct bucket_pool *pool, uint32_t bucket_count, struct bucket *buckets, uint32_t block);

/* Bytes in pages that no block uses. */
size_t bucket_pool_spare_bytes(const struct bucket_pool *pool);

/* A block's address and owner, for consistency checks. */
struct bucket *bucket_pool_at(const struct bucket_pool *pool, uint32_t bucket_count, uint32_t block);
uint64_t bucket_pool_owner(const struct bucket_pool *pool, uint32_t bucket_count, uint32_t block);
