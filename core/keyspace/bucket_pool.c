/* bucket_pool.c: compacting pools of fixed-size blocks.
 *
 * Hashes are uniform, so all subtables grow to the next size at about the same time. That leaves a general-purpose
 * allocator with sparsely used pages of the old size, which can double the table's memory. Only the directory refers to
 * a bucket array, so the pool can move blocks to fill each gap immediately.
 *
 * I1  A size class with b blocks uses the first b slots of its pages.
 * I2  No page is empty.
 *
 * All classes use one page size, so a freed page can be reused by the next class. Up to 2% of a page is unused and
 * never touched. Freeing a block copies at most 4 KiB. */
#include "core/keyspace/bucket_pool.h"

#include "core/base/mem.h"

static size_t block_bytes(uint32_t bucket_count) {
    return (size_t)bucket_count * sizeof(struct bucket);
}

static uint32_t blocks_per_page(uint32_t bucket_count) {
    return (uint32_t)(BUCKET_POOL_PAGE_BYTES / block_bytes(bucket_count));
}

static uint32_t class_index(uint32_t bucket_count) {
    dcheck(bucket_count % BUCKET_POOL_BLOCK_STEP == 0);
    return (bucket_count - BUCKET_POOL_BLOCK_MIN) / BUCKET_POOL_BLOCK_STEP;
}

void bucket_pool_init(struct bucket_pool *pool, void (*moved)(void *, uint64_t, struct bucket *, uint32_t),
                      void *ctx) {
    *pool = (struct bucket_pool){.moved = moved, .ctx = ctx};
}

static size_t page_bytes(void) {
    return BUCKET_POOL_PAGE_BYTES + mem_good_size(sizeof(struct bucket_pool_page));
}

static void page_free(struct bucket_pool *pool, struct bucket_pool_class *c) {
    pool->spare_bytes -= page_bytes();
    struct bucket_pool_page *page = c->pages[--c->page_count];
    mem_free(page->memory);
    mem_free(page);
}

void bucket_pool_deinit(struct bucket_pool *pool) {
    for (uint32_t i = 0; pool->classes != NULL && i < BUCKET_POOL_CLASSES; i++) {
        struct bucket_pool_class *c = &pool->classes[i];
        while (c->page_count > 0)
            page_free(pool, c);
        mem_free(c->pages);
    }
    mem_free(pool->classes);
    pool->classes = NULL;
    pool->spare_bytes = 0;
}

static void page_add(struct bucket_pool *pool, struct bucket_pool_class *c) {
    pool->spare_bytes += page_bytes();
    if (c->page_count == c->page_cap) {
        c->page_cap = c->page_cap ? c->page_cap * 2 : 1;
        c->pages = mem_realloc(c->pages, c->page_cap * sizeof(struct bucket_pool_page *));
    }
    struct bucket_pool_page *page = mem_alloc(sizeof(*page));
    page->memory = mem_alloc_aligned(BUCKET_POOL_PAGE_BYTES, CACHE_LINE_BYTES);
    c->pages[c->page_count++] = page;
}

struct bucket *bucket_pool_at(const struct bucket_pool *pool, uint32_t bucket_count, uint32_t block) {
    uint32_t per_page = blocks_per_page(bucket_count);
    const struct bucket_pool_class *c = &pool->classes[class_index(bucket_count)];
    char *memory = c->pages[block / per_page]->memory;
    return (struct bucket *)(void *)(memory + block % per_page * block_bytes(bucket_count));
}

uint64_t bucket_pool_owner(const struct bucket_pool *pool, uint32_t bucket_count, uint32_t block) {
    uint32_t per_page = blocks_per_page(bucket_count);
    return pool->classes[class_index(bucket_count)].pages[block / per_page]->owners[block % per_page];
}

struct bucket *bucket_pool_take(struct bucket_pool *pool, uint32_t bucket_count, uint64_t owner,
                                uint32_t *block_out) {
    size_t bytes = block_bytes(bucket_count);
    if (bucket_count < BUCKET_POOL_BLOCK_MIN || pool->separate_count < BUCKET_POOL_SEPARATE_MAX) {
        pool->separate_count += bucket_count >= BUCKET_POOL_BLOCK_MIN;
        *block_out = BUCKET_POOL_SEPARATE;
        return memset(mem_alloc_aligned(bytes, CACHE_LINE_BYTES), 0, bytes);
    }

    if (pool->classes == NULL)
        pool->classes = mem_zalloc(BUCKET_POOL_CLASSES * sizeof *pool->classes);
    struct bucket_pool_class *c = &pool->classes[class_index(bucket_count)];
    uint32_t per_page = blocks_per_page(bucket_count);
    uint32_t block = c->block_count++;
    if (block / per_page == c->page_count)
        page_add(pool, c);
    pool->spare_bytes -= block_bytes(bucket_count);
    c->pages[block / per_page]->owners[block % per_page] = owner;
    *block_out = block;
    return memset(bucket_pool_at(pool, bucket_count, block), 0, bytes);
}

void bucket_pool_put(struct bucket_pool *pool, uint32_t bucket_count, struct bucket *buckets,
                     uint32_t block) {
    if (block == BUCKET_POOL_SEPARATE) {
        pool->separate_count -= bucket_count >= BUCKET_POOL_BLOCK_MIN;
        mem_free(buckets);
        return;
    }
    struct bucket_pool_class *c = &pool->classes[class_index(bucket_count)];
    uint32_t per_page = blocks_per_page(bucket_count);
    must(block < c->block_count);
    uint32_t last = --c->block_count;
    pool->spare_bytes += block_bytes(bucket_count);
    if (block != last) { /* I1 */
        uint64_t owner = c->pages[last / per_page]->owners[last % per_page];
        struct bucket *hole = bucket_pool_at(pool, bucket_count, block);
        memcpy(hole, bucket_pool_at(pool, bucket_count, last), block_bytes(bucket_count));
        c->pages[block / per_page]->owners[block % per_page] = owner;
        pool->moved(pool->ctx, owner, hole, block);
    }
    if ((c->page_count - 1) * per_page == c->block_count) /* I2 */
        page_free(pool, c);
}

size_t bucket_pool_spare_bytes(const struct bucket_pool *pool) {
    return pool->spare_bytes;
}
