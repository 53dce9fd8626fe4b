/* hashtable.c: linear hashing.
 *
 * Doubling a table at once would stall the shard while every node is rehashed. Instead, an insert adds at most one
 * bucket, by splitting one chain.
 *
 *   I1  With m the smallest power of two >= bucket_count, a node is in bucket hash mod m, or hash mod m/2 if that
 *       bucket does not exist yet.
 *   I2  count <= bucket_count <= max(16, 2 * count), so chains stay short and memory is released.
 *
 * Buckets are stored in chunks. The first has 16 and each later one doubles the total, so growing never copies the
 * bucket array. Nor does it clear a chunk: each split writes its own bucket. */
#include "core/ds/hashtable.h"

#include "core/base/mem.h"

enum { HASHTABLE_FIRST_BITS = 4, HASHTABLE_FIRST = 1 << HASHTABLE_FIRST_BITS };

static unsigned top_bit(size_t n) {
    return 63 - (unsigned)__builtin_clzll((unsigned long long)n);
}

static struct hashtable_node **bucket_at(const struct hashtable *table, size_t bucket) {
    if (bucket < HASHTABLE_FIRST)
        return &table->first[bucket];
    unsigned top = top_bit(bucket);
    return &table->later[top - HASHTABLE_FIRST_BITS][bucket - ((size_t)1 << top)];
}

static size_t bucket_of(const struct hashtable *table, uint64_t hash) {
    size_t mask = ((size_t)2 << top_bit(table->bucket_count - 1)) - 1;
    size_t bucket = (size_t)hash & mask;
    return bucket < table->bucket_count ? bucket : bucket & (mask >> 1); /* I1 */
}

static unsigned later_count(const struct hashtable *table) {
    return table->bucket_count > HASHTABLE_FIRST ? top_bit(table->bucket_count - 1) + 1 - HASHTABLE_FIRST_BITS
                                                 : 0;
}

void hashtable_init(struct hashtable *table) {
    *table = (struct hashtable){0};
}

void hashtable_deinit(struct hashtable *table) {
    for (unsigned i = 0; i < later_count(table); i++)
        mem_free(table->later[i]);
    mem_free(table->later);
    mem_free(table->first);
    hashtable_init(table);
}

struct hashtable_node *hashtable_find(const struct hashtable *table, uint64_t hash) {
    if (table->count == 0)
        return NULL;
    struct hashtable_node *node = *bucket_at(table, bucket_of(table, hash));
    while (node && node->hash != hash)
        node = node->next;
    return node;
}

struct hashtable_node *hashtable_find_next(const struct hashtable_node *node) {
    struct hashtable_node *next = node->next;
    while (next && next->hash != node->hash)
        next = next->next;
    return next;
}

/* Adds one bucket by splitting an existing chain. */
static void hashtable_split(struct hashtable *table) {
    size_t fresh = table->bucket_count;
    unsigned top = top_bit(fresh);
    if (fresh == (size_t)1 << top) {
        table->later = mem_realloc(table->later, (later_count(table) + 1) * sizeof *table->later);
        table->later[top - HASHTABLE_FIRST_BITS] = mem_alloc(fresh * sizeof(struct hashtable_node *));
    }
    table->bucket_count++;
    struct hashtable_node **from = bucket_at(table, fresh - ((size_t)1 << top));
    struct hashtable_node **to = bucket_at(table, fresh);
    while (*from) {
        struct hashtable_node *node = *from;
        if (((size_t)node->hash >> top & 1) == 0) {
            from = &node->next;
            continue;
        }
        *from = node->next;
        *to = node;
        to = &node->next;
    }
    *to = NULL;
}

/* Merges the last bucket into the one it was split from. */
static void hashtable_merge(struct hashtable *table) {
    size_t last = --table->bucket_count;
    unsigned top = top_bit(last);
    struct hashtable_node **to = bucket_at(table, last - ((size_t)1 << top));
    while (*to)
        to = &(*to)->next;
    *to = *bucket_at(table, last);
    *bucket_at(table, last) = NULL;
    if (last == (size_t)1 << top) {
        mem_free(table->later[top - HASHTABLE_FIRST_BITS]);
    }
    if (last == HASHTABLE_FIRST) {
        mem_free(table->later);
        table->later = NULL;
    }
}

/* Restores I2, which takes at most two merges per removed node. */
static void hashtable_shrink(struct hashtable *table) {
    while (table->bucket_count > HASHTABLE_FIRST && table->bucket_count > 2 * table->count)
        hashtable_merge(table);
}

void hashtable_add(struct hashtable *table, struct hashtable_node *node) {
    if (table->bucket_count == 0) {
        table->first = mem_zalloc(HASHTABLE_FIRST * sizeof(struct hashtable_node *));
        table->bucket_count = HASHTABLE_FIRST;
    }
    struct hashtable_node **bucket = bucket_at(table, bucket_of(table, node->hash));
    node->next = *bucket;
    *bucket = node;
    if (++table->count > table->bucket_count) /* I2 */
        hashtable_split(table);
}

void hashtable_remove(struct hashtable *table, struct hashtable_node *node) {
    struct hashtable_node **at = bucket_at(table, bucket_of(table, node->hash));
    while (*at != node) {
        must(*at != NULL);
        at = &(*at)->next;
    }
    *at = node->next;
    table->count--;
    hashtable_shrink(table);
}

void hashtable_remove_if(struct hashtable *table, bool (*take)(void *ctx, struct hashtable_node *node),
                         void *ctx) {
    for (size_t b = 0; b < table->bucket_count; b++) {
        for (struct hashtable_node **at = bucket_at(table, b); *at;) {
            struct hashtable_node *next = (*at)->next;
            if (take(ctx, *at)) {
                *at = next;
                table->count--;
            } else {
                at = &(*at)->next;
            }
        }
    }
    hashtable_shrink(table);
}

static struct hashtable_node *first_from(const struct hashtable *table, size_t bucket) {
    for (; bucket < table->bucket_count; bucket++)
        if (*bucket_at(table, bucket))
            return *bucket_at(table, bucket);
    return NULL;
}

struct hashtable_node *hashtable_first(const struct hashtable *table) {
    return table->count ? first_from(table, 0) : NULL;
}

struct hashtable_node *hashtable_next(const struct hashtable *table, const struct hashtable_node *node) {
    return node->next ? node->next : first_from(table, bucket_of(table, node->hash) + 1);
}

struct hashtable_node *hashtable_bucket(const struct hashtable *table, size_t bucket) {
    return *bucket_at(table, bucket);
}

void hashtable_note_moved(struct hashtable *table, uintptr_t old_address, struct hashtable_node *node) {
    struct hashtable_node **at = bucket_at(table, bucket_of(table, node->hash));
    while ((uintptr_t)*at != old_address) {
        must(*at != NULL);
        at = &(*at)->next;
    }
    *at = node;
}

void hashtable_defrag(struct hashtable *table, struct mem_defrag *defrag) {
    if (table->first != NULL)
        table->first = mem_defrag(defrag, table->first);
    if (table->later == NULL)
        return;
    table->later = mem_defrag(defrag, table->later);
    for (unsigned i = 0; i < later_count(table); i++)
        table->later[i] = mem_defrag(defrag, table->later[i]);
}

size_t hashtable_bytes(const struct hashtable *table) {
    return table->bucket_count ? 2 * sizeof(struct hashtable_node *) << top_bit(table->bucket_count - 1) : 0;
}

void hashtable_check(const struct hashtable *table) {
    size_t count = 0;
    for (size_t b = 0; b < table->bucket_count; b++)
        for (const struct hashtable_node *node = hashtable_bucket(table, b); node; node = node->next) {
            must(bucket_of(table, node->hash) == b); /* I1 */
            count++;
        }
    must(count == table->count);
    must(table->bucket_count <= HASHTABLE_FIRST || table->bucket_count <= 2 * count + 2);
}
