/* tracking_table.c: a hash table of key names, each with a sorted array of readers.
 *
 *   I1  Every key has at least one reader; its readers are distinct and ascending.
 *   I2  `items` and `name_bytes` are sums over the keys.
 *
 * Most keys have few readers, and a popular key is mostly reread by the same clients. So lookups must be fast, while
 * an insertion can afford a memmove. */
#include "shards/pubsub/tracking_table.h"

#include "core/base/mem.h"

enum { TRACKING_TABLE_FIRST_CAP = 4 };

void tracking_table_init(struct tracking_table *tracked) {
    *tracked = (struct tracking_table){0};
    hashtable_init(&tracked->keys);
}

void tracking_table_free_key(struct tracked_key *key) {
    if (key->readers != &key->first)
        mem_free(key->readers);
    mem_free(key);
}

bool tracking_table_deinit_step(struct tracking_table *tracked, struct budget *budget) {
    while (tracked->freed_buckets < tracked->keys.bucket_count) {
        struct hashtable_node *next;
        for (struct hashtable_node *n = hashtable_bucket(&tracked->keys, tracked->freed_buckets++); n;
             n = next) {
            next = n->next;
            tracking_table_free_key(CONTAINER_OF(n, struct tracked_key, node));
        }
        if (!budget_spend(budget, BUDGET_BLOCK_WORK))
            return true;
    }
    hashtable_deinit(&tracked->keys);
    return false;
}

void tracking_table_deinit(struct tracking_table *tracked) {
    (void)tracking_table_deinit_step(tracked, BUDGET_UNLIMITED);
}

struct tracked_key *tracking_table_find(const struct tracking_table *tracked, struct bytes name,
                                        uint64_t hash) {
    for (struct hashtable_node *n = hashtable_find(&tracked->keys, hash); n; n = hashtable_find_next(n)) {
        struct tracked_key *key = CONTAINER_OF(n, struct tracked_key, node);
        if (bytes_equal(tracking_table_name(key), name))
            return key;
    }
    return NULL;
}

/* Returns the reader's index, or its insertion point. */
static uint32_t tracking_table_lower_bound(const struct tracked_key *key, uint64_t reader) {
    uint32_t from = 0;
    uint32_t to = key->count;
    while (from < to) {
        uint32_t middle = from + (to - from) / 2;
        if (key->readers[middle] < reader)
            from = middle + 1;
        else
            to = middle;
    }
    return from;
}

static void tracking_table_grow(struct tracked_key *key) {
    uint32_t cap = key->cap == 1 ? TRACKING_TABLE_FIRST_CAP : key->cap * 2;
    uint64_t *readers = mem_realloc(key->cap == 1 ? NULL : key->readers, cap * sizeof *readers);
    if (key->cap == 1)
        readers[0] = key->first;
    key->readers = readers;
    key->cap = cap;
}

void tracking_table_add(struct tracking_table *tracked, struct bytes name, uint64_t hash, uint64_t reader) {
    struct tracked_key *key = tracking_table_find(tracked, name, hash);
    if (!key) {
        key = mem_alloc(sizeof *key + name.len);
        *key = (struct tracked_key){
            .node.hash = hash, .first = reader, .count = 1, .cap = 1, .name_len = (uint32_t)name.len};
        key->readers = &key->first;
        if (name.len)
            memcpy(key->name, name.ptr, name.len);
        hashtable_add(&tracked->keys, &key->node);
        tracked->items++;
        tracked->name_bytes += name.len;
        return;
    }
    uint32_t at = tracking_table_lower_bound(key, reader);
    if (at < key->count && key->readers[at] == reader)
        return;
    if (key->count == key->cap) {
        tracking_table_grow(key);
    }
    memmove(key->readers + at + 1, key->readers + at, (key->count - at) * sizeof *key->readers); /* I1 */
    key->readers[at] = reader;
    key->count++;
    tracked->items++;
}

static struct tracked_key *tracking_table_remove(struct tracking_table *tracked, struct tracked_key *key) {
    hashtable_remove(&tracked->keys, &key->node);
    tracked->items -= key->count; /* I2 */
    tracked->name_bytes -= key->name_len;
    return key;
}

struct tracked_key *tracking_table_take(struct tracking_table *tracked, struct bytes name, uint64_t hash) {
    struct tracked_key *key = tracking_table_find(tracked, name, hash);
    return key ? tracking_table_remove(tracked, key) : NULL;
}

struct tracked_key *tracking_table_take_any(struct tracking_table *tracked, uint64_t random) {
    must(tracked->keys.count != 0);
    size_t bucket = (size_t)(random % tracked->keys.bucket_count);
    while (!hashtable_bucket(&tracked->keys, bucket))
        bucket = (bucket + 1) % tracked->keys.bucket_count;
    return tracking_table_remove(
        tracked, CONTAINER_OF(hashtable_bucket(&tracked->keys, bucket), struct tracked_key, node));
}

void tracking_table_check(const struct tracking_table *tracked) {
    uint64_t items = 0, name_bytes = 0;
    hashtable_check(&tracked->keys);
    for (size_t b = 0; b < tracked->keys.bucket_count; b++)
        for (struct hashtable_node *n = hashtable_bucket(&tracked->keys, b); n; n = n->next) {
            const struct tracked_key *key = CONTAINER_OF(n, struct tracked_key, node);
            must(key->count != 0 && key->count <= key->cap); /* I1 */
            for (uint32_t i = 1; i < key->count; i++)
                must(key->readers[i - 1] < key->readers[i]);
            items += key->count;
            name_bytes += key->name_len;
        }
    must(items == tracked->items && name_bytes == tracked->name_bytes);
}
